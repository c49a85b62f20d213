//! Driving the protocol's own `Member`: its reports, its notes and its outputs.
//!
//! Nodes report only when they are asked. A member asks until it is admitted, and on an
//! [`Order::Compare`]. So idle groups are quiet.

use std::collections::BTreeSet;

use aether_consensus::proto::{
    comparison::{Activity, Halt, Origin, REPORT_INTERVAL, Report},
    member::{Anchor, Notes, Output, TrustedFolder},
    message::Message,
};
use aether_core::{Hash, PublicKey, Time};
use aether_light::Header;
use aether_sim::Boot;

use crate::{
    member::{Member, Out, key},
    packet::Packet,
};

/// The disk locations of the notes.
const FOLDER: &[u8] = b"folder";
const COMPANIONS: &[u8] = b"companions";
const FORK: &[u8] = b"fork";

/// The rows of the member's table. Any other change of state fails the run.
const TRANSITIONS: [&str; 10] = [
    "start to Halted",
    "start to Waiting",
    "start to Anchoring",
    "start to Active",
    "Waiting to Admitted",
    "Waiting to Active",
    "Anchoring to Active",
    "Admitted to Active",
    "any to Waiting",
    "any to Halted",
];

/// What an operator, or bad luck, does to a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Order {
    Admit,
    /// It asks all nodes for their reports.
    Compare,
    /// Another process with its key asks for permission to vote.
    Twin,
    /// Its state goes wrong, until a restart executes the blocks again.
    Corrupt,
    /// Its driver can't go on.
    Fail,
}

impl Order {
    const ALL: [Self; 5] = [Self::Admit, Self::Compare, Self::Twin, Self::Corrupt, Self::Fail];

    /// Returns the command that stands for this order.
    pub(crate) const fn command(self) -> u64 {
        u64::MAX - self as u64
    }

    pub(crate) fn of(command: u64) -> Option<Self> {
        Self::ALL.into_iter().find(|order| order.command() == command)
    }
}

/// What a node finds at its start, beside its log and its chain.
pub(crate) struct Surroundings {
    pub(crate) notes: Notes,
    /// The identity of its data folder.
    pub(crate) folder: Hash,
    /// Whether it may have lost its disk. All other nodes start as admitted founders.
    pub(crate) is_forgetful: bool,
}

pub(crate) fn read_notes(boot: &Boot<'_>, anchor: Anchor) -> Notes {
    let note =
        |name: &[u8]| boot.disk.iter().find(|(key, _)| key[..] == *name).map(|(_, bytes)| bytes);
    let folder = note(FOLDER).map(|bytes| {
        let (identity, keys) = bytes.split_first_chunk().unwrap();
        TrustedFolder { identity: Hash::from_bytes(*identity), followers: decode_keys(keys) }
    });
    let companions = note(COMPANIONS).map(decode_keys).unwrap_or_default();
    Notes { halt: note(FORK).map(|_| Halt::Fork), anchor, companions, folder }
}

fn encode_keys(keys: &BTreeSet<PublicKey>) -> Vec<u8> {
    keys.iter().flat_map(|key| *key.as_bytes()).collect()
}

fn decode_keys(bytes: &[u8]) -> BTreeSet<PublicKey> {
    bytes.as_chunks().0.iter().copied().map(PublicKey::from_bytes).collect()
}

impl Member {
    pub(crate) fn height(&self) -> u64 {
        u64::try_from(self.chain.len()).unwrap()
    }

    pub(crate) fn header_at(&self, height: u64) -> Header {
        *self.chain[usize::try_from(height).unwrap() - 1].block.header()
    }

    fn hashes_at(&self, height: u64) -> Option<(Hash, Hash)> {
        let height = usize::try_from(height).ok()?;
        let block = self.chain.get(..height)?.last().map(|stored| *stored.block.hash());
        Some((block.unwrap_or(*self.config.group.as_hash()), self.roots[height]))
    }

    pub(crate) fn report(&self) -> Report {
        let (block, root) = self.hashes_at(self.height()).unwrap();
        let mut report = Report::new(self.config.epoch, self.height(), block, root);
        report.has_memory = self.standing.has_memory(&self.simplex, self.height());
        report.activity = self.standing.halt().map_or(report.activity, Activity::Halted);
        report
    }

    /// Returns when this member next asks for reports, if it waits for them.
    pub(crate) fn next_question(&self) -> Option<Time> {
        ["Waiting", "Admitted"].contains(&self.standing.state_name()).then_some(self.ask_at)
    }

    pub(crate) fn ask_if_due(&mut self, now: Time) {
        if self.next_question().is_some_and(|at| at <= now) {
            self.ask_at = now + REPORT_INTERVAL;
            self.send_to_all(&Packet::AskReport);
            self.compare(now);
        }
    }

    fn send_to_all(&mut self, packet: &Packet) {
        let others = (0..self.nodes).filter(|node| key(*node) != self.key);
        self.outputs.extend(others.map(|node| Out::Send(node, packet.clone())));
    }

    pub(crate) fn on_report(&mut self, now: Time, from: usize, report: Report) {
        self.comparison.on_report(now, key(from), report);
        self.compare(now);
    }

    fn compare(&mut self, now: Time) {
        let origin = self.standing.admission().map(|admission| admission.origin());
        let own = self.report();
        let hashes: Vec<_> = (0..=own.height).map(|height| self.hashes_at(height)).collect();
        let hashes_at = |height| hashes[usize::try_from(height).unwrap()];
        self.comparison.set_validators(self.config.validators.clone());
        for (_, height) in self.comparison.compare(now, own.height, hashes_at) {
            self.send_to_all(&Packet::Signed(self.header_at(height)));
        }
        self.standing.on_searched(Vec::new());
        self.standing.on_compared(now, &mut self.simplex, &own, None, &self.comparison);
        if origin == Some(Origin::Copied) && self.standing.is_active() {
            self.outputs.push_back(Out::Sometimes("a copy was the latest"));
        }
        self.drain(now);
    }

    pub(crate) fn on_signed(&mut self, header: &Header) {
        let own = self.hashes_at(header.height).map(|(block, _)| block);
        self.standing.on_signed(&self.config, header, own);
    }

    pub(crate) fn obey(&mut self, now: Time, order: Order) {
        match order {
            Order::Admit => {
                let height = self.height();
                if self.standing.force_admission(now, &mut self.simplex, height) == Ok(true) {
                    self.outputs.push_back(Out::Sometimes("the operator admitted it"));
                }
            }
            Order::Compare => self.send_to_all(&Packet::AskReport),
            Order::Twin => {
                let (epoch, number) = (self.config.epoch, self.simplex.life().0 + 100);
                let hello = Message::Hello { epoch, number, nonce: [1; 16], start: [1; 16] };
                self.send_to_all(&Packet::Simplex(hello));
            }
            Order::Corrupt => *self.roots.last_mut().unwrap() = Hash::from_bytes([0; 32]),
            Order::Fail => self.standing.stop(Halt::Failure),
        }
    }

    /// Lets the member judge the last input, and carries out its outputs.
    pub(crate) fn review_standing(&mut self, now: Time) {
        let height = self.height();
        self.note_transition();
        self.standing.on_evidence(now, &mut self.simplex, height);
        self.note_transition();
        self.standing.follow_anchor(now, &mut self.simplex, height);
        self.note_transition();
        self.standing.on_linked(&self.config, &self.heard);
        while let Some(output) = self.standing.poll_output() {
            if output == Output::Halted(Halt::Fork) {
                self.outputs.push_back(Out::Note(FORK, Vec::new()));
            }
            self.outputs.push_back(match output {
                Output::Folder(TrustedFolder { identity, followers }) => {
                    Out::Note(FOLDER, [identity.as_ref(), &encode_keys(&followers)].concat())
                }
                Output::Companions(keys) => Out::Note(COMPANIONS, encode_keys(&keys)),
                Output::Forgot => Out::Sometimes("a forgotten vote was shown"),
                Output::Halted(halt) => Out::Halted(halt),
                Output::Disputed(true) => Out::Sometimes("a dispute began"),
                Output::Disputed(false) => Out::Sometimes("a dispute ended"),
            });
        }
        self.drain(now);
    }

    /// Counts the row of the table by which the member has changed its state, if it has.
    pub(crate) fn note_transition(&mut self) {
        let to = self.standing.state_name();
        let from = std::mem::replace(&mut self.last_state, to);
        if from != to {
            let rows = [format!("{from} to {to}"), format!("any to {to}")];
            let row = TRANSITIONS.into_iter().find(|row| rows.iter().any(|name| name == row));
            let row = row.filter(|_| from != "Halted");
            self.outputs.push_back(Out::Sometimes(row.unwrap_or_else(|| panic!("{}", rows[0]))));
        }
    }
}
