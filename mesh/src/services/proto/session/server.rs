//! The serving side of a session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::{Protocol, Time};
use bytes::Bytes;
pub use types::{Config, Ending, Input, Output};

use super::{
    FREE_CREDIT, Fault, ITEM_OVERHEAD, MAX_ITEM, deadline_exceeded,
    outgoing::{Kind, Outgoing, ReadyFrame},
    quota::{Assembly, Quota},
};
use crate::services::proto::frame::{CallError, Code, Frame, Payload, Request, Shape};

mod types;

/// A stream's handler must wait once its queued items cost this many bytes. The last item queued
/// may exceed the limit.
const STREAM_BUFFER: usize = 64 * 1024;

/// Bytes of `send_room` reserved per stream.
const STREAM_QUOTA: usize = STREAM_BUFFER + MAX_ITEM + ITEM_OVERHEAD;

/// The server's state machine. See the [module](self) and the rules of [sessions](super).
#[derive(Debug)]
pub struct Server {
    config: Config,
    now: Time,
    last: u64,
    calls: BTreeMap<u64, ActiveCall>,
    deadlines: BTreeSet<(Time, u64)>,
    outgoing: Outgoing,
    request_quota: Quota,
    send_quota: Quota,
    drain: Drain,
    is_closed: bool,
    outputs: VecDeque<Output>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Drain {
    No,
    Requested,
    Done,
}

#[derive(Debug)]
struct ActiveCall {
    deadline: Time,
    streaming: bool,
    stage: Stage,
    /// Whether the reply header has been sent.
    has_head: bool,
    /// Whether the handler is waiting for [`Output::Room`].
    is_full: bool,
    /// The outcome to report once everything is sent.
    ending: Ending,
}

#[derive(Debug)]
enum Stage {
    /// The driver hasn't decided on admission yet.
    Admitting(Assembly),
    Receiving(Assembly),
    /// The handler is running and holds this many request bytes.
    Running(usize),
    /// The handler is done.
    Sending,
}

impl Server {
    /// Creates a server for a new stream.
    ///
    /// # Panics
    /// If the quota in `config` can't hold one maximum-size request, that size is 4 GiB or more, or
    /// `max_unsent` is below its minimum.
    pub fn new(config: Config) -> Self {
        assert!(
            config.request_room >= config.max_request,
            "request_room must be at least max_request"
        );
        assert!(u32::try_from(config.max_request).is_ok(), "max_request must fit in 32 bits");
        let outgoing = Outgoing::new(config.max_unsent);
        let (request_quota, send_quota) =
            (Quota::new(config.request_room), Quota::new(config.send_room));
        Self {
            config,
            now: Time::ZERO,
            last: 0,
            calls: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            outgoing,
            request_quota,
            send_quota,
            drain: Drain::No,
            is_closed: false,
            outputs: VecDeque::new(),
        }
    }

    /// Returns the number of calls in progress.
    pub fn len(&self) -> usize {
        self.calls.len()
    }

    /// Whether no call is in progress.
    pub fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Whether the driver should read from the stream. Returns false to apply backpressure to a
    /// caller that sends requests without reading the replies.
    pub const fn is_reading(&self) -> bool {
        !self.outgoing.is_congested()
    }

    /// Whether the handler may send an item. If not, [`Output::Room`] signals when it may, unless
    /// the call ends first.
    pub fn has_room(&self, call: u64) -> bool {
        self.outgoing.queued(call) < STREAM_BUFFER
    }

    /// Returns the number of bytes that unfinished handlers hold, that are reserved from the
    /// quotas, or that are waiting to be sent.
    pub fn held_bytes(&self) -> usize {
        let held = |active: &ActiveCall| match &active.stage {
            Stage::Admitting(body) | Stage::Receiving(body) => body.received().min(FREE_CREDIT),
            Stage::Running(length) => (*length).min(FREE_CREDIT),
            Stage::Sending => 0,
        };
        let free: usize = self.calls.values().map(held).sum();
        free + self.request_quota.used() + self.send_quota.used()
    }

    fn send(&mut self, call: u64, payload: Payload) {
        let frame = Frame::new(call, payload);
        self.outgoing.add_unsent(&frame);
        self.outputs.push_back(Output::Send(frame));
    }

    fn on_request(&mut self, call: u64, request: Request) -> Result<(), Fault> {
        if call <= self.last {
            return Err(Fault::Number);
        }
        self.last = call;
        let length = request.length as usize;
        let error = if self.drain != Drain::No {
            CallError::new(Code::Overloaded, "the server is shutting down")
        } else if length > self.config.max_request {
            CallError::new(Code::Malformed, format!("request body too large: {length} bytes"))
        } else if self.calls.len() >= self.config.max_calls {
            self.overloaded("too many calls are in progress")
        } else if request.streaming && !self.send_quota.reserve(call, STREAM_QUOTA) {
            self.overloaded("too many streams are in progress")
        } else {
            self.accept(call, request);
            return Ok(());
        };
        self.send(call, Payload::Reply(Err(error)));
        Ok(())
    }

    fn overloaded(&self, message: &str) -> CallError {
        let retry_after = Some(self.config.retry_after);
        CallError { retry_after, ..CallError::new(Code::Overloaded, message) }
    }

    fn accept(&mut self, call: u64, request: Request) {
        let deadline = self.now + request.remaining.min(self.config.max_deadline);
        if request.streaming {
            // Start now, because the caller may grant credit before the first item.
            self.outgoing.start_items(call);
        }
        let active = ActiveCall {
            deadline,
            streaming: request.streaming,
            stage: Stage::Admitting(Assembly::new(request.length as usize)),
            has_head: false,
            is_full: false,
            ending: Ending::Replied,
        };
        self.calls.insert(call, active);
        self.deadlines.insert((deadline, call));
        self.outputs.push_back(Output::Arrived { call, request, deadline });
    }

    fn on_admit(&mut self, call: u64) {
        let Some(active) = self.calls.get_mut(&call) else {
            return;
        };
        active.stage = match std::mem::replace(&mut active.stage, Stage::Sending) {
            Stage::Admitting(body) => {
                if body.ungranted() > 0 {
                    self.request_quota.enqueue(call, body.ungranted());
                }
                Stage::Receiving(body)
            }
            stage => stage,
        };
        self.grant_waiting();
        self.start_if_complete(call);
    }

    fn start_if_complete(&mut self, call: u64) {
        if let Some(active) = self.calls.get_mut(&call)
            && let Stage::Receiving(body) = &mut active.stage
            && body.is_complete()
        {
            let body = body.take();
            active.stage = Stage::Running(body.len());
            self.outputs.push_back(Output::Start { call, body });
        }
    }

    /// Grants credit to the bodies waiting for quota, in order.
    fn grant_waiting(&mut self) {
        while let Some((call, bytes)) = self.request_quota.grant_next() {
            let stage = self.calls.get_mut(&call).map(|active| &mut active.stage);
            let Some(Stage::Receiving(body)) = stage else {
                unreachable!("only a body being received waits for buffer space")
            };
            body.grant(bytes);
            let bytes = u32::try_from(bytes).expect("a request is smaller than 4 GiB");
            self.send(call, Payload::Grant(bytes));
        }
    }

    fn on_chunk(&mut self, call: u64, piece: Bytes) -> Result<(), Fault> {
        let Some(active) = self.calls.get_mut(&call) else {
            return Ok(());
        };
        match &mut active.stage {
            Stage::Admitting(body) => body.push(piece)?,
            Stage::Receiving(body) => {
                body.push(piece)?;
                self.start_if_complete(call);
            }
            // The body was already complete.
            Stage::Running(_) | Stage::Sending => return Err(Fault::Length),
        }
        Ok(())
    }

    /// Returns the call's state if its handler is running.
    fn running(&mut self, call: u64) -> Option<&mut ActiveCall> {
        self.calls.get_mut(&call).filter(|active| matches!(active.stage, Stage::Running(_)))
    }

    fn on_reply(&mut self, call: u64, reply: Bytes) {
        let Some(active) = self.running(call) else {
            return;
        };
        if active.streaming {
            self.on_item(call, reply);
            return self.on_end(call);
        }
        let reserved =
            u32::try_from(reply.len()).ok().filter(|_| self.send_quota.reserve(call, reply.len()));
        let Some(length) = reserved else {
            let message = format!("no buffer space for a reply of {} bytes", reply.len());
            return self.fail(call, CallError::new(Code::Dropped, message));
        };
        self.send(call, Payload::Reply(Ok(Shape::Whole(length))));
        if length == 0 {
            return self.end(call, Ending::Replied);
        }
        let next = self.outgoing.send_whole(call, Kind::Reply, reply);
        self.handler_done(call, true, Ending::Replied);
        next.into_iter().for_each(|next| self.emit(next));
    }

    fn on_item(&mut self, call: u64, item: Bytes) {
        let has_capacity = self.has_room(call);
        let Some(active) = self.running(call) else {
            return;
        };
        if !active.streaming || !has_capacity || item.len() > MAX_ITEM {
            let message = format!("no buffer space for a stream item of {} bytes", item.len());
            return self.fail(call, CallError::new(Code::Dropped, message));
        }
        self.send_stream_head(call);
        self.outgoing.push(call, item);
        self.flush();
        let has_capacity = self.has_room(call);
        if let Some(active) = self.calls.get_mut(&call) {
            active.is_full = !has_capacity;
        }
    }

    fn on_end(&mut self, call: u64) {
        match self.running(call) {
            Some(active) if active.streaming => {
                self.send_stream_head(call);
                self.outgoing.end(call, None);
                self.handler_done(call, true, Ending::Replied);
            }
            Some(_) => {
                self.fail(call, CallError::new(Code::Dropped, "the handler returned no reply"))
            }
            None => {}
        }
    }

    fn send_stream_head(&mut self, call: u64) {
        if let Some(active) = self.calls.get_mut(&call)
            && !active.has_head
        {
            active.has_head = true;
            self.send(call, Payload::Reply(Ok(Shape::Items)));
        }
    }

    /// Marks the handler as done and releases the request's quota. The call stays active until its
    /// reply is sent.
    fn handler_done(&mut self, call: u64, has_head: bool, ending: Ending) {
        if let Some(active) = self.calls.get_mut(&call) {
            (active.stage, active.has_head, active.ending) = (Stage::Sending, has_head, ending);
            active.is_full = false;
        }
        self.request_quota.release(call);
        self.grant_waiting();
    }

    /// Fails a call with the driver's or handler's error. Earlier items are still sent.
    fn fail(&mut self, call: u64, error: CallError) {
        match self.calls.get(&call) {
            Some(ActiveCall { stage: Stage::Sending, .. }) | None => {}
            Some(ActiveCall { has_head: true, .. }) => {
                self.outgoing.end(call, Some(error));
                self.handler_done(call, true, Ending::Failed);
            }
            Some(_) => {
                self.send(call, Payload::Reply(Err(error)));
                self.end(call, Ending::Failed);
            }
        }
    }

    /// Ends a call, at most once.
    fn end(&mut self, call: u64, ending: Ending) {
        let Some(active) = self.calls.remove(&call) else {
            return;
        };
        self.deadlines.remove(&(active.deadline, call));
        self.outgoing.remove(call);
        self.request_quota.release(call);
        self.send_quota.release(call);
        self.outputs.push_back(Output::Ended { call, ending });
        self.grant_waiting();
    }

    fn on_timeout(&mut self) {
        while let Some((deadline, call)) = self.deadlines.first().copied()
            && deadline <= self.now
        {
            let has_head = self.calls.get(&call).is_some_and(|active| active.has_head);
            let error = deadline_exceeded();
            self.send(
                call,
                match has_head {
                    true => Payload::End(Some(error)),
                    false => Payload::Reply(Err(error)),
                },
            );
            self.end(call, Ending::DeadlineExceeded);
        }
    }

    fn on_frame(&mut self, Frame { call, payload }: Frame) -> Result<(), Fault> {
        match payload {
            Payload::Request(request) => return self.on_request(call, request),
            Payload::Chunk(_) | Payload::Cancel | Payload::Grant(_) => {}
            _ => return Err(Fault::Direction),
        }
        if call == 0 || call > self.last {
            return Err(Fault::NoCall);
        }
        match payload {
            Payload::Chunk(piece) => self.on_chunk(call, piece)?,
            Payload::Grant(bytes) => self.outgoing.grant(call, bytes)?,
            _ => self.end(call, Ending::Cancelled),
        }
        Ok(())
    }

    fn on_drain(&mut self) {
        if self.drain == Drain::No {
            self.drain = Drain::Requested;
            self.send(0, Payload::GoingAway);
        }
    }

    fn close(&mut self, fault: Option<Fault>) {
        self.is_closed = true;
        self.request_quota.clear();
        for call in self.calls.keys().copied().collect::<Vec<_>>() {
            self.end(call, Ending::Lost);
        }
        self.outgoing.clear();
        if let Some(fault) = fault {
            self.outputs.push_back(Output::Close { fault });
        }
    }

    fn emit(&mut self, ReadyFrame { frame, is_last }: ReadyFrame) {
        let call = frame.call;
        self.outputs.push_back(Output::Send(frame));
        let can_resume = self.outgoing.queued(call) < STREAM_BUFFER / 2;
        let Some(active) = self.calls.get_mut(&call) else { return };
        let ending = active.ending;
        if active.is_full && can_resume {
            active.is_full = false;
            self.outputs.push_back(Output::Room { call });
        }
        if is_last {
            self.end(call, ending);
        }
    }

    /// Emits all frames that may be sent now.
    fn flush(&mut self) {
        while let Some(next) = self.outgoing.next() {
            self.emit(next);
        }
        if self.drain == Drain::Requested && self.calls.is_empty() {
            self.drain = Drain::Done;
            self.outputs.push_back(Output::Drained);
        }
    }
}

impl Protocol for Server {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        if self.is_closed {
            return;
        }
        // Expire calls first, so a late reply isn't sent even if the timer lags.
        self.on_timeout();
        match input {
            Input::Admit { call } => self.on_admit(call),
            Input::Fail { call, error } => self.fail(call, error),
            Input::Reply { call, reply } => self.on_reply(call, reply),
            Input::Item { call, item } => self.on_item(call, item),
            Input::End { call } => self.on_end(call),
            Input::Received(frame) => {
                if let Err(fault) = self.on_frame(frame) {
                    self.close(Some(fault));
                }
            }
            Input::Broken(error) => self.close(Some(error.into())),
            Input::Drain => self.on_drain(),
            Input::Closed => self.close(None),
            Input::Sent { weight } => self.outgoing.on_sent(weight),
            Input::Timeout => {}
        }
        if !self.is_closed {
            self.flush();
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}
