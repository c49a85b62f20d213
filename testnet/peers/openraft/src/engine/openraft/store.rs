//! openraft's storage, in memory. The vote, the log and the snapshot are durable at once. A restart
//! takes the state machine back to the snapshot.

use std::{collections::BTreeMap, io::Result, ops::RangeBounds};

use futures::{Stream, TryStreamExt as _};
use openraft::{
    EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, StoredMembership,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    type_config::alias::{
        EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
    },
};

use super::Types;
use crate::{engine::Replica, network::Shared, registers::Registers};

type Snapshot = SnapshotOf<Types, Registers>;
pub(super) type Store = Shared<Contents>;

#[derive(Clone, Default)]
pub(crate) struct Contents {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    entries: BTreeMap<u64, EntryOf<Types>>,
    snapshot: Option<Snapshot>,
    applied: SnapshotMetaOf<Types>,
    registers: Registers,
    /// The number of snapshots received.
    pub(super) installed: usize,
}

impl Store {
    /// Returns what a restart finds, out of the reach of the tasks from before it.
    pub(super) fn reopen(&self) -> Self {
        let mut contents = self.lock().clone();
        let snapshot = contents.snapshot.clone().map(|it| (it.meta, it.snapshot));
        (contents.applied, contents.registers) = snapshot.unwrap_or_default();
        Self::new(contents)
    }

    pub(super) fn replica(&self) -> Replica {
        let Contents { applied, registers, .. } = &*self.lock();
        let voters = applied.last_membership.voter_ids().collect();
        Replica { registers: registers.clone(), voters }
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> Result<Vec<EntryOf<Types>>> {
        Ok(self.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let Contents { purged, entries, .. } = &*self.lock();
        let last_log_id = entries.values().next_back().map(|entry| entry.log_id).or(*purged);
        Ok(LogState { last_purged_log_id: *purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<()> {
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>>,
    {
        self.lock().entries.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> Result<()> {
        self.lock().entries.retain(|index, _| last.is_some_and(|last| *index <= last.index));
        Ok(())
    }

    async fn purge(&mut self, through: LogIdOf<Types>) -> Result<()> {
        let mut contents = self.lock();
        contents.entries.retain(|index, _| *index > through.index);
        contents.purged = Some(through);
        Ok(())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Registers;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let applied = self.lock().applied.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<()>
    where
        S: Stream<Item = Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let Contents { applied, registers, .. } = &mut *self.lock();
            applied.last_log_id = Some(entry.log_id);
            let mut reply = 0;
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(request) => reply = registers.apply(request),
                EntryPayload::Membership(it) => {
                    applied.last_membership = StoredMembership::new(applied.last_log_id, it);
                }
            }
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        it: Registers,
    ) -> Result<()> {
        let mut contents = self.lock();
        (contents.applied, contents.registers) = (meta.clone(), it.clone());
        contents.snapshot = Some(Snapshot { meta: meta.clone(), snapshot: it });
        contents.installed += 1;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        Ok(self.lock().snapshot.clone())
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Registers;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        let Contents { applied, registers, snapshot, .. } = &mut *self.lock();
        Ok(snapshot.insert(Snapshot { meta: applied.clone(), snapshot: registers.clone() }).clone())
    }
}
