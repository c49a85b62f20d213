//! `aether doctor` on one machine, with and without a running node.

use std::{net::TcpListener, time::Duration};

use aether_node_api::node::{Diagnosis, Finding};
use serde_json::Value;

use crate::support::{Node, aether, data, failure, http, output, soon, stdout};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_says_what_it_has_seen() {
    let (alice, bob) = Node::pair("seen").await;
    let text = stdout(&output(&mut alice.aether(&["doctor"])));
    assert!(text.contains("ok  peers     1 connected, 0 through a relay\n"), "{text}");
    assert!(text.contains("-> for the Internet, start it with --preset internet"), "{text}");
    let peers = bob.client.peers().await.unwrap();
    let peer = serde_json::to_value(&peers[0]).unwrap();
    assert_eq!((&peer["path"], &peer["why_relayed"]), (&"direct".into(), &Value::Null));
    // A running node has its own seeds, so --seed is rejected.
    let other = output(&mut alice.aether(&["doctor", "--seed", "/ip4/127.0.0.1/tcp/9"]));
    assert!(failure(&other, 1).contains("omit --preset, --mesh and --seed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_looks_around_where_none_runs_and_leaves_nothing_behind() {
    let node = Node::start("around", &[]).await;
    let seed = node.client.status().await.unwrap().addresses[0].to_string();
    let home = tempfile::tempdir().unwrap();
    let probe = |arguments: &[&str]| {
        let mut command = aether(home.path());
        output(command.args(["doctor", "-o", "json", "--preset", "local"]).args(arguments))
    };
    let found = probe(&["--mesh", "around", "--time", "60s", "--seed", &seed]);
    let diagnosis: Value = serde_json::from_str(&stdout(&found)).unwrap();
    assert_eq!(diagnosis["ok"], true, "{diagnosis}");
    assert!(!data(home.path()).exists());

    // Nothing listens on loopback port 9, or at least nothing that speaks libp2p.
    let alone = probe(&["--time", "100ms", "--seed", "/ip4/127.0.0.1/tcp/9"]);
    assert!(failure(&alone, 5).contains("problems found"));
    let diagnosis: Value = serde_json::from_slice(&alone.stdout).unwrap();
    assert_eq!(
        (&diagnosis["ok"], &diagnosis["findings"][0]["hinders"]),
        (&false.into(), &true.into())
    );

    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = format!("/ip4/127.0.0.1/tcp/{}", other.local_addr().unwrap().port());
    let config = home.path().join("c.toml");
    std::fs::write(&config, format!("[network]\nlisten = ['{taken}']\n")).unwrap();
    let config = config.to_str().unwrap();
    let taken_one = probe(&["--config", config, "--time", "100ms"]);
    failure(&taken_one, 5);
    let said = String::from_utf8(taken_one.stdout).unwrap();
    assert!(said.contains(&format!("another program is listening on {taken}")), "{said}");
    assert!(said.contains("so nothing else was checked"), "{said}");
}

fn run(node: &Node, line: &str) -> String {
    let done = output(&mut node.aether(&line.split_whitespace().collect::<Vec<_>>()));
    assert!(done.status.success(), "{line}: {done:?}");
    stdout(&done)
}

async fn brief(node: &Node, about: &str) -> Vec<Finding> {
    let asked = http().get(format!("{}/v1/doctor?brief=true", node.client.url())).send().await;
    let diagnosis: Diagnosis = asked.expect("it runs").json().await.expect("a diagnosis");
    diagnosis.findings.into_iter().filter(|finding| finding.about == about).collect()
}

/// Waits for a finding of a brief diagnosis that has these words, and returns it.
async fn until_found(node: &Node, about: &str, words: &str) -> Finding {
    soon(words, async {
        loop {
            let mut found = brief(node, about).await.into_iter();
            if let Some(finding) = found.find(|finding| finding.says.contains(words)) {
                return finding;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_and_a_lost_majority_are_explained_briefly() {
    let (first, second) = Node::pair("stalled").await;
    for kind in ["queue", "kv"] {
        let ticket = run(&first, &format!("{kind} create"));
        run(&second, &format!("{kind} join {ticket}"));
    }
    let ticket = run(&first, "kv map create carts --shards 1");
    run(&second, &format!("kv map join {ticket}"));
    assert_eq!(brief(&first, "disk").await.len(), 1);
    assert_eq!(brief(&first, "queue").await, []);
    run(&first, "queue push mail hello");
    let unserved = until_found(&first, "queue", "mail: 1 task waiting, and no worker").await;
    assert!(unserved.advice.unwrap().contains("`aether queue work mail -- PROGRAM`"));
    run(&first, "queue pause mail");
    run(&first, "queue configure mail --max-depth 1");
    assert!(until_found(&first, "queue", "mail: full at 1 task").await.hinders);

    // The founder is lost: the other can't go on alone, whether it has become a voter or not.
    until_found(&second, "queue", "mail: full").await;
    drop(first);
    for (about, command) in [("broker", "queue"), ("store", "kv")] {
        let lost = until_found(&second, about, "no leader: ").await;
        let recover = format!("`aether {command} recover`");
        assert!(lost.hinders && lost.advice.unwrap().contains(&recover));
    }
    assert!(until_found(&second, "map", "for 1 of 1 shards").await.hinders);
    let asked = http().get(format!("{}/v1/doctor?brief=true", second.client.url())).send().await;
    let diagnosis: Value = asked.unwrap().json().await.unwrap();
    let findings = diagnosis["findings"].as_array().unwrap().iter();
    let critical = findings.filter(|one| one["critical"] == true);
    let mut subjects: Vec<_> = critical.map(|one| one["about"].as_str().unwrap()).collect();
    subjects.sort_unstable();
    assert_eq!(subjects, ["broker", "map", "store"]);
    let paused = until_found(&second, "queue", "paused").await;
    assert!(paused.hinders && paused.advice.unwrap().contains("`aether queue resume mail`"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_node_without_its_data_does_not_count_as_a_voter() {
    let (first, second) = Node::pair("wiped").await;
    let ticket = run(&first, "kv create");
    run(&second, &format!("kv join {ticket}"));
    run(&first, "kv leave --force");
    let lost = until_found(&second, "store", "no leader: ").await;
    assert!(lost.advice.unwrap().contains("`aether kv recover`"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_that_fails_and_an_app_that_is_missing_are_named() {
    let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = format!("http://{}", server.local_addr().unwrap());
    let failing = axum::Router::new().fallback(async || reqwest::StatusCode::BAD_GATEWAY);
    let other = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let second = format!("http://{}", other.local_addr().unwrap());
    let working = axum::Router::new().fallback(async || "up");
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("c.toml"), "cdn.listen = '127.0.0.1:0'").unwrap();
    let flags = ["--config", "c.toml", "--app", "shop=127.0.0.1:0"];
    let node = Node::start_in(home, "origin", &flags).await;
    assert!(!until_found(&node, "site", "nothing to serve").await.hinders);
    assert!(!until_found(&node, "app", "shop: visitors are expected").await.hinders);
    run(&node, &format!("cdn origin {origin} {second} --health /up"));
    let words = format!("origin {origin} is failing");
    let checked = async {
        assert!(until_found(&node, "site", &words).await.hinders);
        let all_fail = "every origin fails its health checks";
        assert!(!brief(&node, "site").await.iter().any(|one| one.says.contains(all_fail)));
        // The only server stays in rotation, and no visitor comes to find it failing.
        run(&node, &format!("cdn origin {origin} --health /up"));
        assert!(until_found(&node, "site", all_fail).await.hinders);
    };
    tokio::select! {
        () = checked => {}
        ended = axum::serve(server, failing) => panic!("the origin ended: {ended:?}"),
        ended = axum::serve(other, working) => panic!("the origin ended: {ended:?}"),
    }
}
