//! Writing this node's entries again after they were revoked along with its grant.
//!
//! Removing an admin revokes the grants that the remover hadn't seen, and with them the grantees'
//! feeds. That must be so, or a removed admin could go on under new keys. But a grantee that has or
//! gets another grant, and was never removed itself, is a remaining member. It then writes its
//! revoked feed anew, with the original times, as the feed with the next incarnation number. The
//! existence of that feed records that the work is done. Its bytes depend only on the revoked
//! entries and the grant, so a restored backup that writes it once more doesn't fork it.
//!
//! That is for spaces with a member of an earlier release. In others, the node signs a keep.

use super::{
    space_log::SpaceLog,
    writer::{Writer, unless_refused},
};
use crate::log::proto::{
    access::Void,
    change::copy,
    entry::{AccessOp, Authority, Entry, Kind},
    id::{Dot, FeedId, Position},
    map::{Batch, Change, MAX_OVER, Op},
    rows::Base,
};

/// Reissues each local feed whose grant was revoked, if this node may.
pub(super) fn reissue<B: Base>(
    writer: &mut Writer<'_, B>,
    signs_keeps: bool,
) -> Result<(), B::Error> {
    let has_lost_grant = |feed: &FeedId| {
        let known = writer.store().known(feed);
        known
            .is_some_and(|known| writer.access().rank(*feed, known.authority()) == Err(Void::Grant))
    };
    let own = writer.store().catalog().of(&writer.signers.me());
    for old in own.filter(has_lost_grant).collect::<Vec<_>>() {
        let new = FeedId { incarnation: old.incarnation.wrapping_add(1), ..old };
        if writer.store().known(&new).is_some() || !is_in_good_standing(writer.log, new)? {
            continue;
        }
        if signs_keeps || writer.access().kept_in(old).next().is_some() {
            writer.store_mut().describe_trash()?;
            let tips = writer.store().trash().chains().map(|chain| chain.tip);
            let tips = tips.filter(|tip| tip.entry.feed == old && writer.log.is_restorable(tip));
            unless_refused(writer.keep(tips.collect()))?;
            continue;
        }
        for id in writer.store().set_aside(&old)? {
            let Some(entry) = writer.store().staged(&id)? else { continue };
            reissue_entry(writer, new, &entry)?;
        }
    }
    Ok(())
}

/// Writes a revoked entry anew.
fn reissue_entry<B: Base>(
    writer: &mut Writer<'_, B>,
    feed: FeedId,
    entry: &Entry,
) -> Result<(), B::Error> {
    let wall = entry.header().time().wall();
    let batch = Batch::of(entry, Position::ZERO);
    let ops = batch.ops().iter().flat_map(|placed| {
        let ops = naming_original(placed.bytes, batch.entry().dot(placed.index));
        ops.into_iter().map(|op| (placed.collection, op))
    });
    writer.write_aside(feed, wall, ops.collect())?;
    let collections = entry.plain().groups().iter().map(|group| *group.collection());
    for document in collections.filter(|collection| collection.kind() == Kind::Document) {
        let copy = copy::ops(entry).into_iter().map(|op| (document, op));
        writer.write_aside(feed, wall, copy.collect())?;
    }
    Ok(())
}

/// Whether this node may start a feed without overriding a removal.
fn is_in_good_standing<B: Base>(log: &SpaceLog<B>, feed: FeedId) -> Result<bool, B::Error> {
    Ok(match log.access().authority_for(feed) {
        None => false,
        Some(Authority::Genesis) => true,
        Some(Authority::Grant(grant)) => {
            log.store().header(&grant)?.is_some_and(|header| match header.access() {
                Some(AccessOp::Grant { over, .. } | AccessOp::Admit { over, .. }) => {
                    over.is_empty()
                }
                _ => false,
            })
        }
    })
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
