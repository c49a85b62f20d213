//! End-to-end tests for disk corruption: it is reported and repaired, and lost data is fetched from
//! another node.

use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
};

use aether_core::SecretKey;
use aether_ledger::Signers;
use aether_store::{Batch, Durability, Faults, Options, Store, files::FileExt as _};
use serde_json::{Value, json};

use crate::{
    spaces::space_pair,
    support::{DEADLINE, Node, aether, failure, http, output, stderr, stdout, until},
};

/// Reads as much of a file as these tests fill. The engine's journal is 64 MiB long from the start.
fn beginning(file: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    File::open(file)
        .expect("it is there")
        .take(2 << 20)
        .read_to_end(&mut bytes)
        .expect("it is a file");
    bytes
}

fn overwrite(file: &Path, offset: usize, bytes: &[u8]) {
    let file = File::options().write(true).open(file).expect("it is there");
    file.write_all_at(bytes, offset as u64).expect("there is room");
}

/// Flips a bit in the middle of a file's content.
fn flip(file: &Path) {
    let bytes = beginning(file);
    let end = bytes.iter().rposition(|byte| *byte > 0).map_or(1, |at| at + 1);
    overwrite(file, end / 2, &[bytes[end / 2] ^ 4]);
}

async fn state(node: &Node) -> (String, Option<String>) {
    let space = node.client.space("guests", true).await.expect("the space is open");
    (space.status.digest, space.state)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn what_a_disk_has_damaged_is_named_and_repaired_and_comes_from_another_node() {
    let (first, mut second) = space_pair("repair").await;
    let seed = first.client.status().await.unwrap().addresses[0].to_string();
    for round in 0..20_u32 {
        let put = (0..100).map(|n| (format!("key {n}"), json!([round, "x".repeat(100)])));
        let batch = aether_node_api::spaces::MapBatch { put: put.collect(), remove: vec![] };
        let node = if round % 2 == 0 { &first } else { &second };
        node.client.write_map("guests", "ages", &batch).await.unwrap();
    }
    until("equal states", || async { state(&first).await == state(&second).await }).await;
    let running = failure(&output(&mut second.aether(&["repair"])), 1);
    assert!(running.contains("already in use: stop the other process"), "{running}");

    // Corrupt the journal, then the engine's version file.
    for (round, damaged) in ["engine/0.jnl", "engine/version"].into_iter().enumerate() {
        second.program.signal("TERM");
        second.program.ended().await;
        let data = second.data();
        let Node { home, .. } = second;
        flip(&data.join("store").join(damaged));
        let run = ["run", "--preset", "local", "--api", "127.0.0.1:0"];
        let refused = failure(&output(aether(home.path()).args(run)), 1);
        assert!(refused.contains("see `aether repair --help`"), "{refused}");
        assert!(refused.contains(damaged), "it names the file: {refused}");

        let repair = |arguments: &[&str]| output(aether(home.path()).arg("repair").args(arguments));
        let dry = repair(&["--dry-run"]);
        assert!(dry.status.success() && stderr(&dry).contains("nothing was changed"), "{dry:?}");
        assert!(stdout(&dry).contains("entries of space guests"), "{dry:?}");
        let left = fs::read_dir(&data).unwrap().map(|file| file.unwrap().file_name());
        let left: Vec<_> =
            left.filter(|name| name.to_string_lossy().starts_with("store")).collect();
        assert_eq!(left.len(), 1 + round, "{left:?}");
        let refused = failure(&output(aether(home.path()).args(run)), 1);
        assert!(refused.contains(damaged), "it is as damaged as before: {refused}");
        let done = repair(&["-o", "json"]);
        assert!(done.status.success(), "{}", stderr(&done));
        let report: Value = serde_json::from_str(&stdout(&done)).unwrap();
        assert_eq!(report["spaces"][0]["name"], "guests", "{report}");
        assert_eq!(report["engine"], true, "{report}");
        let kept = data.join(["store.damaged", "store.damaged-2"][round]);
        assert_eq!(report["damaged"], kept.to_str().unwrap());
        assert!(kept.is_dir());

        second = Node::start_in(home, "repair", &["--seed", &seed]).await;
        until("what was lost", || async { state(&first).await == state(&second).await }).await;
    }
}

#[test]
fn without_a_node_there_is_nothing_to_repair() {
    let home = tempfile::tempdir().unwrap();
    let message = failure(&output(aether(home.path()).arg("repair")), 1);
    assert!(message.contains("there is nothing to repair"), "{message}");
    assert!(!crate::support::data(home.path()).join("store").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_repair_that_was_interrupted_is_finished() {
    let mut node = Node::start("interrupted", &[]).await;
    assert!(output(&mut node.aether(&["space", "create", "guests"])).status.success());
    node.program.signal("TERM");
    node.program.ended().await;
    let data = node.data();
    // Simulate a crash between the two renames.
    fs::rename(data.join("store"), data.join("store.repaired")).unwrap();
    let run = ["run", "--preset", "local", "--api", "127.0.0.1:0"];
    let refused = failure(&output(aether(node.home.path()).args(run)), 1);
    assert!(refused.contains("run `aether repair` again"), "{refused}");
    assert!(!data.join("store").exists(), "no empty one takes its place");
    let done = output(&mut node.aether(&["repair"]));
    assert!(stderr(&done).contains("finished now"), "{done:?}");
    let Node { home, .. } = node;
    let mut node = Node::start_in(home, "interrupted", &[]).await;
    assert!(node.client.space("guests", false).await.is_ok());
    // A repair that was killed midway leaves a partial new store. That store is never used,
    // whatever happens to the old one.
    node.program.signal("TERM");
    node.program.ended().await;
    fs::rename(data.join("store"), data.join("store.repairing")).unwrap();
    let gone = failure(&output(&mut node.aether(&["repair"])), 1);
    assert!(gone.contains("there is nothing to repair"), "{gone}");
}

fn ok(node: &Node, line: &str) -> String {
    let done = output(&mut node.aether(&line.split_whitespace().collect::<Vec<_>>()));
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_repair_names_each_replica_that_it_drops() {
    let mut node = Node::start("dropped", &[]).await;
    for line in ["kv create orders", "kv map create carts --shards 4", "queue create"] {
        ok(&node, line);
    }
    node.program.signal("TERM");
    node.program.ended().await;
    spoil(&node.data().join("store/engine/0.jnl"));

    let dry = stderr(&output(&mut node.aether(&["repair", "--dry-run"])));
    for expected in [
        "store orders: join it again with `aether kv join`",
        "map carts: join it again with `aether kv map join`",
        "broker default: join it again with `aether queue join`",
    ] {
        assert_eq!(dry.matches(expected).count(), 1, "{dry}");
    }
    let report: Value = serde_json::from_str(&ok(&node, "repair -o json")).unwrap();
    let dropped = report["dropped"].as_array().unwrap().iter();
    let mut dropped: Vec<_> =
        dropped.map(|one| format!("{} {}", one["kind"], one["name"])).collect();
    dropped.sort();
    assert_eq!(dropped, [r#""broker" "default""#, r#""shardmap" "carts""#, r#""store" "orders""#]);
    let node = Node::start_in(node.home, "dropped", &[]).await;
    assert_eq!(node.client.replication().await.unwrap(), []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn entries_and_revocations_survive_earlier_damage_in_the_journal() {
    let mut node = Node::start("later", &[]).await;
    for line in ["kv create", "space create guests"] {
        ok(&node, line);
    }
    let put = [("ada".to_owned(), json!(36))].into_iter().collect();
    let batch = aether_node_api::spaces::MapBatch { put, remove: vec![] };
    node.client.write_map("guests", "ages", &batch).await.unwrap();
    let before = state(&node).await;
    node.program.signal("TERM");
    node.program.ended().await;
    let folder = node.data().join("store");
    let open = || Store::open(&folder, Options::default()).unwrap();
    let store = open();
    let mut batch = Batch::new();
    batch.put(&store.keyspace("revocations").unwrap(), b"key", b"revocation");
    store.commit(batch, Durability::Synced).await.unwrap();
    drop(store);
    spoil(&folder.join("engine/0.jnl"));

    ok(&node, "repair");
    assert!(open().keyspace("revocations").unwrap().get(b"key").unwrap().is_some());
    let node = Node::start_in(node.home, "later", &[]).await;
    until("the space's entries", || async { state(&node).await == before }).await;
}

/// Copies a folder, but of the engine's journal only the beginning: the rest is zeros.
fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("there is room");
    for entry in fs::read_dir(from).expect("it is there").flatten() {
        let new = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &new);
        } else if new.ends_with("0.jnl") {
            fs::write(new, beginning(&entry.path())).expect("there is room");
        } else if entry.path().is_file() {
            fs::copy(entry.path(), new).expect("there is room");
        }
    }
}

/// Damages a copy of a stopped node, and returns what a repair names as `dropped` and `incomplete`.
fn named_after(node: &Node, damage: impl FnOnce(&Path)) -> [Vec<String>; 2] {
    let home = tempfile::tempdir().expect("there is room");
    let data = crate::support::data(home.path());
    copy_folder(&node.data(), &data);
    damage(&data.join("store"));
    let repair = || {
        let done = output(aether(home.path()).args(["repair", "-o", "json"]));
        assert!(done.status.success(), "{}", stderr(&done));
        let report: Value = serde_json::from_str(&stdout(&done)).expect("it is JSON");
        ["dropped", "incomplete"].map(|list| {
            let name = |one: &Value| format!("{} {}", one["kind"], one["name"]).replace('"', "");
            let mut names: Vec<_> =
                report[list].as_array().expect("it is a list").iter().map(name).collect();
            names.sort();
            names
        })
    };
    let named = repair();
    assert!(repair().iter().all(Vec::is_empty), "a second repair loses nothing");
    named
}

/// Overwrites the beginning of a file.
fn spoil(file: &Path) {
    overwrite(file, 0, &[0xff; 64]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_repair_names_the_replicas_whose_records_are_lost_too() {
    let mut node = Node::start("inventory", &[]).await;
    for line in ["kv create orders", "queue create", "group create club --validators 1"] {
        ok(&node, line);
    }
    for line in ["space create notes", "space create old", "space close old"] {
        ok(&node, line);
    }
    node.program.signal("TERM");
    node.program.ended().await;

    // The group's log has all its blocks.
    let raft = [vec!["broker default", "store orders"], vec![]];
    assert_eq!(named_after(&node, |store| spoil(&store.join("engine/0.jnl"))), raft);
    assert_eq!(named_after(&node, |store| fs::remove_dir_all(store.join("engine")).unwrap()), raft);
    let mended = named_after(&node, |store| {
        flip(&store.join("logs/group-list.log"));
        fs::remove_file(store.join("logs/group-list.spare")).unwrap();
        // A clean stop leaves nothing in the Raft journal.
        fs::write(store.join("logs/raft-journal.log"), "").unwrap();
    });
    assert!(mended.iter().all(Vec::is_empty), "{mended:?}");
    let spoil_lists = |store: &Path, extension: &str| {
        for list in ["logs/group-list", "logs/space-list"] {
            spoil(&store.join(list).with_extension(extension));
        }
    };
    let restored = named_after(&node, |store| spoil_lists(store, "log"));
    assert!(restored.iter().all(Vec::is_empty), "{restored:?}");
    let [dropped, _] = named_after(&node, |store| {
        spoil_lists(store, "log");
        spoil_lists(store, "spare");
    });
    assert_eq!(dropped, ["group club", "space notes", "space old"]);
}

/// A value that is easy to find in a file.
const LATE: &str = "the-value-that-was-written-last";

/// Returns a node that has ended by `signal`. Its store and group have the keys `early` and `late`.
async fn lone_node(signal: &str) -> Node {
    let mut node = Node::start("lone", &[]).await;
    for line in ["kv create", "queue create", "group create club --validators 1"] {
        ok(&node, line);
    }
    ok(&node, "kv put early kept");
    ok(&node, "group put club early kept --text");
    node.program.signal("TERM");
    node.program.ended().await;
    let mut node = Node::start_in(node.home, "lone", &[]).await;
    ok(&node, &format!("kv put late {LATE}"));
    ok(&node, &format!("group put club late {LATE} --text"));
    node.program.signal(signal);
    node.program.ended().await;
    if signal == "KILL" {
        fs::remove_file(node.data().join("api.json")).expect("a killed node leaves its address");
    }
    node
}

fn find_late(bytes: &[u8]) -> Option<usize> {
    bytes.windows(LATE.len()).position(|window| window == LATE.as_bytes())
}

/// Flips these bits in a byte of [`LATE`], in each file of a folder that has it.
fn damage_late(folder: &Path, bits: u8) {
    for entry in fs::read_dir(folder).expect("it is there") {
        let file = entry.expect("it is listed").path();
        let bytes = if file.is_file() { beginning(&file) } else { Vec::new() };
        if let Some(offset) = find_late(&bytes) {
            overwrite(&file, offset, &[bytes[offset] ^ bits]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_flipped_bit_in_each_log_costs_a_lone_node_nothing() {
    let node = lone_node("KILL").await;
    damage_late(&node.data().join("store/logs"), 1);
    let report: Value = serde_json::from_str(&ok(&node, "repair -o json")).unwrap();
    assert_eq!(report["mended"].as_array().unwrap().len(), 2, "{report}");
    assert_eq!([&report["dropped"], &report["incomplete"]], [&json!([]); 2]);
    let node = Node::start_in(node.home, "lone", &[]).await;
    assert_eq!(ok(&node, "kv get late").trim(), LATE);
    assert!(ok(&node, "group get club late").contains(LATE));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_lone_node_that_lost_records_keeps_the_rest_and_waits_for_its_operator() {
    let node = lone_node("KILL").await;
    damage_late(&node.data().join("store/logs"), 0xff);
    let said = stderr(&output(&mut node.aether(&["repair"])));
    let node = Node::start_in(node.home, "lone", &[]).await;
    for step in ["kv recover", "queue recover", "group recover club"] {
        assert!(said.contains(&format!("`aether {step}`")), "{said}");
        assert!(!node.client.health().await.unwrap().ok, "before {step}");
        ok(&node, step);
    }
    until("readiness", || async { node.client.health().await.unwrap().ok }).await;
    assert_eq!(ok(&node, "kv get early").trim(), "kept");
    assert!(ok(&node, "group get club early").contains("kept"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn after_a_cut_of_the_engines_journal_a_group_takes_its_blocks_from_its_log() {
    let node = lone_node("TERM").await;
    damage_late(&node.data().join("store/engine"), 0xff);
    let report: Value = serde_json::from_str(&ok(&node, "repair -o json")).unwrap();
    let incomplete = report["incomplete"].as_array().unwrap();
    assert_eq!(incomplete.len(), 2, "{report}");
    let store = incomplete.iter().find(|loss| loss["kind"] == "store").unwrap();
    assert!(store["extent"].as_str().unwrap().contains("entries of its log, and loses"), "{store}");
    let node = Node::start_in(node.home, "lone", &[]).await;
    assert!(ok(&node, "group get club late").contains(LATE));
    ok(&node, "kv recover");
    assert_eq!(ok(&node, "kv get early").trim(), "kept");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_damaged_row_costs_only_its_store_and_a_group_executes_again() {
    let node = lone_node("TERM").await;
    let faults = Faults::new();
    let options = Options { faults: Some(faults.clone()), ..Options::default() };
    let store = Store::open(node.data().join("store"), options).unwrap();
    for name in ["raft-rows", "groups"] {
        let keyspace = store.keyspace(name).unwrap();
        let mut rows = keyspace.prefix(b"").map(Result::unwrap);
        let (key, value) = rows.find(|(_, value)| find_late(value).is_some()).unwrap();
        let mut batch = Batch::new();
        batch.put(&keyspace, &*key, &value);
        faults.flip_next_write(0);
        store.commit(batch, Durability::Synced).await.unwrap();
    }
    drop(store);
    let report: Value = serde_json::from_str(&ok(&node, "repair -o json")).unwrap();
    assert_eq!(report["dropped"].as_array().unwrap().len(), 1, "{report}");
    assert_eq!(report["dropped"][0]["kind"], "store");
    let node = Node::start_in(node.home, "lone", &[]).await;
    until("readiness", || async { node.client.health().await.unwrap().ok }).await;
    assert!(ok(&node, "group get club late").contains(LATE));
    assert_eq!(node.client.replication().await.unwrap().len(), 2);
}

/// Overwrites the row with the state that a group starts from, so that the group fails to open.
async fn break_group(data: &Path, id: &str) {
    let store = Store::open(data.join("store"), Options::default()).expect("the node has stopped");
    let mut key = data_encoding::HEXLOWER.decode(id.as_bytes()).expect("an id is hex");
    key.push(8);
    let mut batch = Batch::new();
    batch.put(&store.keyspace("groups").expect("it exists"), key, b"garbage");
    store.commit(batch, Durability::Synced).await.expect("there is room");
    let closing = store.ending();
    drop(store);
    assert!(closing.wait(DEADLINE));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_group_or_ledger_that_fails_to_open_makes_the_node_unready() {
    let owner = Signers::one(SecretKey::from_bytes([1; 32]).public()).address();
    let ledger = format!("ledger init coins --validators 1 --fund {owner}=1000");
    for (kind, create) in [("group", "group create club --validators 1"), ("ledger", &ledger)] {
        let mut node = Node::start("unready", &[]).await;
        ok(&node, create);
        until("readiness", || async { node.client.health().await.unwrap().ok }).await;
        let id = node.client.groups().await.unwrap().groups.remove(0).id;
        node.program.signal("TERM");
        node.program.ended().await;
        break_group(&node.data(), &id).await;

        let node = Node::start_in(node.home, "unready", &[]).await;
        let reasons = node.client.health().await.unwrap().reasons;
        assert_eq!(reasons, [format!("a {kind} has stopped on this node")]);
        for (path, status) in [("ready", 503), ("ready?local=true", 503), ("live", 200)] {
            let probe = http().get(format!("{}/health/{path}", node.client.url()));
            assert_eq!(probe.send().await.unwrap().status(), status, "{kind}: {path}");
        }
        assert!(ok(&node, "status").contains("stopped on this node: "), "{kind}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_lone_node_loses_nothing_of_compacted_spaces() {
    let run = |node: &Node, command: &str| {
        let done = output(&mut node.aether(&Vec::from_iter(command.split(' '))));
        assert!(done.status.success(), "{command}: {}", stderr(&done));
        stdout(&done)
    };
    let spaces = [("plain", ""), ("sealed", " --access private")];
    let contents = |node: &Node| spaces.map(|(space, _)| run(node, &format!("map scan {space} m")));
    let mut node = Node::start("compacted", &[]).await;
    for (space, flags) in spaces {
        run(&node, &format!("space create {space}{flags}"));
        for puts in [["a 1", "b 1", "a 2"], ["c 1", "b 2", "c 2"]] {
            for put in puts {
                run(&node, &format!("map put {space} m {put}"));
            }
            run(&node, &format!("space compact {space}"));
        }
    }
    let before = contents(&node);
    node.program.signal("TERM");
    node.program.ended().await;

    let report: Value = serde_json::from_str(&run(&node, "repair -o json")).unwrap();
    for space in report["spaces"].as_array().unwrap() {
        assert!(space["lost"] == 0 && space["waiting"] == 0, "{report}");
    }
    let node = Node::start_in(node.home, "compacted", &[]).await;
    assert_eq!(contents(&node), before);
}
