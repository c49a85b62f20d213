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
//! 4. **Authors push, and receivers ask.** A local entry is pushed at once to every peer that has
//!    its predecessors. Other feeds that have grown are announced at once to about four peers, and
//!    a replica asks one peer at a time for all that it has shown. That peer loses its turn if it
//!    is silent or slow while others wait. So a replica receives each entry about once.
//! 5. **Comparing.** A [hello](super::sync) requests the peer's digest. If the digests differ, both
//!    sides exchange rows, and ask for missing entries, which come in ingestion order. This repeats
//!    every 30 to 45 seconds until the digests are equal. It then rests until a replica changes.
//!    A comparison can also be [requested](Input::Compare).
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
//! 14. **The trash.** Entries that a replica drops go to its trash, and return if access control
//!     asks for them again. They stay for 30 days from when a writer knew of them, or until an
//!     owner's next discard. Local entries always stay, and others while their removal can lapse.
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
//! 18. **Edits on revoked entries** survive. Within the input that revokes, a replica that may
//!     write [copies](crate::proto::document::change::copy) the entries that remaining document
//!     changes depend on, and removes again the map values that remaining members overwrote.
//! 19. **Own forks.** A replica writes again the document changes that a fork of its own feed has
//!     displaced, and those that depend on them.
//! 20. **Private spaces.** Local operations are encrypted under a key that changes with each
//!     removal. A writer gives each key that it has to every recipient that lacks a true record of
//!     it. An entry whose key is missing is stored and forwarded, and takes effect when the key
//!     arrives. What fails after decryption is never the sender's fault.
//! 21. **Keeps.** A replica that may write signs a [keep](crate::proto::entry::AccessOp::Keep), a
//!     retention record, before a removal would revoke content that counts on it, in the same
//!     commit. It also keeps what a remaining writer cites. It signs none before its first sync.
//!     Other replicas report their trash, from which a user can have a keep signed.
//! 22. **[Checkpoints](crate::proto::checkpoint)** travel beside the feeds. Replicas tell
//!     each other which ones they hold, and fetch them page by page before they ask for entries. A
//!     peer is sent nothing across a gap that it doesn't know of. Dropped entries are deleted once
//!     all that the owner had seen has arrived, or after an hour if no peer has it.
//!
//! Invariants: two replicas with equal digests retain the same entries. An entry reported as
//! written or acknowledged survives every crash, unless a [fork](crate::proto::feed) rule evicts
//! it. The ancestors of a retained entry are retained. A peer's rows and acknowledgements affect
//! only what that peer is sent.
//!
//! [before]: crate::proto::access::Access::authority_of
//!
//! # Parts
//!
//! A [`Replica`] decides little itself. It routes each input to the parts that own the state:
//!
//! | Part | Owns | Rules |
//! |---|---|---|
//! | `SpaceLog` | the entries, access control, and the upkeep of the store | 1, 8, 10, 12 to 15 |
//! | `Signers` | this node's keys, and the feeds that they extend | 2, 16 |
//! | `Commits`, `Synced` | the changes and answers that wait for the disk, and what it has | 3 |
//! | `Sessions` | what each peer has, and is sent | 4 to 6, 11 |
//! | `Sources` | whose turn it is to be asked, and whose announcements are wanted | 4 |
//! | `Delivery` | whether peers hold this node's writes, as `session/progress.rs` tells | |
//! | `BranchLimiter` | how often each peer has replaced a branch | 7 |
//! | `OwnRole` | the proof that this node was expelled | 11 |
//! | `Warnings` | what users are told, and until when | 17 |
//! | `Repairs` | what is written again after removals, forks and compactions | 18, 19 |
//! | `Keeping` | whether this node signs keeps | 21 |
//! | `Checkpointing` | whether a checkpoint pays, and the key that signs it | 22 |
//! | `Encryption` | the current key, and who still lacks keys | 20 |
//!
//! A `Writer` borrows the parts that a local entry needs, for the time of one input.
//!
//! # Driving a replica
//!
//! A replica owns its rows as an [`Overlay`] over a base: it reads the base directly, and outputs
//! changes. The driver writes them in order and reports when they are synced. A read error is
//! treated like a failed write. One stream per peer carries messages in order.
//!
//! [`Overlay`]: crate::proto::rows::Overlay

mod branch_limiter;
#[cfg(feature = "net")]
mod cards;
mod checkpointing;
mod clock;
mod commits;
mod delivery;
mod displaced;
mod encryption;
mod incoming;
mod inputs;
mod keeping;
mod limits;
mod outbox;
#[cfg(feature = "net")]
mod packs;
mod preserving;
mod random;
mod regranting;
mod rescuing;
mod restored;
mod rewriting;
mod role;
mod session;
mod sessions;
mod signers;
mod sources;
mod space_log;
mod status;
mod types;
mod warnings;
mod writer;

use std::time::Duration;

use aether_core::{PublicKey, SecretKey, Time};

use self::{
    branch_limiter::BranchLimiter,
    checkpointing::Checkpointing,
    clock::WallClock,
    commits::{Commits, Synced},
    encryption::Encryption,
    keeping::Keeping,
    limits::KeeperQuota,
    outbox::Outbox,
    preserving::Preserving,
    random::Random,
    rescuing::Rescues,
    restored::Doubt,
    rewriting::Withdrawals,
    role::OwnRole,
    session::{Context, Session},
    sessions::Sessions,
    signers::Signers,
    space_log::SpaceLog,
    warnings::{LONG, Warnings},
    writer::{Abort, Writer, refused},
};
pub use self::{
    delivery::{Delivery, SyncError},
    keeping::RevokedChain,
    limits::{DEFAULT_KEEPER_QUOTA, Limit, Usage},
    session::SyncPeer,
    types::{Change, Config, Fault, Input, Offered, Output, Warning, WriteError},
    writer::Amendment,
};
use crate::{
    log::proto::{
        frontier::CitationQueue,
        id::{EntryId, FeedId},
        rows::Base,
        space::{Genesis, Mode},
        time::Wall,
    },
    migrations,
};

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

/// The last entry that a user's request has written, if any.
type Written<B> = Result<Option<EntryId>, Abort<<B as Base>::Error>>;

/// The parts that write entries of their own accord.
#[derive(Clone, Debug, Default)]
struct Repairs {
    preserving: Preserving,
    rescues: Rescues,
    withdrawals: Withdrawals,
}

/// A replica of one space. See the [module](self).
#[derive(Clone, Debug)]
pub struct Replica<B: Base> {
    log: SpaceLog<B>,
    synced: Synced,
    commits: Commits,
    signers: Signers,
    role: OwnRole,
    encryption: Encryption,
    citations: CitationQueue,
    sessions: Sessions,
    branch_limiter: BranchLimiter,
    repairs: Repairs,
    keeping: Keeping,
    checkpointing: Checkpointing,
    /// Whether this node's person has had their keepers delete the space.
    is_forgotten: bool,
    doubt: Doubt,
    keeper_quota: KeeperQuota,
    warnings: Warnings,
    clock: WallClock,
    random: Random,
    outbox: Outbox,
    failed: bool,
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
        let log = SpaceLog::open(&config, genesis, base)?;
        let signers = Signers::new(keys, own, &log);
        let mut replica = Self {
            synced: Synced::of(log.store()),
            commits: Commits::new(config.max_writes),
            role: OwnRole::new(signers.me()),
            encryption: Encryption::new(signers.me(), log.genesis().is_private()),
            citations: CitationQueue::default(),
            sessions: Sessions::new(config.max_sessions, &signers.me()),
            branch_limiter: BranchLimiter::default(),
            repairs: Repairs::default(),
            keeping: Keeping::default(),
            checkpointing: Checkpointing::default(),
            is_forgotten: false,
            doubt: Doubt::default(),
            keeper_quota: KeeperQuota::default(),
            warnings: Warnings::default(),
            clock: WallClock::default(),
            random: Random::new(seed),
            outbox: Outbox::default(),
            failed: false,
            log,
            signers,
        };
        replica.load().map_err(OpenError::Rows)?;
        Ok(replica)
    }

    /// Reads what the parts keep in memory.
    fn load(&mut self) -> Result<(), B::Error> {
        self.log.store_mut().own(self.signers.keys().collect::<Vec<_>>());
        if self.log.genesis().is_private() {
            self.log.store_mut().keyring_mut().decrypt_as(self.signers.key().clone());
        }
        migrations::convert_rows(self.log.store_mut())?;
        self.log.load_access()?;
        self.log.defer_cuts();
        self.pass_on_changes(Time::ZERO);
        self.role.load(&self.log)?;
        self.keeping = Keeping::load(self.log.store())?;
        self.checkpointing = Checkpointing::load(self.log.store().rows(), self.log.store().last())?;
        self.doubt = Doubt::load(self.log.store().rows(), self.owns())?;
        self.signers.load_times(&self.log, &self.synced)
    }

    /// Returns the base, which the driver must write before it reports a generation as persisted.
    pub const fn base_mut(&mut self) -> &mut B {
        self.log.store_mut().rows_mut().base_mut()
    }

    /// Returns the feed that the next local entry extends or starts. The feed stays the same unless
    /// it is retired, for example because the disk turns out to be an old copy (rule 2).
    pub fn own_feed(&mut self, now: Time) -> FeedId {
        self.writer(now).own_feed()
    }

    /// Makes changes of access in one commit, up to the first that is refused. It is answered like
    /// a write.
    pub fn amend(&mut self, now: Time, token: u64, amendments: &[Amendment]) {
        self.request(now, token, |replica| {
            replica.check_not_busy()?;
            let has_own_feed = replica.genesis().is_private();
            replica.writer(now).amend(amendments, has_own_feed)
        });
    }

    /// Lets `act` sign with an owner's key that this node doesn't keep. Any other key is ignored.
    pub fn as_owner<T>(
        &mut self,
        now: Time,
        key: &SecretKey,
        act: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let is_borrowed = self.signers.borrow(key, self.clock.at(now), &self.log);
        let outcome = act(self);
        if is_borrowed {
            self.signers.give_back(&self.log);
        }
        outcome
    }

    /// Takes the keys that were given to another recipient, such as this node's person. It is
    /// answered like a write.
    pub fn take_keys_of(&mut self, now: Time, token: u64, recipient: &SecretKey) {
        self.request(now, token, |replica| {
            let space = replica.log.space();
            replica.log.store_mut().keyring_mut().take_keys_of(&space, recipient)?;
            Ok(None)
        });
    }

    /// Rewrites the values of these entries that are still live. It is answered like a write.
    #[cfg(any(feature = "net", test))]
    pub(crate) fn rewrite(&mut self, now: Time, token: u64, entries: &[EntryId]) {
        self.request(now, token, |replica| rewriting::rewrite(&mut replica.writer(now), entries));
    }

    /// Notes that the base may be an old copy. The next input stores that.
    pub const fn note_restored(&mut self) {
        self.doubt.set(self.owns());
        self.keeping.await_sync();
    }

    /// Decides on a compaction that discards entries with several operations.
    #[cfg(any(feature = "net", test))]
    pub(crate) const fn admit_compaction(&mut self) -> bool {
        self.doubt.admit_compaction()
    }

    /// Sets the bytes of entries that this node accepts as a keeper.
    pub const fn set_keeper_quota(&mut self, bytes: u64) {
        self.keeper_quota.set(bytes);
    }

    /// Applies the keeper's quota whatever role the space gives this node.
    pub const fn keep_for_others(&mut self) {
        self.keeper_quota.apply_always();
    }

    /// Warns of a document that is near a limit. The replica doesn't read documents itself.
    pub fn report_usage(&mut self, now: Time, usage: Usage) {
        self.warn(now, Warning::NearLimit(usage), LONG);
    }

    /// Stops sending entries to a peer whose stream is congested. Returns `false` if there is no
    /// session, or it is already paused.
    pub fn pause(&mut self, peer: &PublicKey) -> bool {
        self.sessions.get_mut(peer).is_some_and(|session| session.set_paused(true))
    }

    /// Ends a [pause](Self::pause). Poll the outputs afterwards.
    pub fn resume(&mut self, now: Time, peer: PublicKey) {
        let Some((session, mut cx)) = self.session(now, &peer) else { return };
        session.set_paused(false);
        if let Err(error) = session.pump(&mut cx) {
            self.on_unreadable(&error);
        }
    }

    /// Returns the next encoded [`Notice`](super::sync::Notice) and its recipient. Send it like a
    /// message, after the outputs of the same input. Replicas don't converge without notices.
    pub fn poll_notice(&mut self) -> Option<(PublicKey, Vec<u8>)> {
        self.outbox.pop_notice()
    }

    fn writer(&mut self, now: Time) -> Writer<'_, B> {
        self.writer_with_repairs(now).0
    }

    fn writer_with_repairs(&mut self, now: Time) -> (Writer<'_, B>, &mut Repairs, &Keeping) {
        let Self { log, signers, role, encryption, citations, random, repairs, .. } = self;
        let wall = self.clock.at(now);
        (
            Writer { now, wall, log, signers, role, encryption, citations, random },
            repairs,
            &self.keeping,
        )
    }

    fn sessions(&mut self, now: Time) -> (&mut Sessions, Context<'_, B>) {
        let Self { sessions, log, signers, role, synced, random, outbox, .. } = self;
        let wall = self.clock.at(now);
        (sessions, Context { now, wall, log, signers, role, synced, random, outbox })
    }

    fn session(&mut self, now: Time, peer: &PublicKey) -> Option<(&mut Session, Context<'_, B>)> {
        let (sessions, cx) = self.sessions(now);
        Some((sessions.get_mut(peer)?, cx))
    }

    fn quota(&self) -> Option<u64> {
        self.keeper_quota.get(&self.log, &self.role)
    }

    fn warn(&mut self, now: Time, warning: Warning, lasts: Duration) {
        self.warnings.issue(now, warning, lasts, &mut self.outbox);
    }

    fn announce(&mut self, now: Time) {
        let (sessions, mut cx) = self.sessions(now);
        sessions.announce(&mut cx);
    }

    /// Tells the signers what has changed in the log, and the sessions what has changed in both.
    fn pass_on_changes(&mut self, now: Time) {
        self.writer(now).follow_log();
        if self.log.take_new_readers() {
            self.sessions.admit(&self.log);
        }
        if self.signers.take_retired() {
            self.sessions.iter_mut().for_each(Session::restart_push);
        }
        for feed in self.signers.take_outrun() {
            self.outbox.push(Output::Outrun { feed });
        }
    }

    /// Records a wall clock reading, which may reveal that local entries are dated in the future.
    fn set_clock(&mut self, now: Time, wall: Wall) {
        self.clock.set(now, wall);
        self.signers.retire_postdated(wall);
        self.pass_on_changes(now);
        if let Some(until) = self.signers.postdated(wall).map(|latest| latest.due()) {
            self.warn(now, Warning::Waiting { until }, until.since(wall));
        }
    }

    fn check_not_busy(&self) -> Result<(), Abort<B::Error>> {
        if self.commits.is_busy() { Err(refused(WriteError::Busy)) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
