//! `aether testnet`. Its command `tour` takes five nodes through the faults.

use std::{net::TcpListener, process::Output};

use aether_node_api::{
    client::Client,
    overview::{Overview, OverviewAnswer, OverviewEventKind, OverviewSeverity, OverviewState},
};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{aether, failure, http, output, stderr, stdout, until};

/// A testnet that is stopped on drop.
struct Testnet(TempDir);

impl Testnet {
    fn run(&self, line: &str) -> Output {
        output(aether(self.0.path()).arg("testnet").args(line.split(' ')))
    }

    fn nodes(&self, line: &str) -> Value {
        let ran = self.run(&format!("{line} -o json"));
        assert!(ran.status.success(), "{line}: {}", stderr(&ran));
        serde_json::from_slice::<Value>(&ran.stdout).expect("it prints JSON")["nodes"].take()
    }
}

impl Drop for Testnet {
    fn drop(&mut self) {
        self.run("down");
    }
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn nothing_is_left_running_and_state_stays_until_reset() {
    let testnet = Testnet(TempDir::new().unwrap());
    failure(&testnet.run("kill 1"), 3);
    let first = testnet.nodes("up -n 1 --port 0 --detach")[0].take();
    assert_eq!(testnet.nodes("up --detach")[0]["pid"], first["pid"]);
    assert!(failure(&testnet.run("up -n 2"), 1).contains("not 2"));
    assert!(failure(&testnet.run("kill 2"), 1).contains("no node 2"));
    assert!(stderr(&testnet.run("heal")).contains("nothing changed"));
    let on = |node: &Value, line: &str| {
        let data = ["--data", node["data"].as_str().unwrap()];
        output(aether(testnet.0.path()).args(data).args(line.split(' ')))
    };
    assert!(on(&first, "kv put greeting hello").status.success());
    let workers: Value = stdout(&on(&first, "job nodes -o json")).parse().unwrap();
    assert_eq!(workers[0]["allow_commands"], json!([stdout(&on(&first, "job key")).trim()]));
    assert_eq!(stdout(&on(&testnet.nodes("add")[1], "kv get greeting")), "hello");
    assert!(failure(&testnet.run("restart 1 --wipe"), 1).contains("four founders"));
    assert!(failure(&testnet.run("delay 1 1h"), 2).contains("the limit is 10s"));
    assert!(failure(&testnet.run("up --port 9"), 1).contains("to move it"));

    // Kill the supervisor while a node is paused.
    testnet.nodes("pause 1");
    let script = format!("kill -9 $(ps -o ppid= -p {})", first["pid"]);
    assert!(output(std::process::Command::new("sh").args(["-c", &script])).status.success());
    let address = first["beanstalkd"].as_str().unwrap();
    until("the node to die", async || TcpListener::bind(address).is_ok()).await;
    let taken = TcpListener::bind(address).unwrap();
    assert!(failure(&testnet.run("up --detach"), 1).contains("can't listen on"));
    drop(taken);

    assert_eq!(stdout(&on(&testnet.nodes("up --detach")[0], "kv get greeting")), "hello");
    assert!(stdout(&testnet.run("logs 1")).contains("node1 | "));
    assert!(stderr(&testnet.run("reset")).contains("deleted"));
    assert!(stderr(&testnet.run("reset")).contains("there is no testnet"));
    let again = testnet.nodes("up -n 1 --port 0 --detach")[0].take();
    assert_eq!(again["peer"], first["peer"]);
    assert!(failure(&on(&again, "kv get greeting"), 1).contains("404"));
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: deletes a folder that is in use")]
async fn testnets_share_no_identity_and_end_with_their_folders() {
    let mut secrets = Vec::new();
    let mut peers = Vec::new();
    for _ in 0..2 {
        let testnet = Testnet(TempDir::new().unwrap());
        let node = testnet.nodes("up -n 1 --port 0 --detach")[0].take();
        let folder = std::path::Path::new(node["data"].as_str().unwrap()).parent().unwrap();
        let settings = std::fs::read_to_string(folder.join("node1.toml")).unwrap();
        assert!(settings.contains("mesh = \"testnet\""), "{settings}");
        secrets.extend(settings.lines().find(|line| line.starts_with("secret")).map(str::to_owned));
        peers.push(node["peer"].clone());
        until("the folder to be gone", || async { std::fs::remove_dir_all(folder).is_ok() }).await;
        let address = node["beanstalkd"].as_str().unwrap();
        until("the node to stop", || async { TcpListener::bind(address).is_ok() }).await;
    }
    assert!(secrets[0] != secrets[1] && peers[0] != peers[1], "{secrets:?} {peers:?}");
}

/// Asks a node for a fault, and returns the status and the body.
async fn inflict(node: &Value, fault: Value) -> (u16, Value) {
    let url = format!("{}/v1/testnet/faults", node["api"].as_str().expect("it is text"));
    let response = http().post(url).json(&fault).send().await.expect("the node runs");
    (response.status().as_u16(), response.json().await.expect("it is JSON"))
}

#[tokio::test]
async fn faults_by_http_show_in_the_overview() {
    let testnet = Testnet(TempDir::new().unwrap());
    let nodes = testnet.nodes("up -n 3 --port 0 --detach");
    let viewer = Client::new(nodes[0]["api"].as_str().unwrap()).unwrap();
    let until_shown = async |what: &str, is_shown: &dyn Fn(Overview) -> bool| {
        until(what, async || is_shown(viewer.overview().await.unwrap())).await;
    };
    until_shown("three nodes, linked, and a leader", &|view| {
        let answering = view.nodes.iter().filter(|node| node.answer == OverviewAnswer::Ok);
        answering.map(|node| &node.name).eq(["node1", "node2", "node3"])
            && view.links.len() == 3
            && view.nodes.iter().any(|node| node.leads.iter().any(|led| led == "broker default"))
    })
    .await;
    for wrong in [
        json!({ "fault": "kill", "node": 4 }),
        json!({ "fault": "deafen", "node": 2, "to": [2] }),
        json!({ "fault": "delay", "node": 2, "delay_ms": 10_001 }),
    ] {
        assert_eq!(inflict(&nodes[0], wrong).await.0, 422);
    }

    let (_, after) = inflict(&nodes[0], json!({ "fault": "deafen", "node": 2, "to": [3] })).await;
    assert_eq!(after["nodes"][1]["deaf_to"], json!([3]));
    assert_eq!(testnet.nodes("fill 3")[2]["disk_full"], true);
    until_shown("the cut, with its direction, and the full disk", &|view| {
        let mut worst =
            view.problems.iter().filter(|one| one.severity == OverviewSeverity::Critical);
        view.problems.iter().any(|one| one.says == "cut one way: node2 no longer hears node3")
            && worst.any(|one| one.about == "disk" && one.nodes == [view.nodes[2].peer])
    })
    .await;
    let deaf = Client::new(nodes[1]["api"].as_str().unwrap()).unwrap();
    until("the deaf validator to miss the other", async || {
        let clusters = deaf.replication().await.unwrap();
        clusters.iter().any(|cluster| cluster.summary.contains("connected to 2 of 3 validators"))
    })
    .await;
    assert_eq!(inflict(&nodes[0], json!({ "fault": "heal" })).await.0, 200);
    until_shown("no problem", &|view| {
        view.problems.iter().all(|one| one.about != "link" && one.about != "disk")
    })
    .await;

    assert_eq!(inflict(&nodes[2], json!({ "fault": "kill", "node": 3 })).await.0, 202);
    until_shown("the dead node, by its name", &|view| {
        let node = &view.nodes[2];
        (node.name.as_str(), node.state, node.stale) == ("node3", OverviewState::Dead, true)
            && view.events.iter().any(|event| event.kind == OverviewEventKind::Failed)
    })
    .await;
}

#[test]
fn a_folder_with_other_files_is_left_alone() {
    let testnet = Testnet(TempDir::new().unwrap());
    let own = testnet.0.path().join("site");
    std::fs::create_dir(&own).unwrap();
    assert!(failure(&testnet.run("up --dir ."), 1).contains("has other files"));
    assert!(testnet.run("reset --dir .").status.success() && own.exists());
}
