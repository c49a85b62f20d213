//! Rewriting a part of a document's history for other actors.
//!
//! A rewritten change has the same operations with the same numbers. Wherever it refers to another
//! rewritten change, it refers to the new form. The bytes depend only on the changes and actors.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
};

use automerge::legacy::{ElementId, Key, ObjectId, OpId};

use super::{ActorId, Change, ChangeHash, derived, outline::Outline};

/// The actor that takes over another's changes, from a sequence and an operation number on.
#[derive(Clone, Copy, Debug)]
struct Heir {
    actor: ActorId,
    seq: u64,
    start_op: u64,
}

/// Rewrites changes, each after its dependencies.
#[derive(Debug, Default)]
pub(crate) struct Rewriter {
    hashes: BTreeMap<ChangeHash, ChangeHash>,
    heirs: BTreeMap<automerge::ActorId, Heir>,
}

impl Rewriter {
    /// Whether a change has been given another hash.
    pub(crate) fn has_replaced(&self, change: &ChangeHash) -> bool {
        self.hashes.get(change).is_some_and(|new| new != change)
    }

    /// Rewrites a change for an actor, or as a [derived] change if none is given. Returns `None`
    /// if either form breaks the decoding rules.
    pub(crate) fn rewrite(
        &mut self,
        old: &Outline,
        chunk: &[u8],
        actor: Option<ActorId>,
    ) -> Option<Vec<u8>> {
        Change::decode(chunk, &old.actor).ok()?;
        let mut encode_as = |actor| {
            let first = Heir { actor, seq: old.seq, start_op: old.start_op };
            self.heirs.entry(old.actor.0.into()).or_insert(first).actor = actor;
            catch_unwind(AssertUnwindSafe(|| self.encode(chunk))).ok().flatten()
        };
        let actor = match actor {
            Some(actor) => actor,
            None => derived::actors(&encode_as(old.actor)?)?.1,
        };
        let new = encode_as(actor)?;
        self.hashes.insert(old.hash, Change::decode(&new, &actor).ok()?.hash);
        Some(new)
    }

    fn encode(&self, chunk: &[u8]) -> Option<Vec<u8>> {
        let mut change = automerge::Change::try_from(chunk).ok()?.decode();
        let heir = self.heirs.get(&change.actor_id)?;
        change.actor_id = heir.actor.0.into();
        change.seq = change.seq.checked_sub(heir.seq)?.checked_add(1)?;
        change.hash = None;
        for dep in &mut change.deps {
            dep.0 = self.hashes.get(&ChangeHash(dep.0)).map_or(dep.0, |new| new.0);
        }
        // An author may have seen both forms of a change.
        change.deps.sort_unstable();
        change.deps.dedup();
        for op in &mut change.operations {
            if let ObjectId::Id(id) = &mut op.obj {
                *id = self.renamed(id);
            }
            if let Key::Seq(ElementId::Id(id)) = &mut op.key {
                *id = self.renamed(id);
            }
            let mut pred: Vec<OpId> = op.pred.iter().map(|id| self.renamed(id)).collect();
            pred.sort_unstable();
            pred.dedup();
            op.pred = pred.into();
        }
        Some(automerge::Change::from(change).raw_bytes().to_vec())
    }

    fn renamed(&self, id: &OpId) -> OpId {
        let heir = self.heirs.get(id.actor()).filter(|heir| heir.start_op <= id.counter());
        heir.map_or_else(|| id.clone(), |heir| OpId(id.counter(), heir.actor.0.into()))
    }
}
