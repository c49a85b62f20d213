//! Stating in a proposal which rules a quorum has.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::PublicKey;

use super::Execution;
use crate::{
    execution::{
        machine::{StateMachine, View},
        quorum_rules::proto::QuorumRules,
    },
    simplex::proto::{block::Payload, item::Item},
};

impl<S: StateMachine> Execution<S> {
    /// Notes the rules that members have reported. `me` is this member's key.
    pub(crate) fn note_rules(&mut self, me: PublicKey, mut reported: BTreeMap<PublicKey, u64>) {
        reported.insert(me, self.machine.rules());
        let validators = self.elections.validators();
        let rules = |index| reported.get(&validators.get(index)?.key).copied();
        self.quorum_rules = QuorumRules::of(validators, rules);
    }

    /// Puts the statement before the items of a payload, if the state machine wants it. Items that
    /// no longer fit wait for the next block.
    pub(super) fn state_rules(&self, payload: Payload) -> Payload {
        let Some(stated) = self.quorum_rules.filter(|_| !payload.is_empty()) else {
            return payload;
        };
        // Proposing is voting, so an outdated leader states no more than it has.
        let own = stated.at_most(self.machine.rules());
        if !self.is_wanted(stated, &payload) {
            return payload;
        }
        let mut with = Payload::default();
        let mut fits = with.push(&own.encode());
        for (item, leaf) in payload.iter() {
            fits = fits && with.push_shared(Arc::clone(item), *leaf);
        }
        with
    }

    fn is_wanted(&self, stated: QuorumRules, payload: &Payload) -> bool {
        let batches = payload.iter().filter_map(|(item, _)| match Item::decode(item) {
            Ok(Item::Lot { commands, .. }) => Some(commands.iter()),
            _ => None,
        });
        let mut commands = batches
            .flatten()
            .filter_map(|bytes| ciborium::from_reader::<S::Command, _>(bytes).ok());
        let state = View::new(&self.rows, self.height);
        self.machine.wants_quorum_rules(stated.version(), &mut commands, &state)
    }
}
