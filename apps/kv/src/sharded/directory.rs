//! The directory: the Raft group that stores a map's table. Its members are the map's nodes.
//!
//! The state machine is only a compare-and-swap register. The node that changes the table computes
//! the new table, so placement rules can differ between releases. Row format, version 1: `epoch`,
//! and `table` as JSON.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_consensus::{
    Context, State, StateMachine, SubmitError,
    raft::{RaftGroup, Snapshot},
};
use aether_mesh::{PeerId, identity::peer_id};

use super::table::{Report, Table};
use crate::error::Error;

const EPOCH: &[u8] = b"epoch";
const TABLE: &[u8] = b"table";

#[derive(Debug)]
pub(super) struct Register;

impl StateMachine for Register {
    /// The next epoch, and its table.
    type Command = (u64, String);
    /// Whether the swap succeeded.
    type Reply = bool;

    fn apply(&self, _: &Context<'_>, (epoch, table): (u64, String), state: &mut State<'_>) -> bool {
        let is_next = epoch == state.read::<u64>(EPOCH).unwrap_or(0) + 1;
        if is_next {
            state.write(EPOCH, &epoch);
            state.put(TABLE, table.into_bytes());
        }
        is_next
    }
}

#[derive(Debug)]
pub(super) struct Directory {
    pub(super) group: RaftGroup<Register>,
    /// The log index at which the table was last read, and the parsed table.
    cached: Mutex<(u64, Arc<Table>)>,
    /// The reports to include in the next table update, by shard number.
    reports: Mutex<Vec<(usize, Report)>>,
    /// A lock held while reports are submitted, so that later reports accumulate into one batch.
    turn: tokio::sync::Mutex<()>,
}

fn read_table(snapshot: &Snapshot) -> Result<Arc<Table>, Error> {
    let table = snapshot.read(|view| view.get(TABLE))?.map(|json| serde_json::from_slice(&json));
    let unknown = |_| SubmitError::Read {
        reason: "the shard table was written by a newer release: upgrade this node".to_owned(),
    };
    Ok(Arc::new(table.transpose().map_err(unknown)?.unwrap_or_default()))
}

impl Directory {
    pub(super) fn new(group: RaftGroup<Register>) -> Self {
        Self { group, cached: Mutex::default(), reports: Mutex::default(), turn: ().into() }
    }

    /// Returns this node's copy of the table.
    pub(super) fn table(&self) -> Result<Arc<Table>, Error> {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        if self.group.status()?.applied != cached.0 {
            let snapshot = self.group.local_snapshot()?;
            *cached = (snapshot.index(), read_table(&snapshot)?);
        }
        Ok(Arc::clone(&cached.1))
    }

    /// Like [`table`](Self::table), but also works after the directory has stopped on this node.
    pub(super) fn last_table(&self) -> Result<Arc<Table>, Error> {
        self.table().or_else(|_| read_table(&self.group.last_snapshot()?))
    }

    /// Returns the current table. Linearizable.
    pub(super) async fn current(&self) -> Result<Arc<Table>, Error> {
        self.group.snapshot().await?;
        self.table()
    }

    /// Whether the directory began on this node and got no table. None will come from elsewhere.
    pub(super) async fn lacks_first_table(&self) -> bool {
        let is_missing = |table: Arc<Table>| table.epoch == 0;
        // After a crash, the table may be in the log and not yet in this node's copy.
        self.group.began_here()
            && self.table().is_ok_and(is_missing)
            && self.current().await.is_ok_and(is_missing)
    }

    /// Returns the group's members, as this node knows them.
    pub(super) fn members(&self) -> Result<BTreeSet<PeerId>, Error> {
        Ok(self.group.status()?.membership.members().map(|id| peer_id(&id.node)).collect())
    }

    /// Waits until the table is newer than `epoch`, the members change, or `timeout` elapses.
    pub(super) async fn changed(&self, epoch: u64, timeout: Duration) {
        let Ok(applied) = self.group.status().map(|status| status.applied) else { return };
        if self.table().is_ok_and(|table| table.epoch == epoch) {
            let changed = self.group.wait_for(|status| status.applied != applied);
            let _ = tokio::time::timeout(timeout, changed).await;
        }
    }

    /// Applies a report to the table, batched with all other waiting reports. A report may get
    /// lost, in which case the agent sends it again in its next round.
    pub(super) async fn report(&self, number: usize, report: Report) -> Result<(), Error> {
        let waiting = || self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        waiting().push((number, report));
        let _turn = self.turn.lock().await;
        let reports = std::mem::take(&mut *waiting());
        let enter = |table: &mut Table| {
            reports.iter().for_each(|(number, report)| table.shards[*number].enter(report));
            Ok(())
        };
        if reports.is_empty() { Ok(()) } else { self.update(enter).await }
    }

    /// Changes the table atomically. `change` runs again after a conflicting update.
    pub(super) async fn update<T>(
        &self,
        mut change: impl FnMut(&mut Table) -> Result<T, Error>,
    ) -> Result<T, Error> {
        loop {
            let current = self.current().await?;
            let mut next = Table::clone(&current);
            let result = change(&mut next)?;
            if next == *current {
                return Ok(result);
            }
            next.epoch = current.epoch + 1;
            let text = serde_json::to_string(&next).expect("a table always serializes to JSON");
            if self.group.submit(&(next.epoch, text)).await?.reply {
                return Ok(result);
            }
        }
    }
}
