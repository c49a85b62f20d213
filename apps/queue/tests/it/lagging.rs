//! A member that is behind gives NATS clients no answer from its old state.

use aether_mesh::{Node, Preset};
use aether_queue::{
    Broker, Options,
    streams::{ConsumerConfig, NewMessage, StreamConfig},
};

use crate::{Client, Server, broker::beside, jetstream::start_server, soon, until};

/// A broker whose only NATS server is on a learner. It has the stream `s`.
struct Pair {
    node: Node,
    leader: Broker,
    learner: Broker,
    server: Server,
}

impl Pair {
    async fn start() -> Self {
        let node = Node::spawn(Preset::Local).await.unwrap();
        let leader = Broker::create(&node, "test", 1, Options::default()).await.unwrap();
        leader.create_stream("s", StreamConfig::new(["s"])).await.unwrap();
        let ticket = leader.ticket(&node).await.unwrap();
        let other = Node::spawn(Preset::Local).await.unwrap();
        let learner = Broker::join(&other, &ticket, Options::default()).await.unwrap();
        let server = start_server((other, learner.clone())).await;
        server.client("SUB inbox 1\n").await.call("INFO", "").await;
        Self { node, leader, learner, server }
    }

    async fn part(&self) {
        self.node.block(self.server.node.id()).await.unwrap();
        let is_parted = self.learner.wait_for(|status| status.leader.is_none());
        soon("the learner to miss its leader", is_parted).await.unwrap();
    }

    async fn heal(&self) {
        self.node.unblock(self.server.node.id()).await.unwrap();
        let address = self.server.node.addresses().await.unwrap().remove(0);
        until("a connection", async || self.node.dial(address.clone()).await.is_ok()).await;
    }

    /// Sends requests to a server, lets the learner catch up, and returns the next messages.
    async fn ask<const N: usize>(&self, client: &mut Client, requests: &str) -> [String; N] {
        client.send(requests).await;
        self.heal().await;
        let mut answers = Vec::new();
        while answers.len() < N {
            answers.push(client.message().await.1.trim().to_owned());
        }
        answers.try_into().unwrap()
    }
}

const NO_RESPONDERS: &str = "NATS/1.0 503\r\nNats-Subject: nobody";

#[tokio::test(flavor = "multi_thread")]
async fn publishes_to_a_new_stream_wait_for_a_lagging_member_in_order() {
    let pair = Pair::start().await;
    let outside = Server::on(beside(&pair.server.node).await, Default::default()).await;
    for (server, name) in [(&pair.server, "inside"), (&outside, "outside")] {
        let mut client = server.client("SUB inbox 1\n").await;
        client.call("INFO", "").await;
        pair.part().await;
        let stream = pair.leader.create_stream(name, StreamConfig::new([name])).await.unwrap();
        let publishes = format!("PUB {name} inbox 1\na\nPUB {name} inbox 1\nb\n");
        let stored = [1, 2].map(|number| format!(r#"{{"stream":"{name}","seq":{number}}}"#));
        assert_eq!(pair.ask(&mut client, &publishes).await, stored);
        assert_eq!(stream.get(1).await.unwrap().unwrap().payload, b"a");
        assert_eq!(pair.ask(&mut client, "PUB nobody inbox 0\n\n").await, [NO_RESPONDERS]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_member_holds_a_publish_until_it_has_a_leader() {
    let mut pair = Pair::start().await;
    pair.part().await;
    pair.server.task.shutdown().await;
    pair.learner.clone().shutdown().await;
    pair.leader.create_stream("t", StreamConfig::new(["t"])).await.unwrap();
    let node = pair.server.node.clone();
    pair.learner = Broker::open(&node, "test", Options::default()).await.unwrap();
    pair.server = start_server((node, pair.learner.clone())).await;
    let mut client = pair.server.client("SUB inbox 1\n").await;
    assert_eq!(pair.ask(&mut client, "PUB t inbox 0\n\n").await, [r#"{"stream":"t","seq":1}"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_outage_ends_the_holding_of_requests() {
    let pair = Pair::start().await;
    let mut client = pair.server.client("SUB inbox 1\n").await;
    pair.part().await;
    // If each were held, they would outlast the test's deadline.
    let all = async {
        for _ in 0..100 {
            assert!(!client.has_responder("nobody").await);
        }
    };
    soon("all answers", all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publish_follows_its_subject_to_another_stream() {
    let pair = Pair::start().await;
    let mut client = pair.server.client("SUB inbox 1\n").await;
    pair.part().await;
    pair.leader.stream("s").delete().await.unwrap();
    pair.leader.create_stream("t", StreamConfig::new(["s"])).await.unwrap();
    let expecting = "HPUB s inbox 37 37\nNATS/1.0\nNats-Expected-Stream: t\n\n\n";
    let answers = pair.ask(&mut client, &format!("PUB s inbox 0\n\n{expecting}")).await;
    assert_eq!(answers, [r#"{"stream":"t","seq":1}"#, r#"{"stream":"t","seq":2}"#]);

    pair.part().await;
    pair.leader.stream("t").update(StreamConfig::new(["t"])).await.unwrap();
    pair.leader.create_stream("u", StreamConfig::new(["s"])).await.unwrap();
    assert_eq!(pair.ask(&mut client, "PUB s inbox 0\n\n").await, [r#"{"stream":"u","seq":1}"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_reaches_a_consumer_that_was_made_anew() {
    // The second consumer's settings would refuse the pull.
    for old in [r#""durable_name":"c""#, r#""durable_name":"c","max_batch":1"#] {
        let pair = Pair::start().await;
        let mut client = pair.server.client("SUB inbox 1\n").await;
        client.put_consumer(old).await;
        let (_, dry) = client.request("$JS.API.CONSUMER.MSG.NEXT.s.c", r#"{"no_wait":true}"#).await;
        assert!(dry.contains("404"), "{dry}");
        pair.part().await;
        let stream = pair.leader.stream("s");
        stream.consumer("c").delete().await.unwrap();
        stream.create_consumer("c", ConsumerConfig::default()).await.unwrap();
        stream.publish(NewMessage::new("s", "new")).await.unwrap();
        let pull = "PUB $JS.API.CONSUMER.MSG.NEXT.s.c inbox 1\n2\n";
        assert_eq!(pair.ask(&mut client, pull).await, ["new"], "{old}");
    }
}
