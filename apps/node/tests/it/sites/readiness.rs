//! What the commands and probes say about edges that can't serve, and about published files.

use std::fs;

use serde_json::Value;
use tokio::{net::TcpSocket, task::JoinSet};

use super::{
    origin,
    running::{run, start},
};
use crate::support::{Node, failure, http, output, stdout, until};

async fn is_ready(node: &Node, query: &str) -> bool {
    let ready = http().get(format!("{}/health/ready{query}", node.client.url()));
    ready.send().await.expect("it runs").status().is_success()
}

async fn join(node: &Node, mesh: &str, settings: &str) -> Node {
    let ticket = node.client.site(None).await.expect("it runs").ticket;
    start(mesh, &format!("cdn.site = '{ticket}'\n{settings}")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_that_is_down_fails_the_probe_but_not_a_balancers() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let settings = format!("cdn.origin = 'http://{}'", closed.local_addr().unwrap());
    let node = start("unreachable", &settings).await;
    let doctor = output(&mut node.aether(&["doctor"]));
    assert_eq!(doctor.status.code(), Some(5));
    assert!(stdout(&doctor).contains("can't serve the site"), "{doctor:?}");
    assert!(run(&node, &["cdn", "status"]).contains("unable, this node"));
    assert!(!is_ready(&node, "").await);
    assert!(is_ready(&node, "?local=true").await && is_ready(&node, "?fail_open=true").await);

    let mut tasks = JoinSet::new();
    run(&node, &["cdn", "origin", &origin(&mut tasks).await.0]);
    until("readiness", || is_ready(&node, "")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_edge_that_holds_the_files_is_not_drained() {
    let first = start("holders", "").await;
    let second = join(&first, "holders", "blobs.quota = '1MiB'").await;
    until("two edges", || async { first.client.site(None).await.unwrap().edges == 2 }).await;
    let folder = first.home.path().join("www");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("film"), vec![7; 2 << 20]).unwrap();
    fs::write(folder.join(".env"), "secret").unwrap();
    let refused =
        failure(&output(&mut first.aether(&["cdn", "publish", "www", "--copies", "2"])), 1);
    assert!(refused.contains("--copies 1"), "{refused}");

    let published = output(&mut first.aether(&["cdn", "publish", "www", "-o", "json"]));
    assert!(String::from_utf8_lossy(&published.stderr).contains("no other edge holds the files"));
    assert!(String::from_utf8_lossy(&published.stderr).contains("hidden: .env"), "{published:?}");
    let published: Value = serde_json::from_slice(&published.stdout).unwrap();
    assert_eq!((&published["done"], &published["holders"]), (&2.into(), &1.into()));
    let is_needed = async || !first.client.sites().await.unwrap()[0].waits_for.is_empty();
    until("the other edge's report", is_needed).await;
    for drain in [&["cdn", "drain", "--timeout", "2s"][..], &["drain", "--timeout", "2s"]] {
        let waited = output(&mut first.aether(drain));
        assert_eq!(waited.status.code(), Some(4), "{waited:?}");
    }
    assert!(is_ready(&first, "").await);
    run(&second, &["drain"]);
    run(&first, &["cdn", "drain", "--force"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_further_site_is_published_and_given_records() {
    let node = start("records", "cdn.hosts = ['blog.example=http://127.0.0.1:1']").await;
    let cdn = |words: &[&str]| run(&node, &[&["cdn"], words, &["--host", "blog.example"]].concat());
    fs::create_dir(node.home.path().join("www")).unwrap();
    fs::write(node.home.path().join("www/index.html"), "blog").unwrap();
    cdn(&["publish", "www"]);
    assert!(cdn(&["status"]).contains("holds the files"));

    let block = ["cdn", "rule", "/a", "--block", "--if-host", "blog.example"];
    assert!(failure(&output(&mut node.aether(&block)), 1).contains("--host blog.example"));

    cdn(&["dns", "add", "blog.example", "txt", "v=spf1 -all", "--ttl", "1h"]);
    assert_eq!(cdn(&["dns", "list"]), "blog.example. 3600 TXT \"v=spf1 -all\"\n");
    let outside = ["cdn", "dns", "add", "a.example", "TXT", "a", "--host", "blog.example"];
    assert!(failure(&output(&mut node.aether(&outside)), 1).contains("only for blog.example"));
    cdn(&["dns", "remove", "blog.example", "TXT"]);
    assert_eq!(cdn(&["dns", "list"]), "");
}
