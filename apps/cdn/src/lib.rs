//! A standards-compliant HTTP cache, to embed in a program or to run at the edge.
//!
//! ```
//! use std::sync::atomic::{AtomicU32, Ordering};
//!
//! use aether_cdn::EdgeCache;
//! use axum::{Router, body::{Body, to_bytes}, http::Request, response::IntoResponse, routing::get};
//! use tower_service::Service;
//!
//! async fn report() -> impl IntoResponse {
//!     static RUNS: AtomicU32 = AtomicU32::new(1);
//!     let run = RUNS.fetch_add(1, Ordering::Relaxed);
//!     ([("cache-control", "public, max-age=60")], format!("report {run}"))
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let cache = EdgeCache::default();
//!     let mut app: Router = Router::new().route("/report", get(report)).layer(cache.layer());
//!
//!     // The handler runs once, and the cache answers the other two requests.
//!     for _ in 0..3 {
//!         let request = Request::get("/report").header("host", "localhost").body(Body::empty())?;
//!         let response = app.call(request).await?;
//!         assert_eq!(to_bytes(response.into_body(), 1024).await?, "report 1");
//!     }
//!     Ok(())
//! }
//! ```
//!
//! The same cache can be a reverse proxy for another server:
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
//! - [`Explanation`], [`Uncached`]: what is cached for a URL, or why it isn't cached.
//! - [`Edge`], [`Source`], [`PathRule`]: a site served jointly by several edges of a mesh.
//!   [`Edge::embed`] starts one.
//! - [`EdgeStatus`], [`Obstacle`]: whether an edge is able to serve.
//! - [`NameServer`], [`DnsRecord`]: sends each client to a nearby edge that is able.
//! - [`hosting`]: all of these together, with HTTPS and automatic certificates.
//! - [`rules`]: the pure rules for storing and reusing responses.
//!
//! # Source layout
//!
//! A module imports only the modules listed above it in the table.
//!
//! | module | job |
//! |---|---|
//! | `rules` | the pure rules of HTTP caching |
//! | `clock` | time and randomness |
//! | `memory` | counting the memory of bodies, wherever they are |
//! | `body` | message bodies that are received once and read by many clients |
//! | `wire` | the CBOR encoding of headers |
//! | `windows` | the flow control windows of HTTP/2 |
//! | `keys` | the keys of stored rows |
//! | `purge` | invalidation of responses before they expire |
//! | `store` | the store, its index, eviction and request collapsing |
//! | `disk` | the disk tier, which survives restarts |
//! | `interim` | interim responses, such as `103 Early Hints` |
//! | `forwarding` | the client's address, and the headers that pass it to the origin |
//! | `embedding` | requests that come through a layer |
//! | `loops` | requests that come back to the cache that forwarded them |
//! | `uploads` | request bodies that the origin may reject early |
//! | `origin` | the `Origin` trait, and the HTTP client for one origin server |
//! | `upstreams` | load balancing and health checks across origin servers |
//! | `files` | an origin that serves a published folder |
//! | `figures` | request and byte counters for each site |
//! | `spans` | the spans of requests, and the headers that carry their context |
//! | `cache` | lookup, admission, slices, compression, metrics and the `tower` layer |
//! | `rate_limit` | limits on each client's requests and connections |
//! | `server` | the public HTTP server |
//! | `edge` | a site served jointly by several nodes |
//! | `dns` | a name server that sends each client to a nearby edge |
//! | `hosting` | whole sites: their edges, servers and certificates |
//! | `fuzz` | the entry points of the fuzz targets |

mod body;
mod cache;
mod clock;
#[cfg(feature = "mesh")]
mod disk;
#[cfg(feature = "dns")]
mod dns;
#[cfg(feature = "mesh")]
mod edge;
mod embedding;
#[cfg(feature = "mesh")]
mod figures;
#[cfg(feature = "mesh")]
mod files;
mod forwarding;
#[cfg(all(fuzzing, feature = "compression", feature = "dns"))]
pub mod fuzz;
#[cfg(feature = "hosting")]
pub mod hosting;
mod interim;
mod keys;
mod loops;
mod memory;
#[cfg(feature = "mesh")]
mod migrations;
mod origin;
mod purge;
mod rate_limit;
pub mod rules;
mod server;
#[cfg(feature = "mesh")]
mod spans;
mod store;
mod uploads;
mod upstreams;
mod windows;
#[cfg(feature = "mesh")]
mod wire;

#[cfg(feature = "dns")]
pub use self::dns::{DnsError, NameServer, Names};
#[cfg(feature = "mesh")]
pub use self::{
    disk::DiskError,
    edge::{
        ChangeReport, Conditions, DnsRecord, Edge, EdgeError, EdgeGuard, EdgeLayer, EdgeState,
        EdgeStatus, Embed, Location, Obstacle, PartnerTicket, PathRule, Place, PublishOptions,
        PublishProgress, Published, Receipt, RecentPurge, Rule, RuleChange, RuleOutcome,
        RuleVerdict, Source, Visit, WarmReport,
    },
    figures::Figures,
    files::Files,
};
pub use aether_mesh::proto::blob::Eviction;
pub use ipnet::IpNet;

pub use self::{
    body::{Body, Failure},
    cache::{CacheLayer, Cached, EdgeCache, Explanation, Options, Stats, Uncached, Variant},
    forwarding::{OriginHost, client_address},
    origin::{CacheKey, Local, Origin, Storable, Upstream, UpstreamError},
    purge::{Purge, Scope},
    server::{Access, Server, Tls, VirtualHosts, serve},
    upstreams::{UpstreamStatus, Upstreams},
};
