//! A running member of a group: its handle, and the task that drives it.
//!
//! On a slow link, a member sends only about a second's worth of commands ahead of its votes, and
//! further commands wait. A leader's time limit follows the duration of recent blocks, and grows
//! while a slow message is arriving. The submitter of a command above 1 MiB must upload it once for
//! each other validator.

pub(crate) mod barrier;
pub(crate) mod elections;
pub(crate) mod erased;
mod exit;
pub(crate) mod handle;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod joining;
mod linking;
mod links;
pub(crate) mod metrics;
pub(crate) mod options;
mod recovery;
pub(crate) mod redial;
mod starting;
pub(crate) mod status;
pub(crate) mod subscriptions;
mod task;
