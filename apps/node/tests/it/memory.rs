//! Tests of a node limited to 512 MiB of memory, with requests that exceed each limit.

#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

use std::fs;

use data_encoding::BASE64;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
};

use crate::support::{Node, aether, http, output, soon, stderr, until};

const LIMIT_MIB: u64 = 512;
const MIB: usize = 1 << 20;

struct Capped {
    node: Node,
    http: reqwest::Client,
}

impl Capped {
    /// Starts a node with some flags, and runs a command on it.
    async fn start(mesh: &str, flags: &[&str], command: &[&str]) -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut program = aether(home.path());
        program.env("AETHER_MEMORY_LIMIT", format!("{LIMIT_MIB}MiB"));
        let node = Node::start_by(program, home, mesh, flags).await;
        let done = output(&mut node.aether(command));
        assert!(done.status.success(), "{}", stderr(&done));
        Self { node, http: http() }
    }

    fn url(&self, path: &str) -> String {
        format!("{}/v1/{path}", self.node.client.url())
    }

    async fn post(&self, url: &str, body: impl ToString) -> (u16, String) {
        let request = self.http.post(url).header("content-type", "application/json");
        answer(request.body(body.to_string())).await
    }

    #[track_caller]
    fn check_peak(&self) {
        let status = fs::read_to_string(format!("/proc/{}/status", self.node.program.0.id()));
        let status = status.unwrap();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        let mib = peak.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024;
        println!("the peak is {mib} MiB");
        assert!(mib < LIMIT_MIB, "the node has held {mib} MiB");
    }

    /// Returns the address of one of the broker's listeners.
    async fn broker_address(&self, protocol: &str) -> String {
        let urls = self.node.client.broker().await.unwrap().doors;
        let url = urls.iter().find(|url| url.to_lowercase().starts_with(protocol)).unwrap();
        url.rsplit(['/', ' ']).next().unwrap().to_owned()
    }
}

async fn answer(request: reqwest::RequestBuilder) -> (u16, String) {
    let response = soon("a response", request.send()).await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap())
}

#[track_caller]
fn assert_refused((status, text): (u16, String), expected: u16, reason: &str) {
    assert!(status == expected && text.contains(reason), "{status}, not {reason}: {text:.300}");
}

/// Connects and sends `parts`, ignoring write errors in case the server closes the connection
/// early.
async fn send(address: &str, parts: &[&[u8]]) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    for part in parts {
        let _ = soon("the server to read", stream.write_all(part)).await;
    }
    BufReader::new(stream)
}

/// Reads lines until one contains `text`.
async fn expect_line(stream: &mut BufReader<TcpStream>, text: &str) {
    let mut line = String::new();
    while !line.contains(text) {
        line.clear();
        assert!(soon(text, stream.read_line(&mut line)).await.unwrap() > 0, "no {text}");
    }
}

fn head(target: &str, content_type: &str, len: usize) -> Vec<u8> {
    let headers =
        format!("Host: localhost\r\nContent-Type: {content_type}\r\nContent-Length: {len}");
    format!("{target} HTTP/1.1\r\n{headers}\r\n\r\n").into_bytes()
}

/// Opens connections that each send all but the last byte of a request.
async fn unfinished(address: &str, count: usize, parts: &[&[u8]]) -> Vec<BufReader<TcpStream>> {
    join_all((0..count).map(|_| send(address, parts))).await
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64.encode(bytes.as_ref())
}

fn put(key: impl AsRef<[u8]>, len: usize) -> Value {
    json!({"key": base64(key), "value": "A".repeat(len / 3 * 4)})
}

/// Returns a transaction with `count` copies of `op`, followed by `others`.
fn repeated(op: &Value, count: usize, others: &[Value]) -> Value {
    json!({"success": ([&vec![op.clone(); count][..], others].concat())})
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: reads memory use in /proc")]
async fn a_store_refuses_what_does_not_fit_and_takes_writes() {
    let create = ["kv", "create", "--members", "1"];
    let capped = Capped::start("memory-store", &["--etcd", "127.0.0.1:0"], &create).await;
    let url = capped.node.client.store("default").await.unwrap().doors.remove(0);
    let address = url.strip_prefix("http://").unwrap();
    let call = async |path: &str, body| capped.post(&format!("{url}/v3/{path}"), body).await;
    for key in 0..9 {
        capped.node.client.put_in_store("default", &format!("m{key}"), vec![7; MIB]).await.unwrap();
    }
    let range = json!({"request_range": {"key": base64("m"), "range_end": base64("n")}});
    let write = [json!({"request_put": put("refused", 3)})];
    for (path, body, status, reason) in [
        ("kv/put", put("a", 2 * MIB), 400, "request is too large"),
        ("kv/put", put("a", 6 * MIB), 400, "request is too large"),
        ("kv/put", put(vec![1; 40_000], 3), 400, "key too long"),
        ("kv/txn", repeated(&range, 129, &[]), 400, "too many operations"),
        ("kv/txn", repeated(&json!({"request_txn": {}}), 100_000, &[]), 429, "memory"),
        ("kv/txn", repeated(&range, 128, &[]), 429, "memory"),
        ("kv/txn", repeated(&range, 13, &write), 429, "memory"),
        ("lease/grant", json!({"TTL": 10_000_000_000_u64}), 400, "too large lease TTL"),
    ] {
        assert_refused(call(path, body).await, status, reason);
    }
    assert!(!call("kv/range", json!({"key": base64("refused")})).await.1.contains("kvs"));
    capped.check_peak();

    // Each of these gRPC requests would fit in memory on its own: a read of the range from `m` to
    // `n`, and a watch of that range's history.
    let grpc = |method: &str, message: &[u8]| {
        let target = format!("POST /etcdserverpb.{method}");
        let prefix = [0, 0, 0, 0, message.len() as u8];
        [&head(&target, "application/grpc", message.len() + 5), &prefix[..], message].concat()
    };
    let range = grpc("KV/Range", b"\x0a\x01m\x12\x01n");
    let watch = grpc("Watch/Watch", b"\x0a\x08\x0a\x01m\x12\x01n\x18\x01");
    let mut unread = Vec::new();
    for request in [&range; 80].into_iter().chain([&watch; 20]) {
        unread.push(send(address, &[request]).await);
        expect_line(unread.last_mut().unwrap(), "HTTP/1.1 200").await;
    }
    let body = vec![0; 2 * MIB - 1];
    let start = head("POST /etcdserverpb.KV/Put", "application/grpc", 2 * MIB + 5);
    let unsent = unfinished(address, 260, &[&start, b"\0\0\x20\0\0", &body]).await;
    let is_written = || async { call("kv/put", put("small", 30)).await.0 == 200 };
    until("a write", is_written).await;
    capped.check_peak();

    // The stalled watches have not lost any events.
    let mut watcher = unread.pop().unwrap();
    drop((unread, unsent));
    soon("all events", watcher.read_exact(&mut vec![0; 9 * MIB])).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: reads memory use in /proc")]
async fn a_sharded_map_refuses_what_does_not_fit_and_takes_writes() {
    let create = ["kv", "map", "create", "map", "--shards", "2", "--replicas", "1"];
    let capped = Capped::start("memory-map", &[], &create).await;
    let write = async |key: &str, len| {
        answer(capped.http.put(capped.url(&format!("shardmaps/map/keys/{key}"))).body(vec![7; len]))
            .await
    };
    assert_eq!(write("big", 1_400_000).await.0, 204);
    assert_refused(write("a", 2 * MIB).await, 400, "request or value too large");
    assert_eq!(write("a", 5 * MIB).await.0, 413);
    let get = json!({"request_range": {"key": base64("big")}});
    let url = capped.url("shardmaps/map/txn");
    let reads = (0..16).map(|_| capped.post(&url, repeated(&get, 128, &[])));
    for refused in join_all(reads).await {
        assert!(refused.1.contains("too large") || refused.1.contains("memory"), "{refused:?}");
    }
    assert_refused(capped.post(&url, repeated(&get, 129, &[])).await, 400, "128");

    let start = head("PUT /v1/shardmaps/map/keys/a", "application/octet-stream", 4 * MIB);
    let _unsent = unfinished(capped.node.address(), 150, &[&start, &vec![0; 4 * MIB - 1]]).await;
    until("a write", || async { write("small", 30).await.0 == 204 }).await;
    capped.check_peak();
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: reads memory use in /proc")]
async fn a_broker_refuses_what_does_not_fit_and_takes_writes() {
    let flags = ["--nats", "--faktory", "--beanstalkd"].map(|flag| [flag, "127.0.0.1:0"]).concat();
    let capped =
        Capped::start("memory-broker", &flags, &["queue", "create", "--members", "1"]).await;
    let push = async |len| {
        let task = json!({"queue": "q", "payload": {"text": "a".repeat(len)}});
        capped.post(&capped.url("tasks"), task).await
    };
    assert_refused(push(MIB + 1).await, 422, "1 MiB");
    let nats = capped.broker_address("nats").await;
    let faktory = capped.broker_address("faktory").await;
    let beanstalkd = capped.broker_address("beanstalkd").await;
    let connect = b"CONNECT {\"verbose\":false}\r\n";
    let hello = b"HELLO {\"v\":2}\r\n";
    let filler = vec![b'a'; 9 * MIB];
    for (address, parts, reason) in [
        (&nats, [&connect[..], b"PUB a 1048577\r\n", b""], "Maximum Payload Violation"),
        (&nats, [connect, b"SUB ", &filler[..5000]], "maximum control line exceeded"),
        (&faktory, [hello, &filler, b"\r\n"], "at most 8 MiB"),
        (&beanstalkd, [b"put 0 0 9 9437184\r\n", &filler, b"\r\n"], "JOB_TOO_BIG"),
    ] {
        expect_line(&mut send(address, &parts).await, reason).await;
    }

    // Each subscriber that never reads is sent 40 MiB, which is within the limit per connection.
    let mut unread = Vec::new();
    for _ in 0..20 {
        unread.push(send(&nats, &[connect, b"SUB a 1\r\nPING\r\n"]).await);
        expect_line(unread.last_mut().unwrap(), "PONG").await;
    }
    let message = [b"PUB a 1048576\r\n", &filler[..MIB], b"\r\n"].concat();
    let parts = [&[&connect[..]][..], &[&message[..]; 40], &[b"PING\r\n"]].concat();
    expect_line(&mut send(&nats, &parts).await, "PONG").await;
    capped.check_peak();
    drop(unread);

    let almost = &filler[..MIB - 1];
    let _unsent = [
        unfinished(&nats, 150, &[connect, b"PUB a 1048576\r\n", almost]).await,
        unfinished(&beanstalkd, 150, &[b"put 0 0 9 1048576\r\n", almost]).await,
        unfinished(&faktory, 40, &[hello, &filler[..7 * MIB]]).await,
    ];
    until("a push", || async { push(30).await.0 == 200 }).await;
    capped.check_peak();
}
