//! Writing this node's entries again after they were revoked along with its grant.
//!
//! Removing an admin revokes the grants that the remover hadn't seen, and with them the grantees'
//! feeds. That must be so, or a removed admin could go on under new keys. But a grantee that has or
//! gets another grant, and was never removed itself, is a remaining member. It then writes its
//! revoked feed anew, with the original times, as the feed with the next incarnation number. The
//! existence of that feed records that the work is done. Its bytes depend only on the revoked
//! entries and the grant, so a restored backup that writes it once more doesn't fork it.

use aether_core::Time;

use super::{Replica, carrying::drafts};
use crate::log::proto::{
    access::{FeedStatus, Void},
    change::copy,
    entry::{AccessOp, Authority, Collection, Entry, Kind},
    id::{Dot, EntryId, FeedId, Position},
    map::{Batch, Change, MAX_OVER, Op},
    rows::Base,
    time::Wall,
};

type Ops = Vec<(Collection, Vec<u8>)>;

impl<B: Base> Replica<B> {
    /// Reissues each local feed whose grant was revoked, if this node may.
    pub(super) fn reissue(&mut self, now: Time) -> Result<(), B::Error> {
        let has_lost_grant = |feed: &FeedId| {
            self.store.known(feed).is_some_and(|known| {
                self.access.standing(*feed, known.authority()) == FeedStatus::Void(Void::Grant)
            })
        };
        let own = self.store.catalog().of(&self.own.key.public());
        for old in own.filter(has_lost_grant).collect::<Vec<_>>() {
            let new = FeedId { incarnation: old.incarnation.wrapping_add(1), ..old };
            if self.store.known(&new).is_some() || !self.is_in_good_standing(new)? {
                continue;
            }
            for id in self.store.set_aside(&old)? {
                let Some(entry) = self.store.staged(&id)? else { continue };
                self.reissue_entry(now, new, &entry)?;
            }
        }
        Ok(())
    }

    /// Writes a revoked entry anew.
    fn reissue_entry(&mut self, now: Time, feed: FeedId, entry: &Entry) -> Result<(), B::Error> {
        let wall = entry.header().time().wall();
        let batch = Batch::of(entry, Position::ZERO);
        let ops = batch.ops().iter().flat_map(|placed| {
            let ops = naming_original(placed.bytes, batch.entry().dot(placed.index));
            ops.into_iter().map(|op| (placed.collection, op))
        });
        self.write_aside(now, feed, wall, ops.collect())?;
        let collections = entry.plain().groups().iter().map(|group| *group.collection());
        for document in collections.filter(|collection| collection.kind() == Kind::Document) {
            let copy = copy::ops(entry).into_iter().map(|op| (document, op));
            self.write_aside(now, feed, wall, copy.collect())?;
        }
        Ok(())
    }

    /// Whether this node may start a feed without overriding a removal.
    fn is_in_good_standing(&self, feed: FeedId) -> Result<bool, B::Error> {
        Ok(match self.access.authority_for(feed) {
            None => false,
            Some(Authority::Genesis) => true,
            Some(Authority::Grant(grant)) => {
                self.store.header(&grant)?.is_some_and(|header| match header.access() {
                    Some(AccessOp::Grant { over, .. } | AccessOp::Admit { over, .. }) => {
                        over.is_empty()
                    }
                    _ => false,
                })
            }
        })
    }

    /// Writes operations to a feed of this node other than the local feed, as far as peers would
    /// admit them. Returns the last entry written.
    pub(super) fn write_aside(
        &mut self,
        now: Time,
        feed: FeedId,
        wall: Wall,
        ops: Ops,
    ) -> Result<Option<EntryId>, B::Error> {
        let Ok(authority) = self.authority_to_write(feed) else { return Ok(None) };
        let mut last = None;
        for draft in drafts(ops) {
            let Ok(sealed) = self.seal_draft(now, feed, draft)? else { break };
            for draft in sealed {
                let Some(place) = self.place(feed, authority)? else { return Ok(last) };
                let Ok(entry) = draft.sign(&self.own.key, place, wall) else { return Ok(last) };
                let fits = entry.header().fits(&self.genesis, authority).is_ok();
                if !fits || self.admit_own(&entry, authority).is_err() {
                    return Ok(last);
                }
                self.ingest(now, &entry, authority)?;
                // Only the local feed is pushed, so announce this one.
                self.batch.foreign = true;
                last = Some(entry.header().id());
            }
        }
        Ok(last)
    }
}

/// Makes a value name its original dot, so that any replica can tell when it was overwritten there.
fn naming_original(bytes: &[u8], original: Dot) -> Vec<Vec<u8>> {
    let Some(op) = Op::decode(bytes).ok().filter(|op| *op.change() != Change::Remove) else {
        return vec![bytes.to_vec()];
    };
    let mut over = [op.over(), &[original]].concat();
    // If the dots need several operations, this author's latest ones stay with the value.
    over.sort_by_key(|dot| (dot.feed.author == original.feed.author, *dot));
    let (surplus, over) = over.split_at(over.len().saturating_sub(MAX_OVER));
    let parts = [(surplus, Change::Remove), (over, op.change().clone())];
    let parts = parts.into_iter().filter(|(dots, _)| !dots.is_empty());
    let ops = parts.map(|(dots, change)| Op::new(op.key(), dots.to_vec(), change));
    ops.map(|op| op.expect("the key and value were decoded").encode()).collect()
}
