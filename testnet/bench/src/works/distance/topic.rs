//! A topic among many nodes in one process, in real time.
//!
//! Each node has Aether's gossipsub and its inbox, which checks signatures and decides when to
//! forward. The rest of a node is left out, and so is repair. No packets are lost. Each message has
//! another author.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use aether_core::{Genesis, MeshId, Protocol as _, SecretKey};
use aether_mesh::{
    Clock, Limits,
    identity::{peer_id, public_key},
    proto::{
        envelope::{Envelope, Header, TopicId},
        inbox::{self, Inbox, Input, Output, Verdict},
    },
    simulated_gossip,
};
use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use libp2p::{
    Multiaddr, Swarm,
    gossipsub::{Behaviour, Event, IdentTopic, MessageAcceptance, MessageId},
    multiaddr::Protocol,
    swarm::SwarmEvent,
};
use peer_sample::{Latencies, now};
use prometheus_client::{encoding::text::encode, registry::Registry};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use tokio::{sync::mpsc, task::JoinSet, time::sleep};

use crate::{process::fresh, works::runs};

/// The time between the starts of two nodes, which spreads their handshakes and heartbeats.
const START_INTERVAL: Duration = Duration::from_millis(5);
/// The time for gossipsub's heartbeats to shape the mesh.
const WARM_UP: Duration = Duration::from_secs(8);
const MESSAGES: usize = 10;
const MESSAGE_INTERVAL: Duration = Duration::from_millis(700);
/// How long the last message has to arrive. A missing delivery counts as taking this long.
const PATIENCE: Duration = Duration::from_secs(3);
/// Every node's wall clock.
const WALL: u64 = 1;
/// Gossipsub's count of received messages, including duplicates.
const RECEIVED: &str = "gossipsub_topic_msg_recv_counts_unfiltered_total";

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub(super) nodes: usize,
    pub(super) message_bytes: usize,
    /// About how many nodes forward nothing.
    pub(super) silent: usize,
    pub(super) latency: Duration,
    pub(super) seed: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// The 99th percentile of the time from publishing to delivery.
    pub(super) p99_ms: f64,
    /// The copies received for each delivery.
    pub(super) copies: f64,
}

/// When each message was published, and how long its deliveries took.
#[derive(Default)]
struct Timings {
    published: Vec<Instant>,
    delays: Vec<Duration>,
}

struct Node {
    swarm: Swarm<Behaviour>,
    inbox: Inbox,
    is_silent: bool,
    mesh: MeshId,
    clock: Clock,
    timings: Arc<Mutex<Timings>>,
}

impl Node {
    async fn run(
        mut self,
        topic: TopicId,
        mut own: mpsc::Receiver<Envelope>,
    ) -> anyhow::Result<()> {
        self.handle(Input::Subscribe { topic, wall: WALL });
        loop {
            let due = self.inbox.poll_timeout();
            tokio::select! {
                Some(envelope) = own.recv() => {
                    let name = IdentTopic::new(topic.gossip_name());
                    self.swarm.behaviour_mut().publish(name, envelope.bytes().to_vec())?;
                }
                () = self.clock.sleep_until(due) => self.handle(Input::Timeout),
                event = self.swarm.select_next_some() => self.on_event(topic, event)?,
            }
        }
    }

    fn on_event(&mut self, topic: TopicId, event: SwarmEvent<Event>) -> anyhow::Result<()> {
        if let SwarmEvent::Behaviour(Event::Message { propagation_source, message_id, message }) =
            event
        {
            let id = message_id.0.as_slice().try_into()?;
            let from = public_key(&propagation_source).context("no key in the peer id")?;
            self.handle(Input::Gossip { topic, id, from, bytes: message.data.into(), wall: WALL });
        }
        Ok(())
    }

    fn handle(&mut self, input: Input) {
        self.inbox.handle(self.clock.now(), input);
        while let Some(output) = self.inbox.poll_output() {
            match output {
                Output::Verify { topic, envelope, origin } => {
                    let valid = envelope.verify(&self.mesh, &topic).is_ok();
                    self.handle(Input::Verified { topic, envelope, origin, valid });
                }
                Output::Verdict { id, from, verdict: Verdict::Accept } if !self.is_silent => {
                    self.swarm.behaviour_mut().report_message_validation_result(
                        &MessageId::from(id.as_slice()),
                        &peer_id(&from),
                        MessageAcceptance::Accept,
                    );
                }
                Output::Deliver { envelope, .. } => {
                    let mut timings = self.timings.lock().unwrap_or_else(PoisonError::into_inner);
                    let delay = timings.published[envelope.incarnation as usize].elapsed();
                    timings.delays.push(delay);
                }
                _ => {}
            }
        }
    }
}

impl Trial {
    /// Runs the trial in this process.
    pub(super) async fn sample(&self) -> anyhow::Result<Sample> {
        let mesh = Genesis::open("bench")?.mesh_id();
        let topic = TopicId::new(&mesh, "bench");
        let mut draw = ChaCha8Rng::seed_from_u64(self.seed);
        let mut registry = Registry::default();
        let timings = Arc::<Mutex<Timings>>::default();
        let mut tasks = JoinSet::new();
        let mut publishers = Vec::new();
        for swarm in self.swarms(&topic, &mut draw, &mut registry)? {
            let me = public_key(swarm.local_peer_id()).context("no key in the peer id")?;
            let inbox = Inbox::new(inbox::Config::default(), me, 0, draw.next_u64());
            let is_silent = (draw.next_u32() as usize % self.nodes) < self.silent;
            let node = Node {
                swarm,
                inbox,
                is_silent,
                mesh,
                clock: Clock::start(),
                timings: timings.clone(),
            };
            let (publisher, own) = mpsc::channel(1);
            publishers.push(publisher);
            tasks.spawn(node.run(topic, own));
            sleep(START_INTERVAL).await;
        }
        sleep(WARM_UP).await;
        for number in 0..MESSAGES {
            let envelope = self.envelope(&mesh, &topic, number as u8)?;
            timings.lock().unwrap_or_else(PoisonError::into_inner).published.push(now());
            publishers[draw.next_u32() as usize % self.nodes].send(envelope).await?;
            sleep(MESSAGE_INTERVAL).await;
        }
        sleep(PATIENCE).await;
        if let Some(ended) = tasks.try_join_next() {
            ended??;
        }
        let mut delays = timings.lock().unwrap_or_else(PoisonError::into_inner).delays.clone();
        let copies = received(&registry)? / delays.len() as f64;
        delays.resize(MESSAGES * (self.nodes - 1), PATIENCE);
        let mut latencies = Latencies::new()?;
        delays.into_iter().try_for_each(|delay| latencies.record(delay))?;
        Ok(Sample { p99_ms: latencies.millis(0.99), copies })
    }

    /// Returns swarms that dial random earlier ones, as nodes that join in turn do.
    fn swarms(
        &self,
        topic: &TopicId,
        draw: &mut ChaCha8Rng,
        registry: &mut Registry,
    ) -> anyhow::Result<Vec<Swarm<Behaviour>>> {
        let address = |number: usize| Multiaddr::from(Protocol::Memory(1 + number as u64));
        let mut swarms = Vec::new();
        for number in 0..self.nodes {
            let mut swarm = simulated_gossip(topic, self.latency, registry)?;
            swarm.listen_on(address(number))?;
            let mut earlier: Vec<usize> = (0..number).collect();
            // Half of a node's connections come from others, on average.
            for _ in 0..number.min(Limits::default().target_peers / 2) {
                let peer = earlier.swap_remove(draw.next_u32() as usize % earlier.len());
                swarm.dial(address(peer))?;
            }
            swarms.push(swarm);
        }
        Ok(swarms)
    }

    /// Seals a message. Its number is its author's incarnation, by which a receiver times it.
    fn envelope(&self, mesh: &MeshId, topic: &TopicId, number: u8) -> anyhow::Result<Envelope> {
        let mut payload = Vec::new();
        ciborium::into_writer(&ciborium::Value::Bytes(vec![0; self.message_bytes]), &mut payload)?;
        let header = Header { incarnation: number.into(), number: 1, first: 1, time: WALL };
        Ok(Envelope::seal(&SecretKey::from_bytes([number; 32]), mesh, topic, header, &payload))
    }
}

/// Returns the messages that all nodes have received, including duplicates.
fn received(registry: &Registry) -> anyhow::Result<f64> {
    let mut text = String::new();
    encode(&mut text, registry)?;
    let counts = text.lines().filter(|line| line.starts_with(RECEIVED));
    let sum: f64 = counts.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum();
    ensure!(sum > 0.0, "gossipsub's metric {RECEIVED} is missing or 0");
    Ok(sum)
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(super::WORK, &super::Trial::Topic(Self { seed, ..*self })).await
    }
}

impl runs::Sample for Sample {
    const TROUBLE: &str = "delivered nothing";

    fn is_clean(&self) -> bool {
        self.copies.is_finite()
    }

    fn summary(&self) -> String {
        format!("99 % within {:.0} ms, {:.2} copies each", self.p99_ms, self.copies)
    }
}
