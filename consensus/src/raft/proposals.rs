//! Local commands, from their submission until they are applied.
//!
//! Queued commands are proposed together as one [`CommandBatch`]. The batch is proposed again after
//! a change of leader or a timeout, and its sequence number ensures that it is applied once.

use std::{
    any::Any,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_core::{
    PublicKey, Time, copy,
    wire::{Reader, WireError, Writer},
};
use tokio::sync::oneshot;

use super::{
    pipeline::Pipeline,
    proto::{read_bytes, write_bytes},
};
use crate::{
    env::random_nonce,
    error::SubmitError,
    execution::{machine::Applied, proto::LASTING},
    simplex::proto::item::CommandBatchId,
};

/// The number of batches that may always be in flight.
const BURST: usize = 2;
/// The size at which a batch is full. More than [`BURST`] batches are in flight only while all of
/// them are smaller together, because unanswered batches are sent again, also over a slow link.
const FULL_BATCH: usize = 512 << 10;
/// The initial and maximum delay before an unanswered batch is proposed again. The delay doubles
/// each time.
const RESEND: (Duration, Duration) = (Duration::from_millis(300), Duration::from_secs(5));

/// A reply of any state machine.
pub(super) type AnyReply = Box<dyn Any + Send>;
/// The reply channel of a command.
pub(super) type Reply = oneshot::Sender<Result<Applied<AnyReply>, SubmitError>>;

/// The data of a log entry: a version (1), the submitter (32), the id (16 + 8), the expiry (8), and
/// the commands, each prefixed with its length.
#[derive(Debug)]
pub(super) struct CommandBatch<'a> {
    pub(super) submitter: PublicKey,
    pub(super) id: CommandBatchId,
    pub(super) expires: u64,
    pub(super) commands: Vec<&'a [u8]>,
}

impl<'a> CommandBatch<'a> {
    const VERSION: u8 = 1;

    fn encode(&self) -> Arc<[u8]> {
        let len: usize = self.commands.iter().map(|command| command.len() + 4).sum();
        let mut writer = Writer::with_capacity(65 + len);
        writer.u8(Self::VERSION).array(self.submitter.as_bytes());
        writer.array(&self.id.session).u64(self.id.number).u64(self.expires);
        self.commands.iter().for_each(|command| write_bytes(&mut writer, command));
        copy::shared(&writer.finish())
    }

    pub(super) fn decode(bytes: &'a [u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let version = reader.u8()?;
        if version != Self::VERSION {
            return Err(WireError::TooLong { len: version.into(), max: Self::VERSION.into() });
        }
        let submitter = PublicKey::from_bytes(reader.array()?);
        let id = CommandBatchId { session: reader.array()?, number: reader.u64()? };
        let (expires, mut commands) = (reader.u64()?, Vec::new());
        while reader.clone().end().is_err() {
            commands.push(read_bytes(&mut reader)?);
        }
        Ok(Self { submitter, id, expires, commands })
    }
}

#[derive(Debug)]
struct Inflight {
    data: Arc<[u8]>,
    replies: Vec<Reply>,
    resend_at: Time,
    backoff: Duration,
}

#[derive(Debug)]
pub(super) struct Proposals {
    me: PublicKey,
    /// The id of the last batch, and the time of the last applied entry when that batch was
    /// created.
    last: (CommandBatchId, u64),
    queue: VecDeque<(Vec<u8>, Reply)>,
    queued_bytes: usize,
    inflight: BTreeMap<CommandBatchId, Inflight>,
    pipeline: Pipeline,
}

fn new_session() -> CommandBatchId {
    CommandBatchId { session: random_nonce(), number: 0 }
}

impl Proposals {
    pub(super) fn new(me: PublicKey) -> Self {
        Self {
            me,
            last: (new_session(), 0),
            queue: VecDeque::new(),
            queued_bytes: 0,
            inflight: BTreeMap::new(),
            pipeline: Pipeline::new(BURST),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.inflight.is_empty()
    }

    pub(super) const fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    pub(super) fn submit(&mut self, command: Vec<u8>, reply: Reply, max_bytes: usize) {
        if self.queued_bytes + command.len() > max_bytes {
            return drop(reply.send(Err(SubmitError::Busy)));
        }
        self.queued_bytes += command.len();
        self.queue.push_back((command, reply));
    }

    /// Returns the time at which a batch is due for the queued commands.
    pub(super) fn next_at(&self) -> Option<Time> {
        let bytes = || self.inflight.values().map(|batch| batch.data.len()).sum::<usize>();
        if self.queue.is_empty() || (self.inflight.len() >= BURST && bytes() >= FULL_BATCH) {
            return None;
        }
        self.pipeline.next_at(self.inflight.len())
    }

    /// Returns a new batch to propose. The expiry is based on `time`, the time of the last applied
    /// entry, so it does not depend on this node's clock.
    pub(super) fn next_batch(&mut self, now: Time, time: u64) -> Option<Arc<[u8]>> {
        self.next_at().filter(|at| *at <= now)?;
        let (mut commands, mut replies, mut len) = (Vec::new(), Vec::new(), 0);
        while len < FULL_BATCH
            && let Some((command, reply)) = self.queue.pop_front()
        {
            self.queued_bytes -= command.len();
            if !reply.is_closed() {
                len += command.len() + 4;
                commands.push(command);
                replies.push(reply);
            }
        }
        if commands.is_empty() {
            return None;
        }
        // Start a new session after a long pause: the group drops an idle session, and would then
        // expect its sequence numbers to restart.
        let is_idle = time.saturating_sub(self.last.1) > LASTING / 2;
        let previous = if is_idle { new_session() } else { self.last.0 };
        let id = CommandBatchId { number: previous.number + 1, ..previous };
        self.last = (id, time);
        let (expires, commands) =
            (time.saturating_add(LASTING), commands.iter().map(Vec::as_slice));
        let batch = CommandBatch { submitter: self.me, id, expires, commands: commands.collect() };
        let (data, backoff) = (batch.encode(), RESEND.0);
        let inflight = Inflight { data: data.clone(), replies, resend_at: now + backoff, backoff };
        self.inflight.insert(id, inflight);
        self.pipeline.on_sent(now);
        Some(data)
    }

    /// Returns the batches to propose again: all of them if the leader has changed, otherwise the
    /// overdue ones.
    pub(super) fn resend(&mut self, now: Time, is_new_leader: bool) -> Vec<Arc<[u8]>> {
        let due = self.inflight.values_mut().filter(|it| is_new_leader || it.resend_at <= now);
        let resend = |batch: &mut Inflight| {
            batch.backoff = if is_new_leader { RESEND.0 } else { RESEND.1.min(2 * batch.backoff) };
            batch.resend_at = now + batch.backoff;
            batch.data.clone()
        };
        due.map(resend).collect()
    }

    /// Returns the reply channels of a batch that is being applied, if this node proposed it.
    pub(super) fn finish(&mut self, id: &CommandBatchId) -> Vec<Reply> {
        self.inflight.remove(id).map(|batch| batch.replies).unwrap_or_default()
    }

    /// Requeues the commands of an expired batch, if this node proposed it. No duplicate of the
    /// batch can be applied later, since log time never decreases.
    pub(super) fn requeue(&mut self, batch: &CommandBatch<'_>) {
        for (command, reply) in batch.commands.iter().zip(self.finish(&batch.id)).rev() {
            self.queued_bytes += command.len();
            self.queue.push_front((command.to_vec(), reply));
            self.last.0 = new_session();
        }
    }

    /// Forgets the commands whose callers have given up.
    pub(super) fn prune(&mut self) {
        self.queue.retain(|(_, reply)| !reply.is_closed());
        self.queued_bytes = self.queue.iter().map(|(command, _)| command.len()).sum();
        let before = self.inflight.len();
        self.inflight.retain(|_, batch| !batch.replies.iter().all(Reply::is_closed));
        if self.inflight.len() < before {
            // Start a new session: the abandoned batch leaves a gap in the sequence numbers that
            // would soon block this session.
            self.last.0 = new_session();
        }
    }

    /// Abandons the batches in flight, after a snapshot has replaced the log entries that may have
    /// contained them.
    pub(super) fn abandon(&mut self) {
        for reply in std::mem::take(&mut self.inflight).into_values().flat_map(|it| it.replies) {
            let _ = reply.send(Err(SubmitError::Expired));
            self.last.0 = new_session();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Submits a command each millisecond for a second, and answers none. Returns the times at
    /// which batches left.
    fn departures(command_len: usize) -> Vec<u64> {
        let mut proposals = Proposals::new(PublicKey::from_bytes([1; 32]));
        let mut callers = Vec::new();
        let leaves = |millis: &u64| {
            let (reply, caller) = oneshot::channel();
            callers.push(caller);
            proposals.submit(vec![0; command_len], reply, 4 * FULL_BATCH);
            proposals.next_batch(Time::ZERO + Duration::from_millis(*millis), 0).is_some()
        };
        (0..1000).filter(leaves).collect()
    }

    #[test]
    fn commands_do_not_wait_for_a_long_round_trip_and_stay_bounded() {
        let times = departures(100);
        assert_eq!(times[..5], [0, 1, 5, 9, 13]);
        assert_eq!(times.len(), 128);
    }

    #[test]
    fn large_batches_wait_for_an_answer() {
        assert_eq!(departures(FULL_BATCH / 2), [0, 1]);
    }
}
