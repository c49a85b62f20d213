//! Evaluation of feeds and members against the operations that count. See rules 3 to 8 of the
//! [module](super).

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
    /// The trunk and two branches are retained, and all of them count.
    Open,
    /// The chains that the author's removals pin are retained, at least one per removal. Not all of
    /// their entries need count.
    Pinned(Pinned),
}

/// The reason a feed is void. Each may cease to apply when other headers arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Void {
    /// The feed has no grant, its author isn't an owner, and the space isn't open.
    #[error("the author is not a member of the space")]
    Stranger,
    /// The feed's grant isn't held, isn't a grant to its author, or doesn't count.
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

/// A chain that a removal pins and that isn't held. The removal doesn't count for the chain's feed
/// yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// The tip of the chain.
    pub pin: EntryId,
    /// The removal, identified by its last entry.
    pub removal: EntryId,
}

/// The operations of a feed that count.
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
    /// Whether the operation at `tip` counts.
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
    /// Costs a few lookups per removal of the author, and one per pin.
    pub fn standing(&self, feed: FeedId, authority: Authority) -> FeedStatus {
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

    /// Whether a removal applies to a feed written under `authority`, once the chains that it pins
    /// there are held: it is in force, outranks the feed, and isn't overridden by the grant. Rule 5
    /// of the [module](super).
    pub fn is_about(&self, removal: EntryId, feed: FeedId, authority: Authority) -> bool {
        let Ok((rank, over)) = self.resolve(feed, authority) else { return false };
        !overrides(over, &removal) && self.removals(feed.author, rank).any(|id| id == removal)
    }

    /// Returns the rank of a feed, if its authority is valid. Ignores removals.
    pub fn rank(&self, feed: FeedId, authority: Authority) -> Result<Role, Void> {
        self.resolve(feed, authority).map(|(rank, _)| rank)
    }

    /// Selects a feed's authority among those `stated` by its first headers, of which an honest
    /// author signs only one. Returns `None` if none is valid.
    ///
    /// The highest rank that isn't void wins, and ties go to the smallest authority. Branches under
    /// another authority aren't part of the feed's tree, whatever their hashes. So a feed has the
    /// same single rank everywhere, and an admin's rank depends only on owners' operations.
    pub fn authority_of(
        &self,
        feed: FeedId,
        stated: impl IntoIterator<Item = Authority>,
    ) -> Option<Authority> {
        let stands = |authority: &Authority| match self.standing(feed, *authority) {
            FeedStatus::Void(_) => None,
            FeedStatus::Open | FeedStatus::Pinned(_) => self.rank(feed, *authority).ok(),
        };
        let ranked =
            stated.into_iter().filter_map(|authority| Some((stands(&authority)?, authority)));
        ranked.min_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(&b.1))).map(|(_, authority)| authority)
    }

    /// Returns the authority for a feed that starts now: the valid one of the highest rank, with
    /// ties going to the smallest. Returns `None` if the author may not write.
    pub fn authority_for(&self, feed: FeedId) -> Option<Authority> {
        let grant = |(id, change): (EntryId, &AccessOp)| {
            matches!(change, AccessOp::Grant { .. }).then_some(Authority::Grant(id))
        };
        let grants = self.ops_about(feed.author).filter_map(grant);
        let all = std::iter::once(Authority::Genesis).chain(grants);
        let open = all.filter(|by| self.standing(feed, *by) == FeedStatus::Open);
        self.authority_of(feed, open)
    }

    /// Returns a member's role: the highest under which a new feed would be valid, or reader if it
    /// may only read. Returns `None` for a non-member of a space with restricted reading.
    ///
    /// A removal shows here once it is complete, even if it is pending for older feeds. Linear in
    /// the operations that name the member.
    pub fn role_of(&self, member: &PublicKey) -> Option<Role> {
        if self.genesis.is_owner(member) {
            return Some(Role::Owner);
        }
        let everyone = match self.genesis.mode() {
            Mode::Open if self.removals(*member, Role::Writer).next().is_none() => {
                Some(Role::Writer)
            }
            Mode::Open | Mode::Readable => Some(Role::Reader),
            Mode::Granted | Mode::Group(_) => None,
        };
        self.granted_role(member).max(everyone)
    }

    /// Returns the highest granted role that no removal revokes.
    pub(super) fn granted_role(&self, member: &PublicKey) -> Option<Role> {
        let below_admin: Vec<EntryId> = self.removals(*member, Role::Writer).collect();
        let below_owner: Vec<EntryId> = self.removals(*member, Role::Admin).collect();
        let granted = self.ops_about(*member).filter_map(|(_, change)| {
            let AccessOp::Grant { role, over, .. } = change else { return None };
            let removals = if *role == Role::Admin { &below_owner } else { &below_admin };
            // A shorter list can't override them all, and lists are short.
            let stands = removals.len() <= over.len()
                && removals.iter().all(|removal| overrides(over, removal));
            stands.then_some(*role)
        });
        granted.max()
    }

    /// Returns the chains that a member's removals in force pin and that aren't held, ascending.
    /// The caller should request and stage them, unless their feed is known to be void, and then
    /// call [`hold`](Self::hold).
    ///
    /// A removal that pins nonexistent entries stays pending forever; a status should show it.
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

    /// Returns the rank that an authority gives a feed, and the removals that it overrides: rule 4
    /// of the [module](super).
    fn resolve(&self, feed: FeedId, authority: Authority) -> Result<(Role, &[Hash]), Void> {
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

    /// Returns the counted operations that name a member, ascending.
    pub(super) fn ops_about(
        &self,
        member: PublicKey,
    ) -> impl Iterator<Item = (EntryId, &AccessOp)> {
        let ids = self.by_member.get(&member).into_iter().flatten();
        let ops = ids.filter_map(|id| Some((*id, self.ops.get(id)?)));
        ops.filter(|(_, op)| op.counts).map(|(id, op)| (id, &op.change))
    }

    /// Returns the last entries of a member's complete removals that count against feeds of `rank`,
    /// ascending.
    pub(super) fn removals(&self, member: PublicKey, rank: Role) -> impl Iterator<Item = EntryId> {
        self.ops_about(member)
            .filter(|(_, change)| matches!(change, AccessOp::Remove { more: false, .. }))
            .map(|(id, _)| id)
            .filter(move |id| self.rank_of_op(id) > rank)
    }

    /// Returns the rank of a counted operation's feed. Only owners' and admins' operations count.
    fn rank_of_op(&self, id: &EntryId) -> Role {
        match self.ops.get(id) {
            Some(op) if self.is_owner_feed(id.feed, op.authority) => Role::Owner,
            _ => Role::Admin,
        }
    }

    /// Returns the pins of all parts of a removal, given its last entry.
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

    /// Computes which operations of a feed count: rule 3 of the [module](super).
    pub(super) fn counted_ops(&self, feed: FeedId, authority: Authority) -> Counted {
        let Ok((rank, _)) = self.resolve(feed, authority) else { return Counted::Nothing };
        let pinned = match self.standing(feed, authority) {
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

fn overrides(over: &[Hash], removal: &EntryId) -> bool {
    over.binary_search(&removal.hash).is_ok()
}

const fn tip_of(pin: &FeedPin) -> Tip {
    Tip { number: pin.number, hash: pin.hash }
}
