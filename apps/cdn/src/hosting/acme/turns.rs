//! Decides which of a site's edges orders a domain's certificate, and when. Does no I/O.
//!
//! An edge works in *rounds*: it sends its [`Note`] to the other edges, and each replies with its
//! own, and with its certificate if that is better. An edge that needs a certificate says in a
//! round that it *bids*. It orders if, at the end of that round, no other edge orders, has a better
//! certificate, or bids with a lower id. Of two edges that reach each other, or a third that has
//! the domain, only one can win. Nothing is stored, and no two clocks are compared.
//!
//! An edge that doesn't answer may have a certificate, or be ordering one. So the fewer edges
//! answer, the longer an edge waits for them, but never until its certificate expires.
//!
//! Without a valid certificate, an edge waits ten seconds if it hears most edges, and otherwise one
//! to two minutes. A renewal waits only if the edge hears half of the edges or fewer, and for at
//! most six hours.

#[cfg(test)]
mod simulation;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::{Duration, SystemTime},
};

use aether_core::backoff;
use serde::{Deserialize, Serialize};

use super::schedule::{Backoff, DAY, Failure, HOUR, Issue, Now};

const SECOND: Duration = Duration::from_secs(1);

/// How long another edge's note counts. An edge that orders repeats its note every second.
const LEASE: Duration = Duration::from_secs(8);

/// How long an edge without a certificate waits for the other edges if most answer, and at least
/// how long otherwise.
const SHORT_PATIENCE: Duration = Duration::from_secs(10);
const LONG_PATIENCE: Duration = Duration::from_secs(60);

/// The longest that a renewal waits for most edges to answer.
const MAX_PATIENCE: Duration = Duration::from_secs(6 * HOUR.as_secs());

/// The longest that a renewal is left to the edge that ordered the certificate. CAs exempt a
/// renewal from their limits only if the same account orders it.
const MAX_HEAD_START: Duration = Duration::from_secs(600);

/// Bounds on an edge's pause after it couldn't reach the CA. The pause doubles.
const MIN_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// Minimum age of a certificate before it is renewed early. Without this limit, a CA's mistake
/// could make every new certificate due at once.
const MIN_AGE: Duration = DAY;

/// The most edges whose notes are kept.
const MAX_HEARD: usize = 1024;

/// What an edge is doing about a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Intent {
    #[default]
    Wait,
    Bid,
    Order,
}

/// What an edge tells the others about a domain.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::hosting) struct Note {
    /// The sender's random id, and the number of its note.
    from: u64,
    number: u64,
    intent: Intent,
    /// The sender's certificate, unless that has expired.
    holds: Option<Issue>,
    backoff: Backoff,
    /// How long the certificate is still too new to be renewed.
    rests_for: Duration,
    /// The edges that the sender knows to bid, to order, or to have a better certificate.
    rivals: Vec<u64>,
}

/// How many of the site's edges took part in a round, including this one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attendance {
    pub(super) present: usize,
    pub(super) known: usize,
    /// Whether an edge that didn't take part is known to run.
    pub(super) is_any_slow: bool,
}

/// How an order ended.
#[derive(Debug)]
pub(super) enum Outcome {
    Issued(Issue),
    /// The CA refused. All edges wait.
    Failed(Failure),
    /// The CA couldn't be reached, which costs nothing. Another edge may try at once.
    Unreachable(String),
    /// Nothing was ordered, because the edge's date turned out to be wrong.
    Postponed,
}

/// The last note of another edge.
struct Heard {
    at: Duration,
    number: u64,
    intent: Intent,
    /// A certificate that the edge has, and hasn't offered yet.
    unseen: Option<Issue>,
}

#[derive(Default)]
struct Round {
    answered: BTreeSet<u64>,
    rivals: BTreeSet<u64>,
}

/// One edge's part in keeping one domain's certificate valid.
#[derive(Default)]
pub(super) struct Turn {
    id: u64,
    notes: u64,
    intent: Intent,

    held: Option<Issue>,
    /// Whether this edge ordered the certificate.
    is_issuer: bool,
    /// The CA's suggested renewal window.
    window: Option<Range<SystemTime>>,
    /// When the certificate was found due, and how long it was then still valid.
    due: Option<(Duration, Duration)>,
    rests_until: Duration,

    backoff: Backoff,
    /// This edge's share of the failures, and its failures to reach the CA.
    own_failures: u32,
    misses: u32,
    last_miss: Option<String>,
    paused_until: Duration,

    heard: BTreeMap<u64, Heard>,
    round: Option<Round>,
    /// The end of the last round; `None` if the next is wanted at once.
    last_round: Option<Duration>,
    is_woken: bool,
    attendance: Option<Attendance>,
    /// Whether the last round told of a rival that didn't answer itself.
    is_contested: bool,
    /// The most edges that have answered or been known, and whether all have ever answered.
    most: Attendance,
    has_heard_all: bool,
    /// When all edges last answered, and when [enough](Self::is_enough) did.
    last_all: Duration,
    last_enough: Duration,
}

impl Turn {
    /// Starts from what was stored: a certificate with whether this edge ordered it, and the
    /// failures. `id` is random.
    pub(super) fn new(id: u64, stored: Option<(Issue, bool)>, backoff: Backoff) -> Self {
        let held = stored.map(|(issue, _)| issue);
        let is_issuer = stored.is_some_and(|(_, is_issuer)| is_issuer);
        Self { id, held, is_issuer, backoff, ..Self::default() }
    }

    pub(super) const fn is_issuer(&self) -> bool {
        self.is_issuer
    }

    /// Whether the edge bids or orders.
    pub(super) fn is_active(&self) -> bool {
        self.intent != Intent::Wait
    }

    pub(super) const fn backoff(&self) -> &Backoff {
        &self.backoff
    }

    /// Whether an order should name the certificate that it replaces. Every second attempt doesn't,
    /// in case that caused the last failure.
    pub(super) const fn may_replace(&self) -> bool {
        self.is_issuer && self.window.is_some() && self.own_failures.is_multiple_of(2)
    }

    pub(super) const fn set_window(&mut self, window: Range<SystemTime>) {
        self.window = Some(window);
    }

    /// Asks for a round at once.
    pub(super) const fn wake(&mut self) {
        self.is_woken = true;
    }

    /// Ends the waits after failures, at all edges. The CA's `Retry-After` still applies.
    pub(super) const fn retry_now(&mut self) {
        self.backoff.retry_now();
        self.paused_until = Duration::ZERO;
        self.wake();
    }

    /// Says why there is no new certificate.
    pub(super) fn problem(&self, now: Now) -> Option<String> {
        let waiting = self.attendance.filter(|_| self.valid(now).is_none() && self.is_patient(now));
        let waiting = waiting.map(|Attendance { present, .. }| {
            format!("waiting for other edges, which may have it: {} answer", present - 1)
        });
        self.last_miss.clone().or_else(|| self.backoff.last_error.clone()).or(waiting)
    }

    /// Returns the earliest date of the site's next order.
    pub(super) fn next_order(&self, now: Now) -> SystemTime {
        let renewal = self.held.map_or(now.date, |held| held.renewal(self.window.as_ref()));
        renewal.max(now.date_of(self.earliest_order()))
    }

    fn earliest_order(&self) -> Duration {
        self.backoff.earliest_order().max(self.rests_until).max(self.paused_until)
    }

    fn valid(&self, now: Now) -> Option<Issue> {
        self.held.filter(|held| now.date < held.end)
    }

    fn is_due(&self, now: Now) -> bool {
        self.held.is_none_or(|held| held.renewal(self.window.as_ref()) <= now.date)
    }

    /// Returns between a half and the whole of a time. The share differs from edge to edge.
    fn jitter(&self, time: Duration) -> Duration {
        let mixed = (self.id ^ self.backoff.count as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        time / 2 + time / 512 * u32::from(mixed.to_be_bytes()[0])
    }

    /// Whether an order is due, and neither failures nor the issuer's head start hold it up.
    fn wants_order(&self, now: Now) -> bool {
        let is_left_to_issuer = self.due.is_some_and(|(since, left)| {
            let has_others = self.attendance.is_some_and(|attendance| attendance.present > 1);
            let is_first_try = !self.is_issuer && self.backoff.count == 0;
            has_others && is_first_try && now.uptime < since + (left / 8).min(MAX_HEAD_START)
        });
        self.is_due(now) && self.earliest_order() <= now.uptime && !is_left_to_issuer
    }

    /// Whether the edge still waits for edges that didn't answer in the last round.
    fn is_patient(&self, now: Now) -> bool {
        let Some(attendance) = self.attendance else { return true };
        let Attendance { present, known, .. } = attendance;
        if present >= known {
            false
        } else if self.valid(now).is_some() {
            let end = |(since, left): (Duration, Duration)| {
                since + self.jitter((left / 2).min(MAX_PATIENCE))
            };
            2 * present <= known && self.due.is_none_or(|due| now.uptime < end(due))
        } else if self.is_enough(attendance) {
            now.uptime < self.last_all + SHORT_PATIENCE
        } else {
            now.uptime < self.last_enough + self.jitter(2 * LONG_PATIENCE)
        }
    }

    /// Whether the edges that didn't answer are probably gone. Half of all are enough only if the
    /// rest have said before that they have no certificate either.
    const fn is_enough(&self, Attendance { present, known, is_any_slow }: Attendance) -> bool {
        !is_any_slow && (2 * present > known || 2 * present == known && self.has_heard_all)
    }

    fn attend(&mut self, now: Now, attendance: Attendance) {
        // While the edge still learns of others, its waits begin again.
        let is_growing =
            attendance.present > self.most.present || attendance.known > self.most.known;
        self.most.present = self.most.present.max(attendance.present);
        self.most.known = self.most.known.max(attendance.known);
        let is_all = attendance.present >= attendance.known;
        self.has_heard_all |= is_all && attendance.present > 1;
        let is_news = is_growing && self.attendance.is_some();
        if is_all || is_news {
            self.last_all = now.uptime;
        }
        if is_news || self.is_enough(attendance) {
            self.last_enough = now.uptime;
        }
        self.attendance = Some(attendance);
    }

    fn rivals(&self, now: Now) -> impl Iterator<Item = (u64, &Heard)> {
        let is_rival = move |heard: &Heard| {
            now.uptime < heard.at + LEASE
                && (heard.intent != Intent::Wait || heard.unseen > self.valid(now))
        };
        self.heard.iter().filter(move |(_, heard)| is_rival(heard)).map(|(id, heard)| (*id, heard))
    }

    fn may_bid(&self, now: Now) -> bool {
        let is_alone = !self.is_contested && self.rivals(now).next().is_none();
        self.intent == Intent::Wait && self.wants_order(now) && is_alone && !self.is_patient(now)
    }

    fn note(&mut self, now: Now) -> Note {
        self.notes += 1;
        Note {
            from: self.id,
            number: self.notes,
            intent: self.intent,
            holds: self.valid(now),
            backoff: self.backoff.tell(now),
            rests_for: self.rests_until.saturating_sub(now.uptime),
            rivals: self.rivals(now).map(|(id, _)| id).collect(),
        }
    }

    /// Returns since when a round is wanted, if one is. `may_order` says whether the edge is able
    /// to order now.
    pub(super) fn wants_round(&mut self, now: Now, may_order: bool) -> Option<Duration> {
        let left = |held: Issue| held.end.duration_since(now.date).unwrap_or_default();
        let found = self.held.map(|held| self.due.unwrap_or((now.uptime, left(held))));
        self.due = found.filter(|_| self.is_due(now));
        let interval = match self.intent {
            _ if self.round.is_some() => return None,
            _ if self.is_woken || may_order && self.may_bid(now) => return Some(Duration::ZERO),
            Intent::Bid | Intent::Order => return self.after(now, SECOND).map(|_| Duration::ZERO),
            Intent::Wait if may_order && self.wants_order(now) => SECOND,
            Intent::Wait if self.is_due(now) => 2 * SECOND,
            Intent::Wait => 60 * SECOND,
        };
        self.after(now, interval)
    }

    fn after(&self, now: Now, interval: Duration) -> Option<Duration> {
        let next = self.last_round.map_or(Duration::ZERO, |last| last + interval);
        (next <= now.uptime).then_some(next)
    }

    /// Starts a round, and returns the note to send to the other edges.
    pub(super) fn start_round(&mut self, now: Now, may_order: bool) -> Note {
        if may_order && self.may_bid(now) {
            self.intent = Intent::Bid;
        }
        self.is_woken = false;
        self.round = Some(Round::default());
        self.note(now)
    }

    /// Takes the note of another edge's round, and returns the reply.
    pub(super) fn on_ask(&mut self, now: Now, note: &Note) -> Note {
        let unseen = note.holds.filter(|issue| issue.is_better(self.valid(now), now.date));
        self.is_woken |= unseen.is_some();
        self.hear(now, note, unseen);
        self.note(now)
    }

    /// Whether the sender of a note should get this edge's certificate.
    pub(super) fn should_offer(&self, note: &Note) -> bool {
        // The receiver judges the expiry, since this edge's date may be wrong.
        self.held > note.holds
    }

    /// Takes a certificate that another edge offers, and returns whether it is to be used.
    pub(super) fn on_offer(&mut self, now: Now, issue: Issue) -> bool {
        let is_better = issue.is_better(self.valid(now), now.date);
        if is_better {
            self.install(now, issue, false);
        }
        is_better
    }

    /// Takes a reply in this edge's round, after the certificate that came with it.
    pub(super) fn on_answer(&mut self, now: Now, note: &Note) {
        self.hear(now, note, None);
        if let Some(round) = &mut self.round {
            round.answered.insert(note.from);
            round.rivals.extend(note.rivals.iter().take(MAX_HEARD));
        }
    }

    fn hear(&mut self, now: Now, note: &Note, unseen: Option<Issue>) {
        self.heard.retain(|_, heard| now.uptime < heard.at + LEASE);
        let is_news = match self.heard.get(&note.from) {
            Some(known) => known.number < note.number,
            None => self.heard.len() < MAX_HEARD,
        };
        if is_news {
            let heard = Heard { at: now.uptime, number: note.number, intent: note.intent, unseen };
            self.heard.insert(note.from, heard);
        }
        // Failures to replace another certificate say nothing about this one.
        if note.holds == self.valid(now) {
            self.backoff.hear(now, &note.backoff);
            now.prolong(&mut self.rests_until, note.rests_for.min(MIN_AGE));
        }
    }

    /// Ends the round, and returns whether the edge is to order now.
    pub(super) fn end_round(&mut self, now: Now, attendance: Attendance) -> bool {
        let Some(Round { answered, rivals }) = self.round.take() else { return false };
        self.last_round = Some(now.uptime);
        self.attend(now, attendance);
        self.is_contested = rivals.iter().any(|id| *id != self.id && !answered.contains(id));
        if self.intent != Intent::Bid {
            return false;
        }
        // A bidder that has answered has seen this bid, and gives way if its id is higher.
        let gives_way = |(id, heard): (u64, &Heard)| {
            heard.intent == Intent::Bid && id > self.id && answered.contains(&id)
        };
        let has_won = !self.is_contested && self.rivals(now).all(gives_way);
        if has_won && self.wants_order(now) && !self.is_patient(now) {
            self.intent = Intent::Order;
            return true;
        }
        // Withdraw the bid, and don't bid again in step with the others.
        self.intent = Intent::Wait;
        self.paused_until = self.paused_until.max(now.uptime + self.jitter(4 * SECOND));
        self.wake();
        false
    }

    /// Takes the end of this edge's order.
    pub(super) fn on_outcome(&mut self, now: Now, outcome: Outcome) {
        self.intent = Intent::Wait;
        self.wake();
        match outcome {
            Outcome::Issued(issue) => {
                self.backoff = Backoff::default();
                self.install(now, issue, true);
                let rest = issue.renewal(None).duration_since(now.date);
                let rest = rest.unwrap_or_else(|_| issue.life().max(LONG_PATIENCE));
                self.rests_until = now.uptime + rest.min(MIN_AGE);
            }
            Outcome::Failed(failure) => {
                self.backoff.add(now, failure, self.held.map(|held| held.end));
                self.own_failures = self.own_failures.saturating_add(1);
                self.misses = 0;
                self.last_miss = None;
                if self.attendance.is_some_and(|attendance| attendance.present > 1) {
                    // The cause may be at this edge, so those that failed less often go first.
                    let behind = 5 * SECOND * self.own_failures.min(6);
                    self.paused_until = self.backoff.earliest_order() + behind;
                }
            }
            Outcome::Unreachable(error) => {
                let pause = backoff::Backoff::new(MIN_PAUSE, MAX_PAUSE).nth(self.misses);
                self.paused_until = now.uptime + pause;
                self.misses = self.misses.saturating_add(1);
                self.last_miss = Some(error);
            }
            Outcome::Postponed => {}
        }
    }

    fn install(&mut self, now: Now, issue: Issue, is_issuer: bool) {
        self.held = Some(issue);
        self.is_issuer = is_issuer;
        self.window = None;
        self.due = None;
        if is_issuer || !self.is_due(now) {
            self.backoff = Backoff::default();
            self.own_failures = 0;
            self.misses = 0;
            self.last_miss = None;
            self.paused_until = Duration::ZERO;
        }
        // Edges that only this one reaches learn of the certificate.
        self.wake();
    }
}
