//! Nodes with one configuration found exactly one of each thing.

use std::{
    collections::BTreeSet,
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    ops::Range,
    time::Duration,
};

use aether_core::SecretKey;
use aether_ledger::Signers;
use aether_node_api::replication::ReplicationState;
use aether_node_frame::settings::{Section as _, cluster::ClusterSettings};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Node, aether, failure, output, stderr, stdout, until};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The commands that write a key, and read it, in each kind of replicated map.
const MAPS: [[&str; 2]; 3] = [
    ["kv put", "kv get"],
    ["kv map put carts", "kv map get carts"],
    ["group put sales", "group get sales"],
];

fn settings(members: &[&str]) -> String {
    let account = Signers::one(SecretKey::from_bytes([1; 32]).public()).address();
    format!(
        "[cdn]\nlisten = '127.0.0.1:0'\n[cluster]\nsecret = 'only for this very test'\n\
         members = {members:?}\nstores = ['default']\nsharded_maps = ['carts']\nbroker = true\n\
         groups = ['sales']\nledgers = ['coins']\naccounts = ['{account}=9']\nspaces = ['notes']"
    )
}

fn run(node: &Node, line: &str) -> std::process::Output {
    output(&mut node.aether(&line.split(' ').collect::<Vec<_>>()))
}

struct Cluster {
    seed: u64,
    draws: u64,
    nodes: [Option<Node>; 5],
}

impl Cluster {
    fn below(&mut self, limit: u8) -> usize {
        self.draws += 1;
        let mut hasher = DefaultHasher::new();
        (self.seed, self.draws).hash(&mut hasher);
        usize::try_from(hasher.finish() % u64::from(limit)).expect("it is below 256")
    }

    /// Kills a node if it runs, and starts it.
    async fn start(&mut self, at: usize, keeps_disk: bool) {
        let kept = self.nodes[at].take().map(|node| node.home).filter(|_| keeps_disk);
        let home = kept.unwrap_or_else(|| TempDir::new().expect("there is room"));
        fs::write(home.path().join("all.toml"), settings(&NAMES)).expect("there is room");
        let mut flags = ["--config", "all.toml", "--name", NAMES[at]].map(str::to_owned).to_vec();
        for other in self.nodes.iter().flatten() {
            let address = &other.client.status().await.expect("it runs").addresses[0];
            flags.extend(["--seed".to_owned(), address.to_string()]);
        }
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        self.nodes[at] = Some(Node::start_in(home, "cluster", &flags).await);
    }

    async fn until_ready(&self) {
        for node in self.nodes.iter().flatten() {
            let ready = async || node.client.health().await.is_ok_and(|health| health.ok);
            until(&format!("seed {} to be ready", self.seed), ready).await;
        }
    }
}

/// Starts the nodes in a seeded order, with kills, writes and one lost disk.
async fn found_with_faults(seed: u64) {
    let mut cluster = Cluster { seed, draws: 0, nodes: Default::default() };
    let mut order = [0, 1, 2, 3, 4];
    (0..5).for_each(|at| order.swap(at, cluster.below(5)));
    let wipe_at = 4 + cluster.below(4);
    let mut acknowledged = Vec::new();
    for turn in 0..8 {
        let at = order.get(turn).copied().unwrap_or_else(|| cluster.below(5));
        cluster.start(at, true).await;
        if turn == 6 && seed.is_multiple_of(3) {
            cluster.until_ready().await;
        }
        tokio::time::sleep(Duration::from_millis(100 * cluster.below(12) as u64)).await;
        let node = cluster.nodes[at].as_ref().expect("it was just started");
        for [put, get] in MAPS {
            if run(node, &format!("{put} key{turn} {turn}")).status.success() {
                acknowledged.push((format!("{get} key{turn}"), turn.to_string()));
            }
        }
        if turn == wipe_at {
            cluster.start(if seed.is_multiple_of(2) { 0 } else { at }, false).await;
        }
    }
    cluster.until_ready().await;
    let nodes: Vec<_> = cluster.nodes.iter().flatten().collect();
    for [put, get] in MAPS {
        until(put, async || run(nodes[0], &format!("{put} last 8")).status.success()).await;
        acknowledged.push((format!("{get} last"), "8".to_owned()));
    }
    let mut ids = BTreeSet::new();
    for node in nodes {
        for (get, value) in &acknowledged {
            let read = async || stdout(&run(node, get)).trim() == value;
            until(&format!("`{get}` with seed {seed}"), read).await;
        }
        let json = |line| serde_json::from_slice::<Value>(&run(node, line).stdout).expect(line);
        ids.insert(json("ledger status coins -o json")["id"].to_string());
        let spaces = node.client.spaces().await.expect("it runs").spaces;
        ids.extend(spaces.into_iter().map(|space| space.id));
        let is_whole = async || {
            let all = node.client.replication().await.expect("it runs");
            all.len() == 5 && all.iter().all(|one| one.state == ReplicationState::Healthy)
        };
        until(&format!("all five to be healthy with seed {seed}"), is_whole).await;
    }
    assert_eq!(ids.len(), 3, "seed {seed}: one ledger, one space and one site: {ids:?}");
}

/// `AETHER_CLUSTER_SEEDS=0..100` runs more seeds.
#[tokio::test]
#[ignore = "takes a minute for each seed: testnet/nightly.sh runs it"]
async fn any_order_with_kills_and_a_lost_disk_gives_one_of_each() {
    let parse = |text: String| {
        let (first, end) = text.split_once("..").unwrap();
        Range { start: first.parse().unwrap(), end: end.parse().unwrap() }
    };
    for seed in std::env::var("AETHER_CLUSTER_SEEDS").map_or(0..1, parse) {
        eprintln!("seed {seed}");
        found_with_faults(seed).await;
    }
}

#[tokio::test]
async fn a_node_that_waits_for_members_says_so_and_keeps_the_names() {
    let mut cluster = Cluster { seed: 0, draws: 0, nodes: Default::default() };
    cluster.start(0, true).await;
    let node = cluster.nodes[0].as_ref().unwrap();
    node.until_logged("no answer from b, c, d, e").await;
    assert!(!node.client.health().await.unwrap().ok);
    assert!(stdout(&run(node, "doctor")).contains("store default"));
    for line in
        ["kv put a b", "kv create", "queue create", "kv map create carts", "group create sales"]
    {
        assert!(stderr(&run(node, line)).contains("has not founded"), "{line}");
    }
}

#[test]
fn mistakes_in_the_settings_are_named() {
    let home = TempDir::new().unwrap();
    let good = settings(&NAMES);
    for (text, expected) in [
        (good.clone(), "--name"),
        (good.replace("secret =", "#"), "requires cluster.secret"),
        (good.replace("only for this very test", "short"), "16 characters"),
        (settings(&["a", "a"]), "each once"),
        (good.replace("=9", ""), "ADDRESS=COINS"),
        (good.replace("sales", "coins"), "used twice"),
    ] {
        fs::write(home.path().join("all.toml"), text).unwrap();
        let arguments = ["run", "--preset", "local", "--config", "all.toml"];
        let message = failure(&output(aether(home.path()).args(arguments)), 2);
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn members_in_another_order_are_named() {
    let start = async |name: &str, members: [&str; 2], seeds: &[&str]| {
        let home = TempDir::new().unwrap();
        fs::write(home.path().join("all.toml"), settings(&members)).unwrap();
        let flags = [&["--config", "all.toml", "--name", name], seeds].concat();
        Node::start_in(home, "cluster", &flags).await
    };
    let first = start("a", ["b", "a"], &[]).await;
    let seed = first.client.status().await.unwrap().addresses[0].to_string();
    let second = start("b", ["a", "b"], &["--seed", &seed]).await;
    second.until_logged("member a has other cluster.members").await;
}

/// Returns the settings of a cluster with a store, a ledger and a space.
fn small(members: &[&str]) -> String {
    let is_dropped = |line: &str| {
        ["listen", "sharded", "broker", "groups"].iter().any(|key| line.starts_with(key))
    };
    settings(members).lines().filter(|line| !is_dropped(line)).collect::<Vec<_>>().join("\n")
}

/// Starts a node, on the disk of `before` if that is given.
async fn start(before: Option<Node>, name: &str, text: &str, seed: Option<&Node>) -> Node {
    let home = match before {
        Some(Node { mut program, home, .. }) => {
            program.signal("TERM");
            program.ended().await;
            home
        }
        None => TempDir::new().expect("there is room"),
    };
    start_in(home, name, text, seed).await
}

async fn start_in(home: TempDir, name: &str, text: &str, seed: Option<&Node>) -> Node {
    fs::write(home.path().join("all.toml"), text).expect("there is room");
    let mut flags = vec!["--config", "all.toml", "--name", name];
    let address;
    if let Some(seed) = seed {
        address = seed.client.status().await.expect("it runs").addresses[0].to_string();
        flags.extend(["--seed", &address]);
    }
    Node::start_in(home, "cluster", &flags).await
}

async fn is_ready(node: &Node) -> bool {
    node.client.health().await.expect("it runs").ok
}

async fn until_doctor_says(node: &Node, text: &str) {
    node.until_logged(text).await;
    until(text, || async { stdout(&run(node, "doctor")).contains(text) }).await;
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn settings_are_compared_at_the_founding_and_afterwards() {
    let text = small(&["a", "b"]);
    let edited = text.replace("=9", "=8");
    let a = start(None, "a", &edited, None).await;
    let b = start(None, "b", &text, Some(&a)).await;
    until_doctor_says(&b, "(8 there, 9 here)").await;
    until_doctor_says(&a, "(9 there, 8 here)").await;
    assert!(a.logged("founding the ledger").is_empty() && !is_ready(&b).await);

    let a = start(Some(a), "a", &text, Some(&b)).await;
    until("both to be ready", || async { is_ready(&a).await && is_ready(&b).await }).await;
    until_doctor_says(&a, "has 2 validators").await;
    assert_eq!(a.client.ledger_rules("coins").await.unwrap().edition, 2);

    let edited = edited.replace("'default'", "'default', 'added'");
    let a = start(Some(a), "a", &edited, Some(&b)).await;
    until_doctor_says(&a, "the ledger coins was founded with other cluster.accounts").await;
    until_doctor_says(&a, "member b doesn't list the store added").await;
    until("the node to serve the rest", || is_ready(&a)).await;
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn an_only_member_may_be_its_own_seed_and_warns_when_its_map_spreads() {
    let text = settings(&["a"]);
    let a = start(None, "a", &text, None).await;
    let own = a.client.status().await.unwrap().addresses[0].to_string();
    let own = own.split("/p2p/").next().unwrap();
    let Node { mut program, home, .. } = a;
    program.signal("TERM");
    program.ended().await;
    let flags = ["--config", "all.toml", "--name", "a", "--listen", own, "--seed", own];
    let a = Node::start_in(home, "cluster", &flags).await;
    until("the node to be ready alone", || is_ready(&a)).await;
    assert!(!stdout(&run(&a, "doctor")).contains("unreachable"));

    let b = start(None, "b", &text, Some(&a)).await;
    until_doctor_says(&b, "one copy of each shard").await;
    assert!(!run(&b, "doctor").status.success());
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_wiped_only_member_joins_what_others_hold_or_says_that_it_has_not() {
    let text = small(&["a"]);
    let a = start(None, "a", &text, None).await;
    let b = start(None, "b", &text, Some(&a)).await;
    until_doctor_says(&b, "was founded with one voter").await;
    until_doctor_says(&b, "has one validator").await;
    drop(a);
    let a = start(None, "a", &text, Some(&b)).await;
    a.until_logged("the ledger coins is open").await;
    a.until_logged("the store default is open").await;
    assert!(a.logged("founding the").is_empty());

    drop(a);
    let a = start(None, "a", &text, None).await;
    until("the second founding", || is_ready(&a)).await;
    let a = start(Some(a), "a", &text, Some(&b)).await;
    until_doctor_says(&a, "the ledger coins exists twice").await;
    assert!(!is_ready(&a).await);

    let commands = ["kv put key lost", "ledger accounts coins"];
    let is_refused = |node: &Node, line: &str| stderr(&run(node, line)).contains("exists twice");
    until("both to stop", || async { commands.iter().all(|line| is_refused(&a, line)) }).await;
    drop(b);
    let a = start(Some(a), "a", &text, None).await;
    assert!(commands.iter().all(|line| is_refused(&a, line)) && !is_ready(&a).await);
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_changed_secret_keeps_keys_and_spaces_and_shuts_the_old_one_out() {
    let old = small(&["a"]);
    let new = old.replace("secret =", "secret = 'the second for this test'\nfirst_secret =");
    let a = start(None, "a", &old, None).await;
    until("a write", || async { run(&a, "kv put key kept").status.success() }).await;
    a.until_logged("the ledger coins is open").await;
    let a = start(Some(a), "a", &new, None).await;
    let b = start(None, "b", &old, Some(&a)).await;
    until_doctor_says(&b, "member a has another cluster.secret").await;
    assert!(b.logged("joining the").is_empty());
    assert!(run(&a, "mesh close --force").status.success());
    let is_out = || async { stdout(&run(&b, "doctor")).contains("has another secret than") };
    until("the end of the old secret", is_out).await;
    let c = start(None, "c", &new, Some(&a)).await;
    until("the store", || async { stdout(&run(&c, "kv get key")) == "kept" }).await;
    let space = a.client.spaces().await.unwrap().spaces.remove(0).id;
    assert_eq!(c.client.spaces().await.unwrap().spaces[0].id, space);
}

#[tokio::test]
async fn the_sample_secret_founds_nothing() {
    let sample = ClusterSettings::KEYS.iter().find(|key| key.name == "cluster.secret").unwrap();
    let text = small(&["a"]).replace("'only for this very test'", sample.example);
    let node = start(None, "a", &text, None).await;
    until_doctor_says(&node, "nothing is founded with a sample secret").await;
    assert!(node.logged("founding the").is_empty() && !is_ready(&node).await);
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn an_only_member_founds_nothing_in_place_of_what_a_repair_has_dropped() {
    let text = small(&["a"]);
    let mut node = start(None, "a", &text, None).await;
    until("the founding", || is_ready(&node)).await;
    node.program.signal("TERM");
    node.program.ended().await;
    fs::write(node.data().join("store/engine/0.jnl"), [7; 100]).unwrap();
    assert!(run(&node, "repair").status.success());
    let node = start_in(node.home, "a", &text, None).await;
    until_doctor_says(&node, "has lost its copy of the store default").await;
    assert!(!is_ready(&node).await);
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_lost_copy_is_joined_again_and_one_that_was_left_is_not() {
    let text = small(&["a"]);
    let a = start(None, "a", &text, None).await;
    let mut b = start(None, "b", &text, Some(&a)).await;
    until("the node to join", || is_ready(&b)).await;
    assert!(run(&b, "kv leave --force").status.success());
    b.program.signal("TERM");
    b.program.ended().await;
    for file in ["group-list.log", "group-list.spare"] {
        fs::remove_file(b.data().join("store/logs").join(file)).unwrap();
    }
    assert!(run(&b, "repair").status.success());

    a.program.signal("STOP");
    let b = start_in(b.home, "b", &text, None).await;
    until_doctor_says(&b, "has lost its copy of the ledger coins").await;
    assert!(!is_ready(&b).await);
    a.program.signal("CONT");
    b.until_logged("joined the ledger coins again").await;
    until("the node to be ready", || is_ready(&b)).await;
    until_doctor_says(&b, "list the store default, but this node is no longer in it").await;
    assert!(!stdout(&run(&b, "doctor")).contains("counts this node as a member"));
}
