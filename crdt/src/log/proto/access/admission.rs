//! The admission check, which filters entries before their signatures are verified.

use super::{Access, FeedStatus, Full, Void, permits};
use crate::log::proto::{
    entry::{Authority, Header},
    space::Role,
};

/// The reason an entry isn't admitted. This is never the sender's fault: the sender may have
/// headers that this replica lacks, and the entry may be admitted once they arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The entry's author isn't authorized to write this feed.
    #[error("the feed is not authorized")]
    Void(#[from] Void),
    /// The entry's access operation needs a higher role than its feed has. The feed ends before
    /// this entry.
    #[error("a feed with the role {rank} is not allowed to make this access change")]
    Beyond {
        /// The feed's rank.
        rank: Role,
    },
    /// The space has no capacity for the entry's access operation.
    #[error("limit reached")]
    Full(#[from] Full),
}

impl Access {
    /// Checks whether access control admits an entry of a feed written under `authority`. Two other
    /// checks are separate: [`Feed::judge`](crate::proto::feed::Feed::judge) checks the entry's
    /// position in the feed, and [`Header::fits`] whether it is valid for the space. An entry for
    /// which `judge` returns `Pinned` may still be staged if it is an ancestor of an entry that a
    /// [pending](Self::pending) removal preserves. The signature need not be verified yet.
    ///
    /// Costs the same as [`standing`](Self::standing).
    pub fn admit(&self, header: &Header, authority: Authority) -> Result<(), Refusal> {
        let status = self.standing(header.feed(), authority);
        if let FeedStatus::Void(void) = status {
            return Err(void.into());
        }
        // Only a keep lets a feed stand without its grant.
        let rank = self.rank(header.feed(), authority).unwrap_or(Role::Writer);
        let Some(change) = header.access() else { return Ok(()) };
        if !permits(rank, change) {
            return Err(Refusal::Beyond { rank });
        }
        // Operations that only a keep retains have no effect, and take no capacity.
        let may_be_kept =
            status != FeedStatus::Open && self.kept_in(header.feed()).next().is_some();
        if !self.ops.contains_key(&header.id()) && !header.is_keep() && !may_be_kept {
            self.check_capacity(header.feed(), authority, change)?;
        }
        Ok(())
    }

    /// Whether a feed's rank allows a header, if the feed stands or is kept.
    pub(crate) fn permits(&self, header: &Header, authority: Authority) -> bool {
        let rank = self.rank(header.feed(), authority).unwrap_or(Role::Writer);
        header.access().is_none_or(|change| permits(rank, change))
    }
}
