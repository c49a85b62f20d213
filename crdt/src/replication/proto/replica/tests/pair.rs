//! Two connected replicas, whose timers run.

use super::*;

pub(super) struct Pair<'a> {
    pub(super) nodes: [&'a mut Node; 2],
    pub(super) now: Time,
    /// The messages in transit, each with its receiver.
    wire: VecDeque<(usize, Vec<u8>)>,
    /// The number of messages and notices sent so far.
    pub(super) sent: usize,
}

impl<'a> Pair<'a> {
    pub(super) fn connect(one: &'a mut Node, other: &'a mut Node) -> Self {
        let mut pair = Self::start([one, other], [true, false]);
        pair.run(0);
        pair
    }

    /// Starts a session in which these sides send a hello, and delivers nothing yet.
    pub(super) fn start(nodes: [&'a mut Node; 2], asks: [bool; 2]) -> Self {
        let mut pair = Self { nodes, now: NOW, wire: VecDeque::new(), sent: 0 };
        for side in [0, 1] {
            // Those belong to other sessions.
            pair.nodes[side].notices();
            pair.handle(side, Input::Connected { peer: pair.key(1 - side), opens: asks[side] });
        }
        pair
    }

    fn key(&self, side: usize) -> PublicKey {
        self.nodes[side].replica.signers.me()
    }

    /// Handles an input and syncs the disk. Messages wait for [`run`](Self::run).
    pub(super) fn handle(&mut self, side: usize, input: Input) {
        let node = &mut *self.nodes[side];
        let mut outputs = node.handle(self.now, input);
        while !node.unsynced.is_empty() {
            outputs.extend(node.sync(self.now));
        }
        let is_bad =
            |output: &Output| matches!(output, Output::Close { .. } | Output::Refused { .. });
        assert!(!outputs.iter().any(is_bad), "{outputs:?}");
        for message in sent(&outputs) {
            self.wire.push_back((1 - side, message.encode()));
        }
        while let Some((_, notice)) = node.replica.poll_notice() {
            assert_eq!(Message::decode(&notice), Ok(None));
            self.wire.push_back((1 - side, notice));
        }
    }

    pub(super) fn write(&mut self, side: usize) {
        self.handle(side, Input::Write { token: 1, draft: draft(1), cites: Vec::new() });
    }

    /// Delivers the oldest message. Returns `false` if there is none.
    pub(super) fn deliver(&mut self) -> bool {
        let Some((side, bytes)) = self.wire.pop_front() else { return false };
        self.sent += 1;
        self.handle(side, Input::Message { from: self.key(1 - side), bytes });
        true
    }

    /// Delivers messages and fires timers for some seconds.
    pub(super) fn run(&mut self, duration: u64) {
        let until = self.now + seconds(duration);
        loop {
            while self.deliver() {}
            let timer = |side: usize| Some((self.nodes[side].replica.poll_timeout()?, side));
            let next = (0..2).filter_map(timer).min().filter(|(at, _)| *at <= until);
            let Some((at, side)) = next else { break };
            self.now = self.now.max(at);
            self.handle(side, Input::Timeout);
        }
        self.now = until;
    }

    /// Returns the problems of a side, except limits that are near.
    pub(super) fn problems(&self, side: usize) -> Vec<Warning> {
        let mut problems = self.nodes[side].replica.problems(self.now);
        problems.retain(|problem| !matches!(problem, Warning::NearLimit(_)));
        problems
    }
}

impl Drop for Pair<'_> {
    fn drop(&mut self) {
        for side in [0, 1] {
            let peer = self.key(1 - side);
            self.nodes[side].handle(self.now, Input::Disconnected { peer });
        }
    }
}

/// Connects two replicas for five seconds.
pub(super) fn meet(one: &mut Node, other: &mut Node) {
    Pair::connect(one, other).run(5);
}

/// Opens a replica again from what it has synced, as after a kill. It begins new feeds.
pub(super) fn restart(node: &mut Node) {
    let old = &mut node.replica;
    let keys = old.signers.secrets();
    let disk = old.base_mut().clone();
    *old =
        Replica::open(Config::default(), old.genesis().clone(), keys, [9; 32], disk, None).unwrap();
    node.unsynced.clear();
    node.handle(NOW, Input::Wall(WALL));
}
