//! Outbound sessions: one stream per serving node, all driven by the client task.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::poll_fn,
    mem,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use aether_core::{Protocol as _, PublicKey, Time};
use aether_task::JoinSet;
use bytes::Bytes;
use tokio::sync::mpsc;

use super::{
    connector::Connector,
    proto::{
        balancer::AttemptId,
        session::{
            Caller,
            caller::{Call, Config, Input, Outcome, Output},
        },
    },
    wake_set::WakeSet,
};
use crate::{
    common::clock::Clock,
    identity::peer_id,
    streams::framed::{Framed, IoEvent, Pipe},
};

/// Maximum number of frames processed before their outputs are flushed.
pub(super) const MAX_FRAME_BATCH: usize = 32;

/// A call to make in a session. The attempt id is used as the call number.
#[derive(Debug)]
pub(super) struct OutboundCall {
    pub(super) attempt: AttemptId,
    pub(super) call: Call,
    /// The channel for items, if the reply is streamed.
    pub(super) items: Option<mpsc::Sender<Item>>,
}

/// An item of a streamed reply, with the ids that its consumer needs to return flow control credit.
#[derive(Debug)]
pub(super) struct Item {
    pub(super) bytes: Bytes,
    pub(super) session: u64,
    pub(super) attempt: AttemptId,
    pub(super) credit: usize,
}

/// An event reporting the end of an attempt.
#[derive(Debug)]
pub(super) enum SessionEvent {
    Ended {
        attempt: AttemptId,
        outcome: Outcome,
    },
    /// The stream couldn't be opened. The attempt wasn't sent.
    Unreachable {
        attempt: AttemptId,
        reason: Arc<str>,
    },
}

/// The dependencies shared by a client's sessions.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) clock: Clock,
    pub(super) config: Config,
    pub(super) connector: Connector,
}

/// An opened stream, or the reason it couldn't be opened.
type OpenedPipe = Result<Box<dyn Pipe>, String>;

/// All sessions of a client.
pub(super) struct Sessions {
    parts: Parts,
    all: BTreeMap<u64, Session>,
    /// The session that accepts new calls, for each node.
    current: BTreeMap<PublicKey, u64>,
    last: u64,
    opening: JoinSet<(u64, OpenedPipe)>,
    closing: JoinSet<()>,
    wake_set: Arc<WakeSet>,
    events: VecDeque<SessionEvent>,
    /// See [`tick`](Self::tick).
    now: Time,
}

struct Session {
    peer: PublicKey,
    state: State,
}

enum State {
    /// The stream is being opened, and these calls are waiting for it.
    Opening(Vec<OutboundCall>),
    Open(Box<OpenSession>),
}

impl Sessions {
    pub(super) fn new(parts: Parts) -> Self {
        Self {
            parts,
            all: BTreeMap::new(),
            current: BTreeMap::new(),
            last: 0,
            opening: JoinSet::new(),
            closing: JoinSet::new(),
            wake_set: Arc::default(),
            events: VecDeque::new(),
            now: Time::ZERO,
        }
    }

    /// Reads the clock, and caches the time for all work until the next tick.
    pub(super) fn tick(&mut self) -> Time {
        self.now = self.parts.clock.now();
        self.now
    }

    /// Returns the time of the last tick.
    pub(super) const fn now(&self) -> Time {
        self.now
    }

    /// Calls a node, opening a session if necessary. Returns the session's number.
    pub(super) fn call(&mut self, peer: PublicKey, outbound: OutboundCall) -> u64 {
        let number = match self.current.get(&peer) {
            Some(number) => *number,
            None => self.open(peer),
        };
        match self.all.get_mut(&number).map(|session| &mut session.state) {
            Some(State::Opening(queued)) => queued.push(outbound),
            Some(State::Open(open)) => {
                open.call(self.now, outbound);
                self.drive(number);
            }
            None => unreachable!("a closed session is never the current one"),
        }
        number
    }

    /// Cancels a call.
    pub(super) fn cancel(&mut self, number: u64, attempt: AttemptId) {
        match self.all.get_mut(&number).map(|session| &mut session.state) {
            Some(State::Opening(queued)) => queued.retain(|outbound| outbound.attempt != attempt),
            Some(State::Open(_)) => self.handle(number, Input::Cancel { call: attempt.0 }),
            None => {}
        }
    }

    /// Returns a consumed item's flow control credit to its session.
    pub(super) fn consumed(&mut self, number: u64, attempt: AttemptId, credit: usize) {
        self.handle(number, Input::Consumed { call: attempt.0, credit });
    }

    /// Closes the sessions to nodes not in `peers`. Their calls are lost.
    pub(super) fn retain(&mut self, peers: &BTreeSet<PublicKey>) {
        let gone = self.all.iter().filter(|(_, session)| !peers.contains(&session.peer));
        for number in gone.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.end(number, "the peer no longer provides the service");
        }
    }

    /// Takes the next event about a finished attempt.
    pub(super) fn poll_event(&mut self) -> Option<SessionEvent> {
        self.events.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let open = self.all.values().filter_map(|session| match &session.state {
            State::Open(calls) => calls.caller.poll_timeout(),
            State::Opening(_) => None,
        });
        open.min()
    }

    pub(super) fn on_timeout(&mut self) {
        for number in self.all.keys().copied().collect::<Vec<_>>() {
            self.handle(number, Input::Timeout);
        }
    }

    /// Opens, reads and writes streams until one makes progress. Cancel safe.
    pub(super) async fn run(&mut self) {
        poll_fn(|cx| self.poll(cx)).await;
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.tick();
        let mut has_progress = false;
        while let Poll::Ready(Some(opened)) = self.opening.poll_join_next(cx) {
            if let Ok((number, opened)) = opened {
                self.on_opened(number, opened);
            }
            has_progress = true;
        }
        while let Poll::Ready(Some(_)) = self.closing.poll_join_next(cx) {}
        for number in self.wake_set.take_woken(cx) {
            let session = self.all.get_mut(&number);
            if let Some(Session { state: State::Open(open), .. }) = session
                && let Poll::Ready(happened) = open.poll()
            {
                has_progress = true;
                open.on_stream(self.now, happened);
                self.drive(number);
            }
        }
        if has_progress { Poll::Ready(()) } else { Poll::Pending }
    }

    fn open(&mut self, peer: PublicKey) -> u64 {
        self.last += 1;
        let number = self.last;
        let connector = self.parts.connector.clone();
        self.opening.spawn(async move { (number, connector.open(peer_id(&peer)).await) });
        self.all.insert(number, Session { peer, state: State::Opening(Vec::new()) });
        self.current.insert(peer, number);
        number
    }

    fn on_opened(&mut self, number: u64, opened: OpenedPipe) {
        // The session may have been closed in the meantime.
        let Some(Session { state, .. }) = self.all.get_mut(&number) else { return };
        let pipe = match opened {
            Ok(pipe) => pipe,
            Err(reason) => return self.end(number, &reason),
        };
        let waker = WakeSet::waker(&self.wake_set, number);
        let open = Box::new(OpenSession::new(number, pipe, self.parts.config.clone(), waker));
        let State::Opening(queued) = mem::replace(state, State::Open(open)) else { return };
        if let State::Open(open) = state {
            let now = self.now;
            queued.into_iter().for_each(|outbound| open.call(now, outbound));
        }
        self.drive(number);
    }

    fn handle(&mut self, number: u64, input: Input) {
        if let Some(Session { state: State::Open(open), .. }) = self.all.get_mut(&number) {
            open.caller.handle(self.now, input);
            self.drive(number);
        }
    }

    /// Executes the outputs of a session's protocol.
    fn drive(&mut self, number: u64) {
        let Some(session) = self.all.get_mut(&number) else { return };
        let State::Open(open) = &mut session.state else { return };
        let peer = session.peer;
        open.drive(self.now, &mut self.events);
        // There may be more to write or read. No wake-up is needed: the task is about to poll.
        self.wake_set.mark(number);
        if open.is_faulty {
            self.parts.connector.penalize(peer_id(&peer));
        }
        let (is_draining, is_done) = (open.is_draining || open.is_closed, open.is_done());
        if is_draining && self.current.get(&peer) == Some(&number) {
            self.current.remove(&peer);
        }
        if is_done {
            self.end(number, "the session has ended");
        }
    }

    /// Closes a session and ends its calls.
    fn end(&mut self, number: u64, reason: &str) {
        let Some(Session { peer, state }) = self.all.remove(&number) else { return };
        if self.current.get(&peer) == Some(&number) {
            self.current.remove(&peer);
        }
        match state {
            State::Opening(queued) => {
                let reason: Arc<str> = reason.into();
                let unreached = |OutboundCall { attempt, .. }| {
                    let reason = reason.clone();
                    SessionEvent::Unreachable { attempt, reason }
                };
                self.events.extend(queued.into_iter().map(unreached));
            }
            State::Open(mut open) => {
                open.caller.handle(self.now, Input::Closed);
                open.drive(self.now, &mut self.events);
                self.closing.spawn(async move { open.frames.finish().await });
            }
        }
    }
}

/// An established session: its protocol state and its stream.
struct OpenSession {
    number: u64,
    caller: Caller,
    frames: Framed,
    /// The item channel of each streaming call.
    items: BTreeMap<u64, mpsc::Sender<Item>>,
    waker: Waker,
    /// Whether the server has stopped accepting new calls.
    is_draining: bool,
    is_closed: bool,
    is_faulty: bool,
}

impl OpenSession {
    fn new(number: u64, pipe: Box<dyn Pipe>, config: Config, waker: Waker) -> Self {
        Self {
            number,
            caller: Caller::new(config),
            frames: Framed::new(pipe),
            items: BTreeMap::new(),
            waker,
            is_draining: false,
            is_closed: false,
            is_faulty: false,
        }
    }

    fn is_done(&self) -> bool {
        self.is_closed || self.is_draining && self.caller.is_empty()
    }

    fn poll(&mut self) -> Poll<IoEvent> {
        let Self { frames, waker, .. } = self;
        frames.poll(&mut Context::from_waker(waker), true)
    }

    fn call(&mut self, now: Time, OutboundCall { attempt, call, items }: OutboundCall) {
        self.items.extend(items.map(|items| (attempt.0, items)));
        self.caller.handle(now, Input::Call { number: attempt.0, call });
    }

    fn on_stream(&mut self, now: Time, happened: IoEvent) {
        match happened {
            IoEvent::Sent(weight) => self.caller.handle(now, Input::Sent { weight }),
            IoEvent::Closed => {
                self.caller.handle(now, Input::Closed);
                self.is_closed = true;
            }
            IoEvent::Received => {
                for _ in 0..MAX_FRAME_BATCH {
                    match self.frames.next() {
                        Ok(Some(frame)) => self.caller.handle(now, Input::Received(frame)),
                        Ok(None) => return,
                        Err(error) => return self.caller.handle(now, Input::Broken(error)),
                    }
                }
            }
        }
    }

    fn drive(&mut self, now: Time, events: &mut VecDeque<SessionEvent>) {
        while let Some(output) = self.caller.poll_output() {
            match output {
                Output::Send(frame) => self.frames.push(&frame),
                Output::Item { call, item, credit } => self.on_item(now, call, item, credit),
                Output::Finished { call, outcome } => {
                    self.items.remove(&call);
                    events.push_back(SessionEvent::Ended { attempt: AttemptId(call), outcome });
                }
                Output::GoingAway => self.is_draining = true,
                Output::Close { fault } => {
                    tracing::debug!(%fault, "closing session: protocol violation");
                    (self.is_closed, self.is_faulty) = (true, true);
                }
            }
        }
    }

    fn on_item(&mut self, now: Time, call: u64, bytes: Bytes, credit: usize) {
        let item = Item { bytes, session: self.number, attempt: AttemptId(call), credit };
        let is_taken = self.items.get(&call).is_some_and(|items| items.try_send(item).is_ok());
        if !is_taken {
            // The item's receiver was dropped, or the server exceeded the flow control window.
            self.caller.handle(now, Input::Cancel { call });
        }
    }
}
