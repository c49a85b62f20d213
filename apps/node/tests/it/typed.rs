//! What people type and save: spellings, special values, and commands with nothing to do.

mod routes;
mod script;

use std::{
    fs::{self, File},
    process::Stdio,
};

use serde_json::Value;

use crate::support::{Node, Running, aether, failure, http, output, read_line, stderr, stdout};

fn ok(node: &Node, line: &str) -> String {
    let words: Vec<_> = line.split(' ').collect();
    let done = output(node.aether(&words).env("AETHER_PASSWORD", "secret"));
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

/// Returns a text as Notepad and PowerShell save it.
fn windows_files(text: &str) -> [Vec<u8>; 2] {
    let text = format!("\u{feff}{text}\n").replace('\n', "\r\n");
    [text.encode_utf16().flat_map(u16::to_le_bytes).collect(), text.into_bytes()]
}

#[tokio::test]
async fn a_command_that_changes_nothing_says_so() {
    script::run(include_str!("typed/unchanged.txt")).await;
}

#[tokio::test]
async fn special_values_are_refused_or_explained() {
    script::run(include_str!("typed/special.txt")).await;
}

#[tokio::test]
async fn files_from_windows_are_read() {
    let node = Node::start("typed-windows", &[]).await;
    ok(&node, "space create s");
    let mut ticket = ok(&node, "kv create --members 1");
    ticket.insert(40, '\n');
    let file = node.home.path().join("file");
    let inputs = [
        ("map put s m k -", "\"é\""),
        ("kv join -", &ticket),
        ("doc write s d file", "é"),
        ("config check --config file", "[edge]\nlinger = 0"),
    ];
    for (line, text) in inputs {
        for bytes in windows_files(text) {
            fs::write(&file, bytes).unwrap();
            let words: Vec<_> = line.split(' ').collect();
            let done = output(node.aether(&words).stdin(File::open(&file).unwrap()));
            assert!(done.status.success(), "{line}: {}", stderr(&done));
        }
    }
    assert_eq!(ok(&node, "map get s m k"), "\"é\"");
    for bytes in windows_files("\"ü\"") {
        for path in ["spaces/s/maps/m/k", "stores/default/keys/k"] {
            let put = http().put(format!("{}/v1/{path}", node.client.url()));
            let put = put.header("content-type", "application/json").body(bytes.clone());
            assert_eq!(put.send().await.unwrap().status(), 204);
        }
        assert_eq!(ok(&node, "map get s m k"), "\"ü\"");
        assert_eq!(output(&mut node.aether(&["kv", "get", "k"])).stdout, bytes, "bytes are kept");
    }
}

#[tokio::test]
async fn a_kept_development_ledger_is_set_aside_for_other_flags() {
    let home = tempfile::tempdir().unwrap();
    let dev = |accounts| {
        let mut command = aether(home.path());
        command.args("ledger dev --data kept --api 127.0.0.1:0 -o json --accounts".split(' '));
        Running::start(command.arg(accounts).stdout(Stdio::piped()).stderr(Stdio::piped()))
    };
    let ledger = |line: &str| {
        let mut command = aether(home.path());
        command.args("--data kept ledger".split(' ')).args(line.split(' '));
        output(command.env("AETHER_PASSWORD", "dev"))
    };
    let send = |from: &str| ledger(&format!("send dev bob 1 --from {from}"));
    let balance = || stdout(&ledger("balance dev bob"));
    let mut first = dev("2");
    read_line(first.lines()).await;
    let at_first = balance();
    assert!(send("alice").status.success());
    let paid = balance();
    assert_ne!(paid, at_first);
    drop(first);

    let mut other = dev("3");
    read_line(other.lines()).await;
    assert_eq!(balance(), at_first);
    assert!(send("carol").status.success());
    assert!(send("carol").status.success());
    let said = other.0.stderr.take().unwrap();
    drop(other);
    let said = std::io::read_to_string(said).unwrap();
    assert!(said.contains("--accounts 2 --coins 1000000"), "{said}");

    let mut again = dev("2");
    let started: Value = serde_json::from_str(&read_line(again.lines()).await.0).unwrap();
    assert_eq!(balance(), paid);
    let alice = started["accounts"][0]["address"].as_str().unwrap();
    for from in [alice, &alice.to_uppercase()] {
        assert!(send(from).status.success(), "{from}");
    }
    assert!(failure(&send(&alice[..60]), 1).contains("checksum"));
}
