//! The nodes' last answers, and when to ask again.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use aether_mesh::PeerId;
use serde::de::DeserializeOwned;

use super::wire::{Answer, Miss};

/// The age at which an answer is marked as stale.
pub(super) const STALE: Duration = Duration::from_secs(10);
/// How long a caller waits for a node, unless the node has failed before.
const PATIENCE: Duration = Duration::from_secs(1);
/// The pause before a node that refuses, or lacks the protocol, is asked again.
const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// A node that is starting lacks the protocol too, until its features are open.
const STARTING: Duration = Duration::from_secs(4);
/// The same for a node that has answered before, and so is unlikely to be another program.
const RESTARTING: Duration = Duration::from_secs(60);
/// How long an answer that nobody asks for is kept.
pub(super) const KEPT: Duration = Duration::from_secs(60);

const MAX_SLOTS: usize = 2048;
const MAX_BYTES: usize = 32 << 20;
/// The most requests under way, and the most to one node.
const MAX_RUNNING: usize = 384;
const MAX_RUNNING_PER_NODE: usize = 8;

/// A series of requests without an answer.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) miss: Miss,
    /// When the first of them was sent.
    pub(super) since: Time,
    /// Whether anything else has arrived from the node meanwhile.
    pub(super) was_heard: bool,
}

/// What is known of one node's answer to one path.
#[derive(Debug, Default)]
pub(super) struct Slot {
    /// The last answer, and when it arrived.
    pub(super) answer: Option<(Time, Answer)>,
    pub(super) failure: Option<Failure>,
    asked: Option<Time>,
    is_running: bool,
    /// When a caller last wanted it.
    wanted: Time,
}

impl Slot {
    pub(super) fn age(&self, now: Time) -> Option<Duration> {
        self.answer.as_ref().map(|(at, _)| now.since(*at))
    }

    pub(super) fn is_stale(&self, now: Time) -> bool {
        self.age(now).is_some_and(|age| age > STALE || self.failure.is_some())
    }

    /// Returns the body of a successful answer, if it has the expected shape.
    pub(super) fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        let (_, answer) = self.answer.as_ref().filter(|(_, answer)| answer.status == 200)?;
        serde_json::from_str(answer.body.get()).ok()
    }

    /// Whether an answer is expected that replaces none, or one older than `tolerated`.
    pub(super) fn is_awaited(&self, now: Time, tolerated: Duration) -> bool {
        self.is_running
            && self.failure.is_none()
            && self.age(now).is_none_or(|age| age >= tolerated)
    }

    /// Whether a caller should wait for that answer.
    pub(super) fn is_imminent(&self, now: Time, tolerated: Duration) -> bool {
        self.is_awaited(now, tolerated) && self.asked.is_some_and(|at| now.since(at) < PATIENCE)
    }

    /// Whether the node lacks the protocol, but not for long enough to conclude anything.
    pub(super) fn may_be_starting(&self) -> bool {
        let grace = if self.answer.is_some() { RESTARTING } else { STARTING };
        self.failure.as_ref().zip(self.asked).is_some_and(|(failure, asked)| {
            failure.miss == Miss::Unsupported && asked.since(failure.since) < grace
        })
    }

    fn is_due(&self, now: Time, interval: Duration) -> bool {
        let pause = match self.failure.as_ref().map(|failure| &failure.miss) {
            Some(Miss::Refused | Miss::Unsupported) if !self.may_be_starting() => REFUSED_PAUSE,
            _ => interval,
        };
        !self.is_running && self.asked.is_none_or(|at| now.since(at) >= pause)
    }

    fn bytes(&self) -> usize {
        self.answer.as_ref().map_or(0, |(_, answer)| answer.body.get().len())
    }
}

/// Slots by node and path.
#[derive(Debug, Default)]
pub(super) struct Cache(BTreeMap<PeerId, BTreeMap<String, Slot>>);

impl Cache {
    pub(super) fn get(&self, peer: &PeerId, path: &str) -> Option<&Slot> {
        self.0.get(peer)?.get(path)
    }

    fn slots(&self) -> impl Iterator<Item = &Slot> {
        self.0.values().flat_map(BTreeMap::values)
    }

    /// Notes that an answer is wanted. Returns whether to send a request now, whose end must be
    /// reported to [`finish`](Self::finish). Without an `interval`, the last answer is just kept.
    pub(super) fn want(
        &mut self,
        now: Time,
        peer: PeerId,
        path: &str,
        interval: Option<Duration>,
    ) -> bool {
        if self.get(&peer, path).is_none() && self.slots().count() >= MAX_SLOTS && !self.evict() {
            return false;
        }
        let slot = self.0.entry(peer).or_default().entry(path.to_owned()).or_default();
        slot.wanted = now;
        if !interval.is_some_and(|interval| slot.is_due(now, interval))
            || self.slots().filter(|slot| slot.is_running).count() >= MAX_RUNNING
        {
            return false;
        }
        let slots = self.0.entry(peer).or_default();
        let has_room = slots.values().filter(|slot| slot.is_running).count() < MAX_RUNNING_PER_NODE;
        if let Some(slot) = slots.get_mut(path).filter(|_| has_room) {
            slot.asked = Some(now);
            slot.is_running = true;
        }
        has_room
    }

    /// Stores a request's result. `silence` is the time since anything arrived from the node.
    pub(super) fn finish(
        &mut self,
        now: Time,
        peer: PeerId,
        path: &str,
        result: Result<Answer, Miss>,
        silence: Option<Duration>,
    ) {
        let Some(slot) = self.0.get_mut(&peer).and_then(|slots| slots.get_mut(path)) else {
            return;
        };
        slot.is_running = false;
        let earlier = slot.failure.take();
        match result {
            Ok(answer) => slot.answer = Some((now, answer)),
            Err(miss) => {
                slot.answer.take_if(|_| miss == Miss::Refused);
                let earlier = earlier.filter(|earlier| earlier.miss.is_reply() == miss.is_reply());
                let since = earlier.map(|failure| failure.since).or(slot.asked).unwrap_or(now);
                let was_heard = miss == Miss::TimedOut
                    && silence.is_some_and(|silence| silence + PATIENCE < now.since(since));
                slot.failure = Some(Failure { miss, since, was_heard });
            }
        }
        while self.slots().map(Slot::bytes).sum::<usize>() > MAX_BYTES && self.evict() {}
    }

    /// Forgets a node's failures, because it is back.
    pub(super) fn retry(&mut self, peer: &PeerId) {
        for slot in self.0.get_mut(peer).into_iter().flat_map(BTreeMap::values_mut) {
            slot.failure = None;
            slot.asked.take_if(|_| !slot.is_running);
        }
    }

    /// Drops the answers that nobody has wanted for a while.
    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, slots| {
            slots.retain(|_, slot| slot.is_running || now.since(slot.wanted) < KEPT);
            !slots.is_empty()
        });
    }

    /// Drops the idle slot that was wanted the longest ago. Returns whether there was one.
    fn evict(&mut self) -> bool {
        let all = self.0.iter().flat_map(|(peer, slots)| {
            slots.iter().filter(|(_, slot)| !slot.is_running).map(move |found| (peer, found))
        });
        let Some((peer, (path, _))) = all.min_by_key(|(_, (_, slot))| slot.wanted) else {
            return false;
        };
        let peer = *peer;
        let path = path.clone();
        self.0.entry(peer).or_default().remove(&path).is_some()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::value::to_raw_value;

    use super::*;
    use crate::overview::wire::MAX_BODY;

    const SECOND: Option<Duration> = Some(Duration::from_secs(1));

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn answer(bytes: usize) -> Answer {
        let body = to_raw_value(&"x".repeat(bytes)).unwrap();
        Answer { name: String::new(), status: 200, body }
    }

    #[test]
    fn viewers_share_a_request_and_never_wait_for_a_node_that_has_failed() {
        let peer = PeerId::random();
        let mut cache = Cache::default();
        let waits = |cache: &Cache, now| cache.get(&peer, "/").unwrap().is_imminent(now, STALE);
        assert!(cache.want(at(0), peer, "/", SECOND) && !cache.want(at(0), peer, "/", SECOND));
        assert!(waits(&cache, at(0)) && !waits(&cache, at(1)));
        cache.finish(at(1), peer, "/", Ok(answer(1)), None);
        assert!(cache.want(at(2), peer, "/", SECOND) && !waits(&cache, at(2)));
        cache.finish(at(7), peer, "/", Err(Miss::TimedOut), None);
        assert!(cache.get(&peer, "/").unwrap().is_stale(at(7)));
        assert!(cache.want(at(30), peer, "/", SECOND) && !waits(&cache, at(30)));
        cache.finish(at(30), peer, "/", Err(Miss::Refused), None);
        assert!(cache.get(&peer, "/").unwrap().answer.is_none());
        assert!(!cache.want(at(35), peer, "/", SECOND));
        cache.expire(at(35) + KEPT);
        assert!(cache.0.is_empty());
    }

    #[test]
    fn a_node_that_restarts_is_not_taken_for_an_older_release() {
        for has_answered in [false, true] {
            let peer = PeerId::random();
            let mut cache = Cache::default();
            for second in [0, 2, 20] {
                assert!(cache.want(at(second), peer, "/", SECOND));
                let is_up = has_answered && second == 0;
                let result = if is_up { Ok(answer(1)) } else { Err(Miss::Unsupported) };
                cache.finish(at(second), peer, "/", result, None);
            }
            assert_eq!(cache.get(&peer, "/").unwrap().may_be_starting(), has_answered);
        }
    }

    #[test]
    fn requests_slots_and_bytes_are_bounded() {
        let peer = PeerId::random();
        let mut cache = Cache::default();
        let paths = (0..=MAX_SLOTS).map(|number| number.to_string());
        let sent = paths.filter(|path| cache.want(at(0), peer, path, SECOND));
        assert_eq!(sent.count(), MAX_RUNNING_PER_NODE);
        assert_eq!(cache.slots().count(), MAX_SLOTS);
        let mut cache = Cache::default();
        let peers = (0..2 * MAX_RUNNING).map(|_| PeerId::random());
        let asked: Vec<_> = peers.filter(|peer| cache.want(at(0), *peer, "/", SECOND)).collect();
        assert_eq!(asked.len(), MAX_RUNNING);
        for peer in &asked[..=MAX_BYTES / MAX_BODY] {
            cache.finish(at(1), *peer, "/", Ok(answer(MAX_BODY)), None);
        }
        assert!(cache.slots().map(Slot::bytes).sum::<usize>() <= MAX_BYTES);
    }
}
