//! Watches.

use aether_kv::{
    Error, Watch,
    rpc::{Event, EventType, RangeRequest, RequestOp, TxnRequest},
};
use futures::future::try_join_all;

use crate::support::{cluster, options, single, soon, text};

fn revision(event: &Event) -> i64 {
    event.kv.as_ref().unwrap().mod_revision
}

/// Reads events up to a revision, and checks that no revision is split across batches.
async fn read(watch: &mut Watch, through: i64) -> Vec<Event> {
    let mut all = Vec::new();
    while all.last().map_or(0, revision) < through {
        let events = soon("events", watch.next()).await.unwrap();
        assert!(revision(&events[0]) > all.last().map_or(0, revision));
        all.extend(events);
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn early_late_and_slow_watches_see_the_same_events() {
    let members = cluster(2, options()).await;
    let writer = &members[0].1;
    let store = &members[1].1;
    let watch =
        || store.watch(RangeRequest { revision: 2, ..RangeRequest::prefix("in/") }).unwrap();
    let mut early = watch();
    let mut slow = watch();
    // More events than the cache holds.
    let write = |round: usize| {
        let put = |key: usize| {
            RequestOp::put(format!("{}/{key}", ["in", "out"][key % 2]), round.to_string())
        };
        writer.txn(TxnRequest::new([], (0..100).map(put)))
    };
    let (events, written) = tokio::join!(read(&mut early, 101), try_join_all((0..100).map(write)));
    written.unwrap();
    assert_eq!(events.len(), 5000);
    for (earlier, later) in events.iter().zip(&events[50..]) {
        assert_eq!(later.prev_kv, earlier.kv);
    }
    assert_eq!(read(&mut slow, 101).await, events);
    assert_eq!(read(&mut watch(), 101).await, events);
}

#[tokio::test]
async fn a_watch_starts_at_the_compacted_revision_but_not_before() {
    let store = single().await;
    store.put("a", "1").await.unwrap();
    let mut overtaken =
        store.watch(RangeRequest { revision: 2, ..RangeRequest::key("a") }).unwrap();
    store.delete("a").await.unwrap();
    let mut fresh = store.watch(RangeRequest::key("a")).unwrap();
    store.compact(3).await.unwrap();
    store.put("a", "2").await.unwrap();

    let from = |revision| store.watch(RangeRequest { revision, ..RangeRequest::key("a") });
    assert!(matches!(from(2), Err(Error::Compacted { revision: 3 })));
    let deletion = read(&mut from(3).unwrap(), 3).await.remove(0);
    assert_eq!((deletion.kind(), &*text(&deletion.prev_kv)), (EventType::Delete, "a=1"));
    assert_eq!(text(&read(&mut fresh, 4).await[0].kv), "a=2");
    // The watch may still be served from the cache, but must never skip events.
    match overtaken.next().await {
        Ok(events) => assert_eq!(revision(&events[0]), 2),
        Err(error) => assert!(matches!(error, Error::Compacted { revision: 3 })),
    }
}

#[tokio::test]
async fn a_watch_ends_with_its_member() {
    let store = single().await;
    let mut watch = store.watch(RangeRequest::key("a")).unwrap();
    let (ended, ()) =
        soon("the end of the stream", async { tokio::join!(watch.next(), store.shutdown()) }).await;
    assert!(matches!(ended, Err(Error::Group(_))));
}
