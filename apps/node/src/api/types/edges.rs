//! API types for a site's edges, figures, rules and certificates.

use std::{collections::BTreeMap, net::IpAddr};

use aether_cdn::{EdgeState, EdgeStatus, Figures, PathRule};
use aether_mesh::access::Wall;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::Finding;

/// The seconds before its end from which a certificate that isn't renewed by ACME needs attention.
const SOON: u64 = 7 * 24 * 3600;

/// The state of a site's edges, and what this one has done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteDetails {
    /// This edge, and then those that it has heard from in the last five minutes.
    pub roster: Vec<SiteMember>,
    /// This edge's counts for the site.
    pub figures: SiteFigures,
    /// All of the site's rules.
    pub patterns: Vec<SitePattern>,
    /// The names of the invited partners.
    pub partners: Vec<String>,
    /// The certificates of all sites of this node.
    pub certificates: Vec<SiteCertificate>,
}

/// An edge of a site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteMember {
    /// Its peer id.
    pub peer: String,
    /// `ready`, `starting`, `draining`, `stopped`, `silent`, or for an earlier release `unknown`.
    pub state: String,
    /// The addresses at which clients reach it.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// The networks whose clients are sent to it.
    pub networks: Vec<String>,
    /// Its latitude and longitude.
    pub place: Option<String>,
    /// The name of its partner, if it only serves.
    pub partner: Option<String>,
}

impl From<EdgeStatus> for SiteMember {
    fn from(EdgeStatus { peer, state, location, partner, .. }: EdgeStatus) -> Self {
        let state = match state {
            EdgeState::Ready => "ready",
            EdgeState::Starting => "starting",
            EdgeState::Draining => "draining",
            EdgeState::Stopped => "stopped",
            EdgeState::Silent => "silent",
            _ => "unknown",
        };
        Self {
            peer: peer.to_string(),
            state: state.to_owned(),
            addresses: location.addresses,
            networks: location.networks.iter().map(ToString::to_string).collect(),
            place: location.place.map(|place| format!("{},{}", place.latitude, place.longitude)),
            partner,
        }
    }
}

/// What an edge has done for a site since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteFigures {
    /// Requests served from the cache.
    pub hits: u64,
    /// Requests that had to be forwarded.
    pub misses: u64,
    /// Responses to clients, by status code.
    pub statuses: BTreeMap<String, u64>,
    /// Bytes of bodies sent to clients.
    pub bytes_sent: u64,
    /// Requests to the origin.
    pub origin_requests: u64,
    /// Bytes of bodies from the origin.
    pub origin_bytes: u64,
    /// Responses that other edges gave in the origin's place.
    pub peer_responses: u64,
    /// Bytes of bodies from other edges.
    pub peer_bytes: u64,
}

impl From<Figures> for SiteFigures {
    fn from(figures: Figures) -> Self {
        Self {
            hits: figures.hits,
            misses: figures.misses,
            statuses: figures.statuses.iter().map(|(code, n)| (code.to_string(), *n)).collect(),
            bytes_sent: figures.bytes_sent,
            origin_requests: figures.origin_requests,
            origin_bytes: figures.origin_bytes,
            peer_responses: figures.peer_responses,
            peer_bytes: figures.peer_bytes,
        }
    }
}

/// A rule for the requests whose path matches a pattern. All rules that match apply; where they
/// differ, the pattern with more fixed characters wins. One that does nothing removes the rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SitePattern {
    /// A prefix, or a whole path in which `*` stands for any text.
    #[schema(example = "/live/*.m3u8")]
    pub pattern: String,
    /// Directives as in `Cache-Control`, which replace the origin's.
    pub control: Option<String>,
    /// Query parameters that are taken off a `GET`, such as `utm_*`.
    pub ignore_query: Vec<String>,
    /// Headers that responses get, each as `Name: value`.
    pub set_headers: Vec<String>,
    /// Headers that responses lose.
    pub remove_headers: Vec<String>,
    /// Where to redirect to. `$1` is what the first `*` matched, or the rest after a prefix.
    pub redirect: Option<String>,
    /// Whether that redirect has status 307, not 308.
    pub temporary: bool,
    /// The URL of a server that answers in place of the site's source.
    pub origin: Option<String>,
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
        Ok(rule)
    }
}

/// A certificate of a site. Times are in seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteCertificate {
    /// Its domain, or `cdn.certificate` for the one in that file.
    pub domain: String,
    /// When it expires; `null` if the domain has none yet.
    pub expires: Option<u64>,
    /// When the next one is ordered; `null` for one from a file.
    pub next_order: Option<u64>,
    /// Why the last order failed, or the certificate isn't saved.
    pub problem: Option<String>,
}

impl SiteCertificate {
    /// Describes it in a line.
    pub(crate) fn summary(&self) -> String {
        let until = self.expires.map(|end| format!("valid until {}", Wall::from_secs(end)));
        let next = self.next_order.map(|time| format!("next order at {}", Wall::from_secs(time)));
        let parts =
            [Some(until.unwrap_or_else(|| "none yet".to_owned())), next, self.problem.clone()];
        format!("{}: {}", self.domain, parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }

    pub(crate) fn finding(&self, now: Wall) -> Finding {
        let is_ordered = self.next_order.is_some();
        let margin = if is_ordered { 0 } else { SOON };
        let is_ending = self.expires.is_none_or(|end| end < now.as_secs() + margin);
        let advice = match is_ordered {
            true => "remove the cause, and send the node SIGHUP to order again",
            false => "replace the files: they are read again within a minute",
        };
        let hinders = is_ending || self.problem.is_some();
        let advice = hinders.then(|| advice.to_owned());
        Finding { about: "certificate".to_owned(), hinders, says: self.summary(), advice }
    }
}

/// Whether an edge drains.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SiteDrain {
    /// Whether it is unready and in no DNS answer. It serves whoever still comes.
    pub(crate) draining: bool,
}

/// The ticket of a partner.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct SitePartner {
    /// With it a node serves the site, but can't change it.
    pub(crate) ticket: String,
}
