//! Simulates years of a closed mesh's operation in one minute: memberships last seconds, and the
//! allowed clock skew is one second.

use std::{fs, path::Path};

use aether_node_api::node::Access;
use tempfile::TempDir;

use super::{aether, data, failure, output, stderr, stdout, until};
use crate::support::Node;

const TERM: &str = "12s";

/// Returns a home folder that contains only a config file.
fn machine() -> TempDir {
    let home = tempfile::tempdir().expect("there is room");
    let folder = home.path().join(".config/aether");
    fs::create_dir_all(&folder).expect("there is room");
    fs::write(folder.join("config.toml"), "[access]\nclock_skew = \"1s\"\n")
        .expect("there is room");
    home
}

/// Stops a node and returns its home folder.
async fn shut_down(mut node: Node) -> TempDir {
    node.program.signal("TERM");
    node.program.ended().await;
    node.home
}

async fn access(node: &Node) -> Access {
    node.client.status().await.expect("it runs").access.expect("the mesh is closed")
}

async fn address(node: &Node) -> String {
    node.client.status().await.expect("it runs").addresses[0].to_string()
}

/// Waits until all these nodes are admitted and connected to each other.
async fn until_connected(what: &str, nodes: &[&Node]) {
    until(what, || async {
        for node in nodes {
            let connections = node.client.status().await.expect("it runs").connections;
            if !access(node).await.is_in || connections < nodes.len() - 1 {
                return false;
            }
        }
        true
    })
    .await;
}

async fn join(admin: &Node) -> Node {
    let invited = output(&mut admin.aether(&["mesh", "invite", "--term", TERM]));
    assert!(invited.status.success(), "{}", stderr(&invited));
    let node = Node::start_in(machine(), "years", &["--invite", stdout(&invited).trim()]).await;
    until("the new member to be a full one", || async { !access(&node).await.provisional }).await;
    node
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("there is room");
    for file in ["admin.key", "genesis"] {
        fs::copy(from.join(file), to.join(file)).expect("there is room");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_mesh_outlives_holidays_thefts_and_dead_disks() {
    let (home, safe) = (machine(), tempfile::tempdir().unwrap());
    let new = output(aether(home.path()).args(["mesh", "new", "years"]));
    assert!(stderr(&new).contains("spare"), "{}", stderr(&new));
    let folder = data(home.path()).join("admin");
    let [spare, stolen] = ["spare", "stolen"].map(|name| safe.path().join(name));
    fs::rename(data(home.path()).join("admin-spare"), &spare).unwrap();
    copy(&folder, &stolen);

    let admin = Node::start_in(home, "years", &["--admin", folder.to_str().unwrap()]).await;
    let (ann, bob) = (join(&admin).await, join(&admin).await);
    until_connected("all to meet", &[&admin, &ann, &bob]).await;
    let admin = admin_offline(admin, &ann, &bob).await;
    laptop_stolen(&admin, &bob).await;

    // The admin's disk fails, and the spare key is used on a new machine.
    drop(shut_down(admin).await);
    let seed = address(&ann).await;
    let flags = ["--admin", spare.to_str().unwrap(), "--seed", &seed];
    let admin = Node::start_in(machine(), "years", &flags).await;
    let before = access(&ann).await.expires;
    until_connected("the member to meet the new admin's node", &[&admin, &ann]).await;
    until("it to be renewed there", || async { access(&ann).await.expires > before }).await;

    let thief = key_stolen(&admin, &spare, &stolen, &seed).await;
    until_connected("the others to stay", &[&admin, &ann]).await;
    for node in [&bob, &thief] {
        assert_eq!(node.client.status().await.unwrap().connections, 0);
    }
}

/// The admin is offline for longer than the membership term.
async fn admin_offline(admin: Node, ann: &Node, bob: &Node) -> Node {
    let home = shut_down(admin).await;
    until("the members to be out, and to say why", || async {
        let (ann, bob) = (access(ann).await, access(bob).await);
        let says = |access: &Access| access.warning.as_ref().is_some_and(|w| w.contains("--admin"));
        !ann.is_in && !bob.is_in && says(&ann) && says(&bob)
    })
    .await;
    let printed = stdout(&output(&mut ann.aether(&["status"])));
    assert!(printed.contains("warning: this node's membership expired"), "{printed}");
    let folder = data(home.path()).join("admin");
    let admin =
        Node::start_in(home, "years", &["--admin", folder.to_str().expect("it is UTF-8")]).await;
    until_connected("all to be in again by themselves", &[&admin, ann, bob]).await;
    admin
}

/// Revokes a stolen laptop's membership. The first attempt has a mistyped id, and later someone
/// tries to readmit the laptop.
async fn laptop_stolen(admin: &Node, laptop: &Node) {
    let id = laptop.client.status().await.expect("it runs").peer.to_string();
    let (rest, last) = id.split_at(id.len() - 1);
    let typos = ["a", "b", "c", "d"].into_iter().filter(|end| *end != last);
    let mut typos = typos.map(|end| format!("{rest}{end}"));
    let typo = typos.find(|id| id.parse::<aether_mesh::PeerId>().is_ok()).expect("one is an id");
    let message = failure(&output(&mut admin.aether(&["mesh", "revoke", &typo])), 1);
    assert!(message.contains("nothing was revoked") && message.contains(&id), "{message}");
    let revoked = output(&mut admin.aether(&["mesh", "revoke", &id]));
    assert!(stderr(&revoked).contains("a writer"), "{}", stderr(&revoked));
    let message = failure(&output(&mut admin.aether(&["mesh", "admit", &id])), 1);
    assert!(
        message.contains("was permanently revoked at") && message.contains("new key"),
        "{message}"
    );
    until("the laptop to be out", || async { !access(laptop).await.is_in }).await;
}

/// An attacker obtains the lost admin key, which is then revoked with the spare key.
async fn key_stolen(admin: &Node, spare: &Path, stolen: &Path, seed: &str) -> Node {
    let key = stolen.join("admin.key");
    let id =
        stdout(&output(&mut admin.aether(&["key", "show", key.to_str().expect("it is UTF-8")])));
    let revoke = ["mesh", "revoke", id.trim(), "--admin", spare.to_str().expect("it is UTF-8")];
    let revoked = output(&mut admin.aether(&revoke));
    assert!(stderr(&revoked).contains("an admin key"), "{}", stderr(&revoked));
    let flags = ["--admin", stolen.to_str().expect("it is UTF-8"), "--seed", seed];
    let thief = Node::start_in(machine(), "years", &flags).await;
    until("the thief to be refused", || async {
        access(&thief).await.refused.is_some_and(|why| why.contains("revoked"))
    })
    .await;
    thief
}
