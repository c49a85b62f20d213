//! The state machine: streams with their consumers, and task queues.
//!
//! A [`Command`] is a list of operations. A transaction (`tx`) applies them in order, fires the
//! `timers` that are due, and writes each changed row once. A command scans only a bounded number
//! of rows. Longer work is either continued by a timer in later commands, or computed in advance by
//! the caller from a snapshot.
//!
//! | module | job |
//! |---|---|
//! | `rows` | the layout of all rows |
//! | `streams`, `messages` | creating streams; adding and removing their messages |
//! | `log`, `cursor` | finding messages; a reader's position |
//! | `consumers`, `deliveries` | creating consumers; fetches, acknowledgements and dead letters |
//! | `tasks`, `leases` | producer and operator actions; leases and worker reports |
//! | `lists`, `queues` | the lists that hold tasks; choosing the next task |
//! | `workers`, `schedules` | the worker registry; recurring tasks |
//! | `signals` | notifying callers of changed rows |

pub(crate) mod consumers;
pub(crate) mod cursor;
pub(crate) mod deliveries;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
pub(crate) mod leases;
pub(crate) mod lists;
pub(crate) mod log;
mod messages;
pub(crate) mod op;
pub(crate) mod queues;
pub(crate) mod rows;
pub(crate) mod schedules;
pub(crate) mod signals;
pub(crate) mod streams;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
mod timers;
mod tx;
pub(crate) mod workers;

use std::sync::Arc;

use aether_consensus::{Context, State, StateMachine};
use bytes::Bytes;

use self::{
    op::{Op, Reply},
    rows::RowsMut,
    signals::Signals,
    tx::Tx,
};
use crate::error::Error;

/// The key that is signalled to wake the leader's maintenance task earlier than it had planned.
pub(crate) const MAINTENANCE: &[u8] = b"T";

/// An entry of the broker's log: a sequence of [`Op`]s in CBOR (RFC 8742).
pub(crate) type Command = Bytes;

#[derive(Debug)]
pub(crate) struct Machine(pub(crate) Arc<Signals>);

impl StateMachine for Machine {
    type Command = Command;
    type Reply = Vec<Result<Reply, Error>>;

    fn apply(&self, context: &Context<'_>, command: Command, state: &mut State<'_>) -> Self::Reply {
        let mut decoder = minicbor::Decoder::new(&command);
        let mut ops = Vec::new();
        while decoder.position() < command.len() {
            // Skipping an operation would make this member's state diverge from the others'.
            ops.push(decoder.decode().expect(
                "failed to decode a log entry written by a newer release: upgrade this node",
            ));
        }
        self.0.on_command(context.height);
        apply(state, context.time, ops, &mut |key| self.0.raise(key, context.height))
    }
}

/// Applies a command, and calls `raise` with the key of each changed row that callers may be
/// waiting for.
fn apply(
    rows: &mut dyn RowsMut,
    time: u64,
    ops: Vec<Op>,
    raise: &mut dyn FnMut(&[u8]),
) -> Vec<Result<Reply, Error>> {
    let mut tx = Tx::begin(rows, time);
    let replies = ops.into_iter().map(|op| tx.run(op)).collect();
    tx.fire_timers();
    tx.finish(raise);
    replies
}
