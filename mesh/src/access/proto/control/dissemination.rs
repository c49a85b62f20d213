//! Rules 9 to 12: accepting, forwarding and enforcing revocations.

use std::collections::BTreeSet;

use aether_core::{PublicKey, Time};
use minicbor::bytes::ByteVec;

use super::{AccessControl, Output, ReplyKind};
use crate::access::proto::{
    Capability, InsertOutcome, MAX_STATEMENTS, Message, Refusal, Revocation, RevocationError,
};

impl AccessControl {
    pub(super) fn on_state(
        &mut self,
        now: Time,
        from: PublicKey,
        held: &[u8; 32],
        shown: [u8; 16],
    ) {
        if *held != *self.revocations.digest().as_bytes()
            && self.allow_reply(now, from, ReplyKind::Want)
        {
            let held = self.revocations.iter().flat_map(Revocation::id).collect::<Vec<u8>>();
            self.send(from, Message::Want { held: held.into() });
        }
        let known = self.neighbours.get(&from).map(|neighbour| neighbour.capability.id());
        if known != Some(shown) {
            self.send(from, Message::Ask);
        }
    }

    pub(super) fn on_want(&mut self, now: Time, from: PublicKey, held: &[u8]) {
        if !self.allow_reply(now, from, ReplyKind::Statements) {
            return;
        }
        let held: BTreeSet<&[u8]> = held.chunks_exact(16).collect();
        let missing: Vec<Revocation> = self
            .revocations
            .iter()
            .filter(|revocation| !held.contains(revocation.id().as_slice()))
            .cloned()
            .collect();
        for message in statements(&missing) {
            self.send(from, message);
        }
    }

    pub(super) fn on_statements(&mut self, now: Time, from: PublicKey, statements: &[ByteVec]) {
        let mut new = Vec::new();
        for statement in statements {
            let decoded = Revocation::decode(statement);
            let taken =
                decoded.and_then(|one| Ok(self.insert_revocation(now, &one)?.then_some(one)));
            match taken {
                Ok(news) => new.extend(news),
                // A revocation in a newer format is not a protocol violation.
                Err(RevocationError::Version { .. }) => {}
                Err(_) => {
                    self.outputs.push_back(Output::Fault { from });
                    break;
                }
            }
        }
        self.spread(now, Some(from), &new);
    }

    /// Verifies and stores a revocation. Returns whether it is new.
    pub(super) fn insert_revocation(
        &mut self,
        now: Time,
        revocation: &Revocation,
    ) -> Result<bool, RevocationError> {
        let wall = self.wall(now);
        match self.revocations.judge(revocation, wall) {
            InsertOutcome::Known | InsertOutcome::Over => return Ok(false),
            InsertOutcome::New | InsertOutcome::Full => revocation.verify(&self.genesis)?,
        }
        match self.revocations.insert(revocation.clone(), wall) {
            InsertOutcome::New => self.outputs.push_back(Output::Keep(revocation.clone())),
            InsertOutcome::Full => self.outputs.push_back(Output::Full),
            InsertOutcome::Known | InsertOutcome::Over => {}
        }
        Ok(self.revocations.holds(&revocation.key()))
    }

    /// Forwards new revocations and disconnects the affected peers.
    pub(super) fn spread(&mut self, now: Time, from: Option<PublicKey>, new: &[Revocation]) {
        if new.is_empty() {
            return;
        }
        // Also send them to the revoked peers, since revocations aren't secret.
        for message in statements(new) {
            self.broadcast(from, &message);
        }
        self.sweep(now);
    }

    /// Disconnects peers with invalid capabilities, and reports if this node's is invalid.
    pub(super) fn sweep(&mut self, now: Time) {
        let wall = self.wall(now);
        let check = |capability: &Capability| self.check(wall, capability);
        let gone: Vec<(PublicKey, Refusal)> = self
            .neighbours
            .iter()
            .filter_map(|(peer, neighbour)| Some((*peer, check(&neighbour.capability).err()?)))
            .collect();
        let own = check(&self.own.0);
        for (peer, why) in gone {
            self.disconnect(peer, why);
        }
        match own {
            Ok(()) => self.locked_out = false,
            Err(why) if !self.locked_out => {
                self.locked_out = true;
                self.outputs.push_back(Output::LockedOut(why));
            }
            Err(_) => {}
        }
    }
}

/// Packs revocations into messages.
fn statements(revocations: &[Revocation]) -> impl Iterator<Item = Message> {
    revocations.chunks(MAX_STATEMENTS).map(|chunk| Message::Revocations {
        statements: chunk.iter().map(|one| one.encode().into()).collect(),
    })
}
