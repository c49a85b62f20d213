//! One open group: its protocol, connected to its state machine, its callers and the shared I/O.

mod comparing;
mod echoes;
mod inquiries;
mod logging;
mod requests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use aether_core::{Protocol as _, PublicKey, Time};
use aether_store::Batch;
use tokio::sync::watch;

use self::{echoes::Echoes, inquiries::RecentCommit, logging::Logged};
use super::{
    Halt,
    error::OpenError,
    executor::Executor,
    handle::Options,
    health::lacks_room,
    inquiry::Finding,
    journal::Journal,
    links::{Envelope, Links},
    metrics::{Families, Metrics, State},
    proposals::{Proposals, Reply},
    proto::{
        Body, Input, Message, Output, Raft, ReplicaId, Role, Write,
        clocks::{Clocks, Reading},
        lateness::LastMessage,
    },
    published::{Published, Status},
    reads::Reads,
    storage::{Head, Slot, Storage, Table},
    ticket::Invitation,
};
use crate::{
    env::{self, random_number},
    error::SubmitError,
    execution::erased::Machine,
};

/// The interval at which a replica that is not yet a member asks to join.
const JOIN_INTERVAL: Duration = Duration::from_millis(200);

/// The I/O that all groups share, and the work that they queue for the host.
#[derive(Debug)]
pub(super) struct Io {
    pub(super) storage: Storage,
    pub(super) links: Links,
    pub(super) metrics: Arc<Families>,
    pub(super) journal: Journal,
    /// The writes that bypass the journal. Any of them makes the next commit a checkpoint.
    pub(super) batch: Batch,
    /// The sync requests that the next commit will complete.
    pub(super) syncs: Vec<(Slot, ReplicaRun, u64)>,
    /// The tables to delete after the next commit.
    pub(super) garbage: Vec<Table>,
    /// The groups that need a snapshot, each with the node to fetch it from.
    pub(super) fetches: Vec<(Slot, PublicKey)>,
}

impl Io {
    pub(super) fn discard(&mut self, table: Table) {
        self.storage.set_garbage(&mut self.batch, table, true);
        self.garbage.push(table);
    }
}

/// A random number that changes each time a group is opened.
pub(super) type ReplicaRun = u64;

#[derive(Debug)]
pub(super) struct Replica {
    slot: Slot,
    pub(super) run: ReplicaRun,
    pub(super) group: Invitation,
    pub(super) raft: Raft,
    pub(super) executor: Executor,
    proposals: Proposals,
    echoes: Echoes,
    pub(super) reads: Reads,
    pub(super) published: watch::Sender<Published>,
    metrics: Metrics,
    max_waiting: usize,
    /// The term and leader to which local requests were last sent.
    addressed: Option<(u64, ReplicaId)>,
    /// Whether the leader's messages have shown that this follower needs no snapshot.
    is_log_matched: bool,
    /// The last message of each member.
    heard: BTreeMap<ReplicaId, LastMessage>,
    /// A fetched snapshot that the protocol has yet to install or reject.
    fetched: Option<Head>,
    next_join: Time,
    /// The end of the log at the last tick.
    ticked_log_end: u64,
    recent_commit: RecentCommit,
    /// Members that reported in an inquiry that they have a leader.
    found: BTreeSet<PublicKey>,
    /// Whether an inquiry has confirmed the group since it was opened: the leader has answered or,
    /// if this replica is the leader, another member has.
    is_confirmed: bool,
    /// Whether the replica was reopened as the only voter of a group that may have company.
    was_alone: bool,
    /// Whether the store has a note that the replica trusts this data folder.
    is_folder_noted: bool,
    /// Whether the replica has lost writes, and hasn't been compared with a leader since.
    pub(super) is_unchecked: bool,
    /// How many inquiries in a row each voter has left unanswered.
    misses: BTreeMap<PublicKey, u8>,
    /// Each voter's latest answer.
    answers: BTreeMap<PublicKey, Finding>,
    pub(super) clocks: Clocks,
    reading: Reading,
    /// The reason for which the replica stops when it is next driven.
    pub(super) halt: Option<Halt>,
    logged: Logged,
    /// The tracing span that names the group. All groups share one thread, so each has its own.
    pub(super) span: tracing::Span,
}

impl Replica {
    /// Opens a group from the store, which must have synced all its writes.
    pub(super) fn open(
        Io { storage, metrics, .. }: &Io,
        (slot, me, group): (Slot, ReplicaId, Invitation),
        (machine, options): (Arc<dyn Machine + Sync>, Options),
        has_seeds: bool,
        now: Time,
    ) -> Result<Self, OpenError> {
        let (stored, head) = storage.load(slot)?;
        let mut raft = Raft::new(me, options.raft, stored, random_number(), now);
        let was_alone = raft.await_witnesses(has_seeds);
        let trusts_folder = storage.trusts_folder(slot)?;
        if trusts_folder == Some(false) {
            raft.await_members();
        }
        let halt = storage.halt(slot, &group.secret)?;
        // A state without a digest was written by any clock, so its time proves nothing.
        let trusted = (head.time > 0 && head.digest.is_some()).then_some(head.time);
        let mut clocks = Clocks::new(now, trusted);
        let reading = clocks.read(now, env::wall(), true, head.time);
        let executor = Executor::open(storage, group.secret.id(), machine, head.clone())?;
        let status = status(&raft, &head);
        let is_unchecked = status.has_lost_vote();
        let changes = executor.changes.reader();
        let logged = Logged::new(&status, now);
        let published = Published {
            status,
            head,
            layers: Vec::new(),
            changes,
            clock: (reading.time, env::now()),
            lacks_room: false,
            stopped: halt.map(Into::into),
        };
        Ok(Self {
            slot,
            run: random_number(),
            metrics: Metrics::new(Arc::clone(metrics), &group.name),
            span: tracing::info_span!(parent: None, "raft", name = group.name.as_str()),
            group,
            raft,
            executor,
            proposals: Proposals::new(me.node),
            echoes: Echoes::default(),
            reads: Reads::new(random_number()),
            published: watch::Sender::new(published),
            max_waiting: options.max_waiting,
            addressed: None,
            is_log_matched: false,
            heard: BTreeMap::new(),
            fetched: None,
            next_join: now,
            ticked_log_end: 0,
            recent_commit: RecentCommit::default(),
            found: BTreeSet::new(),
            is_confirmed: false,
            was_alone,
            is_folder_noted: trusts_folder == Some(true),
            is_unchecked,
            misses: BTreeMap::new(),
            answers: BTreeMap::new(),
            clocks,
            reading,
            halt,
            logged,
        })
    }

    pub(super) fn submit(&mut self, command: Vec<u8>, reply: Reply) {
        if self.raft.is_only_voter() {
            self.clocks.end_doubt();
        }
        self.proposals.submit(command, reply, self.max_waiting);
    }

    /// Offers a fetched snapshot to the protocol.
    pub(super) fn on_snapshot(&mut self, now: Time, term: u64, head: Head) {
        self.raft.handle(now, Input::Snapshot { term, base: head.applied.clone() });
        self.fetched = Some(head);
    }

    /// Whether the replica is idle, so that a tick can be skipped.
    pub(super) fn is_resting(&self, now: Time) -> bool {
        let is_due = self.raft.poll_timeout().is_some_and(|at| at <= now);
        let is_waiting = !self.proposals.is_empty() || !self.reads.is_empty();
        let has_grown = self.raft.log().indexes().end > self.ticked_log_end;
        !is_due && !is_waiting && !has_grown && self.raft.leader().is_some()
    }

    /// Runs the timers that are due.
    pub(super) fn on_tick(&mut self, now: Time, links: &mut Links) {
        if self.halt.is_some() {
            return;
        }
        self.hear_awaited_members(links);
        // A replica that doubts its clock asks another voter before it campaigns.
        if !self.reading.is_doubted || self.raft.is_only_voter() || self.raft.role() == Role::Leader
        {
            self.raft.handle(now, Input::Timeout);
        }
        self.raft.handle(now, Input::Compact);
        self.ticked_log_end = self.raft.log().indexes().end;
        self.proposals.prune();
        self.echoes.prune();
        self.reads.prune();
        self.recent_commit.update(now, &self.raft);
        if self.raft.leader().is_none() && now >= self.next_join {
            self.next_join = now + JOIN_INTERVAL;
            self.ask_to_join(links);
        }
    }

    /// Asks to join the group, or asks whether this replica is still a member. The protocol does
    /// that too, but only after an election timeout, and it asks only the members listed in its
    /// log.
    fn ask_to_join(&self, links: &mut Links) {
        let (me, log) = (self.raft.id(), self.raft.log());
        let is_member = log.membership_at(self.raft.commit()).1.contains(&me);
        let mut nodes = self.found.clone();
        if !is_member {
            nodes.extend(log.membership().voters.iter().map(|id| id.node));
            nodes.extend(&self.group.contacts);
        }
        let member_at = if is_member { self.raft.commit() } else { 0 };
        for node in nodes {
            let message = Message { term: 0, body: Body::Join { replica: me, member_at } };
            self.send(links, ReplicaId { node, incarnation: 0 }, message);
        }
    }

    /// Sends each voter a no-op message, so that the enclosing frame delivers the local disk's
    /// mark.
    pub(super) fn show_mark(&self, links: &mut Links) {
        let (me, voters) = (self.raft.id(), &self.raft.log().membership().voters);
        for to in voters.iter().filter(|id| voters.contains(&me) && id.node != me.node) {
            self.send(links, *to, Message { term: 0, body: Body::Stale });
        }
    }

    fn send(&self, links: &mut Links, to: ReplicaId, message: Message) {
        let (group, from) = (self.group.secret, self.raft.id());
        if to.node != from.node {
            let envelope = Envelope { group, from: from.incarnation, to: to.incarnation, message };
            links.send(to.node, envelope);
        }
    }

    /// Passes local requests to the protocol and acts on its outputs, until nothing is left to do.
    ///
    /// # Errors
    /// The replica must stop.
    pub(super) fn drive(&mut self, now: Time, wall: u64, io: &mut Io) -> Result<(), SubmitError> {
        self.check_halt(now, io).inspect_err(|_| self.discard_fetched(io))?;
        self.read_clocks(now, wall);
        self.note_folder(io);
        self.published.send_if_modified(|published| {
            published.lacks_room = lacks_room(&self.answers, self.raft.log().membership());
            published.clock = (self.reading.time, env::now());
            false
        });
        self.raft.handle(now, Input::Wall(self.reading.time));
        let mut result = Ok(());
        loop {
            self.pass_requests(now);
            let mut is_idle = true;
            while result.is_ok()
                && let Some(output) = self.raft.poll_output()
            {
                (result, is_idle) = (self.on_output(output, io), false);
            }
            if is_idle || result.is_err() {
                break;
            }
        }
        self.discard_fetched(io);
        self.publish();
        self.logged.update(now, &self.group.name, &self.published.borrow().status);
        let applied = self.executor.head.applied.last.index;
        self.executor.changes.publish(applied);
        if !self.is_suspect() {
            self.reads.release(applied);
        }
        for (caller, result) in self.executor.results.drain(..) {
            let _ = caller.send(result);
        }
        result
    }

    fn discard_fetched(&mut self, io: &mut Io) {
        if let Some(unused) = self.fetched.take() {
            io.discard(unused.table);
        }
    }

    fn on_output(&mut self, output: Output, io: &mut Io) -> Result<(), SubmitError> {
        match output {
            Output::Send { mut to, mut message } => {
                if self.echoes.abridge(to, &mut message.body) {
                    to.incarnation = Envelope::abridged_to(to.incarnation);
                }
                self.send(&mut io.links, to, message);
            }
            Output::Write(write) => {
                if matches!(write, Write::Install { .. }) {
                    self.install(io)?;
                }
                io.journal.write(self.slot, write);
            }
            Output::Sync(serial) => io.syncs.push((self.slot, self.run, serial)),
            Output::Apply { index, entry } => {
                self.executor.apply(&io.storage, (index, &entry), &mut self.proposals)?;
            }
            Output::Read { id, index } => self.reads.on_index(id, index),
            Output::FetchSnapshot(source) => io.fetches.push((self.slot, source.node)),
            Output::Removed => return Err(SubmitError::Removed),
        }
        Ok(())
    }

    fn install(&mut self, io: &mut Io) -> Result<(), SubmitError> {
        let head = self.fetched.take().expect("a snapshot is fetched before it is installed");
        let (old, new) = (self.executor.head.table, head.table);
        tracing::info!(
            group = self.group.name,
            index = head.applied.last.index,
            "snapshot installed"
        );
        self.executor.install(&io.storage, head)?;
        self.proposals.on_snapshot(&self.executor.sessions, self.executor.head.time);
        io.storage.set_garbage(&mut io.batch, new, false);
        io.discard(old);
        Ok(())
    }

    /// Publishes the current state to the handles, and wakes them if the status has changed.
    pub(super) fn publish(&self) {
        let head = &self.executor.head;
        let status = status(&self.raft, head);
        self.metrics.update(&State {
            status: &status,
            commit: self.raft.commit(),
            followers: &self.raft.replication(),
            waiting: self.proposals.queued_bytes(),
            max_waiting: self.max_waiting,
        });
        self.published.send_if_modified(|published| {
            published.head.clone_from(head);
            published.layers.clear();
            published.layers.extend(self.executor.layers.iter().cloned());
            std::mem::replace(&mut published.status, status) != published.status
        });
    }

    /// Fails all requests, and adds the unwritten state to the next commit.
    pub(super) fn stop(mut self, reason: SubmitError, io: &mut Io) {
        self.published.send_modify(|published| published.stopped = Some(reason));
        self.executor.write(&io.storage, self.slot, &mut io.batch);
    }
}

fn status(raft: &Raft, head: &Head) -> Status {
    Status {
        me: raft.id(),
        term: raft.term(),
        leader: raft.leader(),
        applied: head.applied.last.index,
        membership: Arc::clone(&head.applied.membership),
    }
}
