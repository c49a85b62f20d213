//! API types for what any reader may see of the node's sites.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::edges::{SiteFigures, SiteMember};

/// A site that the node serves, without its ticket and its source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SiteSummary {
    /// The site's id, which is the same on all its edges.
    pub id: String,
    /// Whether this is the node's first site, which serves every host that no other site has.
    pub is_first: bool,
    /// The host names that select the site on this node.
    pub hosts: Vec<String>,
    /// Whether the site shows a maintenance page.
    pub in_maintenance: bool,
    /// This edge's statistics. The hit ratio is `hits / (hits + misses)`.
    pub figures: SiteFigures,
    /// This edge, followed by the edges it has seen in the last five minutes.
    pub roster: Vec<SiteMember>,
    /// The last 20 purges that this edge has applied, newest first. A change of the source, a rule
    /// or the maintenance page is a purge too.
    pub purges: Vec<SiteAppliedPurge>,
    /// What must happen before this edge may stop: there are others, but none could take over.
    #[serde(default)]
    pub waits_for: Vec<String>,
}

/// A purge that an edge has applied. Another edge has applied it too if it lists the same `id` with
/// the same or a later `at_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteAppliedPurge {
    /// What was purged, and the end of the peer id of the edge that was asked to.
    #[schema(example = "purged Prefix(\"/news/\") @4XbT9kqe")]
    pub id: String,
    /// When that edge last made this purge, by its clock, in milliseconds since 1970.
    pub at_ms: u64,
}
