//! Arguments of `aether cdn`.

pub mod cache;
mod dns;

use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

use aether_node_frame::{
    settings::Flags,
    terminal::{Remote, time},
    typed,
};
use clap::{Args, Subcommand};

use self::cache::{ExplainArgs, PurgeArgs, RuleArgs};
pub use self::dns::DnsCommand;

/// Flags that `aether cdn run` adds to `aether run`. Each sets the config key named in its help.
#[derive(Debug, Args)]
pub struct Serve<R: Args> {
    /// Origin server of the site, such as https://example.org; may be repeated (cdn.origin)
    #[arg(long, value_name = "URL")]
    origin: Vec<String>,
    /// Path to request from the origin servers as a health check (cdn.health)
    #[arg(long, value_name = "PATH")]
    health: Option<String>,
    /// Join a site, using the ticket that `aether cdn status` or `aether cdn partner add`
    /// prints on another edge (cdn.site)
    #[arg(long, value_name = "TICKET")]
    site: Option<String>,
    /// Serve HTTPS for this domain or wildcard, with a certificate from Let's Encrypt; may be
    /// repeated (cdn.domains)
    #[arg(long, value_name = "NAME")]
    domain: Vec<String>,
    /// Address to serve the site on; with --domain, 0.0.0.0:443 by default (cdn.listen)
    /// [default: 127.0.0.1:8080]
    #[arg(long, value_name = "ADDR")]
    http: Option<String>,
    /// Address that redirects HTTP to HTTPS; with --domain, 0.0.0.0:80 by default (cdn.redirect)
    #[arg(long, value_name = "ADDR")]
    redirect: Option<String>,
    /// Host header to send to the origin: client, origin or auto (cdn.origin_host)
    #[arg(long, value_name = "WHOSE")]
    origin_host: Option<String>,
    /// File to log requests to (cdn.access_log)
    #[arg(long, value_name = "FILE")]
    access_log: Option<String>,
    /// Memory for the site's cache, such as 256MiB (cdn.memory)
    #[arg(long, value_name = "SIZE")]
    memory: Option<String>,
    /// Serve DNS on this address, answering with nearby edges that are ready (edge.dns)
    #[arg(long, value_name = "ADDR")]
    dns: Option<String>,
    /// Name to serve DNS for, in addition to --domain; may be repeated (edge.dns_names)
    #[arg(long, value_name = "NAME")]
    dns_name: Vec<String>,
    /// Public IP address of this edge, for DNS answers; may be repeated (edge.addresses)
    #[arg(long, value_name = "IP")]
    address: Vec<String>,
    /// Client network that DNS should route to this edge; may be repeated (edge.networks)
    #[arg(long, value_name = "NETWORK")]
    near: Vec<String>,
    /// Latitude and longitude of this edge, such as 52.52,13.40 (edge.place)
    #[arg(long, value_name = "LAT,LON", allow_hyphen_values = true)]
    place: Option<String>,
    #[command(flatten)]
    pub node: R,
}

impl<R: Args> Serve<R> {
    pub fn flags(&self) -> Flags {
        let is_public = !self.domain.is_empty();
        let listen = if is_public { "0.0.0.0:443" } else { "127.0.0.1:8080" };
        Flags::default()
            .unless_set("--http", "cdn.listen", Some(listen))
            .unless_set("--redirect", "cdn.redirect", is_public.then_some("0.0.0.0:80"))
            .list("--origin", "cdn.origin", &self.origin)
            .text("--health", "cdn.health", &self.health)
            .text("--site", "cdn.site", &self.site)
            .list("--domain", "cdn.domains", &self.domain)
            .text("--http", "cdn.listen", &self.http)
            .text("--redirect", "cdn.redirect", &self.redirect)
            .text("--origin-host", "cdn.origin_host", &self.origin_host)
            .text("--access-log", "cdn.access_log", &self.access_log)
            .text("--memory", "cdn.memory", &self.memory)
            .text("--dns", "edge.dns", &self.dns)
            .list("--dns-name", "edge.dns_names", &self.dns_name)
            .list("--address", "edge.addresses", &self.address)
            .list("--near", "edge.networks", &self.near)
            .text("--place", "edge.place", &self.place)
    }
}

/// Commands of `aether cdn`.
#[derive(Debug, Subcommand)]
pub enum Cdn<R: Args> {
    /// Run a node that serves a site from its cache, until Ctrl-C or SIGTERM
    Run(Box<Serve<R>>),
    #[command(flatten)]
    Client(Box<SiteCommand>),
}

/// Commands of `aether cdn` that are sent to a running edge.
#[derive(Debug, Subcommand)]
pub enum SiteCommand {
    /// Show the site's edges, rules and statistics, and the ticket for adding edges
    Status(SiteArgs),
    /// Show which rules apply to a URL, and what each edge has cached for it, or why nothing
    Explain {
        #[command(flatten)]
        asked: ExplainArgs,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Serve a maintenance page with status 503 on all edges, and purge the cache
    Maintenance {
        /// HTML file of at most 48 KiB [default: a plain page]
        page: Option<PathBuf>,
        /// End maintenance mode
        #[arg(long, conflicts_with = "page")]
        off: bool,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Publish a folder on the node's machine as the site; edges serve it without an origin server
    ///
    /// The other edges fetch the files first, and then all switch to them. Files and folders whose
    /// names begin with a dot are left out, except for .well-known.
    Publish {
        #[command(flatten)]
        what: PublishArgs,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Go back to what the site served before its published folder
    Rollback(SiteArgs),
    /// Set the site's origin server, or several servers with the same content
    Origin {
        /// The servers' URLs, such as https://example.org
        #[arg(required = true)]
        urls: Vec<String>,
        /// Request this path from each server every few seconds, and skip unhealthy servers
        #[arg(long, value_name = "PATH")]
        health: Option<String>,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Set a rule for a path pattern: cache lifetime, headers, redirect, origin, block or rate
    ///
    /// Replaces the rule with the same pattern and conditions; those alone delete it. All rules
    /// that match a request apply. On a conflict, the pattern with more literal characters wins,
    /// but no-store, private and --bypass yield only to a rule that lies inside theirs.
    Rule {
        #[command(flatten)]
        rule: Box<RuleArgs>,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Mark this edge as not ready, remove it from DNS, and wait for DNS caches to expire
    ///
    /// If other edges run but none is able to take over, this first waits for one. The edge keeps
    /// serving the requests that still arrive. A restart makes it ready again.
    Drain {
        /// Stop draining, and mark the edge as ready again
        #[arg(long)]
        off: bool,
        /// Drain even if no other edge is able to take over
        #[arg(long, conflicts_with = "off")]
        force: bool,
        /// How long to wait for an edge that can take over, before exiting with 4
        #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
        timeout: Duration,
        #[command(flatten)]
        remote: Remote,
    },
    /// Manage the site's fixed DNS records, such as those for mail
    #[command(subcommand)]
    Dns(DnsCommand),
    /// Let others run edges that serve the site, but can't change it
    #[command(subcommand)]
    Partner(PartnerCommand),
    /// Prefetch pages on all edges
    Warm {
        /// Paths to fetch, including queries, such as /a?b
        paths: Vec<String>,
        /// File with more paths, one per line; - is stdin
        #[arg(long, value_name = "FILE", required_unless_present = "paths")]
        from: Option<PathBuf>,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Purge cached responses on all edges, and show how many edges confirmed
    Purge {
        #[command(flatten)]
        meant: PurgeArgs,
        #[command(flatten)]
        place: SiteArgs,
    },
}

/// Commands of `aether cdn partner`.
#[derive(Debug, Subcommand)]
pub enum PartnerCommand {
    /// Print a partner's ticket for `aether cdn run --site`, creating the partner if needed
    Add {
        /// A name of your choice
        name: String,
        /// Hand the site's certificates and their private keys to the partner's edges
        #[arg(long)]
        certificates: bool,
        /// Stop handing them over; the partner keeps those that it has until they expire
        #[arg(long, conflicts_with = "certificates")]
        no_certificates: bool,
        #[command(flatten)]
        place: SiteArgs,
    },
    /// Revoke a partner's ticket
    Remove {
        /// The partner's name
        name: String,
        #[command(flatten)]
        place: SiteArgs,
    },
}

/// Arguments that say what to publish.
#[derive(Debug, Args)]
pub struct PublishArgs {
    /// The folder
    pub(crate) folder: PathBuf,
    /// Also publish this hidden file or folder, given by name or path; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) include: Vec<String>,
    /// Also publish all hidden files and folders
    #[arg(long)]
    pub(crate) hidden: bool,
    /// Change nothing unless this many edges hold the files [default: 2, or 1 if no other has room]
    #[arg(long, value_name = "COUNT")]
    #[arg(value_parser = typed::number::<NonZeroUsize>)]
    pub(crate) copies: Option<NonZeroUsize>,
    /// Delete the previous version at once, instead of serving its scripts, styles and media to
    /// pages that are still open
    #[arg(long)]
    pub(crate) drop_previous: bool,
    /// Let a folder without files replace what the site serves
    #[arg(long)]
    pub(crate) allow_empty: bool,
}

/// Arguments that select a node and one of its sites.
#[derive(Debug, Args)]
pub struct SiteArgs {
    /// The site's host name, if the node serves several sites (cdn.hosts)
    #[arg(long)]
    pub host: Option<String>,
    #[command(flatten)]
    pub remote: Remote,
}
