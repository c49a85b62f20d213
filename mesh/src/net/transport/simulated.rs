//! A node's gossip alone, so that a benchmark can run a thousand of them in one process.

use std::{io, time::Duration};

use libp2p::{
    Swarm, Transport as _,
    core::transport::{MemoryTransport, upgrade::Version},
    gossipsub::{Behaviour, IdentTopic},
    identity::Keypair,
    plaintext, swarm,
};
use prometheus_client::registry::Registry;

use super::{delay::Delay, multiplexer::Yamux};
use crate::{
    config::{Limits, Preset},
    net::gossipsub,
    pubsub::proto::envelope::TopicId,
};

/// Returns a swarm that has joined a topic with the settings of [`Preset::Internet`]. Its
/// connections are in memory and unencrypted, and deliver each byte after `latency`.
///
/// # Errors
/// Gossipsub refuses the settings.
pub fn simulated_gossip(
    topic: &TopicId,
    latency: Duration,
    registry: &mut Registry,
) -> io::Result<Swarm<Behaviour>> {
    let key = Keypair::generate_ed25519();
    let delay = Delay::default();
    delay.set(latency);
    let transport = MemoryTransport::new()
        .map(move |socket, _| delay.wrap(socket))
        .upgrade(Version::V1)
        .authenticate(plaintext::Config::new(&key))
        .multiplex(Yamux)
        .boxed();
    let max_connections = Limits::default().max_connections;
    let mut gossip = gossipsub::behaviour(Preset::Internet, max_connections, registry)
        .map_err(io::Error::other)?;
    let topic = IdentTopic::new(topic.gossip_name());
    gossip.set_topic_params(topic.clone(), gossipsub::topic_score()).map_err(io::Error::other)?;
    gossip.subscribe(&topic).map_err(io::Error::other)?;
    let config = swarm::Config::with_tokio_executor().with_idle_connection_timeout(Duration::MAX);
    Ok(Swarm::new(transport, gossip, key.public().to_peer_id(), config))
}
