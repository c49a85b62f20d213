//! What limits a node's transfers: its transports, TCP's congestion control, relays and its caps.

use std::num::NonZeroU64;

use aether_mesh::{
    CircuitLimits, Closed, Multiaddr, NetworkStatus, Node, PeerId, Preset, Reservation,
};
use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    findings::{info, problem},
    terminal::output,
};
use indicatif::HumanBytes;

/// Observations of a node's links.
#[derive(Clone, Debug, Default)]
pub struct LinkFacts {
    /// The listen addresses whose transport the system lacks, with its error.
    pub(super) unopened: Vec<(Multiaddr, String)>,
    /// TCP's congestion control, if it is known and the node talks to other hosts.
    pub(super) congestion_control: Option<String>,
    /// Each relay in use, and the number of peers that are connected only through it.
    pub(super) relays: Vec<(PeerId, CircuitLimits, usize)>,
    /// The configured relays at which this node has no reservation.
    pub(super) missing_relays: Vec<String>,
    /// Whether this node has a reservation at any relay.
    pub(super) has_reservation: bool,
    /// A relay whose reservations have expired when they arrive.
    pub(super) relay_behind: Option<PeerId>,
    pub(super) max_upload: Option<NonZeroU64>,
    pub(super) max_download: Option<NonZeroU64>,
}

impl LinkFacts {
    pub(super) async fn collect(node: &Node, network: &NetworkStatus) -> Result<Self, Closed> {
        let config = node.config();
        let reservations = node.reservations().await?;
        let with =
            |state| reservations.iter().filter(move |(_, own)| **own == state).map(|(id, _)| *id);
        let mut limits = node.circuit_limits().await?;
        limits.retain(|id, _| reservations.get(id).is_none_or(|own| *own == Reservation::Held));
        let with_peers = |(relay, limits): (&PeerId, &CircuitLimits)| {
            let peers = network.connections.iter().filter(|peer| peer.relay == Some(*relay));
            (*relay, *limits, peers.count())
        };
        let is_missing =
            |relay: &String| !with(Reservation::Held).any(|id| relay.ends_with(&id.to_string()));
        let is_local = config.preset == Preset::Local;
        Ok(Self {
            unopened: node.unopened_addresses().to_vec(),
            congestion_control: aether_mesh::tcp_congestion_control().filter(|_| !is_local),
            relays: limits.iter().map(with_peers).collect(),
            missing_relays: config
                .relays
                .iter()
                .map(ToString::to_string)
                .filter(is_missing)
                .collect(),
            has_reservation: with(Reservation::Held).next().is_some(),
            relay_behind: with(Reservation::ClockAhead).next(),
            max_upload: config.max_upload,
            max_download: config.max_download,
        })
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut found = Vec::from_iter(self.congestion_control.as_deref().map(congestion_control));
        found.extend(self.unopened.iter().map(|(address, error)| {
            let says = format!("this system can't open {address}: {error}");
            let advice = "the node runs on its other addresses: give it seeds and relays with a \
                          transport that `aether status` lists";
            info("transport", &says, Some(advice))
        }));
        found.extend(self.relays.iter().map(|(id, limits, peers)| relay(id, limits, *peers)));
        // One relay is enough to be reached.
        let kind = if self.has_reservation { info } else { problem };
        found.extend(self.relay_behind.map(|id| {
            let says = format!(
                "this machine's clock is far ahead of that of the relay {id}, whose reservations \
                 have expired when they arrive"
            );
            kind("clock", &says, Some("find the wrong clock, and sync it with NTP"))
        }));
        found.extend(self.missing_relays.iter().map(|address| {
            let advice = "compare the address with `aether status` there; check that it runs as a \
                          relay, has its port open and isn't full; a relay of another mesh needs \
                          relay.any_mesh = true";
            kind("relay", &format!("the relay {address} has not accepted this node"), Some(advice))
        }));
        for (key, cap) in [("upload", self.max_upload), ("download", self.max_download)] {
            let Some(megabits) = cap.map(|bytes| bytes.get() as f64 / 125_000.0) else { continue };
            found.push(info(key, &format!("capped at {megabits} Mbit/s by bandwidth.{key}"), None));
        }
        found
    }
}

fn congestion_control(name: &str) -> Finding {
    if !matches!(name, "cubic" | "reno") {
        return info("tcp", &format!("the congestion control is {name}"), None);
    }
    info(
        "tcp",
        &format!("the kernel refuses BBR, and {name} is slow on long links that lose packets"),
        Some(
            "as root, run `modprobe tcp_bbr`, and add bbr to the sysctl \
             net.ipv4.tcp_allowed_congestion_control",
        ),
    )
}

fn relay(id: &PeerId, limits: &CircuitLimits, peers: usize) -> Finding {
    let says = format!("{id} {}", describe_limits(limits));
    if limits.is_too_small() && peers > 0 {
        let says = format!("{says}, so larger messages can't reach the peers behind it ({peers})");
        return problem(
            "relay",
            &says,
            Some("set network.relays to one that allows 16 MiB or more"),
        );
    }
    info("relay", &says, None)
}

/// Says what a relay does at its limits.
pub(crate) fn describe_limits(limits: &CircuitLimits) -> String {
    let bytes = limits.bytes.map(|bytes| HumanBytes(bytes).to_string());
    let time = limits.time.map(|time| output::duration(time.as_secs_f64()));
    match Vec::from_iter(bytes.into_iter().chain(time)).join(" or ") {
        none if none.is_empty() => "sets no limit on a connection".to_owned(),
        limits => format!("closes each connection after {limits}"),
    }
}
