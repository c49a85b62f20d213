//! Proving to a peer that it was expelled, and checking such a proof.
//!
//! A peer without a role is sent no entries, so it can't receive its own removal. It is sent the
//! signed headers that cost it the role instead. It adds them to a copy of its access state, and
//! stops writing only if the ordinary rules then leave it no role. The proof changes nothing else.
//! It is stored, and checked again as entries arrive, so it lapses with a new grant, or when the
//! removal turns out to be void.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;
use minicbor::bytes::ByteVec;

use super::{
    Replica,
    ingest::IngestError,
    types::{Fault, Warning},
};
use crate::{
    log::proto::{
        access::FeedStatus,
        entry::{AccessOp, Authority, Checked, Header},
        id::{EntryId, FeedId},
        rows::{Base, Rows as _},
        space::Role,
    },
    replication::proto::sync::{MAX_PROOF, Notice, Row},
};

/// The key of the row that holds the proof, as an encoded [`Notice::Denied`].
const PROOF_ROW: [u8; 1] = [31];

type Proof = BTreeMap<EntryId, Checked<Header>>;

/// A valid proof that this node was expelled.
#[derive(Clone, Debug)]
pub(super) struct Expulsion {
    proof: Proof,
    /// The number of stored grants and removals of this node when the proof was accepted. Another
    /// one supersedes the proof, whose removal may have been lost with its author's disk.
    changes: usize,
}

impl<B: Base> Replica<B> {
    /// Returns this node's [role](Self::own_role), or `None` if a peer has proven that this node
    /// was expelled.
    pub fn role(&self) -> Option<Role> {
        self.own_role().filter(|_| self.expulsion.is_none())
    }

    /// Returns the members that have a role, without this node if it was expelled.
    pub fn members(&self) -> impl Iterator<Item = (PublicKey, Role)> {
        let expelled = self.expulsion.as_ref().map(|_| self.own.key.public());
        self.access.members().filter(move |(key, _)| Some(*key) != expelled)
    }

    /// Says whether this node has lost a role, or still needs one.
    pub(super) fn role_problem(&self) -> Option<Warning> {
        let me = self.own.key.public();
        if self.owns() {
            return None;
        }
        let was_removed = self.access.removals_of(me).next().is_some();
        let role = self.role();
        // An author whose grant became void was never named in a removal.
        let has_written = self.store.catalog().of(&me).next().is_some();
        let is_out = role < Some(Role::Writer) && !self.access.has_grant(&me);
        if self.expulsion.is_some() || (is_out && (was_removed || has_written)) {
            return Some(Warning::Expelled);
        }
        let Some(to) = role else { return Some(Warning::NoRole) };
        let from = self.access.highest_grant(me).max(has_written.then_some(Role::Writer))?;
        (from > to).then_some(Warning::Demoted { from, to })
    }

    /// Returns the synced headers that show why a peer with these rows has no role.
    pub(super) fn prove_expulsion(
        &self,
        peer: PublicKey,
        theirs: &BTreeMap<FeedId, Row>,
    ) -> Result<Vec<ByteVec>, B::Error> {
        let mut ids = Vec::new();
        for removal in self.access.removals_of(peer).take(MAX_PROOF) {
            ids.push(removal);
            let authority = self.store.known(&removal.feed).map(|known| known.authority());
            if let Some(Authority::Grant(grant)) = authority {
                ids.push(grant);
                ids.extend(self.first_entry(&removal.feed)?);
            }
        }
        // The peer's grant may be among the entries that an admin's removal didn't preserve.
        let differing = theirs.values().filter(|row| self.rows.get(&row.feed()) != Some(row));
        let authors: BTreeSet<PublicKey> = differing.map(|row| row.feed().author).collect();
        let was_admin = |key: &PublicKey| self.access.highest_grant(*key) == Some(Role::Admin);
        for admin in authors.into_iter().filter(|key| *key != peer).filter(was_admin) {
            for removal in self.access.removals_of(admin) {
                if self.genesis.is_owner(&removal.feed.author) {
                    ids.extend(self.whole_removal(removal, &Proof::new())?.unwrap_or_default());
                }
            }
        }
        let mut seen = BTreeSet::new();
        let mut proof = Vec::new();
        for id in ids.into_iter().filter(|id| seen.insert(*id)).take(MAX_PROOF) {
            if self.store.position(&id)?.is_some_and(|position| position <= self.synced) {
                proof.extend(self.store.header(&id)?.map(|header| ByteVec::from(header.encode())));
            }
        }
        Ok(proof)
    }

    fn first_entry(&self, feed: &FeedId) -> Result<Option<EntryId>, B::Error> {
        let Some(root) = self.store.ways(feed, &[], false)?.first().copied() else {
            return Ok(None);
        };
        let first = self.store.step(&root)?.map(|(_, walker)| walker.behind());
        Ok(first.map(|tip| EntryId { feed: *feed, number: tip.number, hash: tip.hash }))
    }

    /// Returns the parts of a removal and the entry before them, which shows that no part was left
    /// out. Returns `None` if one of them is neither in the proof nor stored.
    fn whole_removal(
        &self,
        last: EntryId,
        proof: &Proof,
    ) -> Result<Option<Vec<EntryId>>, B::Error> {
        let mut ids = Vec::new();
        let mut next = Some(last);
        while let Some(id) = next {
            let stored = self.store.header(&id)?;
            let Some(header) = proof.get(&id).or(stored.as_ref()) else { return Ok(None) };
            let is_part = matches!(header.access(), Some(AccessOp::Remove { more: true, .. }));
            next = header.parent().filter(|_| is_part || id == last);
            ids.push(id);
        }
        Ok(Some(ids))
    }

    /// Accepts and stores a peer's proof, if it holds.
    pub(super) fn on_proof(&mut self, proof: Vec<ByteVec>) -> Result<(), IngestError<B::Error>> {
        let can_lose = self.genesis.mode().restricts_reading() && self.role().is_some();
        if proof.is_empty() || !can_lose || self.owns() {
            return Ok(());
        }
        self.judge_proof(self.verify_proof(&proof)?).map_err(IngestError::Rows)?;
        if self.expulsion.is_some() {
            let value = Notice::Denied { proof }.encode();
            self.store.rows_mut().put(PROOF_ROW.to_vec(), value).map_err(IngestError::Rows)?;
        }
        Ok(())
    }

    /// Loads the stored proof. If it is damaged, peers send it again.
    pub(super) fn load_expulsion(&mut self) -> Result<(), B::Error> {
        if let Some(value) = self.store.rows().get(&PROOF_ROW)?
            && let Ok(Some(Notice::Denied { proof })) = Notice::decode(&value)
            && let Ok(proof) = self.verify_proof(&proof)
        {
            self.judge_proof(proof)?;
        }
        Ok(())
    }

    /// Forgets the proof if the entries that have arrived since supersede it.
    pub(super) fn review_expulsion(&mut self) -> Result<(), B::Error> {
        let Some(Expulsion { proof, changes }) = self.expulsion.take() else { return Ok(()) };
        if changes == self.access.changes_of(self.own.key.public()).count() {
            self.judge_proof(proof)?;
        }
        if self.expulsion.is_none() {
            self.store.rows_mut().delete(&PROOF_ROW)?;
        }
        Ok(())
    }

    fn verify_proof(&self, headers: &[ByteVec]) -> Result<Proof, Fault> {
        let verify = |bytes: &ByteVec| {
            let header = Header::decode(bytes).map_err(|_| Fault::Malformed)?;
            if header.space() != self.space {
                return Err(Fault::Malformed);
            }
            Ok((header.id(), header.verify().map_err(|_| Fault::Forged)?))
        };
        headers.iter().map(verify).collect()
    }

    /// Keeps a proof if this node has no role once the proof's operations are added to its own.
    fn judge_proof(&mut self, proof: Proof) -> Result<(), B::Error> {
        let me = self.own.key.public();
        let mut access = self.access.clone();
        let (by_owners, by_others): (Vec<_>, Vec<_>) =
            proof.values().partition(|header| self.genesis.is_owner(&header.author()));
        for header in by_owners {
            // Without its earlier parts, an admin's removal would seem to preserve fewer grants.
            if let Some(AccessOp::Remove { member, .. }) = header.access()
                && *member != me
                && self.whole_removal(header.id(), &proof)?.is_none()
            {
                continue;
            }
            for member in access.insert(header, Authority::Genesis).unwrap_or_default() {
                for pending in access.pending(&member) {
                    if let Some(operations) = self.store.operations_to(&pending.pin)? {
                        access.hold(&pending.pin, operations);
                    }
                }
            }
        }
        for header in by_others {
            let first = proof.values().find(|first| first.feed() == header.feed());
            if let Some(authority) = first.and_then(|first| self.authority_of(first))
                && access.standing(header.feed(), authority) == FeedStatus::Open
            {
                // If the limit on operations is reached, the removal doesn't count here.
                access.insert(header, authority).ok();
            }
        }
        let changes = self.access.changes_of(me).count();
        self.expulsion = access.role_of(&me).is_none().then_some(Expulsion { proof, changes });
        Ok(())
    }
}
