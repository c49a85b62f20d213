//! A site's rules: what happens to the requests whose path matches a pattern.
//!
//! - `pattern.rs`, `conditions.rs`: which requests a rule is for.
//! - `compiled.rs`, `set.rs`: a checked rule, and which of a site's rules decide about a request.
//! - `directives.rs`, `redirects.rs`, `rates.rs`, `fallback.rs`: what rules do.
//! - `verdicts.rs`: all that in words for operators.

mod compiled;
mod conditions;
mod directives;
mod fallback;
mod pattern;
mod rates;
mod redirects;
mod set;
#[cfg(test)]
mod tests;
mod verdicts;

use std::fmt;

use serde::{Deserialize, Serialize};

pub(super) use self::{
    compiled::{CompiledRule, has_directive},
    pattern::leaves_its_folder,
    rates::Rates,
    set::{ActiveRules, RuleSet},
};
pub use self::{
    conditions::{Conditions, Visit},
    verdicts::{RuleOutcome, RuleVerdict},
};
use super::{EdgeError, claims::short_hash};
use crate::rules::{addresses::normal, fields::split};

/// The directives that are valid in a response.
const DIRECTIVES: [&str; 13] = [
    "immutable",
    "max-age",
    "must-revalidate",
    "must-understand",
    "no-cache",
    "no-store",
    "no-transform",
    "private",
    "proxy-revalidate",
    "public",
    "s-maxage",
    "stale-if-error",
    "stale-while-revalidate",
];

/// What happens to the requests whose path matches a pattern, and that meet some conditions.
///
/// All matching rules apply. Where they conflict, the rule with more literal characters in its
/// pattern wins, and then the one with more conditions. But a rule that says `no-store` or
/// `private`, or bypasses the cache, yields only to one that lies inside it and has its conditions.
/// Such rules, blocks and rates also hold for other spellings of a path, such as `//Admin/./`.
///
/// ```
/// let mut rule = aether_cdn::PathRule::new("/live/*.m3u8");
/// rule.control = Some("max-age=1".to_owned());
/// rule.set_headers.push(("access-control-allow-origin".to_owned(), "*".to_owned()));
///
/// let mut office_only = aether_cdn::PathRule::new("/admin");
/// office_only.blocks = true;
/// office_only.conditions.not_clients.push("192.0.2.0/24".to_owned());
/// ```
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PathRule {
    /// A prefix such as `/static/`, or a whole path in which `*` stands for any text.
    pub pattern: String,
    /// Directives in `Cache-Control` syntax, which replace the origin's unless those say
    /// `private` or `no-store`. A lifetime counts from the response's arrival.
    pub control: Option<String>,
    /// Query parameters to strip from a `GET`, such as `utm_*`. The origin doesn't see them.
    pub ignored_parameters: Vec<String>,
    /// Headers to set on responses, replacing any existing values.
    pub set_headers: Vec<(String, String)>,
    /// Headers to remove from responses.
    pub removed_headers: Vec<String>,
    /// A path or URL to redirect to, with the query kept. `$1` stands for what the first `*` has
    /// matched, or for the rest after a prefix, and so on up to `$9`.
    pub redirect: Option<String>,
    /// Whether the redirect has status 307 instead of 308.
    pub is_temporary: bool,
    /// The URL of a server to use instead of the site's source.
    pub origin: Option<String>,
    /// The requests that the rule is limited to. Responses that such a rule gives a lifetime or an
    /// origin are stored apart from the others.
    pub conditions: Conditions,
    /// Whether `control` also replaces the origin's `private` and `no-store`, so that all clients
    /// get the response. Cookies, and headers that the origin names as private, are never shared.
    pub shares_private: bool,
    /// Whether requests go to the origin, and neither get a stored response nor leave one.
    pub bypasses_cache: bool,
    /// Whether requests get status 403.
    pub blocks: bool,
    /// The requests that each client may send to each edge, such as `5/min`. Further ones get
    /// status 429.
    pub rate: Option<String>,
    /// The path of a page to serve in place of status 404, to clients that want a page.
    pub fallback: Option<String>,
}

/// Edges compare their rules by this text, so it lists later fields only for a rule that uses one.
impl fmt::Debug for PathRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = f.debug_struct("PathRule");
        text.field("pattern", &self.pattern)
            .field("control", &self.control)
            .field("ignored_parameters", &self.ignored_parameters)
            .field("set_headers", &self.set_headers)
            .field("removed_headers", &self.removed_headers)
            .field("redirect", &self.redirect)
            .field("is_temporary", &self.is_temporary)
            .field("origin", &self.origin);
        if !self.is_basic() {
            text.field("conditions", &self.conditions)
                .field("shares_private", &self.shares_private)
                .field("bypasses_cache", &self.bypasses_cache)
                .field("blocks", &self.blocks)
                .field("rate", &self.rate)
                .field("fallback", &self.fallback);
        }
        text.finish()
    }
}

/// A rule as the site's edges store it. The format wraps a rule that has conditions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum StoredRule {
    Conditional { conditional: Box<PathRule> },
    Unconditional(Box<PathRule>),
}

impl StoredRule {
    pub(super) fn into_rule(self) -> PathRule {
        let (Self::Conditional { conditional: rule } | Self::Unconditional(rule)) = self;
        *rule
    }
}

impl From<PathRule> for StoredRule {
    fn from(rule: PathRule) -> Self {
        match rule.conditions.is_empty() {
            true => Self::Unconditional(Box::new(rule)),
            false => Self::Conditional { conditional: Box::new(rule) },
        }
    }
}

impl PathRule {
    /// Returns a rule that does nothing yet.
    pub fn new(pattern: &str) -> Self {
        Self { pattern: pattern.to_owned(), ..Self::default() }
    }

    /// Whether the rule does nothing.
    pub(super) fn is_empty(&self) -> bool {
        *self == Self { conditions: self.conditions.clone(), ..Self::new(&self.pattern) }
    }

    /// Whether the rule only uses the fields that its text always lists.
    fn is_basic(&self) -> bool {
        self.conditions.is_empty()
            && !(self.shares_private || self.bypasses_cache || self.blocks)
            && self.rate.is_none()
            && self.fallback.is_none()
    }

    /// Returns the rule with its pattern and conditions in normal form.
    pub(super) fn normalized(self) -> Result<Self, EdgeError> {
        let refuse = |reason| EdgeError::PathRule { pattern: self.pattern.clone(), reason };
        let conditions = self.conditions.normalized().map_err(refuse)?;
        Ok(Self { pattern: normal(&self.pattern).into_owned(), conditions, ..self })
    }

    /// Returns what identifies a normalized rule. No pattern contains `#`.
    pub(super) fn key(&self) -> String {
        match self.conditions.is_empty() {
            true => self.pattern.clone(),
            false => {
                format!("{}#{:016x}", self.pattern, short_hash(self.conditions.words().as_bytes()))
            }
        }
    }

    /// Whether the rule can be stored as a plain [`Rule`](super::Rule).
    pub(super) fn is_plain(&self) -> bool {
        !self.pattern.contains('*')
            && self.conditions.is_empty()
            && Self { control: None, ..self.clone() }.is_empty()
    }

    /// Rejects a new rule with a misspelt directive, since the typo could expose responses that the
    /// rule was meant to keep private.
    pub(super) fn check_spelling(&self) -> Result<(), EdgeError> {
        let directives = split(self.control.as_deref().unwrap_or_default().as_bytes());
        let mut names = directives.filter_map(|it| std::str::from_utf8(it).ok()?.split('=').next());
        let is_known = |name: &&str| DIRECTIVES.iter().any(|it| it.eq_ignore_ascii_case(name));
        let Some(name) = names.find(|name| !is_known(name)) else { return Ok(()) };
        let reason =
            format!("unknown directive {name:?}: expected one of {}", DIRECTIVES.join(", "));
        Err(EdgeError::PathRule { pattern: self.pattern.clone(), reason })
    }

    pub(super) const fn affects_the_store(&self) -> bool {
        self.control.is_some() || self.origin.is_some()
    }
}
