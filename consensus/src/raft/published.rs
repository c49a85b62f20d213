//! The status and state snapshots that a replica publishes to its handles.

use std::sync::Arc;

use aether_store::{Keyspace, ReadError};
use tokio::time::Instant;

use super::{
    proto::{Membership, ReplicaId},
    storage::{APPLICATION, Head, Slot, Storage, Table, row_key},
};
use crate::{
    error::SubmitError,
    execution::{changes::ChangeReader, machine::View},
    storage::source::{Changes, RowIter, RowSource, Span},
};

/// The status of a Raft group, as seen by one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// This member.
    pub me: ReplicaId,
    /// The member's current term, which never decreases.
    pub term: u64,
    /// The leader, unless it is unknown or has gone silent.
    pub leader: Option<ReplicaId>,
    /// The index of the last entry applied here.
    pub applied: u64,
    /// The membership as of the last applied entry. Empty until this member has caught up for the
    /// first time.
    pub membership: Arc<Membership>,
}

impl Status {
    /// Whether this member believes that it leads. It may have been deposed without knowing.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    /// Whether this member has finished joining: any previous incarnation is removed, and it is a
    /// voter unless the group has enough voters.
    pub fn has_joined(&self) -> bool {
        let Membership { voters, target, .. } = &*self.membership;
        let mut selves = self.membership.members().filter(|id| id.node == self.me.node);
        (selves.next(), selves.next()) == (Some(&self.me), None)
            && (voters.contains(&self.me) || voters.len() >= usize::from(*target))
    }

    /// Whether the group knows this node only as it was before its data was restored or lost.
    pub fn has_lost_vote(&self) -> bool {
        let mut selves = self.membership.members().filter(|id| id.node == self.me.node).peekable();
        selves.peek().is_some() && selves.all(|id| *id != self.me)
    }
}

/// The changes of one or more entries that may not have reached the store yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Layer {
    pub(super) rows: Changes,
    pub(super) sessions: Changes,
}

/// A replica's latest state.
///
/// The table in the store is never ahead of the published state, and lacks only the changes in
/// `layers`. So a store snapshot taken while this value is borrowed is consistent with these
/// layers.
#[derive(Debug)]
pub(super) struct Published {
    pub(super) status: Status,
    pub(super) head: Head,
    /// Oldest first.
    pub(super) layers: Vec<Arc<Layer>>,
    pub(super) changes: ChangeReader,
    /// The time by the voters' clocks, and when they were read.
    pub(super) clock: (u64, Instant),
    /// Whether other voters' full disks keep the group from taking writes.
    pub(super) lacks_room: bool,
    /// The reason for which the replica has stopped.
    pub(super) stopped: Option<SubmitError>,
}

/// A table in the store, overlaid with unwritten changes.
#[derive(Clone, Debug)]
pub(super) struct Layered {
    stored: aether_store::Snapshot,
    keyspace: Keyspace,
    table: Table,
    pub(super) layers: Vec<Arc<Layer>>,
}

impl Layered {
    pub(super) fn new(storage: &Storage, table: Table, layers: Vec<Arc<Layer>>) -> Self {
        Self {
            stored: storage.store.snapshot_of(&[&storage.rows]),
            keyspace: storage.rows.clone(),
            table,
            layers,
        }
    }

    /// Iterates over the application's rows or the sessions.
    pub(super) fn iter_space(&self, space: u8, span: Span<'_>) -> RowIter<'_> {
        let prefix = row_key(self.table, space, &[]);
        let stored = self.stored.range(&self.keyspace, span.under(&prefix));
        self.layers.iter().fold(span.of_scan(stored, prefix.len()), |below, layer| {
            let changes = if space == APPLICATION { &layer.rows } else { &layer.sessions };
            span.overlay(below, changes.range::<[u8], _>(span.bounds()))
        })
    }
}

impl RowSource for Layered {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        if let Some(value) = self.layers.iter().rev().find_map(|layer| layer.rows.get(key)) {
            return Ok(value.clone());
        }
        let stored = self.stored.get(&self.keyspace, &row_key(self.table, APPLICATION, key))?;
        Ok(stored.map(|value| value.to_vec()))
    }

    fn iter(&self, span: Span<'_>) -> RowIter<'_> {
        self.iter_space(APPLICATION, span)
    }
}

/// The state of a Raft group as of one log entry. Taking a snapshot is nearly free, and reading it
/// delays no writer. Drop it soon: while it exists, the disk retains the old values of overwritten
/// rows.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(super) rows: Layered,
    pub(super) head: Head,
    pub(super) term: u64,
}

impl Snapshot {
    pub(super) fn new(storage: &Storage, published: &Published) -> Result<Self, SubmitError> {
        if let Some(reason) = &published.stopped {
            return Err(reason.clone());
        }
        Ok(Self::of(storage, published))
    }

    fn of(storage: &Storage, published: &Published) -> Self {
        let rows = Layered::new(storage, published.head.table, published.layers.clone());
        Self { rows, head: published.head.clone(), term: published.status.term }
    }

    /// Returns the last state of a replica that may have stopped, unless its table has since
    /// changed.
    pub(super) fn last(
        storage: &Storage,
        slot: Slot,
        published: &Published,
    ) -> Result<Self, SubmitError> {
        let snapshot = Self::of(storage, published);
        let Some(reason) = &published.stopped else { return Ok(snapshot) };
        // Check the head after taking the snapshot: a table is never changed or deleted before its
        // head is.
        let is_intact = storage.head(slot).is_ok_and(|stored| {
            stored.table == snapshot.head.table && stored.applied.last.index <= snapshot.index()
        });
        if is_intact { Ok(snapshot) } else { Err(reason.clone()) }
    }

    /// Returns the index of the last entry in the snapshot.
    pub const fn index(&self) -> u64 {
        self.head.applied.last.index
    }

    /// Reads the snapshot on this thread, which blocks on the disk for uncached rows.
    ///
    /// # Errors
    /// A row can't be read.
    pub fn read<T>(&self, ask: impl FnOnce(&View<'_>) -> T) -> Result<T, SubmitError> {
        let view = View::new(&self.rows, self.index());
        let answer = ask(&view);
        view.failure().map_or(Ok(answer), |reason| Err(SubmitError::Read { reason }))
    }
}
