//! Commands take what people type, are safe to repeat, and say when they do less than it seems.

use std::{fs, process::Output};

use serde_json::{Value, json};

use crate::support::{Node, aether, aether_after, failure, output, stderr, stdout};

fn run(node: &Node, line: &str) -> Output {
    output(node.aether(&line.split(' ').collect::<Vec<_>>()).env("AETHER_PASSWORD", "old"))
}

fn done(node: &Node, line: &str) -> String {
    let ran = run(node, line);
    assert!(ran.status.success(), "{line}: {}", stderr(&ran));
    stdout(&ran).trim().to_owned()
}

#[test]
fn settings_are_read_as_people_write_them() {
    let home = tempfile::tempdir().unwrap();
    let text =
        "data = '~/node'\npreset = 'LAN'\napi.listen = 'localhost:7'\nlog.filter = 'Warning'";
    fs::write(home.path().join("a.toml"), text).unwrap();
    let arguments = ["config", "show", "--config", "a.toml", "-o", "json"];
    let shown = stdout(&output(aether(home.path()).args(arguments)));
    for value in
        [json!(home.path().join("node")), json!("lan"), json!("127.0.0.1:7"), json!("warn")]
    {
        assert!(shown.contains(&value.to_string()), "{value} in {shown}");
    }
}

#[tokio::test]
async fn spaces_keep_their_names_and_import_json_rows() {
    let node = Node::start("newcomers", &[]).await;
    done(&node, "space create club");
    for line in ["space create club", "pmap create club"] {
        assert!(failure(&run(&node, line), 1).contains("already exists"), "{line}");
    }
    for rows in [r#"[{"id": 7, "age": 36}]"#, r#"{"id": 7, "age": 36}"#] {
        fs::write(node.home.path().join("rows"), rows).unwrap();
        done(&node, "map delete club ages 7");
        done(&node, "map import club ages rows --key-column id --value-column age");
        assert_eq!(done(&node, "map get club ages 7"), "36");
    }
    done(&node, "space export club backup");
    assert!(stderr(&run(&node, "space import backup")).contains("undoes nothing"));
    done(&node, &format!("status --api {}", node.address()));
}

#[tokio::test]
async fn a_pinned_folder_keeps_its_files_and_a_blob_comes_from_stdin() {
    let node = Node::start("newcomers", &[]).await;
    let home = node.home.path();
    fs::create_dir_all(home.join("photos/empty")).unwrap();
    fs::write(home.join("photos/one"), "hello").unwrap();
    let added = run(&node, "blob add photos");
    assert!(stderr(&added).contains("photos/empty"));
    done(&node, &format!("blob pin {}", stdout(&added).trim()));
    let piped = output(aether_after("exec <photos/one", home).args(["blob", "add", "-"]));
    let file = stdout(&piped).trim().to_owned();
    assert!(failure(&run(&node, &format!("blob remove {file}")), 1).contains("pin"));
    done(&node, &format!("blob pin {file}"));
}

#[tokio::test]
async fn keys_are_imported_and_a_new_ledger_proves_balances() {
    let node = Node::start("newcomers", &[]).await;
    let home = node.home.path();
    fs::write(home.join("secret"), "Ab".repeat(32) + "\r\n").unwrap();
    let address = done(&node, "ledger keys import main secret");
    fs::write(home.join("password"), "new\n").unwrap();
    let mut change = aether_after("exec <password", home);
    change.args(["ledger", "keys", "password"]).env("AETHER_PASSWORD", "old");
    assert_eq!(stdout(&output(&mut change)).trim(), address);
    failure(&run(&node, "ledger keys sign"), 1);
    let mut sign = node.aether(&["ledger", "keys", "sign"]);
    assert!(output(sign.env("AETHER_PASSWORD", "new")).status.success());
    done(&node, "ledger init coins --validators 1 --fund main=9");
    done(&node, "ledger prove coins main proof");
    assert!(!failure(&run(&node, "ledger send coins shop 1"), 1).contains("keys new"));

    done(&node, "kv create --members 1");
    done(&node, "kv put greeting hello");
    let got: Value = serde_json::from_str(&done(&node, "kv get greeting -o json")).unwrap();
    assert_eq!(got, "hello");
}
