//! Preserving this node's entries after they were revoked along with its grant.
//!
//! Removing an admin revokes the grants that the remover hadn't seen, and with them the grantees'
//! feeds. That must be so, or a removed admin could go on under new keys. But a grantee that has or
//! gets another grant, and was never removed itself, is a remaining member. It then signs a
//! [keep](super::keeping) of its revoked entries.
//!
//! A feed needs no keep if it was *reissued*: signed anew as the feed with the next incarnation
//! number. No replica writes that format, but all read it. So a replica that is in the middle of
//! its first sync waits for the end, in case such a feed arrives.

use super::{
    space_log::SpaceLog,
    writer::{Writer, unless_refused},
};
use crate::log::proto::{
    access::Void,
    entry::{AccessOp, Authority},
    id::FeedId,
    rows::Base,
};

/// Signs a keep of each local feed whose grant was revoked, if this node has another.
pub(super) fn keep_own_feeds<B: Base>(writer: &mut Writer<'_, B>) -> Result<(), B::Error> {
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
        writer.store_mut().describe_trash()?;
        let tips = writer.store().trash().chains().map(|chain| chain.tip);
        let tips = tips.filter(|tip| tip.entry.feed == old && writer.log.is_restorable(tip));
        unless_refused(writer.keep(tips.collect()))?;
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
