//! Commands take what people type, are safe to repeat, and say when they do less than it seems.

use std::{fs, process::Output};

use serde_json::{Value, json};

use crate::support::{Node, aether, failure, output, stderr, stdout, until};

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
    assert!(stderr(&added).contains(&format!("photos{}empty", std::path::MAIN_SEPARATOR)));
    done(&node, &format!("blob pin {}", stdout(&added).trim()));
    let input = fs::File::open(home.join("photos/one")).unwrap();
    let piped = output(aether(home).args(["blob", "add", "-"]).stdin(input));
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
    let mut change = aether(home);
    change.stdin(fs::File::open(home.join("password")).unwrap());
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

#[test]
fn all_kinds_have_the_same_verbs() {
    let home = tempfile::tempdir().unwrap();
    let membership = ["create", "join", "list", "status", "ticket", "members", "expel", "leave"];
    let maps = ["map", "pmap", "group", "kv", "kv map"];
    let has = |noun: &str, verb: &str, flag: &str| {
        let help = output(aether(home.path()).args(noun.split(' ')).args([verb, "-h"]));
        assert!(help.status.success() && stdout(&help).contains(flag), "{noun} {verb} {flag}");
    };
    for noun in ["space", "pmap", "group", "kv", "kv map", "queue", "ledger"] {
        membership.iter().for_each(|verb| has(noun, verb, "--output"));
    }
    for noun in maps {
        ["get", "put", "delete"].iter().for_each(|verb| has(noun, verb, "--output"));
        ["--prefix", "--limit"].iter().for_each(|flag| has(noun, "scan", flag));
    }
}

#[tokio::test]
async fn all_maps_are_scanned_alike() {
    let node = Node::start("newcomers", &[]).await;
    for line in [
        "space create club",
        "pmap create p --replicas 1",
        "pmap serve p",
        "group create g --validators 1",
        "kv create --members 1",
        "kv map create m --shards 2 --replicas 1",
    ] {
        done(&node, line);
    }
    for (noun, place) in
        [("map", " club m"), ("pmap", " p"), ("group", " g"), ("kv", ""), ("kv map", " m")]
    {
        for key in ["a", "b1", "b2", "c"] {
            done(&node, &format!("{noun} put{place} {key} \"tea\""));
        }
        let scan = format!("{noun} scan{place} --prefix b -o json");
        let found = done(&node, &scan);
        assert_eq!(found.matches("tea").count(), 2, "{noun}: {found}");
        assert!(found.contains("b1") && found.contains("b2"), "{noun}: {found}");
        let cut = run(&node, &format!("{scan} --limit 1"));
        assert_eq!(stdout(&cut).lines().count(), 1, "{noun}");
        assert!(stderr(&cut).contains("--limit"), "{noun}");
    }
    assert!(failure(&run(&node, "kv remove a"), 2).contains("kv delete"));
}

#[tokio::test]
async fn a_scan_of_a_store_continues_over_batches_and_pages() {
    let node = Node::start("newcomers", &[]).await;
    done(&node, "kv create --members 1");
    let keys: Vec<String> = (10..90).map(|number| format!("k{number}")).collect();
    for key in &keys {
        node.client.put_in_store("default", key, vec![255; 20_000]).await.unwrap();
    }
    assert!(node.client.store_page("default", "k", None).await.unwrap().next.is_some());
    let lines = done(&node, "kv scan --prefix k -o json");
    let found = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let found: Vec<_> = found.filter(|entry| entry["value"]["base64"].is_string()).collect();
    assert!(found.iter().map(|entry| entry["key"].as_str().unwrap()).eq(&keys));
}

#[tokio::test]
async fn a_space_lists_its_maps_and_documents_on_every_member() {
    let (one, other) = Node::pair("newcomers").await;
    done(&one, "space create club");
    done(&one, "map put club ages ada 36");
    done(&one, "map delete club typo ada");
    fs::write(one.home.path().join("text"), "milk").unwrap();
    done(&one, "doc write club shopping text");
    done(&one, "doc copy club shopping next");
    done(&other, &format!("space join {}", done(&one, "space ticket club")));
    let expected =
        json!({ "maps": ["ages"], "documents": ["next", "shopping"], "is_truncated": false });
    let listed = || serde_json::from_str::<Value>(&done(&other, "space contents club -o json"));
    until("the names", async || listed().unwrap() == expected).await;
}

#[tokio::test]
async fn a_ledger_works_once_joined_and_its_first_ticket_verifies_proofs() {
    let (one, other) = Node::pair("newcomers").await;
    done(&one, "ledger keys new");
    let ticket = done(&one, "ledger create coins --validators 2 --fund main=9");
    let joined = run(&other, &format!("ledger join {ticket}"));
    assert!(!stderr(&joined).contains("no member"), "{joined:?}");
    assert!(stderr(&joined).contains("the id of coins"), "{joined:?}");
    done(&one, "group status coins --wait 30s");
    done(&one, "ledger prove coins main a.proof");
    let verify = format!("ledger verify a.proof --ticket {ticket}");
    assert!(done(&one, &verify).contains("9 coins"));
    assert!(failure(&run(&one, &format!("{verify} --data none")), 1).contains("predates"));
}

#[tokio::test]
async fn a_ledger_shows_its_names_tokens_escrows_and_upgrades() {
    let node = Node::start("newcomers", &[]).await;
    let own = done(&node, "ledger keys new");
    let shop = done(&node, "ledger keys new till");
    done(&node, "ledger init coins --validators 1 --fund main=100 --governor main");
    let end = 4_102_444_800_000_u64;
    for call in [
        json!({ "name": { "name": "shop", "named": { "account": shop, "owner": own } } }),
        json!({ "name": { "name": "till", "named": { "account": own, "owner": own } } }),
        json!({ "issue": { "token": "TEA", "amount": 9 } }),
        json!({ "hold": { "payer": own, "payee": shop, "amount": 70, "until": end } }),
        json!({ "upgrade": { "rules": 2, "height": 100_000 } }),
    ] {
        done(&node, &format!("ledger call coins {call}"));
    }
    done(&node, "ledger send coins Shop 5");
    assert_eq!(done(&node, "ledger balance coins till"), "5", "a key goes before a name");
    assert!(failure(&run(&node, "ledger send coins shopp 5"), 1).contains("not found"));
    for (line, text) in [
        ("names coins", &shop[..]),
        ("tokens coins", "TEA"),
        ("escrows coins", "70 coins"),
        ("status coins", "2 from block 100000"),
        ("list", "coins"),
    ] {
        assert!(done(&node, &format!("ledger {line}")).contains(text), "{line}");
    }
    assert_eq!(node.client.ledger_names("coins", Some("shop")).await.unwrap()[0].name, "till");

    let refused = node.client.ledger_events("coins", Some(100_000)).await.map(drop);
    assert!(refused.unwrap_err().to_string().contains("reset"));
}
