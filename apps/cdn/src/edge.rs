//! A site served jointly by several edges.
//!
//! - `state.rs`: the replicated state, including the site's source and its purges.
//! - `peers.rs`: requests between edges, and to the origin.

mod peers;
mod state;

use std::{
    collections::BTreeSet,
    fmt,
    future::IntoFuture as _,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use aether_core::BlobId;
use aether_crdt::{Changed, LookupError, Map, Space, WriteError};
use aether_mesh::{Node, PeerId, ServeError, ServiceHandle};
use aether_store::{Keyspace, KeyspaceError, ReadError};
use futures::future::{BoxFuture, join_all};
use http::{HeaderValue, Request, Response};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, task::JoinSet};
use tower_layer::Layer;

use self::{
    peers::CONTROL,
    state::{MAINTENANCE, RULE, Record, SOURCE, State},
};
use crate::{
    body::{Body, Failure},
    cache::{EdgeCache, Explanation},
    files::Files,
    origin::{Cached, Local, Origin, UpstreamError},
    purge::{Purge, Scope},
    rules::{addresses::normal, control::Control},
    upstreams::{UpstreamStatus, Upstreams},
};

/// Timeout for a request to another edge, after which the origin is contacted directly.
const PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the origin to begin its response: reports and exports take minutes.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(300);
/// Timeout for another edge to warm its cache.
const WARM_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum size of a maintenance page, in bytes.
const MAX_PAGE: usize = 48 << 10;
/// How long the record of a purge is retained.
const PURGE_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

/// The source of a site's content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Interchangeable origin servers: see [`Upstreams::new`].
    Servers {
        /// The servers' URLs, such as `https://example.org`.
        urls: Vec<String>,
        /// The path to request for health checks.
        health: Option<String>,
    },
    /// The collection id of a folder that was added to a node's blobs. No server is needed.
    Files(String),
}

impl Source {
    /// Returns a source with a single server, at a URL such as `https://example.org`.
    pub fn server(url: &str) -> Self {
        Self::Servers { urls: vec![url.to_owned()], health: None }
    }
}

/// A caching rule for part of a site, which overrides the origin's directives. The longest matching
/// prefix wins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The path prefix, such as `/static/`.
    pub prefix: String,
    /// Directives in `Cache-Control` syntax, such as `max-age=86400` or `no-store`. They replace
    /// `CDN-Cache-Control` (RFC 9213).
    pub control: String,
}

/// The result of prefetching pages on all edges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmReport {
    /// Number of live edges.
    pub edges: usize,
    /// Number of edges that attempted every page.
    pub done: usize,
    /// Paths that at least one edge failed to store.
    pub missing: BTreeSet<String>,
}

/// The result of a purge: how many edges acknowledged it, and how quickly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Number of live edges.
    pub edges: usize,
    /// Number of edges that have applied the purge. The others apply it once they receive it.
    pub done: usize,
    /// Number of stored responses that those edges purged.
    pub responses: usize,
    /// Time until the last edge replied, in milliseconds.
    pub took: u64,
}

/// An error serving or configuring a site.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EdgeError {
    /// The site's shared state can't be read.
    #[error("what the edges of the site share can't be read")]
    Read(#[from] LookupError),
    /// The site's shared state can't be written.
    #[error("what the edges of the site share can't be written")]
    Write(#[from] WriteError),
    /// The node's store can't be read.
    #[error("what was purged before can't be read")]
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
        "{prefix} {control} is no rule: say a path such as /static/, and what Cache-Control may \
         say, such as max-age=3600 or no-store"
    )]
    Rule {
        /// The rule's path prefix.
        prefix: String,
        /// The rule's directives.
        control: String,
    },
    /// The path isn't a valid path on the site.
    #[error(
        "{path} is no path of the site: say what follows the host, from its / on, such as \
         /news?page=2; a # in a name is %23"
    )]
    Path {
        /// The rejected path.
        path: String,
    },
    /// The maintenance page is too large.
    #[error("a maintenance page has at most {} KiB: link to its pictures", MAX_PAGE >> 10)]
    Page,
    /// The id of the site's folder is malformed.
    #[error("{id} isn't the id of a folder")]
    Files {
        /// The rejected id.
        id: String,
    },
}

/// An edge of a site: a cache that sends its misses to the edge that owns the URL first, so that
/// the origin sees one request for all edges.
///
/// **Promise.** The site's source and purges are replicated in a [`Space`], so every edge receives
/// them, even after a partition. An edge that has acknowledged a purge serves no matching response
/// stored before it. Bodies above 256 KiB travel between edges as blobs, verified by hash.
///
/// **Trust.** Edges trust each other to relay the origin's responses, and trust no node without
/// write access to their space: share its ticket accordingly. The files of a
/// [published](Source::Files) folder are verified by hash, whichever peer sends them.
///
/// Cloning is cheap.
#[derive(Clone)]
pub struct Edge {
    inner: Arc<Inner>,
}

/// A guard that keeps an edge serving its peers and applying their updates until dropped.
#[derive(Debug)]
pub struct EdgeGuard {
    _service: ServiceHandle,
    _watcher: JoinSet<()>,
}

struct Inner {
    node: Node,
    records: Map<String, Record>,
    /// The service name under which edges call each other. Also the prefix of all the site's cache
    /// keys, whichever host clients name.
    service: String,
    cache: EdgeCache,
    state: Mutex<State>,
    /// Incremented whenever a record is applied.
    updates: watch::Sender<u64>,
    /// Purges already applied here, by row, so that responses stored since aren't purged again.
    applied_purges: Keyspace,
}

/// An in-process service that acts as the origin.
type LocalService = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, FetchResult> + Send + Sync>;
type FetchResult = Result<Response<Body>, Failure>;

/// The site's origin, reached without going through another edge.
#[derive(Clone)]
enum SiteOrigin {
    Local(LocalService),
    Servers(Upstreams),
    Files(Files),
}

impl Origin for SiteOrigin {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        match self {
            Self::Servers(servers) => servers.fetch(request).await,
            Self::Files(files) => files.fetch(request).await,
            Self::Local(service) => service(request).await,
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "the purges' times are compared with the clock's")]
fn now() -> SystemTime {
    SystemTime::now()
}

fn millis(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Whether `control` parses and contains at least one known directive.
fn has_directive(control: &str) -> bool {
    let Ok(control) = control.parse::<HeaderValue>() else { return false };
    let parsed = Control::targeted(&std::iter::once((CONTROL, control)).collect());
    parsed.is_some_and(|parsed| parsed != Control::default())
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
    ///
    /// # Errors
    /// Fails if the node already has an edge of this site, or the shared state can't be read.
    pub async fn open(
        node: &Node,
        space: &Space,
        cache: EdgeCache,
    ) -> Result<(Self, EdgeGuard), EdgeError> {
        let service = format!("cdn.{}", &space.id().to_string()[..32]);
        let (records, state) = (space.map("site"), Mutex::default());
        let updates = watch::Sender::new(0);
        let applied_purges = node.store().keyspace("cdn-purges")?;
        let inner =
            Inner { node: node.clone(), records, service, cache, state, updates, applied_purges };
        let edge = Self { inner: Arc::new(inner) };
        let mut changes = edge.inner.records.watch(None);
        edge.load_purges()?;
        edge.apply_all()?;
        let own = edge_row(&node.id());
        if !edge.state().edges.contains(&own) {
            edge.inner.records.put(&own, &Record::Edge).await?;
            edge.apply(own, Record::Edge);
        }
        let service = node.serve(&edge.inner.service, edge.service()).await?;
        let (watcher, mut tasks) = (edge.clone(), JoinSet::new());
        tasks.spawn(async move {
            while let Some(change) = changes.next().await {
                let applied = match change {
                    Ok(Changed::Key { key, .. }) => watcher.apply_row(key),
                    Ok(Changed::Rebuilt) => watcher.apply_all(),
                    Err(error) => Err(error),
                };
                if let Err(error) = applied {
                    tracing::error!(%error, "an edge doesn't know what changed of its site");
                    return;
                }
            }
        });
        Ok((edge, EdgeGuard { _service: service, _watcher: tasks }))
    }

    /// Returns a layer that puts this edge in front of a service that every edge runs, such as an
    /// `axum` route. Only one instance is called for each URL. The service replaces the site's
    /// source, so use the layer for one service only.
    pub fn layer(&self) -> EdgeLayer {
        EdgeLayer(self.clone())
    }

    /// Returns this edge's cache.
    pub fn cache(&self) -> &EdgeCache {
        &self.inner.cache
    }

    /// Returns the site's internal host name, which replaces the host that clients name. Pass it to
    /// [`serve`](crate::serve).
    pub fn host(&self) -> HeaderValue {
        self.inner.service.parse().expect("it is a plain name")
    }

    /// Returns the number of edges currently serving the site, including this one.
    pub async fn edges(&self) -> usize {
        1 + self.peers().await.len()
    }

    /// Returns the other edges that are live, trusted, and haven't failed recently.
    async fn peers(&self) -> Vec<PeerId> {
        let all = self.inner.node.client(&self.inner.service).instances().await.unwrap_or_default();
        let (me, state) = (self.inner.node.id(), self.state());
        let all = all.into_iter().filter(|one| one.peer != me && !one.is_broken);
        all.map(|one| one.peer).filter(|peer| state.edges.contains(&edge_row(peer))).collect()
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

    /// Sets the site's source on all edges, and purges the whole site.
    ///
    /// # Errors
    /// Fails if the source is invalid, or this node may not write to the space.
    pub async fn set_source(&self, source: Source) -> Result<Receipt, EdgeError> {
        self.build_origin(&source)?;
        let purge = Purge { scope: Scope::All, is_soft: false };
        self.publish(vec![(SOURCE.to_owned(), Record::Source(source))], purge).await
    }

    /// Returns the site's caching rules.
    pub fn rules(&self) -> Vec<Rule> {
        let state = self.state();
        let rules = state.rules.iter().map(|(prefix, control)| (prefix.clone(), control.clone()));
        rules.map(|(prefix, control)| Rule { prefix, control }).collect()
    }

    /// Sets or removes the caching rule for a path prefix, and purges that prefix on all edges.
    ///
    /// # Errors
    /// Fails if `prefix` isn't a path, `control` has no known directive, or this node may not write
    /// to the space.
    pub async fn set_rule(
        &self,
        prefix: &str,
        control: Option<&str>,
    ) -> Result<Receipt, EdgeError> {
        if !(is_path(prefix) && control.is_none_or(has_directive)) {
            let control = control.unwrap_or_default().to_owned();
            return Err(EdgeError::Rule { prefix: prefix.to_owned(), control });
        }
        let prefix = normal(prefix);
        // Replace equivalent rules that earlier releases stored without normalizing them.
        let same = |known: &&String| normal(known) == prefix && **known != prefix;
        let old: Vec<String> = self.state().rules.keys().filter(same).cloned().collect();
        let old = old.into_iter().map(|known| (format!("{RULE}{known}"), Record::Rule(None)));
        let rule = (format!("{RULE}{prefix}"), Record::Rule(control.map(str::to_owned)));
        let purge = Purge { scope: Scope::Prefix(prefix.into_owned()), is_soft: false };
        self.publish(old.chain([rule]).collect(), purge).await
    }

    /// Has all edges answer every request with this HTML page and status 503, or with `None` serve
    /// the site again. Purges the whole site.
    ///
    /// # Errors
    /// Fails if the page exceeds 48 KiB, or this node may not write to the space.
    pub async fn set_maintenance(&self, page: Option<&str>) -> Result<Receipt, EdgeError> {
        if page.is_some_and(|page| page.len() > MAX_PAGE) {
            return Err(EdgeError::Page);
        }
        let record = (MAINTENANCE.to_owned(), Record::Maintenance(page.map(str::to_owned)));
        self.publish(vec![record], Purge { scope: Scope::All, is_soft: false }).await
    }

    /// Whether the site shows a [maintenance page](Self::set_maintenance).
    pub fn is_in_maintenance(&self) -> bool {
        self.state().maintenance.is_some()
    }

    /// Returns the rule that applies to a path.
    pub fn rule_for(&self, path: &str) -> Option<Rule> {
        let state = self.state();
        let (prefix, control) = state.rule(path)?;
        Some(Rule { prefix: prefix.clone(), control: control.clone() })
    }

    /// Asks all edges what they have stored of a path, such as `/a?b`. This edge comes first, and
    /// one that doesn't answer has `None`.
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
        let client = self.inner.node.client(&self.inner.service);
        let ask = async |peer: PeerId| {
            let call = client.call::<Explanation>("explain", &path).peer(&peer);
            (peer, call.deadline(PEER_TIMEOUT).idempotent().await.ok())
        };
        let own = (self.inner.node.id(), Some(self.explain_here(path).await));
        Ok([own]
            .into_iter()
            .chain(join_all(self.peers().await.into_iter().map(ask)).await)
            .collect())
    }

    async fn explain_here(&self, path: &str) -> Explanation {
        self.inner.cache.explain(&format!("{}{path}", self.inner.service)).await
    }

    /// Makes all edges prefetch these paths, such as `/a?b`, unless already cached, so that no
    /// client has to wait for them. The origin gets one request per path, for the host that most
    /// clients have named, or before any came for its own.
    pub async fn warm(&self, paths: &[String]) -> WarmReport {
        let client = self.inner.node.client(&self.inner.service);
        // Encode the paths as browsers do.
        let forms: Vec<String> = paths.iter().map(|path| normal(path).into_owned()).collect();
        let asked = self.peers().await.into_iter().map(|peer| {
            let call = client.call::<Vec<String>>("warm", &forms).peer(&peer);
            call.deadline(WARM_TIMEOUT).idempotent().into_future()
        });
        let (own, others) = tokio::join!(self.prefetch_all(forms.clone()), join_all(asked));
        let (edges, mut done, mut missing) = (1 + others.len(), 0, BTreeSet::new());
        for some in others.into_iter().flatten().chain([own]) {
            done += 1;
            missing.extend(some);
        }
        let missing = paths.iter().zip(&forms).filter(|(_, form)| missing.contains(*form));
        WarmReport { edges, done, missing: missing.map(|(path, _)| path.clone()).collect() }
    }

    /// Purges responses on all edges, and reports how many acknowledged. Addresses are paths on the
    /// site, such as `/a?b`. A tag is purged from all sites that share an edge's cache. Offline
    /// edges apply the purge when they return; until then, edges that know of it use no responses
    /// from them.
    ///
    /// # Errors
    /// Fails if the path is invalid, or this node may not write to the space.
    pub async fn purge(&self, purge: Purge) -> Result<Receipt, EdgeError> {
        match &purge.scope {
            Scope::Address(path) if !is_path(path) => Err(EdgeError::Path { path: path.clone() }),
            // The empty prefix matches every path.
            Scope::Prefix(path) if !(is_path(path) || path.is_empty()) => {
                Err(EdgeError::Path { path: path.clone() })
            }
            _ => self.publish(Vec::new(), purge.normalized()).await,
        }
    }

    /// Publishes records to all edges, followed by a purge.
    async fn publish(
        &self,
        mut records: Vec<(String, Record)>,
        Purge { scope, is_soft }: Purge,
    ) -> Result<Receipt, EdgeError> {
        let started = now();
        self.expire_purges(started).await?;
        // Separate rows, so that a soft purge can't replace a hard one that an edge has yet to see.
        let kind = if is_soft { "soft-purged" } else { "purged" };
        let (row, at) = (format!("{kind} {scope:?}"), millis(started));
        records.push((row.clone(), Record::Purged { scope, is_soft, at }));
        let mut batch = self.inner.records.batch();
        for (row, record) in &records {
            batch = batch.put(row, record)?;
        }
        self.inner.records.write(batch).await?;
        let own = records.into_iter().map(|(row, record)| self.apply(row, record)).sum::<usize>();
        let client = self.inner.node.client(&self.inner.service);
        let asked = self.peers().await.into_iter().map(|peer| {
            let call = client.call::<usize>("purged", &(&row, at)).peer(&peer);
            call.deadline(PEER_TIMEOUT).idempotent().into_future()
        });
        let counts: Vec<Option<usize>> =
            join_all(asked).await.into_iter().map(Result::ok).collect();
        let took = now().duration_since(started).unwrap_or_default();
        Ok(Receipt {
            edges: 1 + counts.len(),
            done: 1 + counts.iter().flatten().count(),
            responses: own + counts.iter().flatten().sum::<usize>(),
            took: u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
        })
    }

    async fn expire_purges(&self, now: SystemTime) -> Result<(), EdgeError> {
        let oldest = millis(now - PURGE_RETENTION);
        let old: Vec<String> = {
            let state = self.state();
            let old = state.purged.iter().filter(|(_, purged)| purged.at < oldest);
            old.map(|(row, _)| row.clone()).collect()
        };
        for row in old {
            self.inner.records.remove(&row).await?;
        }
        Ok(())
    }

    fn build_origin(&self, source: &Source) -> Result<SiteOrigin, EdgeError> {
        Ok(match source {
            Source::Servers { urls, health } => {
                SiteOrigin::Servers(Upstreams::new(urls, ORIGIN_TIMEOUT, health.as_deref())?)
            }
            Source::Files(id) => {
                let root: BlobId = id.parse().map_err(|_| EdgeError::Files { id: id.clone() })?;
                SiteOrigin::Files(Files::new(self.inner.node.blobs(), root))
            }
        })
    }

    fn origin(&self) -> Result<SiteOrigin, Failure> {
        let state = self.state();
        let origin = state.local.clone().map(SiteOrigin::Local);
        let origin = origin.or_else(|| state.source.as_ref().map(|(_, direct)| direct.clone()));
        origin.ok_or_else(|| "the site has no source yet".into())
    }
}

/// A layer that puts an edge in front of a service: see [`Edge::layer`].
#[derive(Clone, Debug)]
pub struct EdgeLayer(Edge);

impl<S> Layer<S> for EdgeLayer
where
    Local<S>: Origin,
{
    type Service = Cached<Edge>;

    fn layer(&self, service: S) -> Cached<Edge> {
        let (edge, service) = (self.0.clone(), Local(service));
        let answer = move |request| -> BoxFuture<'static, FetchResult> {
            let service = service.clone();
            Box::pin(async move { service.fetch(request).await })
        };
        edge.state().local = Some(Arc::new(answer));
        Cached { cache: edge.cache().clone(), host: Some(edge.host()), origin: edge }
    }
}

impl fmt::Debug for Edge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Edge({}, {:?})", self.inner.service, self.inner.cache)
    }
}
