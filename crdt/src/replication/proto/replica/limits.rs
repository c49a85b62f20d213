//! The limits that a space uses up over its life. Each warns from three quarters on, and refuses
//! local writes once it is reached.

use std::fmt;

use aether_core::PublicKey;

use super::{Warning, role::OwnRole, signers::Signers, space_log::SpaceLog};
use crate::log::proto::{
    access::{MAX_NAMED, MAX_OPERATIONS},
    directory,
    entry::{Collection, MAX_OVER},
    rows::Base,
};

/// The bytes of entries that a keeper holds for one space, unless it is told otherwise.
pub const DEFAULT_KEEPER_QUOTA: u64 = 1 << 30;
/// Maximum number of members that are warned of at a time.
const MAX_MEMBERS_WARNED: usize = 4;

/// Something of which a space has a limited amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Limit {
    /// The feeds of all authors.
    Feeds,
    /// The feeds of one of this node's keys.
    OwnFeeds,
    /// Grants, removals and discards.
    AccessOperations,
    /// The entries, removals and ranges that those refer to.
    AccessReferences,
    /// The removals after which a member can still be granted a role.
    Removals(PublicKey),
    /// A document's weight.
    Weight(Collection),
    /// The actors in a document's history.
    Actors(Collection),
    /// The actor slots of the local feed in a document, without those that lanes may take.
    Slots(Collection),
    /// The bytes of entries that this node holds as a keeper.
    KeeperQuota,
}

/// How much of a limit is used. It displays as a warning that says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The limit.
    pub limit: Limit,
    /// The amount in use.
    pub used: u64,
    /// The amount above which the first kind of write is refused.
    pub max: u64,
}

impl Usage {
    /// Returns the usage if it calls for a warning.
    pub fn near(limit: Limit, used: u64, max: u64) -> Option<Self> {
        (used >= max - max / 4).then_some(Self { limit, used, max })
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const MOVE: &str = "copy the data into a new space";
        const ACCESS: &str = "compaction is refused, and near twice as many, changes of members";
        const RENEW: &str = "edits are refused: drop its history with `aether doc renew`";
        let Self { limit, used, max } = self;
        if let Limit::Weight(document) | Limit::Actors(document) | Limit::Slots(document) = limit {
            f.write_str("document ")?;
            document.id().iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        }
        match limit {
            Limit::Feeds => write!(
                f,
                "the space has {used} feeds; at {max}, new and restored nodes can't write: {MOVE}"
            ),
            Limit::OwnFeeds => write!(
                f,
                "this node has begun {used} feeds; any after the first {max} are refused here and \
                 by peers: keep its data folder between starts, or {MOVE}"
            ),
            Limit::AccessOperations => {
                write!(f, "the space has {used} access operations; at {max}, {ACCESS}: {MOVE}")
            }
            Limit::AccessReferences => {
                write!(f, "access operations hold {used} references; at {max}, {ACCESS}: {MOVE}")
            }
            Limit::Removals(member) => write!(
                f,
                "the member with the key {member} was removed {used} times; above {max}, it can't \
                 be granted a role again: give that node a new key"
            ),
            Limit::KeeperQuota => write!(
                f,
                "this keeper holds {used} bytes of entries; at {max}, it refuses more: raise \
                 keeper.space_quota, or have the owner compact the space"
            ),
            Limit::Weight(_) => write!(f, " has a weight of {used}; at {max}, {RENEW}"),
            Limit::Actors(_) => write!(f, " has {used} actors; above {max}, {RENEW}"),
            Limit::Slots(_) => write!(
                f,
                " has used {used} of this node's actor slots; above {max}, drafts and lanes may be \
                 refused: restart the node, which frees them"
            ),
        }
    }
}

/// The limit on the entries that this node holds for others.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeeperQuota {
    bytes: Option<u64>,
    /// Whether the quota applies whatever role this node has.
    always_applies: bool,
}

impl KeeperQuota {
    pub(super) const fn set(&mut self, bytes: u64) {
        self.bytes = Some(bytes);
    }

    pub(super) const fn apply_always(&mut self) {
        self.always_applies = true;
    }

    /// Returns the quota in bytes, if it applies.
    pub(super) fn get<B: Base>(&self, log: &SpaceLog<B>, role: &OwnRole) -> Option<u64> {
        let applies = log.genesis().is_private() && (self.always_applies || role.is_keeper(log));
        applies.then(|| self.bytes.unwrap_or(DEFAULT_KEEPER_QUOTA))
    }
}

/// Whether a warning is about a document that has been deleted or renewed since.
pub(super) fn is_of_deleted_document<B: Base>(log: &SpaceLog<B>, warning: &Warning) -> bool {
    let Warning::NearLimit(Usage { limit, .. }) = warning else { return false };
    let (Limit::Weight(document) | Limit::Actors(document) | Limit::Slots(document)) = limit else {
        return false;
    };
    directory::is_deleted(log.store().rows(), document).unwrap_or(false)
}

/// Returns a warning for each limit of the space that is near. Linear in the members.
pub(super) fn warnings<B: Base>(
    log: &SpaceLog<B>,
    signers: &Signers,
    quota: Option<u64>,
) -> Vec<Warning> {
    let near =
        |(limit, used, max): (Limit, usize, usize)| Usage::near(limit, used as u64, max as u64);
    let own = signers.keys().map(|key| log.incarnations().most_of(key)).max();
    let of_space = [
        (Limit::Feeds, log.store().catalog().feeds().len(), log.max_feeds()),
        (Limit::OwnFeeds, own.unwrap_or(0), log.incarnations().limit()),
        (Limit::AccessOperations, log.access().len(), for_discards(MAX_OPERATIONS)),
        (Limit::AccessReferences, log.access().references(), for_discards(MAX_NAMED)),
    ];
    let of_members = log.access().readmitted();
    let of_members = of_members.map(|(member, used)| (Limit::Removals(member), used, MAX_OVER));
    let of_members = of_members.filter_map(near).take(MAX_MEMBERS_WARNED);
    let kept = quota.and_then(|max| Usage::near(Limit::KeeperQuota, log.store().size(), max));
    let all = of_space.into_iter().filter_map(near).chain(of_members).chain(kept);
    all.map(Warning::NearLimit).collect()
}

/// Discards must leave half of a limit to grants and removals.
const fn for_discards(max: usize) -> usize {
    max / 2
}
