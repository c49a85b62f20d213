//! `aether debug`: the log's level, the audit log and bundles.

use std::{
    collections::BTreeMap, fs, io::Read as _, net::TcpListener, path::Path, process::Output,
};

use aether_node_api::diagnostics::{AuditKind, AuditLog};
use flate2::read::GzDecoder;
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    secured::token,
    support::{Node, aether, assert_private, failure, http, output, stderr, stdout, until},
};

fn run(home: &Path, line: &str) -> Output {
    output(aether(home).args(line.split_whitespace()))
}

fn ok(home: &Path, line: &str) -> String {
    let done = run(home, line);
    assert!(done.status.success(), "{line}: {}", stderr(&done));
    stdout(&done).trim().to_owned()
}

async fn start(mesh: &str, settings: &str) -> Node {
    let home = tempfile::tempdir().expect("there is room");
    fs::write(home.path().join("c.toml"), settings).expect("there is room");
    Node::start_in(home, mesh, &["--config", "c.toml"]).await
}

/// Sends a request with a token, and returns the response's status.
async fn send(node: &Node, method: Method, path: &str, token: &str, body: Value) -> u16 {
    let request = http().request(method, format!("{}{path}", node.client.url()));
    request.bearer_auth(token).json(&body).send().await.expect("it runs").status().as_u16()
}

fn unpack(file: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(GzDecoder::new(fs::File::open(file).expect("it is there")));
    let mut files = BTreeMap::new();
    for entry in archive.entries().expect("it is an archive") {
        let mut entry = entry.expect("it is whole");
        let path = entry.path().expect("it has a name").to_string_lossy().into_owned();
        let name = path.split_once('/').expect("all is in one folder").1.to_owned();
        entry.read_to_string(files.entry(name).or_default()).expect("it is text");
    }
    files
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_changed_level_lasts_until_its_time_or_sighup() {
    let node = start("levels", "api.auth = 'token'\nlog.filter = 'warn'").await;
    let home = node.home.path();
    let filter = async || node.client.log_level().await.unwrap().filter;
    let refuse = |path| send(&node, Method::GET, path, "none", Value::Null);
    refuse("/v1/peers").await;
    assert_eq!(ok(home, "debug log warn,aether_node=debug"), "warn,aether_node=debug");
    refuse("/v1/status").await;
    assert!(node.until_logged("API request denied").await.contains("/v1/status"));

    assert!(failure(&run(home, "debug log dbug"), 2).contains("\"dbug\" is no level"));
    assert!(node.client.set_log_level("aether=loud", None).await.is_err());
    assert!(failure(&run(home, "debug log info --for 99d"), 1).contains("up to 30 days"));
    assert_eq!(filter().await, "warn,aether_node=debug");

    fs::write(home.join("c.toml"), "api.auth = 'token'\nlog.filter = 'error'").unwrap();
    node.program.signal("HUP");
    until("the filter of the settings", || async { filter().await == "error" }).await;
    ok(home, "debug log info --for 100ms");
    until("the change to end", || async { filter().await == "error" }).await;
    ok(home, "debug log info --for 1h");
    assert_eq!(ok(home, "debug log --reset"), "error");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn the_audit_log_says_who_changed_what_and_who_was_refused() {
    let mut node = start("audit", "api.auth = 'token'").await;
    let home = node.home.path().to_owned();
    let issued: Value =
        serde_json::from_str(&ok(&home, "api token --role writer -o json")).unwrap();
    let writer = issued["token"].as_str().unwrap();
    let who = format!("token {}", issued["id"].as_str().unwrap());
    let space = json!({ "name": "notes" });
    assert_eq!(send(&node, Method::POST, "/v1/spaces?x=hush", writer, space).await, 201);
    let put = send(&node, Method::PUT, "/v1/spaces/notes/maps/m/k", writer, json!("hush")).await;
    assert!(put < 300, "{put}");
    assert_eq!(send(&node, Method::GET, "/v1/status", writer, Value::Null).await, 200);
    assert_eq!(send(&node, Method::DELETE, "/v1/spaces/notes", writer, Value::Null).await, 403);
    assert_eq!(send(&node, Method::GET, "/v1/debug/audit", "hush", Value::Null).await, 401);

    let log = node.client.audit_log(None, 100).await.unwrap();
    let told = log.entries.iter().map(|entry| {
        (entry.kind, &*entry.who, entry.role.as_deref(), &*entry.path, entry.status.unwrap())
    });
    let expected = [
        (AuditKind::Change, &*who, Some("writer"), "/v1/spaces", 201),
        (AuditKind::Refusal, &*who, Some("writer"), "/v1/spaces/notes", 403),
        (AuditKind::Refusal, "anonymous", None, "/v1/debug/audit", 401),
    ];
    assert_eq!(told.collect::<Vec<_>>(), expected);
    assert!(log.entries[0].client.as_ref().unwrap().starts_with("127.0.0.1:"));
    for name in ["audit/changes.jsonl", "audit/refusals.jsonl"] {
        let text = fs::read_to_string(node.data().join(name)).unwrap();
        assert!(!text.contains("hush") && !text.contains(writer), "{text}");
        assert_private(&node.data().join(name));
    }

    node.program.signal("TERM");
    assert!(node.program.ended().await.success());
    assert_eq!(serde_json::from_str::<AuditLog>(&ok(&home, "debug audit -o json")).unwrap(), log);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_audit_log_that_cannot_be_written_stops_nothing_and_tells_of_the_gap() {
    let node = start("gaps", "audit.level = 'writes'").await;
    let home = node.home.path();
    fs::write(node.data().join("audit"), "in the way of the folder").unwrap();
    ok(home, "space create notes");
    node.until_logged("can't write the audit log").await;
    let hinders = async || {
        let findings = node.client.doctor().await.unwrap().findings;
        findings.iter().find(|finding| finding.about == "audit").map(|finding| finding.hinders)
    };
    assert_eq!(hinders().await, Some(true));
    fs::remove_file(node.data().join("audit")).unwrap();
    assert!(send(&node, Method::PUT, "/v1/spaces/notes/maps/m/k", "", json!(1)).await < 300);
    let log = node.client.audit_log(None, 100).await.unwrap();
    let gaps: u64 = log.entries.iter().filter_map(|entry| entry.lost_before).sum();
    assert!(log.lost > 0 && gaps == log.lost, "{log:?}");
    assert_eq!(log.entries.last().unwrap().kind, AuditKind::Write);
    assert!(stderr(&run(home, "debug audit")).contains("entries lost"));
    assert_eq!(hinders().await, Some(false));
    let scraped = http().get(format!("{}/metrics", node.client.url())).send().await.unwrap();
    let line = format!("\naether_audit_entries_lost_total {}\n", log.lost);
    assert!(scraped.text().await.unwrap().contains(&line), "{line}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_bundle_has_no_secret_and_no_data_whether_the_node_is_up_or_down() {
    let settings = "api.auth = 'token'\naudit.level = 'writes'\ncdn.listen = '127.0.0.1:0'\n\
                    log.filter = 'warn,aether=debug'\n\
                    queue.faktory_password = 'hush-faktory'\nnats.credentials = 'ann:hush-nats'\n\
                    [cluster]\nsecret = 'hush-cluster-hush-cluster'\nnode = 'a'\nmembers = ['a']";
    let mut node = start("bundle", settings).await;
    let home = node.home.path().to_owned();
    let site = node.client.site(None).await.unwrap().ticket;
    let mut secrets = vec!["hush".to_owned(), site, token(&home, "reader")];
    ok(&home, "space create notes");
    secrets.extend(["kv create", "queue create", "space ticket notes"].map(|line| ok(&home, line)));
    let key = fs::read_to_string(node.data().join("identity.key")).unwrap();
    secrets.push(key.lines().nth(1).unwrap().to_owned());
    fs::write(home.join("blob"), "hush-blob").unwrap();
    secrets.push(ok(&home, "blob add blob").split_whitespace().next().unwrap().to_owned());
    ok(&home, "kv put hush-key hush-value");
    ok(&home, "queue push mail hush-payload");
    // The node logs its new filter, so this plants secrets in the log.
    let planted = format!("warn,aether=debug,hush-nats=off,{}=off", secrets[2]);
    node.client.set_log_level(&planted, None).await.unwrap();
    node.until_logged("hush-nats").await;
    node.client.reset_log_level().await.unwrap();
    let search = |name: &str| {
        let files = unpack(&home.join(name));
        for (file, text) in &files {
            for secret in &secrets {
                let line = text.lines().find(|line| line.contains(secret));
                assert_eq!(line, None, "{secret} is in {file}");
            }
        }
        assert!(files["settings.json"].contains("nats.credentials"));
        assert!(files["audit.json"].contains("/v1/stores/{store}/keys/{key}"));
        assert!(files["files.json"].contains("identity.key"));
        files
    };

    assert_eq!(ok(&home, "debug bundle up.tgz"), "up.tgz");
    let up = search("up.tgz");
    assert!(!up["README"].contains("Could not be had"), "{}", up["README"]);
    assert!(up["log.txt"].contains("(hidden)=off,(hidden)=off"), "{}", up["log.txt"]);
    assert!(up["features/queues.json"].contains("mail") && up["metrics.txt"].contains("aether_"));
    assert_private(&home.join("up.tgz"));

    node.program.signal("TERM");
    node.program.ended().await;
    assert!(failure(&run(&home, "debug bundle up.tgz"), 1).contains("--force"));
    assert_eq!(unpack(&home.join("up.tgz")), up);
    ok(&home, "debug bundle up.tgz --force --config c.toml");
    let down = search("up.tgz");
    assert!(down["README"].contains("no node runs") && !down.contains_key("status.json"));
}

#[test]
fn a_bundle_is_never_empty_and_needs_no_valid_settings() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("debug bundle a.tgz --timeout 100ms --api {}", silent.local_addr().unwrap());
    assert!(failure(&run(home, &line), 1).contains("no answer within 100ms"));
    assert!(!home.join("a.tgz").exists());

    fs::write(home.join("c.toml"), "nats.credentials = 7654321").unwrap();
    ok(home, "debug bundle b.tgz --config c.toml");
    let files = unpack(&home.join("b.tgz"));
    assert!(files["README"].contains("`nats.credentials` is invalid"), "{}", files["README"]);
    assert!(!files["README"].contains("7654321") && files.contains_key("system.json"));
}
