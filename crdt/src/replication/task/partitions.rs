//! Requests from partitioned maps: opening partitions, tracking replication, and freezing.

use std::collections::BTreeSet;

use aether_core::{Hash, PublicKey};
use tokio::sync::oneshot;

use super::{Driver, OpenSpace, SpaceShared, list::SpaceState};
use crate::{
    log::proto::{
        id::{EntryId, SpaceId},
        space::Genesis,
    },
    replication::{
        OpenError,
        proto::{partition::Context, replica::Input, sync::Row},
    },
};

/// A request about a partition. A dropped reply channel means that the partition isn't on this
/// node, or that the request can no longer succeed.
#[derive(Debug)]
pub(crate) enum PartitionRequest {
    /// Opens a partition's space and adds it to the list.
    Open { genesis: Genesis, reply: oneshot::Sender<Result<SpaceShared, OpenError>> },
    /// Opens each of these spaces that is stored on this node.
    OpenStored { spaces: Vec<SpaceId>, reply: oneshot::Sender<Vec<SpaceShared>> },
    /// Returns the highest synced entry number of each feed, and whether that is exact: whether
    /// the copy has what replaced each value that it covers and doesn't show.
    Context { space: SpaceId, reply: oneshot::Sender<(Context, bool)> },
    /// Returns the synced rows and their digest.
    Rows { space: SpaceId, reply: oneshot::Sender<(Vec<Row>, Hash)> },
    /// Returns whether this replica has everything that `rows` describe, and whether `rows`
    /// describe everything that it has.
    Covers { space: SpaceId, rows: Vec<Row>, reply: oneshot::Sender<(bool, bool)> },
    /// Starts anti-entropy with a peer now.
    Compare { space: SpaceId, peer: PublicKey },
    /// Waits until `need` of the peers have synced a local entry, and returns how many have.
    Await {
        space: SpaceId,
        entry: EntryId,
        peers: BTreeSet<PublicKey>,
        need: usize,
        reply: oneshot::Sender<usize>,
    },
    /// Stops accepting entries, and returns the digest once everything is synced.
    Freeze { space: SpaceId, reply: oneshot::Sender<Hash> },
    /// Resumes accepting entries.
    Thaw { space: SpaceId },
    /// Deletes a frozen partition, if it has this digest.
    Drop { space: SpaceId, digest: Hash, reply: oneshot::Sender<Result<(), OpenError>> },
}

/// The state of a partition in addition to its replica.
#[derive(Debug, Default)]
pub(super) struct PartitionState {
    waiters: Vec<AckWaiter>,
    is_frozen: bool,
    /// The freeze request that waits until everything is synced.
    freezing: Option<oneshot::Sender<Hash>>,
}

/// A caller waiting for peers to acknowledge an entry.
#[derive(Debug)]
struct AckWaiter {
    entry: EntryId,
    /// Peers that haven't acknowledged the entry yet.
    peers: BTreeSet<PublicKey>,
    held: usize,
    need: usize,
    reply: oneshot::Sender<usize>,
}

impl OpenSpace {
    /// Whether the space accepts new entries.
    pub(super) fn is_open(&self) -> bool {
        !self.is_leaving && !self.part.as_ref().is_some_and(|part| part.is_frozen)
    }

    /// Replies to the waiters whose conditions are now met.
    pub(super) fn notify_waiters(&mut self) {
        let is_idle = self.replica.is_synced() && self.edits.is_empty() && self.waiting.is_empty();
        let Some(part) = &mut self.part else { return };
        for waiting in &mut part.waiters {
            let before = waiting.peers.len();
            // An acknowledgement remains valid after the peer's session closes.
            waiting.peers.retain(|peer| !self.replica.is_held_by(peer, &waiting.entry));
            waiting.held += before - waiting.peers.len();
        }
        for done in part.waiters.extract_if(.., |one| one.held >= one.need || one.reply.is_closed())
        {
            // The caller may have stopped waiting.
            let _ = done.reply.send(done.held);
        }
        if is_idle && let Some(reply) = part.freezing.take() {
            let _ = reply.send(self.replica.digest());
        }
    }

    /// Whether `rows` describe everything stored here. For two branches of equal length that is
    /// unknown, and the result is `false`; anti-entropy then makes the rows equal.
    fn is_covered_by(&self, rows: &[Row]) -> bool {
        // The rows are sorted.
        let place = |row: &Row| rows.binary_search_by_key(&row.feed(), Row::feed).ok();
        let theirs = |row: &Row| rows.get(place(row)?);
        self.replica.rows().values().all(|ours| match theirs(ours) {
            Some(theirs) => theirs == ours || theirs.top() > ours.top(),
            None => ours.is_empty(),
        })
    }
}

impl Driver {
    /// Returns an open partition, frozen or not.
    fn part(&mut self, space: &SpaceId) -> Option<&mut OpenSpace> {
        self.spaces.get_mut(space).filter(|open| !open.is_leaving && open.part.is_some())
    }

    pub(super) fn on_part(&mut self, part: PartitionRequest) {
        // Send errors are ignored: the caller may be gone.
        match part {
            PartitionRequest::Open { genesis, reply } => {
                let _ = reply.send(self.open_space(genesis, SpaceState::Part));
            }
            PartitionRequest::OpenStored { spaces, reply } => {
                let here = spaces.iter().filter_map(|space| self.open_stored(space));
                let _ = reply.send(here.collect());
            }
            PartitionRequest::Context { space, reply } => {
                if let Some(open) = self.part(&space) {
                    let is_exact = !open.replica.may_lack_replacements();
                    let _ = reply.send((open.replica.held().collect(), is_exact));
                }
            }
            PartitionRequest::Rows { space, reply } => {
                if let Some(open) = self.part(&space) {
                    let digest = open.replica.digest();
                    let _ = reply.send((open.replica.rows().values().cloned().collect(), digest));
                }
            }
            PartitionRequest::Covers { space, rows, reply } => {
                if let Some(open) = self.part(&space) {
                    match open.replica.covers(&rows) {
                        Ok(covers) => drop(reply.send((covers, open.is_covered_by(&rows)))),
                        Err(error) => tracing::error!(%error, "failed to read partition"),
                    }
                }
            }
            PartitionRequest::Compare { space, peer } => {
                self.handle(space, Input::Compare { peer })
            }
            PartitionRequest::Await { space, entry, peers, need, reply } => {
                if let Some(open) = self.part(&space)
                    && let Some(part) = &mut open.part
                {
                    part.waiters.push(AckWaiter { entry, peers, held: 0, need, reply });
                    open.notify_waiters();
                }
            }
            PartitionRequest::Freeze { space, reply } => self.freeze(space, reply),
            PartitionRequest::Thaw { space } => self.thaw(space),
            PartitionRequest::Drop { space, digest, reply } => {
                if let Some(open) = self.part(&space)
                    && !open.is_open()
                    && open.replica.is_synced()
                    && open.replica.digest() == digest
                {
                    self.leave(space, true, Some(reply));
                }
            }
        }
    }

    /// Opens a partition that is stored on this node.
    fn open_stored(&mut self, space: &SpaceId) -> Option<SpaceShared> {
        if let Some(open) = self.part(space) {
            return Some(open.opened.clone());
        }
        let (number, genesis) = self.removals.part(space)?;
        match self.load_space(number, genesis, SpaceState::Part) {
            Ok(opened) => {
                self.removals.reopen(space);
                self.offer_to_all(*space);
                Some(opened)
            }
            Err(error) => {
                tracing::error!(%space, %error, "failed to open partition");
                None
            }
        }
    }

    fn freeze(&mut self, space: SpaceId, reply: oneshot::Sender<Hash>) {
        let Some(part) = self.part(&space).and_then(|open| open.part.as_mut()) else { return };
        part.is_frozen = true;
        part.freezing = Some(reply);
        self.withdraw(space);
        if let Some(open) = self.part(&space) {
            open.notify_waiters();
        }
    }

    fn thaw(&mut self, space: SpaceId) {
        let Some(part) = self.part(&space).and_then(|open| open.part.as_mut()) else { return };
        if std::mem::take(&mut part.is_frozen) {
            part.freezing = None;
            self.offer_to_all(space);
        }
    }
}
