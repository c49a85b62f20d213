//! `aether drain` and `aether health`.

use crate::support::{Node, aether, failure, output, stderr, stdout, until};

fn run(node: &Node, line: &str) -> std::process::Output {
    output(&mut node.aether(&line.split(' ').collect::<Vec<_>>()))
}

fn ok(node: &Node, line: &str) -> String {
    let done = run(node, line);
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

/// Waits until a drain times out for this reason.
async fn until_held(node: &Node, flags: &str, why: &str) {
    let line = format!("drain {flags}--timeout 1s");
    until(why, || async { failure(&run(node, &line), 4).contains(why) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_never_costs_a_store_its_majority() {
    let (a, b) = Node::pair("drain").await;
    let seed = a.client.status().await.unwrap().addresses[0].to_string();
    let mut c = Node::start("drain", &["--seed", &seed]).await;
    let ticket = ok(&a, "kv create");
    until_held(&a, "--leave ", "the last member").await;
    ok(&b, &format!("kv join {ticket}"));
    until_held(&a, "", "store default: it can't spare this node").await;
    ok(&c, &format!("kv join {ticket}"));
    ok(&a, "kv put key value");
    assert_eq!(ok(&a, "drain --timeout 60s"), "this node may be stopped");

    let map = ok(&b, "kv map create carts --shards 1 --replicas 1");
    ok(&a, &format!("kv map join {map}"));
    ok(&b, "kv map put carts key value");
    ok(&b, "drain --leave --timeout 60s");
    ok(&b, "drain --leave --timeout 60s");
    until("b to have left", || async { b.client.replication().await.unwrap().is_empty() }).await;
    drop(b);
    assert_eq!(ok(&a, "kv map get carts key"), "value");
    assert_eq!(ok(&c, "kv get key"), "value");

    until("readiness", || async { run(&a, "health").status.success() }).await;
    c.program.signal("KILL");
    c.program.ended().await;
    until("the loss of the majority", || async { !run(&a, "health").status.success() }).await;
    assert!(failure(&run(&a, "health"), 1).contains("no majority"));
    assert_eq!(ok(&a, "health --live"), "ok");
    assert_eq!(ok(&a, "health --local"), "ok");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_validator_is_held_but_a_follower_is_not() {
    let (validator, follower) = Node::pair("drain-group").await;
    ok(&validator, "group create books --validators 1");
    until("the start", || async { run(&validator, "group put books a 1").status.success() }).await;
    ok(&follower, &format!("group join {}", ok(&validator, "group ticket books")));
    until_held(&validator, "", "group books: the other connected validators").await;
    ok(&follower, "drain --timeout 60s");
}

#[test]
fn no_node_is_not_healthy() {
    let home = tempfile::tempdir().unwrap();
    failure(&output(aether(home.path()).arg("health")), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_an_only_copy_may_not_go() {
    let (a, b) = Node::pair("drain-copies").await;
    std::fs::write(a.home.path().join("file"), "mine").unwrap();
    let blob = ok(&a, "blob add file");
    ok(&a, "space create notes");
    ok(&a, "attachment put notes file file");
    let map = ok(&a, "pmap create carts --replicas 1");
    ok(&a, "pmap serve carts");
    ok(&a, "pmap put carts key 7");
    // A copy that may be evicted doesn't count.
    ok(&b, &format!("blob get {blob}"));
    let restart = run(&a, "drain");
    assert_eq!(stdout(&restart).trim(), "this node may be restarted, but keep its data folder");
    for what in [&blob, "space notes", "map carts"] {
        assert!(stderr(&restart).contains(what), "{}", stderr(&restart));
        until_held(&a, "--leave ", what).await;
    }

    ok(&b, &format!("blob pin {blob}"));
    ok(&b, &format!("space join {}", ok(&a, "space ticket notes")));
    ok(&b, &format!("pmap join {}", ok(&a, &format!("pmap ticket {map}"))));
    ok(&b, "pmap serve carts");
    assert_eq!(ok(&a, "drain --leave --timeout 100s"), "this node may be stopped");
    // Nor does the copy of a node that leaves.
    assert!(stderr(&run(&b, "drain")).contains(&blob));
    drop(a);
    assert_eq!(ok(&b, "pmap get carts key"), "7");
    ok(&b, "attachment get notes file copy");
}
