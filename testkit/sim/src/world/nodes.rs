//! Delivery of events to nodes, and execution of the nodes' effects.

use aether_core::{Protocol as _, Time};

use super::{Event, MAX_PENDING, World};
use crate::{
    At, Clock, Disk, Draw, Effects, InputOf, NodeId, Subject,
    clock::RunningClock,
    network::{Arrival, Packet, SendOutcome},
    subject::Effect,
    trace::TraceEvent,
};

pub(super) struct Slot<S: Subject> {
    pub(super) node: Option<S::Node>,
    pub(super) incarnation: u32,
    pub(super) clock: Clock,
    pub(super) running: RunningClock,
    pub(super) disk: Disk,
    /// The backup of the disk, if any.
    pub(super) backup: Option<Disk>,
    pub(super) effects: Effects<S>,
    pub(super) syncing: bool,
    /// The time of the pending timer event for this node, if any.
    pub(super) armed: Option<Time>,
}

impl<S: Subject> Slot<S> {
    pub(super) fn new(clock: Clock, draw: &mut Draw) -> Self {
        Self {
            node: None,
            incarnation: 0,
            clock,
            running: clock.boot(Time::ZERO, draw),
            disk: Disk::default(),
            backup: None,
            effects: Effects::default(),
            syncing: false,
            armed: None,
        }
    }
}

impl<S: Subject> World<S> {
    pub(super) fn on_arrival(&mut self, packet: Packet) -> bool {
        let (from, to) = (packet.from, packet.to);
        if let Some(connections) = &mut self.connections
            && from != to
            && connections.session(from, to) != Some(packet.session)
        {
            return false;
        }
        let packet = match self.network.arrive(packet) {
            Arrival::Delivered(packet) => packet,
            Arrival::Clogged => {
                self.sometimes("sim: message clogged");
                return false;
            }
            Arrival::Lost(why) => {
                self.on_loss(from, to, why);
                return false;
            }
        };
        if self.node(to).is_none() {
            self.on_loss(from, to, "sim: message lost at a dead node");
            return false;
        }
        let what = TraceEvent::Message { from, bytes: packet.bytes };
        self.trace.record(self.now, Some(to), what);
        let input = self.subject.message(self.at(to), from, self.trace.message());
        self.feed(to, input);
        true
    }

    pub(super) fn on_timer(&mut self, node: NodeId) -> bool {
        let slot = &mut self.nodes[node.0];
        // This timer was superseded by an earlier one, which has already fired.
        if slot.armed != Some(self.now) {
            return false;
        }
        slot.armed = None;
        let deadline = slot.node.as_ref().and_then(S::Node::poll_timeout);
        if deadline.is_none_or(|deadline| deadline > slot.running.local(self.now)) {
            self.arm(node);
            return false;
        }
        self.trace.record(self.now, Some(node), TraceEvent::Timeout);
        let input = self.subject.timeout(self.at(node));
        self.feed(node, Some(input));
        true
    }

    pub(super) fn on_synced(&mut self, node: NodeId, incarnation: u32) -> bool {
        let slot = &mut self.nodes[node.0];
        if slot.node.is_none() || slot.incarnation != incarnation {
            return false;
        }
        let batches = slot.disk.unsynced();
        slot.disk.sync();
        slot.syncing = false;
        self.trace.record(self.now, Some(node), TraceEvent::Synced { batches });
        self.feed(node, None);
        true
    }

    pub(super) fn on_command(&mut self, node: NodeId, command: S::Command) -> bool {
        if self.node(node).is_none() {
            return false;
        }
        self.trace.record(self.now, Some(node), TraceEvent::Command(format!("{command:?}")));
        let input = self.subject.command(self.at(node), command);
        self.feed(node, Some(input));
        true
    }

    pub(super) fn on_notify(
        &mut self,
        node: NodeId,
        incarnation: u32,
        peer: NodeId,
        up: bool,
    ) -> bool {
        if self.node(node).is_none() || self.life(node) != incarnation {
            return false;
        }
        self.trace.record(self.now, Some(node), TraceEvent::Connection { peer, up });
        let input = self.subject.connection(self.at(node), peer, up);
        self.feed(node, input);
        true
    }

    /// Feeds an optional input to a live node, then processes all immediate consequences.
    pub(super) fn feed(&mut self, node: NodeId, input: Option<InputOf<S>>) {
        let at = self.at(node);
        let mut next = input;
        loop {
            let Slot { node: Some(protocol), effects, .. } = &mut self.nodes[node.0] else {
                return;
            };
            if let Some(input) = next {
                protocol.handle(at.now, input);
            }
            while let Some(output) = protocol.poll_output() {
                self.subject.output(at, output, effects);
            }
            for name in effects.hits.drain(..) {
                self.sometimes.get_mut().hit(name);
            }
            next = self.apply_effects(node);
            if next.is_none() {
                break;
            }
            self.trace.record(self.now, Some(node), TraceEvent::Input);
            self.count_instant();
        }
        self.arm(node);
    }

    /// Applies a node's effects until one is a blocking sync or an input. Returns that input, if
    /// any.
    pub(super) fn apply_effects(&mut self, node: NodeId) -> Option<InputOf<S>> {
        while !self.nodes[node.0].syncing {
            let slot = &mut self.nodes[node.0];
            match slot.effects.queue.pop_front()? {
                Effect::Send { to, bytes } => self.send(node, to, bytes),
                Effect::Write(batch) => slot.disk.write(batch),
                Effect::Sync if slot.disk.unsynced() == 0 => {}
                Effect::Sync => {
                    slot.syncing = true;
                    let incarnation = slot.incarnation;
                    let takes = self.run.draw.duration(self.sync.clone());
                    self.schedule(self.now + takes, Event::Synced { node, incarnation });
                }
                Effect::Input(input) => return Some(input),
                Effect::Observe(event) => {
                    let words = TraceEvent::Observed(format!("{event:?}"));
                    self.trace.record(self.now, Some(node), words);
                    self.observed.push((node, event));
                }
            }
        }
        if self.nodes[node.0].effects.queue.len() > MAX_PENDING {
            self.fail("too much waits for the disk: the protocol outruns its syncs");
        }
        None
    }

    pub(super) fn send(&mut self, from: NodeId, to: NodeId, bytes: Vec<u8>) {
        assert!(to.0 < self.nodes.len(), "{from} sends to {to}, which doesn't exist");
        let session = match &mut self.connections {
            Some(connections) if from != to => connections.session(from, to),
            _ => Some(0),
        };
        let Some(session) = session else {
            self.sometimes("sim: message sent without a connection");
            return;
        };
        let outcome = self.network.send(self.now, (from, to), bytes.len(), &mut self.run.draw);
        let (at, copy, reordered) = match outcome {
            SendOutcome::Lost(why) => return self.on_loss(from, to, why),
            SendOutcome::Arrives { at, copy, reordered } => (at, copy, reordered),
        };
        if reordered {
            self.sometimes("sim: message reordered");
        }
        if let Some(at) = copy {
            self.sometimes("sim: message duplicated");
            self.schedule(at, Event::Arrive(Packet { from, to, bytes: bytes.clone(), session }));
        }
        self.schedule(at, Event::Arrive(Packet { from, to, bytes, session }));
    }

    /// Ensures that a timer fires by the node's deadline. An earlier timer is left in place and
    /// re-arms itself, so postponing a deadline or restarting the node needs no new timer.
    pub(super) fn arm(&mut self, node: NodeId) {
        let slot = &mut self.nodes[node.0];
        let Some(deadline) = slot.node.as_ref().and_then(S::Node::poll_timeout) else { return };
        let at = slot.running.global(deadline).max(self.now);
        if deadline == Time::MAX || slot.armed.is_some_and(|armed| armed <= at) {
            return;
        }
        slot.armed = Some(at);
        self.schedule(at, Event::Timer(node));
    }

    pub(super) fn at(&self, node: NodeId) -> At {
        let Slot { incarnation, running, .. } = &self.nodes[node.0];
        At { node, life: *incarnation, now: running.local(self.now), wall: running.wall(self.now) }
    }
}
