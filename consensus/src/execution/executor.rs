//! Execution: building, verifying and applying blocks with the state machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_core::{Domain, Hash, wire::Writer};
use aether_light::{
    Applied, Evidence, Genesis, GroupId, Handover, Header, StateRoot, Validators,
    sparse::SparseProof,
};
use aether_store::{Batch, ReadError};
use tokio::time::Instant;

use super::{
    batch::{FinalBatch, accepted_part, notify},
    changes::ChangeLog,
    machine::{Context, State, StateMachine, View},
    parts::proto::{Assembler, MAX_LARGE_COMMAND},
    pool::Pool,
    proto::{Sessions, Skipped},
    replies::{Completion, QueryFn},
    subscriber::Subscriber,
};
use crate::{
    elections::proto::epochs::Elections,
    env::{now, wall},
    error::{OpenError, SubmitError},
    light::{proto::TreeError, state_tree::StateTree},
    simplex::proto::{
        block::{Block, MAX_PAYLOAD, Payload},
        item::{CommandBatchId, Item, MAX_COMMAND, Session},
        replica::{Draft, MAX_BACKLOG},
    },
    snapshots::{
        self,
        proto::{
            checkpoints::{Checkpoints, Diverged, SnapshotMeta, SnapshotVerdict},
            format::Head,
        },
    },
    storage::{
        chain::{
            APP, CHECKPOINTS, Chain, ELECTIONS, HANDOVERS, HEAD, OFFENDERS, PAGES, PARTS,
            PREIMAGES, ROWS, SESSIONS, StoredBlock, row,
        },
        rows::Rows,
        source::{Changes, RowSource as _, Span},
    },
};

const HISTORY: Domain = Domain::new("aether 2026-12 consensus state history v1");

/// The maximum time by which a block may be ahead of the clock, in milliseconds, unless its parent
/// is as far ahead (clocks may have been set back). A block further ahead waits.
const MAX_CLOCK_DRIFT: u64 = 5_000;
/// The shortest and the longest delay between building a snapshot and proposing it. It is as long
/// as the build took, so that validators half as fast have built theirs too: one that hasn't can
/// neither vote for the block nor apply it.
const SNAPSHOT_GRACE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// The number of recent state roots cached in memory.
const MAX_ROOTS: usize = 1024;

/// Extends the history hash with a block, its changes and the validators it elected.
fn history(before: &Hash, block: &Hash, changes: &Changes, elected: Option<&Validators>) -> Hash {
    let mut hasher = HISTORY.hasher();
    hasher.update(before.as_ref()).update(block.as_ref());
    let len = |bytes: &[u8]| u64::try_from(bytes.len()).unwrap_or(u64::MAX).to_be_bytes();
    for (key, value) in changes {
        hasher.update(&len(key)).update(key);
        match value {
            None => hasher.update(&[0]),
            Some(value) => hasher.update(&[1]).update(&len(value)).update(value),
        };
    }
    if let Some(elected) = elected {
        // This separator is not a possible key length.
        hasher.update(&[0xff; 8]).update(elected.hash().as_ref());
    }
    hasher.finish()
}

/// An error applying a finalized block.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error("the state can't be read")]
    Read(#[from] ReadError),
    #[error(transparent)]
    Tree(#[from] TreeError<ReadError>),
    #[error(transparent)]
    Diverged(#[from] Diverged),
    #[error("{reason}")]
    Unknown { reason: String },
}

/// A block for which the protocol awaits a verdict.
#[derive(Debug)]
pub(crate) struct VerifyRequest {
    pub(crate) block: Arc<Block>,
    pub(crate) ancestors: Vec<Arc<Block>>,
}

pub(crate) struct Execution<S: StateMachine> {
    group: GroupId,
    elections: Elections,
    machine: S,
    pub(crate) subscribers: Vec<Subscriber<S::Reply>>,
    pub(crate) changes: ChangeLog,
    rows: Rows,
    tree: StateTree,
    assembler: Assembler,
    /// The rows of `assembler`.
    parts: Rows,
    /// The height and root of the latest state.
    height: u64,
    root: StateRoot,
    roots: BTreeMap<u64, StateRoot>,
    checkpoints: Checkpoints,
    /// The time since which the pending snapshot has been due on this member.
    snapshot_due: Instant,
    /// The earliest time at which this member may propose the pending snapshot.
    grace_ends: Option<Instant>,
    /// The keys whose pre-images were saved for the snapshot being built.
    preimages: BTreeSet<Vec<u8>>,
    sessions: Sessions,
    /// The equivocating validators that were reported to the application.
    offenders: BTreeSet<(u64, u16)>,
    /// Evidence not yet reported to the application, by epoch and validator index.
    evidence: BTreeMap<(u64, u16), Evidence>,
    unverified: Vec<VerifyRequest>,
    /// The number of commands and barriers applied since this member started.
    applied: u64,
    /// The height of the latest non-empty finalized block.
    last_nonempty: u64,
    /// The height of the state that the latest finalized block commits to.
    agreed: u64,
}

impl<S: StateMachine> Execution<S> {
    pub(crate) fn open(machine: S, chain: &Chain, genesis: &Genesis) -> Result<Self, OpenError> {
        let group = genesis.id()?;
        let mut execution = Self {
            group,
            elections: Elections::new(0, genesis.validators.clone()),
            changes: ChangeLog::new(machine.change_history(), chain.height()),
            machine,
            subscribers: Vec::new(),
            rows: Rows::new(chain.rows.clone(), row(&group, ROWS, &[APP])),
            tree: StateTree::new(Rows::new(chain.rows.clone(), row(&group, ROWS, &[PAGES]))),
            assembler: Assembler::default(),
            parts: Rows::new(chain.rows.clone(), row(&group, ROWS, &[PARTS])),
            height: 0,
            root: *chain.root(),
            roots: BTreeMap::new(),
            checkpoints: Checkpoints::default(),
            snapshot_due: now(),
            grace_ends: None,
            preimages: BTreeSet::new(),
            sessions: Sessions::default(),
            offenders: BTreeSet::new(),
            evidence: BTreeMap::new(),
            unverified: Vec::new(),
            applied: 0,
            last_nonempty: 0,
            agreed: 0,
        };
        execution.load(chain)?;
        Ok(execution)
    }

    /// Loads the execution state from disk.
    pub(crate) fn load(&mut self, chain: &Chain) -> Result<(), OpenError> {
        let group = self.group;
        let mut sessions = Sessions::default();
        let prefix = row(&group, SESSIONS, &[]);
        for item in chain.rows.prefix(&prefix) {
            let (key, value) = item?;
            let session: Session =
                key[prefix.len()..].try_into().map_err(|_| OpenError::Row { row: "session" })?;
            let restored = sessions.restore(session, &value);
            restored.map_err(|_| OpenError::Row { row: "session" })?;
        }
        let mut offenders = BTreeSet::new();
        let prefix = row(&group, OFFENDERS, &[]);
        for item in chain.rows.prefix(&prefix) {
            let (key, _) = item?;
            let rest = &key[prefix.len()..];
            let (Some(epoch), Some(place)) = (rest.first_chunk(), rest.last_chunk()) else {
                return Err(OpenError::Row { row: "offender" });
            };
            offenders.insert((u64::from_be_bytes(*epoch), u16::from_be_bytes(*place)));
        }
        let checkpoints = match chain.rows.get(&row(&group, CHECKPOINTS, &[]))? {
            None => Checkpoints::default(),
            Some(value) => Checkpoints::decode(&value)
                .map_err(|_| OpenError::Row { row: "list of checkpoints" })?,
        };
        if let Some(value) = chain.rows.get(&row(&group, ELECTIONS, &[]))? {
            self.elections = Elections::decode(&value)
                .map_err(|_| OpenError::Row { row: "list of validators" })?;
        }
        let prefix = row(&group, PREIMAGES, &[]);
        let kept = chain.rows.prefix(&prefix).map(|item| Ok(item?.0[prefix.len()..].to_vec()));
        self.preimages = kept.collect::<Result<_, ReadError>>()?;
        self.rows = Rows::new(chain.rows.clone(), row(&group, ROWS, &[APP]));
        self.tree = StateTree::new(Rows::new(chain.rows.clone(), row(&group, ROWS, &[PAGES])));
        self.parts = Rows::new(chain.rows.clone(), row(&group, ROWS, &[PARTS]));
        self.assembler = Assembler::default();
        for item in self.parts.iter(Span::prefix(&[], &mut Vec::new())) {
            let (key, value) = item?;
            self.assembler.restore(&key, &value).map_err(|_| OpenError::Row { row: "part" })?;
        }
        (self.height, self.root) = (chain.height(), *chain.root());
        self.changes.reset(self.height);
        self.roots = BTreeMap::from([(self.height, self.root)]);
        (self.checkpoints, self.sessions, self.offenders) = (checkpoints, sessions, offenders);
        self.agreed = chain.newest().0.applied;
        let recent = chain.headers(self.agreed, MAX_ROOTS)?;
        let full = recent.iter().rev().find(|header| header.items > 0);
        self.last_nonempty = full.map_or(0, |header| header.height);
        self.unverified.clear();
        Ok(())
    }

    /// Returns the number of commands and barriers applied since this member started.
    pub(crate) const fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the height and root of the current state.
    pub(crate) const fn state(&self) -> (u64, StateRoot) {
        (self.height, self.root)
    }

    /// Returns the height of the latest non-empty finalized block, or 0 if its state was agreed
    /// before this member started.
    pub(crate) const fn last_nonempty(&self) -> u64 {
        self.last_nonempty
    }

    /// Whether a row can be proved.
    pub(crate) fn is_proved(&self, key: &[u8]) -> bool {
        self.machine.is_proved(key)
    }

    /// Returns a row's proof and value at `height`, which must not be below the state that the
    /// latest finalized block commits to.
    pub(crate) fn prove(
        &self,
        height: u64,
        key: &[u8],
    ) -> Result<(SparseProof, Option<Vec<u8>>), TreeError<ReadError>> {
        self.tree.prove(height, key, &self.rows)
    }

    /// Returns the current and requested validator sets.
    pub(crate) const fn elections(&self) -> &Elections {
        &self.elections
    }

    pub(crate) const fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    /// Returns the epoch and index of each validator with finalized evidence against it.
    pub(crate) fn offenders(&self) -> Vec<(u64, u16)> {
        self.offenders.iter().copied().collect()
    }

    /// Checks that a batch would be applied at `time`.
    pub(crate) fn check_id(
        &self,
        id: &CommandBatchId,
        expires: u64,
        time: u64,
    ) -> Result<(), Skipped> {
        self.sessions.check(id, expires, time)
    }

    /// Checks that the state machine accepts a command for submission.
    pub(crate) fn check(&self, bytes: &[u8]) -> Result<(), SubmitError> {
        let command = ciborium::from_reader(bytes)
            .map_err(|_| SubmitError::Encode { reason: "it can't be read back".to_owned() })?;
        let view = View::new(&self.rows, self.height);
        self.machine.check(&command, &view).map_err(|reason| SubmitError::Refused { reason })
    }

    /// Whether a command from a peer is worth proposing.
    pub(crate) fn accepts(&self, bytes: &[u8]) -> bool {
        accepted_part(&self.machine, bytes, &View::new(&self.rows, self.height)).is_some()
            || self.check(bytes).is_ok()
    }

    /// Checks that the state machine takes a command of this length in the next block.
    pub(crate) fn check_len(&self, len: usize) -> Result<(), SubmitError> {
        let max = self.machine.max_command(&View::new(&self.rows, self.height));
        match max.clamp(MAX_COMMAND, MAX_LARGE_COMMAND) {
            max if len <= max => Ok(()),
            MAX_COMMAND => Err(SubmitError::Long { len }),
            max => {
                let reason = format!("a command has at most {max} bytes, not {len}");
                Err(SubmitError::Refused { reason })
            }
        }
    }

    /// Runs a query on the current state.
    pub(crate) fn query(&self, query: QueryFn<S>) {
        let view = View::new(&self.rows, self.height);
        query(Ok((&self.machine, &view)));
    }

    /// Queues evidence for a block, unless the group already knows of the offender.
    pub(crate) fn add_evidence(&mut self, evidence: Evidence) {
        if !self.offenders.contains(&(evidence.epoch(), evidence.offender())) {
            self.evidence.insert((evidence.epoch(), evidence.offender()), evidence);
        }
    }

    /// Whether a block is needed even without commands: to include evidence, to agree on the latest
    /// state or on a snapshot, or to change the validator set.
    pub(crate) fn wants_block(&self) -> bool {
        let names = self.next_snapshot(self.checkpoints.newest()) != *self.checkpoints.newest();
        !self.evidence.is_empty()
            || self.agreed < self.last_nonempty
            || self.is_epoch_ending()
            || names
    }

    /// Whether a validator change is pending, so that the epoch must end.
    pub(crate) fn is_epoch_ending(&self) -> bool {
        self.elections.wanted() != self.elections.validators()
    }

    /// Returns the snapshot hash to propose, given the one in the parent's header.
    fn next_snapshot(&self, parent: &Hash) -> Hash {
        let is_ripe = self.grace_ends.is_none_or(|at| at <= now());
        if is_ripe { self.checkpoints.named(parent) } else { *parent }
    }

    /// Builds a block to propose at `time`, or at its parent's time if that is later.
    pub(crate) fn draft(
        &self,
        time: u64,
        ancestors: &[Arc<Block>],
        even_empty: bool,
        pool: &Pool<S>,
    ) -> Option<Draft> {
        let time = ancestors.last().map_or(time, |before| time.max(before.header().time));
        let parent = ancestors.last().map_or(self.height, |it| it.header().height);
        let mut payload = Payload::default();
        // If too many blocks await agreement on their state, propose an empty one.
        if (parent + 1).saturating_sub(self.height) <= MAX_BACKLOG {
            self.fill(&mut payload, ancestors, pool, time);
        }
        let wants_state = ancestors.is_empty() && self.wants_block();
        let snapshot = self.next_snapshot(&self.parent_snapshot(ancestors));
        (!payload.is_empty() || even_empty || wants_state).then_some(Draft {
            time,
            applied: Applied { height: self.height, root: self.root.hash(), snapshot },
            payload,
            next: self.elections.next(self.height),
        })
    }

    /// Returns the snapshot hash in the last ancestor, or else in the latest finalized block.
    fn parent_snapshot(&self, ancestors: &[Arc<Block>]) -> Hash {
        let newest = ancestors.last().map(|block| block.header().applied.snapshot);
        newest.unwrap_or(*self.checkpoints.newest())
    }

    fn fill(&self, payload: &mut Payload, ancestors: &[Arc<Block>], pool: &Pool<S>, time: u64) {
        for evidence in self.evidence.values() {
            if !payload.push(&Item::Evidence(*evidence).encode()) {
                return;
            }
        }
        let taken = ancestors.iter().flat_map(|block| block.items());
        let taken: BTreeSet<CommandBatchId> = taken.filter_map(Item::peek_id).collect();
        let (mut due, mut len) = (Vec::new(), 0);
        for (id, expires, bytes, leaf) in pool.iter() {
            if !taken.contains(id) && self.sessions.check(id, expires, time).is_ok() {
                len += bytes.len();
                if len > MAX_PAYLOAD {
                    break;
                }
                due.push((bytes, leaf));
            }
        }
        payload.reserve(due.iter().map(|(bytes, _)| *bytes));
        for (bytes, leaf) in due {
            if !payload.push_hashed(bytes, leaf) {
                return;
            }
        }
    }

    /// Queues a block for verification.
    pub(crate) fn queue_verify(&mut self, request: VerifyRequest) {
        self.unverified.push(request);
    }

    /// Returns a verdict for each queued block that can be verified now. `newest` is the time of
    /// the latest finalized block.
    pub(crate) fn verdicts(&mut self, newest: u64, chain: &Chain) -> Vec<(Hash, bool)> {
        let mut verdicts = Vec::new();
        let applied = self.height;
        for request in std::mem::take(&mut self.unverified) {
            let header = request.block.header();
            if header.height <= applied {
                // The block was finalized in the meantime, or never will be.
                continue;
            }
            let claimed = header.applied;
            let before = request.ancestors.last().map_or(newest, |before| before.header().time);
            let latest = wall().saturating_add(MAX_CLOCK_DRIFT).max(before);
            if claimed.height > applied || header.time > latest {
                self.unverified.push(request);
                continue;
            }
            let named = self.checkpoints.judge(&claimed, &self.parent_snapshot(&request.ancestors));
            if named == SnapshotVerdict::Wait {
                self.unverified.push(request);
                continue;
            }
            let own = self.root_at(claimed.height, chain).map(|root| root.hash());
            let is_valid = own == Some(claimed.root)
                && named == SnapshotVerdict::Valid
                && header.next == self.elections.next(claimed.height)
                && request.block.items().all(|item| self.is_valid(item));
            if own.is_some_and(|own| own != claimed.root) {
                tracing::warn!(
                    height = claimed.height,
                    proposer = header.proposer,
                    "the proposer has another state than this member"
                );
            }
            verdicts.push((*request.block.hash(), is_valid));
        }
        verdicts
    }

    /// Returns the state root after a block.
    pub(crate) fn root_at(&self, height: u64, chain: &Chain) -> Option<StateRoot> {
        match self.roots.get(&height) {
            Some(root) => Some(*root),
            None => chain.root_at(height).ok().flatten(),
        }
    }

    fn is_valid(&self, item: &[u8]) -> bool {
        match Item::decode(item) {
            Ok(Item::Evidence(evidence)) => {
                let set = self.elections.of(evidence.epoch());
                set.is_some_and(|set| evidence.verify(&self.group, set, &aether_light::Strict))
            }
            Ok(_) => true,
            Err(_) => false,
        }
    }

    /// Applies a finalized block. Changed rows stay in memory until they are
    /// [written](Self::write); everything else goes into `batch`. Returns the requests that the
    /// block completes.
    pub(crate) fn apply(
        &mut self,
        stored: &StoredBlock,
        batch: &mut Batch,
        pool: &mut Pool<S>,
    ) -> Result<Vec<Completion<S>>, ApplyError> {
        let (block, header) = (&stored.block, stored.block.header());
        let elections = self.elections.clone();
        let proposer = elections.validators().get(header.proposer);
        let proposer = &proposer.expect("a validator proposed it").key;
        let Header { height, epoch, time, .. } = *header;
        let context = Context { height, epoch, time, proposer };
        let known = self.machine.knows(&context, &View::new(&self.rows, self.height));
        known.map_err(|reason| ApplyError::Unknown { reason })?;
        let mut state = State::new(self.group, &self.rows, self.height, elections.wanted());
        self.machine.begin(&context, &mut state);
        let (mut waiting, mut changed, mut offences) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (index, item) in (0..).zip(block.items()) {
            let Ok(item) = Item::decode(item) else { continue };
            if let Some((id, expires)) = item.id() {
                match self.sessions.check(&id, expires, header.time) {
                    Ok(()) => {
                        self.sessions.note(&id, header.time);
                        changed.insert(id.session);
                    }
                    Err(_) => continue,
                }
            }
            match item {
                Item::Lot { id, expires, commands } => {
                    let (block, mut replies) = (*block.hash(), pool.finish_batch(&id));
                    let lot = FinalBatch { context: &context, block, index, expires, commands };
                    let outcomes = lot.apply(&self.machine, &mut self.assembler, &mut state);
                    notify(&mut self.subscribers, &outcomes, &mut waiting);
                    for outcome in outcomes {
                        self.applied += 1;
                        let (reply, done) = (replies.next(), outcome.map(|(_, done)| done));
                        waiting.extend(reply.map(|reply| Completion::Command(reply, done)));
                    }
                }
                Item::Barrier { id, .. } => {
                    self.applied += 1;
                    waiting.extend(pool.finish_barrier(&id));
                }
                Item::Evidence(evidence) => offences.push(evidence),
            }
        }
        for offence in offences {
            self.evidence.remove(&(offence.epoch(), offence.offender()));
            let set = elections.of(offence.epoch());
            if let Some(offender) = set.and_then(|set| set.get(offence.offender()))
                && self.offenders.insert((offence.epoch(), offence.offender()))
            {
                let key = [&offence.epoch().to_be_bytes()[..], &offence.offender().to_be_bytes()]
                    .concat();
                batch.put(&self.keyspace(), row(&self.group, OFFENDERS, &key), &[]);
                self.machine.punish(&context, &offender.key, &offence, &mut state);
            }
        }
        let changes = state.finish()?;
        self.write_sessions(header.time, &changed, batch);
        self.apply_changes(stored, changes, batch)?;
        waiting.extend(self.changes.is_enabled().then_some(Completion::Changes(height)));
        Ok(waiting)
    }

    /// Applies a block's row changes and validator change.
    fn apply_changes(
        &mut self,
        stored: &StoredBlock,
        (changes, elected): (Changes, Option<Validators>),
        batch: &mut Batch,
    ) -> Result<(), ApplyError> {
        let height = stored.height();
        self.root.history =
            history(&self.root.history, stored.block.hash(), &changes, elected.as_ref());
        let mut proved = changes.iter().filter(|(key, _)| self.machine.is_proved(key)).peekable();
        let mut pages = Changes::new();
        if proved.peek().is_some() {
            (self.root.rows, pages) = self.tree.update(height, proved, &self.rows)?;
        }
        self.assembler.expire(stored.block.header().time);
        let parts = self.assembler.take_changes();
        for (space, changes) in [(APP, &changes), (PAGES, &pages), (PARTS, &parts)] {
            self.save_preimages(space, changes, batch)?;
        }
        self.elect(stored, elected, batch);
        self.tree.pages_mut().push(height, pages);
        self.parts.push(height, parts);
        Ok(self.advance(stored, changes, batch)?)
    }

    /// Returns the application rows, the tree pages or the parts.
    const fn space(&self, space: u8) -> &Rows {
        match space {
            PAGES => self.tree.pages(),
            PARTS => &self.parts,
            _ => &self.rows,
        }
    }

    /// Saves the old values of changed rows while a snapshot is being built.
    fn save_preimages(
        &mut self,
        space: u8,
        changes: &Changes,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        if self.checkpoints.wanted().is_none() {
            return Ok(());
        }
        for key in changes.keys() {
            let name = [&[space], &key[..]].concat();
            if !self.preimages.contains(&name) {
                let before = snapshots::encode_preimage(self.space(space).get(key)?);
                batch.put(self.rows.keyspace(), row(&self.group, PREIMAGES, &name), &before);
                self.preimages.insert(name);
            }
        }
        Ok(())
    }

    /// Records the snapshot built at `height`, and removes the pre-images saved for it.
    pub(crate) fn on_snapshot_built(&mut self, height: u64, meta: SnapshotMeta, batch: &mut Batch) {
        self.checkpoints.made(height, meta);
        let (shortest, longest) = SNAPSHOT_GRACE;
        self.grace_ends = Some(now() + self.snapshot_due.elapsed().clamp(shortest, longest));
        let rows = self.keyspace();
        for key in std::mem::take(&mut self.preimages) {
            batch.remove(&rows, row(&self.group, PREIMAGES, &key));
        }
        batch.remove(&rows, row(&self.group, HEAD, &[]));
        batch.put(&rows, row(&self.group, CHECKPOINTS, &[]), &self.checkpoints.encode());
    }

    fn keyspace(&self) -> aether_store::Keyspace {
        self.rows.keyspace().clone()
    }

    fn write_sessions(&mut self, time: u64, changed: &BTreeSet<Session>, batch: &mut Batch) {
        let rows = self.keyspace();
        for session in changed {
            if let Some(value) = self.sessions.encode(session) {
                batch.put(&rows, row(&self.group, SESSIONS, session), &value);
            }
        }
        for session in self.sessions.forget(time) {
            batch.remove(&rows, row(&self.group, SESSIONS, &session));
        }
    }

    /// Adds the rows changed since the last write to `batch`.
    pub(crate) fn write(&mut self, batch: &mut Batch) {
        self.rows.write(self.height, batch);
        self.tree.pages_mut().write(self.height, batch);
        self.parts.write(self.height, batch);
    }

    /// Records the validators that a block requested, and ends the epoch at its last block.
    fn elect(&mut self, stored: &StoredBlock, elected: Option<Validators>, batch: &mut Batch) {
        let (header, rows) = (stored.block.header(), self.keyspace());
        let before = self.elections.clone();
        if let Some(elected) = elected {
            self.elections.ask(header.height, elected);
        }
        if self.elections.advance(header)
            && let Some(finalization) = stored.finalization.clone()
        {
            let next = self.elections.validators().clone();
            let mut writer = Writer::default();
            Handover { header: *header, finalization, next }.write(&mut writer);
            let key = row(&self.group, HANDOVERS, &self.elections.epoch().to_be_bytes());
            batch.put(&rows, key, &writer.finish());
            let elections = &self.elections;
            self.evidence.retain(|(epoch, _), _| elections.of(*epoch).is_some());
        }
        if self.elections != before {
            batch.put(&rows, row(&self.group, ELECTIONS, &[]), &self.elections.encode());
        }
    }

    fn advance(
        &mut self,
        stored: &StoredBlock,
        changes: Changes,
        batch: &mut Batch,
    ) -> Result<(), Diverged> {
        let header = stored.block.header();
        self.height = header.height;
        self.roots.insert(header.height, self.root);
        while self.roots.len() > MAX_ROOTS {
            self.roots.pop_first();
        }
        self.changes.record(header.height, &changes);
        self.rows.push(header.height, changes);
        self.agreed = header.applied.height;
        self.tree.prune(self.agreed);
        if header.items > 0 {
            self.last_nonempty = header.height;
        }
        let len = u64::try_from(stored.block.len()).unwrap_or(u64::MAX);
        let is_due = self.checkpoints.advance(header, len)?;
        let rows = self.keyspace();
        if is_due {
            self.snapshot_due = now();
            batch.put(&rows, row(&self.group, HEAD, &[]), &self.head(header).encode());
        }
        batch.put(&rows, row(&self.group, CHECKPOINTS, &[]), &self.checkpoints.encode());
        Ok(())
    }

    /// Returns the snapshot head for the state after this block.
    pub(crate) fn head(&self, header: &Header) -> Head {
        Head {
            header: *header,
            root: self.root,
            before: self.checkpoints.height(),
            sessions: self.sessions.encode_all(),
            offenders: self.offenders.iter().copied().collect(),
            elections: self.elections.clone(),
        }
    }

    /// Records that everything up to `height` can be read from the store.
    pub(crate) fn on_written(&mut self, height: u64) {
        self.rows.on_written(height);
        self.tree.pages_mut().on_written(height);
        self.parts.on_written(height);
    }

    /// Ends all subscriptions, because nothing more will be applied.
    pub(crate) fn close_subscriptions(&mut self) {
        self.subscribers.clear();
        self.changes = ChangeLog::default();
    }

    /// Sends the replies of completed commands, and runs unblocked queries.
    pub(crate) fn complete(&self, waiting: Vec<Completion<S>>) {
        for one in waiting {
            match one {
                // The submitter may have dropped the receiver.
                Completion::Command(reply, result) => drop(reply.send(result)),
                Completion::Event(delivery) => drop(delivery.0.send(delivery.1)),
                Completion::Changes(height) => self.changes.publish(height),
                Completion::Queries(queries) => {
                    queries.into_iter().for_each(|query| self.query(query))
                }
            }
        }
    }
}
