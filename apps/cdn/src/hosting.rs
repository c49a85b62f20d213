//! Whole sites, as `aether cdn run` hosts them: their edges, HTTPS with automatic certificates, the
//! redirect from plain HTTP, DNS and an access log. It needs the feature `hosting`.
//!
//! ```no_run
//! use aether_cdn::{
//!     Source,
//!     hosting::{HostOptions, Site, SiteHost, Sites},
//! };
//!
//! # async fn example(node: aether_mesh::Node) -> Result<(), Box<dyn std::error::Error>> {
//! let spaces = aether_crdt::Spaces::open(&node).await?;
//! let shop = Site::named("shop").source(Source::server("http://127.0.0.1:3000"));
//! let sites = Sites::new(shop).domain("shop.example.org");
//! let options = HostOptions::new("0.0.0.0:443".parse()?);
//! let host = SiteHost::start(&node, &spaces, &sites, options).await?;
//! tokio::signal::ctrl_c().await?;
//! host.shutdown().await;
//! # Ok(())
//! # }
//! ```
//!
//! In reading order:
//!
//! - [`Sites`], [`Site`]: what is served. It can change while the host runs.
//! - [`HostOptions`]: how it is served. It is fixed at the start.
//! - [`SiteHost`], [`HostedSite`], [`CertificateStatus`], [`Unready`]: the running host.
//!
//! A further edge joins by `Site::existing`, with the ticket from `host.first().ticket()`.
//! `host.first().edge()` purges, sets rules, publishes folders and adds DNS records.
//! `SiteHost::reload` changes sites, origins and domains while serving.

mod access_log;
mod acme;
mod challenges;
mod configuring;
mod coverage;
mod error;
mod exchange;
mod expiry;
mod host;
mod https;
mod listening;
mod messages;
mod names;
mod opening;
mod options;
mod purging;
mod readiness;
mod routing;
mod sites;

pub use aether_listener::tls::TlsFileError;

use self::routing::ByHost;
pub use self::{
    error::{HostError, Port},
    expiry::CertificateStatus,
    host::SiteHost,
    opening::HostedSite,
    options::{
        AccessLogFormat, AccessLogOptions, AcmeOptions, CertificateFiles, DnsOptions, HostOptions,
        Wording,
    },
    readiness::Unready,
    sites::{Site, Sites},
};
