//! Mesh-specific behavior of JetStream and NATS services. The scripts in `judges` compare
//! everything else with nats-server.

use aether_mesh::{Call, Failure, Node, Preset, Service};
use aether_queue::{Broker, nats::Options};
use serde_json::Value;

use crate::{
    Client, Server,
    broker::{beside, members},
    soon, until,
};

pub(crate) async fn start_server((node, broker): (Node, Broker)) -> Server {
    let mut options = Options::default();
    options.broker = broker.into();
    Server::on(node, options).await
}

impl Client {
    /// Returns the next message's control line, and its content.
    pub(crate) async fn message(&mut self) -> (String, String) {
        use tokio::io::AsyncReadExt as _;
        let line = self.line().await;
        let mut content =
            vec![0; line.trim().rsplit(' ').next().unwrap().parse::<usize>().unwrap() + 2];
        self.0.read_exact(&mut content).await.unwrap();
        (line, String::from_utf8(content).unwrap())
    }

    /// Retries a request until it has a responder. The client must be subscribed to `inbox`.
    pub(crate) async fn request(&mut self, subject: &str, body: &str) -> (String, String) {
        let ask = async {
            loop {
                self.send(&format!("PUB {subject} inbox {}\n{body}\n", body.len())).await;
                match self.message().await {
                    (_, content) if content.starts_with("NATS/1.0 503") => {
                        tokio::task::yield_now().await
                    }
                    answer => return answer,
                }
            }
        };
        soon("a reply", ask).await
    }

    /// Makes a request under `$JS.API`, and returns the response.
    pub(crate) async fn call(&mut self, call: &str, body: &str) -> Value {
        serde_json::from_str(&self.request(&format!("$JS.API.{call}"), body).await.1).unwrap()
    }

    /// Creates or updates the consumer `c` of the stream `s`, with the given JSON config fields.
    pub(crate) async fn put_consumer(&mut self, fields: &str) -> Value {
        let body = format!(r#"{{"stream_name":"s","config":{{{fields}}}}}"#);
        self.call("CONSUMER.CREATE.s.c", &body).await
    }

    /// Whether the server knows of a subscriber for `subject`.
    pub(crate) async fn has_responder(&mut self, subject: &str) -> bool {
        !self.flush(&format!("PUB {subject} inbox 0\n\n")).await.contains("NATS/1.0 503")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn server_without_a_broker_forwards_requests() {
    let [member] = members().await;
    let outside = Server::on(beside(&member.0).await, Options::default()).await;
    let _inside = start_server(member).await;
    let mut client = outside.client("SUB inbox 1\nSUB pushed 2\n").await;
    client.request("$JS.API.STREAM.CREATE.s", r#"{"name":"s","subjects":["s.*"]}"#).await;
    assert_eq!(client.request("s.a", "kept").await.1.trim(), r#"{"stream":"s","seq":1}"#);
    let config = r#"{"stream_name":"s","config":{"durable_name":"c","ack_policy":"explicit"}}"#;
    client.request("$JS.API.CONSUMER.CREATE.s.c", config).await;
    let (line, content) = client.request("$JS.API.CONSUMER.MSG.NEXT.s.c", "").await;
    assert!(line.starts_with("MSG s.a 1 $JS.ACK.s.c.1.1.1.") && content == "kept\r\n", "{line}");
    client.request(line.split(' ').nth(3).unwrap(), "+ACK").await;
    let info = client.request("$JS.API.CONSUMER.INFO.s.c", "").await.1;
    assert!(info.contains(r#""num_ack_pending":0"#), "{info}");

    let refusal =
        client.request("$JS.API.STREAM.CREATE.m", r#"{"name":"m","mirror":{"name":"s"}}"#).await.1;
    assert!(refusal.contains("mirror is not supported"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tasks_from_a_server_without_a_broker_need_the_gateway() {
    let [(node, broker)] = members().await;
    let outside = Server::on(beside(&node).await, Options::default()).await;
    let inside = start_server((node.clone(), broker.clone())).await;
    let mut client = outside.client("SUB inbox 1\n").await;
    client.call("INFO", "").await;
    assert!(!client.has_responder("$TASKS.PUSH.mail").await);
    // Nor is a task created when the broker's response to another request is addressed to a task
    // subject.
    client.send("PUB $JS.API.INFO $TASKS.PUSH.mail 0\n\n").await;
    client.call("INFO", "").await;
    let mut own = inside.client("SUB own 1\n").await;
    own.send("PUB $TASKS.PUSH.mail own 0\n\n").await;
    assert_eq!(own.message().await.1.trim(), r#"{"stream":"mail","seq":1}"#);

    let gateway = broker.serve_gateway(&node).await.unwrap();
    client.request("$TASKS.PUSH.mail.eu", "hello").await;
    assert_eq!(broker.tasks().get(2).await.unwrap().spec.queue, "mail.eu");
    drop(gateway);
    until("no responder", async || !client.has_responder("$TASKS.PUSH.mail").await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_brokers_in_a_mesh_keep_their_streams_and_consumers_apart() {
    let [first] = members().await;
    let node = beside(&first.0).await;
    let broker = Broker::create(&node, "test", 1, aether_queue::Options::default()).await.unwrap();
    let one = start_server(first).await;
    let other = start_server((node, broker)).await;
    let mut stranger = other.client("SUB inbox 1\n").await;
    stranger.call("STREAM.CREATE.t", r#"{"name":"t"}"#).await;
    stranger.flush("UNSUB 1\nSUB last 2\n").await;
    let mut client = one.client("SUB inbox 1\nSUB out 2\n").await;
    until("a responder", async || client.has_responder("last").await).await;
    assert!(!client.has_responder("t").await);

    client.call("STREAM.CREATE.s", r#"{"name":"s"}"#).await;
    for number in 0..16 {
        let config = format!(r#"{{"durable_name":"c{number}","deliver_subject":"out"}}"#);
        let body = format!(r#"{{"stream_name":"s","config":{config}}}"#);
        client.call(&format!("CONSUMER.CREATE.s.c{number}"), &body).await;
    }
    client.send("PUB s 3\njob\n").await;
    for _ in 0..16 {
        assert_eq!(client.message().await.1, "job\r\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_down_hands_the_leadership_to_another_voter() {
    let [one, _other] = members().await;
    let broker = one.1.clone();
    let server = start_server(one).await;
    let mut client = server.client("SUB inbox 1\n").await;
    assert_eq!(client.call("STREAM.LEADER.STEPDOWN.s", "").await["error"]["err_code"], 10059);
    client.call("STREAM.CREATE.s", r#"{"name":"s"}"#).await;
    let before = broker.status().unwrap().group.term;
    assert_eq!(client.call("STREAM.LEADER.STEPDOWN.s", "").await["success"], true);
    assert!(broker.status().unwrap().group.term > before);
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_and_clients_cannot_answer_in_place_of_the_broker() {
    let [member] = members().await;
    let server = start_server(member).await;
    let mut client = server.client("SUB inbox 1\n").await;
    for subject in ["$JS.API.STREAM.>", "$JS.ACK.>", "$TASKS.>", "*.*.*"] {
        let config = format!(r#"{{"name":"s","subjects":["{subject}"]}}"#);
        assert_eq!(client.call("STREAM.CREATE.s", &config).await["error"]["err_code"], 10052);
    }
    let silent = r#"{"name":"s","subjects":["$JS.ACK.>"],"no_ack":true}"#;
    assert_eq!(client.call("STREAM.CREATE.s", silent).await["error"], Value::Null);
    assert!(client.flush("SUB $JS.API.> $JS 2\n").await.contains("Permissions Violation"));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_one_server_sends_push_deliveries_and_advisories() {
    let [one, other] = members().await;
    let one = start_server(one).await;
    let other = start_server(other).await;
    soon("a metric", one.until_metric("routes 1")).await;
    let mut client = other.client("SUB inbox 1\n").await;
    client.request("$JS.API.STREAM.CREATE.s", r#"{"name":"s"}"#).await;
    let settings = r#""deliver_subject":"out","ack_policy":"explicit","max_deliver":1"#;
    let config = format!(r#"{{"stream_name":"s","config":{{"durable_name":"c",{settings}}}}}"#);
    client.request("$JS.API.CONSUMER.CREATE.s.c", &config).await;
    let mut subscriber = one.client("SUB $JS.EVENT.> 2\nSUB out 1\n").await;
    let mut last = String::new();
    for number in 0..20 {
        client.request("s", &number.to_string()).await;
    }
    for number in 0..20 {
        let (line, content) = subscriber.message().await;
        assert_eq!(content.trim(), number.to_string());
        last = line;
    }
    subscriber.send(&format!("PUB {} 4\n-NAK\n", last.split(' ').nth(3).unwrap())).await;
    let (line, advisory) = subscriber.message().await;
    assert!(line.contains("MAX_DELIVERIES.s.c") && advisory.contains(r#""stream_seq":20"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn pulls_that_wait_together_get_the_messages_in_order() {
    let [member] = members().await;
    let server = start_server(member).await;
    let mut client = server.client("SUB inbox 1\n").await;
    client.request("$JS.API.STREAM.CREATE.s", r#"{"name":"s"}"#).await;
    client
        .request(
            "$JS.API.CONSUMER.CREATE.s.c",
            r#"{"stream_name":"s","config":{"durable_name":"c"}}"#,
        )
        .await;
    client.send("PUB $JS.API.CONSUMER.MSG.NEXT.s.c nobody 0\n\n").await;
    let publishes: String = (0..9).map(|number| format!("PUB s 1\n{number}\n")).collect();
    client.send(&("PUB $JS.API.CONSUMER.MSG.NEXT.s.c inbox 1\n3\n".repeat(3) + &publishes)).await;
    for number in 0..9 {
        assert_eq!(client.message().await.1.trim(), number.to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_is_told_when_its_consumer_or_reader_is_deleted() {
    let [member] = members().await;
    let server = start_server(member).await;
    let mut admin = server.client("SUB inbox 1\n").await;
    let mut client = server.client("SUB pulled 1\n").await;
    admin.request("$JS.API.STREAM.CREATE.s", r#"{"name":"s"}"#).await;
    admin.request("s", "first").await;
    for config in [r#"{"durable_name":"c"}"#, r#"{"mem_storage":true}"#] {
        let body = format!(r#"{{"stream_name":"s","config":{config}}}"#);
        admin.request("$JS.API.CONSUMER.CREATE.s.c", &body).await;
        client.send("PUB $JS.API.CONSUMER.MSG.NEXT.s.c pulled 1\n2\n").await;
        client.message().await;
        admin.request("$JS.API.CONSUMER.DELETE.s.c", "").await;
        assert!(client.message().await.1.contains("409 Consumer Deleted"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_finds_and_calls_a_service_of_the_mesh() {
    let divide = |call: Call<(u64, u64)>| async move {
        call.value.0.checked_div(call.value.1).ok_or_else(|| Failure::new(422, "by zero"))
    };
    let node = Node::spawn(Preset::Local).await.unwrap();
    let _served = node.serve("maths", Service::new().endpoint("divide", divide)).await.unwrap();
    let server = Server::on(beside(&node).await, Options::default()).await;
    let mut client = server.client("SUB inbox 1\n").await;
    assert!(client.request("$SRV.INFO", "").await.1.contains(r#""subject":"maths.divide""#));
    assert_eq!(client.request("maths.divide", "[6, 3]").await.1, "2\r\n");
    let refused = client.request("maths.divide", "[6, 0]").await.1;
    assert!(refused.contains("Error: by zero\r\nNats-Service-Error-Code: 422"), "{refused}");
    assert!(client.request("maths.divide", "six").await.1.contains("Code: 400"));
}

#[tokio::test(flavor = "multi_thread")]
async fn info_updates_list_servers_that_join_and_leave() {
    let at = |address: &str| {
        let mut options = Options::default();
        options.advertise = Some(address.to_owned());
        options
    };
    let one = Server::start(at("one:1")).await;
    let mut client = one.raw().await;
    client.flush("CONNECT {\"verbose\":false,\"protocol\":1}\n").await;
    let other = Server::on(beside(&one.node).await, at("other:2")).await;
    assert!(client.line().await.contains(r#""connect_urls":["one:1","other:2"]"#));
    drop(other);
    assert!(client.line().await.contains(r#""connect_urls":["one:1"]"#));
}
