//! Dead letters, and a broker that is full.

use std::time::Duration;

use aether_queue::{
    Broker, Error,
    streams::{ConsumerConfig, DEAD_LETTERS, NewMessage, StreamConfig},
    tasks::TaskSpec,
};

use crate::{broker::members, jetstream::start_server, until};

async fn max_bytes(broker: &Broker) -> Option<u64> {
    broker.stream(DEAD_LETTERS).status().await.unwrap().config.max_bytes
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_limited_to_a_share_of_the_quota() {
    let [(_node, broker)] = members().await;
    broker.set_quota(400_000).await.unwrap();
    let mut config = StreamConfig::new(["s"]);
    config.max_messages = Some(1);
    let stream = broker.create_stream("s", config).await.unwrap();
    let mut config = ConsumerConfig::default();
    config.max_deliver = Some(1);
    let consumer = stream.create_consumer("c", config).await.unwrap();
    for _ in 0..20 {
        stream.publish(NewMessage::new("s", vec![0; 30_000])).await.unwrap();
        let delivery = consumer.fetch(1, Duration::ZERO).await.unwrap().remove(0);
        consumer.nak(&delivery, Duration::ZERO).await.unwrap();
        until("the new limit", async || max_bytes(&broker).await == Some(100_000)).await;
    }
    let status = broker.stream(DEAD_LETTERS).status().await.unwrap();
    assert_eq!((status.messages, status.last), (3, 20));
    assert_eq!(status.config.max_age, None);

    broker.set_quota(800_000).await.unwrap();
    assert_eq!(max_bytes(&broker).await, Some(200_000));
    broker.set_quota(200_000).await.unwrap();
    until("the new limit", async || max_bytes(&broker).await == Some(50_000)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_of_dead_letters_can_be_changed_but_not_lifted() {
    let [(_node, broker)] = members().await;
    broker.set_quota(400_000).await.unwrap();
    let own = broker.create_stream(DEAD_LETTERS, StreamConfig::new(["mine"])).await;
    assert!(own.unwrap_err().to_string().contains("choose another name"));

    let mut config = StreamConfig::new(["$DEAD.>"]);
    broker.create_stream(DEAD_LETTERS, config.clone()).await.unwrap();
    let letters = broker.create_stream(DEAD_LETTERS, config.clone()).await.unwrap();
    config.max_bytes = Some(200_001);
    assert!(matches!(letters.update(config.clone()).await, Err(Error::Invalid(_))));
    for limit in [Some(200_000), None] {
        config.max_bytes = limit;
        letters.update(config.clone()).await.unwrap();
        assert_eq!(max_bytes(&broker).await, Some(200_000));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_message_that_an_advisory_names_can_be_read_and_deleted() {
    let [member] = members().await;
    let server = start_server(member).await;
    let mut client = server.client("SUB inbox 1\n").await;
    client.call("STREAM.CREATE.s", r#"{"name":"s","retention":"workqueue"}"#).await;
    client.put_consumer(r#""durable_name":"c","ack_policy":"explicit","max_deliver":1"#).await;
    client.send("HPUB s 18 19\nNATS/1.0\nA: b\n\nx\n").await;
    let mut stored = Vec::new();
    let mut receipts = Vec::new();
    for sequence in 1..=5 {
        client.request("s", "job").await;
        stored.push(client.call("STREAM.MSG.GET.s", &format!(r#"{{"seq":{sequence}}}"#)).await);
        let (line, _) = client.request("$JS.API.CONSUMER.MSG.NEXT.s.c", "").await;
        receipts.push(line.split(' ').nth(3).unwrap().to_owned());
    }
    for index in [4, 2, 0, 3, 1] {
        client.request(&receipts[index], "-NAK").await;
    }
    for before in stored.iter().map(|answer| &answer["message"]) {
        let which = format!(r#"{{"seq":{}}}"#, before["seq"]);
        let after = client.call("STREAM.MSG.GET.s", &which).await;
        for field in ["subject", "seq", "hdrs", "data"] {
            assert_eq!(after["message"][field], before[field], "{after}");
        }
        assert_eq!(client.call("STREAM.MSG.DELETE.s", &which).await["success"], true);
        assert_eq!(client.call("STREAM.MSG.GET.s", &which).await["error"]["err_code"], 10037);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_broker_error_lists_the_largest_streams_and_queues() {
    let [(node, broker)] = members().await;
    for (name, len) in [("small", 10), ("large", 1000)] {
        let stream = broker.create_stream(name, StreamConfig::new([name])).await.unwrap();
        stream.publish(NewMessage::new(name, vec![0; len])).await.unwrap();
    }
    broker.tasks().push(TaskSpec::new("mail", "")).await.unwrap();
    broker.set_quota(1).await.unwrap();
    let server = start_server((node, broker)).await;
    let refusal = server.client("SUB inbox 1\n").await.request("small", "more").await.1;
    let named = "streams: large (1035 bytes), small (45 bytes); longest queues: mail (1 tasks)";
    assert!(refusal.contains(named), "{refusal}");
}
