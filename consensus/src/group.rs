//! A running member: its handle, and the task that drives the features below.

pub(crate) mod elections;
pub(crate) mod handle;
pub(crate) mod joining;
mod links;
pub(crate) mod metrics;
pub(crate) mod options;
pub(crate) mod status;
mod task;
