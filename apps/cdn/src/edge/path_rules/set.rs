//! All rules of a site, and which of them decide about a request.

use std::{cmp::Reverse, net::IpAddr, sync::Arc};

use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header, request::Parts};

use super::{
    CompiledRule, Conditions, Rates, Visit,
    fallback::wants_a_page,
    leaves_its_folder,
    pattern::{LoosePath, matches},
};
use crate::{
    body::Body,
    cache::text_response,
    origin::{Fallback, Placement, Upstream},
    rules::{
        addresses::normal,
        control::{CDN_CONTROL, Control},
        storing::Audience,
    },
};

/// All rules of a site, the most specific first.
#[derive(Default)]
pub(in crate::edge) struct RuleSet {
    rules: Vec<Arc<CompiledRule>>,
    has_conditions: bool,
}

/// A request extension with the ids of the conditional rules whose conditions the request met on
/// arrival. The cache and the origin must go by the same rules, even if headers change in between.
#[derive(Clone, Default)]
pub(in crate::edge) struct Met(Vec<u64>);

impl RuleSet {
    pub(in crate::edge) fn new(mut rules: Vec<Arc<CompiledRule>>) -> Self {
        rules.sort_by_cached_key(|rule| {
            Reverse((rule.pattern.fixed_len(), rule.conditions.normal.count()))
        });
        let has_conditions = rules.iter().any(|rule| rule.is_conditional);
        Self { rules, has_conditions }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &CompiledRule> + Clone {
        self.rules.iter().map(|rule| &**rule)
    }

    pub(in crate::edge) const fn has_conditions(&self) -> bool {
        self.has_conditions
    }

    pub(in crate::edge) fn met_by(&self, visit: &Visit) -> Met {
        let is_met =
            |rule: &&CompiledRule| rule.is_conditional && rule.conditions.unmet(visit).is_none();
        Met(self.iter().filter(is_met).map(|rule| rule.id).collect())
    }

    /// Returns the rules without conditions, and those in `met`.
    pub(in crate::edge) fn given<'a>(&'a self, met: Option<&'a Met>) -> ActiveRules<'a> {
        ActiveRules { set: self, met: met.map_or(&[], |met| &met.0) }
    }
}

/// The rules whose conditions a request meets.
#[derive(Clone, Copy)]
pub(in crate::edge) struct ActiveRules<'a> {
    set: &'a RuleSet,
    met: &'a [u64],
}

impl<'a> ActiveRules<'a> {
    fn with(self, has: impl Fn(&CompiledRule) -> bool) -> Vec<&'a CompiledRule> {
        let is_active = |rule: &CompiledRule| !rule.is_conditional || self.met.contains(&rule.id);
        self.set.iter().filter(|rule| has(rule) && is_active(rule)).collect()
    }

    /// Returns the rules that satisfy `has` and match a path and query.
    pub(super) fn matching(
        self,
        address: &str,
        has: impl Fn(&CompiledRule) -> bool,
    ) -> Vec<&'a CompiledRule> {
        let mut rules = self.with(has);
        if !rules.is_empty() {
            let address = normal(address);
            rules.retain(|rule| rule.pattern.capture(&address).is_some());
        }
        rules
    }

    /// Like [`matching`](Self::matching), for rules that restrict: no spelling must escape them.
    pub(super) fn covering(
        self,
        address: &str,
        has: impl Fn(&CompiledRule) -> bool,
    ) -> Vec<&'a CompiledRule> {
        let mut rules = self.with(has);
        if !rules.is_empty() {
            let loose = LoosePath::new(address);
            let address = normal(address);
            rules.retain(|rule| {
                rule.pattern.covers(&loose) || rule.pattern.capture(&address).is_some()
            });
        }
        rules
    }

    /// Returns the rule that decides whether and for how long a response is shared. A rule that
    /// forbids sharing yields only to one that lies inside it.
    pub(in crate::edge) fn controlling(self, address: &str) -> Option<&'a CompiledRule> {
        let forbidding = self.covering(address, |rule| rule.forbids_sharing);
        let allowing =
            self.matching(address, |rule| rule.directives.is_some() && !rule.forbids_sharing);
        let exception = allowing
            .into_iter()
            .find(|rule| forbidding.iter().all(|outer| rule.lies_inside(outer)));
        let bypass = forbidding.iter().find(|rule| rule.rule.bypasses_cache);
        exception.or(bypass.or(forbidding.first()).copied())
    }

    pub(super) fn routing(self, address: &str) -> Option<&'a CompiledRule> {
        let rule = *self.matching(address, |rule| rule.origin.is_some()).first()?;
        (!leaves_its_folder(address)).then_some(rule)
    }

    pub(in crate::edge) fn origin(self, address: &str) -> Option<Upstream> {
        self.routing(address)?.origin.clone()
    }

    /// Returns where the cache keeps the response. What a conditional rule has shaped stays apart.
    pub(in crate::edge) fn placement(self, address: &str) -> Placement {
        if self.met.is_empty() && !self.set.iter().any(|rule| rule.forbids_sharing) {
            return Placement::default();
        }
        let controlling = self.controlling(address);
        let id = |rule: Option<&CompiledRule>| {
            rule.filter(|rule| rule.is_conditional).map_or(0, |rule| rule.id)
        };
        // The purge that came with a rule has removed only the spellings that match its pattern.
        let is_bypassed = controlling.filter(|rule| rule.forbids_sharing).is_some_and(|rule| {
            rule.rule.bypasses_cache
                || rule.is_conditional
                || rule.pattern.capture(&normal(address)).is_none()
        });
        Placement {
            partition: id(controlling) ^ id(self.routing(address)).rotate_left(1),
            is_bypassed,
            shared_with: None,
        }
    }

    /// Returns the requests among which a rule's lifetime shares the response.
    pub(in crate::edge) fn shared_with(self, address: &str) -> Option<Audience> {
        self.controlling(address)?.shares_with.filter(|_| !leaves_its_folder(address))
    }

    /// Whether a rule needs the client's address.
    pub(in crate::edge) fn ask_for_client(self) -> bool {
        self.set.iter().any(|rule| {
            let Conditions { clients, not_clients, .. } = &rule.conditions.normal;
            rule.rate.is_some() || !clients.is_empty() || !not_clients.is_empty()
        })
    }

    /// Returns the page that the cache serves if the request's own is missing.
    pub(in crate::edge) fn fallback(self, address: &str, request: &Parts) -> Option<Fallback> {
        let page =
            self.matching(address, |rule| rule.fallback.is_some()).first()?.fallback.clone()?;
        let placement = self.placement(page.as_str());
        Some(Fallback { page: wants_a_page(request).then(|| page.into()), placement })
    }

    pub(in crate::edge) fn may_redirect(self, address: &str) -> bool {
        !self.matching(address, |rule| rule.rule.redirect.is_some()).is_empty()
    }

    /// Returns status 403 if a rule blocks the request.
    pub(in crate::edge) fn block(self, address: &str) -> Option<Response<Body>> {
        self.covering(address, |rule| rule.rule.blocks).first()?;
        Some(refusal(StatusCode::FORBIDDEN, "access denied"))
    }

    /// Counts a request against the rules' rates, and returns status 429 if it exceeds one.
    pub(in crate::edge) fn throttle(
        self,
        address: &str,
        client: IpAddr,
        rates: &Rates,
    ) -> Option<Response<Body>> {
        let limiting = self.covering(address, |rule| rule.rate.is_some());
        let seconds =
            limiting.iter().find_map(|rule| rates.throttle(rule.id, rule.rate?, client))?;
        let mut response = refusal(StatusCode::TOO_MANY_REQUESTS, "too many requests");
        response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        Some(response)
    }

    /// Returns a path and query without the ignored parameters, if it has any.
    pub(in crate::edge) fn without_ignored(self, address: &str) -> Option<String> {
        let (path, query) = address.split_once('?')?;
        let rules = self.matching(address, |rule| !rule.rule.ignored_parameters.is_empty());
        let is_ignored = |parameter: &&str| {
            let name = normal(parameter.split('=').next().unwrap_or_default());
            let mut ignored = rules.iter().flat_map(|rule| &rule.rule.ignored_parameters);
            ignored.any(|pattern| matches(&normal(pattern), &name))
        };
        query.split('&').find(is_ignored)?;
        let kept: Vec<&str> = query.split('&').filter(|parameter| !is_ignored(parameter)).collect();
        Some(if kept.is_empty() { path.to_owned() } else { format!("{path}?{}", kept.join("&")) })
    }

    pub(in crate::edge) fn change_headers(
        self,
        address: &str,
        status: StatusCode,
        fields: &mut HeaderMap,
    ) {
        let is_error = !is_lasting(status);
        for rule in self.matching(address, CompiledRule::changes_headers).into_iter().rev() {
            // The error would otherwise last in browsers and other caches.
            let is_spared = |name: &HeaderName| is_error && gives_lifetime(&rule.set_headers, name);
            rule.removed_headers.iter().for_each(|name| _ = fields.remove(name));
            for name in rule.set_headers.keys().filter(|name| !is_spared(name)) {
                fields.remove(name);
                rule.set_headers
                    .get_all(name)
                    .iter()
                    .for_each(|value| _ = fields.append(name, value.clone()));
            }
        }
    }
}

/// Whether a rule's lifetime applies to a status: to pages, but not to errors or to resources that
/// are missing for now.
pub(super) const fn is_lasting(status: StatusCode) -> bool {
    matches!(status.as_u16(), ..400 | 410)
}

/// Whether one of these headers lets a cache reuse a response.
fn gives_lifetime(fields: &HeaderMap, name: &HeaderName) -> bool {
    if name != header::CACHE_CONTROL && name != CDN_CONTROL && name != "surrogate-control" {
        return name == header::EXPIRES;
    }
    let control = Control::of_header(fields, name);
    [control.max_age, control.shared_max_age].into_iter().flatten().any(|time| !time.is_zero())
}

/// Returns a response that is meant for one client.
fn refusal(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = text_response(status, text);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
