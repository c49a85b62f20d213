//! Applying committed entries to the state machine.

use std::{
    collections::{BTreeSet, VecDeque},
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use aether_core::{Domain, Hash, wire::Writer};
use aether_light::{GroupId, Validator, Validators};
use aether_store::Batch;

use super::{
    error::OpenError,
    proposals::{CommandBatch, Proposals, Reply},
    proto::{Comparison, Digest, Entry, LogId, Membership, Payload, write_bytes},
    published::{Layer, Layered},
    storage::{APPLICATION, Head, SESSIONS, Slot, Storage, encode, row_key},
};
use crate::{
    error::{SubmitError, panic_message},
    execution::{
        changes::ChangeLog,
        erased::{AnyReply, Machine, SCRATCH_LEN},
        machine::{Applied, Context, State, View},
        proto::{Sessions, Skipped},
    },
    storage::source::{Changes, Span},
};

const ENTRY: Domain = Domain::new("aether 2026-12 raft entry id v1");
const EFFECT: Domain = Domain::new("aether 2026-12 raft entry effect v1");
/// The maximum length of a row's key, below the store's own limit.
const MAX_KEY: usize = 60_000;
/// The maximum number of unwritten layers. Further changes are merged into a copy of the newest
/// layer.
const MAX_LAYERS: usize = 16;

#[derive(Debug)]
pub(super) struct Executor {
    group: GroupId,
    machine: Arc<dyn Machine + Sync>,
    pub(super) head: Head,
    pub(super) comparison: Comparison,
    /// The voters, as the state machine sees them.
    validators: Option<Validators>,
    pub(super) sessions: Sessions,
    /// The changes that may not be in the store yet, oldest first.
    pub(super) layers: VecDeque<Arc<Layer>>,
    /// The number of `layers` that are in the commit in flight.
    committing: usize,
    /// Whether `head` has changed since it was last added to a commit.
    is_unwritten: bool,
    pub(super) changes: ChangeLog,
    /// The results to send once the state is published.
    pub(super) results: Vec<(Reply, Result<Applied<AnyReply>, SubmitError>)>,
}

fn validators(membership: &Membership) -> Option<Validators> {
    let keys: BTreeSet<_> = membership.voters.iter().map(|id| id.node).collect();
    Validators::unchecked(keys.into_iter().map(|key| Validator { key, stake: 1 }).collect()).ok()
}

/// Hashes an entry's place and time, and the rows that it has changed. All releases must agree on
/// this hash.
fn effect(id: LogId, time: u64, changes: &Changes) -> u64 {
    let sizes = changes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
    // BLAKE3 is fastest on one long input.
    let mut writer = Writer::with_capacity(28 + 8 * changes.len() + sizes.sum::<usize>());
    id.write(writer.u64(time));
    for (key, value) in changes {
        write_bytes(writer.u8(value.is_some().into()), key);
        value.iter().for_each(|value| write_bytes(&mut writer, value));
    }
    let hash = EFFECT.hash(&writer.finish());
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
}

fn unreadable(error: impl ToString) -> SubmitError {
    SubmitError::Read { reason: error.to_string() }
}

impl Executor {
    /// Opens the state that `head` describes. That state must be fully written to the store.
    pub(super) fn open(
        storage: &Storage,
        group: GroupId,
        machine: Arc<dyn Machine + Sync>,
        head: Head,
    ) -> Result<Self, OpenError> {
        let (mut sessions, rows) = (Sessions::default(), Layered::new(storage, head.table, vec![]));
        for row in rows.iter_space(SESSIONS, Span::prefix(&[], &mut Vec::new())) {
            let (key, value) = row?;
            sessions.restore(key.try_into().map_err(|_| OpenError::Corrupt)?, &value)?;
        }
        let digest = head.digest.unwrap_or(Digest::starting_at(head.applied.last.index));
        Ok(Self {
            group,
            comparison: Comparison::new(digest),
            changes: ChangeLog::new(machine.change_history(), head.applied.last.index),
            machine,
            validators: validators(&head.applied.membership),
            head,
            sessions,
            layers: VecDeque::new(),
            committing: 0,
            is_unwritten: false,
            results: Vec::new(),
        })
    }

    /// Switches to the table of a fetched snapshot. The next commit makes the switch durable.
    pub(super) fn install(&mut self, storage: &Storage, head: Head) -> Result<(), SubmitError> {
        let next =
            Self::open(storage, self.group, self.machine.clone(), head).map_err(unreadable)?;
        let (changes, results) = (mem::take(&mut self.changes), mem::take(&mut self.results));
        changes.reset(next.head.applied.last.index);
        *self = Self { is_unwritten: true, changes, results, ..next };
        Ok(())
    }

    /// Applies a committed entry.
    ///
    /// # Errors
    /// The entry can't be applied, and the replica must stop. Its rows and head are unchanged.
    pub(super) fn apply(
        &mut self,
        storage: &Storage,
        (index, entry): (u64, &Entry),
        proposals: &mut Proposals,
    ) -> Result<(), SubmitError> {
        let (id, time) = (LogId { term: entry.term, index }, entry.time.max(self.head.time));
        let mut hash = None;
        match &entry.payload {
            Payload::Blank => {}
            Payload::Membership(membership) => {
                self.validators = validators(membership);
                self.head.applied.membership = Arc::clone(membership);
            }
            Payload::Data(data) => {
                let batch = CommandBatch::decode(data).map_err(|_| {
                    unreadable("unsupported log entry from a newer release: upgrade Aether")
                })?;
                match self.sessions.check(&batch.id, batch.expires, time) {
                    Ok(()) => {
                        hash = Some(self.apply_batch(storage, (id, time), &batch, proposals)?)
                    }
                    Err(Skipped::Expired) => proposals.on_expired(&batch.id, time),
                    Err(_) => {}
                }
            }
        }
        (self.head.applied.last, self.head.time, self.is_unwritten) = (id, time, true);
        self.comparison.record(hash.unwrap_or_else(|| effect(id, time, &Changes::new())));
        self.head.digest = Some(self.comparison.digest());
        Ok(())
    }

    /// Applies the commands of an entry, and returns the hash of their effect.
    fn apply_batch(
        &mut self,
        storage: &Storage,
        (id, time): (LogId, u64),
        batch: &CommandBatch<'_>,
        proposals: &mut Proposals,
    ) -> Result<u64, SubmitError> {
        let validators =
            self.validators.as_ref().ok_or_else(|| unreadable("the group has no voters"))?;
        let context =
            Context { height: id.index, epoch: id.term, time, proposer: &batch.submitter };
        let rows = Layered::new(storage, self.head.table, self.layers.iter().cloned().collect());
        let run = || {
            let known = self.machine.knows(&context, &View::new(&rows, id.index - 1));
            known.map_err(|reason| SubmitError::Refused { reason })?;
            let mut state = State::new(self.group, &rows, id.index - 1, validators);
            state.max_key = MAX_KEY;
            self.machine.begin(&context, &mut state);
            let mut scratch = [0; SCRATCH_LEN];
            let apply =
                |bytes: &&[u8]| self.machine.apply(&context, bytes, &mut scratch, &mut state);
            let replies: Vec<Option<AnyReply>> = batch.commands.iter().map(apply).collect();
            self.machine.end(&context, &mut state);
            Ok::<_, SubmitError>((state.finish().map_err(unreadable)?.0, replies))
        };
        let (changes, replies) = catch_unwind(AssertUnwindSafe(run))
            .map_err(|panic| SubmitError::Panicked { message: panic_message(&*panic).into() })??;
        drop(rows);

        self.changes.record(id.index, &changes);
        let hash = effect(id, time, &changes);
        let mut layer = Layer { rows: changes, ..Layer::default() };
        self.sessions.note(&batch.id, time);
        layer.sessions.insert(batch.id.session.to_vec(), self.sessions.encode(&batch.id.session));
        layer.sessions.extend(self.sessions.forget(time).iter().map(|it| (it.to_vec(), None)));
        self.push(layer);

        let callers = proposals.finish(&batch.id);
        if !callers.is_empty() {
            let block = self.entry_hash(id);
            for ((place, reply), caller) in (0..).zip(replies).zip(callers) {
                let reason = || "the state machine failed to decode the command".to_owned();
                let reply = reply.ok_or_else(|| SubmitError::Refused { reason: reason() });
                let applied = |reply| Applied { height: id.index, block, index: 0, place, reply };
                self.results.push((caller, reply.map(applied)));
            }
        }
        Ok(hash)
    }

    fn entry_hash(&self, id: LogId) -> Hash {
        ENTRY.hash(&encode(|writer| id.write(writer.array(self.group.as_hash().as_bytes()))))
    }

    /// Adds a layer, or merges it into the newest layer if no reader holds that one yet.
    fn push(&mut self, layer: Layer) {
        let unwritten = self.layers.len() - self.committing;
        match self.layers.back_mut().filter(|_| unwritten > 0) {
            Some(top) if unwritten >= MAX_LAYERS || Arc::strong_count(top) == 1 => {
                let top = Arc::make_mut(top);
                top.rows.extend(layer.rows);
                top.sessions.extend(layer.sessions);
            }
            _ => self.layers.push_back(Arc::new(layer)),
        }
    }

    /// Whether so many layers are unwritten that reads would soon slow down.
    pub(super) fn has_piled_up(&self) -> bool {
        self.layers.len() - self.committing >= MAX_LAYERS / 2
    }

    /// Adds the changes made since the last commit to the next commit's batch.
    pub(super) fn write(&mut self, storage: &Storage, slot: Slot, batch: &mut Batch) {
        if !mem::take(&mut self.is_unwritten) {
            return;
        }
        for layer in self.layers.range(self.committing..) {
            for (space, changes) in [(APPLICATION, &layer.rows), (SESSIONS, &layer.sessions)] {
                for (key, value) in changes {
                    let key = row_key(self.head.table, space, key);
                    match value {
                        Some(value) => batch.put(&storage.rows, key, value),
                        None => batch.remove(&storage.rows, key),
                    };
                }
            }
        }
        self.committing = self.layers.len();
        storage.put_head(batch, slot, &self.head);
    }

    /// Drops the layers that the finished commit has written. Returns whether there were any.
    pub(super) fn on_committed(&mut self) -> bool {
        self.layers.drain(..mem::take(&mut self.committing)).count() > 0
    }
}
