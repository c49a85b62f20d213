//! The Faktory and beanstalkd listeners, and how their jobs interact with other tasks.

use std::{convert::Infallible, time::Duration};

use aether_queue::{
    beanstalkd, faktory,
    tasks::{TaskSpec, TaskState},
};
use tokio::{
    io::BufReader,
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{Client, broker::members};

/// Starts a server, and returns two connections to it.
async fn open<F>(run: impl FnOnce(TcpListener) -> F) -> (JoinSet<Infallible>, Client, Client)
where
    F: Future<Output = Infallible> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut task = JoinSet::new();
    let address = listener.local_addr().unwrap();
    task.spawn(run(listener));
    let connect = async || Client(BufReader::new(TcpStream::connect(address).await.unwrap()));
    (task, connect().await, connect().await)
}

impl Client {
    async fn ask(&mut self, command: &str) -> String {
        self.send(&format!("{command}\n")).await;
        let line = self.line().await;
        let has_body = line.starts_with("RESERVED") || (line.starts_with('$') && line != "$-1\n");
        (if has_body { self.line().await } else { line }).trim().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn faktory_accepts_fail_only_from_the_holder_and_ack_from_anyone() {
    let [(_node, broker)] = members().await;
    let (_server, mut one, mut other) =
        open(|listener| faktory::Door::new(broker.clone()).run(listener)).await;
    for (client, name) in [(&mut one, "one"), (&mut other, "other")] {
        assert_eq!(client.line().await, "+HI {\"v\":2}\n");
        assert_eq!(client.ask(&format!(r#"HELLO {{"wid":"{name}","v":2}}"#)).await, "+OK");
    }
    let job = |jid| {
        let rest = r#""jobtype":"T","args":[3.9746691147960798],"custom":{"unique_for":9999}"#;
        format!(r#"PUSH {{"jid":"{jid}",{rest}}}"#)
    };
    assert_eq!([one.ask(&job("a")).await, one.ask(&job("a")).await], ["+OK"; 2]);
    assert!(one.ask(&job("b")).await.starts_with("-NOTUNIQUE"));
    assert!(one.ask("PUSH {").await.starts_with("-ERR invalid job"));
    assert!(one.ask("FETCH default").await.contains("[3.9746691147960798]"));
    assert_eq!(other.ask(r#"FAIL {"jid":"a"}"#).await, "+OK");
    assert_eq!(broker.tasks().get(1).await.unwrap().state, TaskState::Leased);
    assert_eq!(other.ask(r#"ACK {"jid":"a"}"#).await, "+OK");
    assert_eq!(broker.tasks().get(1).await.unwrap().state, TaskState::Completed);

    let id = broker.tasks().push(TaskSpec::new("mail", "hello")).await.unwrap().id;
    assert_eq!(one.ask("FLUSH").await, "+OK");
    assert!(broker.tasks().get(1).await.is_err());
    assert!(one.ask("FETCH mail").await.contains(r#""args":["hello"]"#));
    one.ask(&format!(r#"FAIL {{"jid":"aether-task-{id}","errtype":"E","message":"m"}}"#)).await;
    assert_eq!(broker.tasks().get(id).await.unwrap().error.unwrap(), "E: m");
}

#[tokio::test(flavor = "multi_thread")]
async fn beanstalkd_drains_until_its_node_is_in_a_broker() {
    let slot = aether_queue::BrokerSlot::default();
    let (_server, mut producer, mut worker) =
        open(|listener| beanstalkd::Door::new(slot.clone()).run(listener)).await;
    assert_eq!(worker.ask("watch mail").await, "WATCHING 2");
    assert_eq!(worker.ask("reserve-with-timeout 0").await, "TIMED_OUT");
    worker.send("reserve\n").await;
    assert_eq!(producer.ask("use mail").await, "USING mail");
    assert_eq!(producer.ask("put 0 0 60 2\nhi").await, "DRAINING");
    assert_eq!(producer.ask("delete 1").await, "OUT_OF_MEMORY");

    let [(_node, broker)] = members().await;
    slot.set(Some(broker));
    assert_eq!(producer.ask("put 0 0 60 2\nhi").await, "INSERTED 1");
    assert_eq!(worker.line().await, "RESERVED 1 2\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn faktory_asks_for_its_password_first() {
    let [(_node, broker)] = members().await;
    let (_server, mut one, mut other) =
        open(|listener| faktory::Door::new(broker).password("p").run(listener)).await;
    for (client, greeting) in [(&mut one, r#"HELLO {"pwdhash":"00"}"#), (&mut other, "FLUSH")] {
        client.line().await;
        assert!(client.ask(greeting).await.starts_with("-ERR"));
        assert_eq!(client.line().await, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn beanstalkd_releases_a_job_when_its_holder_disconnects() {
    let [(_node, broker)] = members().await;
    let (_server, mut one, mut other) =
        open(|listener| beanstalkd::Door::new(broker.clone()).run(listener)).await;
    let large = format!("put 0 0 0 2000000\n{}", "x".repeat(2_000_000));
    assert_eq!(
        [one.ask(&large).await, one.ask(&"y".repeat(999)).await],
        ["JOB_TOO_BIG", "BAD_FORMAT"]
    );
    assert_eq!(one.ask("put 5 0 3600 2\nhi").await, "INSERTED 1");
    assert_eq!(
        (one.ask("reserve").await, other.ask("delete 1").await),
        ("hi".into(), "NOT_FOUND".into())
    );
    one.send("reserve\n").await;
    drop(one);
    assert_eq!(
        (other.ask("reserve").await, other.ask("bury 1 0").await),
        ("hi".into(), "BURIED".into())
    );
    assert_eq!(broker.redrive_all("default").await, Ok(1));
    let leased = broker.tasks().lease("w", &["default".into()], 1, Duration::ZERO).await.unwrap();
    assert_eq!(leased[0].payload(), b"hi");
}
