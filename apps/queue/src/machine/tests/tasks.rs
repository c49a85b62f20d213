//! One test per guarantee of task queues.

use super::{DAY, START, World, ms};
use crate::{
    Error,
    machine::op::{Action, Demand, Op, Order, Reply, Report, TaskOp, TaskReply},
    tasks::{
        Limits, Pushed, QueueConfig, QueueStatus, Retry, Schedule, Signal, Stall, Task, TaskSpec,
        TaskState, Unique, find,
    },
};

fn spec() -> TaskSpec {
    TaskSpec::new("q", "work")
}

impl World {
    pub(super) fn on_tasks(&mut self, op: TaskOp) -> Result<TaskReply, Error> {
        let Reply::Task(reply) = self.run(Op::Task(op))? else { panic!("expected a task reply") };
        Ok(reply)
    }

    fn with(change: impl FnOnce(&mut QueueConfig)) -> Self {
        let mut world = Self::default();
        let mut config = QueueConfig::default();
        change(&mut config);
        world.on_tasks(TaskOp::Configure("q".into(), config)).unwrap();
        world
    }

    fn try_push(&mut self, spec: TaskSpec) -> Result<Pushed, Error> {
        self.on_tasks(TaskOp::Push(spec))?.pushed()
    }

    fn push(&mut self, spec: TaskSpec) -> u64 {
        self.try_push(spec).unwrap().id
    }

    fn lease(&mut self, most: u32) -> Vec<Task> {
        let demand =
            Demand { worker: "w".into(), queues: vec!["q".into()], most, order: Order::Listed };
        self.on_tasks(TaskOp::Lease(demand)).unwrap().tasks().unwrap()
    }

    fn ids(&mut self, most: u32) -> Vec<u64> {
        self.lease(most).iter().map(|task| task.id).collect()
    }

    fn report(&mut self, task: &Task, report: Report) -> Result<(), Error> {
        self.on_tasks(TaskOp::Report(task.id, task.token, report)).map(drop)
    }

    fn complete(&mut self, task: &Task, result: &str) -> Result<(), Error> {
        self.report(task, Report::Complete(result.into()))
    }

    fn task(&self, id: u64) -> Task {
        find(self, id).unwrap()
    }

    fn stall(&self) -> Option<Stall> {
        QueueStatus::of(self, self.view().load(&"q".to_owned()).unwrap(), |_| false).stall
    }
}

#[test]
fn only_the_latest_lease_gives_the_result() {
    let mut world = World::default();
    let id = world.push(spec());
    let slow = world.lease(1).remove(0);
    world.pass(30_000);
    let quick = world.lease(1).remove(0);
    assert!(quick.token > slow.token);
    assert!(matches!(world.complete(&slow, "late"), Err(Error::Stale(_))));
    world.complete(&quick, "first").unwrap();
    world.complete(&quick, "repeated").unwrap();
    assert_eq!(world.task(id).result.unwrap(), b"first");
    world.pass(DAY / 24 + 1000);
    assert!(find(&world, id).is_err());
}

#[test]
fn a_late_result_counts_unless_the_task_was_leased_again() {
    let mut world = World::default();
    world.push(spec());
    let slow = world.lease(1).remove(0);
    world.pass(30_000);
    world.complete(&slow, "late").unwrap();
    assert_eq!(world.ids(1), [0; 0]);
}

#[test]
fn a_renewed_lease_lasts() {
    let mut world = World::default();
    let id = world.push(spec());
    let task = world.lease(1).remove(0);
    world.pass(29_000);
    world.report(&task, Report::Renew).unwrap();
    world.pass(29_999);
    assert_eq!(world.task(id).state, TaskState::Leased);
    world.pass(1);
    assert_eq!(world.ids(1), [id]);
}

#[test]
fn after_an_outage_a_worker_has_time_to_renew() {
    let mut world = World::default();
    let id = world.push(spec());
    world.lease(1);
    world.elapsed += DAY;
    world.pass(4999);
    assert_eq!(world.task(id).state, TaskState::Leased);
    world.pass(1);
    assert_eq!(world.ids(1), [id]);
}

#[test]
fn a_lease_without_end_leaves_no_timer_behind() {
    let mut world = World::default();
    world.push(TaskSpec { lease: Some(ms(9999 * DAY)), ..spec() });
    let task = world.lease(1).remove(0);
    world.complete(&task, "").unwrap();
    world.pass(2 * DAY);
    assert_eq!(world.view().meta().size, 0);
}

#[test]
fn keys_go_on_when_their_limits_are_raised() {
    let slow = Limits { concurrency: Some(1), interval: Some(ms(DAY)) };
    let mut world = World::with(|config| config.key_limits = slow);
    (0..3).for_each(|_| _ = world.push(spec().with_key("a")));
    assert_eq!(world.ids(9), [1]);
    let key_limits = Limits { concurrency: None, interval: Some(ms(1)) };
    world
        .on_tasks(TaskOp::Configure("q".into(), QueueConfig { key_limits, ..Default::default() }))
        .unwrap();
    world.pass(10);
    assert_eq!(world.ids(9), [2, 3]);
}

#[test]
fn an_id_holds_for_as_long_as_its_task_is_known() {
    let mut world = World::with(|config| config.retention = ms(5000));
    let id = world.push(spec().with_id("a"));
    let task = world.lease(1).remove(0);
    world.complete(&task, "").unwrap();
    world.pass(4999);
    assert_eq!(world.try_push(spec().with_id("a")), Ok(Pushed { id, is_duplicate: true }));
    world.pass(1);
    assert_ne!(world.push(spec().with_id("a")), id);
}

#[test]
fn failures_back_off_until_the_task_is_dead_and_redriven() {
    let mut world = World::with(|config| config.max_attempts = 3);
    let id = world.push(spec());
    for wait in [1000, 2000, 0] {
        let task = world.lease(1).remove(0);
        world.report(&task, Report::Fail("no ink".into(), Retry::Backoff)).unwrap();
        world.pass(wait.max(1) - 1);
        assert_eq!(world.ids(1), [0; 0]);
        world.pass(wait / 4 + 1);
    }
    world.pass(400 * DAY);
    let dead = world.task(id);
    assert_eq!((dead.state, dead.error.as_deref()), (TaskState::Dead, Some("no ink")));
    world.on_tasks(TaskOp::Act(id, None, Action::Redrive)).unwrap();
    let again = world.lease(1).remove(0);
    assert_eq!((again.attempts, again.payload()), (1, &b"work"[..]));
}

#[test]
fn a_task_that_kills_its_workers_dies_but_one_that_is_given_back_does_not() {
    let mut world = World::with(|config| config.max_attempts = 2);
    let id = world.push(spec());
    for _ in 0..3 {
        let task = world.lease(1).remove(0);
        world.report(&task, Report::Release(ms(0))).unwrap();
    }
    for _ in 0..2 {
        assert_eq!(world.ids(1), [id]);
        world.pass(30_000);
    }
    assert_eq!(world.task(id).state, TaskState::Dead);
}

#[test]
fn a_task_starts_between_its_time_and_its_deadline() {
    let mut world = World::default();
    let later = world.push(spec().with_delay(ms(400 * DAY)));
    assert_eq!(world.stall(), Some(Stall::Delayed));
    let missed = world.push(TaskSpec { deadline: Some(START + DAY), ..spec() });
    world.pass(400 * DAY - 1);
    assert_eq!((world.ids(9), world.task(missed).state), (vec![], TaskState::Dead));
    world.pass(1);
    assert_eq!((world.stall(), world.ids(9)), (Some(Stall::NoWorker), vec![later]));
}

#[test]
fn priorities_come_first_but_starve_nobody() {
    let mut world = World::default();
    let low = world.push(spec().with_priority(-1));
    (0..40).for_each(|_| _ = world.push(spec().with_priority(5)));
    assert_eq!(world.ids(41).iter().position(|id| *id == low), Some(15));
}

#[test]
fn keys_take_turns() {
    let mut world = World::default();
    ["a", "a", "a", "b", "b", "c"].into_iter().for_each(|key| _ = world.push(spec().with_key(key)));
    assert_eq!(world.ids(9), [1, 4, 6, 2, 5, 3]);
}

#[test]
fn a_key_with_a_concurrency_of_one_keeps_its_order_through_failures() {
    let mut world = World::with(|config| config.key_limits.concurrency = Some(1));
    (0..2).for_each(|_| _ = world.push(spec().with_key("a")));
    let [first] = &world.lease(9)[..] else { panic!("expected exactly one task") };
    world.report(first, Report::Fail(String::new(), Retry::After(ms(50)))).unwrap();
    assert_eq!((world.ids(9), world.stall()), (vec![], Some(Stall::Keys)));
    world.pass(50);
    let first = world.lease(9).remove(0);
    world.complete(&first, "").unwrap();
    assert_eq!((first.id, world.ids(9)), (1, vec![2]));
}

#[test]
fn rates_and_concurrency_hold_for_queues_and_for_keys() {
    let each_second = Limits { concurrency: None, interval: Some(ms(1000)) };
    let worlds = [
        World::with(|config| config.limits = each_second),
        World::with(|config| config.key_limits = each_second),
    ];
    for (mut world, expected) in worlds.into_iter().zip([6, 12]) {
        (0..40).for_each(|number| _ = world.push(spec().with_key((number % 2).to_string())));
        let step = |_| (world.ids(9).len(), world.pass(100)).0;
        assert_eq!((0..55).map(step).sum::<usize>(), expected);
    }
    let mut world = World::with(|config| config.limits.concurrency = Some(2));
    (0..3).for_each(|_| _ = world.push(spec()));
    assert_eq!((world.ids(9), world.stall()), (vec![1, 2], Some(Stall::Concurrency)));
}

#[test]
fn a_unique_key_is_freed_at_the_start_at_the_end_or_after_its_time() {
    for (until_start, ttl, expected) in [
        (true, None, [true, false]),
        (false, None, [true, true]),
        (false, Some(ms(5)), [true, false]),
    ] {
        let unique =
            || TaskSpec { unique: Some(Unique { key: "k".into(), until_start, ttl }), ..spec() };
        let mut world = World::default();
        world.push(unique());
        let before = world.try_push(unique()).unwrap().is_duplicate;
        let task = world.lease(1).remove(0);
        world.pass(5);
        assert_eq!([before, world.try_push(unique()).unwrap().is_duplicate], expected);
        // Completing the task frees the unique key only if no other task has taken the key since.
        world.complete(&task, "").unwrap();
        assert_eq!(world.try_push(unique()).unwrap().is_duplicate, !expected[1]);
    }
}

#[test]
fn a_cancelled_task_takes_no_result() {
    let mut world = World::default();
    let id = world.push(spec());
    let task = world.lease(1).remove(0);
    world.on_tasks(TaskOp::Act(id, None, Action::Cancel)).unwrap();
    assert!(world.report(&task, Report::Renew).is_err() && world.complete(&task, "").is_err());
}

#[test]
fn full_queues_reject_pushes_and_paused_queues_hold_tasks() {
    let mut world = World::with(|config| config.max_depth = Some(1));
    world.push(spec());
    assert_eq!(world.try_push(spec()), Err(Error::Full("q".into())));
    world.on_tasks(TaskOp::Pause("q".into(), ms(10))).unwrap();
    assert_eq!((world.ids(1), world.stall()), (vec![], Some(Stall::Paused)));
    world.run(Op::SetQuota(1)).unwrap();
    assert_eq!(world.try_push(TaskSpec::new("other", "")), Err(Error::NoSpace));
    world.pass(10);
    let task = world.lease(1).remove(0);
    world.complete(&task, "").unwrap();
}

#[test]
fn a_schedule_fires_once_for_each_time_whoever_plans_it() {
    for (catches_up, after_downtime) in [(false, 3), (true, 6)] {
        let mut world = World::default();
        let hourly = Schedule { catches_up, ..Schedule::new("@hourly", spec()) };
        let set = TaskOp::Schedule("s".into(), Some(Box::new(hourly)));
        world.on_tasks(set.clone()).unwrap();
        let number = world.view().meta().serial;
        world.pass(DAY / 24);
        // A deposed leader's `Plan` operation arrives late. Then a program sets the schedule again
        // just as a run is due.
        world.run(Op::Plan { name: "s".into(), number, next: Some(world.now()) }).unwrap();
        world.elapsed += DAY / 24;
        world.on_tasks(set).unwrap();
        world.pass(0);
        assert_eq!(world.tasks().len(), 2);
        world.elapsed += DAY / 6;
        world.pass(0);
        assert_eq!(world.tasks().len(), after_downtime);
    }
}

#[test]
fn a_worker_is_told_its_signal_and_forgotten_when_silent() {
    let mut world = World::default();
    let beat = TaskOp::Beat { worker: "w".into(), queues: vec![], about: String::new() };
    world.on_tasks(beat.clone()).unwrap();
    world.on_tasks(TaskOp::Signal("w".into(), Signal::Quiet)).unwrap();
    world.pass(59_000);
    assert_eq!(world.on_tasks(beat).unwrap().signal(), Ok(Signal::Quiet));
    let restarted = TaskOp::Beat { worker: "w".into(), queues: vec![], about: "new".into() };
    assert_eq!(world.on_tasks(restarted).unwrap().signal(), Ok(Signal::Run));
    world.pass(59_000);
    assert_eq!(world.view().meta().workers, 1);
    world.pass(1000);
    assert_eq!(world.view().meta().workers, 0);
}
