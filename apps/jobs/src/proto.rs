//! The planner, which decides what runs where.
//!
//! A job's [`State`] is its journal, replayed. [`State::step`] takes what the workers have reported
//! and returns the next entries. The coordinator appends those, and only then tells each worker
//! which attempts it should have. So a successor needs nothing but the journal, and it inherits the
//! attempts that are running.
//!
//! The rules:
//!
//! 1. A task's output is accepted when enough nodes have reported it: one, unless it is verified.
//! 2. An output that is still needed, and that no live node holds, is made again.
//! 3. When an accepted output is replaced by a different one, all later phases start over.
//! 4. Staged input and the final output are on two nodes, if two can store them.
//! 5. An absent node that the job can't do without is awaited, and then named.
//! 6. A coordinator that was replaced is absent until it answers.

mod entry;
mod needs;
mod order;
mod plan;
mod report;
mod state;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    entry::{AttemptId, Ended, Entry, Outcome, Output, Presence, Record, Submission},
    order::{Order, Source, Work},
    plan::End,
    state::State,
};
