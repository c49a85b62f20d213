//! `aether kv`, and the etcd-compatible API of a running node.

use std::process::Output;

use aether_node_api::replication::{Replication, ReplicationState};
use serde_json::{Value, json};

use crate::support::{Node, aether, failure, http, output, stderr, stdout, until};

const ETCD: [&str; 2] = ["--etcd", "127.0.0.1:0"];

fn kv(node: &Node, arguments: &[&str]) -> Output {
    output(&mut node.aether(&[&["kv"], arguments].concat()))
}

fn ok(node: &Node, arguments: &[&str]) -> String {
    let done = kv(node, arguments);
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
    stdout(&done)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_replaced_by_one_command_and_its_etcd_api_follows() {
    let (one, two) = (Node::start("stores", &ETCD).await, Node::start("stores", &ETCD).await);
    assert!(failure(&kv(&one, &["get", "a"]), 1).contains("aether kv create"));
    let ticket = ok(&one, &["create", "--members", "1"]);
    assert!(failure(&kv(&one, &["create"]), 1).contains("already"));
    ok(&one, &["put", "a/b c", "-1"]);
    assert!(failure(&kv(&one, &["leave"]), 1).contains("last member"));
    assert!(failure(&kv(&two, &["join", &ticket[..40]]), 1).contains("copy all of it"));
    ok(&two, &["join", &ticket]);
    assert!(failure(&kv(&two, &["recover"]), 1).contains("needs no recovery"));

    let old = one.client.status().await.unwrap().peer.to_string();
    let status = ok(&two, &["join", &ticket, "--replace", &old]);
    assert!(status.contains("works, 1 of 1 voters up") && !status.contains(&old), "{status}");
    assert_eq!(ok(&two, &["get", "a/b c"]), "-1");
    until("it has left", || async { one.client.stores().await.unwrap().stores.is_empty() }).await;

    let address = two.client.store("default").await.unwrap().doors.remove(0);
    let request = http().post(format!("{address}/v3/kv/range")).json(&json!({"key": "YS9iIGM="}));
    let found: Value = request.send().await.unwrap().json().await.unwrap();
    assert_eq!(found["kvs"][0]["value"], "LTE=");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_founded_with_one_voter_gets_three_and_outlives_its_founder() {
    let run = |node: &Node, line: &str| output(&mut node.aether(&Vec::from_iter(line.split(' '))));
    let done = |node: &Node, line: &str| {
        let done = run(node, line);
        assert!(done.status.success(), "{line}: {}", stderr(&done));
        stdout(&done).trim().to_owned()
    };
    let founder = Node::start("growth", &[]).await;
    let others = [Node::start("growth", &[]).await, Node::start("growth", &[]).await];
    for (command, create) in
        [("kv", "--members 1"), ("queue", "--members 1"), ("kv map", "m --shards 2 --replicas 1")]
    {
        let ticket = done(&founder, &format!("{command} create {create}"));
        others.iter().for_each(|node| drop(done(node, &format!("{command} join {ticket}"))));
    }
    assert!(failure(&run(&others[0], "kv voters 3"), 1).contains("only the leader"));
    for line in ["kv voters 3", "queue voters 3", "kv map replicas m 3"] {
        done(&founder, line);
    }
    until("three voters of everything", || async {
        let map = founder.client.shardmap("m").await.unwrap();
        let all = others[0].client.replication().await.unwrap();
        let is_whole = |health: &Replication| {
            health.state == ReplicationState::Healthy
                && health.members.iter().filter(|member| member.is_voter).count() == 3
        };
        map.shards.iter().all(|shard| shard.replicas.len() == 3) && all.iter().all(is_whole)
    })
    .await;
    assert!(failure(&run(&founder, "kv voters 1"), 1).contains("remove members first"));
    assert!(failure(&run(&founder, "kv map replicas m 1"), 1).contains("only be raised"));

    drop(founder);
    let puts = ('a'..='f').map(|key| format!("kv map put m {key} 1"));
    for line in puts.chain(["kv put a 1".to_owned(), "queue push q task".to_owned()]) {
        until(&line, || async { run(&others[0], &line).status.success() }).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_survives_a_kill_and_its_backup_restores() {
    let node = Node::start("stores-backup", &[]).await;
    ok(&node, &["create", "shop", "--members", "1"]);
    ok(&node, &["put", "-s", "shop", "tea", "12"]);
    ok(&node, &["backup", "-s", "shop", "saved"]);
    ok(&node, &["put", "-s", "shop", "tea", "11"]);
    let (data, Node { program, home, .. }) = (node.data(), node);
    drop(program);
    std::fs::remove_file(data.join("api.json")).unwrap();

    let node = Node::start_in(home, "stores-backup", &[]).await;
    ok(&node, &["restore", "saved", "copy", "--members", "1"]);
    assert_eq!(["shop", "copy"].map(|store| ok(&node, &["get", "-s", store, "tea"])), ["11", "12"]);
    // The node is the only member, as it would be after an interrupted recovery.
    ok(&node, &["recover", "-s", "copy"]);
    ok(&node, &["delete", "-s", "copy", "tea"]);
    failure(&kv(&node, &["get", "-s", "copy", "tea"]), 1);
    ok(&node, &["leave", "-s", "copy", "--force"]);
    assert!(!ok(&node, &["list"]).contains("copy"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sharded_map_spreads_splits_and_is_drained_by_one_command() {
    let (one, two) = (Node::start("shards", &[]).await, Node::start("shards", &[]).await);
    assert!(failure(&kv(&one, &["map", "get", "carts", "a"]), 1).contains("kv map create"));
    assert!(
        failure(&kv(&one, &["map", "create", "carts", "--shards", "0"]), 1).contains("1 to 256")
    );
    let ticket = ok(&one, &["map", "create", "carts", "--shards", "2", "--replicas", "1"]);
    for key in ["{ada}/tea", "{ada}/milk", "other"] {
        ok(&one, &["map", "put", "carts", key, "1"]);
    }
    let old = one.client.status().await.unwrap().peer.to_string();
    assert!(failure(&kv(&one, &["map", "drain", "carts", &old]), 1).contains("add a node first"));
    assert!(failure(&kv(&two, &["join", &ticket]), 1).contains("kv map join"));
    assert!(ok(&two, &["map", "join", &ticket]).contains("settled"));
    ok(&two, &["map", "split", "carts", "0"]);
    ok(&one, &["map", "drain", "carts", &old]);
    assert!(!ok(&one, &["map", "list"]).contains("carts"));
    assert_eq!(two.client.shardmap("carts").await.unwrap().shards.len(), 3);

    let (data, Node { program, home, .. }) = (two.data(), two);
    drop(program);
    std::fs::remove_file(data.join("api.json")).unwrap();
    let two = Node::start_in(home, "shards", &[]).await;
    assert_eq!(ok(&two, &["map", "get", "carts", "other"]), "1");
    let keys = ok(&two, &["map", "keys", "carts", "{ada}"]);
    assert_eq!(keys.lines().collect::<Vec<_>>(), ["{ada}/milk", "{ada}/tea"]);
    ok(&two, &["map", "delete", "carts", "other"]);
    failure(&kv(&two, &["map", "get", "carts", "other"]), 1);
    ok(&two, &["map", "forget", "carts"]);
    assert!(!ok(&two, &["map", "list"]).contains("carts"));
}

#[test]
fn a_listener_for_other_machines_needs_a_decision() {
    let home = tempfile::tempdir().unwrap();
    for (address, hint) in [("0.0.0.0:0", "kv.client_ca"), ("localhost", "expected IP:PORT")] {
        let check =
            output(aether(home.path()).args(["config", "check"]).env("AETHER_KV__ETCD", address));
        assert!(failure(&check, 2).contains(hint));
    }
}
