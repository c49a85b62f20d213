//! Redirects, and the loops that they could form.
//!
//! A redirect keeps the whole query, and puts it before any fragment. A rule that completes a loop
//! is refused. If a loop shows only in a request, or the target is the request's own URL, the edge
//! serves the request without the redirect.

use http::{Response, StatusCode, Uri, header};

use super::{CompiledRule, RuleSet, Visit, pattern::matches};
use crate::{body::Body, purge::split_url, rules::addresses::normal};

/// The number of redirects in a row after which browsers give up.
const MAX_HOPS: usize = 20;
/// The length beyond which no request can name an address.
const MAX_ADDRESS: usize = 64 << 10;

pub(super) fn check_target(target: &str, captures: usize) -> Result<(), String> {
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

/// Fills in a redirect's `$1` to `$9`, and adds the request's query before any fragment.
fn expand(target: &str, captures: &[&str], query: Option<&str>) -> String {
    let mut pieces = target.split('$');
    let mut location = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let number = piece.get(..1).and_then(|digit| digit.parse::<usize>().ok());
        match number.and_then(|number| captures.get(number.checked_sub(1)?)) {
            Some(captured) => location.extend([captured, &piece[1..]]),
            None => location.extend(["$", piece]),
        }
    }
    if let Some(query) = query {
        let fragment = location.split_off(location.find('#').unwrap_or(location.len()));
        location.extend([if location.contains('?') { "&" } else { "?" }, query, &fragment]);
    }
    // A URL with two leading slashes would refer to another host.
    match location.starts_with("//") {
        true => format!("/{}", location.trim_start_matches('/')),
        false => location,
    }
}

/// One redirect, and the request with which the client follows it.
pub(super) struct Hop<'a> {
    pub(super) rule: &'a CompiledRule,
    pub(super) location: String,
    address: String,
    visit: Visit,
}

impl Hop<'_> {
    fn response(self) -> Option<Response<Body>> {
        let status = match self.rule.rule.is_temporary {
            true => StatusCode::TEMPORARY_REDIRECT,
            false => StatusCode::PERMANENT_REDIRECT,
        };
        let mut response =
            Response::builder().status(status).header(header::LOCATION, self.location);
        // Browsers and proxies would keep a 308 for requests that don't meet the conditions.
        if self.rule.depends_on_the_client() {
            response = response.header(header::CACHE_CONTROL, "no-store");
        }
        response.body(Body::empty()).ok()
    }
}

/// Where the redirects of a site take a request.
pub(super) enum Course<'a> {
    /// Nowhere: no rule redirects it, or the target is its own URL.
    Stays,
    /// To an end, beginning with this redirect.
    Leaves(Hop<'a>),
    /// Round in circles, through these rules.
    Loops(Vec<&'a CompiledRule>),
}

impl RuleSet {
    /// Returns the redirect for a request, unless the client would never come to an end. `names`
    /// are further host names of the site.
    pub(in crate::edge) fn redirect(
        &self,
        address: &str,
        visit: &Visit,
        names: &[String],
    ) -> Option<Response<Body>> {
        let Course::Leaves(hop) = self.course(address, visit, names) else { return None };
        hop.response()
    }

    pub(super) fn course(&self, address: &str, visit: &Visit, names: &[String]) -> Course<'_> {
        let Some(first) = self.hop(address, visit) else { return Course::Stays };
        let mut rules = vec![first.rule];
        let follow = |hop: &Hop<'_>| {
            self.is_own(&hop.visit, visit, names).then(|| self.hop(&hop.address, &hop.visit))?
        };
        let mut next = follow(&first);
        while let Some(hop) = next {
            rules.push(hop.rule);
            if rules.len() > MAX_HOPS || hop.address.len() > MAX_ADDRESS {
                return Course::Loops(rules);
            }
            next = follow(&hop);
        }
        Course::Leaves(first)
    }

    fn hop(&self, address: &str, visit: &Visit) -> Option<Hop<'_>> {
        let form = normal(address);
        let (rule, target, captures) = self.iter().find_map(|rule| {
            let target = rule.rule.redirect.as_ref()?;
            let captures = rule.pattern.capture(&form)?;
            rule.conditions.unmet(visit).is_none().then_some((rule, target, captures))
        })?;
        let location = expand(target, &captures, address.split_once('?').map(|(_, query)| query));
        let mut next = visit.clone();
        let next_address = match split_url(&location) {
            Some((host, address)) => {
                next.host = Some(host.to_owned());
                next.is_secure = location.starts_with("https:");
                address
            }
            None => location.split('#').take(1).collect(),
        };
        let is_there = normal(&next_address) == form
            && (next.is_secure, next.name_and_port()) == (visit.is_secure, visit.name_and_port());
        (!is_there).then_some(Hop { rule, location, address: next_address, visit: next })
    }

    /// Whether `next` comes to this site, as `first` did.
    fn is_own(&self, next: &Visit, first: &Visit, names: &[String]) -> bool {
        let Some((name, port)) = next.name_and_port() else { return true };
        let (first_name, first_port) = first.name_and_port().unwrap_or_default();
        let is_named = |rule: &CompiledRule| rule.conditions.normal.hosts.contains(&name);
        (port.is_none() || port == first_port)
            && (name == first_name
                || names.iter().any(|own| matches(own, &name))
                || self.iter().any(is_named))
    }

    /// Returns the rules of a loop that leads through `new`, if a typical request finds one.
    pub(in crate::edge) fn loop_through(
        &self,
        new: &CompiledRule,
        names: &[String],
    ) -> Option<Vec<String>> {
        new.rule.redirect.as_ref()?;
        for start in self.iter().filter(|rule| rule.rule.redirect.is_some()) {
            let visit = start.conditions.example();
            for address in ["", "a"].map(|filler| start.pattern.example(filler)) {
                if let Course::Loops(rules) = self.course(&address, &visit, names)
                    && rules.iter().any(|rule| rule.id == new.id)
                {
                    let mut labels: Vec<String> = rules.iter().map(|rule| rule.label()).collect();
                    labels.sort();
                    labels.dedup();
                    return Some(labels);
                }
            }
        }
        None
    }
}
