//! Backups, and recovery from the loss of a majority.

use std::io::Cursor;

use aether_kv::{
    Error, RestoreError, Store,
    rpc::{RangeRequest, RequestOp, TxnRequest},
};
use bytes::Bytes;
use futures::TryStreamExt as _;

use crate::support::{TIMEOUT, cluster, node, options, single};

fn is_compacted(store: &Store, revision: i64) -> bool {
    let watch = store.watch(RangeRequest { revision, ..RangeRequest::key("a") });
    matches!(watch, Err(Error::Compacted { .. }))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_store_has_the_same_keys_and_later_revisions() {
    let store = single().await;
    let lease = store.lease(TIMEOUT).await.unwrap();
    store.txn(TxnRequest::new([], [RequestOp::put_leased("a", "1", lease.id())])).await.unwrap();
    for key in ["b", "c", "b", "d"] {
        store.put(key, vec![7; 600_000]).await.unwrap();
    }
    store.delete("d").await.unwrap();
    let file = store.backup().await.unwrap().try_collect::<Vec<Bytes>>().await.unwrap().concat();
    let all = async |store: &Store| store.range(RangeRequest::prefix("")).await.unwrap().kvs;
    let before = all(&store).await;
    let later = store.put("lost", "").await.unwrap();

    let node = node().await;
    let restore =
        |bytes: &[u8]| Store::restore(&node, ("new", 1), Cursor::new(bytes.to_vec()), options());
    let mut flipped = file.clone();
    flipped[1000] ^= 1;
    for damaged in [&flipped[..], &file[..file.len() - 512]] {
        assert!(matches!(restore(damaged).await, Err(RestoreError::Damaged)));
    }
    assert!(matches!(restore(b"").await, Err(RestoreError::Foreign)));
    let restored = restore(&file).await.unwrap();
    assert_eq!(all(&restored).await, before);
    assert!(is_compacted(&restored, later + 1) && restored.put("b", "").await.unwrap() > later);
    restored.txn(TxnRequest::new([], [RequestOp::put_leased("e", "", lease.id())])).await.unwrap();
    assert!(matches!(restore(&file).await, Err(RestoreError::Open(_))));

    // A restored store's revision is derived from the clock, at 100 revisions per millisecond.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    let again = Store::restore(&node, ("again", 1), Cursor::new(file), options()).await.unwrap();
    assert!(is_compacted(&again, restored.status().unwrap().revision + 1));
    assert!(again.status().unwrap().revision.to_string().len() <= 14);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_store_makes_watchers_start_over() {
    let mut members = cluster(2, options()).await;
    let revision = members[0].1.put("a", "1").await.unwrap();
    members.pop().unwrap().1.shutdown().await;
    let recovered = Store::recover(&members[0].0, "test", options()).await.unwrap();
    assert_eq!(recovered.get("a").await.unwrap().unwrap().mod_revision, revision);
    assert!(is_compacted(&recovered, revision + 1));
    assert!(recovered.status().unwrap().revision.to_string().len() <= 14);
}
