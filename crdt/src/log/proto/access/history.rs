//! What has happened to a member's access, for explaining its role.

use aether_core::PublicKey;
#[cfg(feature = "net")]
use aether_core::{Domain, Hash};

use super::Access;
use crate::log::proto::{
    entry::{AccessOp, Authority},
    id::{EntryId, FeedId},
    space::Role,
};

#[cfg(feature = "net")]
const REMOVALS: Domain = Domain::new("aether 2027-01 removals v1");

impl Access {
    /// Returns the last entry of each effective removal of a member, overridden or not.
    pub(crate) fn removals_of(&self, member: PublicKey) -> impl Iterator<Item = EntryId> {
        self.removals(member, Role::Reader)
    }

    /// Returns the effective removals of a feed's author, pending or not, that apply to the feed.
    pub(crate) fn removals_about(
        &self,
        feed: FeedId,
        authority: Authority,
    ) -> impl Iterator<Item = EntryId> {
        self.removals_of(feed.author).filter(move |id| self.is_about(*id, feed, authority))
    }

    /// Returns those, and the removal of the admin who signed the feed's grant.
    pub(crate) fn removals_against(
        &self,
        feed: FeedId,
        authority: Authority,
    ) -> impl Iterator<Item = EntryId> {
        let admin = match authority {
            Authority::Grant(grant) if self.rank(feed, authority).is_err() => {
                Some(grant.feed.author)
            }
            _ => None,
        };
        let of_admin = admin.and_then(|admin| self.removals(admin, Role::Admin).last());
        self.removals_about(feed, authority).chain(of_admin)
    }

    /// Returns a hash of all effective removals.
    #[cfg(feature = "net")]
    pub(crate) fn hash_removals(&self) -> Hash {
        let mut hasher = REMOVALS.hasher();
        for id in self.by_member.keys().flat_map(|member| self.removals_of(*member)) {
            hasher.update(id.hash.as_bytes());
        }
        hasher.finish()
    }

    /// Whether any removal is effective.
    #[cfg(feature = "net")]
    pub(crate) fn has_removals(&self) -> bool {
        self.by_member.keys().any(|member| self.removals_of(*member).next().is_some())
    }

    /// Whether a key has a removal, and no role since.
    pub(crate) fn is_expelled(&self, member: PublicKey) -> bool {
        self.removals_of(member).next().is_some() && self.role_of(&member).is_none()
    }

    pub(crate) fn is_barred(&self, member: PublicKey) -> bool {
        self.ops_about(member).any(|(_, change)| matches!(change, AccessOp::Bar { .. }))
    }

    /// Returns the effective grants and removals of a member.
    pub(crate) fn changes_of(&self, member: PublicKey) -> impl Iterator<Item = EntryId> {
        self.ops_about(member).map(|(id, _)| id)
    }

    /// Returns the highest role that a member was granted, even if it was removed since.
    pub(crate) fn highest_grant(&self, member: PublicKey) -> Option<Role> {
        let roles = self.ops_about(member).filter_map(|(_, change)| match change {
            AccessOp::Grant { role, .. } => Some(*role),
            _ => None,
        });
        roles.max()
    }

    /// Whether a member has a grant that no removal revokes.
    pub(crate) fn has_grant(&self, member: &PublicKey) -> bool {
        self.granted_role(member).is_some()
    }
}
