//! The errors of an edge.

use std::{path::PathBuf, time::Duration};

use aether_crdt::{LookupError, OpenError, StartError, WriteError};
use aether_mesh::{Closed, ServeError, blobs::AddError, private_mesh::ForeignTicket};
use aether_store::{KeyspaceError, ReadError};

use super::{service::directory::MAX_SITES, settings::MAX_PAGE};
use crate::{disk::DiskError, origin::UpstreamError};

/// An error serving or configuring a site.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EdgeError {
    /// The ticket is of another private mesh, and a site's edges are all in one mesh.
    #[error(transparent)]
    Foreign(#[from] ForeignTicket),
    /// The site's shared state can't be read.
    #[error("failed to read the site's shared state")]
    Read(#[from] LookupError),
    /// The site's shared state can't be written.
    #[error("failed to write the site's shared state")]
    Write(#[from] WriteError),
    /// The node's store can't be read.
    #[error("failed to read the record of earlier purges")]
    Done(#[from] ReadError),
    /// The node's store can't be used.
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    /// The node already serves this site, or has stopped.
    #[error(transparent)]
    Serve(#[from] ServeError),
    /// The site's origin servers can't be set up.
    #[error(transparent)]
    Upstream(#[from] UpstreamError),
    /// The rule has an invalid prefix or no recognized directive.
    #[error(
        "invalid rule {prefix} {control}: expected a path such as /static/ and Cache-Control \
         directives such as max-age=3600 or no-store"
    )]
    Rule {
        /// The rule's path prefix.
        prefix: String,
        /// The rule's directives.
        control: String,
    },
    /// The path isn't a valid path on the site.
    #[error(
        "invalid path {path}: expected the part of the URL after the host, such as /news?page=2, \
         with any # encoded as %23"
    )]
    Path {
        /// The rejected path.
        path: String,
    },
    /// The text isn't a host name.
    #[error("invalid host {host:?}: expected one name such as www.example.org, without a scheme")]
    #[non_exhaustive]
    Host {
        /// The rejected text.
        host: String,
    },
    /// Too many purges were given at once.
    #[error(
        "too many purges at once: {count} with {bytes} bytes, and the limits are 1000 and 400 KiB; \
         send fewer, or purge a prefix"
    )]
    TooManyPurges {
        /// The number of purges.
        count: usize,
        /// Their size.
        bytes: usize,
    },
    /// The maintenance page is too large.
    #[error(
        "maintenance page too large: the limit is {} KiB; link to images instead of embedding them",
        MAX_PAGE >> 10
    )]
    Page,
    /// The id of the site's folder is malformed.
    #[error("invalid folder id {id}")]
    Files {
        /// The rejected id.
        id: String,
    },
    /// A part of a [`PathRule`](super::PathRule) is invalid.
    #[error("invalid rule for {pattern}: {reason}")]
    PathRule {
        /// The rule's pattern.
        pattern: String,
        /// What is wrong, and the expected syntax.
        reason: String,
    },
    /// The edge belongs to a partner, and so is read-only.
    #[error(
        "this edge is a read-only partner: make changes on an edge that has the site's own ticket"
    )]
    OnlyServes,
    /// A partner's name is invalid or unknown, or its ticket is damaged.
    #[error("{0}")]
    Partner(String),
    /// The edge has joined a site whose settings it doesn't know yet, so a change could undo them.
    #[error(
        "this edge has not received the site's settings yet: make the change at another edge, or, \
         if no other is left, start this one without the site's ticket"
    )]
    NoSettings,
    /// The folder to publish can't be read or stored.
    #[error("failed to add the folder {}", path.display())]
    #[non_exhaustive]
    Folder {
        /// The folder.
        path: PathBuf,
        /// The underlying error.
        source: AddError,
    },
    /// The folder to publish has no files, or only hidden ones.
    #[error(
        "nothing was published: {} has {}",
        path.display(),
        if *hidden == 0 { "no files" } else { "only hidden files" }
    )]
    #[non_exhaustive]
    NoFiles {
        /// The folder.
        path: PathBuf,
        /// The number of hidden files and folders in it.
        hidden: usize,
    },
    /// Too few edges can hold the folder to publish.
    #[error(
        "nothing was published: the files must be held by {needed} edges, but only {held} can ({})",
        if reasons.is_empty() { "the site has no more".to_owned() } else { reasons.join("; ") }
    )]
    #[non_exhaustive]
    TooFewCopies {
        /// The number of the site's own edges that hold the files.
        held: usize,
        /// The number that must.
        needed: usize,
        /// Why each other edge doesn't.
        reasons: Vec<String>,
    },
    /// The site keeps no version before its present one.
    #[error("nothing to go back to: the site keeps no version before its present one")]
    NoPrevious,
    /// A fixed DNS record can't be added or removed.
    #[error("invalid DNS record for {name}: {reason}")]
    #[non_exhaustive]
    DnsRecord {
        /// The record's name.
        name: String,
        /// What is wrong, and what is expected.
        reason: String,
    },
    /// The node has as many sites as it may.
    #[error("too many sites: a node has at most {MAX_SITES}; serve the rest from other nodes")]
    TooManySites,
    /// The node's spaces can't be opened.
    #[error("failed to open the node's spaces: if the program has them open, pass them to `Embed`")]
    Spaces(#[from] StartError),
    /// The site's space can't be opened, created or joined.
    #[error("failed to open the site")]
    Site(#[from] OpenError),
    /// The cache on disk can't be opened.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Closed(#[from] Closed),
    /// This edge's clock is so far ahead that most edges wouldn't take a change from it.
    #[error(
        "nothing was changed: this edge's clock is {} minutes ahead of most others'; set the \
         clock, or make the change at another edge",
        ahead.as_secs() / 60
    )]
    #[non_exhaustive]
    ClockAhead {
        /// The difference.
        ahead: Duration,
    },
}
