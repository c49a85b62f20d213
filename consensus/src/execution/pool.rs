//! The pool of pending commands, and the callers waiting for them.

mod outbox;
mod refusals;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_core::{
    Hash, copy, merkle,
    wire::{Reader, WireError, Writer},
};
use aether_light::GroupId;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;

pub(crate) use self::{outbox::Order, refusals::Refusal};
use self::{
    outbox::{OpenBatch, Outbox},
    refusals::Refused,
};
use super::{
    executor::Execution,
    proto::{LASTING, Skipped},
    replies::{Completion, QueryFn, Reply},
};
use crate::{
    env::now,
    error::SubmitError,
    simplex::proto::{
        block::Block,
        compact::{Compact, ShortId, name},
        item::{CommandBatchId, Commands, Item, Session},
        replica::Peer,
    },
};

/// The maximum bytes of commands resent at once.
const MAX_RESEND: usize = 1 << 20;
/// The target size of a command frame, in bytes.
const FRAME_BYTES: usize = 256 << 10;

/// The bytes by which a peer may exceed its share of the pool. The peer frees its share as soon as
/// it has applied a block, and this member may be a few blocks behind.
const MAX_SLACK: usize = 4 << 20;

/// The source of a command: this member, another validator, or any follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Local,
    Validator(Peer),
    Follower,
}

/// The pool's byte budget, split evenly: one share per validator and one for all followers.
/// Commands that one member accepts thus fit in the other members' pools, and no source can use
/// another's share. If a member accepted more, the others would lack some commands, blocks would
/// have to be sent in full, and throughput would fall as load rises.
#[derive(Debug)]
struct Quota {
    max_bytes: usize,
    used: BTreeMap<Source, usize>,
}

impl Quota {
    const fn share(&self, validators: usize) -> usize {
        self.max_bytes / (validators + 1)
    }

    fn used_by(&self, source: Source) -> usize {
        self.used.get(&source).copied().unwrap_or_default()
    }

    fn fits(&self, source: Source, len: usize, validators: usize) -> bool {
        let taken = self.used_by(source);
        let share = self.share(validators);
        let slack = if source == Source::Local { 0 } else { MAX_SLACK.min(share / 4) };
        taken.saturating_add(len) <= share.saturating_add(slack)
    }

    fn reserve(&mut self, source: Source, len: usize) {
        *self.used.entry(source).or_default() += len;
    }

    fn release(&mut self, source: Source, len: usize) {
        *self.used.get_mut(&source).expect("quota is reserved before it is released") -= len;
    }
}

struct Entry {
    source: Source,
    bytes: Arc<[u8]>,
    /// The item's Merkle leaf hash.
    leaf: Hash,
    expires: u64,
    /// The arrival time.
    since: Instant,
    order: u64,
}

pub(crate) struct Pool {
    session: Session,
    next: u64,
    quota: Quota,
    entries: BTreeMap<CommandBatchId, Entry>,
    /// The entries in arrival order.
    order: BTreeMap<u64, CommandBatchId>,
    short_ids: BTreeMap<ShortId, CommandBatchId>,
    count: u64,
    outbox: Outbox<(Reply, Instant)>,
    /// Local items that have not been sent to any peer.
    unsent: VecDeque<CommandBatchId>,
    /// The reply channel and submission time of each command in a batch, in order.
    replies: BTreeMap<CommandBatchId, Vec<(Reply, Instant)>>,
    queries: BTreeMap<CommandBatchId, Vec<QueryFn>>,
    refused: BTreeMap<CommandBatchId, Refused>,
    /// The barrier shared by concurrent queries.
    barrier: Option<CommandBatchId>,
    /// The latency of local commands.
    finality: Histogram,
}

impl Pool {
    pub(crate) const fn new(session: Session, max_bytes: usize, finality: Histogram) -> Self {
        Self {
            session,
            next: 0,
            quota: Quota { max_bytes, used: BTreeMap::new() },
            entries: BTreeMap::new(),
            order: BTreeMap::new(),
            short_ids: BTreeMap::new(),
            count: 0,
            outbox: Outbox::new(),
            unsent: VecDeque::new(),
            replies: BTreeMap::new(),
            queries: BTreeMap::new(),
            refused: BTreeMap::new(),
            barrier: None,
            finality,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len() + self.outbox.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the size of the pending commands.
    pub(crate) fn bytes(&self) -> usize {
        self.quota.used.values().sum::<usize>() + self.outbox.bytes()
    }

    /// Checks that a local command fits this member's share of the pool.
    pub(crate) fn check_quota(&self, len: usize, validators: usize) -> Result<(), SubmitError> {
        let len = len + self.outbox.bytes();
        self.quota.fits(Source::Local, len, validators).then_some(()).ok_or(SubmitError::Busy)
    }

    /// Checks that all parts of a local command fit this member's share of the pool.
    pub(crate) fn check_parts(
        &self,
        parts: &[Vec<u8>],
        validators: usize,
    ) -> Result<(), SubmitError> {
        let (len, share) = (parts.iter().map(Vec::len).sum(), self.quota.share(validators));
        if len > share {
            let reason = format!(
                "command too large: {len} bytes, but this member's share of the command pool is \
                 {share} bytes; raise `Options::max_waiting` on all members"
            );
            return Err(SubmitError::Refused { reason });
        }
        self.check_quota(len, validators)
    }

    fn next_id(&mut self) -> CommandBatchId {
        self.next += 1;
        CommandBatchId { session: self.session, number: self.next }
    }

    /// Adds a local command.
    pub(crate) fn submit(&mut self, bytes: &[u8], reply: Reply, expires: u64, order: Order) {
        self.outbox.push(bytes, (reply, now()), expires, order);
    }

    /// Whether local commands or queries can be sent.
    pub(crate) fn has_unsent(&self) -> bool {
        self.is_batch_due() || !self.unsent.is_empty()
    }

    fn is_batch_due(&self) -> bool {
        self.outbox.is_due(self.quota.used_by(Source::Local))
    }

    /// Whether unsent commands should wait to be batched: earlier commands are still in flight, and
    /// the unsent ones don't fill a frame yet.
    pub(crate) fn is_gathering(&self) -> bool {
        !self.replies.is_empty() && self.outbox.bytes() < FRAME_BYTES
    }

    /// Turns a batch of the outbox into a block item.
    fn seal(&mut self, OpenBatch { commands, replies, expires }: OpenBatch<(Reply, Instant)>) {
        let id = self.next_id();
        let commands = Commands::read(&commands).expect("the batch was encoded locally");
        self.insert(Source::Local, id, expires, &Item::Batch { id, expires, commands }.encode());
        self.replies.insert(id, replies);
        self.unsent.push_back(id);
    }

    /// Lets all local commands be sent, however many are in flight.
    pub(crate) fn release_all(&mut self) {
        while let Some(batch) = self.outbox.pop() {
            self.seal(batch);
        }
    }

    /// Adds a local query, to run once a barrier sent after this call is final.
    pub(crate) fn barrier(&mut self, expires: u64, query: QueryFn) {
        let id = match self.barrier {
            Some(id) => id,
            None => {
                let id = self.next_id();
                self.barrier = Some(id);
                self.unsent.push_back(id);
                self.insert(Source::Local, id, expires, &Item::Barrier { id, expires }.encode());
                id
            }
        };
        self.queries.entry(id).or_default().push(query);
    }

    fn insert(&mut self, source: Source, id: CommandBatchId, expires: u64, bytes: &[u8]) {
        let since = now();
        let bytes = copy::shared(bytes);
        self.quota.reserve(source, bytes.len());
        let leaf = merkle::leaf_hash(&bytes);
        self.order.insert(self.count, id);
        self.short_ids.insert(name(&leaf), id);
        self.entries.insert(id, Entry { source, bytes, leaf, expires, since, order: self.count });
        self.count += 1;
    }

    /// Adds a peer's commands. Returns the batches of which the state machine refuses all
    /// commands. Drops a batch that exceeds the quota; the peer will resend it.
    pub(crate) fn on_commands(
        &mut self,
        (from, validators): (Peer, usize),
        bytes: &[u8],
        execution: &Execution,
        time: u64,
    ) -> Result<Vec<Refusal>, WireError> {
        let mut refusals = Vec::new();
        let votes = usize::try_from(from.0).is_ok_and(|place| place < validators);
        let source = if votes { Source::Validator(from) } else { Source::Follower };
        for item in items(bytes) {
            let (bytes, item) = item?;
            let Some((id, expires)) = item.id() else { return Err(WireError::TooShort) };
            let is_new = !self.entries.contains_key(&id)
                && execution.check_id(&id, expires, time) != Err(Skipped::Again);
            // Pending items are resent repeatedly, but checked only once.
            if !is_new || !self.quota.fits(source, bytes.len(), validators) {
                continue;
            }
            if let Item::Batch { commands, .. } = item
                && let Some(reason) = execution.refusal_of(commands)
            {
                refusals.push(Refusal::new(id, execution.state().0, &reason));
            } else {
                self.insert(source, id, expires, bytes);
            }
        }
        Ok(refusals)
    }

    /// Takes the local commands that are to be sent now, as frames.
    pub(crate) fn take_unsent(&mut self) -> Vec<Frame> {
        while self.is_batch_due()
            && let Some(batch) = self.outbox.pop()
        {
            self.seal(batch);
        }
        self.barrier = None;
        let ids = std::mem::take(&mut self.unsent);
        frames(ids.iter().filter_map(|id| self.entries.get(id)))
    }

    /// Returns frames with the oldest commands that have waited at least `least`, up to a limit.
    pub(crate) fn resend_frames(&mut self, least: Duration) -> Vec<Frame> {
        // A barrier that has been sent may already be final, so no later query may share it.
        self.barrier = None;
        let (mut bytes, now) = (0, now());
        let oldest = self.order.values().filter_map(|id| self.entries.get(id));
        frames(oldest.take_while(|entry| {
            bytes += entry.bytes.len();
            now.duration_since(entry.since) >= least && bytes <= MAX_RESEND
        }))
    }

    /// Iterates over the pending items in arrival order: id, expiry, bytes and leaf hash.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&CommandBatchId, u64, &Arc<[u8]>, Hash)> {
        self.order.values().filter_map(|id| {
            let entry = self.entries.get(id)?;
            Some((id, entry.expires, &entry.bytes, entry.leaf))
        })
    }

    /// Reconstructs the block of a compact proposal, if all its commands are in the pool.
    pub(crate) fn reconstruct(&self, group: &GroupId, compact: &Compact) -> Option<Arc<Block>> {
        compact.shared_block(group, |name| {
            let entry = self.entries.get(self.short_ids.get(name)?)?;
            Some((Arc::clone(&entry.bytes), entry.leaf))
        })
    }

    fn remove(&mut self, id: &CommandBatchId) {
        self.refused.remove(id);
        if let Some(entry) = self.entries.remove(id) {
            self.quota.release(entry.source, entry.bytes.len());
            self.order.remove(&entry.order);
            self.short_ids.remove(&name(&entry.leaf));
        }
    }

    /// Removes a finalized batch, and returns the reply channels of its commands, in order.
    pub(crate) fn finish_batch(
        &mut self,
        id: &CommandBatchId,
    ) -> impl Iterator<Item = Reply> + use<> {
        let now = now();
        if let Some(entry) = self.entries.get(id).filter(|entry| entry.source == Source::Local) {
            self.outbox.on_finalized(now, entry.bytes.len());
        }
        self.remove(id);
        let replies = self.replies.remove(id).unwrap_or_default();
        for (_, since) in &replies {
            self.finality.observe(now.duration_since(*since).as_secs_f64());
        }
        replies.into_iter().map(|(reply, _)| reply)
    }

    /// Removes a finalized barrier, and returns the queries waiting for it.
    pub(crate) fn finish_barrier(&mut self, id: &CommandBatchId) -> Option<Completion> {
        self.remove(id);
        if self.barrier == Some(*id) {
            self.barrier = None;
        }
        self.queries.remove(id).map(Completion::Queries)
    }

    /// Removes the items whose effects are included in a newly installed snapshot. Returns the
    /// queries that waited for them.
    pub(crate) fn on_snapshot(&mut self, execution: &Execution, time: u64) -> Vec<Completion> {
        let is_applied = |(id, entry): (&CommandBatchId, &Entry)| {
            (execution.check_id(id, entry.expires, time) == Err(Skipped::Again)).then_some(*id)
        };
        let applied: Vec<CommandBatchId> = self.entries.iter().filter_map(is_applied).collect();
        let finish = |id: &CommandBatchId| {
            let queries = self.finish_barrier(id);
            self.reply_error(id, &SubmitError::ReplyLost);
            queries
        };
        applied.iter().filter_map(finish).collect()
    }

    /// Removes expired items after a grace period, since block time may lag. Returns whether any
    /// belonged to the current session.
    pub(crate) fn expire(&mut self, time: u64, error: &SubmitError) -> bool {
        const GRACE: u64 = 2_000;
        // An item that was dated by a fast clock fits no block, and would hold up all after it.
        let valid = time.saturating_sub(GRACE)..=time.saturating_add(LASTING + GRACE);
        let old = self.entries.iter().filter(|(_, entry)| !valid.contains(&entry.expires));
        let old: Vec<CommandBatchId> = old.map(|(id, _)| *id).collect();
        for id in &old {
            self.remove(id);
            self.reply_error(id, error);
        }
        for (reply, _) in self.outbox.expire(|expires| valid.contains(&expires)) {
            // The submitter may have dropped the receiver.
            let _ = reply.send(Err(error.clone()));
        }
        old.iter().any(|id| id.session == self.session)
    }

    /// Starts a new session, which restarts the numbering.
    pub(crate) const fn start_session(&mut self, session: Session) {
        (self.session, self.next) = (session, 0);
    }

    /// Fails all local requests.
    pub(crate) fn fail(&mut self, error: &SubmitError) {
        self.barrier = None;
        self.release_all();
        let waiting: Vec<CommandBatchId> =
            self.replies.keys().chain(self.queries.keys()).copied().collect();
        for id in waiting {
            self.remove(&id);
            self.reply_error(&id, error);
        }
    }

    fn reply_error(&mut self, id: &CommandBatchId, error: &SubmitError) {
        for (reply, _) in self.replies.remove(id).into_iter().flatten() {
            // The submitter may have dropped the receiver.
            let _ = reply.send(Err(error.clone()));
        }
        for query in self.queries.remove(id).into_iter().flatten() {
            query(Err(error.clone()));
        }
    }
}

/// Iterates over the items of a command frame, stopping at the first error.
pub(crate) fn items(bytes: &[u8]) -> impl Iterator<Item = Result<(&[u8], Item<'_>), WireError>> {
    let mut reader = Reader::new(bytes);
    let mut next = move || {
        let len = usize::try_from(reader.u32()?).map_err(|_| WireError::TooShort)?;
        let bytes = reader.slice(len)?;
        let item = Item::decode(bytes).map_err(|_| WireError::TooShort)?;
        Ok((bytes, item, reader.clone().end().is_ok()))
    };
    let mut is_over = bytes.is_empty();
    std::iter::from_fn(move || {
        if is_over {
            return None;
        }
        let item = next();
        is_over = item.as_ref().map_or(true, |(_, _, is_last)| *is_last);
        Some(item.map(|(bytes, item, _)| (bytes, item)))
    })
}

/// The items that are sent in one frame.
#[derive(Default)]
pub(crate) struct Frame {
    items: Vec<Arc<[u8]>>,
    len: usize,
}

impl Frame {
    pub(crate) const fn bytes(&self) -> usize {
        self.len
    }

    /// Returns the byte `kind`, followed by the encoding that [`items`] reads.
    pub(crate) fn encode(&self, kind: u8) -> Vec<u8> {
        let mut writer = Writer::with_capacity(1 + self.len);
        writer.u8(kind);
        for item in &self.items {
            writer.u32(u32::try_from(item.len()).expect("an item is under 4 GiB")).slice(item);
        }
        writer.finish()
    }
}

/// Packs commands into as few frames as possible.
fn frames<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Frame> {
    let mut frames: Vec<Frame> = Vec::new();
    for entry in entries {
        if frames.last().is_none_or(|last| last.len + entry.bytes.len() > FRAME_BYTES) {
            frames.push(Frame::default());
        }
        let last = frames.last_mut().expect("a frame was pushed above");
        last.items.push(Arc::clone(&entry.bytes));
        last.len += 4 + entry.bytes.len();
    }
    frames
}

#[cfg(test)]
mod tests;
