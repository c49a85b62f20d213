//! Skipping the views of absent leaders.
//!
//! Leaders take turns, so a validator that is down would cost the group a timeout every few blocks.
//! A member therefore votes to nullify a view immediately if it has no link to the leader. It does
//! the same for a leader that is linked but hangs or is far behind, from the first view that this
//! leader misses until its votes are up to date again.

use std::collections::BTreeMap;

use aether_core::Time;
use aether_light::{Choice, Vote};

use super::{
    record::Record,
    replica::{Peer, Scheme, Simplex},
};

/// What a member has seen of each validator. Start a new one with each epoch.
#[derive(Debug, Default)]
pub struct Absences {
    /// The last view in which each validator has voted.
    voted: BTreeMap<Peer, u64>,
    /// The last view led by each validator that this member voted to nullify.
    missed: BTreeMap<Peer, u64>,
}

impl Absences {
    /// Notes a peer's vote or proposal. The signature needn't be verified: a peer can only
    /// misreport its own activity.
    pub fn on_vote<S: Scheme>(&mut self, simplex: &Simplex<S>, from: Peer, vote: &Vote) {
        let config = simplex.config();
        let is_validator = usize::try_from(from.0).is_ok_and(|at| at < config.validators.len());
        if is_validator && vote.epoch == config.epoch {
            self.note_vote(from, vote.view);
        }
    }

    /// Notes a record of this member's own log.
    pub fn on_record<S: Scheme>(&mut self, simplex: &Simplex<S>, record: &Record) {
        if let Record::Vote(Vote { epoch, view, choice: Choice::Nullify }) = *record
            && epoch == simplex.config().epoch
        {
            self.missed.insert(Peer::validator(simplex.leader(view)), view);
        }
    }

    /// Nullifies the current view if its leader is absent. Call this after each input.
    pub fn skip_absent_leader<S: Scheme>(
        &self,
        now: Time,
        simplex: &mut Simplex<S>,
        is_linked: impl Fn(Peer) -> bool,
    ) {
        let index = simplex.leader(simplex.view());
        let leader = Peer::validator(index);
        if simplex.config().me != Some(index) && (!is_linked(leader) || self.is_absent(leader)) {
            simplex.skip_leader(now);
        }
    }

    fn note_vote(&mut self, from: Peer, view: u64) {
        let last = self.voted.entry(from).or_default();
        *last = view.max(*last);
    }

    fn is_absent(&self, leader: Peer) -> bool {
        self.missed.get(&leader) > self.voted.get(&leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_absent_from_a_view_that_it_misses_until_it_votes_in_that_or_a_later_one() {
        let (mut absences, leader) = (Absences::default(), Peer::validator(1));
        assert!(!absences.is_absent(leader));
        absences.missed.insert(leader, 6);
        absences.note_vote(leader, 5);
        assert!(absences.is_absent(leader), "it is behind");
        assert!(!absences.is_absent(Peer::validator(2)));
        absences.note_vote(leader, 6);
        absences.note_vote(leader, 3);
        assert!(!absences.is_absent(leader));
    }
}
