//! Execution: the state machine and its state. The submodules build, verify and apply blocks.

mod apply;
mod checkpoints;
mod proposals;
mod rules;

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_light::{Evidence, Genesis, GroupId, StateRoot, sparse::SparseProof};
use aether_store::{Batch, CommitError, ReadError, Store};
use tokio::time::Instant;

pub(crate) use self::apply::ApplyError;
use super::{
    batch::accepted_part,
    changes::ChangeLog,
    erased::Machine,
    machine::{State, View},
    offence::Offence,
    parts::proto::{Assembler, MAX_LARGE_COMMAND},
    proto::{Sessions, Skipped},
    quorum_rules::proto::QuorumRules,
    reader::Reader,
    replies::{Completion, LocalDone, LocalFn, QueryFn},
    subscriber::Subscriber,
};
use crate::{
    elections::proto::epochs::Elections,
    env::now,
    error::{OpenError, SubmitError},
    light::{proto::TreeError, state_tree::StateTree},
    simplex::proto::{
        block::Block,
        item::{CommandBatchId, Commands, MAX_COMMAND, Session},
    },
    snapshots::proto::checkpoints::Checkpoints,
    storage::{
        chain::{
            APP, CHECKPOINTS, Chain, ELECTIONS, LOCAL, OFFENDERS, PAGES, PARTS, PREIMAGES, ROWS,
            SESSIONS, row,
        },
        rows::Rows,
        source::{Changes, RowSource as _, Span},
    },
};

/// The number of recent state roots cached in memory.
const MAX_ROOTS: usize = 1024;

/// A block for which the protocol awaits a verdict.
#[derive(Debug)]
pub(crate) struct VerifyRequest {
    pub(crate) block: Arc<Block>,
    pub(crate) ancestors: Vec<Arc<Block>>,
}

pub(crate) struct Execution {
    group: GroupId,
    elections: Elections,
    machine: Box<dyn Machine>,
    pub(crate) subscribers: Vec<Subscriber>,
    pub(crate) changes: ChangeLog,
    rows: Rows,
    local: Rows,
    tree: StateTree,
    assembler: Assembler,
    /// The stored rows of `assembler`, which hold the parts of incomplete commands.
    parts: Rows,
    /// The height and root of the latest state.
    height: u64,
    root: StateRoot,
    roots: BTreeMap<u64, StateRoot>,
    checkpoints: Checkpoints,
    /// The time at which the pending snapshot became due on this member.
    snapshot_due: Instant,
    /// The earliest time at which this member may propose the pending snapshot.
    grace_ends: Option<Instant>,
    /// The keys whose pre-images were saved for the snapshot being built.
    preimages: BTreeSet<Vec<u8>>,
    sessions: Sessions,
    /// The newest rules that a quorum has, by the validators' reports.
    quorum_rules: Option<QuorumRules>,
    /// The equivocating validators that were reported to the application.
    offenders: BTreeMap<(u64, u16), Offence>,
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

impl Execution {
    pub(crate) fn open(
        machine: Box<dyn Machine>,
        chain: &Chain,
        genesis: &Genesis,
    ) -> Result<Self, OpenError> {
        let group = genesis.id()?;
        let mut execution = Self {
            group,
            elections: Elections::new(0, genesis.validators.clone()),
            changes: ChangeLog::new(machine.change_history(), chain.height()),
            machine,
            subscribers: Vec::new(),
            rows: Rows::new(chain.rows.clone(), row(&group, ROWS, &[APP])),
            local: Rows::new(chain.rows.clone(), row(&group, LOCAL, &[])),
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
            quorum_rules: None,
            offenders: BTreeMap::new(),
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
        let mut offenders = BTreeMap::new();
        let prefix = row(&group, OFFENDERS, &[]);
        for item in chain.rows.prefix(&prefix) {
            let (key, value) = item?;
            let offence = Offence::from_row(&key[prefix.len()..], &value);
            let offence = offence.ok_or(OpenError::Row { row: "offender" })?;
            offenders.insert((offence.epoch, offence.index), offence);
        }
        let checkpoints = match chain.rows.get(&row(&group, CHECKPOINTS, &[]))? {
            None => Checkpoints::default(),
            Some(value) => Checkpoints::decode(&value)
                .map_err(|_| OpenError::Row { row: "checkpoint list" })?,
        };
        if let Some(value) = chain.rows.get(&row(&group, ELECTIONS, &[]))? {
            self.elections =
                Elections::decode(&value).map_err(|_| OpenError::Row { row: "validator list" })?;
        }
        let prefix = row(&group, PREIMAGES, &[]);
        let kept = chain.rows.prefix(&prefix).map(|item| Ok(item?.0[prefix.len()..].to_vec()));
        self.preimages = kept.collect::<Result<_, ReadError>>()?;
        self.rows = Rows::new(chain.rows.clone(), row(&group, ROWS, &[APP]));
        self.local = Rows::new(chain.rows.clone(), row(&group, LOCAL, &[]));
        self.tree = StateTree::new(Rows::new(chain.rows.clone(), row(&group, ROWS, &[PAGES])));
        self.parts = Rows::new(chain.rows.clone(), row(&group, ROWS, &[PARTS]));
        self.assembler = Assembler::default();
        for item in self.parts.iter(Span::prefix(&[], &mut Vec::new())) {
            let (key, value) = item?;
            self.assembler
                .restore(&key, &value)
                .map_err(|_| OpenError::Row { row: "command part" })?;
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

    /// Goes back to the first validators, which no row holds.
    pub(crate) fn forget_elections(&mut self, genesis: &Genesis) {
        self.elections = Elections::new(0, genesis.validators.clone());
    }

    /// Returns the newest rules that the state machine has.
    pub(crate) fn rules(&self) -> u64 {
        self.machine.rules()
    }

    /// Whether there is evidence, final or not, against a validator of an epoch.
    pub(crate) fn has_equivocated(&self, epoch: u64, index: u16) -> bool {
        self.offenders.contains_key(&(epoch, index)) || self.evidence.contains_key(&(epoch, index))
    }

    /// Returns the number of commands and barriers applied since this member started.
    pub(crate) const fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the height and root of the current state.
    pub(crate) const fn state(&self) -> (u64, StateRoot) {
        (self.height, self.root)
    }

    /// Returns the height of the latest non-empty finalized block. Returns 0 if a finalized header
    /// had already committed to the resulting state when this member started.
    pub(crate) const fn last_nonempty(&self) -> u64 {
        self.last_nonempty
    }

    /// Whether the block at a height is applied, but no final block commits to its effects yet.
    pub(crate) const fn is_unagreed(&self, height: u64) -> bool {
        self.agreed < height && height <= self.last_nonempty
    }

    /// Whether a row can be proved.
    pub(crate) fn is_proved(&self, key: &[u8]) -> bool {
        self.machine.is_proved(key)
    }

    /// Returns a row's proof and value at `height`. `height` must be at least that of the state
    /// which the latest finalized block commits to.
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
        self.offenders.keys().copied().collect()
    }

    /// Returns the offences in final blocks, and then those whose evidence waits for one.
    pub(crate) fn offences(&self) -> Vec<Offence> {
        let waiting = self.evidence.values().map(|evidence| Offence::new(evidence, None));
        self.offenders.values().copied().chain(waiting).collect()
    }

    /// Checks that a block with this `time` would apply the batch rather than skip it.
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
        let view = View::new(&self.rows, self.height);
        let checked = self.machine.check(bytes, &view).ok_or_else(|| SubmitError::Encode {
            reason: "the encoded command does not decode".to_owned(),
        })?;
        checked.map_err(|reason| SubmitError::Refused { reason })
    }

    /// Returns the first command's fault, if none in a peer's batch is worth proposing.
    pub(crate) fn refusal_of(&self, commands: Commands<'_>) -> Option<String> {
        let mut first = None;
        for bytes in commands.iter() {
            if accepted_part(&*self.machine, bytes, &View::new(&self.rows, self.height)).is_some() {
                return None;
            }
            first = first.or(Some(self.check(bytes).err()?));
        }
        Some(match first {
            Some(SubmitError::Refused { reason }) => reason,
            _ => "the validators can't decode the command; they may need an upgrade".to_owned(),
        })
    }

    /// Checks that the state machine accepts a command of this length in the next block.
    pub(crate) fn check_len(&self, len: usize) -> Result<(), SubmitError> {
        let max = self.machine.max_command(&View::new(&self.rows, self.height));
        match max.clamp(MAX_COMMAND, MAX_LARGE_COMMAND) {
            max if len <= max => Ok(()),
            MAX_COMMAND => Err(SubmitError::Long { len }),
            max => {
                let reason = format!("command too large: {len} bytes, the limit is {max} bytes");
                Err(SubmitError::Refused { reason })
            }
        }
    }

    /// Runs a query on the current state.
    pub(crate) fn query(&self, query: QueryFn) {
        let view = View::new(&self.rows, self.height);
        let machine: &dyn Any = &*self.machine;
        query(Ok((machine, &view)));
    }

    /// Runs a query on the local rows. Returns its changes, unless it has failed and been answered.
    pub(crate) fn with_local_rows(&self, run: LocalFn) -> Option<(Changes, LocalDone)> {
        let view = View::new(&self.rows, self.height);
        let mut state = State::new(self.group, &self.rows, self.height, self.elections.wanted());
        state.local_rows = Some(&self.local);
        let done = run(Ok((&*self.machine, &view, &mut state.local())))?;
        match view.failure().or_else(|| state.before_block().failure()) {
            None => Some((state.local_changes, done)),
            Some(reason) => {
                done(Err(SubmitError::Read { reason }));
                None
            }
        }
    }

    /// Writes local rows between two blocks, after the blocks' own changes were committed.
    pub(crate) fn write_local_rows(
        &mut self,
        changes: Changes,
        store: &Store,
    ) -> Result<(), CommitError> {
        self.local.write_now(changes, store)
    }

    /// Returns the current state, for another thread.
    pub(crate) fn reader(&mut self, store: &Store) -> Reader {
        let mut rows = self.rows.freeze(self.height, store);
        rows.local = self.local_history().map(|_| Box::new(self.local.freeze(self.height, store)));
        Reader { rows: Arc::new(rows), height: self.height }
    }

    /// Returns for how long the state machine keeps local rows, if it has any.
    pub(crate) fn local_history(&self) -> Option<Duration> {
        self.machine.local_history()
    }

    /// Returns the state root after a block.
    pub(crate) fn root_at(&self, height: u64, chain: &Chain) -> Option<StateRoot> {
        match self.roots.get(&height) {
            Some(root) => Some(*root),
            None => chain.root_at(height).ok().flatten(),
        }
    }

    fn keyspace(&self) -> aether_store::Keyspace {
        self.rows.keyspace().clone()
    }

    /// Adds the rows changed since the last write to `batch`.
    pub(crate) fn write(&mut self, batch: &mut Batch) {
        self.rows.write(self.height, batch);
        self.local.write(self.height, batch);
        self.tree.pages_mut().write(self.height, batch);
        self.parts.write(self.height, batch);
    }

    /// Records that everything up to `height` can be read from the store.
    pub(crate) fn on_written(&mut self, height: u64) {
        self.rows.on_written(height);
        self.local.on_written(height);
        self.tree.pages_mut().on_written(height);
        self.parts.on_written(height);
    }

    /// Ends all subscriptions, because nothing more will be applied.
    pub(crate) fn close_subscriptions(&mut self) {
        self.subscribers.clear();
        self.changes = ChangeLog::default();
    }

    /// Sends the replies of completed commands, and runs unblocked queries.
    pub(crate) fn complete(&self, waiting: Vec<Completion>) {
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
