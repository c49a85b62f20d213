//! What a replica learns of its peers soon, however messages and writes cross: that they hold its
//! entries, and that a comparison has ended.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use aether_core::{Protocol as _, PublicKey, SecretKey, Time};
use aether_crdt::proto::{
    entry::{Collection, Draft, Kind},
    id::EntryId,
    replica::{Config, Input, Output, Replica},
    rows::Changes,
    space::{Genesis, Mode},
    time::Wall,
};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha12Rng;

type Memory = BTreeMap<Vec<u8>, Vec<u8>>;

const AUTHOR: u8 = 1;
const RELAY: u8 = 2;
const NEWCOMER: u8 = 3;

fn key(node: u8) -> SecretKey {
    SecretKey::from_bytes([node; 32])
}

enum Event {
    Input(Input),
    Sync(u64, Arc<Changes>),
}

/// Three replicas whose links and disks take turns at random.
struct Network {
    replicas: BTreeMap<PublicKey, Replica<Memory>>,
    /// The pending events by sender and receiver. A node's disk sends under the node's key.
    queues: BTreeMap<(PublicKey, PublicKey), VecDeque<Event>>,
    written: Option<EntryId>,
    now: Time,
    rng: ChaCha12Rng,
}

impl Network {
    fn new(seed: u64) -> Self {
        let genesis = Genesis::new(Mode::Open, [7; 16], "notes", [key(200).public()]).unwrap();
        let open = |node| {
            let keys = key(node).into();
            let disk = Memory::new();
            let opened =
                Replica::open(Config::default(), genesis.clone(), keys, [node; 32], disk, None);
            let mut replica = opened.unwrap();
            replica.handle(Time::ZERO, Input::Wall(Wall::from_millis(1_800_000_000_000)));
            (key(node).public(), replica)
        };
        Self {
            replicas: [AUTHOR, RELAY, NEWCOMER].map(open).into(),
            queues: BTreeMap::new(),
            written: None,
            now: Time::ZERO,
            rng: ChaCha12Rng::seed_from_u64(seed),
        }
    }

    fn connect(&mut self, one: u8, other: u8) {
        let one = key(one).public();
        let other = key(other).public();
        let opens: bool = self.rng.random();
        self.handle(one, Input::Connected { peer: other, opens });
        self.handle(other, Input::Connected { peer: one, opens: !opens });
    }

    fn write(&mut self) {
        let mut draft = Draft::new();
        draft.op(Collection::new(Kind::Document, "notes"), vec![9; 8]).unwrap();
        self.handle(key(AUTHOR).public(), Input::Write { token: 1, draft, cites: Vec::new() });
    }

    fn handle(&mut self, node: PublicKey, input: Input) {
        let replica = self.replicas.get_mut(&node).unwrap();
        replica.handle(self.now, input);
        let mut push = |to, event| self.queues.entry((node, to)).or_default().push_back(event);
        let message = |bytes| Event::Input(Input::Message { from: node, bytes });
        while let Some(output) = replica.poll_output() {
            match output {
                Output::Persist { generation, changes, .. } => {
                    push(node, Event::Sync(generation, changes));
                }
                Output::Send { to, message: sent } => push(to, message(sent.encode())),
                Output::Written { id, .. } => self.written = id,
                _ => {}
            }
        }
        while let Some((to, notice)) = replica.poll_notice() {
            push(to, message(notice));
        }
    }

    /// Delivers the next event of a random queue. Returns `false` if all are empty.
    fn step(&mut self) -> bool {
        self.queues.retain(|_, queue| !queue.is_empty());
        let place = self.rng.random_range(0..self.queues.len().max(1));
        let Some((&(_, to), queue)) = self.queues.iter_mut().nth(place) else { return false };
        match queue.pop_front().unwrap() {
            Event::Input(input) => self.handle(to, input),
            Event::Sync(generation, changes) => {
                let disk = self.replicas.get_mut(&to).unwrap().base_mut();
                for (row, value) in Arc::unwrap_or_clone(changes) {
                    match value {
                        Some(value) => disk.insert(row, value),
                        None => disk.remove(&row),
                    };
                }
                self.handle(to, Input::Persisted { generation });
            }
        }
        true
    }

    fn run(&mut self, duration: Duration) {
        let until = self.now + duration;
        loop {
            while self.step() {}
            let replicas = self.replicas.iter();
            let timers = replicas.filter_map(|(key, node)| Some((node.poll_timeout()?, *key)));
            let Some((at, node)) = timers.min().filter(|(at, _)| *at <= until) else { break };
            self.now = self.now.max(at);
            self.handle(node, Input::Timeout);
        }
        self.now = until;
    }
}

#[test]
fn a_new_replica_confirms_entries_that_another_peer_has_delivered() {
    let is_confirmed = |seed| {
        let mut network = Network::new(seed);
        network.connect(AUTHOR, RELAY);
        network.write();
        network.run(Duration::from_secs(5));
        network.connect(RELAY, NEWCOMER);
        let writes_first = seed % 2 == 0;
        for is_write in [writes_first, !writes_first] {
            for _ in 0..network.rng.random_range(0..16) {
                network.step();
            }
            if is_write { network.write() } else { network.connect(AUTHOR, NEWCOMER) }
        }
        // The periodic comparison takes at least 30 seconds.
        network.run(Duration::from_secs(3));
        let author = &network.replicas[&key(AUTHOR).public()];
        author.is_held_by(&key(NEWCOMER).public(), &network.written.unwrap())
    };
    let stalled: Vec<u64> = (0..150).filter(|seed| !is_confirmed(*seed)).collect();
    assert!(stalled.is_empty(), "unconfirmed with the seeds {stalled:?}");
}

#[test]
fn pushed_entries_need_no_further_comparison() {
    let author = key(AUTHOR).public();
    let relay = key(RELAY).public();
    for seed in 0..50 {
        let mut network = Network::new(seed);
        network.connect(AUTHOR, RELAY);
        network.run(Duration::from_secs(5));
        network.write();
        network.handle(relay, Input::Compare { peer: author });
        network.run(Duration::ZERO);
        let peers = |network: &Network| network.replicas[&relay].sync_peers().collect::<Vec<_>>();
        let before = peers(&network);
        network.run(Duration::from_secs(10));
        assert_eq!(peers(&network), before, "seed {seed}");
    }
}

#[test]
fn a_comparison_counts_though_a_write_overtakes_its_answer() {
    let author = key(AUTHOR).public();
    for seed in 0..50 {
        let mut network = Network::new(seed);
        network.connect(AUTHOR, RELAY);
        network.run(Duration::from_secs(5));
        let count = |network: &Network| -> u64 {
            network.replicas[&author].sync_peers().map(|peer| peer.comparisons).sum()
        };
        let before = count(&network);
        network.handle(author, Input::Compare { peer: key(RELAY).public() });
        network.write();
        network.run(Duration::from_secs(3));
        assert!(count(&network) > before, "seed {seed}");
    }
}
