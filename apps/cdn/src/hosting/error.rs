//! The errors of a host.

use std::{fmt, io, net::SocketAddr, path::PathBuf};

use aether_crdt::OpenError;
use aether_listener::tls::TlsFileError;
use aether_store::{CommitError, KeyspaceError, ReadError};

use crate::{body::Failure, disk::DiskError, dns::DnsError, edge::EdgeError};

/// An error starting or reloading a [`SiteHost`](super::SiteHost).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HostError {
    /// An address can't be listened on.
    #[error("failed to serve {port} on {address}")]
    #[non_exhaustive]
    Bind {
        /// What the address is for.
        port: Port,
        /// The address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
    /// No certificate can be ordered for this name.
    #[error(
        "invalid domain {0}: expected a name such as www.example.org or *.example.org, without a \
         scheme or port, and in Punycode if it isn't ASCII"
    )]
    Domain(String),
    /// Both domains and certificate files are given.
    #[error("`Sites::domains` conflicts with `HostOptions::certificate`: use either ACME or files")]
    DomainsAndFiles,
    /// Plain HTTP is to be redirected, but HTTPS is off.
    #[error("a redirect requires HTTPS: set `Sites::domains` or `HostOptions::certificate`")]
    RedirectWithoutHttps,
    /// The PROXY protocol is expected, but from nobody.
    #[error("the PROXY protocol requires trusted proxies: set `HostOptions::trusted_proxies`")]
    NoTrustedProxies,
    /// Certificates would be ordered again at every start, which authorities limit.
    #[error(
        "no folder for certificates: give the node a data folder, or set `AcmeOptions::folder`"
    )]
    NoAcmeFolder,
    /// The client for the certificate authority can't be created.
    #[error("failed to create the ACME client: install ca-certificates")]
    AcmeClient(#[source] Failure),
    /// A file with a certificate or key can't be used.
    #[error(transparent)]
    TlsFile(#[from] TlsFileError),
    /// The access log can't be opened.
    #[error("failed to open the access log {} for writing", path.display())]
    #[non_exhaustive]
    AccessLog {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// A site's space can't be found, created or joined.
    #[error("failed to open site {site}")]
    #[non_exhaustive]
    Open {
        /// The site's name. A ticket isn't shown.
        site: String,
        /// The underlying error.
        source: OpenError,
    },
    /// The space in which a partner keeps its copy of a site's settings can't be opened.
    #[error(transparent)]
    PartnerCopy(OpenError),
    /// A site's source is invalid, or can't be stored.
    #[error("failed to set the site's origin")]
    Source(#[source] EdgeError),
    /// A site's edge can't be started.
    #[error(transparent)]
    Edge(#[from] EdgeError),
    /// The name server can't be set up.
    #[error(transparent)]
    Dns(#[from] DnsError),
    /// The disk cache can't be opened.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The node's store can't be used.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// The node's store can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The node's store can't be written.
    #[error(transparent)]
    Commit(#[from] CommitError),
}

/// One of the ports on which a host listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Port {
    /// The sites, over HTTP or HTTPS.
    Sites,
    /// The redirect from plain HTTP.
    Redirect,
    /// The name server.
    Dns,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Sites => "the sites",
            Self::Redirect => "the redirect to HTTPS",
            Self::Dns => "DNS",
        })
    }
}
