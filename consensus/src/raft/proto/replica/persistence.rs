//! Writes, the messages that wait for them, snapshots and compaction.

use std::{collections::VecDeque, time::Duration};

use aether_core::Time;

use super::{HardState, Output, Raft, Role, State, Write};
use crate::raft::proto::{
    log::{Base, Entry, Log},
    membership::ReplicaId,
    message::{Body, Message},
};

/// The replica's knowledge of its own disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    /// The index through which the log is synced.
    pub(super) durable: u64,
    /// The serial of the last sync requested.
    serial: u64,
    /// The writes made since the last sync request, if any.
    open: Option<Unsynced>,
    /// The requested syncs, oldest first.
    syncing: VecDeque<Unsynced>,
}

/// The writes that one sync makes durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Unsynced {
    serial: u64,
    since: Time,
    /// The index up to which the current log is durable once this sync completes.
    last: u64,
    /// The messages held back until these writes are durable.
    held: Vec<(ReplicaId, Message)>,
}

impl Disk {
    pub(super) const fn new(durable: u64) -> Self {
        Self { durable, serial: 0, open: None, syncing: VecDeque::new() }
    }

    pub(super) fn is_stalled(&self, now: Time, timeout: Duration) -> bool {
        self.syncing.front().is_some_and(|oldest| now > oldest.since + timeout)
    }

    /// Notes that the entries after `last` were removed, whether synced or not.
    fn forget_after(&mut self, last: u64) {
        self.durable = self.durable.min(last);
        for unsynced in self.syncing.iter_mut().chain(&mut self.open) {
            unsynced.last = unsynced.last.min(last);
        }
    }
}

impl Raft {
    fn write(&mut self, write: Write) {
        let (serial, since, last) = (self.disk.serial + 1, self.now, self.log.last().index);
        self.disk.open.get_or_insert(Unsynced { serial, since, last, held: Vec::new() }).last =
            last;
        self.outputs.push_back(Output::Write(write));
    }

    pub(super) fn write_hard_state(&mut self, hard: HardState) {
        if std::mem::replace(&mut self.hard, hard) != hard {
            self.write(Write::HardState(hard));
        }
    }

    pub(super) fn write_entry(&mut self, entry: Entry) {
        self.log.push(entry.clone());
        self.write(Write::Append { index: self.log.last().index, entry });
    }

    /// Removes the entries from an index on, if there are any.
    pub(super) fn truncate(&mut self, from: u64) {
        let remove = from..self.log.last().index + 1;
        if !remove.is_empty() {
            self.log.truncate(from);
            self.disk.forget_after(from - 1);
            self.write(Write::Truncate(remove));
        }
    }

    /// Sends a message once everything written so far is synced.
    pub(super) fn send_when_synced(&mut self, to: ReplicaId, body: Body) {
        let message = Message { term: self.hard.term, body };
        let Some(unsynced) = self.disk.open.as_mut().or(self.disk.syncing.back_mut()) else {
            return self.release(to, message);
        };
        // An acknowledgement replaces earlier ones to the same peer, which bounds the messages
        // queued while the disk is stalled.
        let same = unsynced.held.iter_mut().filter(|(peer, _)| *peer == to);
        for (_, held) in same.filter(|(_, held)| held.term == message.term) {
            match (&mut held.body, &message.body) {
                (Body::Appended { index }, Body::Appended { index: later }) => {
                    return *index = (*index).max(*later);
                }
                (held, body) if held == body => return,
                _ => {}
            }
        }
        unsynced.held.push((to, message));
    }

    fn release(&mut self, to: ReplicaId, message: Message) {
        if to != self.me {
            self.outputs.push_back(Output::Send { to, message });
        } else if message.term == self.hard.term {
            self.on_current(to, message.body);
        }
    }

    pub(super) fn request_sync(&mut self) {
        if let Some(unsynced) = self.disk.open.take() {
            self.disk.serial = unsynced.serial;
            self.outputs.push_back(Output::Sync(unsynced.serial));
            self.disk.syncing.push_back(unsynced);
        }
    }

    pub(super) fn on_synced(&mut self, serial: u64) {
        while self.disk.syncing.front().is_some_and(|oldest| oldest.serial <= serial)
            && let Some(Unsynced { last, held, .. }) = self.disk.syncing.pop_front()
        {
            self.disk.durable = last;
            held.into_iter().for_each(|(to, message)| self.release(to, message));
        }
    }

    /// Installs a snapshot, unless the log already has its entries.
    ///
    /// The term of the snapshot's source is adopted first. A leader of an earlier term may lack
    /// entries that are committed in the snapshot, and this replica must not acknowledge that
    /// leader's conflicting entries.
    pub(super) fn on_snapshot(&mut self, term: u64, base: Base) {
        self.observe_term(term);
        if base.last.index <= self.commit || matches!(self.state, State::Leader(_)) {
            return;
        }
        if self.log.contains(base.last) {
            return self.commit_through(base.last.index);
        }
        // If the snapshot no longer lists this replica, stop. After installing it, the replica
        // would look like a new node and ask to join, undoing its own removal.
        let was_member = self.log.membership_at(self.commit).1.contains(&self.me);
        if was_member && !base.membership.contains(&self.me) {
            return self.outputs.push_back(Output::Removed);
        }
        // Votes that were collected under one membership must not be counted under another.
        if self.role() != Role::Follower {
            self.step_down();
        }
        let remove = self.log.indexes();
        self.disk.forget_after(self.commit);
        (self.log, self.commit) = (Log::new(base.clone(), []), base.last.index);
        self.write(Write::Install { base, remove });
    }

    /// Discards old entries. A leader keeps those that an active follower still needs.
    pub(super) fn compact(&mut self) {
        let mut through = self.log.index_leaving(self.config.retain);
        if let State::Leader(leader) = &self.state {
            let active = leader.followers.iter().filter(|(id, _)| self.is_active(id));
            let needed = active.map(|(_, progress)| progress.matched).min().unwrap_or(through);
            through = through.min(needed).max(self.log.index_leaving(self.config.max_retain));
        }
        let remove = self.log.indexes().start..through.min(self.commit) + 1;
        if let Some(last) = self.log.id(remove.end - 1).filter(|_| !remove.is_empty()) {
            self.log.compact(last);
            self.write(Write::Compact { base: self.log.base().clone(), remove });
        }
    }
}
