//! Makes a young group old in seconds, by an election and by large writes.

use anyhow::{Context as _, Result, ensure};

use super::Run;
use crate::{
    http::number,
    proto::plan::Founding,
    workloads::{BULK, NAME},
};

/// A Raft log keeps 4 MiB, so after this much a new member needs a snapshot.
const PAST_LOG: usize = 5 << 20;
/// A group takes a snapshot after 4 MiB of blocks. One that hasn't after this much never will.
const PAST_HOPE: usize = 32 << 20;

impl Run {
    /// Takes the members past an election and a snapshot, if the plan says so.
    pub(super) fn age(&mut self) -> Result<()> {
        let setting = self.plan.setting;
        if !setting.is_aged {
            return Ok(());
        }
        self.count("settings aged");
        self.clients.note("ageing".to_owned());
        if self.is_simplex() {
            let has_elected = matches!(setting.founding, Founding::Elections | Founding::Stakes);
            if !has_elected && setting.voters > 1 {
                self.elect(None, Some(setting.voters - 1))?;
                self.elect(Some(setting.voters - 1), None)?;
            }
            // A ledger's node prunes the blocks before its second-latest snapshot.
            let snapshots = if setting.pruning.is_some() && setting.is_ledger() { 2 } else { 1 };
            (0..snapshots).try_for_each(|_| self.pass_snapshot())?;
        } else {
            (0..PAST_LOG.div_ceil(BULK)).try_for_each(|_| self.write_bulk())?;
        }
        self.clients.note("aged".to_owned());
        Ok(())
    }

    fn pass_snapshot(&mut self) -> Result<()> {
        let before = self.agreed(0, "snapshot")?;
        let mut written = 0;
        while self.agreed(0, "snapshot")? == before {
            ensure!(written < PAST_HOPE, "no snapshot follows {written} bytes of transactions");
            self.write_bulk()?;
            written += BULK;
        }
        Ok(())
    }

    fn write_bulk(&mut self) -> Result<()> {
        self.until(|run| run.workload.age(run.machines[0].api)).context("a large write")
    }

    /// Returns a height from a node's own status of the ledger or chain.
    pub(super) fn agreed(&mut self, node: usize, field: &str) -> Result<u64> {
        let api = self.machines[node].api;
        self.until(|_| number(&api.get(&format!("/v1/groups/{NAME}"))?["agreed"][field]))
    }
}
