//! API types for purges, and for the confirmation of changes.

use std::collections::BTreeSet;

use aether_cdn::{ChangeReport, Purge, Scope};
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{SitePurge, SiteReceipt};

/// A request for up to 1,000 purges at once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SitePurges {
    /// Whole URLs, whose host selects the site, or paths with their query strings.
    #[schema(example = json!(["https://example.org/a?b", "/c"]))]
    pub urls: Vec<String>,
    /// Purge all URLs or paths with these prefixes.
    pub prefixes: Vec<String>,
    /// Purge all responses to which the origin gave one of these tags.
    pub tags: Vec<String>,
    /// Purge everything.
    pub all: bool,
    /// Keep the cached responses, and reuse them if the origin confirms that they are still valid
    /// or if the origin fails.
    pub soft: bool,
    /// Purge only what is stored for this host name, and not for the site's other hosts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_host: Option<String>,
}

impl SitePurges {
    /// Returns the single purges.
    #[doc(hidden)]
    pub fn into_purges(self) -> Vec<Purge> {
        let urls = self.urls.into_iter().map(Scope::Address);
        let prefixes = self.prefixes.into_iter().map(Scope::Prefix);
        let tags = self.tags.into_iter().map(Scope::Tag);
        let scopes = urls.chain(prefixes).chain(tags).chain(self.all.then_some(Scope::All));
        scopes.map(|scope| Purge { scope, is_soft: self.soft }).collect()
    }
}

impl From<Purge> for SitePurge {
    fn from(Purge { scope, is_soft }: Purge) -> Self {
        let mut purge = Self { soft: is_soft, ..Self::default() };
        match scope {
            Scope::Address(path) => purge.path = Some(path),
            Scope::Prefix(prefix) => purge.prefix = Some(prefix),
            Scope::Tag(tag) => purge.tag = Some(tag),
            Scope::All => purge.all = true,
        }
        purge
    }
}

/// The result of several purges.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct SitePurged {
    /// The totals.
    #[serde(flatten)]
    pub receipt: SiteReceipt,
    /// The peer ids of the edges that haven't confirmed. They purge as soon as they can.
    pub missed: Vec<String>,
    /// The purges that matched no cached response at the other edges.
    pub unmatched: Vec<SitePurge>,
}

impl SitePurged {
    /// Describes the result of `purges`.
    #[doc(hidden)]
    pub fn new(purges: &[Purge], report: &ChangeReport) -> Self {
        let unmatched = report.unmatched.iter().filter_map(|at| purges.get(*at));
        let unmatched = unmatched.cloned().map(Into::into).collect();
        Self { receipt: report.receipt().into(), missed: ids(&report.missed), unmatched }
    }
}

impl From<SiteReceipt> for SitePurged {
    fn from(receipt: SiteReceipt) -> Self {
        Self { receipt, missed: Vec::new(), unmatched: Vec::new() }
    }
}

pub(super) fn ids(peers: &BTreeSet<PeerId>) -> Vec<String> {
    peers.iter().map(ToString::to_string).collect()
}
