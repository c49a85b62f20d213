//! The sequence of envelopes that one incarnation of an author publishes on one topic.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

use super::lag::Lag;
use crate::{link::proto::Tip, pubsub::proto::envelope::Envelope};

/// How often an envelope makes a node send its position along the ring. So the tip after a burst is
/// repeated, since a neighbour ignores tips while envelopes arrive.
const TIPS_PER_ENVELOPE: u8 = 1;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) incarnation: u64,
    /// The sequence number of the first envelope seen. Earlier losses aren't reported to the
    /// subscriber.
    pub(super) floor: u64,
    /// The sequence number of the next envelope to deliver. All lower ones are delivered or
    /// skipped.
    pub(super) next: u64,
    /// The value of `next` when positions were last sent to a neighbour. Gossip has had time to
    /// deliver the earlier envelopes, so a peer that lacks them has lost them.
    pub(super) aged: u64,
    /// For how many rounds of tips `aged` has stayed the same.
    pub(super) still_rounds: u8,
    /// How many more times the position is sent along the ring.
    pub(super) tips_left: u8,
    /// The last position that all neighbours were sent.
    pub(super) told_to_all: u64,
    /// Time of the stream's last activity.
    pub(super) active: Time,
    pub(super) lag: Lag,
    /// The lowest sequence number received by gossip, as opposed to repair.
    live: Option<u64>,
    /// Milliseconds by which the author's clock is ahead of ours, if it is skewed.
    ahead: i64,
    /// The sequence number expected of the next message, once an envelope has been delivered.
    next_message: Option<u64>,
    held: BTreeMap<u64, Buffered>,
    held_bytes: usize,
    /// The end of the stream, as last claimed by a neighbour.
    claimed: u64,
    gap: Gap,
}

/// A verified envelope, buffered until it is next in order.
#[derive(Debug)]
pub(super) struct Buffered {
    pub(super) envelope: Envelope,
    /// Whether the envelope predates our subscription. If so, it advances the stream but isn't
    /// delivered.
    pub(super) early: bool,
}

/// Repair state for the missing envelopes, from `next` up to the first buffered envelope.
#[derive(Debug)]
struct Gap {
    since: Time,
    request_at: Time,
    /// The sender of the out-of-order envelope, which likely has the earlier ones.
    source: Option<PublicKey>,
    /// The sequence number at which the next repair request resumes. Set if a response has arrived
    /// since the last request.
    resume: Option<u64>,
}

impl Stream {
    /// Creates a stream from the first envelope seen. If its number is at most `lookback`, the
    /// stream is read from the start, since the earlier envelopes are probably still in flight.
    pub(super) fn first_contact(envelope: &Envelope, lookback: u64, now: Time) -> Self {
        let young = envelope.number <= lookback;
        Self {
            incarnation: envelope.incarnation,
            floor: envelope.number,
            next: if young { 1 } else { envelope.number },
            aged: 1,
            still_rounds: 0,
            tips_left: 0,
            told_to_all: 0,
            active: now,
            lag: Lag::default(),
            live: None,
            ahead: 0,
            next_message: None,
            held: BTreeMap::new(),
            held_bytes: 0,
            claimed: 0,
            gap: Gap { since: now, request_at: now, source: None, resume: None },
        }
    }

    /// Whether the envelope with this number was delivered, skipped or buffered.
    pub(super) fn has(&self, number: u64) -> bool {
        number < self.next || self.held.contains_key(&number)
    }

    /// Returns an envelope's timestamp, corrected for the author's known clock skew.
    pub(super) fn time_of(&self, envelope: &Envelope) -> u64 {
        envelope.time.saturating_add_signed(self.ahead.saturating_neg())
    }

    /// Records that the envelope with this number arrived by gossip, and updates the author's clock
    /// skew.
    pub(super) fn on_gossip(&mut self, number: u64, ahead: i64) {
        self.ahead = ahead;
        self.tips_left = self.tips_left.saturating_add(TIPS_PER_ENVELOPE);
        self.live = Some(self.live.map_or(number, |live| live.min(number)));
    }

    /// Whether an envelope with a lower sequence number arrived by gossip.
    pub(super) fn is_live(&self, number: u64) -> bool {
        self.live.is_some_and(|live| live < number)
    }

    pub(super) fn hold(&mut self, held: Buffered, from: PublicKey, now: Time) {
        let (number, len) = (held.envelope.number, held.envelope.bytes().len());
        debug_assert!(!self.has(number), "the caller checked for duplicates");
        self.active = now;
        self.gap.source = Some(from);
        self.held_bytes += len;
        self.held.insert(number, held);
    }

    /// Records that the envelope with this number arrived in a repair response, and schedules the
    /// next request for `retry_at`.
    pub(super) fn on_response(&mut self, number: u64, retry_at: Time) {
        self.tips_left = self.tips_left.saturating_add(TIPS_PER_ENVELOPE);
        self.gap.resume = Some(number.saturating_add(1));
        self.gap.request_at = retry_at;
    }

    /// Records where a neighbour claims that the stream ends. The claim is unverified, so it
    /// justifies only one more repair request after each response.
    pub(super) fn claim(&mut self, next: u64) {
        self.claimed = next;
    }

    /// Advances the stream past an envelope that this node has just published.
    pub(super) fn publish(&mut self, envelope: &Envelope, now: Time) {
        self.active = now;
        self.tips_left = self.tips_left.saturating_add(TIPS_PER_ENVELOPE);
        self.next = envelope.number + 1;
    }

    /// Removes the next envelope, if present, and returns it with the count of messages missed.
    pub(super) fn pop_ready(&mut self) -> Option<(Buffered, u64)> {
        let held = self.held.remove(&self.next)?;
        let envelope = &held.envelope;
        self.held_bytes -= envelope.bytes().len();
        self.next = envelope.number.saturating_add(1);
        let expected = self.next_message.replace(envelope.first.saturating_add(envelope.count));
        let is_reported = envelope.number > self.floor;
        let missed =
            expected.filter(|_| is_reported).map_or(0, |n| envelope.first.saturating_sub(n));
        Some((held, missed))
    }

    pub(super) fn has_gap(&self) -> bool {
        !self.held.is_empty() || self.gap.resume.is_some() && self.next < self.claimed
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Skips the numbers before the first buffered envelope.
    pub(super) fn skip_gap(&mut self) -> bool {
        let Some(first) = self.held.keys().next() else { return false };
        self.next = *first;
        true
    }

    pub(super) fn restart_gap(&mut self, now: Time, wait: Duration) {
        self.gap.since = now;
        self.gap.request_at = now + wait;
    }

    /// Returns the time at which the gap is skipped. That leaves time for a few requests.
    pub(super) fn skip_at(&self, give_up: Duration) -> Time {
        self.gap.since + give_up + 8 * self.lag.get()
    }

    pub(super) fn request_at(&self) -> Time {
        self.gap.request_at + self.lag.get()
    }

    /// Builds the next repair request: at most `max` missing sequence numbers, and the preferred
    /// peer to ask, if any. The request resumes after the last response. If there was no response,
    /// or nothing after it is missing, the request starts from the first missing number.
    pub(super) fn next_request(
        &mut self,
        retry_at: Time,
        max: usize,
    ) -> (Vec<u64>, Option<PublicKey>) {
        self.gap.request_at = retry_at;
        let source = self.gap.source.take();
        let held = self.held.keys().next_back().copied().unwrap_or(self.next);
        if let Some(resume) = self.gap.resume.take() {
            let rest = self.missing_from(resume, held.max(self.claimed), max);
            if !rest.is_empty() {
                return (rest, source);
            }
            // Ask a different peer: the one that sent the later envelopes doesn't have these.
            return (self.missing(held, max), None);
        }
        (self.missing(held, max), source)
    }

    /// Returns the first `max` missing numbers below `end`.
    pub(super) fn missing(&self, end: u64, max: usize) -> Vec<u64> {
        self.missing_from(self.next, end, max)
    }

    fn missing_from(&self, start: u64, end: u64, max: usize) -> Vec<u64> {
        // The scan is bounded: it only skips buffered numbers.
        let numbers = self.next.max(start)..end;
        numbers.filter(|number| !self.held.contains_key(number)).take(max).collect()
    }

    pub(super) fn tip(&self, author: PublicKey, next: u64) -> Tip {
        Tip { author, incarnation: self.incarnation, next }
    }
}
