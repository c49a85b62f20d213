//! Rule 5: a topic's bytes in flight, and how far its readers have got.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use aether_core::{PublicKey, Time};

use super::Config;

/// The least window, unless a smaller one is configured. A reader reports this much without delay.
const MIN_WINDOW: usize = 96 * 1024;
/// The time over which acknowledged bytes widen the window.
const HORIZON: Duration = Duration::from_secs(1);
/// The longest time without progress that a slow link excuses.
const MAX_STALL: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// Sequence number and size of each sent envelope that the slowest active reader hasn't
    /// acknowledged.
    in_flight: VecDeque<(u64, usize)>,
    pub(super) in_flight_bytes: usize,
    readers: BTreeMap<PublicKey, Reader>,
    /// Time at which the window was last released because all readers had stalled.
    released_at: Time,
    /// About how many bytes were acknowledged within the [`HORIZON`] before `settled_at`.
    settled_bytes: usize,
    settled_at: Time,
}

#[derive(Debug)]
struct Reader {
    /// The first envelope that it lacks, or 0 before its first report.
    next: u64,
    moved: Time,
    /// The longest that it has lately taken to move.
    pace: Option<Duration>,
    stalled: bool,
}

impl Reader {
    const fn new(now: Time) -> Self {
        Self { next: 0, moved: now, pace: None, stalled: false }
    }
}

impl Pacing {
    /// Returns the number of readers that have acknowledged all envelopes before `next`.
    pub(super) fn readers_at(&self, next: u64) -> usize {
        self.readers.values().filter(|reader| reader.next == next).count()
    }

    pub(super) fn is_window_full(&self, config: &Config) -> bool {
        let window = config.window.min(MIN_WINDOW + self.settled_bytes);
        !self.readers.is_empty() && self.in_flight_bytes >= window
    }

    /// Waits for a reader's first report, unless another reader already sets the pace.
    pub(super) fn expect(&mut self, now: Time, peer: PublicKey) {
        if self.readers.values().all(|reader| reader.next == 0) {
            self.readers.entry(peer).or_insert(Reader::new(now));
        }
    }

    pub(super) fn remove(&mut self, now: Time, peer: &PublicKey) {
        self.readers.remove(peer);
        self.settle(now);
    }

    pub(super) fn on_sent(&mut self, now: Time, number: u64, bytes: usize) {
        // For readers that were caught up, the stall timer starts now.
        for reader in self.readers.values_mut() {
            if reader.next == number || (self.in_flight.is_empty() && !reader.stalled) {
                reader.moved = now;
            }
        }
        self.in_flight.push_back((number, bytes));
        self.in_flight_bytes += bytes;
        self.settle(now);
    }

    pub(super) fn on_progress(&mut self, now: Time, peer: PublicKey, next: u64) {
        let reader = self.readers.entry(peer).or_insert(Reader::new(now));
        if next > reader.next {
            let earlier = reader.pace.unwrap_or_default() * 3 / 4;
            let pace = Some(now.since(reader.moved).min(MAX_STALL).max(earlier));
            *reader = Reader { next, moved: now, pace, stalled: false };
        }
        self.settle(now);
    }

    /// Returns the time without progress after which a reader has stalled. It follows the fastest
    /// reader, so that one slow reader doesn't hold up the others.
    fn stall(&self, config: &Config) -> Duration {
        let fastest = self.readers.values().filter_map(|reader| reader.pace).min();
        MAX_STALL.min(3 * fastest.unwrap_or_default()).max(config.stall)
    }

    pub(super) fn on_timeout(&mut self, now: Time, config: &Config) {
        let stall = self.stall(config);
        let oldest = self.in_flight.front().map(|(number, _)| *number);
        for reader in self.readers.values_mut() {
            reader.stalled |=
                oldest.is_some_and(|oldest| reader.next <= oldest) && now >= reader.moved + stall;
        }
        if self.all_stalled() && now >= self.released_at + stall {
            self.in_flight.clear();
            self.in_flight_bytes = 0;
            self.released_at = now;
        }
        self.settle(now);
    }

    pub(super) fn timeout(&self, config: &Config) -> Option<Time> {
        let (oldest, _) = self.in_flight.front()?;
        let awaited =
            self.readers.values().filter(|reader| !reader.stalled && reader.next <= *oldest);
        let released = self.all_stalled().then_some(self.released_at);
        Some(awaited.map(|reader| reader.moved).chain(released).min()? + self.stall(config))
    }

    /// Whether there are tracked readers and all of them have stalled.
    fn all_stalled(&self) -> bool {
        !self.readers.is_empty() && self.readers.values().all(|reader| reader.stalled)
    }

    /// Removes from the window the envelopes that the slowest active reader has acknowledged, or
    /// all envelopes if no reader is tracked.
    fn settle(&mut self, now: Time) {
        if self.all_stalled() {
            return;
        }
        let active = self.readers.values().filter(|reader| !reader.stalled);
        let slowest = active.map(|reader| reader.next).min();
        while let Some((number, bytes)) = self.in_flight.front().copied()
            && slowest.is_none_or(|next| number < next)
        {
            self.in_flight.pop_front();
            self.in_flight_bytes -= bytes;
            if slowest.is_some() {
                let kept =
                    HORIZON.saturating_sub(now.since(self.settled_at)).div_duration_f64(HORIZON);
                self.settled_bytes = (self.settled_bytes as f64 * kept) as usize + bytes;
                self.settled_at = now;
            }
        }
    }
}
