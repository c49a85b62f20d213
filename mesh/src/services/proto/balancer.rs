//! The load balancer: chooses each call's instance, and when to retry, hedge or give up.
//!
//! A balancer is one client's view of one service. Rules:
//!
//! 1. **Two choices.** A call goes to the cheaper of two random instances (Mitzenmacher, "The Power
//!    of Two Choices in Randomized Load Balancing", 2001). The cost is the instance's peak-EWMA
//!    latency (Finagle, linkerd) times `n + 1`, where `n` is the number of this client's attempts
//!    in flight at the instance. If the costs are within 10%, the lower announced load wins.
//! 2. **No starvation.** An instance without a latency sample has zero cost while idle, and a very
//!    high cost while its first call runs. Each time an idle instance loses the comparison, its
//!    cost drops by the fraction `forgiveness`, so it is eventually tried again. One slow reply
//!    restores its cost.
//! 3. **Retries** apply to idempotent calls, and to attempts that certainly didn't start. They wait
//!    a random fraction of `backoff · 2^n` ("full jitter", AWS Architecture Blog, "Exponential
//!    Backoff and Jitter", 2015), avoid the instances that failed if possible, and never wait past
//!    the deadline.
//! 4. **Budget.** A client's retries and hedges are limited to a fraction of its calls plus a small
//!    minimum per second (Finagle's `RetryBudget`), which prevents retry storms.
//! 5. **Overload.** An instance that replies `Overloaded` gets no calls until its `retry_after` has
//!    elapsed. If all instances are overloaded, a `Patient` call is queued until its deadline, and
//!    any other call fails with the shortest `retry_after`. Queued calls are sent in order. The
//!    first is sent when `retry_after` elapses or a reply frees a handler. Then one is sent every
//!    quarter of `retry_after`, until one is refused. One in 16 freed handlers is left for other
//!    clients to use. An attempt refused for overload counts neither as a retry nor against the
//!    retry budget.
//! 6. **Breaker.** An instance's breaker opens on consecutive failures, or on the failure rate
//!    within a window (Nygard, "Release It!", 2007, section 5.2). It stays open for a jittered time
//!    that doubles with each failed probe. Then one call is let through, and its success closes the
//!    breaker. Application errors count as successes, and overload as neither. An attempt that hits
//!    the deadline is a failure if it had as much time as the instance usually needs.
//! 7. **All breakers open.** If every instance's breaker is open, one call at a time goes to the
//!    instance whose probe is due next. Other calls fail at once.
//! 8. **Hedging** (Dean and Barroso, "The Tail at Scale", 2013, section "Hedged requests"): an
//!    idempotent call that opts in gets a second attempt on another instance after a fixed delay or
//!    the 95th percentile of recent latencies. The first reply wins and the other attempt is
//!    cancelled. An idempotent probe is always hedged, after `probe_patience` or twice that
//!    percentile, whichever is longer, so that no caller waits for an instance that is probably
//!    dead. A probe fails if its hedge replies first.
//! 9. **Owner.** A call with a key goes to the currently eligible instance with the highest
//!    rendezvous hash weight (Thaler and Ravishankar 1998).
//! 10. **Broadcast.** A call to every instance makes one attempt on each instance that isn't
//!     draining. It ignores circuit breakers and is never retried.
//! 11. **Peer.** A call to a specific node makes one attempt on that node's instance, unless the
//!     instance is draining. It ignores the circuit breaker and isn't retried, since only the
//!     caller knows the alternatives.
//! 12. **Termination.** Each call ends exactly once, by its deadline at the latest, and leaves no
//!     attempt in flight.
//! 13. **Bounds.** Calls in flight, instances and samples are bounded.
//!
//! An instance that is ten times slower than another gets less than a tenth of the calls. It is
//! chosen only while the faster instance has ten times as many calls in flight, or after it has
//! lost `ln 10 / forgiveness` comparisons since its last call. The time between calls doesn't
//! matter.
//!
//! Invariant: an instance's `in_flight` is the number of attempts emitted for it that have neither
//! ended nor been cancelled.

mod breaker;
mod budget;
mod call;
mod instances;
mod latency;
mod types;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::{Protocol, Time};
use rand_chacha::{ChaCha12Rng, rand_core::SeedableRng as _};

pub use self::{
    breaker::{BreakerConfig, BreakerState},
    budget::BudgetConfig,
    instances::View,
    types::{
        AttemptId, Call, CallId, Config, Decision, Ended, Hedge, Input, InstanceId, Listed,
        Outcome, Output, OwnerKey, PickReason, Target,
    },
};
use self::{
    breaker::{Transition, doubled, random_fraction},
    budget::Budget,
    call::ActiveCall,
    instances::{Feedback, Instances, SentAttempt},
};

/// The load balancer of one client for one service. See the [module](self).
#[derive(Debug)]
pub struct Balancer {
    config: Config,
    rng: ChaCha12Rng,
    instances: Instances,
    budget: Budget,
    calls: BTreeMap<CallId, ActiveCall>,
    /// The call that each in-flight attempt belongs to.
    attempts: BTreeMap<AttemptId, CallId>,
    /// The next timer of each call.
    timers: BTreeSet<(Time, CallId)>,
    /// Calls queued because all instances were overloaded, in creation order.
    waiting: BTreeSet<CallId>,
    /// The total weight of all calls, counted against `max_calls`.
    weight: usize,
    next_attempt: u64,
    now: Time,
    outputs: VecDeque<Output>,
}

impl Balancer {
    /// Creates a balancer with no instances.
    ///
    /// # Panics
    /// Panics if a limit is zero, or if `max_calls` is less than `max_instances`.
    pub fn new(config: Config, seed: u64) -> Self {
        assert!(config.max_instances > 0, "max_instances must be positive");
        assert!(
            config.max_calls >= config.max_instances,
            "max_calls must be at least max_instances"
        );
        Self {
            rng: ChaCha12Rng::seed_from_u64(seed),
            instances: Instances::default(),
            budget: Budget::new(&config.budget),
            calls: BTreeMap::new(),
            attempts: BTreeMap::new(),
            timers: BTreeSet::new(),
            waiting: BTreeSet::new(),
            weight: 0,
            next_attempt: 1,
            now: Time::ZERO,
            outputs: VecDeque::new(),
            config,
        }
    }

    /// Returns the state of each instance, ordered by id.
    pub fn instances(&self) -> impl Iterator<Item = View> {
        self.instances.views()
    }

    /// Returns the number of calls in flight.
    pub fn calls(&self) -> usize {
        self.calls.len()
    }

    fn on_instances(&mut self, list: &[Listed]) {
        let calls = &self.calls;
        let in_flight = |id: &InstanceId| {
            let running = calls.values().flat_map(|active| &active.running);
            running.filter(|sent| sent.instance == *id).count()
        };
        let count = self.instances.update(self.now, list, self.config.max_instances, in_flight);
        if count > 0 {
            self.report(Decision::InstancesLeftOut { count });
        }
    }

    fn on_call(&mut self, call: Call, can_queue: bool) {
        assert!(!self.calls.contains_key(&call.id), "duplicate call id");
        let mut named = match call.target {
            Target::Every | Target::Peer(_) => self.instances.accepting(),
            Target::Any | Target::Owner(_) => Vec::new(),
        };
        let why = if let Target::Peer(peer) = call.target {
            named.retain(|instance| instance.peer == peer);
            named.truncate(1);
            PickReason::Named
        } else {
            PickReason::Every
        };
        let weight = named.len().max(1);
        let refused = if call.deadline <= self.now {
            Some(Outcome::DeadlineExceeded)
        } else if call.target.is_fixed() && named.is_empty() {
            Some(Outcome::NoInstance)
        } else if self.weight + weight > self.config.max_calls {
            Some(Outcome::Busy)
        } else {
            None
        };
        if let Some(outcome) = refused {
            self.outputs.push_back(Output::Done { call: call.id, outcome });
            return;
        }
        self.budget.deposit(self.now, &self.config.budget);
        self.weight += weight;
        self.timers.insert((call.deadline, call.id));
        self.calls.insert(call.id, ActiveCall::new(call, can_queue, weight));
        if call.target.is_fixed() {
            for instance in named {
                self.send(call.id, instance, why);
            }
        } else if can_queue && !self.waiting.is_empty() {
            self.enqueue(call.id);
        } else {
            self.dispatch(call.id);
        }
    }

    fn dispatch(&mut self, id: CallId) {
        let Some(active) = self.calls.get(&id) else { return };
        let (call, key, can_queue) = (active.call, active.key(), active.can_queue);
        let found = self.instances.pick(self.now, key.as_ref(), &self.config, &mut self.rng);
        let why = match found {
            Ok((instance, why)) => {
                self.send(id, instance, why);
                why
            }
            Err(Outcome::Overloaded { .. }) if can_queue => return self.enqueue(id),
            Err(outcome) => return self.finish(id, outcome, Feedback::Abandoned),
        };
        let p95 = self.instances.p95(&self.config);
        let delay = match call.hedge {
            Hedge::After(delay) => Some(delay),
            Hedge::P95 => p95,
            Hedge::Never => None,
        };
        // A probe may have to connect first, so allow it more time than the measured latencies
        // suggest.
        let probe_delay = self.config.probe_patience.max(p95.unwrap_or_default() * 2);
        let delay = if why == PickReason::Probe { delay.max(Some(probe_delay)) } else { delay };
        if call.idempotent
            && let Some(active) = self.calls.get_mut(&id)
        {
            active.hedge_at = delay.map(|delay| self.now + delay);
        }
        self.rearm(id);
    }

    /// Queues a call because all instances are overloaded.
    fn enqueue(&mut self, id: CallId) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        (active.retry_at, active.hedge_at) = (None, None);
        // Forget the instances tried: the next free instance may be one that already refused the
        // call.
        active.tried.clear();
        self.waiting.insert(id);
        self.rearm(id);
    }

    /// Dispatches queued calls while instances are eligible.
    fn dispatch_queued(&mut self) {
        while let Some(id) = self.waiting.pop_first() {
            self.dispatch(id);
            if self.waiting.contains(&id) {
                return;
            }
            let sent = self.calls.get(&id).and_then(|active| active.running.last());
            if let Some(instance) = sent.map(|sent| sent.instance) {
                self.instances.pace(self.now, &instance);
            }
        }
    }

    fn send(&mut self, id: CallId, instance: InstanceId, why: PickReason) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        let attempt = AttemptId(self.next_attempt);
        self.next_attempt += 1;
        let sent = SentAttempt { attempt, instance, at: self.now };
        active.running.push(sent);
        active.tried.push(instance);
        let time_left = active.call.deadline.since(self.now);
        self.attempts.insert(attempt, id);
        let change = self.instances.on_start(sent, why);
        self.report(Decision::Picked { call: id, attempt, instance, why });
        self.report_transition(instance, change);
        self.outputs.push_back(Output::Attempt { call: id, attempt, instance, time_left });
    }

    fn on_ended(&mut self, attempt: AttemptId, ended: Ended) {
        let Some(id) = self.attempts.get(&attempt).copied() else { return };
        let Some(active) = self.calls.get_mut(&id) else { return };
        let Some(index) = active.running.iter().position(|sent| sent.attempt == attempt) else {
            return;
        };
        let sent = active.running.remove(index);
        let (target, last) = (active.call.target, active.running.is_empty());
        let (late, can_queue) = (active.call.deadline <= self.now, active.can_queue);
        self.attempts.remove(&attempt);
        let feedback = match ended {
            Ended::Ok | Ended::ApplicationError => Feedback::Answered,
            // A queued call keeps trying until its deadline, so enforce a minimum delay.
            Ended::Overloaded { retry_after } if can_queue => {
                Feedback::Overloaded(retry_after.max(self.config.backoff))
            }
            Ended::Overloaded { retry_after } => Feedback::Overloaded(retry_after),
            Ended::NotStarted | Ended::Failed => Feedback::Failed,
        };
        self.record(sent, feedback);
        if feedback == Feedback::Answered && !self.waiting.is_empty() {
            self.instances.on_handler_freed(self.now, &sent.instance);
        }
        let outcome = Outcome::Attempted { attempt, ended };
        if late {
            self.expire(id);
        } else if target == Target::Every {
            let instance = sent.instance;
            self.outputs.push_back(Output::Answer { call: id, attempt, instance, ended });
            if last {
                self.finish(id, Outcome::Completed, Feedback::LostRace);
            }
        } else if feedback == Feedback::Answered {
            self.finish(id, outcome, Feedback::LostRace);
        } else if last {
            self.retry(id, attempt, ended);
        }
    }

    fn on_cancel(&mut self, id: CallId) {
        match self.calls.get(&id) {
            Some(active) if active.call.deadline <= self.now => self.expire(id),
            _ => self.finish(id, Outcome::Cancelled, Feedback::Abandoned),
        }
    }

    fn on_begin_now(&mut self, id: CallId) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        active.can_queue = false;
        if self.waiting.contains(&id) {
            self.expire(id);
        }
    }

    /// Retries, queues or ends a call whose last in-flight attempt has failed.
    fn retry(&mut self, id: CallId, attempt: AttemptId, ended: Ended) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        let mut outcome = Outcome::Attempted { attempt, ended };
        active.last = Some(outcome);
        // Cancel the pending hedge, since the call is being retried.
        active.hedge_at = None;
        let (retries, deadline, can_queue) =
            (active.retries, active.call.deadline, active.can_queue);
        if can_queue && matches!(ended, Ended::Overloaded { .. }) {
            return self.enqueue(id);
        }
        let is_fixed = active.call.target.is_fixed();
        let can_retry = !is_fixed && (active.call.idempotent || !ended.may_have_started());
        let max_wait = doubled(self.config.backoff, retries).min(self.config.max_backoff);
        let wait = max_wait.mul_f64(random_fraction(&mut self.rng));
        let mut will_retry =
            can_retry && retries < self.config.max_retries && self.now + wait < deadline;
        if !self.instances.is_any_eligible(self.now)
            && let Err(rejected @ Outcome::Overloaded { .. }) =
                self.instances.last_resort(self.now, &[])
        {
            if can_retry && can_queue && retries < self.config.max_retries {
                active.retries += 1;
                return self.enqueue(id);
            }
            (will_retry, outcome) = (false, if can_retry { rejected } else { outcome });
        }
        if will_retry && !self.budget.withdraw(self.now, &self.config.budget) {
            self.report(Decision::BudgetEmpty { call: id });
            will_retry = false;
        }
        if !will_retry {
            return self.finish(id, outcome, Feedback::Abandoned);
        }
        self.report(Decision::Retried { call: id, attempt, wait });
        if let Some(active) = self.calls.get_mut(&id) {
            active.retries += 1;
            active.retry_at = Some(self.now + wait);
        }
        self.rearm(id);
    }

    /// Handles a call's timer: its deadline, a retry or a hedge.
    fn on_timer(&mut self, id: CallId) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        if active.call.deadline <= self.now {
            return self.expire(id);
        }
        let (key, can_queue) = (active.key(), active.can_queue);
        if active.retry_at.take_if(|at| *at <= self.now).is_some() {
            let last = active.last;
            match self.instances.pick_retry(
                self.now,
                key.as_ref(),
                &active.tried,
                &self.config,
                &mut self.rng,
            ) {
                Ok((instance, why)) => self.send(id, instance, why),
                Err(Outcome::Overloaded { .. }) if can_queue => return self.enqueue(id),
                // Another instance may appear before the deadline; the driver waits for that.
                Err(refused @ (Outcome::Overloaded { .. } | Outcome::NoInstance)) => {
                    return self.finish(id, refused, Feedback::Abandoned);
                }
                Err(rejected) => {
                    return self.finish(id, last.unwrap_or(rejected), Feedback::Abandoned);
                }
            }
        } else if active.hedge_at.take_if(|at| *at <= self.now).is_some() {
            self.hedge(id);
        }
        self.rearm(id);
    }

    fn hedge(&mut self, id: CallId) {
        let Some(active) = self.calls.get(&id) else { return };
        let key = active.key();
        let picked = self.instances.pick_hedge(
            self.now,
            key.as_ref(),
            &active.tried,
            &self.config,
            &mut self.rng,
        );
        let Some((instance, why)) = picked else { return };
        if self.budget.withdraw(self.now, &self.config.budget) {
            self.report(Decision::Hedged { call: id });
            self.send(id, instance, why);
        } else {
            self.report(Decision::BudgetEmpty { call: id });
        }
    }

    fn expire(&mut self, id: CallId) {
        let outcome = if self.waiting.contains(&id) {
            let next = self.instances.next_free(self.now).unwrap_or(self.now);
            Outcome::Overloaded { retry_after: next.since(self.now) }
        } else {
            Outcome::DeadlineExceeded
        };
        self.finish(id, outcome, Feedback::TimedOut);
    }

    /// Ends a call. Attempts still in flight are cancelled and recorded with `feedback`.
    fn finish(&mut self, id: CallId, outcome: Outcome, feedback: Feedback) {
        let Some(active) = self.calls.remove(&id) else { return };
        self.timers.remove(&(active.timer, id));
        self.waiting.remove(&id);
        self.weight -= active.weight;
        for sent in active.running {
            self.attempts.remove(&sent.attempt);
            self.record(sent, feedback);
            self.outputs.push_back(Output::Cancel { attempt: sent.attempt });
        }
        self.outputs.push_back(Output::Done { call: id, outcome });
    }

    fn record(&mut self, sent: SentAttempt, feedback: Feedback) {
        let change = self.instances.on_end(self.now, sent, feedback, &self.config, &mut self.rng);
        self.report_transition(sent.instance, change);
    }

    fn report_transition(&mut self, instance: InstanceId, change: Option<Transition>) {
        self.outputs.extend(change.map(|change| {
            Output::Decision(match change {
                Transition::Opened(length) => Decision::BreakerOpened { instance, length },
                Transition::HalfOpened => Decision::BreakerHalfOpened { instance },
                Transition::Closed => Decision::BreakerClosed { instance },
            })
        }));
    }

    fn report(&mut self, decision: Decision) {
        self.outputs.push_back(Output::Decision(decision));
    }

    /// Sets a call's timer to its next event.
    fn rearm(&mut self, id: CallId) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        let timer = active.next_timer();
        if timer != active.timer {
            self.timers.remove(&(active.timer, id));
            self.timers.insert((timer, id));
            active.timer = timer;
        }
    }
}

impl Protocol for Balancer {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Instances(list) => self.on_instances(&list),
            Input::Call(call) => self.on_call(call, false),
            Input::Patient(call) => self.on_call(call, true),
            Input::Ended { attempt, ended } => self.on_ended(attempt, ended),
            Input::Cancel(call) => self.on_cancel(call),
            Input::BeginNow(call) => self.on_begin_now(call),
            Input::Timeout => {}
        }
        // Fire timers after handling the input, so that a reply that has already arrived prevents
        // another attempt.
        while let Some((at, call)) = self.timers.first().copied()
            && at <= self.now
        {
            self.on_timer(call);
        }
        self.dispatch_queued();
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let next = self.instances.next_free(self.now).filter(|_| !self.waiting.is_empty());
        timer.into_iter().chain(next).min()
    }
}

#[cfg(test)]
mod tests;
