//! A replica of one space: ingesting, writing and syncing entries.
//!
//! # Rules
//!
//! 1. **Ingestion.** An entry is accepted if it is valid, its author may write, its parent is
//!    retained, its citations are [settled](crate::proto::frontier) and its time is
//!    [due](crate::proto::time). A valid entry that fails these checks is rejected *for now* and
//!    forgotten. The sender isn't penalized, and any peer that has the entry offers it again. An
//!    invalid entry is a protocol violation, and closes the session.
//! 2. **Writing.** A local entry extends the local feed, which started with this incarnation of the
//!    data folder. Nothing signed is sent before it is synced, so a crash can't make an author
//!    fork. If a peer has more of the local feed than this node, the local disk is an old copy, and
//!    the next entry starts a new feed. Until the first write after opening the replica, the peer's
//!    row (its summary of the feed) is accepted as proof. After that a signed entry is required,
//!    since an old copy would already have forked. So a Byzantine peer can force at most one new
//!    feed per startup.
//! 3. **Sync before send.** Sent entries, rows, digests and acknowledgements cover only synced
//!    data.
//! 4. **Push local entries, compare the rest.** A local entry is pushed at once to every peer that
//!    has its predecessors. Other authors' entries are announced by a hello a second or two later.
//!    By then the peer usually has them from the author, which two 32-byte digests confirm. So an
//!    entry crosses a link about once, and nodes not connected to its author wait a second or two
//!    per hop.
//! 5. **Comparing.** A [hello](super::sync) requests the peer's digest. If the digests differ, both
//!    sides exchange rows and send the missing entries in ingestion order. A session does this
//!    every 30 to 45 seconds until the digests are equal. It then rests until a replica changes,
//!    unless the peer runs an older release. A comparison can also be [requested](Input::Compare).
//! 6. **Rejections.** When an entry is rejected, the sender stops sending that feed, since its
//!    later entries would have no parent. It compares again a second or two later. Other feeds
//!    continue, so a Byzantine author's entries can be rejected indefinitely without blocking
//!    anything else. The receiver says why. A difference that lasts is retried only as in rule 5,
//!    and is one of the replica's [problems](Replica::problems).
//! 7. **Branch rate limit.** A peer may replace a branch of one feed 16 times a minute, across all
//!    its sessions. An honest peer retains two branches of any feed, and needs two replacements.
//! 8. **Rebuilding.** Collections changed by an evicted entry are rebuilt from the retained
//!    entries: at most every ten seconds, backing off to ten minutes while evictions continue.
//!    Until then they show their old state, without the evicted entry's values. Two-way forks, as
//!    caused by accidents, evict nothing.
//! 9. **A disk failure** stops everything: nothing is ingested, written or acknowledged until the
//!    replica is reopened.
//! 10. **Access.** [Access control](crate::proto::access) decides which entries of a feed are
//!     retained, and its decisions are applied within the input that caused them. Local entries use
//!     this node's highest-ranking grant. Access changes use an owner's key, if this node has one.
//!     A revoked feed is no longer written, and a member with a new grant starts a new feed.
//! 11. **Read access.** In a space with restricted reading, a peer without a role is sent no
//!     entries or evidence. It is sent rows only for feeds that it has mentioned itself. Entries
//!     that it sends are accepted like any others, since they are self-authenticating. A peer
//!     that has lost its role is sent the signed headers that prove it, and stops writing.
//! 12. **Two authorities.** A Byzantine author may sign several first headers for one feed that
//!     state different authorities. The feed then uses the authority that ranks [before] the other.
//! 13. **Pinned chains** may be missing, because branches with smaller hashes evicted them or
//!     another removal truncated them. They are requested from the pinned entry backwards. Each
//!     entry gives its parent's hash, so a peer can only stage entries that the removal pins. Once
//!     the chain reaches a retained entry, the whole chain is retained and the removal takes
//!     effect.
//! 14. **Set aside.** If access control drops local entries, a copy is kept, and restored if the
//!     decision is reversed. That happens if the member who removed their author is removed in
//!     turn, and by then no other replica may have a copy.
//! 15. **Discarded payloads** are [checked](crate::proto::compact) and then dropped incrementally.
//!     A payload that is still live on this replica is kept, since the entries that supersede it
//!     may be in transit. It is kept until this replica has caught up with a peer that knows of the
//!     discard, or for ten minutes. Discarded entries are sent without payloads. Owners' own feeds
//!     list the discards, so the peer is first sent any of their entries that it lacks. If a peer
//!     that doesn't know of the discard sends such an entry with its payload, the entry is accepted
//!     but the payload isn't stored.
//! 16. **Clocks.** If the local feed's last timestamp is too far ahead of the local clock, that
//!     clock must have been set back. The feed then ends, since no peer would accept further
//!     entries. An entry is sent only if its timestamp is acceptable by both the local clock and
//!     the peer's. A peer reports its clock when it rejects an entry as too early.
//! 17. **Warnings.** Users are warned of clock skew beyond what peers tolerate, and of an entry
//!     with this node's key that it didn't write, which means that another node has the key.
//! 18. **Edits on revoked entries** are upheld. Within the input that revokes, a replica that may
//!     write [copies](crate::proto::document::change::copy) the entries that remaining document
//!     changes depend on, and removes again the map values that remaining members overwrote.
//! 19. **Own forks.** A replica writes again the document changes that a fork of its own feed has
//!     displaced, and those that depend on them.
//! 20. **Private spaces.** Local operations are encrypted under a key that changes with each
//!     removal. A writer gives each key that it has to every recipient that lacks a true record of
//!     it. An entry whose key is missing is stored and forwarded, and takes effect when the key
//!     arrives. What fails after decryption is never the sender's fault.
//!
//! Invariants: two replicas with equal digests retain the same entries. An entry reported as
//! written or acknowledged survives every crash, unless a [fork](crate::proto::feed) rule evicts
//! it. The ancestors of a retained entry are retained. A peer's rows and acknowledgements affect
//! only what that peer is sent.
//!
//! [before]: crate::proto::access::Access::authority_of
//!
//! # Driving a replica
//!
//! A replica owns its rows as an [`Overlay`] over a base: it reads the base directly, and outputs
//! changes. The driver writes them in order and reports when they are synced. A read error is
//! treated like a failed write. One stream per peer carries messages in order.

mod amending;
mod carrying;
mod coverage;
mod delivery;
mod discarding;
mod expulsion;
mod import;
mod ingest;
mod late_feeds;
mod limits;
mod members;
mod postdated;
mod reissuing;
mod rescuing;
mod restating;
mod restored;
mod sealing;
mod session;
mod staging;
mod types;
mod warnings;
mod writing;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    time::Duration,
};

use aether_core::{Hash, Protocol, PublicKey, SecretKey, Time};
use rand_chacha::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

pub use self::{
    amending::Amendment,
    delivery::{Delivery, SyncError},
    limits::{Limit, Usage},
    sealing::DEFAULT_KEEPER_QUOTA,
    session::SyncPeer,
    types::{Change, Config, Fault, Input, Offered, Output, Warning, WriteError},
};
use self::{
    carrying::Carrying,
    discarding::DropSchedule,
    expulsion::Expulsion,
    ingest::IngestError,
    members::Signer,
    rescuing::Rescues,
    restored::Doubt,
    session::{BranchLimiter, Session, SessionId},
    staging::ChainFetch,
    warnings::Warnings,
};
use super::sync::{Notice, Row, digest};
use crate::log::proto::{
    access::{Access, Incarnations, Pinned},
    entry::Header,
    feed::{Feed, Shape},
    frontier::CitationQueue,
    id::{EntryId, FeedId, Position, SpaceId},
    rows::{Base, Overlay},
    space::{Genesis, Mode},
    store::EntryStore,
    time::{Hybrid, Wall},
};

/// The minimum and maximum interval between rebuilds of collections.
const MIN_REBUILD_GAP: Duration = Duration::from_secs(10);
const MAX_REBUILD_GAP: Duration = Duration::from_secs(600);

/// The notifications to emit once a generation of changes is synced.
#[derive(Clone, Debug, Default)]
struct Batch {
    generation: u64,
    position: Position,
    held: Vec<(EntryId, Position)>,
    written: Vec<(u64, Option<EntryId>)>,
    offered: Vec<(u64, Offered)>,
    /// Received entries to acknowledge, with the sessions in which they arrived.
    acks: Vec<(SessionId, u64)>,
    /// Whether the batch has entries of other authors.
    foreign: bool,
    /// The feeds that changed, and the feeds whose fork evidence changed.
    feeds: BTreeSet<FeedId>,
    forked: BTreeSet<FeedId>,
    /// Whether collections changed in ways that the per-entry notifications don't report, and
    /// whether discarded payloads were dropped.
    is_rebuilt: bool,
    is_dropped: bool,
    /// The rows of the changed feeds, as of this generation.
    rows: Vec<Row>,
    /// The last locally signed entry of each feed.
    own: BTreeMap<FeedId, EntryId>,
}

/// This node's signing keys for a space.
#[derive(Clone, Debug)]
pub struct Keys {
    /// The node's own key.
    pub own: SecretKey,
    /// An owner's key, if this node has one. It signs only access changes. A key that isn't an
    /// owner's is ignored.
    pub owner: Option<SecretKey>,
}

impl From<SecretKey> for Keys {
    fn from(own: SecretKey) -> Self {
        Self { own, owner: None }
    }
}

/// An error opening a replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError<E> {
    /// The space's mode isn't supported.
    #[error("unsupported space mode {0:?}")]
    Mode(Mode),
    /// The base can't be read.
    #[error("failed to read the space from the store")]
    Rows(#[source] E),
}

/// A replica of one space. See the [module](self).
#[derive(Clone, Debug)]
pub struct Replica<B: Base> {
    config: Config,
    genesis: Genesis,
    space: SpaceId,
    rng: ChaCha12Rng,
    store: EntryStore<Overlay<B>>,
    access: Access,
    incarnations: Incarnations,
    /// The pins last applied to the feeds of removed authors.
    pinned: BTreeMap<FeedId, Pinned>,
    /// Entries that a removal pins, but that are still missing along with some of their ancestors.
    awaited: BTreeSet<EntryId>,
    /// The next entry expected for each of those chains.
    staging: BTreeMap<EntryId, ChainFetch>,
    /// Unverified first headers that peers sent for feeds that no replica retains.
    credentials: BTreeMap<FeedId, Header>,
    /// The signer for this node's writes.
    own: Signer,
    /// The signer for access changes, if this node has an owner's key.
    owner: Option<Signer>,
    /// The last entry that was signed with a [borrowed](Self::as_owner) owner's key, and its time.
    borrowed: Option<(EntryId, Hybrid)>,
    sealing: sealing::Sealing,
    citations: CitationQueue,
    sessions: BTreeMap<PublicKey, Session>,
    /// Number of sessions started so far.
    session_count: u64,
    branch_limiter: BranchLimiter,
    /// The last wall clock reading, and when it was taken.
    clock: (Time, Wall),
    /// The first wall clock reading, and the latest timestamp that this node ever wrote.
    started_at: Option<Wall>,
    latest: Option<Hybrid>,
    warnings: Warnings,
    /// The proof that this node was expelled, if it hasn't received the removal itself.
    expulsion: Option<Expulsion>,
    notices: VecDeque<(PublicKey, Notice)>,
    /// The state synced to disk: the summary row of each feed, and the last position.
    rows: BTreeMap<FeedId, Row>,
    synced: Position,
    digest: Option<Hash>,
    /// The changes of the current input, and earlier batches that aren't synced yet.
    batch: Batch,
    unsynced: VecDeque<Batch>,
    /// The time of the last rebuild, and the minimum interval until the next.
    rebuilt: (Time, Duration),
    /// The schedule for dropping discarded payloads, if any remain.
    dropping: Option<DropSchedule>,
    /// When a withdrawal that was refused is tried again.
    next_withdrawal: Time,
    carrying: Carrying,
    /// The last entry of the feed that withdraws restated values.
    last_withdrawal: Option<EntryId>,
    doubt: Doubt,
    rescues: Rescues,
    failed: bool,
    outputs: VecDeque<Output>,
}

/// Whether a feed can continue after an entry: it is the last one, and the feed isn't forked.
fn ends_with(feed: &Feed, last: &EntryId) -> bool {
    let is_open = matches!(feed.shape(), Shape::Open(_));
    let is_last = matches!(feed.tips()[..], [tip] if tip.hash == last.hash);
    is_open && is_last && feed.evidence().is_none()
}

impl<B: Base> Replica<B> {
    /// Opens the replica stored in a base, which must be fully synced.
    ///
    /// `keys` sign local entries. `own` holds the last local entries that were synced, and is
    /// empty if the base may be an old copy. If such an entry is also the last
    /// stored entry of an unforked feed, that feed is continued. Otherwise this node may have
    /// signed entries that it doesn't have, so the next write starts a new feed.
    pub fn open(
        config: Config,
        genesis: Genesis,
        keys: Keys,
        seed: [u8; 32],
        base: B,
        own: impl IntoIterator<Item = EntryId>,
    ) -> Result<Self, OpenError<B::Error>> {
        let access = Access::new(genesis.clone());
        let access = access.map_err(|_| OpenError::Mode(genesis.mode()))?;
        let store = EntryStore::open(Overlay::new(base)).map_err(OpenError::Rows)?;
        let goes_on =
            |id: &EntryId| store.known(&id.feed).is_some_and(|known| ends_with(known.feed(), id));
        let own: BTreeMap<PublicKey, FeedId> =
            own.into_iter().filter(goes_on).map(|id| (id.feed.author, id.feed)).collect();
        let signer = |key: SecretKey| {
            let feed = own.get(&key.public()).copied();
            Signer::new(key, feed)
        };
        let owner = keys.owner.filter(|key| genesis.is_owner(&key.public()));
        let feeds = store.catalog().feeds().iter();
        let rows = feeds.map(|known| (known.id(), Row::of(known.id(), known.feed())));
        let rows: BTreeMap<FeedId, Row> = rows.filter(|(_, row)| !row.is_empty()).collect();
        let mut replica = Self {
            space: genesis.space_id(),
            rng: ChaCha12Rng::from_seed(seed),
            synced: store.last(),
            citations: CitationQueue::default(),
            access,
            incarnations: late_feeds::incarnations(&config),
            pinned: BTreeMap::new(),
            awaited: BTreeSet::new(),
            staging: BTreeMap::new(),
            credentials: BTreeMap::new(),
            own: signer(keys.own),
            owner: owner.map(signer),
            borrowed: None,
            sealing: sealing::Sealing::default(),
            sessions: BTreeMap::new(),
            session_count: 0,
            branch_limiter: BranchLimiter::default(),
            clock: (Time::ZERO, Wall::default()),
            started_at: None,
            latest: None,
            warnings: Warnings::new(),
            expulsion: None,
            notices: VecDeque::new(),
            digest: None,
            batch: Batch::default(),
            unsynced: VecDeque::new(),
            rebuilt: (Time::ZERO, Duration::ZERO),
            dropping: store.is_dropping().then(|| DropSchedule::new(Time::ZERO)),
            next_withdrawal: Time::ZERO,
            carrying: Carrying::default(),
            last_withdrawal: None,
            doubt: Doubt::default(),
            rescues: Rescues::default(),
            failed: false,
            outputs: VecDeque::new(),
            config,
            genesis,
            store,
            rows,
        };
        replica.load().map_err(OpenError::Rows)?;
        Ok(replica)
    }

    /// Reads what a replica keeps in memory.
    fn load(&mut self) -> Result<(), B::Error> {
        let keys = self.owner.iter().chain([&self.own]).map(|signer| signer.key.public());
        self.store.own(keys.collect::<Vec<_>>());
        if self.genesis.is_private() {
            self.store.decrypt_as(self.own.key.clone());
        }
        self.load_access()?;
        self.load_expulsion()?;
        self.load_doubt()?;
        self.load_last_times()
    }

    /// Returns the entry store, including unsynced changes.
    pub const fn book(&self) -> &EntryStore<Overlay<B>> {
        &self.store
    }

    /// Returns the base, which the driver must write before it reports a generation as persisted.
    pub const fn base_mut(&mut self) -> &mut B {
        self.store.rows_mut().base_mut()
    }

    /// The genesis of the space.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Returns the local feed, if this incarnation of the data folder has written one.
    pub const fn own(&self) -> Option<FeedId> {
        self.own.feed
    }

    /// Whether this node would sign the feed's next entry, with its own key or an owner's.
    pub fn continues(&self, feed: &FeedId) -> bool {
        let signers = self.owner.iter().chain([&self.own]);
        signers.into_iter().any(|signer| signer.feed == Some(*feed))
    }

    /// Returns the space's access control state.
    pub const fn access(&self) -> &Access {
        &self.access
    }

    /// Returns the position up to which everything is synced.
    pub const fn synced(&self) -> Position {
        self.synced
    }

    /// Whether all changes are synced, including deletions.
    pub fn is_synced(&self) -> bool {
        self.unsynced.is_empty()
    }

    /// Returns the synced row of each feed.
    pub const fn rows(&self) -> &BTreeMap<FeedId, Row> {
        &self.rows
    }

    /// Returns the digest of the synced state. Equal digests mean equal entries.
    pub fn digest(&mut self) -> Hash {
        *self.digest.get_or_insert_with(|| digest(self.rows.values()))
    }

    /// Peers with a session.
    pub fn peers(&self) -> impl Iterator<Item = PublicKey> {
        self.sessions.keys().copied()
    }

    /// Whether a failed read or write has stopped the replica.
    pub const fn has_failed(&self) -> bool {
        self.failed
    }

    fn wall(&self, now: Time) -> Wall {
        Wall::at(self.clock, now)
    }

    /// Returns a random fraction of a duration.
    fn jitter(&mut self, of: Duration) -> Duration {
        let micros = u64::try_from(of.as_micros()).unwrap_or(u64::MAX).max(1);
        Duration::from_micros(self.rng.next_u64() % micros)
    }

    /// Rebuilds collections that had entries evicted. A Byzantine author can trigger this, so it
    /// runs at most every ten seconds, and backs off if evictions continue.
    fn rebuild(&mut self, now: Time) -> Result<(), B::Error> {
        if self.rebuild_due().is_none_or(|due| now < due) {
            return Ok(());
        }
        for collection in self.store.stale().clone() {
            self.store.rebuild(&collection)?;
        }
        self.batch.is_rebuilt = true;
        let (last, gap) = self.rebuilt;
        let is_calm = now.since(last) >= gap * 4;
        let gap = if is_calm { MIN_REBUILD_GAP } else { (gap * 2).min(MAX_REBUILD_GAP) };
        self.rebuilt = (now, gap);
        Ok(())
    }

    fn rebuild_due(&self) -> Option<Time> {
        let (last, gap) = self.rebuilt;
        (!self.store.stale().is_empty() && !self.store.is_unlocking()).then_some(last + gap)
    }

    fn fail(&mut self) {
        self.failed = true;
        self.batch = Batch::default();
        for batch in mem::take(&mut self.unsynced) {
            batch.written.into_iter().for_each(|(token, _)| self.refuse_failed(token));
            batch.offered.into_iter().for_each(|(token, _)| self.refuse_failed(token));
        }
        for (peer, _) in mem::take(&mut self.sessions) {
            self.outputs.push_back(Output::Close { peer, fault: None });
        }
    }

    /// Finishes an input by emitting its changes for persistence.
    fn seal(&mut self) {
        let (generation, changes) = self.store.rows_mut().seal();
        if changes.is_empty() {
            // This input changed nothing, so its notifications wait only for earlier changes to be
            // synced.
            let Batch { acks, written, offered, .. } = mem::take(&mut self.batch);
            match self.unsynced.back_mut() {
                Some(last) => {
                    last.acks.extend(acks);
                    last.written.extend(written);
                    last.offered.extend(offered);
                }
                None => {
                    self.emit_written(written);
                    self.emit_offered(offered);
                }
            }
            return;
        }
        let mut batch = mem::take(&mut self.batch);
        (batch.generation, batch.position) = (generation, self.store.last());
        let known = batch.feeds.iter().filter_map(|feed| self.store.known(feed));
        batch.rows = known.map(|known| Row::of(known.id(), known.feed())).collect();
        let own = mem::take(&mut batch.own).into_values().collect();
        self.outputs.push_back(Output::Persist { generation, changes, own });
        self.unsynced.push_back(batch);
    }

    fn emit_written(&mut self, written: Vec<(u64, Option<EntryId>)>) {
        let written = written.into_iter();
        self.outputs.extend(written.map(|(token, id)| Output::Written { token, id }));
    }

    fn on_persisted(&mut self, now: Time, generation: u64) -> Result<(), B::Error> {
        self.store.rows_mut().settled(generation);
        let mut acks = Vec::new();
        let mut forked = BTreeSet::new();
        let mut foreign = false;
        while self.unsynced.front().is_some_and(|batch| batch.generation <= generation) {
            let Some(batch) = self.unsynced.pop_front() else { break };
            self.synced = batch.position;
            self.digest = None;
            for row in batch.rows {
                match row.is_empty() {
                    true => drop(self.rows.remove(&row.feed())),
                    false => drop(self.rows.insert(row.feed(), row)),
                }
            }
            let held = batch.held.into_iter();
            self.outputs.extend(held.map(|(id, position)| Output::Held { id, position }));
            if batch.is_rebuilt {
                self.outputs.push_back(Output::Rebuilt);
            }
            if batch.is_dropped {
                self.outputs.push_back(Output::Dropped);
            }
            self.emit_written(batch.written);
            self.emit_offered(batch.offered);
            acks.extend(batch.acks);
            forked.extend(batch.forked);
            foreign |= batch.foreign;
        }
        for (sender, n) in &acks {
            self.resolve(*sender, *n, true);
        }
        // One acknowledgement covers everything that one sync made durable.
        for (peer, _) in acks.into_iter().map(|(sender, _)| sender).collect::<BTreeSet<_>>() {
            self.acknowledge(peer);
        }
        for feed in forked {
            self.announce_fork(feed)?;
        }
        self.review_expulsion()?;
        self.wake_sessions(now);
        if foreign {
            self.schedule_announce(now);
        }
        for peer in self.sessions.keys().copied().collect::<Vec<_>>() {
            self.pump(now, peer)?;
        }
        Ok(())
    }

    fn announce_fork(&mut self, feed: FeedId) -> Result<(), B::Error> {
        let Some(evidence) = self.store.evidence(&feed) else { return Ok(()) };
        self.retire_stale(feed);
        self.outputs.push_back(Output::Forked { feed, evidence });
        for peer in self.sessions.keys().copied().collect::<Vec<_>>() {
            self.send_evidence(peer, &feed)?;
        }
        Ok(())
    }

    fn after_input(&mut self, now: Time) -> Result<(), B::Error> {
        self.store.activate_keys(&self.access, false)?;
        self.carry(now)?;
        self.schedule_sharing(now);
        self.store_doubt()
    }

    fn on_input(&mut self, now: Time, input: Input) -> Result<(), B::Error> {
        match input {
            Input::Wall(wall) => self.set_clock(now, wall),
            Input::Connected { peer, opens } => self.on_connected(now, peer, opens),
            Input::Disconnected { peer } => drop(self.sessions.remove(&peer)),
            Input::Message { from, bytes } => match self.on_message(now, from, &bytes) {
                Ok(()) => {}
                Err(IngestError::Rows(error)) => return Err(error),
                Err(IngestError::Fault(fault)) => {
                    self.sessions.remove(&from);
                    let fault = Some(fault);
                    self.outputs.push_back(Output::Close { peer: from, fault });
                }
            },
            Input::Write { token, .. }
            | Input::Edit { token, .. }
            | Input::Change { token, .. }
                if self.expulsion.is_some() =>
            {
                self.refuse(token, WriteError::NotGranted);
            }
            Input::Write { token, draft, cites } => self.write(now, token, draft, &cites)?,
            Input::Edit { token, edits } => self.edit(now, token, &edits)?,
            Input::Change { token, member, change } => {
                let outcome = self.sign_amendments(now, &[Amendment::of(member, change)])?;
                self.answer(token, outcome);
            }
            Input::Discard { token, runs } => self.discard_all(now, token, &runs)?,
            Input::Offer { token, records } => self.offer_all(now, token, records)?,
            Input::Compare { peer } => self.compare_soon(now, peer),
            Input::Persisted { generation } => self.on_persisted(now, generation)?,
            Input::Failed => self.fail(),
            Input::Timeout => {
                self.tend_keys(now)?;
                self.drop_some(now)?;
                self.rebuild(now)?;
                self.withdraw_some(now)?;
                self.rescue(now)?;
                for peer in self.sessions.keys().copied().collect::<Vec<_>>() {
                    self.tick(now, peer);
                }
            }
        }
        Ok(())
    }
}

impl<B: Base> Protocol for Replica<B> {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        let token = match &input {
            Input::Write { token, .. }
            | Input::Edit { token, .. }
            | Input::Change { token, .. }
            | Input::Discard { token, .. }
            | Input::Offer { token, .. } => Some(*token),
            _ => None,
        };
        match input {
            Input::Wall(_) | Input::Failed => drop(self.on_input(now, input)),
            Input::Connected { peer, .. } if self.failed => {
                self.outputs.push_back(Output::Close { peer, fault: None });
            }
            _ if self.failed => token.into_iter().for_each(|token| self.refuse_failed(token)),
            _ => match self.on_input(now, input).and_then(|()| self.after_input(now)) {
                Ok(()) => self.seal(),
                Err(error) => {
                    self.outputs.push_back(Output::Unreadable { error: error.to_string() });
                    self.fail();
                    token.into_iter().for_each(|token| self.refuse_failed(token));
                }
            },
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.failed {
            return None;
        }
        let dropping = self.dropping.map(|dropping| dropping.due);
        let sessions = self.sessions.values().map(Session::deadline).filter(|at| *at < Time::MAX);
        let sessions =
            sessions.chain(self.withdrawal_due()).chain(self.rescue_due()).chain(self.keys_due());
        sessions.chain(self.rebuild_due()).chain(dropping).chain(self.carry_due()).min()
    }
}

#[cfg(test)]
mod tests;
