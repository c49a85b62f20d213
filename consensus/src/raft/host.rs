//! The thread that runs all Raft groups of a node.
//!
//! The thread works in rounds. Each round delivers queued messages and requests to their replicas,
//! drives those replicas, sends one frame per peer, and starts a store commit unless one is in
//! flight. Writes that arrive during a commit share the next commit, across all groups.

mod commit;
mod halts;
mod inquiries;
mod opening;
mod tables;
mod witness;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem, thread,
    time::Duration,
};

use aether_core::{Protocol as _, PublicKey, Time};
use aether_mesh::{Clock, Incoming, Node};
use aether_store::{Batch, CommitError, Durability};
use aether_task::JoinSet;
use futures::future::{BoxFuture, OptionFuture};
use tokio::{
    runtime,
    sync::{Mutex, mpsc, oneshot},
    time::{MissedTickBehavior, interval},
};

pub(super) use self::opening::{Admin, Opened, Target};
use self::{
    commit::{Commit, Writing},
    inquiries::Schedule,
    opening::Deferred,
    tables::Done,
    witness::Witness,
};
use super::{
    error::OpenError,
    inquiry,
    journal::Journal,
    links::{self, Event, Frame, Greeting, Links},
    metrics::Families,
    proposals::Reply,
    proto::{Input, ReplicaId, twins::Twins},
    reads::Waiter,
    replica::{Io, Replica, ReplicaRun},
    report::Report,
    storage::{Slot, Storage, Succession},
    ticket::{Invitation, Secret},
    transfer,
};
use crate::{env::wall, error::SubmitError};

/// The resolution of all timers, except that for held requests.
const TICK: Duration = Duration::from_millis(50);
/// The interval at which a voter with new writes sends its disk's `Mark` to the other voters.
const MARK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stopping node waits for other nodes to take over the groups that it leads.
const HANDOVER: Duration = Duration::from_millis(500);
/// The time limit for the final commits at shutdown.
const LAST_COMMIT: Duration = Duration::from_secs(5);
/// The capacity of the request channel, and the maximum requests in a round.
const MAX_REQUESTS: usize = 4096;
/// The capacity of the link event channel, and the maximum events in a round.
const MAX_EVENTS: usize = 256;
/// The maximum snapshots served at once.
const MAX_SERVED: usize = 16;
/// The maximum inquiries answered at once.
const MAX_ANSWERED: usize = 256;

/// A request from a handle to the host.
#[derive(Debug)]
pub(super) enum Request {
    /// A request to a group, valid only for one run of its replica, from open to close.
    Group(Slot, ReplicaRun, GroupRequest),
    Admin(Box<Admin>),
}

#[derive(Debug)]
pub(super) enum GroupRequest {
    Submit(Vec<u8>, Reply),
    Read(Waiter),
    Input(Box<Input>),
    SetTarget(u8),
    Close(opening::Notify),
}

#[derive(Debug)]
struct Host {
    node: Node,
    /// A sender to the host's own request channel, for the tasks that the host spawns.
    requests: mpsc::Sender<Request>,
    clock: Clock,
    io: Io,
    witness: Witness,
    twins: Twins,
    /// All groups on the disk.
    groups: BTreeMap<Slot, Invitation>,
    successions: BTreeMap<Slot, Succession>,
    /// The last status report of each group that has failed or was superseded.
    last_reports: BTreeMap<Slot, Report>,
    /// The open groups.
    replicas: BTreeMap<Slot, Replica>,
    slots: BTreeMap<Secret, Slot>,
    /// The replicas that have had input in this round.
    dirty: BTreeSet<Slot>,
    /// The replicas that hold local requests back, and until when.
    held: BTreeMap<Slot, Time>,
    commit: Option<Commit>,
    /// The state machines' rows that are being written.
    rows: Option<Writing>,
    /// The work that waits for the next checkpoint.
    deferred: Vec<Deferred>,
    /// The groups that were closed since the last checkpoint began.
    closed: BTreeSet<Slot>,
    /// Whether the next commit is due even if it needs no sync.
    is_write_due: bool,
    /// The error for new commands, while the disk is full or has failed.
    refusal: Option<CommitError>,
    /// The error of the first write that failed.
    failure: Option<CommitError>,
    tasks: JoinSet<Done>,
    fetching: BTreeSet<ReplicaRun>,
    next_mark: Time,
    inquiries: Schedule,
}

/// The streams that other nodes open.
struct Streams {
    links: Incoming,
    large: Incoming,
    fetchers: Incoming,
    askers: Incoming,
}

/// Returns the request channel of a node's host, which is started if needed and ends with the node.
///
/// Boxed, so that the host's thread is compiled in this crate.
pub(super) fn of(node: &Node) -> BoxFuture<'_, Result<mpsc::Sender<Request>, OpenError>> {
    Box::pin(async move {
        let slot = node.metrics().shared(|_| Mutex::new(None::<mpsc::Sender<Request>>));
        let mut slot = slot.lock().await;
        if let Some(requests) = &*slot {
            return Ok(requests.clone());
        }
        let node = node.beside();
        let accept = async |name| node.accept_streams(name).await.map_err(|_| OpenError::Closed);
        // Accept inquiries first: release 0.1.2 takes a node that accepts only the other streams
        // for one that can't report.
        let streams = Streams {
            askers: accept(inquiry::STREAM).await?,
            large: accept(links::LARGE_STREAM).await?,
            links: accept(links::STREAM).await?,
            fetchers: accept(transfer::STREAM).await?,
        };
        let ((sender, requests), (started, opened)) =
            (mpsc::channel(MAX_REQUESTS), oneshot::channel());
        let own = sender.clone();
        let run = move || {
            let (link_events, events) = mpsc::channel(MAX_EVENTS);
            let runtime = runtime::Builder::new_current_thread().enable_time().build();
            let runtime = runtime.map_err(OpenError::Thread);
            match runtime.and_then(|runtime| Ok((runtime, Host::open(node, own, link_events)?))) {
                Ok((runtime, host)) => {
                    let _ = started.send(Ok(()));
                    runtime.block_on(Box::pin(host.run(requests, events, streams)));
                }
                Err(error) => drop(started.send(Err(error))),
            }
        };
        thread::Builder::new()
            .name("aether-raft".to_owned())
            .spawn(run)
            .map_err(OpenError::Thread)?;
        // Store the sender before waiting, in case the caller is cancelled.
        *slot = Some(sender.clone());
        let opened = opened.await.unwrap_or(Err(OpenError::Closed));
        opened.map(|()| sender).inspect_err(|_| *slot = None)
    })
}

impl Host {
    fn open(
        node: Node,
        requests: mpsc::Sender<Request>,
        link_events: mpsc::Sender<Event>,
    ) -> Result<Self, OpenError> {
        let storage = Storage::open(node.store())?;
        let mut journal = Journal::recover(&storage)?;
        let mut inventory = storage.inventory()?;
        let (groups, garbage) = (mem::take(&mut inventory.groups), inventory.garbage.clone());
        let (deleted, mut batch) = (inventory.deleted.clone(), Batch::new());
        let successions = mem::take(&mut inventory.successions);
        let witness = Witness::start(inventory, &storage, &mut batch);
        batch.use_reserve();
        storage.store.commit(batch, Durability::Synced).wait()?;
        storage.store.commit(journal.restart(&witness.mark()), Durability::Synced).wait()?;
        let (links, batch) = (Links::new(node.clone(), link_events), Batch::new());
        let deferred = deleted.into_iter().map(|slot| Deferred::Delete(slot, oneshot::channel().0));
        let (metrics, syncs, fetches) = (Families::of(&node), Vec::new(), Vec::new());
        Ok(Self {
            node,
            requests,
            clock: Clock::start(),
            io: Io { storage, links, metrics, journal, batch, syncs, garbage, fetches },
            witness,
            twins: Twins::default(),
            groups,
            successions,
            last_reports: BTreeMap::new(),
            replicas: BTreeMap::new(),
            slots: BTreeMap::new(),
            dirty: BTreeSet::new(),
            held: BTreeMap::new(),
            commit: None,
            rows: None,
            deferred: deferred.collect(),
            closed: BTreeSet::new(),
            is_write_due: false,
            refusal: None,
            failure: None,
            tasks: JoinSet::new(),
            fetching: BTreeSet::new(),
            next_mark: Time::ZERO,
            inquiries: Schedule::default(),
        })
    }

    async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<Event>,
        Streams { mut links, mut large, mut fetchers, mut askers }: Streams,
    ) {
        let (node, mut stop_at) = (self.node.clone(), None);
        let mut stopping = std::pin::pin!(node.stopping());
        let (mut served, (ask_snapshot, mut asked)) = (JoinSet::new(), mpsc::channel(1));
        let mut answered = JoinSet::new();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while stop_at.is_none_or(|at| self.clock.now() < at && self.leads_others()) {
            let mut is_tick = false;
            let committed = self.commit.as_mut().map(|commit| &mut commit.writing.ticket);
            let written = self.rows.as_mut().map(|rows| &mut rows.ticket);
            tokio::select! {
                biased;
                Some(result) = OptionFuture::from(committed) => self.on_committed(result),
                Some(result) = OptionFuture::from(written) => self.on_rows_written(result),
                _ = ticks.tick() => is_tick = true,
                () = self.clock.sleep_until(self.held.values().min().copied()) => {
                    self.dirty.extend(mem::take(&mut self.held).into_keys());
                }
                () = &mut stopping, if stop_at.is_none() => {
                    stop_at = Some(self.clock.now() + HANDOVER);
                    self.for_all(|replica, now| replica.raft.handle(now, Input::StepDown));
                }
                Some(Ok(done)) = self.tasks.join_next() => self.on_done(done),
                Some(stream) = links.next() => {
                    self.io.links.accept(stream, |peer| self.witness.greeting(peer));
                }
                Some(stream) = large.next() => self.io.links.accept_large(stream),
                Some(stream) = fetchers.next() => {
                    while served.try_join_next().is_some() {}
                    if served.len() < MAX_SERVED {
                        served.spawn(transfer::serve(stream, ask_snapshot.clone()));
                    }
                }
                Some(stream) = askers.next() => {
                    while answered.try_join_next().is_some() {}
                    if answered.len() < MAX_ANSWERED {
                        answered.spawn(inquiry::serve(stream, self.requests.clone()));
                    }
                }
                Some((group, reply)) = asked.recv() => self.serve_snapshot(&group, reply),
                Some(event) = events.recv() => self.on_event(event),
                Some(request) = requests.recv() => self.on_request(request),
            }
            // The link tasks run on this thread. After a stall, let them deliver received messages
            // before any timeout fires.
            if is_tick {
                tokio::task::yield_now().await;
            }
            (0..MAX_EVENTS).map_while(|_| events.try_recv().ok()).for_each(|it| self.on_event(it));
            let waiting = (0..MAX_REQUESTS).map_while(|_| requests.try_recv().ok());
            waiting.for_each(|request| self.on_request(request));
            if is_tick {
                self.on_tick();
            }
            self.finish_round();
        }
        let _ = tokio::time::timeout(LAST_COMMIT, self.finish()).await;
    }

    /// Whether this node leads a group that another voter could take over.
    fn leads_others(&self) -> bool {
        self.replicas.values().any(|replica| {
            let voters = &replica.raft.log().membership().voters;
            replica.raft.replication().iter().any(|it| it.is_active && voters.contains(&it.id))
        })
    }

    fn for_all(&mut self, mut act: impl FnMut(&mut Replica, Time)) {
        let now = self.clock.now();
        self.replicas.values_mut().for_each(|replica| act(replica, now));
        self.dirty.extend(self.replicas.keys());
    }

    /// Returns a replica and marks it as dirty. Returns `None` if this run of the replica has
    /// ended.
    fn replica(&mut self, slot: Slot, run: ReplicaRun) -> Option<&mut Replica> {
        let replica = self.replicas.get_mut(&slot).filter(|replica| replica.run == run)?;
        self.dirty.insert(slot);
        Some(replica)
    }

    fn on_request(&mut self, request: Request) {
        let (slot, run, request) = match request {
            Request::Admin(admin) => return self.on_admin(*admin),
            Request::Group(slot, run, request) => (slot, run, request),
        };
        let (now, refusal) = (self.clock.now(), self.refusal.clone());
        let Some(replica) = self.replica(slot, run) else { return };
        match (request, refusal) {
            (GroupRequest::Submit(_, reply), Some(error)) => drop(reply.send(Err(error.into()))),
            (GroupRequest::Submit(command, reply), None) => replica.submit(command, reply),
            (GroupRequest::Read(waiter), _) => replica.reads.push(waiter),
            (GroupRequest::Input(input), _) => replica.raft.handle(now, *input),
            (GroupRequest::SetTarget(voters), _) => replica.raft.set_target(now, voters),
            (GroupRequest::Close(done), _) => {
                self.close(slot, SubmitError::Closed);
                self.deferred.push(Deferred::Notify(done));
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Greeted { peer, greeting, proceed } => {
                if self.check_greeting(&peer, &greeting) {
                    self.io.links.on_greeting(&peer, greeting.nonce, true);
                    let _ = proceed.send(());
                }
            }
            Event::Frame { peer, greeting, frame, .. } => {
                self.io.links.on_greeting(&peer, greeting.nonce, false);
                self.on_frame(peer, &greeting, frame);
            }
        }
    }

    fn on_frame(&mut self, peer: PublicKey, greeting: &Greeting, frame: Frame) {
        let Frame { mark, envelopes, sent, awaits_large } = frame;
        let mut mark = Some(mark);
        let now = self.clock.now();
        self.io.links.on_frame(now, &peer, sent, awaits_large);
        for envelope in envelopes {
            let Some(slot) = self.slots.get(&envelope.group).copied() else { continue };
            // Trust and store a peer's mark only if the peer knows a group's secret.
            if let Some(mark) = mark.take() {
                if !self.check_greeting(&peer, greeting) {
                    return;
                }
                self.witness.observe(peer, mark);
            }
            let Some(replica) = self.replicas.get_mut(&slot) else { continue };
            let from = ReplicaId { node: peer, incarnation: envelope.from };
            if let Some(message) = replica.unpack(envelope) {
                replica.on_message(now, from, sent, message);
                self.dirty.insert(slot);
            }
        }
    }

    /// Checks the mark in a peer's greeting, to detect whether the local disk has lost synced
    /// writes. If it has, each replica gets a new incarnation, and the old incarnations' queued
    /// messages are dropped.
    fn check_greeting(&mut self, peer: &PublicKey, greeting: &Greeting) -> bool {
        let Some(seen) = greeting.seen.filter(|seen| !self.witness.covers(seen)) else {
            return true;
        };
        if self.twins.on_loss(self.clock.now(), *peer, greeting.nonce) {
            self.yield_to_twin();
            return false;
        }
        self.finish_round();
        self.io.links.reset();
        if !self.witness.is_new_disk(&seen) {
            self.give_up_votes(peer);
        }
        self.witness.forgive(&seen, &self.io.storage, &mut self.io.batch);
        self.deferred.push(Deferred::Notify(oneshot::channel().0));
        false
    }

    fn on_tick(&mut self) {
        let now = self.clock.now();
        let unused = self.replicas.iter().filter(|(_, replica)| replica.published.is_closed());
        let unused: Vec<Slot> = unused.map(|(slot, _)| *slot).collect();
        unused.into_iter().for_each(|slot| self.close(slot, SubmitError::Closed));
        let is_mark_due = now >= self.next_mark && self.witness.take_unshown();
        if is_mark_due {
            self.next_mark = now + MARK_INTERVAL;
        }
        self.io.links.on_tick(now);
        for (slot, replica) in &mut self.replicas {
            if is_mark_due {
                replica.show_mark(&mut self.io.links);
            }
            if replica.hear_late_members(now, &self.io.links) || !replica.is_resting(now) {
                replica.on_tick(now, &mut self.io.links);
                self.dirty.insert(*slot);
            }
        }
        self.inquire(now);
        self.is_write_due = true;
        self.update_refusal();
    }

    fn finish_round(&mut self) {
        let (now, wall) = (self.clock.now(), wall());
        while let Some(slot) = self.dirty.pop_first() {
            let Some(replica) = self.replicas.get_mut(&slot) else { continue };
            let _entered = replica.span.clone().entered();
            self.held.remove(&slot);
            match replica.drive(now, wall, &mut self.io) {
                Ok(()) => self.held.extend(replica.next_request_at().map(|at| (slot, at))),
                Err(reason) => self.on_stopped(slot, reason),
            }
        }
        self.io.links.flush(now, &self.witness.mark(), |peer| self.witness.greeting(peer));
        for (slot, source) in mem::take(&mut self.io.fetches) {
            self.fetch(slot, source);
        }
        if self.commit.is_none() {
            self.start_commit(now);
        }
    }
}

#[cfg(test)]
mod tests;
