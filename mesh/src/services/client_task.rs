//! The client task of one service, which owns the balancer, active calls and their sessions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use aether_core::{Protocol as _, PublicKey, Time};
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tracing::Span;

use super::{
    CallFailed, ServiceInstance,
    connector::Connector,
    metrics::Metrics,
    outbound::{self, Item, OutboundCall, SessionEvent, Sessions},
    proto::{
        balancer::{
            self, AttemptId, Balancer, CallId, Decision, Ended, Hedge, Input, InstanceId, Listed,
            Output, Target,
        },
        frame::{CallError, Code, Trace},
        session::caller::{self, Outcome},
    },
    spans,
};
use crate::{
    common::clock::{Alarm, Clock},
    identity::peer_id,
    requests::RequestSeries,
    traces,
};

/// A request from a client handle to the client task.
#[derive(Debug)]
pub(super) enum Request {
    Call(Box<NewCall>),
    /// The caller no longer wants the reply.
    Cancel {
        id: u64,
    },
    /// An item of a streamed reply was consumed.
    Consumed {
        session: u64,
        attempt: AttemptId,
        credit: usize,
    },
    Instances {
        reply: oneshot::Sender<Vec<ServiceInstance>>,
    },
}

/// A call to make.
#[derive(Debug)]
pub(super) struct NewCall {
    /// The call's id, chosen by the handle and unique within this client.
    pub(super) id: u64,
    pub(super) endpoint: Arc<str>,
    pub(super) body: Bytes,
    pub(super) deadline: Time,
    /// The deadline for an instance to accept the call. Equal to `deadline`, except for a
    /// long-running stream.
    pub(super) start_by: Time,
    pub(super) idempotent: bool,
    pub(super) fails_fast: bool,
    pub(super) target: Target,
    pub(super) hedge: Hedge,
    pub(super) trace: Option<Trace>,
    /// The span of the call's log lines.
    pub(super) span: Span,
    /// The call's span in its trace.
    pub(super) traced: traces::Span,
    pub(super) responder: Responder,
}

/// One node's result in a call to every instance.
pub(super) type PeerResult = (PublicKey, Result<Bytes, CallFailed>);

/// The channel for a call's result.
#[derive(Debug)]
pub(super) enum Responder {
    One(oneshot::Sender<Result<Bytes, CallFailed>>),
    /// The result of every instance, with its node.
    Every(oneshot::Sender<Result<Vec<PeerResult>, CallFailed>>),
    /// The items as they arrive, and the stream's final result.
    Items(mpsc::Sender<Item>, oneshot::Sender<Result<(), CallFailed>>),
}

/// State shared between a client task and the services driver.
#[derive(Debug, Default)]
pub(super) struct Shared {
    /// The number of calls waiting for an instance to be discovered.
    pub(super) waiting: AtomicUsize,
}

/// The dependencies of a client task.
pub(super) struct Parts {
    pub(super) service: Arc<str>,
    pub(super) clock: Clock,
    pub(super) metrics: Metrics,
    pub(super) balancer: balancer::Config,
    pub(super) caller: caller::Config,
    pub(super) connector: Connector,
    pub(super) instances: watch::Receiver<Vec<Listed>>,
    pub(super) shared: Arc<Shared>,
    pub(super) seed: u64,
}

pub(super) struct ClientTask {
    parts: Parts,
    balancer: Balancer,
    calls: BTreeMap<u64, ActiveCall>,
    /// Calls with no known instance, ordered by their start deadline.
    waiting: BTreeSet<(Time, u64)>,
    /// Submitted calls whose start deadline is earlier than their overall deadline.
    starting: BTreeSet<(Time, u64)>,
    attempts: BTreeMap<AttemptId, Attempt>,
    sessions: Sessions,
    /// The service's own metrics, from the first attempt on. A misspelled name never gets that far,
    /// so it takes none of the label's values.
    series: Option<Arc<RequestSeries>>,
    /// The time of the last event. It is cached because reading the clock for each call would be a
    /// noticeable part of the call's cost.
    now: Time,
}

/// A call in flight.
#[derive(Debug)]
struct ActiveCall {
    /// Boxed, to keep the entries of the call map cheap to move.
    call: Box<NewCall>,
    started: Time,
    /// The result of the last attempt.
    result: Option<(AttemptId, Result<Bytes, CallFailed>)>,
    answers: Vec<PeerResult>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    call: u64,
    session: u64,
}

impl ActiveCall {
    /// Takes the result of `attempt`, if it was the last to end.
    fn take_result(&mut self, attempt: AttemptId) -> Option<Result<Bytes, CallFailed>> {
        self.result.take_if(|(ended, _)| *ended == attempt).map(|(_, result)| result)
    }
}

impl ClientTask {
    pub(super) fn new(parts: Parts) -> Self {
        let sessions = Sessions::new(outbound::Parts {
            clock: parts.clock,
            config: parts.caller.clone(),
            connector: parts.connector.clone(),
        });
        Self {
            balancer: Balancer::new(parts.balancer.clone(), parts.seed),
            parts,
            calls: BTreeMap::new(),
            waiting: BTreeSet::new(),
            starting: BTreeSet::new(),
            attempts: BTreeMap::new(),
            sessions,
            series: None,
            now: Time::ZERO,
        }
    }

    /// Runs until all handles are dropped or the node's driver stops.
    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let mut batch = Vec::new();
        let mut alarm = Alarm::new(self.parts.clock);
        self.tick();
        self.on_instances();
        loop {
            self.drain_events();
            let wake = self.poll_timeout();
            tokio::select! {
                received = requests.recv_many(&mut batch, 64) => {
                    if received == 0 {
                        return;
                    }
                    self.tick();
                    for request in batch.drain(..) {
                        self.on_request(request);
                    }
                }
                () = self.sessions.run() => self.now = self.sessions.now(),
                changed = self.parts.instances.changed() => match changed {
                    Ok(()) => {
                        self.tick();
                        self.on_instances();
                    }
                    Err(_) => return,
                },
                () = alarm.wait(wake) => {
                    self.tick();
                    self.on_timeout();
                }
            }
        }
    }

    fn tick(&mut self) {
        self.now = self.sessions.tick();
    }

    fn poll_timeout(&self) -> Option<Time> {
        let waiting = self.waiting.first().into_iter().chain(self.starting.first());
        let waiting = waiting.map(|(start_by, _)| *start_by);
        let others = [self.balancer.poll_timeout(), self.sessions.poll_timeout()];
        waiting.chain(others.into_iter().flatten()).min()
    }

    fn on_request(&mut self, request: Request) {
        match request {
            Request::Call(call) => self.on_call(call),
            Request::Cancel { id } => {
                if let Some(active) = self.calls.get(&id)
                    && self.waiting.remove(&(active.call.start_by, id))
                {
                    self.calls.remove(&id);
                    self.count_waiting();
                }
                self.handle(Input::Cancel(CallId(id)));
            }
            Request::Consumed { session, attempt, credit } => {
                self.sessions.consumed(session, attempt, credit);
            }
            Request::Instances { reply } => {
                let _ = reply.send(self.balancer.instances().map(ServiceInstance::from).collect());
            }
        }
    }

    fn on_call(&mut self, call: Box<NewCall>) {
        let id = call.id;
        let started = self.now;
        let start_by = call.start_by;
        let active = ActiveCall { call, started, result: None, answers: Vec::new() };
        self.calls.insert(id, active);
        if self.has_instance() {
            self.submit(id);
        } else {
            self.wait(id, start_by);
        }
    }

    /// Whether the balancer knows a usable instance. Its list may lag behind the service directory.
    fn has_instance(&self) -> bool {
        self.balancer.instances().any(|instance| !instance.draining)
    }

    /// Parks a call, since an instance may still be discovered in time.
    fn wait(&mut self, id: u64, start_by: Time) {
        if self.waiting.len() >= self.parts.balancer.max_calls {
            return self.finish(id, Err(CallFailed::Busy));
        }
        self.waiting.insert((start_by, id));
        self.count_waiting();
    }

    fn count_waiting(&self) {
        self.parts.shared.waiting.store(self.waiting.len(), Ordering::Relaxed);
    }

    fn submit(&mut self, id: u64) {
        let Some(ActiveCall { call, .. }) = self.calls.get(&id) else { return };
        if call.start_by < call.deadline {
            self.starting.insert((call.start_by, id));
        }
        // Items already delivered can't be taken back, so a stream is tried only once.
        let is_stream = matches!(call.responder, Responder::Items(..));
        let input = if call.fails_fast { Input::Call } else { Input::Patient };
        let call = balancer::Call {
            id: CallId(id),
            deadline: call.deadline,
            idempotent: call.idempotent && !is_stream,
            target: call.target,
            hedge: call.hedge,
        };
        self.handle(input(call));
    }

    fn on_instances(&mut self) {
        let listed = self.parts.instances.borrow_and_update().clone();
        let peers: BTreeSet<PublicKey> = listed.iter().map(|each| each.instance.peer).collect();
        self.handle(Input::Instances(listed));
        // Calls to instances that are gone are retried elsewhere, if allowed.
        self.sessions.retain(&peers);
        if self.has_instance() {
            for (_, id) in std::mem::take(&mut self.waiting) {
                self.submit(id);
            }
            self.count_waiting();
        }
    }

    fn on_timeout(&mut self) {
        let now = self.now;
        while let Some((start_by, id)) = self.waiting.first().copied()
            && start_by <= now
        {
            self.waiting.remove(&(start_by, id));
            // An earlier attempt's error is more informative than "no instance".
            let last = self.calls.get_mut(&id).and_then(|active| active.result.take());
            self.finish(id, last.map_or_else(|| Err(self.no_instance()), |(_, result)| result));
        }
        self.count_waiting();
        while let Some((start_by, id)) = self.starting.first().copied()
            && start_by <= now
        {
            self.starting.remove(&(start_by, id));
            self.handle(Input::BeginNow(CallId(id)));
        }
        self.sessions.on_timeout();
        self.handle(Input::Timeout);
    }

    fn no_instance(&self) -> CallFailed {
        CallFailed::NoInstance { service: self.parts.service.to_string() }
    }

    /// Processes all finished attempts reported by the sessions.
    fn drain_events(&mut self) {
        while let Some(event) = self.sessions.poll_event() {
            match event {
                SessionEvent::Ended { attempt, outcome } => {
                    let (ended, result) = classify(outcome);
                    self.end_attempt(attempt, ended, result);
                }
                SessionEvent::Unreachable { attempt, reason } => {
                    let reason = reason.as_ref().to_owned();
                    let result = Err(CallFailed::Unreachable { reason });
                    self.end_attempt(attempt, Ended::NotStarted, result);
                }
            }
        }
    }

    /// Handles an attempt that ended without being cancelled.
    fn end_attempt(&mut self, attempt: AttemptId, ended: Ended, result: Result<Bytes, CallFailed>) {
        let Some(Attempt { call, .. }) = self.attempts.remove(&attempt) else { return };
        if let Some(active) = self.calls.get_mut(&call) {
            active.result = Some((attempt, result));
        }
        self.handle(Input::Ended { attempt, ended });
    }

    fn handle(&mut self, input: Input) {
        self.balancer.handle(self.now, input);
        while let Some(output) = self.balancer.poll_output() {
            self.on_output(output);
        }
    }

    fn on_output(&mut self, output: Output) {
        match output {
            Output::Attempt { call, attempt, instance, .. } => {
                self.send(call.0, attempt, instance);
            }
            Output::Cancel { attempt } => {
                if let Some(Attempt { session, .. }) = self.attempts.remove(&attempt) {
                    self.sessions.cancel(session, attempt);
                }
            }
            Output::Answer { call, attempt, instance, .. } => {
                if let Some(active) = self.calls.get_mut(&call.0)
                    && let Some(result) = active.take_result(attempt)
                {
                    active.answers.push((instance.peer, result));
                }
            }
            Output::Done { call, outcome } => self.on_done(call.0, outcome),
            Output::Decision(decision) => self.record_decision(decision),
        }
    }

    fn record_decision(&self, decision: Decision) {
        self.parts.metrics.decided(decision);
        let call = match decision {
            Decision::Picked { call, .. }
            | Decision::Retried { call, .. }
            | Decision::Hedged { call }
            | Decision::BudgetEmpty { call } => Some(call),
            _ => None,
        };
        match call.and_then(|call| self.calls.get(&call.0)) {
            Some(active) => active.call.span.in_scope(|| tracing::debug!(?decision)),
            None => tracing::debug!(service = &*self.parts.service, ?decision),
        }
    }

    fn send(&mut self, id: u64, attempt: AttemptId, instance: InstanceId) {
        let Some(ActiveCall { call, .. }) = self.calls.get_mut(&id) else { return };
        self.series.get_or_insert_with(|| self.parts.metrics.client.series(&self.parts.service));
        if call.traced.is_recording() {
            call.traced.set(spans::PEER, peer_id(&instance.peer));
        }
        let items = match &call.responder {
            Responder::Items(items, _) => Some(items.clone()),
            Responder::One(_) | Responder::Every(_) => None,
        };
        let call = caller::Call {
            service: self.parts.service.clone(),
            endpoint: call.endpoint.clone(),
            deadline: call.deadline,
            idempotent: call.idempotent,
            streaming: items.is_some(),
            trace: call.trace,
            body: call.body.clone(),
        };
        let session = self.sessions.call(instance.peer, OutboundCall { attempt, call, items });
        self.attempts.insert(attempt, Attempt { call: id, session });
    }

    fn on_done(&mut self, id: u64, outcome: balancer::Outcome) {
        let Some(active) = self.calls.get_mut(&id) else { return };
        let (start_by, is_fixed) = (active.call.start_by, active.call.target.is_fixed());
        let result = match outcome {
            balancer::Outcome::Attempted { attempt, .. } => {
                active.take_result(attempt).unwrap_or_else(|| Err(CallFailed::Lost))
            }
            balancer::Outcome::Completed => Ok(Bytes::new()),
            balancer::Outcome::DeadlineExceeded => Err(CallFailed::DeadlineExceeded),
            balancer::Outcome::Cancelled => Err(CallFailed::Cancelled),
            // The only instance has left, or is briefly unavailable.
            balancer::Outcome::NoInstance if !is_fixed => return self.wait(id, start_by),
            balancer::Outcome::NoInstance => Err(self.no_instance()),
            balancer::Outcome::Overloaded { retry_after } => {
                Err(CallFailed::Overloaded { retry_after })
            }
            balancer::Outcome::Unavailable { retry_after } => {
                Err(CallFailed::Unavailable { retry_after })
            }
            balancer::Outcome::Busy => Err(CallFailed::Busy),
        };
        self.finish(id, result);
    }

    fn finish(&mut self, id: u64, result: Result<Bytes, CallFailed>) {
        let Some(ActiveCall { mut call, started, answers, .. }) = self.calls.remove(&id) else {
            return;
        };
        self.starting.remove(&(call.start_by, id));
        let took = self.now.since(started);
        self.parts.metrics.call_seconds.observe(took.as_secs_f64());
        let outcome = result.as_ref().err().map_or("ok", CallFailed::kind);
        self.parts.metrics.called(outcome);
        match &self.series {
            Some(series) => series.record(outcome, took),
            None => self.parts.metrics.client.existing(&self.parts.service).record(outcome, took),
        }
        let result = std::mem::take(&mut call.traced).finish(result);
        if let Err(error) = &result {
            call.span.in_scope(|| tracing::debug!(%error, "call failed"));
        }
        // A dropped receiver means that the caller has cancelled.
        match call.responder {
            Responder::One(reply) => drop(reply.send(result)),
            Responder::Every(reply) if answers.is_empty() => {
                drop(reply.send(result.map(|_| Vec::new())));
            }
            Responder::Every(reply) => drop(reply.send(Ok(answers))),
            Responder::Items(_, end) => drop(end.send(result.map(|_| ()))),
        }
    }
}

/// Maps a session's outcome to the balancer's input and the caller's result.
fn classify(outcome: Outcome) -> (Ended, Result<Bytes, CallFailed>) {
    match outcome {
        Outcome::Reply(bytes) => (Ended::Ok, Ok(bytes)),
        Outcome::Ended => (Ended::Ok, Ok(Bytes::new())),
        Outcome::Failed(error) => classify_error(error),
        Outcome::Lost => (Ended::Failed, Err(CallFailed::Lost)),
        Outcome::Unsent(reason) => {
            let reason = reason.to_string();
            (Ended::NotStarted, Err(CallFailed::Unreachable { reason }))
        }
    }
}

fn classify_error(error: CallError) -> (Ended, Result<Bytes, CallFailed>) {
    let retry_after = error.retry_after.unwrap_or_default();
    match error.code {
        Code::Overloaded => {
            (Ended::Overloaded { retry_after }, Err(CallFailed::Overloaded { retry_after }))
        }
        // Another instance may have the service or endpoint.
        Code::NotFound => (Ended::NotStarted, Err(CallFailed::Refused(error))),
        Code::DeadlineExceeded => (Ended::Failed, Err(CallFailed::DeadlineExceeded)),
        Code::Application(code) => {
            let failure = super::Failure::new(code, error.message);
            (Ended::ApplicationError, Err(CallFailed::Service(failure)))
        }
        // The call would fail the same way on any instance.
        Code::Malformed | Code::Refused | Code::Dropped => {
            (Ended::ApplicationError, Err(CallFailed::Refused(error)))
        }
        _ => (Ended::Failed, Err(CallFailed::Refused(error))),
    }
}
