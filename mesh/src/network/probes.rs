//! Probes of connections whose path may be gone.
//!
//! Pings take 40 seconds to give a connection up. Two things are reasons to ask at once: this host
//! has lost an address, or a peer that is connected connects again. Neither is proof, as bridges of
//! containers come and go, so a connection is closed only if it stays silent.

use super::*;
use crate::proto::link::PROBE;

const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

impl Network {
    /// Probes those connections to a peer that are in doubt.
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
            // Requests take turns among a peer's connections.
            for _ in &state.connections {
                self.swarm.behaviour_mut().link.send_request(&peer, PROBE.to_vec());
            }
        }
    }

    /// Something has arrived on a connection.
    pub(super) fn on_heard(&mut self, peer: PeerId, connection: ConnectionId) {
        let state = self.peers.get_mut(&peer);
        if let Some(link) = state.and_then(|state| state.connections.get_mut(&connection)) {
            link.probed = None;
        }
    }

    pub(super) fn close_silent(&mut self, now: Time) {
        let is_over = |at: &Time| now >= *at + PROBE_TIMEOUT;
        for (peer, state) in &mut self.peers {
            let links = &mut state.connections;
            let Some(probed) = links.values().find_map(|link| link.probed.filter(is_over)) else {
                continue;
            };
            tracing::info!(%peer, "closed: no answer since a network changed");
            // If no old connection is left, the peer has begun anew, and gossipsub greets it only
            // once the new ones are closed, too.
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
