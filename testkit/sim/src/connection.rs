//! Simulated connections, which break entirely instead of silently losing a message.

use std::time::Duration;

use crate::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Down,
    Up,
    /// A message was lost or an endpoint crashed, and the endpoints haven't noticed yet.
    Breaking,
}

#[derive(Clone, Debug)]
struct Pair {
    state: State,
    /// Incremented for each connection, so that old messages never arrive on a new one.
    session: u64,
    /// Whether each direction has failed: lower node to higher, then the reverse.
    broken: [bool; 2],
    /// The incarnations of the two endpoints that were notified of the connection.
    incarnations: [u32; 2],
    connecting: bool,
}

/// The connections, at most one per pair of nodes. `World` decides when two nodes can reach each
/// other.
#[derive(Debug)]
pub(crate) struct Connections {
    detection: Duration,
    nodes: usize,
    pairs: Vec<Pair>,
}

impl Connections {
    pub(crate) fn new(nodes: usize, detection: Duration) -> Self {
        let pair = Pair {
            state: State::Down,
            session: 0,
            broken: [false; 2],
            incarnations: [0; 2],
            connecting: false,
        };
        Self { detection, nodes, pairs: vec![pair; nodes * nodes] }
    }

    /// Returns the time needed to detect a broken connection. Reconnecting takes the same time.
    pub(crate) fn detection(&self) -> Duration {
        self.detection
    }

    /// Returns the id of the connection from `from` to `to`, if that direction still works.
    pub(crate) fn session(&mut self, from: NodeId, to: NodeId) -> Option<u64> {
        let direction = usize::from(from > to);
        let pair = self.pair(from, to);
        (pair.state != State::Down && !pair.broken[direction]).then_some(pair.session)
    }

    /// Records a message loss in this direction. Returns `true` if the caller must later call
    /// [`close`](Self::close) and notify both endpoints.
    pub(crate) fn on_loss(&mut self, from: NodeId, to: NodeId) -> bool {
        let direction = usize::from(from > to);
        let pair = self.pair(from, to);
        pair.broken[direction] = true;
        let first = pair.state == State::Up;
        if first {
            pair.state = State::Breaking;
        }
        first
    }

    /// Closes a broken connection. Returns the incarnations to notify, lower node first.
    pub(crate) fn close(&mut self, a: NodeId, b: NodeId) -> [u32; 2] {
        let pair = self.pair(a, b);
        assert_eq!(pair.state, State::Breaking, "a connection closes once");
        pair.state = State::Down;
        pair.incarnations
    }

    /// Returns whether a connection attempt should start. After `true`, returns `false` until
    /// [`open`](Self::open) is called.
    pub(crate) fn connect(&mut self, a: NodeId, b: NodeId) -> bool {
        let pair = self.pair(a, b);
        let begin = pair.state == State::Down && !pair.connecting;
        pair.connecting |= begin;
        begin
    }

    /// Completes a connection attempt between these incarnations, or fails it if `None`.
    pub(crate) fn open(&mut self, a: NodeId, b: NodeId, incarnations: Option<[u32; 2]>) {
        let pair = self.pair(a, b);
        assert!(pair.connecting, "an attempt ends once");
        pair.connecting = false;
        if let Some(incarnations) = incarnations {
            *pair = Pair {
                state: State::Up,
                session: pair.session + 1,
                broken: [false; 2],
                incarnations,
                connecting: false,
            };
        }
    }

    fn pair(&mut self, a: NodeId, b: NodeId) -> &mut Pair {
        &mut self.pairs[a.min(b).0 * self.nodes + a.max(b).0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(0);
    const B: NodeId = NodeId(1);

    #[test]
    fn a_loss_breaks_one_way_at_once_and_both_when_noticed() {
        let mut connections = Connections::new(2, Duration::from_secs(1));
        assert_eq!(connections.session(A, B), None);
        assert!(connections.connect(A, B));
        assert!(!connections.connect(B, A), "it is being tried");
        connections.open(A, B, Some([1, 2]));
        assert_eq!(connections.session(B, A), Some(1));
        assert!(connections.on_loss(B, A));
        assert!(!connections.on_loss(B, A), "reported once");
        assert_eq!((connections.session(A, B), connections.session(B, A)), (Some(1), None));
        assert!(!connections.connect(A, B), "not before both know");
        assert_eq!(connections.close(A, B), [1, 2]);
        assert_eq!(connections.session(A, B), None);
        assert!(connections.connect(A, B));
        connections.open(A, B, None);
        assert_eq!(connections.session(A, B), None);
        assert!(connections.connect(A, B));
        connections.open(A, B, Some([1, 3]));
        assert_eq!(connections.session(A, B), Some(2), "nothing of the old one may arrive");
    }
}
