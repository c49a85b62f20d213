//! Receipts, with which any editor can return changes that this node has signed and then lost.
//!
//! A receipt is for a *run*: consecutive changes of one actor and one user. It has the hash of the
//! last, which fixes all changes before it, and a keyed hash that only this node can make. So an
//! editor can neither alter a change nor choose its author.
//!
//! | bytes | a receipt |
//! |---|---|
//! | 16 | the actor |
//! | 8 + 8 | the first and the last sequence number |
//! | 32 | the hash of the last change |
//! | 2 + any | the lane, without the node's key |
//! | any | the guest's name, or nothing for the node's own user |
//! | 16 | the keyed hash |

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::{
    Domain,
    wire::{Reader, Writer},
};

use super::{ChangeBatch, Document, DocumentError, LaneError, LastingLane, names::blocking};
use crate::log::proto::{
    change::{
        ActorId, ChangeHash, byline, derived, detached, op,
        outline::{Outline, Turn, ops_in},
    },
    entry::Entry,
    id::Position,
    store,
};

const SEAL: Domain = Domain::new("aether 2027-01 change receipt v1");
const SEAL_LEN: usize = 16;
/// The size at which a run ends, so that several fit in a request.
const RUN_BYTES: usize = 256 << 10;
/// The most receipts for one batch.
const MAX_RECEIPTS: usize = 256;

#[derive(Clone, Debug)]
struct Run {
    actor: ActorId,
    first: u64,
    last: u64,
    head: ChangeHash,
    lane: LastingLane,
}

impl Run {
    fn has(&self, change: &Outline) -> bool {
        self.actor == change.actor && (self.first..=self.last).contains(&change.seq)
    }

    fn to_receipt(&self, document: &Document) -> Vec<u8> {
        let guest = self.lane.guest.as_deref().unwrap_or_default();
        let mut writer = Writer::default();
        writer.array(&self.actor.0).u64(self.first).u64(self.last).array(&self.head.0);
        writer.bytes16(self.lane.suffix()).slice(guest.as_bytes());
        let mut bytes = writer.finish();
        bytes.extend(seal(document, &bytes));
        bytes
    }

    fn from_receipt(document: &Document, receipt: &[u8]) -> Option<Self> {
        let (bytes, stated) = receipt.split_last_chunk::<SEAL_LEN>()?;
        // Hashes are compared, so that timing reveals nothing.
        (SEAL.hash(stated) == SEAL.hash(&seal(document, bytes))).then_some(())?;
        let mut reader = Reader::new(bytes);
        let actor = ActorId(reader.array().ok()?);
        let first = reader.u64().ok()?;
        let last = reader.u64().ok()?;
        let head = ChangeHash(reader.array().ok()?);
        let suffix = reader.bytes16(u8::MAX.into()).ok()?;
        let guest = Some(str::from_utf8(reader.rest()).ok()?).filter(|name| !name.is_empty());
        let lane = LastingLane::of(&document.space.node().secret_key().public(), suffix, guest);
        Some(Self { actor, first, last, head, lane })
    }
}

fn seal(document: &Document, bytes: &[u8]) -> [u8; SEAL_LEN] {
    let Document { space, collection, .. } = document;
    let mut hasher = SEAL.hasher();
    hasher.update(&space.node().secret_key().to_bytes()).update(space.id().as_hash().as_ref());
    let hash = hasher.update(collection.id()).update(bytes).finish();
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

#[derive(Debug)]
struct StoredRun {
    run: Run,
    bytes: usize,
    /// The position of its last change.
    at: Position,
}

/// Makes the receipts for one subscription.
#[derive(Debug, Default)]
pub(super) struct Issuer {
    /// The runs up to the position `at`, by their first change.
    runs: BTreeMap<Turn, StoredRun>,
    at: Position,
}

impl Issuer {
    /// Gives a durable batch its receipts.
    pub(super) async fn complete(
        &mut self,
        document: &Document,
        mut batch: ChangeBatch,
    ) -> Result<ChangeBatch, DocumentError> {
        if batch.changes.is_empty() && batch.snapshot.is_none() {
            return Ok(batch);
        }
        let mut issuer = mem::take(self);
        let handle = document.clone();
        let issuing = blocking(&document.space, move |space| {
            let node = space.node().secret_key().public();
            for found in store::changes(space.storage(), &handle.collection, issuer.at) {
                let (at, local, tip) = found?;
                issuer.at = at;
                let entry = store::entry(space.storage(), local, tip)?;
                if let Some(entry) = entry.filter(|entry| entry.header().author() == node) {
                    issuer.read(&handle, &entry);
                }
            }
            batch.receipts =
                issuer.runs_of(&batch).iter().map(|run| run.to_receipt(&handle)).collect();
            Ok((issuer, batch))
        });
        let (issuer, batch) = issuing.await?;
        *self = issuer;
        Ok(batch)
    }

    fn read(&mut self, document: &Document, entry: &Entry) {
        let feed = entry.header().feed();
        let ops = || ops_in(entry, document.collection);
        let guests: BTreeMap<_, _> = ops().filter_map(byline::read_op).collect();
        for op in ops() {
            let (suffix, chunk) = match (op::read_op(op), detached::split_op(op)) {
                (Some((slot, chunk)), _) => {
                    ([&feed.incarnation.to_be_bytes()[..], &[slot]].concat(), chunk)
                }
                (_, Some((suffix, chunk))) => (suffix.to_vec(), chunk),
                _ => continue,
            };
            let Some(change) = Outline::of(chunk) else { continue };
            let guest = guests.get(&byline::prefix(&change.hash)).copied();
            self.add(&change, LastingLane::of(&feed.author, &suffix, guest), chunk.len());
        }
    }

    fn add(&mut self, change: &Outline, lane: LastingLane, bytes: usize) {
        let &Outline { actor, seq, hash, .. } = change;
        match self.runs.range_mut((actor, 0)..=(actor, seq)).next_back() {
            Some((_, old)) if old.run.has(change) => {}
            Some((_, old))
                if old.run.last + 1 == seq && old.run.lane == lane && old.bytes < RUN_BYTES =>
            {
                old.run.last = seq;
                old.run.head = hash;
                old.bytes += bytes;
                old.at = self.at;
            }
            _ => {
                let run = Run { actor, first: seq, last: seq, head: hash, lane };
                self.runs.insert(change.turn(), StoredRun { run, bytes, at: self.at });
            }
        }
    }

    /// Returns the latest runs that a batch has changes of, each up to the last of those.
    fn runs_of(&self, batch: &ChangeBatch) -> Vec<Run> {
        let mut found = BTreeMap::new();
        if batch.snapshot.is_some() {
            found.extend(self.runs.iter().map(|(turn, one)| ((one.at, turn), one.run.clone())));
        }
        for change in batch.changes.iter().filter_map(|change| Outline::of(&change.bytes)) {
            let before = self.runs.range(..=change.turn()).next_back();
            if let Some((turn, one)) = before.filter(|(_, one)| one.run.has(&change)) {
                let run = Run { last: change.seq, head: change.hash, ..one.run.clone() };
                found.insert((one.at, turn), run);
            }
        }
        found.into_values().rev().take(MAX_RECEIPTS).collect()
    }
}

/// Consecutive changes of one lane.
type Group = (LastingLane, Vec<Vec<u8>>);

/// Groups changes by their lanes, if the runs prove them all.
fn prove(runs: &[Run], changes: Vec<Vec<u8>>) -> Option<Vec<Group>> {
    let mut proven: BTreeSet<_> = runs.iter().map(|run| run.head).collect();
    let mut groups: Vec<Group> = Vec::new();
    for chunk in changes.into_iter().rev() {
        let change = Outline::of(&chunk).filter(|change| proven.contains(&change.hash))?;
        proven.extend(change.deps.iter().copied());
        let lane = match derived::actor(&chunk) {
            // It is nobody's, and goes with the edit that follows.
            Some(_) => groups.last()?.0.clone(),
            None => runs.iter().find(|run| run.has(&change))?.lane.clone(),
        };
        match groups.last_mut().filter(|(last, _)| *last == lane) {
            Some((_, chunks)) => chunks.push(chunk),
            None => groups.push((lane, vec![chunk])),
        }
    }
    groups.iter_mut().for_each(|(_, chunks)| chunks.reverse());
    groups.reverse();
    Some(groups)
}

impl Document {
    /// Takes back changes that this node has lost, as by a restore, each under its first author.
    /// They must be in causal order, and lead up to the ends of their
    /// [receipts](super::ChangeBatches::with_receipts). Returns once they are durable. Retrying is
    /// safe.
    ///
    /// # Errors
    /// The receipts don't prove a change, a dependency is missing, or the changes can't be stored.
    #[doc(hidden)]
    pub async fn take_back(
        &self,
        receipts: Vec<Vec<u8>>,
        changes: Vec<Vec<u8>>,
    ) -> Result<(), LaneError> {
        let document = self.clone();
        let proving = blocking(&self.space, move |_| {
            let runs = receipts.iter().filter_map(|receipt| Run::from_receipt(&document, receipt));
            Ok(prove(&runs.take(MAX_RECEIPTS).collect::<Vec<_>>(), changes))
        });
        for (lane, changes) in proving.await?.ok_or(LaneError::Unproven)? {
            self.submit_in(lane, changes).await?;
        }
        Ok(())
    }
}
