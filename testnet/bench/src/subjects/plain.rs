//! Stock libp2p gossipsub: default settings, signed messages and `ValidationMode::Strict`, on a
//! swarm with no other behaviour. Each node dials all earlier nodes.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use futures::StreamExt as _;
use libp2p::{
    Multiaddr, Swarm, SwarmBuilder,
    gossipsub::{self, Behaviour, IdentTopic, MessageAuthenticity},
    identity::Keypair,
    multiaddr::Protocol,
    noise,
    swarm::SwarmEvent,
    tcp, yamux,
};
use prometheus_client::{encoding::text::encode, registry::Registry};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
};

use super::{Cluster, State, Tracker, Transport, outbound_bytes, until};

const TOPIC: &str = "bench";

/// The capacity of a node's command queue. Payloads wait here, because gossipsub has no
/// back-pressure.
const QUEUE: usize = 64;

/// Gossipsub's `mesh_n_low`: a node grafts more neighbours only while it has fewer than this.
const MESH_LOW: usize = 5;

enum Command {
    Publish(Vec<u8>),
    CountPeers(oneshot::Sender<PeerCounts>),
}

/// A node's numbers of subscribed peers and mesh neighbours.
struct PeerCounts {
    subscribers: usize,
    neighbours: usize,
}

pub(crate) struct Plain {
    nodes: Vec<mpsc::Sender<Command>>,
    registry: Registry,
    drivers: JoinSet<()>,
}

impl Cluster for Plain {
    async fn start(
        count: usize,
        transport: Transport,
        tracker: Arc<Tracker>,
    ) -> anyhow::Result<Self> {
        let mut registry = Registry::default();
        let (mut nodes, mut drivers, mut before) = (Vec::new(), JoinSet::new(), Vec::new());
        for number in 0..count {
            let mut swarm = swarm(&mut registry)?;
            let address = listen(&mut swarm, transport).await?;
            for other in &before {
                swarm.dial(Multiaddr::clone(other))?;
            }
            before.push(address);
            let (commands, queue) = mpsc::channel(QUEUE);
            let report = number.checked_sub(1).map(|receiver| (receiver, tracker.clone()));
            drivers.spawn(drive(swarm, queue, report));
            nodes.push(commands);
        }
        let cluster = Self { nodes, registry, drivers };
        until("the plain nodes to form their mesh", async || cluster.has_formed().await).await?;
        Ok(cluster)
    }

    async fn publish(&self, payload: Vec<u8>, _express: bool) -> anyhow::Result<()> {
        self.nodes[0].send(Command::Publish(payload)).await.context("the node has stopped")
    }

    async fn state(&self) -> anyhow::Result<State> {
        let mut edges = 0;
        for node in &self.nodes {
            edges += count_peers(node).await?.neighbours;
        }
        // All nodes share one registry, labelled by address, so the sum covers all of them.
        let mut metrics = String::new();
        encode(&mut metrics, &self.registry)?;
        let mesh_degree = edges as f64 / self.nodes.len() as f64;
        Ok(State { sent_bytes: outbound_bytes(&metrics), mesh_degree })
    }

    async fn stop(mut self) {
        self.drivers.shutdown().await;
    }
}

impl Plain {
    async fn has_formed(&self) -> anyhow::Result<bool> {
        let others = self.nodes.len() - 1;
        for node in &self.nodes {
            let counts = count_peers(node).await?;
            if counts.subscribers < others || counts.neighbours < MESH_LOW.min(others) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn swarm(registry: &mut Registry) -> anyhow::Result<Swarm<Behaviour>> {
    let swarm = SwarmBuilder::with_existing_identity(Keypair::generate_ed25519())
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?
        .with_quic()
        .with_bandwidth_metrics(registry)
        .with_behaviour(|key| {
            let authenticity = MessageAuthenticity::Signed(key.clone());
            let mut behaviour = Behaviour::new(authenticity, gossipsub::Config::default())?;
            behaviour.subscribe(&IdentTopic::new(TOPIC))?;
            Ok(behaviour)
        })
        .map_err(|error| anyhow::anyhow!("{error}"))?
        // Gossipsub only keeps mesh connections alive; keep the others open too.
        .with_swarm_config(|config| config.with_idle_connection_timeout(Duration::from_secs(3600)))
        .build();
    Ok(swarm)
}

async fn listen(swarm: &mut Swarm<Behaviour>, transport: Transport) -> anyhow::Result<Multiaddr> {
    swarm.listen_on(transport.listen().parse()?)?;
    loop {
        if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
            return Ok(address.with(Protocol::P2p(*swarm.local_peer_id())));
        }
    }
}

async fn count_peers(node: &mpsc::Sender<Command>) -> anyhow::Result<PeerCounts> {
    let (reply, answer) = oneshot::channel();
    node.send(Command::CountPeers(reply)).await.context("the node has stopped")?;
    answer.await.context("the node has stopped")
}

async fn drive(
    mut swarm: Swarm<Behaviour>,
    mut commands: mpsc::Receiver<Command>,
    report: Option<(usize, Arc<Tracker>)>,
) {
    loop {
        tokio::select! {
            command = commands.recv() => match command {
                Some(command) => on_command(swarm.behaviour_mut(), command),
                None => return,
            },
            event = swarm.select_next_some() => {
                if let SwarmEvent::Behaviour(gossipsub::Event::Message { message, .. }) = event
                    && let Some((receiver, tracker)) = &report
                {
                    tracker.delivered(*receiver, &message.data);
                }
            }
        }
    }
}

fn on_command(gossip: &mut Behaviour, command: Command) {
    let topic = IdentTopic::new(TOPIC).hash();
    match command {
        Command::Publish(payload) => {
            // A refused message counts as lost, which invalidates the run.
            if let Err(error) = gossip.publish(topic, payload) {
                eprintln!("gossipsub refused a message: {error}");
            }
        }
        Command::CountPeers(reply) => {
            let subscribers = gossip.all_peers().filter(|(_, read)| read.contains(&&topic)).count();
            let neighbours = gossip.mesh_peers(&topic).count();
            // The requester may be gone.
            let _ = reply.send(PeerCounts { subscribers, neighbours });
        }
    }
}
