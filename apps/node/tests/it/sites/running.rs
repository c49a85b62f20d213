//! An edge that is restarted, reloaded, drained and stopped.

use std::fs;

use tempfile::TempDir;
use tokio::task::JoinSet;

use super::{origin, page};
use crate::support::{Node, failure, http, output, stdout, until};

const FLAGS: [&str; 2] = ["--config", "site.toml"];

pub(super) fn configure(home: &TempDir, settings: &str) {
    let text = format!("cdn.listen = '127.0.0.1:0'\n{settings}");
    fs::write(home.path().join(FLAGS[1]), text).expect("there is room");
}

pub(super) async fn start(mesh: &str, settings: &str) -> Node {
    let home = tempfile::tempdir().expect("there is room");
    configure(&home, settings);
    Node::start_in(home, mesh, &FLAGS).await
}

pub(super) async fn restart(mut node: Node, mesh: &str) -> Node {
    node.program.signal("TERM");
    assert!(node.program.ended().await.success());
    Node::start_in(node.home, mesh, &FLAGS).await
}

pub(super) fn run(node: &Node, arguments: &[&str]) -> String {
    let done = output(&mut node.aether(arguments));
    assert!(done.status.success(), "{done:?}");
    stdout(&done)
}

async fn get(node: &Node, host: &str, path: &str) -> reqwest::Response {
    let url = node.client.site(None).await.expect("it runs").url + path;
    http().get(url).header("host", host).send().await.expect("it serves")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn only_a_changed_setting_changes_the_origin() {
    let source = |node: &Node| run(node, &["cdn", "status"]).lines().nth(1).unwrap().to_owned();
    let first = start("origins", "cdn.origin = 'http://127.0.0.1:1'").await;
    run(&first, &["cdn", "origin", "http://127.0.0.1:2"]);
    let first = restart(first, "origins").await;
    assert!(source(&first).ends_with(":2"));
    first.until_logged("is served from http://127.0.0.1:2").await;

    let ticket = first.client.site(None).await.unwrap().ticket;
    let second =
        start("origins", &format!("cdn.origin = 'http://127.0.0.1:1'\ncdn.site = '{ticket}'"))
            .await;
    assert!(source(&second).ends_with(":2"));
    configure(&first.home, "cdn.origin = 'http://127.0.0.1:3'");
    assert!(source(&restart(first, "origins").await).ends_with(":3"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_hangup_changes_origins_and_hosts() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let node = start("reloads", "cdn.hosts = ['gone.example=http://127.0.0.1:1']").await;
    configure(&node.home, &format!("cdn.origin = '{url}'\ncdn.hosts = ['blog.example={url}']"));
    node.program.signal("HUP");
    node.until_logged("SIGHUP").await;
    for host in ["a.example", "blog.example", "gone.example"] {
        assert_eq!(get(&node, host, "/a").await.text().await.unwrap(), page("/a"));
    }
    assert!(run(&node, &["cdn", "status", "--host", "blog.example"]).contains("0 of 1 requests"));
    assert!(node.logged("need a restart").is_empty());
    let metrics = http().get(format!("{}/metrics", node.client.url())).send().await.unwrap();
    let metrics = metrics.text().await.unwrap();
    assert!(metrics.contains("aether_cdn_site_responses_total{site=\"blog.example\""), "{metrics}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn an_edge_is_unready_and_serves_on_while_it_drains_or_lingers() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let node = start("drains", &format!("cdn.origin = '{url}'\nedge.linger = '1h'")).await;
    let is_ready = async || {
        let ready = http().get(format!("{}/health/ready?local=true", node.client.url()));
        ready.send().await.unwrap().status().is_success()
    };
    let closes = async || get(&node, "a.example", "/a").await.headers().contains_key("connection");
    run(&node, &["cdn", "drain"]);
    assert!(!is_ready().await && closes().await);
    assert!(run(&node, &["cdn", "status"]).contains("draining, this node"));
    run(&node, &["cdn", "drain", "--off"]);
    assert!(is_ready().await && !closes().await);
    node.program.signal("TERM");
    until("unreadiness", || async { !is_ready().await }).await;
    assert!(closes().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_partner_follows_the_rules_and_starts_while_the_site_is_away() {
    let mut tasks = JoinSet::new();
    let (url, _) = origin(&mut tasks).await;
    let own = start("partners", &format!("cdn.origin = '{url}'")).await;
    let rule = ["cdn", "rule", "*.woff", "--set-header", "Access-Control-Allow-Origin: *"];
    run(&own, &rule);
    let wrong = failure(&output(&mut own.aether(&["cdn", "rule", "/", "--set-header", "a"])), 1);
    assert!(wrong.contains("'Name: value'"), "{wrong}");
    let ticket = run(&own, &["cdn", "partner", "add", "acme"]);
    let partner = start("partners", &format!("cdn.site = '{}'", ticket.trim())).await;
    assert!(failure(&output(&mut partner.aether(&rule)), 1).contains("read-only partner"));
    assert!(run(&partner, &["cdn", "status"]).ends_with(&ticket));
    until("the partner", || async {
        run(&own, &["cdn", "status"]).contains("run by partner acme")
    })
    .await;
    drop(own);
    let partner = restart(partner, "partners").await;
    let font = get(&partner, "a.example", "/a.woff").await;
    assert_eq!(
        (font.status().as_u16(), font.headers().contains_key("access-control-allow-origin")),
        (200, true)
    );
}
