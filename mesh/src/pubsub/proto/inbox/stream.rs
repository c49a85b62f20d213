//! One author's envelopes of one incarnation on one topic.

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

use crate::{link::proto::Tip, pubsub::proto::envelope::Envelope};

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) incarnation: u64,
    /// The first number seen. Losses below it aren't reported to the reader.
    pub(super) floor: u64,
    /// The next number to deliver. All lower ones are delivered or skipped.
    pub(super) next: u64,
    /// `next` as of the last tips round. Older envelopes are no longer just in flight to peers.
    pub(super) aged: u64,
    /// Time of the stream's last activity.
    pub(super) active: Time,
    /// The lowest number received by gossip.
    live: Option<u64>,
    /// Milliseconds by which the author's clock is ahead of ours, if it is skewed.
    ahead: i64,
    /// The message number after the last delivered one, if any.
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
    /// Whether it predates our subscription. If so, it advances the stream but isn't delivered.
    pub(super) early: bool,
}

/// Repair state for the numbers from `next` to the first buffered envelope.
#[derive(Debug)]
struct Gap {
    since: Time,
    request_at: Time,
    /// The sender of the out-of-order envelope, which likely has the earlier ones.
    source: Option<PublicKey>,
    /// The number after a response received since the last request; the next one resumes there.
    resume: Option<u64>,
}

impl Stream {
    /// Creates a stream from its first envelope seen. A young stream is read from the start, since
    /// its first envelopes are probably still in flight.
    pub(super) fn first_contact(envelope: &Envelope, lookback: u64, now: Time) -> Self {
        let young = envelope.number <= lookback;
        Self {
            incarnation: envelope.incarnation,
            floor: envelope.number,
            next: if young { 1 } else { envelope.number },
            aged: 1,
            active: now,
            live: None,
            ahead: 0,
            next_message: None,
            held: BTreeMap::new(),
            held_bytes: 0,
            claimed: 0,
            gap: Gap { since: now, request_at: now, source: None, resume: None },
        }
    }

    /// Whether this number is settled or buffered.
    pub(super) fn has(&self, number: u64) -> bool {
        number < self.next || self.held.contains_key(&number)
    }

    /// Returns an envelope's time of sealing, corrected for known clock skew.
    pub(super) fn time_of(&self, envelope: &Envelope) -> u64 {
        envelope.time.saturating_add_signed(self.ahead.saturating_neg())
    }

    /// Records that this number arrived by gossip, and the author's clock skew.
    pub(super) fn on_gossip(&mut self, number: u64, ahead: i64) {
        self.ahead = ahead;
        self.live = Some(self.live.map_or(number, |live| live.min(number)));
    }

    /// Whether an earlier number than this one arrived by gossip.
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

    /// Records a repair response with this number, and schedules the next request for `retry_at`.
    pub(super) fn on_response(&mut self, number: u64, retry_at: Time) {
        self.gap.resume = Some(number.saturating_add(1));
        self.gap.request_at = retry_at;
    }

    /// Records a neighbour's claim of the stream's end. It is trusted for one request after each
    /// response.
    pub(super) fn claim(&mut self, next: u64) {
        self.claimed = next;
    }

    /// Settles an envelope that this node has just sealed.
    pub(super) fn publish(&mut self, envelope: &Envelope, now: Time) {
        self.active = now;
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

    pub(super) fn gap_since(&self) -> Time {
        self.gap.since
    }

    pub(super) fn request_at(&self) -> Time {
        self.gap.request_at
    }

    /// Builds the next repair request: at most `max` missing numbers, and the preferred peer, if
    /// any. It resumes after the last response. Without one, or if nothing is missing there, it
    /// starts from the first missing number.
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
            // The peer that sent the rest doesn't have these.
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
