//! The driver, which connects the protocol to links, disk, clock and application.
//!
//! A single thread owns all state. Protocol outputs take effect in order: those that follow a log
//! record wait until it is synced, while the protocol keeps running.

mod admission;
mod anchoring;
mod archive;
pub(super) mod barriers;
mod catch_up;
mod dissemination;
mod finalized;
mod followers;
mod frames;
mod halts;
mod memory;
mod opening;
mod outputs;
mod persistence;
mod probe;
mod progress;
mod proposal_pacing;
mod proposals;
mod readers;
mod replay;
mod reports;
pub(super) mod requests;
mod time;
mod vote_log;

use std::time::Duration;

use aether_core::{Hash, Protocol as _, PublicKey, SecretKey, Signature, Time};
use aether_light::{Genesis, Strict, Verify};
use aether_mesh::{Clock, Node};
use aether_store::Store;
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_util::sync::DropGuard;

pub(super) use self::opening::start;
use self::{
    archive::Search,
    barriers::Reads,
    dissemination::Sending,
    finalized::Unlogged,
    memory::Companions,
    persistence::{ChainWriter, Unsynced, next_commit},
    probe::Probe,
    proposal_pacing::ProposalPacing,
    proposals::Proposals,
    readers::Readers,
    reports::Reporting,
    requests::Request,
    time::Timekeeper,
    vote_log::VoteLog,
};
use super::{
    links::{self, Event, LinkTargets, Peers, SlowFrames},
    metrics::Metrics,
    options::Options,
};
use crate::{
    comparison::proto::{Admission, Comparison, Halt},
    env::{now, random_nonce},
    error::SubmitError,
    execution::{executor::Execution, pool::Pool},
    recovery::anchor::Anchor,
    simplex::proto::{
        absences::Absences,
        replica::{Config, Input, Scheme, Simplex, To},
    },
    snapshots::Snapshots,
    storage::chain::Chain,
};

/// The interval for rechecking overdue commands and blocks that arrived early.
const TICK: Duration = Duration::from_secs(1);
/// The age at which a pending command is sent again, in case the peers' pools were full. A busy
/// group takes a few seconds to finalize a command, and cannot afford to receive every command
/// twice.
const RESEND_AFTER: Duration = Duration::from_secs(5);
/// Until this time after its start, even a lone validator looks for members, who may know better.
const LOOK_AROUND: Time = Time::from_millis(30_000);
/// The capacity of the link event channel.
const MAX_EVENTS: usize = 1024;

/// Signs with the node's key.
#[derive(Debug)]
struct Signer(SecretKey);

impl Verify for Signer {
    fn verify(&self, key: &PublicKey, digest: &Hash, signature: &Signature) -> bool {
        Strict.verify(key, digest, signature)
    }
}

impl Scheme for Signer {
    fn sign(&self, digest: &Hash) -> Signature {
        self.0.sign(digest)
    }
}

struct Driver {
    simplex: Simplex<Signer>,
    execution: Execution,
    chain: Chain,
    pool: Pool,
    peers: Peers,
    slow_frames: SlowFrames,
    absences: Absences,
    probe: Probe,
    /// Publishes the peers that the link tasks should connect to.
    targets: watch::Sender<LinkTargets>,
    snapshots: Snapshots,
    metrics: Metrics,
    store: Store,
    log: VoteLog,
    unlogged: Unlogged,
    writer: ChainWriter,
    readers: Readers,
    reads: Reads,
    genesis: Genesis,
    /// This node's public key.
    key: PublicKey,
    config: Config,
    options: Options,
    proposals: Proposals,
    pacing: ProposalPacing,
    sending: Sending,
    /// The time at which to try again to apply the finalized blocks.
    stalled_until: Option<Instant>,
    /// The height at which this member lacks later final blocks, and since when.
    behind_since: Option<(u64, Instant)>,
    /// The same for waiting for the next block to become final.
    waiting_since: Option<(u64, Instant)>,
    search: Option<Search>,
    /// Whether a block is needed even though no command is pending.
    wants_block: bool,
    /// Why this member has halted, and the error that requests get.
    halt: Option<(Halt, SubmitError)>,
    comparison: Comparison,
    reporting: Reporting,
    is_disputed: bool,
    is_waiting_for_disk: bool,
    /// Present while this member has no memory, or hasn't checked it yet.
    admission: Option<Admission>,
    /// Whether the others have admitted this validator, but have yet to permit it to vote.
    is_newly_admitted: bool,
    companions: Companions,
    anchor: Anchor,
    timekeeper: Timekeeper,
    clock: Clock,
    next_tick: Instant,
}

impl Driver {
    async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<Event>,
        // Stops the links when the driver exits.
        links: DropGuard,
        node: &Node,
    ) {
        self.build_snapshot();
        self.trust_time(self.time());
        self.note_companions();
        self.drain_outputs();
        let mut stopping = std::pin::pin!(node.stopping());
        let mut flushes = self.store.flush_requests();
        let mut handled = 0;
        loop {
            // Don't let busy links starve requests and timers. Events that were already queued are
            // handled first, since a timer may be waiting for one of them.
            let is_others_turn = handled >= MAX_EVENTS;
            if is_others_turn {
                handled = 0;
                if self.deadline() <= now() {
                    self.on_timeout();
                    self.drain_outputs();
                }
            }
            let deadline = self.deadline();
            tokio::select! {
                biased;
                () = &mut stopping => break,
                result = next_commit(&mut self.log.commits) => self.on_log_synced(result),
                result = next_commit(&mut self.writer.commits) => self.on_committed(result),
                done = self.snapshots.next() => self.on_snapshot(done),
                request = flushes.next() => self.flush(request),
                event = events.recv(), if !is_others_turn || requests.is_empty() => match event {
                    Some(event) => {
                        self.on_event(event);
                        handled += 1;
                        // Handle queued events together, so that their outputs are batched.
                        for _ in 0..64 {
                            let Ok(event) = events.try_recv() else { break };
                            self.on_event(event);
                            handled += 1;
                        }
                    }
                    None => break,
                },
                request = requests.recv() => {
                    let Some(first) = request else { break };
                    if let Some(done) = self.on_requests(first, &mut requests) {
                        self.finish().await;
                        drop((self, links));
                        // The group can be reopened once all links have closed.
                        while events.recv().await.is_some() {}
                        // The caller may have dropped the receiver.
                        let _ = done.send(());
                        return;
                    }
                    if events.is_empty() && self.deadline() <= now() {
                        self.on_timeout();
                    }
                }
                () = tokio::time::sleep_until(deadline) => self.on_timeout(),
            }
            self.drain_outputs();
            self.serve_barriers();
            self.serve_readers();
            self.offer_report();
        }
        self.finish().await;
    }

    /// Syncs finalized blocks and waits for pending writes.
    async fn finish(&mut self) {
        self.note_companions();
        self.pool.release_all();
        self.broadcast_commands();
        self.commit_records();
        self.finish_writing().await;
        self.snapshots.stop();
        if let Some(Unsynced { view, .. }) = self.writer.unsynced.take() {
            self.sync(view, false);
            self.drain_outputs();
        }
        self.commit_records();
        self.finish_writing().await;
    }

    fn deadline(&self) -> Instant {
        if self.halt.is_some() {
            return self.next_tick;
        }
        let due = [self.log.uncommitted.poll_timeout(), self.reads.barriers.poll_timeout()];
        let due = due.into_iter().flatten().min();
        let due = due.map(|due| self.clock.instant(due).into());
        let sync = self.writer.unsynced.map(|unsynced| unsynced.at);
        let others = [
            self.protocol_due(),
            self.requests_due(),
            self.pacing.due(),
            self.sending.gather_until,
        ];
        [due, sync].into_iter().chain(others).flatten().fold(self.next_tick, Instant::min)
    }

    fn protocol_due(&self) -> Option<Instant> {
        Some(self.slow_frames.hold(self.clock.instant(self.simplex.poll_timeout()?).into()))
    }

    /// Returns the time at which to ask for the blocks of incomplete proposals.
    fn requests_due(&self) -> Option<Instant> {
        Some(self.slow_frames.hold(self.proposals.due()?))
    }

    fn step(&mut self, input: Input) {
        if self.halt.is_none() {
            let now = self.clock.now();
            self.simplex.handle(now, input);
        }
    }

    fn on_timeout(&mut self) {
        if now() >= self.next_tick {
            self.next_tick = now() + TICK;
            self.poll_snapshot();
            self.apply();
            self.prune_backlog();
            self.search_on_tick();
            self.ask_for_anchor(To::Everybody);
            self.note_lag();
            self.compare();
            self.note_companions();
            self.fetch_reported_blocks();
            self.refuse_while_stranded();
            self.trust_time(self.time());
            let status = self.status();
            self.metrics.update(&status);
            let has_doubts = self.admission.is_some() || self.clock.now() < LOOK_AROUND;
            let is_alone =
                self.peers.is_alone(self.config.me) || (has_doubts && self.peers.first().is_none());
            self.targets.send_if_modified(|wanted| {
                std::mem::replace(&mut wanted.is_alone, is_alone) != is_alone
            });
            if self.pool.expire(self.time(), &self.probe.poll(&status)) {
                // Start a new session: the expired batch leaves a gap in the sequence numbers that
                // would soon block this session.
                self.pool.start_session(random_nonce());
            }
            self.withdraw_stale_commands();
            self.offer_commands();
            self.resend_overdue_commands();
            self.verify_pending();
            self.request_views_while_abstaining();
            // Checking once per tick is enough: under load, blocks are produced anyway.
            self.wants_block = self.execution.wants_block();
            self.update_work();
        }
        if let Some(Unsynced { view, .. }) = self.writer.unsynced.take_if(|it| now() >= it.at) {
            self.sync(view, false);
        }
        if self.sending.gather_until.is_some_and(|at| now() >= at) {
            self.broadcast_commands();
        }
        if self.requests_due().is_some_and(|at| now() >= at) {
            for (peer, message) in self.proposals.take_requests() {
                self.send(To::Peer(peer), links::frame(links::MESSAGE, &message.encode()));
            }
        }
        if self.protocol_due().is_none_or(|at| now() >= at) {
            self.step(Input::Timeout);
        }
    }
}
