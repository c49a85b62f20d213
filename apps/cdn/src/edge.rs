//! A site served jointly by several edges.
//!
//! - `state.rs`, `settings.rs`, `purging.rs`: the replicated site settings, and changes to them.
//! - `applied.rs`: the purges that this edge has applied.
//! - `path_rules.rs`, `rule_changes.rs`: the site's rules.
//! - `following.rs`, `dns_records.rs`: receiving the settings, and the DNS records among them.
//! - `embedded.rs`: opening an edge with one call.
//! - `origin.rs`: request handling before and after the cache.
//! - `claims.rs`, `sharing.rs`: fetching responses from other edges.
//! - `service.rs`: what a node's edges share: their calls, links and heartbeats.
//! - `peers.rs`, `roster.rs`, `writes.rs`: the reports that a site's edges exchange.
//! - `introductions.rs`: recognizing a new edge before its row has arrived.
//! - `known_edges.rs`: the other edges, as far as a restart or a ticket needs them.
//! - `readiness.rs`, `status.rs`, `checks.rs`: whether each edge is able to serve.
//! - `publishing.rs`, `copies.rs`, `pins.rs`: a published folder, and the edges' copies of it.
//! - `versions.rs`: the version before that folder.
//! - `partners.rs`: read-only edges.
//! - `hosts.rs`: the calls that carry certificates.
//! - `warming.rs`: prefetching pages before clients request them.

mod applied;
mod checks;
mod claims;
mod clocks;
mod copies;
mod dns_records;
mod embedded;
mod error;
mod following;
#[cfg(all(fuzzing, feature = "compression", feature = "dns"))]
pub(crate) mod fuzz;
#[cfg(feature = "hosting")]
mod hosts;
mod introductions;
mod known_edges;
mod origin;
mod partners;
mod path_rules;
mod peers;
mod pins;
mod publishing;
mod purging;
mod readiness;
mod roster;
mod rule_changes;
mod service;
mod settings;
mod sharing;
mod state;
mod status;
mod versions;
mod warming;
mod writes;

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, Once, PoisonError, RwLock, atomic::AtomicBool},
    time::Duration,
};

use aether_crdt::{Map, Space};
use aether_mesh::{Node, PeerId, services::CallBuilder};
use aether_task::JoinSet;
use futures::future::join_all;
use http::HeaderValue;
use serde::Serialize;
use tokio::sync::watch;
use tracing::Instrument as _;

#[cfg(feature = "hosting")]
pub(crate) use self::embedded::{CATCH_UP_TIMEOUT, check_ticket};
#[cfg(feature = "hosting")]
pub(crate) use self::hosts::{HOST_TIMEOUT, HostCall, NoReply, Role};
#[cfg(feature = "hosting")]
pub(crate) use self::readiness::{NameState, NameStates};
use self::{
    applied::PurgeMarks,
    checks::Checks,
    following::Hearing,
    known_edges::KnownEdges,
    origin::{OwnOrigin, SiteOrigin},
    path_rules::{Rates, RuleSet},
    pins::Pins,
    purging::Author,
    service::{EdgeService, Registration},
    state::{Record, State},
};
pub use self::{
    applied::RecentPurge,
    dns_records::DnsRecord,
    embedded::Embed,
    error::EdgeError,
    origin::EdgeLayer,
    partners::PartnerTicket,
    path_rules::{Conditions, PathRule, RuleOutcome, RuleVerdict, Visit},
    publishing::{PublishOptions, PublishProgress, Published},
    purging::ChangeReport,
    readiness::Obstacle,
    roster::{EdgeState, EdgeStatus, Location, Place},
    rule_changes::RuleChange,
    settings::{Receipt, Rule, Source},
    warming::WarmReport,
};
use crate::{
    cache::{EdgeCache, Explanation},
    clock::generation,
    figures::{Counters, Figures},
    loops::{LoopGuard, LoopMark},
    upstreams::UpstreamStatus,
};

/// Timeout after which an unresponsive edge is marked as silent.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);

/// An edge of a site: a cache that reuses responses that other edges have stored or are fetching,
/// so that the origin sees one request for all edges.
///
/// **Promise.** Only the edge that received a request ever sends it to the origin, so adding edges
/// never duplicates a request. A write invalidates its URL on all responsive edges before the
/// client gets the response. The site's settings and purges are replicated in a [`Space`], so every
/// edge receives them, even after a partition. An edge that has acknowledged a purge serves no
/// matching response stored before the purge.
///
/// **Readiness.** An edge tells the others at once what [keeps it from serving](Obstacle), and
/// the [roster](Self::roster) shows that.
///
/// **Trust.** Edges trust each other to relay the origin's responses. They trust only nodes with
/// write access to their space, so share the space's ticket with care. A [partner](Self::invite) is
/// not trusted at all. The files of a [published](Source::Files) folder are verified by hash,
/// whichever peer sends them.
///
/// Cloning is cheap.
#[derive(Clone)]
pub struct Edge {
    inner: Arc<Inner>,
    /// This handle's own origin, which overrides the site's source.
    own: Option<OwnOrigin>,
    /// The edge's tasks, if its handles own them. The tasks' own handles don't.
    tasks: Option<Arc<Mutex<Option<EdgeGuard>>>>,
}

/// A guard that keeps an edge serving its peers and applying their updates until dropped. After
/// that, the edge hears no purges, and so serves without its cache.
#[derive(Debug)]
pub struct EdgeGuard {
    registration: Registration,
    _tasks: JoinSet<()>,
}

impl EdgeGuard {
    /// Stops the edge after finishing the bodies that other edges are reading from it. That can
    /// take as long as the origin takes to send them, so apply a timeout.
    pub async fn stop(self) {
        self.registration.stop().await;
    }
}

struct Inner {
    node: Node,
    /// The site's space. The handle is replaced if the space is closed and reopened.
    space: Mutex<Space>,
    /// The site's name among edges. It begins all the site's cache keys, whichever host a client
    /// names.
    site: String,
    service: Arc<EdgeService>,
    /// A random id that distinguishes this run of the edge from earlier ones.
    incarnation: u64,
    /// The partner ticket, if this is a partner's edge.
    partner: Option<PartnerTicket>,
    cache: EdgeCache,
    counters: Arc<Counters>,
    state: Mutex<State>,
    /// Kept outside the state's lock, since every cache hit reads the rules.
    rules: RwLock<Arc<RuleSet>>,
    rates: Rates,
    /// The site's host names, as far as this edge was told.
    host_names: RwLock<Arc<[String]>>,
    /// The same on all edges, since a loop may come back at any of them.
    loop_mark: LoopMark,
    loops: LoopGuard,
    /// Whether the edge no longer receives the site's changes.
    is_stopped: AtomicBool,
    /// Whether it is [behind](Obstacle::Behind).
    is_behind: AtomicBool,
    warnings: Warnings,
    /// Notifies waiters of state changes.
    updates: watch::Sender<()>,
    /// Each body that another edge is reading from this one has a receiver.
    lent_bodies: watch::Sender<()>,
    /// Held while this edge changes the site.
    publishing: tokio::sync::Mutex<()>,
    applying: Mutex<()>,
    checks: Checks,
    known: KnownEdges,
    pins: Pins,
    author: Author,
    marks: PurgeMarks,
}

/// What is logged only once, although each request may give cause.
struct Warnings {
    stopped: Once,
    no_client: Once,
    several_services: Once,
}

/// Whether `text` is a path that a client could request.
fn is_path(text: &str) -> bool {
    text.starts_with('/') && !text.contains('#')
}

/// Returns the key of the row that registers `peer` as an edge of the site.
fn edge_row(peer: &PeerId) -> String {
    format!("edge {peer}")
}

impl Edge {
    /// Starts serving a site with the other edges in its space, from their shared state.
    /// [`embed`](Self::embed) does this and more in one call.
    ///
    /// # Errors
    /// Fails if the node already has an edge of this site, or the shared state can't be read.
    pub async fn open(
        node: &Node,
        space: &Space,
        cache: EdgeCache,
    ) -> Result<(Self, EdgeGuard), EdgeError> {
        Self::start(node, space, cache, None).await
    }

    async fn start(
        node: &Node,
        space: &Space,
        cache: EdgeCache,
        partner: Option<PartnerTicket>,
    ) -> Result<(Self, EdgeGuard), EdgeError> {
        let id = match &partner {
            Some(ticket) => ticket.site().to_owned(),
            None => space.id().to_string()[..32].to_owned(),
        };
        let site = format!("cdn.{id}");
        let mut state = State::default();
        let known = KnownEdges::open(node, &site, &mut state.roster)?;
        // A partner that has met the site's edges starts whoever answers.
        if let Some(ticket) = partner.as_ref().filter(|_| known.is_empty()) {
            node.check_ticket_seeds(&ticket.seeds).await?;
        }
        let (service, running) = EdgeService::of(node).await?;
        let inner = Inner {
            known,
            pins: Pins::new(node.blobs(), &site),
            author: Author::new(&node.id()),
            marks: PurgeMarks::open(node, &site)?,
            node: node.clone(),
            space: Mutex::new(space.clone()),
            loop_mark: LoopMark(claims::short_hash(site.as_bytes())),
            site,
            service,
            incarnation: generation(),
            partner,
            counters: cache.sites.add((space.name().to_owned(), id[..8].to_owned())),
            cache,
            state: Mutex::new(state),
            rules: RwLock::default(),
            rates: Rates::default(),
            host_names: RwLock::default(),
            loops: LoopGuard::default(),
            is_stopped: AtomicBool::default(),
            is_behind: AtomicBool::default(),
            warnings: Warnings {
                stopped: Once::new(),
                no_client: Once::new(),
                several_services: Once::new(),
            },
            updates: watch::Sender::new(()),
            lent_bodies: watch::Sender::new(()),
            publishing: tokio::sync::Mutex::default(),
            applying: Mutex::default(),
            checks: Checks::default(),
        };
        let edge = Self { inner: Arc::new(inner), own: None, tasks: None };
        let changes = edge.records().watch(None);
        edge.load_purges()?;
        edge.apply_aside(Self::apply_all).await?;
        if edge.is_partner() {
            edge.expect_settings();
        }
        let own = edge_row(&node.id());
        if !edge.is_partner() && !edge.state().edges.contains(&own) {
            edge.records().put(&own, &Record::Edge).await?;
            edge.apply(own, Record::Edge);
        }
        let registration = edge.inner.service.register(&edge, running)?;
        let tasks = edge.spawn_tasks(edge.clone().apply_changes(changes, Hearing(edge.clone())));
        Ok((edge, EdgeGuard { registration, _tasks: tasks }))
    }

    /// Spawns the task that follows the site's records, and the periodic ones.
    fn spawn_tasks(&self, following: impl Future<Output = ()> + Send + 'static) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let span = tracing::info_span!(parent: None, "edge", site = self.inner.site);
        tasks.spawn(following.instrument(span.clone()));
        tasks.spawn(self.clone().warn_of_rival().instrument(span.clone()));
        tasks.spawn(self.clone().keep_copies().instrument(span.clone()));
        tasks.spawn(self.clone().keep_checking_origins().instrument(span));
        tasks
    }

    /// Returns this edge's cache.
    pub fn cache(&self) -> &EdgeCache {
        &self.inner.cache
    }

    /// Returns the site's internal host name, which replaces the host in client requests. Pass it
    /// to [`serve`](crate::serve).
    pub fn host(&self) -> HeaderValue {
        self.inner.site.parse().expect("the site's name is a valid header value")
    }

    /// Returns this edge's traffic statistics for the site.
    pub fn figures(&self) -> Figures {
        self.inner.counters.read()
    }

    /// Returns the number of edges currently serving the site, including this one.
    #[expect(clippy::unused_async, reason = "programs await it")]
    pub async fn edges(&self) -> usize {
        let listed = self.peers();
        let state = self.state();
        1 + listed.iter().filter(|peer| state.roster.answers(peer)).count()
    }

    /// Returns the other edges that the mesh lists as live, and that belong to the site.
    fn peers(&self) -> Vec<PeerId> {
        let mut all = self.inner.service.directory().serving(&self.inner.site);
        let state = self.state();
        all.retain(|peer| state.is_member(peer));
        all
    }

    /// Calls an endpoint of the site's edge at another node.
    fn call<R>(&self, peer: &PeerId, endpoint: &str, arguments: &impl Serialize) -> CallBuilder<R> {
        self.inner.service.call((peer, &self.inner.site), endpoint, arguments)
    }

    /// Has this edge's news told to the others at once.
    fn wake(&self) {
        self.inner.service.wake(&self.inner.site);
    }

    /// Returns the site's source, if this edge knows it.
    pub fn source(&self) -> Option<Source> {
        self.state().source.as_ref().map(|(source, _)| source.clone())
    }

    /// Returns the status of the site's origin servers, as seen from this edge.
    pub fn servers(&self) -> Vec<UpstreamStatus> {
        match &self.state().source {
            Some((_, SiteOrigin::Servers(servers))) => servers.standings(),
            _ => Vec::new(),
        }
    }

    /// Returns whether the site has origin servers, and all of them fail this edge's health checks.
    pub fn all_servers_fail_checks(&self) -> bool {
        self.state().source.as_ref().is_some_and(|(_, origin)| origin.all_fail_checks())
    }

    /// Waits until this edge knows the site's source, or until the timeout expires.
    pub async fn wait_for_source(&self, timeout: Duration) {
        let known = self.wait_for(|state| state.source.as_ref().map(drop));
        // On timeout, the site is served without a source.
        let _ = tokio::time::timeout(timeout, known).await;
    }

    /// Waits until `check` returns a value for the local state.
    async fn wait_for<T>(&self, check: impl Fn(&State) -> Option<T>) -> T {
        let mut updates = self.inner.updates.subscribe();
        loop {
            let found = check(&self.state());
            match found {
                Some(found) => return found,
                // Can't fail: `self` owns the sender.
                None => drop(updates.changed().await),
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.inner.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn space(&self) -> Space {
        self.inner.space.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn records(&self) -> Map<String, Record> {
        self.space().map("site")
    }

    fn rule_set(&self) -> Arc<RuleSet> {
        Arc::clone(&self.inner.rules.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Asks all edges what they have cached for a path, such as `/a?b`. This edge is listed first.
    /// The result for an edge that doesn't respond is `None`.
    ///
    /// # Errors
    /// Fails if the path is invalid.
    pub async fn explain(
        &self,
        path: &str,
    ) -> Result<Vec<(PeerId, Option<Explanation>)>, EdgeError> {
        if !is_path(path) {
            return Err(EdgeError::Path { path: path.to_owned() });
        }
        let ask = async |peer: PeerId| {
            let call = self.call::<Explanation>(&peer, "explain", &path);
            (peer, call.deadline(PEER_TIMEOUT).idempotent().await.ok())
        };
        let own = (self.inner.node.id(), Some(self.explain_here(path).await));
        Ok([own].into_iter().chain(join_all(self.peers().into_iter().map(ask)).await).collect())
    }

    async fn explain_here(&self, path: &str) -> Explanation {
        self.inner.cache.explain(&format!("{}{}", self.inner.site, self.stored_as(path))).await
    }

    /// Returns a path and query without the parameters that the rules ignore.
    fn stored_as(&self, path: &str) -> String {
        self.rule_set().given(None).without_ignored(path).unwrap_or_else(|| path.to_owned())
    }
}

impl fmt::Debug for Edge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Edge({}, {:?})", self.inner.site, self.inner.cache)
    }
}
