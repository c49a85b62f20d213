//! Leases, locks and elections.

use std::time::Duration;

use aether_kv::{
    Error, Fence, Store,
    rpc::{RangeRequest, RequestOp, TxnRequest},
};
use futures::future::try_join_all;

use crate::support::{TIMEOUT, cluster, options, single, soon, until};

async fn contenders(store: &Store) -> i64 {
    store.range(RangeRequest::prefix("job/")).await.unwrap().count
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_deleted_with_their_lease_in_one_revision() {
    let store = single().await;
    let kept = store.lease(TIMEOUT).await.unwrap();
    let dropped = store.lease(Duration::ZERO).await.unwrap();
    let put = |key| RequestOp::put_leased(key, "", dropped.id());
    store.txn(TxnRequest::new([], ["a", "b", "moved"].map(put))).await.unwrap();
    store.txn(TxnRequest::new([], [RequestOp::put_leased("moved", "", kept.id())])).await.unwrap();
    drop(dropped);
    until("the lease to expire", async || store.get("a").await.unwrap().is_none()).await;
    let left = store.range(RangeRequest::prefix("")).await.unwrap();
    assert_eq!((left.count, left.header.unwrap().revision), (1, 4));
    kept.revoke().await.unwrap();
    assert_eq!(store.get("moved").await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_of_a_lock_take_turns_with_growing_tokens() {
    let members = cluster(3, options()).await;
    let work = async |store: &Store| {
        let lock = store.lock("job", TIMEOUT).await?;
        let last = store.setting::<(i64, u8)>("last").get().await?.unwrap_or_default();
        assert!(lock.fence().token > last.0);
        store.setting("last").set(&(lock.fence().token, last.1 + 1)).await?;
        lock.release().await
    };
    soon("all turns", try_join_all((0..12).map(|turn| work(&members[turn % 3].1)))).await.unwrap();
    assert_eq!(members[0].1.setting::<(i64, u8)>("last").get().await.unwrap().unwrap().1, 12);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_lock_holder_is_notified_and_fenced() {
    let members = cluster(4, options()).await;
    let store = &members[0].1;
    let absent = &members[3].1;
    let old = absent.campaign("job", "old", Duration::from_secs(5)).await.unwrap();
    assert_eq!(store.leader("job").await.unwrap().unwrap().value, "old");
    absent.clone().shutdown().await;
    soon("the loss of the lock", old.lost()).await;

    let new = soon("the election", store.campaign("job", "new", TIMEOUT)).await.unwrap();
    let write = async |fence| store.fenced(fence, [RequestOp::put("a", "")]).await;
    let forged = Fence { key: "job/none".into(), token: 0 };
    for stale in [old.fence(), &forged] {
        assert!(matches!(write(stale).await, Err(Error::Stale)));
    }
    assert_eq!(store.get("a").await.unwrap(), None);
    write(new.fence()).await.unwrap();
    new.proclaim("newer").await.unwrap();
    assert_eq!(store.leader("job").await.unwrap().unwrap().value, "newer");
    let (_, ()) = soon("the loss of the lock", async {
        tokio::join!(store.delete(&new.fence().key), new.lost())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_gives_up_leaves_the_queue() {
    let store = single().await;
    let holder = store.lock("job", 10 * TIMEOUT).await.unwrap();
    tokio::select! {
        _ = store.lock("job", 10 * TIMEOUT) => panic!("acquired a lock that is already held"),
        () = until("the contender to queue", async || contenders(&store).await == 2) => {}
    }
    until("the waiter to leave the queue", async || contenders(&store).await == 1).await;
    drop(holder);
    until("the release of the lock", async || contenders(&store).await == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_are_listed_with_their_oldest_contenders_first() {
    let store = single().await;
    let held = store.campaign("job", "v".repeat(300), TIMEOUT).await.unwrap();
    let mut waiters = Vec::new();
    for _ in 0..11 {
        let lease = store.lease(TIMEOUT).await.unwrap();
        let put = RequestOp::put_leased(format!("job/{:x}", lease.id()), "", lease.id());
        store.txn(TxnRequest::new([], [put])).await.unwrap();
        waiters.push(lease);
    }
    let other = RequestOp::put_leased("hosts/a", "", waiters[1].id());
    store.txn(TxnRequest::new([], [other])).await.unwrap();
    waiters.remove(0).revoke().await.unwrap();

    let leased = store.leased().await.unwrap();
    let [lock] = &leased.locks[..] else { panic!("expected one lock: {leased:?}") };
    assert_eq!((&lock.name[..], lock.waiting), (&b"job"[..], 10));
    let holder = &lock.contenders[0];
    assert_eq!((holder.create_revision, holder.value.len()), (held.fence().token, 256));
    let listed = lock.contenders[1..].iter().map(|contender| contender.lease);
    assert!(listed.eq(waiters[..9].iter().map(|lease| lease.id())));
    let lease = leased.leases.iter().find(|lease| lease.id == waiters[0].id()).unwrap();
    assert_eq!((lease.ttl, &lease.keys[0][..]), (TIMEOUT, &b"hosts/a"[..]));
    assert_eq!((leased.leases.len(), leased.is_complete), (11, true));
}
