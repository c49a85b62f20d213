//! The guests of a relay for any mesh, and the limits of the circuits that this node uses.

use libp2p::relay;

use super::*;
use crate::config::RelayConfig;

/// Maximum relays whose limits are remembered.
const MAX_RELAYS: usize = 64;

/// What a relay allows each connection through it. At a limit, it closes the connection, and the
/// two ends make another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CircuitLimits {
    /// The bytes that a connection may carry, if they are limited.
    pub bytes: Option<u64>,
    /// The time that a connection may last, if it is limited.
    pub time: Option<Duration>,
}

impl CircuitLimits {
    /// Whether some messages are too large for any connection through the relay.
    pub fn is_too_small(&self) -> bool {
        self.bytes.is_some_and(|bytes| bytes < RelayConfig::MIN_CIRCUIT_BYTES)
    }
}

/// Whether a relay's listener has closed because its reservation had expired when it arrived.
pub(super) fn has_expired(error: &std::io::Error) -> bool {
    // The transports wrap the error in layers that hide its type.
    let expired = relay::outbound::hop::ProtocolViolation::InvalidReservationExpiration;
    format!("{error:?}").contains(&format!("{expired:?}"))
}

impl Network {
    /// Keeps a node of another mesh connected if this node relays for it, and returns whether so.
    pub(super) fn admit_guest(&mut self, peer: PeerId) -> bool {
        let others = self.peers.iter().filter(|(id, state)| state.is_guest && **id != peer);
        let taken: usize = others.map(|(_, state)| state.connections.len()).sum();
        let has_room = taken < self.config.limits.max_connections as usize / 2;
        if !self.config.relay.any_mesh || !has_room {
            return false;
        }
        self.peers.entry(peer).and_modify(|state| state.is_guest = true);
        // A guest doesn't count towards the peers that this node needs.
        self.planner.contacts_mut().forget(&peer);
        true
    }

    pub(super) fn on_relay_client(&mut self, event: &relay::client::Event) {
        use relay::client::Event::*;
        let (relay, limit) = match *event {
            ReservationReqAccepted { relay_peer_id, renewal, limit } => {
                if !renewal {
                    self.on_reserved();
                }
                (relay_peer_id, limit)
            }
            OutboundCircuitEstablished { relay_peer_id, limit } => (relay_peer_id, limit),
            InboundCircuitEstablished { .. } => return,
        };
        // Zero stands for no limit.
        let limits = CircuitLimits {
            bytes: limit.and_then(|limit| limit.data_in_bytes()).filter(|bytes| *bytes > 0),
            time: limit.and_then(|limit| limit.duration()).filter(|time| !time.is_zero()),
        };
        if self.circuit_limits.len() >= MAX_RELAYS {
            self.circuit_limits.retain(|relay, _| self.peers.contains_key(relay));
        }
        if self.circuit_limits.insert(relay, limits) != Some(limits) && limits.is_too_small() {
            tracing::warn!(
                %relay,
                bytes = limits.bytes,
                "this relay closes each connection after few bytes, so larger messages arrive only \
                 if hole punching succeeds: use a relay that allows at least 16 MiB"
            );
        }
    }
}
