//! Removing spaces: closing them, and deleting their data.
//!
//! A removal is first written to the list of spaces, in one commit with all earlier writes to the
//! space, and takes effect once that commit is synced. So acknowledged writes are durable, and the
//! removal is atomic even if the node is killed.
//!
//! Removing the control space of a partitioned map also removes its local partitions.
//!
//! The number of a deleted space moves to a separate list, and its rows are removed in batches that
//! are added to other commits (the sweep). If the node is killed, the sweep resumes at startup. The
//! number isn't reused while rows may remain, nor before the next restart, since handles to the
//! space may still exist. Finally the [eraser](super::eraser) takes the rows out of all files.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    ops::Bound,
};

use aether_store::{CommitError, ReadError};
use tokio::sync::oneshot;

use super::{
    Driver, OpenSpace, PartitionRequest, Request, SpaceEvent, SpaceShared, WriteFailed,
    eraser::Eraser,
    list::{SpaceRecord, SpaceState},
};
use crate::{
    log::proto::{
        id::{FeedId, SpaceId},
        space::Genesis,
    },
    replication::{
        OpenError,
        proto::partition::{MAX_PARTITIONS, genesis_of},
    },
};

/// Maximum number of rows removed per batch.
const MAX_ROWS: usize = 4096;
/// Approximate maximum of bytes read per batch.
const MAX_BYTES: usize = 4 << 20;

/// The state of closed and deleted spaces.
#[derive(Debug)]
pub(super) struct SpaceRemovals {
    closed: BTreeMap<SpaceId, SpaceRecord>,
    /// Numbers of deleted spaces that may still have rows.
    sweeping: VecDeque<u32>,
    /// Sweep progress of the first deleted space: keyspace index, and last key removed.
    swept: (usize, Vec<u8>),
    /// The deleted spaces that are partitions, with the bytes removed so far.
    partitions: BTreeMap<u32, u64>,
    /// Started when it first has work.
    eraser: Option<Eraser>,
    /// The number of the next space.
    next: u32,
    /// Spaces whose list record is about to change, and the requests that wait for that change.
    in_progress: BTreeSet<SpaceId>,
    deferred: VecDeque<Request>,
    /// Whether the driver is stopping. The next run finishes the sweep.
    is_stopping: bool,
}

/// A space that is being closed or deleted.
#[derive(Debug)]
pub(super) struct PendingRemoval {
    space: SpaceId,
    /// The list record that marks the space as closed. Not stored in this form if the space is
    /// being deleted.
    listed: SpaceRecord,
    deletes: bool,
    reply: Option<Reply>,
}

/// The reply channel of a removal.
type Reply = oneshot::Sender<Result<(), OpenError>>;

impl SpaceRemovals {
    /// Creates the state from the numbers of the spaces that are still to be swept.
    pub(super) fn new(rest: BTreeSet<u32>) -> Self {
        Self {
            closed: BTreeMap::new(),
            next: rest.last().map_or(0, |last| last.saturating_add(1)),
            sweeping: rest.into_iter().collect(),
            swept: Default::default(),
            partitions: BTreeMap::new(),
            eraser: None,
            in_progress: BTreeSet::new(),
            deferred: VecDeque::new(),
            is_stopping: false,
        }
    }

    /// Marks a space number as used.
    pub(super) fn reserve_number(&mut self, number: u32) {
        self.next = self.next.max(number.saturating_add(1));
    }

    pub(super) fn close(&mut self, listed: SpaceRecord) {
        self.closed.insert(listed.genesis.space_id(), listed);
    }

    pub(super) fn is_closed(&self, space: &SpaceId) -> bool {
        self.closed.contains_key(space)
    }

    pub(super) fn closed(&self) -> Vec<Genesis> {
        let is_users = |(space, listed): &(&SpaceId, &SpaceRecord)| {
            listed.listing != SpaceState::Part && !self.in_progress.contains(*space)
        };
        let closed = self.closed.iter().filter(is_users);
        closed.map(|(_, listed)| listed.genesis.clone()).collect()
    }

    /// Whether the space is the closed control space of a map.
    pub(super) fn is_map(&self, space: &SpaceId) -> bool {
        self.closed.get(space).is_some_and(|listed| listed.listing == SpaceState::ClosedMap)
    }

    /// Returns the number and genesis of a partition that is stored but not open.
    pub(super) fn part(&self, space: &SpaceId) -> Option<(u32, Genesis)> {
        let listed = self.closed.get(space).filter(|_| !self.in_progress.contains(space))?;
        (listed.listing == SpaceState::Part).then(|| (listed.number, listed.genesis.clone()))
    }

    /// Returns the number for a space being opened: its old one if it was closed, or a new one.
    pub(super) fn number_of(&self, space: &SpaceId) -> u32 {
        self.closed.get(space).map_or(self.next, |listed| listed.number)
    }

    pub(super) fn reopen(&mut self, space: &SpaceId) {
        self.closed.remove(space);
    }

    pub(super) fn defer(&mut self, request: Request) {
        self.deferred.push_back(request);
    }

    pub(super) const fn stop(&mut self) {
        self.is_stopping = true;
    }
}

/// Sends a reply, if the caller is still waiting.
fn respond(reply: Option<Reply>, answer: Result<(), OpenError>) {
    if let Some(reply) = reply {
        let _ = reply.send(answer);
    }
}

impl OpenSpace {
    /// Returns the space's list record.
    fn listed(&self) -> SpaceRecord {
        let listing = match (&self.part, self.opened.is_map) {
            (Some(_), _) => SpaceState::Part,
            (None, true) => SpaceState::Map,
            (None, false) => SpaceState::Open,
        };
        let SpaceShared { storage, genesis, .. } = &self.opened;
        SpaceRecord { listing, number: storage.number(), genesis: genesis.clone() }
    }
}

impl Driver {
    /// Whether a request must wait for a removal in progress.
    pub(super) fn must_defer(&self, request: &Request) -> bool {
        let space = match request {
            Request::Open { genesis, .. }
            | Request::Partition(PartitionRequest::Open { genesis, .. }) => genesis.space_id(),
            Request::Leave { space, .. } | Request::Reopen { space, .. } => *space,
            _ => return false,
        };
        self.removals.in_progress.contains(&space)
    }

    /// Closes or deletes a space and, for a map's control space, its local partitions.
    pub(super) fn leave(&mut self, space: SpaceId, deletes: bool, reply: Option<Reply>) {
        let open = self.spaces.get(&space);
        let closed = self.removals.closed.get(&space).cloned();
        let Some(listed) = open.map(OpenSpace::listed).or(closed) else {
            let name = space.to_string();
            return respond(reply, Err(OpenError::NotFound { name }));
        };
        if open.is_none() && !deletes {
            return respond(reply, Ok(()));
        }
        if listed.listing.opened() == SpaceState::Map {
            for part in (0..MAX_PARTITIONS).map(|n| genesis_of(&listed.genesis, n).space_id()) {
                let is_here = self.spaces.contains_key(&part) || self.removals.is_closed(&part);
                if is_here && !self.removals.in_progress.contains(&part) {
                    self.leave(part, deletes, None);
                }
            }
        }
        self.quiesce(space);
        let listed = SpaceRecord { listing: listed.listing.closed(), ..listed };
        match deletes {
            true => self.list.delete(&listed, &mut self.pending.batch),
            false => self.list.put(&listed, &mut self.pending.batch),
        }
        self.pending.batch.use_reserve();
        self.removals.in_progress.insert(space);
        self.pending.removals.push(PendingRemoval { space, listed, deletes, reply });
    }

    /// Closes a space's sessions and stops accepting users' writes.
    fn quiesce(&mut self, space: SpaceId) {
        let Some(open) = self.spaces.get_mut(&space) else { return };
        open.is_leaving = true;
        self.observers.leave(&space);
        for (edits, reply) in mem::take(&mut open.edits) {
            self.queued_edits = self.queued_edits.saturating_sub(edits.len());
            let _ = reply.send(Err(WriteFailed::Left));
        }
        self.withdraw(space);
    }

    /// Completes removals whose list records and earlier writes are synced.
    pub(super) fn finish_removals(&mut self, left: Vec<PendingRemoval>) {
        for PendingRemoval { space, listed, deletes, reply } in left {
            self.removals.in_progress.remove(&space);
            let number = listed.number;
            if deletes && listed.listing == SpaceState::Part {
                self.removals.partitions.insert(number, 0);
            }
            if let Some(open) = self.spaces.remove(&space) {
                open.opened.storage.leave();
                // There may be no reader.
                let _ = open.events.send(SpaceEvent::Left);
                let goes_on =
                    |feed: &FeedId| !open.replica.has_failed() && open.replica.continues(feed);
                self.tips.retain(|(of, _), tip| *of != space || goes_on(&tip.feed));
                self.removals.close(listed);
            }
            if deletes {
                self.forget_share(space);
                self.removals.closed.remove(&space);
                self.tips.retain(|(of, _), _| *of != space);
                self.removals.sweeping.push_back(number);
            }
            respond(reply, Ok(()));
        }
        self.resume();
    }

    /// Cancels removals because the list can't be written. All spaces stay as they are.
    pub(super) fn abort_removals(&mut self, left: Vec<PendingRemoval>, why: &CommitError) {
        self.removals.sweeping.clear();
        self.removals.swept = Default::default();
        for PendingRemoval { space, reply, .. } in left {
            self.removals.in_progress.remove(&space);
            if let Some(open) = self.spaces.get_mut(&space) {
                open.is_leaving = false;
            }
            respond(reply, Err(why.clone().into()));
        }
        self.resume();
    }

    fn resume(&mut self) {
        for request in mem::take(&mut self.removals.deferred) {
            self.on_request(request);
        }
    }

    pub(super) fn reopen(&mut self, space: &SpaceId) -> Result<SpaceShared, OpenError> {
        let closed = self.removals.closed.get(space).cloned();
        let Some(listed) = closed.or_else(|| self.spaces.get(space).map(OpenSpace::listed)) else {
            return Err(OpenError::NotFound { name: space.to_string() });
        };
        self.open_space(listed.genesis, listed.listing.opened())
    }

    /// Removes a batch of a deleted space's rows. No commit is in flight and the space gets no more
    /// writes, so the scan misses nothing.
    pub(super) fn sweep(&mut self) {
        self.erase();
        let Some(number) = self.removals.sweeping.front().copied() else { return };
        if self.removals.is_stopping {
            return;
        }
        self.pending.batch.use_reserve();
        let (mut rows, mut bytes) = (0, 0);
        let (from, last) = mem::take(&mut self.removals.swept);
        let below = number.saturating_add(1).to_be_bytes();
        let keyspaces = self.keyspaces.all();
        for (at, keyspace) in keyspaces.iter().enumerate().skip(from) {
            // Restarting from the first key would scan past all rows removed so far.
            let start = match at == from && !last.is_empty() {
                true => Bound::Excluded(&last[..]),
                false => Bound::Included(&number.to_be_bytes()[..]),
            };
            for row in keyspace.range::<&[u8]>((start, Bound::Excluded(&below[..]))) {
                let key = match row {
                    Ok((key, value)) => {
                        bytes += value.len();
                        key.to_vec()
                    }
                    Err(ReadError::Corrupt { key, .. }) => key,
                    Err(error) => {
                        tracing::error!(
                            %error,
                            "failed to remove a deleted space's data: will retry after a restart"
                        );
                        self.removals.sweeping.pop_front();
                        return;
                    }
                };
                rows += 1;
                self.pending.bytes += key.len();
                self.pending.batch.remove(keyspace, &key[..]);
                if rows == MAX_ROWS || bytes >= MAX_BYTES {
                    self.removals.swept = (at, key);
                    self.removals.partitions.entry(number).and_modify(|gone| *gone += bytes as u64);
                    return;
                }
            }
        }
        // The list is written before the rows, so the marker needs an earlier commit.
        if from < keyspaces.len() && self.is_worth_erasing(number, bytes as u64) {
            self.keyspaces.add_marker(number, &mut self.pending.batch);
            rows += 1;
        }
        if rows > 0 {
            self.removals.swept = (keyspaces.len(), Vec::new());
            return;
        }
        self.removals.partitions.remove(&number);
        self.list.mark_swept(number, &mut self.pending.batch);
        self.removals.sweeping.pop_front();
    }

    /// Whether a space whose last `bytes` were just swept needs an erasure. A partition has only
    /// moved, or is erased with its map's control space, so it needs one only to free much space.
    fn is_worth_erasing(&self, number: u32, bytes: u64) -> bool {
        let stored: u64 = self.keyspaces.all().iter().map(|keyspace| keyspace.disk_bytes()).sum();
        self.removals.partitions.get(&number).is_none_or(|gone| gone + bytes > stored / 4)
    }

    /// Has deleted rows erased from the store's files, if there are any.
    pub(super) fn erase(&mut self) {
        if !self.keyspaces.has_markers() {
            return;
        }
        if self.removals.eraser.is_none() {
            match Eraser::start(self.store.clone(), self.keyspaces.clone()) {
                Ok(eraser) => self.removals.eraser = Some(eraser),
                Err(error) => tracing::warn!(%error, "failed to start erasing data: will retry"),
            }
        }
        self.removals.eraser.iter().for_each(Eraser::wake);
    }
}
