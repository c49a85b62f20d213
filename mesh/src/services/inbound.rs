//! The task serving one inbound session.

use std::{collections::BTreeMap, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use aether_core::{Protocol as _, Time};
use aether_task::JoinSet;
use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use libp2p::PeerId;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{AbortHandle, JoinError},
};
use tracing::Instrument as _;

use super::{
    Context,
    inline_policy::InlinePolicy,
    metrics::{self, Metrics},
    outbound::MAX_FRAME_BATCH,
    proto::{
        frame::{CallError, Code, Request},
        session::{
            Server,
            server::{Config, Ending, Input, Output},
        },
    },
    registry::{CallPermit, ServiceRegistry},
    service::{Endpoint, RawCall, RawItems},
    spans,
};
use crate::{
    common::clock::{Alarm, Clock},
    streams::framed::{Framed, IoEvent, Pipe},
    traces::Span,
};

/// Capacity of the queue of handler items, shared by all calls of a session.
const QUEUE: usize = 64;

/// Maximum number of finished handlers processed in one batch, after the first.
const MAX_HANDLER_BATCH: usize = 256;

/// How long a reply is assumed to be on its way. A stopping node waits this long for a caller that
/// has just had one to close the session, because closing the connection discards unsent data.
const REPLY_TRANSIT: Duration = Duration::from_secs(2);

/// An item sent by a handler.
#[derive(Debug)]
pub(super) struct HandlerItem {
    pub(super) call: u64,
    pub(super) item: Bytes,
    /// Signalled when there is capacity for another item. Dropped when the call ends.
    pub(super) ack: oneshot::Sender<()>,
}

/// The result of a handler.
#[derive(Debug)]
enum HandlerResult {
    Reply(Bytes),
    /// All items are sent.
    Items,
    Failed(CallError),
}

/// The dependencies shared by a node's inbound sessions.
#[derive(Clone, Debug)]
pub(super) struct Parts {
    pub(super) registry: Arc<ServiceRegistry>,
    pub(super) clock: Clock,
    pub(super) metrics: Metrics,
    pub(super) config: Config,
    /// Becomes true when the node starts draining.
    pub(super) draining: watch::Receiver<bool>,
}

pub(super) struct ServerSession {
    parts: Parts,
    caller: PeerId,
    server: Server,
    frames: Framed,
    calls: BTreeMap<u64, ActiveCall>,
    handlers: JoinSet<(u64, HandlerResult)>,
    inline: InlinePolicy,
    items: (mpsc::Sender<HandlerItem>, mpsc::Receiver<HandlerItem>),
    is_closed: bool,
    /// Until this time the last reply may not have arrived.
    in_transit_until: Time,
    /// The time of the last event or inline poll.
    now: Time,
}

/// A call that was admitted.
struct ActiveCall {
    permit: CallPermit,
    endpoint: Endpoint,
    context: Context,
    span: Span,
    handler: Option<AbortHandle>,
    /// Set while the handler waits for capacity for its next item.
    waiting: Option<oneshot::Sender<()>>,
}

impl ServerSession {
    pub(super) fn new(parts: Parts, caller: PeerId, pipe: Box<dyn Pipe>) -> Self {
        Self {
            server: Server::new(parts.config.clone()),
            parts,
            caller,
            frames: Framed::new(pipe),
            calls: BTreeMap::new(),
            handlers: JoinSet::new(),
            inline: InlinePolicy::default(),
            items: mpsc::channel(QUEUE),
            is_closed: false,
            in_transit_until: Time::ZERO,
            now: Time::ZERO,
        }
    }

    /// Runs until the stream closes, or the node is draining and all calls have ended. Returns
    /// whether the caller violated the protocol.
    pub(super) async fn run(mut self) -> bool {
        let mut draining = self.parts.draining.clone();
        let mut is_draining = false;
        let mut is_faulty = false;
        let mut alarm = Alarm::new(self.parts.clock);
        while !self.is_closed {
            let wake = self.server.poll_timeout();
            let is_reading = self.server.is_reading();
            tokio::select! {
                happened = self.frames.run(is_reading) => {
                    self.tick();
                    is_faulty |= self.on_stream(happened);
                }
                Some(ended) = self.handlers.join_next(), if !self.handlers.is_empty() => {
                    self.tick();
                    self.on_handled(ended);
                    // Batch the handlers that have finished, to write their replies together.
                    for _ in 0..MAX_HANDLER_BATCH {
                        let Some(ended) = self.handlers.try_join_next() else { break };
                        self.on_handled(ended);
                    }
                }
                Some(item) = self.items.1.recv() => {
                    self.tick();
                    self.on_item(item);
                }
                _ = draining.wait_for(|draining| *draining), if !is_draining => {
                    is_draining = true;
                    self.tick();
                    self.handle(Input::Drain);
                }
                () = alarm.wait(wake) => {
                    self.tick();
                    self.handle(Input::Timeout);
                }
            }
            is_faulty |= self.drive();
        }
        if !is_faulty {
            self.frames.finish().await;
            if is_draining && self.now < self.in_transit_until {
                let _ = tokio::time::timeout(REPLY_TRANSIT, self.frames.read_to_end()).await;
            }
        }
        is_faulty
    }

    fn tick(&mut self) {
        self.now = self.parts.clock.now();
    }

    fn handle(&mut self, input: Input) {
        self.server.handle(self.now, input);
    }

    /// Handles a stream event. Returns whether the caller violated the protocol.
    fn on_stream(&mut self, happened: IoEvent) -> bool {
        match happened {
            IoEvent::Sent(weight) => self.handle(Input::Sent { weight }),
            IoEvent::Closed => {
                self.handle(Input::Closed);
                self.is_closed = true;
            }
            IoEvent::Received => {
                let mut is_faulty = false;
                for _ in 0..MAX_FRAME_BATCH {
                    match self.frames.next() {
                        Ok(Some(frame)) => self.handle(Input::Received(frame)),
                        Ok(None) => return is_faulty,
                        Err(error) => {
                            self.handle(Input::Broken(error));
                            return is_faulty;
                        }
                    }
                    // Process the protocol's outputs after each frame. Otherwise each session could
                    // accumulate the outputs of a thousand short frames, which use far more memory
                    // than the frames.
                    is_faulty |= self.drive();
                }
                return is_faulty;
            }
        }
        false
    }

    fn on_handled(&mut self, ended: Result<(u64, HandlerResult), JoinError>) {
        // An aborted handler has no result, and its call has already ended.
        if let Ok((call, answer)) = ended {
            self.on_result(call, answer);
        }
    }

    fn on_result(&mut self, call: u64, answer: HandlerResult) {
        let Some(active) = self.calls.get_mut(&call) else { return };
        active.permit.record_latency(self.now);
        let input = match answer {
            HandlerResult::Reply(reply)
                if !self.parts.registry.reserve_reply(&mut active.permit, reply.len()) =>
            {
                let message = "the node has no buffer space for the reply";
                Input::Fail { call, error: CallError::new(Code::Dropped, message) }
            }
            HandlerResult::Reply(reply) => Input::Reply { call, reply },
            HandlerResult::Items => Input::End { call },
            HandlerResult::Failed(error) => Input::Fail { call, error },
        };
        if let Input::Fail { error, .. } = &input {
            active.span.fail(error);
        }
        self.handle(input);
    }

    fn on_item(&mut self, HandlerItem { call, item, ack }: HandlerItem) {
        if !self.calls.contains_key(&call) {
            return;
        }
        self.handle(Input::Item { call, item });
        let has_capacity = self.server.has_room(call);
        let Some(active) = self.calls.get_mut(&call) else { return };
        if has_capacity {
            let _ = ack.send(());
        } else {
            active.waiting = Some(ack);
        }
    }

    /// Executes the protocol's outputs. Returns whether the caller violated the protocol.
    fn drive(&mut self) -> bool {
        let mut is_faulty = false;
        while let Some(output) = self.server.poll_output() {
            match output {
                Output::Send(frame) => self.frames.push(&frame),
                Output::Arrived { call, request, deadline } => {
                    self.on_arrived(call, &request, deadline);
                }
                Output::Start { call, body } => self.start(call, body),
                Output::Room { call } => {
                    let active = self.calls.get_mut(&call);
                    if let Some(ack) = active.and_then(|active| active.waiting.take()) {
                        let _ = ack.send(());
                    }
                }
                Output::Ended { call, ending } => self.on_ended(call, ending),
                Output::Drained => self.is_closed = true,
                Output::Close { fault } => {
                    tracing::debug!(
                        peer = %self.caller,
                        %fault,
                        "closing session: protocol violation"
                    );
                    (self.is_closed, is_faulty) = (true, true);
                }
            }
        }
        is_faulty
    }

    fn on_arrived(&mut self, call: u64, request: &Request, deadline: Time) {
        let input = match self.parts.registry.admit(self.now, self.caller, request) {
            Err(error) => {
                self.parts.metrics.refused(error.code);
                Input::Fail { call, error }
            }
            Ok((permit, endpoint)) => {
                let deadline = self.parts.clock.instant(deadline);
                let span = spans::server(self.caller, request);
                let context = Context { deadline, trace: request.trace, parent: span.context() };
                let active =
                    ActiveCall { permit, endpoint, context, span, handler: None, waiting: None };
                self.calls.insert(call, active);
                Input::Admit { call }
            }
        };
        self.handle(input);
    }

    fn start(&mut self, call: u64, body: Bytes) {
        let Some(active) = self.calls.get_mut(&call) else { return };
        let context = active.context;
        let raw = RawCall { body, caller: self.caller, context };
        let (endpoint, session) = (active.endpoint.clone(), self.items.0.clone());
        let answer = async move {
            match endpoint {
                Endpoint::Reply(handler) => handler(raw).await.map(HandlerResult::Reply),
                Endpoint::Items(handler) => {
                    let items = RawItems { call, session };
                    handler(raw, items).await.map(|()| HandlerResult::Items)
                }
            }
        };
        let service = active.permit.instance.name.as_str();
        let trace = context.trace.map(tracing::field::display);
        let span = tracing::debug_span!("handle", service, caller = %self.caller, trace);
        let answer = context.enter(active.span.scope(answer));
        let caught = AssertUnwindSafe(answer).catch_unwind().instrument(span);
        let handler = async move {
            let answer = caught.await.unwrap_or_else(|panic| {
                let message = panic_message(&*panic);
                tracing::error!(message, "a handler panicked");
                Err(CallError::new(Code::Panicked, message))
            });
            (call, answer.unwrap_or_else(HandlerResult::Failed))
        };
        self.run_handler(call, Box::pin(handler));
    }

    /// Polls a handler inline if the policy allows, and spawns it unless it completes.
    fn run_handler(&mut self, call: u64, mut handler: BoxFuture<'static, (u64, HandlerResult)>) {
        if self.inline.should_inline() {
            let started = self.now;
            // This poll has a no-op waker; the spawned task polls again.
            let done = (&mut handler).now_or_never();
            self.tick();
            self.inline.record(self.now.since(started));
            if let Some((call, answer)) = done {
                return self.on_result(call, answer);
            }
        }
        if let Some(active) = self.calls.get_mut(&call) {
            active.handler = Some(self.handlers.spawn(handler));
        }
    }

    fn on_ended(&mut self, call: u64, ending: Ending) {
        self.in_transit_until = self.now + REPLY_TRANSIT;
        // A call that was never admitted has already been counted as refused.
        let Some(mut active) = self.calls.remove(&call) else { return };
        if let Some(handler) = active.handler {
            handler.abort();
        }
        let outcome = metrics::outcome(ending);
        // A handler's failure has set a better message.
        if !matches!(ending, Ending::Replied | Ending::Failed) {
            active.span.fail(outcome);
        }
        let metrics = &self.parts.metrics;
        metrics.handled(outcome);
        let instance = &active.permit.instance;
        let series = instance.series.get_or_init(|| metrics.server.series(&instance.name));
        series.record(outcome, self.now.since(active.permit.started));
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("the handler panicked").to_owned()
}
