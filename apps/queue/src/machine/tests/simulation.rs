//! Runs seeded random commands. Checks the invariants after each command, and at the end that all
//! work completes and no rows leak.

use std::collections::{BTreeMap, BTreeSet};

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::{DAY, World, ms, streams::on_consumer};
use crate::{
    machine::{
        op::{
            Ack, Action, ConsumerOp, Demand, Mode, Op, Order, Reply, Report, StreamOp, TaskOp,
            TaskReply,
        },
        queues::QueueRow,
        streams::StreamRow,
    },
    streams::{
        AckPolicy, ConsumerConfig, DEAD_LETTERS, Delivery, Discard, NewMessage, Retention, Rollup,
        Start, StreamConfig,
    },
    tasks::{Limits, QueueConfig, Retry, Task, TaskSpec, TaskState, Unique},
};

const NAMES: [&str; 2] = ["a", "b"];
/// The name of a consumer that has no filters, and is never changed or deleted.
const STEADY: &str = "steady";

struct Simulation {
    world: World,
    rng: ChaCha8Rng,
    leases: Vec<Task>,
    /// For each task, the token of the lease whose result was accepted.
    results: BTreeMap<u64, u64>,
    deliveries: Vec<(String, String, Delivery)>,
    /// The sequence numbers that the `STEADY` consumer has delivered, with their latest delivery
    /// count.
    seen: BTreeMap<(String, u64), u64>,
}

impl Simulation {
    fn below(&mut self, bound: u64) -> u64 {
        self.rng.random_range(0..bound)
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.rng.random_range(0..all.len())].clone()
    }

    fn maybe(&mut self, bound: u64) -> Option<u64> {
        (self.below(3) == 0).then(|| 1 + self.below(bound))
    }

    fn limits(&mut self) -> Limits {
        Limits {
            concurrency: self.maybe(2).map(|max| max as u32),
            interval: self.maybe(300).map(ms),
        }
    }

    fn task_op(&mut self) -> Option<TaskOp> {
        let queue = self.pick(&NAMES).to_owned();
        let last = self.world.view().meta().last_task;
        Some(match self.below(20) {
            0..7 => TaskOp::Push(TaskSpec {
                priority: self.below(3) as i8,
                key: self.pick(&[None, Some("x"), Some("y")]).map(Into::into),
                id: self.maybe(20).map(|id| id.to_string()),
                unique: self.maybe(3).map(|key| Unique {
                    key: key.to_string(),
                    until_start: key == 1,
                    ttl: None,
                }),
                delay: self.maybe(500).map(ms),
                deadline: self.maybe(900).map(|delay| self.world.now() + delay),
                ..TaskSpec::new(queue, vec![0; self.pick(&[1, 600])])
            }),
            7..11 => TaskOp::Lease(demand(
                1 + self.below(3) as u32,
                self.pick(&[Order::Listed, Order::Urgent]),
            )),
            11..17 => {
                let back = self.below(6) as usize;
                let Task { id, token, .. } = *self.leases.iter().nth_back(back)?;
                let reports = [
                    Report::Complete(token.to_string().into()),
                    Report::Complete(token.to_string().into()),
                    Report::Renew,
                    Report::Fail(
                        "no".into(),
                        self.pick(&[Retry::Backoff, Retry::Never, Retry::After(ms(0))]),
                    ),
                    Report::Release(ms(self.maybe(99).unwrap_or(0))),
                    Report::Amend(9, "notes".into()),
                ];
                TaskOp::Report(id, token, self.pick(&reports))
            }
            17 => {
                let actions = [
                    Action::Cancel,
                    Action::Redrive,
                    Action::Kill,
                    Action::Discard,
                    Action::Claim("v".into()),
                ];
                TaskOp::Act(last.saturating_sub(self.below(12)), None, self.pick(&actions))
            }
            18 => TaskOp::Pause(queue, ms(self.below(200))),
            _ => TaskOp::Configure(queue, self.queue_config()),
        })
    }

    fn queue_config(&mut self) -> QueueConfig {
        QueueConfig {
            limits: self.limits(),
            key_limits: self.limits(),
            retention: ms(self.below(2) * 900),
            lease: ms(300),
            backoff: ms(20),
            max_attempts: 1 + self.below(3) as u32,
            ..QueueConfig::default()
        }
    }

    fn stream_config(&mut self, name: &str) -> StreamConfig {
        StreamConfig {
            retention: self.pick(&[Retention::Limits, Retention::Interest, Retention::WorkQueue]),
            discard: self.pick(&[Discard::Old, Discard::Old, Discard::New, Discard::NewPerSubject]),
            max_messages: self.maybe(20),
            max_bytes: self.maybe(900),
            max_per_subject: self.maybe(3),
            max_age: self.maybe(2000).map(ms),
            allow_rollup: true,
            allow_ttl: true,
            ..StreamConfig::new([format!("{name}.>")])
        }
    }

    fn consumer_config(&mut self, filters: Vec<String>, last: u64) -> ConsumerConfig {
        use AckPolicy::{All, Explicit};
        let starts =
            [Start::All, Start::All, Start::New, Start::LastPerSubject, Start::Sequence(last + 3)];
        ConsumerConfig {
            filters,
            start: self.pick(&starts),
            ack: self.pick(&[Explicit, Explicit, All, AckPolicy::None]),
            ack_wait: ms(100),
            max_deliver: self.maybe(2),
            max_ack_pending: self.maybe(3).unwrap_or(9),
            inactive_threshold: self.maybe(2000).map(ms),
            paused_until: self.maybe(200).map(|delay| self.world.now() + delay),
            ..ConsumerConfig::default()
        }
    }

    fn stream_op(&mut self) -> Option<Op> {
        let stream = self.pick(&NAMES);
        let name = self.pick(&["c", "d", STEADY]);
        let subject = format!("{stream}.{}", self.below(4));
        let filters =
            self.pick(&[vec![], vec![subject.clone()], vec![subject.clone(), "*.1.>".into()]]);
        let last = self.world.messages(stream).last().map_or(0, |message| message.sequence);
        let op = match self.below(60) {
            0..24 => StreamOp::Publish(NewMessage {
                id: self.maybe(30).map(|id| id.to_string()),
                rollup: self.maybe(20).and_then(|draw| {
                    [Rollup::All, Rollup::Subject, Rollup::Subject].get(draw as usize - 1).copied()
                }),
                ttl: self.maybe(900).map(ms),
                ..NewMessage::new(subject, "m")
            }),
            24..36 => {
                let fetch = ConsumerOp::Fetch {
                    most: self.below(5) as u32,
                    max_bytes: self.maybe(200).unwrap_or(!0),
                };
                return Some(on_consumer(stream, name, fetch));
            }
            36..50 => {
                let back = self.below(8) as usize;
                let (stream, name, delivery) = self.deliveries.iter().nth_back(back)?.clone();
                let acks = [
                    Ack::Fenced,
                    Ack::Done,
                    Ack::Nak(ms(0)),
                    Ack::Nak(ms(90)),
                    Ack::Progress,
                    Ack::Term,
                ];
                return Some(on_consumer(
                    &stream,
                    &name,
                    ConsumerOp::Ack(delivery.receipt(), self.pick(&acks)),
                ));
            }
            50..54 if name == STEADY => {
                return self.world.prepare(stream, name, ConsumerConfig::default());
            }
            50..54 => {
                let config = self.consumer_config(filters, last);
                return self.world.prepare(stream, name, config);
            }
            54 if name != STEADY => return Some(on_consumer(stream, name, ConsumerOp::Delete)),
            55 => StreamOp::Purge { filters, from: 0, below: self.pick(&[last, !0]) },
            56 => StreamOp::Remove(last.saturating_sub(self.below(4))),
            _ => StreamOp::Put(Box::new(self.stream_config(stream)), Mode::Either),
        };
        Some(Op::Stream(stream.into(), op))
    }

    /// Applies a command, and checks its replies. Returns whether it leased or delivered anything.
    fn apply(&mut self, ops: Vec<Op>) -> bool {
        let before = self.leases.len() + self.deliveries.len();
        for (op, reply) in ops.clone().into_iter().zip(self.world.apply(ops)) {
            match (op, reply) {
                (_, Ok(Reply::Task(TaskReply::Tasks(tasks)))) => {
                    for task in tasks {
                        assert!(self.leases.last().is_none_or(|last| last.token < task.token));
                        assert!(
                            !self.results.contains_key(&task.id),
                            "a completed task was leased again"
                        );
                        assert!([1, 600].contains(&task.payload().len()));
                        self.leases.push(task);
                    }
                }
                (Op::Task(TaskOp::Report(id, token, Report::Complete(_))), Ok(_)) => {
                    assert_eq!(
                        self.leases.iter().rfind(|task| task.id == id).unwrap().token,
                        token
                    );
                    assert_eq!(*self.results.entry(id).or_insert(token), token);
                }
                (Op::Stream(stream, StreamOp::Consumer(name, _)), Ok(Reply::Fetched(all, _))) => {
                    for delivery in all {
                        if name == STEADY {
                            let earlier = self.seen.insert(
                                (stream.clone(), delivery.message.sequence),
                                delivery.deliveries,
                            );
                            assert_eq!(earlier.unwrap_or(0) + 1, delivery.deliveries);
                        }
                        self.deliveries.push((stream.clone(), name.clone(), delivery));
                    }
                }
                _ => {}
            }
        }
        self.world.check();
        self.leases.len() + self.deliveries.len() > before
    }

    /// Completes all tasks and acknowledges all deliveries until none are left.
    fn drain(&mut self) {
        let fetch =
            |stream| on_consumer(stream, STEADY, ConsumerOp::Fetch { most: 99, max_bytes: !0 });
        loop {
            self.world.pass(40_000);
            let leases = self.leases.len();
            let ops = NAMES.map(fetch);
            let deliveries = self.deliveries.len();
            let depth = |world: &World| {
                world.view().all::<QueueRow>(b'q').map(|queue| queue.depth()).sum::<u64>()
            };
            let before = depth(&self.world);
            if !self
                .apply([&ops[..], &[Op::Task(TaskOp::Lease(demand(99, Order::Listed)))]].concat())
                && depth(&self.world) == before
            {
                return assert_eq!(before, 0, "tasks are stuck");
            }
            let complete = |task: &Task| {
                Op::Task(TaskOp::Report(task.id, task.token, Report::Complete(vec![])))
            };
            let acks = self.deliveries[deliveries..].iter().map(|(stream, name, delivery)| {
                on_consumer(stream, name, ConsumerOp::Ack(delivery.receipt(), Ack::Fenced))
            });
            self.apply(self.leases[leases..].iter().map(complete).chain(acks).collect());
        }
    }

    fn end(mut self) {
        self.world.pass(40_000);
        self.drain();
        for stream in self
            .world
            .view()
            .all::<StreamRow>(b's')
            .filter(|stream| stream.consumers.contains_key(STEADY))
        {
            let is_seen = |sequence| self.seen.contains_key(&(stream.name.clone(), sequence));
            assert!(
                self.world.messages(&stream.name).iter().all(|message| is_seen(message.sequence))
            );
        }
        let dead = self.world.tasks().into_iter().filter(|row| row.task.state == TaskState::Dead);
        let discard = dead.map(|row| TaskOp::Act(row.task.id, None, Action::Discard));
        let reset = NAMES.map(|name| TaskOp::Configure(name.into(), QueueConfig::default()));
        let delete = ["a", "b", DEAD_LETTERS].map(|name| Op::Stream(name.into(), StreamOp::Delete));
        self.apply(discard.chain(reset).map(Op::Task).chain(delete).collect());
        (0..3).for_each(|_| self.world.pass(DAY));
        let left: BTreeSet<char> = self.world.rows.keys().map(|key| key[0].into()).collect();
        assert_eq!(left, ['M', 'e'].into());
    }
}

fn demand(most: u32, order: Order) -> Demand {
    Demand { worker: "w".into(), queues: NAMES.map(Into::into).into(), most, order }
}

#[test]
fn random_histories_keep_the_invariants() {
    let usual = aether_checks::size(10, 30);
    let seeds = std::env::var("AETHER_SEEDS").map_or(usual, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let world = World::default();
        let rng = ChaCha8Rng::seed_from_u64(seed);
        let mut simulation = Simulation {
            world,
            rng,
            leases: Vec::new(),
            results: BTreeMap::new(),
            deliveries: Vec::new(),
            seen: BTreeMap::new(),
        };
        for _ in 0..200 {
            let count = 1 + simulation.below(8);
            let draw = |_| {
                if simulation.below(2) == 0 {
                    simulation.task_op().map(Op::Task)
                } else {
                    simulation.stream_op()
                }
            };
            let ops = (0..count).filter_map(draw).collect();
            simulation.apply(ops);
            simulation.world.elapsed += simulation.below(60);
        }
        simulation.end();
    }
}
