//! A site's rules: what happens to the requests whose path matches a pattern.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, header};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::{EdgeError, origin::ORIGIN_TIMEOUT};
use crate::{
    body::Body,
    origin::Upstream,
    rules::{addresses::normal, control::Control, fields::split},
};

/// The header for directives targeted at CDN caches (RFC 9213).
pub(super) const CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");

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

/// What happens to the requests whose path matches a pattern. All matching rules apply. Where they
/// conflict, the rule with more literal characters in its pattern wins.
///
/// ```
/// let mut rule = aether_cdn::PathRule::new("/live/*.m3u8");
/// rule.control = Some("max-age=1".to_owned());
/// rule.set_headers.push(("access-control-allow-origin".to_owned(), "*".to_owned()));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct PathRule {
    /// A prefix such as `/static/`, or a whole path in which `*` stands for any text.
    pub pattern: String,
    /// Directives in `Cache-Control` syntax, which replace the origin's.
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
}

impl PathRule {
    /// Returns a rule that does nothing yet.
    pub fn new(pattern: &str) -> Self {
        Self { pattern: pattern.to_owned(), ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::new(&self.pattern)
    }

    /// Whether the rule can be stored as a plain [`Rule`](super::Rule), which all releases support.
    pub(super) fn is_plain(&self) -> bool {
        !self.pattern.contains('*') && Self { control: None, ..self.clone() }.is_empty()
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

/// Whether `control` parses and contains at least one known directive.
pub(super) fn has_directive(control: &str) -> bool {
    let Ok(control) = control.parse::<HeaderValue>() else { return false };
    let parsed = Control::targeted(&std::iter::once((CONTROL, control)).collect());
    parsed.is_some_and(|parsed| parsed != Control::default())
}

/// Whether a path has a segment that a server might interpret as `..`, in any encoding. The target
/// of such a path is unknown, so neither a rule's lifetime nor its origin applies.
pub(super) fn leaves_its_folder(address: &str) -> bool {
    let path = address.split('?').next().unwrap_or_default();
    // Some servers decode twice.
    let once = percent_decode_str(path).decode_utf8_lossy();
    let twice = percent_decode_str(&once).decode_utf8_lossy();
    twice
        .split(['/', '\\'])
        .any(|segment| segment.split(';').next().is_some_and(|it| it.trim() == ".."))
}

/// Returns the text matched by each `*` of a pattern, if the whole text matches.
fn capture<'a>(pattern: &str, text: &'a str) -> Option<Vec<&'a str>> {
    let mut parts = pattern.split('*');
    let mut rest = text.strip_prefix(parts.next()?)?;
    let Some(last) = parts.next_back() else { return rest.is_empty().then(Vec::new) };
    rest = rest.strip_suffix(last)?;
    let mut captures = Vec::new();
    for part in parts {
        let (before, after) = rest.split_once(part)?;
        captures.push(before);
        rest = after;
    }
    captures.push(rest);
    Some(captures)
}

/// A rule that has been checked.
pub(super) struct CompiledRule {
    pub(super) rule: PathRule,
    /// The pattern in normal form.
    pattern: String,
    is_prefix: bool,
    set_headers: HeaderMap,
    removed_headers: Vec<HeaderName>,
    origin: Option<Upstream>,
}

impl CompiledRule {
    pub(super) fn new(rule: PathRule) -> Result<Self, EdgeError> {
        let pattern = rule.pattern.clone();
        Self::compile(rule).map_err(|reason| EdgeError::PathRule { pattern, reason })
    }

    /// Like [`new`](Self::new), but `*` in the pattern is a literal character.
    pub(super) fn of_prefix(rule: PathRule) -> Result<Self, EdgeError> {
        Ok(Self { is_prefix: true, ..Self::new(rule)? })
    }

    fn compile(rule: PathRule) -> Result<Self, String> {
        let pattern = &rule.pattern;
        let stars = rule.pattern.matches('*').count();
        if !pattern.starts_with(['/', '*']) || pattern.contains('#') {
            return Err("expected a prefix such as /static/, or a pattern such as *.css".to_owned());
        }
        if let Some(control) = rule.control.as_ref().filter(|control| !has_directive(control)) {
            return Err(format!(
                "no known directive in {control:?}: expected one such as max-age=3600"
            ));
        }
        if let Some(target) = &rule.redirect {
            check_redirect(target, stars.max(1))?;
        }
        let mut set_headers = HeaderMap::new();
        for (name, value) in &rule.set_headers {
            let value = value.parse().map_err(|_| format!("invalid value {value:?} for {name}"))?;
            set_headers.append(header_name(name)?, value);
        }
        let removed_headers = rule.removed_headers.iter().map(|name| header_name(name));
        let origin = rule.origin.as_ref().map(|url| Upstream::new(url, ORIGIN_TIMEOUT));
        Ok(Self {
            pattern: normal(pattern).into_owned(),
            is_prefix: stars == 0,
            set_headers,
            removed_headers: removed_headers.collect::<Result<_, _>>()?,
            origin: origin.transpose().map_err(|error| error.to_string())?,
            rule,
        })
    }

    /// Rejects a new rule that would match nothing, or cause a redirect loop.
    pub(super) fn check_effect(&self) -> Result<(), EdgeError> {
        let step =
            |address: &str| Some(expand(self.rule.redirect.as_ref()?, &self.capture(address)?));
        let first = step(&self.pattern.replace('*', "/a"));
        let is_endless = first.as_ref().and_then(|it| step(it)).is_some_and(|it| Some(it) != first);
        let reason = if !self.is_prefix && self.pattern.contains('?') {
            "a pattern with * matches only the path: remove the query string"
        } else if is_endless {
            "redirect loop: the target matches the pattern again"
        } else {
            return Ok(());
        };
        Err(EdgeError::PathRule { pattern: self.rule.pattern.clone(), reason: reason.to_owned() })
    }

    /// Matches a normalized path and query. Only a prefix pattern can match part of the query.
    fn capture<'a>(&self, address: &'a str) -> Option<Vec<&'a str>> {
        let before_query = |text: &'a str| text.split_once('?').map_or(text, |(path, _)| path);
        match self.is_prefix {
            true => address.strip_prefix(&self.pattern).map(|rest| vec![before_query(rest)]),
            false => capture(&self.pattern, before_query(address)),
        }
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

fn check_redirect(target: &str, captures: usize) -> Result<(), String> {
    let after_scheme = target.strip_prefix("https://").or(target.strip_prefix("http://"));
    let host = after_scheme.and_then(|rest| rest.split('/').next());
    let is_place = host.map_or(target.starts_with('/'), |host| !host.is_empty());
    // A client must not get to choose the host.
    if !is_place || host.is_some_and(|host| host.contains('$')) || target.parse::<Uri>().is_err() {
        return Err(format!(
            "invalid redirect target {target:?}: expected one such as /new/$1 or \
             https://example.org/$1"
        ));
    }
    match (captures + 1..=9).find(|number| target.contains(&format!("${number}"))) {
        Some(number) => {
            Err(format!("the redirect uses ${number}, but the pattern has too few * wildcards"))
        }
        None => Ok(()),
    }
}

/// Fills in a redirect's `$1` to `$9`.
fn expand(target: &str, captures: &[&str]) -> String {
    let mut pieces = target.split('$');
    let mut location = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let number = piece.get(..1).and_then(|digit| digit.parse::<usize>().ok());
        match number.and_then(|number| captures.get(number.checked_sub(1)?)) {
            Some(captured) => location.extend([captured, &piece[1..]]),
            None => location.extend(["$", piece]),
        }
    }
    // A URL with two leading slashes would refer to another host.
    match location.starts_with("//") {
        true => format!("/{}", location.trim_start_matches('/')),
        false => location,
    }
}

/// All rules of a site, the most specific first.
#[derive(Default)]
pub(super) struct RuleSet(Vec<Arc<CompiledRule>>);

impl RuleSet {
    pub(super) fn new(mut rules: Vec<Arc<CompiledRule>>) -> Self {
        rules.sort_by_key(|rule| std::cmp::Reverse(rule.pattern.replace('*', "").len()));
        Self(rules)
    }

    /// Returns the rules that satisfy `has` and match a path and query.
    fn matching(&self, address: &str, has: impl Fn(&CompiledRule) -> bool) -> Vec<&CompiledRule> {
        let mut rules: Vec<_> =
            self.0.iter().map(|rule| &**rule).filter(|rule| has(rule)).collect();
        if !rules.is_empty() {
            let address = normal(address);
            rules.retain(|rule| rule.capture(&address).is_some());
        }
        rules
    }

    pub(super) fn controlling(&self, address: &str) -> Option<&CompiledRule> {
        self.matching(address, |rule| rule.rule.control.is_some()).first().copied()
    }

    pub(super) fn origin(&self, address: &str) -> Option<Upstream> {
        let rule = *self.matching(address, |rule| rule.origin.is_some()).first()?;
        rule.origin.clone().filter(|_| !leaves_its_folder(address))
    }

    pub(super) fn redirect(&self, address: &str) -> Option<Response<Body>> {
        let rule = *self.matching(address, |rule| rule.rule.redirect.is_some()).first()?;
        let mut location = expand(rule.rule.redirect.as_ref()?, &rule.capture(&normal(address))?);
        if let Some((_, query)) = address.split_once('?') {
            location.extend([if location.contains('?') { "&" } else { "?" }, query]);
        }
        let status = match rule.rule.is_temporary {
            true => StatusCode::TEMPORARY_REDIRECT,
            false => StatusCode::PERMANENT_REDIRECT,
        };
        // Prevents a redirect from `/` to `/soon.html` from looping.
        (location != address).then_some(())?;
        Response::builder()
            .status(status)
            .header(header::LOCATION, location)
            .body(Body::empty())
            .ok()
    }

    /// Returns a path and query without the ignored parameters, if it has any.
    pub(super) fn without_ignored(&self, address: &str) -> Option<String> {
        let (path, query) = address.split_once('?')?;
        let rules = self.matching(address, |rule| !rule.rule.ignored_parameters.is_empty());
        let is_ignored = |parameter: &&str| {
            let name = normal(parameter.split('=').next().unwrap_or_default());
            let mut ignored = rules.iter().flat_map(|rule| &rule.rule.ignored_parameters);
            ignored.any(|pattern| capture(&normal(pattern), &name).is_some())
        };
        query.split('&').find(is_ignored)?;
        let kept: Vec<&str> = query.split('&').filter(|parameter| !is_ignored(parameter)).collect();
        Some(if kept.is_empty() { path.to_owned() } else { format!("{path}?{}", kept.join("&")) })
    }

    pub(super) fn change_headers(&self, address: &str, fields: &mut HeaderMap) {
        let changes =
            |rule: &CompiledRule| !(rule.set_headers.is_empty() && rule.removed_headers.is_empty());
        for rule in self.matching(address, changes).into_iter().rev() {
            rule.removed_headers.iter().for_each(|name| _ = fields.remove(name));
            fields.extend(rule.set_headers.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(pattern: &str, change: impl FnOnce(&mut PathRule)) -> Result<CompiledRule, EdgeError> {
        let mut rule = PathRule::new(pattern);
        change(&mut rule);
        CompiledRule::new(rule)
    }

    fn redirect(pattern: &str, target: &str) -> Result<CompiledRule, EdgeError> {
        rule(pattern, |rule| rule.redirect = Some(target.to_owned()))
    }

    fn set(rules: impl IntoIterator<Item = Result<CompiledRule, EdgeError>>) -> RuleSet {
        RuleSet::new(rules.into_iter().map(|rule| Arc::new(rule.expect("it is valid"))).collect())
    }

    #[test]
    fn the_pattern_with_most_fixed_characters_wins() {
        let patterns = ["/", "*.ts", "/live/", "/live/*.m3u8", "/café/*"];
        let rules = set(patterns.map(|it| rule(it, |rule| rule.control = Some("public".into()))));
        for (address, pattern) in [
            ("/a.ts?b", "*.ts"),
            ("/account?a=.ts", "/"),
            ("/live/a.ts", "/live/"),
            ("/live/a/b.m3u8", "/live/*.m3u8"),
            ("/caf%c3%a9/", "/café/*"),
        ] {
            assert_eq!(rules.controlling(address).unwrap().rule.pattern, pattern, "{address}");
        }
        assert_eq!(capture("a*a", "a"), None);
    }

    #[test]
    fn redirects_keep_the_query_and_stay_on_their_host() {
        let rules = set([
            redirect("/old/", "/$1"),
            redirect("/blog/*/*.html", "https://blog.example/$2?year=$1"),
            redirect("/same", "/same"),
        ]);
        let location = |address| Some(rules.redirect(address)?.headers()["location"].clone());
        assert_eq!(location("/old/a/b?c=d").unwrap(), "/a/b?c=d");
        assert_eq!(location("/old//evil.example").unwrap(), "/evil.example");
        assert_eq!(location("/old/\\evil.example").unwrap(), "/%5Cevil.example");
        assert_eq!(
            location("/blog/2026/$1.html?a").unwrap(),
            "https://blog.example/$1?year=2026&a"
        );
        assert_eq!((location("/same"), location("/other")), (None, None));
        for wrong in ["https://example.org$1", "new", "/$2", "/a b", "https://"] {
            assert!(redirect("/old/", wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_the_named_parameters_are_ignored() {
        let ignore =
            |rule: &mut PathRule| rule.ignored_parameters = vec!["utm_*".into(), "a".into()];
        let rules = set([rule("/", ignore)]);
        assert_eq!(rules.without_ignored("/?utm_source=x&ab=1&a&c=utm_").unwrap(), "/?ab=1&c=utm_");
        assert_eq!(rules.without_ignored("/p?utm%5Fid=1").unwrap(), "/p");
        assert_eq!(rules.without_ignored("/?b=1"), None);
    }

    #[test]
    fn rules_that_would_surprise_are_refused() {
        let is_sound = |pattern, target| redirect(pattern, target).unwrap().check_effect().is_ok();
        assert!(
            is_sound("/", "/soon.html")
                && is_sound("/old/", "/$1")
                && is_sound("*.htm", "/$1.html")
        );
        assert!(!is_sound("/loop/", "/loop/new/$1") && !is_sound("/s?x=*", "/"));
        let is_spelled = |control: &str| {
            PathRule { control: Some(control.into()), ..PathRule::new("/") }
                .check_spelling()
                .is_ok()
        };
        assert!(is_spelled("Max-Age=1, private=\"a, b\"") && !is_spelled("max-age=600, privat"));
    }

    #[test]
    fn headers_that_frame_a_response_stay() {
        assert!(rule("/", |rule| rule.removed_headers = vec!["Content-Length".into()]).is_err());
        assert!(
            rule("/", |rule| rule.set_headers = vec![("a".into(), "b\r\nc: d".into())]).is_err()
        );
    }
}
