//! `aether app`. What pages see is tested in a browser, by the package for the web.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use crate::support::{Node, aether, http, output, stderr, stdout, until};

fn ok(node: &Node, line: &str) -> String {
    let done = output(&mut node.aether(&line.split_whitespace().collect::<Vec<_>>()));
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

/// Publishes a release with one script, and returns its ticket.
fn publish(node: &Node, script: &str, flags: &str) -> String {
    let folder = node.home.path().join(script);
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("index.html"), "page").unwrap();
    fs::write(folder.join(format!("{script}.js")), script).unwrap();
    ok(node, &format!("app publish {script} --name a {flags}"))
}

async fn serves(node: &Node, script: &str) -> bool {
    let port = node.address().rsplit(':').next().unwrap();
    let request = http().get(format!("{}/{script}.js", node.client.url()));
    let response = request.header("host", format!("a.localhost:{port}")).send().await.unwrap();
    response.text().await.unwrap() == script
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_releases_are_withdrawn_also_where_that_release_was_missed() {
    let (publisher, other) = Node::pair("apps-withdrawn").await;
    for script in ["secret", "second"] {
        ok(&other, &format!("app open {}", publish(&publisher, script, "")));
    }
    assert!(serves(&publisher, "secret").await && serves(&other, "secret").await);

    publish(&publisher, "third", "--drop-previous");
    assert!(!serves(&publisher, "secret").await && serves(&publisher, "third").await);
    for script in ["fourth", "fifth"] {
        ok(&other, &format!("app open {}", publish(&publisher, script, "")));
    }
    for node in [&publisher, &other] {
        assert!(!serves(node, "secret").await && !serves(node, "second").await);
        assert!(serves(node, "fourth").await && serves(node, "fifth").await);
    }
}

/// Starts the node of a new account, whose mesh is private.
async fn of_new_account() -> Node {
    let home = tempfile::tempdir().unwrap();
    Node::start_unnamed(aether(home.path()), home, &[]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn friends_in_other_meshes_follow_a_link_and_pass_its_releases_on() {
    let ada = of_new_account().await;
    let ben = of_new_account().await;
    let cy = of_new_account().await;
    let link = publish(&ada, "first", "--link");
    let ticket = publish(&ada, "second", "");
    ok(&ben, &format!("app open {link}"));
    ok(&cy, &format!("app open {ticket}"));
    assert!(serves(&ben, "second").await && serves(&cy, "second").await);
    until("the friends to meet", || async { cy.client.peers().await.unwrap().len() == 2 }).await;

    publish(&ada, "third", "");
    until("the release", || serves(&ben, "third")).await;
    assert!(!serves(&cy, "third").await, "a ticket stands for one release");
    drop(ada);
    ok(&cy, &format!("app open {link}"));
    assert!(serves(&cy, "third").await);
}
