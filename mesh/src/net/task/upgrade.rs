//! Repeated attempts to replace a relayed connection with a direct one.
//!
//! DCUtR attempts hole punching only when a relayed connection is new, and only to observed
//! addresses. Without more attempts, a peer would stay relayed after a transient fault, or despite
//! a forwarded port.

use aether_core::backoff::Backoff;
use libp2p::swarm::dial_opts::PeerCondition;

use super::*;

/// The initial and the maximum delay between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(20), Duration::from_secs(600));

/// The round-trip time above which a relayed connection counts as congested, and no second circuit
/// is opened. A second circuit makes the peer [probe](super::probes) the first, and close it if the
/// probe takes too long.
const CONGESTED: Duration = Duration::from_secs(1);

/// The next attempt to reach a relayed peer directly.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    due: Time,
    backoff: Backoff,
}

impl Attempt {
    fn after(now: Time, mut backoff: Backoff) -> Self {
        Self { due: now + backoff.next_delay(), backoff }
    }
}

impl Network {
    /// Dials the peers that have only relayed connections and whose next attempt is due.
    pub(super) fn upgrade_relayed(&mut self, now: Time) {
        let can_punch = self.reachability().is_some_and(|it| it != Reachability::Symmetric);
        for (peer, state) in &mut self.peers {
            if !state.connections.values().all(|link| link.relayed) {
                state.upgrade = None;
                continue;
            }
            let attempt = state.upgrade.get_or_insert(Attempt::after(now, BACKOFF));
            if now < attempt.due {
                continue;
            }
            *attempt = Attempt::after(now, attempt.backoff);
            let known = self.planner.contacts().addresses(peer).iter();
            let direct: Vec<Multiaddr> =
                known.filter(|address| !discovery::is_relayed(address)).cloned().collect();
            // Opening a second circuit restarts DCUtR. Only the side that dialed the first circuit
            // opens the second, so that both sides rank the second lower and close it as a
            // duplicate.
            let is_idle = |link: &Link| link.rtt.is_some_and(|rtt| rtt < CONGESTED);
            let mut links = state.connections.values();
            let circuit = links.find(|link| can_punch && link.dialed && is_idle(link));
            let circuit = circuit.map(|link| link.address.clone()).into_iter().collect();
            for addresses in [direct, circuit].into_iter().filter(|it| !it.is_empty()) {
                let options = DialOpts::peer_id(*peer).condition(PeerCondition::Always);
                if let Err(error) = self.swarm.dial(options.addresses(addresses).build()) {
                    tracing::debug!(%peer, %error, "failed to dial peer: connection stays relayed");
                }
            }
        }
    }
}
