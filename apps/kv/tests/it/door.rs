//! The door, by JSON. etcd's own clients judge it in `tests/judges`.

use aether_kv::Door;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::support::{single, soon, until};

struct Client {
    address: std::net::SocketAddr,
    _door: JoinSet<std::convert::Infallible>,
}

impl Client {
    async fn new(door: Door) -> Self {
        let (listener, mut tasks) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), JoinSet::new());
        let address = listener.local_addr().unwrap();
        tasks.spawn(door.run(listener));
        Self { address, _door: tasks }
    }

    /// Sends a request by HTTP/1.0, whose responses are not chunked. Returns its status and body.
    async fn send(&self, path: &str, head: &str, body: &str) -> (u16, BufReader<TcpStream>) {
        let mut stream = BufReader::new(TcpStream::connect(self.address).await.unwrap());
        let request =
            format!("POST {path} HTTP/1.0\r\n{head}Content-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(soon("a head", stream.read_line(&mut head)).await.unwrap() > 0);
        }
        (head[9..12].parse().unwrap(), stream)
    }

    /// Returns the status and the response without its header.
    async fn call(&self, path: &str, body: &str) -> (u16, Value) {
        let ((status, mut stream), mut text) = (self.send(path, "", body).await, String::new());
        soon("a body", stream.read_to_string(&mut text)).await.unwrap();
        let mut value: Value = serde_json::from_str(&text).unwrap();
        value.as_object_mut().unwrap().remove("header");
        (status, value)
    }
}

async fn next(stream: &mut BufReader<TcpStream>) -> Value {
    let mut line = String::new();
    soon("a line", stream.read_line(&mut line)).await.unwrap();
    let mut result = serde_json::from_str::<Value>(&line).unwrap()["result"].take();
    result["header"] = result["header"]["revision"].take();
    result
}

#[tokio::test]
async fn calls_have_the_shapes_of_etcds_gateway() {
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
        ("kv/put", r#"{"key": "a b"}"#, 400, error(3, "key: keys and values are sent in base64")),
        ("auth/authenticate", "{}", 400, error(9, "etcdserver: authentication is not enabled")),
    ] {
        assert_eq!(client.call(&format!("/v3/{path}"), body).await, (status, expected), "{path}");
    }
    assert_eq!(client.call("/v3/kv/put", "{\"key\": ").await.0, 400);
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
async fn a_door_without_a_store_says_why() {
    let client = Client::new(Door::to(|| Err("not yet".to_owned()))).await;
    let (status, body) = client.call("/v3/kv/range", "{}").await;
    assert_eq!((status, &body["message"]), (503, &json!("etcdserver: not yet")));
    assert_eq!(client.call("/health", "").await.0, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_leaves_the_lock_to_its_retry() {
    let store = single().await;
    let client = Client::new(Door::new(store.clone())).await;
    let holder = store.lock("a", crate::support::TIMEOUT).await.unwrap();
    client.call("/v3/lease/grant", r#"{"TTL": 600, "ID": 7}"#).await;
    let ask = || client.call("/v3/lock/lock", r#"{"name": "YQ==", "lease": 7}"#);
    let has_version =
        async |version| store.get("a/7").await.unwrap().is_some_and(|kv| kv.version == version);
    let (mut first, mut retry) = (Box::pin(ask()), Box::pin(ask()));
    for (call, version) in [(&mut first, 1), (&mut retry, 2)] {
        tokio::select! {
            _ = call => panic!("it is held"),
            () = until("it waits", async || has_version(version).await) => {}
        }
    }
    let applied = store.status().unwrap().group.applied;
    drop(first);
    soon("the clean-up", store.wait_for(|status| status.applied > applied)).await.unwrap();
    holder.release().await.unwrap();
    assert_eq!(retry.await, (200, json!({"key": "YS83"})));
}
