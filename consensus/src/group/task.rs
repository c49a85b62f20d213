//! The driver, which connects the protocol to links, disk, clock and application.
//!
//! A single thread owns all state. Protocol outputs take effect in order: those that follow a log
//! record wait until it is synced, while the protocol keeps running.

mod archive;
mod catch_up;
mod dissemination;
mod finalized;
mod frames;
mod outputs;
mod persistence;
mod probe;
mod progress;
mod proposal_pacing;
mod proposals;
mod readers;
pub(super) mod requests;
mod vote_log;

use std::{sync::Arc, thread, time::Duration};

use aether_core::{Hash, Protocol as _, PublicKey, SecretKey, Signature};
use aether_light::{Genesis, Strict, Verify};
use aether_mesh::{AcceptError, Clock, Node};
use aether_store::{Batch, CommitError, Durability, Store};
use tokio::{
    runtime,
    sync::{mpsc, oneshot, watch},
    time::Instant,
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::Instrument as _;

use self::{
    archive::Search,
    frames::preparer,
    persistence::{ChainWriter, Unsynced, next_commit},
    probe::Probe,
    proposal_pacing::ProposalPacing,
    proposals::Proposals,
    readers::Readers,
    requests::Request,
    vote_log::VoteLog,
};
use super::{
    exit::Exit,
    links::{self, Event, LinkTargets, Peers},
    metrics::Metrics,
    options::Options,
};
use crate::{
    env::{now, random_nonce, wall},
    error::OpenError,
    execution::{changes::ChangeReader, executor::Execution, machine::StateMachine, pool::Pool},
    simplex::proto::{
        absences::Absences,
        record::LogState,
        replica::{Config, Input, Scheme, Simplex, To},
    },
    snapshots::Snapshots,
    storage::{chain::Chain, log_file::LogFile},
};

/// The interval for rechecking overdue commands and blocks that arrived early.
const TICK: Duration = Duration::from_secs(1);
/// The age at which a pending command is sent again, in case the peers' pools were full. A busy
/// group takes a few seconds to finalize a command, and cannot afford to receive every command
/// twice.
const RESEND_AFTER: Duration = Duration::from_secs(5);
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

struct Driver<S: StateMachine> {
    simplex: Simplex<Signer>,
    execution: Execution<S>,
    chain: Chain,
    pool: Pool<S>,
    peers: Peers,
    absences: Absences,
    probe: Probe,
    /// Publishes the peers that the link tasks should connect to.
    targets: watch::Sender<LinkTargets>,
    snapshots: Snapshots,
    metrics: Metrics,
    store: Store,
    log: VoteLog<S>,
    writer: ChainWriter,
    readers: Readers,
    genesis: Genesis,
    /// This node's public key.
    key: PublicKey,
    config: Config,
    options: Options,
    proposals: Proposals,
    pacing: ProposalPacing,
    /// The deadline for sending commands that are held back for batching.
    gather_until: Option<Instant>,
    /// The time at which to try again to apply the finalized blocks.
    stalled_until: Option<Instant>,
    /// The height at which this member lacks later final blocks, and since when.
    behind_since: Option<(u64, Instant)>,
    /// The same for waiting for the next block to become final.
    waiting_since: Option<(u64, Instant)>,
    search: Option<Search>,
    /// Whether a block is needed even though no command is pending.
    wants_block: bool,
    failed: Option<CommitError>,
    clock: Clock,
    next_tick: Instant,
}

/// Opens the stored state and starts the driver thread and links. They also stop with the node.
pub(crate) async fn start<S: StateMachine>(
    node: &Node,
    genesis: Genesis,
    machine: S,
    options: Options,
    requests: mpsc::Receiver<Request<S>>,
) -> Result<(Arc<Exit>, ChangeReader), OpenError> {
    let (name, node) = (links::stream_name(&genesis.id()?), node.beside());
    let incoming = node.accept_streams_when_free(&name).await.map_err(|error| match error {
        AcceptError::Taken { .. } => OpenError::Taken,
        _ => OpenError::Closed,
    })?;
    let (events, events_rx) = mpsc::channel(MAX_EVENTS);
    let (started, opened) = oneshot::channel();
    let wanted = LinkTargets { validators: genesis.validators.clone(), is_alone: false };
    let (wants, wanted) = watch::channel(wanted);
    let prepare = preparer(&machine);
    let (own, group, main) = (node.clone(), genesis.clone(), node.runtime().clone());
    let ended = CancellationToken::new();
    let guard = ended.clone().drop_guard();
    let (exit, supervisor) = Exit::new();
    let span = tracing::info_span!(parent: None, "group", name = genesis.name.as_str());
    let links_span = span.clone();
    let run = move || {
        // The thread runs only this group, so the span can stay entered across awaits.
        let _entered = span.enter();
        let driver = match Driver::open(&own, group, machine, options, (main, wants)) {
            Ok(driver) => driver,
            // Report the error, unless the caller is gone.
            Err(error) => return drop(started.send(Err(error))),
        };
        match runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => {
                let _ = started.send(Ok(driver.execution.changes.reader()));
                let task = Box::pin(driver.run(requests, events_rx, guard, &own));
                runtime.block_on(supervisor.run(task));
            }
            Err(error) => drop(started.send(Err(OpenError::Thread(error)))),
        }
    };
    let thread = thread::Builder::new().name("aether-group".to_owned()).spawn(run);
    thread.map_err(OpenError::Thread)?;
    let changes = opened.await.map_err(|_| OpenError::Closed)??;
    let links = links::Links::new(node.clone(), name, wanted, links::EventSink { events, prepare });
    node.runtime().spawn(links.run(incoming, ended).instrument(links_span));
    Ok((exit, changes))
}

impl<S: StateMachine> Driver<S> {
    fn open(
        node: &Node,
        genesis: Genesis,
        machine: S,
        options: Options,
        (main, targets): (runtime::Handle, watch::Sender<LinkTargets>),
    ) -> Result<Self, OpenError> {
        let (store, key) = (node.store().clone(), node.secret_key().clone());
        let group = genesis.id()?;
        let (log, records) = LogFile::open(&store, &group)?;
        let chain = Chain::open(&store, group, &genesis)?;
        // A killed process may have left unsynced writes in OS buffers, such as an epoch's end.
        store.commit(Batch::new(), Durability::Synced).wait()?;
        let execution = Execution::open(machine, &chain, &genesis)?;
        let validators = execution.elections().validators().clone();
        targets.send_modify(|targets| targets.validators.clone_from(&validators));
        let config = Config {
            group,
            epoch: execution.elections().epoch(),
            me: validators.index(&key.public()),
            validators,
            pacing: options.pacing,
            renewal: options.renewal,
        };
        let memory = LogState::replay(config.epoch, &records);
        let (nonce, session) = (random_nonce(), random_nonce());
        let (newest, public) = (chain.newest(), key.public());
        let writer = ChainWriter::new(chain.height());
        let simplex = Simplex::new(config.clone(), Signer(key), memory, newest, nonce);
        let now = now();
        let metrics = Metrics::new(node, &group);
        Ok(Self {
            simplex,
            execution,
            chain,
            pool: Pool::new(session, options.max_waiting, metrics.finality.clone()),
            metrics,
            peers: Peers::new(&config.validators),
            absences: Absences::default(),
            probe: Probe::new(node.clone(), group),
            targets,
            snapshots: Snapshots::new(group, node.clone(), main),
            store,
            log: VoteLog::new(log),
            writer,
            readers: Readers::default(),
            genesis,
            key: public,
            config,
            options,
            proposals: Proposals::new(group),
            pacing: ProposalPacing::default(),
            gather_until: None,
            stalled_until: None,
            behind_since: None,
            waiting_since: None,
            search: None,
            wants_block: false,
            failed: None,
            clock: Clock::start(),
            next_tick: now + TICK,
        })
    }

    async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request<S>>,
        mut events: mpsc::Receiver<Event>,
        // Stops the links when the driver exits.
        links: DropGuard,
        node: &Node,
    ) {
        self.build_snapshot();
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
            self.serve_readers();
        }
        self.finish().await;
    }

    /// Syncs finalized blocks and waits for pending writes.
    async fn finish(&mut self) {
        self.broadcast_commands();
        self.snapshots.stop();
        if let Some(Unsynced { view, .. }) = self.writer.unsynced.take() {
            self.sync(view, false);
            self.drain_outputs();
        }
        self.commit_records();
        self.finish_writing().await;
    }

    /// Returns the time used for command expiry, in milliseconds since 1970: the wall clock, or the
    /// latest block's time if clocks were set back.
    fn time(&self) -> u64 {
        wall().max(self.simplex.tip().time)
    }

    fn deadline(&self) -> Instant {
        if self.failed.is_some() {
            return self.next_tick;
        }
        let due = self.simplex.poll_timeout();
        let due = due.into_iter().chain(self.log.uncommitted.poll_timeout()).min();
        let due = due.map(|due| self.clock.instant(due).into());
        let sync = self.writer.unsynced.map(|unsynced| unsynced.at);
        let others = [self.proposals.due(), self.pacing.due(), self.gather_until];
        [due, sync].into_iter().chain(others).flatten().fold(self.next_tick, Instant::min)
    }

    fn step(&mut self, input: Input) {
        if self.failed.is_none() {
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
            self.note_lag();
            let status = self.status();
            self.metrics.update(&status);
            let is_alone = self.peers.is_alone(self.config.me);
            self.targets.send_if_modified(|wanted| {
                std::mem::replace(&mut wanted.is_alone, is_alone) != is_alone
            });
            if self.pool.expire(self.time(), &self.probe.poll(&status)) {
                // Start a new session: the expired batch leaves a gap in the sequence numbers that
                // would soon block this session.
                self.pool.start_session(random_nonce());
            }
            let overdue = self.pool.resend_frames(RESEND_AFTER);
            self.send_commands(To::Validators, overdue);
            self.verify_pending();
            self.request_views_while_abstaining();
            // Checking once per tick is enough: under load, blocks are produced anyway.
            self.wants_block = self.execution.wants_block();
            self.update_work();
        }
        if let Some(Unsynced { view, .. }) = self.writer.unsynced.take_if(|it| now() >= it.at) {
            self.sync(view, false);
        }
        if self.gather_until.is_some_and(|at| now() >= at) {
            self.broadcast_commands();
        }
        for (peer, message) in self.proposals.take_requests() {
            self.send(To::Peer(peer), links::frame(links::MESSAGE, &message.encode()));
        }
        self.step(Input::Timeout);
    }
}
