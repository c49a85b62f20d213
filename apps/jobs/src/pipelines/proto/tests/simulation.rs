//! Random pipelines and events, with a crash after each single write, against a plain model.

use std::collections::BTreeMap;

use aether_tables::time::Times;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::*;

/// The time of the event that closes all other windows.
const END: i64 = 10_000;
const DELAY: i64 = 10;

/// An event's second, key and value.
type Event = (i64, &'static str, i64);

pub(super) struct World {
    seed: u64,
    pub(super) random: ChaCha8Rng,
    pub(super) pipeline: Pipeline,
    pub(super) limits: Limits,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "repeat: AETHER_SEED={} cargo test -p aether-jobs --lib pipelines",
                self.seed
            );
        }
    }
}

pub(super) fn worlds(default: u64) -> impl Iterator<Item = World> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let all = 0..number("AETHER_SEEDS").unwrap_or(default);
    number("AETHER_SEED").map_or(all, |one| one..one + 1).map(World::new)
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let every = Duration::from_secs(random.random_range(1..12));
        let window = match seed % 3 {
            0 => Window::Tumbling(every),
            1 => Window::Sliding { length: every * random.random_range(1..5), every },
            _ => Window::Session(every),
        };
        let limits = Limits {
            lines_per_step: random.random_range(1..10),
            windows_per_step: random.random_range(1..6),
            record_bytes: random.random_range(50..300),
            journal_bytes: random.random_range(0..8000),
        };
        Self { seed, random, pipeline: sums(window), limits }
    }

    /// Stores events that are out of order, with messages of another subject between them.
    fn source(&mut self, count: i64) -> (Stored, Vec<Event>) {
        let random = &mut self.random;
        let new_event = |number: i64| {
            let second = 100 + 2 * number - random.random_range(0..25);
            (second, ["a", "b"][random.random_range(0..2)], random.random_range(-99..99))
        };
        let events: Vec<Event> = (0..count).map(new_event).collect();
        let mut stored = Stored::new();
        for some in events.chunks(random.random_range(1..8)) {
            let lines = some.iter().map(|&(second, key, value)| event(second, key, value) + "\n");
            stored.push("in.a", lines.collect::<String>());
            if random.random_bool(0.2) {
                stored.push("other", event(END, "a", 1));
            }
        }
        stored.push("in.a", event(END, "a", 0));
        (stored, events)
    }

    /// Recovers a part and runs it to the source's end. A map reorders its lines at random.
    pub(super) fn finish(
        &mut self,
        mut stored: Stored,
        mut written: impl FnMut(&Stored),
    ) -> Stored {
        let mut part =
            Part::recover(&self.pipeline, 0, self.limits, stored.journal.clone()).unwrap();
        loop {
            match part.next_action() {
                Action::Read if part.position().sequence > stored.last => return stored,
                Action::Read => {
                    let page = stored.page(part.position(), self.random.random_range(1..4));
                    let mut map = |input: &[u8]| {
                        let mut lines: Vec<_> = lines(input).collect();
                        let turn = self.random.random_range(0..lines.len());
                        lines.rotate_left(turn);
                        Ok(Mapped::Printed(lines.join(&b'\n')))
                    };
                    part.read(page, Now { wall: 0, running: 0 }, &mut map).unwrap();
                }
                action => stored.perform(action, &mut written),
            }
        }
    }

    /// Checks the outcome after a crash at each write, and after a second one soon after it.
    fn crash_everywhere(&mut self, start: Stored, check: impl Fn(Stored)) {
        let mut crashes = vec![start.clone()];
        self.finish(start, |stored| crashes.push(stored.clone()));
        for stored in crashes {
            let mut second = None;
            let mut writes = 0..self.random.random_range(1..5);
            check(self.finish(stored, |stored| {
                writes.next().inspect(|_| second = Some(stored.clone()));
            }));
            second.map(|stored| self.finish(stored, |_| {})).into_iter().for_each(&check);
        }
    }
}

/// Returns the right results in their order, and the late events.
fn model(window: Window, events: &[Event]) -> (Vec<String>, Vec<String>) {
    let [length, every] = [window.length(), window.every()].map(|time| time.as_secs() as i64);
    let is_session = matches!(window, Window::Session(_));
    let starts = |second| (second - length + 1..=second).filter(|start| start % every == 0);
    let mut watermark = 0;
    let (late, counted): (Vec<Event>, Vec<Event>) = events.iter().partition(|(second, ..)| {
        watermark = watermark.max(second - DELAY);
        match is_session {
            true => *second < watermark,
            false => starts(*second).any(|start| start + length <= watermark),
        }
    });
    let mut windows = BTreeMap::<_, Vec<i64>>::new();
    for &(second, key, value) in &counted {
        let has_event = |second: &i64| counted.iter().any(|one| (one.0, one.1) == (*second, key));
        let earlier = |at: &i64| (at - length + 1..*at).find(has_event);
        let later = |at: &i64| (at + 1..at + length).find(has_event);
        let bounds = if is_session {
            let first = std::iter::successors(Some(second), earlier).last().unwrap();
            vec![(first, std::iter::successors(Some(second), later).last().unwrap() + length)]
        } else {
            starts(second).map(|start| (start, start + length)).collect()
        };
        for (start, end) in bounds {
            windows.entry((end, key, start)).or_default().push(value);
        }
    }
    let results = windows.into_iter().map(|((end, key, start), values)| {
        let [start, end] = [start, end].map(|second| Times::default().show(second * 1000));
        let folds = format!(r#""count":{},"sum":{}"#, values.len(), values.iter().sum::<i64>());
        format!(r#"{{"start":"{start}","end":"{end}","key":"{key}",{folds}}}"#)
    });
    (results.collect(), late.into_iter().map(|(at, key, value)| event(at, key, value)).collect())
}

#[test]
fn windows_equal_the_model() {
    for mut world in worlds(60) {
        let (stored, events) = world.source(60);
        let stored = world.finish(stored, |_| {});
        let (results, late) = model(world.pipeline.window.unwrap(), &events);
        assert_eq!(stored.results, results);
        assert_eq!(column(&stored.rejected, "event"), late);
    }
}

#[test]
fn a_crash_after_any_write_changes_no_output() {
    for mut world in worlds(6) {
        let (stored, events) = world.source(20);
        let (results, late) = model(world.pipeline.window.unwrap(), &events);
        world.crash_everywhere(stored, |stored| {
            assert_eq!(stored.results, results);
            assert_eq!(column(&stored.rejected, "event"), late);
        });
    }
}

#[test]
fn each_event_passes_once_through_a_map_that_is_not_deterministic() {
    for mut world in worlds(3) {
        world.pipeline = Pipeline::new("test", "in.*");
        world.pipeline.map = Some(Map::Command("shuf".into()));
        let (stored, events) = world.source(20);
        let all = events.into_iter().chain([(END, "a", 0)]);
        let mut expected: Vec<_> = all.map(|(at, key, value)| event(at, key, value)).collect();
        expected.sort();
        world.crash_everywhere(stored, |mut stored| {
            stored.results.sort();
            assert_eq!(stored.results, expected);
        });
    }
}
