//! A fleet whose nodes each overwrite a key every ten seconds costs the same at any age.
//!
//! `AETHER_FLEET=50,600` runs 50 nodes for 600 minutes.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use aether_core::{Protocol as _, PublicKey, SecretKey, Time};
use aether_crdt::proto::{
    archive::Export,
    checkpoint::select,
    map::{Action, Edit},
    replica::{Config, Input, Keys, Output, Replica},
    space::{Genesis, Mode},
    time::Wall,
};

use super::super::device::{Disk, WALL, map};

const INTERVAL: Duration = Duration::from_secs(10);

fn key(node: usize) -> SecretKey {
    SecretKey::from_bytes([u8::try_from(node).unwrap(); 32])
}

/// The owner's node, which is the first, and others that are connected to it.
struct Fleet {
    genesis: Genesis,
    keys: Vec<PublicKey>,
    nodes: Vec<Replica<Disk>>,
    now: Time,
}

impl Fleet {
    fn new(size: usize) -> Self {
        let owner = key(255);
        let genesis = Genesis::new(Mode::Open, [7; 16], "fleet", [owner.public()]).unwrap();
        let open = |node| {
            let keys = Keys { own: key(node), owner: (node == 0).then(|| owner.clone()) };
            let seed = key(node).to_bytes();
            let opened =
                Replica::open(Config::default(), genesis.clone(), keys, seed, Disk::new(), None);
            opened.unwrap()
        };
        let keys = (0..size).map(|node| key(node).public()).collect();
        let mut fleet =
            Self { keys, nodes: (0..size).map(open).collect(), genesis, now: Time::ZERO };
        fleet.nodes[0].enable_checkpoints(Time::ZERO);
        (0..size).for_each(|node| fleet.handle(node, Input::Wall(WALL)));
        for node in 1..size {
            fleet.handle(0, Input::Connected { peer: key(node).public(), opens: false });
            fleet.handle(node, Input::Connected { peer: key(0).public(), opens: true });
        }
        fleet
    }

    /// Handles an input, and all that follows from it.
    fn handle(&mut self, node: usize, input: Input) {
        let mut inputs = VecDeque::from([(node, input)]);
        while let Some((node, input)) = inputs.pop_front() {
            let replica = &mut self.nodes[node];
            replica.handle(self.now, input);
            let mut sent = Vec::new();
            while let Some(output) = replica.poll_output() {
                match output {
                    Output::Persist { generation, changes, .. } => {
                        for (row, value) in Arc::unwrap_or_clone(changes) {
                            match value {
                                Some(value) => replica.base_mut().insert(row, value),
                                None => replica.base_mut().remove(&row),
                            };
                        }
                        inputs.push_back((node, Input::Persisted { generation }));
                    }
                    Output::Send { to, message } => sent.push((to, message.encode())),
                    Output::Close { .. } | Output::Refused { .. } => panic!("{output:?}"),
                    _ => {}
                }
            }
            sent.extend(std::iter::from_fn(|| replica.poll_notice()));
            for (to, bytes) in sent {
                let to = self.keys.iter().position(|key| *key == to).unwrap();
                inputs.push_back((to, Input::Message { from: self.keys[node], bytes }));
            }
        }
    }

    /// Lets each node write, and then do what its driver would.
    fn advance(&mut self, value_len: usize) {
        for node in 0..self.nodes.len() {
            let edit = Edit::new(map(), node.to_be_bytes(), Action::Put(vec![7; value_len]));
            self.handle(node, Input::Edit { token: 0, edits: vec![edit.unwrap()] });
        }
        self.now = self.now + INTERVAL;
        let owner = &mut self.nodes[0];
        if owner.needs_survey() {
            owner.begin_survey();
            let Ok(selection) = select(owner.store(), Some(Wall::at((Time::ZERO, WALL), self.now)));
            owner.note_selection(self.now, &selection);
            if owner.should_sign(&selection) {
                owner.checkpoint(self.now, 0, selection);
            }
            self.handle(0, Input::Timeout);
        }
        for node in 0..self.nodes.len() {
            while self.nodes[node].poll_timeout().is_some_and(|at| at <= self.now) {
                self.handle(node, Input::Timeout);
            }
        }
    }

    /// Returns the size of the last node's state in memory when it runs, and after a start. The
    /// length of its `Debug` text stands for that, since all nodes share this process.
    fn memory(&mut self) -> [usize; 2] {
        let number = self.nodes.len() - 1;
        let mut running = self.nodes[number].clone();
        let disk = std::mem::take(running.base_mut());
        let genesis = self.genesis.clone();
        let opened =
            Replica::open(Config::default(), genesis, key(number).into(), [0; 32], disk, None);
        let mut started = opened.unwrap();
        started.base_mut().clear();
        [running, started].map(|replica| format!("{replica:?}").len())
    }

    /// Returns the bytes on the last node's disk, those that a new node would get from it, and its
    /// [memory](Self::memory).
    fn cost(&mut self) -> [usize; 4] {
        let [running, started] = self.memory();
        let disk = self.nodes.last_mut().unwrap().base_mut();
        let stored = disk.iter().map(|(row, value)| row.len() + value.len()).sum();
        let archive = Export::begin(&self.genesis, disk.clone()).unwrap();
        [stored, archive.map(|Ok(bytes)| bytes.len()).sum(), running, started]
    }
}

#[test]
fn removals_during_a_survey_count_towards_the_next() {
    let mut fleet = Fleet::new(1);
    let edit = |key: u8, action| Edit::new(map(), [key], action).unwrap();
    for key in 0..40 {
        let edits = vec![edit(key, Action::Put(vec![7; 50_000]))];
        fleet.handle(0, Input::Edit { token: 0, edits });
    }
    fleet.nodes[0].begin_survey();
    let Ok(selection) = select(fleet.nodes[0].store(), None);
    let edits = (0..40).map(|key| edit(key, Action::Remove)).collect();
    fleet.handle(0, Input::Edit { token: 0, edits });
    fleet.nodes[0].note_selection(fleet.now, &selection);
    assert!(fleet.nodes[0].needs_survey());
}

#[test]
fn a_fleet_costs_the_same_at_any_age() {
    let given = std::env::var("AETHER_FLEET").ok();
    let given =
        given.map(|text| text.split(',').map(|of| of.parse().unwrap()).collect::<Vec<usize>>());
    // Large values take few writes to reach the size at which checkpoints pay.
    let (size, minutes, value_len) = given.map_or((3, 100, 50_000), |of| (of[0], of[1], 100));
    let mut fleet = Fleet::new(size);
    let rounds = minutes * 6;
    // The first and the last tenth of the time are sampled.
    let step = (rounds / 3000 * 2 + 1).min(13);
    let mut peaks = [[0; 4]; 2];
    for round in 0..rounds {
        fleet.advance(value_len);
        let tenth = round * 10 / rounds;
        if matches!(tenth, 0 | 9) && round % step == 0 {
            let costs = peaks[tenth / 9].iter_mut().zip(fleet.cost());
            costs.for_each(|(peak, cost)| *peak = cost.max(*peak));
        }
    }
    println!("the peaks of disk, a join, memory and a start, young and old: {peaks:?}");
    for (young, old) in peaks[0].into_iter().zip(peaks[1]) {
        assert!(old * 5 <= young * 6, "{peaks:?}");
    }
}
