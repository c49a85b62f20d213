//! Skipping the views of absent leaders.
//!
//! Leaders take turns, so a validator that is down would cost the group a timeout every few blocks.
//! A member therefore votes to nullify a view immediately if it has no link to the leader. It does
//! the same for a leader that is linked but hangs or is far behind, from the first view that this
//! leader misses until its votes are up to date again, and for one that has given its view up.
//!
//! A leader that votes, but whose own turns keep failing, is suspended for a while. If that is true
//! of more stake than may be faulty, the fault is this member's or the network's, and none is.
//!
//! Members' timeouts can differ widely. A view that more stake than may be faulty has given up can
//! never be final, so the others give it up too, instead of waiting out the longest timeouts.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use aether_light::{Choice, Vote};

use super::{
    record::Record,
    replica::{Peer, Scheme, Simplex},
};

/// The number of failed turns in a row after which a leader is suspended.
const MAX_FAILURES: u32 = 3;
/// The length of the first suspension. It doubles with each further failure, four times at most.
const SUSPENSION: Duration = Duration::from_secs(30);

/// What a member has seen of each validator. Start a new one with each epoch.
#[derive(Debug, Default)]
pub struct Absences {
    /// The last view in which each validator has voted.
    voted: BTreeMap<Peer, u64>,
    /// The view that each validator last voted to nullify.
    given_up: BTreeMap<Peer, u64>,
    /// The last view led by each validator that this member voted to nullify.
    missed: BTreeMap<Peer, u64>,
    /// Each validator's number of failed turns in a row, and the time of the last.
    failures: BTreeMap<u16, (u32, Time)>,
}

impl Absences {
    /// Notes a peer's vote or proposal. The signature needn't be verified: a peer can only
    /// misreport its own activity.
    pub fn on_vote<S: Scheme>(&mut self, simplex: &Simplex<S>, from: Peer, vote: &Vote) {
        let config = simplex.config();
        let is_validator = usize::try_from(from.0).is_ok_and(|at| at < config.validators.len());
        if is_validator && vote.epoch == config.epoch {
            self.note_vote(from, vote.view);
            if vote.choice == Choice::Nullify {
                self.given_up.insert(from, vote.view);
            }
        }
    }

    /// Notes a record of this member's own log.
    pub fn on_record<S: Scheme>(&mut self, simplex: &Simplex<S>, record: &Record) {
        let Record::Vote(Vote { epoch, view, choice }) = *record else { return };
        if epoch != simplex.config().epoch {
            return;
        }
        let index = simplex.leader(view);
        if choice != Choice::Nullify {
            self.failures.remove(&index);
            return;
        }
        let leader = Peer::validator(index);
        let was_skipped = self.is_absent(leader) || self.is_suspended(simplex.now(), index);
        if !was_skipped && simplex.config().me != Some(index) {
            let count = self.failures.get(&index).map_or(0, |(count, _)| *count);
            self.failures.insert(index, (count.saturating_add(1), simplex.now()));
        }
        self.missed.insert(leader, view);
    }

    /// Returns the indexes of the validators that are skipped because their turns keep failing.
    pub fn failing_leaders<S: Scheme>(&self, now: Time, simplex: &Simplex<S>) -> Vec<u16> {
        let set = &simplex.config().validators;
        let failing = self.failures.keys().copied().filter(|index| self.is_suspended(now, *index));
        let stake: u64 = failing.clone().map(|index| set.stake(index)).sum();
        failing.filter(|_| stake <= set.faulty()).collect()
    }

    /// Forgets a validator's failures, because it was skipped for another reason or has restarted.
    pub fn forgive(&mut self, validator: u16) {
        self.failures.remove(&validator);
    }

    fn is_suspended(&self, now: Time, leader: u16) -> bool {
        let Some((count, last)) = self.failures.get(&leader) else { return false };
        let doublings = count.checked_sub(MAX_FAILURES);
        doublings.is_some_and(|times| now.since(*last) < SUSPENSION * 2_u32.pow(times.min(4)))
    }

    /// Whether too many validators have nullified the current view for it to become final.
    fn is_view_lost<S: Scheme>(&self, simplex: &Simplex<S>) -> bool {
        let set = &simplex.config().validators;
        let has_given_up =
            |index| self.given_up.get(&Peer::validator(index)) == Some(&simplex.view());
        let quitters = (0..).zip(set.iter()).filter(|(index, _)| has_given_up(*index));
        quitters.map(|(_, validator)| validator.stake).sum::<u64>() > set.faulty()
    }

    /// Nullifies the current view if its leader is absent, or the view is lost. Call this after
    /// each input.
    pub fn skip_absent_leader<S: Scheme>(
        &self,
        now: Time,
        simplex: &mut Simplex<S>,
        is_linked: impl Fn(Peer) -> bool,
    ) {
        let index = simplex.leader(simplex.view());
        let leader = Peer::validator(index);
        let has_given_up = self.given_up.get(&leader) == Some(&simplex.view());
        if self.is_view_lost(simplex) {
            simplex.give_up_view(now);
        } else if self.failing_leaders(now, simplex).contains(&index) {
            simplex.reject_leader(now);
        } else if simplex.config().me != Some(index)
            && (!is_linked(leader) || self.is_absent(leader) || has_given_up)
        {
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
