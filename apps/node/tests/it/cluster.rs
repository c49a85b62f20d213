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
use aether_node::{ApiFile, api::ReplicationState};
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Node, aether, data, failure, output, stderr, stdout, until};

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
        let _ = fs::remove_file(ApiFile::path(&data(home.path())));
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
