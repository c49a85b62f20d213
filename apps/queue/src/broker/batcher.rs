//! Submits this member's operations in order. Operations that arrive while a command is in flight
//! are batched into the next command.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use aether_consensus::{SubmitError, raft::RaftGroup};
use aether_mesh::memory::Budget;
use tokio::sync::{Notify, oneshot};

use super::reserved::{Names, hidden_tasks};
use crate::{
    error::{Error, Kind, missing},
    machine::{
        Machine,
        op::{ConsumerOp, Op, Reply, Report, StreamOp, TaskOp, TaskReply},
        rows::encode,
    },
};

/// The maximum number of operations in a command.
const MAX_COMMAND_OPS: usize = 2048;
/// Once a command reaches this size, no more operations are added to it. Also the maximum size of
/// one operation.
const FULL_COMMAND_BYTES: usize = 2 << 20;
/// The maximum number of queued operations.
const MAX_QUEUED_OPS: usize = 1 << 16;
/// The maximum total size of queued operations. A node with little memory uses a lower limit.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// The maximum size of the reply to one fetch or lease.
const MAX_FETCHED: usize = 2 << 20;

/// Returns how many fetch and lease replies fit in this node's memory at once.
pub(crate) fn max_fetches() -> usize {
    Budget::global().capacity() / 2 / MAX_FETCHED
}

const fn is_fetch(op: &Op) -> bool {
    matches!(
        op,
        Op::Task(TaskOp::Lease(_)) | Op::Stream(_, StreamOp::Consumer(_, ConsumerOp::Fetch { .. }))
    )
}

type Answer = oneshot::Sender<Result<Reply, Error>>;

/// The future reply to an operation. Dropping it doesn't cancel the operation.
#[derive(Debug)]
pub(crate) struct Pending {
    reply: oneshot::Receiver<Result<Reply, Error>>,
    /// False for a barrier, which only waits for earlier operations.
    is_write: bool,
}

impl Future for Pending {
    type Output = Result<Reply, Error>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let closed = |_| Err(SubmitError::Closed.into());
        let reply =
            Pin::new(&mut self.reply).poll(context).map(|reply| reply.unwrap_or_else(closed));
        if self.is_write { reply.map_err(Error::of_write) } else { reply }
    }
}

#[derive(Debug)]
struct Item {
    /// The encoded operation. Empty for a barrier.
    bytes: Vec<u8>,
    answer: Answer,
    is_fetch: bool,
    /// The task that an ordinary handle refers to by id.
    task: Option<u64>,
}

/// Returns a batch's command and its reply channels, with `false` for barriers. Operations on
/// hidden tasks are answered at once.
fn assemble(batch: Vec<Item>, hidden: &[u64]) -> (Vec<u8>, Vec<(bool, Answer)>) {
    let mut command = Vec::with_capacity(batch.iter().map(|item| item.bytes.len()).sum());
    let mut answers = Vec::with_capacity(batch.len());
    for Item { bytes, answer, task, .. } in batch {
        if let Some(id) = task.filter(|id| hidden.contains(id)) {
            let _ = answer.send(Err(missing(Kind::Task, &id)));
            continue;
        }
        command.extend_from_slice(&bytes);
        answers.push((!bytes.is_empty(), answer));
    }
    (command, answers)
}

#[derive(Debug, Default)]
struct Queue {
    items: VecDeque<Item>,
    bytes: usize,
    is_busy: bool,
    is_closed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Batcher {
    queue: Mutex<Queue>,
    filled: Notify,
}

/// Fails all queued operations when the batcher's task ends.
struct Closer(Arc<Batcher>);

impl Drop for Closer {
    fn drop(&mut self) {
        *self.0.lock() = Queue { is_closed: true, ..Queue::default() };
    }
}

impl Batcher {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues an operation, or a barrier if `op` is `None`.
    pub(super) fn enqueue(&self, op: Option<&Op>, names: Names) -> Pending {
        let (answer, reply) = oneshot::channel();
        let task = match op.map_or(Ok(None), |op| names.check(op)) {
            Ok(task) => task,
            Err(error) => {
                let _ = answer.send(Err(error));
                return Pending { reply, is_write: true };
            }
        };
        let bytes = op.map(encode).unwrap_or_default();
        let max_bytes = MAX_QUEUED_BYTES.min(Budget::global().capacity() / 4);
        let mut queue = self.lock();
        if op.is_none() && !queue.is_busy {
            // Nothing is queued or in flight, so the barrier has nothing to wait for.
            let _ = answer.send(Ok(Reply::Done));
        } else if bytes.len() > FULL_COMMAND_BYTES {
            let reason =
                format!("message or task too large: {} bytes, the limit is 1 MiB", bytes.len());
            let _ = answer.send(Err(Error::Invalid(reason)));
        } else if queue.items.len() >= MAX_QUEUED_OPS || queue.bytes >= max_bytes {
            let _ = answer.send(Err(Error::Busy));
        } else if !queue.is_closed {
            queue.bytes += bytes.len();
            queue.items.push_back(Item { bytes, answer, is_fetch: op.is_some_and(is_fetch), task });
            if !std::mem::replace(&mut queue.is_busy, true) {
                self.filled.notify_one();
            }
        }
        Pending { reply, is_write: op.is_some() }
    }

    /// Takes the next batch. Also returns the number of items still queued.
    fn take(&self) -> (Vec<Item>, usize) {
        let mut queue = self.lock();
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut fetches = 0;
        while batch.len() < MAX_COMMAND_OPS
            && fetches < max_fetches()
            && bytes < FULL_COMMAND_BYTES
            && let Some(item) = queue.items.pop_front()
        {
            fetches += usize::from(item.is_fetch);
            bytes += item.bytes.len();
            batch.push(item);
        }
        queue.bytes -= bytes;
        queue.is_busy = !batch.is_empty();
        (batch, queue.items.len())
    }

    pub(super) async fn run(self: Arc<Self>, group: RaftGroup<Machine>) {
        let _closer = Closer(Arc::clone(&self));
        loop {
            let (batch, left) = self.take();
            if batch.is_empty() {
                self.filled.notified().await;
                continue;
            }
            let tasks = batch.iter().filter_map(|item| item.task).collect();
            let hidden = hidden_tasks(&group, tasks).await;
            let (command, answers) = assemble(batch, hidden.as_deref().unwrap_or_default());
            let applied = match hidden {
                Err(error) => Err(error),
                Ok(_) if command.is_empty() => Ok(Vec::new()),
                Ok(_) => group.submit(&command.into()).await.map(|applied| applied.reply),
            };
            match applied {
                Ok(replies) => self.answer(answers, replies),
                Err(error) => self.fail(answers, left, &error.into()),
            }
            // Callers that just got a reply often submit again, so let them join the next batch.
            tokio::task::yield_now().await;
        }
    }

    fn answer(&self, answers: Vec<(bool, Answer)>, replies: Vec<Result<Reply, Error>>) {
        let mut replies = replies.into_iter();
        for (is_op, answer) in answers {
            let reply = is_op.then(|| replies.next()).flatten().unwrap_or(Ok(Reply::Done));
            // If the caller is gone, release the tasks that were leased to it. Otherwise they would
            // sit idle until their leases expire.
            if let Err(Ok(Reply::Task(TaskReply::Tasks(tasks)))) = answer.send(reply) {
                for task in tasks {
                    let op = TaskOp::Report(task.id, task.token, Report::Release(Duration::ZERO));
                    self.enqueue(Some(&Op::Task(op)), Names::All);
                }
            }
        }
    }

    /// Fails a command's operations, and also the first `older` queued operations, which were
    /// already waiting when the command was submitted.
    fn fail(&self, answers: Vec<(bool, Answer)>, older: usize, error: &Error) {
        let queue = &mut *self.lock();
        let older = queue.items.drain(..older).inspect(|item| queue.bytes -= item.bytes.len());
        let all =
            answers.into_iter().map(|(_, answer)| answer).chain(older.map(|item| item.answer));
        all.for_each(|answer| _ = answer.send(Err(error.clone())));
    }
}
