//! The workloads, one per module.

mod api;
pub mod blob;
pub mod cdn;
pub mod consensus;
pub mod crdt;
pub mod dashboard;
pub mod distance;
pub mod documents;
#[cfg(feature = "evm")]
pub mod evm;
pub mod gossip;
pub mod jobs;
pub mod kv;
pub mod ledger;
pub(crate) mod mesh;
pub mod pipelines;
pub(crate) mod program;
pub mod queue;
mod replication;
mod runs;
pub mod service;
pub mod shards;
pub(crate) mod smoke;
pub mod soak;
mod testnet;
pub mod transfer;

/// The number and duration of the runs for each measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// The number of runs; the median is reported.
    pub runs: u32,
    /// Whether to use short runs, for a quick check.
    pub quick: bool,
}

impl Effort {
    /// Returns the duration of a timed step, in seconds.
    pub fn seconds(self) -> u64 {
        if self.quick { 2 } else { 10 }
    }

    /// Describes the number and length of the runs, for the report.
    pub fn describe(self) -> String {
        let quick = if self.quick { ", quick" } else { "" };
        let build = if cfg!(debug_assertions) { ", debug build" } else { "" };
        format!("median of {} runs{quick}{build}", self.runs)
    }
}

/// How much data a workload has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Full,
    Quick,
    /// Just enough to take every step, also in a debug build.
    Smoke,
}

impl Size {
    pub(crate) fn new(is_quick: bool) -> Self {
        if is_quick { Self::Quick } else { Self::Full }
    }
}
