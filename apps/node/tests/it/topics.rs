//! Topics: several clients that share a node, and requests that a node can't fulfil.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
    time::Duration,
};

use aether_mesh::BlobId;
use aether_node_api::{client::ClientError, services::Item, topics::TopicEvent};
use futures::StreamExt as _;
use reqwest::StatusCode;
use tokio::task::JoinSet;

use crate::support::{Node, Running, failure, http, output, read_line, soon, until};

fn text(event: TopicEvent) -> String {
    match event {
        TopicEvent::Message { value, .. } => value,
        event => panic!("{event:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_line_goes_from_one_program_to_another_at_the_same_node() {
    let node = Node::start("first example", &[]).await;
    let mut reader = node.aether(&["topic", "subscribe", "news", "--count", "1"]);
    let mut reader = Running::start(reader.stderr(Stdio::piped()));
    let mut said = String::new();
    BufReader::new(reader.0.stderr.take().unwrap()).read_line(&mut said).unwrap();
    assert_eq!(said, "subscribed to news\n");
    let chat = node.client.clone().client_id("chat-1");
    let mut own = chat.subscribe("news").await.unwrap();
    let mut all = node.client.subscribe("news").await.unwrap();
    let lines = |line: &str| futures::stream::iter([Ok::<_, std::io::Error>(line.to_owned())]);
    let wait = Duration::from_secs(30);
    let published = chat.publish("news", lines("mine"), 0, wait).await.unwrap();
    assert_eq!((published.published, published.neighbours), (1, 0));
    node.client.publish("news", lines("it works"), 0, wait).await.unwrap();
    assert_eq!(text(soon("a message", own.next()).await.unwrap().unwrap()), "it works");
    for line in ["mine", "it works"] {
        assert_eq!(text(soon("a message", all.next()).await.unwrap().unwrap()), line);
    }
    let (line, _) = read_line(reader.lines()).await;
    assert_eq!(line, "mine\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_nobody_has_is_not_found_and_holds_up_no_message() {
    let node = Node::start("missing", &[]).await;
    let url = |of: &str| format!("{}/v1/{of}", node.client.url());
    let ids = (0..80_u8).map(|n| BlobId::of(&[n]));
    let asked = ids.map(|id| http().get(url(&format!("blobs/{id}?timeout_seconds=3600"))).send());
    let mut asking = JoinSet::new();
    asking.spawn(futures::future::join_all(asked));
    until("all to be read", || async {
        let one_more = http().get(url(&format!("blobs/{}", BlobId::of(b"65")))).send().await;
        one_more.unwrap().status() == StatusCode::SERVICE_UNAVAILABLE
    })
    .await;
    let message = http().post(url("topics/t/messages")).header("content-type", "text/plain");
    assert_eq!(message.body("hello").send().await.unwrap().status(), StatusCode::OK);
    asking.shutdown().await;
    until("an answer", || async {
        let asked = http().get(url(&format!("blobs/{}?timeout_seconds=0", BlobId::of(b"1"))));
        asked.send().await.unwrap().status() == StatusCode::NOT_FOUND
    })
    .await;
    let id = BlobId::of(b"1").to_string();
    let message = failure(&output(&mut node.aether(&["blob", "get", &id])), 1);
    assert!(message.contains("no reachable peer provides"), "{message}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_publishes_more_than_fits_hears_that_nobody_reads() {
    let node = Node::start("full", &[]).await;
    let lines = (0..100).map(|_| Ok::<_, std::io::Error>("x".repeat(60_000)));
    let lines = futures::stream::iter(lines.collect::<Vec<_>>());
    let failed = soon("the answer", node.client.publish("t", lines, 0, Duration::ZERO)).await;
    let Err(ClientError::Refused(problem)) = failed else { panic!("{failed:?}") };
    // The node buffers 4 MiB.
    assert_eq!((problem.status, problem.published), (504, Some(69)), "{problem:?}");
    assert!(problem.detail.contains("has no subscribers"), "{problem:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_no_service_fails() {
    let node = Node::start("no service", &[]).await;
    let url = format!("{}/v1/services/nobody/x/items", node.client.url());
    let said = soon("the end", async {
        http().post(url).json(&1).send().await.unwrap().text().await.unwrap()
    })
    .await;
    let data = said.lines().find_map(|line| line.strip_prefix("data: ")).unwrap();
    let Item::Failed { error } = serde_json::from_str(data).unwrap() else { panic!("{said}") };
    assert!(
        said.starts_with("event: failed") && error.contains("no instance of service"),
        "{said}"
    );
}
