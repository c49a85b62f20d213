//! The etcd-compatible API over JSON. `tests/judges` tests it with real etcd clients.

use std::time::Duration;

use aether_kv::{Door, Store};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::support::{cluster, node, options, single, soon, until};

struct Client {
    address: std::net::SocketAddr,
    _server: JoinSet<std::convert::Infallible>,
}

impl Client {
    async fn new(server: Door) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut tasks = JoinSet::new();
        let address = listener.local_addr().unwrap();
        tasks.spawn(server.run(listener));
        Self { address, _server: tasks }
    }

    /// Sends a request by HTTP/1.0, whose responses are not chunked. Returns its status and body.
    async fn send(&self, path: &str, head: &str, body: &str) -> (u16, BufReader<TcpStream>) {
        self.request(&format!("POST {path}"), head, body).await
    }

    async fn request(&self, target: &str, head: &str, body: &str) -> (u16, BufReader<TcpStream>) {
        let mut stream = BufReader::new(TcpStream::connect(self.address).await.unwrap());
        let request =
            format!("{target} HTTP/1.0\r\n{head}Content-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(soon("a head", stream.read_line(&mut head)).await.unwrap() > 0);
        }
        (head[9..12].parse().unwrap(), stream)
    }

    /// Returns the status and the response without its header.
    async fn call(&self, path: &str, body: &str) -> (u16, Value) {
        let (status, mut stream) = self.send(path, "", body).await;
        let mut text = String::new();
        soon("a body", stream.read_to_string(&mut text)).await.unwrap();
        let mut value: Value = serde_json::from_str(&text).unwrap();
        value.as_object_mut().unwrap().remove("header");
        (status, value)
    }
}

/// Returns a probe's HTTP status and reason. Checks that GET and HEAD give the same status.
async fn probe(client: &Client, path: &str) -> (u16, String) {
    let (status, mut stream) = client.request(&format!("GET {path}"), "", "").await;
    assert_eq!(client.request(&format!("HEAD {path}"), "", "").await.0, status);
    let mut text = String::new();
    soon("a body", stream.read_to_string(&mut text)).await.unwrap();
    let body: Value = serde_json::from_str(&text).unwrap();
    (status, body["reason"].as_str().unwrap().to_owned())
}

/// Calls a method of the gRPC health service, and returns the first message with its length prefix.
async fn grpc_health(client: &Client, method: &str) -> [u8; 7] {
    let path = format!("/grpc.health.v1.Health/{method}");
    let mut stream = client.send(&path, "Content-Type: application/grpc\r\n", "\0\0\0\0\0").await.1;
    let mut message = [0; 7];
    soon("a message", stream.read_exact(&mut message)).await.unwrap();
    message
}

async fn next(stream: &mut BufReader<TcpStream>) -> Value {
    let mut line = String::new();
    soon("a line", stream.read_line(&mut line)).await.unwrap();
    let mut result = serde_json::from_str::<Value>(&line).unwrap()["result"].take();
    result["header"] = result["header"]["revision"].take();
    result
}

#[tokio::test]
async fn json_calls_match_the_etcd_gateway() {
    let client = Client::new(Door::new(single().await)).await;
    let kv = json!({
        "key": "YQ==", "create_revision": "2", "mod_revision": "2", "version": "1", "lease": "7",
    });
    let error = |code: u8, text: &str| json!({"error": text, "message": text, "code": code});
    for (path, body, status, expected) in [
        ("lease/grant", r#"{"TTL": 600, "ID": "7"}"#, 200, json!({"ID": "7", "TTL": "600"})),
        ("kv/put", r#"{"key": "YQ==", "lease": 7}"#, 200, json!({})),
        (
            "kv/range",
            r#"{"key": "AA==", "rangeEnd": "AA"}"#,
            200,
            json!({"kvs": [kv], "count": "1"}),
        ),
        (
            "kv/txn",
            r#"{"compare": [{"key": "YQ==", "target": "MOD", "mod_revision": "2"}]}"#,
            200,
            json!({"succeeded": true}),
        ),
        ("lease/timetolive", r#"{"ID": "8"}"#, 200, json!({"ID": "8", "TTL": "-1"})),
        ("lease/leases", "", 200, json!({"leases": [{"ID": "7"}]})),
        ("lease/revoke", r#"{"ID": 8}"#, 404, error(5, "etcdserver: requested lease not found")),
        ("kv/put", "{}", 400, error(3, "etcdserver: key is not provided")),
        (
            "kv/put",
            r#"{"key": "a b"}"#,
            400,
            error(3, "key: invalid base64: keys and values must be base64-encoded"),
        ),
        (
            "kv/txn",
            r#"{"success": [{"request_txn": {}}]}"#,
            200,
            json!({
                "succeeded": true,
                "responses": [{"response_txn": {"header": {}, "succeeded": true}}],
            }),
        ),
        (
            "lock/lock",
            r#"{"name": "YQ==", "lease": 8}"#,
            500,
            error(2, "etcdserver: requested lease not found"),
        ),
        ("watch", r#"{"create_request": 1}"#, 400, error(3, "create_request: expected an object")),
        ("auth/authenticate", "{}", 400, error(9, "etcdserver: authentication is not enabled")),
    ] {
        assert_eq!(client.call(&format!("/v3/{path}"), body).await, (status, expected), "{path}");
    }
    assert_eq!(client.call("/v3/kv/put", "{\"key\": ").await.0, 400);
    assert_eq!(client.request("GET /v3/kv/range", "", "").await.0, 405);
    assert_eq!(client.call("/v2/keys", "").await.0, 404);
    assert_eq!(client.send("/v3/kv/put", "Origin: http://a.example\r\n", "{}").await.0, 403);
}

#[tokio::test]
async fn a_watch_stream_reports_events_refusals_and_progress() {
    let store = single().await;
    let client = Client::new(Door::new(store.clone())).await;
    store.put("a", "1").await.unwrap();
    store.compact(store.put("a", "2").await.unwrap()).await.unwrap();
    let requests = r#"{"create_request": {"key": "Yg==", "range_end": "YQ=="}}
        {"create_request": {"key": "YQ==", "start_revision": 2}}
        {"create_request": {"key": "YQ==", "filters": ["NOPUT"], "prev_kv": true}}
        {"progress_request": {}}"#;
    let mut stream = client.send("/v3/watch", "", requests).await.1;
    let empty = "mvcc: watcher range is empty";
    for expected in [
        json!({
            "header": "3", "watch_id": "-1", "created": true, "canceled": true,
            "cancel_reason": empty,
        }),
        json!({"header": "3", "created": true}),
        json!({"header": "3", "canceled": true, "compact_revision": "3"}),
        json!({"header": "3", "watch_id": "1", "created": true}),
        json!({"header": "3", "watch_id": "-1"}),
    ] {
        assert_eq!(next(&mut stream).await, expected);
    }
    store.put("a", "3").await.unwrap();
    store.delete("a").await.unwrap();
    let events = next(&mut stream).await["events"].take();
    assert_eq!(
        (&events[0]["type"], &events[0]["prev_kv"]["value"]),
        (&json!("DELETE"), &json!("Mw=="))
    );
}

#[tokio::test]
async fn a_server_without_a_store_returns_the_lookup_error() {
    let client = Client::new(Door::to(|| Err("not yet".to_owned()))).await;
    let (status, body) = client.call("/v3/kv/range", "{}").await;
    assert_eq!((status, &body["message"]), (503, &json!("etcdserver: not yet")));
    assert_eq!(probe(&client, "/health").await, (503, "not yet".to_owned()));
    assert_eq!(probe(&client, "/livez").await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_is_unhealthy_unless_the_alarm_is_excluded() {
    let store = single().await;
    let client = Client::new(Door::new(store.clone())).await;
    store.put("a", "1").await.unwrap();
    assert_eq!(probe(&client, "/health").await.0, 200);
    store.set_quota(1).await.unwrap();
    assert_eq!(probe(&client, "/health").await, (503, "ALARM NOSPACE".to_owned()));
    for path in ["/health?exclude=NOSPACE", "/livez", "/readyz"] {
        assert_eq!(probe(&client, path).await.0, 200, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_majority_a_member_is_alive_but_not_ready_and_ends_its_streams() {
    let mut members = cluster(2, options()).await;
    let store = members[0].1.clone();
    let client = Client::new(Door::new(store.clone())).await;
    let needs_leader = "Grpc-Metadata-hasleader: true\r\n";
    let (status, mut stream) = client.send("/v3/watch", needs_leader, "").await;
    assert_eq!(status, 200);
    members.pop().unwrap().1.shutdown().await;

    let mut line = String::new();
    soon("the end of the stream", stream.read_line(&mut line)).await.unwrap();
    let error = serde_json::from_str::<Value>(&line).unwrap()["error"].take();
    assert_eq!(error["http_code"], 503);
    assert_eq!(error["http_status"], "Service Unavailable");
    for path in ["/health", "/health?exclude=NOSPACE", "/readyz"] {
        assert_eq!(probe(&client, path).await, (503, "RAFT NO LEADER".to_owned()), "{path}");
    }
    for path in [
        "/livez",
        "/livez?verbose",
        "/health?serializable=true",
        "/health?exclude=NOSPACE&serializable=true",
        "/readyz?exclude=linearizable_read",
    ] {
        assert_eq!(probe(&client, path).await.0, 200, "{path}");
    }
    for method in ["Check", "Watch"] {
        assert_eq!(grpc_health(&client, method).await, [0, 0, 0, 0, 2, 8, 1], "serving");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_member_reports_the_remaining_lease_time() {
    let node = node().await;
    let store = Store::create(&node, "test", 1, options()).await.unwrap();
    let client = Client::new(Door::new(store.clone())).await;
    client.call("/v3/lease/grant", r#"{"TTL": 600, "ID": 7}"#).await;
    store.shutdown().await;
    tokio::time::sleep(Duration::from_secs(3)).await;

    let client = Client::new(Door::new(Store::open(&node, "test", options()).await.unwrap())).await;
    let lease = client.call("/v3/lease/timetolive", r#"{"ID": 7}"#).await.1;
    let left: u64 = lease["TTL"].as_str().unwrap().parse().unwrap();
    assert!((1..597).contains(&left), "{left}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_lock_call_does_not_release_the_lock_of_its_retry() {
    let store = single().await;
    let client = Client::new(Door::new(store.clone())).await;
    let holder = store.lock("a", crate::support::TIMEOUT).await.unwrap();
    client.call("/v3/lease/grant", r#"{"TTL": 600, "ID": 7}"#).await;
    let ask = || client.call("/v3/lock/lock", r#"{"name": "YQ==", "lease": 7}"#);
    let has_version =
        async |version| store.get("a/7").await.unwrap().is_some_and(|kv| kv.version == version);
    let mut first = Box::pin(ask());
    let mut retry = Box::pin(ask());
    for (call, version) in [(&mut first, 1), (&mut retry, 2)] {
        tokio::select! {
            _ = call => panic!("acquired a lock that is already held"),
            () = until("the contender to queue", async || has_version(version).await) => {}
        }
    }
    let applied = store.status().unwrap().group.applied;
    drop(first);
    soon("the clean-up", store.wait_for(|status| status.applied > applied)).await.unwrap();
    holder.release().await.unwrap();
    assert_eq!(retry.await, (200, json!({"key": "YS83"})));
}

#[tokio::test(flavor = "multi_thread")]
async fn observers_and_contenders_outlast_a_snapshot_with_compacted_history() {
    let mut options = options();
    options.group.raft.retain = 1;
    options.group.raft.max_retain = 1;
    let first = node().await;
    let store = Store::create(&first, "test", 1, options).await.unwrap();
    let second = node().await;
    let learner =
        Store::join(&second, &store.ticket(&first).await.unwrap(), options).await.unwrap();
    let ttl = Duration::from_secs(600);
    let old = store.campaign("a", "old", ttl).await.unwrap();
    let holder = store.lock("b", ttl).await.unwrap();
    until("the learner", async || learner.ready().await.is_ok()).await;
    let client = Client::new(Door::new(learner.clone())).await;
    let mut leaders = client.send("/v3/election/observe", "", r#"{"name": "YQ=="}"#).await.1;
    assert_eq!(next(&mut leaders).await["kv"]["value"], "b2xk");
    client.call("/v3/lease/grant", r#"{"TTL": 600, "ID": 7}"#).await;

    let lag = async {
        until("the contender", async || learner.get("b/7").await.unwrap().is_some()).await;
        first.block(second.id()).await.unwrap();
        soon("the partition", learner.wait_for(|status| status.leader.is_none())).await.unwrap();
        old.release().await.unwrap();
        holder.release().await.unwrap();
        let new = store.campaign("a", "new", ttl).await.unwrap();
        for _ in 0..20 {
            store.put("filler", vec![0; 256 << 10]).await.unwrap();
        }
        store.compact(store.status().unwrap().revision).await.unwrap();
        first.unblock(second.id()).await.unwrap();
        new
    };
    let (locked, _new) =
        tokio::join!(client.call("/v3/lock/lock", r#"{"name": "Yg==", "lease": 7}"#), lag);
    assert_eq!(locked, (200, json!({"key": "Yi83"})));
    assert_eq!(next(&mut leaders).await["kv"]["value"], "bmV3");
}

#[tokio::test]
async fn shutdown_fails_watches_and_pending_locks_as_unavailable() {
    let store = single().await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client { address: listener.local_addr().unwrap(), _server: JoinSet::new() };
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let server = Door::new(store.clone()).run_until(listener, async { drop(stopped.await) });
    let _holder = store.lock("a", crate::support::TIMEOUT).await.unwrap();
    let calls = async {
        client.call("/v3/lease/grant", r#"{"TTL": 600, "ID": 7}"#).await;
        let mut watch =
            client.send("/v3/watch", "", r#"{"create_request": {"key": "eg=="}}"#).await.1;
        assert_eq!(next(&mut watch).await["created"], true);
        let lock = client.call("/v3/lock/lock", r#"{"name": "YQ==", "lease": 7}"#);
        let stop = async {
            until("the contender to queue", async || store.get("a/7").await.unwrap().is_some())
                .await;
            drop(stop);
        };
        assert_eq!(tokio::join!(lock, stop).0.0, 503);
        let mut rest = String::new();
        soon("the end of the stream", watch.read_to_string(&mut rest)).await.unwrap();
        assert_eq!(serde_json::from_str::<Value>(&rest).unwrap()["error"]["grpc_code"], 14);
    };
    tokio::join!(Box::pin(server), Box::pin(calls));
}

/// Returns an HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&len[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_renewals_in_separate_frames_are_all_answered() {
    const RENEWALS: usize = 4000;
    let [data, headers, settings, goaway, window_update] = [0, 1, 4, 7, 8];
    let client = Client::new(Door::new(single().await)).await;
    client.call("/v3/lease/grant", r#"{"TTL": 600, "ID": 7}"#).await;
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/etcdserverpb.Lease/LeaseKeepAlive"),
        ("content-type", "application/grpc"),
    ];
    let literal = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    let room = (1_u32 << 24).to_be_bytes();
    let request = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(settings, 0, 0, &[]),
        frame(headers, 4, 1, &fields.map(literal).concat()),
        frame(window_update, 0, 0, &room),
        frame(window_update, 0, 1, &room),
        frame(data, 0, 1, &[0, 0, 0, 0, 2, 8, 7]).repeat(RENEWALS),
    ];
    let mut stream = BufReader::new(TcpStream::connect(client.address).await.unwrap());
    stream.write_all(&request.concat()).await.unwrap();
    let mut answers = 0;
    let mut bytes = Vec::new();
    while answers < RENEWALS {
        let mut head = [0; 9];
        soon("a frame", stream.read_exact(&mut head)).await.unwrap();
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        stream.read_exact(&mut payload).await.unwrap();
        assert_ne!(head[3], goaway, "after {answers} answers: {}", payload.escape_ascii());
        if head[3] == data {
            bytes.extend(payload);
        }
        // A response is shorter than 256 bytes, so the last byte of the length prefix is enough.
        while bytes.get(4).is_some_and(|len| bytes.len() >= 5 + usize::from(*len)) {
            bytes.drain(..5 + usize::from(bytes[4]));
            answers += 1;
        }
    }
}
