//! Request handling.

use std::{collections::BTreeSet, time::Duration};

use aether_core::Time;
use aether_store::CommitError;
use tokio::sync::oneshot;

use super::{
    Driver, OpenSpace, Reply, Request, SpaceShared, WRITE_CLOCK_INTERVAL, WriteFailed,
    active_space, list::SpaceState,
};
use crate::{
    log::proto::id::SpaceId,
    replication::{Member, SpaceStore, Status, SyncState, proto::replica::Replica, request::Job},
};

/// Free disk space required to accept users' writes, in bytes.
const MIN_FREE_BYTES: u64 = 1 << 20;
/// How long the result of a disk space check is cached.
pub(super) const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The result of the last disk space check.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskCheck {
    has_space: bool,
    checked_at: Time,
}

impl DiskCheck {
    pub(super) const UNKNOWN: Self = Self { has_space: true, checked_at: Time::ZERO };
}

impl Driver {
    pub(super) fn on_request(&mut self, request: Request) {
        self.refresh_clock(WRITE_CLOCK_INTERVAL);
        if self.must_defer(&request) {
            return self.removals.defer(request);
        }
        if self.stopped.is_some() && !request.is_document_flush() {
            // The caller sees its reply channel close.
            return;
        }
        self.dispatch(request);
    }

    fn dispatch(&mut self, request: Request) {
        match request {
            // Send errors are ignored: the caller may be gone.
            Request::Edit { reply, .. } | Request::Write { reply, .. }
                if !self.has_disk_space() =>
            {
                let _ = reply.send(Err(WriteFailed::DiskFull));
            }
            Request::Offer { reply, .. } if !self.has_disk_space() => {
                let _ = reply.send(Err(WriteFailed::DiskFull));
            }
            Request::Open { genesis, is_map, reply } => {
                let listing = if is_map { SpaceState::Map } else { SpaceState::Open };
                let _ = reply.send(self.open_space(genesis, listing));
            }
            Request::List { reply } => drop(reply.send(self.users_spaces())),
            Request::Select { spaces, reply } => drop(reply.send(self.open_among(&spaces))),
            Request::Edit { space, edits, reply } => match active_space(&mut self.spaces, &space) {
                Some(open) => {
                    self.queued_edits += edits.len();
                    open.edits.push_back((edits, reply));
                }
                None => drop(reply.send(Err(WriteFailed::Left))),
            },
            Request::Writer { space, reply } => {
                let now = self.now();
                let _ =
                    reply.send(active_space(&mut self.spaces, &space).map(|open| open.writer(now)));
            }
            Request::Append { space, document, feed, ops, listing, reply } => {
                self.append(space, document, feed, ops, listing, reply);
            }
            Request::SaveFile { space, document, file, writer } => {
                self.save_file(space, &document, &file, writer);
            }
            Request::Write { space, write, reply } => self.run_job(space, write, Some(reply)),
            Request::Visit { space, visit } => self.run_job(space, visit, None),
            Request::KeeperQuota(bytes) => {
                self.keeper_quota = bytes;
                self.spaces.values_mut().for_each(|open| open.replica.set_keeper_quota(bytes));
            }
            Request::NearLimit { space, usage } => self.on_near_limit(space, usage),
            Request::AdmitCompaction { space, reply } => self.admit_compaction(&space, reply),

            Request::Presence { space, request } => self.on_presence_request(space, request),
            Request::Members { space, reply } => self.inspect(&space, reply, Member::all),
            Request::Role { space, member, reply } => {
                let open = active_space(&mut self.spaces, &space);
                let replica = open.map(|open| &open.replica).filter(|of| of.may_read(&member));
                let _ = reply.send(replica.and_then(|replica| replica.access().role_of(&member)));
            }
            Request::OwnRole { space, reply } => {
                let open = active_space(&mut self.spaces, &space);
                let _ = reply.send(open.and_then(|open| open.replica.role()));
            }
            Request::Status { space, reply } => self.inspect(&space, reply, Status::of),
            Request::SyncState { space, reply } => self.inspect(&space, reply, SyncState::of),
            Request::Standing { space, reply } => drop(reply.send(self.review(space))),
            Request::Synced { space, nodes, reply } => self.await_delivery(space, nodes, reply),
            Request::Seek { space, partners, named } => self.seek(space, partners, named),
            Request::Kin { space, nodes } => self.set_kin(space, nodes),
            Request::Offer { space, records, reply } => self.import(space, records, reply),
            Request::Leave { space, deletes, reply } => self.leave(space, deletes, Some(reply)),
            Request::Reopen { space, reply } => drop(reply.send(self.reopen(&space))),
            Request::ListClosed { reply } => drop(reply.send(self.removals.closed())),
            Request::Partition(part) => self.on_part(part),
        }
    }

    /// Replies with what `read` finds in a replica, or with `None` if the space isn't open.
    fn inspect<T>(
        &mut self,
        space: &SpaceId,
        reply: oneshot::Sender<Option<T>>,
        read: fn(&Replica<SpaceStore>) -> T,
    ) {
        let _ = reply.send(active_space(&mut self.spaces, space).map(|open| read(&open.replica)));
    }

    /// Whether the disk has space for users' writes. A commit that is in flight when the disk fills
    /// up waits for space, since later changes depend on it.
    pub(super) fn has_disk_space(&mut self) -> bool {
        let now = self.now();
        if now >= self.disk.checked_at + DISK_CHECK_INTERVAL {
            let is_full =
                matches!(self.store.check_room(MIN_FREE_BYTES), Err(CommitError::DiskFull { .. }));
            self.disk = DiskCheck { has_space: !is_full, checked_at: now };
        }
        self.disk.has_space
    }

    fn users_spaces(&self) -> Vec<SpaceShared> {
        let is_users = |open: &&OpenSpace| !open.is_leaving && open.part.is_none();
        self.spaces.values().filter(is_users).map(|open| open.opened.clone()).collect()
    }

    fn open_among(&self, spaces: &BTreeSet<SpaceId>) -> Vec<SpaceShared> {
        let open = spaces.iter().filter_map(|space| self.spaces.get(space));
        open.map(|open| open.opened.clone()).collect()
    }

    fn admit_compaction(&mut self, space: &SpaceId, reply: oneshot::Sender<bool>) {
        let open = active_space(&mut self.spaces, space);
        // If the space is closed, the compaction's first write says so.
        let _ = reply.send(open.is_none_or(|open| open.replica.admit_compaction()));
    }

    fn run_job(&mut self, space: SpaceId, Job(job): Job, reply: Option<Reply>) {
        self.pause_on_congested(space);
        let now = self.now();
        let Some(open) = active_space(&mut self.spaces, &space) else {
            if let Some(reply) = reply {
                let _ = reply.send(Err(WriteFailed::Left));
            }
            return;
        };
        open.last_token += 1;
        open.waiting.extend(reply.map(|reply| (open.last_token, vec![(Vec::new(), reply)])));
        job(&mut open.replica, now, open.last_token);
        self.drain(space);
    }
}
