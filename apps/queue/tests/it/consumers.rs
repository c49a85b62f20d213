//! Tests of JetStream consumer behavior that must match nats-server.

use aether_queue::streams::{NewMessage, StreamConfig};
use futures::future::try_join_all;
use serde_json::Value;

use crate::{Client, Server, broker::members, jetstream::start_server, soon, until};

/// Returns a server whose stream `s` holds `count` messages, and a client of that server.
async fn with_messages(count: usize) -> (Server, Client) {
    let [(node, broker)] = members().await;
    let stream = broker.create_stream("s", StreamConfig::new(["s"])).await.unwrap();
    try_join_all((0..count).map(|_| stream.publish(NewMessage::new("s", "m")))).await.unwrap();
    let server = start_server((node, broker)).await;
    let client = server.client("SUB inbox 1\n").await;
    (server, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_reports_pending_messages_until_they_are_sent() {
    let (_server, mut client) = with_messages(500).await;
    client.flush("SUB out 2\n").await;
    client.call("INFO", "").await;
    let config = r#"{"stream_name":"s","config":{"deliver_subject":"out","mem_storage":true}}"#;
    for round in 0..10 {
        let create = format!("$JS.API.CONSUMER.CREATE.s.c{round} inbox {}", config.len());
        client.send(&format!("PUB {create}\n{config}\n")).await;
        let mut received = 0;
        loop {
            let (line, content) = client.message().await;
            if line.starts_with("MSG s ") {
                received += 1;
                continue;
            }
            let info: Value = serde_json::from_str(&content).unwrap();
            if info["num_pending"].as_u64().unwrap() == 0 {
                break;
            }
            client.send(&format!("PUB $JS.API.CONSUMER.INFO.s.c{round} inbox 0\n\n")).await;
        }
        assert_eq!(received, 500);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn push_consumer_balances_workers_across_servers() {
    let [one, other] = members().await;
    let stream = one.1.create_stream("s", StreamConfig::new(["s"])).await.unwrap();
    let servers = [start_server(one).await, start_server(other).await];
    let mut near = servers[0].client("SUB out q 1\nSUB near 2\n").await;
    let mut far = servers[1].client("SUB out q 1\nSUB far 2\n").await;
    for (server, subject) in servers.iter().zip(["far", "near"]) {
        let mut asker = server.client("SUB inbox 1\n").await;
        until("a responder", async || asker.has_responder(subject).await).await;
    }
    let mut admin = servers[0].client("SUB inbox 1\n").await;
    admin.put_consumer(r#""durable_name":"c","deliver_subject":"out","deliver_group":"q""#).await;
    try_join_all((0..60).map(|_| stream.publish(NewMessage::new("s", "job")))).await.unwrap();
    for worker in [&mut near, &mut far] {
        while worker.message().await.1 != "job\r\n" {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_with_a_subscriber_is_not_taken_over() {
    let (_server, mut client) = with_messages(0).await;
    let to = |subject: &str| format!(r#""durable_name":"c","deliver_subject":"{subject}""#);
    client.flush("SUB first 2\n").await;
    client.put_consumer(&to("first")).await;
    for taken in [to("second"), to("first") + r#","deliver_group":"q""#] {
        assert_eq!(client.put_consumer(&taken).await["error"]["err_code"], 10013);
    }
    client.flush("UNSUB 2\n").await;
    assert_eq!(client.put_consumer(&to("second")).await["config"]["deliver_subject"], "second");
}

#[tokio::test(flavor = "multi_thread")]
async fn inactive_push_consumer_is_deleted_despite_unacked_messages() {
    let (server, mut client) = with_messages(1).await;
    let mut subscriber = server.client("SUB out 1\n").await;
    let times = r#""ack_wait":3600000000000,"inactive_threshold":1000000000"#;
    client.put_consumer(&format!(r#""deliver_subject":"out","ack_policy":"all",{times}"#)).await;
    subscriber.message().await;
    drop(subscriber);
    until("the consumer to go", async || {
        client.call("CONSUMER.INFO.s.c", "").await["error"]["err_code"] == 10014
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lowering_max_deliver_applies_to_pending_redeliveries() {
    let (server, mut client) = with_messages(1).await;
    let mut listener = server.client("SUB $JS.EVENT.> 1\n").await;
    let settings = r#""durable_name":"c","ack_policy":"explicit""#;
    client.put_consumer(settings).await;
    let (line, _) = client.request("$JS.API.CONSUMER.MSG.NEXT.s.c", "").await;
    client.request(line.split(' ').nth(3).unwrap(), "-NAK").await;
    let lowered = client.put_consumer(&format!(r#"{settings},"max_deliver":1"#)).await;
    assert_eq!(lowered["num_ack_pending"], 0);
    assert!(soon("an advisory", listener.message()).await.0.contains("MAX_DELIVERIES.s.c"));
}

#[tokio::test(flavor = "multi_thread")]
async fn accepts_times_and_names_from_the_go_client() {
    let (_server, mut client) = with_messages(1).await;
    let zero = "0001-01-01T00:00:00Z";
    let exact = "2999-01-01T00:00:00.123456789Z";
    let start = format!(r#""deliver_policy":"by_start_time","opt_start_time":"{zero}""#);
    let settings = format!(r#""durable_name":"c","name":"other",{start}"#);
    let info = client.put_consumer(&settings).await;
    assert_eq!(info["name"], "c", "{info}");
    assert_eq!(info["num_pending"], 1);
    assert_eq!(info["config"]["opt_start_time"], zero);

    let paused =
        client.call("CONSUMER.PAUSE.s.c", &format!(r#"{{"pause_until":"{exact}"}}"#)).await;
    assert_eq!(paused["pause_until"], exact);
    assert_eq!(client.put_consumer(&settings).await["config"]["pause_until"], exact);
    assert_eq!(client.call("CONSUMER.PAUSE.s.c", "").await["paused"], false);
}
