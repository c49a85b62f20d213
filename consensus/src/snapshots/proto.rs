//! The schedule and the format of snapshots.

pub mod checkpoints;
pub mod format;
