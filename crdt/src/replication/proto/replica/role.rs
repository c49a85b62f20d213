//! This node's role, and the proofs that tell a node of its expulsion.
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
    commits::Synced,
    signers::Signers,
    space_log::SpaceLog,
    types::{Fault, IngestError, Warning},
};
use crate::{
    log::proto::{
        access::FeedStatus,
        entry::{AccessOp, Authority, Checked, Header},
        id::{EntryId, FeedId},
        rows::{Base, Rows as _, Table},
        space::Role,
    },
    replication::proto::sync::{MAX_PROOF, Notice, Row},
};

/// The key of the row that holds the proof, as an encoded [`Notice::Denied`].
const PROOF_ROW: [u8; 1] = Table::ExpulsionProof.prefix();

type Proof = BTreeMap<EntryId, Checked<Header>>;

/// A valid proof that this node was expelled.
#[derive(Clone, Debug)]
struct Expulsion {
    proof: Proof,
    /// The number of stored grants and removals of this node when the proof was accepted. Another
    /// one supersedes the proof, whose removal may have been lost with its author's disk.
    changes: usize,
}

/// This node's role, which a proof of its expulsion overrides.
#[derive(Clone, Debug)]
pub(super) struct OwnRole {
    me: PublicKey,
    /// The proof that this node was expelled, if it hasn't received the removal itself.
    expulsion: Option<Expulsion>,
}

impl OwnRole {
    pub(super) const fn new(me: PublicKey) -> Self {
        Self { me, expulsion: None }
    }

    /// Whether a peer has proven that this node was expelled.
    pub(super) const fn is_expelled(&self) -> bool {
        self.expulsion.is_some()
    }

    pub(super) fn get<B: Base>(&self, log: &SpaceLog<B>, signers: &Signers) -> Option<Role> {
        granted(log, signers).filter(|_| !self.is_expelled())
    }

    /// Whether this node's own key may write.
    pub(super) fn may_write<B: Base>(&self, log: &SpaceLog<B>) -> bool {
        !self.is_expelled() && log.access().role_of(&self.me) >= Some(Role::Writer)
    }

    pub(super) fn is_keeper<B: Base>(&self, log: &SpaceLog<B>) -> bool {
        !self.is_expelled() && log.access().is_keeper(&self.me)
    }

    /// Says whether this node has lost a role, or still needs one.
    pub(super) fn problem<B: Base>(&self, log: &SpaceLog<B>, signers: &Signers) -> Option<Warning> {
        if signers.owns() {
            return None;
        }
        let access = log.access();
        let was_removed = access.removals_of(self.me).next().is_some();
        let role = self.get(log, signers);
        // An author whose grant became void was never named in a removal.
        let has_written = log.store().catalog().of(&self.me).next().is_some();
        let is_out = role < Some(Role::Writer) && !access.has_grant(&self.me);
        if self.is_expelled() || (is_out && (was_removed || has_written)) {
            return Some(Warning::Expelled);
        }
        let Some(to) = role else { return Some(Warning::NoRole) };
        let from = access.highest_grant(self.me).max(has_written.then_some(Role::Writer))?;
        (from > to).then_some(Warning::Demoted { from, to })
    }

    /// Accepts and stores a peer's proof, if it holds.
    pub(super) fn on_proof<B: Base>(
        &mut self,
        log: &mut SpaceLog<B>,
        signers: &Signers,
        proof: Vec<ByteVec>,
    ) -> Result<(), IngestError<B::Error>> {
        let can_lose = log.genesis().mode().restricts_reading() && self.get(log, signers).is_some();
        if proof.is_empty() || !can_lose || signers.owns() {
            return Ok(());
        }
        self.judge(log, verify_proof(log, &proof)?).map_err(IngestError::Rows)?;
        if self.is_expelled() {
            let value = Notice::Denied { proof }.encode();
            log.store_mut().rows_mut().put(PROOF_ROW.to_vec(), value).map_err(IngestError::Rows)?;
        }
        Ok(())
    }

    /// Loads the stored proof. If it is damaged, peers send it again.
    pub(super) fn load<B: Base>(&mut self, log: &SpaceLog<B>) -> Result<(), B::Error> {
        if let Some(value) = log.store().rows().get(&PROOF_ROW)?
            && let Ok(Some(Notice::Denied { proof })) = Notice::decode(&value)
            && let Ok(proof) = verify_proof(log, &proof)
        {
            self.judge(log, proof)?;
        }
        Ok(())
    }

    /// Forgets the proof if the entries that have arrived since supersede it.
    pub(super) fn review<B: Base>(&mut self, log: &mut SpaceLog<B>) -> Result<(), B::Error> {
        let Some(Expulsion { proof, changes }) = self.expulsion.take() else { return Ok(()) };
        if changes == log.access().changes_of(self.me).count() {
            self.judge(log, proof)?;
        }
        if !self.is_expelled() {
            log.store_mut().rows_mut().delete(&PROOF_ROW)?;
        }
        Ok(())
    }

    /// Keeps a proof if this node has no role once the proof's operations are added to its own.
    fn judge<B: Base>(&mut self, log: &SpaceLog<B>, proof: Proof) -> Result<(), B::Error> {
        let me = self.me;
        let mut access = log.access().clone();
        let (by_owners, by_others): (Vec<_>, Vec<_>) =
            proof.values().partition(|header| log.genesis().is_owner(&header.author()));
        for header in by_owners {
            // Without its earlier parts, an admin's removal would seem to preserve fewer grants.
            if let Some(AccessOp::Remove { member, .. }) = header.access()
                && *member != me
                && whole_removal(log, header.id(), &proof)?.is_none()
            {
                continue;
            }
            for member in access.insert(header, Authority::Genesis).unwrap_or_default() {
                for pending in access.pending(&member) {
                    if let Some(operations) = log.store().operations_to(&pending.pin)? {
                        access.hold(&pending.pin, operations);
                    }
                }
            }
        }
        for header in by_others {
            let first = proof.values().find(|first| first.feed() == header.feed());
            if let Some(authority) = first.and_then(|first| log.authority_of(first))
                && access.standing(header.feed(), authority) == FeedStatus::Open
            {
                // If the limit on operations is reached, the removal doesn't count here.
                access.insert(header, authority).ok();
            }
        }
        let changes = log.access().changes_of(me).count();
        self.expulsion = access.role_of(&me).is_none().then_some(Expulsion { proof, changes });
        Ok(())
    }
}

/// Returns the highest role that the stored entries give to this node's keys.
pub(super) fn granted<B: Base>(log: &SpaceLog<B>, signers: &Signers) -> Option<Role> {
    signers.keys().filter_map(|key| log.access().role_of(&key)).max()
}

/// Returns the synced headers that show why a peer with these rows has no role.
pub(super) fn prove_expulsion<B: Base>(
    log: &SpaceLog<B>,
    synced: &Synced,
    peer: PublicKey,
    theirs: &BTreeMap<FeedId, Row>,
) -> Result<Vec<ByteVec>, B::Error> {
    let mut ids = Vec::new();
    for removal in log.access().removals_of(peer).take(MAX_PROOF) {
        ids.push(removal);
        let authority = log.store().known(&removal.feed).map(|known| known.authority());
        if let Some(Authority::Grant(grant)) = authority {
            ids.push(grant);
            ids.extend(first_entry(log, &removal.feed)?);
        }
    }
    // The peer's grant may be among the entries that an admin's removal didn't preserve.
    let differing = theirs.values().filter(|row| synced.rows().get(&row.feed()) != Some(row));
    let authors: BTreeSet<PublicKey> = differing.map(|row| row.feed().author).collect();
    let was_admin = |key: &PublicKey| log.access().highest_grant(*key) == Some(Role::Admin);
    for admin in authors.into_iter().filter(|key| *key != peer).filter(was_admin) {
        for removal in log.access().removals_of(admin) {
            if log.genesis().is_owner(&removal.feed.author) {
                ids.extend(whole_removal(log, removal, &Proof::new())?.unwrap_or_default());
            }
        }
    }
    let mut seen = BTreeSet::new();
    let mut proof = Vec::new();
    for id in ids.into_iter().filter(|id| seen.insert(*id)).take(MAX_PROOF) {
        if log.store().position(&id)?.is_some_and(|position| position <= synced.position()) {
            proof.extend(log.store().header(&id)?.map(|header| ByteVec::from(header.encode())));
        }
    }
    Ok(proof)
}

fn first_entry<B: Base>(log: &SpaceLog<B>, feed: &FeedId) -> Result<Option<EntryId>, B::Error> {
    let Some(root) = log.store().ways(feed, &[], false)?.first().copied() else {
        return Ok(None);
    };
    let first = log.store().step(&root)?.map(|(_, walker)| walker.behind());
    Ok(first.map(|tip| EntryId { feed: *feed, number: tip.number, hash: tip.hash }))
}

/// Returns the parts of a removal and the entry before them, which shows that no part was left
/// out. Returns `None` if one of them is neither in the proof nor stored.
fn whole_removal<B: Base>(
    log: &SpaceLog<B>,
    last: EntryId,
    proof: &Proof,
) -> Result<Option<Vec<EntryId>>, B::Error> {
    let mut ids = Vec::new();
    let mut next = Some(last);
    while let Some(id) = next {
        let stored = log.store().header(&id)?;
        let Some(header) = proof.get(&id).or(stored.as_ref()) else { return Ok(None) };
        let is_part = matches!(header.access(), Some(AccessOp::Remove { more: true, .. }));
        next = header.parent().filter(|_| is_part || id == last);
        ids.push(id);
    }
    Ok(Some(ids))
}

fn verify_proof<B: Base>(log: &SpaceLog<B>, headers: &[ByteVec]) -> Result<Proof, Fault> {
    let verify = |bytes: &ByteVec| {
        let header = Header::decode(bytes).map_err(|_| Fault::Malformed)?;
        if header.space() != log.space() {
            return Err(Fault::Malformed);
        }
        Ok((header.id(), header.verify().map_err(|_| Fault::Forged)?))
    };
    headers.iter().map(verify).collect()
}
