//! Safety and liveness checks.

use std::collections::{BTreeMap, BTreeSet};

use aether_consensus::proto::{comparison::Halt, member::Anchor};
use aether_core::Hash;
use aether_light::{Choice, Vote};
use aether_sim::{At, NodeId, World};

use crate::group::{Cluster, Event};

/// The observed history of all nodes.
#[derive(Debug, Default)]
pub(crate) struct Model {
    /// The number of messages sent by honest nodes.
    pub(crate) sent: u64,
    /// The number of log records written by all nodes.
    pub(crate) records: u64,
    /// The node whose disk is wiped or rolled back.
    pub(crate) forgetful: Option<NodeId>,
    /// Whether that node runs on a copy of its folder, rather than on a snapshot of its disk.
    pub(crate) is_copy: bool,
    /// What operators have told their nodes, which counts from their next start.
    pub(crate) anchors: BTreeMap<NodeId, Anchor>,
    /// The halt that the run provokes. If it is a fork, histories may differ.
    pub(crate) provoked: Option<Halt>,
    submitted: BTreeMap<u64, NodeId>,
    /// The agreed chain, by height.
    chain: BTreeMap<u64, Hash>,
    done: BTreeMap<u64, u64>,
    /// The height of each node's chain.
    heights: BTreeMap<NodeId, u64>,
    /// The votes cast, by node, epoch and view.
    votes: BTreeMap<(NodeId, u64, u64), BTreeSet<Choice>>,
    /// The certified choices, by epoch and view.
    certified: BTreeMap<(u64, u64), BTreeSet<Choice>>,
}

impl Model {
    /// Checks that a node knows, from its disk alone, every block that it has shown.
    pub(crate) fn started(&mut self, node: NodeId, height: u64) {
        let shown = self.heights.remove(&node).unwrap_or(0);
        assert!(height >= shown || self.forgetful == Some(node), "{node} forgot block {shown}");
    }

    pub(crate) fn submitted(&mut self, at: At, command: u64) {
        self.submitted.insert(command, at.node);
    }

    fn see(&mut self, node: NodeId, event: &Event, cluster: &Cluster) -> Result<(), String> {
        match event {
            Event::Halted(halt) if self.provoked == Some(*halt) => Ok(()),
            _ if self.provoked == Some(Halt::Fork) => Ok(()),
            Event::Final { height, hash, commands } => self.on_final(node, *height, hash, commands),
            Event::Halted(halt) => Err(format!("{node} has halted: {halt:?}")),
            Event::Said(vote) => self.on_vote(node, vote),
            Event::Certified(vote) => self.on_certified(vote),
            Event::Evidence(offender, evidence) => {
                let offender = NodeId(*offender);
                let lies = cluster.liars.contains_key(&offender);
                lies.then_some(()).ok_or(format!("{node} accuses {offender}: {evidence:?}"))
            }
            Event::Penalized(peer, fault) => {
                let lies = cluster.liars.contains_key(&NodeId(*peer));
                lies.then_some(()).ok_or(format!("{node} penalizes n{peer}: {fault:?}"))
            }
        }
    }

    /// Rules 6 to 8: a single chain without gaps, containing only submitted commands, each once.
    fn on_final(
        &mut self,
        node: NodeId,
        height: u64,
        hash: &Hash,
        commands: &[u64],
    ) -> Result<(), String> {
        if self.heights.insert(node, height).is_some_and(|before| before + 1 != height) {
            return Err(format!("{node} skips to block {height}"));
        }
        let one = *self.chain.entry(height).or_insert(*hash);
        if one != *hash {
            return Err(format!("{node} has {hash:?} at {height}, where others have {one:?}"));
        }
        for command in commands {
            if !self.submitted.contains_key(command) {
                return Err(format!("nobody submitted {command}"));
            }
            if *self.done.entry(*command).or_insert(height) != height {
                return Err(format!("command {command} is final twice"));
            }
        }
        Ok(())
    }

    /// Checks rule 1 across all of a node's incarnations.
    fn on_vote(&mut self, node: NodeId, vote: &Vote) -> Result<(), String> {
        let said = self.votes.entry((node, vote.epoch, vote.view)).or_default();
        said.insert(vote.choice);
        let lies = said.iter().find(|other| other.contradicts(&vote.choice));
        match lies {
            None => Ok(()),
            Some(other) => Err(format!("{node} said {other:?} and {vote:?}")),
        }
    }

    /// Rule 5: the certificates of a view are consistent.
    fn on_certified(&mut self, vote: &Vote) -> Result<(), String> {
        let certified = self.certified.entry((vote.epoch, vote.view)).or_default();
        certified.insert(vote.choice);
        let blocks: BTreeSet<_> = certified.iter().filter_map(Choice::block).collect();
        let lies = certified.iter().find(|other| other.contradicts(&vote.choice));
        match (lies, blocks.len()) {
            (None, 0 | 1) => Ok(()),
            _ => Err(format!("quorums of view {} said {certified:?}", vote.view)),
        }
    }
}

/// Checks every event of the honest nodes, and the state that they hold.
pub(crate) fn watch(world: &mut World<Cluster>, cluster: &Cluster) {
    let own = cluster.clone();
    world.invariant("what honest nodes say and have fits together", move |world| {
        let mut model = own.model.borrow_mut();
        let honest = |node: &NodeId| !own.liars.contains_key(node);
        for (node, event) in world.observed().iter().filter(|(node, _)| honest(node)) {
            model.see(*node, event, &own)?;
        }
        Ok(())
    });
    world.invariant("a member votes only when it is active, and from its anchor on", |world| {
        let Some(node) = world.touched() else { return Ok(()) };
        let Some(member) = world.node(node).and_then(|node| node.honest()) else { return Ok(()) };
        let standing = &member.standing;
        let may_vote = standing.is_active() && member.height() >= standing.anchor().height;
        (may_vote || !member.simplex.is_voting() || standing.halt().is_some())
            .then_some(())
            .ok_or(format!("{node} votes as {} at {}", standing.state_name(), member.height()))
    });
    world.invariant("what a node holds is bounded", |world| {
        let Some(node) = world.touched() else { return Ok(()) };
        let Some(member) = world.node(node).and_then(|node| node.honest()) else { return Ok(()) };
        let simplex = &member.simplex;
        let (rounds, blocks) = simplex.held();
        let views = simplex.view().saturating_sub(simplex.tip().view);
        let most = usize::try_from(views).unwrap_or(usize::MAX).saturating_add(64);
        (rounds <= most && blocks <= 2 * most)
            .then_some(())
            .ok_or(format!("{node} holds {rounds} views and {blocks} blocks of {views}"))
    });
}

/// Whether all honest nodes have the same chain, and it contains every command submitted to an
/// honest node, except those lost in a crash.
pub(crate) fn has_converged(world: &World<Cluster>, cluster: &Cluster) -> bool {
    let nodes: Vec<_> = world.nodes().filter_map(|(id, node)| Some((id, node.honest()?))).collect();
    let honest = cluster.validators + cluster.followers - cluster.liars.len();
    let Some((_, first)) = nodes.first() else { return false };
    nodes.len() == honest
        && nodes.iter().all(|(_, member)| {
            member.pool.is_empty()
                && member.done == first.done
                && member.chain.len() == first.chain.len()
        })
}
