//! The trace of a run: a hash of all events, and a readable log of the latest.

use std::{collections::VecDeque, fmt::Write as _};

use aether_core::{Domain, Hash, Hasher, Time};

use crate::{NodeId, Subject};

const TRACE: Domain = Domain::new("aether 2026-11 simulator trace v1");

/// One event in a trace. Strings hold the `Debug` form of a value.
pub(crate) enum TraceEvent {
    Booted { incarnation: u32 },
    Message { from: NodeId, bytes: Vec<u8> },
    Timeout,
    Command(String),
    Connection { peer: NodeId, up: bool },
    Input,
    Synced { batches: usize },
    Observed(String),
    Fault(String),
}

/// A running hash of (time, node, event), and the most recent events.
///
/// Messages make up most of a trace, so they are formatted only when a run fails.
pub(crate) struct Trace {
    hasher: Hasher,
    lines: VecDeque<(Time, Option<NodeId>, TraceEvent)>,
    max_lines: usize,
}

impl Trace {
    pub(crate) fn new(max_lines: usize) -> Self {
        let lines = VecDeque::with_capacity(max_lines);
        Self { hasher: TRACE.hasher(), lines, max_lines }
    }

    pub(crate) fn record(&mut self, now: Time, node: Option<NodeId>, event: TraceEvent) {
        self.fold(now, node, &event);
        if self.lines.len() >= self.max_lines {
            self.lines.pop_front();
        }
        self.lines.push_back((now, node, event));
    }

    fn fold(&mut self, now: Time, node: Option<NodeId>, event: &TraceEvent) {
        let (kind, number, payload): (u8, u64, &[u8]) = match event {
            TraceEvent::Booted { incarnation } => (0, u64::from(*incarnation), &[]),
            TraceEvent::Message { from, bytes } => (1, to_u64(from.0), bytes),
            TraceEvent::Timeout => (2, 0, &[]),
            TraceEvent::Command(words) => (3, 0, words.as_bytes()),
            TraceEvent::Connection { peer, up } => (if *up { 4 } else { 5 }, to_u64(peer.0), &[]),
            TraceEvent::Input => (6, 0, &[]),
            TraceEvent::Synced { batches } => (7, to_u64(*batches), &[]),
            TraceEvent::Observed(words) => (8, 0, words.as_bytes()),
            TraceEvent::Fault(words) => (9, 0, words.as_bytes()),
        };
        let mut head = [0; 33];
        head[0] = kind;
        head[1..9].copy_from_slice(&now.as_micros().to_be_bytes());
        head[9..17].copy_from_slice(&node.map_or(u64::MAX, |node| to_u64(node.0)).to_be_bytes());
        head[17..25].copy_from_slice(&number.to_be_bytes());
        head[25..33].copy_from_slice(&to_u64(payload.len()).to_be_bytes());
        self.hasher.update(&head).update(payload);
    }

    /// Returns the bytes of the message that was just recorded.
    pub(crate) fn message(&self) -> &[u8] {
        match self.lines.back() {
            Some((_, _, TraceEvent::Message { bytes, .. })) => bytes,
            _ => panic!("the message was just recorded"),
        }
    }

    pub(crate) fn hash(&self) -> Hash {
        self.hasher.finish()
    }

    /// Formats the most recent events, oldest first.
    pub(crate) fn render<S: Subject>(&self, subject: &S) -> String {
        let mut text = format!("the last {} events:\n", self.lines.len());
        for (at, node, event) in &self.lines {
            let node = node.map_or(String::from("*"), |node| node.to_string());
            let event = match event {
                TraceEvent::Booted { incarnation } => format!("starts its life {incarnation}"),
                TraceEvent::Message { from, bytes } => {
                    format!("<- {from} {}", subject.describe(bytes))
                }
                TraceEvent::Timeout => String::from("timeout"),
                TraceEvent::Command(words) => format!("command {words}"),
                TraceEvent::Connection { peer, up: true } => format!("connected to {peer}"),
                TraceEvent::Connection { peer, up: false } => format!("disconnected from {peer}"),
                TraceEvent::Input => String::from("input from its own effects"),
                TraceEvent::Synced { batches } => format!("synced {batches} writes"),
                TraceEvent::Observed(words) => format!("observed {words}"),
                TraceEvent::Fault(words) => words.clone(),
            };
            let _ = writeln!(text, "{at:?} {node:>5} {event}");
        }
        text
    }
}

fn to_u64(number: usize) -> u64 {
    u64::try_from(number).expect("usize has at most 64 bits")
}
