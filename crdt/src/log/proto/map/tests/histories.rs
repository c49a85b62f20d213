//! Generated histories of honest and Byzantine authors.

use proptest::prelude::*;

use super::*;

/// The recipe for one entry. Numbers are taken modulo the available choices.
#[derive(Clone, Debug)]
pub(super) struct Step {
    who: usize,
    branch: u8,
    seen: usize,
    ops: Vec<Act>,
}

#[derive(Clone, Debug)]
struct Act {
    collection: usize,
    key: usize,
    change: u8,
    value: i8,
    refs: Vec<u16>,
}

const KEYS: [&[u8]; 3] = [b"", b"\0k", b"k"];

prop_compose! {
    fn act()(
        collection in 0..4usize,
        key in 0..3usize,
        change in 0..8u8,
        value: i8,
        refs in prop::collection::vec(any::<u16>(), 0..3),
    ) -> Act {
        Act { collection, key, change, value, refs }
    }
}

prop_compose! {
    fn step()(
        who in 0..5usize,
        branch in 0..2u8,
        seen: usize,
        ops in prop::collection::vec(act(), 0..4),
    ) -> Step {
        Step { who, branch, seen, ops }
    }
}

/// Generates a history. Authors 1 and 2 are honest, and author 1 has two incarnations. Authors 3
/// and 4 fork after their first entry, and the branches of author 4 have colliding tags.
pub(super) fn history() -> impl Strategy<Value = Vec<TestEntry>> {
    prop::collection::vec(step(), 1..24).prop_map(|steps| {
        let mut all: Vec<TestEntry> = Vec::new();
        for step in &steps {
            let item = next(&all, step);
            all.push(item);
        }
        all
    })
}

/// Generates a history with only honest authors.
pub(super) fn honest_history() -> impl Strategy<Value = Vec<TestEntry>> {
    prop::collection::vec(step(), 1..24).prop_map(|mut steps| {
        let mut all: Vec<TestEntry> = Vec::new();
        for step in &mut steps {
            step.who %= 3;
            let item = next(&all, step);
            all.push(item);
        }
        all
    })
}

fn next(all: &[TestEntry], step: &Step) -> TestEntry {
    let feed = [feed(1, 1), feed(1, 2), feed(2, 1), feed(3, 1), feed(4, 1)][step.who];
    let own = all.iter().filter(|item| item.id.feed == feed);
    let trunk = own.clone().find(|item| item.id.number == 1);
    let branch = match (trunk, step.who) {
        (Some(_), 3) => step.branch,
        (Some(_), 4) => 8 + step.branch,
        _ => 0,
    };
    let mut last = own.filter(|item| item.id.hash.as_ref()[31] == branch);
    let parent = last.next_back().or(trunk);
    let number = parent.map_or(1, |parent| parent.id.number + 1);
    let id = id(feed, number, branch);

    // An honest author has observed all entries up to some point, and its own.
    let past = step.seen % (all.len() + 1);
    let seen = (0..).zip(all).filter(|(at, item)| *at < past || item.id.feed == feed);
    let seen: Vec<TestEntry> = seen.map(|(_, item)| item.clone()).collect();
    let state = model::state(&seen);
    let mut ops: Vec<_> = step.ops.iter().map(|act| op(act, step, all, &state, &id)).collect();
    ops.sort_by_key(|(collection, ..)| *collection);
    let time = at(all.len() as u64 / 3 + number);
    TestEntry { id, parent: parent.map(|parent| parent.id), time, ops }
}

fn op(
    act: &Act,
    step: &Step,
    all: &[TestEntry],
    state: &BTreeSet<model::Line>,
    id: &EntryId,
) -> (Collection, Vec<u8>) {
    let collection = collections()[act.collection];
    let key = if collection.kind() == Kind::Register { b"" } else { KEYS[act.key] };
    let over: Vec<Dot> = if step.who < 3 {
        let same = |line: &&model::Line| line.0 == *collection.id() && line.2 == key;
        state.iter().filter(same).map(|line| line.3.dot(line.4)).collect()
    } else {
        // A Byzantine author references any dot: existing, unobserved, its own entry's, or made up.
        let named = act.refs.iter().map(|pick| {
            let pick = usize::from(*pick);
            let item = all.get(pick % (all.len() + 2)).map_or(*id, |item| item.id);
            let number = item.number + u64::from(pick % 7 == 0);
            EntryId { number, ..item }.dot(u32::try_from(pick / 7 % 4).unwrap())
        });
        named.collect()
    };
    let counts = collection.kind() == Kind::Counter;
    let change = match act.change {
        0 | 1 => Change::Remove,
        _ if counts => Change::Count(act.value.into()),
        _ if collection.kind() == Kind::Set => Change::Put(vec![]),
        // Some values are too long to be stored inline.
        _ => Change::Put(vec![act.value.unsigned_abs(); if act.value % 3 == 0 { 40 } else { 1 }]),
    };
    // An honest increment references no dots; the author's own are superseded anyway.
    let over = if step.who < 3 && matches!(change, Change::Count(_)) { vec![] } else { over };
    let mut bytes = Op::new(key, over, change).unwrap().encode();
    if step.who > 2 && act.value == 0 {
        bytes.push(0);
    }
    (collection, bytes)
}

/// Shuffles entries into an arbitrary order that puts parents first.
pub(super) fn shuffled(set: &[TestEntry], seed: &[u16]) -> Vec<TestEntry> {
    let mut left = set.to_vec();
    let mut order: Vec<TestEntry> = Vec::new();
    let mut seed = seed.iter().cycle();
    while !left.is_empty() {
        let waits = |item: &TestEntry| left.iter().any(|other| Some(other.id) == item.parent);
        let ready: Vec<usize> = (0..left.len()).filter(|at| !waits(&left[*at])).collect();
        let pick = usize::from(*seed.next().unwrap_or(&0)) % ready.len();
        order.push(left.remove(ready[pick]));
    }
    order
}

/// Splits a set into the entries outside the subtree of `root` and those inside it.
pub(super) fn without(set: &[TestEntry], root: &EntryId) -> (Vec<TestEntry>, Vec<TestEntry>) {
    let mut gone: Vec<TestEntry> = Vec::new();
    for item in set {
        let below = gone.iter().any(|other| Some(other.id) == item.parent);
        if item.id == *root || below {
            gone.push(item.clone());
        }
    }
    let stay = set.iter().filter(|item| !gone.contains(item)).cloned().collect();
    (stay, gone)
}
