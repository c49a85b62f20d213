//! API types for a site's edges, statistics and certificates.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    time::{SystemTime, UNIX_EPOCH},
};

use aether_cdn::{EdgeState, EdgeStatus, Figures, Obstacle, hosting::CertificateStatus};
use aether_mesh::access::Wall;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub use super::rules::SitePattern;
use crate::diagnosis::Finding;

/// How many seconds before its expiry a certificate is reported as needing attention, if ACME
/// doesn't renew it.
const SOON: u64 = 7 * 24 * 3600;

/// The state of a site's edges, and this edge's statistics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteDetails {
    /// This edge, followed by the edges it has seen in the last five minutes.
    pub roster: Vec<SiteMember>,
    /// This edge's statistics for the site.
    pub figures: SiteFigures,
    /// All of the site's rules.
    pub patterns: Vec<SitePattern>,
    /// The names of the invited partners.
    pub partners: Vec<String>,
    /// The names of the partners whose edges get the site's certificates and keys.
    #[serde(default)]
    pub partners_with_certificates: Vec<String>,
    /// The certificates of all sites of this node.
    pub certificates: Vec<SiteCertificate>,
}

/// An edge of a site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteMember {
    /// The edge's peer id.
    pub peer: String,
    /// `ready`, `starting`, `unable`, `draining`, `stopped` or `silent`.
    pub state: String,
    /// The addresses at which clients reach the edge.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// The client networks that are routed to the edge.
    pub networks: Vec<String>,
    /// The edge's latitude and longitude.
    pub place: Option<String>,
    /// The name of the partner that runs the edge, if any. A partner's edge can serve the site but
    /// not change it.
    pub partner: Option<String>,
    /// What keeps the edge from serving the site or one of its names, as it has last reported.
    #[serde(default)]
    pub obstacles: Vec<SiteObstacle>,
    /// Whether the edge holds all published files; `null` if the site has an origin.
    #[serde(default)]
    pub holds_files: Option<bool>,
}

/// A reason why an edge can't serve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteObstacle {
    /// `no_settings`, `no_source`, `other_site`, `no_certificate`, `behind`, `origin_down`,
    /// `rule_origin_down` or `missing_files`. Later releases may add more.
    pub kind: String,
    /// The name that the edge can't serve; `null` for all names.
    pub name: Option<String>,
    /// The reason in words.
    pub says: String,
}

impl SiteObstacle {
    fn new(name: Option<String>, obstacle: Obstacle) -> Self {
        Self { kind: obstacle.name().to_owned(), name, says: obstacle.to_string() }
    }
}

impl From<EdgeStatus> for SiteMember {
    fn from(status: EdgeStatus) -> Self {
        let EdgeStatus { peer, state, location, partner, obstacles, unserved, .. } = status;
        let is_general = |obstacle: &Obstacle| unserved.values().all(|named| named != obstacle);
        let general =
            obstacles.into_iter().filter(is_general).map(|one| SiteObstacle::new(None, one));
        let named = unserved.iter().map(|(name, one)| SiteObstacle::new(Some(name.clone()), *one));
        let state = match state {
            EdgeState::Ready => "ready",
            EdgeState::Starting => "starting",
            EdgeState::Unable => "unable",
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
            obstacles: general.chain(named).collect(),
            holds_files: status.holds_files,
        }
    }
}

/// An edge's statistics for a site, since the edge started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteFigures {
    /// Requests served from the cache.
    pub hits: u64,
    /// Requests that had to be forwarded.
    pub misses: u64,
    /// Responses to clients, by status code.
    pub statuses: BTreeMap<String, u64>,
    /// Body bytes sent to clients.
    pub bytes_sent: u64,
    /// Requests to the origin.
    pub origin_requests: u64,
    /// Body bytes received from the origin.
    pub origin_bytes: u64,
    /// Responses fetched from other edges instead of the origin.
    pub peer_responses: u64,
    /// Body bytes received from other edges.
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

/// A certificate of a site. Times are in seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SiteCertificate {
    /// The certificate's domain, or `cdn.certificate` for the certificate configured by that
    /// setting.
    pub domain: String,
    /// The expiry time; `null` if the domain has no certificate yet.
    pub expires: Option<u64>,
    /// The time of the next ACME order; `null` for a certificate from a file.
    pub next_order: Option<u64>,
    /// Why the last order failed, or why the certificate couldn't be saved.
    pub problem: Option<String>,
}

impl From<CertificateStatus> for SiteCertificate {
    fn from(status: CertificateStatus) -> Self {
        let seconds =
            |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Self {
            domain: status.domain,
            expires: status.expires.map(seconds),
            next_order: status.next_order.map(seconds),
            problem: status.problem,
        }
    }
}

impl SiteCertificate {
    /// Returns a one-line summary.
    #[doc(hidden)]
    pub fn summary(&self) -> String {
        let until = self.expires.map(|end| format!("valid until {}", Wall::from_secs(end)));
        let next = self.next_order.map(|time| format!("next order at {}", Wall::from_secs(time)));
        let parts = [
            Some(until.unwrap_or_else(|| "not issued yet".to_owned())),
            next,
            self.problem.clone(),
        ];
        format!("{}: {}", self.domain, parts.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }

    #[doc(hidden)]
    pub fn finding(&self, now: Wall) -> Finding {
        let is_ordered = self.next_order.is_some();
        let margin = if is_ordered { 0 } else { SOON };
        let is_ending = self.expires.is_none_or(|end| end < now.as_secs() + margin);
        let advice = match is_ordered {
            true => "fix the cause, then send SIGHUP to the node to retry the order",
            false => "replace the certificate files: they are reloaded within a minute",
        };
        let hinders = is_ending || self.problem.is_some();
        let advice = hinders.then(|| advice.to_owned());
        Finding {
            about: "certificate".to_owned(),
            hinders,
            critical: false,
            key: None,
            says: self.summary(),
            advice,
        }
    }
}

/// A request to start or stop draining an edge.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteDrain {
    /// Whether the edge reports that it is not ready and is left out of DNS answers. It still
    /// serves the requests that reach it.
    pub draining: bool,
}

/// The ticket of a partner.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SitePartner {
    /// A ticket that lets a node serve the site but not change it.
    pub ticket: String,
}
