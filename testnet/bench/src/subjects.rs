//! The pub/sub systems under test. Each subject is a fully connected set of nodes in this process,
//! subscribed to one topic.
//!
//! Subjects report to a [`Tracker`], which records which node received which message, and when.

pub(crate) mod aether;
pub(crate) mod plain;
mod tracker;

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

pub use tracker::{Payloads, Tracker};

/// The time limit for the nodes to discover each other and form their gossip mesh.
const FORM_TIMEOUT: Duration = Duration::from_secs(60);

/// The system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Subject {
    /// Aether's topics.
    Aether,
    /// libp2p's gossipsub with its defaults: signed, `ValidationMode::Strict`.
    Plain,
}

/// The transport between the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Transport {
    /// TCP and Yamux: with TLS between nodes, and with Noise for plain libp2p.
    Tcp,
    /// QUIC, with TLS.
    Quic,
}

impl Transport {
    /// Returns the short name used in metrics and goals.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Quic => "quic",
        }
    }

    /// Describes the protocol stack, for the report.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Tcp => "loopback tcp, encrypted, yamux",
            Self::Quic => "loopback quic, tls",
        }
    }

    pub(crate) fn listen(self) -> &'static str {
        match self {
            Self::Tcp => "/ip4/127.0.0.1/tcp/0",
            Self::Quic => "/ip4/127.0.0.1/udp/0/quic-v1",
        }
    }
}

/// Statistics reported by the nodes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct State {
    /// The bytes that all nodes have written to their streams, before encryption and transport
    /// framing.
    pub(crate) sent_bytes: u64,
    /// The average number of gossip mesh neighbours per node.
    pub(crate) mesh_degree: f64,
}

/// A fully connected set of nodes, subscribed to one topic.
///
/// Node 0 publishes; the other nodes report their deliveries to the tracker.
pub(crate) trait Cluster: Sized {
    /// Starts the nodes and returns when their gossip mesh has formed.
    async fn start(
        nodes: usize,
        transport: Transport,
        tracker: Arc<Tracker>,
    ) -> anyhow::Result<Self>;

    /// Publishes as an application would: waits out any back-pressure, and returns once the subject
    /// has accepted the message.
    async fn publish(&self, payload: Vec<u8>, express: bool) -> anyhow::Result<()>;

    /// Returns the nodes' current statistics.
    async fn state(&self) -> anyhow::Result<State>;

    /// Stops all nodes.
    async fn stop(self);
}

/// Waits until a condition holds.
pub(crate) async fn until<F>(what: &str, condition: F) -> anyhow::Result<()>
where
    F: AsyncFn() -> anyhow::Result<bool>,
{
    let wait = async {
        while !condition().await? {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    tokio::time::timeout(FORM_TIMEOUT, wait)
        .await
        .with_context(|| format!("timed out after {FORM_TIMEOUT:?} waiting for {what}"))?
}

/// Sums libp2p's outbound bandwidth counters, given all metrics in OpenMetrics text format.
pub(crate) fn outbound_bytes(metrics: &str) -> u64 {
    let counters = metrics.lines().filter(|line| {
        line.starts_with("libp2p_bandwidth_bytes_total{") && line.contains("direction=\"Outbound\"")
    });
    counters.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bandwidth_is_summed_over_protocols_and_outbound_only() {
        let text = "# TYPE libp2p_bandwidth_bytes counter\n\
            libp2p_bandwidth_bytes_total{protocols=\"/ip4/tcp\",direction=\"Outbound\"} 5\n\
            libp2p_bandwidth_bytes_total{protocols=\"/ip4/tcp\",direction=\"Inbound\"} 70\n\
            libp2p_bandwidth_bytes_total{protocols=\"/ip4/udp/quic-v1\",direction=\"Outbound\"} 6\n\
            another_total{direction=\"Outbound\"} 800\n";
        assert_eq!(outbound_bytes(text), 11);
    }
}
