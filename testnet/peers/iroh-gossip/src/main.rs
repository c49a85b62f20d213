//! `peer-iroh-gossip --nodes N --seconds S`: one endpoint broadcasts messages of 64 bytes to the
//! others by iroh-gossip, over loopback QUIC and in this process. Its messages are not signed.
//!
//! It prints the median time in which a lone message reaches all receivers, and the rate at which
//! all receive them. iroh-gossip has no back-pressure, so a window bounds the messages in flight. A
//! lost message fails the run.

use std::time::Duration;

use anyhow::Context as _;
use clap::Parser as _;
use futures::StreamExt as _;
use iroh::{
    Endpoint, EndpointAddr, RelayMode, address_lookup::memory::MemoryLookup, endpoint::presets,
    protocol::Router,
};
use iroh_gossip::{
    Gossip, TopicId,
    api::{Event, GossipReceiver, GossipSender},
};
use peer_sample::{Latencies, now};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

const SIZE: usize = 64;
const LONE_MESSAGES: usize = 50;
const PAUSE: Duration = Duration::from_millis(50);
/// The time for the endpoints to connect to each other.
const WARM_UP: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(10);

/// Broadcasts with iroh-gossip, and prints the measurements.
#[derive(Debug, clap::Parser)]
struct Options {
    /// Number of endpoints, including the one that broadcasts
    #[arg(long, value_parser = clap::value_parser!(u64).range(2..=64))]
    nodes: u64,
    /// How long the rate is measured
    #[arg(long)]
    seconds: u64,
    /// Maximum messages that some receiver still lacks
    #[arg(long, default_value_t = 1024)]
    window: u64,
}

struct Publisher {
    sender: GossipSender,
    sent: u64,
    /// Each receiver's count of messages.
    counts: Vec<watch::Receiver<u64>>,
}

impl Publisher {
    /// Sends a message, and waits until at most `window` are in flight.
    async fn send(&mut self, window: u64) -> anyhow::Result<()> {
        // Equal messages would count as duplicates.
        self.sender.broadcast(format!("{:0SIZE$}", self.sent).into()).await?;
        self.sent += 1;
        for count in &mut self.counts {
            let arrived = count.wait_for(|count| count + window >= self.sent);
            timeout(TIMEOUT, arrived).await.context("a message was lost")??;
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    let lookup = MemoryLookup::new();
    let mut routers: Vec<Router> = Vec::new();
    let mut senders = Vec::new();
    let mut counts = Vec::new();
    let mut readers = JoinSet::new();
    for _ in 0..options.nodes {
        let endpoint = endpoint(&lookup).await?;
        let gossip = Gossip::builder().spawn(endpoint.clone());
        let seeds = routers.iter().take(1).map(|first| first.endpoint().id()).collect();
        routers.push(Router::builder(endpoint).accept(iroh_gossip::ALPN, gossip.clone()).spawn());
        let topic = gossip.subscribe(TopicId::from_bytes([1; 32]), seeds).await?;
        let (sender, receiver) = topic.split();
        let (counter, count) = watch::channel(0);
        readers.spawn(read(receiver, counter));
        senders.push(sender);
        counts.push(count);
    }
    sleep(WARM_UP).await;
    let mut publisher =
        Publisher { sender: senders[0].clone(), sent: 0, counts: counts.split_off(1) };

    let mut delays = Latencies::new()?;
    for _ in 0..LONE_MESSAGES {
        let sent = now();
        publisher.send(0).await?;
        delays.record(sent.elapsed())?;
        sleep(PAUSE).await;
    }
    let start = now();
    while start.elapsed().as_secs() < options.seconds {
        publisher.send(options.window).await?;
    }
    publisher.send(0).await?;
    let rate = (publisher.sent - delays.count()) as f64 / start.elapsed().as_secs_f64();
    for router in routers {
        router.shutdown().await?;
    }
    peer_sample::print(&serde_json::json!({ "rate": rate, "delay": delays.millis(0.5) }))
}

/// Binds an endpoint on loopback without relays, and makes its address known to the others.
async fn endpoint(lookup: &MemoryLookup) -> anyhow::Result<Endpoint> {
    let builder = Endpoint::builder(presets::Minimal).relay_mode(RelayMode::Disabled);
    let builder = builder.address_lookup(lookup.clone()).clear_ip_transports();
    let endpoint = builder.bind_addr("127.0.0.1:0")?.bind().await?;
    let sockets = endpoint.bound_sockets().into_iter();
    let address = sockets.fold(EndpointAddr::new(endpoint.id()), EndpointAddr::with_ip_addr);
    lookup.add_endpoint_info(address);
    Ok(endpoint)
}

async fn read(mut receiver: GossipReceiver, counter: watch::Sender<u64>) {
    while let Some(Ok(event)) = receiver.next().await {
        if matches!(event, Event::Received(_)) {
            counter.send_modify(|count| *count += 1);
        }
    }
}
