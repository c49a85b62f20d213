//! Gathering over the mesh. `testnet.rs` has the overview of a cluster with faults.

use std::{fs, time::Duration};

use aether_mesh::{PeerId, Preset};
use aether_node_api::overview::{OverviewAnswer as Answer, OverviewNode};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::support::{Node, aether, data, failure, http, output, soon, stdout, until};

const STREAM: &str = "aether-overview/1";

/// Starts a node with a section `dashboard`.
async fn start(mesh: &str, dashboard: &str, flags: &[&str]) -> Node {
    let home = TempDir::new().expect("there is room");
    fs::write(home.path().join("a.toml"), format!("[dashboard]\n{dashboard}")).expect("it fits");
    Node::start_in(home, mesh, &[&["--config", "a.toml"], flags].concat()).await
}

async fn peer(node: &Node) -> PeerId {
    node.client.status().await.expect("it runs").peer
}

/// Waits until a viewer has this answer from a peer.
async fn until_seen(viewer: &Node, peer: PeerId, answer: Answer) -> OverviewNode {
    let find = async || {
        let nodes = viewer.client.overview().await.expect("it runs").nodes;
        nodes.into_iter().find(|node| node.peer == peer && node.answer == answer)
    };
    until(&format!("the answer {answer:?}"), async || find().await.is_some()).await;
    find().await.expect("it stays so")
}

/// Starts a program other than `aether` in a node's mesh.
async fn embedded(mesh: &str, seed: &Node) -> aether_mesh::Node {
    let seeds = seed.client.status().await.expect("it runs").addresses;
    let builder = aether_mesh::Node::builder(Preset::Local).mesh(mesh).seeds(seeds);
    let node = builder.spawn().await.expect("it starts");
    until("a member", async || !node.members().await.expect("it runs").is_empty()).await;
    node
}

/// Asks a node as a viewer does, and returns the frames of its answer.
async fn ask(viewer: &aether_mesh::Node, node: &Node, request: Value) -> Vec<Value> {
    let stream = viewer.open_stream(peer(node).await, STREAM).await.expect("it is accepted");
    let (mut writer, mut reader) = stream.into_frames(1 << 20);
    writer.send(request.to_string().into()).await.expect("the stream is open");
    let mut frames = Vec::new();
    while let Ok(Some(frame)) = soon("the answer", reader.next()).await {
        frames.push(serde_json::from_slice(&frame).expect("it is JSON"));
    }
    frames
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn an_open_mesh_shows_only_the_nodes_that_allow_it() {
    let first = start("viewers", "name = '<b>twin</b>'", &[]).await;
    let status = first.client.status().await.unwrap();
    let settings = format!("name = '<b>twin</b>'\nviewers = ['{}']", status.peer);
    let second = start("viewers", &settings, &["--seed", &status.addresses[0].to_string()]).await;

    let seen = until_seen(&first, peer(&second).await, Answer::Ok).await;
    assert!(seen.name.starts_with("<b>twin</b> (…") && seen.memory_bytes.is_some(), "{seen:?}");
    let gathered = first.client.gather("/v1/status").await.unwrap();
    assert_eq!(gathered.len(), 2);
    let has_own_status = |one: &aether_node_api::overview::Gathered| {
        one.body.as_ref().is_some_and(|body| body.get().contains(&format!(":\"{}\"", one.peer)))
    };
    until("both answers", async || {
        first.client.gather("/v1/status").await.unwrap().iter().all(has_own_status)
    })
    .await;

    let hidden = until_seen(&second, status.peer, Answer::Refused).await;
    assert!(hidden.name.starts_with('…') && hidden.memory_bytes.is_none(), "{hidden:?}");
    let problems = second.client.overview().await.unwrap().problems;
    let advice = problems.iter().find(|problem| problem.id == "refused").unwrap().advice.clone();
    assert!(advice.unwrap().contains(&format!("viewers = [\"{}\"]", seen.peer)));

    let stranger = embedded("viewers", &first).await;
    let request = json!({ "path": "/v1/status", "proof": "00".repeat(32) });
    assert_eq!(ask(&stranger, &first, request.clone()).await, [json!({ "answer": "refused" })]);
    until_seen(&first, stranger.id(), Answer::Unsupported).await;
    fs::write(first.home.path().join("a.toml"), "dashboard.viewers = 'all'").unwrap();
    first.program.signal("HUP");
    until("the reload", async || ask(&stranger, &first, request.clone()).await.len() == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_a_closed_mesh_only_admins_see_the_others() {
    let home = TempDir::new().unwrap();
    assert!(output(aether(home.path()).args(["mesh", "new", "seen"])).status.success());
    let folder = data(home.path()).join("admin");
    let admin = Node::start_in(home, "seen", &["--admin", folder.to_str().unwrap()]).await;
    let invite = stdout(&output(&mut admin.aether(&["mesh", "invite", "--role", "validator"])));
    let member = Node::start("seen", &["--invite", invite.trim()]).await;
    until_seen(&admin, peer(&member).await, Answer::Ok).await;
    until_seen(&member, peer(&admin).await, Answer::Refused).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_ends_reject_a_path_that_is_not_listed() {
    let node = start("paths", "viewers = ['all']", &[]).await;
    let viewer = embedded("paths", &node).await;
    for path in [
        "/v1/broker/ticket",
        "/v1/status/../broker/ticket",
        "/v1/%62roker",
        "/v1/groups/../members",
        "/v1/status?x=1",
        "/v1/overview",
    ] {
        let error = node.client.gather(path).await.unwrap_err().to_string();
        assert!(error.contains("can't be gathered"), "{path}: {error}");
        assert_eq!(ask(&viewer, &node, json!({ "path": path })).await[0]["status"], 422, "{path}");
    }
    let encoded = json!({ "path": "/v1/groups/..%2Fbroker%2Fticket" });
    assert_eq!(ask(&viewer, &node, encoded).await[0]["status"], 404);
    let status = async |path: &str| {
        http().get(format!("{}{path}", node.client.url())).send().await.unwrap().status()
    };
    let unknown = format!("/v1/overview/gather?path=/v1/status&node={}", PeerId::random());
    assert_eq!(status(&unknown).await, 404);
    assert_eq!(status("/v1/testnet").await, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_asked_only_while_somebody_looks_and_is_not_trusted() {
    let node = start("idle", "", &[]).await;
    let other = embedded("idle", &node).await;
    let mut incoming = other.accept_streams(STREAM).await.unwrap();
    let is_member = async || {
        node.client.peers().await.unwrap().iter().any(|peer| peer.last_seen_seconds.is_some())
    };
    until("the node to list the other", is_member).await;
    // Longer than the interval between two reports.
    let pause = Duration::from_secs(2);
    assert!(timeout(pause, incoming.next()).await.is_err());

    node.client.overview().await.unwrap();
    for _ in ["the report", "the findings"] {
        let stream = soon("a request", incoming.next()).await.unwrap();
        let (mut writer, mut reader) = stream.into_frames(1 << 20);
        reader.next().await.unwrap();
        let head = json!({ "answer": "ok", "name": "\u{1b}x".repeat(999), "status": 200 });
        writer.send(head.to_string().into()).await.unwrap();
        writer.send("[\"of another shape\"]".into()).await.unwrap();
    }
    assert!(timeout(pause, incoming.next()).await.is_err());
    assert_eq!(until_seen(&node, other.id(), Answer::Silent).await.name, "x".repeat(64));
}

#[test]
fn wrong_settings_are_explained() {
    let home = TempDir::new().unwrap();
    for (key, value, why) in [
        ("VIEWERS", "everybody", "expected a peer id, cluster"),
        ("VIEWERS", "none,all", "can't be listed with"),
        ("NAME", "a\nb", "printable characters"),
    ] {
        let mut check = aether(home.path());
        check.args(["config", "check"]).env(format!("AETHER_DASHBOARD__{key}"), value);
        assert!(failure(&output(&mut check), 2).contains(why), "{value}");
    }
}
