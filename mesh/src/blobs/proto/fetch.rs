//! The fetch protocol: downloads one blob from several providers in parallel.
//!
//! A fetch knows a blob's id and the groups held locally. Given potential holders, it opens streams
//! to some of them, requests groups from each, and reports misbehavior. Rules:
//!
//! 1. **Size first.** The size that a provider claims is untrusted until the last group is verified
//!    against it. That group is requested first, from one provider per claimed size, and from
//!    another if it takes more than a second. Further requests may be pipelined behind it on the
//!    same stream, but their data is ignored until the size is verified. The first verified size is
//!    final, and providers that claimed another are blamed. Memory use depends on the number of
//!    ranges and providers, never on a claimed size.
//! 2. **Window.** Each provider has a window of groups in flight. Its size is what the provider can
//!    send at its measured speed in `ahead` plus one round trip, at least 2 and at most
//!    `max_ahead`. The window starts at 4 and at most doubles with each completed request. A
//!    request covers at most half a window, so one is queued at the provider while another is being
//!    answered.
//! 3. **Order.** First the ranges that readers want, in order, then `read_ahead` groups after them;
//!    then groups that only this provider holds; then the groups from `begin` on, wrapping around.
//! 4. **No duplicates.** A group is normally requested from one provider at a time. A second
//!    provider is asked only if two conditions hold: a reader wants the group or nothing else is
//!    left to request; and the first provider would take twice as long plus half a second. This is
//!    limited to `max_excess` groups per download. Groups received from one provider are cancelled
//!    at the other.
//! 5. **Partial holders** get requests only for groups they advertised, and may advertise more.
//! 6. **Stalls.** If a provider with outstanding requests sends nothing valid for `stall_timeout`,
//!    its stream is closed and its groups are reassigned. After a stall or a lost stream, the
//!    provider is retried with increasing backoff. After `max_losses` in a row, it is dropped until
//!    it is discovered again.
//! 7. **Blame.** A provider is reported and banned for this download if it sends a wrong byte,
//!    claims a false size, violates the protocol, or is missing advertised groups more than
//!    `max_false_claims` times. The driver attributes bytes to the stream they arrived on, so no
//!    provider is blamed for another.
//! 8. **Selection.** At most `max_parallel` streams are open. Providers named by the user are tried
//!    first, then untried ones, then the fastest. Those that were replaced, or whose last stream
//!    brought nothing, come last and take turns. At each `review`, a provider with less than half
//!    the average speed, or with no useful groups, is replaced by a waiting provider that may be
//!    better. While nothing can be requested, idle providers are replaced every second. If more
//!    than `max_peers` are known, useless providers are evicted first.
//! 9. **Discovery.** While fewer than `enough_peers` are usable, or nothing can be requested, the
//!    fetch searches for more, with exponential backoff.
//! 10. **Termination.** The fetch ends exactly once: when the blob is complete, when the user
//!     cancels or the store fails, or when nothing was verified for `patience`. A failure lists
//!     each provider's error.
//!
//! Invariant: every stored group was verified against the blob's proven size. The download
//! completes as long as one honest provider with the whole blob is reachable.
//!
//! Cost: a fetch stores its own ranges (one per gap), up to
//! [`MAX_HELD_RUNS`](super::frame::MAX_HELD_RUNS) ranges per provider, and the pending requests.
//! Handling an input is linear in the number of ranges in flight. Making a request is linear in the
//! number of its provider's ranges.
//!
//! # The driver
//!
//! The driver follows the contract of [`Protocol`], with one fetch per download, and
//!
//! - passes [`new`](Fetch::new) the groups that the store has verified itself, synced or not;
//! - opens one stream named [`STREAM`](super::frame::STREAM) for each [`Output::Open`], writes
//!   [`Frame::Get`](super::frame::Frame::Get), and reads while the stream is open. It reports
//!   [`Input::Lost`] once if the stream can't be opened or ends by itself;
//! - turns each frame into one input, in arrival order. Undecodable bytes, or a frame that only a
//!   requester may send, become [`Input::Wrong`] with [`Blame::Protocol`];
//! - tracks each stream's unfinished requests in order, with their remaining groups. A piece for
//!   any but the first request is [`Blame::Protocol`]. Otherwise the next piece
//!   ([`first_piece`](super::first_piece)) is verified under the size in [`Output::Ask`] and
//!   written, and only then is [`Input::Verified`] reported. A failed verification is
//!   [`Blame::WrongBytes`], after which the stream is no longer read;
//! - keeps tracking a request after [`Output::Cancel`], silently dropping its pieces until the last
//!   piece or [`Frame::End`](super::frame::Frame::End) arrives. Ended and refused requests are
//!   finished;
//! - writes requests and cancellations at once; they are small and bounded by [`MAX_ASKS`];
//! - reports [`Input::StoreFailed`] once if a write fails, and on [`Output::Blame`] lowers the
//!   peer's score and logs its id;
//! - closes all streams when the fetch has ended, before dropping it.
//!
//! [`MAX_ASKS`]: super::frame::MAX_ASKS

mod events;
mod provider;
mod selection;
mod slots;
mod types;

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::Duration,
};

use aether_core::{BlobId, Protocol, PublicKey, Time, backoff::Backoff};

use self::provider::{PendingRequest, Provider, State};
pub use self::types::{Blame, Config, Failure, Input, Output, ProviderError, Reason, Stats};
use super::{Ranges, groups_of, last_group};

/// Interval between checks for groups that an idle provider could take over from a slow one.
const TICK: Duration = Duration::from_millis(250);

/// Maximum backoff of a provider.
const MAX_BACKOFF: Duration = Duration::from_secs(60);

/// The state machine for one download. See the [module](self).
#[derive(Debug)]
pub struct Fetch {
    config: Config,
    id: BlobId,
    /// The blob's size, once verified.
    size: Option<u64>,
    held: Ranges,
    peers: BTreeMap<PublicKey, Provider>,
    wants: BTreeMap<u64, Range<u64>>,
    found_count: u64,
    next_search: Time,
    search_backoff: Backoff,
    next_review: Time,
    next_rotation: Time,
    tick: Time,
    /// The time of the last verified group; initially, the time of the first input.
    last_progress: Option<Time>,
    reported: Time,
    is_over: bool,
    stats: Stats,
    now: Time,
    outputs: VecDeque<Output>,
}

impl Fetch {
    /// Creates a fetch, given the size and groups already stored, if any. The size is trusted only
    /// if the last group is among them.
    ///
    /// The fetch's timeout starts with its first input.
    ///
    /// # Panics
    /// If a limit in `config` that must be positive is zero.
    pub fn new(config: Config, id: BlobId, held: Option<(u64, Ranges)>) -> Self {
        assert!(
            config.max_parallel > 0 && config.max_peers > 0,
            "max_parallel and max_peers must be positive"
        );
        assert!(
            (1..=super::frame::MAX_ASK_GROUPS).contains(&config.max_ask),
            "max_ask must be between 1 and 1024 chunk groups"
        );
        let (size, held) = held.map_or((None, Ranges::new()), |(size, held)| {
            (held.contains(last_group(size)).then_some(size), held)
        });
        let search_backoff = Backoff::new(config.want_interval, config.max_want_interval);
        Self {
            config,
            id,
            size,
            held,
            peers: BTreeMap::new(),
            wants: BTreeMap::new(),
            found_count: 0,
            next_search: Time::ZERO,
            search_backoff,
            next_review: Time::ZERO,
            next_rotation: Time::ZERO,
            tick: Time::ZERO,
            last_progress: None,
            reported: Time::ZERO,
            is_over: false,
            stats: Stats::default(),
            now: Time::ZERO,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the blob's id.
    pub fn id(&self) -> BlobId {
        self.id
    }

    /// Returns the blob's size in bytes, once it is verified.
    pub fn size(&self) -> Option<u64> {
        self.size
    }

    /// Returns the chunk groups stored locally.
    pub fn held(&self) -> &Ranges {
        &self.held
    }

    /// Returns the number of readers whose ranges are prioritized.
    #[cfg(all(test, feature = "net"))]
    pub(crate) fn readers(&self) -> usize {
        self.wants.len()
    }

    /// Whether the fetch has ended.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Whether a potential provider is available: one that has advertised the blob, is being
    /// queried, or is waiting to be tried.
    pub fn has_source(&self) -> bool {
        self.peers.values().any(|provider| provider.state == State::Waiting || provider.is_active())
    }

    /// Returns the last error of each provider that has one.
    pub fn troubles(&self) -> Vec<(PublicKey, ProviderError)> {
        let error = |(peer, provider): (&PublicKey, &Provider)| Some((*peer, provider.error?));
        self.peers.iter().filter_map(error).collect()
    }

    /// Returns the number of known providers, including banned ones.
    pub fn peers(&self) -> usize {
        self.peers.len()
    }

    /// Returns a provider's measured rate in groups per second, or 0 if unknown.
    pub fn rate(&self, peer: &PublicKey) -> f64 {
        self.peers.get(peer).map_or(0.0, |provider| provider.speed.rate)
    }

    /// Returns the statistics so far.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    fn on_input(&mut self, input: Input) {
        match input {
            Input::Found { peer, preferred } => self.on_found(peer, preferred),
            Input::Held { peer, size, groups } => self.on_held(peer, size, groups),
            Input::NotHeld { peer } => {
                if self.close(peer, State::Gone, ProviderError::NotHeld) {
                    self.outputs.push_back(Output::Useless { peer });
                }
            }
            Input::Verified { peer, ask, groups } => self.on_verified(peer, ask, groups),
            Input::Wrong { peer, fault } => self.blame(peer, fault),
            Input::Ended { peer, ask, why } => self.on_ended(peer, ask, why),
            Input::Busy { peer, ask, retry_after } => self.on_busy(peer, ask, retry_after),
            Input::Lost { peer } => self.on_lost(peer, ProviderError::Lost),
            Input::Want { reader, groups } => {
                let is_known = self.wants.contains_key(&reader);
                if is_known || self.wants.len() < self.config.max_wants {
                    self.wants.insert(reader, groups);
                }
            }
            Input::Unwant { reader } => {
                self.wants.remove(&reader);
            }
            Input::StoreFailed => self.fail(Reason::Store),
            Input::Cancel => self.fail(Reason::Cancelled),
            Input::Timeout => self.on_timeout(),
        }
    }

    /// Makes all progress that is currently possible.
    fn advance(&mut self) {
        if self.end_if_complete() || self.is_over {
            return;
        }
        self.open_more();
        self.request_proofs();
        for peer in self.fastest_first() {
            self.fill_window(peer);
        }
        self.rotate_if_due();
        self.tick = self.now + TICK;
        self.search_if_due();
        self.report_progress();
    }

    fn end_if_complete(&mut self) -> bool {
        let Some(size) = self.size else { return false };
        if self.is_over || !self.held.covers(&(0..groups_of(size))) {
            return false;
        }
        self.end(Output::Done);
        true
    }

    fn fail(&mut self, reason: Reason) {
        let peers = self.troubles();
        self.end(Output::Failed(Failure { reason, peers }));
    }

    fn end(&mut self, last: Output) {
        for (peer, provider) in self.peers.iter_mut().filter(|(_, provider)| provider.is_active()) {
            provider.reset(State::Gone);
            self.outputs.push_back(Output::Close { peer: *peer });
        }
        self.outputs.push_back(last);
        self.is_over = true;
    }

    fn fastest_first(&self) -> Vec<PublicKey> {
        let open = self.peers.iter().filter(|(_, provider)| provider.is_ready(self.now));
        let mut open: Vec<_> =
            open.map(|(peer, each)| (each.speed.rate, each.order, *peer)).collect();
        open.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
        open.into_iter().map(|(_, _, peer)| peer).collect()
    }

    fn search_if_due(&mut self) {
        if self.needs_providers() && self.now >= self.next_search {
            self.outputs.push_back(Output::WantProviders);
            self.next_search = self.now + self.search_backoff.next_delay();
        }
    }

    fn needs_providers(&self) -> bool {
        let can_be_used = |provider: &&Provider| {
            matches!(provider.state, State::Waiting | State::Opening { .. } | State::Open)
        };
        let usable = self.peers.values().filter(can_be_used).count();
        usable < self.config.enough_peers || self.is_stuck()
    }

    fn is_stuck(&self) -> bool {
        self.peers.values().all(|provider| provider.asks.is_empty())
    }

    fn report_progress(&mut self) {
        let Some(size) = self.size else { return };
        if self.last_progress.is_some_and(|last| last > self.reported)
            && self.now >= self.reported + self.config.progress_interval
        {
            self.reported = self.now;
            let (held, of) = (self.held.count(), groups_of(size));
            self.outputs.push_back(Output::Progress { held, of });
        }
    }

    /// Returns the time at which the fetch fails unless it makes progress.
    fn deadline(&self) -> Time {
        self.last_progress.map_or(Time::MAX, |last| last + self.config.patience)
    }
}

impl Protocol for Fetch {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        if self.is_over {
            return;
        }
        if self.last_progress.is_none() {
            (self.last_progress, self.reported) = (Some(self.now), self.now);
            self.next_review = self.now + self.config.review;
        }
        self.on_input(input);
        self.advance();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        if self.is_over || self.last_progress.is_none() {
            return None;
        }
        let deadline = |provider: &Provider| match provider.state {
            State::Opening { deadline } => Some(deadline),
            State::Backoff { until } => Some(until),
            State::Open if !provider.asks.is_empty() => {
                Some(provider.last_active + self.config.stall_timeout)
            }
            State::Open if provider.busy_until > self.now => Some(provider.busy_until),
            _ => None,
        };
        let is_asked = |provider: &Provider| !provider.asks.is_empty();
        let is_idle = |provider: &Provider| provider.state == State::Open && !is_asked(provider);
        let ticks = self.peers.values().any(is_asked) && self.peers.values().any(is_idle);
        let reviews = self.is_saturated().then_some(self.next_review);
        let deadlines = self.peers.values().filter_map(deadline).min();
        let wants = self.needs_providers().then_some(self.next_search);
        let ticks = ticks.then_some(self.tick);
        let timers = [deadlines, reviews, self.rotation_due(), wants, ticks];
        timers.into_iter().flatten().chain([self.deadline()]).min()
    }
}

#[cfg(test)]
mod tests;
