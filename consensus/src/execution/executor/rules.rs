//! Stating in a proposal which rules a quorum has.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::PublicKey;

use super::Execution;
use crate::{
    comparison::proto::{Activity, Report},
    execution::{
        machine::View,
        quorum_rules::proto::{FIRST_BLOCK_MARK, QuorumRules},
    },
    simplex::proto::{block::Payload, item::Item},
};

impl Execution {
    /// Notes the rules of the validators that would vote on a proposal. `me` is this member's key.
    pub(crate) fn note_rules<'a>(
        &mut self,
        me: PublicKey,
        reports: impl Iterator<Item = (&'a PublicKey, &'a Report)>,
    ) {
        let mut reported: BTreeMap<PublicKey, u64> = reports
            .filter(|(_, report)| matches!(report.activity, Activity::Voting | Activity::Starting))
            .map(|(key, report)| (*key, report.rules))
            .collect();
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
        prepend(&own.encode(), &payload)
    }

    /// Whether this member proposes, and votes for, the mark in the block at `height`.
    pub(super) fn wants_mark(&self, height: u64) -> bool {
        height == 1 && self.machine.wants_first_block_mark(&View::new(&self.rows, self.height))
    }

    /// Marks the payload of the block at `height`, if that is wanted.
    pub(super) fn mark(&self, height: u64, payload: Payload) -> Payload {
        if self.wants_mark(height) { prepend(FIRST_BLOCK_MARK, &payload) } else { payload }
    }

    fn is_wanted(&self, stated: QuorumRules, payload: &Payload) -> bool {
        let batches = payload.iter().filter_map(|(item, _)| match Item::decode(item) {
            Ok(Item::Batch { commands, .. }) => Some(commands.iter()),
            _ => None,
        });
        let state = View::new(&self.rows, self.height);
        self.machine.wants_quorum_rules(stated.version(), &mut batches.flatten(), &state)
    }
}

fn prepend(first: &[u8], payload: &Payload) -> Payload {
    let mut with = Payload::default();
    let mut fits = with.push(first);
    for (item, leaf) in payload.iter() {
        fits = fits && with.push_shared(Arc::clone(item), *leaf);
    }
    with
}
