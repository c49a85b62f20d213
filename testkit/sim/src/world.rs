//! The event loop.

use std::{
    cell::RefCell, cmp::Reverse, collections::BinaryHeap, fmt, ops::RangeInclusive, time::Duration,
};

use aether_core::Time;

use crate::{
    Disk, Draw, Fault, NodeId, Outcome, Run, Scenario, Sometimes, Subject, connection::Connections,
    network::Network, trace::Trace,
};

mod event;
mod faults;
mod nodes;

use event::{Entry, Event};
use nodes::Slot;

/// Number of recent events that a failed run prints.
const TRACE_LINES: usize = 200;
/// Maximum events at one instant of virtual time. A protocol that exceeds it is considered
/// livelocked.
const MAX_PER_INSTANT: u64 = 1 << 20;
/// Maximum number of scheduled events, and of effects waiting for one node's disk.
const MAX_PENDING: usize = 1 << 20;

/// A simulated network of nodes that run one protocol in virtual time.
///
/// A world is a heap of events, ordered by time and then by insertion. Each [`step`](Self::step)
/// pops one event, feeds one input to one node, processes its outputs, and then checks every
/// invariant. Nothing else runs, so the same seed and calls produce the same trace, whose hash
/// [`finish`](Self::finish) returns.
///
/// If dropped during a panic, a world prints its last 200 events to standard error.
///
/// Throughput is about 10^5 to 10^6 events per second per core, excluding the protocol's cost.
///
/// The simulator adds these counters to those of the subject and the invariants:
///
/// | name | meaning |
/// |---|---|
/// | `sim: message lost` | random loss on a link |
/// | `sim: message lost at a cut`, `at a full queue`, `at a dead node` | as named |
/// | `sim: message sent without a connection` | dropped at its sender |
/// | `sim: message duplicated`, `reordered`, `clogged` | as named |
/// | `sim: connection broken` | both endpoints were notified, if alive |
/// | `sim: crash`, `sim: restart`, `sim: restart with a wiped disk` | as named |
/// | `sim: unsynced write lost` | a batch was lost in a crash |
/// | `sim: disk restored from a copy` | as named |
pub struct World<S: Subject> {
    subject: S,
    run: Run,
    now: Time,
    /// Number of events processed at the time `now`.
    events_now: u64,
    events: u64,
    sequence: u64,
    queue: BinaryHeap<Reverse<Entry<S>>>,
    nodes: Vec<Slot<S>>,
    network: Network,
    connections: Option<Connections>,
    sync: RangeInclusive<Duration>,
    heals: Time,
    invariants: Vec<(&'static str, Invariant<S>)>,
    observed: Vec<(NodeId, S::Event)>,
    /// Whether the invariants have seen `observed`. Events from before the first step, when no
    /// invariants were registered yet, are checked together with that step.
    is_checked: bool,
    touched: Option<NodeId>,
    /// In a cell, so that invariants can count through a shared reference.
    sometimes: RefCell<Sometimes>,
    trace: Trace,
}

type Invariant<S> = Box<dyn FnMut(&World<S>) -> Result<(), String>>;

impl<S: Subject> World<S> {
    /// Starts all nodes at time zero, except those in the scenario's `late` set.
    ///
    /// # Panics
    /// If the scenario has no node or more than [`Scenario::MAX_NODES`].
    pub fn new(run: Run, scenario: Scenario, subject: S) -> Self {
        let count = scenario.nodes;
        assert!((1..=Scenario::MAX_NODES).contains(&count), "invalid node count {count}");
        let link = |a, b| scenario.links.get(&(a, b)).copied().unwrap_or(scenario.link);
        let mut world = Self {
            subject,
            run,
            now: Time::ZERO,
            events_now: 0,
            events: 0,
            sequence: 0,
            queue: BinaryHeap::new(),
            nodes: Vec::with_capacity(count),
            network: Network::new(count, link),
            connections: scenario.connections.map(|time| Connections::new(count, time)),
            sync: scenario.sync,
            heals: scenario.heals,
            invariants: Vec::new(),
            observed: Vec::new(),
            is_checked: false,
            touched: None,
            sometimes: RefCell::default(),
            trace: Trace::new(TRACE_LINES),
        };
        for node in (0..count).map(NodeId) {
            let clock = scenario.clocks.get(&node).copied().unwrap_or_default();
            let slot = Slot::new(clock, &mut world.run.draw);
            world.nodes.push(slot);
        }
        for (at, fault) in scenario.faults {
            world.fault_at(at, fault);
        }
        world.fault_at(scenario.heals, Fault::Heal);
        for node in world.ids().filter(|node| !scenario.late.contains(node)) {
            world.boot(node);
        }
        world
    }

    /// Adds a property that must hold after every event from now on. `name` describes it.
    ///
    /// Invariants added before the first step see every [observed](Self::observed) event exactly
    /// once.
    pub fn invariant(
        &mut self,
        name: &'static str,
        check: impl FnMut(&Self) -> Result<(), String> + 'static,
    ) {
        self.invariants.push((name, Box::new(check)));
    }

    /// Returns the current virtual time.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns the time at which the scenario heals.
    pub fn heals(&self) -> Time {
        self.heals
    }

    /// Returns the ids of all nodes, up or down.
    pub fn ids(&self) -> impl ExactSizeIterator<Item = NodeId> + Clone + use<S> {
        (0..self.nodes.len()).map(NodeId)
    }

    /// Returns a node's protocol, or `None` if the node is down.
    pub fn node(&self, node: NodeId) -> Option<&S::Node> {
        self.nodes[node.0].node.as_ref()
    }

    /// Returns the protocols of all nodes that are up.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeId, &S::Node)> {
        let slots = self.nodes.iter().enumerate();
        slots.filter_map(|(index, slot)| Some((NodeId(index), slot.node.as_ref()?)))
    }

    /// Returns a node's disk, whether the node is up or down.
    pub fn disk(&self, node: NodeId) -> &Disk {
        &self.nodes[node.0].disk
    }

    /// Returns a node's current or last incarnation, or zero if it never started.
    pub fn life(&self, node: NodeId) -> u32 {
        self.nodes[node.0].incarnation
    }

    /// Returns the events observed in the last step, in order. The first step also includes the
    /// events from node startup.
    pub fn observed(&self) -> &[(NodeId, S::Event)] {
        &self.observed
    }

    /// Returns the node whose state the last step may have changed, or `None` after a fault that
    /// affects the network or several nodes.
    pub fn touched(&self) -> Option<NodeId> {
        self.touched
    }

    /// Returns the run's generator, for workloads that are part of the scenario.
    pub fn draw(&mut self) -> &mut Draw {
        &mut self.run.draw
    }

    /// Increments a coverage counter.
    pub fn sometimes(&self, name: &'static str) {
        self.sometimes.borrow_mut().hit(name);
    }

    /// Delivers a command to a node now. Returns `false` if the node is down.
    pub fn command(&mut self, node: NodeId, command: S::Command) -> bool {
        let taken = self.dispatch(Event::Command { node, command });
        self.check();
        taken
    }

    /// Schedules a command for `at`, or for now if that has passed. The command is lost if the node
    /// is down at that time.
    pub fn command_at(&mut self, at: Time, node: NodeId, command: S::Command) {
        self.schedule(at, Event::Command { node, command });
    }

    /// Injects a fault now.
    pub fn fault(&mut self, fault: Fault) {
        self.dispatch(Event::Fault(fault));
        self.check();
    }

    /// Schedules a fault for `at`, or for now if that has passed.
    pub fn fault_at(&mut self, at: Time, fault: Fault) {
        self.schedule(at, Event::Fault(fault));
    }

    /// Processes the next event. Returns `false` if no events are left.
    ///
    /// # Panics
    /// If an invariant is violated, with its name, the seed and the replay command.
    pub fn step(&mut self) -> bool {
        self.step_until(Time::MAX)
    }

    /// Processes all events up to and including `until`, and advances the clock to it.
    pub fn run_until(&mut self, until: Time) {
        while self.step_until(until) {}
        self.now = self.now.max(until);
    }

    /// Processes all events within the next `duration`.
    pub fn run_for(&mut self, duration: Duration) {
        self.run_until(self.now + duration);
    }

    /// Runs until `goal` holds, checking it after every event.
    ///
    /// # Panics
    /// If `goal` doesn't hold within the time limit, and as in [`step`](Self::step).
    pub fn eventually(
        &mut self,
        name: &str,
        within: Duration,
        mut goal: impl FnMut(&Self) -> bool,
    ) {
        let deadline = self.now + within;
        while !goal(self) {
            if !self.step_until(deadline) {
                let text = format!("'{name}' didn't come about within {within:?}");
                self.fail(&text);
            }
        }
    }

    /// Ends the run, and returns its event count, trace hash and counters.
    pub fn finish(self) -> Outcome {
        Outcome {
            events: self.events,
            trace: self.trace.hash(),
            sometimes: self.sometimes.borrow().clone(),
        }
    }

    /// Formats the most recent events, oldest first.
    pub fn trace(&self) -> String {
        self.trace.render(&self.subject)
    }

    fn schedule(&mut self, at: Time, event: Event<S>) {
        self.sequence += 1;
        self.queue.push(Reverse(Entry { at: at.max(self.now), sequence: self.sequence, event }));
        if self.queue.len() > MAX_PENDING {
            self.fail("too much is on its way: the protocol multiplies its messages");
        }
    }

    fn step_until(&mut self, until: Time) -> bool {
        while self.queue.peek().is_some_and(|Reverse(entry)| entry.at <= until) {
            let Some(Reverse(entry)) = self.queue.pop() else { break };
            if entry.at > self.now {
                self.now = entry.at;
                self.events_now = 0;
            }
            if self.dispatch(entry.event) {
                self.check();
                return true;
            }
        }
        false
    }

    /// Applies an event. Returns `false` if it was stale and had no effect.
    fn dispatch(&mut self, event: Event<S>) -> bool {
        if std::mem::take(&mut self.is_checked) {
            self.observed.clear();
        }
        self.touched = match &event {
            Event::Arrive(packet) => Some(packet.to),
            Event::Timer(node)
            | Event::Synced { node, .. }
            | Event::Command { node, .. }
            | Event::Notify { node, .. }
            | Event::Fault(Fault::Crash(node) | Fault::Start { node, .. }) => Some(*node),
            Event::Fault(_) | Event::Close(..) | Event::Open(..) => None,
        };
        let happened = match event {
            Event::Arrive(packet) => self.on_arrival(packet),
            Event::Timer(node) => self.on_timer(node),
            Event::Synced { node, incarnation } => self.on_synced(node, incarnation),
            Event::Command { node, command } => self.on_command(node, command),
            Event::Fault(fault) => self.on_fault(fault),
            Event::Close(a, b) => self.on_close(a, b),
            Event::Open(a, b) => self.on_open(a, b),
            Event::Notify { node, incarnation, peer, up } => {
                self.on_notify(node, incarnation, peer, up)
            }
        };
        self.events += u64::from(happened);
        self.count_instant();
        happened
    }

    fn count_instant(&mut self) {
        self.events_now += 1;
        if self.events_now > MAX_PER_INSTANT {
            self.fail("time stands still: some node asks for a timeout or an input for ever");
        }
    }

    fn check(&mut self) {
        let mut invariants = std::mem::take(&mut self.invariants);
        for (name, check) in &mut invariants {
            if let Err(reason) = check(self) {
                self.fail(&format!("'{name}' does not hold: {reason}"));
            }
        }
        self.invariants = invariants;
        self.is_checked = true;
    }

    fn fail(&self, text: &str) -> ! {
        panic!("at {:?}: {text}\n{}", self.now, self.run);
    }
}

impl<S: Subject> Drop for World<S> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.trace());
        }
    }
}

impl<S: Subject> fmt::Debug for World<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World")
            .field("run", &self.run)
            .field("now", &self.now)
            .field("nodes", &self.nodes.len())
            .field("events", &self.events)
            .finish_non_exhaustive()
    }
}
