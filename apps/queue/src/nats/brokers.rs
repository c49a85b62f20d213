//! Tracks which broker each NATS server uses.
//!
//! A mesh is meant to have one broker. If it has several, a server exchanges JetStream requests and
//! deliveries only with servers that use the same broker.
//!
//! If a mesh has two brokers, their NATS listeners log a warning and share only core messages. A
//! node that is in neither broker uses the first one that it met, until that broker has had no NATS
//! listener for 15 seconds.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use serde::{Deserialize, Serialize};

/// How long a server that isn't a broker member waits for its broker to become reachable again
/// before it switches to another broker. This is longer than a node takes to restart.
const FAILOVER_DELAY: Duration = Duration::from_secs(15);

/// A server's announcement of the broker it uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Claim {
    /// The id of the broker that the server uses.
    id: Option<String>,
    /// Whether the server's node is a member of the broker. If not, the server forwards JetStream
    /// requests.
    is_member: bool,
}

#[derive(Debug, Default)]
pub(super) struct Brokers {
    own: Claim,
    /// The brokers that the other servers have announced, by route id.
    others: BTreeMap<u64, Claim>,
    /// Since when this server has had no route to a member of its broker.
    missed_since: Option<Time>,
}

impl Brokers {
    pub(super) const fn own(&self) -> &Claim {
        &self.own
    }

    /// Whether this server uses a broker, even one that it can't reach at the moment.
    pub(super) const fn has_own(&self) -> bool {
        self.own.id.is_some()
    }

    /// Records the broker that this node is a member of.
    pub(super) fn set_member(&mut self, id: Option<String>) {
        self.own = Claim { is_member: id.is_some(), id };
        self.choose();
    }

    pub(super) fn on_claim(&mut self, route: u64, claim: Claim) {
        self.others.insert(route, claim);
        self.choose();
    }

    pub(super) fn on_closed(&mut self, route: u64) {
        self.others.remove(&route);
    }

    /// Switches to another broker once no member of the current one has been reachable for
    /// [`FAILOVER_DELAY`].
    pub(super) fn on_tick(&mut self, now: Time) {
        if self.own.is_member || self.served().any(|id| self.own.id.as_ref() == Some(id)) {
            self.missed_since = None;
        } else if now >= *self.missed_since.get_or_insert(now) + FAILOVER_DELAY {
            self.own.id = None;
            self.choose();
        }
    }

    /// Whether the server on `route` is known to use a different broker.
    pub(super) fn is_foreign(&self, route: u64) -> bool {
        let theirs = self.others.get(&route).and_then(|claim| claim.id.as_ref());
        theirs.zip(self.own.id.as_ref()).is_some_and(|(theirs, own)| theirs != own)
    }

    /// Whether the server on `route` is a member of a different broker.
    pub(super) fn is_rival(&self, route: u64) -> bool {
        self.is_foreign(route) && self.others[&route].is_member
    }

    fn served(&self) -> impl Iterator<Item = &String> {
        self.others.values().filter(|claim| claim.is_member).filter_map(|claim| claim.id.as_ref())
    }

    fn choose(&mut self) {
        if self.own.id.is_none() {
            self.own.id = self.served().min().cloned();
            self.missed_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str) -> Claim {
        Claim { id: Some(id.to_owned()), is_member: true }
    }

    #[test]
    fn non_member_keeps_its_broker_through_a_restart() {
        let mut brokers = Brokers::default();
        brokers.on_claim(1, member("old"));
        brokers.on_claim(2, member("new"));
        assert_eq!([1, 2].map(|route| brokers.is_foreign(route)), [false, true]);

        brokers.on_closed(1);
        brokers.on_tick(Time::ZERO);
        brokers.on_tick(Time::ZERO + FAILOVER_DELAY / 2);
        assert!(brokers.is_foreign(2));
        brokers.on_tick(Time::ZERO + FAILOVER_DELAY);
        assert!(!brokers.is_foreign(2));
    }

    #[test]
    fn server_without_a_claim_counts_as_the_same_broker() {
        let mut brokers = Brokers::default();
        brokers.set_member(Some("own".to_owned()));
        assert!(!brokers.is_foreign(1));
    }
}
