//! Which broker each door uses.
//!
//! A mesh is meant to have one broker. Should it have more, a door exchanges JetStream's calls and
//! deliveries only with the doors that use the same.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use serde::{Deserialize, Serialize};

/// The time for which a door outside the brokers waits for the one that it has used, before it
/// turns to another. It outlasts the restart of a node.
const PATIENCE: Duration = Duration::from_secs(15);

/// What a door tells the others of its broker. Doors of earlier releases tell nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Claim {
    /// The id of the broker that it uses.
    id: Option<String>,
    /// Whether it is a member of that broker. Otherwise it passes calls on.
    is_member: bool,
}

#[derive(Debug, Default)]
pub(super) struct Brokers {
    own: Claim,
    /// The claims of the other doors, by the id of their route.
    others: BTreeMap<u64, Claim>,
    /// The time since which this door has had no route to a member of its broker.
    missed_since: Option<Time>,
}

impl Brokers {
    pub(super) const fn own(&self) -> &Claim {
        &self.own
    }

    /// Notes the broker that this door's node is a member of.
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

    /// Gives up a broker that has had no door for a while.
    pub(super) fn on_tick(&mut self, now: Time) {
        if self.own.is_member || self.served().any(|id| self.own.id.as_ref() == Some(id)) {
            self.missed_since = None;
        } else if now >= *self.missed_since.get_or_insert(now) + PATIENCE {
            self.own.id = None;
            self.choose();
        }
    }

    /// Whether the door at the end of a route is known to use another broker.
    pub(super) fn is_foreign(&self, route: u64) -> bool {
        let theirs = self.others.get(&route).and_then(|claim| claim.id.as_ref());
        theirs.zip(self.own.id.as_ref()).is_some_and(|(theirs, own)| theirs != own)
    }

    /// Whether that door is a member of another broker.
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
    fn a_door_outside_keeps_its_broker_through_a_restart() {
        let mut brokers = Brokers::default();
        brokers.on_claim(1, member("old"));
        brokers.on_claim(2, member("new"));
        assert_eq!([1, 2].map(|route| brokers.is_foreign(route)), [false, true]);

        brokers.on_closed(1);
        brokers.on_tick(Time::ZERO);
        brokers.on_tick(Time::ZERO + PATIENCE / 2);
        assert!(brokers.is_foreign(2));
        brokers.on_tick(Time::ZERO + PATIENCE);
        assert!(!brokers.is_foreign(2));
    }

    #[test]
    fn a_door_of_an_earlier_release_counts_as_the_same_broker() {
        let mut brokers = Brokers::default();
        brokers.set_member(Some("own".to_owned()));
        assert!(!brokers.is_foreign(1));
    }
}
