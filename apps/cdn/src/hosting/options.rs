//! How a host serves its sites.

use std::{fmt, net::SocketAddr, num::NonZeroU32, path::PathBuf, time::Duration};

use aether_listener::tls::Certificates;
use ipnet::IpNet;
use tokio::sync::watch;

use super::{HostError, Sites};
use crate::{cache::Options, forwarding::OriginHost};

/// Default time for requests to finish at shutdown. Added to the time for which the edge keeps
/// accepting requests first, it stays below Kubernetes' 30-second grace period.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings of a host that are fixed when it starts.
#[derive(Clone)]
#[non_exhaustive]
pub struct HostOptions {
    /// The address of the sites. It serves HTTPS if there are [domains](Sites::domains) or a
    /// `certificate`, and otherwise plain HTTP.
    pub listen: SocketAddr,
    /// An address on which to redirect plain HTTP to HTTPS, and to answer HTTP-01 challenges.
    /// Unless all of a site's edges have one, certificates are ordered by TLS-ALPN-01.
    pub redirect: Option<SocketAddr>,
    /// Where the certificates of the domains are ordered and stored.
    pub acme: AcmeOptions,
    /// A certificate to use instead of ordering any.
    pub certificate: Option<CertificateFiles>,
    /// The `max-age` of the `Strict-Transport-Security` header. Default: no header.
    pub hsts: Option<Duration>,
    /// A name server for the sites' names. A wildcard's certificate needs one at some edge.
    pub dns: Option<DnsOptions>,
    /// The cache, which all sites share. By default, it gives errors no lifetime.
    pub cache: Options,
    /// Whether to compress text. Default: yes.
    pub compress: bool,
    /// The `Host` that origin servers see.
    pub origin_host: OriginHost,
    /// The networks of [trusted proxies](crate::Server::trusted_proxies).
    pub trusted_proxies: Vec<IpNet>,
    /// Whether the trusted proxies use the PROXY protocol.
    pub proxy_protocol: bool,
    /// Maximum requests per second from one client. Default: no limit.
    pub rate: Option<NonZeroU32>,
    /// Maximum open connections of one client. Default: no limit.
    pub connections: Option<NonZeroU32>,
    /// A file with a line for each request.
    pub access_log: Option<AccessLogOptions>,
    /// How long an edge that [leaves](super::SiteHost::leave) still accepts connections. Default:
    /// [`DNS_DELAY`](super::SiteHost::DNS_DELAY) if its location has addresses, otherwise zero.
    pub linger: Option<Duration>,
    /// How long requests get to finish when the host stops. Default: 20 seconds.
    pub drain_timeout: Duration,
    /// Hosts with the same secret share the sites that they [create by name](super::Site::named),
    /// without a ticket.
    pub cluster_secret: Option<[u8; 32]>,
    /// The program's own words for logs and metrics.
    pub wording: Wording,
}

impl HostOptions {
    /// Returns the defaults for a host that listens on this address.
    pub fn new(listen: SocketAddr) -> Self {
        let mut cache = Options::default();
        // Don't cache errors: a missing file may be uploaded at any moment.
        cache.defaults.errors = Duration::ZERO;
        Self {
            listen,
            redirect: None,
            acme: AcmeOptions::default(),
            certificate: None,
            hsts: None,
            dns: None,
            cache,
            compress: true,
            origin_host: OriginHost::default(),
            trusted_proxies: Vec::new(),
            proxy_protocol: false,
            rate: None,
            connections: None,
            access_log: None,
            linger: None,
            drain_timeout: DRAIN_TIMEOUT,
            cluster_secret: None,
            wording: Wording::default(),
        }
    }

    /// Refuses settings that contradict each other or would be ignored.
    pub(super) fn check(&self, sites: &Sites) -> Result<(), HostError> {
        if self.proxy_protocol && self.trusted_proxies.is_empty() {
            return Err(HostError::NoTrustedProxies);
        }
        match (&self.certificate, &sites.domains[..]) {
            (Some(_), [_, ..]) => Err(HostError::DomainsAndFiles),
            (None, []) if self.redirect.is_some() => Err(HostError::RedirectWithoutHttps),
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for HostOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A derived implementation would show the cluster's secret.
        f.debug_struct("HostOptions").field("listen", &self.listen).finish_non_exhaustive()
    }
}

/// The ACME certificate authority, and the folder for what it issues.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct AcmeOptions {
    /// The authority's directory URL. Default: Let's Encrypt.
    pub directory: Option<String>,
    /// The account's contact address.
    pub email: Option<String>,
    /// A PEM file with the roots that verify the authority's server. Default: the system's.
    pub roots: Option<PathBuf>,
    /// The folder for the account, certificates and keys. Default: `acme` in the node's data
    /// folder.
    pub folder: Option<PathBuf>,
}

/// PEM files with a certificate and its key, which something else renews. They are read again
/// every minute.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    pub(super) chain: PathBuf,
    pub(super) key: PathBuf,
    pub(super) reloaded_by: Option<Certificates>,
}

impl CertificateFiles {
    /// Names the files of the certificate chain and of its private key.
    pub fn new(chain: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { chain: chain.into(), key: key.into(), reloaded_by: None }
    }

    /// Adds the files to those of the program's other listeners, under the name `edge`. They are
    /// then read again only when the program calls [`Certificates::reload`].
    pub fn reloaded_by(mut self, certificates: Certificates) -> Self {
        self.reloaded_by = Some(certificates);
        self
    }
}

/// The settings of the host's [`NameServer`](crate::NameServer).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DnsOptions {
    /// The address, for both UDP and TCP.
    pub listen: SocketAddr,
    /// The name servers that the names are delegated to, for `NS` records.
    pub servers: Vec<String>,
    /// A MaxMind database that locates clients.
    pub geoip: Option<PathBuf>,
    /// Maximum UDP queries per second from one network. Default: 200.
    pub rate: Option<NonZeroU32>,
}

impl DnsOptions {
    /// Returns the defaults for a name server that listens on this address.
    pub const fn new(listen: SocketAddr) -> Self {
        Self { listen, servers: Vec::new(), geoip: None, rate: None }
    }
}

/// An access log. The file is reopened every second, so it may be rotated at any time.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AccessLogOptions {
    /// The file to append to.
    pub path: PathBuf,
    /// The format of a line.
    pub format: AccessLogFormat,
    /// A channel whose every update reopens the file before the next line.
    pub reopen: Option<watch::Receiver<()>>,
}

impl AccessLogOptions {
    /// Logs to a file in the combined format.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), format: AccessLogFormat::Combined, reopen: None }
    }
}

/// The format of an access log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessLogFormat {
    /// The combined format of Apache and nginx, followed by the cache status, the host and the
    /// seconds taken.
    Combined,
    /// A JSON object on each line.
    Json,
}

/// The words by which logs and metrics refer to the embedding program's commands and settings.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Wording {
    /// How an operator changes a site's source. It follows "to change that,".
    pub set_source: &'static str,
    /// What leads to a [reload](super::SiteHost::reload), such as `SIGHUP`. It follows "on".
    pub reload: &'static str,
    /// What is reported as the domain of a certificate from files. Default: `files`.
    pub certificate_files: &'static str,
}

impl Default for Wording {
    fn default() -> Self {
        Self {
            set_source: "call `Edge::set_source`",
            reload: "a reload",
            certificate_files: "files",
        }
    }
}
