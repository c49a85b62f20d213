//! The pool of pending commands, and the callers waiting for them.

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

pub(crate) use self::refusals::Refusal;
use self::refusals::Refused;
use super::{
    executor::Execution,
    machine::StateMachine,
    proto::{LASTING, Skipped},
    replies::{Completion, QueryFn, Reply},
};
use crate::{
    env::now,
    error::SubmitError,
    simplex::proto::{
        block::Block,
        compact::{Compact, ShortId, name},
        item::{CommandBatchId, Commands, Item, MAX_LOT, Session},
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

    fn fits(&self, source: Source, len: usize, validators: usize) -> bool {
        let taken = self.used.get(&source).copied().unwrap_or_default();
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

/// Local commands that will form one item of a block.
struct OpenBatch<S: StateMachine> {
    /// The encoding of [`Commands`].
    commands: Vec<u8>,
    replies: Vec<(Reply<S>, Instant)>,
}

pub(crate) struct Pool<S: StateMachine> {
    session: Session,
    next: u64,
    quota: Quota,
    entries: BTreeMap<CommandBatchId, Entry>,
    /// The entries in arrival order.
    order: BTreeMap<u64, CommandBatchId>,
    short_ids: BTreeMap<ShortId, CommandBatchId>,
    count: u64,
    /// Local commands that are not sent yet, in batches of which the last may still grow.
    submitted: Vec<OpenBatch<S>>,
    /// Local items that have not been sent to any peer.
    unsent: VecDeque<CommandBatchId>,
    /// The reply channel and submission time of each command in a batch, in order.
    replies: BTreeMap<CommandBatchId, Vec<(Reply<S>, Instant)>>,
    queries: BTreeMap<CommandBatchId, Vec<QueryFn<S>>>,
    refused: BTreeMap<CommandBatchId, Refused>,
    /// The barrier shared by concurrent queries.
    barrier: Option<CommandBatchId>,
    /// The latency of local commands.
    finality: Histogram,
}

impl<S: StateMachine> Pool<S> {
    pub(crate) const fn new(session: Session, max_bytes: usize, finality: Histogram) -> Self {
        Self {
            session,
            next: 0,
            quota: Quota { max_bytes, used: BTreeMap::new() },
            entries: BTreeMap::new(),
            order: BTreeMap::new(),
            short_ids: BTreeMap::new(),
            count: 0,
            submitted: Vec::new(),
            unsent: VecDeque::new(),
            replies: BTreeMap::new(),
            queries: BTreeMap::new(),
            refused: BTreeMap::new(),
            barrier: None,
            finality,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the size of the pending commands.
    pub(crate) fn bytes(&self) -> usize {
        self.quota.used.values().sum()
    }

    /// Checks that a local command fits this member's share of the pool.
    pub(crate) fn check_quota(&self, len: usize, validators: usize) -> Result<(), SubmitError> {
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
    pub(crate) fn submit(&mut self, bytes: &[u8], reply: Reply<S>) {
        if self.submitted.last().is_none_or(|open| open.commands.len() > MAX_LOT / 2) {
            let commands = Vec::with_capacity(MAX_LOT);
            self.submitted.push(OpenBatch { commands, replies: Vec::new() });
        }
        let OpenBatch { commands, replies } =
            self.submitted.last_mut().expect("a batch was pushed above");
        let before = commands.len();
        Commands::push(commands, bytes);
        self.quota.reserve(Source::Local, commands.len() - before);
        replies.push((reply, now()));
    }

    /// Whether local commands or queries wait to be sent.
    pub(crate) fn has_unsent(&self) -> bool {
        !self.submitted.is_empty() || !self.unsent.is_empty()
    }

    /// Whether unsent commands should wait to be batched: earlier commands are still in flight, and
    /// the unsent ones don't fill a frame yet.
    pub(crate) fn is_gathering(&self) -> bool {
        let unsent: usize = self.submitted.iter().map(|open| open.commands.len()).sum();
        !self.replies.is_empty() && unsent < FRAME_BYTES
    }

    /// Turns the commands submitted since the last call into block items.
    fn seal_batches(&mut self, expires: u64) {
        for OpenBatch { commands, replies } in std::mem::take(&mut self.submitted) {
            self.quota.release(Source::Local, commands.len());
            let id = self.next_id();
            let commands = Commands::read(&commands).expect("the batch was encoded locally");
            self.insert(Source::Local, id, expires, &Item::Lot { id, expires, commands }.encode());
            self.replies.insert(id, replies);
            self.unsent.push_back(id);
        }
    }

    /// Adds a local query, to run once a barrier sent after this call is final.
    pub(crate) fn barrier(&mut self, expires: u64, query: QueryFn<S>) {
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
        execution: &Execution<S>,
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
            if let Item::Lot { commands, .. } = item
                && let Some(reason) = execution.refusal_of(commands)
            {
                refusals.push(Refusal::new(id, execution.state().0, &reason));
            } else {
                self.insert(source, id, expires, bytes);
            }
        }
        Ok(refusals)
    }

    /// Takes the local commands that have not been sent yet, as frames.
    pub(crate) fn take_unsent(&mut self, expires: u64) -> Vec<Frame> {
        self.seal_batches(expires);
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
    ) -> impl Iterator<Item = Reply<S>> + use<S> {
        self.remove(id);
        let replies = self.replies.remove(id).unwrap_or_default();
        let now = now();
        for (_, since) in &replies {
            self.finality.observe(now.duration_since(*since).as_secs_f64());
        }
        replies.into_iter().map(|(reply, _)| reply)
    }

    /// Removes a finalized barrier, and returns the queries waiting for it.
    pub(crate) fn finish_barrier(&mut self, id: &CommandBatchId) -> Option<Completion<S>> {
        self.remove(id);
        if self.barrier == Some(*id) {
            self.barrier = None;
        }
        self.queries.remove(id).map(Completion::Queries)
    }

    /// Removes the items whose effects are included in a newly installed snapshot. Returns the
    /// queries that waited for them.
    pub(crate) fn on_snapshot(
        &mut self,
        execution: &Execution<S>,
        time: u64,
    ) -> Vec<Completion<S>> {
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
        old.iter().any(|id| id.session == self.session)
    }

    /// Starts a new session, which restarts the numbering.
    pub(crate) const fn start_session(&mut self, session: Session) {
        (self.session, self.next) = (session, 0);
    }

    /// Fails all local requests.
    pub(crate) fn fail(&mut self, error: &SubmitError) {
        self.barrier = None;
        self.seal_batches(0);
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
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::execution::machine::{Context, State};

    struct Silent;

    impl StateMachine for Silent {
        type Command = ();
        type Reply = ();

        fn apply(&self, _: &Context<'_>, (): (), _: &mut State<'_>) {}
    }

    #[test]
    fn what_a_fast_clock_has_dated_expires_once_the_time_is_right() {
        for (expires, is_dropped) in [(LASTING, false), (LASTING + 60_000, true), (u64::MAX, true)]
        {
            let mut pool: Pool<Silent> = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
            let (reply, mut answer) = oneshot::channel();
            pool.submit(&[1], reply);
            assert_eq!(pool.take_unsent(expires).len(), 1);
            assert_eq!(pool.expire(0, &SubmitError::Expired), is_dropped);
            assert_eq!(matches!(answer.try_recv(), Ok(Err(SubmitError::Expired))), is_dropped);
        }
    }

    #[test]
    fn what_has_expired_doesn_t_hold_up_what_is_counted_after_it() {
        let mut pool: Pool<Silent> = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
        let submit = |pool: &mut Pool<Silent>| {
            let (reply, answer) = oneshot::channel();
            pool.submit(&[1], reply);
            assert_eq!(pool.take_unsent(10).len(), 1);
            answer
        };
        let mut answer = submit(&mut pool);
        assert!(!pool.expire(2_010, &SubmitError::Expired), "blocks may lag");
        assert!(pool.expire(2_011, &SubmitError::Expired));
        assert!(matches!(answer.try_recv(), Ok(Err(SubmitError::Expired))));
        pool.start_session([2; 16]);
        let _answer = submit(&mut pool);
        let waiting: Vec<CommandBatchId> = pool.order.into_values().collect();
        assert_eq!(waiting, [CommandBatchId { session: [2; 16], number: 1 }]);
    }

    #[test]
    fn commands_gather_only_behind_others_and_up_to_a_frame() {
        let mut pool: Pool<Silent> = Pool::new([1; 16], 8 << 20, Histogram::new([1.0]));
        let submit =
            |pool: &mut Pool<Silent>, len| pool.submit(&vec![0; len], oneshot::channel().0);
        submit(&mut pool, 1);
        assert!(pool.has_unsent() && !pool.is_gathering(), "a lone command doesn't wait");
        pool.take_unsent(10);
        for _ in 0..FRAME_BYTES / MAX_LOT {
            assert!(pool.is_gathering());
            submit(&mut pool, MAX_LOT);
        }
        assert!(!pool.is_gathering());
        pool.take_unsent(10);
        for id in pool.order.clone().values() {
            assert_eq!(pool.finish_batch(id).count(), 1);
        }
        assert!(!pool.has_unsent() && !pool.is_gathering());
        assert_eq!(pool.quota.used[&Source::Local], 0);
    }

    #[test]
    fn a_stale_batch_is_refused_only_once_its_withdrawal_is_final() {
        let mut pool: Pool<Silent> = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
        let (reply, mut answer) = oneshot::channel();
        pool.submit(&[1], reply);
        pool.take_unsent(10);
        assert!(pool.overdue(Duration::MAX).is_empty());
        let id = pool.overdue(Duration::ZERO)[0];
        for (reason, frames) in [(None, 0), (Some("stale"), 1), (Some("again"), 0)] {
            pool.recheck(id, |_| reason.map(str::to_owned));
            assert_eq!(pool.take_unsent(10).len(), frames);
            assert!(answer.try_recv().is_err());
        }
        pool.finish_withdrawal(&id);
        let answer = answer.try_recv();
        assert!(matches!(answer, Ok(Err(SubmitError::Refused { reason })) if reason == "stale"));
    }

    #[test]
    fn no_query_joins_a_barrier_that_was_resent() {
        let mut pool: Pool<Silent> = Pool::new([1; 16], 1 << 20, Histogram::new([1.0]));
        pool.barrier(10, Box::new(|_| ()));
        pool.barrier(10, Box::new(|_| ()));
        assert_eq!((pool.resend_frames(Duration::ZERO).len(), pool.len()), (1, 1));
        pool.barrier(10, Box::new(|_| ()));
        assert_eq!(pool.len(), 2);
    }

    #[test]
    fn nobody_takes_the_quota_of_others() {
        let mut quota = Quota { max_bytes: 500, used: BTreeMap::new() };
        // The four validators get a fifth each, and the followers share a fifth.
        let others = [Source::Validator(Peer(1)), Source::Follower];
        assert!(!quota.fits(Source::Local, 101, 4) && quota.fits(Source::Local, 100, 4));
        quota.reserve(Source::Local, 100);
        assert!(!quota.fits(Source::Local, 1, 4));
        for other in others {
            assert!(quota.fits(other, 125, 4) && !quota.fits(other, 126, 4), "with some slack");
        }
        quota.release(Source::Local, 30);
        assert!(quota.fits(Source::Local, 30, 4) && !quota.fits(Source::Local, 31, 4));
    }
}
