//! Tests of what all listeners of a node share: the open-file limit, TLS, reloading and draining.

#[cfg(target_os = "linux")]
mod accounts;
mod certificates;
mod floods;
mod signals;

use std::fs;

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

use crate::support::{Node, aether, aether_after, output, soon, stderr};

const CONFIG: &str = "config.toml";
/// Settings that enable every listener, including the CDN edge.
const ALL_LISTENERS: &str = "
    kv.etcd = '127.0.0.1:0'
    nats.listen = '127.0.0.1:0'
    queue.faktory = '127.0.0.1:0'
    queue.beanstalkd = '127.0.0.1:0'
    cdn.listen = '127.0.0.1:0'
";
const LISTENERS: [&str; 6] = ["etcd", "nats", "faktory", "beanstalkd", "site", "api"];

/// Starts a node with every listener and the additional `settings`, from a shell that first runs
/// `setup`. For `:`, which does nothing, it needs no shell.
async fn start(setup: &str, settings: &str) -> Node {
    let home = tempfile::tempdir().expect("there is room");
    fs::write(home.path().join(CONFIG), format!("{ALL_LISTENERS}{settings}"))
        .expect("there is room");
    let command = if setup == ":" { aether(home.path()) } else { aether_after(setup, home.path()) };
    let node = Node::start_by(command, home, "listeners", &["--config", CONFIG]).await;
    node.until_logged("Ctrl-C").await;
    node
}

fn create_store_and_broker(node: &Node) {
    for command in ["kv", "queue"] {
        let created = output(&mut node.aether(&[command, "create", "--members", "1"]));
        assert!(created.status.success(), "{}", stderr(&created));
    }
}

/// Returns a listener's address, as printed in the startup banner.
fn address(node: &Node, listener: &str) -> String {
    let label = if listener == "api" { "interface" } else { listener };
    let lines = node.logged(&format!("{label:<10} "));
    let line = lines.iter().find(|line| line.starts_with(label)).expect("the banner has it");
    line.split("://").nth(1).and_then(|rest| rest.split(',').next()).expect("it is a URL").into()
}

struct Connection(BufReader<TcpStream>);

impl Connection {
    async fn open(node: &Node, listener: &str) -> Self {
        let stream = soon(listener, TcpStream::connect(address(node, listener))).await;
        Self(BufReader::new(stream.expect("the port is open")))
    }

    /// Sends `text`. Does nothing if the connection is closed.
    async fn send(&mut self, text: &str) {
        let _ = self.0.write_all(text.as_bytes()).await;
    }

    /// Reads lines until one contains `text`. Returns `false` if the connection closes first.
    async fn hears(&mut self, text: &str) -> bool {
        let mut line = String::new();
        while !line.contains(text) {
            line.clear();
            if soon(text, self.0.read_line(&mut line)).await.unwrap_or(0) == 0 {
                return false;
            }
        }
        true
    }

    /// Returns what arrives until the connection is closed or reset.
    async fn rest(mut self) -> String {
        let mut bytes = Vec::new();
        let _ = soon("the connection to end", self.0.read_to_end(&mut bytes)).await;
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// Connects to a listener and completes a first request. Returns `None` if the listener refuses the
/// connection.
async fn greet(node: &Node, listener: &str) -> Option<Connection> {
    let (request, answer) = match listener {
        "etcd" => ("GET /version HTTP/1.1\r\nHost: a\r\n\r\n", "200 OK"),
        "nats" => ("CONNECT {}\r\nPING\r\n", "PONG"),
        "faktory" => ("HELLO {}\r\n", "+OK"),
        "beanstalkd" => ("use default\r\n", "USING"),
        "site" => ("GET / HTTP/1.1\r\nHost: a\r\n\r\n", "cache-status"),
        _ => ("GET /health/live HTTP/1.1\r\nHost: a\r\n\r\n", "200 OK"),
    };
    let mut connection = Connection::open(node, listener).await;
    connection.send(request).await;
    connection.hears(answer).await.then_some(connection)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_web_page_writes_through_no_listener() {
    let node = start(":", "").await;
    create_store_and_broker(&node);
    let job = "put 0 0 60 1\r\nx\r\nquit\r\n";
    let long = "a".repeat(240);
    for (listener, path, host, body) in [
        ("beanstalkd", "", "a", job),
        ("beanstalkd", &long, &long, job),
        ("faktory", "", "a", "HELLO {}\r\nPUSH {\"jid\":\"a\",\"jobtype\":\"a\",\"args\":[]}\r\n"),
        ("nats", "", "a", "PUB $TASKS.PUSH.default 1\r\nx\r\n"),
        ("etcd", "v3/kv/put", "a", r#"{"key": "YQ=="}"#),
    ] {
        let mut page = Connection::open(&node, listener).await;
        let fields = format!("Host: {host}\r\nOrigin: http://{host}\r\nConnection: close");
        let head = format!("POST /{path} HTTP/1.1\r\n{fields}\r\nContent-Length: {}", body.len());
        page.send(&format!("{head}\r\n\r\n{body}")).await;
        page.rest().await;
        assert!(node.client.queues().await.unwrap().is_empty(), "{listener}");
    }
    assert!(node.client.store_value("default", "a").await.is_err());
    let mut program = Connection::open(&node, "beanstalkd").await;
    program.send(&format!("use HTTP/1.1\r\n{job}")).await;
    assert!(program.hears("INSERTED").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_are_answered_whatever_their_method_and_host() {
    let node = Node::start("probes", &[]).await;
    node.until_logged("Ctrl-C").await;
    for (request, status) in [
        ("GET /health/live HTTP/1.0\r\nHost: node-0.pods.example", "200"),
        ("HEAD /health/live HTTP/1.0\r\nHost: node-0.pods.example", "200"),
        ("GET /health/live HTTP/1.0", "200"),
        ("GET /v1/status HTTP/1.0\r\nHost: node-0.pods.example", "403"),
    ] {
        let mut probe = Connection::open(&node, "api").await;
        probe.send(&format!("{request}\r\n\r\n")).await;
        assert_eq!(probe.rest().await.split(' ').nth(1), Some(status), "{request}");
    }
}
