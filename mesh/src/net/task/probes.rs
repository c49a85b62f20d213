//! Liveness probes for connections whose network path may be broken.
//!
//! A quiet connection is pinged, which takes 40 seconds to detect that it is dead. Two events
//! trigger an immediate probe: this host loses an address, or a connected peer connects again.
//! Neither event proves that a connection is dead (container bridges come and go), so a connection
//! is closed only if the probe times out.

use super::*;
use crate::link::proto::PROBE;

const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// The silence after which a peer is pinged: ten seconds, less a tick each to notice its start and
/// its end.
const QUIET: Duration = Duration::from_secs(9);
/// The time between pings on a connection that is heard anyway. They measure its round trip.
const MEASURE_INTERVAL: Duration = Duration::from_secs(300);

impl Network {
    /// Pings the connections that nothing else shows to be alive. Silence is known only for each
    /// peer, so it says nothing about one of several connections. A relayed connection needs a
    /// recent round trip for its [upgrade](super::upgrade).
    pub(super) fn ping_quiet(&mut self, now: Time) {
        let silences = self.hearing.silences();
        for (peer, state) in &mut self.peers {
            let is_heard = state.connections.len() == 1
                && silences.get(peer).is_some_and(|silence| *silence < QUIET);
            for (connection, link) in &mut state.connections {
                let pause =
                    if is_heard && !link.relayed { MEASURE_INTERVAL } else { Duration::ZERO };
                if link.answered.take_if(|at| now >= *at + pause).is_some() {
                    self.swarm.behaviour_mut().ping.ping(*peer, *connection);
                }
            }
        }
    }

    /// Probes the connections to `peer` that match the predicate.
    pub(super) fn probe(&mut self, peer: PeerId, is_doubtful: impl Fn(&Link) -> bool) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        if !state.linked || self.config.preset == Preset::Local {
            return;
        }
        let mut is_due = false;
        for link in state.connections.values_mut() {
            if link.probed.is_none() && is_doubtful(link) {
                (link.probed, is_due) = (Some(self.clock.now()), true);
            }
        }
        if is_due {
            // libp2p spreads requests across a peer's connections, so send one per connection.
            for _ in &state.connections {
                self.swarm.behaviour_mut().link.send_request(&peer, PROBE.to_vec());
            }
        }
    }

    /// Clears a connection's outstanding probe when a message arrives on it.
    pub(super) fn on_activity(&mut self, peer: PeerId, connection: ConnectionId) {
        let state = self.peers.get_mut(&peer);
        if let Some(link) = state.and_then(|state| state.connections.get_mut(&connection)) {
            link.probed = None;
        }
    }

    pub(super) fn close_unresponsive(&mut self, now: Time) {
        let is_over = |at: &Time| now >= *at + PROBE_TIMEOUT;
        for (peer, state) in &mut self.peers {
            let links = &mut state.connections;
            let Some(probed) = links.values().find_map(|link| link.probed.filter(is_over)) else {
                continue;
            };
            tracing::info!(%peer, "closing connection: no response since a network change");
            // If no old connection survives, the peer has lost its state for this node. Close the
            // new connections too, or gossipsub won't resend our subscriptions.
            let is_lost =
                links.values().all(|link| link.probed.is_some() || link.since + SETTLE > probed);
            for (connection, link) in links {
                if link.probed.take_if(|at| is_over(at)).is_some() || is_lost {
                    self.swarm.close_connection(*connection);
                }
            }
        }
    }
}
