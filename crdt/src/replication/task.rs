//! The driver, which owns a node's space replicas, its store commits and its links.
//!
//! It runs on its own thread, since it reads the disk, hashes and signs. While one commit is being
//! synced, new changes are batched for the next (group commit). Any number of writers thus share
//! one sync, and a slow disk applies backpressure to users and peers alike.

mod congestion;
mod dispatch;
mod documents;
mod eraser;
mod import;
mod interests;
mod limits;
mod list;
mod opening;
mod partitions;
mod peers;
mod presence;
mod removal;
mod repair;
mod saved_tips;
mod sharing;
mod standing;
mod warnings;

use std::{
    collections::{BTreeMap, VecDeque},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use aether_core::{Protocol as _, PublicKey, SecretKey, Time};
use aether_mesh::{Clock, Node, PeerId, overlay::Interests};
use aether_store::{Batch, CommitError, Durability, Store, Ticket};
use tokio::sync::{broadcast, mpsc, oneshot};

use self::{
    congestion::Congested,
    dispatch::{DISK_CHECK_INTERVAL, DiskCheck},
    list::SpaceList,
    peers::Link,
    removal::{PendingRemoval, SpaceRemovals},
    standing::Observers,
};
pub(crate) use self::{
    interests::subject_of, opening::owner_key, partitions::PartitionRequest,
    presence::PresenceRequest,
};
pub use self::{
    opening::StartError,
    repair::{REPAIRED, RepairError, RepairProgress, Repaired, repair_spaces},
};
use super::{
    ChangedSpaces,
    link::Event,
    proto::replica::{Input, Offered, Output, Replica, WriteError},
    request::{Reply, Request, SpaceEvent, SpaceShared, WriteFailed, Writer, Written},
    storage::{FeedTable, Keyspaces, SpaceStore},
};
use crate::log::proto::{
    id::{EntryId, SpaceId},
    map::Edit,
    time::Wall,
};

/// Maximum bytes batched for the next commit. Above this, no more input is accepted.
const MAX_PENDING_BYTES: usize = 16 << 20;
/// Maximum number of edits drafted together, that is, converted to the operations of new entries.
const MAX_EDITS: usize = 16_384;
/// The most bytes of keys and values that several requests share an entry with. One live value
/// keeps its whole entry from a checkpoint.
const MAX_SHARED_BYTES: usize = 4 << 10;
/// Maximum number of edits waiting to be drafted. Above this, no more requests are read.
const MAX_QUEUED_EDITS: usize = 4 * MAX_EDITS;
/// Minimum number of a space's edits to draft while a commit is in flight: enough to amortize the
/// overhead of an entry. A smaller backlog waits, and shares an entry with later edits.
const MIN_EARLY_DRAFT: usize = 512;
/// How long the next commit may be delayed, so that writers acknowledged by the last commit can
/// write again.
const LINGER: Duration = Duration::from_millis(2);
/// How often the wall clock is re-read, since it can be adjusted: one interval for an idle driver,
/// and one during writes.
const CLOCK_INTERVAL: Duration = Duration::from_secs(30);
const WRITE_CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How long documents may take to flush their edits at shutdown, and how often they are polled.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum unread events per watcher. A slower watcher is notified that it lagged.
const MAX_EVENTS: usize = 1024;

/// The driver's state for an open space.
#[derive(Debug)]
struct OpenSpace {
    replica: Replica<SpaceStore>,
    opened: SpaceShared,
    /// Events for readers. Dropping the sender signals that the space has stopped.
    events: broadcast::Sender<SpaceEvent>,
    /// Edits waiting for the commit in flight.
    edits: VecDeque<(Vec<Edit>, Reply)>,
    /// Callers waiting for a write, by token.
    waiting: BTreeMap<u64, Vec<(Vec<Edit>, Reply)>>,
    offers: BTreeMap<u64, oneshot::Sender<Result<Offered, WriteFailed>>>,
    last_token: u64,
    wake: Option<Time>,
    /// Number of times collections were rebuilt.
    rebuilt: u64,
    /// Whether the space is being closed or deleted, and accepts no more input.
    is_leaving: bool,
    /// Additional state, if the space is a map's partition.
    part: Option<partitions::PartitionState>,
    presence: Option<presence::Listening>,
    search: interests::Search,
    sharing: sharing::Sharing,
}

/// The changes of one commit, in flight or still being batched.
#[derive(Debug, Default)]
struct Commit {
    batch: Batch,
    bytes: usize,
    /// The latest generation of each space's changes in this commit. The batch may hold only
    /// document files for some spaces.
    generations: BTreeMap<SpaceId, u64>,
    tips: BTreeMap<(SpaceId, PublicKey), EntryId>,
    removals: Vec<PendingRemoval>,
}

pub(crate) struct Driver {
    store: Store,
    keyspaces: Keyspaces,
    list: SpaceList,
    saved_tips: saved_tips::SavedTips,
    /// The last entry of each local feed that may be continued.
    tips: BTreeMap<(SpaceId, PublicKey), EntryId>,
    key: SecretKey,
    clock: Clock,
    clock_read_at: Time,
    spaces: BTreeMap<SpaceId, OpenSpace>,
    removals: SpaceRemovals,
    links: BTreeMap<PeerId, Link>,
    congested: Congested,
    /// Without a mesh, as in some tests, there are none.
    pub(super) interests: Option<Interests>,
    /// The node, if its mesh is private. Other meshes have no outsiders.
    pub(super) private_mesh: Option<Node>,
    /// When to look for new participants among the linked outsiders, if there are any.
    outsiders_due: Option<Time>,
    observers: Observers,
    pending: Commit,
    /// Number of edits waiting to be drafted, in all spaces.
    queued_edits: usize,
    committing: Option<(Commit, Ticket)>,
    /// Start time of the commit in flight.
    commit_started: Time,
    /// Number of writers that the last commit acknowledged. The next commit waits until
    /// `linger_until` for that many new writes. Without this wait, most of those writers would miss
    /// it.
    answered: usize,
    linger_until: Time,
    disk: DiskCheck,
    keeper_quota: u64,
    pub(super) changed: Arc<ChangedSpaces>,
    pub(super) unsurveyed: Arc<ChangedSpaces>,
    faults: mpsc::Sender<PeerId>,
    /// The time at which shutdown started.
    stopped: Option<Time>,
}

impl Driver {
    fn now(&self) -> Time {
        self.clock.now()
    }

    /// Runs until all handles are dropped or the node stops, and all requested writes are synced.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<Event>,
        stopping: impl Future<Output = ()>,
    ) {
        let mut stopping = pin!(stopping);
        let mut is_open = true;
        for space in self.spaces.keys().copied().collect::<Vec<_>>() {
            self.offer_to_all(space);
        }
        // Resume deletions left over from the previous run.
        let mut retry_at = self.commit();
        while is_open || self.is_busy() {
            let resume_at = self.resume_paused();
            let mut until =
                resume_at.into_iter().chain(retry_at).fold(self.next_timeout(), Time::min);
            if let Some(stopped) = self.stopped.filter(|_| is_open) {
                if self.has_documents() && self.now() < stopped + FLUSH_TIMEOUT {
                    until = until.min(self.now() + FLUSH_POLL_INTERVAL);
                } else {
                    requests.close();
                }
            }
            if !is_open {
                if !self.has_disk_space() {
                    tracing::warn!("disk full during shutdown: dropping pending writes");
                    break;
                }
                until = until.min(self.now() + DISK_CHECK_INTERVAL);
            }
            let has_capacity = self.pending.bytes < MAX_PENDING_BYTES;
            let accepts_requests = is_open && has_capacity && self.queued_edits < MAX_QUEUED_EDITS;
            tokio::select! {
                done = committed(&mut self.committing), if self.committing.is_some() => {
                    self.on_committed(done);
                }
                request = requests.recv(), if accepts_requests => match request {
                    None => {
                        is_open = false;
                        self.removals.stop();
                    }
                    Some(request) => {
                        self.on_request(request);
                        while self.queued_edits < MAX_QUEUED_EDITS
                            && self.pending.bytes < MAX_PENDING_BYTES
                            && let Ok(request) = requests.try_recv()
                        {
                            self.on_request(request);
                        }
                    }
                },
                Some(event) = events.recv(), if has_capacity => {
                    self.on_event(event);
                    while self.pending.bytes < MAX_PENDING_BYTES
                        && let Ok(event) = events.try_recv()
                    {
                        self.on_event(event);
                    }
                }
                () = &mut stopping, if self.stopped.is_none() => self.stop(),
                () = self.clock.sleep_until(Some(until)) => self.on_timeout(),
            }
            retry_at = self.commit();
        }
        self.save_tips().await;
    }

    fn next_timeout(&self) -> Time {
        let wakes = self.spaces.values().filter_map(|open| open.wake);
        let reviews = self.observers.review_at.into_iter().chain(self.outsiders_due);
        wakes.chain(reviews).fold(self.clock_read_at + CLOCK_INTERVAL, Time::min)
    }

    /// Starts shutdown: notifies subscribers and starts no new work. Documents flush their pending
    /// edits.
    fn stop(&mut self) {
        self.stopped = Some(self.now());
        self.observers = Observers::default();
        for open in self.spaces.values_mut() {
            open.events = broadcast::channel(1).0;
        }
    }

    fn has_documents(&self) -> bool {
        self.spaces.values().any(|open| !open.opened.documents.is_finished())
    }

    /// Whether the next commit should wait for the last commit's writers to write again.
    fn is_lingering(&self) -> bool {
        let drafted = |open: &OpenSpace| open.waiting.values().map(Vec::len).sum::<usize>();
        let waiting: usize =
            self.spaces.values().map(|open| open.edits.len() + drafted(open)).sum();
        self.committing.is_none() && waiting < self.answered && self.now() < self.linger_until
    }

    fn is_busy(&self) -> bool {
        let is_gathered = !self.pending.batch.is_empty();
        let is_asked = self.spaces.values().any(|open| !open.edits.is_empty());
        self.committing.is_some() || is_gathered || is_asked
    }

    /// Sends the wall clock time to all replicas, unless the clock was read less than `at_least`
    /// ago.
    fn refresh_clock(&mut self, at_least: Duration) {
        let now = self.now();
        if now >= self.clock_read_at + at_least {
            self.clock_read_at = now;
            for space in self.spaces.keys().copied().collect::<Vec<_>>() {
                self.handle(space, Input::Wall(wall()));
            }
        }
    }

    fn on_timeout(&mut self) {
        self.refresh_clock(CLOCK_INTERVAL);
        self.review_all();
        self.review_outsiders();
        let now = self.now();
        let due = self.spaces.iter().filter(|(_, open)| open.wake.is_some_and(|wake| wake <= now));
        for space in due.map(|(space, _)| *space).collect::<Vec<_>>() {
            self.handle(space, Input::Timeout);
        }
    }

    fn handle(&mut self, space: SpaceId, input: Input) {
        self.pause_on_congested(space);
        let now = self.now();
        if let Some(open) = self.spaces.get_mut(&space) {
            open.replica.handle(now, input);
            self.drain(space);
        }
    }

    fn drain(&mut self, space: SpaceId) {
        let mut held = None;
        while let Some(output) = self.spaces.get_mut(&space).and_then(|r| r.replica.poll_output()) {
            match output {
                Output::Persist { generation, changes, own } => {
                    self.add_to_commit(space, generation, &changes, own);
                }
                Output::Send { to, message } => self.send_message(space, &to, message),
                Output::Held { position, .. } => held = Some(position),
                Output::Rebuilt => {
                    if let Some(open) = self.spaces.get_mut(&space) {
                        open.rebuilt += 1;
                        open.opened.epoch.fetch_add(1, Ordering::Relaxed);
                    }
                    self.emit(space, SpaceEvent::Rebuilt);
                }
                Output::Dropped => self.erase(),
                Output::Written { token, id } => self.reply_to_writers(space, token, &Ok(id)),
                Output::Offered { token, offered } => self.on_imported(space, token, Ok(offered)),
                Output::Refused { token, why } => self.on_refused(space, token, why),
                Output::Forked { feed, evidence } => {
                    let number = evidence.number();
                    tracing::warn!(%space, author = %feed.author, number, "feed fork detected: an \
                                                                           author signed two \
                                                                           different entries with \
                                                                           the same number");
                }
                Output::Warned(warning) => self.on_warning(space, &warning),
                Output::Outrun { feed } => self.on_outrun(space, feed),
                Output::Unreadable { error } => tracing::error!(
                    %space,
                    error,
                    "failed to read space: writes to it are disabled until a restart; if the disk \
                     corrupted it, repair the data folder"
                ),
                Output::Close { peer, fault } => self.close(space, &peer, fault),
            }
        }
        self.send_notices(space);
        self.refresh_presence(space, held.is_some());
        self.notify_observers(space);
        if let Some(position) = held {
            self.emit(space, SpaceEvent::Synced(position));
        }
        if let Some(open) = self.spaces.get_mut(&space) {
            // A space being removed has no timers: its removal progresses only when commits
            // complete.
            open.wake = open.replica.poll_timeout().filter(|_| !open.is_leaving);
            open.notify_waiters();
            if open.replica.needs_survey() {
                self.unsurveyed.insert(space);
            }
        }
    }

    fn emit(&self, space: SpaceId, event: SpaceEvent) {
        if let Some(open) = self.spaces.get(&space) {
            // There may be no watcher.
            let _ = open.events.send(event);
        }
        self.wake_people(space);
    }

    /// Has the people of a private space looked after.
    fn wake_people(&self, space: SpaceId) {
        if self.spaces.get(&space).is_some_and(|open| open.opened.genesis.is_private()) {
            self.changed.insert(space);
        }
    }

    fn add_to_commit(
        &mut self,
        space: SpaceId,
        generation: u64,
        changes: &crate::log::proto::rows::Changes,
        own: Vec<EntryId>,
    ) {
        let Some(open) = self.spaces.get(&space) else { return };
        let feeds = open.replica.store().catalog().feeds();
        let known = open.opened.feeds.len();
        open.opened.feeds.extend(feeds[known..].iter().map(|known| known.id()));
        let size = |(row, value): (&Vec<u8>, &Option<Vec<u8>>)| {
            row.len() + value.as_ref().map_or(0, Vec::len)
        };
        self.pending.bytes += changes.iter().map(size).sum::<usize>();
        self.pending.generations.insert(space, generation);
        let tips = own.into_iter().map(|own| ((space, own.feed.author), own));
        self.pending.tips.extend(tips);
        open.opened.storage.write(changes, &mut self.pending.batch);
    }

    /// Drafts queued edits and commits the pending batch. If a commit is in flight, only drafts
    /// large backlogs. If work was deferred, returns when to call this again: all writers may be
    /// blocked, in which case nothing else would wake the driver.
    fn commit(&mut self) -> Option<Time> {
        if self.committing.is_some() {
            self.draft_all(MIN_EARLY_DRAFT);
            return None;
        }
        if self.is_lingering() {
            return Some(self.linger_until);
        }
        self.draft_all(1);
        self.sweep();
        if self.pending.batch.is_empty() {
            // The drafted edits changed nothing, but more edits may be queued behind them.
            return self.is_busy().then(|| self.now());
        }
        let mut changes = std::mem::take(&mut self.pending);
        self.track_tips(&mut changes);
        let mut batch = std::mem::take(&mut changes.batch);
        // Wait for disk space instead of failing: later changes depend on this batch, and peers may
        // already know of it.
        batch.wait_for_room();
        let ticket = self.store.commit(batch, Durability::Synced);
        self.committing = Some((changes, ticket));
        self.commit_started = self.now();
        None
    }

    /// Drafts the queued edits of each space that has at least `least` of them.
    fn draft_all(&mut self, least: usize) {
        let has_many = |open: &OpenSpace| {
            let mut edits = 0;
            open.edits.iter().any(|(some, _)| {
                edits += some.len().max(1);
                edits >= least
            })
        };
        let many = self.spaces.iter().filter(|(_, open)| has_many(open));
        for space in many.map(|(space, _)| *space).collect::<Vec<_>>() {
            if self.pending.bytes < MAX_PENDING_BYTES {
                self.draft(space);
            }
        }
    }

    /// Drafts the waiting requests of a space, up to `MAX_EDITS`.
    fn draft(&mut self, space: SpaceId) {
        let mut drafted = 0;
        while drafted < MAX_EDITS && self.pending.bytes < MAX_PENDING_BYTES {
            let Some(count) = self.draft_next(space) else { break };
            drafted += count.max(1);
        }
    }

    /// Drafts the next request, and the small ones that can share its entry. Returns the number of
    /// edits, or `None` if no request waits.
    fn draft_next(&mut self, space: SpaceId) -> Option<usize> {
        let open = self.spaces.get_mut(&space).filter(|open| !open.edits.is_empty())?;
        open.last_token += 1;
        let token = open.last_token;
        let mut edits = Vec::new();
        let mut replies = Vec::new();
        let mut bytes = 0;
        while let Some((next, _)) = open.edits.front() {
            bytes += next.iter().map(|edit| edit.size()).sum::<usize>();
            if !replies.is_empty() && bytes > MAX_SHARED_BYTES {
                break;
            }
            let Some((next, reply)) = open.edits.pop_front() else { break };
            self.queued_edits = self.queued_edits.saturating_sub(next.len());
            edits.extend(next.iter().cloned());
            replies.push((next, reply));
        }
        open.waiting.insert(token, replies);
        let count = edits.len();
        self.handle(space, Input::Edit { token, edits });
        Some(count)
    }

    fn reply_to_writers(
        &mut self,
        space: SpaceId,
        token: u64,
        answer: &Result<Written, WriteFailed>,
    ) {
        let waiting = self.spaces.get_mut(&space).and_then(|open| open.waiting.remove(&token));
        for (_, reply) in waiting.into_iter().flatten() {
            self.answered += 1;
            let _ = reply.send(answer.clone());
        }
    }

    /// Handles a refused write. It may combine the edits of several writers, of which only one is
    /// at fault, so each writer's edits are retried separately.
    fn on_refused(&mut self, space: SpaceId, token: u64, why: WriteError) {
        let Some(open) = self.spaces.get_mut(&space) else { return };
        let Some(waiting) = open.waiting.remove(&token) else {
            return self.on_imported(space, token, Err(why.into()));
        };
        if waiting.len() == 1 || why != WriteError::Overflow {
            for (_, reply) in waiting {
                let _ = reply.send(Err(why.into()));
            }
            return;
        }
        for (edits, reply) in waiting {
            let Some(open) = self.spaces.get_mut(&space) else { return };
            open.last_token += 1;
            let token = open.last_token;
            open.waiting.insert(token, vec![(edits.clone(), reply)]);
            self.handle(space, Input::Edit { token, edits });
        }
    }

    fn on_committed(&mut self, done: Result<(), CommitError>) {
        let Some((mut changes, _)) = self.committing.take() else { return };
        let mut left = std::mem::take(&mut changes.removals);
        let now = self.now();
        self.linger_until = now + (now.since(self.commit_started) / 4).min(LINGER);
        self.answered = 0;
        if let Err(error) = done {
            tracing::error!(
                %error,
                "failed to write spaces to disk: all writes are disabled until a restart"
            );
            left.extend(self.fail());
            return self.abort_removals(left, &error);
        }
        self.saved_tips.on_synced(&self.store);
        for (space, generation) in changes.generations {
            self.handle(space, Input::Persisted { generation });
        }
        self.finish_removals(left);
    }

    /// Fails all replicas and drops the pending batch. That batch depends on the failed commit, so
    /// it must not be written, even if disk space becomes available again.
    fn fail(&mut self) -> Vec<PendingRemoval> {
        let gathered = std::mem::take(&mut self.pending);
        for space in self.spaces.keys().copied().collect::<Vec<_>>() {
            self.handle(space, Input::Failed);
        }
        gathered.removals
    }
}

async fn committed(committing: &mut Option<(Commit, Ticket)>) -> Result<(), CommitError> {
    match committing {
        Some((_, ticket)) => ticket.await,
        None => std::future::pending().await,
    }
}

pub(crate) fn wall() -> Wall {
    Wall::from_millis(Clock::wall_millis())
}

/// Returns an open space, unless it is frozen or being removed.
fn active_space<'a>(
    spaces: &'a mut BTreeMap<SpaceId, OpenSpace>,
    space: &SpaceId,
) -> Option<&'a mut OpenSpace> {
    spaces.get_mut(space).filter(|open| open.is_open())
}

#[cfg(test)]
mod tests;
