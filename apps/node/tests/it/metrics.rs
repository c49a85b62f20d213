//! What nodes export, in which format and at which port, and the list that describes it.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod generated;
mod list;

use std::{collections::BTreeSet, fs};

use reqwest::{StatusCode, header};

use self::list::LIST;
use crate::support::{Node, http, output, stderr, until};

/// A founding member of one of everything.
const EVERYTHING: &str = "[cdn]\nlisten = '127.0.0.1:0'\n[cluster]\n\
    secret = 'only for this very test'\nstores = ['default']\nsharded_maps = ['carts']\n\
    broker = true\ngroups = ['sales']\nspaces = ['notes']\n";

/// The prefixes of the families that a node with [`EVERYTHING`] and nothing to do may lack.
const NOT_IDLE: [&str; 10] = [
    "aether_certificate_",
    "aether_evm_",
    "aether_membership_",
    "aether_mempool_",
    "aether_nats_",
    "aether_jobs_",
    "aether_pipeline_",
    "aether_traces_",
    "aether_cdn_certificate_",
    "libp2p_",
];

async fn start(mesh: &str, settings: &str, flags: &[&str]) -> Node {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("node.toml");
    fs::write(&file, settings).unwrap();
    Node::start_in(home, mesh, &[&["--config", file.to_str().unwrap()], flags].concat()).await
}

fn run(node: &Node, arguments: &[&str]) {
    let done = output(&mut node.aether(arguments));
    assert!(done.status.success(), "{}", stderr(&done));
}

/// Returns the metrics in the plain format.
async fn scrape(url: &str) -> String {
    let request = http().get(format!("{url}/metrics")).header(header::ACCEPT, "text/plain");
    request.send().await.unwrap().error_for_status().unwrap().text().await.unwrap()
}

/// Returns the value of the first series that has all these parts in its name and labels.
fn value(text: &str, parts: &[&str]) -> Option<f64> {
    let mut samples = text.lines().filter(|line| !line.starts_with('#'));
    let line = samples.find(|line| parts.iter().all(|part| line.contains(part)))?;
    line.rsplit(' ').next()?.parse().ok()
}

async fn until_state(node: &Node, kinds: &[&str], state: &str) {
    let state = format!("state=\"{state}\"");
    until(&format!("{kinds:?} to have {state}"), || async {
        let text = scrape(node.client.url()).await;
        kinds.iter().all(|kind| {
            value(&text, &["aether_replica_state{", &format!("kind=\"{kind}\""), &state])
                == Some(1.0)
        })
    })
    .await;
}

/// Checks each family against the list, with its type and labels, and returns their names.
fn listed_families(text: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for line in text.lines().filter_map(|line| line.strip_prefix("# TYPE ")) {
        let (name, kind) = line.split_once(' ').unwrap();
        assert!(names.insert(name), "{name} is exported twice");
        match LIST.families().find(|family| family.name == name) {
            Some(family) => assert_eq!(family.kind, kind, "{name}"),
            None => assert!(!name.starts_with("aether_"), "add {name} to list/families.toml"),
        }
    }
    for (name, rest) in text.lines().filter_map(|line| line.split_once('{')) {
        let Some(family) = LIST.family_of(name) else { continue };
        let labels = rest.split("\",").filter_map(|pair| Some(pair.split_once('=')?.0));
        let labels: BTreeSet<_> = labels.filter(|label| *label != "le").collect();
        assert_eq!(labels, family.labels.iter().map(String::as_str).collect(), "{name}");
    }
    names
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_exports_what_the_list_has_and_nothing_else() {
    let node = start("listed", &format!("{EVERYTHING}members = ['a']\nnode = 'a'"), &[]).await;
    until_state(&node, &["store", "shardmap", "broker", "group"], "healthy").await;
    run(&node, &["kv", "put", "key", &"x".repeat(5000)]);
    run(&node, &["queue", "push", "mail", "hello"]);
    run(&node, &["space", "create", "say \"hi\""]);
    until("a complete scrape", || async {
        let text = scrape(node.client.url()).await;
        // A group sets its gauges at its first tick.
        value(&text, &["aether_scrape_complete"]) == Some(1.0)
            && value(&text, &["aether_group_height"]).is_some()
    })
    .await;
    let text = scrape(node.client.url()).await;
    let exported = listed_families(&text);
    let expected = LIST.families().map(|family| family.name.as_str());
    let expected = expected.filter(|name| !NOT_IDLE.iter().any(|prefix| name.starts_with(prefix)));
    assert_eq!(expected.filter(|name| !exported.contains(name)).collect::<Vec<_>>(), [""; 0]);

    let read = |parts: &[&str]| value(&text, parts).unwrap_or_else(|| panic!("{parts:?}: {text}"));
    let size = read(&["aether_store_bytes{store=\"default\"}"]);
    assert!(size > 5000.0 && size < read(&["aether_store_quota_bytes"]), "{size}");
    assert_eq!(read(&["aether_space_peers{space=\"say \\\"hi\\\"\""]), 0.0);
    for name in ["process_resident_memory_bytes", "process_open_fds", "aether_disk_free_bytes"] {
        assert!(read(&[name]) > 0.0, "{name}");
    }
    let info = "aether_group_info{kind=\"group\",name=\"sales\",";
    let id = text.split(info).nth(1).unwrap().split('}').next().unwrap();
    assert_eq!(read(&[&format!("aether_group_votes{{{id}}}")]), 1.0);
}

#[tokio::test]
async fn a_store_with_too_few_voters_is_degraded() {
    let node = Node::start("few voters", &[]).await;
    run(&node, &["kv", "create"]);
    until_state(&node, &["store"], "degraded").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scrape_shows_a_lost_member_and_a_lost_majority() {
    let settings = "[cluster]\nsecret = 'only for this very test'\nmembers = ['a', 'b', 'c']\n\
                    stores = ['default']";
    let first = start("losses", settings, &["--name", "a"]).await;
    let seed = first.client.status().await.unwrap().addresses[0].to_string();
    let mut nodes = vec![first];
    for name in ["b", "c"] {
        nodes.push(start("losses", settings, &["--name", name, "--seed", &seed]).await);
    }
    for node in &nodes {
        until("three voters", || async {
            value(&scrape(node.client.url()).await, &["aether_raft_voters"]) == Some(3.0)
        })
        .await;
        // Founding ends later, and needs all members.
        until("readiness", || async { node.client.health().await.unwrap().ok }).await;
        until_state(node, &["store"], "healthy").await;
    }
    nodes.pop();
    until("the leader to miss a member", || async {
        let mut texts = String::new();
        for node in &nodes {
            texts += &scrape(node.client.url()).await;
        }
        texts.contains("state=\"degraded\"} 1")
    })
    .await;
    nodes.pop();
    until_state(&nodes[0], &["store"], "unavailable").await;
}

#[tokio::test]
async fn the_format_is_the_one_that_is_asked_for() {
    let node = Node::start("formats", &[]).await;
    for (accept, kind, counter) in [
        ("*/*", "application/openmetrics-text; version=1.0.0", "aether_mesh_bans"),
        ("text/plain;version=0.0.4", "text/plain; version=0.0.4", "aether_mesh_bans_total"),
    ] {
        let request = http().get(format!("{}/metrics", node.client.url()));
        let response = request.header(header::ACCEPT, accept).send().await.unwrap();
        assert!(response.headers()[header::CONTENT_TYPE].to_str().unwrap().starts_with(kind));
        let text = response.text().await.unwrap();
        assert!(text.contains(&format!("# TYPE {counter} counter\n")), "{text}");
        let end = (accept == "*/*").then(|| text.len() - "# EOF\n".len());
        assert_eq!(text.find("# EOF\n"), end);
    }
}

#[tokio::test]
async fn requests_are_counted_by_route_and_never_by_the_clients_text() {
    let node = Node::start("counted", &[]).await;
    let url = node.client.url();
    for path in ["v1/spaces/mine1", "v1/spaces/mine2", "mine3"] {
        http().get(format!("{url}/{path}")).send().await.unwrap();
    }
    http().request("MINE".parse().unwrap(), format!("{url}/v1/status")).send().await.unwrap();
    let text = scrape(url).await;
    assert!(!text.to_lowercase().contains("mine"), "{text}");
    for (labels, count) in [
        (r#"method="GET",route="/v1/spaces/{space}",status="404""#, 2.0),
        (r#"method="GET",route="other",status="404""#, 1.0),
        (r#"method="other",route="/v1/status",status="405""#, 1.0),
    ] {
        assert_eq!(value(&text, &["aether_api_requests_total", labels]), Some(count), "{labels}");
    }
}

#[tokio::test]
async fn the_port_for_monitoring_needs_no_credentials_and_serves_no_data() {
    let flags = ["--api-auth", "token", "--api-tls"];
    let node = start("port", "metrics.listen = '127.0.0.1:0'", &flags).await;
    let line = node.until_logged("metrics    http://").await;
    let url = line.split(' ').next_back().unwrap();
    let status = async |path: &str, name: &str, value: &str| {
        http().get(format!("{url}{path}")).header(name, value).send().await.unwrap().status()
    };
    for path in ["/metrics", "/health/live", "/health/ready?local=true"] {
        assert_eq!(status(path, "host", "node1.example").await, StatusCode::OK, "{path}");
    }
    for path in ["/", "/v1/status", "/v1/metrics/history", "/metrics/v1/status", "/explorer"] {
        assert_eq!(status(path, "host", "localhost").await, StatusCode::NOT_FOUND, "{path}");
    }
    for (name, value) in [("origin", "http://page.example"), ("sec-fetch-site", "cross-site")] {
        assert_eq!(status("/metrics", name, value).await, StatusCode::FORBIDDEN, "{name}");
    }
    let text = scrape(url).await;
    listed_families(&text);
    let expires = value(&text, &["aether_certificate_expiry_timestamp_seconds{listener=\"api\"}"]);
    assert!(expires > value(&text, &["process_start_time_seconds"]), "{expires:?}");
}

#[tokio::test]
async fn the_history_has_every_chart_and_only_newer_points() {
    let node = Node::start("history", &[]).await;
    let history = async |since| node.client.metrics_history(since).await.unwrap();
    until("the first sample", || async { !history(0).await.times.is_empty() }).await;
    let all = history(0).await;
    let names = all.series.iter().map(|series| &series.name);
    assert!(names.eq(LIST.charts.iter().map(|chart| &chart.name)));
    assert!(all.series.iter().all(|series| series.values.len() == all.times.len()));
    let first = |name| all.series.iter().find(|series| series.name == name).unwrap().values[0];
    assert!(first("memory") > Some(0.0));
    assert_eq!((first("peers"), first("cpu"), first("tasks_ready")), (Some(0.0), None, None));
    assert!(!history(all.times[0]).await.times.contains(&all.times[0]));
    let wrong = http().get(format!("{}/v1/metrics/history?since=noon", node.client.url()));
    assert_eq!(wrong.send().await.unwrap().status(), StatusCode::BAD_REQUEST);
}
