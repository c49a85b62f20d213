//! Choosing the members to be connected to. Rules 1 to 4 and 7 of the [planner](super).

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use aether_core::{
    Time,
    ring::{self, RINGS},
};

use super::{FULLY_LINKED, Interest, Member, Planner, Subject};

/// The number of members that a node picks by its secret.
const RANDOM_LINKS: usize = 2;
/// Maximum members on one side of a ring that are wanted although they are passed over.
const MAX_PASSED: usize = 3;
/// How long subjects keep their links, if they have to take turns.
const TURN: Duration = Duration::from_secs(30);

/// The members that a node wants to be connected to.
#[derive(Debug)]
pub(super) struct Choice<P> {
    wanted: BTreeSet<P>,
    /// Those that were chosen for each subject, in a large mesh.
    partners: BTreeMap<Subject, Vec<P>>,
    /// Whether a member was left out because of the limit.
    is_cut: bool,
}

impl<P> Default for Choice<P> {
    fn default() -> Self {
        Self { wanted: BTreeSet::new(), partners: BTreeMap::new(), is_cut: false }
    }
}

impl<P: Copy + Ord> Choice<P> {
    pub(super) fn wants(&self, peer: &P) -> bool {
        self.wanted.contains(peer)
    }

    pub(super) fn wanted(&self) -> impl Iterator<Item = &P> {
        self.wanted.iter()
    }

    pub(super) fn partners(&self, subject: &Subject) -> &[P] {
        self.partners.get(subject).map_or(&[], Vec::as_slice)
    }

    pub(super) fn is_turn_over(&self, chosen_at: Time, now: Time) -> bool {
        self.is_cut && turn(chosen_at) != turn(now)
    }

    /// Adds members, as far as the limit allows.
    fn add(&mut self, subject: Option<Subject>, peers: impl IntoIterator<Item = P>, max: usize) {
        for peer in peers {
            if self.wanted.len() >= max && !self.wants(&peer) {
                self.is_cut = true;
                continue;
            }
            self.wanted.insert(peer);
            if let Some(subject) = subject {
                self.partners.entry(subject).or_default().push(peer);
            }
        }
    }
}

fn turn(now: Time) -> usize {
    (now.since(Time::ZERO).as_secs() / TURN.as_secs()) as usize
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Connected,
    /// Worth a dial, or being dialed.
    Untried,
    /// Unreachable or of no use.
    Passed,
}

/// A member as a choice sees it.
#[derive(Clone, Copy)]
struct Candidate<'a, P> {
    peer: P,
    member: &'a Member,
    state: State,
}

/// A subject, this node's interest in it, and its participants.
type Shared<'a, P> = (Subject, &'a Interest<P>, Vec<Candidate<'a, P>>);

/// Returns whom to want, in order to be connected to the `count` first by `rank`.
fn nearest<P: Copy>(
    candidates: &[Candidate<'_, P>],
    count: usize,
    rank: impl Fn(&Member) -> u32,
) -> Vec<P> {
    let first = |count: usize, which: fn(State) -> bool| {
        let fitting = candidates.iter().filter(|it| which(it.state));
        let mut ranked: Vec<_> = fitting.map(|it| (rank(it.member), it.peer)).collect();
        if ranked.len() > count {
            ranked.select_nth_unstable_by_key(count, |(rank, _)| *rank);
            ranked.truncate(count);
        }
        ranked.sort_unstable_by_key(|(rank, _)| *rank);
        ranked
    };
    let mut wanted = first(count, |state| state != State::Passed);
    let end = wanted.get(count.saturating_sub(1)).map_or(u32::MAX, |(rank, _)| *rank);
    // These stand in for the nearer ones, until those are connected.
    wanted.extend(first(count, |state| state == State::Connected));
    let passed = first(MAX_PASSED, |state| state == State::Passed);
    wanted.extend(passed.into_iter().filter(|(rank, _)| *rank < end));
    wanted.into_iter().map(|(_, peer)| peer).collect()
}

impl<P: Copy + Ord, A: Clone + Ord> Planner<P, A> {
    pub(super) fn choice_at(&self, now: Time) -> Choice<P> {
        if !self.is_large() {
            return Choice { wanted: self.members.keys().copied().collect(), ..Choice::default() };
        }
        let max = self.config.max_peers;
        let all: Vec<_> = self.candidates().collect();
        let mut subjects = self.participants(&all);
        let start = turn(now).wrapping_mul(max.div_ceil(4)) % subjects.len().max(1);
        subjects.rotate_left(start);
        // What matters most comes first, in case the limit is reached.
        let mut choice = Choice::default();
        for ring in [0, 1] {
            choice.add(None, self.on_rings(&all, ring..ring + 1), max);
            for (subject, _, participants) in &subjects {
                choice.add(Some(*subject), self.on_rings(participants, ring..ring + 1), max);
            }
        }
        choice.add(None, self.on_rings(&all, 2..(self.config.target / 4).min(RINGS)), max);
        choice.add(None, nearest(&all, RANDOM_LINKS, |member| member.lot), max);
        for (subject, interest, participants) in &subjects {
            choice.add(Some(*subject), further(interest, participants), max);
        }
        choice
    }

    fn candidates(&self) -> impl Iterator<Item = Candidate<'_, P>> {
        self.members.iter().map(|(peer, member)| {
            let state = match self.links.contains_key(peer) {
                true => State::Connected,
                false if self.contacts.is_unreachable(peer) => State::Passed,
                false => State::Untried,
            };
            Candidate { peer: *peer, member, state }
        })
    }

    /// Returns the subjects for which this node wants partners, each with its participants.
    fn participants<'a>(&'a self, all: &[Candidate<'a, P>]) -> Vec<Shared<'a, P>> {
        let mut found = BTreeMap::<Subject, Vec<_>>::new();
        for candidate in all {
            for subject in &candidate.member.shared {
                found.entry(*subject).or_default().push(*candidate);
            }
        }
        let with_interest = found.into_iter().filter_map(|(subject, mut participants)| {
            let interest = self.interests.get(&subject).filter(|it| it.partners > 0)?;
            for idle in participants.iter_mut().filter(|it| interest.idle.contains(&it.peer)) {
                idle.state = State::Passed;
            }
            Some((subject, interest, participants))
        });
        with_interest.collect()
    }

    fn on_rings(&self, candidates: &[Candidate<'_, P>], rings: Range<usize>) -> Vec<P> {
        let on = |side| nearest(candidates, 1, |member| self.place.distance(&member.place, side));
        ring::sides(rings).flat_map(on).collect()
    }
}

/// Returns the participants that an interest wants besides its neighbours on the rings.
fn further<P: Copy + Ord>(interest: &Interest<P>, participants: &[Candidate<'_, P>]) -> Vec<P> {
    let all = participants.iter().map(|it| it.peer);
    let is_small = interest.is_advertised && participants.len() <= FULLY_LINKED;
    if is_small || interest.partners >= participants.len() {
        return all.collect();
    }
    let mut further: Vec<P> = all.filter(|peer| interest.named.contains(peer)).collect();
    if interest.partners > Interest::<P>::FEW {
        further.extend(nearest(participants, interest.partners, |member| member.lot));
    }
    further
}
