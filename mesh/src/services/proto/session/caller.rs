//! The calling side of a session.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aether_core::{Protocol, Time};
use bytes::Bytes;
use items::ItemReceiver;
pub use types::{Call, Config, Input, Outcome, Output, Unsent};

use super::{
    FREE_CREDIT, Fault, STREAM_CREDIT, deadline_exceeded,
    outgoing::{Kind, Outgoing},
    quota::{Assembly, Quota},
};
use crate::services::proto::frame::{CallError, Code, Frame, Payload, Request, Shape};

mod items;
mod types;

/// The caller's state machine. See the [module](self) and the rules of [sessions](super).
#[derive(Debug)]
pub struct Caller {
    config: Config,
    now: Time,
    last: u64,
    calls: BTreeMap<u64, ActiveCall>,
    deadlines: BTreeSet<(Time, u64)>,
    /// The credit still held by unread items, for each streaming call that has ended.
    unread: BTreeMap<u64, usize>,
    outgoing: Outgoing,
    reply_quota: Quota,
    stream_quota: Quota,
    is_going_away: bool,
    is_closed: bool,
    outputs: VecDeque<Output>,
}

#[derive(Debug)]
struct ActiveCall {
    deadline: Time,
    reply: Reply,
}

#[derive(Debug)]
enum Reply {
    /// The reply header hasn't arrived.
    Pending {
        streaming: bool,
    },
    Whole(Assembly),
    Items(ItemReceiver),
}

impl Caller {
    /// Creates a caller for a new stream.
    ///
    /// # Panics
    /// If the quotas in `config` can't hold one maximum-size reply and one stream, if
    /// `max_request`, `max_reply` or `stream_window` is 4 GiB or more, or if `max_unsent` is below
    /// its minimum.
    pub fn new(config: Config) -> Self {
        let largest = config.max_request.max(config.max_reply).max(config.stream_window);
        assert!(
            u32::try_from(largest).is_ok(),
            "max_request, max_reply and stream_window must fit in 32 bits"
        );
        assert!(config.reply_room >= config.max_reply, "reply_room must be at least max_reply");
        assert!(config.stream_window >= STREAM_CREDIT, "stream_window must hold the largest item");
        assert!(
            config.stream_room >= config.stream_window,
            "stream_room must be at least stream_window"
        );
        let outgoing = Outgoing::new(config.max_unsent);
        let (reply_quota, stream_quota) =
            (Quota::new(config.reply_room), Quota::new(config.stream_room));
        Self {
            config,
            now: Time::ZERO,
            last: 0,
            calls: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            unread: BTreeMap::new(),
            outgoing,
            reply_quota,
            stream_quota,
            is_going_away: false,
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

    /// Whether the session would send a new call: it isn't full, closed or draining.
    pub fn is_open(&self) -> bool {
        self.unsendable().is_none()
    }

    /// Returns the number of bytes that are buffered for delivery or reserved from the quotas.
    pub fn held_bytes(&self) -> usize {
        let held = |active: &ActiveCall| match &active.reply {
            Reply::Whole(assembly) => assembly.received().min(FREE_CREDIT),
            Reply::Pending { .. } | Reply::Items(_) => 0,
        };
        let free: usize = self.calls.values().map(held).sum();
        free + self.reply_quota.used() + self.stream_quota.used()
    }

    fn unsendable(&self) -> Option<Unsent> {
        if self.is_closed {
            Some(Unsent::Closed)
        } else if self.is_going_away {
            Some(Unsent::GoingAway)
        } else if self.calls.len() >= self.config.max_calls || self.outgoing.is_congested() {
            Some(Unsent::Full)
        } else {
            None
        }
    }

    fn send(&mut self, call: u64, payload: Payload) {
        let frame = Frame::new(call, payload);
        self.outgoing.add_unsent(&frame);
        self.outputs.push_back(Output::Send(frame));
    }

    fn on_call(&mut self, number: u64, call: Call) {
        assert!(number > self.last, "call numbers must increase");
        self.last = number;
        let remaining = call.deadline.since(self.now);
        let Call { service, endpoint, deadline, idempotent, streaming, trace, body } = call;
        let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
        let request =
            Request { service, endpoint, remaining, idempotent, streaming, trace, length };
        let outcome = if let Some(reason) = self.unsendable() {
            Outcome::Unsent(reason)
        } else if !request.has_valid_names() {
            Outcome::Unsent(Unsent::Name)
        } else if body.len() > self.config.max_request {
            Outcome::Unsent(Unsent::TooLarge)
        } else if remaining.as_millis() == 0 {
            Outcome::Failed(deadline_exceeded())
        } else if streaming && !self.stream_quota.reserve(number, self.config.stream_window) {
            Outcome::Unsent(Unsent::Full)
        } else {
            return self.start_call(number, request, deadline, body);
        };
        self.outputs.push_back(Output::Finished { call: number, outcome });
    }

    fn start_call(&mut self, call: u64, request: Request, deadline: Time, body: Bytes) {
        let reply = Reply::Pending { streaming: request.streaming };
        self.calls.insert(call, ActiveCall { deadline, reply });
        self.deadlines.insert((deadline, call));
        let extra = match request.streaming {
            true => self.config.stream_window - STREAM_CREDIT,
            false => 0,
        };
        self.send(call, Payload::Request(request));
        self.send_grant(call, extra);
        if !body.is_empty() {
            let next = self.outgoing.send_whole(call, Kind::Body, body);
            self.outputs.extend(next.map(|next| Output::Send(next.frame)));
        }
    }

    fn send_grant(&mut self, call: u64, bytes: usize) {
        if bytes > 0 {
            let bytes = u32::try_from(bytes).expect("window and reply sizes fit in 32 bits");
            self.send(call, Payload::Grant(bytes));
        }
    }

    /// Ends a call, at most once. A streaming call with unread items keeps its memory reservation.
    fn finish(&mut self, call: u64, outcome: Outcome) {
        let Some(active) = self.calls.remove(&call) else {
            return;
        };
        self.deadlines.remove(&(active.deadline, call));
        self.outgoing.remove(call);
        self.reply_quota.release(call);
        match active.reply {
            Reply::Items(items) if items.unread() > 0 => {
                self.unread.insert(call, items.unread());
            }
            _ => self.stream_quota.release(call),
        }
        self.outputs.push_back(Output::Finished { call, outcome });
        self.grant_waiting();
    }

    /// Ends a call locally and sends the server a cancellation.
    fn abandon(&mut self, call: u64, error: CallError) {
        self.send(call, Payload::Cancel);
        self.finish(call, Outcome::Failed(error));
    }

    fn on_cancel(&mut self, call: u64) {
        if self.calls.contains_key(&call) {
            self.abandon(call, CallError::new(Code::Cancelled, "cancelled by the caller"));
        }
        if self.unread.remove(&call).is_some() {
            self.stream_quota.release(call);
        }
    }

    fn on_consumed(&mut self, call: u64, credit: usize) {
        if let Some(ActiveCall { reply: Reply::Items(items), .. }) = self.calls.get_mut(&call) {
            let grant = items.consume(credit);
            self.send_grant(call, grant);
        } else if let Some(unread) = self.unread.get_mut(&call) {
            *unread = unread.saturating_sub(credit);
            if *unread == 0 {
                self.unread.remove(&call);
                self.stream_quota.release(call);
            }
        }
    }

    /// Grants credit to the single replies waiting for quota, in order.
    fn grant_waiting(&mut self) {
        while let Some((call, bytes)) = self.reply_quota.grant_next() {
            let reply = self.calls.get_mut(&call).map(|active| &mut active.reply);
            let Some(Reply::Whole(assembly)) = reply else {
                unreachable!("only a reply being received waits for buffer space")
            };
            assembly.grant(bytes);
            self.send_grant(call, bytes);
        }
    }

    fn on_frame(&mut self, Frame { call, payload }: Frame) -> Result<(), Fault> {
        match payload {
            Payload::GoingAway => {
                if !self.is_going_away {
                    self.is_going_away = true;
                    self.outputs.push_back(Output::GoingAway);
                }
                return Ok(());
            }
            Payload::Request(_) | Payload::Chunk(_) | Payload::Cancel => {
                return Err(Fault::Direction);
            }
            _ if call == 0 || call > self.last => return Err(Fault::NoCall),
            _ => {}
        }
        let Some(active) = self.calls.get_mut(&call) else {
            return Ok(());
        };
        match (payload, &mut active.reply) {
            (Payload::Grant(bytes), _) => self.outgoing.grant(call, bytes)?,
            (Payload::Reply(Err(error)), Reply::Pending { .. }) => {
                self.finish(call, Outcome::Failed(error));
            }
            (Payload::Reply(Ok(shape)), Reply::Pending { streaming }) => {
                let streaming = *streaming;
                self.on_head(call, shape, streaming)?;
            }
            (Payload::Part(piece), Reply::Whole(assembly)) => {
                assembly.push(piece)?;
                if assembly.is_complete() {
                    let reply = assembly.take();
                    self.finish(call, Outcome::Reply(reply));
                }
            }
            (Payload::Part(piece), Reply::Items(items)) => items.on_part(piece)?,
            (Payload::Item(piece), Reply::Items(items)) => {
                let (item, credit) = items.on_item(piece)?;
                self.outputs.push_back(Output::Item { call, item, credit });
            }
            (Payload::End(None), Reply::Items(items)) if !items.has_partial() => {
                self.finish(call, Outcome::Ended);
            }
            (Payload::End(Some(error)), Reply::Items(_) | Reply::Whole(_)) => {
                self.finish(call, Outcome::Failed(error));
            }
            _ => return Err(Fault::Sequence),
        }
        Ok(())
    }

    fn on_head(&mut self, call: u64, shape: Shape, streaming: bool) -> Result<(), Fault> {
        let reply = match shape {
            Shape::Items if streaming => Reply::Items(ItemReceiver::new(self.config.stream_window)),
            Shape::Whole(length) if !streaming => {
                let length = length as usize;
                if length > self.config.max_reply {
                    let message =
                        format!("reply too large: {length} bytes exceed the caller's limit");
                    self.abandon(call, CallError::new(Code::Dropped, message));
                    return Ok(());
                }
                if length == 0 {
                    self.finish(call, Outcome::Reply(Bytes::new()));
                    return Ok(());
                }
                let assembly = Assembly::new(length);
                if assembly.ungranted() > 0 {
                    self.reply_quota.enqueue(call, assembly.ungranted());
                }
                Reply::Whole(assembly)
            }
            Shape::Items | Shape::Whole(_) => return Err(Fault::Sequence),
        };
        if let Some(active) = self.calls.get_mut(&call) {
            active.reply = reply;
        }
        self.grant_waiting();
        Ok(())
    }

    fn on_timeout(&mut self) {
        while let Some((deadline, call)) = self.deadlines.first().copied()
            && deadline <= self.now
        {
            self.abandon(call, deadline_exceeded());
        }
    }

    fn close(&mut self, fault: Option<Fault>) {
        self.is_closed = true;
        self.reply_quota.clear();
        for call in self.calls.keys().copied().collect::<Vec<_>>() {
            self.finish(call, Outcome::Lost);
        }
        self.outgoing.clear();
        if let Some(fault) = fault {
            self.outputs.push_back(Output::Close { fault });
        }
    }
}

impl Protocol for Caller {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Time, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Call { number, call } => self.on_call(number, call),
            Input::Cancel { call } => self.on_cancel(call),
            Input::Consumed { call, credit } => self.on_consumed(call, credit),
            Input::Sent { weight } => self.outgoing.on_sent(weight),
            _ if self.is_closed => {}
            Input::Received(frame) => {
                // Expire calls first, so a late frame isn't delivered even if the timer lags.
                self.on_timeout();
                if let Err(fault) = self.on_frame(frame) {
                    self.close(Some(fault));
                }
            }
            Input::Broken(error) => self.close(Some(error.into())),
            Input::Closed => self.close(None),
            Input::Timeout => self.on_timeout(),
        }
        while let Some(next) = self.outgoing.next() {
            self.outputs.push_back(Output::Send(next.frame));
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Time> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}
