//! `aether doctor` on one machine, with and without a running node.

use std::net::TcpListener;

use serde_json::Value;

use crate::support::{Node, aether, data, failure, output, stdout};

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
}
