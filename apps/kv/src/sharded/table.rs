//! The table of shards, and the decisions on where they go. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
};

use aether_consensus::raft::{OpenError, Ticket};
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};

use crate::{error::Error, machine::shard::POINTS};

/// The maximum number of shards in a map.
pub const MAX_SHARDS: u32 = 256;
/// The fewest points of a shard. A narrower one would only chase a single large tag.
const MIN_POINTS: u64 = 1 << 16;
/// The maximum shards that a node fetches or hands over at a time.
const MAX_MOVES: usize = 2;

/// The shape of a new map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of shards at the start, from 1 to [`MAX_SHARDS`]. Default: 16.
    pub shards: u32,
    /// The number of nodes that hold each shard, from 1 to 9. Default: 3.
    pub replicas: u8,
    /// The bytes of current keys and values at which a shard splits by itself. Default: 1 GiB.
    pub split_size: u64,
}

impl Layout {
    pub(super) fn check(&self) -> Result<(), OpenError> {
        let reason = "a map has 1 to 256 shards, and a size above 0 at which they split";
        let is_valid = (1..=MAX_SHARDS).contains(&self.shards) && self.split_size > 0;
        is_valid.then_some(()).ok_or(OpenError::Invalid { reason })
    }
}

impl Default for Layout {
    fn default() -> Self {
        Self { shards: 16, replicas: 3, split_size: 1 << 30 }
    }
}

/// The shards and nodes of a map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Table {
    /// The number of changes so far. It is 0 on a node that has yet to hear from the others.
    pub epoch: u64,
    /// The number of nodes that are to hold each shard.
    pub replicas: u8,
    /// The size at which a shard splits.
    pub split_size: u64,
    /// The nodes, including those that are being drained.
    pub nodes: BTreeSet<PeerId>,
    /// The nodes that hand over their shards, and then leave.
    pub draining: BTreeSet<PeerId>,
    /// The shards. An index here is a shard's number, which never changes.
    pub shards: Vec<Shard>,
    /// Whether the map holds only a part of a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_restoring: bool,
}

/// A shard's entry in the [`Table`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Shard {
    /// Its part of the 2³² points that keys are hashed to.
    pub points: Range<u64>,
    /// The nodes that have it, and are to keep it.
    pub replicas: BTreeSet<PeerId>,
    /// The nodes that are fetching it.
    pub joining: BTreeSet<PeerId>,
    /// The nodes that leave its group once those have caught up.
    pub leaving: BTreeSet<PeerId>,
    /// The shard that it was split from.
    pub parent: Option<usize>,
    /// Whether it is still taking over keys from that.
    pub is_splitting: bool,
    /// The node that is to found its group anew, after it has lost its majority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovering: Option<PeerId>,
    /// The ticket of its group, once that is founded.
    pub(super) ticket: Option<Secret>,
}

/// A text that stays out of logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Secret(pub(super) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// A node's news of a shard. It may be late, or repeated.
#[derive(Debug)]
pub(super) enum Report {
    /// The node has founded a group for it.
    Founded(PeerId, Secret),
    /// The node has founded a new group from its copy.
    Recovered(PeerId, Secret),
    /// The node has caught up with it.
    Fetched(PeerId),
    /// It has all keys of its points, and its parent none.
    Filled,
    /// Its group has only the replicas of this entry as members.
    Moved(Shard),
}

impl Shard {
    pub(super) fn enter(&mut self, report: &Report) {
        match report {
            Report::Founded(node, ticket) if self.ticket.is_none() => {
                self.ticket = Some(ticket.clone());
                self.recovering = None;
                self.enter(&Report::Fetched(*node));
            }
            Report::Recovered(node, ticket) if self.recovering == Some(*node) => {
                self.ticket = Some(ticket.clone());
                self.recovering = None;
            }
            Report::Fetched(node) if self.joining.remove(node) => _ = self.replicas.insert(*node),
            Report::Filled => self.is_splitting = false,
            Report::Moved(entry) if entry == self => self.leaving.clear(),
            _ => {}
        }
    }

    pub(super) fn parsed_ticket(&self) -> Option<Ticket> {
        self.ticket.as_ref()?.0.parse().ok()
    }

    /// Whether a node has the shard or is fetching it, and is to keep it.
    pub(super) fn wants(&self, node: &PeerId) -> bool {
        self.replicas.contains(node) || self.joining.contains(node)
    }

    /// Whether a node may be a member of the shard's group.
    pub(super) fn involves(&self, node: &PeerId) -> bool {
        self.wants(node) || self.leaving.contains(node)
    }

    /// Whether the shard is neither being founded or recovered, nor moved, nor filled by a split.
    pub fn is_settled(&self) -> bool {
        let is_moving = !self.joining.is_empty() || !self.leaving.is_empty();
        self.ticket.is_some() && self.recovering.is_none() && !is_moving && !self.is_splitting
    }

    fn replace(&mut self, old: Option<PeerId>, new: Option<PeerId>) {
        if let Some(old) = old {
            self.replicas.remove(&old);
            self.joining.remove(&old);
            self.leaving.insert(old);
        }
        if let Some(new) = new {
            self.leaving.remove(&new);
            self.joining.insert(new);
        }
    }
}

impl Table {
    /// Returns the table of a map whose only node has yet to found all shards.
    pub(super) fn new(founder: PeerId, layout: Layout) -> Self {
        let Layout { shards, replicas, split_size } = layout;
        let start = |number: u32| POINTS * u64::from(number) / u64::from(shards);
        let shard = |number| Shard {
            points: start(number)..start(number + 1),
            joining: [founder].into(),
            ..Shard::default()
        };
        let (nodes, shards) = ([founder].into(), (0..shards).map(shard).collect());
        Self { replicas, split_size, nodes, shards, ..Self::default() }
    }

    /// Returns the shards that may own a point: the one that is to, and its source in a split.
    pub(super) fn owners(&self, point: u32) -> impl Iterator<Item = usize> {
        let owner = self.shards.iter().position(|it| it.points.contains(&point.into()));
        let splitting = owner.map(|it| &self.shards[it]).filter(|it| it.is_splitting);
        let founded = owner.filter(|it| self.shards[*it].ticket.is_some());
        founded.into_iter().chain(splitting.and_then(|it| it.parent))
    }

    /// Returns the number of shards that a node has or is fetching.
    pub fn load(&self, node: &PeerId) -> usize {
        self.shards.iter().filter(|shard| shard.wants(node)).count()
    }

    /// Whether nothing is under way, and every node has its share.
    pub fn is_settled(&self) -> bool {
        let is_quiet = self.draining.is_empty() && self.shards.iter().all(Shard::is_settled);
        self.epoch > 0 && is_quiet && self.next_move().is_none()
    }

    /// Returns the shards that take part in a split, and stay on their nodes meanwhile.
    fn in_splits(&self) -> BTreeSet<usize> {
        let children = self.shards.iter().enumerate().filter(|(_, it)| it.is_splitting);
        children.flat_map(|(number, child)| [Some(number), child.parent]).flatten().collect()
    }

    /// Gives the lower half of a shard's points to a new one on the same nodes. Returns its number.
    pub(super) fn split(&mut self, number: usize) -> Result<usize, Error> {
        let parent = self.shards.get(number).ok_or(Error::Invalid("the map has no such shard"))?;
        let Range { start, end } = parent.points;
        if self.shards.len() >= MAX_SHARDS as usize || end - start < 2 * MIN_POINTS {
            return Err(Error::Invalid("the shard is too narrow to split, or the map has 256"));
        }
        if !parent.is_settled() || self.in_splits().contains(&number) {
            return Err(Error::Invalid("the shard is being moved or split: try again afterwards"));
        }
        let (middle, joining) = (start.midpoint(end), parent.replicas.clone());
        self.shards[number].points.start = middle;
        let (points, parent) = (start..middle, Some(number));
        self.shards.push(Shard { points, joining, parent, is_splitting: true, ..Shard::default() });
        Ok(self.shards.len() - 1)
    }

    /// Splits a shard that has grown too large, if it can be split now. Hashes fill shards evenly,
    /// so one that is far narrower than others owes its size to a few tags, and is left alone.
    pub(super) fn split_large(&mut self, number: usize) -> bool {
        let width = |shard: &Shard| shard.points.end - shard.points.start;
        let is_skewed = self.shards.iter().any(|it| width(it) >= 8 * width(&self.shards[number]));
        !is_skewed && self.split(number).is_ok()
    }

    /// Marks a node for draining, unless too few would be left.
    pub(super) fn drain(&mut self, node: PeerId) -> Result<(), Error> {
        if !self.nodes.contains(&node) {
            return Err(Error::Invalid("that node is not in the map"));
        }
        if self.staying().filter(|it| *it != node).count() < self.replicas.into() {
            let why = "too few nodes would be left for the replicas of a shard: join another first";
            return Err(Error::Invalid(why));
        }
        self.draining.insert(node);
        Ok(())
    }

    /// Has a shard that has lost its majority go on from one node's copy. The `others` fetch it.
    pub(super) fn recover(&mut self, number: usize, from: PeerId, others: &BTreeSet<PeerId>) {
        let shard = &mut self.shards[number];
        let is_kept = |node: &&PeerId| **node != from && shard.wants(node);
        shard.joining = others.iter().filter(is_kept).copied().collect();
        shard.replicas = [from].into();
        shard.leaving.clear();
        shard.recovering = Some(from);
    }

    /// Has a shard of which no copy is left start empty: on `node`, or beside the shard that it is
    /// being split from.
    pub(super) fn start_empty(&mut self, number: usize, node: PeerId) {
        let Shard { points, parent, is_splitting, .. } = self.shards[number].clone();
        let joining = match parent.filter(|_| is_splitting) {
            Some(parent) => &self.shards[parent].replicas | &self.shards[parent].joining,
            None => [node].into(),
        };
        let recovering = Some(node);
        self.shards[number] =
            Shard { points, joining, parent, is_splitting, recovering, ..Shard::default() };
    }

    fn staying(&self) -> impl Iterator<Item = PeerId> {
        self.nodes.difference(&self.draining).copied()
    }

    /// Returns a node that is being drained, and has handed over everything.
    pub(super) fn drained(&self) -> Option<PeerId> {
        self.draining.iter().copied().find(|node| !self.shards.iter().any(|it| it.involves(node)))
    }

    /// Takes the directory's members as the nodes, and starts the moves that can start now.
    pub(super) fn plan(&mut self, members: &BTreeSet<PeerId>) {
        self.nodes.clone_from(members);
        self.draining.retain(|node| members.contains(node));
        while let Some((number, old, new)) = self.next_move() {
            self.shards[number].replace(old, new);
        }
    }

    /// Returns a shard with a node to leave it, a node to join it, or both.
    pub(super) fn next_move(&self) -> Option<(usize, Option<PeerId>, Option<PeerId>)> {
        let loads: BTreeMap<PeerId, usize> =
            self.staying().map(|it| (it, self.load(&it))).collect();
        let mut moves = BTreeMap::<PeerId, usize>::new();
        for node in self.shards.iter().flat_map(|it| it.joining.iter().chain(&it.leaving)) {
            *moves.entry(*node).or_default() += 1;
        }
        let is_free = |node: &PeerId| moves.get(node).is_none_or(|count| *count < MAX_MOVES);
        let is_going = |node: &&PeerId| !loads.contains_key(node);
        let (mut balancing, in_splits) = (None, self.in_splits());
        for (number, shard) in self.shards.iter().enumerate() {
            if shard.ticket.is_none() || shard.recovering.is_some() || in_splits.contains(&number) {
                continue;
            }
            let others = loads.iter().filter(|(node, _)| !shard.wants(node));
            let lightest = others.min_by_key(|(node, load)| (**load, !is_free(node)));
            let new = lightest.map(|(node, _)| *node);
            // A node that may be dead would hold up the shard for ever.
            if let Some(old) = shard.joining.iter().find(is_going) {
                return Some((number, Some(*old), new));
            }
            let Some((new, load)) = lightest.filter(|it| is_free(it.0) && shard.is_settled())
            else {
                continue;
            };
            if shard.replicas.len() < self.replicas.into() {
                return Some((number, None, Some(*new)));
            }
            if let Some(old) = shard.replicas.iter().find(is_going) {
                if is_free(old) {
                    return Some((number, Some(*old), Some(*new)));
                }
                continue;
            }
            let old = shard.replicas.iter().max_by_key(|node| (loads[node], is_free(node)));
            let old = old.filter(|old| loads[old] > load + 1 && is_free(old));
            balancing = balancing.or(old.map(|old| (number, Some(*old), Some(*new))));
        }
        // Missing replicas and drains come first, and even out the load by themselves.
        let is_short = |it: &Shard| it.replicas.len() < loads.len().min(self.replicas.into());
        let is_urgent = |it: &Shard| it.is_settled() && is_short(it);
        balancing.filter(|_| self.draining.is_empty() && !self.shards.iter().any(is_urgent))
    }
}

#[cfg(test)]
mod tests;
