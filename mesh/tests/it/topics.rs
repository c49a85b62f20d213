//! Topics over real connections.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use aether_mesh::{Event, MAX_INLINE, MAX_MESSAGE, PublishError, TopicError};

use crate::support::{all_know_all, builder, nodes, shutdown, soon, until};

#[tokio::test(flavor = "multi_thread")]
async fn a_message_published_before_anyone_reads_is_delivered() {
    let nodes = nodes("early", 2).await;
    let topic = nodes[0].topic::<String>("t").await.unwrap();
    let receipt = topic.publish(&"first".to_owned()).await.unwrap();
    let mut reader = nodes[1].topic::<String>("t").await.unwrap().subscribe().await.unwrap();
    let message = soon("the message", reader.next()).await.unwrap();
    assert_eq!((message.value.as_str(), message.number), ("first", 1));
    assert_eq!(message.author, nodes[0].id());
    assert_eq!(soon("the receipt", receipt.handed()).await, Ok(1));
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_overtakes_the_first_subscription_is_delivered_to_it_alone() {
    let nodes = nodes("overtaken", 2).await;
    all_know_all(&nodes).await;
    let writer = nodes[0].topic::<u8>("t").await.unwrap();
    writer.publish(&1).await.unwrap();
    let topic = nodes[1].topic::<u8>("t").await.unwrap();
    until("the message to arrive", || async {
        let topics = nodes[1].topic_statuses().await.unwrap();
        topics.iter().any(|topic| topic.name == "t" && topic.received == 1)
    })
    .await;
    let mut first = topic.subscribe().await.unwrap();
    let mut second = topic.subscribe().await.unwrap();
    assert_eq!(soon("the early message", first.next()).await.unwrap().value, 1);
    // Requests are handled in order, so both subscriptions exist after this one.
    nodes[1].topic_statuses().await.unwrap();
    writer.publish(&2).await.unwrap();
    assert_eq!(soon("the later message", second.next()).await.unwrap().value, 2);
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn everyone_gets_everything_once_and_in_each_authors_order() {
    let nodes = nodes("everyone", 5).await;
    let mut readers = Vec::new();
    let mut topics = Vec::new();
    for node in &nodes {
        let topic = node.topic::<(usize, u64)>("t").await.unwrap();
        readers.push(topic.subscribe().await.unwrap());
        topics.push(topic);
    }
    for topic in &topics {
        soon("readers", topic.wait_for_neighbours(1)).await;
    }
    all_know_all(&nodes).await;
    const EACH: u64 = 500;
    for n in 0..EACH {
        for (who, topic) in topics.iter().enumerate() {
            topic.publish(&(who, n)).await.unwrap();
        }
    }
    for (me, reader) in readers.iter_mut().enumerate() {
        let mut next = vec![0; nodes.len()];
        for _ in 0..EACH * (nodes.len() as u64 - 1) {
            match soon("a message", reader.next_event()).await.unwrap() {
                Event::Message(message) => {
                    let (who, n) = message.value;
                    assert_ne!(who, me, "a node doesn't hear itself");
                    assert_eq!(n, next[who], "in the author's order");
                    next[who] += 1;
                }
                event => panic!("{event:?}"),
            }
        }
    }
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bursts_of_large_messages_never_silence_a_pair() {
    let nodes = nodes("bursts", 2).await;
    let topic = nodes[0].topic::<String>("t").await.unwrap();
    let mut reader = nodes[1].topic::<String>("t").await.unwrap().subscribe().await.unwrap();
    soon("a reader", topic.wait_for_neighbours(1)).await;
    // Regression test: messages just under the size limit broke streams when the read buffer grew.
    let large = "x".repeat(60_000);
    let published = async {
        for _ in 0..300 {
            topic.publish(&large).await.unwrap();
        }
        topic.publish(&"small".to_owned()).await.unwrap();
    };
    let received = async {
        for _ in 0..300 {
            assert_eq!(reader.next().await.unwrap().value.len(), large.len());
        }
        assert_eq!(reader.next().await.unwrap().value, "small");
    };
    soon("the burst", async { tokio::join!(published, received) }).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bursts_of_many_messages_never_silence_a_pair() {
    let nodes = nodes("many", 3).await;
    let topic = nodes[0].topic::<u64>("t").await.unwrap().express();
    let mut reader = nodes[1].topic::<u64>("t").await.unwrap().subscribe().await.unwrap();
    soon("a reader", topic.wait_for_neighbours(1)).await;
    // Regression test: at 2,000 envelopes a second for several seconds, the gossip messages
    // announcing them exceeded the size limit.
    let published = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(5));
        for n in 0..8_000 {
            if n % 10 == 0 {
                ticks.tick().await;
            }
            topic.publish(&n).await.unwrap();
        }
    };
    let received = async {
        for n in 0..8_000 {
            assert_eq!(reader.next_event().await.map(value), Some(Some(n)));
        }
    };
    soon("the burst", async { tokio::join!(published, received) }).await;
    shutdown(nodes).await;
}

fn value<T>(event: Event<T>) -> Option<T> {
    match event {
        Event::Message(message) => Some(message.value),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_is_sent_how_many_messages_it_missed() {
    let sender = builder("slow").spawn().await.unwrap();
    let seeds = sender.addresses().await.unwrap();
    let reader = builder("slow")
        .seeds(seeds)
        .configure(|config| config.limits.max_unread = 100_000)
        .spawn()
        .await
        .unwrap();
    let topic = sender.topic::<Vec<u8>>("t").await.unwrap();
    let other = reader.topic::<Vec<u8>>("t").await.unwrap();
    let mut slow = other.subscribe().await.unwrap();
    let mut quick = other.subscribe().await.unwrap();
    const COUNT: u64 = 100;
    for n in 0..COUNT {
        topic.publish(&vec![7; 10_000]).await.unwrap();
        let message = soon("the quick reader", quick.next()).await.unwrap();
        assert_eq!(message.number, n + 1);
    }
    let (mut got, mut missed) = (0, 0);
    while got + missed < COUNT {
        match soon("the slow reader", slow.next_event()).await.unwrap() {
            Event::Message(_) => got += 1,
            Event::Missed(count) => missed += count,
            event => panic!("{event:?}"),
        }
    }
    assert_eq!(got + missed, COUNT);
    assert!(missed > 0 && got > 0, "{got} read, {missed} missed");
    shutdown(vec![sender, reader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_are_errors_that_name_themselves() {
    let node =
        builder("limits").configure(|config| config.limits.max_topics = 2).spawn().await.unwrap();
    let topic = node.topic::<String>("one").await.unwrap();
    let error = topic.publish(&"x".repeat(MAX_MESSAGE)).await.unwrap_err();
    assert!(matches!(error, PublishError::TooLarge { max: MAX_MESSAGE, .. }), "{error}");
    let error = topic.try_publish(&"x".repeat(70_000)).unwrap_err();
    assert_eq!(error, PublishError::TooLarge { len: 70_005, max: MAX_INLINE });
    let _two = node.topic::<String>("two").await.unwrap();
    let third = node.topic::<String>("three").await.unwrap_err();
    assert_eq!(third, TopicError::TooMany { max: 2 });
    assert!(matches!(node.topic::<String>("").await, Err(TopicError::Name { len: 0 })));
    drop(_two);
    until("room for another topic", || async { node.topic::<String>("three").await.is_ok() }).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn at_the_limit_the_oldest_unread_topic_makes_room() {
    let node =
        builder("unread").configure(|config| config.limits.max_topics = 2).spawn().await.unwrap();
    let mut receipts = Vec::new();
    for name in ["one", "two", "three"] {
        receipts.push(node.topic::<u8>(name).await.unwrap().publish(&1).await.unwrap());
    }
    assert_eq!(soon("the receipt", receipts.remove(0).handed()).await.unwrap(), 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_publishes_in_passing_can_be_asked_again_for_a_while() {
    let nodes = nodes("passing", 2).await;
    let reader = nodes[1].topic::<u32>("t").await.unwrap();
    let mut inbox = reader.subscribe().await.unwrap();
    let begun = Instant::now();
    nodes[0].topic("t").await.unwrap().publish(&1_u32).await.unwrap();
    assert!(nodes[0].topics_joined().await.unwrap().is_empty());
    assert_eq!(soon("the message", inbox.next()).await.unwrap().value, 1);
    until("the publisher to leave", || async { reader.neighbours() == 0 }).await;
    assert!(begun.elapsed() >= Duration::from_secs(5), "{:?}", begun.elapsed());
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_outbox_waits_and_loses_nothing() {
    let sender = builder("outbox")
        .configure(|config| config.limits.max_outbox = 200_000)
        .spawn()
        .await
        .unwrap();
    let topic = sender.topic::<Vec<u8>>("t").await.unwrap();
    let mut queued = 0u64;
    // With no readers, the outbox fills up.
    while topic.try_publish(&vec![1; 5_000]).is_ok() {
        queued += 1;
    }
    assert_eq!(topic.try_publish(&vec![1; 5_000]).unwrap_err(), PublishError::Full);
    assert!((10..=40).contains(&queued), "{queued}");
    let reader = builder("outbox").seeds(sender.addresses().await.unwrap()).spawn().await.unwrap();
    let mut messages = reader.topic::<Vec<u8>>("t").await.unwrap().subscribe().await.unwrap();
    soon("room", topic.publish(&vec![2; 5_000])).await.unwrap();
    for n in 1..=queued + 1 {
        let message = soon("a message", messages.next()).await.unwrap();
        assert_eq!(message.number, n);
    }
    shutdown(vec![sender, reader]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_another_type_are_reported() {
    let nodes = nodes("types", 2).await;
    let topic = nodes[0].topic::<u64>("t").await.unwrap();
    let mut reader = nodes[1].topic::<String>("t").await.unwrap().subscribe().await.unwrap();
    topic.publish(&42).await.unwrap();
    let event = soon("the event", reader.next_event()).await.unwrap();
    assert!(matches!(event, Event::Undecodable { number: 1, .. }), "{event:?}");
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_joiners_get_what_comes_after_they_joined() {
    let nodes = nodes("late", 2).await;
    let topic = nodes[0].topic::<u64>("t").await.unwrap();
    let mut first = nodes[1].topic::<u64>("t").await.unwrap().subscribe().await.unwrap();
    for n in 0..200 {
        topic.publish(&n).await.unwrap();
        soon("the message", first.next()).await.unwrap();
    }
    let late = builder("late").seeds(nodes[0].addresses().await.unwrap()).spawn().await.unwrap();
    let mut reader = late.topic::<u64>("t").await.unwrap().subscribe().await.unwrap();
    soon("the late reader", topic.wait_for_neighbours(2)).await;
    for n in 200..300 {
        topic.publish(&n).await.unwrap();
    }
    let mut seen = BTreeSet::new();
    while !(200..300).all(|n| seen.contains(&n)) {
        let message = soon("a message", reader.next()).await.unwrap();
        assert!(seen.insert(message.value), "{} came twice", message.value);
    }
    drop(reader);
    late.shutdown().await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn programs_that_share_a_node_hear_each_other_and_not_themselves() {
    let node = builder("shared").spawn().await.unwrap();
    let topic = node.topic::<String>("t").await.unwrap();
    let [first, second] = ["first", "second"].map(|id| topic.clone().client_id(id));
    let mut all = topic.subscribe().await.unwrap().with_echo();
    let mut others = first.subscribe().await.unwrap().with_echo();
    let mut silent = topic.subscribe().await.unwrap();
    // The second message is sent as a blob, even to local subscribers.
    let messages = ["small".to_owned(), "l".repeat(100_000), "last".to_owned()];
    for (from, message) in [&first, &second, &topic].into_iter().zip(&messages) {
        from.publish(message).await.unwrap();
    }
    for (number, expected) in (1..).zip(&messages) {
        let message = soon("a message", all.next()).await.unwrap();
        assert!(message.value == *expected, "message {number} is another");
        assert_eq!((message.number, message.author), (number, node.id()));
    }
    for number in [2, 3] {
        assert_eq!(soon("a message", others.next()).await.unwrap().number, number);
    }
    assert_eq!(topic.neighbours(), 0);
    // A peer that joins later also receives the messages, and local subscribers get no duplicates.
    let later = builder("shared").seeds(node.addresses().await.unwrap()).spawn().await.unwrap();
    let remote = later.topic::<String>("t").await.unwrap();
    let mut reader = remote.subscribe().await.unwrap().with_echo();
    for number in 1..=3 {
        assert_eq!(soon("a message", reader.next()).await.unwrap().number, number);
    }
    remote.publish(&"answer".to_owned()).await.unwrap();
    for subscription in [&mut all, &mut others, &mut silent, &mut reader] {
        let message = soon("the answer", subscription.next()).await.unwrap();
        assert_eq!((message.value.as_str(), message.number), ("answer", 1));
    }
    shutdown(vec![node, later]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_is_read_at_its_own_node_alone_does_not_wait_for_others() {
    const COUNT: u64 = 300;
    let configured = builder("alone").configure(|config| config.limits.max_outbox = 200_000);
    let node = configured.spawn().await.unwrap();
    let topic = node.topic::<Vec<u8>>("t").await.unwrap();
    // Until there is a reader, the outbox fills up.
    let mut published = 0;
    while topic.try_publish(&vec![1; 5_000]).is_ok() {
        published += 1;
    }
    let mut reader = topic.subscribe().await.unwrap().with_echo();
    for n in 1..=COUNT {
        soon("room", topic.publish(&vec![2; 5_000])).await.unwrap();
        assert_eq!(soon("a message", reader.next()).await.unwrap().number, published + n);
    }
    // The latest messages are retained for peers that join later.
    let later = builder("alone").seeds(node.addresses().await.unwrap()).spawn().await.unwrap();
    let mut late = later.topic::<Vec<u8>>("t").await.unwrap().subscribe().await.unwrap();
    let first = soon("a message", late.next()).await.unwrap().number;
    assert!(first > published && first < published + COUNT, "{first}");
    shutdown(vec![node, later]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_was_left_goes_on_where_it_was() {
    let nodes = nodes("again", 2).await;
    let reader = nodes[1].topic::<u32>("t").await.unwrap();
    let mut inbox = reader.subscribe().await.unwrap();
    for n in 1..=2 {
        nodes[0].topic("t").await.unwrap().publish(&n).await.unwrap();
        let message = soon("the message", inbox.next()).await.unwrap();
        assert_eq!((message.value, message.number), (n, u64::from(n)));
        until("the publisher to leave", || async { reader.neighbours() == 0 }).await;
    }
    shutdown(nodes).await;
}
