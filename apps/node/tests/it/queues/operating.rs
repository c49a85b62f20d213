//! Tests of the operator commands for queues, schedules and streams.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpStream,
    process::Output,
};

use serde_json::Value;

use super::{ok, queue};
use crate::support::{DEADLINE, Node, Running, failure, stderr, stdout, until};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Returns the stderr of a command that succeeds.
fn notes(node: &Node, arguments: &[&str]) -> String {
    let done = queue(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    stderr(&done)
}

/// Sends a request to the node's NATS listener, and returns the last line of the reply.
async fn nats(node: &Node, subject: &str, payload: &str) -> String {
    let urls = node.client.broker().await.expect("it has a broker").doors;
    let address = urls[0].strip_prefix("nats nats://").expect("it has a NATS listener");
    let mut stream = TcpStream::connect(address).expect("the server is open");
    stream.set_read_timeout(Some(DEADLINE)).expect("it is not 0");
    let publish = format!("PUB {subject} inbox {}\r\n{payload}\r\n", payload.len());
    write!(stream, "CONNECT {{}}\r\nSUB inbox 1\r\n{publish}").expect("the server reads");
    let lines = BufReader::new(stream).lines().map(|line| line.expect("the server answers"));
    lines.skip_while(|line| !line.starts_with("MSG")).nth(1).expect("the answer has a payload")
}

#[tokio::test(flavor = "multi_thread")]
async fn what_may_be_a_mistake_is_not_taken_without_a_word() {
    let node = Node::start("queue-words", &[]).await;
    ok(&node, &["create", "--members", "1"]);
    assert!(failure(&queue(&node, &words("push q x --key acme")), 2).contains("--task-key"));
    assert!(notes(&node, &words("configure q --rate 2")).contains("created the queue q"));
    assert_eq!(notes(&node, &words("configure q --rate 3")), "");
    assert!(failure(&queue(&node, &words("configure q --rate 0")), 1).contains("pause"));
    failure(&queue(&node, &words("configure q --rate nan")), 2);
    assert!(failure(&queue(&node, &["tasks", ""]), 1).contains("a name is empty"));
    assert!(notes(&node, &words("configure q --max-depth 0")).contains("rejects every push"));
    assert!(notes(&node, &words("pause q --for 0s")).contains("resumes"));

    let first = queue(&node, &["schedule", "s", "30 2 * * MON", "q", "", "--zone", "Asia/Tokyo"]);
    assert_eq!(stderr(&first), "");
    assert_eq!(stdout(&first).matches(" 02:30:00 JST").count(), 3, "{}", stdout(&first));
    let second = notes(&node, &["schedule", "s", "30 2 * * * *", "typo", ""]);
    for note in
        ["which was '30 2 * * MON'", "queue typo doesn't exist", "the first field is seconds"]
    {
        assert!(second.contains(note), "{second}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_are_read_limited_purged_and_deleted() {
    let node = Node::start("queue-streams", &["--nats", "127.0.0.1:0"]).await;
    let stream = |line: &str| ok(&node, &words(&format!("stream {line}")));
    let payloads = |line: &str| -> Vec<String> {
        let page: Vec<Value> = serde_json::from_str(&stream(&format!("{line} -o json"))).unwrap();
        page.iter().map(|message| message["payload"]["text"].as_str().unwrap().into()).collect()
    };
    ok(&node, &["create", "--members", "1"]);
    nats(&node, "$JS.API.STREAM.CREATE.orders", r#"{"name":"orders","subjects":["o.*"]}"#).await;
    for (subject, payload) in [("o.tea", "a"), ("o.jam", "b"), ("o.tea", "c"), ("o.tea", "d")] {
        assert!(nats(&node, subject, payload).await.contains("seq"));
    }
    assert_eq!(payloads("read orders --from 2 --limit 2"), ["b", "c"]);
    assert_eq!(payloads("read orders --subject *.tea"), ["a", "c", "d"]);

    let config =
        r#"{"durable_name":"bill","ack_policy":"explicit","max_deliver":1,"ack_wait":1000000}"#;
    let consumer = format!(r#"{{"stream_name":"orders","config":{config}}}"#);
    nats(&node, "$JS.API.CONSUMER.CREATE.orders.bill", &consumer).await;
    assert_eq!(nats(&node, "$JS.API.CONSUMER.MSG.NEXT.orders.bill", "1").await, "a");
    until("a dead letter", || async {
        node.client.stream("DEAD_LETTERS").await.is_ok_and(|letters| letters.messages == 1)
    })
    .await;
    let letters = stream("read DEAD_LETTERS");
    assert!(letters.contains("o.tea") && letters.contains("not acknowledged"), "{letters}");
    assert!(stream("limit DEAD_LETTERS --max-age 1h").contains("max-age 1h"));
    assert_eq!(stream("purge DEAD_LETTERS"), "1 purged\n");

    stream("limit orders --max-bytes 1MiB --max-age 1h");
    let shown = stream("limit orders --max-messages 3 --max-age none");
    for text in ["3, from 2 to 4", "max-bytes 1.00 MiB", "max-age none", "bill"] {
        assert!(shown.contains(text), "{shown}");
    }
    assert_eq!(stream("purge orders --subject o.tea --keep 1"), "1 purged\n");
    assert_eq!(payloads("read orders"), ["b", "d"]);
    for line in
        ["stream purge orders --subject o.tea --keep 1", "stream limit orders --max-messages 3"]
    {
        assert!(stderr(&queue(&node, &words(line))).contains("nothing changed"), "{line}");
    }
    for flag in ["messages", "bytes", "per-subject", "age"] {
        failure(&queue(&node, &words(&format!("stream limit orders --max-{flag} 0"))), 1);
    }
    stream("delete-consumer orders bill");
    assert!(!stream("show orders").contains("bill"));
    stream("delete orders");
    assert!(
        failure(&queue(&node, &words("stream show orders")), 1).contains("stream orders not found")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn without_a_majority_lists_are_stale_and_only_writes_are_in_doubt() {
    let node = Node::start("queue-stale", &[]).await;
    let other = Node::start("queue-stale", &[]).await;
    ok(&other, &["join", &ok(&node, &["create", "--members", "2"])]);
    until("a second voter", || async {
        let members = node.client.broker().await.unwrap().members;
        members.iter().filter(|member| member.is_voter).count() == 2
    })
    .await;
    ok(&node, &["push", "mail", "hello"]);
    drop(other);

    let mut worker = Running::start(&mut node.aether(&words("queue work mail -- cat")));
    let lines = ["list -o json", "tasks mail", "workers", "task 1", "push mail more"];
    let commands = lines.map(|line| node.aether(&words(&format!("queue {line}"))).spawn().unwrap());
    let [list, tasks, workers, read, write]: [Output; 5] =
        commands.map(|command| command.wait_with_output().unwrap());
    for done in [&list, &tasks, &workers] {
        assert!(done.status.success() && stderr(done).contains("stale"), "{}", stderr(done));
    }
    let list: Value = serde_json::from_str(&stdout(&list)).unwrap();
    assert_eq!(list["stale"], true);
    assert_eq!(list["queues"][0]["ready"], 1);
    assert!(stdout(&tasks).contains("hello"));
    assert!(!failure(&read, 4).contains("outcome"));
    assert!(failure(&write, 4).contains("the outcome is unknown"));

    let mut line = String::new();
    BufReader::new(worker.0.stderr.take().unwrap()).read_line(&mut line).unwrap();
    assert!(line.starts_with("waiting for the broker"), "{line}");
    worker.signal("TERM");
    assert!(worker.ended().await.success());
}
