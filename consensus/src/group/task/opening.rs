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
    Archive, ChainWriter, Driver, Lag, MAX_EVENTS, Probe, ProposalPacing, Proposals, Readers,
    Reporting, Request, Sending, Signer, TICK, Timekeeper, Unlogged, VoteLog,
    barriers::{LoneHeight, Reads},
    frames::preparer,
    replay::open_state,
};
use crate::{
    comparison::proto::{Comparison, Origin},
    elections::proto::epochs::Elections,
    env::{now, random_nonce, wall},
    error::OpenError,
    execution::{changes::ChangeReader, erased::Machine, pool::Pool},
    founding::handle::Memberships,
    group::{
        exit::Exit,
        links::{self, LinkTargets, Peers},
        metrics::Metrics,
        options::Options,
    },
    member::proto::{self as member, Anchor, Member, Start},
    participants::Participants,
    simplex::proto::{
        absences::Absences,
        record::LogState,
        replica::{Config, Simplex},
    },
    snapshots::Snapshots,
    storage::{chain::Chain, log_file::LogFile},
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
    let has_joined_late = has_joined_late(node, genesis.id()?).await;
    let channel = links::channel(&anchor.link_id(&genesis.id()?));
    let participants = Participants::new(node, genesis.id()?.as_hash());
    let node = node.beside();
    let incoming = participants.listen(&channel).await.map_err(|error| match error {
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
    let links = links::Links::new(participants, channel, wanted, sink);
    node.runtime().spawn_task(links.run(incoming, ended).instrument(links_span));
    Ok((exit, changes, lone_height))
}

/// Whether the node has the group from a ticket that was issued after its start.
async fn has_joined_late(node: &Node, group: GroupId) -> bool {
    let Ok(memberships) = Memberships::open(node).await else { return true };
    let list = memberships.list();
    list.iter().any(|listed| listed.id() == *group.as_hash() && listed.founding.is_none())
}

fn start_member(
    node: &Node,
    config: &Config,
    (chain, log): (&Chain, &LogState),
    anchor: Anchor,
    has_joined_late: bool,
) -> Result<Member, OpenError> {
    let start = Start {
        origin: member::origin(log, chain.height(), has_joined_late || chain.has_rejoined()?),
        height: chain.height(),
        folder: node.store().marker().identity(),
        has_seeds: !node.config().seeds.is_empty(),
    };
    let member = Member::new(config, chain.notes(anchor)?, start);
    if let Some(halt) = member.halt() {
        tracing::error!("this member stays halted, because {halt}");
    } else if member.admission().is_some_and(|admission| admission.origin() == Origin::Copied) {
        tracing::warn!("the data folder is a copy, and may be old: hearing the members first");
    }
    Ok(member)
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
fn first_targets(config: &Config, member: &Member) -> LinkTargets {
    let dialed = member.anchor().dialed(config.epoch, &config.validators);
    let mut targets = LinkTargets::new(dialed.clone());
    if let Some(admission) = member.admission() {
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
        let (chain, execution) = open_state(node, &genesis, machine)?;
        // A killed process may have left unsynced writes in OS buffers, such as an epoch's end.
        store.commit(Batch::new(), Durability::Synced).wait()?;
        let config = epoch_config(group, execution.elections(), &key.public(), &options);
        let memory = LogState::replay_after((config.epoch, chain.newest().0.view), records);
        let member = start_member(node, &config, (&chain, &memory), anchor, has_joined_late)?;
        targets.send_replace(first_targets(&config, &member));
        let create = if member.is_active() { Simplex::new } else { Simplex::unadmitted };
        let metrics = Metrics::new(node, &group);
        let participants = Participants::new(node, group.as_hash());
        Ok(Self {
            key: key.public(),
            reads: Reads::new(key.public()),
            comparison: Comparison::new(key.public(), config.validators.clone()),
            simplex: create(config.clone(), Signer(key), memory, chain.newest(), random_nonce()),
            writer: ChainWriter::new(store.clone(), chain.height()),
            timekeeper: Timekeeper::new(chain.noted_time()?, wall()),
            archive: Archive::new(options.archives, execution.local_history()),
            backfill: super::Backfill::default(),
            execution,
            chain,
            pool: Pool::new(random_nonce(), options.max_waiting, metrics.finality.clone()),
            metrics,
            peers: Peers::new(&config.validators),
            absences: Absences::default(),
            snapshots: Snapshots::new(group, participants.clone(), main),
            probe: Probe::new(participants, member.anchor().link_id(&group)),
            targets,
            log: VoteLog::new(store.clone(), log),
            store,
            unlogged: Unlogged::default(),
            readers: Readers::default(),
            genesis,
            config,
            options,
            proposals: Proposals::new(group),
            pacing: ProposalPacing::default(),
            sending: Sending::default(),
            stalled_until: None,
            lag: Lag::default(),
            wants_block: false,
            proving: 0,
            member,
            disk_error: None,
            reporting: Reporting::new(),
            is_waiting_for_disk: false,
            clock: Clock::start(),
            next_tick: now() + TICK,
            slow_frames: links::SlowFrames::default(),
        })
    }
}
