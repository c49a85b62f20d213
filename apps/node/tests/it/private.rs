//! The default mesh through the program: `aether join`, and `mesh invite`, `close` and `rekey`.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::{fs, path::Path, process::Stdio};

use crate::support::{Node, aether, assert_private, data, failure, output, stderr, stdout, until};

/// Starts a node without a mesh's name.
async fn start(home: tempfile::TempDir, flags: &[&str]) -> Node {
    Node::start_unnamed(aether(home.path()), home, flags).await
}

fn new_home() -> tempfile::TempDir {
    tempfile::tempdir().unwrap()
}

fn done(node: &Node, arguments: &[&str]) -> String {
    let result = output(&mut node.aether(arguments));
    assert!(result.status.success(), "{arguments:?}: {}", stderr(&result));
    stdout(&result)
}

/// Runs the command that `aether mesh invite` has printed.
fn paste(home: &Path, printed: &str) -> std::process::Output {
    let arguments = printed.trim().strip_prefix("aether ").unwrap().split(' ');
    output(aether(home).args(arguments).stdout(Stdio::piped()))
}

async fn members(node: &Node) -> usize {
    node.client.status().await.unwrap().members
}

#[tokio::test]
async fn two_accounts_meet_only_by_a_line_that_works_once() {
    let ada = start(new_home(), &[]).await;
    let seed = ada.client.status().await.unwrap().addresses[0].to_string();
    let laptop = start(new_home(), &["--seed", &seed]).await;
    laptop.until_logged("is not in this node's private mesh").await;
    assert!(done(&laptop, &["peers"]).contains("outsider"));
    assert!(failure(&output(&mut laptop.aether(&["health"])), 1).contains("aether mesh invite"));
    assert!(done(&ada, &["status"]).contains("private"));
    assert_eq!(members(&ada).await, 0);

    let printed = done(&ada, &["mesh", "invite"]);
    assert!(paste(laptop.home.path(), &printed).status.success());
    until("the laptop to be a member", || async { members(&ada).await == 1 }).await;
    assert_private(&data(laptop.home.path()).with_extension("secret"));
    assert!(failure(&paste(new_home().path(), &printed), 1).contains("used already"));

    done(&ada, &["mesh", "rekey"]);
    let outsiders = async || ada.client.private_mesh().await.unwrap().outsiders.len() == 1;
    until("the laptop to be an outsider", outsiders).await;
}

#[tokio::test]
async fn an_invite_with_limits_is_refused_instead_of_giving_everything() {
    let node = start(new_home(), &[]).await;
    for limit in ["--role=reader", "--term=1h", "--expires=1m", "--seed=/ip4/127.0.0.1/tcp/1"] {
        let refused = output(&mut node.aether(&["mesh", "invite", limit]));
        assert!(failure(&refused, 1).contains("closed mesh"), "{limit}");
    }
}

#[tokio::test]
async fn closing_names_the_kept_peers_before_it_cuts_them_off() {
    let (mut upgraded, neighbour) = Node::pair("aether").await;
    let peer = neighbour.client.status().await.unwrap().peer.to_string();
    upgraded.program.signal(if cfg!(windows) { "KILL" } else { "TERM" });
    upgraded.program.ended().await;
    // An earlier release leaves no record.
    fs::remove_file(upgraded.data().join("mesh.record")).unwrap();
    let _ = fs::remove_file(upgraded.data().join("api.json"));
    let upgraded = start(upgraded.home, &[]).await;
    upgraded.until_logged(&peer).await;
    until("the two to meet again", || async { members(&upgraded).await == 1 }).await;
    assert!(done(&upgraded, &["status"]).contains(&peer));

    assert!(failure(&output(&mut upgraded.aether(&["mesh", "close"])), 1).contains(&peer));
    done(&upgraded, &["mesh", "close", "--force"]);
    assert!(!done(&upgraded, &["status"]).contains(&peer));
    until("the neighbour to go", || async { members(&upgraded).await == 0 }).await;
}
