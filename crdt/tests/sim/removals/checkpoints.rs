//! Histories with checkpoints of two owners, removals, rolled-back disks, kills and late writers.
//!
//! All replicas agree, even if an owner lies. With honest owners, their values and authors are
//! those of a replica that has never dropped anything.

mod cases;
mod fleet;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
};

use aether_core::{Hash, Protocol as _, PublicKey};
use aether_crdt::proto::{
    access::{FeedStatus, Pinned, RemovalPins},
    checkpoint::{Selection, select},
    entry::{Entry, Kind},
    id::{EntryId, FeedId, Position},
    map::{self, Action, Edit, Keys, Op},
    replica::{Change, Input},
    rows::Rows,
    space::Role,
    store::EntryStore,
};
use aether_sim::{Draw, Outcome, Run, Runner, Sometimes};

use super::{
    device::{Device, Disk, KEYS, OWNER_KEY, SETTING, Setting, counter, map},
    network::{ADMIN, DEVICES, FRIEND, GUEST, Network, OWNER, PHONE, SERVER},
    rollbacks::{roll_back, snapshot},
};

const STEPS: u8 = 30;
/// The devices that have the owner's key.
const OWNERS: [usize; 2] = [OWNER, PHONE];

/// The live values of each key, with their authors.
type State = BTreeMap<(Kind, Vec<u8>), Vec<(PublicKey, Vec<u8>)>>;

fn state<R: Rows<Error = Infallible>>(store: &EntryStore<R>) -> State {
    let mut state = State::new();
    for collection in [map(), counter()] {
        for Ok((key, alive)) in map::scan(&collection, Keys::All, store.rows()) {
            let Ok(elements) = alive.elements(store.rows(), store.catalog());
            let values = elements.into_iter().map(|of| (of.entry.feed.author, of.value));
            let mut values: Vec<_> = values.collect();
            values.sort_unstable();
            state.insert((collection.kind(), key), values);
        }
    }
    state
}

/// Whether an entry of a removed member's unforked feed counts.
fn counts(pinned: &Pinned, number: u64) -> bool {
    let is_pinned = |pins: &RemovalPins| pins.tips.iter().any(|tip| tip.number >= number);
    pinned.kept().any(|tip| tip.number >= number)
        || (!pinned.removals().is_empty() && pinned.removals().iter().all(is_pinned))
}

impl Device {
    fn apply(&mut self, edits: &[(u8, Action)]) -> bool {
        let edit = |(key, action): &(u8, Action)| {
            let collection = if matches!(action, Action::Add(_)) { counter() } else { map() };
            Edit::new(collection, [*key], action.clone()).unwrap()
        };
        self.handle(Input::Edit { token: 0, edits: edits.iter().map(edit).collect() })
    }

    fn set(&mut self, key: u8, value: u8) {
        assert!(self.apply(&[(key, Action::Put(vec![value]))]));
    }

    fn get(&self, key: u8) -> Vec<u8> {
        let values = self.state().remove(&(Kind::Map, vec![key])).unwrap_or_default();
        let mut values: Vec<u8> = values.into_iter().flat_map(|(_, value)| value).collect();
        values.sort_unstable();
        values
    }

    fn state(&self) -> State {
        state(self.replica.store())
    }

    fn stored(&self) -> impl Iterator<Item = Entry> {
        let store = self.replica.store();
        store
            .order(Position::ZERO)
            .map(|Ok((_, local, tip))| store.entry(local, tip).unwrap().unwrap())
    }

    fn select(&self) -> Selection {
        select(self.replica.store(), None).unwrap()
    }

    fn sign(&mut self, selection: Selection) -> bool {
        self.replica.checkpoint(self.now, 0, selection);
        self.drain()
    }

    fn checkpoint(&mut self) {
        assert!(self.sign(self.select()));
        self.settle();
    }

    /// Does all work that is due.
    fn settle(&mut self) {
        while self.replica.poll_timeout().is_some_and(|at| at <= self.now) {
            self.tick();
        }
    }
}

fn assert_same(owners: &State, other: &State, name: &str) {
    for key in owners.keys().chain(other.keys()) {
        assert_eq!(owners.get(key), other.get(key), "the owner and {name} differ at {key:?}");
    }
}

/// Returns devices that have all completed their first sync.
fn team(setting: Setting) -> Network {
    SETTING.set(setting);
    let mut network = Network::new();
    [OWNER, ADMIN, PHONE, FRIEND].into_iter().for_each(|device| network.meet(device, SERVER));
    let phone = &mut network.devices[PHONE];
    phone.replica.share_ownership(phone.now, KEYS[OWNER_KEY].clone());
    phone.drain();
    network
}

struct History {
    network: Network,
    draw: Draw,
    may_lie: bool,
    /// The feeds in which users have written, and all entries that any device has held.
    written: BTreeSet<FeedId>,
    entries: Vec<Entry>,
    seen: BTreeSet<EntryId>,
    /// A copy of the friend's disk, and whether one has been put back.
    snapshot: Option<Device>,
    is_rolled_back: bool,
    /// The keys that others have written since then. They may have replaced a value that the friend
    /// writes again before it hears of that.
    contested: BTreeSet<u8>,
    sometimes: Sometimes,
}

impl History {
    fn step(&mut self, step: u8) {
        let device = self.draw.below(DEVICES);
        let other = (device + 1 + self.draw.below(DEVICES - 1)) % DEVICES;
        let owner = *self.draw.pick(&OWNERS).unwrap();
        match self.draw.below(20) {
            0..5 if device != owner => self.network.meet(device, owner),
            0..9 => self.network.meet(device, other),
            9 => self.network.meet_and_kill(device, other, self.draw.below(20)),
            10..14 => self.checkpoint(owner),
            14..16 => self.change_access(),
            16..19 => self.roll_back(),
            _ => self.network.devices[device].restart(self.draw.chance(0.3)),
        }
        self.observe();
        for _ in 0..self.draw.below(5) {
            self.write(device, step);
            self.write(FRIEND, step);
        }
        self.observe();
    }

    fn write(&mut self, author: usize, step: u8) {
        let mut edits = Vec::new();
        for _ in 0..*self.draw.pick(&[1, 1, 1, 2]).unwrap() {
            // The keys from 3 on are the friend's alone.
            let key = self.draw.below(if author == FRIEND { 5 } else { 3 }) as u8;
            let action = [Action::Remove, Action::Add(1)].get(self.draw.below(5)).cloned();
            edits.push((key, action.unwrap_or(Action::Put(vec![step]))));
        }
        let device = &mut self.network.devices[author];
        if device.may_write() && device.apply(&edits) {
            self.written.extend(device.replica.own());
            self.network.story.push(format!("{author} writes {edits:?}"));
            let keys = edits.iter().map(|(key, _)| key);
            self.contested.extend(keys.filter(|_| self.is_rolled_back && author != FRIEND));
        }
    }

    fn checkpoint(&mut self, owner: usize) {
        let mut selection = self.network.devices[owner].select();
        self.sometimes.add("dropped", selection.dropped());
        if self.may_lie && self.draw.chance(0.5) {
            selection.falsify(|survivors| {
                let at = self.draw.below(survivors.len());
                match self.draw.below(8) {
                    0 => survivors[at].hash = Hash::from_bytes([1; 32]),
                    _ => drop(survivors.remove(at)),
                }
            });
        }
        self.network.story.push(format!("{owner} signs a checkpoint"));
        self.network.devices[owner].sign(selection);
        if self.draw.chance(0.3) {
            self.network.devices[owner].restart(false);
        }
    }

    fn change_access(&mut self) {
        let by = *self.draw.pick(&[OWNER, ADMIN]).unwrap();
        let member = *self.draw.pick(&[ADMIN, FRIEND, GUEST, GUEST]).unwrap();
        // What an expelled author has written on a displaced branch stays in its trash.
        if member == FRIEND && self.snapshot.is_some() | self.is_rolled_back {
            return;
        }
        if !self.network.change(by, member, Change::Remove) || self.draw.chance(0.3) {
            self.network.change(by, member, Change::Grant(Role::Writer));
        }
    }

    /// Copies the friend's disk, or puts the copy back once the owners have what it lacks.
    fn roll_back(&mut self) {
        let friend = format!("Remove {FRIEND}");
        if self.is_rolled_back || self.network.story.iter().any(|line| line.ends_with(&friend)) {
            return;
        }
        let Some(copy) = self.snapshot.take() else {
            self.snapshot = Some(snapshot(&mut self.network, FRIEND));
            return;
        };
        OWNERS.into_iter().for_each(|owner| self.network.meet(FRIEND, owner));
        self.observe();
        roll_back(&mut self.network, FRIEND, copy);
        self.network.story.push("the friend is rolled back".to_owned());
        self.is_rolled_back = true;
    }

    fn observe(&mut self) {
        let all = self.network.devices.iter().flat_map(Device::stored);
        self.entries.extend(all.filter(|entry| self.seen.insert(entry.header().id())));
    }

    /// Lets the members meet until nothing changes, and returns them.
    fn agree(&mut self) -> Vec<usize> {
        let everyone = Vec::from_iter(0..DEVICES);
        for _ in 0..3 {
            self.network.heal(&everyone);
        }
        let members = self.network.heal(&everyone);
        self.network.devices.iter_mut().for_each(Device::settle);
        self.observe();
        members
    }

    /// Returns the state of a store that has all entries that count. A value that was written again
    /// stands for its original.
    fn oracle(&mut self) -> State {
        let Ok(mut store) = EntryStore::open(Disk::new());
        let owner = &self.network.devices[OWNER].replica;
        let mut again = Vec::new();
        for entry in &self.entries {
            let header = entry.header();
            let Some(known) = owner.store().known(&header.feed()) else { continue };
            let counts = match owner.access().standing(header.feed(), known.authority()) {
                FeedStatus::Open => true,
                FeedStatus::Pinned(pinned) => counts(&pinned, header.number()),
                FeedStatus::Void(_) => false,
            };
            if counts {
                assert!(store.take(entry, known.authority()).unwrap().placed.is_new());
            }
            // What is written again after a removal was revoked, so it has no original here.
            let is_again = self.is_rolled_back
                && header.author() == KEYS[FRIEND].public()
                && !self.written.contains(&header.feed());
            again.extend(entry.plain().ops().filter(|_| is_again));
        }
        self.sometimes.add("written again", again.len() as u64);
        let mut state = state(&store);
        for (collection, op) in again {
            let op = Op::decode(op).unwrap();
            let original = match op.change() {
                map::Change::Put(value) => (KEYS[FRIEND].public(), value.clone()),
                map::Change::Count(total) => (KEYS[FRIEND].public(), total.to_be_bytes().to_vec()),
                map::Change::Remove => continue,
            };
            let values = state.entry((collection.kind(), op.key().to_vec())).or_default();
            values.iter().position(|value| *value == original).map(|at| values.remove(at));
        }
        state.retain(|_, values| !values.is_empty());
        state
    }

    fn check(&mut self) {
        let members = self.agree();
        let mut expected = self.network.devices[OWNER].state();
        for member in members {
            assert_same(
                &expected,
                &self.network.devices[member].state(),
                &format!("device {member}"),
            );
        }
        let mut late = Device::new(SERVER);
        late.now = self.network.devices[OWNER].now;
        self.network.devices[SERVER] = late;
        self.agree();
        assert_same(&expected, &self.network.devices[SERVER].state(), "a new device");
        if self.may_lie {
            return;
        }
        let mut oracle = self.oracle();
        for state in [&mut oracle, &mut expected] {
            state.retain(|(of, key), _| *of == Kind::Counter || !self.contested.contains(&key[0]));
        }
        assert_same(&expected, &oracle, "the oracle");
    }
}

fn history(may_lie: bool, run: Run) -> Outcome {
    let mut history = History {
        network: team(Setting::Granted),
        draw: run.draw,
        may_lie,
        written: BTreeSet::new(),
        entries: Vec::new(),
        seen: BTreeSet::new(),
        snapshot: None,
        is_rolled_back: false,
        contested: BTreeSet::new(),
        sometimes: Sometimes::default(),
    };
    (0..STEPS).for_each(|step| history.step(step));
    history.check();
    let History { mut network, sometimes, .. } = history;
    Outcome { trace: network.devices[OWNER].replica.digest(), events: network.messages, sometimes }
}

#[test]
fn checkpoints_change_no_value_and_no_author() {
    Runner::new(env!("CARGO_PKG_NAME"), "checkpoints_change_no_value_and_no_author")
        .seeds_up_to(16)
        .sometimes(&["dropped", "written again"])
        .run(|run| history(false, run));
}

#[test]
fn replicas_agree_whatever_a_checkpoint_says() {
    Runner::new(env!("CARGO_PKG_NAME"), "replicas_agree_whatever_a_checkpoint_says")
        .seeds_up_to(8)
        // A lie displaces a cited entry, and the next checkpoint hides that lie.
        .regressions(&[833, 908])
        .run(|run| history(true, run));
}
