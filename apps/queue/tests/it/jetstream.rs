//! What only a mesh has of JetStream and of NATS services. The judges compare the rest with NATS.

use aether_mesh::{Call, Failure, Node, Preset, Service};
use aether_queue::{Broker, nats::Options};

use crate::{
    Client, Server,
    broker::{beside, members},
    soon,
};

async fn door((node, broker): (Node, Broker)) -> Server {
    let mut options = Options::default();
    options.broker = broker.into();
    Server::on(node, options).await
}

impl Client {
    /// Returns the next message's control line, and its content.
    async fn message(&mut self) -> (String, String) {
        use tokio::io::AsyncReadExt as _;
        let line = self.line().await;
        let mut content =
            vec![0; line.trim().rsplit(' ').next().unwrap().parse::<usize>().unwrap() + 2];
        self.0.read_exact(&mut content).await.unwrap();
        (line, String::from_utf8(content).unwrap())
    }

    /// Repeats a request while nobody wants it. The client must subscribe to `inbox`.
    async fn request(&mut self, subject: &str, body: &str) -> (String, String) {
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
        soon(ask).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_door_without_the_broker_passes_calls_on() {
    let [member] = members().await;
    let (tasks, outside) = (member.1.tasks(), beside(&member.0).await);
    let (_inside, outside) = (door(member).await, Server::on(outside, Options::default()).await);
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
    assert!(refusal.contains("mirror is not offered"), "{refusal}");
    client.request("$TASKS.PUSH.mail.eu", "hello").await;
    assert_eq!(tasks.get(1).await.unwrap().spec.queue, "mail.eu");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_and_an_advisory_are_sent_by_one_of_the_doors() {
    let [one, other] = members().await;
    let (one, other) = (door(one).await, door(other).await);
    soon(one.until_metric("routes 1")).await;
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
    let server = door(member).await;
    let mut client = server.client("SUB inbox 1\n").await;
    client.request("$JS.API.STREAM.CREATE.s", r#"{"name":"s"}"#).await;
    client
        .request(
            "$JS.API.CONSUMER.CREATE.s.c",
            r#"{"stream_name":"s","config":{"durable_name":"c"}}"#,
        )
        .await;
    client.send("PUB $JS.API.CONSUMER.MSG.NEXT.s.c nobody 0\n\n").await;
    let publishes: String = (0..9).map(|it| format!("PUB s 1\n{it}\n")).collect();
    client.send(&("PUB $JS.API.CONSUMER.MSG.NEXT.s.c inbox 1\n3\n".repeat(3) + &publishes)).await;
    for number in 0..9 {
        assert_eq!(client.message().await.1.trim(), number.to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_is_told_when_its_consumer_or_reader_is_deleted() {
    let [member] = members().await;
    let server = door(member).await;
    let (mut admin, mut client) =
        (server.client("SUB inbox 1\n").await, server.client("SUB pulled 1\n").await);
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
async fn clients_are_told_of_the_doors_that_come_and_go() {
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
