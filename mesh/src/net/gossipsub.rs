//! Gossipsub configuration and its rationale.
//!
//! - `Anonymous` with `validate_messages`: Aether's envelope has its own signature, and the inbox
//!   validates each message. The message id is [`gossip_id`](crate::proto::envelope::gossip_id).
//! - `max_transmit_size` is far above the largest envelope, for two reasons. Gossipsub compares the
//!   limit with its whole read buffer, which grows in steps of 8 KiB, so a burst of messages just
//!   under the limit breaks the stream. And gossipsub rejects messages silently, whereas the inbox
//!   records a fault for an oversized envelope. After a frame above even this limit, its sender
//!   can't gossip on that connection any more: gossipsub closes the stream, and a sender using the
//!   same implementation never reopens it.
//! - A node's mesh has two or three peers, where gossipsub's default is five to twelve. That makes
//!   under two copies of a message for each node instead of six, and a few more hops. An author
//!   sends to all its neighbours. Each node announces it (IHAVE) to one more, at the next
//!   heartbeat. A node that is missed asks for it then, or else the inbox repairs the gap. A peer
//!   that has only stock gossipsub is sent every message.
//! - A full mesh admits one more peer, and drops a random one at the next heartbeat. If it refused,
//!   four nodes that fill each other's meshes would shut out a fifth for good.
//! - IHAVE is limited to 700 ids: gossipsub rejects control messages above 16 KiB, which its
//!   default of 5000 ids exceeds.
//! - The per-peer queue is bounded in messages: 256, or at most 16 MiB.
//! - Peers that share an IP address aren't penalized until they make up half of the connection
//!   limit, since offices, mobile carriers and clusters all share addresses.
//! - Protocol names are standard, since a custom one disables IDONTWANT; topic names derive from
//!   the mesh id.

use std::{
    net::{Ipv4Addr, Ipv6Addr},
    time::Duration,
};

use libp2p::gossipsub::{
    self, ConfigBuilder, MessageAuthenticity, MessageId, PeerScoreParams, PeerScoreThresholds,
    TopicScoreParams, ValidationMode,
};
use prometheus_client::registry::Registry;

use crate::{
    config::Preset,
    pubsub::proto::envelope::{MAX_PAYLOAD, OVERHEAD, gossip_id},
};

/// Maximum gossipsub message size (see the module docs). Any peer can make gossipsub buffer this
/// much.
const MAX_TRANSMIT: usize = 256 * 1024;
const _: () = assert!(MAX_TRANSMIT >= MAX_PAYLOAD + OVERHEAD + 9 * 1024);

/// Maximum peers with which a node exchanges every message of a topic, after a heartbeat.
const MESH_DEGREE: usize = 3;

struct Timing {
    heartbeat: u64,
    initial_delay: u64,
    history: usize,
    backoff: (u64, u64),
}

pub(crate) fn behaviour(
    preset: Preset,
    max_connections: u32,
    registry: &mut Registry,
) -> Result<gossipsub::Behaviour, String> {
    let timing = match preset {
        // Gossipsub's message cache must span at least two seconds, since a message has to be
        // validated while it is cached. The backoff is short so that a node that left gracefully
        // can rejoin at once.
        Preset::Local => Timing { heartbeat: 200, initial_delay: 50, history: 10, backoff: (5, 1) },
        Preset::Lan => Timing { heartbeat: 700, initial_delay: 100, history: 5, backoff: (30, 5) },
        Preset::Internet | Preset::Closed => {
            Timing { heartbeat: 1000, initial_delay: 500, history: 5, backoff: (60, 10) }
        }
    };
    let config = ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .validate_messages()
        .message_id_fn(|message| {
            MessageId::from(gossip_id(message.topic.as_str(), &message.data).as_slice())
        })
        .max_transmit_size(MAX_TRANSMIT)
        .max_control_messages_sent(700)
        .connection_handler_queue_len(256)
        .publish_queue_duration(Duration::from_secs(30))
        .forward_queue_duration(Duration::from_secs(2))
        .mesh_n(MESH_DEGREE)
        .mesh_n_high(MESH_DEGREE + 1)
        .mesh_n_low(MESH_DEGREE - 1)
        .mesh_outbound_min(1)
        .retain_scores(1)
        .idontwant_on_publish(true)
        .heartbeat_interval(Duration::from_millis(timing.heartbeat))
        .heartbeat_initial_delay(Duration::from_millis(timing.initial_delay))
        .history_length(timing.history)
        .history_gossip(1)
        .gossip_lazy(1)
        .gossip_factor(0.0)
        .prune_backoff(Duration::from_secs(timing.backoff.0))
        .unsubscribe_backoff(Duration::from_secs(timing.backoff.1))
        .build()
        .map_err(|error| error.to_string())?;
    let mut behaviour = gossipsub::Behaviour::new(MessageAuthenticity::Anonymous, config)?
        .with_metrics(registry.sub_registry_with_prefix("gossipsub"), Default::default());
    behaviour.with_peer_score(peer_score(preset, max_connections), thresholds())?;
    Ok(behaviour)
}

fn peer_score(preset: Preset, max_connections: u32) -> PeerScoreParams {
    let mut params = PeerScoreParams::default();
    params.ip_colocation_factor_whitelist.insert(Ipv4Addr::LOCALHOST.into());
    params.ip_colocation_factor_whitelist.insert(Ipv6Addr::LOCALHOST.into());
    params.ip_colocation_factor_threshold = f64::from(max_connections / 2);
    if !preset.is_internet() {
        // All peers may share one address.
        params.ip_colocation_factor_weight = 0.0;
    }
    // A full queue indicates a slow peer, not a malicious one; pacing handles it.
    params.slow_peer_weight = 0.0;
    params
}

fn thresholds() -> PeerScoreThresholds {
    PeerScoreThresholds {
        gossip_threshold: -10.0,
        publish_threshold: -50.0,
        graylist_threshold: -80.0,
        accept_px_threshold: 10.0,
        opportunistic_graft_threshold: 1.0,
    }
}

/// Returns a topic's score parameters: credit for first deliveries, a quadratic penalty for invalid
/// messages. Under-delivery isn't penalized, since a topic may simply be quiet.
pub(crate) fn topic_score() -> TopicScoreParams {
    TopicScoreParams {
        topic_weight: 1.0,
        time_in_mesh_weight: 0.01,
        time_in_mesh_quantum: Duration::from_secs(1),
        time_in_mesh_cap: 100.0,
        first_message_deliveries_weight: 0.1,
        first_message_deliveries_decay: 0.9,
        first_message_deliveries_cap: 100.0,
        mesh_message_deliveries_weight: 0.0,
        mesh_failure_penalty_weight: 0.0,
        invalid_message_deliveries_weight: -1.0,
        invalid_message_deliveries_decay: 0.99,
        ..TopicScoreParams::default()
    }
}

#[cfg(test)]
mod tests;
