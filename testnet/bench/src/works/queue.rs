//! A broker with three durable members in separate processes, compared with nats-server, RabbitMQ
//! and beanstalkd. All payloads are 256 bytes, and the clients share the servers' cores.
//!
//! - **Publishes**: acknowledged publishes, with 1 and 64 in flight, through each member in turn.
//!   Compared with a nats-server stream with three replicas and `sync_interval: always`.
//! - **Core messages**: Core NATS messages between two clients of the same member.
//! - **Tasks**: from push to stored result, with 1,024 in flight. Producers and workers are
//!   embedded in all members. Compared with publish to delivery in a three-node RabbitMQ quorum
//!   queue.
//! - **Jobs**: 256 connections put, reserve and delete jobs. Compared with a single beanstalkd
//!   without a binlog.
//!
//! The other servers are looked up in `PATH`, or given by `AETHER_NATS_SERVER`, `AETHER_BEANSTALKD`
//! and `AETHER_RABBITMQ`. Without nats-server, the goals that compare with it are not measured.

mod amqp;
pub mod backlog;
mod beanstalkd;
pub mod member;
mod nats;
mod peers;
pub mod trial;

use std::time::Duration;

use trial::{Sample, Subject, Trial};

use super::{
    Effort, replication,
    runs::{self, Figure, Runs, compare, interleave},
};
use crate::{
    process::fresh,
    report::{Report, Row},
};

const WORK: &str = "queue";
/// The size of a message, task or job.
const SIZE: usize = 256;
/// The number of tasks in flight.
const TASKS_AT_A_TIME: usize = 1024;

const BY_1: Figure<Sample> = ("by 1", "publishes/s", |sample| sample.by_1);
const BY_64: Figure<Sample> = ("by 64", "publishes/s", |sample| sample.by_64);
const CORE: Figure<Sample> = ("core", "messages/s", |sample| sample.core);
const TASKS: Figure<Sample> = ("tasks", "tasks/s", |sample| sample.tasks);
const JOBS: Figure<Sample> = ("jobs", "jobs/s", |sample| sample.jobs);

/// Runs all benchmarks of the broker.
pub async fn measure(effort: Effort, report: &mut Report) {
    use Subject::{Aether, Beanstalkd, NatsServer, RabbitMq};
    let runs = |subject| Runs::new(WORK, Trial { subject, seconds: effort.seconds(), seed: 0 });
    let mut all = [Aether, NatsServer, Beanstalkd, RabbitMq].map(runs);
    let mut loops = [64, 1].map(|in_flight| {
        let length = Duration::from_secs(effort.seconds());
        let members = trial::MEMBERS;
        Runs::new(WORK, replication::Trial { members, size: SIZE, in_flight, keys: None, length })
    });
    for _ in 0..effort.runs {
        interleave(1, &mut all, report).await;
        interleave(1, &mut loops, report).await;
    }
    let [aether, nats, beanstalkd, rabbitmq] = &all;
    let durable = format!("3 members, durable, {SIZE} B, {}", effort.describe());
    let volatile = format!("1 server, no log, {SIZE} B, {}", effort.describe());
    for (metric, figure, (name, peer), conditions) in [
        ("publishes-by-64", BY_64, ("nats-server", nats), &durable),
        ("publishes-by-1", BY_1, ("nats-server", nats), &durable),
        ("core-messages", CORE, ("nats-server", nats), &durable),
        ("tasks-beside-rabbitmq", TASKS, ("rabbitmq", rabbitmq), &durable),
        ("jobs-by-256", JOBS, ("beanstalkd", beanstalkd), &volatile),
    ] {
        let base = peer.row(name, metric, conditions, figure);
        compare(report, base, [aether.row("aether", metric, &durable, figure)]);
    }
    let bare = [("bare-publishes-by-64", BY_64), ("bare-publishes-by-1", BY_1)];
    for ((metric, figure), bare) in bare.into_iter().zip(&loops) {
        let row = bare.row(replication::SUBJECT, metric, &durable, replication::RATE);
        compare(report, nats.row("nats-server", metric, &durable, figure), [row]);
    }
    let wanted = Row::new(WORK, "wanted", "tasks", TASKS.1, Some(10_000.0));
    compare(report, Some(wanted), [aether.row("aether", "tasks", &durable, TASKS)]);
}

impl runs::Trial for Trial {
    type Sample = Sample;

    async fn run(&self, seed: u64) -> anyhow::Result<Sample> {
        fresh(WORK, &Self { seed, ..self.clone() }).await
    }

    fn is_peer(&self) -> bool {
        self.subject != Subject::Aether
    }
}
