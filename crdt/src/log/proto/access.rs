//! Access control: who may write in a space, which entries are stored, and which of those take
//! effect.
//!
//! Access depends only on the space's genesis and on entry headers: the grants and removals stored
//! in feeds, and the locally held chains of entries that removals preserve (pin). It doesn't depend
//! on arrival order, clocks, payloads or senders. [`Access`] holds these facts in memory and
//! answers queries from them.
//!
//! # Rules
//!
//! 1. **Authority flows down.** The ranks are those of [`Role`]: owner > admin > writer > reader. A
//!    feed has one fixed rank, given by the [`Authority`] in its first header: either owner, or the
//!    role in the grant that the header cites. Only a higher rank can invalidate something, so
//!    there are no cycles of mutual revocation to break. If the first headers of a forked feed
//!    disagree, [`Access::authority_of`] decides.
//! 2. **Permissions.** An owner's own feed may grant roles up to admin, remove members, and discard
//!    payloads. An admin's feed may grant roles up to writer, and remove members. A writer's feed
//!    may do none of these. Each branch of a feed ends before the first operation that its rank
//!    doesn't allow: [`Access::admit`] refuses that entry, and no entry can follow a refused one.
//! 3. **Operations that take effect.** A0 is the set of all stored operations in owners' own feeds.
//!    Admin feeds are evaluated against A0. A1 is A0 plus the effective operations in admin feeds,
//!    and all other feeds are evaluated against A1. An operation has no effect if its feed is void
//!    (rule 4), or if it comes after the part of the feed that removals preserve (rule 6).
//! 4. **Void feeds.** A feed is void, and isn't stored, unless its authority is valid. It is valid
//!    if the author is an owner, if everyone may write, or if the cited grant is effective, names
//!    the author and gives at least the writer role. [`Incarnations`] also limits the number of
//!    feeds per author and authority.
//! 5. **Removals.** An effective removal applies to those of the member's feeds that rank *below
//!    the feed that contains the removal*, unless the feed's grant lists the removal as overridden.
//!    So a removal wins over a concurrent grant. A later grant that lists the removal lets the
//!    member start new feeds, but restores nothing in the old ones.
//! 6. **Pins.** A removal lists the last entries (tips) that it preserves in the member's feeds.
//!    This *pins* the chain of entries up to each tip. A feed is void if a removal applies to it
//!    but lists none of its tips. In any other feed that removals apply to, the pins select the
//!    branches, instead of the usual choice by hash. The *retained* entries are the union of the
//!    chains that the removals pin, so that each chain can be sent to replicas that join later.
//!    Only the entries in their intersection take effect (*count*), which is the strictest choice.
//! 7. **Pending.** A removal applies to a feed only once the replica has the chains that the
//!    removal pins *in this feed*. Until then the feed stays writable, and the removal is
//!    [pending](Access::pending) for it. A replica that has the chains retains them, so a removal
//!    applied by one honest replica is eventually applied by all. A pin of a nonexistent entry
//!    never takes effect on any replica.
//! 8. **Parts.** A removal with many tips spans consecutive entries, all but the last marked as
//!    continued. It takes effect once its last entry is present. That entry's header hash
//!    identifies the removal, which has the pins of all parts. A truncated removal never takes
//!    effect.
//! 9. **Keeps.** A [keep](AccessOp::Keep) names tips of other feeds, each with an authority. It is
//!    effective while its own feed has a valid authority and no removal, not even a pending one.
//!    If a named feed was removed or has lost its grant, the chains to those tips are retained too,
//!    and their *content* counts. A keep never revives an access operation, and never reopens a
//!    feed. So keeps are evaluated after A1, and nothing depends on them but content.
//!
//! Rule 7 works per feed, not per removal. A removal may pin a chain in a feed whose grant later
//! became invalid, and no replica has to retain that feed. If the whole removal waited for that
//! chain, it could never take effect on a new replica. And if the removed member issued that grant,
//! whether the removal takes effect could depend on itself.
//!
//! Under rule 6, a feed is void if one removal preserves none of it, even if another removal pins
//! part of it. This way, a feed's validity under an [`Authority`] depends only on grants and
//! removals. If it also depended on which chains are stored, and these may belong to a branch under
//! another authority, a replica could switch between two branches of a Byzantine author forever.
//!
//! [`Header::fits`] rejects a discard operation as invalid unless it is in an owner's own feed, on
//! all replicas and regardless of grants. Rule 2 also ends the feed before such an entry. The
//! effect is the same: no replica stores the entry or its descendants.
//!
//! In one case a removal isn't final. A Byzantine author with several grants forks the *first*
//! entry of a feed, with a different grant on each branch. After being removed, it reveals the
//! branch whose grant takes precedence. The chain that the removal preserves is on the other
//! branch, so the removal becomes pending again. The author can write until it is removed once
//! more, which [`Access::removal`] then allows. This happens at most once per grant.
//!
//! [Discards](AccessOp::Discard) don't affect who has access, and only count against the limits on
//! access operations. So access control always evaluates a feed from its start, [`Tip::ROOT`].
//!
//! In an open space a removal only bans a key, and its holder can return with a new key.
//!
//! # Usage
//!
//! One task owns the space's state and performs these steps, and nothing else modifies feeds. At
//! startup it passes the stored access operations and pinned chains to `Access`. Then:
//!
//! 1. *At admission*, before the signature is verified: [`Access::admit`], with the authority from
//!    the feed's first header.
//! 2. *After an entry is added to its feed*: [`Access::insert`] if it has an access operation, and
//!    [`Access::remove`] for each operation in the entries that it evicted.
//! 3. *For each member that these calls return*: request the [pending](Access::pending) chains from
//!    peers, and report stored or staged ones with [`Access::hold`]. Then apply the [`FeedStatus`]
//!    of each of the member's feeds: `Open` [reopens](super::feed::Feed::open) a pinned feed,
//!    `Pinned` [pins](super::feed::Feed::pin) the feed to [`Pinned::tips`], and `Void` drops it. If
//!    this adds or drops operations, report them as in step 2. The loop terminates because
//!    authority flows down: the status of an owner's feed never changes, only owners can change the
//!    status of an admin's feed, and writers can't change any status.
//! 4. *When an entry of a pinned chain is no longer stored*: [`Access::release`].
//!
//! An author creates operations with [`Access::grant`] and [`Access::removal`].
//!
//! # Order independence
//!
//! For a fixed set of effective operations, the stored part of a feed is derived from a join
//! semilattice (see [`feed`](super::feed); pinned chains are joined by union), so it doesn't depend
//! on arrival order. A0 depends only on the entries in owners' feeds, A1 on A0, and the rest on A1.
//! By induction, replicas with the same entries agree on A0, then on A1, then on everything.
//! Pending removals only delay this.
//!
//! # Example
//!
//! ```
//! use aether_core::SecretKey;
//! use aether_crdt::proto::access::{Access, FeedStatus};
//! use aether_crdt::proto::entry::{Authority, Draft, Place};
//! use aether_crdt::proto::{id::FeedId, space::Genesis, space::Mode, space::Role, time::Wall};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (owner, member) = (SecretKey::from_bytes([1; 32]), SecretKey::from_bytes([2; 32]).public());
//! let genesis = Genesis::new(Mode::Granted, [7; 16], "family", [owner.public()])?;
//! let (mut access, now) = (Access::new(genesis.clone())?, Wall::from_millis(1_800_000_000_000));
//! let owners = FeedId::begin(owner.public(), now, 0x1234);
//!
//! // The owner makes the member a writer.
//! let mut draft = Draft::new();
//! draft.access(access.grant(owners, Authority::Genesis, member, Role::Writer)?);
//! let place = Place::first(genesis.space_id(), owners, Authority::Genesis);
//! let grant = draft.sign(&owner, place, now)?;
//! access.admit(grant.header(), Authority::Genesis)?;
//! assert!(access.insert(grant.header(), Authority::Genesis)?.contains(&member));
//!
//! // Under that grant, and only under it, the member's feeds stand.
//! let feed = FeedId::begin(member, now, 0x5678);
//! let granted = Authority::Grant(grant.header().id());
//! assert_eq!(access.role_of(&member), Some(Role::Writer));
//! assert_eq!(access.standing(feed, granted), FeedStatus::Open);
//! assert!(matches!(access.standing(feed, Authority::Genesis), FeedStatus::Void(_)));
//! # Ok(())
//! # }
//! ```
//!
//! [`Header::fits`]: super::entry::Header::fits
//! [`Tip::ROOT`]: super::feed::Tip::ROOT

mod admission;
mod authoring;
mod capacity;
mod evaluate;
mod held;
mod history;
mod incarnations;
mod keeps;
mod pinned;
mod recipients;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{Hash, PublicKey};

use self::{capacity::reference_count, evaluate::Counted, held::HeldChains, keeps::Keeps};
use super::{
    entry::{AccessOp, Authority, Checked, Header},
    feed::Tip,
    id::{EntryId, FeedId},
    space::{Genesis, Mode, Role},
};

pub(crate) use self::recipients::Audience;
pub use self::{
    admission::Refusal,
    authoring::ChangeError,
    capacity::{Full, MAX_NAMED, MAX_OPERATIONS},
    evaluate::{FeedStatus, Pending, Void},
    incarnations::{FeedAdmission, Incarnations, MAX_INCARNATIONS},
    pinned::{Pinned, RemovalPins},
    recipients::{Grant, MAX_PRIVATE_MEMBERS},
};

/// The access control state of a space. See the [module](self).
///
/// Memory: about 300 bytes per operation and 48 per entry that a removal lists, plus the operations
/// in the preserved part of each removed admin's feed. Bounded by [`MAX_OPERATIONS`] and
/// [`MAX_NAMED`]. A keep begins a feed, so the limits on feeds bound the keeps.
#[derive(Clone, Debug)]
pub struct Access {
    genesis: Genesis,
    ops: BTreeMap<EntryId, Op>,
    /// Total number of references in all operations: preserved entries, overridden removals and
    /// discarded ranges.
    references: usize,
    /// The grants and removals that name each member.
    by_member: BTreeMap<PublicKey, BTreeSet<EntryId>>,
    /// For each feed, the locally available chains of entries that removals preserve.
    held: BTreeMap<FeedId, HeldChains>,
    /// Which access operations take effect in each feed that has any. This changes only when a
    /// preserved chain or an owner's operation is added or dropped. An owner's operation always
    /// takes effect while it is stored.
    counted: BTreeMap<(FeedId, Authority), Counted>,
    keeps: Keeps,
}

/// A grant, removal or discard that is stored in its author's feed.
#[derive(Clone, Debug)]
struct Op {
    authority: Authority,
    parent: Option<EntryId>,
    /// An admission is held as the grant that it amounts to, and the next two fields.
    change: AccessOp,
    is_keeper: bool,
    person: Option<PublicKey>,
    counts: bool,
}

impl Op {
    fn new(header: &Header, authority: Authority, change: AccessOp) -> Self {
        let (change, is_keeper, person) = match change {
            AccessOp::Admit { member, role, person, over } => {
                let grant = AccessOp::Grant { member, role: role.unwrap_or(Role::Reader), over };
                (grant, role.is_none(), person)
            }
            change => (change, false, None),
        };
        Self { authority, parent: header.parent(), change, is_keeper, person, counts: false }
    }

    /// Returns the affected member, or `None` for a discard.
    const fn member(&self) -> Option<PublicKey> {
        match self.change {
            AccessOp::Grant { member, .. }
            | AccessOp::Admit { member, .. }
            | AccessOp::Bar { member }
            | AccessOp::Remove { member, .. } => Some(member),
            AccessOp::Discard { .. } | AccessOp::Keep { .. } => None,
        }
    }
}

impl Access {
    /// Creates a state without operations: owners may write, and in an open space everyone may.
    ///
    /// # Errors
    /// The space's mode isn't supported yet.
    pub fn new(genesis: Genesis) -> Result<Self, ModeError> {
        if let Mode::Group(_) = genesis.mode() {
            return Err(ModeError::Group);
        }
        Ok(Self {
            genesis,
            ops: BTreeMap::new(),
            references: 0,
            by_member: BTreeMap::new(),
            held: BTreeMap::new(),
            counted: BTreeMap::new(),
            keeps: Keeps::default(),
        })
    }

    /// The space's genesis.
    pub const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Returns the number of operations held, at most [`MAX_OPERATIONS`].
    pub fn len(&self) -> usize {
        self.ops.len()
    }

    /// Whether no operation is held.
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    /// Returns each member that is named by an operation and has a role, with its highest role.
    /// Linear in the number of operations.
    pub fn members(&self) -> impl Iterator<Item = (PublicKey, Role)> {
        self.by_member.keys().filter_map(|member| Some((*member, self.role_of(member)?)))
    }

    /// Adds the header of a stored entry, whose feed is written under `authority`. Does nothing if
    /// the header has no access operation or was already added. The header must be [valid
    /// for](Header::fits) the space. Parents must come before children; feeds may come in any
    /// order.
    ///
    /// Returns the members to re-evaluate: only their roles, feeds and pending removals may have
    /// changed. Adding an owner's operation takes time linear in the number of operations by the
    /// member that it names.
    ///
    /// # Errors
    /// The space has reached its limit of access operations, and nothing changed. The entry isn't
    /// stored, and may be offered again once there is capacity. Until then replicas may differ.
    pub fn insert(
        &mut self,
        header: &Checked<Header>,
        authority: Authority,
    ) -> Result<BTreeSet<PublicKey>, Full> {
        debug_assert_eq!(
            header.space(),
            self.genesis.space_id(),
            "the header must belong to this space"
        );
        let mut affected = BTreeSet::new();
        let (id, Some(change)) = (header.id(), header.access()) else { return Ok(affected) };
        if let AccessOp::Keep { tips } = change {
            return Ok(self.keeps.insert(id, authority, tips));
        }
        if self.ops.contains_key(&id) {
            return Ok(affected);
        }
        self.check_capacity(id.feed, authority, change)?;
        let change = change.clone();
        self.references += reference_count(&change);
        let op = Op::new(header, authority, change);
        if let Some(member) = op.member() {
            self.by_member.entry(member).or_default().insert(id);
        }
        if !self.counted.contains_key(&(id.feed, authority)) {
            let counted = self.counted_ops(id.feed, authority);
            self.counted.insert((id.feed, authority), counted);
        }
        let counts = self.counts(id, &op);
        let member = op.member().filter(|_| counts);
        self.ops.insert(id, Op { counts, ..op });
        if let Some(member) = member {
            self.on_op_changed(id.feed, authority, member, &mut affected);
        }
        Ok(self.keeps.with_kept(affected))
    }

    /// Removes the operation of an entry that is no longer retained. Returns the members to
    /// re-evaluate, like [`insert`](Self::insert).
    pub fn remove(&mut self, id: &EntryId) -> BTreeSet<PublicKey> {
        let mut affected = BTreeSet::new();
        let Some(op) = self.ops.remove(id) else { return self.keeps.remove(id) };
        self.references -= reference_count(&op.change);
        let of_feed = |other: &EntryId| other.feed == id.feed;
        let mut rest = self.ops.range(first_of(id.feed)..).take_while(|(other, _)| of_feed(other));
        if !rest.any(|(_, other)| other.authority == op.authority) {
            self.counted.remove(&(id.feed, op.authority));
        }
        let Some(member) = op.member() else { return affected };
        if let Some(about) = self.by_member.get_mut(&member) {
            about.remove(id);
            if about.is_empty() {
                self.by_member.remove(&member);
            }
        }
        if op.counts {
            self.on_op_changed(id.feed, op.authority, member, &mut affected);
        }
        self.keeps.with_kept(affected)
    }

    /// Records that this replica has every entry from number 1 up to `pin`, an entry that a removal
    /// preserves. The entries may be stored or staged, and none may have been refused. `ops` lists
    /// those with access operations, in ascending order; a writer's feed has none. Returns the
    /// members to re-evaluate.
    ///
    /// For each removal of the feed's author, takes time linear in the feed's access operations.
    pub fn hold(
        &mut self,
        pin: &EntryId,
        ops: impl IntoIterator<Item = Tip>,
    ) -> BTreeSet<PublicKey> {
        let tip = Tip { number: pin.number, hash: pin.hash };
        self.held.entry(pin.feed).or_default().insert(tip, ops);
        self.on_held_changed(pin.feed)
    }

    /// Returns the last entry of each locally available chain that a removal preserves in a
    /// member's feeds.
    pub fn held(&self, member: &PublicKey) -> impl Iterator<Item = EntryId> {
        let first = FeedId { author: *member, incarnation: 0 };
        let of_member =
            self.held.range(first..).take_while(move |(feed, _)| feed.author == *member);
        of_member.flat_map(|(feed, held)| {
            held.pins().map(|pin| EntryId { feed: *feed, number: pin.number, hash: pin.hash })
        })
    }

    /// Records that this replica no longer has all entries up to `pin`. Returns the members to
    /// re-evaluate.
    pub fn release(&mut self, pin: &EntryId) -> BTreeSet<PublicKey> {
        let tip = Tip { number: pin.number, hash: pin.hash };
        let Some(held) = self.held.get_mut(&pin.feed) else { return BTreeSet::new() };
        if !held.remove(tip) {
            return BTreeSet::new();
        }
        if held.is_empty() {
            self.held.remove(&pin.feed);
        }
        self.on_held_changed(pin.feed)
    }

    /// Updates the state after an effective grant or removal of `member` was added or dropped. If
    /// an owner wrote it, it may also change which of the member's own operations take effect.
    fn on_op_changed(
        &mut self,
        feed: FeedId,
        authority: Authority,
        member: PublicKey,
        affected: &mut BTreeSet<PublicKey>,
    ) {
        affected.insert(member);
        if self.is_owner_feed(feed, authority) {
            let first = FeedId { author: member, incarnation: 0 };
            self.reevaluate(first, |feed| feed.author == member, affected);
        }
    }

    fn on_held_changed(&mut self, feed: FeedId) -> BTreeSet<PublicKey> {
        let mut affected = [feed.author].into();
        self.reevaluate(feed, |other| *other == feed, &mut affected);
        self.keeps.with_kept(affected)
    }

    /// Recomputes which operations take effect in the selected feeds, starting at `first`, and
    /// collects the affected members.
    fn reevaluate(
        &mut self,
        first: FeedId,
        which: impl Fn(&FeedId) -> bool,
        affected: &mut BTreeSet<PublicKey>,
    ) {
        let from = (first, Authority::Genesis);
        let feeds = self.counted.range(from..).map(|(feed, _)| *feed);
        let feeds: Vec<_> = feeds.take_while(|(feed, _)| which(feed)).collect();
        for key in feeds {
            let counted = self.counted_ops(key.0, key.1);
            self.counted.insert(key, counted);
        }
        let ops = self.ops.range(first_of(first)..).take_while(|(id, _)| which(&id.feed));
        let turned: Vec<EntryId> =
            ops.filter(|(id, op)| self.counts(**id, op) != op.counts).map(|(id, _)| *id).collect();
        for id in turned {
            let Some(op) = self.ops.get_mut(&id) else { continue };
            op.counts = !op.counts;
            affected.extend(op.member());
        }
    }

    /// Whether an operation takes effect: its feed's rank allows it, and no removal has invalidated
    /// it.
    fn counts(&self, id: EntryId, op: &Op) -> bool {
        let tip = Tip { number: id.number, hash: id.hash };
        let counted = self.counted.get(&(id.feed, op.authority));
        counted.is_some_and(|counted| counted.has(&op.change, tip))
    }

    fn is_owner_feed(&self, feed: FeedId, authority: Authority) -> bool {
        authority == Authority::Genesis && self.genesis.is_owner(&feed.author)
    }
}

/// Returns the smallest possible entry id in a feed.
const fn first_of(feed: FeedId) -> EntryId {
    EntryId { feed, number: 0, hash: Hash::from_bytes([0; Hash::LEN]) }
}

/// Whether a feed with this rank may contain this operation: rule 2 of the [module](self).
const fn permits(rank: Role, change: &AccessOp) -> bool {
    match (rank, change) {
        (Role::Owner, _) | (Role::Admin | Role::Writer, AccessOp::Keep { .. }) => true,
        (Role::Admin, AccessOp::Grant { role, .. }) => matches!(role, Role::Reader | Role::Writer),
        (Role::Admin, AccessOp::Admit { role, .. }) => {
            matches!(role, None | Some(Role::Reader | Role::Writer))
        }
        (Role::Admin, AccessOp::Remove { .. } | AccessOp::Bar { .. }) => true,
        (Role::Admin | Role::Writer | Role::Reader, _) => false,
    }
}

/// An error for a space whose access rules can't be evaluated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ModeError {
    /// The space takes its membership from a consensus group.
    #[error("spaces whose membership is managed by a group are not supported yet")]
    Group,
}
