//! Startup: builds the swarm, wires the drivers together and spawns them.

use std::sync::Arc;

use aether_core::SecretKey;
use aether_store::Store;
use aether_task::{JoinHandle, Spawn as _};
use futures::future::BoxFuture;
use libp2p::{PeerId, Swarm, relay, swarm};
use prometheus_client::registry::Registry;
use tokio::sync::{broadcast, mpsc, watch};
use tracing::Instrument as _;

use super::{
    Inner, Node,
    builder::SpawnError,
    closed_mesh::AccessHandle,
    listen::{self, Ports},
    private_mesh::PrivateMesh,
    shutdown::{Shutdown, ShutdownGuard},
    storage::Storage,
};
use crate::{
    access::{self, AccessDriver, Admission, EnterError},
    blobs::{BlobStore, BlobsDriver, proto::finder},
    common::clock::Clock,
    config::Config,
    contacts::{Contacts, ContactsDriver},
    discovery::{
        address_book::{self, AddressBook},
        dns::Dns,
    },
    driver::{Command, DriverContext, seed},
    gate::Gate,
    identity,
    membership::{
        self, MemberEvent, RosterDriver,
        proto::{Profile, Roster},
    },
    metrics::{self, Metrics, MetricsRegistry, Queues},
    net::{
        self, Network,
        behaviour::Behaviour,
        transport::{self, Reception},
    },
    private_mesh::{Chosen, Line},
    pubsub::{self, LargeMessages, TopicsDriver},
    services::{ServicesDriver, proto::directory},
};

/// Starts the drivers. Boxed, so that the swarm is compiled once in this crate rather than in every
/// program that starts a node.
pub(super) fn start(
    config: Config,
    key: SecretKey,
    credentials: Option<access::Credentials>,
    opened: Storage,
) -> BoxFuture<'static, Result<Node, SpawnError>> {
    Box::pin(start_inner(config, key, credentials, opened))
}

/// Performs all fallible setup, then spawns the drivers.
async fn start_inner(
    config: Config,
    key: SecretKey,
    credentials: Option<access::Credentials>,
    opened: Storage,
) -> Result<Node, SpawnError> {
    let Storage { store, incarnation, blobs, mesh } = opened;
    let (choice, chosen) = mesh.unzip();
    let (gate, introduced) =
        chosen.map(|chosen| open_gate(chosen, &config, &key)).unwrap_or_default();
    let private = choice.filter(|_| gate.is_private()).map(PrivateMesh::new);
    let clock = Clock::start();
    let mut registry = Registry::default();
    let access_parts = credentials
        .map(|credentials| open_access(credentials, &config, &key, &store, clock))
        .transpose()?;
    let (access_parts, access) = access_parts.unzip();
    let admission = access.as_ref().map(|access: &net::AccessHooks| access.admission.clone());
    let dns = Dns::new(config.dns_server)?;
    let reception = Reception::default();
    let checks = (admission, gate.clone());
    let mut swarm = build_swarm(&config, &key, checks, &dns, reception.clone(), &mut registry)?;
    let metrics = Metrics::new(&mut registry);
    let libp2p_metrics = metrics::libp2p(&mut registry);
    // Members of a closed mesh must find each other even after all were offline for months.
    let is_closed = access.is_some();
    let max_age = if is_closed { access::RENEWABLE } else { address_book::MAX_AGE };
    let max_age = if config.remembers_peers { max_age } else { std::time::Duration::ZERO };
    let unreadable = |source: Box<dyn std::error::Error + Send + Sync>| SpawnError::Store {
        path: config.data.clone().unwrap_or_default(),
        source,
    };
    let contacts = Contacts::new(gate.clone());
    contacts.load(&store).map_err(|error| unreadable(error.into()))?;
    let mut ports = Ports::open(&store).map_err(|error| unreadable(error.into()))?;
    let listen::Listening { early, unopened } =
        listen::listen(&mut swarm, &config.listen, &mut ports).await?;
    let address_book =
        AddressBook::open(store.clone(), max_age).map_err(|error| unreadable(error.into()))?;
    let parts = net::Parts {
        clock,
        metrics,
        libp2p_metrics,
        address_book,
        dns,
        access,
        gate,
        introduced,
        addresses: watch::Sender::default(),
        key: key.public(),
        seed: seed(),
        early,
    };
    let node = run(
        config,
        (key, store),
        (incarnation, blobs),
        (swarm, reception, unopened),
        parts,
        (access_parts, private, contacts),
        registry,
    );
    if node.is_private()
        && let Ok(newcomers) = node.beside().accept_shared_streams(Line::STREAM).await
    {
        node.runtime().spawn_task(node.beside().tend_private_mesh(newcomers));
    }
    Ok(node)
}

/// Returns the gate, and the members through which the machine has joined.
fn open_gate(chosen: Chosen, config: &Config, key: &SecretKey) -> (Gate, Vec<libp2p::Multiaddr>) {
    let local = identity::peer_id(&key.public());
    let max_connections = config.limits.max_connections as usize;
    let gate = |terms| Gate::new(local, terms, max_connections, config.relay.any_mesh);
    (chosen.terms.map(gate).unwrap_or_default(), chosen.members)
}

/// Sets up access control for a node of a closed mesh.
fn open_access(
    credentials: access::Credentials,
    config: &Config,
    key: &SecretKey,
    store: &Store,
    clock: Clock,
) -> Result<(AccessParts, net::AccessHooks), SpawnError> {
    let data = config.data.as_deref();
    let opened = access::open(credentials, &config.access, key, store, data, clock);
    let (control, admission, storage) = opened.map_err(|error| match error {
        access::OpenError::Refused(refusal) => EnterError::Refused(refusal).into(),
        access::OpenError::File(error) => EnterError::File(error).into(),
        access::OpenError::Store(error) => SpawnError::Store {
            path: config.data.clone().unwrap_or_default(),
            source: error.into(),
        },
    })?;
    let (sender, events) = mpsc::channel(512);
    let hooks = net::AccessHooks { admission: admission.clone(), events: sender };
    Ok((AccessParts { control, admission, storage, events }, hooks))
}

fn build_swarm(
    config: &Config,
    key: &SecretKey,
    checks: (Option<Admission>, Gate),
    dns: &Dns,
    reception: Reception,
    registry: &mut Registry,
) -> Result<Swarm<Behaviour>, SpawnError> {
    let keypair = identity::keypair(key);
    let local = keypair.public().to_peer_id();
    let (relay_transport, relay_client) = relay::client::new(local);
    let gate = checks.1.clone();
    let transport =
        transport::build(&keypair, relay_transport, checks, dns, config, reception, registry)?;
    let behaviour = Behaviour::new(config, &keypair, relay_client, &gate, registry)?;
    let swarm_config =
        swarm::Config::with_tokio_executor().with_idle_connection_timeout(config.idle_timeout());
    // libp2p's order of dialing prefers QUIC. Without NAT, the transport prefers TCP.
    let swarm_config = match config.preset.is_internet() {
        true => swarm_config.with_smart_dial(),
        false => swarm_config.with_dial_concurrency_factor(std::num::NonZeroU8::MAX),
    };
    Ok(Swarm::new(transport, behaviour, local, swarm_config))
}

/// Spawns the drivers and returns the node handle.
fn run(
    config: Config,
    (key, store): (SecretKey, Store),
    (incarnation, blob_store): (u64, BlobStore),
    (swarm, reception, unopened): (Swarm<Behaviour>, Reception, Vec<(libp2p::Multiaddr, String)>),
    parts: net::Parts,
    (access_parts, private, contacts): (Option<AccessParts>, Option<PrivateMesh>, Contacts),
    mut registry: Registry,
) -> Node {
    let (clock, metrics, large) = (parts.clock, parts.metrics.clone(), config.limits.max_large);
    let local = *swarm.local_peer_id();
    let (network_tx, network_rx) = mpsc::channel(1024);
    let (status_tx, status_rx) = mpsc::channel(64);
    let (topics_tx, topics_rx) = mpsc::channel(1024);
    let (members_tx, members_rx) = mpsc::channel(64);
    let (services_tx, services_rx) = mpsc::channel(256);
    let (blobs_tx, blobs_rx) = mpsc::channel(256);
    let (senders, receivers) = net::EventSenders::new();
    register_queues(&mut registry, &senders, (&network_tx, &topics_tx, &services_tx, &blobs_tx));
    let (events, member_events) = broadcast::channel(membership::MAX_UNREAD);

    let (mesh, network) = (config.genesis.mesh_id(), network_tx.clone());
    let common = DriverContext { mesh, key: key.clone(), incarnation, clock, network };
    let members = roster_driver(&config, &common, &metrics, events, &senders);
    let gate = parts.gate.clone();
    let addresses = parts.addresses.subscribe();
    let network = Network::new(swarm, reception.hearing.clone(), config.clone(), parts, senders);
    let topics = TopicsDriver::new(pubsub_config(&config), &common, metrics.clone());
    let services = ServicesDriver::new(config.services.clone(), common.clone(), &mut registry);
    let blobs = blobs_driver(&config, &common, &blob_store, &contacts, &mut registry);
    let access = access_parts.map(|parts| access_driver(parts, clock, metrics, &network_tx));
    let (access, access_task) = access.unzip();
    let join = |name| pubsub::join_internal(topics_tx.clone(), name, config.limits.max_unread);
    let (announcements, queries) = (join(directory::TOPIC), join(finder::TOPIC));
    let mut tasks = vec![
        spawn(local, "network", network.run(network_rx, status_rx)),
        spawn(local, "topics", topics.run(topics_rx, receivers.topics)),
        spawn(local, "members", members.run(members_rx, receivers.roster)),
        spawn(local, "services", services.run(services_rx, receivers.services, announcements)),
        spawn(local, "blobs", blobs.run(blobs_rx, receivers.blobs, queries)),
    ];
    tasks.extend(access_task.map(|task| spawn(local, "access", task)));
    let sharing = private.is_some().then(|| ContactsDriver::new(contacts.clone(), common, &store));
    tasks.extend(sharing.map(|driver| spawn(local, "contacts", driver.run(addresses))));
    tracing::info!(peer = %local, mesh = %mesh.short(), "node started");
    let inner = Arc::new(Inner {
        key,
        store,
        config,
        metrics: MetricsRegistry::new(registry),
        network: network_tx,
        status: status_tx,
        topics: topics_tx,
        members: members_tx,
        services: services_tx,
        blobs: blobs_tx,
        large: Arc::new(LargeMessages::new(large)),
        blob_store,
        member_events,
        access,
        private,
        gate,
        contacts,
        clock,
        reception,
        unopened,
        shutdown: Shutdown::new(tasks),
    });
    Node { guard: Some(Arc::new(ShutdownGuard::new(&inner))), inner, _subsystem: None }
}

fn blobs_driver(
    config: &Config,
    common: &DriverContext,
    store: &BlobStore,
    contacts: &Contacts,
    registry: &mut Registry,
) -> BlobsDriver {
    BlobsDriver::new(config.blobs.clone(), common.clone(), store.clone(), registry)
        .with_contacts(contacts.clone())
}

/// Has the metrics show the queues to the drivers: of events from the network, and of commands.
fn register_queues(
    registry: &mut Registry,
    senders: &net::EventSenders,
    (network, topics, services, blobs): (
        &mpsc::Sender<Command>,
        &mpsc::Sender<impl Send + 'static>,
        &mpsc::Sender<impl Send + 'static>,
        &mpsc::Sender<impl Send + 'static>,
    ),
) {
    let queues = Queues::default()
        .with("topic_events", &senders.topics)
        .with("roster_events", &senders.roster)
        .with("service_events", &senders.services)
        .with("blob_events", &senders.blobs)
        .with("network_commands", network)
        .with("topic_commands", topics)
        .with("service_commands", services)
        .with("blob_commands", blobs);
    registry.register_collector(Box::new(queues));
}

#[expect(clippy::disallowed_methods, reason = "the shutdown joins the drivers")]
fn spawn(
    peer: PeerId,
    driver: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    let task: BoxFuture<'static, ()> = Box::pin(task);
    aether_task::spawn(task.instrument(tracing::info_span!("node", %peer, driver)))
}

fn pubsub_config(config: &Config) -> pubsub::Config {
    pubsub::Config {
        inbox: config.inbox.clone(),
        outbox: config.outbox.clone(),
        max_topics: config.limits.max_topics,
        max_outbox: config.limits.max_outbox,
    }
}

/// Creates the roster driver with an empty roster.
fn roster_driver(
    config: &Config,
    common: &DriverContext,
    metrics: &Metrics,
    events: broadcast::Sender<MemberEvent>,
    senders: &net::EventSenders,
) -> RosterDriver {
    let profile = Profile { agent: config.agent.clone(), ..Profile::default() };
    let (roster, key) = (config.roster.clone(), common.key.clone());
    RosterDriver {
        roster: Roster::new(roster, common.mesh, key, common.incarnation, profile, seed())
            .with_max_connected(config.planner().small_mesh()),
        clock: common.clock,
        metrics: metrics.clone(),
        network: common.network.clone(),
        events,
        services: senders.services.clone(),
        blobs: senders.blobs.clone(),
    }
}

/// Creates the access driver and its handle.
fn access_driver(
    access_parts: AccessParts,
    clock: Clock,
    metrics: Metrics,
    network: &mpsc::Sender<Command>,
) -> (AccessHandle, impl Future<Output = ()> + use<>) {
    let AccessParts { control, admission, storage, events } = access_parts;
    let (requests, requests_rx) = mpsc::channel(16);
    let handle = AccessHandle { admission: admission.clone(), requests };
    let access =
        AccessDriver { control, admission, storage, clock, metrics, network: network.clone() };
    (handle, access.run(requests_rx, events))
}

/// The components of the access driver, before it starts.
struct AccessParts {
    control: access::AccessControl,
    admission: Admission,
    storage: access::AccessStore,
    events: mpsc::Receiver<access::AccessEvent>,
}
