//! `aether cdn rule`, `explain` and `purge`.

use std::fs;

use axum::{Router, http::Uri};
use tokio::{net::TcpListener, task::JoinSet};

use crate::support::{Node, failure, http, output, stdout};

/// Starts an edge of two sites, whose origin calls the pages under `/my/` private.
async fn start(mesh: &str, tasks: &mut JoinSet<()>) -> Node {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it listens"));
    let answer = |uri: Uri| async move {
        let control = if uri.path().starts_with("/my/") { "private" } else { "max-age=600" };
        ([("cache-control", control)], "page")
    };
    // The server stops with the test.
    tasks.spawn(async move { drop(axum::serve(listener, Router::new().fallback(answer)).await) });
    let home = tempfile::tempdir().expect("a folder can be made");
    let settings = format!(
        "[cdn]\nlisten = \"127.0.0.1:0\"\norigin = \"{url}\"\nhosts = [\"blog.test={url}\"]\n"
    );
    fs::write(home.path().join("site.toml"), settings).expect("the folder is writable");
    Node::start_in(home, mesh, &["--config", "site.toml"]).await
}

async fn visit(node: &Node, host: &str, path: &str) -> u16 {
    let site = node.client.site(None).await.expect("the node serves a site").url;
    let request = http().get(format!("{site}{path}")).header("host", host);
    request.send().await.expect("the edge answers").status().as_u16()
}

/// Runs `aether cdn` with these words, and returns its output and then its notes.
fn cdn(node: &Node, words: &str) -> String {
    let words: Vec<&str> = ["cdn"].into_iter().chain(words.split(' ')).collect();
    let done = output(&mut node.aether(&words));
    assert!(done.status.success(), "{done:?}");
    stdout(&done) + &String::from_utf8_lossy(&done.stderr)
}

#[track_caller]
fn assert_says(text: String, words: &str) {
    assert!(text.contains(words), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_are_listed_explained_replaced_and_removed() {
    let mut tasks = JoinSet::new();
    let node = start("rule commands", &mut tasks).await;
    cdn(&node, "rule / --ignore-query utm");
    assert_says(cdn(&node, "rule / --remove-header server"), "dropped --ignore-query 'utm'");
    cdn(&node, "rule /admin --block --unless-client 192.0.2.0/24");
    let listed = "/admin --block --unless-client '192.0.2.0/24'";
    assert_says(cdn(&node, "status"), listed);
    assert_eq!(visit(&node, "shop.test", "//Admin").await, 403);
    let office = cdn(&node, "explain /admin --client 192.0.2.1");
    assert_says(office, &format!("skipped rule {listed}\n  its condition on the client address"));
    assert_says(cdn(&node, "rule /admin"), &format!("give its conditions to remove {listed}"));
    assert_says(cdn(&node, "rule /admin --unless-client 192.0.2.0/24"), "removed the rule /admin");
    assert_eq!(visit(&node, "shop.test", "/admin").await, 200);

    cdn(&node, "rule *.json max-age=60");
    visit(&node, "shop.test", "/my/a.json").await;
    assert_says(cdn(&node, "explain /my/a.json"), "its lifetime doesn't override private");
    assert_says(cdn(&node, "status"), "--share-private");
    cdn(&node, "rule *.json max-age=60 --share-private");
    visit(&node, "shop.test", "/my/a.json").await;
    assert_says(cdn(&node, "explain /my/a.json"), "fresh for");
    cdn(&node, "rule / --bypass --if-cookie session");
    let member = cdn(&node, "explain http://shop.test/my/a.json --cookie session=1");
    assert_says(member, "the rule / (if cookie session) forbids sharing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purges_go_to_the_site_of_their_url_and_say_what_they_missed() {
    let mut tasks = JoinSet::new();
    let node = start("purge commands", &mut tasks).await;
    for (host, path) in
        [("shop.test", "/a"), ("shop.test", "/b"), ("blog.test", "/b"), ("blog.test", "/news/c")]
    {
        visit(&node, host, path).await;
    }
    fs::write(node.home.path().join("urls"), "\u{feff}https://Blog.test/b\r\n\r\n# old\r\n")
        .unwrap();
    let purged = cdn(
        &node,
        "purge --strict https://shop.test/a --from urls --prefix http://blog.test/news/",
    );
    assert!(purged.ends_with("; 3 cached responses purged\n"), "{purged}");
    assert_says(cdn(&node, "explain /b"), "fresh for");

    assert_says(cdn(&node, "purge --prefix /news/*"), "use --prefix /news/");
    assert_says(
        cdn(&node, "purge --tag none --strict=edges"),
        "no cached responses found with the tag",
    );
    assert_says(
        cdn(&node, "purge --all --host blog.test"),
        "no cached responses found for the site",
    );
    let strict = output(&mut node.aether(&["cdn", "purge", "--strict", "/b", "/never"]));
    assert_says(failure(&strict, 1), "1 of the purges matched no cached response");

    let many: String = (0..1500).map(|page| format!("/{page}\n")).collect();
    fs::write(node.home.path().join("urls"), many).unwrap();
    visit(&node, "shop.test", "/1499").await;
    assert_says(cdn(&node, "purge --from urls"), "; 1 cached responses purged\n");
}
