//! The state space and its invariants.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{Arc, Mutex, MutexGuard},
};

use aether_consensus::proto::block::Block;
use aether_light::{Choice, Vote};
use stateright::{Model, Property};

use crate::{
    event::{Delivery, Event, Params, Violation},
    group::{NODES, leader, vote},
    node::Node,
    table::Table,
};

/// Three honest validators. Their messages may be delivered at any time, or never.
#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct State {
    liar: u16,
    nodes: [Arc<Node>; 3],
}

impl State {
    /// Whether the predicate holds for any validator.
    fn any(&self, it: impl Fn(&Node) -> bool) -> bool {
        self.nodes.iter().any(|node| it(node))
    }

    fn is_free_of(&self, wrong: Violation) -> bool {
        !self.any(|node| node.violations.contains(&wrong))
    }

    /// Returns the votes that reach a quorum when the Byzantine validator's vote is added, each
    /// with two honest signers.
    fn quorums(&self) -> Vec<(Vote, [u16; 2])> {
        let mut said: Vec<(Vote, u16)> = Vec::new();
        for node in &self.nodes {
            said.extend(node.sent.iter().map(|vote| (*vote, node.place)));
        }
        said.sort_unstable();
        let same = said.chunk_by(|one, next| one.0 == next.0);
        same.filter(|by| by.len() > 1).map(|by| (by[0].0, [by[0].1, by[1].1])).collect()
    }

    /// Whether the certificates of each view are consistent.
    fn quorums_agree(&self) -> bool {
        let quorums = self.quorums();
        let fits = |one: &Vote, other: &Vote| {
            let blocks = one.choice.block().zip(other.choice.block());
            one.view != other.view
                || !one.choice.contradicts(&other.choice)
                    && blocks.is_none_or(|(one, other)| one == other)
        };
        quorums.iter().all(|(one, _)| quorums.iter().all(|(other, _)| fits(one, other)))
    }

    /// Whether two honest validators notarized different blocks in one view.
    fn has_split_vote(&self) -> bool {
        let said: Vec<&Vote> = self.nodes.iter().flat_map(|node| &node.sent).collect();
        let notarized = |vote: &Vote| matches!(vote.choice, Choice::Notarize(_));
        let split = |one: &Vote, other: &Vote| {
            one.view == other.view && one.choice.contradicts(&other.choice) && notarized(one)
        };
        said.iter().any(|one| said.iter().any(|other| split(one, other)))
    }

    fn is_one_chain(&self) -> bool {
        let [first, second, third] = self.nodes.each_ref().map(|node| &node.chain);
        [(first, second), (second, third), (third, first)].into_iter().all(|(one, other)| {
            let both = one.len().min(other.len());
            one[..both] == other[..both]
        })
    }

    /// Returns a hash of the observable state.
    fn observable(&self) -> u64 {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        hasher.hash_one(self.nodes.each_ref().map(|node| node.observable()))
    }

    /// Returns the total number of restarts.
    fn restarts(&self) -> u64 {
        self.nodes.iter().map(|node| node.incarnations() - 1).sum()
    }
}

/// A step of one validator: silent deliveries, followed by the event that makes it act.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Action {
    at: usize,
    pub(crate) heard: Vec<Event>,
    end: Option<Arc<Node>>,
}

/// The model to be checked.
#[derive(Debug)]
pub(crate) struct Space {
    params: Params,
    /// The validators that each take the Byzantine role in turn.
    liars: Vec<u16>,
    table: Mutex<Table>,
    /// The observable states reached, if recording is enabled.
    seen: Option<Mutex<BTreeSet<u64>>>,
}

impl Space {
    pub(crate) fn new(params: Params, liars: &[u16]) -> Self {
        Self { params, liars: liars.to_vec(), table: Mutex::default(), seen: None }
    }

    /// Enables recording of the observable states.
    pub(crate) fn keeping_seen(self) -> Self {
        Self { seen: Some(Mutex::default()), ..self }
    }

    /// Returns the observable states reached.
    pub(crate) fn seen(&self) -> BTreeSet<u64> {
        self.seen.as_ref().map(|seen| seen.lock().unwrap().clone()).unwrap_or_default()
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap()
    }

    /// Returns all blocks: the honest proposals, and the blocks that the Byzantine validator could
    /// propose on top of each.
    fn blocks(&self, table: &mut Table, state: &State) -> Vec<Arc<Block>> {
        let mut blocks: Vec<Arc<Block>> = Vec::new();
        for view in (1..=self.params.views).filter(|view| leader(*view) == state.liar) {
            blocks.extend_from_slice(&table.proposals(view, None));
        }
        for block in state.nodes.iter().flat_map(|node| &node.proposed) {
            blocks.push(Arc::clone(block));
            for view in block.header().view + 1..=self.params.views {
                if leader(view) == state.liar {
                    blocks.extend_from_slice(&table.proposals(view, Some(block)));
                }
            }
        }
        blocks
    }

    /// Returns the events that are possible in a state.
    fn events(&self, table: &mut Table, state: &State) -> Vec<Event> {
        let mut events = BTreeSet::from([Event::Timeout]);
        let blocks = self.blocks(table, state);
        events.extend(blocks.iter().map(|block| Event::Proposal(*block.hash())));
        for (vote, [one, other]) in state.quorums() {
            events.insert(Event::Certificate(vote, [one, other, state.liar]));
            // Only these blocks and their ancestors can be missing.
            let mut wanted = vote.choice.block().and_then(|hash| table.blocks().get(hash));
            while let Some(block) = wanted {
                events.insert(Event::Block(*block.hash()));
                wanted = table.blocks().get(&block.header().parent);
            }
        }
        if state.restarts() < u64::from(self.params.restarts) {
            events.extend([false, true].map(|has_all| Event::Restart { has_all }));
        }
        if self.params.delivery == Delivery::Votes {
            events.insert(Event::Stored);
            events.extend(self.votes(state, &blocks));
        }
        events.into_iter().collect()
    }

    /// Returns the deliverable votes: those sent by honest validators, and any Byzantine vote.
    fn votes(&self, state: &State, blocks: &[Arc<Block>]) -> Vec<Event> {
        let honest = |node: &Arc<Node>| {
            let place = node.place;
            node.sent.iter().map(move |vote| Event::Vote(*vote, place)).collect::<Vec<_>>()
        };
        let lie = |view, choice| Event::Vote(vote(view, choice), state.liar);
        let of_block = |block: &Arc<Block>| {
            let (view, hash) = (block.header().view, *block.hash());
            [Choice::Notarize(hash), Choice::Finalize(hash)].map(|choice| lie(view, choice))
        };
        let mut votes: Vec<Event> = state.nodes.iter().flat_map(honest).collect();
        votes.extend((1..=self.params.views).map(|view| lie(view, Choice::Nullify)));
        votes.extend(blocks.iter().flat_map(of_block));
        votes
    }
}

impl Model for Space {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let honest = |liar| (0..NODES).filter(move |place| *place != liar);
        let state = |liar: &u16| {
            let node = |place| Arc::new(Node::new(self.params, place, *liar));
            let nodes: Vec<Arc<Node>> = honest(*liar).map(node).collect();
            self.table().learn(&nodes);
            State { liar: *liar, nodes: nodes.try_into().expect("three are honest") }
        };
        self.liars.iter().map(state).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let mut table = self.table();
        let events = self.events(&mut table, state);
        if let Some(seen) = &self.seen {
            seen.lock().unwrap().insert(state.observable());
        }
        for (at, node) in state.nodes.iter().enumerate() {
            if self.params.delivery == Delivery::Batches {
                let batches = table.batches(node, &events);
                actions.extend(batches.iter().map(|(heard, end)| Action {
                    at,
                    heard: heard.clone(),
                    end: Some(Arc::clone(end)),
                }));
            } else {
                let may = events.iter().filter(|event| node.is_enabled(event, table.blocks()));
                actions.extend(may.map(|event| Action { at, heard: vec![*event], end: None }));
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let (mut state, mut table) = (state.clone(), self.table());
        let node = &mut state.nodes[action.at];
        *node = match action.end {
            Some(end) => end,
            // Validator states rarely recur in this mode.
            None if self.params.delivery == Delivery::Votes => {
                let next = Arc::new(node.after(&action.heard[0], table.blocks())?);
                table.learn(std::slice::from_ref(&next));
                next
            }
            None => table.after(node, &action.heard[0])?,
        };
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut all = always();
        all.extend([
            Property::sometimes("a block is final in view 1", |_, state: &State| {
                state.any(|node| node.simplex.tip().view == 1)
            }),
            Property::sometimes("view 1 is nullified", |_, state: &State| {
                let nullified = vote(1, Choice::Nullify);
                state.nodes.iter().filter(|node| node.sent.contains(&nullified)).count() > 1
            }),
        ]);
        if self.params.views > 1 {
            all.push(Property::sometimes("a block is final in view 2", |_, state: &State| {
                state.any(|node| node.simplex.tip().view == 2)
            }));
        }
        if (1..=self.params.views).any(|view| self.liars.contains(&leader(view))) {
            all.push(Property::sometimes(
                "two blocks of a leader have votes",
                |_, state: &State| state.has_split_vote(),
            ));
        }
        if self.params.restarts > 0 {
            all.push(Property::sometimes("one that restarted votes", |_, state: &State| {
                state.any(|node| node.incarnations() > 1 && node.sent.len() > node.before)
            }));
        }
        all
    }
}

/// Returns the invariants, which are the same as in the simulator's checks.
fn always() -> Vec<Property<Space>> {
    vec![
        Property::always("what quorums say of a view fits together", |_, state: &State| {
            state.quorums_agree()
        }),
        Property::always("what is final is one chain", |_, state: &State| {
            state.is_one_chain() && state.is_free_of(Violation::OtherChain)
        }),
        Property::always("nobody honest contradicts itself", |_, state: &State| {
            state.is_free_of(Violation::Contradiction)
        }),
        Property::always("nobody honest notarizes what it nullified", |_, state: &State| {
            state.is_free_of(Violation::NotarizedAfterNullified)
        }),
        Property::always("nobody honest is accused", |_, state: &State| {
            state.is_free_of(Violation::HonestAccused)
        }),
        Property::always("nobody honest is penalized", |_, state: &State| {
            state.is_free_of(Violation::HonestPenalized)
        }),
        Property::always("what is said is on the log", |_, state: &State| {
            state.is_free_of(Violation::Unlogged)
        }),
    ]
}
