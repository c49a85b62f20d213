//! The rules over whole sets of headers, computed from scratch each time. Shares no code with the
//! implementation.

use super::*;

type Tree = BTreeMap<Tip, Signed>;

/// The access state that a set of headers defines.
pub(super) struct Spec {
    genesis: Genesis,
    /// The headers of each feed whose ancestors are all present.
    trees: BTreeMap<FeedId, Tree>,
    ops: BTreeMap<EntryId, Signed>,
    a0: BTreeSet<EntryId>,
    a1: BTreeSet<EntryId>,
}

impl Spec {
    pub(super) fn new(genesis: &Genesis, seen: &[Signed]) -> Self {
        let mut seen = seen.to_vec();
        seen.sort_by_key(Signed::tip);
        let mut trees: BTreeMap<FeedId, Tree> = BTreeMap::new();
        for signed in &seen {
            let tree = trees.entry(signed.feed()).or_default();
            if signed.parent() == Tip::ROOT || tree.contains_key(&signed.parent()) {
                tree.insert(signed.tip(), signed.clone());
            }
        }
        let ops = seen.iter().filter(|signed| signed.header.access().is_some());
        let ops = ops.map(|signed| (signed.id(), signed.clone())).collect();
        let (a0, a1) = (BTreeSet::new(), BTreeSet::new());
        let mut spec = Self { genesis: genesis.clone(), trees, ops, a0, a1 };

        let feeds: Vec<FeedId> = spec.trees.keys().copied().collect();
        let ranked = |spec: &Self, rank: u8| -> Vec<FeedId> {
            feeds.iter().filter(|feed| spec.rank(**feed) == rank).copied().collect()
        };
        for feed in ranked(&spec, 3) {
            let branches = two_branches(&spec.trees[&feed]);
            spec.a0.extend(spec.ops_among(feed, &branches));
        }
        spec.a1 = spec.a0.clone();
        for feed in ranked(&spec, 2) {
            let effective = spec.effective_without_keeps(feed);
            spec.a1.extend(spec.ops_among(feed, &effective));
        }
        spec
    }

    fn ops_among(&self, feed: FeedId, tips: &BTreeSet<Tip>) -> Vec<EntryId> {
        let of = |tip: &Tip| EntryId { feed, number: tip.number, hash: tip.hash };
        tips.iter().map(of).filter(|id| self.ops.contains_key(id)).collect()
    }

    fn authority(&self, feed: FeedId) -> Authority {
        self.trees[&feed].values().next().map_or(Authority::Genesis, |first| first.authority)
    }

    /// The member, role and overridden removals of a grant, if the entry is one.
    fn grant(&self, grant: &EntryId) -> Option<(PublicKey, Role, Vec<Hash>)> {
        match self.ops.get(grant)?.header.access()? {
            AccessOp::Grant { member, role, over } => Some((*member, *role, over.clone())),
            _ => None,
        }
    }

    fn rank(&self, feed: FeedId) -> u8 {
        match self.authority(feed) {
            Authority::Genesis if self.genesis.is_owner(&feed.author) => 3,
            Authority::Grant(grant) => match self.grant(&grant) {
                Some((_, Role::Admin, _)) => 2,
                _ => 1,
            },
            Authority::Genesis => 1,
        }
    }

    /// The access operations that decide whether the feed is valid.
    fn judged_by(&self, feed: FeedId) -> &BTreeSet<EntryId> {
        if self.rank(feed) == 1 { &self.a1 } else { &self.a0 }
    }

    fn is_void(&self, feed: FeedId) -> bool {
        match self.authority(feed) {
            Authority::Genesis => self.rank(feed) != 3 && self.genesis.mode() != Mode::Open,
            Authority::Grant(id) => {
                let Some((member, role, _)) = self.grant(&id) else { return true };
                let counts = self.judged_by(feed).contains(&id);
                !counts || member != feed.author || role == Role::Reader
            }
        }
    }

    /// The feed's tree, with each branch truncated before the first operation that the feed's rank
    /// doesn't allow.
    fn cut(&self, feed: FeedId) -> Tree {
        let rank = if self.is_void(feed) { 1 } else { self.rank(feed) };
        let mut cut = Tree::new();
        for (tip, signed) in &self.trees[&feed] {
            let allowed = match (signed.header.access(), rank) {
                (None | Some(AccessOp::Keep { .. }), _) | (_, 3) => true,
                (Some(AccessOp::Grant { role, .. }), 2) => *role != Role::Admin,
                (Some(AccessOp::Remove { .. }), 2) => true,
                _ => false,
            };
            let reached = signed.parent() == Tip::ROOT || cut.contains_key(&signed.parent());
            if allowed && reached {
                cut.insert(*tip, signed.clone());
            }
        }
        cut
    }

    /// The complete removals of member `of` among the operations `a`, each with all its pins.
    fn removals(&self, a: &BTreeSet<EntryId>, of: PublicKey) -> Vec<(EntryId, Vec<FeedPin>)> {
        let mut removals = Vec::new();
        for id in a {
            let mut at = Some(*id);
            let mut all = Vec::new();
            let mut is_last = true;
            while let Some(signed) = at.and_then(|at| self.ops.get(&at)) {
                let Some(AccessOp::Remove { member, pins, more }) = signed.header.access() else {
                    break;
                };
                if *member != of || *more == is_last {
                    break;
                }
                all.extend(pins.iter().copied());
                (at, is_last) = (signed.header.parent(), false);
            }
            if !is_last {
                removals.push((*id, all));
            }
        }
        removals
    }

    fn outranks(&self, removal: &EntryId, rank: u8) -> bool {
        self.rank(removal.feed) > rank
    }

    /// The pins of each removal that applies to the feed, pending or not.
    fn removals_about(&self, feed: FeedId) -> Vec<Vec<FeedPin>> {
        let over = match self.authority(feed) {
            Authority::Grant(id) => self.grant(&id).map(|(_, _, over)| over).unwrap_or_default(),
            Authority::Genesis => Vec::new(),
        };
        let mut all = self.removals(self.judged_by(feed), feed.author);
        all.retain(|(id, _)| !over.contains(&id.hash) && self.outranks(id, self.rank(feed)));
        all.into_iter().map(|(_, pins)| pins).collect()
    }

    /// Whether a feed was removed or has lost its grant, as opposed to never having had one.
    fn is_revoked(&self, feed: FeedId) -> bool {
        if !self.is_void(feed) {
            return self.left(feed, &self.cut(feed)).is_none_or(|left| !left.is_empty());
        }
        let Authority::Grant(id) = self.authority(feed) else { return false };
        let names_author = self.grant(&id).is_some_and(|(member, ..)| member == feed.author);
        !(names_author && self.judged_by(feed).contains(&id))
    }

    /// The entries of a feed that effective keeps cover.
    pub(super) fn kept(&self, feed: FeedId) -> BTreeSet<Tip> {
        let mut kept = BTreeSet::new();
        for keep in self.ops.values().filter(|_| self.is_revoked(feed)) {
            let Some(AccessOp::Keep { tips }) = keep.header.access() else { continue };
            if !self.removals_about(keep.feed()).is_empty()
                || !self.retained_without_keeps(keep.feed()).contains(&keep.tip())
            {
                continue;
            }
            for tip in tips.iter().filter(|tip| tip.authority == self.authority(feed)) {
                let to = Tip { number: tip.entry.number, hash: tip.entry.hash };
                let way = path_to(&self.cut(feed), to).filter(|_| tip.entry.feed == feed);
                kept.extend(way.into_iter().flatten());
            }
        }
        kept
    }

    /// For each removal that applies to the feed and isn't pending, the entries that it preserves.
    /// `None` if a removal preserves nothing.
    fn left(&self, feed: FeedId, tree: &Tree) -> Option<Vec<BTreeSet<Tip>>> {
        let mut left = Vec::new();
        for pins in self.removals_about(feed) {
            let pins = pins.iter().filter(|pin| pin.incarnation == feed.incarnation);
            let tips = pins.map(|pin| Tip { number: pin.number, hash: pin.hash });
            let tips: Vec<Tip> = tips.collect();
            if tips.is_empty() {
                return None;
            }
            let ways: Option<Vec<_>> = tips.into_iter().map(|tip| path_to(tree, tip)).collect();
            left.extend(ways.map(|ways| ways.into_iter().flatten().collect()));
        }
        Some(left)
    }

    /// The entries of a feed that every replica retains.
    pub(super) fn keep(&self, feed: FeedId) -> BTreeSet<Tip> {
        &self.retained_without_keeps(feed) | &self.kept(feed)
    }

    fn retained_without_keeps(&self, feed: FeedId) -> BTreeSet<Tip> {
        if self.is_void(feed) {
            return BTreeSet::new();
        }
        let tree = self.cut(feed);
        match self.left(feed, &tree) {
            None => BTreeSet::new(),
            Some(left) if left.is_empty() => two_branches(&tree),
            Some(left) => left.into_iter().flatten().collect(),
        }
    }

    /// The retained entries whose content takes effect.
    pub(super) fn effective(&self, feed: FeedId) -> BTreeSet<Tip> {
        &self.effective_without_keeps(feed) | &self.kept(feed)
    }

    fn effective_without_keeps(&self, feed: FeedId) -> BTreeSet<Tip> {
        if self.is_void(feed) {
            return BTreeSet::new();
        }
        let tree = self.cut(feed);
        let Some(left) = self.left(feed, &tree) else { return BTreeSet::new() };
        let all = left.into_iter().reduce(|some, other| &some & &other);
        all.unwrap_or_else(|| two_branches(&tree))
    }

    /// The number of removals that apply to a feed.
    pub(super) fn removals_in_force(&self, feed: FeedId) -> usize {
        if self.is_void(feed) {
            return 0;
        }
        self.left(feed, &self.cut(feed)).map_or(0, |left| left.len())
    }

    pub(super) fn role(&self, key: PublicKey) -> Option<Role> {
        if self.genesis.is_owner(&key) {
            return Some(Role::Owner);
        }
        let removals = self.removals(&self.a1, key);
        let stands = |over: &[Hash], rank| {
            let hits = |id: &EntryId| self.outranks(id, rank) && !over.contains(&id.hash);
            !removals.iter().any(|(id, _)| hits(id))
        };
        let mut roles = Vec::new();
        for id in &self.a1 {
            let Some((member, role, over)) = self.grant(id) else { continue };
            if member == key && stands(&over, if role == Role::Admin { 2 } else { 1 }) {
                roles.push(role);
            }
        }
        match self.genesis.mode() {
            Mode::Open if stands(&[], 1) => roles.push(Role::Writer),
            Mode::Open | Mode::Readable => roles.push(Role::Reader),
            _ => {}
        }
        roles.into_iter().max()
    }
}

/// The path from the root to a tip, if the tree has it.
pub(super) fn path_to(tree: &Tree, to: Tip) -> Option<BTreeSet<Tip>> {
    let mut way = BTreeSet::new();
    let mut at = to;
    while at != Tip::ROOT {
        let signed = tree.get(&at)?;
        way.insert(at);
        at = signed.parent();
    }
    Some(way)
}

fn children(tree: &Tree, parent: Tip) -> Vec<Tip> {
    // Siblings share a number, so they are ordered by hash.
    tree.values().filter(|signed| signed.parent() == parent).map(Signed::tip).collect()
}

fn two_branches(tree: &Tree) -> BTreeSet<Tip> {
    let mut kept = BTreeSet::new();
    let mut ends = vec![Tip::ROOT];
    while let Some(end) = ends.pop() {
        let children = children(tree, end);
        // Above the fork only the smallest child is followed.
        let forked = kept.iter().any(|tip: &Tip| kept.iter().any(|other| beside(tip, other)));
        for child in children.iter().take(if forked { 1 } else { 2 }) {
            kept.insert(*child);
            ends.push(*child);
        }
    }
    kept
}

fn beside(one: &Tip, other: &Tip) -> bool {
    one.number == other.number && one.hash != other.hash
}
