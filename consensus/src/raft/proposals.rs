//! Local commands, from their submission until they are applied.
//!
//! Queued commands are proposed together as one [`CommandBatch`], with a sequence number. Rules:
//!
//! 1. **Once and in order.** A leader appends a batch only in its [`Turn`].
//! 2. **Slow is not lost.** A batch is proposed again only to a new leader, after a snapshot, or
//!    once it is known to be lost. Links deliver in order, so a read is answered after the leader
//!    has got the batch, and a second read after the leader has sent it back. If the log still
//!    lacks it then, a link has broken or the leader has refused it. Later batches were out of
//!    turn, and are lost too.
//! 3. **No gaps.** All batches in flight are of one session, and they are given up only together.

mod batch;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, mem, sync::Arc, time::Duration};

use aether_core::{PublicKey, Time};
use tokio::sync::oneshot::{self, error::TryRecvError};

pub(super) use self::batch::{BatchHead, CommandBatch, Turn};
use super::{pipeline::Pipeline, reads::Waiter};
use crate::{
    env::random_nonce,
    error::SubmitError,
    execution::{
        erased::AnyReply,
        machine::Applied,
        proto::{LASTING, Sessions, Skipped},
    },
    simplex::proto::item::CommandBatchId,
};

/// The number of batches that may always be in flight.
const BURST: usize = 2;
/// The size at which a batch is full. More than [`BURST`] batches are in flight only while all of
/// them are smaller together, so that little waits in the queues of a slow link.
const FULL_BATCH: usize = 512 << 10;
/// The time after which the leader is asked about a batch that isn't in the log. It doubles with
/// each loss in a row, up to the maximum.
const MIN_PATIENCE: Duration = Duration::from_millis(200);
const MAX_PATIENCE: Duration = Duration::from_secs(3);
/// The log time for which a batch is valid, and the most between two batches of a session. Together
/// they are the time after which the group forgets a session, so no valid batch follows a forgotten
/// one.
const LIFETIME: u64 = LASTING / 2;

/// The reply channel of a command.
pub(super) type Reply = oneshot::Sender<Result<Applied<AnyReply>, SubmitError>>;

#[derive(Debug)]
struct Inflight {
    id: CommandBatchId,
    data: Arc<[u8]>,
    replies: Vec<Reply>,
    sent_at: Time,
}

/// A read that follows a batch to the leader.
#[derive(Debug)]
struct Probe {
    batch: CommandBatchId,
    is_second: bool,
    answer: oneshot::Receiver<()>,
}

#[derive(Debug)]
pub(super) struct Proposals {
    me: PublicKey,
    last_id: CommandBatchId,
    /// The time of the last applied entry when the last batch was created.
    last_time: u64,
    queue: VecDeque<(Vec<u8>, Reply)>,
    queued_bytes: usize,
    inflight: VecDeque<Inflight>,
    /// The number of batches in flight that were sent to the current leader, and aren't lost.
    sent: usize,
    pipeline: Pipeline,
    patience: Duration,
    probe: Option<Probe>,
}

fn new_session() -> CommandBatchId {
    CommandBatchId { session: random_nonce(), number: 0 }
}

fn expire(replies: Vec<Reply>) {
    for reply in replies {
        let _ = reply.send(Err(SubmitError::Expired));
    }
}

impl Proposals {
    pub(super) fn new(me: PublicKey) -> Self {
        Self {
            me,
            last_id: new_session(),
            last_time: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
            inflight: VecDeque::new(),
            sent: 0,
            pipeline: Pipeline::new(BURST),
            patience: MIN_PATIENCE,
            probe: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.inflight.is_empty()
    }

    pub(super) fn in_flight(&self) -> impl Iterator<Item = &Arc<[u8]>> + Clone {
        self.inflight.iter().map(|batch| &batch.data)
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

    /// Has all batches in flight proposed again.
    pub(super) fn on_new_leader(&mut self) {
        self.sent = 0;
        self.patience = MIN_PATIENCE;
        self.probe = None;
    }

    /// Whether the next batch needs a new session. The group drops an idle session, and would then
    /// expect its sequence numbers to restart.
    const fn is_session_old(&self, time: u64) -> bool {
        time.saturating_sub(self.last_time) > LIFETIME
    }

    /// Returns when the next batch is due. `time` is that of the last applied entry.
    pub(super) fn next_at(&self, time: u64) -> Option<Time> {
        if self.sent < self.inflight.len() {
            return Some(Time::ZERO);
        }
        let bytes = || self.inflight.iter().map(|batch| batch.data.len()).sum::<usize>();
        let must_wait = self.queue.is_empty()
            || (self.sent >= BURST && bytes() >= FULL_BATCH)
            || (self.sent > 0 && self.is_session_old(time));
        self.pipeline.next_at(self.sent).filter(|_| !must_wait)
    }

    /// Returns the next batch to propose, if one is due.
    pub(super) fn next_batch(&mut self, now: Time, time: u64) -> Option<Arc<[u8]>> {
        self.next_at(time).filter(|at| *at <= now)?;
        if self.sent == self.inflight.len() {
            self.seal_batch(now, time);
        }
        let batch = self.inflight.get_mut(self.sent)?;
        batch.sent_at = now;
        self.sent += 1;
        self.pipeline.on_sent(now);
        Some(batch.data.clone())
    }

    /// Makes a batch of queued commands. Its expiry is based on the log's `time`, so it does not
    /// depend on this node's clock.
    fn seal_batch(&mut self, now: Time, time: u64) {
        let mut commands = Vec::new();
        let mut replies = Vec::new();
        let mut len = 0;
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
            return;
        }
        if self.is_session_old(time) {
            self.last_id = new_session();
        }
        self.last_id.number += 1;
        self.last_time = time;
        let batch = CommandBatch {
            submitter: self.me,
            id: self.last_id,
            expires: time.saturating_add(LIFETIME),
            commands: commands.iter().map(Vec::as_slice).collect(),
        };
        self.inflight.push_back(Inflight {
            id: batch.id,
            data: batch.encode(),
            replies,
            sent_at: now,
        });
    }

    /// Applies rule 2, given the log's unapplied batches. Returns a read that the caller must make.
    pub(super) fn look_for_loss(
        &mut self,
        now: Time,
        unapplied: impl Iterator<Item = CommandBatchId>,
    ) -> Option<Waiter> {
        let is_overdue = |batch: &&Inflight| now >= batch.sent_at + self.patience;
        self.inflight.front().filter(is_overdue)?;
        let logged: Vec<_> = unapplied.filter(|id| id.session == self.last_id.session).collect();
        let place = self.inflight.range(..self.sent).position(|one| !logged.contains(&one.id))?;
        let batch = self.inflight.get(place).filter(is_overdue)?.id;
        let mut is_second = false;
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.batch == batch) {
            if probe.answer.try_recv() == Err(TryRecvError::Empty) {
                return None;
            }
            if probe.is_second {
                self.sent = place;
                self.patience = MAX_PATIENCE.min(2 * self.patience);
                self.probe = None;
                return None;
            }
            is_second = true;
        }
        let (read, answer) = oneshot::channel();
        self.probe = Some(Probe { batch, is_second, answer });
        Some(read)
    }

    /// Returns the reply channels of a batch that is being applied, if this node proposed it.
    pub(super) fn finish(&mut self, id: &CommandBatchId) -> Vec<Reply> {
        let Some(place) = self.inflight.iter().position(|batch| batch.id == *id) else {
            return Vec::new();
        };
        self.sent -= usize::from(place < self.sent);
        self.patience = MIN_PATIENCE;
        self.inflight.remove(place).map(|batch| batch.replies).unwrap_or_default()
    }

    /// Requeues the commands in flight, if a batch of theirs has expired by the log's `time`. No
    /// copy of an expired batch can be applied later, since log time never decreases.
    pub(super) fn on_expired(&mut self, id: &CommandBatchId, time: u64) {
        if self.inflight.iter().all(|batch| batch.id != *id) {
            return;
        }
        if self.last_time.saturating_add(LIFETIME) >= time {
            // A later batch is still valid, and would overtake the requeued commands.
            return self.abandon();
        }
        for Inflight { data, replies, .. } in self.end_session().into_iter().rev() {
            let batch = CommandBatch::decode(&data).expect("the batch was encoded here");
            for (command, reply) in batch.commands.iter().zip(replies).rev() {
                self.queued_bytes += command.len();
                self.queue.push_front((command.to_vec(), reply));
            }
        }
    }

    /// Forgets the commands whose callers have given up.
    pub(super) fn prune(&mut self) {
        self.queue.retain(|(_, reply)| !reply.is_closed());
        self.queued_bytes = self.queue.iter().map(|(command, _)| command.len()).sum();
        if self.inflight.iter().flat_map(|batch| &batch.replies).all(Reply::is_closed) {
            self.abandon();
        }
    }

    /// Takes up a snapshot, which has these `sessions` at the log's `time`. The batches that it has
    /// applied have lost their replies. The others are proposed again.
    pub(super) fn on_snapshot(&mut self, sessions: &Sessions, time: u64) {
        while let Some(head) = self.inflight.front().and_then(|batch| BatchHead::of(&batch.data)) {
            match sessions.check(&head.id, head.expires, time) {
                Ok(()) => break,
                Err(Skipped::Again) => expire(self.finish(&head.id)),
                // The group may have applied it, and forgotten its session since.
                Err(_) => self.abandon(),
            }
        }
        self.on_new_leader();
    }

    /// Gives up the batches in flight, which may or may not take effect.
    fn abandon(&mut self) {
        self.end_session().into_iter().for_each(|batch| expire(batch.replies));
    }

    /// Takes the batches in flight. They leave a gap in the numbers, so a new session begins.
    fn end_session(&mut self) -> VecDeque<Inflight> {
        if !self.inflight.is_empty() {
            self.last_id = new_session();
        }
        self.sent = 0;
        self.probe = None;
        mem::take(&mut self.inflight)
    }
}
