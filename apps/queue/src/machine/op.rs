//! The operations in the log, version 1, and their replies.

use std::time::Duration;

use minicbor::{Decode, Encode};

use super::{cursor::Cursor, tx::Tx};
use crate::{
    error::Error,
    model::{
        message::{Delivery, Message, NewMessage, Published},
        queue::{QueueConfig, Signal},
        schedule::Schedule,
        stream::{ConsumerConfig, StreamConfig},
        task::{Pushed, Retry, Task, TaskSpec, TaskState},
    },
};

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Op {
    /// Advances the replicated clock to at least this time, in milliseconds since 1970.
    #[n(0)] Tick(#[n(0)] u64),
    #[n(1)] SetQuota(#[n(0)] u64),
    /// An operation on the stream of this name.
    #[n(2)] Stream(#[n(0)] String, #[n(1)] StreamOp),
    #[n(3)] Task(#[n(0)] TaskOp),
    /// Sets a schedule's next run time. Ignored unless `number` identifies the schedule's current
    /// request for a run time.
    #[n(4)] Plan { #[n(0)] name: String, #[n(1)] number: u64, #[n(2)] next: Option<u64> },
    /// Advances the counters past any task ids and serial numbers that a lost majority may have
    /// issued.
    #[n(5)] Leap,
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum StreamOp {
    #[n(0)] Publish(#[n(0)] NewMessage),
    /// An operation on the consumer of this name.
    #[n(1)] Consumer(#[n(0)] String, #[n(1)] ConsumerOp),
    #[n(2)] Put(#[n(0)] Box<StreamConfig>, #[n(1)] Mode),
    #[n(3)] Delete,
    #[n(4)] Remove(#[n(0)] u64),
    /// Removes one batch of the matching messages in `from..below`.
    #[n(5)] Purge { #[n(0)] filters: Vec<String>, #[n(1)] from: u64, #[n(2)] below: u64 },
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum ConsumerOp {
    #[n(0)] Fetch { #[n(0)] most: u32, #[n(1)] max_bytes: u64 },
    #[n(1)] Ack(#[n(0)] Receipt, #[n(1)] Ack),
    /// Creates or updates the consumer. The number is the stream's id in the snapshot from which
    /// the cursor was computed.
    #[n(2)] Put(#[n(0)] Box<(ConsumerConfig, Cursor)>, #[n(1)] u64, #[n(2)] Mode),
    #[n(3)] Delete,
    /// Marks the consumer as active.
    #[n(4)] Touch,
}

/// Whether a put creates an object, updates it, or does either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub(crate) enum Mode {
    #[n(0)] Create,
    #[n(1)] Update,
    #[n(2)] Either,
}

/// Identifies a delivery. The message's timestamp distinguishes streams that had the same name.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Receipt {
    #[n(0)] pub(crate) sequence: u64,
    #[n(1)] pub(crate) deliveries: u64,
    #[n(2)] pub(crate) time: u64,
}

impl Delivery {
    pub(crate) const fn receipt(&self) -> Receipt {
        let Message { sequence, time, .. } = self.message;
        Receipt { sequence, deliveries: self.deliveries, time }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Ack {
    /// Accepted only for the message's latest delivery.
    #[n(0)] Fenced,
    /// Accepted for any delivery of the message, as in JetStream.
    #[n(1)] Done,
    #[n(2)] Nak(#[n(0)] Duration),
    #[n(3)] Progress,
    #[n(4)] Term,
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum TaskOp {
    #[n(0)] Push(#[n(0)] TaskSpec),
    #[n(1)] Lease(#[n(0)] Demand),
    /// A task's id, the token of its lease, and the lease holder's report.
    #[n(2)] Report(#[n(0)] u64, #[n(1)] u64, #[n(2)] Report),
    /// A task's id, the state that it must be in, and the action to apply.
    #[n(3)] Act(#[n(0)] u64, #[n(1)] Option<TaskState>, #[n(2)] Action),
    #[n(4)] Configure(#[n(0)] String, #[n(1)] QueueConfig),
    #[n(5)] Pause(#[n(0)] String, #[n(1)] Duration),
    #[n(6)] Beat { #[n(0)] worker: String, #[n(1)] queues: Vec<String>, #[n(2)] about: String },
    #[n(7)] Signal(#[n(0)] String, #[n(1)] Signal),
    #[n(8)] Schedule(#[n(0)] String, #[n(1)] Option<Box<Schedule>>),
}

/// A worker's request for tasks.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Demand {
    #[n(0)] pub(crate) worker: String,
    #[n(1)] pub(crate) queues: Vec<String>,
    #[n(2)] pub(crate) most: u32,
    #[n(3)] pub(crate) order: Order,
}

/// How a lease chooses among several queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
#[rustfmt::skip]
pub(crate) enum Order {
    /// The first listed queue that has a task.
    #[n(0)] Listed,
    /// The queue whose next task has the highest priority. On a tie, the oldest task wins.
    #[n(1)] Urgent,
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Report {
    #[n(0)] Complete(#[cbor(n(0), with = "minicbor::bytes")] Vec<u8>),
    #[n(1)] Renew,
    #[n(2)] Fail(#[n(0)] String, #[n(1)] Retry),
    /// Returns the task to its queue after a delay. The attempt isn't counted.
    #[n(3)] Release(#[n(0)] Duration),
    /// Changes the task's priority and its protocol-specific metadata.
    #[n(4)] Amend(#[n(0)] i8, #[n(1)] String),
}

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum Action {
    #[n(0)] Cancel,
    #[n(1)] Redrive,
    #[n(2)] Kill,
    #[n(3)] Discard,
    /// Leases the task to this worker, bypassing the queue order.
    #[n(4)] Claim(#[n(0)] String),
}

#[derive(Debug)]
pub(crate) enum Reply {
    Done,
    Published(Published),
    /// The number of messages removed, and the sequence number to continue from.
    Purged(u64, Option<u64>),
    /// The deliveries, and whether the next message exceeds the remaining byte limit.
    Fetched(Vec<Delivery>, bool),
    Task(TaskReply),
}

/// A reply that a gateway can send.
#[derive(Debug, Encode, Decode)]
#[rustfmt::skip]
pub(crate) enum TaskReply {
    #[n(0)] Done,
    #[n(1)] Pushed(#[n(0)] Pushed),
    #[n(2)] Tasks(#[n(0)] Vec<Task>),
    #[n(3)] Signal(#[n(0)] Signal),
}

impl Tx<'_> {
    pub(super) fn run(&mut self, op: Op) -> Result<Reply, Error> {
        self.spend(1);
        match op {
            Op::Tick(time) => self.meta.time = self.meta.time.max(time),
            Op::Leap => {
                self.meta.serial += 1 << 32;
                self.meta.last_task += 1 << 28;
            }
            Op::SetQuota(bytes) => {
                self.meta.quota = bytes;
                self.raised.push(super::MAINTENANCE.to_vec());
            }
            Op::Stream(name, op) => return self.run_on_stream(name, op),
            Op::Task(op) => return self.run_on_tasks(op).map(Reply::Task),
            Op::Plan { name, number, next } => self.plan(&name, number, next),
        }
        Ok(Reply::Done)
    }

    fn run_on_stream(&mut self, name: String, op: StreamOp) -> Result<Reply, Error> {
        let stream = self.stream(&name);
        match op {
            StreamOp::Publish(new) => return self.publish(&*stream?, new).map(Reply::Published),
            StreamOp::Purge { filters, from, below } => {
                return self.purge(&*stream?, &filters, from..below);
            }
            StreamOp::Consumer(consumer, op) => {
                return self.run_on_consumer(&*stream?, consumer, op);
            }
            StreamOp::Put(config, mode) => self.put_stream(name, *config, mode)?,
            StreamOp::Delete => self.delete_stream(&*stream?),
            StreamOp::Remove(sequence) => self.delete_message(&*stream?, sequence)?,
        }
        Ok(Reply::Done)
    }

    fn run_on_tasks(&mut self, op: TaskOp) -> Result<TaskReply, Error> {
        match op {
            TaskOp::Push(spec) => return self.push(spec).map(TaskReply::Pushed),
            TaskOp::Lease(demand) => return self.lease(&demand).map(TaskReply::Tasks),
            TaskOp::Act(id, state, action) => return self.act(id, state, action),
            TaskOp::Beat { worker, queues, about } => {
                return self.beat(&worker, queues, about).map(TaskReply::Signal);
            }
            TaskOp::Report(id, token, report) => self.report(id, token, report)?,
            TaskOp::Configure(queue, config) => self.configure(&queue, config)?,
            TaskOp::Pause(queue, duration) => self.pause(&queue, duration)?,
            TaskOp::Signal(worker, signal) => self.signal(&worker, signal)?,
            TaskOp::Schedule(name, schedule) => self.set_schedule(&name, schedule)?,
        }
        Ok(TaskReply::Done)
    }
}
