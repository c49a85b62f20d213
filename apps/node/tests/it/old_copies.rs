//! A node starts on a copy of its data folder, which holds one of each kind of replicated thing.

use std::{fs, process::Output, thread};

use tempfile::TempDir;
use tokio::runtime::Handle;

use crate::support::{Node, copy_folder, data, output, stderr, stdout, until};

/// The values that are written before the copy is made, after that, and on the copy.
const BEFORE: &str = "700000001";
const AFTER: &str = "700000002";
const ON_COPY: &str = "700000003";
/// An account of the ledger.
const PAYEE: &str = "aeth1dnjvy6gfp9t8g4gjt0ddvxvr8h3mmtpftx2vpj2mcaf2my2fcrfqdseg79";

/// A kind of replicated thing, and its commands. `VALUE` stands for what is written.
#[derive(Debug)]
struct Kind {
    /// Where the kind allows it, its first node can decide alone.
    create: &'static str,
    ticket: &'static str,
    join: &'static str,
    write: &'static str,
    /// Prints all values.
    read: &'static str,
    /// Whether it merges concurrent writes, instead of ordering them.
    merges: bool,
}

const KINDS: [Kind; 8] = [
    Kind {
        create: "space create notes",
        ticket: "space ticket notes",
        join: "space join",
        write: "map put notes keys VALUE 1",
        read: "map scan notes keys",
        merges: true,
    },
    Kind {
        create: "pmap create parts --partitions 2",
        ticket: "pmap ticket parts",
        join: "pmap join",
        write: "pmap put parts VALUE 1 --level one",
        read: "pmap scan parts --level all",
        merges: true,
    },
    Kind {
        create: "group create names --validators 1",
        ticket: "group ticket names",
        join: "group join",
        write: "group put names VALUE 1",
        read: "group scan names",
        merges: false,
    },
    Kind {
        create: "ledger init coins --validators 1 --fund main=9000000000",
        ticket: "ledger ticket coins",
        join: "ledger join",
        write: "ledger send coins PAYEE VALUE",
        read: "ledger history coins PAYEE -o json",
        merges: false,
    },
    Kind {
        create: "evm init shop --validators 1 --gas-price 0",
        ticket: "evm ticket shop",
        join: "evm join",
        write: "evm vote shop --allow-sender 0x0000000000000000000000000000000VALUE",
        read: "evm show shop -o json",
        merges: false,
    },
    Kind {
        create: "kv create --members 1",
        ticket: "kv ticket",
        join: "kv join",
        write: "kv put VALUE 1",
        read: "kv scan",
        merges: false,
    },
    Kind {
        create: "kv map create carts --shards 1",
        ticket: "kv map ticket carts",
        join: "kv map join",
        write: "kv map put carts VALUE 1",
        read: "kv map keys carts",
        merges: false,
    },
    Kind {
        create: "queue create --members 1",
        ticket: "queue ticket",
        join: "queue join",
        write: "queue push jobs VALUE",
        read: "queue tasks jobs -o json",
        merges: false,
    },
];

/// When the other node runs, relative to the write on the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Peer {
    On,
    Late,
    Off,
}

fn run(node: &Node, line: &str) -> Output {
    let line = line.replace("PAYEE", PAYEE);
    let mut command = node.aether(&line.split_whitespace().collect::<Vec<_>>());
    output(command.env("AETHER_PASSWORD", "test"))
}

fn ok(node: &Node, line: &str) -> String {
    let done = run(node, line);
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done)
}

/// Writes a value to all kinds at once. Returns which of them acknowledged it.
fn write_all(node: &Node, value: &str) -> [bool; KINDS.len()] {
    let write = |kind: &Kind| run(node, &kind.write.replace("VALUE", value)).status.success();
    thread::scope(|scope| {
        let writers = KINDS.each_ref().map(|kind| scope.spawn(move || write(kind)));
        writers.map(|writer| writer.join().expect("writing doesn't panic"))
    })
}

async fn until_shown(node: &Node, kind: &Kind, values: &[&str]) {
    until(&format!("`{}` to show {values:?}", kind.read), || async {
        let shown = stdout(&run(node, kind.read));
        values.iter().all(|value| shown.contains(value))
    })
    .await;
}

/// Writes a value to all kinds, and waits until both nodes have it.
async fn replicate([writer, peer]: [&Node; 2], value: &str) {
    for node in [writer, peer] {
        until("readiness", || async { run(node, "health").status.success() }).await;
    }
    assert_eq!(write_all(writer, value), [true; KINDS.len()], "{value}");
    for kind in &KINDS {
        until_shown(peer, kind, &[value]).await;
    }
}

async fn start(home: TempDir, mesh: &str, beside: Option<&Node>) -> Node {
    let Some(beside) = beside else { return Node::start_in(home, mesh, &[]).await };
    let seed = beside.client.status().await.expect("it runs").addresses[0].to_string();
    Node::start_in(home, mesh, &["--seed", &seed]).await
}

async fn stop(mut node: Node) -> TempDir {
    node.program.signal("TERM");
    node.program.ended().await;
    node.home
}

/// Returns the stopped node and its peer. The node's folder is a copy, which lacks the value
/// `AFTER` if `is_old`.
async fn prepare(mesh: &str, is_old: bool) -> [TempDir; 2] {
    let (node, peer) = Node::pair(mesh).await;
    ok(&node, "ledger keys new main");
    for kind in &KINDS {
        ok(&node, kind.create);
        ok(&peer, &format!("{} {}", kind.join, ok(&node, kind.ticket)));
    }
    for node in [&node, &peer] {
        ok(node, "pmap serve parts");
    }
    replicate([&node, &peer], BEFORE).await;
    let mut home = stop(node).await;
    let folder = data(home.path());
    let saved = home.path().join("copy");
    copy_folder(&folder, &saved);
    if is_old {
        let node = start(home, mesh, Some(&peer)).await;
        replicate([&node, &peer], AFTER).await;
        home = stop(node).await;
    }
    fs::remove_dir_all(&folder).expect("the node has stopped");
    fs::rename(saved, folder).expect("the copy exists");
    [home, stop(peer).await]
}

async fn nothing_acknowledged_is_contradicted(when: Peer) {
    let mesh = format!("old-copy-{when:?}");
    let [home, peer_home] = prepare(&mesh, true).await;
    let node = start(home, &mesh, None).await;
    let early = (when != Peer::On).then(|| write_all(&node, ON_COPY));
    if when == Peer::Off {
        // Whatever orders its writes would have to know of the value that only the peer has.
        assert_eq!(early, Some(KINDS.each_ref().map(|kind| kind.merges)));
        return;
    }
    let peer = start(peer_home, &mesh, Some(&node)).await;
    let acknowledged = early.unwrap_or_else(|| write_all(&node, ON_COPY));
    for (kind, is_acknowledged) in KINDS.iter().zip(acknowledged) {
        assert!(is_acknowledged || !kind.merges, "{kind:?} refused a write");
        if is_acknowledged {
            until_shown(&node, kind, &[BEFORE, AFTER, ON_COPY]).await;
            until_shown(&peer, kind, &[BEFORE, AFTER, ON_COPY]).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_copy_contradicts_nothing_whenever_its_peer_runs() {
    // The commands block, so each case needs a thread.
    let runtime = &Handle::current();
    thread::scope(|scope| {
        for when in [Peer::On, Peer::Late, Peer::Off] {
            scope.spawn(move || runtime.block_on(nothing_acknowledged_is_contradicted(when)));
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_folder_goes_on_by_itself_once_its_peer_runs() {
    let [home, peer_home] = prepare("moved-folder", false).await;
    let node = start(home, "moved-folder", None).await;
    let peer = start(peer_home, "moved-folder", Some(&node)).await;
    replicate([&node, &peer], ON_COPY).await;
}
