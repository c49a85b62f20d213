//! The shard table, and the planner that assigns shards to nodes. No I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
};

use aether_consensus::raft::{OpenError, Ticket};
use aether_mesh::PeerId;
use serde::{Deserialize, Serialize};

use crate::{error::Error, machine::shard::SLOTS};

/// The maximum number of shards in a map.
pub const MAX_SHARDS: u32 = 256;
/// The minimum number of hash slots in a shard. Splitting further would only isolate a single hash
/// tag with a lot of data.
const MIN_SLOTS: u64 = 1 << 16;
/// The maximum number of shards that a node fetches or hands over at a time.
const MAX_MOVES: usize = 2;

/// The initial configuration of a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of shards at the start, from 1 to [`MAX_SHARDS`]. Default: 16.
    pub shards: u32,
    /// The number of nodes that hold each shard, from 1 to 9. Default: 3.
    pub replicas: u8,
    /// The total size of live keys and values, in bytes, at which a shard splits automatically.
    /// Default: 1 GiB.
    pub split_size: u64,
}

impl Layout {
    pub(super) fn check(&self) -> Result<(), OpenError> {
        let reason = "invalid layout: expected 1 to 256 shards and a split size above 0";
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
    /// The table's version, incremented by each change. It is 0 until this node has received the
    /// table.
    pub epoch: u64,
    /// The target number of replicas per shard.
    pub replicas: u8,
    /// The size at which a shard splits.
    pub split_size: u64,
    /// The nodes, including those that are being drained.
    pub nodes: BTreeSet<PeerId>,
    /// The nodes that are handing over their shards in order to leave the map.
    pub draining: BTreeSet<PeerId>,
    /// The shards. An index here is a shard's number, which never changes.
    pub shards: Vec<Shard>,
    /// Whether a restore from a backup has started but not finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_restoring: bool,
}

/// A shard's entry in the [`Table`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Shard {
    /// The shard's range of the 2³² hash slots.
    pub points: Range<u64>,
    /// The nodes that have a copy of the shard and will keep it.
    pub replicas: BTreeSet<PeerId>,
    /// The nodes that are fetching a copy of the shard.
    pub joining: BTreeSet<PeerId>,
    /// The nodes that will leave the shard's group once the `joining` nodes have caught up.
    pub leaving: BTreeSet<PeerId>,
    /// The shard that this shard was split from.
    pub parent: Option<usize>,
    /// Whether the shard is still taking over keys from its parent.
    pub is_splitting: bool,
    /// The node that will recreate the shard's group, if the group has lost its majority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovering: Option<PeerId>,
    /// The ticket of the shard's group, once the group exists.
    pub(super) ticket: Option<Secret>,
}

/// A string that is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Secret(pub(super) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// A node's progress report on a shard. Reports may be delayed or duplicated.
#[derive(Debug)]
pub(super) enum Report {
    /// The node has created the shard's group.
    Founded(PeerId, Secret),
    /// The node has recreated the shard's group from its own copy.
    Recovered(PeerId, Secret),
    /// The node has caught up with the shard.
    Fetched(PeerId),
    /// The split is complete: the shard has all keys of its hash slots, and its parent has deleted
    /// them.
    Filled,
    /// The move is complete: the group's members are exactly the `replicas` of this table entry.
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

    /// Whether the shard is assigned to a node, which either has a copy or is fetching one.
    pub(super) fn wants(&self, node: &PeerId) -> bool {
        self.replicas.contains(node) || self.joining.contains(node)
    }

    /// Whether a node may be a member of the shard's group.
    pub(super) fn involves(&self, node: &PeerId) -> bool {
        self.wants(node) || self.leaving.contains(node)
    }

    /// Whether the shard is not being created, recovered, moved, or filled by a split.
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
    /// Returns the initial table: all shards are assigned to `founder`, and their groups don't
    /// exist yet.
    pub(super) fn new(founder: PeerId, layout: Layout) -> Self {
        let Layout { shards, replicas, split_size } = layout;
        let start = |number: u32| SLOTS * u64::from(number) / u64::from(shards);
        let shard = |number| Shard {
            points: start(number)..start(number + 1),
            joining: [founder].into(),
            ..Shard::default()
        };
        let nodes = [founder].into();
        let shards = (0..shards).map(shard).collect();
        Self { replicas, split_size, nodes, shards, ..Self::default() }
    }

    /// Returns the shards that may own a hash slot: the assigned shard and, during a split, its
    /// parent.
    pub(super) fn owners(&self, slot: u32) -> impl Iterator<Item = usize> {
        let owner = self.shards.iter().position(|shard| shard.points.contains(&slot.into()));
        let splitting = owner.map(|number| &self.shards[number]).filter(|shard| shard.is_splitting);
        let founded = owner.filter(|number| self.shards[*number].ticket.is_some());
        founded.into_iter().chain(splitting.and_then(|shard| shard.parent))
    }

    /// Returns the number of shards that a node has or is fetching.
    pub fn load(&self, node: &PeerId) -> usize {
        self.shards.iter().filter(|shard| shard.wants(node)).count()
    }

    /// Whether no change is in progress and the shards are balanced across the nodes.
    pub fn is_settled(&self) -> bool {
        let is_quiet = self.draining.is_empty() && self.shards.iter().all(Shard::is_settled);
        self.epoch > 0 && is_quiet && self.next_move().is_none()
    }

    /// Returns the parents and children of all running splits. These shards must not be moved.
    fn in_splits(&self) -> BTreeSet<usize> {
        let children = self.shards.iter().enumerate().filter(|(_, shard)| shard.is_splitting);
        children.flat_map(|(number, child)| [Some(number), child.parent]).flatten().collect()
    }

    /// Assigns the lower half of a shard's hash slots to a new shard on the same nodes. Returns the
    /// new shard's number.
    pub(super) fn split(&mut self, number: usize) -> Result<usize, Error> {
        let parent = self.shards.get(number).ok_or(Error::Invalid("shard not found"))?;
        let Range { start, end } = parent.points;
        if self.shards.len() >= MAX_SHARDS as usize || end - start < 2 * MIN_SLOTS {
            let why =
                "can't split: the shard has too few hash slots, or the map already has 256 shards";
            return Err(Error::Invalid(why));
        }
        if !parent.is_settled() || self.in_splits().contains(&number) {
            return Err(Error::Invalid("the shard is being moved or split: try again later"));
        }
        let middle = start.midpoint(end);
        let joining = parent.replicas.clone();
        self.shards[number].points.start = middle;
        let points = start..middle;
        let parent = Some(number);
        self.shards.push(Shard { points, joining, parent, is_splitting: true, ..Shard::default() });
        Ok(self.shards.len() - 1)
    }

    /// Splits an oversized shard if possible, and returns whether it did. Hashing spreads keys
    /// evenly, so if an oversized shard has far fewer slots than another shard, a few hash tags
    /// must account for its size. Splitting such a shard wouldn't help, so it is left alone.
    pub(super) fn split_large(&mut self, number: usize) -> bool {
        let width = |shard: &Shard| shard.points.end - shard.points.start;
        let is_skewed =
            self.shards.iter().any(|shard| width(shard) >= 8 * width(&self.shards[number]));
        !is_skewed && self.split(number).is_ok()
    }

    pub(super) fn set_replicas(&mut self, replicas: u8) -> Result<(), Error> {
        if !(self.replicas..=9).contains(&replicas) {
            return Err(Error::Invalid("a map's number of replicas can only be raised, up to 9"));
        }
        self.replicas = replicas;
        Ok(())
    }

    /// Marks a node for draining. Fails if fewer nodes than `replicas` would remain.
    pub(super) fn drain(&mut self, node: PeerId) -> Result<(), Error> {
        if !self.nodes.contains(&node) {
            return Err(Error::Invalid("the node is not in the map"));
        }
        if self.staying().filter(|other| *other != node).count() < self.replicas.into() {
            let why = "draining would leave fewer nodes than replicas per shard: add a node first";
            return Err(Error::Invalid(why));
        }
        self.draining.insert(node);
        Ok(())
    }

    /// Schedules the recovery of a shard that has lost its majority, using the copy on node `from`.
    /// Nodes in `others` that are assigned the shard will fetch it again.
    pub(super) fn recover(&mut self, number: usize, from: PeerId, others: &BTreeSet<PeerId>) {
        let shard = &mut self.shards[number];
        let is_kept = |node: &&PeerId| **node != from && shard.wants(node);
        shard.joining = others.iter().filter(is_kept).copied().collect();
        shard.replicas = [from].into();
        shard.leaving.clear();
        shard.recovering = Some(from);
    }

    /// Schedules a shard with no surviving copy to be recreated empty. The shard is placed on
    /// `node`, or, during a split, on the nodes of its parent shard.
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

    /// Returns a draining node that has handed over all its shards.
    pub(super) fn drained(&self) -> Option<PeerId> {
        self.draining
            .iter()
            .copied()
            .find(|node| !self.shards.iter().any(|shard| shard.involves(node)))
    }

    /// Sets the table's nodes to `members`, the members of the directory's Raft group, and starts
    /// as many shard moves as possible.
    pub(super) fn plan(&mut self, members: &BTreeSet<PeerId>) {
        self.nodes.clone_from(members);
        self.draining.retain(|node| members.contains(node));
        while let Some((number, old, new)) = self.next_move() {
            self.shards[number].replace(old, new);
        }
    }

    /// Returns the next move: a shard's number, the node to remove from it, and the node to add. At
    /// least one of the two nodes is set.
    pub(super) fn next_move(&self) -> Option<(usize, Option<PeerId>, Option<PeerId>)> {
        let loads: BTreeMap<PeerId, usize> =
            self.staying().map(|node| (node, self.load(&node))).collect();
        let mut moves = BTreeMap::<PeerId, usize>::new();
        for node in self.shards.iter().flat_map(|shard| shard.joining.iter().chain(&shard.leaving))
        {
            *moves.entry(*node).or_default() += 1;
        }
        let is_free = |node: &PeerId| moves.get(node).is_none_or(|count| *count < MAX_MOVES);
        let is_going = |node: &&PeerId| !loads.contains_key(node);
        let mut balancing = None;
        let in_splits = self.in_splits();
        for (number, shard) in self.shards.iter().enumerate() {
            if shard.ticket.is_none() || shard.recovering.is_some() || in_splits.contains(&number) {
                continue;
            }
            let others = loads.iter().filter(|(node, _)| !shard.wants(node));
            let lightest = others.min_by_key(|(node, load)| (**load, !is_free(node)));
            let new = lightest.map(|(node, _)| *node);
            // Don't wait for a draining or removed node to fetch the shard: it may be dead.
            if let Some(old) = shard.joining.iter().find(is_going) {
                return Some((number, Some(*old), new));
            }
            let Some((new, load)) =
                lightest.filter(|(node, _)| is_free(node) && shard.is_settled())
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
        // Rebalance only when no replica is missing and no node is draining. Those moves have
        // priority, and they even out the load too.
        let is_short = |shard: &Shard| shard.replicas.len() < loads.len().min(self.replicas.into());
        let is_urgent = |shard: &Shard| shard.is_settled() && is_short(shard);
        balancing.filter(|_| self.draining.is_empty() && !self.shards.iter().any(is_urgent))
    }
}

#[cfg(test)]
mod tests;
