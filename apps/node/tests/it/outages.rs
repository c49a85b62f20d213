//! Tests of stores, sharded maps and the broker under node and disk failures.

use std::{fs, process::Output};

use aether_node_api::replication::{ReplicaState, Replication, ReplicationKind, ReplicationState};
use aether_store::{Batch, Durability, Options, Store};
use tempfile::TempDir;

use crate::support::{Node, data, failure, http, output, stderr, stdout, until};

fn run(node: &Node, line: &str) -> Output {
    output(&mut node.aether(&line.split_whitespace().collect::<Vec<_>>()))
}

fn ok(node: &Node, line: &str) -> String {
    let done = run(node, line);
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done)
}

async fn peer(node: &Node) -> String {
    node.client.status().await.expect("it runs").peer.to_string()
}

/// Starts a node in `home`, with `beside` as its seed.
async fn start(home: TempDir, beside: &Node) -> Node {
    let status = beside.client.status().await.expect("it runs");
    let seed = status.addresses[0].to_string();
    Node::start_in(home, &status.mesh.name, &["--seed", &seed]).await
}

async fn new_node(beside: &Node) -> Node {
    start(tempfile::tempdir().expect("there is room"), beside).await
}

/// Kills a node, and returns its folder.
fn kill(Node { program, home, .. }: Node) -> TempDir {
    drop(program);
    fs::remove_file(data(home.path()).join("api.json")).expect("it has run");
    home
}

/// Kills a node, deletes all its data except its key, and returns its folder.
fn wipe(node: Node) -> TempDir {
    let home = kill(node);
    fs::remove_dir_all(data(home.path()).join("store")).expect("it has run");
    home
}

/// Waits until a wiped node has learned from its peers that it was a member.
async fn until_told_of_loss(node: &Node, advice: &str) {
    until(advice, || async { stdout(&run(node, "doctor")).contains(advice) }).await;
    assert_eq!(run(node, "doctor").status.code(), Some(5));
    assert!(failure(&run(node, "health"), 1).contains("a copy that this node lacks"));
    ok(node, "health --local");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_left_under_an_earlier_release_is_ready() {
    let ([first, _second, third], _) = three("outages-left", "kv create", "kv join").await;
    ok(&third, "kv leave --force");
    let home = kill(third);
    let store = Store::open(data(home.path()).join("store"), Options::default()).unwrap();
    let mut batch = Batch::new();
    let departures = store.keyspace("departures").unwrap();
    for row in departures.prefix(b"") {
        batch.remove(&departures, &row.unwrap().0[..]);
    }
    store.commit(batch, Durability::Synced).await.unwrap();
    drop((departures, store));

    let third = start(home, &first).await;
    third.until_logged("a peer counts on a copy that this node lacks").await;
    assert_eq!(probe(&third, "/health/ready").await, 200);
    assert!(stdout(&run(&third, "doctor")).contains("otherwise remove this node there"));
}

/// Starts three nodes, runs `create` on the first and `join` on the others. Returns the ticket too.
async fn three(mesh: &str, create: &str, join: &str) -> ([Node; 3], String) {
    let first = Node::start(mesh, &[]).await;
    let ticket = ok(&first, create);
    let (second, third) = tokio::join!(new_node(&first), new_node(&first));
    for node in [&second, &third] {
        ok(node, &format!("{join} {ticket}"));
    }
    ([first, second, third], ticket)
}

/// Returns the health of the node's only replicated resource.
async fn health(node: &Node) -> Replication {
    node.client.replication().await.expect("it runs").remove(0)
}

async fn until_state(node: &Node, state: ReplicationState) {
    until(&format!("the state {state}"), || async { health(node).await.state == state }).await;
}

async fn probe(node: &Node, path: &str) -> u16 {
    let response = http().get(format!("{}{path}", node.client.url())).send().await;
    response.expect("it runs").status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn status_follows_the_copies_and_the_founders_ticket_outlives_the_founder() {
    let ([a, b, c], ticket) = three("outages-status", "kv create", "kv join").await;
    until_state(&b, ReplicationState::Healthy).await;
    ok(&a, "kv put tea 1");

    // Restart the founder without its data. It is the only node listed in the ticket.
    let (founder, other) = (peer(&a).await, peer(&c).await);
    let a = start(wipe(a), &b).await;
    until("the lost copy to show", || async {
        let health = health(&b).await;
        let is_lost = health.members.iter().any(|member| member.state == ReplicaState::NoCopy);
        is_lost && health.state == ReplicationState::Degraded
    })
    .await;
    let members = health(&b).await.members;
    assert!(members.iter().all(|member| !member.may_stop || member.peer.to_string() == founder));
    let store = b.client.store("default").await.unwrap();
    assert!(store.members.iter().all(|member| !member.is_up || member.peer.to_string() != founder));
    assert!(ok(&b, "status").contains("store default is degraded"));
    let status: serde_json::Value = serde_json::from_str(&ok(&b, "status -o json")).unwrap();
    assert_eq!(status["replication"][0]["state"], "degraded");
    assert_eq!(run(&b, "doctor").status.code(), Some(5));
    let refusal = failure(&run(&b, &format!("kv remove {other}")), 1);
    assert!(refusal.contains(&founder) && !refusal.contains("unknown"), "{refusal}");

    until_told_of_loss(&a, "`aether kv join TICKET`").await;
    ok(&a, &format!("kv join {ticket}"));
    until("readiness", || async { probe(&a, "/health/ready").await == 200 }).await;
    let store = a.client.store("default").await.unwrap();
    assert_eq!(store.members.iter().filter(|member| member.is_self && member.is_voter).count(), 1);
    ok(&a, &format!("kv move-leader {founder}"));
    ok(&a, "kv confirm-time");
    assert_eq!(ok(&a, "kv get tea"), "1");
    until("readiness", || async { probe(&a, "/health/ready").await == 200 }).await;

    drop((b, c));
    // A node that has no peers is unready too, so the reason matters.
    until("unreadiness", || async {
        let reasons = a.client.health().await.unwrap().reasons;
        reasons.iter().any(|reason| reason.contains("a store has no majority"))
    })
    .await;
    assert_eq!(probe(&a, "/health/ready").await, 503);
    assert_eq!(probe(&a, "/health/live").await, 200);
    assert!(ok(&a, "kv status").contains("no leader: 1 of 3 voters are up"));
    assert!(!failure(&run(&a, "kv get tea"), 4).contains("unknown"));
    assert!(failure(&run(&a, "kv leave"), 4).contains("leave --force"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_member_saves_and_recovers_and_the_others_stop_when_they_return() {
    let ([a, mut b, c], old_ticket) = three("outages-recover", "kv create", "kv join").await;
    ok(&a, "kv put tea 1");
    assert_eq!(ok(&b, "kv get tea"), "1");
    // The copy of a killed member may lack what it had just applied, and this one is saved below.
    b.program.signal("TERM");
    b.program.ended().await;
    let lost = [b.home, kill(c)];
    let saved = run(&a, "kv backup last");
    assert!(stdout(&saved).contains("1 keys") && stderr(&saved).contains("may lack"), "{saved:?}");
    let ticket = ok(&a, "kv recover");
    ok(&a, "kv put tea 2");

    let [b, c] = lost;
    let (b, c) = tokio::join!(start(b, &a), start(c, &a));
    for node in [&b, &c] {
        until_state(node, ReplicationState::Stopped).await;
        assert!(failure(&run(node, "kv put tea 3"), 1).contains("superseded"));
    }
    assert!(failure(&run(&b, "kv recover"), 1).contains("already recovered or restored"));
    ok(&c, &format!("kv join {ticket}"));
    assert_eq!(ok(&c, "kv get tea"), "2");
    let late = new_node(&a).await;
    assert!(failure(&run(&late, &format!("kv join {old_ticket}")), 1).contains("superseded"));

    // Restart a member of the old store with no other node running. It remembers that the store was
    // superseded and stays stopped, and its copy can still be backed up.
    let home = kill(b);
    drop((a, c, late));
    let b = Node::start_in(home, "outages-recover", &[]).await;
    let health = health(&b).await;
    assert!(health.summary.contains("superseded") && health.members.is_empty());
    assert!(ok(&b, "kv backup old").contains("1 keys"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_replaces_a_store_only_when_asked_and_only_with_a_good_backup() {
    let (a, b) = Node::pair("outages-restore").await;
    let ticket = ok(&a, "kv create --store shop --members 2");
    ok(&b, &format!("kv join {ticket} --replace {}", peer(&new_node(&a).await).await));
    ok(&a, "kv put -s shop tea 1");
    let backup = run(&a, "kv backup -s shop -").stdout;
    fs::write(a.home.path().join("good"), &backup).unwrap();
    fs::write(a.home.path().join("cut"), &backup[..backup.len() - 1]).unwrap();
    ok(&a, "kv put -s shop tea 2");

    assert!(ok(&a, "kv verify good").contains("1 keys"));
    assert!(failure(&run(&a, "queue verify good"), 1).contains("aether kv backup 1"));
    assert!(failure(&run(&a, "kv restore good --store shop"), 1).contains("--replace"));
    assert!(failure(&run(&a, "kv restore cut shop --replace"), 1).contains("truncated or corrupt"));
    assert_eq!(ok(&b, "kv get -s shop tea"), "2");

    let ticket = ok(&a, "kv restore good shop --replace --members 2");
    until_state(&b, ReplicationState::Stopped).await;
    ok(&b, &format!("kv join {ticket}"));
    assert_eq!(ok(&b, "kv get -s shop tea"), "1");

    let other = ok(&a, "kv create twice");
    assert!(stderr(&run(&b, "kv create twice")).contains("another store named twice"));
    assert!(failure(&run(&b, &format!("kv join {other}")), 1).contains("--store twice --force"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mesh_gets_one_broker_which_is_restored_with_its_tasks() {
    let (a, b) = Node::pair("outages-broker").await;
    let ticket = ok(&a, "queue create --members 2");
    assert!(failure(&run(&b, "queue create"), 1).contains(&peer(&a).await));
    assert!(failure(&run(&b, &format!("kv join {ticket}")), 1).contains("aether queue join"));
    ok(&b, &format!("queue join {ticket}"));
    ok(&a, "queue push jobs kept");
    assert!(ok(&b, "queue backup saved").contains("1 queues and 1 tasks"));
    let dropped: u64 = ok(&a, "queue push jobs dropped").trim().parse().unwrap();

    let mut numbers = vec![dropped];
    for _ in 0..2 {
        let ticket = ok(&b, "queue restore saved --replace --members 2");
        until_state(&a, ReplicationState::Stopped).await;
        ok(&a, &format!("queue join {ticket}"));
        let tasks = ok(&a, "queue tasks jobs -o json");
        assert!(tasks.contains("kept") && !tasks.contains("dropped"), "{tasks}");
        numbers.push(ok(&a, "queue push jobs dropped").trim().parse().unwrap());
    }
    assert!(numbers.is_sorted_by(|earlier, later| earlier < later), "{numbers:?}");

    // The status reports a member that is down even when the broker is also full.
    ok(&b, "queue quota 1");
    drop(a);
    let status = ok(&b, "queue status");
    assert!(status.contains("1 of 2 voters are up") && status.contains("; full"), "{status}");
}

const KEYS: usize = 8;

fn fill_map(node: &Node) {
    (0..KEYS).for_each(|key| _ = ok(node, &format!("kv map put carts key{key} value")));
}

fn count_keys(node: &Node) -> usize {
    ok(node, "kv map keys carts").lines().count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_map_keeps_its_keys_when_nodes_get_new_disks_in_turn() {
    let ([a, b, c], ticket) =
        three("outages-disks", "kv map create carts --shards 4", "kv map join").await;
    fill_map(&a);
    let c = start(wipe(c), &a).await;
    until("the lost copies to show", || async {
        !a.client.shardmap("carts").await.unwrap().is_settled
    })
    .await;
    until_told_of_loss(&c, "`aether kv map ticket carts`").await;
    ok(&c, &format!("kv map join {ticket}"));
    // Wipe the next node's disk immediately.
    let a = start(wipe(a), &b).await;
    ok(&a, &format!("kv map join {ticket}"));
    drop(b);
    until("the map to work", || async { run(&c, "kv map keys carts").status.success() }).await;
    assert_eq!(count_keys(&c), KEYS);
    drop(a);
    let late = new_node(&c).await;
    failure(&run(&late, &format!("kv map join {ticket} --timeout 1s")), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_map_is_saved_and_recovered_by_its_last_node_and_restored() {
    let ([a, b, c], _) =
        three("outages-map", "kv map create carts --shards 2", "kv map join").await;
    fill_map(&a);
    assert!(failure(&run(&a, "kv map recover carts"), 1).contains("the map is available"));
    let b = kill(b);
    drop(c);
    assert!(
        ok(&a, "kv map status carts").contains("no majority for the shard table, nor for 2 of 2")
    );
    assert!(ok(&a, "kv map backup carts last").contains(&format!("{KEYS} keys")));
    let ticket = ok(&a, "kv map recover carts");
    assert!(failure(&run(&a, "kv map recover carts"), 1).contains("is already being recovered"));
    until_state(&a, ReplicationState::Degraded).await;
    ok(&a, "kv map put carts later value");

    let b = start(b, &a).await;
    until_state(&b, ReplicationState::Stopped).await;
    ok(&b, &format!("kv map join {ticket}"));
    assert_eq!(count_keys(&b), KEYS + 1);

    let ticket = ok(&a, "kv map restore carts last --replace");
    until_state(&b, ReplicationState::Stopped).await;
    ok(&b, &format!("kv map join {ticket}"));
    assert_eq!(count_keys(&b), KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_joining_a_map_when_it_was_recovered_is_told_to_join_again() {
    let (a, b) = Node::pair("outages-joining").await;
    let ticket = ok(&a, "kv map create carts --shards 1");
    ok(&b, &format!("kv map join {ticket}"));
    let b = start(wipe(b), &a).await;
    until_state(&a, ReplicationState::Unavailable).await;
    failure(&run(&b, &format!("kv map join {ticket} --timeout 1s")), 4);
    ok(&a, "kv map recover carts");
    until_state(&b, ReplicationState::Stopped).await;
    let advice = health(&b).await.advice.unwrap();
    assert!(advice.starts_with("get the new ticket"), "{advice}");
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_without_any_copy_start_empty_only_by_force() {
    let (a, b) = Node::pair("outages-empty").await;
    let ticket = ok(&a, "kv map create carts --shards 2 --replicas 1");
    ok(&b, &format!("kv map join {ticket}"));
    fill_map(&a);
    drop(b);
    assert!(failure(&run(&a, "kv map backup carts rest"), 1).contains("--partial"));
    let saved = ok(&a, "kv map backup carts rest --partial");
    assert!(failure(&run(&a, "kv map recover carts"), 1).contains("--force"));
    assert!(stderr(&run(&a, "kv map recover carts --force")).contains("are now empty"));
    until("the map to work", || async { run(&a, "kv map keys carts").status.success() }).await;
    let kept = count_keys(&a);
    assert!(0 < kept && kept < KEYS && saved.contains(&format!(" {kept} keys")), "{saved}");
    fill_map(&a);
    assert_eq!(count_keys(&a), KEYS);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_group_without_a_quorum_makes_its_node_unready() {
    let (a, b) = Node::pair("outages-group").await;
    let ticket = ok(&a, "group create sales --validators 2");
    ok(&b, &format!("group join {ticket}"));
    until_state(&a, ReplicationState::Healthy).await;
    assert_eq!(health(&a).await.kind, ReplicationKind::Group);
    b.program.signal("TERM");
    until_state(&a, ReplicationState::Unavailable).await;
    assert_eq!(probe(&a, "/health/ready").await, 503);
    assert_eq!(probe(&a, "/health/ready?local=true").await, 200);
}

/// Founds a group of `count` validators and writes to it. Returns its nodes and its ticket.
async fn group(mesh: &str, count: usize) -> (Vec<Node>, String) {
    let mut nodes = vec![Node::start(mesh, &[]).await];
    let ticket = ok(&nodes[0], &format!("group create sales --validators {count}"));
    for _ in 1..count {
        let node = new_node(&nodes[0]).await;
        ok(&node, &format!("group join {ticket}"));
        nodes.push(node);
    }
    for node in &nodes {
        until_state(node, ReplicationState::Healthy).await;
    }
    ok(&nodes[0], "group put sales tea 1");
    let ticket = ok(&nodes[0], "group ticket sales");
    (nodes, ticket)
}

/// Returns a group whose last validator has lost its disk, and has joined again with its old key.
async fn group_with_a_wiped_validator(mesh: &str, count: usize) -> Vec<Node> {
    let (mut nodes, ticket) = group(mesh, count).await;
    let wiped = start(wipe(nodes.pop().expect("there are some")), &nodes[0]).await;
    until_told_of_loss(&wiped, "`aether group ticket sales`").await;
    ok(&wiped, &format!("group join {ticket}"));
    nodes.push(wiped);
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_needs_a_wiped_validator_is_unavailable_though_all_are_connected() {
    let nodes = group_with_a_wiped_validator("outages-stalled", 3).await;
    // While the validator starts, the others count on its vote. So they may see a quorum between
    // its catching up and its abstaining.
    for node in &nodes[..2] {
        let abstains = || stdout(&run(node, "group status sales")).contains("it has lost votes");
        until("the abstention", || async { abstains() }).await;
    }
    for (node, says) in nodes.iter().zip(["no quorum has voted", "no quorum has", "lost its votes"])
    {
        until(says, || async { health(node).await.summary.contains(says) }).await;
        assert_eq!(probe(node, "/health/ready").await, 503);
        assert_eq!(run(node, "doctor").status.code(), Some(5));
    }
    let named = format!("{} doesn't vote", peer(&nodes[2]).await);
    for line in ["doctor", "group status sales"] {
        until(line, || async {
            let said = stdout(&run(&nodes[0], line));
            said.contains(&named) && said.contains("`aether group recover sales`")
        })
        .await;
    }
    assert!(!nodes[0].client.group_health("sales").await.unwrap().may_stop);
    assert!(!ok(&nodes[2], "group status sales").contains("voting validator"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_validator_of_an_idle_group_votes_again() {
    let mut nodes = group_with_a_wiped_validator("outages-abstains", 4).await;
    until_state(&nodes[3], ReplicationState::Healthy).await;
    drop(nodes.remove(0));
    until("a write", || async { run(&nodes[0], "group put sales tea 2").status.success() }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: takes minutes beside other tests"]
async fn a_quorum_that_started_over_is_found_out_and_the_survivor_restores_the_group() {
    let (mut nodes, ticket) = group("outages-fork", 4).await;
    for _ in 0..60 {
        ok(&nodes[0], "group add sales sold 1");
    }
    let join = format!("group join {ticket}");
    let mut survivor = nodes.remove(0);
    survivor.program.signal("TERM");
    survivor.program.ended().await;
    let mut homes: Vec<_> = nodes.into_iter().map(wipe).collect();
    let mut empty = vec![Node::start_in(homes.remove(0), "outages-fork", &[]).await];
    for home in homes {
        empty.push(start(home, &empty[0]).await);
    }
    // Starting over takes a ticket without a checkpoint, and the operator's word.
    let unpinned = aether_consensus::Ticket::decode(&ticket).unwrap();
    for node in &empty {
        ok(node, &join);
        assert!(failure(&run(node, "group admit sales"), 1).contains("later blocks"));
        ok(node, &format!("group join {unpinned} --force"));
        ok(node, "group admit sales");
    }
    until("a write", || async { run(&empty[0], "group put sales sold 0").status.success() }).await;

    let survivor = start(survivor.home, &empty[0]).await;
    let is_truthful = |summary: String| summary.contains("history") || summary.contains("behind");
    for node in &empty {
        until("the fork to show", || async { is_truthful(health(node).await.summary) }).await;
        assert_eq!(probe(node, "/health/ready").await, 503);
        let status = ok(node, "group status sales");
        let has_halted = status.contains("`aether group resync sales` on this node");
        assert_eq!(status.contains("halted validator"), has_halted, "{status}");
        ok(node, "group members sales");
    }

    let homes: Vec<_> = empty.into_iter().map(wipe).collect();
    let mut restored = Vec::new();
    for home in homes {
        let node = start(home, &survivor).await;
        ok(&node, &join);
        let sold = || stdout(&run(&node, "group get sales sold --local"));
        until("the survivor's history", || async { sold().trim() == "60" }).await;
        restored.push(node);
    }
    let recovered = ok(&survivor, "group recover sales");
    until("the news", || async { stdout(&run(&restored[0], "doctor")).contains("has recovered") })
        .await;
    assert!(failure(&run(&restored[0], "group recover sales"), 1).contains("already"));
    for node in &restored {
        ok(node, &format!("group join {recovered}"));
    }
    until_state(&survivor, ReplicationState::Healthy).await;
    assert_eq!(ok(&restored[2], "group add sales sold 1").trim(), "61");
}

#[tokio::test(flavor = "multi_thread")]
async fn founding_a_group_twice_is_refused_and_the_first_works_on() {
    let node = Node::start("outages-twice", &[]).await;
    ok(&node, "group create sales --validators 1");
    let refusal = failure(&run(&node, "group create sales --validators 1"), 1);
    assert!(refusal.contains("group \"sales\" already exists"), "{refusal}");
    ok(&node, "group put sales tea 1");
    assert_eq!(node.client.replication().await.unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_tells_of_leaders_and_members() {
    let a = Node::start("outages-log", &[]).await;
    let ticket = ok(&a, "kv create --members 2");
    let b = new_node(&a).await;
    ok(&b, &format!("kv join {ticket}"));
    drop(b);
    for line in ["leader elected", "voter added", "leader lost", "no leader for"] {
        a.until_logged(line).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_node_with_a_store_and_a_broker_closes_its_files_when_it_stops() {
    let mut node = Node::start("outages-stop", &[]).await;
    ok(&node, "kv create");
    ok(&node, "queue create");
    node.program.signal("TERM");
    assert!(node.program.ended().await.success());
    assert_eq!(node.logged("store stays open"), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_leader_that_is_stopped_hands_over_first() {
    let ([mut a, b, _c], _) = three("outages-handover", "kv create", "kv join").await;
    until_state(&b, ReplicationState::Healthy).await;
    ok(&a, &format!("kv move-leader {}", peer(&a).await));
    a.program.signal("TERM");
    assert!(a.program.ended().await.success());
    let last = a.logged("logging: leader ").pop().unwrap();
    assert!(last.contains("leader lost") || last.contains("is_self=false"), "{last}");
}
