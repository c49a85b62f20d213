//! Tests that in a closed mesh, other nodes enforce the reader role, whatever the node with that
//! role sends.

use std::time::Duration;

use aether_mesh::{
    Node, Preset, Stream,
    access::{Genesis, Issuer, Membership, Revocation, Role, wall_now},
    identity::{generate, public_key},
};
use aether_queue::{
    Broker, Error, OpenError,
    nats::Options,
    streams::{NewMessage, StreamConfig},
    tasks::{TaskSpec, Tasks},
};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use crate::{Server, jetstream::start_server, soon, until};

const HOUR: Duration = Duration::from_secs(3600);

/// A closed mesh whose first node runs a broker. The broker has the stream `s`, with one message.
struct Mesh {
    issuer: Issuer,
    node: Node,
    broker: Broker,
}

impl Mesh {
    async fn found() -> Self {
        let key = generate().unwrap();
        let genesis = Genesis::closed("roles", [key.public()]).unwrap();
        let issuer = Issuer::root(&genesis, key.clone()).unwrap();
        let node = Node::builder(Preset::Local).genesis(genesis).admin_key(key);
        let node = node.spawn().await.unwrap();
        let broker = Broker::create(&node, "test", 1, Default::default()).await.unwrap();
        let stream = broker.create_stream("s", StreamConfig::new(["s"])).await.unwrap();
        stream.publish(NewMessage::new("s", "kept")).await.unwrap();
        Self { issuer, node, broker }
    }

    async fn member(&self, role: Role) -> Node {
        let key = generate().unwrap();
        let capability = self.issuer.admit(key.public(), role, wall_now(), HOUR, None).unwrap();
        let genesis = self.issuer.genesis().clone();
        let membership = Membership { genesis, capability, addresses: Vec::new() };
        let node = Node::builder(Preset::Local).key(key).membership(membership);
        node.seeds(self.node.addresses().await.unwrap()).spawn().await.unwrap()
    }

    /// Changes a member's role, and waits until the first node has learned of the change.
    async fn set_role(&self, member: &Node, role: Role) {
        let key = public_key(&member.id()).unwrap();
        member.hold(self.issuer.admit(key, role, wall_now(), HOUR, None).unwrap()).await.unwrap();
        let known = || self.node.access_of(&member.id()).map(|access| access.role);
        until("the role", async || known() == Some(role)).await;
    }

    async fn start_server(&self) -> Server {
        let mut options = Options::default();
        options.broker = self.broker.clone().into();
        options.advertise = Some("first:1".to_owned());
        let server = Server::on(self.node.clone(), options).await;
        server.client("SUB inbox 1\n").await.call("INFO", "").await;
        server
    }
}

/// A raw route that enforces no roles, like a NATS listener of an earlier release.
struct Route(BufReader<Stream>);

impl Route {
    async fn open(from: &Node, to: &Node) -> Self {
        // A server closes a route when it learns of another role for its peer.
        until("admission", async || from.access_of(&to.id()).is_some()).await;
        until("admission", async || to.access_of(&from.id()).is_some()).await;
        Self(BufReader::new(from.open_stream(to.id(), "nats/1").await.unwrap()))
    }

    async fn send(&mut self, text: &str) {
        self.0.write_all(text.replace('\n', "\r\n").as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    /// Publishes to a queue group, or to the plain subscribers.
    async fn publish(&mut self, subject: &str, reply: &str, group: &str, body: &str) {
        let sizes = format!("{} 0 {}", group.len() + 1, body.len());
        self.send(&format!("RPUB {subject} {reply} {sizes}\n{group} {body}\n")).await;
    }

    /// Returns the first line that contains `text`, or an empty string at the end of the stream.
    async fn find(&mut self, text: &str) -> String {
        let mut line = String::new();
        let search = async {
            while self.0.read_line(&mut line).await.unwrap_or(0) > 0 && !line.contains(text) {
                if line.starts_with("PING") {
                    self.send("PONG\n").await;
                }
                line.clear();
            }
        };
        soon("the search", search).await;
        line
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn route_from_a_reader_cannot_write() {
    let mesh = Mesh::found().await;
    let _gateway = mesh.broker.serve_gateway(&mesh.node).await.unwrap();
    let server = mesh.start_server().await;
    let reader = mesh.member(Role::Reader).await;
    let mut client = server.client("SUB inbox 1\nSUB news 2\n").await;
    client.put_consumer(r#""durable_name":"c","ack_policy":"none""#).await;
    let mut route = Route::open(&reader, &mesh.node).await;
    route.send("CONNECT {\"advertise\":\"reader:1\"}\nSUB in 1\nSUB jobs workers 2\n").await;
    route.publish("news", "", "", "from a reader").await;
    route.publish("s", "in", "$JS.STREAMS", "from a reader").await;
    route.publish("$TASKS.PUSH.deploy", "in", "$JS", "from a reader").await;
    // Responses go back only on the route, whatever the reply subject.
    for reply in ["s", "news", "$TASKS.PUSH.deploy"] {
        route.publish("$JS.API.INFO", reply, "$JS", "").await;
    }
    route.publish("$JS.API.CONSUMER.MSG.NEXT.s.c", "in", "$JS", "").await;
    assert!(route.find("NATS/1.0").await.contains("403"));
    for (call, body) in [
        ("STREAM.DELETE.s", ""),
        ("STREAM.PURGE.s", ""),
        ("CONSUMER.DELETE.s.c", ""),
        ("CONSUMER.CREATE.s.d", r#"{"stream_name":"s","config":{"durable_name":"d"}}"#),
    ] {
        route.publish(&format!("$JS.API.{call}"), "in", "$JS", body).await;
        assert!(route.find("io.nats").await.contains("needs the role writer"), "{call}");
    }

    assert_eq!(client.flush("").await, "");
    assert!(!client.has_responder("jobs").await);
    let status = mesh.broker.stream("s").status().await.unwrap();
    assert_eq!((status.messages, status.consumers), (1, vec!["c".to_owned()]));
    assert_eq!(client.call("CONSUMER.INFO.s.c", "").await["num_pending"], 1);
    assert!(matches!(mesh.broker.tasks().get(1).await, Err(Error::NotFound(..))));
    let mut greeted = server.raw().await;
    greeted.flush("CONNECT {\"verbose\":false,\"protocol\":1}\n").await;
    let writing_node = mesh.member(Role::Writer).await;
    let mut writer = Route::open(&writing_node, &mesh.node).await;
    writer.send("CONNECT {\"advertise\":\"writer:1\"}\n").await;
    assert!(greeted.line().await.contains(r#""connect_urls":["first:1","writer:1"]"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_at_a_reader_does_not_drain_a_push_consumer() {
    let mesh = Mesh::found().await;
    let server = start_server((mesh.node.clone(), mesh.broker.clone())).await;
    let outside = Server::on(mesh.member(Role::Reader).await, Options::default()).await;
    let _listener = outside.client("SUB out 1\n").await;
    let mut client = server.client("SUB inbox 1\n").await;
    until("a responder", async || client.has_responder("out").await).await;
    let info = client.put_consumer(r#""durable_name":"c","deliver_subject":"out""#).await;
    assert!(info["push_bound"].is_null() && info["num_pending"] == 1, "{info}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_route_follows_the_role_of_its_peer() {
    let mesh = Mesh::found().await;
    let server = mesh.start_server().await;
    let member = mesh.member(Role::Writer).await;
    let mut client = server.client("SUB news 1\n").await;
    let mut route = Route::open(&member, &mesh.node).await;
    route.publish("news", "", "", "as a writer").await;
    assert_eq!(client.message().await.1, "as a writer\r\n");

    mesh.set_role(&member, Role::Reader).await;
    assert_eq!(route.find("the end").await, "");
    let mut route = Route::open(&member, &mesh.node).await;
    route.publish("news", "", "", "as a reader").await;
    route.send("PING\n").await;
    route.find("PONG").await;
    assert_eq!(client.flush("").await, "");

    let key = public_key(&member.id()).unwrap();
    mesh.node.revoke(Revocation::sign(&mesh.issuer, key, wall_now()).unwrap()).await.unwrap();
    soon("a metric", server.until_metric("routes 0")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gateway_lets_a_reader_only_read() {
    let mesh = Mesh::found().await;
    let _gateway = mesh.broker.serve_gateway(&mesh.node).await.unwrap();
    let member = mesh.member(Role::Writer).await;
    let tasks = Tasks::connect(&member, "test");
    let id = tasks.push(TaskSpec::new("q", "")).await.unwrap().id;
    mesh.set_role(&member, Role::Reader).await;
    assert_eq!(tasks.get(id).await.unwrap().id, id);
    assert!(matches!(tasks.push(TaskSpec::new("q", "")).await, Err(Error::Invalid(_))));
    assert!(matches!(tasks.cancel(id).await, Err(Error::Invalid(_))));
    let leased = tasks.lease("w", &["q".into()], 1, Duration::ZERO).await;
    assert!(matches!(leased, Err(Error::Invalid(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn reader_cannot_join_or_write_even_with_a_ticket() {
    let mesh = Mesh::found().await;
    let ticket = mesh.broker.ticket(&mesh.node).await.unwrap();
    let member = mesh.member(Role::Reader).await;
    let mut options = aether_queue::Options::default();
    options.group.timeout = Duration::from_secs(1);
    assert!(matches!(
        Broker::join(&member, &ticket, options).await,
        Err(OpenError::Invalid { .. })
    ));

    mesh.set_role(&member, Role::Writer).await;
    let stream = Broker::join(&member, &ticket, options).await.unwrap().stream("s");
    let message = NewMessage::new("s", "as a writer").with_id("once");
    until("a publication", async || stream.publish(message.clone()).await.is_ok()).await;
    mesh.set_role(&member, Role::Reader).await;
    assert!(matches!(stream.delete().await, Err(Error::Unavailable(_))));
    assert_eq!(mesh.broker.stream("s").status().await.unwrap().messages, 2);
}
