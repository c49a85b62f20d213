//! API types for sites.

mod client;
pub mod dns;
pub mod edges;
pub mod publishing;
pub mod purges;
pub mod rules;
pub mod summary;

use std::time::Duration;

use aether_cdn::{
    Receipt, Rule, Scope, Source, Uncached, UpstreamStatus, Variant, WarmReport,
    rules::storing::Audience,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The source of a site's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum SiteSource {
    /// Origin servers with identical content.
    Servers {
        /// The servers' URLs.
        #[schema(example = json!(["https://example.org"]))]
        urls: Vec<String>,
        /// The path requested for health checks.
        #[serde(default)]
        health: Option<String>,
    },
    /// The id of a folder that was added to the node's blobs.
    Files(String),
}

impl From<SiteSource> for Source {
    fn from(source: SiteSource) -> Self {
        match source {
            SiteSource::Servers { urls, health } => Self::Servers { urls, health },
            SiteSource::Files(id) => Self::Files(id),
        }
    }
}

impl From<Source> for SiteSource {
    fn from(source: Source) -> Self {
        match source {
            Source::Servers { urls, health } => Self::Servers { urls, health },
            Source::Files(id) => Self::Files(id),
        }
    }
}

/// The query parameter that selects a site.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SiteMeant {
    /// The site's host name. Omit it for the first site.
    pub host: Option<String>,
}

/// A site that the node serves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Site {
    /// The URL at which this node serves the site.
    #[schema(example = "http://127.0.0.1:8080")]
    pub url: String,
    /// The site's source; `null` until one is set.
    pub source: Option<SiteSource>,
    /// The status of the origin servers, as seen by this node.
    pub servers: Vec<SiteServer>,
    /// Caching rules, which override the origin servers' caching headers.
    pub rules: Vec<SiteRule>,
    /// Number of nodes serving the site, including this one.
    pub edges: usize,
    /// Host names of the other sites that this node serves.
    pub hosts: Vec<String>,
    /// Requests served from this node's cache, across all its sites.
    pub hits: u64,
    /// Requests that had to be forwarded.
    pub misses: u64,
    /// Number of URLs with a cached response on this node.
    pub addresses: usize,
    /// Size of the cache, in bytes.
    pub bytes: u64,
    /// Reasons why responses weren't cached, for the last thousand uncached responses.
    #[serde(default)]
    pub uncached: Vec<SiteUncached>,
    /// Whether all edges show a maintenance page.
    #[serde(default)]
    pub in_maintenance: bool,
    /// A ticket that lets another node serve the site. Its holder can change the site's source.
    pub ticket: String,
}

/// An origin server of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteServer {
    /// The server's URL.
    #[schema(example = "https://example.org")]
    pub url: String,
    /// Whether the server receives requests. A failing server is skipped for a while.
    pub asked: bool,
    /// Time to first byte, in milliseconds; `null` if unknown.
    pub latency_ms: Option<u64>,
}

impl From<UpstreamStatus> for SiteServer {
    fn from(UpstreamStatus { url, is_asked: asked, latency }: UpstreamStatus) -> Self {
        let millis = |latency: Duration| u64::try_from(latency.as_millis()).unwrap_or(u64::MAX);
        Self { url, asked, latency_ms: latency.map(millis) }
    }
}

/// A caching rule for part of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteRule {
    /// The path prefix. The longest matching prefix wins.
    #[schema(example = "/static/")]
    pub prefix: String,
    /// Directives as in `Cache-Control`; `null` removes the rule.
    #[schema(example = "max-age=86400")]
    pub control: Option<String>,
}

impl From<Rule> for SiteRule {
    fn from(Rule { prefix, control }: Rule) -> Self {
        Self { prefix, control: Some(control) }
    }
}

/// The result of warming the caches.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteWarmed {
    /// Number of nodes serving the site.
    pub edges: usize,
    /// Number of nodes that attempted every path.
    pub done: usize,
    /// Paths that at least one node couldn't cache.
    pub missing: Vec<String>,
}

impl From<WarmReport> for SiteWarmed {
    fn from(WarmReport { edges, done, missing }: WarmReport) -> Self {
        Self { edges, done, missing: missing.into_iter().collect() }
    }
}

/// A purge request. Set exactly one of `path`, `prefix`, `tag` and `all`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SitePurge {
    /// Purge this path, including its query string.
    pub path: Option<String>,
    /// Purge all paths with this prefix.
    pub prefix: Option<String>,
    /// Purge all responses to which the origin gave this tag.
    pub tag: Option<String>,
    /// Purge everything.
    pub all: bool,
    /// Keep the cached responses, and reuse them if the origin confirms that they are still valid
    /// or if the origin fails.
    pub soft: bool,
}

impl SitePurge {
    /// Returns the scope; `None` unless exactly one is set.
    #[doc(hidden)]
    pub fn scope(self) -> Option<Scope> {
        let all = self.all.then_some(Scope::All);
        let named = [self.path.map(Scope::Address), self.prefix.map(Scope::Prefix)];
        let mut scopes = named.into_iter().chain([self.tag.map(Scope::Tag), all]).flatten();
        scopes.next().filter(|_| scopes.next().is_none())
    }
}

/// A report on which edges have applied a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteReceipt {
    /// Number of nodes serving the site.
    pub edges: usize,
    /// Number of nodes that no longer serve old content. The other nodes apply the change as soon
    /// as they can.
    pub done: usize,
    /// Number of cached responses purged by the nodes counted in `done`.
    pub responses: usize,
    /// Time taken, in milliseconds.
    pub took: u64,
}

impl From<Receipt> for SiteReceipt {
    fn from(Receipt { edges, done, responses, took }: Receipt) -> Self {
        Self { edges, done, responses, took }
    }
}

/// A reason why responses weren't cached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteUncached {
    /// The reason's name, as in `Cache-Status`.
    #[schema(example = "set-cookie")]
    pub reason: String,
    /// An explanation of the cause, and how to fix it.
    pub advice: String,
    /// Number of URLs that weren't cached for this reason.
    pub addresses: usize,
    /// The path of the most recent URL that wasn't cached for this reason, without its query
    /// string.
    pub example: String,
}

impl From<(Uncached, Vec<String>)> for SiteUncached {
    fn from((reason, paths): (Uncached, Vec<String>)) -> Self {
        let advice = reason.advice().to_owned();
        let addresses = paths.len();
        let example = paths.into_iter().next().unwrap_or_default();
        Self { reason: reason.name().to_owned(), advice, addresses, example }
    }
}

/// A site's maintenance page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteMaintenance {
    /// At most 48 KiB of HTML; `null` ends maintenance mode.
    pub page: Option<String>,
}

/// The query parameters that select a URL.
#[derive(Clone, Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SiteAddress {
    /// The site's host name. Omit it for the first site.
    pub host: Option<String>,
    /// A path, including its query string [default: /].
    pub path: Option<String>,
}

/// The cache state of a URL on each edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteExplanation {
    /// The rule that applies, if any.
    pub rule: Option<SiteRule>,
    /// All live edges, this node first.
    pub edges: Vec<SiteEdge>,
}

/// The cache state of a URL on one edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteEdge {
    /// The edge's peer id.
    pub peer: String,
    /// Whether the edge responded.
    pub answered: bool,
    /// The edge's cached responses, newest first.
    pub stored: Vec<SiteVariant>,
    /// Why the edge didn't cache the latest response, if known.
    pub uncached: Option<SiteUncached>,
}

/// A cached response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SiteVariant {
    /// The status code.
    pub status: u16,
    /// The length of the body; `null` while it is being received.
    pub bytes: Option<u64>,
    /// Whether the body is cached in slices, which are fetched on demand.
    pub sliced: bool,
    /// Seconds until the response becomes stale. At 0 or below, it is revalidated with the origin
    /// before each use.
    pub ttl: i64,
    /// The header that determines the response's lifetime.
    #[schema(example = "cache-control: max-age=600")]
    pub because: String,
    /// Which requests the response may be served to: `anonymous`, `cookies` (also requests with
    /// cookies) or `all`.
    pub audience: String,
    /// The scheme and host that the response is cached for; `null` for any.
    pub base: Option<String>,
    /// The request headers that select this variant.
    pub varies: Vec<String>,
}

impl From<Variant> for SiteVariant {
    fn from(variant: Variant) -> Self {
        let Variant {
            status, len: bytes, is_sliced: sliced, left: ttl, because, base, varies, ..
        } = variant;
        let audience = match variant.audience {
            Audience::Strangers => "anonymous",
            Audience::Visitors => "cookies",
            Audience::All => "all",
        };
        Self { status, bytes, sliced, ttl, because, audience: audience.to_owned(), base, varies }
    }
}
