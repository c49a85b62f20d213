//! The driver, which connects the protocol to links, disk, clock and application.
//!
//! A single thread owns all state. Protocol outputs take effect in order: those that follow a log
//! record wait until it is synced, while the protocol keeps running.
//!
//! The driver passes events between parts that own their state. These are its own:
//!
//! | part | owns |
//! |---|---|
//! | [`VoteLog`] | the records on their way to disk, and the actions that wait for them |
//! | [`Unlogged`] | the final blocks that wait for their records |
//! | [`ChainWriter`] | the commits of applied blocks |
//! | [`Archive`] | which old blocks to keep, and the search for missed ones |
//! | [`Backfill`] | the requests for blocks below the first that this member has |
//! | [`Proposals`] | the proposals whose commands have not all arrived |
//! | [`ProposalPacing`] | when this leader builds its block |
//! | [`Sending`] | when commands are sent, and sent again |
//! | [`Readers`] | the requests that wait for a later block |
//! | [`Timekeeper`] | the time of new blocks |
//! | [`Lag`] | for how long no block has come |

mod anchoring;
mod archive;
pub(super) mod backfill;
pub(super) mod barriers;
mod catch_up;
mod chain_writer;
mod commands;
mod finalized;
mod frames;
mod lag;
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
mod sending;
mod serving;
mod standing;
mod time;
mod timekeeper;
mod timers;
mod unlogged;
mod vote_log;

use std::time::Duration;

use aether_core::{Hash, Protocol as _, PublicKey, SecretKey, Signature};
use aether_light::{Genesis, Strict, Verify};
use aether_mesh::{Clock, Node};
use aether_store::{Batch, CommitError, Durability, Store};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tokio_util::sync::DropGuard;

pub(super) use self::opening::start;
use self::{
    archive::Archive,
    backfill::Backfill,
    barriers::Reads,
    chain_writer::{ChainWriter, OnCommit},
    lag::Lag,
    probe::Probe,
    proposal_pacing::ProposalPacing,
    proposals::Proposals,
    readers::Readers,
    reports::Reporting,
    requests::Request,
    sending::Sending,
    timekeeper::Timekeeper,
    unlogged::Unlogged,
    vote_log::VoteLog,
};
use super::{
    links::{Event, LinkTargets, Peers, SlowFrames},
    metrics::Metrics,
    options::Options,
};
use crate::{
    comparison::proto::Comparison,
    env::now,
    execution::{executor::Execution, pool::Pool},
    member::proto::Member,
    simplex::proto::{
        absences::Absences,
        replica::{Config, Input, Scheme, Simplex},
    },
    snapshots::Snapshots,
    storage::chain::Chain,
};

/// The interval for rechecking overdue commands and blocks that arrived early.
const TICK: Duration = Duration::from_secs(1);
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
    lag: Lag,
    archive: Archive,
    backfill: Backfill,
    /// Whether a block is needed even though no command is pending.
    wants_block: bool,
    /// The greatest height of a state that some member has wanted to prove.
    proving: u64,
    member: Member,
    /// The first write that failed, which is the error of all later requests.
    disk_error: Option<CommitError>,
    comparison: Comparison,
    reporting: Reporting,
    is_waiting_for_disk: bool,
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
        self.begin();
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
                result = self.log.synced() => self.on_log_synced(result),
                result = self.writer.committed() => self.on_committed(result),
                done = self.snapshots.next() => self.on_snapshot(done),
                request = flushes.next() => {
                    self.commit(Batch::new(), Durability::Buffered, OnCommit::Flushed(request));
                }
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

    /// Takes up what the last run has left, and stores what the next run needs.
    fn begin(&mut self) {
        self.build_snapshot();
        self.trust_time(self.time());
        self.note_companions();
        self.drain_outputs();
    }

    /// Syncs finalized blocks and waits for pending writes.
    async fn finish(&mut self) {
        self.note_companions();
        self.pool.release_all();
        self.broadcast_commands();
        self.commit_records();
        self.finish_writing().await;
        self.snapshots.stop();
        if let Some(view) = self.writer.take_unsynced() {
            self.sync(view, false);
            self.drain_outputs();
        }
        self.commit_records();
        self.finish_writing().await;
    }

    fn step(&mut self, input: Input) {
        if self.member.halt().is_none() {
            let now = self.clock.now();
            self.simplex.handle(now, input);
        }
    }
}
