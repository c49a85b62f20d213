//! Applying a finalized block to the state.

use std::collections::{BTreeSet, btree_map::Entry};

use aether_core::{Domain, Hash, wire::Writer};
use aether_light::{Handover, Header, Validators};
use aether_store::{Batch, ReadError};

use super::{Execution, MAX_ROOTS};
use crate::{
    elections::proto::recovery,
    env::now,
    execution::{
        batch::{FinalBatch, notify},
        machine::{Context, State, View},
        offence::Offence,
        pool::Pool,
        quorum_rules::proto::{FIRST_BLOCK_MARK, QuorumRules},
        replies::Completion,
    },
    light::proto::TreeError,
    simplex::proto::item::{Item, Session},
    snapshots::proto::checkpoints::Diverged,
    storage::{
        chain::{
            APP, CHECKPOINTS, Chain, ELECTIONS, HANDOVERS, HEAD, OFFENDERS, PAGES, PARTS, SESSIONS,
            StoredBlock, row,
        },
        source::Changes,
    },
};

const HISTORY: Domain = Domain::new("aether 2026-12 consensus state history v1");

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
    #[error("failed to read the state")]
    Read(#[from] ReadError),
    #[error(transparent)]
    Tree(#[from] TreeError<ReadError>),
    #[error(transparent)]
    Diverged(#[from] Diverged),
    #[error("{reason}")]
    Unknown { reason: String },
}

impl Execution {
    /// Checks that this member had the state that a final header commits to, if it still knows.
    pub(crate) fn check_root(&self, header: &Header, chain: &Chain) -> Result<(), ApplyError> {
        match self.root_at(header.applied.height, chain) {
            Some(own) if own.hash() != header.applied.root => Err(Diverged.into()),
            _ => Ok(()),
        }
    }

    /// Applies a finalized block. Changed rows stay in memory until they are
    /// [written](Self::write); everything else goes into `batch`. Returns the requests that the
    /// block completes.
    pub(crate) fn apply(
        &mut self,
        stored: &StoredBlock,
        batch: &mut Batch,
        pool: &mut Pool,
    ) -> Result<Vec<Completion>, ApplyError> {
        let (block, header) = (&stored.block, stored.block.header());
        let is_recovery = self.overrule_elections(stored);
        let elections = self.elections.clone();
        let proposer = elections.validators().get(header.proposer);
        let proposer = &proposer.expect("the proposer is a validator").key;
        let Header { height, epoch, time, .. } = *header;
        let context = Context { height, epoch, time, proposer };
        let known = self.machine.knows(&context, &View::new(&self.rows, self.height));
        known.map_err(|reason| ApplyError::Unknown { reason })?;
        let mut state = State::new(self.group, &self.rows, self.height, elections.wanted());
        state.local_rows = Some(&self.local);
        self.begin_block(stored, is_recovery, &context, &mut state);
        let (mut waiting, mut changed, mut offences) = (Vec::new(), BTreeSet::new(), Vec::new());
        for (index, item) in (0..).zip(block.items()) {
            let Ok(item) = Item::decode(item) else { continue };
            if let Some((id, expires)) = item.id() {
                let Ok(()) = self.sessions.check(&id, expires, header.time) else { continue };
                self.sessions.note(&id, header.time);
                changed.insert(id.session);
            }
            match item {
                Item::Batch { id, expires, commands } => {
                    let (block, mut replies) = (*block.hash(), pool.finish_batch(&id));
                    let lot = FinalBatch { context: &context, block, index, expires, commands };
                    let outcomes = lot.apply(&*self.machine, &mut self.assembler, &mut state);
                    notify(&mut self.subscribers, &outcomes, &mut waiting);
                    for outcome in outcomes {
                        self.applied += 1;
                        let (reply, done) = (replies.next(), outcome.map(|(_, done)| done));
                        waiting.extend(reply.map(|reply| Completion::Command(reply, done)));
                    }
                }
                Item::Barrier { id, .. } => {
                    self.applied += 1;
                    pool.finish_withdrawal(&id);
                    waiting.extend(pool.finish_barrier(&id));
                }
                Item::Evidence(evidence) => offences.push(evidence),
            }
        }
        for evidence in offences {
            let new = Offence::new(&evidence, Some(height));
            self.evidence.remove(&(new.epoch, new.index));
            if let Some(offender) = elections.of(new.epoch).and_then(|set| set.get(new.index))
                && let Entry::Vacant(entry) = self.offenders.entry((new.epoch, new.index))
            {
                let (key, value) = entry.insert(new).to_row();
                batch.put(&self.keyspace(), row(&self.group, OFFENDERS, &key), &value);
                self.machine.punish(&context, &offender.key, &evidence, &mut state);
            }
        }
        self.machine.end(&context, &mut state);
        if let Some(stated) = block.items().next().and_then(QuorumRules::decode) {
            self.machine.on_quorum_rules(&context, stated.version(), &mut state);
        }
        let local = std::mem::take(&mut state.local_changes);
        let changes = state.finish()?;
        self.write_sessions(header.time, &changed, batch);
        self.apply_changes(stored, changes, batch)?;
        self.local.push(height, local);
        waiting.extend(self.changes.is_enabled().then_some(Completion::Changes(height)));
        Ok(waiting)
    }

    /// Calls the machine's hooks that come before a block's commands.
    fn begin_block(
        &self,
        stored: &StoredBlock,
        is_recovery: bool,
        context: &Context<'_>,
        state: &mut State<'_>,
    ) {
        if context.height == 1 && stored.block.items().any(|item| item == FIRST_BLOCK_MARK) {
            self.machine.on_first_block_mark(state);
        }
        self.machine.begin(context, state);
        if is_recovery {
            self.machine.recovered(context, state);
        }
    }

    /// Makes the validators that a recovery names the next ones. Returns whether the block is one.
    fn overrule_elections(&mut self, stored: &StoredBlock) -> bool {
        let named = recovery::named(&stored.block, stored.finalization.as_ref());
        named.map(|validators| self.elections.overrule(validators)).is_some()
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
}
