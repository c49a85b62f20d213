//! Sharded maps.

use std::{collections::BTreeMap, num::NonZeroU64, pin::pin, task::Poll, time::Duration};

use aether_consensus::raft::OpenError;
use aether_kv::{
    Error, ShardedMap,
    rpc::{Compare, EventType, KeyValue, RangeRequest, RequestOp, TxnRequest},
    sharded::{Layout, MAX_SHARDS, Table},
};
use aether_mesh::{Node, Preset};
use futures::{
    FutureExt as _, TryStreamExt as _,
    future::{join_all, poll_fn, try_join_all},
};

use crate::support::{node, options, soon, text, until};

type Member = (Node, ShardedMap);

fn layout(shards: u32, replicas: u8) -> Layout {
    Layout { shards, replicas, ..Layout::default() }
}

async fn join(map: &ShardedMap) -> Member {
    let node = node().await;
    let ticket = map.ticket().await.unwrap();
    let map = ShardedMap::join(&node, &ticket, options()).await.unwrap();
    (node, map)
}

/// Waits until a map has settled. Moving all shards takes long on a busy machine, so the time limit
/// is for each step.
async fn settled(map: &ShardedMap, nodes: usize, shards: usize) {
    let mut table = map.table().unwrap();
    let max_epoch = table.epoch + 10 * (nodes * shards) as u64 + 100;
    while table.nodes.len() != nodes || table.shards.len() != shards || !table.is_settled() {
        assert!(table.epoch < max_epoch, "the map never settles: {table:?}");
        let step = map.wait_for(|next| next.epoch != table.epoch);
        soon(&format!("the step after {table:?}"), step).await.unwrap();
        table = map.table().unwrap();
    }
}

async fn cluster(nodes: usize, layout: Layout) -> Vec<Member> {
    let first = node().await;
    let map = ShardedMap::create(&first, "test", layout, options()).await.unwrap();
    let mut all = vec![(first, map.clone())];
    all.extend(join_all((1..nodes).map(|_| join(&map))).await);
    settled(&map, nodes, layout.shards as usize).await;
    all
}

async fn scan(map: &ShardedMap, prefix: &str) -> Vec<KeyValue> {
    map.scan(prefix.as_bytes(), None).try_collect().await.unwrap()
}

fn pairs(count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(|number| (format!("key/{number}"), number.to_string()))
}

/// Keeps appending to several keys until `work` is done, and checks that each append was applied
/// exactly once.
async fn append_during(map: &ShardedMap, work: impl Future<Output = ()>) {
    let work = work.shared();
    let append = async |client: usize| {
        let key = format!("log/{client}");
        let mut expected = String::new();
        let mut revision = 0;
        while work.peek().is_none() {
            let suffix = format!("{},", expected.len());
            let first = map.append_once(&suffix, &key, &suffix).await?;
            assert_eq!(map.append_once(&suffix, &key, &suffix).await?, first);
            assert!(std::mem::replace(&mut revision, first) < first);
            expected += &suffix;
            assert_eq!(map.get(&key).await?.unwrap().value, expected);
        }
        Ok::<_, Error>(())
    };
    let (appended, ()) = tokio::join!(try_join_all((0..6).map(append)), work.clone());
    appended.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_serves_every_call() {
    let members = cluster(2, layout(4, 1)).await;
    let one = &members[0].1;
    let other = &members[1].1;
    assert_eq!(one.table().unwrap().load(&members[1].0.id()), 2);
    one.put_all(pairs(3000).chain([("key/7".into(), "last".into())])).await.unwrap();
    assert_eq!(other.get("key/7").await.unwrap().unwrap().value, "last");
    assert!(other.delete("key/7").await.unwrap() && !one.delete("key/7").await.unwrap());
    let all = scan(other, "").await;
    assert_eq!((all.len(), scan(one, "key/29").await.len()), (2999, 111));
    let rest: Vec<_> = one.scan(b"", Some(&all[1000].key)).try_collect().await.unwrap();
    assert_eq!(rest, all[1001..]);

    let puts = ["{ada}/b", "{ada}/a", "{ada}0"].map(|key| RequestOp::put(key, "1"));
    let create = TxnRequest::new([Compare::created_at("{ada}/a", 0)], puts);
    assert!(one.txn(create.clone()).await.unwrap().succeeded);
    assert!(!other.txn(create).await.unwrap().succeeded);
    assert_eq!(text(&scan(other, "{ada}/").await), "{ada}/a=1 {ada}/b=1");
    for ops in [
        vec![RequestOp::put("{a}", ""), RequestOp::put("{b}", "")],
        vec![RangeRequest::prefix("{a}").into()],
        vec![RequestOp::put_leased("a", "", 1)],
        vec![],
    ] {
        assert!(matches!(one.txn(TxnRequest::new([], ops)).await, Err(Error::Invalid(_))));
    }
    one.append_once("id", "a", "x").await.unwrap();
    for map in [one, other] {
        assert!(matches!(map.append_once("id", "a", "y").await, Err(Error::ReusedId)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_move_to_a_new_node_and_off_a_drained_one_while_clients_write() {
    let members = cluster(3, layout(4, 3)).await;
    let (first, drained) = &members[0];
    let map = &members[1].1;
    map.put_all(pairs(500)).await.unwrap();
    assert!(matches!(map.drain(first.id()).await, Err(Error::Invalid(_))));
    let new = join(map).await;
    let change = async {
        settled(map, 4, 4).await;
        assert_eq!(map.table().unwrap().load(&new.0.id()), 3);
        drained.drain(first.id()).await.unwrap();
        settled(map, 3, 4).await;
    };
    append_during(map, change).await;
    assert_eq!(scan(&new.1, "key/").await.len(), 500);
    let groups = async || aether_consensus::raft::list(first).await.unwrap();
    until("the drained node to delete its copies", async || groups().await.is_empty()).await;
    assert!(drained.is_removed() && drained.get("a").await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_avoid_a_dead_node_and_it_can_be_drained() {
    let mut members = cluster(4, layout(4, 3)).await;
    let (dead, stopped) = members.remove(0);
    let map = &members[0].1;
    let fail = async {
        stopped.shutdown().await;
        try_join_all(pairs(20).map(|(key, value)| map.put(key, value))).await.unwrap();
        map.drain(dead.id()).await.unwrap();
        settled(map, 3, 4).await;
    };
    append_during(map, fail).await;
    let _returned = ShardedMap::open(&dead, "test", options()).await.unwrap();
    let groups = async || aether_consensus::raft::list(&dead).await.unwrap();
    until("the returned node to delete its copies", async || groups().await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_keeps_keys_revisions_request_ids_and_the_order_of_events() {
    let members = cluster(2, layout(1, 2)).await;
    let map = &members[0].1;
    let other = &members[1].1;
    map.put_all(pairs(5000)).await.unwrap();
    // Each half of the shard has one hash slot with more data than a split can move in one batch.
    let large = (0..24).map(|index| {
        (format!("{{{}}}/{index}", ["a", "b", "c", "d"][index % 4]), vec![7; 500_000])
    });
    map.put_all(large).await.unwrap();
    let append = async |key: usize| other.append_once("id", format!("once/{key}"), "x").await;
    let first = try_join_all((0..20).map(append)).await.unwrap();
    let before = scan(map, "").await;
    let cursor = map.cursor().await.unwrap();

    let splits = async {
        for (parent, shards) in [(0, 2), (1, 3), (0, 4)] {
            assert_eq!(map.split(parent).await.unwrap(), shards - 1);
            settled(map, 2, shards).await;
        }
    };
    append_during(other, splits).await;
    assert_eq!(try_join_all((0..20).map(append)).await.unwrap(), first);
    let (logs, after): (Vec<_>, Vec<_>) =
        scan(other, "").await.into_iter().partition(|kv| kv.key.starts_with(b"log/"));
    assert!(after == before);

    // Moving keys produces no events, and a watch can resume from any cursor.
    let mut cursor = cursor;
    let mut versions = BTreeMap::new();
    while logs.iter().any(|kv| versions.get(&kv.key) != Some(&kv.version)) {
        let mut watch = other.watch("", cursor);
        for event in soon("an event", watch.next()).await.unwrap() {
            let kind = event.kind();
            let kv = event.kv.unwrap();
            assert!(kind == EventType::Put && kv.key.starts_with(b"log/"), "{:?}", kv.key);
            assert_eq!(versions.insert(kv.key, kv.version).unwrap_or(0) + 1, kv.version);
        }
        cursor = watch.cursor().clone();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_follows_keys_into_a_shard_that_split_by_itself() {
    let members = cluster(1, Layout { split_size: 150_000, ..layout(1, 1) }).await;
    let map = &members[0].1;
    let mut watch = map.watch("a/", map.cursor().await.unwrap());
    let follow = async {
        let mut seen = 0;
        while seen < 20 {
            seen += watch.next().await.unwrap().len();
        }
        assert_eq!(seen, 20);
    };
    let write = async {
        map.put_all(pairs(2500)).await.unwrap();
        settled(map, 1, 2).await;
        map.put_all((0..20).map(|index| (format!("a/{index}"), ""))).await.unwrap();
    };
    soon("all events", async { tokio::join!(follow, write) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_map_works_at_the_shard_limit_and_rejects_more() {
    let (_node, map) = cluster(1, layout(MAX_SHARDS, 1)).await.remove(0);
    assert!(matches!(map.split(0).await, Err(Error::Invalid(_))));
    map.put_all(pairs(1000)).await.unwrap();
    assert_eq!(scan(&map, "").await.len(), 1000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_resumes_after_each_restart() {
    let (node, mut map) = cluster(1, layout(1, 1)).await.remove(0);
    map.put_all(pairs(8000)).await.unwrap();
    map.split(0).await.unwrap();
    for timeout in (0..).map(|round| Duration::from_millis(10 * round)) {
        if tokio::time::timeout(timeout, pin!(settled(&map, 1, 2))).await.is_ok() {
            break;
        }
        map.shutdown().await;
        map = ShardedMap::open(&node, "test", options()).await.unwrap();
    }
    assert_eq!(scan(&map, "").await.len(), 8000);
    assert_eq!(ShardedMap::list(&node).await.unwrap(), ["test"]);
    ShardedMap::forget(&node, "test").await.unwrap();
    assert!(aether_consensus::raft::list(&node).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_survives_the_loss_of_any_node() {
    for victim in 0..3 {
        let mut members = cluster(3, layout(1, 3)).await;
        let (dead, stopped) = members.remove(victim);
        let map = &members[0].1;
        map.put_all(pairs(6000)).await.unwrap();
        map.split(0).await.unwrap();
        // With `victim == 0`, the node stops before it has joined the new shard. In the other runs,
        // the node stops while keys are moving.
        let has_begun = |table: &Table| victim == 0 || table.shards[1].joining.is_empty();
        soon("the start of the split", map.wait_for(has_begun)).await.unwrap();
        stopped.shutdown().await;
        let new = join(map).await;
        soon("the new node in the table", map.wait_for(|table| table.nodes.len() == 4))
            .await
            .unwrap();
        map.drain(dead.id()).await.unwrap();
        settled(map, 3, 2).await;
        assert_eq!(scan(&new.1, "").await.len(), 6000);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_rejoins_after_losing_its_data_and_after_a_drain() {
    let mut members = cluster(4, layout(4, 3)).await;
    let (node, lost) = members.remove(3);
    let map = &members[0].1;
    map.put_all(pairs(100)).await.unwrap();
    let ticket = map.ticket().await.unwrap();
    let rejoin = async |old: ShardedMap| {
        old.shutdown().await;
        let _ = ShardedMap::forget(&node, "test").await;
        let new = ShardedMap::join(&node, &ticket, options()).await.unwrap();
        settled(&new, 4, 4).await;
        let groups = async || aether_consensus::raft::list(&node).await.unwrap().len();
        until("the node to get its shards", async || groups().await == 1 + 3).await;
        assert_eq!(scan(&new, "").await.len(), 100);
        new
    };
    let back = rejoin(lost).await;
    map.drain(node.id()).await.unwrap();
    settled(map, 3, 4).await;
    rejoin(back).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_notices_the_loss_of_a_shard_that_it_does_not_hold() {
    let members = cluster(2, layout(2, 1)).await;
    let first = &members[0].1;
    soon("all shards to answer", async {
        while first.check_remote_shards().await.is_err() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    members[1].1.clone().shutdown().await;
    assert!(first.check_remote_shards().await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_may_take_longer_over_a_slow_link_than_a_call_may() {
    const RATE: usize = 100_000;
    const SECONDS: usize = 12;
    let slow = Node::builder(Preset::Local).mesh("kv");
    let slow = slow.configure(|config| config.max_upload = NonZeroU64::new(RATE as u64));
    let slow = slow.spawn().await.unwrap();
    let map = ShardedMap::create(&slow, "test", layout(1, 1), options()).await.unwrap();
    let value = "a".repeat(RATE * (SECONDS + 2));
    map.put("key", &value).await.unwrap();

    let mut hasty = options();
    hasty.group.timeout = Duration::from_secs(SECONDS as u64);
    let other = ShardedMap::join(&node().await, &map.ticket().await.unwrap(), hasty).await.unwrap();
    settled(&other, 2, 1).await;
    assert!(other.get("key").await.unwrap().unwrap().value == value);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_creation_that_is_interrupted_at_any_step_leaves_a_map_that_works_or_is_refused() {
    for steps in 1.. {
        let node = node().await;
        let mut creation = Box::pin(ShardedMap::create(&node, "test", layout(2, 1), options()));
        let mut taken = 0;
        let interrupted = poll_fn(|context| {
            taken += 1;
            if taken > steps {
                Poll::Ready(false)
            } else {
                creation.poll_unpin(context).map(|_| true)
            }
        });
        let is_complete = soon("the creation", interrupted).await;
        drop(creation);

        let reopened = async {
            loop {
                match ShardedMap::open(&node, "test", options()).await {
                    Err(OpenError::Taken) => tokio::task::yield_now().await,
                    opened => return opened,
                }
            }
        };
        let map = match soon("the map to close", reopened).await {
            Ok(map) => map,
            Err(OpenError::NotFound { .. }) if !is_complete => continue,
            Err(error) => {
                assert!(error.to_string().contains("interrupted"), "step {steps}: {error}");
                ShardedMap::create(&node, "test", layout(2, 1), options()).await.unwrap()
            }
        };
        let put = map.put("key", "value").await;
        assert!(put.is_ok(), "step {steps}: {put:?}");
        if is_complete {
            break;
        }
    }
}
