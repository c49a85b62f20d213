//! Memoization of validator state transitions.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
};

use aether_consensus::proto::block::Block;
use aether_core::Hash;

use crate::{
    event::Event,
    group::{begin, proposals},
    node::Node,
};

/// The number of cached validator states at which the cache is cleared. Each takes about 10 kB.
const MAX_NODES: usize = 1 << 18;

/// The events delivered to a validator until it acts, and its resulting state.
pub(crate) type Batch = (Vec<Event>, Arc<Node>);

/// Validator states by fingerprint, and the transitions between them.
#[derive(Debug, Default)]
pub(crate) struct Table {
    blocks: BTreeMap<Hash, Arc<Block>>,
    proposals: BTreeMap<(u64, Hash), Arc<[Arc<Block>]>>,
    nodes: BTreeMap<u64, Arc<Node>>,
    steps: BTreeMap<(u64, Event), Option<Arc<Node>>>,
    batches: BTreeMap<(u64, u64), Arc<[Batch]>>,
}

impl Table {
    /// Returns all blocks seen in any state.
    pub(crate) const fn blocks(&self) -> &BTreeMap<Hash, Arc<Block>> {
        &self.blocks
    }

    /// Returns the number of validator states and of transitions.
    pub(crate) fn len(&self) -> (usize, usize) {
        (self.nodes.len(), self.steps.len())
    }

    /// Returns the blocks that the Byzantine validator may propose in a view that it leads.
    pub(crate) fn proposals(&mut self, view: u64, parent: Option<&Block>) -> Arc<[Arc<Block>]> {
        let on = parent.map_or(begin().hash, |block| *block.hash());
        if let Some(blocks) = self.proposals.get(&(view, on)) {
            return Arc::clone(blocks);
        }
        let blocks: Arc<[Arc<Block>]> = proposals(view, parent).into();
        self.blocks.extend(blocks.iter().map(|block| (*block.hash(), Arc::clone(block))));
        self.proposals.insert((view, on), Arc::clone(&blocks));
        blocks
    }

    /// Records the blocks that these validators proposed.
    pub(crate) fn learn(&mut self, nodes: &[Arc<Node>]) {
        for block in nodes.iter().flat_map(|node| &node.proposed) {
            self.blocks.entry(*block.hash()).or_insert_with(|| Arc::clone(block));
        }
    }

    /// Returns a validator's state after an event, or `None` if it is unchanged.
    pub(crate) fn after(&mut self, node: &Node, event: &Event) -> Option<Arc<Node>> {
        if let Some(next) = self.steps.get(&(node.fingerprint(), *event)) {
            return next.clone();
        }
        if self.nodes.len() >= MAX_NODES {
            self.nodes.clear();
            self.steps.clear();
            self.batches.clear();
        }
        let next = node.after(event, &self.blocks).map(|next| {
            let known = self.nodes.entry(next.fingerprint()).or_insert_with(|| Arc::new(next));
            Arc::clone(known)
        });
        self.learn(next.as_slice());
        self.steps.insert((node.fingerprint(), *event), next.clone());
        next
    }

    /// Returns all event sequences that lead a validator to act.
    pub(crate) fn batches(&mut self, node: &Arc<Node>, events: &[Event]) -> Arc<[Batch]> {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let key = (node.fingerprint(), hasher.hash_one(events));
        if let Some(batches) = self.batches.get(&key) {
            return Arc::clone(batches);
        }
        let mut batches = Vec::new();
        let mut known = BTreeSet::from([node.fingerprint()]);
        let mut silent = VecDeque::from([(Vec::new(), Arc::clone(node))]);
        while let Some((heard, last)) = silent.pop_front() {
            for event in events {
                if !last.is_enabled(event, &self.blocks) {
                    continue;
                }
                let Some(next) = self.after(&last, event) else { continue };
                if !known.insert(next.fingerprint()) {
                    continue;
                }
                let heard = [&heard[..], &[*event]].concat();
                if next.observable() == last.observable() {
                    silent.push_back((heard, next));
                } else if !self.can_wait(node, &heard, &next) {
                    batches.push((heard, next));
                }
            }
        }
        let batches: Arc<[Batch]> = batches.into();
        self.batches.insert(key, Arc::clone(&batches));
        batches
    }

    /// Whether a silent event could be postponed until after the last event, which makes the
    /// validator act.
    fn can_wait(&mut self, node: &Arc<Node>, heard: &[Event], end: &Arc<Node>) -> bool {
        let (last, silent) = heard.split_last().expect("something happened");
        (0..silent.len()).any(|late| {
            let mut before = Arc::clone(node);
            for (_, event) in silent.iter().enumerate().filter(|(at, _)| *at != late) {
                match self.after(&before, event) {
                    Some(next) if next.observable() == before.observable() => before = next,
                    _ => return false,
                }
            }
            let Some(done) = self.after(&before, last) else { return false };
            end.observable() == done.observable()
                && self.after(&done, &silent[late]).is_some_and(|next| next == *end)
        })
    }
}
