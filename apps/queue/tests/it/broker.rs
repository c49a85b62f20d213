//! Brokers on real nodes, through the library.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
    time::Duration,
};

use aether_mesh::{Node, Preset};
use aether_queue::{
    Broker, Error, Options,
    streams::{ConsumerConfig, Keep, NewMessage, Start, StreamConfig},
    tasks::{Failure, QueueConfig, Schedule, Task, TaskSpec, TaskState, Tasks, Worker},
};
use futures::future::try_join_all;
use tokio::sync::Notify;

use crate::soon;

const LONG: Duration = Duration::from_secs(50);

pub(crate) async fn members<const N: usize>() -> [(Node, Broker); N] {
    let node = Node::spawn(Preset::Local).await.unwrap();
    let first = Broker::create(&node, "test", N as u8, Options::default()).await.unwrap();
    let ticket = first.ticket(&node).await.unwrap();
    let mut all = vec![(node, first)];
    while all.len() < N {
        let node = Node::spawn(Preset::Local).await.unwrap();
        all.push((node.clone(), Broker::join(&node, &ticket, Options::default()).await.unwrap()));
    }
    for (_, broker) in &all {
        soon("all voters", broker.wait_for(|status| status.membership.voters.len() == N))
            .await
            .unwrap();
    }
    all.try_into().unwrap()
}

/// Returns a node that is connected to `other` but is not a broker member.
pub(crate) async fn beside(other: &Node) -> Node {
    let node = Node::spawn(Preset::Local).await.unwrap();
    node.dial(other.addresses().await.unwrap().remove(0)).await.unwrap();
    node
}

async fn work<F>(
    tasks: &Tasks,
    id: u64,
    handler: impl Fn(Task) -> F + Clone + Send + 'static,
) -> Task
where
    F: Future<Output = Result<Vec<u8>, Failure>> + Send + 'static,
{
    let done = async { drop(tasks.finished(id).await) };
    soon("the worker", Worker::new(tasks, ["q"]).concurrency(2).run(handler, done)).await.unwrap();
    tasks.get(id).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn deliveries_leases_and_schedules_survive_leader_failure() {
    let [(node, leader), (_, one), (_, other)] = members().await;
    let stream = leader.create_stream("s", StreamConfig::new(["s"])).await.unwrap();
    let mut config = ConsumerConfig::default();
    config.ack_wait = Duration::from_millis(100);
    stream.publish(NewMessage::new("s", "kept")).await.unwrap();
    let consumer = stream.create_consumer("c", config).await.unwrap();
    assert_eq!(consumer.fetch(1, LONG).await.unwrap()[0].deliveries, 1);
    leader.tasks().push(TaskSpec::new("q", "")).await.unwrap();
    let task = leader.tasks().lease("w", &["q".into()], 1, LONG).await.unwrap().remove(0);
    let mut each_second = Schedule::new("* * * * * *", TaskSpec::new("cron", ""));
    each_second.catches_up = true;
    leader.set_schedule("s", each_second).await.unwrap();
    node.shutdown().await;

    let again = one.stream("s").consumer("c").fetch(1, LONG).await.unwrap().remove(0);
    assert_eq!((again.deliveries, &*again.message.payload), (2, &b"kept"[..]));
    other.tasks().complete(task.lease(), "done").await.unwrap();
    assert_eq!(one.tasks().get(task.id).await.unwrap().result.unwrap(), b"done");
    let mut times = Vec::new();
    for _ in 0..3 {
        let fired = one.tasks().lease("w", &["cron".into()], 1, LONG).await.unwrap();
        times.push(fired[0].spec.at.unwrap());
    }
    assert_eq!([times[1] - times[0], times[2] - times[1]], [1000; 2]);
}

// The test runs on one thread: if the blocking handler ran on the caller's runtime, it would stop
// the lease renewals.
#[tokio::test]
async fn blocking_handler_keeps_its_lease_and_panicking_handler_fails() {
    let [(_node, broker)] = members().await;
    let mut config = QueueConfig::default();
    config.lease = Duration::from_secs(3);
    config.backoff = Duration::ZERO;
    broker.configure("q", config).await.unwrap();
    let id = broker.tasks().push(TaskSpec::new("q", "")).await.unwrap().id;
    let handler = |task: Task| async move {
        assert!(task.attempts > 1, "the first attempt panics");
        std::thread::sleep(Duration::from_secs(4));
        Ok(task.error.unwrap().into())
    };
    let task = work(&broker.tasks(), id, handler).await;
    assert!(String::from_utf8(task.result.unwrap()).unwrap().contains("first attempt"));
    assert_eq!((task.attempts, task.history.timeouts), (2, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_worker_releases_tasks_after_the_grace_period() {
    let [(_node, broker)] = members().await;
    let started = Arc::new(Notify::new());
    let tasks = broker.tasks();
    let told = Arc::clone(&started);
    let id = tasks.push(TaskSpec::new("q", "")).await.unwrap().id;
    let handler = move |_| {
        told.notify_one();
        std::future::pending()
    };
    let worker = Worker::new(&tasks, ["q"]).name("w").grace(Duration::from_millis(10));
    soon("the worker", worker.run(handler, started.notified())).await.unwrap();
    let task = tasks.get(id).await.unwrap();
    assert_eq!((task.state, task.attempts), (TaskState::Ready, 0));
    assert_eq!(broker.workers().await.unwrap()[0].name, "w");
}

#[tokio::test(flavor = "multi_thread")]
async fn non_member_works_through_the_gateway() {
    let [(node, broker)] = members().await;
    let _gateway = broker.serve_gateway(&node).await.unwrap();
    let outsider = beside(&node).await;
    let tasks = Tasks::connect(&outsider, "test");
    let large = vec![7; aether_queue::MAX_PAYLOAD];
    let id = tasks.push(TaskSpec::new("q", large.clone())).await.unwrap().id;
    let task = work(&tasks, id, |task| async move { Ok(task.spec.payload) }).await;
    assert!(task.result == Some(large));
    assert!(matches!(tasks.cancel(id).await, Err(Error::Stale(_))));
    assert!(matches!(tasks.push(TaskSpec::new("a b", "")).await, Err(Error::Invalid(_))));
    broker.shutdown().await;
    let withdrawn = async {
        while outsider.services().await.unwrap().iter().any(|service| service.health == "serving") {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon("the withdrawal", withdrawn).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_many_waiting_workers_gets_one_task() {
    let [(_node, broker)] = members().await;
    let count = AtomicU32::new(0);
    let tasks = broker.tasks();
    let queues = ["q".to_owned()];
    let lease = async |_| {
        let leased = tasks.lease("w", &queues, 1, LONG).await?;
        Ok::<_, Error>(count.fetch_add(leased.len() as u32, SeqCst))
    };
    let push = async {
        for _ in 0..50 {
            tasks.push(TaskSpec::new("q", "")).await?;
        }
        Ok(())
    };
    tokio::try_join!(try_join_all((0..50).map(lease)), push).unwrap();
    assert_eq!((count.into_inner(), broker.queue("q").await.unwrap().leased), (50, 50));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_keep_the_order_of_their_calls_and_a_reader_follows() {
    let [(node, broker)] = members().await;
    let stream = broker.create_stream("s", StreamConfig::new(["s.*"])).await.unwrap();
    let mut reader = stream.read(vec!["s.1".into()], Start::All).await.unwrap();
    let publish = |number: u32| {
        stream.publish(NewMessage::new(format!("s.{}", number % 2), number.to_string()))
    };
    try_join_all((1..=3000).map(publish)).await.unwrap();
    let mut read = Vec::new();
    while read.len() < 1500 {
        read.extend(soon("a message", reader.next()).await.unwrap());
    }
    assert!(read.iter().all(|message| message.payload == message.sequence.to_string().as_bytes()));
    assert_eq!(stream.purge("s.1", Keep::Last(2)).await, Ok(1498));
    let shown = r#"aether_queue_stream_messages{broker="test",stream="s"} 1502"#;
    assert!(node.metrics().encode().contains(shown));
    stream.delete().await.unwrap();
    assert!(matches!(soon("a message", reader.next()).await, Err(Error::NotFound(..))));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_in_flight_on_a_long_link_keep_their_order_under_a_new_leader() {
    let [(_first, leader), (node, broker), (heir, _third)] = members().await;
    let stream = broker.create_stream("s", StreamConfig::new(["s"])).await.unwrap();
    let mut at_leader = leader.stream("s").read(Vec::new(), Start::All).await.unwrap();
    let publish = |number: u64| stream.publish(NewMessage::new("s", number.to_string()));
    node.simulate_latency(Duration::from_millis(200));
    let mut calls = Vec::new();
    let publishing = async {
        for number in 1..=100 {
            calls.push(publish(number));
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    let heir = heir.secret_key().public();
    let moving = async {
        soon("a message", at_leader.next()).await.unwrap();
        leader.transfer_leadership(&heir).await.unwrap();
    };
    tokio::join!(publishing, moving);
    let stored = try_join_all(calls).await.unwrap();
    assert!(stored.iter().map(|one| one.sequence).eq(1..=100), "{stored:?}");
}
