//! Driving the protocol's own [`Member`](member::Member): its reports, its notes and its outputs.
//!
//! Nodes report only when they are asked, and only a waiting member asks. So idle groups are quiet.

use aether_consensus::proto::{
    comparison::{Origin, REPORT_INTERVAL, Report},
    member::{self, Output, TrustedFolder},
};
use aether_core::{Hash, PublicKey, Time};

use crate::member::{Member, Out, Packet, key};

pub(crate) fn encode_folder(folder: &TrustedFolder) -> Vec<u8> {
    let keys = folder.followers.iter().flat_map(|key| *key.as_bytes());
    folder.identity.as_bytes().iter().copied().chain(keys).collect()
}

pub(crate) fn decode_folder(bytes: &[u8]) -> TrustedFolder {
    let (identity, keys) = bytes.as_chunks().0.split_first().unwrap();
    let followers = keys.iter().copied().map(PublicKey::from_bytes).collect();
    TrustedFolder { identity: Hash::from_bytes(*identity), followers }
}

impl Member {
    fn height(&self) -> u64 {
        u64::try_from(self.chain.len()).unwrap()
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
        report
    }

    /// Returns when this member next asks for reports, if it waits for them.
    pub(crate) fn next_question(&self) -> Option<Time> {
        self.standing.admission().map(|_| self.ask_at)
    }

    pub(crate) fn ask_for_reports(&mut self, now: Time) {
        if self.next_question().is_some_and(|at| at <= now) {
            self.ask_at = now + REPORT_INTERVAL;
            let others = (0..self.nodes).filter(|node| key(*node) != self.key);
            self.outputs.extend(others.map(|node| Out::Send(node, Packet::AskReport)));
        }
    }

    pub(crate) fn on_report(&mut self, now: Time, from: usize, report: Report) {
        let Some(origin) = self.standing.admission().map(|admission| admission.origin()) else {
            return;
        };
        let own = self.report();
        let hashes: Vec<_> = (0..=own.height).map(|height| self.hashes_at(height)).collect();
        self.comparison.set_validators(self.config.validators.clone());
        self.comparison.on_report(now, key(from), report);
        self.comparison.compare(now, own.height, |at| hashes[usize::try_from(at).unwrap()]);
        self.standing.on_searched(Vec::new());
        self.standing.on_compared(now, &mut self.simplex, &own, None, &self.comparison);
        if self.standing.is_active() {
            let name = if origin == Origin::Copied { "a copy was the latest" } else { "admitted" };
            self.outputs.push_back(Out::Sometimes(name));
        }
        self.drain(now);
    }

    /// Admits this validator as its operator would.
    pub(crate) fn force_admission(&mut self, now: Time) {
        let height = self.height();
        if self.standing.force_admission(now, &mut self.simplex, height) == Ok(true) {
            self.outputs.push_back(Out::Sometimes("the operator admitted it"));
        }
        self.drain(now);
    }

    /// Lets the member judge the last input, and carries out its outputs.
    pub(crate) fn review_standing(&mut self, now: Time) {
        let height = self.height();
        self.standing.on_evidence(now, &mut self.simplex, height);
        self.standing.follow_anchor(now, &mut self.simplex, height);
        self.standing.on_linked(&self.config, &self.heard);
        while let Some(output) = self.standing.poll_output() {
            self.outputs.push_back(match output {
                Output::Folder(folder) => Out::Folder(encode_folder(&folder)),
                Output::Forgot => Out::Sometimes("a forgotten vote was shown"),
                Output::Halted(halt) => Out::Halted(halt),
                // No lone validator gets a snapshot here, and no state can diverge.
                Output::Companions(_) | Output::Disputed(_) => continue,
            });
        }
        self.drain(now);
    }
}

/// What a node finds at its start, beside its log and its chain.
pub(crate) struct Surroundings {
    pub(crate) notes: member::Notes,
    /// The identity of its data folder.
    pub(crate) folder: Hash,
    /// Whether it may have lost its disk. All other nodes start as admitted founders.
    pub(crate) is_forgetful: bool,
}
