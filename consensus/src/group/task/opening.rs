//! Opening a member's stored state, and starting its thread and links.

use std::{sync::Arc, thread};

use aether_core::PublicKey;
use aether_light::{Genesis, GroupId};
use aether_mesh::{AcceptError, Clock, Node, identity::peer_id};
use aether_store::{Batch, Durability};
use aether_task::Spawn as _;
use tokio::{
    runtime,
    sync::{mpsc, oneshot, watch},
};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::{
    ChainWriter, Companions, Driver, MAX_EVENTS, Probe, ProposalPacing, Proposals, Readers,
    Reporting, Request, Signer, TICK, Timekeeper, Unlogged, VoteLog, admission,
    barriers::{LoneHeight, Reads},
    dissemination::Sending,
    frames::preparer,
    replay::open_state,
};
use crate::{
    comparison::proto::{Admission, Comparison, Origin},
    elections::proto::epochs::Elections,
    env::{now, random_nonce},
    error::{OpenError, SubmitError},
    execution::{changes::ChangeReader, erased::Machine, pool::Pool},
    group::{
        exit::Exit,
        links::{self, LinkTargets, Peers},
        metrics::Metrics,
        options::Options,
    },
    recovery::anchor::Anchor,
    simplex::proto::{
        absences::Absences,
        record::LogState,
        replica::{Config, Simplex},
    },
    snapshots::Snapshots,
    storage::log_file::LogFile,
};

/// Opens the stored state and starts the driver thread and links. They also stop with the node.
pub(crate) async fn start(
    node: &Node,
    genesis: Genesis,
    machine: Box<dyn Machine>,
    options: Options,
    anchor: Anchor,
    requests: mpsc::Receiver<Request>,
) -> Result<(Arc<Exit>, ChangeReader, LoneHeight), OpenError> {
    let has_joined_late = admission::has_joined_late(node, genesis.id()?).await;
    let name = links::stream_name(&anchor.link_id(&genesis.id()?));
    let node = node.beside();
    let incoming = node.accept_streams_when_free(&name).await.map_err(|error| match error {
        AcceptError::Taken { .. } => OpenError::Taken,
        _ => OpenError::Closed,
    })?;
    let (events, events_rx) = mpsc::channel(MAX_EVENTS);
    let (started, opened) = oneshot::channel();
    let (wants, wanted) = watch::channel(LinkTargets::new(genesis.validators.clone()));
    let prepare = preparer(&*machine);
    let own = node.clone();
    let group = genesis.clone();
    let main = node.runtime().clone();
    let ended = CancellationToken::new();
    let guard = ended.clone().drop_guard();
    let (exit, supervisor) = Exit::new();
    let span = tracing::info_span!(parent: None, "group", name = genesis.name.as_str());
    let links_span = span.clone();
    let run = move || {
        // The thread runs only this group, so the span can stay entered across awaits.
        let _entered = span.enter();
        let driver = match Driver::open(
            &own,
            group,
            machine,
            options,
            anchor,
            has_joined_late,
            (main, wants),
        ) {
            Ok(driver) => driver,
            // Report the error, unless the caller is gone.
            Err(error) => return drop(started.send(Err(error))),
        };
        match runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => {
                let lone_height = driver.reads.lone_height.clone();
                let changes = driver.execution.changes.reader();
                let _ = started.send(Ok((changes, lone_height, driver.slow_frames.clone())));
                let task = Box::pin(driver.run(requests, events_rx, guard, &own));
                runtime.block_on(supervisor.run(task));
            }
            Err(error) => drop(started.send(Err(OpenError::Thread(error)))),
        }
    };
    let thread = thread::Builder::new().name("aether-group".to_owned()).spawn(run);
    thread.map_err(OpenError::Thread)?;
    let (changes, lone_height, slow_frames) = opened.await.map_err(|_| OpenError::Closed)??;
    let sink = links::EventSink { events, prepare, slow_frames };
    let links = links::Links::new(node.clone(), name, wanted, sink);
    node.runtime().spawn_task(links.run(incoming, ended).instrument(links_span));
    Ok((exit, changes, lone_height))
}

fn epoch_config(
    group: GroupId,
    elections: &Elections,
    me: &PublicKey,
    options: &Options,
) -> Config {
    Config {
        group,
        epoch: elections.epoch(),
        me: elections.validators().index(me),
        validators: elections.validators().clone(),
        pacing: options.pacing,
        renewal: options.renewal,
    }
}

/// Returns the links to open. A validator that may admit itself first searches for other members.
fn first_targets(config: &Config, anchor: &Anchor, admission: Option<&Admission>) -> LinkTargets {
    let mut targets = LinkTargets::new(anchor.dialed(config.epoch, &config.validators).clone());
    if let Some(admission) = admission {
        targets.searches = admission.origin() != Origin::Joined && config.me.is_some();
        targets.remembered = admission.remembered().iter().map(peer_id).collect();
    }
    targets
}

impl Driver {
    fn open(
        node: &Node,
        genesis: Genesis,
        machine: Box<dyn Machine>,
        options: Options,
        anchor: Anchor,
        has_joined_late: bool,
        (main, targets): (runtime::Handle, watch::Sender<LinkTargets>),
    ) -> Result<Self, OpenError> {
        let store = node.store().clone();
        let key = node.secret_key().clone();
        let group = genesis.id()?;
        let (log, mut records) = LogFile::open(&store, &group)?;
        records.retain(|record| !anchor.overrules(record));
        let (chain, execution, halt) = open_state(node, &genesis, machine)?;
        // A killed process may have left unsynced writes in OS buffers, such as an epoch's end.
        store.commit(Batch::new(), Durability::Synced).wait()?;
        let config = epoch_config(group, execution.elections(), &key.public(), &options);
        let memory = LogState::replay_after((config.epoch, chain.newest().0.view), records);
        let is_anchored = chain.height() >= anchor.height;
        let admission = match admission::without_memory(&memory, &chain, has_joined_late)? {
            None => admission::in_doubt(node, &config, &chain, is_anchored)?,
            waiting => waiting,
        };
        targets.send_replace(first_targets(&config, &anchor, admission.as_ref()));
        let only_follows = admission.is_some() || !is_anchored;
        let create = if only_follows { Simplex::unadmitted } else { Simplex::new };
        let metrics = Metrics::new(node, &group);
        Ok(Self {
            key: key.public(),
            reads: Reads::new(key.public()),
            comparison: Comparison::new(key.public(), config.validators.clone()),
            simplex: create(config.clone(), Signer(key), memory, chain.newest(), random_nonce()),
            writer: ChainWriter::new(chain.height()),
            timekeeper: Timekeeper::new(chain.noted_time()?),
            companions: Companions::load(&chain)?,
            execution,
            chain,
            pool: Pool::new(random_nonce(), options.max_waiting, metrics.finality.clone()),
            metrics,
            peers: Peers::new(&config.validators),
            absences: Absences::default(),
            probe: Probe::new(node.clone(), anchor.link_id(&group)),
            targets,
            snapshots: Snapshots::new(group, node.clone(), main),
            store,
            log: VoteLog::new(log),
            unlogged: Unlogged::default(),
            readers: Readers::default(),
            genesis,
            config,
            options,
            proposals: Proposals::new(group),
            pacing: ProposalPacing::default(),
            sending: Sending::default(),
            stalled_until: None,
            behind_since: None,
            waiting_since: None,
            search: None,
            wants_block: false,
            halt: halt.map(|halt| (halt, SubmitError::Halted { halt })),
            reporting: Reporting::new(),
            is_disputed: false,
            is_waiting_for_disk: false,
            admission,
            is_newly_admitted: false,
            anchor,
            clock: Clock::start(),
            next_tick: now() + TICK,
            slow_frames: links::SlowFrames::default(),
        })
    }
}
