//! What `aether doctor` says about queues, from the node's own replica of the broker.

use std::time::Duration;

use aether_node_api::diagnosis::Finding;
use aether_node_frame::{
    findings::{info, limited, problem},
    terminal::output::quote,
};
use aether_queue::{
    Broker,
    tasks::{QueueStatus, Stall},
};

use crate::raft::Registry;

/// How long a task may wait for a worker to appear before that is a problem.
const PATIENCE: Duration = Duration::from_secs(10);

pub(super) async fn diagnose(brokers: &Registry<Broker>) -> Vec<Finding> {
    // A broker that is not running has a finding of its own.
    let Ok((_, Ok(broker))) = brokers.single() else { return Vec::new() };
    let queues = broker.with_stale_reads().queues().await.unwrap_or_default();
    let of_queues = queues.iter().flat_map(|queue| [stalled(queue), full(queue), dead(queue)]);
    limited(of_queues.flatten().collect(), "aether queue list")
}

fn tasks(count: u64) -> String {
    format!("{count} {}", if count == 1 { "task" } else { "tasks" })
}

/// Rate and concurrency limits and delays hold tasks back on purpose, and aren't reported.
fn stalled(queue: &QueueStatus) -> Option<Finding> {
    let name = quote(&queue.name);
    let waiting = queue.ready + queue.waiting;
    let (hinders, why, advice) = match queue.stall? {
        Stall::Paused => {
            (waiting > 0, "the queue is paused", format!("run `aether queue resume {name}`"))
        }
        Stall::NoWorker => (
            queue.oldest >= PATIENCE,
            "no worker is polling the queue",
            format!("start one, for example with `aether queue work {name} -- PROGRAM`"),
        ),
        // Workers that hold tasks may just have long ones.
        Stall::IdleWorkers => (
            queue.leased == 0,
            "the workers have taken none for a minute",
            "see `aether queue workers`: restart those that are stuck, or start more".to_owned(),
        ),
        _ => return None,
    };
    let says = format!("{}: {} waiting, and {why}", queue.name, tasks(waiting));
    Some(Finding { hinders, ..info("queue", &says, Some(&advice)) })
}

fn full(queue: &QueueStatus) -> Option<Finding> {
    let depth = queue.ready + queue.waiting + queue.delayed + queue.leased;
    let limit = queue.config.max_depth.filter(|limit| depth >= *limit)?;
    let says = format!("{}: full at {}, so new ones are refused", queue.name, tasks(limit));
    let name = quote(&queue.name);
    let advice = format!("add workers, or run `aether queue configure {name} --max-depth COUNT`");
    Some(problem("queue", &says, Some(&advice)))
}

/// Dead tasks hold nothing up, and stay until somebody looks at them.
fn dead(queue: &QueueStatus) -> Option<Finding> {
    let name = quote(&queue.name);
    let says = format!("{}: {} failed for good", queue.name, tasks(queue.dead));
    let advice = format!(
        "see why with `aether queue tasks {name} --state dead`, and retry with `aether queue \
         redrive {name}`"
    );
    (queue.dead > 0).then(|| info("queue", &says, Some(&advice)))
}
