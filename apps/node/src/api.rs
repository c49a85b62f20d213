//! The local HTTP API of a running node.
//!
//! Everything under `/v1` is described by the OpenAPI document at `/v1/openapi.json`, which is
//! generated from the handlers. Live data is sent as server-sent events. Errors are problem
//! documents (RFC 9457). The node also serves `/health/live`, `/health/ready` (alias `/health`),
//! and `/metrics` in the OpenMetrics text format.
//!
//! **Authorization.** By default the API listens on loopback, and anyone who can connect controls
//! the node. With `api.auth = "token"`, which is required for non-loopback addresses, each request
//! must carry the header `Authorization: Bearer TOKEN` (RFC 6750). There are two kinds of token
//! with the same format. Each grants a role until it expires or is revoked:
//!
//! - an API token, which `aether api token` signs with the node's key and `aether api revoke`
//!   revokes; it is valid at this node only and grants no access to any mesh;
//! - an invite to the node's closed mesh; it is valid at every node of that mesh.
//!
//! | role | may |
//! |---|---|
//! | none needed | read health and the OpenAPI document |
//! | reader | read: status, peers, network diagnosis, lists, messages, blobs, maps, partitioned maps, documents, presence, archives of spaces, groups and ledgers with their proofs, stores and their backups, sharded maps, the broker with its queues, tasks and streams, the health of replicas, metrics |
//! | writer, validator | publish, call services, add, fetch, pin and unpin blobs, create spaces and partitioned maps, write to maps, documents, groups, stores and sharded maps, push, lease and manage tasks, queues, schedules and streams, submit transactions to ledgers, configure, explain and purge the served sites, set the node's presence in spaces, read tickets except those of stores, sharded maps and the broker |
//! | admin | dial, revoke, renew the node's membership; join, import, compact, close, open and delete spaces, and change their members' roles; join partitioned maps and set their members; found, join and leave groups and ledgers, and vote on their validators; create, join, restore and leave stores, and set their members and quotas; create, join, drain, split, back up, restore and recover sharded maps; create, join, back up, restore, recover and leave the broker, and set its members and quota; remove blobs; read and write files on the node's machine |
//!
//! A token is checked when a request starts. An event stream ends within five seconds if its token
//! is revoked before it expires; expiry alone doesn't end it.
//!
//! **TLS.** With `api.tls` the API uses TLS 1.3 or 1.2, with a configured certificate or one that
//! the node generates once and stores. With `api.client_ca` clients must present a certificate too,
//! except for reading health. Without TLS, an eavesdropper can read the tokens. A
//! [`Client`](crate::Client) run by the same user on the same machine needs no flags: the
//! owner-only file `api.json` in the data folder holds an admin token and the certificate.
//!
//! `/explorer` shows the node's ledgers in a browser. Its pages call the routes above, prompt for a
//! token if one is required, and verify proofs themselves.
//!
//! Requests from web pages of other origins are rejected regardless of their credentials.

mod access;
mod auth;
mod blobs;
mod broker;
mod cdn;
mod conditions;
mod documents;
mod drain;
mod explorer;
mod form;
mod groups;
mod guard;
mod health;
mod json;
mod ledgers;
mod limiter;
mod media;
mod memory;
mod node;
mod openapi;
mod pmaps;
mod presence;
mod problem;
mod queues;
mod replication;
mod routes;
mod serve;
mod services;
mod shardmaps;
mod spaces;
mod stores;
mod topics;
mod types;
mod voters;

use std::{sync::Arc, time::Duration};

use aether_mesh::Node;
use axum::{
    Router,
    extract::DefaultBodyLimit,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    middleware,
    response::{
        Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use futures::{Stream, StreamExt as _, stream};
use serde::Serialize;
use tokio::{
    sync::{Mutex, MutexGuard, OwnedSemaphorePermit, watch},
    time::Instant,
};

use crate::{
    api_tokens::ApiTokens,
    config::{self, Api as Settings},
};

use self::limiter::Limiter;
pub(crate) use self::{
    auth::Auth,
    serve::{NO_CERTIFICATE, Server, listener},
    types::{BackupFile, SiteDrain, SitePartner},
};
pub use self::{
    problem::Problem,
    types::{
        Access, Blob, BlobAdded, BlobEvent, BlobFile, BlobPin, BlobUploaded, BlobsHeld, Broker,
        ClosedSpace, Diagnosis, Dial, Document, DocumentAction, DocumentChange, DocumentCopy,
        DocumentEvent, DocumentOrigin, DocumentPatch, DocumentSplice, DocumentTurn,
        DocumentVersion, Finding, Group, GroupAgreed, GroupChange, GroupEntry, GroupEvent,
        GroupExpected, GroupLiar, GroupMember, GroupMembers, GroupMotion, GroupPage, GroupStatus,
        GroupSum, GroupSupport, GroupSwap, GroupTicket, Groups, Health, Instance, Item, KvMember,
        KvQuota, KvRestore, KvStore, KvStores, KvTicket, Ledger, LedgerAccount, LedgerAccounts,
        LedgerBlock, LedgerBlocks, LedgerCall, LedgerChange, LedgerContent, LedgerHolder,
        LedgerKind, LedgerPayment, LedgerPayments, LedgerStanding, LedgerStatement,
        LedgerTransaction, Ledgers, Level, MapBatch, MapEntry, MapEvent, MapPage, MemberChange,
        Mesh, MessageStream, NewBroker, NewGroup, NewKvStore, NewLedger, NewPmap, NewSchedule,
        NewShardmap, NewSpace, NewStaking, NewTask, NodeReply, Peer, PeerAccess, PeerPath,
        PeerState, Pmap, PmapMember, PmapMembers, PmapPage, PmapStatus, Pmaps, PresenceEvent,
        Present, Published, Queue, QueuePause, QueueSettings, Replica, ReplicaState, Replication,
        ReplicationKind, ReplicationState, Revoked, Roll, RollMember, Schedule, Services, Shardmap,
        ShardmapKeys, ShardmapNode, ShardmapRecovery, ShardmapShard, Shardmaps, Site,
        SiteCertificate, SiteDetails, SiteEdge, SiteExplanation, SiteFigures, SiteMaintenance,
        SiteMember, SitePattern, SitePurge, SiteReceipt, SiteRule, SiteServer, SiteSource,
        SiteUncached, SiteVariant, SiteWarmed, Space, SpaceAccess, SpaceCompacted, SpaceImported,
        SpaceMember, SpaceMembers, SpaceRole, SpaceStatus, SpaceTicket, Spaces, Status,
        StreamConsumer, StreamDetails, StreamHeader, StreamLimits, StreamMessage, StreamPurged,
        Task, TaskContent, TaskCount, TaskDemand, TaskOutcome, TaskPushed, TaskReport, TaskState,
        Token, TopicEvent, Topics, Worker, WorkerBeat, WorkerOrder, WorkerSignal,
    },
};

/// Maximum concurrent event streams. Each kind of request below has a separate limit, so that
/// waiting for an unavailable blob never delays a message.
const MAX_STREAMS: usize = 64;
/// Maximum concurrent publish requests; further ones wait.
const MAX_PUBLISHING: usize = 64;
/// Maximum concurrent reads of blobs that must be fetched from peers; further ones wait.
const MAX_FETCHING: usize = 64;
/// Maximum concurrent requests that read or write a lot of data; further ones wait.
const MAX_WORK: usize = 64;
/// Maximum concurrent client-paced uploads and downloads; further ones wait.
const MAX_TRANSFERS: usize = 64;
/// Maximum size of a JSON body, in bytes.
const MAX_BODY: usize = 16 * 1024;
/// Maximum size in bytes of a call's JSON arguments, or of one write to a map or document.
const MAX_ARGUMENTS: usize = 4 * 1024 * 1024;
/// Interval between keep-alives on an idle stream.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// The receiving side of the program's shutdown signal.
#[derive(Clone, Debug)]
pub(crate) struct Shutdown(watch::Receiver<bool>);

impl Shutdown {
    /// Creates the signal's sender and receiver.
    pub(crate) fn new() -> (watch::Sender<bool>, Self) {
        let (signal, receiver) = watch::channel(false);
        (signal, Self(receiver))
    }

    /// Waits for the signal. Dropping the sender counts as a signal.
    pub(crate) async fn wait(&mut self) {
        let _ = self.0.wait_for(|stop| *stop).await;
    }

    fn is_set(&self) -> bool {
        *self.0.borrow()
    }
}

/// State shared by all handlers.
#[derive(Clone)]
pub(crate) struct Api(Arc<Inner>);

/// The program-wide components that the API exposes.
pub(crate) struct Components {
    pub(crate) node: Node,
    pub(crate) spaces: aether_crdt::Spaces,
    pub(crate) groups: crate::groups::Groups,
    pub(crate) stores: crate::stores::Stores,
    /// The store and the URL of each door.
    pub(crate) doors: Vec<(String, String)>,
    pub(crate) queue: crate::queue::Member,
    pub(crate) site: Option<Arc<crate::site::SiteHost>>,
}

struct Inner {
    node: Node,
    spaces: aether_crdt::Spaces,
    groups: crate::groups::Groups,
    stores: crate::stores::Stores,
    doors: Vec<(String, String)>,
    queue: crate::queue::Member,
    site: Option<Arc<crate::site::SiteHost>>,
    tokens: Arc<ApiTokens>,
    hosts: Vec<String>,
    started: Instant,
    shutdown: Shutdown,
    streams: Limiter,
    work: Limiter,
    transfers: Limiter,
    fetching: Limiter,
    conditional: Mutex<()>,
    topics: topics::TopicCache,
    documents: documents::DocumentCache,
    presence: presence::PresenceCache,
    openapi: String,
}

impl Api {
    fn node(&self) -> &Node {
        &self.0.node
    }

    fn spaces(&self) -> &aether_crdt::Spaces {
        &self.0.spaces
    }

    fn groups(&self) -> &crate::groups::Groups {
        &self.0.groups
    }

    fn site(&self) -> Option<&crate::site::SiteHost> {
        self.0.site.as_deref()
    }

    fn documents(&self) -> &documents::DocumentCache {
        &self.0.documents
    }

    fn presence(&self) -> &presence::PresenceCache {
        &self.0.presence
    }

    fn tokens(&self) -> Arc<ApiTokens> {
        self.0.tokens.clone()
    }

    fn hosts(&self) -> &[String] {
        &self.0.hosts
    }

    fn shutdown(&self) -> Shutdown {
        self.0.shutdown.clone()
    }

    /// Reserves a slot for an event stream, or fails if none is free.
    fn stream_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.0.streams.try_acquire().ok_or_else(|| {
            Problem::busy(format!("{MAX_STREAMS} streams are open, which is the limit; close one"))
        })
    }

    /// Waits for a permit for a finite request that reads or writes a lot of data.
    async fn work_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.work_limiter().admit().await
    }

    fn work_limiter(&self) -> &Limiter {
        &self.0.work
    }

    /// Waits for a permit for a client-paced upload or download.
    async fn transfer_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.0.transfers.admit().await
    }

    /// Waits for a permit to read a blob that must be fetched from peers.
    async fn fetch_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.0.fetching.admit().await
    }

    /// Serializes conditional requests, which check the current state and then write.
    async fn lock_if_conditional(&self, headers: &HeaderMap) -> Option<MutexGuard<'_, ()>> {
        match conditions::has_any(headers) {
            true => Some(self.0.conditional.lock().await),
            false => None,
        }
    }

    /// Responds with named server-sent events until the program stops or the client disconnects.
    /// The stream holds `permit` until then.
    fn events<S, T>(
        &self,
        permit: OwnedSemaphorePermit,
        events: S,
    ) -> Sse<impl Stream<Item = Result<Event, axum::Error>> + use<S, T>>
    where
        S: Stream<Item = (&'static str, T)> + Send + 'static,
        T: Serialize + 'static,
    {
        self.events_with_ids(permit, None, events.map(|(name, event)| (None, name, event)))
    }

    /// Like `events`, with optional ids, which a reconnecting client sends as `Last-Event-ID`.
    ///
    /// `start` is sent at once as an id without data, which dispatches no event. A client that is
    /// disconnected before its first event thus resumes from where it started.
    fn events_with_ids<S, T>(
        &self,
        permit: OwnedSemaphorePermit,
        start: Option<u64>,
        events: S,
    ) -> Sse<impl Stream<Item = Result<Event, axum::Error>> + use<S, T>>
    where
        S: Stream<Item = (Option<u64>, &'static str, T)> + Send + 'static,
        T: Serialize + 'static,
    {
        let mut shutdown = self.shutdown();
        let events = events.take_until(async move { shutdown.wait().await });
        let events = events.map(move |(id, name, event)| {
            // Capture the permit, so that it is dropped with the stream.
            let _ = &permit;
            let sent = Event::default().event(name);
            let sent = match id {
                Some(id) => sent.id(id.to_string()),
                None => sent,
            };
            sent.json_data(event)
        });
        let start = start.map(|id| Ok(Event::default().id(id.to_string())));
        Sse::new(stream::iter(start).chain(events))
            .keep_alive(KeepAlive::new().interval(KEEP_ALIVE))
    }
}

/// Parses the `Last-Event-ID` of a reconnecting client (WHATWG HTML, section 9.2.4).
fn last_event_id(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let number = |id: &HeaderValue| id.to_str().ok()?.trim().parse().ok();
    let wrong = "Last-Event-ID is the number of an event that came from here";
    let wrong = || Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong);
    headers.get("last-event-id").map(|id| number(id).ok_or_else(wrong)).transpose()
}

/// Builds the router with all routes and middleware.
pub(crate) fn router(
    Components { node, spaces, groups, stores, doors, queue, site }: Components,
    tokens: Arc<ApiTokens>,
    settings: &Settings,
    shutdown: Shutdown,
) -> Router {
    let needs_token = settings.auth == config::Auth::Token;
    let auth = Auth::new(node.clone(), tokens.clone(), needs_token);
    let (router, openapi) = routes::routes(&auth).split();
    #[expect(clippy::disallowed_methods, reason = "the uptime is the program's own")]
    let started = Instant::now();
    let api = Api(Arc::new(Inner {
        node,
        spaces,
        groups,
        stores,
        doors,
        queue,
        site,
        tokens,
        hosts: settings.hosts.clone(),
        started,
        shutdown,
        streams: Limiter::new(MAX_STREAMS),
        work: Limiter::new(MAX_WORK),
        transfers: Limiter::new(MAX_TRANSFERS),
        fetching: Limiter::new(MAX_FETCHING),
        conditional: Mutex::default(),
        topics: topics::TopicCache::default(),
        documents: documents::DocumentCache::default(),
        presence: presence::PresenceCache::default(),
        openapi: openapi::finish(openapi),
    }));
    // The last layer sees requests first.
    let router = router
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(middleware::from_fn(conditions::evaluate))
        .layer(middleware::from_fn(media::normalize))
        .layer(middleware::from_fn(memory::reserve_response))
        .layer(middleware::map_response(problem::unify))
        .layer(middleware::map_response(disable_buffering))
        .layer(middleware::from_fn_with_state(api.clone(), guard::guard))
        .layer(middleware::from_fn(drain::drain_rejected));
    // On loopback, compressing a response takes longer than sending it.
    let router = match settings.listen.ip().is_loopback() {
        true => router,
        false => router.layer(media::compression()),
    };
    router.with_state(api)
}

/// Tells proxies not to delay event streams: nginx buffers responses by default, and other proxies
/// buffer while compressing.
async fn disable_buffering(mut response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
        let headers = response.headers_mut();
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        let as_it_is = HeaderValue::from_static("no-cache, no-transform");
        headers.insert(header::CACHE_CONTROL, as_it_is);
    }
    response
}
