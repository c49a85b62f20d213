//! The local HTTP interface of a running node.
//!
//! Everything under `/v1` is described by the OpenAPI document at `/v1/openapi.json`, which is
//! made from the handlers themselves. Live data are server-sent events. Errors are problem
//! documents (RFC 9457). Beside it stand `/health/live`, `/health/ready` (and `/health`, the
//! same), and `/metrics` in the OpenMetrics text format.
//!
//! **Who may use it.** On loopback, where it listens unless told otherwise, whoever reaches it
//! controls the node. With `api.auth = "token"` each request must carry a token, in the header
//! `Authorization: Bearer TOKEN` (RFC 6750); an address beyond loopback is refused without that.
//! There are two kinds, alike in form, and each grants a role until it expires or is revoked:
//!
//! - a token of this interface, which `aether api token` signs with the node's key and
//!   `aether api revoke` takes back; it is good at this node alone, and lets nobody into any mesh;
//! - an invite to the closed mesh that the node is in; it is good at each of its nodes.
//!
//! | role | may |
//! |---|---|
//! | none needed | ask for health, and for the OpenAPI document |
//! | reader | read: status, peers, what the network allows, lists, messages, blobs, maps, partitioned ones too, documents, presence, archives of spaces, groups and ledgers with their proofs, metrics |
//! | writer, validator | publish, call services, add and get blobs, pin and unpin them, found spaces and partitioned maps, write to maps, documents and groups, submit transactions to ledgers, say where the served site is from and purge it, say things of the node in spaces, see tickets |
//! | admin | dial, revoke, renew the node; join, import, compact, close, open and delete spaces, and change who may do what in them; join partitioned maps, and say which nodes hold them; found, join and leave groups and ledgers, and vote on who votes in them; remove blobs; read and write files where the node runs |
//!
//! A token is judged when a request begins. A stream of events ends within five seconds if its
//! token is revoked before it expires; expiry alone doesn't end it.
//!
//! **TLS.** With `api.tls` the interface speaks TLS 1.3, by a certificate that the node makes once
//! and keeps, or by one that is given; with `api.client_ca` clients must show one too. Without TLS
//! whoever sees the traffic has the tokens. A [`Client`](crate::Client) of the same user on the
//! same machine needs no flag: `api.json` in the data folder, for its owner only, holds an admin's
//! token and the certificate.
//!
//! `/explorer` shows the node's ledgers to a browser. Its pages ask the routes above, and their
//! reader for a token where those do; they check proofs by themselves.
//!
//! It refuses what web pages of other origins send, whatever they carry.

mod access;
mod auth;
mod blobs;
mod cdn;
mod conditions;
mod documents;
mod explorer;
mod form;
mod groups;
mod guard;
mod health;
mod json;
mod ledgers;
mod media;
mod node;
mod openapi;
mod pmaps;
mod presence;
mod problem;
mod room;
mod routes;
mod serve;
mod services;
mod spaces;
mod topics;
mod types;
mod unread;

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
use futures::{Stream, StreamExt as _};
use serde::Serialize;
use tokio::{
    sync::{Mutex, MutexGuard, OwnedSemaphorePermit, watch},
    time::Instant,
};

use crate::{
    config::{self, Api as Settings},
    interface::Interface,
};

use self::room::Room;
pub(crate) use self::{auth::Auth, serve::serve};
pub use self::{
    problem::Problem,
    types::{
        Access, Blob, BlobAdded, BlobEvent, BlobFile, BlobPin, BlobUploaded, BlobsHeld,
        ClosedSpace, Diagnosis, Dial, Document, DocumentAction, DocumentChange, DocumentCopy,
        DocumentEvent, DocumentOrigin, DocumentPatch, DocumentSplice, DocumentTurn,
        DocumentVersion, Finding, Group, GroupAgreed, GroupChange, GroupEntry, GroupEvent,
        GroupExpected, GroupLiar, GroupMember, GroupMembers, GroupMotion, GroupPage, GroupStatus,
        GroupSum, GroupSupport, GroupSwap, GroupTicket, Groups, Health, Instance, Item, Ledger,
        LedgerAccount, LedgerAccounts, LedgerBlock, LedgerBlocks, LedgerCall, LedgerChange,
        LedgerContent, LedgerHolder, LedgerKind, LedgerPayment, LedgerPayments, LedgerStanding,
        LedgerStatement, LedgerTransaction, Ledgers, Level, MapBatch, MapEntry, MapEvent, MapPage,
        MemberChange, Mesh, NewGroup, NewLedger, NewPmap, NewSpace, NewStaking, NodeReply, Peer,
        PeerAccess, PeerPath, PeerState, Pmap, PmapMember, PmapMembers, PmapPage, PmapStatus,
        Pmaps, PresenceEvent, Present, Published, Revoked, Roll, RollMember, Services, Site,
        SitePurge, SiteReceipt, SiteRule, SiteServer, SiteSource, SiteWarmed, Space, SpaceAccess,
        SpaceCompacted, SpaceImported, SpaceMember, SpaceMembers, SpaceRole, SpaceStatus,
        SpaceTicket, Spaces, Status, Token, TopicEvent, Topics,
    },
};

/// Live streams that go on at a time. Each of the kinds here has room of its own: what waits for a
/// blob that nobody has holds up no message.
const MAX_STREAMS: usize = 64;
/// Requests to publish at a time; more wait.
const MAX_PUBLISHING: usize = 64;
/// Readers at a time of blobs that have to come from others; more wait.
const MAX_FETCHING: usize = 64;
/// Requests at a time that read or write much; more wait.
const MAX_WORK: usize = 64;
/// Files at a time that come or go as fast as their clients are; more wait.
const MAX_TRANSFERS: usize = 64;
/// Bytes of a JSON body.
const MAX_BODY: usize = 16 * 1024;
/// Bytes of a call's arguments in JSON, and of what is written to a map or a document at once.
const MAX_ARGUMENTS: usize = 4 * 1024 * 1024;
/// How often an idle stream is told to be alive.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Tells when the program stops.
#[derive(Clone, Debug)]
pub(crate) struct Stopping(watch::Receiver<bool>);

impl Stopping {
    /// The signal, and the one who hears it.
    pub(crate) fn new() -> (watch::Sender<bool>, Self) {
        let (signal, heard) = watch::channel(false);
        (signal, Self(heard))
    }

    /// Waits for the signal. Whoever was to give it and is gone has given it.
    pub(crate) async fn wait(&mut self) {
        let _ = self.0.wait_for(|stop| *stop).await;
    }

    fn is_set(&self) -> bool {
        *self.0.borrow()
    }
}

/// What handlers share.
#[derive(Clone)]
pub(crate) struct Api(Arc<Inner>);

/// What there is one of in the program, and the interface shows.
pub(crate) struct Shared {
    pub(crate) node: Node,
    pub(crate) spaces: aether_crdt::Spaces,
    pub(crate) groups: crate::groups::Groups,
    pub(crate) site: Option<crate::site::Serving>,
}

struct Inner {
    node: Node,
    spaces: aether_crdt::Spaces,
    groups: crate::groups::Groups,
    site: Option<crate::site::Serving>,
    interface: Arc<Interface>,
    hosts: Vec<String>,
    started: Instant,
    stopping: Stopping,
    streams: Room,
    turns: Room,
    transfers: Room,
    fetching: Room,
    conditional: Mutex<()>,
    topics: topics::Kept,
    documents: documents::Kept,
    presence: presence::Kept,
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

    fn site(&self) -> Option<&crate::site::Serving> {
        self.0.site.as_ref()
    }

    fn documents(&self) -> &documents::Kept {
        &self.0.documents
    }

    fn presence(&self) -> &presence::Kept {
        &self.0.presence
    }

    fn interface(&self) -> Arc<Interface> {
        self.0.interface.clone()
    }

    fn hosts(&self) -> &[String] {
        &self.0.hosts
    }

    fn stopping(&self) -> Stopping {
        self.0.stopping.clone()
    }

    /// Room for one more stream.
    fn stream(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.0.streams.free().ok_or_else(|| {
            Problem::busy(format!("{MAX_STREAMS} streams are open, which is the limit; close one"))
        })
    }

    /// The turn of a request that reads or writes much, and then ends.
    async fn turn(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.turns().turn().await
    }

    fn turns(&self) -> &Room {
        &self.0.turns
    }

    /// The turn of a file that comes or goes as fast as the client is.
    async fn transfer(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.0.transfers.turn().await
    }

    /// The turn of a blob's reader that others have to be asked for.
    async fn fetching(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.0.fetching.turn().await
    }

    /// Held by a request that looks at what is there and then writes: one does at a time.
    async fn alone(&self, headers: &HeaderMap) -> Option<MutexGuard<'_, ()>> {
        match conditions::has_any(headers) {
            true => Some(self.0.conditional.lock().await),
            false => None,
        }
    }

    /// Answers with events, each under its name, until the program stops or the client goes. The
    /// stream holds its room until then.
    fn events<S, T>(
        &self,
        permit: OwnedSemaphorePermit,
        events: S,
    ) -> Sse<impl Stream<Item = Result<Event, axum::Error>> + use<S, T>>
    where
        S: Stream<Item = (&'static str, T)> + Send + 'static,
        T: Serialize + 'static,
    {
        self.numbered(permit, events.map(|(name, event)| (None, name, event)))
    }

    /// The same, where an event may have an id, which a client that comes back sends as
    /// `Last-Event-ID`.
    fn numbered<S, T>(
        &self,
        permit: OwnedSemaphorePermit,
        events: S,
    ) -> Sse<impl Stream<Item = Result<Event, axum::Error>> + use<S, T>>
    where
        S: Stream<Item = (Option<u64>, &'static str, T)> + Send + 'static,
        T: Serialize + 'static,
    {
        let mut stopping = self.stopping();
        let events = events.take_until(async move { stopping.wait().await });
        let events = events.map(move |(id, name, event)| {
            // Dropped with the stream, and not before.
            let _ = &permit;
            let sent = Event::default().event(name);
            let sent = match id {
                Some(id) => sent.id(id.to_string()),
                None => sent,
            };
            sent.json_data(event)
        });
        Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE))
    }
}

/// The number of the last event that a client had which comes back (WHATWG HTML, section 9.2.4).
fn last_event(headers: &HeaderMap) -> Result<Option<u64>, Problem> {
    let number = |id: &HeaderValue| id.to_str().ok()?.trim().parse().ok();
    let wrong = "Last-Event-ID is the number of an event that came from here";
    let wrong = || Problem::new(StatusCode::UNPROCESSABLE_ENTITY, wrong);
    headers.get("last-event-id").map(|id| number(id).ok_or_else(wrong)).transpose()
}

/// All routes over a node.
pub(crate) fn router(
    Shared { node, spaces, groups, site }: Shared,
    interface: Arc<Interface>,
    settings: &Settings,
    stopping: Stopping,
) -> Router {
    let asks = settings.auth == config::Auth::Token;
    let auth = Auth::new(node.clone(), interface.clone(), asks);
    let (router, openapi) = routes::routes(&auth).split();
    #[expect(clippy::disallowed_methods, reason = "the uptime is the program's own")]
    let started = Instant::now();
    let api = Api(Arc::new(Inner {
        node,
        spaces,
        groups,
        site,
        interface,
        hosts: settings.hosts.clone(),
        started,
        stopping,
        streams: Room::new(MAX_STREAMS),
        turns: Room::new(MAX_WORK),
        transfers: Room::new(MAX_TRANSFERS),
        fetching: Room::new(MAX_FETCHING),
        conditional: Mutex::default(),
        topics: topics::Kept::default(),
        documents: documents::Kept::default(),
        presence: presence::Kept::default(),
        openapi: openapi::finish(openapi),
    }));
    // What comes last sees requests first.
    let router = router
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(middleware::from_fn(conditions::judge))
        .layer(middleware::from_fn(media::bounded))
        .layer(media::unpacking())
        .layer(middleware::from_fn(media::known))
        .layer(middleware::map_response(problem::unify))
        .layer(middleware::map_response(unbuffered))
        .layer(middleware::from_fn_with_state(api.clone(), guard::guard))
        .layer(middleware::from_fn(unread::read));
    // On this machine it takes longer to pack an answer than to send it.
    let router = match settings.listen.ip().is_loopback() {
        true => router,
        false => router.layer(media::packing()),
    };
    router.with_state(api)
}

/// Proxies such as nginx hold back what they pass on until a buffer is full, unless they are told;
/// others do while they pack it.
async fn unbuffered(mut response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
        let headers = response.headers_mut();
        headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
        let as_it_is = HeaderValue::from_static("no-cache, no-transform");
        headers.insert(header::CACHE_CONTROL, as_it_is);
    }
    response
}
