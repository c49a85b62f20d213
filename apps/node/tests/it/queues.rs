//! `aether queue`.

mod operating;
mod workers;

use std::process::Output;

use aether_node_api::queues::{TaskDemand, TaskState};

use crate::support::{Node, Running, aether, failure, output, stderr, stdout, until};

fn queue(node: &Node, arguments: &[&str]) -> Output {
    output(&mut node.aether(&[&["queue"], arguments].concat()))
}

fn ok(node: &Node, arguments: &[&str]) -> String {
    let done = queue(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    stdout(&done)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_program_works_on_tasks_and_an_operator_sees_what_failed() {
    let node = Node::start("queue-work", &[]).await;
    assert!(failure(&queue(&node, &["list"]), 1).contains("aether queue create"));
    ok(&node, &["create", "--members", "1"]);
    assert_eq!(ok(&node, &["push", "shout", "bad \u{1b}[2J"]), "1\n");
    assert!(ok(&node, &["list"]).contains("no worker"));
    assert!(failure(&queue(&node, &["pause", "shuot"]), 1).contains("queue shuot not found"));
    assert!(failure(&queue(&node, &["work", "shout", "--", "/no/such"]), 1).contains("can't run"));

    let script = "text=$(cat); case $text in bad*) echo $text >&2; exit 65;; esac; echo $text!";
    let mut worker =
        Running::start(&mut node.aether(&["queue", "work", "shout", "--", "sh", "-c", script]));
    assert_eq!(ok(&node, &["push", "shout", "hello", "--wait", "50s"]), "hello!\n");
    let dead = ok(&node, &["tasks", "shout", "--state", "dead"]);
    assert!(dead.contains("65: bad") && !dead.contains('\u{1b}'), "{dead}");
    worker.signal("TERM");
    assert!(worker.ended().await.success());

    assert_eq!(ok(&node, &["redrive", "shout"]), "1 redriven\n");
    ok(&node, &["configure", "shout", "--max-depth", "1"]);
    assert!(ok(&node, &["configure", "shout", "--rate", "2"]).contains("2 per second"));
    assert!(failure(&queue(&node, &["push", "shout", "more"]), 1).contains("is full"));
    ok(&node, &["configure", "shout", "--max-depth", "none"]);
    failure(&queue(&node, &["push", "shout", "more", "--wait", "1ms"]), 4);
    assert!(failure(&queue(&node, &["schedule", "s", "daily", "q", ""]), 1).contains("MON-FRI"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_moves_to_another_node_and_is_recovered_with_higher_tokens() {
    let (one, two) = (Node::start("queue-move", &[]).await, Node::start("queue-move", &[]).await);
    let ticket = ok(&one, &["create", "--members", "1"]);
    ok(&one, &["push", "q", "kept"]);
    let old = one.client.status().await.unwrap().peer.to_string();
    assert!(ok(&two, &["join", &ticket, "--replace", &old]).contains("works, 1 of 1"));
    until("it has left", || async { one.client.broker().await.is_err() }).await;

    let (data, Node { program, home, .. }) = (two.data(), two);
    drop(program);
    std::fs::remove_file(data.join("api.json")).unwrap();
    let two = Node::start_in(home, "queue-move", &[]).await;
    ok(&two, &["recover"]);
    let demand = TaskDemand {
        worker: "w".into(),
        queues: vec!["q".into()],
        limit: None,
        wait_seconds: None,
    };
    let task = two.client.lease_tasks(&demand).await.unwrap().remove(0);
    assert_eq!((task.state, task.payload.text.as_deref()), (TaskState::Leased, Some("kept")));
    assert!(task.token > 1 << 32);
    assert!(failure(&queue(&two, &["create"]), 1).contains("already"));
    ok(&two, &["leave", "--force"]);
    ok(&two, &["create"]);
}

#[test]
fn a_listener_for_other_machines_needs_a_decision() {
    let home = tempfile::tempdir().unwrap();
    for (key, value, hint) in [
        ("AETHER_QUEUE__FAKTORY", "0.0.0.0:0", "queue.faktory_password"),
        ("AETHER_QUEUE__BEANSTALKD", "0.0.0.0:0", "queue.trust_network"),
        ("AETHER_NATS__ADVERTISE", "nats://host", "HOST:PORT"),
    ] {
        let check = output(aether(home.path()).args(["config", "check"]).env(key, value));
        assert!(failure(&check, 2).contains(hint));
    }
}
