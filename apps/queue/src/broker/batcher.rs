//! Submits this member's operations in order. Operations that arrive while a command is in flight
//! are batched into the next command. Over a long round trip, that one leaves after [`INTERVAL`]
//! without waiting for the reply, and the group keeps the order.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use aether_consensus::{SubmitError, raft::RaftGroup};
use aether_mesh::memory::Budget;
use futures::{
    FutureExt as _, TryFutureExt as _,
    future::{self, BoxFuture},
};
use tokio::{
    sync::{Notify, mpsc, oneshot, watch},
    time::timeout,
};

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
/// The time between commands, while earlier ones are unanswered.
const INTERVAL: Duration = Duration::from_millis(4);
/// The maximum commands in flight: enough for a round trip of half a second.
const MAX_INFLIGHT: usize = 128;
/// The size of the commands in flight at which the next one waits for a reply.
const MAX_INFLIGHT_BYTES: usize = 256 << 10;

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
    /// The number of items that have left the queue.
    taken: u64,
    /// The number of commands whose items are taken, and not answered yet.
    inflight: usize,
    is_closed: bool,
}

impl Queue {
    fn pop(&mut self) -> Option<Item> {
        let item = self.items.pop_front()?;
        self.bytes -= item.bytes.len();
        self.taken += 1;
        Some(item)
    }
}

/// What commands take of the limits on those in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Load {
    bytes: usize,
    fetches: usize,
}

type Replies = Vec<Result<Reply, Error>>;

/// A command in flight.
struct Inflight<'a> {
    replies: BoxFuture<'a, Result<Replies, SubmitError>>,
    answers: Vec<(bool, Answer)>,
    load: Load,
    /// The number of items that had ever been queued when the command was made.
    queued: u64,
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
        if op.is_none() && queue.items.is_empty() && queue.inflight == 0 {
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
            if queue.items.len() == 1 {
                self.filled.notify_one();
            }
        }
        Pending { reply, is_write: op.is_some() }
    }

    /// Takes the next batch, which fits beside the commands in flight. Also returns its load, and
    /// the number of items ever queued.
    fn take(&self, inflight: Load) -> Option<(Vec<Item>, Load, u64)> {
        let mut queue = self.lock();
        let mut batch = Vec::new();
        let mut load = Load::default();
        while batch.len() < MAX_COMMAND_OPS
            && inflight.fetches + load.fetches < max_fetches()
            && load.bytes < FULL_COMMAND_BYTES
            && let Some(item) = queue.pop()
        {
            load.fetches += usize::from(item.is_fetch);
            load.bytes += item.bytes.len();
            batch.push(item);
        }
        if batch.is_empty() {
            return None;
        }
        queue.inflight += 1;
        Some((batch, load, queue.taken + queue.items.len() as u64))
    }

    pub(super) async fn run(self: Arc<Self>, group: RaftGroup<Machine>) {
        let _closer = Closer(Arc::clone(&self));
        let total = watch::Sender::new(Load::default());
        let (submitted, inflight) = mpsc::channel(MAX_INFLIGHT);
        tokio::join!(self.submit_all(&group, &total, submitted), self.answer_all(&total, inflight));
    }

    async fn submit_all<'a>(
        &self,
        group: &'a RaftGroup<Machine>,
        total: &watch::Sender<Load>,
        submitted: mpsc::Sender<Inflight<'a>>,
    ) {
        let mut changes = total.subscribe();
        let has_room = |all: &Load| all.bytes < MAX_INFLIGHT_BYTES && all.fetches < max_fetches();
        while let Ok(place) = submitted.reserve().await {
            let inflight = *total.borrow();
            let Some((batch, load, queued)) = self.take(inflight) else {
                self.filled.notified().await;
                continue;
            };
            total.send_modify(|all| {
                all.bytes += load.bytes;
                all.fetches += load.fetches;
            });
            let tasks = batch.iter().filter_map(|item| item.task).collect();
            let hidden = hidden_tasks(group, tasks).await;
            let (command, answers) = assemble(batch, hidden.as_deref().unwrap_or_default());
            let replies = match hidden {
                Err(error) => future::err(error).boxed(),
                Ok(_) if command.is_empty() => future::ok(Vec::new()).boxed(),
                Ok(_) => match group.enqueue(&command.into()).await {
                    Ok(applied) => applied.map_ok(|applied| applied.reply).boxed(),
                    Err(error) => future::err(error).boxed(),
                },
            };
            place.send(Inflight { replies, answers, load, queued });
            let _ = timeout(INTERVAL, changes.wait_for(|all| *all == Load::default())).await;
            let _ = changes.wait_for(has_room).await;
            // Callers that just got a reply often submit again, so let them join the next batch.
            tokio::task::yield_now().await;
        }
    }

    async fn answer_all(&self, total: &watch::Sender<Load>, mut all: mpsc::Receiver<Inflight<'_>>) {
        while let Some(Inflight { replies, answers, load, queued }) = all.recv().await {
            match replies.await {
                Ok(replies) => self.answer(answers, replies),
                Err(error) => self.fail(answers, queued, &error.into()),
            }
            self.lock().inflight -= 1;
            total.send_modify(|all| {
                all.bytes -= load.bytes;
                all.fetches -= load.fetches;
            });
        }
    }

    fn answer(&self, answers: Vec<(bool, Answer)>, replies: Replies) {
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

    /// Fails a command's operations, and also those among the first `queued` that still wait, as
    /// they did when the command was submitted.
    fn fail(&self, answers: Vec<(bool, Answer)>, queued: u64, error: &Error) {
        let queue = &mut *self.lock();
        let older = (queue.taken..queued).map_while(|_| queue.pop());
        let all =
            answers.into_iter().map(|(_, answer)| answer).chain(older.map(|item| item.answer));
        all.for_each(|answer| _ = answer.send(Err(error.clone())));
    }
}
