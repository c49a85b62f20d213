//! Contexts that continue to a topic's subscribers and to a queue's workers.

use std::time::Duration;

use aether_mesh::traces::Trace;
use serde_json::{Value, json};

use super::{CALLER, collector::Collector, run, start, stop, traced};
use crate::support::{Node, Running, http, soon};

/// Reads the data of the first `count` events of a stream.
async fn events(mut stream: reqwest::Response, count: usize) -> Vec<Value> {
    let mut text = String::new();
    loop {
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let data = lines.filter_map(|line| line.strip_prefix("data:"));
        let events: Vec<Value> =
            data.map(|data| serde_json::from_str(data).expect("it is JSON")).collect();
        if events.len() >= count {
            return events;
        }
        let chunk = soon("an event", stream.chunk()).await.expect("it runs");
        text.push_str(&String::from_utf8_lossy(&chunk.expect("the stream stays open")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn a_sampled_trace_continues_to_a_subscriber_on_another_node() {
    let collector = Collector::start().await;
    let mut publisher = start("a traced topic", &collector, "sample = 0", &[]).await;
    let seed = publisher.client.status().await.unwrap().addresses[0].to_string();
    let mut reader = start("a traced topic", &collector, "sample = 0", &["--seed", &seed]).await;
    let url = |node: &Node| format!("{}/v1/topics/news/messages", node.client.url());
    let stream = http().get(url(&reader)).send().await.unwrap();
    for context in [CALLER, CALLER.with_sampled(false)] {
        let request = http().post(format!("{}?wait_neighbours=1", url(&publisher))).json("hello");
        let published = request.header(Trace::HEADER, context.to_string()).send().await.unwrap();
        assert_eq!(published.status(), 200);
    }
    let events = events(stream, 2).await;
    assert!(events.iter().all(|event| event["value"] == "hello"), "{events:?}");
    let context = Trace::parse(events[0]["traceparent"].as_str().unwrap()).unwrap();
    assert!(context.trace == CALLER.trace && context.is_sampled(), "{context}");
    assert_eq!(events[1].get("traceparent"), None);

    tokio::join!(stop(&mut publisher), stop(&mut reader));
    let expected = "\
server POST /v1/topics/{name}/messages
 producer publish news
  consumer receive news
";
    assert_eq!(collector.tree(CALLER.trace, CALLER.span), expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: a shell and its tools")]
async fn workers_get_the_context_of_their_task_and_no_other() {
    let node = Node::start("traced workers", &[]).await;
    run(&node, &["queue", "create", "--members", "1"]);
    let post = |path: &str, body: Value| {
        http().post(format!("{}/v1/{path}", node.client.url())).json(&body)
    };
    let push = |queue: &str| post("tasks", json!({ "queue": queue }));
    let answer = async |request: reqwest::RequestBuilder| {
        request.send().await.unwrap().error_for_status().unwrap().json::<Value>().await.unwrap()
    };

    answer(traced(push("by-http"))).await;
    let demand = json!({ "worker": "w", "queues": ["by-http"], "wait_seconds": 20 });
    let leased = answer(post("tasks/lease", demand)).await;
    assert_eq!(leased[0]["traceparent"], CALLER.to_string(), "{leased}");

    let script = r#"printf %s "${TRACEPARENT-none}""#;
    let mut work = node.aether(&["queue", "work", "mail", "--", "sh", "-c", script]);
    let own = Trace { trace: [1; 16], ..CALLER };
    let _worker = Running::start(work.env("TRACEPARENT", own.to_string()));
    let cases = [(traced(push("mail")), CALLER.to_string()), (push("mail"), "none".to_owned())];
    for (request, expected) in cases {
        let task = answer(request).await["task"].as_u64().unwrap();
        let task = node.client.task(task, Duration::from_secs(25)).await.unwrap();
        assert_eq!(task.result, Some(expected.into_bytes().into()));
    }
}
