//! Random pauses, restarts and stalls, against a replay without any.

use rand::RngExt as _;

use super::{
    simulation::{World, worlds},
    *,
};

/// A part that runs by a simulated clock.
struct Live {
    pipeline: Pipeline,
    part: Part,
    stored: Stored,
    started: i64,
    /// It doesn't run before this second.
    stalled: i64,
}

impl Live {
    fn new(pipeline: &Pipeline, number: u32, limits: Limits) -> Self {
        let stored = Stored::new();
        let part = Part::recover(pipeline, number, limits, stored.journal.clone()).unwrap();
        Self { pipeline: pipeline.clone(), part, stored, started: TODAY, stalled: 0 }
    }

    fn receive(&mut self, second: i64, subject: &str, payload: &str) {
        self.stored.push(subject, payload);
        self.stored.source.last_mut().unwrap().time = second * 1000;
    }

    /// Takes a few actions, and sometimes dies in the middle of a step.
    fn run(&mut self, world: &mut World, second: i64, chain: &[Stage], is_calm: bool) {
        if second < self.stalled {
            return;
        }
        let now = Now { wall: second * 1000, running: (second - self.started) * 1000 };
        for _ in 0..if is_calm { 200 } else { world.random.random_range(1..30) } {
            match self.part.next_action() {
                Action::Read => {
                    let page = self.stored.page(self.part.position(), 4);
                    self.part
                        .read(Page { chain: Some(chain.into()), ..page }, now, &mut copy)
                        .unwrap();
                    if self.part.actions.is_empty() {
                        break;
                    }
                }
                action => self.stored.perform(action, |_| {}),
            }
        }
        if !is_calm && world.random.random_bool(0.02) {
            let journal = self.stored.journal.clone();
            self.part =
                Part::recover(&self.pipeline, self.part.number, world.limits, journal).unwrap();
            self.stalled = second + world.random.random_range(0..30);
            self.started = self.stalled;
        }
    }

    /// Describes this part to one that reads its results.
    fn as_seen_by(&self, reader: &Self) -> StagePart {
        let record = self.stored.journal.last().unwrap();
        let subject = self.pipeline.subject(Output::Results, self.part.number);
        let last = reader.stored.source.iter().rfind(|message| message.subject == subject);
        StagePart {
            progress: record.progress,
            is_settled: record.is_settled(),
            unread: self
                .stored
                .page(record.progress.position, 1)
                .messages
                .pop()
                .map(|one| one.time),
            last_result: last.map_or(0, |message| message.sequence),
        }
    }
}

/// Sends events with pauses of up to `pause` seconds, and returns what is stored in the end.
fn run_live(world: &mut World, pause: i64, time: impl Fn(i64, i64) -> i64) -> Stored {
    let mut live = Live::new(&world.pipeline, 0, world.limits);
    let mut second = TODAY;
    for number in 0..30 {
        live.receive(second, "in.a", &event(time(number, second), "a", number));
        for _ in 0..world.random.random_range(0..=pause) {
            second += 1;
            live.run(world, second, &[], false);
        }
    }
    live.receive(second + 1000, "in.a", &event(second + 1000, "a", 0));
    world.finish(live.stored, |_| {})
}

fn assert_replay_is_equal(world: &mut World, live: Stored) {
    let Stored { source, last, marks, results, rejected, .. } = live;
    let replay = world.finish(Stored { source, last, marks, ..Stored::new() }, |_| {});
    assert_eq!(replay.results, results);
    assert_eq!(column(&replay.rejected, "event"), column(&rejected, "event"));
}

#[test]
fn old_events_in_order_are_never_late() {
    for mut world in worlds(12) {
        let is_patient = world.random.random_bool(0.3);
        world.pipeline.idle = if is_patient { Pipeline::NEVER } else { MINUTE };
        let live = run_live(&mut world, if is_patient { 200 } else { 59 }, |number, _| number);
        assert!(live.rejected.is_empty() && live.marks.is_empty(), "{:?}", live.rejected);
        assert_replay_is_equal(&mut world, live);
    }
}

#[test]
fn a_replay_equals_the_live_run_whatever_the_pauses() {
    for mut world in worlds(30) {
        world.pipeline.idle = Duration::from_secs(world.random.random_range(0..30));
        let is_old = world.random.random_bool(0.5);
        let time = |number, second| if is_old { number } else { second - number * 17 % 40 };
        let live = run_live(&mut world, 30, time);
        assert_replay_is_equal(&mut world, live);
    }
}

/// Returns the parts of the world's pipeline, and of up to three that each read the one before.
fn rollups(world: &mut World) -> Vec<Vec<Live>> {
    let mut all =
        vec![Pipeline { parts: world.random.random_range(1..4), ..world.pipeline.clone() }];
    let count = world.random.random_range(1..4);
    for number in 1..=count {
        let mut next =
            Pipeline::new(&format!("p{number}"), &all[number - 1].subjects(Output::Results));
        if number == count || world.random.random_bool(0.5) {
            let by_end = all[0].has_sessions() || world.random.random_bool(0.3);
            next.window =
                Some(Window::Tumbling(Duration::from_secs(world.random.random_range(1..30))));
            next.time = Some(if by_end { "end" } else { "start" }.into());
            next.values = vec!["sum".into()];
            next.folds = vec![Fold::Sum];
            next.idle = Duration::from_secs(2);
        }
        all.push(next);
    }
    let parts =
        |one: &Pipeline| (0..one.parts).map(|part| Live::new(one, part, world.limits)).collect();
    all.iter().map(parts).collect()
}

#[test]
fn rollups_lose_nothing_and_close_in_the_end() {
    for mut world in worlds(24) {
        world.limits.record_bytes += 200;
        let mut stages = rollups(&mut world);
        for second in TODAY..TODAY + 400 {
            let is_calm = second > TODAY + 120;
            if !is_calm && world.random.random_bool(0.3) {
                let subject = format!("in.{}", world.random.random_range(0..4));
                let event = event(second - world.random.random_range(0..10), &subject, 1);
                stages[0].iter_mut().for_each(|part| part.receive(second, &subject, &event));
            }
            let mut chain = Vec::new();
            for at in 0..stages.len() {
                let (parts, later) = stages[at..].split_first_mut().unwrap();
                let mut seen = Vec::new();
                for part in &mut *parts {
                    let before = part.stored.results.len();
                    part.run(&mut world, second, &chain, is_calm);
                    let Some(reader) = later.first_mut().map(|next| &mut next[0]) else { break };
                    let subject = part.pipeline.subject(Output::Results, part.part.number);
                    for result in &part.stored.results[before..] {
                        reader.receive(second, &subject, result);
                    }
                    seen.push(part.as_seen_by(reader));
                }
                chain.insert(0, Stage { pipeline: parts[0].pipeline.clone(), parts: seen });
            }
        }
        let total = |parts: &[Live]| -> i64 {
            let sums = parts.iter().flat_map(|part| column(&part.stored.results, "sum"));
            sums.map(|sum| sum.as_i64().unwrap()).sum()
        };
        assert!(total(&stages[0]) >= stages[0][0].stored.last as i64);
        for parts in &stages {
            assert_eq!(parts[0].stored.rejected, [""; 0]);
            assert_eq!(total(parts), total(&stages[0]));
        }
    }
}

#[test]
fn a_filter_that_is_stuck_is_no_pause() {
    let mut run = Run::new(&sums(Window::Tumbling(MINUTE)));
    run.send(event(0, "a", 1));
    run.now.running = 100_000;
    for unread in [Some(0), None] {
        let part =
            StagePart { progress: Progress::default(), is_settled: true, unread, last_result: 1 };
        let chain =
            Some(vec![Stage { pipeline: Pipeline::new("filter", "raw"), parts: vec![part] }]);
        let page = Page { chain, ..run.stored.page(run.part.position(), 1) };
        run.part.read(page, run.now, &mut copy).unwrap();
        assert_eq!(run.part.has_open_windows(), unread.is_some());
    }
}
