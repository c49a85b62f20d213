//! One client's view of a service's instances, and instance selection.

use std::{collections::BTreeMap, time::Duration};

use aether_core::Time;
use rand_chacha::{ChaCha12Rng, rand_core::Rng as _};

use super::{
    breaker::{Breaker, BreakerState, Transition, Verdict},
    latency::{Latency, LatencySamples},
    types::{AttemptId, Config, InstanceId, Listed, Outcome, OwnerKey, PickReason},
};

/// When replies free handlers on an overloaded instance, one in this many is left for other clients
/// to use. Other clients can't see a handler become free, so a client that reused every handler at
/// once would monopolize the instance.
const YIELD_EVERY: u32 = 16;
/// Number of queued calls sent to an instance per `retry_after` period, until the instance refuses
/// one.
const RELEASES_PER_PERIOD: u32 = 4;

/// A client's view of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct View {
    /// The instance's id.
    pub instance: InstanceId,
    /// Whether the instance has stopped accepting new calls.
    pub draining: bool,
    /// This client's attempts in flight.
    pub in_flight: usize,
    /// The peak-EWMA latency, if measured.
    pub latency: Option<Duration>,
    /// The state of the circuit breaker.
    pub breaker: BreakerState,
}

/// An attempt in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentAttempt {
    pub(super) attempt: AttemptId,
    pub(super) instance: InstanceId,
    pub(super) at: Time,
}

/// The feedback that a finished attempt gives about its instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feedback {
    Answered,
    Overloaded(Duration),
    Failed,
    /// Another instance answered first.
    LostRace,
    /// The call's deadline passed.
    TimedOut,
    /// The caller went away.
    Abandoned,
}

#[derive(Debug)]
struct Instance {
    load: u32,
    draining: bool,
    in_flight: usize,
    latency: Latency,
    breaker: Breaker,
    overloaded_until: Time,
    /// The delay that the instance last requested.
    retry_after: Duration,
    /// The number of handlers freed while calls were queued.
    freed_count: u32,
}

impl Instance {
    fn is_eligible(&self, now: Time) -> bool {
        !self.draining && !self.is_overloaded(now) && self.breaker.admits(now)
    }

    fn is_overloaded(&self, now: Time) -> bool {
        now < self.overloaded_until
    }

    fn cost(&self) -> f64 {
        self.latency.cost(self.in_flight)
    }

    fn has_similar_cost(&self, other: &Self) -> bool {
        let (cost, others) = (self.cost(), other.cost());
        cost <= 1.1 * others && others <= 1.1 * cost
    }

    /// Whether this instance is cheaper, or similar in cost with a lower announced load.
    fn is_better_than(&self, other: &Self) -> bool {
        if self.has_similar_cost(other) && self.load != other.load {
            self.load < other.load
        } else {
            self.cost() < other.cost()
        }
    }
}

/// The table of instances.
#[derive(Debug, Default)]
pub(super) struct Instances {
    table: BTreeMap<InstanceId, Instance>,
    recent: LatencySamples,
}

impl Instances {
    /// Replaces the instance list, and returns the number of instances omitted because of `max`.
    /// Known instances are retained, and new ones are added in id order. `in_flight` returns the
    /// number of attempts in flight at an instance.
    pub(super) fn update(
        &mut self,
        now: Time,
        list: &[Listed],
        max: usize,
        in_flight: impl Fn(&InstanceId) -> usize,
    ) -> usize {
        let list: BTreeMap<InstanceId, &Listed> =
            list.iter().map(|listed| (listed.instance, listed)).collect();
        self.table.retain(|id, _| list.contains_key(id));
        let mut left_out = 0;
        for (id, listed) in list {
            if !self.table.contains_key(&id) && self.table.len() >= max {
                left_out += 1;
                continue;
            }
            let instance = self.table.entry(id).or_insert_with(|| Instance {
                load: 0,
                draining: false,
                in_flight: in_flight(&id),
                latency: Latency::default(),
                breaker: Breaker::new(now),
                overloaded_until: Time::ZERO,
                retry_after: Duration::ZERO,
                freed_count: 0,
            });
            (instance.load, instance.draining) = (listed.load, listed.draining);
        }
        left_out
    }

    pub(super) fn views(&self) -> impl Iterator<Item = View> {
        self.table.iter().map(|(id, instance)| View {
            instance: *id,
            draining: instance.draining,
            in_flight: instance.in_flight,
            latency: instance.latency.estimate(),
            breaker: instance.breaker.state(),
        })
    }

    pub(super) fn p95(&self, config: &Config) -> Option<Duration> {
        self.recent.p95(config.min_samples)
    }

    /// Returns all instances that accept calls.
    pub(super) fn accepting(&self) -> Vec<InstanceId> {
        self.table.iter().filter(|(_, one)| !one.draining).map(|(id, _)| *id).collect()
    }

    /// Picks the instance for a call's first attempt.
    pub(super) fn pick(
        &mut self,
        now: Time,
        key: Option<&OwnerKey>,
        config: &Config,
        rng: &mut ChaCha12Rng,
    ) -> Result<(InstanceId, PickReason), Outcome> {
        let eligible = self.eligible(now);
        if eligible.is_empty() {
            return self.last_resort(now, &[]);
        }
        if let Some(key) = key {
            return Ok(owner(&eligible, key));
        }
        let due = eligible.iter().copied().find(|id| !self.table[id].breaker.is_closed());
        if let Some(due) = due {
            return Ok((due, PickReason::Probe));
        }
        Ok((self.best_of_two(&eligible, config, rng), PickReason::Cheaper))
    }

    /// Picks the instance for a retry. Prefers untried instances, then any except the one that just
    /// failed. An instance whose breaker is waiting for a probe is used only if there is no other.
    pub(super) fn pick_retry(
        &mut self,
        now: Time,
        key: Option<&OwnerKey>,
        tried: &[InstanceId],
        config: &Config,
        rng: &mut ChaCha12Rng,
    ) -> Result<(InstanceId, PickReason), Outcome> {
        let eligible = self.eligible(now);
        let last = &tried[tried.len().saturating_sub(1)..];
        for (avoid, closed) in
            [(tried, true), (last, true), (tried, false), (last, false), (&[], false)]
        {
            let fit = |id: &InstanceId| {
                !avoid.contains(id) && (!closed || self.table[id].breaker.is_closed())
            };
            let fit: Vec<InstanceId> = eligible.iter().copied().filter(fit).collect();
            match key {
                _ if fit.is_empty() => {}
                Some(key) => return Ok(owner(&fit, key)),
                None if closed => {
                    return Ok((self.best_of_two(&fit, config, rng), PickReason::Cheaper));
                }
                None => {
                    let id = self.best_of_two(&fit, config, rng);
                    let closed = self.table[&id].breaker.is_closed();
                    return Ok((id, if closed { PickReason::Cheaper } else { PickReason::Probe }));
                }
            }
        }
        self.last_resort(now, tried)
    }

    /// Picks the instance for a hedge: an untried one with a closed breaker.
    pub(super) fn pick_hedge(
        &mut self,
        now: Time,
        key: Option<&OwnerKey>,
        tried: &[InstanceId],
        config: &Config,
        rng: &mut ChaCha12Rng,
    ) -> Option<(InstanceId, PickReason)> {
        let mut fit = self.eligible(now);
        fit.retain(|id| !tried.contains(id) && self.table[id].breaker.is_closed());
        match key {
            _ if fit.is_empty() => None,
            Some(key) => Some(owner(&fit, key)),
            None => Some((self.best_of_two(&fit, config, rng), PickReason::Cheaper)),
        }
    }

    /// Handles a call for which no instance is eligible. Returns an instance to probe early if all
    /// breakers are open and no probe is in flight, and otherwise the call's outcome.
    pub(super) fn last_resort(
        &self,
        now: Time,
        tried: &[InstanceId],
    ) -> Result<(InstanceId, PickReason), Outcome> {
        let accepting = || self.table.iter().filter(|(_, instance)| !instance.draining);
        let overloaded = accepting().filter(|(_, instance)| instance.is_overloaded(now));
        if let Some(until) = overloaded.map(|(_, instance)| instance.overloaded_until).min() {
            return Err(Outcome::Overloaded { retry_after: until.since(now) });
        }
        let open = accepting().filter(|(_, instance)| !instance.breaker.is_probing());
        let nearest = open.min_by_key(|(id, one)| (tried.contains(id), one.breaker.next_probe()));
        let until = nearest.map_or(now, |(_, instance)| instance.breaker.next_probe());
        if accepting().any(|(_, instance)| instance.breaker.is_probing()) {
            return Err(Outcome::Unavailable { retry_after: until.since(now) });
        }
        nearest.map(|(id, _)| (*id, PickReason::Probe)).ok_or(Outcome::NoInstance)
    }

    /// Whether any instance is eligible for a call.
    pub(super) fn is_any_eligible(&self, now: Time) -> bool {
        self.table.values().any(|instance| instance.is_eligible(now))
    }

    /// Records the start of an attempt.
    pub(super) fn on_start(&mut self, sent: SentAttempt, why: PickReason) -> Option<Transition> {
        let instance = self.table.get_mut(&sent.instance)?;
        instance.in_flight += 1;
        instance.breaker.on_start(sent.at, sent.attempt, why == PickReason::Probe)
    }

    /// Records the end of an attempt.
    pub(super) fn on_end(
        &mut self,
        now: Time,
        sent: SentAttempt,
        feedback: Feedback,
        config: &Config,
        rng: &mut ChaCha12Rng,
    ) -> Option<Transition> {
        let ran = now.since(sent.at);
        // Also sample attempts that another attempt outran. Otherwise hedging would hide slow
        // replies, and lower the percentile that triggers hedging.
        if matches!(feedback, Feedback::Answered | Feedback::LostRace) {
            self.recent.add(ran, config.max_samples);
        }
        let instance = self.table.get_mut(&sent.instance)?;
        assert!(instance.in_flight > 0, "a finished attempt was counted as in flight");
        instance.in_flight -= 1;
        let verdict = match feedback {
            Feedback::Answered => Verdict::Success,
            Feedback::Failed => Verdict::Failure,
            // A probe that its hedge outran counts as failed, since the hedge delay gave it enough
            // time.
            Feedback::LostRace if instance.breaker.is_probed_by(sent.attempt) => Verdict::Failure,
            // A timeout counts as a failure only if the attempt had as much time as the instance
            // usually needs.
            Feedback::TimedOut if instance.latency.is_at_most(ran) => Verdict::Failure,
            _ => Verdict::Ignored,
        };
        match feedback {
            Feedback::Answered => instance.latency.observe(now, ran, config.decay),
            Feedback::Overloaded(after) => {
                let after = after.min(config.max_retry_after);
                instance.overloaded_until = instance.overloaded_until.max(now + after);
                instance.retry_after = after;
            }
            Feedback::LostRace => instance.latency.observe_at_least(now, ran),
            Feedback::Failed | Feedback::TimedOut | Feedback::Abandoned => {
                if instance.latency.estimate().is_some() {
                    instance.latency.observe_at_least(now, ran);
                }
            }
        }
        let (attempt, at) = (sent.attempt, sent.at);
        let change = instance.breaker.on_end(now, (attempt, at), verdict, &config.breaker, rng);
        if change == Some(Transition::Closed) {
            // Latency measured while the instance was failing is no longer relevant.
            instance.latency = Latency::default();
            instance.latency.observe(now, ran, config.decay);
        }
        change
    }

    /// Records that a reply freed a handler on an overloaded instance, so that a queued call can
    /// use it.
    pub(super) fn on_handler_freed(&mut self, now: Time, id: &InstanceId) {
        let Some(instance) = self.table.get_mut(id).filter(|one| one.is_overloaded(now)) else {
            return;
        };
        instance.freed_count = instance.freed_count.wrapping_add(1);
        let is_left = instance.freed_count.is_multiple_of(YIELD_EVERY);
        instance.overloaded_until = if is_left { now + instance.retry_after } else { now };
    }

    /// Delays the next queued call after one has been sent to this instance.
    pub(super) fn pace(&mut self, now: Time, id: &InstanceId) {
        if let Some(instance) = self.table.get_mut(id) {
            instance.overloaded_until = now + instance.retry_after / RELEASES_PER_PERIOD;
        }
    }

    /// Returns the earliest time at which an overloaded instance may be called again.
    pub(super) fn next_free(&self, now: Time) -> Option<Time> {
        let overloaded = self.table.values().filter(|one| !one.draining && one.is_overloaded(now));
        overloaded.map(|one| one.overloaded_until).min()
    }

    fn eligible(&self, now: Time) -> Vec<InstanceId> {
        self.table.iter().filter(|(_, one)| one.is_eligible(now)).map(|(id, _)| *id).collect()
    }

    /// Picks the better of two random instances. If the other one is idle, its cost is lowered
    /// slightly, so that one slow reply doesn't exclude an instance forever.
    fn best_of_two(
        &mut self,
        among: &[InstanceId],
        config: &Config,
        rng: &mut ChaCha12Rng,
    ) -> InstanceId {
        let first = random_below(rng, among.len());
        if among.len() == 1 {
            return among[first];
        }
        let second = (first + 1 + random_below(rng, among.len() - 1)) % among.len();
        let (first, second) = (among[first], among[second]);
        let (one, other) = (&self.table[&first], &self.table[&second]);
        let (better, worse) =
            if other.is_better_than(one) { (second, first) } else { (first, second) };
        let by_load = one.has_similar_cost(other) && one.load != other.load;
        if let Some(worse) = self.table.get_mut(&worse)
            && worse.in_flight == 0
            && !by_load
        {
            worse.latency.discount(config.forgiveness);
        }
        better
    }
}

/// Returns the highest-ranked instance for a key.
fn owner(among: &[InstanceId], key: &OwnerKey) -> (InstanceId, PickReason) {
    let highest = among.iter().max_by_key(|id| (id.weight(key), **id));
    (*highest.expect("at least one instance is eligible"), PickReason::Owner)
}

/// Returns a random number below the non-zero `n`.
fn random_below(rng: &mut ChaCha12Rng, n: usize) -> usize {
    ((u64::from(rng.next_u32()) * n as u64) >> 32) as usize
}
