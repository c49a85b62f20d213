//! Tests of commands that the public API never submits, and of members that run out of memory.

use aether_mesh::{Node, Preset};

use super::{rows::Rows, *};
use crate::{
    Options, Store,
    rpc::{RangeRequest, RequestOp},
};

async fn store() -> Store {
    let node = Node::spawn(Preset::Local).await.unwrap();
    let mut options = Options::default();
    options.group.timeout *= 10;
    Store::create(&node, "test", 1, options).await.unwrap()
}

/// Submits a command directly, without validation.
async fn apply(store: &Store, once: &'static str, op: Op) -> Result<Outcome, Error> {
    let command = Command { once: once.into(), op: Some(op), ..Command::default() };
    store.0.group.submit(&command).await?.reply
}

#[tokio::test]
async fn commands_from_older_releases_keep_their_behavior() {
    let store = store().await;
    let leapt = apply(&store, "", Op::Leap(0)).await.unwrap();
    assert_eq!(leapt.response.revision().unsigned_abs(), leapt.time * 1000);
    apply(&store, "", Op::Grant(Grant { id: 7, ttl: 600 })).await.unwrap();
    let lease = store.0.group.query_local(|_, view| view.lease(7)).unwrap();
    assert_eq!(lease.unwrap().renewed_at, 0);

    let advanced = apply(&store, "", Op::Advance(0)).await.unwrap();
    assert!(advanced.response.revision().unsigned_abs() >= advanced.time * 1000);
    assert!(advanced.response.revision() > leapt.response.revision());
}

#[tokio::test]
async fn a_member_without_memory_for_responses_reaches_the_same_state() {
    let run = async || {
        let store = store().await;
        store.put("big", vec![1; 1_000_000]).await.unwrap();
        let after_gets = |count, last| {
            let gets = (0..count).map(|_| RangeRequest::key("big").into());
            Op::Txn(TxnRequest::new([], gets.chain([last])))
        };
        let delete = DeleteRangeRequest { key: "a".into(), prev_kv: true, ..Default::default() };
        let mut answered = Vec::new();
        for (once, op) in [
            ("", after_gets(1, RequestOp::put("a", "1"))),
            ("remembered", after_gets(1, RequestOp::put("b", "2"))),
            ("too large", after_gets(20, RequestOp::put("c", "3"))),
            ("", after_gets(0, delete.into())),
            ("", after_gets(0, RequestOp::put("d", "4"))),
        ] {
            let outcome = apply(&store, once, op).await;
            assert!(matches!(outcome, Ok(_) | Err(Error::Unrecorded)));
            answered.push(outcome.is_ok());
        }
        // Rows with the prefix `t` or later contain log timestamps, which differ between runs.
        let rows = store.0.group.query_local(|_, view| view.range(&b"a"[..]..b"t").collect());
        let rows: Vec<(Vec<u8>, Vec<u8>)> = rows.unwrap();
        (answered, rows)
    };
    let (answered, rows) = run().await;
    assert_eq!(answered, [true; 5]);

    let mut everything = RESPONSES.empty();
    everything.settle(RESPONSES.capacity());
    let (answered, rows_when_short) = run().await;
    assert_eq!(answered, [false, false, false, false, true]);
    assert!(rows == rows_when_short, "the states differ");
}
