//! `aether app`. What pages see is tested in a browser, by the package for the web.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;

use crate::support::{Node, http, output, stderr, stdout};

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
