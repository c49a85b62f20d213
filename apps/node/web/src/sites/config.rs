//! Section `cdn`.

pub mod edge;

use std::{net::SocketAddr, num::NonZeroU32, path::PathBuf, time::Duration};

use aether_node_frame::settings::{
    Eviction, Key, Section, SettingsError, Sources, cluster::ClusterSettings, key, values,
};
use serde::{Deserialize, Serialize};

use self::edge::EdgeSettings;

/// Section `cdn`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Cdn {
    /// The address on which to serve a site, if any.
    #[serde(deserialize_with = "values::some_socket")]
    pub listen: Option<SocketAddr>,
    /// The site: a ticket printed by another edge, or the name of one of this node's sites.
    pub site: Option<String>,
    /// PEM file with the site's certificate. Without one, the site is served without TLS.
    pub certificate: Option<PathBuf>,
    /// PEM file with the certificate's key.
    pub key: Option<PathBuf>,
    /// The site's origin servers.
    #[serde(deserialize_with = "values::words")]
    pub origin: Vec<String>,
    /// The path requested for health checks of the origin servers.
    pub health: Option<String>,
    /// Additional sites, each as `HOST=SITE`. `SITE` is an origin's URL, a ticket or a site name.
    #[serde(deserialize_with = "values::words")]
    pub hosts: Vec<String>,
    /// Maximum requests per second from one client.
    #[serde(deserialize_with = "values::some_word")]
    pub rate: Option<NonZeroU32>,
    /// Maximum open connections of one client.
    #[serde(deserialize_with = "values::some_word")]
    pub connections: Option<NonZeroU32>,
    /// The `Host` that origin servers see.
    #[serde(deserialize_with = "values::word")]
    pub origin_host: aether_cdn::OriginHost,
    /// The domains for which a certificate is ordered by ACME.
    #[serde(deserialize_with = "values::words")]
    pub domains: Vec<String>,
    /// The directory URL of the ACME certificate authority; `None` means Let's Encrypt.
    pub acme_directory: Option<String>,
    /// The contact email address for the ACME account.
    pub acme_email: Option<String>,
    /// PEM file with the root certificates for verifying the ACME server; `None` means the system's
    /// roots.
    pub acme_ca: Option<PathBuf>,
    /// The address on which plain HTTP is redirected to HTTPS.
    #[serde(deserialize_with = "values::some_socket")]
    pub redirect: Option<SocketAddr>,
    /// The `max-age` of the `Strict-Transport-Security` header.
    #[serde(deserialize_with = "values::some_time", serialize_with = "values::time_text")]
    pub hsts: Option<Duration>,
    /// Whether to compress responses; `None` means yes.
    #[serde(deserialize_with = "values::some_word")]
    pub compress: Option<bool>,
    /// The addresses and networks of proxies in front of the node.
    #[serde(deserialize_with = "values::words")]
    pub trusted_proxies: Vec<String>,
    /// Whether the trusted proxies use the PROXY protocol.
    #[serde(deserialize_with = "values::word")]
    pub proxy_protocol: bool,
    /// The file to which requests are logged.
    pub access_log: Option<PathBuf>,
    /// The format of the access log.
    #[serde(deserialize_with = "values::word")]
    pub access_log_format: AccessLogFormat,
    /// Size of the memory cache, in bytes.
    #[serde(deserialize_with = "values::some_size")]
    pub memory: Option<u64>,
    /// Size of the disk cache, in bytes.
    #[serde(deserialize_with = "values::some_size")]
    pub disk: Option<u64>,
    /// The eviction policy of the memory cache.
    #[serde(deserialize_with = "values::word")]
    pub eviction: Eviction,
}

/// The format of an access log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessLogFormat {
    /// The combined format of Apache and nginx, followed by the cache status, the host and the
    /// seconds taken.
    #[default]
    Combined,
    /// A JSON object on each line.
    Json,
}

impl Section for Cdn {
    const NAME: &str = "cdn";
    const KEYS: &[Key] = &[
        key(
            "cdn.listen",
            "Address on which to serve a cached site publicly, over HTTP/1.1 and HTTP/2. Default: \
             none.",
            "\"0.0.0.0:8080\"",
        ),
        key(
            "cdn.site",
            "The site to serve: a ticket from `aether cdn status` or `aether cdn partner add` on \
             another edge, or its local name. Default: site, which is created if missing.",
            "\"space-...\"",
        ),
        key(
            "cdn.origin",
            "The site's origin server, or several with the same content. Applied to all edges when \
             this setting changes, or if the site has no source yet.",
            "[\"https://example.org\"]",
        ),
        key(
            "cdn.health",
            "Path to probe on the origin servers every few seconds; unhealthy ones are skipped. \
             Default: servers that fail a request are skipped for a while.",
            "\"/health\"",
        ),
        key(
            "cdn.hosts",
            "Additional sites by host name, as HOST=SITE, where SITE is an origin's URL, a ticket, \
             or the name of a local space (`aether space create`).",
            "[\"blog.example.org=http://127.0.0.1:2368\"]",
        ),
        key(
            "cdn.rate",
            "Maximum requests per second per client; more are rejected. Default: no limit.",
            "100",
        ),
        key("cdn.connections", "Maximum open connections per client. Default: no limit.", "100"),
        key(
            "cdn.origin_host",
            "Host header sent to origin servers: client (the client's), origin (the server's own \
             name), or auto (origin if that name is public, otherwise client).",
            "\"auto\"",
        ),
        key(
            "cdn.trusted_proxies",
            "Addresses or networks of proxies in front of this node, whose X-Forwarded-For, -Proto \
             and -Host headers are trusted. Default: none.",
            "[\"10.0.0.0/8\"]",
        ),
        key("cdn.proxy_protocol", "Expect the PROXY protocol from the trusted proxies.", "false"),
        key("cdn.compress", "Compress text with Brotli, Zstandard or gzip.", "true"),
        key(
            "cdn.access_log",
            "File to append a line to for each request. It may be rotated at any time. Default: \
             none.",
            "\"/var/log/aether/access.log\"",
        ),
        key("cdn.access_log_format", "Access log format: combined or json.", "\"combined\""),
        key(
            "cdn.domains",
            "Domains to serve over HTTPS, with certificates that one of the site's edges orders \
             and renews through ACME. A wildcard such as *.example.org needs an edge with \
             edge.dns. Setting this accepts the certificate authority's terms of service.",
            "[\"example.org\", \"www.example.org\"]",
        ),
        key(
            "cdn.acme_directory",
            "The ACME authority's directory URL. Default: Let's Encrypt.",
            "\"https://acme-v02.api.letsencrypt.org/directory\"",
        ),
        key("cdn.acme_email", "Contact email address for the ACME account.", "\"ops@example.org\""),
        key(
            "cdn.acme_ca",
            "PEM file with root certificates for a private ACME server. Default: the system's \
             roots.",
            "\"/etc/aether/acme-ca.pem\"",
        ),
        key(
            "cdn.redirect",
            "Address on which to redirect plain HTTP to HTTPS, and to answer ACME HTTP-01 \
             challenges. Default: none, and ACME uses TLS-ALPN-01.",
            "\"0.0.0.0:80\"",
        ),
        key(
            "cdn.hsts",
            "HSTS max-age: how long browsers refuse plain HTTP for the site. Default: no HSTS \
             header.",
            "\"365d\"",
        ),
        key(
            "cdn.certificate",
            "PEM file with the certificate chain for serving the site over TLS. Reloaded within a \
             minute of a change.",
            "\"/etc/letsencrypt/live/example.org/fullchain.pem\"",
        ),
        key(
            "cdn.key",
            "PEM file with the certificate's private key.",
            "\"/etc/letsencrypt/live/example.org/privkey.pem\"",
        ),
        key("cdn.memory", "Memory cache size for all sites together, such as 256MiB.", "268435456"),
        key("cdn.eviction", "Memory eviction policy: s3fifo or lru.", "\"s3fifo\""),
        key("cdn.disk", "Disk cache size for all sites together, such as 20GiB.", "1073741824"),
    ];
}

/// The settings of an edge: the config sections `cdn` and `edge`.
#[derive(Debug)]
pub(crate) struct SiteSettings {
    pub(crate) cdn: Cdn,
    pub(crate) edge: EdgeSettings,
    /// The node's data folder.
    pub(crate) data: PathBuf,
    pub(crate) cluster: ClusterSettings,
}

impl SiteSettings {
    pub(crate) fn read(sources: &Sources) -> Result<Self, SettingsError> {
        Ok(Self {
            cdn: sources.section()?,
            edge: sources.section()?,
            cluster: sources.section()?,
            data: sources.node.data.clone(),
        })
    }
}
