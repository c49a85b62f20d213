//! A rule that has been checked.

use governor::Quota;
use http::{HeaderMap, HeaderName, HeaderValue, uri::PathAndQuery};

use super::{
    PathRule, conditions::CompiledConditions, pattern::Pattern, rates, redirects::check_target,
};
use crate::{
    edge::{EdgeError, claims::short_hash, origin::ORIGIN_TIMEOUT},
    origin::Upstream,
    rules::{
        addresses::normal,
        control::{CDN_CONTROL, Control},
        storing::Audience,
    },
};

/// The headers that clients need in order to parse a response.
const FRAMING: [&str; 8] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-range",
    "keep-alive",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// Parses a rule's directives, if they are well-formed and at least one is known.
fn parse_directives(control: &str) -> Option<(HeaderValue, Control)> {
    let value = control.parse::<HeaderValue>().ok()?;
    let parsed = Control::targeted(&std::iter::once((CDN_CONTROL, value.clone())).collect())?;
    (parsed != Control::default()).then_some((value, parsed))
}

/// Whether `control` parses and contains at least one known directive.
pub(in crate::edge) fn has_directive(control: &str) -> bool {
    parse_directives(control).is_some()
}

/// A rule that has been checked.
pub(in crate::edge) struct CompiledRule {
    pub(in crate::edge) rule: PathRule,
    /// A hash of the whole rule, which is the same on all edges.
    pub(super) id: u64,
    pub(super) pattern: Pattern,
    pub(super) conditions: CompiledConditions,
    pub(super) is_conditional: bool,
    pub(super) directives: Option<HeaderValue>,
    /// Whether the rule says `no-store` or `private`, or bypasses the cache.
    pub(super) forbids_sharing: bool,
    /// The requests among which its lifetime shares a response, if it gives one.
    pub(super) shares_with: Option<Audience>,
    pub(super) set_headers: HeaderMap,
    pub(super) removed_headers: Vec<HeaderName>,
    pub(super) origin: Option<Upstream>,
    pub(super) rate: Option<Quota>,
    pub(super) fallback: Option<PathAndQuery>,
}

impl CompiledRule {
    pub(in crate::edge) fn new(rule: PathRule) -> Result<Self, EdgeError> {
        let pattern = rule.pattern.clone();
        Self::compile(rule).map_err(|reason| EdgeError::PathRule { pattern, reason })
    }

    /// Like [`new`](Self::new), but `*` in the pattern is a literal character.
    pub(in crate::edge) fn of_prefix(rule: PathRule) -> Result<Self, EdgeError> {
        Ok(Self { pattern: Pattern::new(&rule.pattern, true), ..Self::new(rule)? })
    }

    fn compile(rule: PathRule) -> Result<Self, String> {
        let pattern = &rule.pattern;
        let stars = rule.pattern.matches('*').count();
        if !pattern.starts_with(['/', '*']) || pattern.contains('#') {
            return Err("expected a prefix such as /static/, or a pattern such as *.css".to_owned());
        }
        let directives = rule.control.as_ref().map(|control| {
            parse_directives(control).ok_or_else(|| {
                format!("no known directive in {control:?}: expected one such as max-age=3600")
            })
        });
        let (directives, control) = directives.transpose()?.unzip();
        if let Some(target) = &rule.redirect {
            check_target(target, stars.max(1))?;
        }
        let mut set_headers = HeaderMap::new();
        for (name, value) in &rule.set_headers {
            let value = value.parse().map_err(|_| format!("invalid value {value:?} for {name}"))?;
            set_headers.append(header_name(name)?, value);
        }
        let removed_headers = rule.removed_headers.iter().map(|name| header_name(name));
        let origin = rule.origin.as_ref().map(|url| Upstream::new(url, ORIGIN_TIMEOUT));
        Ok(Self {
            id: short_hash(format!("{rule:?}").as_bytes()),
            pattern: Pattern::new(pattern, stars == 0),
            conditions: CompiledConditions::new(&rule.conditions)?,
            is_conditional: !rule.conditions.is_empty(),
            directives,
            shares_with: control.as_ref().and_then(Audience::of_lifetime),
            forbids_sharing: rule.bypasses_cache
                || control.is_some_and(|control| control.no_store || control.private),
            set_headers,
            removed_headers: removed_headers.collect::<Result<_, _>>()?,
            origin: origin.transpose().map_err(|error| error.to_string())?,
            rate: rule.rate.as_deref().map(rates::parse).transpose()?,
            fallback: rule.fallback.as_deref().map(fallback_page).transpose()?,
            rule,
        })
    }

    /// Rejects a new rule of which a part would have no effect.
    pub(in crate::edge) fn check_effect(&self) -> Result<(), EdgeError> {
        let rule = &self.rule;
        let serves = [&rule.control, &rule.redirect, &rule.origin, &rule.rate, &rule.fallback];
        let reason = if rule.pattern.contains('*') && rule.pattern.contains('?') {
            "a pattern with * matches only the path: remove the query string"
        } else if rule.shares_private && (rule.control.is_none() || self.forbids_sharing) {
            "sharing private responses needs a lifetime, such as max-age=60, without private or \
             no-store"
        } else if rule.bypasses_cache && rule.control.is_some() {
            "a rule that bypasses the cache takes no caching directives: remove one of the two"
        } else if rule.blocks && (rule.bypasses_cache || serves.iter().any(|part| part.is_some())) {
            "a blocked request gets no further: give the other options a rule with other conditions"
        } else if self.is_conditional && !rule.ignored_parameters.is_empty() {
            "ignored parameters change the URL that is stored and purged: set them without \
             conditions"
        } else {
            return Ok(());
        };
        Err(EdgeError::PathRule { pattern: rule.pattern.clone(), reason: reason.to_owned() })
    }

    /// Returns the pattern and the conditions, which identify the rule.
    pub(super) fn label(&self) -> String {
        match self.is_conditional {
            true => format!("{} ({})", self.rule.pattern, self.conditions.normal.words()),
            false => self.rule.pattern.clone(),
        }
    }

    /// Whether this rule is for some, but not all, of the requests that `outer` is for.
    pub(super) fn lies_inside(&self, outer: &Self) -> bool {
        let contains = |outer: &Self, inner: &Self| {
            outer.pattern.contains(&inner.pattern)
                && inner.conditions.normal.imply(&outer.conditions.normal)
        };
        contains(outer, self) && !contains(self, outer)
    }

    /// Whether the rule holds for every spelling of a path.
    pub(super) const fn restricts(&self) -> bool {
        self.forbids_sharing || self.rule.blocks || self.rate.is_some()
    }

    pub(super) fn changes_headers(&self) -> bool {
        !(self.set_headers.is_empty() && self.removed_headers.is_empty())
    }

    /// Whether two requests for one URL may differ in meeting the conditions.
    pub(super) fn depends_on_the_client(&self) -> bool {
        let conditions = &self.conditions.normal;
        let hosts = [&conditions.hosts, &conditions.not_hosts];
        conditions.count() > hosts.iter().filter(|list| !list.is_empty()).count()
    }
}

fn header_name(name: &str) -> Result<HeaderName, String> {
    let parsed: HeaderName = name.parse().map_err(|_| format!("invalid header name {name:?}"))?;
    match FRAMING.contains(&parsed.as_str()) {
        true => {
            Err(format!("header {parsed} cannot be changed: clients need it to read the response"))
        }
        false => Ok(parsed),
    }
}

fn fallback_page(path: &str) -> Result<PathAndQuery, String> {
    let is_path = path.starts_with('/') && !path.contains(['#', '*']);
    let page = normal(path).parse().ok().filter(|_| is_path);
    page.ok_or_else(|| {
        format!("invalid fallback page {path:?}: expected a path such as /index.html")
    })
}
