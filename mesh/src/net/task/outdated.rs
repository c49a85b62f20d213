//! Refusing the nodes of releases before 0.1.2.
//!
//! No other part of Aether provides for them, so writes could get lost if they took part. A peer's
//! agent shows its release before this node has sent it anything. A program may have set an agent
//! of its own, and then the peer's card shows it. Each connection is examined anew, so a peer is
//! accepted as soon as it has been upgraded.

use super::*;

/// The oldest release that a node works beside.
const OLDEST_VERSION: [u32; 3] = [0, 1, 2];
/// Maximum refused peers that are remembered.
const MAX_OUTDATED: usize = 64;
/// For so long after its last connection, a refused peer is reported.
const REPORT_TIME: Duration = Duration::from_secs(600);
/// The least time before this node dials a refused peer again.
const REDIAL_DELAY: Duration = Duration::from_secs(10);

/// Whether an agent is Aether's default one, and names an unsupported version.
pub(super) fn is_outdated(agent: &str) -> bool {
    let Some(version) = agent.strip_prefix("aether/") else { return false };
    let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
    numbers.is_ok_and(|numbers| numbers.len() == 3 && numbers[..] < OLDEST_VERSION[..])
}

impl Network {
    pub(super) fn refuse_outdated(&mut self, peer: PeerId) {
        let now = self.clock.now();
        self.outdated.retain(|_, at| now < *at + REPORT_TIME);
        let has_room = self.outdated.len() < MAX_OUTDATED || self.outdated.contains_key(&peer);
        // A stranger of a private mesh must not be able to raise a problem in this node's status.
        let is_known = !self.gate.is_outsider(&peer) || self.gate.is_contact(&peer);
        if is_known && has_room && self.outdated.insert(peer, now).is_none() {
            tracing::warn!(
                %peer,
                "refused a peer that runs a release before 0.1.2: upgrade all nodes to 0.1.2 \
                 first, and then to this release"
            );
        }
        let _ = self.swarm.disconnect_peer_id(peer);
        self.planner.contacts_mut().defer(peer, now + REDIAL_DELAY);
    }

    /// Returns the peers that were lately refused, and haven't come back upgraded.
    pub(super) fn outdated_peers(&self) -> Vec<PeerId> {
        let now = self.clock.now();
        let recent = self.outdated.iter().filter(|(_, at)| now < **at + REPORT_TIME);
        recent.map(|(peer, _)| *peer).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_default_agents_of_old_versions_are_outdated() {
        for agent in ["aether/0.1.0", "aether/0.1.1"] {
            assert!(is_outdated(agent), "{agent}");
        }
        for agent in ["aether/0.1.2", "aether/0.1.10", "aether/1.0.0", "aether/0", "shop/0.1.0", ""]
        {
            assert!(!is_outdated(agent), "{agent}");
        }
    }
}
