//! Three devices write unique words into a typed document, delete and move them, and meet at
//! random. In the end each word is on the item that it was written to, was deleted by a device that
//! saw it, or is reported.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::Time;
use aether_crdt::{
    document::{Hydrate, MovableList, Reconcile, Template, Text},
    proto::{document::body::Body, time::Wall},
};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::device::Device;

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Diary {
    days: BTreeMap<String, Day>,
    pinned: Option<Vec<Text>>,
}

#[derive(Clone, Debug, Default, PartialEq, Hydrate, Reconcile)]
struct Day {
    weather: String,
    summary: Text,
    entries: Vec<Text>,
    cards: MovableList<Text>,
    tags: BTreeMap<String, Vec<String>>,
}

impl Diary {
    fn items(&self) -> impl Iterator<Item = &Text> {
        let of_days = self.days.values().flat_map(|day| day.entries.iter().chain(&day.cards));
        of_days.chain(self.pinned.iter().flatten())
    }

    /// Words are single letters, so that no edit of a text can split one.
    fn words(&self) -> Vec<char> {
        let tags = self.days.values().flat_map(|day| day.tags.values().flatten());
        let summaries = self.days.values().map(|day| &day.summary);
        let texts = self.items().chain(summaries).map(|text| text.as_str());
        texts.chain(tags.map(String::as_str)).flat_map(str::chars).collect()
    }
}

#[derive(Default)]
struct Record {
    written: BTreeSet<char>,
    deleted: BTreeSet<char>,
    /// For a word that was appended to an item, that item's first word.
    items: BTreeMap<char, char>,
}

fn modify(diary: &mut Diary, word: char, record: &mut Record, rng: &mut ChaCha8Rng) {
    let mut pick = |count: usize| rng.random_range(0..count);
    let key = pick(2).to_string();
    let action = pick(13);
    match action {
        0 => return drop(diary.days.remove(&key)),
        1 => return diary.pinned.get_or_insert_default().push(word.to_string().into()),
        _ => {}
    }
    let Day { weather, summary, entries, cards, tags } = diary.days.entry(key).or_default();
    let mut append = |item: &mut Text| {
        record.items.insert(word, item.chars().next().unwrap());
        item.push(word);
    };
    let entry = pick(entries.len().max(1));
    let card = pick(cards.len().max(1));
    match action {
        2 => *weather = ["", "sun", "rain"][pick(3)].to_owned(),
        3 => summary.push(word),
        4 => tags.entry(pick(2).to_string()).or_default().push(word.to_string()),
        5 if !entries.is_empty() => drop(entries.remove(entry)),
        6 if !entries.is_empty() => append(&mut entries[entry]),
        7 if !cards.is_empty() => drop(cards.remove(card)),
        8 if !cards.is_empty() => append(&mut cards[card]),
        9 if !cards.is_empty() => cards.move_item(card, pick(cards.len())),
        10 => cards.insert(pick(cards.len() + 1), word.to_string().into()),
        _ => entries.insert(pick(entries.len() + 1), word.to_string().into()),
    }
}

fn step(device: &mut Device, word: char, record: &mut Record, rng: &mut ChaCha8Rng) -> Diary {
    let mut expected = Diary::default();
    let update = |diary: &mut Diary| {
        let before = diary.words();
        modify(diary, word, record, rng);
        let after = diary.words();
        record.written.extend(after.iter().filter(|other| **other == word));
        record.deleted.extend(before.iter().filter(|word| !after.contains(word)));
        expected = diary.clone();
        Ok(())
    };
    device.state.update(Time::ZERO, Wall::default(), &device.template, update).unwrap().unwrap();
    expected
}

fn run(seed: u64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let template = Template::of(&Diary::default()).unwrap();
    let mut devices = [1, 2, 3].map(|number| Device::new(number, template.clone()));
    let mut record = Record::default();
    for word in ('一'..).take(30) {
        let device = &mut devices[rng.random_range(0..3)];
        let expected = step(device, word, &mut record, &mut rng);
        assert_eq!(device.read::<Diary>(), expected, "seed {seed}: a write isn't read back");
        device.settle();
        if rng.random_ratio(1, 5) {
            let written = device.written.clone();
            let other = &mut devices[rng.random_range(0..3)];
            other.receive(&written);
            other.settle();
        }
    }
    let [device, others @ ..] = &mut devices;
    others.iter().for_each(|other| device.pull(other));
    let written = device.written.len();
    device.update(|_: &mut Diary| {});
    assert_eq!(device.written.len(), written, "seed {seed}: an unchanged value was written");
    check(device, &record, seed);
}

fn check(device: &mut Device, record: &Record, seed: u64) {
    let read = |body: &Body| body.view().unwrap().hidden_from(&Template::empty()).unwrap();
    let (diary, hidden): (Diary, _) = read(device.state.body().unwrap());
    let settings = *device.state.body().unwrap().settings();
    let loaded = Body::load(&device.state.sleep().unwrap().file, settings).unwrap();
    assert_eq!(read(&loaded), (diary.clone(), hidden.clone()), "seed {seed}: the cache is stale");

    let shown = diary.words();
    let reported = format!("{hidden:?}");
    for word in &record.written {
        let count = shown.iter().filter(|other| *other == word).count();
        let is_explained = record.deleted.contains(word) || reported.contains(*word);
        assert!(count == 1 || (count == 0 && is_explained), "seed {seed}: {count} times {word}");
    }
    for item in diary.items() {
        let first = item.chars().next();
        let is_own = |word| record.items.get(&word).copied() == first;
        assert!(item.chars().skip(1).all(is_own), "seed {seed}: {item:?} has another item's edit");
    }
}

#[test]
fn no_word_vanishes_without_a_report() {
    (0..aether_checks::size(40, 10_000)).for_each(run);
}
