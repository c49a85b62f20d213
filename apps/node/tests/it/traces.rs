//! Traces, as a collector receives them, and the metrics that are counted at the same places.

mod collector;
mod onward;

use std::{fs, sync::atomic::Ordering::SeqCst};

use aether_mesh::{
    Call, Preset, Service,
    traces::{self, Options, Trace},
};
use aether_queue::tasks::{TaskSpec, Tasks, Worker};
use axum::{Router, http::HeaderMap};
use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use self::collector::{Collector, KEY};
use crate::support::{Node, aether, failure, http, output, soon, stderr, stdout, until};

/// The context in which the tests send their requests.
const CALLER: Trace = Trace { trace: [0xab; 16], span: [0xcd; 8], flags: 1 };

/// Starts a node that exports to the collector. `settings` continue the section `traces`.
async fn start(mesh: &str, collector: &Collector, settings: &str, flags: &[&str]) -> Node {
    let home = tempfile::tempdir().expect("there is room");
    let file = format!("[traces]\nendpoint = {:?}\nheaders = {KEY:?}\n{settings}", collector.url);
    fs::write(home.path().join("node.toml"), file).expect("there is room");
    Node::start_in(home, mesh, &[&["--config", "node.toml"], flags].concat()).await
}

fn run(node: &Node, arguments: &[&str]) {
    let done = output(&mut node.aether(arguments));
    assert!(done.status.success(), "{arguments:?}: {}", stderr(&done));
}

/// Stops a node gracefully, which exports its last spans.
async fn stop(node: &mut Node) {
    node.program.signal("TERM");
    assert!(node.program.ended().await.success());
}

async fn metrics(node: &Node) -> String {
    let response = http().get(format!("{}/metrics", node.client.url())).send().await;
    response.expect("it runs").text().await.expect("it runs")
}

async fn assert_counted(node: &Node, line: &str) {
    let metrics = metrics(node).await;
    assert!(metrics.contains(&format!("{line}\n")), "no {line} in {metrics}");
}

fn traced(request: reqwest::RequestBuilder) -> reqwest::RequestBuilder {
    request.header(Trace::HEADER, CALLER.to_string())
}

/// Starts a program with two services: `shop` calls `stock`, which writes a key through etcd's API
/// and pushes a task.
async fn shop(mesh: &str, node: &Node) -> aether_mesh::Node {
    let seed = &node.client.status().await.expect("it runs").addresses[0];
    let program = aether_mesh::Node::builder(Preset::Local).mesh(mesh).seed(seed);
    let program = program.spawn().await.expect("it runs");
    let stock = program.client("stock");
    let order = move |_: Call<()>| {
        let take = stock.call::<u64>("take", &());
        async { Ok(take.await?) }
    };
    let etcd = node.client.store("default").await.expect("it runs").doors.remove(0);
    let tasks = Tasks::connect(&program, "default");
    let take = move |_: Call<()>| {
        let context = traces::current().expect("a handler has a context").to_string();
        let put = http().post(format!("{etcd}/v3/kv/put")).header(Trace::HEADER, context);
        let put = put.json(&json!({"key": "dGVh", "value": "MTE="})).send();
        let tasks = tasks.clone();
        async move {
            put.await?.error_for_status()?;
            Ok(tasks.push(TaskSpec::new("mail", "thank you")).await?.id)
        }
    };
    program.serve("shop", Service::new().endpoint("order", order)).await.expect("it runs").detach();
    program.serve("stock", Service::new().endpoint("take", take)).await.expect("it runs").detach();
    program
}

const ORDER: &str = "\
server edge POST
 client origin POST
  server POST /v1/services/{service}/{endpoint}
   client shop/order
    server shop/order
     client stock/take
      server stock/take
       producer push mail
        client aether.queue.default/v1
         server aether.queue.default/v1
        consumer process mail
       server etcd Put
        client kv write
         client raft submit
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_request_through_an_edge_two_services_a_store_and_a_task_is_one_trace() {
    // This is the only test that installs a sink. With a ratio of 0, the others record nothing.
    let sink = traces::install(Options::sampling(0.0)).unwrap();
    let collector = Collector::start().await;
    // The API is the edge's origin, and gives a proxy's requests no trust by default.
    let settings = "sample = 0\n[queue]\ngateway = true\n[api]\nauth = 'none'";
    let mut node = start("one trace", &collector, settings, &["--etcd", "127.0.0.1:0"]).await;
    run(&node, &["kv", "create", "--members", "1"]);
    run(&node, &["queue", "create", "--members", "1"]);
    let settings = format!("[cdn]\nlisten = '127.0.0.1:0'\norigin = {:?}", node.client.url());
    let mut edge = start("one trace's edge", &collector, &settings, &[]).await;
    let program = shop("one trace", &node).await;

    let site = edge.client.site(None).await.unwrap().url;
    let order = http().post(format!("{site}/v1/services/shop/order?deadline_seconds=60"));
    let response = traced(order).json(&()).send().await.unwrap().text().await.unwrap();
    let task = response.parse().unwrap_or_else(|_| panic!("{response}"));
    let tasks = Tasks::connect(&program, "default");
    let done = async { drop(tasks.finished(task).await) };
    let work = Worker::new(&tasks, ["mail"]).run(|_| async { Ok(Vec::new()) }, done);
    soon("the task", work).await.unwrap();

    assert_counted(&node, r#"client_calls_total{service="shop",outcome="ok"} 1"#).await;
    assert_counted(&node, r#"etcd_requests_total{method="Put",outcome="ok"} 1"#).await;
    assert_counted(&node, r#"aether_etcd_request_seconds_count{method="Put"} 1"#).await;
    assert_counted(&edge, r#",class="2xx"} 1"#).await;
    let handled = r#"server_calls_total{service="stock",outcome="replied"} 1"#;
    assert!(program.metrics().encode().contains(handled));
    program.shutdown().await;
    tokio::join!(stop(&mut node), stop(&mut edge));
    collector.add(sink.take(usize::MAX));
    assert_eq!(collector.tree(CALLER.trace, CALLER.span), ORDER);
    let spans = collector.spans(CALLER.trace);
    assert_eq!(spans.len(), ORDER.lines().count());
    assert!(spans.iter().all(|span| span.status.is_none()), "{spans:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_visitor_neither_forces_sampling_nor_misses_the_cache() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let origin = listener.local_addr().unwrap();
    let echo = async |headers: HeaderMap| {
        ([("cache-control", "max-age=3600")], headers[Trace::HEADER].as_bytes().to_vec())
    };
    let mut server = JoinSet::new();
    server.spawn(axum::serve(listener, Router::new().fallback(echo)).into_future());
    let collector = Collector::start().await;
    let settings = format!("sample = 0\n[cdn]\nlisten = '127.0.0.1:0'\norigin = 'http://{origin}'");
    let mut edge = start("visitors' traces", &collector, &settings, &[]).await;
    let site = edge.client.site(None).await.unwrap().url;

    let first = traced(http().get(&site)).send().await.unwrap().text().await.unwrap();
    assert_eq!(first, CALLER.with_sampled(false).to_string());
    for header in [Trace { trace: [1; 16], ..CALLER }.to_string(), "invalid".to_owned()] {
        let again = http().get(&site).header(Trace::HEADER, header).send().await.unwrap();
        assert_eq!(again.text().await.unwrap(), first);
    }
    stop(&mut edge).await;
    assert_eq!(collector.tree(CALLER.trace, CALLER.span), "");
}

/// Pushes a task through the NATS listener, and waits for the reply.
async fn push_by_nats(node: &Node) {
    let doors = node.client.broker().await.expect("it runs").doors;
    let address = doors.iter().find_map(|door| Some(door.split_once("nats://")?.1));
    let mut nats = TcpStream::connect(address.expect("it listens")).await.expect("it listens");
    let headers = format!("NATS/1.0\r\nTraceparent: {CALLER}\r\n\r\n");
    let len = headers.len();
    let push = format!("HPUB $TASKS.PUSH.mail reply {len} {len}\r\n{headers}\r\n");
    let (reader, mut writer) = nats.split();
    let mut lines = BufReader::new(reader).lines();
    let connect = "CONNECT {\"headers\":true,\"no_responders\":true}\r\nSUB reply 1\r\n";
    writer.write_all(format!("{connect}{push}").as_bytes()).await.expect("it reads");
    while let Some(line) = soon("a reply", lines.next_line()).await.expect("it answers") {
        if line.contains(r#""seq":1"#) {
            return;
        } else if line.starts_with("NATS/1.0 503") {
            // The listener hasn't found the broker yet.
            writer.write_all(push.as_bytes()).await.expect("it reads");
        }
    }
    panic!("the listener closed the connection");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn publishes_and_failures_are_spans_and_the_log_names_their_trace() {
    let collector = Collector::start().await;
    let log = "warn,aether_mesh::services=debug";
    let flags = ["--nats", "127.0.0.1:0", "--log", log, "--log-format", "json"];
    let mut node = start("spans and logs", &collector, "sample = 0", &flags).await;
    run(&node, &["queue", "create", "--members", "1"]);
    push_by_nats(&node).await;
    let post = |path: &str| traced(http().post(format!("{}/v1/{path}", node.client.url())));
    let published = post("topics/big%20news/messages").json("hello").send().await.unwrap();
    assert!(published.status().is_success(), "{:?}", published.text().await);
    let call = post("services/nobody/add?deadline_seconds=0.05").json(&());
    assert_eq!(call.send().await.unwrap().status(), 404);
    assert!(!metrics(&node).await.contains("nobody"), "a misspelled service has a label");

    let line: Value = serde_json::from_str(&node.until_logged("call failed").await).unwrap();
    assert_eq!(line["spans"][0]["trace_id"], HEXLOWER.encode(&CALLER.trace), "{line}");
    stop(&mut node).await;
    let expected = "\
producer push mail
server POST /v1/services/{service}/{endpoint}
 client nobody/add
server POST /v1/topics/{name}/messages
 producer publish big news
";
    assert_eq!(collector.tree(CALLER.trace, CALLER.span), expected);
    let spans = collector.spans(CALLER.trace);
    let failed: Vec<_> = spans.into_iter().filter_map(|span| span.status).collect();
    assert!(matches!(&failed[..], [only] if only.message.contains("no instance")), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_failing_collector_is_named_once_and_gets_its_spans_later() {
    let collector = Collector::start().await;
    collector.received.refusal.store(503, SeqCst);
    let mut node = start("a failing collector", &collector, "sample = 0", &[]).await;
    let status = traced(http().get(format!("{}/v1/status", node.client.url())));
    assert_eq!(status.send().await.unwrap().status(), 200);
    until("a retry", || async { collector.received.refused.load(SeqCst) >= 2 }).await;
    let findings = node.client.doctor().await.unwrap().findings;
    let finding = findings.iter().find(|finding| finding.about == "traces").unwrap();
    assert!(finding.says.contains("503") && finding.hinders, "{finding:?}");

    collector.received.refusal.store(0, SeqCst);
    let exported = "aether_traces_spans_exported_total 1\n";
    until("the export", || async { metrics(&node).await.contains(exported) }).await;
    assert_eq!(collector.tree(CALLER.trace, CALLER.span), "server GET /v1/status\n");
    stop(&mut node).await;
    node.until_logged("stopping").await;
    assert_eq!(node.logged("failed to export spans").len(), 1);
    assert_eq!(node.logged("open-sesame"), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_page_is_not_taken_for_a_collector() {
    let collector = Collector::start().await;
    collector.received.refusal.store(200, SeqCst);
    let node = start("a login page", &collector, "sample = 1", &[]).await;
    node.client.status().await.unwrap();
    node.until_logged("the answer is a web page").await;
}

#[test]
fn bad_settings_are_explained_and_headers_never_shown() {
    let home = tempfile::tempdir().unwrap();
    let config = |name: &str, value: &str| {
        output(aether(home.path()).args(["config", "show"]).env(name, value))
    };
    let shown = config("AETHER_TRACES__HEADERS", KEY);
    assert!(shown.status.success() && !stdout(&shown).contains("sesame"), "{shown:?}");
    let message = failure(&config("AETHER_TRACES__HEADERS", "open-sesame"), 2);
    assert!(message.contains("NAME=VALUE") && !message.contains("sesame"), "{message}");
    assert!(failure(&config("AETHER_TRACES__SAMPLE", "10"), 2).contains("from 0 to 1"));
    assert!(failure(&config("AETHER_TRACES__ENDPOINT", "localhost:4318"), 2).contains("http://"));
}
