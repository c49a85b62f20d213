//! Who gets the keys of a private space, and for whom its members were admitted.

use std::collections::BTreeSet;

use aether_core::{Domain, Hash, PublicKey};

use super::{Access, FeedStatus, Op, Void};
use crate::log::proto::{
    entry::{AccessOp, Grounds},
    id::EntryId,
    space::Role,
};

const REMOVALS: Domain = Domain::new("aether 2027-01 removals v1");
const RECIPIENTS: Domain = Domain::new("aether 2027-01 recipients v1");

/// Maximum number of members that an admin lets into a private space. After a removal, each active
/// writer writes 181 bytes for each of them.
pub const MAX_PRIVATE_MEMBERS: usize = 256;

/// An effective grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// The entry that has it.
    pub entry: EntryId,
    /// The role, or `None` for a keeper.
    pub role: Option<Role>,
    /// The person whose device or keeper the member is.
    pub person: Option<PublicKey>,
}

/// What an author has to know of the members in order to encrypt for them.
#[derive(Clone, Debug)]
pub(crate) struct Audience {
    pub(crate) recipients: BTreeSet<PublicKey>,
    /// A hash of `recipients`.
    pub(crate) digest: Hash,
    /// A hash of the effective removals.
    pub(crate) removals: Hash,
    /// All of those removals, ascending.
    pub(crate) grounds: Grounds,
}

impl Op {
    fn grant(&self, entry: EntryId) -> Option<Grant> {
        let AccessOp::Grant { role, .. } = self.change else { return None };
        Some(Grant { entry, role: (!self.is_keeper).then_some(role), person: self.person })
    }
}

impl Access {
    /// Returns a member's grants that no removal revokes.
    pub fn grants(&self, member: &PublicKey) -> impl Iterator<Item = Grant> {
        self.standing_grants(member).filter_map(|(id, _)| self.ops.get(&id)?.grant(id))
    }

    /// Returns the member that an entry removes, if it is an effective removal.
    pub(crate) fn removed_in(&self, entry: &EntryId) -> Option<PublicKey> {
        let op = self.ops.get(entry).filter(|op| op.counts)?;
        op.member().filter(|_| matches!(op.change, AccessOp::Remove { .. }))
    }

    /// Returns each node that was ever admitted for a person, with the grant.
    pub fn delegations(&self) -> impl Iterator<Item = (PublicKey, Grant)> {
        let ops = self.ops.iter().filter(|(_, op)| op.counts && op.person.is_some());
        ops.filter_map(|(id, op)| op.member().zip(op.grant(*id)))
    }

    /// Whether a member only stores and forwards. Its [role](Self::role_of) is reader, since it is
    /// sent all entries.
    pub fn is_keeper(&self, member: &PublicKey) -> bool {
        let highest = self.grants(member).map(|grant| grant.role).max();
        highest == Some(None) && !self.genesis.is_owner(member)
    }

    /// Returns the keepers of the person whose device a member is.
    pub(crate) fn keepers_of(&self, device: &PublicKey) -> BTreeSet<PublicKey> {
        let Some(person) = self.grants(device).find_map(|grant| grant.role.and(grant.person))
        else {
            return BTreeSet::new();
        };
        let nodes = self.delegations().filter(|(_, grant)| grant.person == Some(person));
        nodes.map(|(node, _)| node).filter(|node| self.is_keeper(node)).collect()
    }

    /// Returns the role that a key has in its own right, and so can pass on to its devices.
    pub fn role_as_person(&self, person: &PublicKey) -> Option<Role> {
        if self.genesis.is_owner(person) {
            return Some(Role::Owner);
        }
        let own = self.grants(person).filter(|grant| grant.person.is_none());
        own.filter(|grant| self.is_settled(grant)).filter_map(|grant| grant.role).max()
    }

    /// Whether a member may be given keys.
    pub fn is_recipient(&self, member: &PublicKey) -> bool {
        let gives_keys = |grant: Grant| {
            grant.role.is_some()
                && self.is_settled(&grant)
                && grant.person.is_none_or(|person| self.role_as_person(&person).is_some())
        };
        self.genesis.is_owner(member) || self.grants(member).any(gives_keys)
    }

    /// Whether no pending removal of its author could void a grant.
    fn is_settled(&self, grant: &Grant) -> bool {
        let feed = grant.entry.feed;
        let authority = self.ops[&grant.entry].authority;
        let mut pending = self.pending(&feed.author).into_iter();
        !pending.any(|of| of.pin.feed == feed && self.is_about(of.removal, feed, authority))
    }

    /// Whether each of these removals is held, is excused, or was revoked by an owner's removal
    /// that is held.
    pub(crate) fn meets(&self, grounds: &Grounds, is_excused: impl Fn(&EntryId) -> bool) -> bool {
        grounds.0.iter().all(|(removal, authority)| {
            self.ops.contains_key(removal)
                || is_excused(removal)
                || matches!(
                    self.standing_without_keeps(removal.feed, *authority),
                    FeedStatus::Pinned(_) | FeedStatus::Void(Void::Removed { .. })
                )
        })
    }

    /// Linear in the number of operations.
    pub(crate) fn audience(&self) -> Audience {
        let named = self.by_member.keys().chain(self.genesis.owners());
        let recipients: BTreeSet<_> = named.filter(|key| self.is_recipient(key)).copied().collect();
        let mut digest = RECIPIENTS.hasher();
        for recipient in &recipients {
            digest.update(recipient.as_bytes());
        }
        let mut removals = REMOVALS.hasher();
        let mut grounds = Grounds::default();
        for (id, op) in &self.ops {
            if op.counts && matches!(op.change, AccessOp::Remove { .. }) {
                removals.update(id.hash.as_ref());
                grounds.0.push((*id, op.authority));
            }
        }
        Audience { recipients, digest: digest.finish(), removals: removals.finish(), grounds }
    }
}
