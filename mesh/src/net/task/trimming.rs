//! Keeping a quarter of the connections free, in a mesh with more members than fit.
//!
//! That works only if nothing redials the peers that were dropped. So the roster doesn't probe
//! them out of turn.

use std::cmp::Reverse;

use super::*;
use crate::config::Limits;

impl Network {
    /// Whether connections are scarce.
    pub(super) fn is_crowded(&self) -> bool {
        let connections = self.swarm.network_info().connection_counters().num_established();
        connections as usize > self.config.limits.max_kept_peers()
    }

    /// Frees capacity near the connection limit by dropping peers that are in no gossip mesh and
    /// have no open stream. Guests and stock subscribers stay, since they may know no other node.
    pub(super) fn trim(&mut self, now: Time) {
        if self.peers.len() <= self.config.limits.max_kept_peers() {
            return;
        }
        let behaviour = self.swarm.behaviour();
        let needed: BTreeSet<&PeerId> = behaviour.gossip.all_mesh_peers().collect();
        let idle = self.peers.iter().filter_map(|(peer, state)| {
            let age = state.connections.values().map(|link| now.since(link.since)).max()?;
            let is_served = state.is_guest || state.is_stock && !state.topics.is_empty();
            let is_idle =
                !is_served && !needed.contains(peer) && !behaviour.streams.has_streams(peer);
            is_idle.then_some((*peer, age))
        });
        for peer in surplus(&self.config.limits, self.peers.len(), idle.collect()) {
            tracing::debug!(%peer, "disconnecting an idle peer: near the connection limit");
            let _ = self.swarm.disconnect_peer_id(peer);
        }
    }
}

/// Chooses which of the `idle` peers to drop, by the age of their connections.
///
/// Recent ones go first, which spares lasting ones such as relays. But a connection that hasn't
/// settled may not have served its purpose yet, and goes only if there is no other way.
fn surplus<P>(limits: &Limits, connected: usize, idle: Vec<(P, Duration)>) -> Vec<P> {
    let high = limits.max_kept_peers();
    let low = high - high / 4;
    let beyond = |kept: usize| connected.saturating_sub(kept.max(limits.target_peers));
    let (mut settled, mut new): (Vec<_>, Vec<_>) =
        idle.into_iter().partition(|(_, age)| *age >= SETTLE);
    settled.sort_by_key(|(_, age)| *age);
    settled.truncate(beyond(low));
    new.sort_by_key(|(_, age)| Reverse(*age));
    new.truncate(beyond(high).saturating_sub(settled.len()));
    settled.into_iter().chain(new).map(|(peer, _)| peer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lasting_and_brand_new_connections_are_dropped_last() {
        let dropped = |target_peers, connected, ages: &[u64]| {
            let limits = Limits { max_connections: 20, target_peers, ..Limits::default() };
            let idle = ages.iter().map(|age| (*age, Duration::from_secs(*age)));
            surplus(&limits, connected, idle.collect())
        };
        assert_eq!(dropped(4, 16, &[900, 0, 6, 5, 4, 3]), [3, 4, 5, 6]);
        assert_eq!(dropped(4, 16, &[0, 1, 2, 9]), [9]);
        assert_eq!(dropped(4, 18, &[0, 1, 2, 9]), [9, 2, 1]);
        assert_eq!(dropped(17, 18, &[0, 8, 9]), [8]);
    }
}
