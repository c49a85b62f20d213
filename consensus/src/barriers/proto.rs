//! Read barriers: a member confirms that it has applied every block that was final before a call.
//!
//! It opens a round after the call, and asks each validator for the greatest height that it has
//! voted to finalize. The round passes once the member has applied a height `h`, and a quorum of
//! the validators of block `h + 1` has named heights up to `h`.
//!
//! # Safety
//!
//! If block `h + 1` was final before the call, a quorum of those validators had voted to finalize
//! it or a descendant. The two quorums share an honest validator, which names more than `h`. A
//! validator that may have forgotten votes doesn't answer. Timers never pass a round.
//!
//! # Progress
//!
//! The honest validators are a quorum, so no other answer is needed. A round also passes by a block
//! that was requested after it opened. That serves if too few validators can answer, or if a block
//! that one has voted for doesn't become final.
//!
//! A follower that can't link to a quorum asks its peers to pass a barrier for it, and takes the
//! word of one. It depends on them for its blocks anyway.

mod message;

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    time::Duration,
};

use aether_core::{PublicKey, Time};
use aether_light::Validators;

pub use self::message::Message;

/// The longest time that a caller waits. It is above the longest pause between two dials.
const MAX_WAIT: Duration = Duration::from_secs(6);
/// The time after which a member stops counting on the validators' answers alone.
const FALLBACK_DELAY: Duration = Duration::from_secs(2);
/// The maximum number of open rounds. Further callers share the next one.
const MAX_ROUNDS: usize = 4;

/// What a member knows about its state after a barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Freshness {
    /// It has applied every block that was final anywhere before the call.
    Current,
    /// No quorum answers it, so the group may have gone on without it.
    CutOff,
    /// It reaches the group, but hasn't caught up in time.
    Behind,
}

impl fmt::Display for Freshness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Current => "this node has the latest blocks",
            Self::CutOff => {
                "no quorum of validators answers this node, so its state may be stale: ask another \
                 node"
            }
            Self::Behind => "this node is still catching up: try again, or ask another node",
        })
    }
}

/// Whom a member can ask, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    Nobody,
    /// It is a follower whose peers are no quorum.
    Few,
    Quorum,
}

/// The member's present state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing<'a> {
    pub(crate) applied: u64,
    /// The validators of the block after `applied`.
    pub(crate) validators: &'a Validators,
    /// The member's own answer, if it can give one.
    pub(crate) voted: Option<u64>,
    pub(crate) reach: Reach,
}

/// An action for the driver. `T` stands for a caller.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Output<T> {
    ToValidators(Message),
    ToEverybody(Message),
    ToPeer(PublicKey, Message),
    /// Have a new block agreed and applied, and then call [`Barriers::on_block`].
    RequestBlock,
    Done(T, Freshness),
}

#[derive(Debug)]
struct Round {
    number: u64,
    /// When it opened, or the member's reach last grew.
    since: Time,
    heights: BTreeMap<PublicKey, u64>,
    /// The height at which a peer has passed a barrier for this member.
    delegated: Option<u64>,
    /// Whether it would pass if the member had all blocks.
    is_answered: bool,
}

impl Round {
    fn passes_at(&self, applied: u64, set: &Validators) -> bool {
        let reached = set.iter().filter(|validator| {
            self.heights.get(&validator.key).is_some_and(|height| *height <= applied)
        });
        reached.map(|validator| validator.stake).sum::<u64>() >= set.quorum()
            || self.delegated.is_some_and(|height| height <= applied)
    }
}

#[derive(Debug)]
struct Waiting<T> {
    caller: T,
    round: u64,
    deadline: Time,
}

/// A peer's round, which waits for one of this member's.
#[derive(Debug)]
struct Delegation {
    theirs: u64,
    ours: u64,
}

/// One member's side of all barriers. Call [`poll`](Self::poll) after any input.
#[derive(Debug)]
pub(crate) struct Barriers<T> {
    me: PublicKey,
    entered: Vec<T>,
    waiting: VecDeque<Waiting<T>>,
    /// They stay open when their callers give up, so that a late answer ends an outage.
    rounds: VecDeque<Round>,
    last_opened: u64,
    last_passed: u64,
    must_ask: bool,
    /// Each linked peer's latest unanswered round.
    questions: BTreeMap<PublicKey, u64>,
    delegations: BTreeMap<PublicKey, Delegation>,
    reach: Reach,
    reach_since: Time,
    is_delegating: bool,
    /// The last round that was open when the pending block was requested.
    block_for: Option<u64>,
    next_block_at: Time,
}

impl<T> Barriers<T> {
    pub(crate) const fn new(me: PublicKey) -> Self {
        Self {
            me,
            entered: Vec::new(),
            waiting: VecDeque::new(),
            rounds: VecDeque::new(),
            last_opened: 0,
            last_passed: 0,
            must_ask: false,
            questions: BTreeMap::new(),
            delegations: BTreeMap::new(),
            reach: Reach::Nobody,
            reach_since: Time::ZERO,
            is_delegating: false,
            block_for: None,
            next_block_at: Time::ZERO,
        }
    }

    pub(crate) fn enter(&mut self, caller: T) {
        self.entered.push(caller);
    }

    /// Removes all callers.
    pub(crate) fn take_callers(&mut self) -> impl Iterator<Item = T> {
        self.waiting.drain(..).map(|waiting| waiting.caller).chain(self.entered.drain(..))
    }

    /// Repeats the open question, for a new link or new validators.
    pub(crate) const fn ask_again(&mut self) {
        self.must_ask = true;
    }

    /// Forgets what peers have asked on links that are closed or replaced.
    pub(crate) fn retain_links(&mut self, is_kept: impl Fn(&PublicKey) -> bool) {
        self.questions.retain(|key, _| is_kept(key));
        self.delegations.retain(|key, _| is_kept(key));
    }

    /// Handles a message. An answer also counts for the rounds that opened before its own.
    pub(crate) fn on_message(&mut self, from: PublicKey, message: Message) {
        match message {
            Message::Ask { round } => drop(self.questions.insert(from, round)),
            Message::Voted { round, height } => {
                for open in self.rounds.iter_mut().filter(|open| open.number <= round) {
                    open.heights.entry(from).or_insert(height);
                }
            }
            Message::Delegate { round } => {
                let delegation = Delegation { theirs: round, ours: self.last_opened + 1 };
                self.delegations.insert(from, delegation);
            }
            Message::Passed { round, height } if self.is_delegating => {
                for open in self.rounds.iter_mut().filter(|open| open.number <= round) {
                    open.delegated = Some(open.delegated.map_or(height, |other| other.min(height)));
                }
            }
            Message::Passed { .. } => {}
        }
    }

    /// Handles the result of [`Output::RequestBlock`].
    pub(crate) fn on_block(&mut self, now: Time, is_applied: bool) {
        match self.block_for.take() {
            Some(round) if is_applied => self.last_passed = self.last_passed.max(round),
            _ => self.next_block_at = now + FALLBACK_DELAY,
        }
    }

    /// Whether the member has links to ask on, but gets too few answers.
    pub(crate) fn is_unanswered(&self, now: Time) -> bool {
        self.reach != Reach::Nobody && self.is_cut_off(now)
    }

    fn is_cut_off(&self, now: Time) -> bool {
        (self.reach == Reach::Nobody && now >= self.reach_since + MAX_WAIT)
            || self.rounds.iter().any(|round| !round.is_answered && now >= round.since + MAX_WAIT)
    }

    /// Returns when the next caller gives up. The fallbacks only need a poll every second.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        self.waiting.front().map(|waiting| waiting.deadline)
    }

    /// Returns all that is due.
    pub(crate) fn poll(&mut self, now: Time, standing: &Standing<'_>) -> Vec<Output<T>> {
        let mut outputs = Vec::new();
        self.note_reach(now, standing.reach);
        let round = self.last_opened + 1;
        let deadline = now + MAX_WAIT;
        let entered = self.entered.drain(..).map(|caller| Waiting { caller, round, deadline });
        self.waiting.extend(entered);
        self.pass_rounds(standing);
        // Answers grow old: only a new round shows whether the validators are still there.
        let is_stuck = |last: &Round| last.is_answered && now >= last.since + FALLBACK_DELAY;
        let has_room = self.rounds.len() < MAX_ROUNDS || self.rounds.back().is_some_and(is_stuck);
        if has_room && self.wants_round() {
            self.rounds.truncate(MAX_ROUNDS - 1);
            self.open_round(now);
            self.pass_rounds(standing);
        }
        self.ask(now, &mut outputs);
        self.answer_peers(standing, &mut outputs);
        self.answer_callers(now, &mut outputs);
        outputs
    }

    fn note_reach(&mut self, now: Time, reach: Reach) {
        if reach > self.reach {
            self.rounds.iter_mut().for_each(|round| round.since = now);
        }
        if reach != self.reach {
            self.reach = reach;
            self.reach_since = now;
        }
        // A follower that has just started is about to have more links.
        let is_delegating = reach == Reach::Few && now >= self.reach_since + FALLBACK_DELAY;
        self.must_ask |= is_delegating && !self.is_delegating;
        self.is_delegating = is_delegating;
    }

    fn wants_round(&self) -> bool {
        // Two followers must not delegate to each other in circles.
        let is_delegated = self.reach == Reach::Quorum
            && self.delegations.values().any(|delegation| delegation.ours > self.last_opened);
        is_delegated || self.waiting.back().is_some_and(|last| last.round > self.last_opened)
    }

    fn open_round(&mut self, now: Time) {
        self.last_opened += 1;
        self.must_ask = true;
        self.rounds.push_back(Round {
            number: self.last_opened,
            since: now,
            heights: BTreeMap::new(),
            delegated: None,
            is_answered: false,
        });
    }

    fn pass_rounds(&mut self, standing: &Standing<'_>) {
        let set = standing.validators;
        for round in &mut self.rounds {
            if let Some(height) = standing.voted {
                round.heights.entry(self.me).or_insert(height);
            }
            round.heights.retain(|key, _| set.index(key).is_some());
            round.is_answered |= round.passes_at(u64::MAX, set);
            if round.passes_at(standing.applied, set) {
                self.last_passed = self.last_passed.max(round.number);
            }
        }
        self.rounds.retain(|round| round.number > self.last_passed);
    }

    fn ask(&mut self, now: Time, outputs: &mut Vec<Output<T>>) {
        let Some(oldest) = self.rounds.front() else { return };
        let round = self.last_opened;
        if std::mem::take(&mut self.must_ask) {
            outputs.push(Output::ToValidators(Message::Ask { round }));
            if self.is_delegating {
                outputs.push(Output::ToEverybody(Message::Delegate { round }));
            }
        }
        let needs_block = self.reach == Reach::Quorum && now >= oldest.since + FALLBACK_DELAY;
        if needs_block && self.block_for.is_none() && now >= self.next_block_at {
            self.block_for = Some(round);
            outputs.push(Output::RequestBlock);
        }
    }

    fn answer_peers(&mut self, standing: &Standing<'_>, outputs: &mut Vec<Output<T>>) {
        if let Some(height) = standing.voted {
            while let Some((peer, round)) = self.questions.pop_first() {
                outputs.push(Output::ToPeer(peer, Message::Voted { round, height }));
            }
        }
        self.delegations.retain(|peer, delegation| {
            let has_passed = delegation.ours <= self.last_passed;
            if has_passed {
                let passed = Message::Passed { round: delegation.theirs, height: standing.applied };
                outputs.push(Output::ToPeer(*peer, passed));
            }
            !has_passed
        });
    }

    fn answer_callers(&mut self, now: Time, outputs: &mut Vec<Output<T>>) {
        while let Some(first) = self.waiting.pop_front() {
            let freshness = if first.round <= self.last_passed {
                Freshness::Current
            } else if self.is_cut_off(now) {
                Freshness::CutOff
            } else if now >= first.deadline {
                // Links that come and go are no answer.
                let round = self.rounds.iter().find(|round| round.number >= first.round);
                let is_unanswered = round.is_some_and(|round| !round.is_answered);
                if is_unanswered { Freshness::CutOff } else { Freshness::Behind }
            } else {
                return self.waiting.push_front(first);
            };
            outputs.push(Output::Done(first.caller, freshness));
        }
    }
}

#[cfg(test)]
mod tests;
