//! The services driver, which owns the directory and spawns client tasks and inbound sessions.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use aether_core::{Domain, Protocol as _, PublicKey, Time};
use aether_task::JoinSet;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use libp2p::{PeerId, StreamProtocol};
use prometheus_client::registry::Registry;
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    Config,
    client::ClientChannel,
    client_task::{self, ClientTask},
    connector::{Connector, Inbound},
    handle::ServeError,
    inbound::{self, ServerSession},
    metrics,
    proto::{
        balancer,
        directory::{self, Directory, Event, Health, Output, Refusal},
    },
    registry::{Instance, ServiceRegistry},
    service::Service,
    session_limits::SessionLimits,
};
use crate::{
    common::{
        clock::Clock,
        proto::{budget::Fault, frame_kind},
    },
    driver::{self, Command, DriverContext, Gossip, InternalTopic, ProviderKey, Publisher},
    identity::{peer_id, public_key},
    streams::{self, Stream},
};

const PROVIDER: Domain = Domain::new("aether 2026-11 service provider record v1");

/// Interval for sampling the load of local services and renewing provider lookups.
const TICK: Duration = Duration::from_millis(250);
/// The id of every local instance, since a node has only one per service.
const INSTANCE_ID: u64 = 0;

/// An instance of a service, as its node announces it.
#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct Announced {
    /// The service.
    pub service: String,
    /// The node that serves it.
    pub peer: PeerId,
    /// The announced version.
    pub version: String,
    /// The endpoint names.
    pub endpoints: Vec<String>,
    /// `serving`, `draining` or `unhealthy`.
    pub health: String,
    /// Calls in progress, as last announced.
    pub in_flight: u32,
    /// The concurrency limit, or 0 if there is none.
    pub capacity: u32,
}

/// An event for the services driver, from the network or from the member list.
#[derive(Debug)]
pub(crate) enum ServicesEvent {
    Message {
        from: PublicKey,
        message: directory::Message,
    },
    Connected {
        peer: PublicKey,
    },
    Disconnected {
        peer: PublicKey,
    },
    Member {
        peer: PublicKey,
        incarnation: u64,
    },
    MemberLeft {
        peer: PublicKey,
        is_graceful: bool,
    },
    /// Some nodes may lack this node's announcement.
    Missed,
}

/// A request from a handle to the driver.
#[derive(Debug)]
pub(crate) enum Request {
    Serve {
        handle: super::ServiceHandle,
        service: Service,
        reply: oneshot::Sender<Result<super::ServiceHandle, ServeError>>,
    },
    /// The service's handle was dropped. Like `Drain`, but without a reply.
    End {
        name: String,
    },
    /// Stop accepting calls, and reply once none is in flight.
    Drain {
        name: String,
        reply: oneshot::Sender<()>,
    },
    SetHealthy {
        name: String,
        is_healthy: bool,
    },
    Client {
        service: Arc<str>,
        reply: oneshot::Sender<ClientChannel>,
    },
    List {
        reply: oneshot::Sender<Vec<Announced>>,
    },
    /// Shut down gracefully.
    Stop {
        reply: oneshot::Sender<()>,
    },
}

pub(crate) struct ServicesDriver {
    config: Config,
    common: DriverContext,
    /// The seed for the balancers' random number generators.
    seed: u64,
    metrics: metrics::Metrics,
    directory: Directory,
    registry: Arc<ServiceRegistry>,
    clients: BTreeMap<Arc<str>, ClientEntry>,
    client_tasks: JoinSet<()>,
    sessions: JoinSet<(PeerId, bool)>,
    limits: SessionLimits,
    connector: Connector,
    inbound: mpsc::Receiver<Inbound>,
    draining: watch::Sender<bool>,
    drains: Vec<Draining>,
    stopping: Option<(Time, oneshot::Sender<()>)>,
    lookups: FuturesUnordered<BoxFuture<'static, Option<FoundProviders>>>,
    publish: Option<Publisher>,
    commands: Vec<Command>,
    next_tick: Time,
    is_stopped: bool,
}

/// A draining instance, which is removed once idle, and the senders to notify of its removal.
type Draining = (Arc<Instance>, Vec<oneshot::Sender<()>>);

/// A service and the peers that have provider records for it.
type FoundProviders = (String, Vec<PeerId>);

/// The driver's state for a service that this node calls.
struct ClientEntry {
    requests: mpsc::WeakSender<client_task::Request>,
    ids: Arc<AtomicU64>,
    instances: watch::Sender<Vec<balancer::Listed>>,
    shared: Arc<client_task::Shared>,
}

/// Returns the stream protocol name of sessions.
fn protocol(mesh: &aether_core::MeshId) -> StreamProtocol {
    let name = format!("/aether/{}/service/1", mesh.short());
    StreamProtocol::try_from_owned(name).expect("the protocol name starts with a slash")
}

fn provider_key(service: &str) -> ProviderKey {
    PROVIDER.hash(service.as_bytes())
}

impl ServicesDriver {
    pub(crate) fn new(config: Config, common: DriverContext, registry: &mut Registry) -> Self {
        let (mesh, key) = (common.mesh, common.key.clone());
        let me = peer_id(&key.public());
        let seed = driver::seed();
        let directory =
            Directory::new(config.directory.clone(), mesh, key, common.incarnation, seed);
        let (loopback, inbound) = mpsc::channel(16);
        let network = common.network.clone();
        let connector = Connector { me, protocol: protocol(&mesh), network, loopback };
        Self {
            metrics: metrics::Metrics::new(registry),
            directory,
            registry: Arc::new(ServiceRegistry::new(config.max_room)),
            clients: BTreeMap::new(),
            client_tasks: JoinSet::new(),
            sessions: JoinSet::new(),
            limits: SessionLimits::default(),
            connector,
            inbound,
            draining: watch::Sender::new(false),
            drains: Vec::new(),
            stopping: None,
            lookups: FuturesUnordered::new(),
            publish: None,
            commands: Vec::new(),
            next_tick: Time::ZERO,
            is_stopped: false,
            config,
            common,
            seed,
        }
    }

    /// Runs until the network stops or all handles are dropped.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<Request>,
        mut events: mpsc::Receiver<ServicesEvent>,
        announcements: impl Future<Output = Option<InternalTopic>>,
    ) {
        let protocol = self.connector.protocol.clone();
        let accept =
            streams::accept(&self.common.network, protocol, "services", streams::Audience::Members);
        let Ok(mut streams) = accept.await else { return };
        let Some(mut announcements) = announcements.await else { return };
        self.publish = Some(announcements.publish);
        while !self.is_stopped {
            let wake = self.directory.poll_timeout().into_iter().chain([self.next_tick]).min();
            tokio::select! {
                event = events.recv() => match event {
                    None => return,
                    Some(event) => self.on_event(event),
                },
                request = requests.recv() => match request {
                    None => return,
                    Some(request) => self.on_request(request),
                },
                Some(stream) = streams.recv() => self.on_stream(stream),
                Some(inbound) = self.inbound.recv() => self.serve(inbound),
                message = announcements.messages.next() => self.on_announced(message),
                Some(ended) = self.sessions.join_next(), if !self.sessions.is_empty() => {
                    self.on_session_ended(ended.ok());
                }
                Some(_) = self.client_tasks.join_next(), if !self.client_tasks.is_empty() => {}
                Some(found) = self.lookups.next(), if !self.lookups.is_empty() => {
                    if let Some((service, peers)) = found {
                        let peers = peers.iter().filter_map(public_key).collect();
                        self.drive(Event::Found { service, peers });
                    }
                }
                () = self.common.clock.sleep_until(wake) => self.on_timeout(),
            }
            if driver::flush(&self.common.network, &mut self.commands).await.is_err() {
                return;
            }
            self.check_drains();
        }
    }

    fn on_request(&mut self, request: Request) {
        match request {
            Request::Serve { mut handle, service, reply } => {
                let started = self.on_serve(handle.name().to_owned(), service);
                // If the requester is gone, the send drops the handle, which stops the service.
                handle.is_disarmed = started.is_err();
                let _ = reply.send(started.map(|()| handle));
            }
            Request::End { name } => self.drain(&name, None),
            Request::Drain { name, reply } => self.drain(&name, Some(reply)),
            Request::SetHealthy { name, is_healthy } => {
                if let Some(instance) = self.instance(&name) {
                    instance.set_healthy(is_healthy);
                    self.announce(&instance);
                }
            }
            Request::Client { service, reply } => {
                let _ = reply.send(self.client(service));
            }
            Request::List { reply } => {
                let _ = reply.send(self.directory.all().map(announced).collect());
            }
            Request::Stop { reply } => {
                self.registry.drain();
                self.draining.send_replace(true);
                self.drive(Event::Drain);
                self.stopping = Some((self.common.clock.now() + self.config.drain, reply));
            }
        }
    }

    fn instance(&self, name: &str) -> Option<Arc<Instance>> {
        self.registry.instances().into_iter().find(|instance| instance.name == name)
    }

    fn on_serve(&mut self, name: String, service: Service) -> Result<(), ServeError> {
        let instance = Arc::new(Instance::new(name, service));
        if !self.registry.add(instance.clone()) {
            return Err(ServeError::Taken { name: instance.name.clone() });
        }
        self.announce(&instance).map_or(Ok(()), |reason| {
            self.registry.remove(&instance.name);
            Err(ServeError::Refused(reason))
        })
    }

    /// Announces an instance's current state. Returns the reason if it is rejected.
    fn announce(&mut self, instance: &Instance) -> Option<Refusal> {
        self.drive(Event::Serve(directory::Instance {
            service: instance.name.clone(),
            id: INSTANCE_ID,
            version: instance.service.version.clone(),
            endpoints: instance.service.endpoints.keys().cloned().collect(),
            health: instance.health(),
            load: instance.load(),
        }))
    }

    fn end(&mut self, name: String) {
        self.registry.remove(&name);
        self.drive(Event::End { service: name, id: INSTANCE_ID });
    }

    fn drain(&mut self, name: &str, reply: Option<oneshot::Sender<()>>) {
        let Some(instance) = self.instance(name) else { return };
        instance.drain();
        self.announce(&instance);
        match self.drains.iter_mut().find(|(other, _)| Arc::ptr_eq(other, &instance)) {
            Some((_, replies)) => replies.extend(reply),
            None => self.drains.push((instance, Vec::from_iter(reply))),
        }
    }

    /// Removes drained instances, and completes a pending shutdown.
    fn check_drains(&mut self) {
        let done = |instance: &Instance| instance.load().in_flight == 0;
        let drains = std::mem::take(&mut self.drains).into_iter();
        let (ended, rest): (Vec<Draining>, _) = drains.partition(|(each, _)| done(each));
        self.drains = rest;
        for (instance, replies) in ended {
            self.end(instance.name.clone());
            for reply in replies {
                let _ = reply.send(());
            }
        }
        // A session outlives its calls until their replies are delivered.
        let is_idle =
            self.sessions.is_empty() && self.registry.instances().iter().all(|each| done(each));
        let now = self.common.clock.now();
        if let Some((_, reply)) = self.stopping.take_if(|(until, _)| is_idle || *until <= now) {
            self.drive(Event::Stop);
            self.is_stopped = true;
            let _ = reply.send(());
        }
    }

    fn client(&mut self, service: Arc<str>) -> ClientChannel {
        let clock = self.common.clock;
        if let Some(client) = self.clients.get(&service)
            && let Some(requests) = client.requests.upgrade()
        {
            return ClientChannel { requests, ids: client.ids.clone(), clock };
        }
        let (requests, inbox) = mpsc::channel(1024);
        let instances = watch::Sender::new(self.listed(&service));
        let shared = Arc::<client_task::Shared>::default();
        self.seed = self.seed.wrapping_add(1);
        let task = ClientTask::new(client_task::Parts {
            service: service.clone(),
            clock,
            metrics: self.metrics.clone(),
            balancer: self.config.balancer.clone(),
            caller: self.config.caller.clone(),
            connector: self.connector.clone(),
            instances: instances.subscribe(),
            shared: shared.clone(),
            seed: self.seed,
        });
        self.client_tasks.spawn(task.run(inbox));
        let ids = Arc::<AtomicU64>::default();
        let client =
            ClientEntry { requests: requests.downgrade(), ids: ids.clone(), instances, shared };
        self.clients.insert(service.clone(), client);
        self.drive(Event::Look { service: service.to_string() });
        ClientChannel { requests, ids, clock }
    }

    /// Returns a service's instances in the balancer's format.
    fn listed(&self, service: &str) -> Vec<balancer::Listed> {
        let listed = |each: directory::Listed<'_>| balancer::Listed {
            instance: balancer::InstanceId { peer: each.peer, number: each.instance.id },
            load: thousandths(each.instance.load),
            draining: !each.instance.is_live(),
        };
        self.directory.known(service).map(listed).collect()
    }

    fn on_event(&mut self, event: ServicesEvent) {
        self.drive(match event {
            ServicesEvent::Missed => return self.directory.hasten(self.common.clock.now()),
            ServicesEvent::Message { from, message } => Event::Message { from, message },
            ServicesEvent::Connected { peer } => Event::Connected { peer },
            ServicesEvent::Disconnected { peer } => Event::Disconnected { peer },
            ServicesEvent::Member { peer, incarnation } => {
                Event::Member { peer, life: incarnation }
            }
            ServicesEvent::MemberLeft { peer, is_graceful } => {
                Event::MemberLeft { peer, is_graceful }
            }
        });
    }

    fn on_announced(&mut self, message: Option<Gossip>) {
        match message {
            Some((from, Ok(bytes))) => {
                self.drive(Event::Announced { from, bytes });
            }
            Some((from, Err(fault))) => self.penalize(from, fault),
            None => self.is_stopped = true,
        }
    }

    fn penalize(&mut self, peer: PublicKey, fault: Fault) {
        self.commands.push(Command::Penalize { peer, fault });
    }

    fn on_stream(&mut self, stream: Stream) {
        self.serve(Inbound { caller: stream.peer(), pipe: Box::new(stream) });
    }

    fn serve(&mut self, Inbound { caller, pipe }: Inbound) {
        let Some(permit) = self.limits.try_acquire(caller) else {
            tracing::debug!(%caller, "rejected a session: too many sessions");
            return;
        };
        let parts = inbound::Parts {
            registry: self.registry.clone(),
            clock: self.common.clock,
            metrics: self.metrics.clone(),
            config: self.config.server.clone(),
            draining: self.draining.subscribe(),
        };
        let session = ServerSession::new(parts, caller, pipe);
        self.sessions.spawn(async move {
            let is_faulty = session.run().await;
            drop(permit);
            (caller, is_faulty)
        });
    }

    fn on_session_ended(&mut self, ended: Option<(PeerId, bool)>) {
        if let Some((caller, true)) = ended
            && let Some(peer) = public_key(&caller)
        {
            self.penalize(peer, Fault::Malformed);
        }
    }

    fn on_timeout(&mut self) {
        self.drive(Event::Timeout);
        let now = self.common.clock.now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        for instance in self.registry.instances() {
            let (service, load) = (instance.name.clone(), instance.load());
            self.drive(Event::Load { service, id: INSTANCE_ID, load });
        }
        self.clients.retain(|_, client| client.requests.strong_count() > 0);
        let waiting = |client: &&ClientEntry| client.shared.waiting.load(Ordering::Relaxed) > 0;
        let wanted = self.clients.iter().filter(|(_, client)| waiting(client));
        for service in wanted.map(|(service, _)| service.to_string()).collect::<Vec<_>>() {
            self.drive(Event::Look { service });
        }
        self.set_metrics();
    }

    fn set_metrics(&self) {
        let gauge = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        let live = self.directory.all().filter(|listed| listed.instance.is_live());
        self.metrics.instances.set(gauge(live.count()));
        self.metrics.sessions.set(gauge(self.sessions.len()));
        self.metrics.held_bytes.set(gauge(self.registry.used()));
    }

    /// Feeds the directory and executes its outputs. Returns any refusal of a local instance.
    fn drive(&mut self, event: Event) -> Option<Refusal> {
        let input = directory::Input { wall: Clock::wall_millis(), event };
        self.directory.handle(self.common.clock.now(), input);
        let mut refusal = None;
        while let Some(output) = self.directory.poll_output() {
            match output {
                Output::Announce(bytes) => self.publish(&bytes),
                Output::Send { to, message } => {
                    self.commands.push(Command::send(to, frame_kind::SERVICES, &message));
                }
                Output::Changed { service } => {
                    if let Some(client) = self.clients.get(service.as_str()) {
                        client.instances.send_replace(self.listed(&service));
                    }
                }
                Output::Refused { reason, .. } => refusal = Some(reason),
                Output::Provide { service } => {
                    self.commands.push(Command::Provide { key: provider_key(&service) });
                }
                Output::StopProviding { service } => {
                    self.commands.push(Command::StopProviding { key: provider_key(&service) });
                }
                Output::Find { service } => self.find(service),
                Output::Fault { peer, fault } => self.penalize(peer, fault),
            }
        }
        refusal
    }

    fn publish(&self, bytes: &[u8]) {
        // If this announcement is dropped or missed, the next one supersedes it.
        if let Some(publish) = &self.publish {
            publish(bytes);
        }
    }

    fn find(&mut self, service: String) {
        let (reply, answer) = oneshot::channel();
        let key = provider_key(&service);
        self.commands.push(Command::FindProviders { key, reply });
        self.lookups.push(Box::pin(async move { Some((service, answer.await.ok()?)) }));
    }
}

/// Converts a load to thousandths of the capacity.
fn thousandths(load: directory::Load) -> u32 {
    let full = u64::from(load.capacity.max(1));
    u32::try_from(u64::from(load.in_flight) * 1000 / full).unwrap_or(u32::MAX)
}

fn announced(listed: directory::Listed<'_>) -> Announced {
    let instance = listed.instance;
    let health = match instance.health {
        Health::Serving => "serving",
        Health::Draining => "draining",
        Health::Unhealthy => "unhealthy",
    };
    Announced {
        service: instance.service.clone(),
        peer: peer_id(&listed.peer),
        version: instance.version.clone(),
        endpoints: instance.endpoints.clone(),
        health: health.to_owned(),
        in_flight: instance.load.in_flight,
        capacity: instance.load.capacity,
    }
}
