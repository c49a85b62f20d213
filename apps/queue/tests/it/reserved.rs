//! The names that only jobs and pipelines may use.

use std::{fmt::Debug, io::Cursor, time::Duration};

use aether_mesh::{Node, Preset};
use aether_queue::{
    Backup, Broker, BrokerSlot, Error, Options,
    streams::{Keep, NewMessage, StreamConfig},
    tasks::{QueueConfig, Schedule, Task, TaskSpec, TaskState, Tasks},
};
use futures::TryStreamExt as _;

use crate::{
    broker::{beside, members},
    jetstream::start_server,
    soon,
};

const STREAM: &str = "$AETHER_LOG";
const SUBJECT: &str = "$AETHER.log";
const QUEUE: &str = "$AETHER.work";
const HOUR: Duration = Duration::from_secs(3600);

/// Stores a message and leases a task under reserved names.
async fn fill(broker: &Broker) -> Task {
    let broker = broker.with_reserved_names();
    let stream = broker.create_stream(STREAM, StreamConfig::new([SUBJECT])).await.unwrap();
    stream.publish(NewMessage::new(SUBJECT, "record")).await.unwrap();
    let mut spec = TaskSpec::new(QUEUE, "plan");
    spec.lease = Some(HOUR);
    broker.tasks().push(spec).await.unwrap();
    soon("a lease", broker.tasks().lease("planner", &[QUEUE.into()], 1, HOUR))
        .await
        .unwrap()
        .remove(0)
}

async fn assert_intact(broker: &Broker, task: &Task) {
    let broker = broker.with_reserved_names();
    assert_eq!(broker.stream(STREAM).status().await.unwrap().messages, 1);
    assert_eq!(broker.tasks().get(task.id).await.unwrap().state, TaskState::Leased);
}

#[track_caller]
fn assert_reserved(outcome: Result<impl Debug, Error>) {
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains("are reserved"), "{error}");
}

#[track_caller]
fn assert_hidden(outcome: Result<impl Debug, Error>) {
    assert!(matches!(outcome, Err(Error::NotFound(..))), "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn ordinary_handles_neither_see_nor_change_reserved_names() {
    let [(node, broker)] = members().await;
    let task = fill(&broker).await;

    let stream = broker.stream(STREAM);
    assert_reserved(stream.publish(NewMessage::new(SUBJECT, "other")).await);
    assert_reserved(stream.purge(">", Keep::Nothing).await);
    assert_reserved(stream.update(StreamConfig::new(["other"])).await);
    assert_reserved(stream.delete().await);
    assert_reserved(broker.create_stream("mine", StreamConfig::new(["$AETHER.new"])).await);
    assert_hidden(stream.get(1).await);
    assert_reserved(broker.pause(QUEUE, HOUR).await);
    assert_reserved(broker.configure(QUEUE, QueueConfig::default()).await);
    let schedule = Schedule::new("@daily", TaskSpec::new(QUEUE, ""));
    assert_reserved(broker.set_schedule("daily", schedule).await);
    assert_hidden(broker.discard(task.id).await);
    assert_hidden(broker.discard_all(QUEUE, TaskState::Leased).await);
    assert_eq!(broker.streams().await.unwrap(), []);
    assert_eq!(broker.queues().await.unwrap(), []);
    assert_eq!(broker.workers().await.unwrap(), []);

    let _gateway = broker.serve_gateway(&node).await.unwrap();
    let outside = beside(&node).await;
    // The ready task of an ordinary queue makes the lease request reach the log.
    broker.tasks().push(TaskSpec::new("mail", "$AETHER")).await.unwrap();
    for tasks in [broker.tasks(), Tasks::connect(&outside, "test")] {
        assert_reserved(tasks.push(TaskSpec::new(QUEUE, "")).await);
        assert_reserved(tasks.lease("other", &[QUEUE.into(), "mail".into()], 1, HOUR).await);
        assert_hidden(tasks.get(task.id).await);
        assert_hidden(tasks.cancel(task.id).await);
        assert_hidden(tasks.complete(task.lease(), "").await);
    }
    assert_intact(&broker, &task).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lags_tells_reserved_tasks_from_others() {
    let [(_first, leader), (_second, follower)] = members().await;
    let producer = leader.with_reserved_names().tasks();
    for _ in 0..20 {
        let reserved = producer.push(TaskSpec::new(QUEUE, ""));
        let ordinary = producer.push(TaskSpec::new("mail", ""));
        let ids = [reserved.await.unwrap().id, ordinary.await.unwrap().id];
        let outcomes = tokio::join!(follower.discard(ids[0]), follower.discard(ids[1]));
        assert_hidden(outcomes.0);
        outcomes.1.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nats_clients_find_no_reserved_stream() {
    let [(node, broker)] = members().await;
    let task = fill(&broker).await;
    let server = start_server((node, broker.clone())).await;
    let mut client = server.client("SUB inbox 1\n").await;
    assert_eq!(client.call("STREAM.NAMES", "").await["total"], 0);
    assert_eq!(client.call("INFO", "").await["streams"], 0);
    for call in ["INFO", "PURGE", "DELETE"] {
        assert!(client.call(&format!("STREAM.{call}.{STREAM}"), "").await["error"].is_object());
    }
    client.flush(&format!("PUB {SUBJECT} 1\nx\n")).await;
    assert_intact(&broker, &task).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_keep_reserved_names() {
    let [(_node, broker)] = members().await;
    let task = fill(&broker).await;
    let chunks: Vec<_> = broker.backup().await.unwrap().try_collect().await.unwrap();
    let backup = Backup::check(Cursor::new(chunks.concat())).unwrap();
    let node = Node::spawn(Preset::Local).await.unwrap();
    let restored = Broker::restore(&node, ("test", 1), backup, Options::default()).await.unwrap();
    assert_intact(&restored, &task).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_tells_its_watchers() {
    let [(_node, broker)] = members().await;
    let slot = BrokerSlot::default();
    let mut watcher = slot.watch();
    slot.set(Some(broker));
    soon("a change", watcher.changed()).await.unwrap();
    assert!(watcher.borrow().is_some());
}
