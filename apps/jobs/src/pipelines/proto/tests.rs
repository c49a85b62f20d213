//! The rules of one part, with a journal and outputs in memory.

mod agreement;
mod analysis;
mod pauses;
mod simulation;

use std::time::Duration;

use serde_json::{Value, json};

use super::*;
use crate::{fold::Fold, pipelines::Window, program::Map};

/// When the messages arrive, in seconds. Most events are much older.
const TODAY: i64 = 1_800_000_000;
const MINUTE: Duration = Duration::from_secs(60);

fn sums(window: Window) -> Pipeline {
    Pipeline {
        window: Some(window),
        time: Some("at".into()),
        by: vec!["key".into()],
        values: vec!["value".into()],
        folds: vec![Fold::Sum],
        delay: Duration::from_secs(10),
        ..Pipeline::new("test", "in.*")
    }
}

fn event(second: i64, key: &str, value: i64) -> String {
    json!({"at": second, "key": key, "value": value}).to_string()
}

fn copy(input: &[u8]) -> Result<Mapped, Error> {
    Ok(Mapped::Printed(input.to_vec()))
}

/// What the broker would store.
#[derive(Clone, Debug)]
struct Stored {
    source: Vec<SourceMessage>,
    last: u64,
    journal: Vec<Record>,
    marks: Vec<Mark>,
    results: Vec<String>,
    rejected: Vec<String>,
}

impl Stored {
    fn new() -> Self {
        let journal = vec![Part::first_record(Position { created: 0, sequence: 1, line: 0 })];
        Self {
            source: Vec::new(),
            last: 0,
            journal,
            marks: Vec::new(),
            results: Vec::new(),
            rejected: Vec::new(),
        }
    }

    fn push(&mut self, subject: &str, payload: impl Into<Vec<u8>>) {
        self.last += 1;
        let subject = subject.to_owned();
        let payload = payload.into();
        self.source.push(SourceMessage {
            sequence: self.last,
            time: TODAY * 1000,
            subject,
            payload,
            table: None,
        });
    }

    fn page(&self, from: Position, most: usize) -> Page {
        let rest = self.source.iter().filter(|message| message.sequence >= from.sequence);
        let messages = rest.take(most).cloned().collect();
        Page { from, last: self.last, messages, marks: self.marks.clone(), chain: None }
    }

    /// Carries out an action, and calls `written` after each single write.
    fn perform(&mut self, action: Action, mut written: impl FnMut(&Self)) {
        match action {
            Action::Append(record) => {
                let counts = record.progress.counts;
                assert_eq!(counts.read, counts.counted + counts.filtered + counts.rejected());
                self.journal.push(record);
                written(self);
            }
            Action::Remember(mark) => {
                self.marks.push(mark);
                written(self);
            }
            Action::Purge => {
                while self.journal[1..].iter().any(|record| record.is_first) {
                    self.journal.remove(0);
                    written(self);
                }
            }
            Action::Publish(outbox) => {
                for (number, payload) in outbox.after(self.output(outbox.output).len() as u64) {
                    let output = self.output(outbox.output);
                    output.push(String::from_utf8_lossy(payload).into());
                    assert_eq!(number, output.len() as u64);
                    written(self);
                }
            }
            Action::Read | Action::Stop(_) => panic!("unexpected {action:?}"),
        }
    }

    const fn output(&mut self, output: Output) -> &mut Vec<String> {
        if let Output::Results = output { &mut self.results } else { &mut self.rejected }
    }
}

/// Returns one field of each message.
fn column(messages: &[String], name: &str) -> Vec<Value> {
    messages.iter().map(|text| text.parse::<Value>().unwrap()[name].take()).collect()
}

struct Run {
    part: Part,
    stored: Stored,
    now: Now,
}

impl Run {
    fn new(pipeline: &Pipeline) -> Self {
        let stored = Stored::new();
        let part = Part::recover(pipeline, 0, Limits::DEFAULT, stored.journal.clone()).unwrap();
        Self { part, stored, now: Now { wall: TODAY * 1000, running: 0 } }
    }

    /// Reads one message. Returns the reason if the part stops.
    fn step(&mut self, map: RunMap<'_>) -> Option<String> {
        self.part.read(self.stored.page(self.part.position(), 1), self.now, map).unwrap();
        loop {
            match self.part.next_action() {
                Action::Read => return None,
                Action::Stop(reason) => return Some(reason),
                action => self.stored.perform(action, |_| {}),
            }
        }
    }

    fn send(&mut self, payload: impl Into<Vec<u8>>) -> Option<String> {
        self.stored.push("in.a", payload);
        self.step(&mut copy)
    }

    /// Lets time pass, and returns the number of results.
    fn wait(&mut self, seconds: i64) -> usize {
        self.now.wall += seconds * 1000;
        self.now.running += seconds * 1000;
        self.step(&mut copy);
        self.stored.results.len()
    }
}

#[test]
fn the_clock_closes_the_last_window_of_a_quiet_source_and_then_writes_nothing() {
    let mut run = Run::new(&sums(Window::Tumbling(MINUTE)));
    run.wait(30);
    run.send(event(TODAY, "a", 1));
    assert_eq!(run.wait(39), 0);
    assert_eq!(run.wait(31), 1);
    run.wait(1);
    let records = run.stored.journal.len();
    run.wait(3600);
    assert_eq!(run.stored.journal.len(), records);
}

#[test]
fn old_events_give_windows_and_survive_pauses() {
    let mut run = Run::new(&sums(Window::Tumbling(60 * MINUTE)));
    run.send(event(0, "a", 1));
    assert_eq!(run.wait(59), 0);
    run.send(event(100, "a", 2));
    assert_eq!(run.wait(59), 0);
    assert_eq!(run.wait(1), 1, "the source is idle");
    run.send(event(7195, "a", 4));
    assert_eq!(run.wait(59), 1, "the clock says nothing about old events");
    assert_eq!(run.wait(1), 2);
    assert_eq!(column(&run.stored.results, "sum"), [3, 4]);
}

#[test]
fn the_clock_waits_until_the_part_has_caught_up() {
    let mut run = Run::new(&sums(Window::Tumbling(MINUTE)));
    run.send(event(0, "a", 1));
    run.stored.push("other", "");
    run.stored.push("in.a", event(1, "a", 2));
    assert_eq!([run.wait(100), run.wait(100), run.wait(100)], [0, 0, 1]);
    assert_eq!(column(&run.stored.results, "sum"), [3]);
}

#[test]
fn fast_clocks_make_nobody_late() {
    let mut run = Run::new(&sums(Window::Tumbling(Duration::from_secs(5))));
    run.send(event(TODAY + 24 * 3600, "a day ahead", 1));
    run.send(event(TODAY + 59, "a little ahead", 1));
    run.send(event(TODAY, "right", 1));
    assert_eq!(column(&run.stored.rejected, "reason"), ["future"]);
}

#[test]
fn an_event_without_a_time_is_never_late() {
    let mut run = Run::new(&Pipeline { time: None, ..sums(Window::Tumbling(MINUTE)) });
    for results in [1, 2] {
        run.send(event(0, "a", 1));
        assert_eq!(run.wait(100), results);
    }
}

#[test]
fn events_are_read_as_devices_send_them() {
    let mut run = Run::new(&sums(Window::Tumbling(MINUTE)));
    run.send("\u{feff}{\"at\":1,\"key\":\"é\",\"value\":0.1}\r\n\r\n{\"at\":2,\"key\":\"é\"}");
    run.send("{\r\n  \"at\": \"3\",\r\n  \"key\": \"\\u00e9\",\r\n  \"value\": \"0.2\"\r\n}\r\n");
    run.send(*b"\xff\n[]\n{\"at\":4}\n{\"key\":1}\n{\"at\":4,\"key\":1,\"value\":\"warm\"}");
    run.send(event(4, &"k".repeat(2000), 1));
    run.wait(100);
    let times = r#""start":"1970-01-01T00:00:00Z","end":"1970-01-01T00:01:00Z""#;
    assert_eq!(run.stored.results, [format!(r#"{{{times},"key":"é","count":3,"sum":0.3}}"#)]);
    assert_eq!(column(&run.stored.rejected, "reason"), ["unreadable"; 6]);
    assert_eq!(run.part.progress.counts.missing_values, 1);
}

#[test]
fn a_long_sum_is_exact_and_survives_a_recovery() {
    let mut run = Run::new(&sums(Window::Tumbling(MINUTE)));
    run.send(r#"{"at":1,"key":"a","value":1e30}"#);
    run.send(r#"{"at":1,"key":"a","value":1e-30}"#);
    run.part.snapshot();
    run.wait(0);
    let journal = run.stored.journal.clone();
    run.part = Part::recover(&run.part.rules.pipeline, 0, Limits::DEFAULT, journal).unwrap();
    run.wait(100);
    assert!(run.stored.results[0].ends_with(&format!(":1{0}0.{0}1}}", "0".repeat(29))));
}

#[test]
fn gaps_are_reported_at_the_start_in_the_middle_and_at_the_end() {
    let mut run = Run::new(&Pipeline::new("test", "in.*"));
    (1..=7).for_each(|number| run.stored.push("in.a", number.to_string()));
    run.stored.source.retain(|message| [3, 5].contains(&message.sequence));
    assert_eq!([run.wait(0), run.wait(0), run.wait(0), run.wait(0)], [1, 2, 2, 2]);
    assert_eq!(column(&run.stored.rejected, "reason"), ["gap"; 3]);
    assert_eq!(run.part.progress.counts.missed_messages, 5);
}

#[test]
fn only_windows_that_stay_open_count_against_the_memory() {
    let mut run = Run::new(&Pipeline { memory: 4000, ..sums(Window::Tumbling(MINUTE)) });
    run.part.limits.windows_per_step = 2;
    let batch = |line: fn(i64) -> String| (0..50).map(line).collect::<Vec<_>>().join("\n");
    assert_eq!(run.send(batch(|number| event(number * 60, "a", 1))), None);
    let reason = run.send(batch(|number| event(9000, &number.to_string(), 1))).unwrap();
    assert!(reason.contains("50 keys"), "{reason}");
}

#[test]
fn a_batch_is_halved_until_the_output_of_its_map_fits() {
    let map = Some(Map::Command("cat".into()));
    let mut run = Run::new(&Pipeline { map, ..Pipeline::new("test", "in.*") });
    run.stored.push("in.a", "1\n2\n3\n4\n5\nlong");
    let mut map = |input: &[u8]| if input.len() <= 4 { copy(input) } else { Ok(Mapped::TooMuch) };
    while run.stored.results.len() < 5 {
        run.step(&mut map);
    }
    assert_eq!(run.stored.results.concat(), "12345");
    assert!(run.part.read(run.stored.page(run.part.position(), 1), run.now, &mut map).is_err());
}

#[test]
fn a_successor_does_not_publish_again_what_has_expired() {
    let pipeline = Pipeline::new("test", "in.*");
    let mut run = Run::new(&pipeline);
    run.send("event");
    run.wait(0);
    let mut successor = Part::recover(&pipeline, 0, Limits::DEFAULT, run.stored.journal).unwrap();
    assert!(matches!(successor.next_action(), Action::Read));
}

#[test]
fn snapshots_bound_the_journal_and_a_hole_in_it_is_found() {
    let pipeline = sums(Window::Tumbling(MINUTE));
    let mut run = Run::new(&pipeline);
    run.part.limits.journal_bytes = 10 * RECORD_OVERHEAD;
    while run.stored.last < 50 || run.stored.journal.len() < 3 {
        run.send(event(0, "a", 1));
        assert!(run.stored.journal.len() <= 11);
    }
    run.stored.journal.remove(1);
    assert!(Part::recover(&pipeline, 0, Limits::DEFAULT, run.stored.journal).is_err());
}

#[test]
fn the_journal_keeps_its_format() {
    let mut run = Run::new(&sums(Window::Tumbling(MINUTE)));
    run.send(event(1, "a", 2));
    let bytes = encode(&(&run.part.rules.pipeline, &run.stored.journal));
    assert_eq!(&blake3::hash(&bytes).to_hex()[..16], "eb93da3257e0b6a7");
}
