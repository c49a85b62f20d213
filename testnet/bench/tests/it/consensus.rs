//! Validators in separate processes, and nodes without encryption.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{path::Path, time::Duration};

use aether_bench::{process::JsonProcess, works::consensus::member::Host};
use aether_mesh::{Builder, Multiaddr, Node, Preset};
use peer_sample::group::{Ask, Load, Taken};
use serde_json::{Value, json};
use tokio::process::Command;

const WITHIN: Duration = Duration::from_secs(120);

fn start(data: &Path, index: usize, is_encrypted: bool) -> JsonProcess {
    let host = Host { nodes: 2, data: Some(data.join(index.to_string())), is_encrypted };
    let mut command = Command::new(env!("CARGO_BIN_EXE_aether-bench"));
    command.args(["consensus", "--host", &serde_json::to_string(&host).unwrap()]);
    JsonProcess::start(&mut command).unwrap()
}

/// Checks that two processes with two validators each agree on commands submitted to all four.
async fn agree(is_encrypted: bool) {
    let data = tempfile::tempdir().unwrap();
    let mut all = [0, 1].map(|index| start(data.path(), index, is_encrypted));
    let mut members: Vec<Value> = Vec::new();
    for process in &mut all {
        members.extend(process.hear::<Vec<Value>>(WITHIN).await.unwrap());
    }
    assert_eq!(members.len(), 4);
    for process in &mut all {
        process.tell(&members).await.unwrap();
    }
    for process in &mut all {
        process.hear::<Value>(WITHIN).await.unwrap();
        let load = Load { rate: 100.0, warm_up: 0.0, seconds: 0.5, seed: 7 };
        process.tell(&Ask::Load(load)).await.unwrap();
    }
    for process in &mut all {
        let taken: Taken = process.hear(WITHIN).await.unwrap();
        let done: u64 = taken.latencies.iter().map(|(_, count)| count).sum();
        assert!(taken.failed == 0 && (46..=50).contains(&done), "{taken:?}");
    }
    let [first, second] = all;
    let (first, second) = tokio::join!(first.end(), second.end());
    first.and(second).unwrap();
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn validators_agree_from_process_to_process() {
    agree(true).await;
    agree(false).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: measures by /proc")]
async fn the_audit_after_a_kill_finds_what_is_lost_and_nothing_else() {
    let start = async |data: &Path| {
        let host = Host { nodes: 1, data: Some(data.to_owned()), is_encrypted: true };
        let mut command = Command::new(env!("CARGO_BIN_EXE_aether-bench"));
        command.args(["kills", "--host", &serde_json::to_string(&host).unwrap()]);
        let mut process = JsonProcess::start(&mut command).unwrap();
        let alone = process.hear(WITHIN).await.unwrap();
        ask(&mut process, alone).await;
        process
    };
    let (data, empty) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut process = start(data.path()).await;
    ask(&mut process, json!({ "Write": { "round": 0 } })).await;
    let mut acknowledged = json!({});
    while acknowledged == json!({}) {
        acknowledged = ask(&mut process, json!("Acknowledged")).await;
    }
    process.kill().await.unwrap();
    for (data, is_whole) in [(data, true), (empty, false)] {
        let audit = ask(&mut start(data.path()).await, json!({ "Audit": acknowledged })).await;
        assert!((audit["lost"] == 0) == is_whole && audit["faults"] == 0, "{audit}");
    }
}

async fn ask(process: &mut JsonProcess, what: Value) -> Value {
    process.tell(&what).await.unwrap();
    process.hear(WITHIN).await.unwrap()
}

fn node() -> Builder {
    Node::builder(Preset::Local).listen(["/ip4/127.0.0.1/tcp/0"])
}

async fn is_reached(from: &Node, to: &Node) -> bool {
    let _incoming = to.accept_streams("test").await.unwrap();
    from.dial(to.addresses().await.unwrap().remove(0)).await.unwrap();
    from.open_stream(to.id(), "test").await.is_ok()
}

#[tokio::test]
async fn encryption_is_off_only_on_request() {
    let (plain, other) = (node().without_encryption(), node().without_encryption());
    let (plain, other) = (plain.spawn().await.unwrap(), other.spawn().await.unwrap());
    assert!(is_reached(&plain, &other).await);
    // This program supports plaintext, but its nodes still encrypt by default.
    let usual = node().spawn().await.unwrap();
    assert!(!is_reached(&plain, &usual).await);
    assert!(!is_reached(&usual, &plain).await);
    let addresses: Vec<Multiaddr> = usual.addresses().await.unwrap();
    assert_eq!(addresses.len(), 1, "by TCP alone: {addresses:?}");
}
