//! Evaluation of feeds and members against the effective grants and removals. See rules 3 to 8 of
//! the [module](super).

use std::collections::BTreeSet;

use aether_core::{Hash, PublicKey};

use super::{Access, Pinned, RemovalPins, permits};
use crate::log::proto::{
    entry::{AccessOp, Authority, FeedPin},
    feed::Tip,
    id::{EntryId, FeedId},
    space::{Mode, Role},
};

/// The access status of a feed, which determines the entries that are retained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedStatus {
    /// The feed is dropped, and none of its entries are accepted.
    Void(Void),
    /// No removal applies. The feed's common prefix and up to two forked branches are stored, and
    /// access control invalidates none of their entries.
    Open,
    /// The author was removed. Only the chains of entries that the removals preserve are stored, at
    /// least one per removal, and those that keeps name. Some of these entries may have no effect.
    Pinned(Pinned),
}

/// The reason why a whole feed is rejected. Each reason may cease to apply when other headers
/// arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Void {
    /// The feed has no grant, its author isn't an owner, and the space isn't open.
    #[error("the author is not a member of the space")]
    Stranger,
    /// The grant that the feed cites is unknown, names someone other than its author, or isn't
    /// effective.
    #[error("the feed's grant is missing or invalid")]
    Grant,
    /// The grant makes its author a reader.
    #[error("the author has read-only access")]
    Reader,
    /// The author was removed, and a removal preserves nothing of the feed.
    #[error("the author was removed, and none of the feed's entries were preserved")]
    Removed {
        /// One such removal, identified by its last entry.
        by: EntryId,
    },
}

/// A chain of entries that a removal preserves, but that this replica doesn't have yet. Until it
/// arrives, the removal doesn't apply to that feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// The tip of the chain.
    pub pin: EntryId,
    /// The removal, identified by its last entry.
    pub removal: EntryId,
}

/// Which of a feed's access operations take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Counted {
    /// None.
    Nothing,
    /// Every operation that the feed's rank allows.
    All(Role),
    /// The listed operations, if the feed's rank allows them.
    Some(Role, BTreeSet<Tip>),
}

impl Counted {
    /// Whether the operation in the entry `tip` takes effect.
    pub(super) fn has(&self, change: &AccessOp, tip: Tip) -> bool {
        match self {
            Self::Nothing => false,
            Self::All(rank) => permits(*rank, change),
            Self::Some(rank, tips) => permits(*rank, change) && tips.contains(&tip),
        }
    }
}

impl Access {
    /// Returns the status of a feed whose first header states `authority`. The feed need not exist.
    ///
    /// Costs a few lookups per removal of the author, and one per entry that those removals list.
    pub fn standing(&self, feed: FeedId, authority: Authority) -> FeedStatus {
        self.with_keeps(feed, authority, self.standing_without_keeps(feed, authority))
    }

    /// Returns a feed's status by rules 1 to 8, which alone decide on its access operations.
    pub(crate) fn standing_without_keeps(&self, feed: FeedId, authority: Authority) -> FeedStatus {
        let (rank, over) = match self.resolve(feed, authority) {
            Ok(given) => given,
            Err(void) => return FeedStatus::Void(void),
        };
        let held = self.held.get(&feed);
        let mut removals = Vec::new();
        for removal in self.removals(feed.author, rank).filter(|id| !overrides(over, id)) {
            let pins = self.pins(removal).filter(|pin| pin.incarnation == feed.incarnation);
            let tips: BTreeSet<Tip> = pins.map(tip_of).collect();
            if tips.is_empty() {
                return FeedStatus::Void(Void::Removed { by: removal });
            }
            // Rule 7.
            if tips.iter().all(|tip| held.is_some_and(|held| held.has(*tip))) {
                removals.push(RemovalPins { removal, tips: tips.into_iter().collect() });
            }
        }
        if removals.is_empty() {
            FeedStatus::Open
        } else {
            FeedStatus::Pinned(Pinned::new(removals))
        }
    }

    /// Whether a removal applies to a feed written under `authority`, assuming that the entries it
    /// preserves there are available. It applies if it is effective, was written with a higher rank
    /// than the feed's, and isn't overridden by the feed's grant. See rule 5 of the
    /// [module](super).
    pub fn is_about(&self, removal: EntryId, feed: FeedId, authority: Authority) -> bool {
        let Ok((rank, over)) = self.resolve(feed, authority) else { return false };
        !overrides(over, &removal) && self.removals(feed.author, rank).any(|id| id == removal)
    }

    /// Returns the rank of a feed, if its authority is valid. Ignores removals.
    pub fn rank(&self, feed: FeedId, authority: Authority) -> Result<Role, Void> {
        self.resolve(feed, authority).map(|(rank, _)| rank)
    }

    /// Selects a feed's authority from `stated`, the authorities in the first header of each of its
    /// branches. An honest author signs only one first header. Returns `None` if no authority is
    /// valid.
    ///
    /// The valid authority with the highest rank wins, and ties go to the authority that sorts
    /// first. Branches under any other authority aren't part of the feed, whatever their hashes. So
    /// a feed has the same single rank on every replica, and an admin's rank depends only on
    /// owners' operations. An authority that stands only by a keep comes after all others.
    pub fn authority_of(
        &self,
        feed: FeedId,
        stated: impl IntoIterator<Item = Authority>,
    ) -> Option<Authority> {
        let stands = |authority: &Authority| match self.standing_without_keeps(feed, *authority) {
            void @ FeedStatus::Void(_) => {
                let kept = self.with_keeps(feed, *authority, void);
                matches!(kept, FeedStatus::Pinned(_)).then_some(Role::Reader)
            }
            FeedStatus::Open | FeedStatus::Pinned(_) => self.rank(feed, *authority).ok(),
        };
        let ranked =
            stated.into_iter().filter_map(|authority| Some((stands(&authority)?, authority)));
        ranked.min_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(&b.1))).map(|(_, authority)| authority)
    }

    /// Returns the authority for a new feed: the valid one with the highest rank, with ties going
    /// to the one that sorts first. Returns `None` if the author may not write.
    pub fn authority_for(&self, feed: FeedId) -> Option<Authority> {
        let grant = |(id, change): (EntryId, &AccessOp)| {
            matches!(change, AccessOp::Grant { .. }).then_some(Authority::Grant(id))
        };
        let grants = self.ops_about(feed.author).filter_map(grant);
        let all = std::iter::once(Authority::Genesis).chain(grants);
        let open = all.filter(|by| self.standing(feed, *by) == FeedStatus::Open);
        self.authority_of(feed, open)
    }

    /// Returns a member's role: the highest role with which it could start a new feed, or reader if
    /// it may only read. Returns `None` for a non-member of a space with restricted reading.
    ///
    /// The result reflects a removal once all its parts have arrived, even if it doesn't apply to
    /// the member's existing feeds yet. Linear in the operations that name the member.
    pub fn role_of(&self, member: &PublicKey) -> Option<Role> {
        if self.genesis.is_owner(member) {
            return Some(Role::Owner);
        }
        let everyone = match self.genesis.mode() {
            Mode::Open if self.removals(*member, Role::Writer).next().is_none() => {
                Some(Role::Writer)
            }
            Mode::Open | Mode::Readable => Some(Role::Reader),
            Mode::Granted | Mode::Group(_) | Mode::Private => None,
        };
        self.granted_role(member).max(everyone)
    }

    /// Returns the highest granted role that no removal revokes.
    pub(super) fn granted_role(&self, member: &PublicKey) -> Option<Role> {
        self.standing_grants(member).map(|(_, role)| role).max()
    }

    /// Returns the grants that no removal revokes.
    pub(super) fn standing_grants(
        &self,
        member: &PublicKey,
    ) -> impl Iterator<Item = (EntryId, Role)> {
        let below_admin: Vec<EntryId> = self.removals(*member, Role::Writer).collect();
        let below_owner: Vec<EntryId> = self.removals(*member, Role::Admin).collect();
        self.ops_about(*member).filter_map(move |(id, change)| {
            let AccessOp::Grant { role, over, .. } = change else { return None };
            let removals = if *role == Role::Admin { &below_owner } else { &below_admin };
            // Compare lengths first: a grant that lists fewer removals can't override them all.
            // This bounds the cost, since a grant's list is short.
            let stands = removals.len() <= over.len()
                && removals.iter().all(|removal| overrides(over, removal));
            stands.then_some((id, *role))
        })
    }

    /// Returns the chains of entries that a member's effective removals preserve but that this
    /// replica lacks, in ascending order. The caller should request and stage them, unless their
    /// feed is known to be invalid, and then call [`hold`](Self::hold).
    ///
    /// A removal that lists nonexistent entries stays pending forever, so status reports should
    /// show pending removals.
    pub fn pending(&self, member: &PublicKey) -> Vec<Pending> {
        let mut pending = Vec::new();
        for removal in self.removals(*member, Role::Reader) {
            for pin in self.pins(removal) {
                let (tip, pin) = (tip_of(pin), pin.entry(*member));
                if self.held.get(&pin.feed).is_none_or(|held| !held.has(tip)) {
                    pending.push(Pending { pin, removal });
                }
            }
        }
        pending.sort_unstable();
        pending.dedup();
        pending
    }

    /// Returns the rank that an authority gives a feed, and the removals that its grant overrides:
    /// rule 4 of the [module](super).
    pub(super) fn resolve(
        &self,
        feed: FeedId,
        authority: Authority,
    ) -> Result<(Role, &[Hash]), Void> {
        let Authority::Grant(grant) = authority else {
            return match self.genesis.mode() {
                _ if self.genesis.is_owner(&feed.author) => Ok((Role::Owner, &[])),
                Mode::Open => Ok((Role::Writer, &[])),
                _ => Err(Void::Stranger),
            };
        };
        match self.ops.get(&grant).filter(|op| op.counts).map(|op| &op.change) {
            Some(AccessOp::Grant { member, role, over }) if *member == feed.author => match role {
                Role::Reader => Err(Void::Reader),
                role => Ok((*role, over)),
            },
            _ => Err(Void::Grant),
        }
    }

    /// Returns the effective grants and removals of a member, in ascending order.
    pub(super) fn ops_about(
        &self,
        member: PublicKey,
    ) -> impl Iterator<Item = (EntryId, &AccessOp)> {
        let ids = self.by_member.get(&member).into_iter().flatten();
        let ops = ids.filter_map(|id| Some((*id, self.ops.get(id)?)));
        ops.filter(|(_, op)| op.counts).map(|(id, op)| (id, &op.change))
    }

    /// Returns the complete, effective removals of a member that apply to feeds of `rank`. Each is
    /// identified by its last entry, in ascending order.
    pub(super) fn removals(&self, member: PublicKey, rank: Role) -> impl Iterator<Item = EntryId> {
        self.ops_about(member)
            .filter(|(_, change)| matches!(change, AccessOp::Remove { more: false, .. }))
            .map(|(id, _)| id)
            .filter(move |id| self.rank_of_op(id) > rank)
    }

    /// Returns the rank of the feed that contains an effective operation. That is always owner or
    /// admin.
    fn rank_of_op(&self, id: &EntryId) -> Role {
        match self.ops.get(id) {
            Some(op) if self.is_owner_feed(id.feed, op.authority) => Role::Owner,
            _ => Role::Admin,
        }
    }

    /// Returns the entries that a multi-part removal preserves, given the removal's last entry.
    fn pins(&self, last: EntryId) -> impl Iterator<Item = &FeedPin> {
        let part = |id: &EntryId| match self.ops.get(id).map(|op| (op.parent, &op.change)) {
            Some((parent, AccessOp::Remove { member, pins, more })) => {
                Some((parent, *member, pins, *more))
            }
            _ => None,
        };
        let parts = std::iter::successors(part(&last), move |(parent, member, ..)| {
            let before = part(parent.as_ref()?);
            before.filter(|(_, other, _, more)| *more && other == member)
        });
        parts.flat_map(|(_, _, pins, _)| pins)
    }

    /// Computes which access operations of a feed take effect: rule 3 of the [module](super).
    pub(super) fn counted_ops(&self, feed: FeedId, authority: Authority) -> Counted {
        let Ok((rank, _)) = self.resolve(feed, authority) else { return Counted::Nothing };
        let pinned = match self.standing_without_keeps(feed, authority) {
            FeedStatus::Void(_) => return Counted::Nothing,
            FeedStatus::Open => return Counted::All(rank),
            FeedStatus::Pinned(pinned) => pinned,
        };
        let Some(held) = self.held.get(&feed) else { return Counted::Nothing };
        let left = pinned.removals().iter().map(|left| held.ops_to(left.tips.iter().copied()));
        let all = left.reduce(|some, other| some.intersection(&other).copied().collect());
        Counted::Some(rank, all.unwrap_or_default())
    }
}

pub(super) fn overrides(over: &[Hash], removal: &EntryId) -> bool {
    over.binary_search(&removal.hash).is_ok()
}

const fn tip_of(pin: &FeedPin) -> Tip {
    Tip { number: pin.number, hash: pin.hash }
}
