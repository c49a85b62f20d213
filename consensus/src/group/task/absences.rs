//! Skipping the views of absent leaders.
//!
//! Leaders take turns, so a validator that is down would cost the group a timeout every few blocks.
//! A member therefore votes to nullify a view immediately if it has no link to the leader. It does
//! the same for a leader that is linked but hangs or is far behind, from the first view that this
//! leader misses until its votes are up to date again.

use std::collections::BTreeMap;

use aether_light::{Choice, Vote};

use super::Driver;
use crate::{
    execution::machine::StateMachine,
    simplex::proto::{record::Record, replica::Peer},
};

/// What this member has seen of each validator in the current epoch.
#[derive(Debug, Default)]
pub(super) struct Absences {
    /// The last view in which each validator has voted.
    voted: BTreeMap<Peer, u64>,
    /// The last view led by each validator that this member voted to nullify.
    missed: BTreeMap<Peer, u64>,
}

impl Absences {
    fn on_vote(&mut self, from: Peer, view: u64) {
        let last = self.voted.entry(from).or_default();
        *last = view.max(*last);
    }

    fn on_missed(&mut self, leader: Peer, view: u64) {
        self.missed.insert(leader, view);
    }

    fn is_absent(&self, leader: Peer) -> bool {
        self.missed.get(&leader) > self.voted.get(&leader)
    }
}

impl<S: StateMachine> Driver<S> {
    /// Records a peer's vote. The signature needn't be verified: a peer can only misreport its own
    /// activity.
    pub(super) fn note_vote(&mut self, from: Peer, vote: &Vote) {
        let is_validator =
            usize::try_from(from.0).is_ok_and(|it| it < self.config.validators.len());
        if is_validator && vote.epoch == self.config.epoch {
            self.absences.on_vote(from, vote.view);
        }
    }

    /// Updates the absences from a record of this member's vote log.
    pub(super) fn note_record(&mut self, record: &Record) {
        if let Record::Vote(Vote { epoch, view, choice: Choice::Nullify }) = *record
            && epoch == self.config.epoch
        {
            self.absences.on_missed(Peer::validator(self.simplex.leader(view)), view);
        }
    }

    pub(super) fn skip_absent_leader(&mut self) {
        let index = self.simplex.leader(self.simplex.view());
        let leader = Peer::validator(index);
        let is_absent = !self.peers.is_linked(leader) || self.absences.is_absent(leader);
        if is_absent && self.config.me != Some(index) && self.failed.is_none() {
            self.simplex.skip_leader(self.clock.now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_absent_from_a_view_that_it_misses_until_it_votes_in_that_or_a_later_one() {
        let (mut absences, leader) = (Absences::default(), Peer::validator(1));
        assert!(!absences.is_absent(leader));
        absences.on_missed(leader, 6);
        absences.on_vote(leader, 5);
        assert!(absences.is_absent(leader), "it is behind");
        assert!(!absences.is_absent(Peer::validator(2)));
        absences.on_vote(leader, 6);
        absences.on_vote(leader, 3);
        assert!(!absences.is_absent(leader));
    }
}
