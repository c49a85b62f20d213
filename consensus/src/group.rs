//! A running member of a group: its handle, and the task that drives it.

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
