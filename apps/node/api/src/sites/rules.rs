//! API types for a site's rules.

use std::{net::IpAddr, ops::Not};

use aether_cdn::{Conditions, PathRule, RuleChange, RuleOutcome, RuleVerdict, Visit};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SiteReceipt, purges::ids};

/// A rule for requests whose path matches a pattern. All matching rules apply; on conflict, the
/// pattern with more literal characters wins, but `no-store`, `private` and `bypass` yield only to
/// a rule that lies inside theirs. Setting a rule with no actions removes the rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SitePattern {
    /// A prefix, or a whole path in which `*` stands for any text.
    #[schema(example = "/live/*.m3u8")]
    pub pattern: String,
    /// Directives as in `Cache-Control`, which replace the origin's unless those say `private` or
    /// `no-store`.
    pub control: Option<String>,
    /// Query parameters to strip from `GET` requests, such as `utm_*`.
    pub ignore_query: Vec<String>,
    /// Headers to set on responses, each as `Name: value`.
    pub set_headers: Vec<String>,
    /// Headers to remove from responses.
    pub remove_headers: Vec<String>,
    /// The redirect target. `$1` is the text matched by the first `*`, or the rest of the path
    /// after a prefix.
    pub redirect: Option<String>,
    /// Whether the redirect uses status 307 instead of 308.
    pub temporary: bool,
    /// The URL of an origin server to use instead of the site's source.
    pub origin: Option<String>,
    /// The requests that the rule is limited to.
    #[serde(skip_serializing_if = "SiteConditions::is_empty")]
    pub conditions: SiteConditions,
    /// Whether `control` also replaces the origin's `private` and `no-store`.
    #[serde(skip_serializing_if = "Not::not")]
    pub share_private: bool,
    /// Whether requests go to the origin, and neither get a cached response nor leave one.
    #[serde(skip_serializing_if = "Not::not")]
    pub bypass: bool,
    /// Whether requests get status 403.
    #[serde(skip_serializing_if = "Not::not")]
    pub block: bool,
    /// The requests that each client may send to each edge, such as `5/min`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<String>,
    /// The path of a page to serve in place of status 404, to clients that want a page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback: Option<String>,
}

impl From<PathRule> for SitePattern {
    fn from(rule: PathRule) -> Self {
        let line = |(name, value): &(String, String)| format!("{name}: {value}");
        Self {
            pattern: rule.pattern,
            control: rule.control,
            ignore_query: rule.ignored_parameters,
            set_headers: rule.set_headers.iter().map(line).collect(),
            remove_headers: rule.removed_headers,
            redirect: rule.redirect,
            temporary: rule.is_temporary,
            origin: rule.origin,
            conditions: rule.conditions.into(),
            share_private: rule.shares_private,
            bypass: rule.bypasses_cache,
            block: rule.blocks,
            rate: rule.rate,
            fallback: rule.fallback,
        }
    }
}

impl TryFrom<SitePattern> for PathRule {
    type Error = String;

    fn try_from(given: SitePattern) -> Result<Self, String> {
        let header = |line: &String| {
            let pair =
                line.split_once(':').map(|(name, value)| (name.trim().into(), value.trim().into()));
            pair.ok_or_else(|| format!("invalid header {line:?}: write it as 'Name: value'"))
        };
        let mut rule = Self::new(&given.pattern);
        rule.set_headers = given.set_headers.iter().map(header).collect::<Result<_, _>>()?;
        rule.is_temporary = given.temporary && given.redirect.is_some();
        rule.control = given.control;
        rule.ignored_parameters = given.ignore_query;
        rule.removed_headers = given.remove_headers;
        rule.redirect = given.redirect;
        rule.origin = given.origin;
        rule.conditions = given.conditions.into();
        rule.shares_private = given.share_private;
        rule.bypasses_cache = given.bypass;
        rule.blocks = given.block;
        rule.rate = given.rate;
        rule.fallback = given.fallback;
        Ok(rule)
    }
}

/// The conditions of a rule. A request must match one value of each `if_` list that isn't empty,
/// and no value of the `unless_` lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SiteConditions {
    /// Host names, in which `*` stands for any text.
    pub if_host: Vec<String>,
    /// Host names that exempt a request.
    pub unless_host: Vec<String>,
    /// Cookies, each as `NAME` or `NAME=VALUE`, in which `*` stands for any text.
    pub if_cookie: Vec<String>,
    /// Cookies that exempt a request.
    pub unless_cookie: Vec<String>,
    /// Client addresses, or networks such as `10.0.0.0/8`.
    pub if_client: Vec<String>,
    /// Client addresses or networks that exempt a request.
    pub unless_client: Vec<String>,
    /// Methods, such as `POST`.
    pub if_method: Vec<String>,
}

impl SiteConditions {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl From<Conditions> for SiteConditions {
    fn from(conditions: Conditions) -> Self {
        Self {
            if_host: conditions.hosts,
            unless_host: conditions.not_hosts,
            if_cookie: conditions.cookies,
            unless_cookie: conditions.not_cookies,
            if_client: conditions.clients,
            unless_client: conditions.not_clients,
            if_method: conditions.methods,
        }
    }
}

impl From<SiteConditions> for Conditions {
    fn from(given: SiteConditions) -> Self {
        let mut conditions = Self::default();
        conditions.hosts = given.if_host;
        conditions.not_hosts = given.unless_host;
        conditions.cookies = given.if_cookie;
        conditions.not_cookies = given.unless_cookie;
        conditions.clients = given.if_client;
        conditions.not_clients = given.unless_client;
        conditions.methods = given.if_method;
        conditions
    }
}

/// The result of setting or removing a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteRuleChange {
    /// The totals.
    #[serde(flatten)]
    pub receipt: SiteReceipt,
    /// The earlier rule with the same pattern and conditions, if any.
    pub replaced: Option<SitePattern>,
    /// The peer ids of the edges that haven't confirmed. They apply the change as soon as they can.
    pub missed: Vec<String>,
    /// Always empty. The commands of 0.1.2 need the field.
    pub outdated: Vec<String>,
}

impl From<RuleChange> for SiteRuleChange {
    fn from(RuleChange { replaced, report, .. }: RuleChange) -> Self {
        Self {
            receipt: report.receipt().into(),
            replaced: replaced.map(Into::into),
            missed: ids(&report.missed),
            outdated: Vec::new(),
        }
    }
}

/// A request to a site, as far as its rules ask about it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SiteVisit {
    /// The path, including its query string.
    #[schema(example = "/a?b")]
    pub path: String,
    /// The host that the client asks for, with or without a port.
    pub host: Option<String>,
    /// Whether the client uses HTTPS.
    pub secure: bool,
    /// The method; `null` is `GET`.
    pub method: Option<String>,
    /// The client's cookies, each as `NAME=VALUE`.
    pub cookies: Vec<String>,
    /// The client's address.
    #[schema(value_type = Option<String>)]
    pub client: Option<IpAddr>,
}

impl TryFrom<SiteVisit> for Visit {
    type Error = String;

    fn try_from(given: SiteVisit) -> Result<Self, String> {
        let mut visit = Self::default();
        if let Some(method) = given.method {
            let wrong = |_| format!("invalid method {method:?}: expected one such as POST");
            visit.method = method.to_ascii_uppercase().parse().map_err(wrong)?;
        }
        visit.host = given.host;
        visit.is_secure = given.secure;
        visit.cookies = given.cookies.join("; ");
        visit.client = given.client;
        Ok(visit)
    }
}

/// What a rule whose pattern matches does to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteRuleVerdict {
    /// The rule.
    pub rule: SitePattern,
    /// `applies` if a part of the rule has an effect, `loses` if none has, and `unmet` if the
    /// request doesn't meet the conditions.
    pub outcome: String,
    /// Whether this is the rule that gives the response its caching directives.
    pub controls: bool,
    /// Why the rule, or a part of it, has no effect.
    pub reasons: Vec<String>,
}

impl From<RuleVerdict> for SiteRuleVerdict {
    fn from(RuleVerdict { rule, outcome, controls, reasons, .. }: RuleVerdict) -> Self {
        let outcome = match outcome {
            RuleOutcome::Applies => "applies",
            RuleOutcome::Unmet => "unmet",
            _ => "loses",
        };
        Self { rule: rule.into(), outcome: outcome.to_owned(), controls, reasons }
    }
}
