//! A standards-compliant HTTP cache, to embed in a program or to run at the edge.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use aether_cdn::{EdgeCache, Upstream, serve};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let origin = Upstream::new("https://example.org", Duration::from_secs(30))?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8080").await?;
//! let host = origin.host();
//! serve(listener, EdgeCache::default(), origin, host).await?;
//! # Ok(())
//! # }
//! ```
//!
//! In reading order:
//!
//! - [`EdgeCache`], [`Options`]: the cache. [`EdgeCache::layer`] puts it in front of an in-process
//!   service.
//! - [`Origin`], [`Upstream`], [`Upstreams`], [`Local`]: the backends that serve misses, and hooks
//!   around the cache.
//! - [`Purge`], [`Scope`]: invalidation of responses before they expire.
//! - [`serve`], [`Server`]: the public HTTP server, a reverse proxy.
//! - [`Explanation`], [`Uncached`]: what is stored of a URL, or why nothing is.
//! - [`Edge`], [`Source`], [`PathRule`]: a site served jointly by several edges of a mesh.
//! - [`NameServer`]: sends each client to a near edge.
//! - [`rules`]: the pure rules for storing and reusing responses.

mod body;
mod cache;
#[cfg(feature = "mesh")]
mod disk;
#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "mesh")]
mod edge;
mod eviction;
#[cfg(feature = "mesh")]
mod figures;
#[cfg(feature = "mesh")]
mod files;
mod forwarding;
mod interim;
#[cfg(feature = "mesh")]
mod metrics;
mod origin;
mod purge;
mod rate_limit;
pub mod rules;
mod server;
mod store;
mod uploads;
mod upstreams;
#[cfg(feature = "mesh")]
mod wire;

#[cfg(feature = "dns")]
pub use self::dns::{DnsError, NameServer, Names};
#[cfg(feature = "mesh")]
pub use self::{
    disk::DiskError,
    edge::{
        Edge, EdgeError, EdgeGuard, EdgeLayer, EdgeState, EdgeStatus, Location, PartnerTicket,
        PathRule, Place, Receipt, Rule, Source, WarmReport,
    },
    figures::Figures,
};
pub use aether_mesh::proto::blob::Eviction;
pub use ipnet::IpNet;

pub use self::{
    body::{Body, Failure},
    cache::{EdgeCache, Explanation, Options, Stats, Uncached, Variant},
    forwarding::{OriginHost, client_address},
    origin::{CacheKey, CacheLayer, Cached, Local, Origin, Storable, Upstream, UpstreamError},
    purge::{Purge, Scope},
    server::{Access, Server, Tls, VirtualHosts, serve},
    upstreams::{UpstreamStatus, Upstreams},
};

#[cfg(feature = "mesh")]
#[deprecated = "renamed to `WarmReport`"]
#[doc(hidden)]
pub type Warmed = WarmReport;

#[cfg(feature = "mesh")]
#[deprecated = "renamed to `EdgeGuard`"]
#[doc(hidden)]
pub type Attending = EdgeGuard;

#[deprecated = "renamed to `UpstreamStatus`"]
#[doc(hidden)]
pub type Standing = UpstreamStatus;
