//! The interface between a protocol and the simulator.

use std::{
    collections::VecDeque,
    fmt::{self, Write as _},
};

use aether_core::{Protocol, Time};

use crate::{Change, Disk};

/// The input type of the protocol under test.
pub type InputOf<S> = <<S as Subject>::Node as Protocol>::Input;
/// The output type of the protocol under test.
pub type OutputOf<S> = <<S as Subject>::Node as Protocol>::Output;

/// A node's zero-based index.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub usize);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The context of an event: the node, its incarnation and its clock readings.
#[derive(Clone, Copy, Debug)]
pub struct At {
    /// The node.
    pub node: NodeId,
    /// The node's incarnation: 1 at first, and one more after each crash.
    pub life: u32,
    /// The node's monotonic time, as passed to its protocol.
    pub now: Time,
    /// The node's wall-clock time since the simulation started. May be ahead of other nodes'.
    pub wall: Time,
}

/// The information that a node starts with.
#[derive(Debug)]
pub struct Boot<'a> {
    /// The node, its incarnation and its clocks.
    pub at: At,
    /// Number of nodes in the world, including this one and any that are down.
    pub nodes: usize,
    /// The random seed for this incarnation.
    pub seed: [u8; 32],
    /// The node's disk, which is empty in the first incarnation and after a wipe.
    pub disk: &'a Disk,
}

/// The adapter between a [`Protocol`] and the [`World`](crate::World), in the role of the driver.
///
/// One `Subject` is shared by all nodes and should be stateless: node state belongs in the
/// protocol, and checkers get their information from observed events. Messages are bytes, so that
/// bandwidth is realistic and the production encoding is tested.
pub trait Subject {
    /// The protocol; [`Mixed`] if some nodes are Byzantine.
    type Node: Protocol;
    /// A request from a node's user.
    type Command: fmt::Debug;
    /// An event for the checkers. Its `Debug` form goes into the trace, so keep it short.
    type Event: fmt::Debug;

    /// Starts or restarts a node.
    fn boot(&self, boot: Boot<'_>) -> Self::Node;

    /// Turns a received message into an input, or drops it.
    fn message(&self, at: At, from: NodeId, bytes: &[u8]) -> Option<InputOf<Self>>;

    /// Returns the input for an expired `poll_timeout` deadline.
    fn timeout(&self, at: At) -> InputOf<Self>;

    /// Turns a user's command into an input.
    fn command(&self, at: At, command: Self::Command) -> InputOf<Self>;

    /// Turns the opening (`up`) or closing of a connection into an input. Called only in worlds
    /// with [`Scenario::connections`](crate::Scenario::connections).
    fn connection(&self, at: At, peer: NodeId, up: bool) -> Option<InputOf<Self>> {
        let _ = (at, peer, up);
        None
    }

    /// Turns an output into effects, which are applied in order.
    fn output(&self, at: At, output: OutputOf<Self>, effects: &mut Effects<Self>);

    /// Describes a message for the trace of a failed run. The default is hexadecimal.
    fn describe(&self, bytes: &[u8]) -> String {
        let mut text = format!("{} bytes ", bytes.len());
        for byte in bytes.iter().take(24) {
            let _ = write!(text, "{byte:02x}");
        }
        if bytes.len() > 24 {
            text.push_str("..");
        }
        text
    }
}

/// An honest node, or a Byzantine one with the same inputs and outputs.
#[derive(Debug)]
pub enum Mixed<H, L> {
    /// The protocol under test.
    Honest(Box<H>),
    /// The adversary.
    Liar(Box<L>),
}

impl<H, L> Mixed<H, L> {
    /// Returns the protocol under test, if this node is honest.
    pub fn honest(&self) -> Option<&H> {
        match self {
            Self::Honest(honest) => Some(honest),
            Self::Liar(_) => None,
        }
    }

    /// Returns the adversary, if this node is Byzantine.
    pub fn liar(&self) -> Option<&L> {
        match self {
            Self::Honest(_) => None,
            Self::Liar(liar) => Some(liar),
        }
    }
}

impl<H, L> Protocol for Mixed<H, L>
where
    H: Protocol,
    L: Protocol<Input = H::Input, Output = H::Output>,
{
    type Input = H::Input;
    type Output = H::Output;

    fn handle(&mut self, now: Time, input: Self::Input) {
        match self {
            Self::Honest(honest) => honest.handle(now, input),
            Self::Liar(liar) => liar.handle(now, input),
        }
    }

    fn poll_output(&mut self) -> Option<Self::Output> {
        match self {
            Self::Honest(honest) => honest.poll_output(),
            Self::Liar(liar) => liar.poll_output(),
        }
    }

    fn poll_timeout(&self) -> Option<Time> {
        match self {
            Self::Honest(honest) => honest.poll_timeout(),
            Self::Liar(liar) => liar.poll_timeout(),
        }
    }
}

/// A queue of the effects of a node's outputs, applied in order.
///
/// A [`sync`](Self::sync) takes time and blocks the effects behind it. So writes queued before a
/// sync are durable before messages queued after it are sent, and a crash during the sync can lose
/// both. The protocol keeps handling inputs meanwhile.
pub struct Effects<S: Subject + ?Sized> {
    pub(crate) queue: VecDeque<Effect<S>>,
    pub(crate) hits: Vec<&'static str>,
}

pub(crate) enum Effect<S: Subject + ?Sized> {
    Send { to: NodeId, bytes: Vec<u8> },
    Write(Vec<Change>),
    Sync,
    Input(InputOf<S>),
    Observe(S::Event),
}

impl<S: Subject + ?Sized> Effects<S> {
    /// Sends a message. A message to the node itself arrives immediately and is never lost.
    pub fn send(&mut self, to: NodeId, bytes: impl Into<Vec<u8>>) {
        self.queue.push_back(Effect::Send { to, bytes: bytes.into() });
    }

    /// Writes one value, unsynced.
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) {
        self.write(vec![(key.into(), Some(value.into()))]);
    }

    /// Writes several changes atomically, unsynced.
    pub fn write(&mut self, batch: Vec<Change>) {
        self.queue.push_back(Effect::Write(batch));
    }

    /// Makes all writes so far durable before anything that follows.
    pub fn sync(&mut self) {
        self.queue.push_back(Effect::Sync);
    }

    /// Feeds an input to the protocol, such as the completion of a sync.
    pub fn input(&mut self, input: InputOf<S>) {
        self.queue.push_back(Effect::Input(input));
    }

    /// Reports an event to the checkers.
    pub fn observe(&mut self, event: S::Event) {
        self.queue.push_back(Effect::Observe(event));
    }

    /// Increments a coverage counter; see [`Sometimes`](crate::Sometimes).
    pub fn sometimes(&mut self, name: &'static str) {
        self.hits.push(name);
    }
}

impl<S: Subject + ?Sized> Default for Effects<S> {
    fn default() -> Self {
        Self { queue: VecDeque::new(), hits: Vec::new() }
    }
}

impl<S: Subject + ?Sized> fmt::Debug for Effects<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Effects").field("waiting", &self.queue.len()).finish_non_exhaustive()
    }
}
