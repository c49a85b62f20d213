//! Revisions, ranges, transactions, compaction and the quota.

use std::{collections::BTreeMap, time::Duration};

use aether_kv::{
    Error, MAX_KEY, MAX_OPS, MAX_REQUEST, Options, Store,
    rpc::{
        Compare, CompareResult, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RequestOp,
        SortOrder, SortTarget, TxnRequest,
    },
};
use aether_sim::Draw;

use crate::support::{cluster, node, options, single, text, until};

type Keys = BTreeMap<u8, KeyValue>;

/// Builds a random transaction, and applies it to the model in `keys`.
fn change(draw: &mut Draw, keys: &mut Keys, revision: i64) -> TxnRequest {
    let start = draw.below(6) as u8 + 1;
    let end = draw.below(6) as u8 + 2;
    if draw.chance(0.3) {
        keys.retain(|key, _| !(start..end).contains(key));
        let key = vec![start].into();
        let range_end = vec![end].into();
        return TxnRequest::new([], [DeleteRangeRequest { key, range_end, prev_kv: true }.into()]);
    }
    let put = |key: u8| {
        let new =
            KeyValue { key: vec![key].into(), create_revision: revision, ..Default::default() };
        let kv = keys.entry(key).or_insert(new);
        kv.mod_revision = revision;
        kv.version += 1;
        kv.value = revision.to_string().into();
        RequestOp::put([key], &kv.value)
    };
    TxnRequest::new([], (start..=end.min(start + 1)).map(put).collect::<Vec<_>>())
}

#[tokio::test]
async fn retained_revisions_are_readable_and_compaction_frees_the_rest() {
    let store = single().await;
    let mut draw = Draw::new(1);
    // The state at each revision, from 0.
    let mut states = vec![Keys::new(); 2];
    let mut compacted = 1;
    for round in 1..=300 {
        let mut keys = states.last().unwrap().clone();
        let done = store.txn(change(&mut draw, &mut keys, states.len() as i64)).await.unwrap();
        states.extend((Some(&keys) != states.last()).then_some(keys));
        assert_eq!(done.revision(), states.len() as i64 - 1, "only a change makes a revision");
        if round % 100 == 0 {
            compacted = done.revision() - 20;
            store.compact(compacted).await.unwrap();
            let size = store.status().unwrap().size;
            until("the purge", async || store.status().unwrap().size < size).await;
        }
        let revision = draw.number(compacted as u64..=done.revision() as u64) as i64;
        let found = store.range(RangeRequest { revision, ..RangeRequest::prefix("") }).await;
        assert!(found.unwrap().kvs.iter().eq(states[revision as usize].values()), "at {revision}");
    }
    let at = |revision| store.range(RangeRequest { revision, ..RangeRequest::key("a") });
    let early = at(compacted - 1).await;
    assert!(matches!(early, Err(Error::Compacted { revision }) if revision == compacted));
    assert!(matches!(at(states.len() as i64).await, Err(Error::FutureRevision)));
    assert!(matches!(store.compact(compacted).await, Err(Error::Compacted { .. })));

    let all = DeleteRangeRequest { key: vec![0].into(), range_end: vec![0].into(), prev_kv: false };
    store.txn(TxnRequest::new([], [all.into()])).await.unwrap();
    store.compact(store.put("a", "").await.unwrap()).await.unwrap();
    until("the purge of all other keys", async || store.status().unwrap().size < 100).await;
}

#[tokio::test]
async fn filters_and_sorting_come_before_the_limit() {
    let store = single().await;
    for (key, value) in [("k/b", "3"), ("k/c", "1"), ("k/a", "2"), ("k/b", "4"), ("l", "0")] {
        store.put(key, value).await.unwrap();
    }
    let all = RangeRequest { limit: 2, ..RangeRequest::prefix("k/") };
    let by = |target: SortTarget, order: SortOrder| RangeRequest {
        sort_target: target.into(),
        sort_order: order.into(),
        ..all.clone()
    };
    for (request, expected, more) in [
        (all.clone(), "k/a=2 k/b=4", true),
        (by(SortTarget::Key, SortOrder::Descend), "k/c=1 k/b=4", true),
        (by(SortTarget::Create, SortOrder::None), "k/b=4 k/c=1", true),
        (by(SortTarget::Mod, SortOrder::Descend), "k/b=4 k/a=2", true),
        (by(SortTarget::Value, SortOrder::Ascend), "k/c=1 k/a=2", true),
        (RangeRequest { max_create_revision: 3, ..all.clone() }, "k/b=4 k/c=1", false),
        (RangeRequest { min_mod_revision: 5, keys_only: true, ..all.clone() }, "k/b=", false),
        (RangeRequest { count_only: true, ..all.clone() }, "", false),
    ] {
        let found = store.range(request.clone()).await.unwrap();
        assert_eq!(
            (&*text(&found.kvs), found.more, found.count),
            (expected, more, 3),
            "{request:?}"
        );
    }
}

#[tokio::test]
async fn comparisons_see_the_old_state_and_operations_see_earlier_writes() {
    let store = single().await;
    let nested = TxnRequest::new([Compare::created_at("a", 0)], [RequestOp::get("a")]);
    let done = store.txn(TxnRequest::new([], [RequestOp::put("a", "1"), nested.into()])).await;
    let nested = done.unwrap().responses.pop().unwrap().response_txn.unwrap();
    assert_eq!(text(&nested.responses[0].response_range.as_ref().unwrap().kvs), "a=1");

    store.put("b", "2").await.unwrap();
    let differs =
        Compare { result: CompareResult::NotEqual.into(), ..Compare::has_value("none", "x") };
    let all = |compare| Compare { range_end: "z".into(), ..compare };
    let positive =
        Compare { result: CompareResult::Greater.into(), ..Compare::modified_at("a", 0) };
    for (compare, holds) in
        [(differs, false), (all(Compare::has_value("a", "1")), false), (all(positive), true)]
    {
        assert_eq!(store.txn(TxnRequest::new([compare], [])).await.unwrap().succeeded, holds);
    }
}

#[tokio::test]
async fn a_transaction_that_fails_changes_nothing() {
    let store = single().await;
    let put = || RequestOp::put("a", "1");
    let keep = PutRequest { key: "b".into(), ignore_value: true, ..PutRequest::default() };
    let future = RangeRequest { revision: 9, ..RangeRequest::key("b") };
    let many = (0..MAX_OPS).map(|key| RequestOp::put(key.to_string(), ""));
    for (second, expected) in [
        (put(), "DuplicateKey"),
        (RequestOp::delete("a"), "DuplicateKey"),
        (TxnRequest { failure: vec![put()], ..TxnRequest::default() }.into(), "DuplicateKey"),
        (TxnRequest::new([], many).into(), "TooManyOps"),
        (RequestOp::put_leased("b", "", 7), "LeaseNotFound"),
        (keep.into(), "KeyNotFound"),
        (future.into(), "FutureRevision"),
        (RequestOp::put("", ""), "EmptyKey"),
        (RequestOp::put(vec![0; MAX_KEY + 1], ""), "LongKey"),
        (RequestOp::put("b", vec![0; MAX_REQUEST]), "TooLarge"),
    ] {
        let error = store.txn(TxnRequest::new([], [put(), second])).await.unwrap_err();
        assert_eq!(format!("{error:?}"), expected);
    }
    assert_eq!(store.put(vec![255; MAX_KEY], vec![0; 1 << 20]).await.unwrap(), 2);
    assert_eq!(store.get("a").await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_an_id_is_applied_once_through_any_member() {
    let members = cluster(2, options()).await;
    let one = &members[0].1;
    let other = &members[1].1;
    let (first, again) =
        tokio::join!(one.append_once("1", "log", "a"), other.append_once("1", "log", "a"));
    assert_eq!(first.unwrap(), again.unwrap());
    other.append_once("2", "log", "b").await.unwrap();
    assert!(matches!(one.append_once("2", "log", "c").await, Err(Error::ReusedId)));
    assert_eq!(one.get("log").await.unwrap().unwrap().value, "ab");

    let create = TxnRequest::new([Compare::created_at("new", 0)], [RequestOp::put("new", "")]);
    for store in [one, other] {
        assert!(store.txn_once("3", create.clone()).await.unwrap().succeeded);
    }
}

#[tokio::test]
async fn a_full_store_accepts_deletions_and_frees_space_automatically() {
    let store = single().await;
    store.set_quota(100_000).await.unwrap();
    let mut count = 0;
    while store.put(format!("k{count}"), vec![0; 9000]).await.is_ok() {
        count += 1;
    }
    assert!(matches!(store.put("more", vec![0; 9000]).await, Err(Error::NoSpace)));
    // Delete all keys in a single revision. The store stays full until compaction, so no put can
    // create a later revision.
    let deletions = (0..count).map(|key| RequestOp::delete(format!("k{key}")));
    store.txn(TxnRequest::new([], deletions)).await.unwrap();
    until("free space", async || store.put("more", vec![0; 50_000]).await.is_ok()).await;
}

#[tokio::test]
async fn history_is_compacted_as_it_ages() {
    let options = Options { history: Duration::from_millis(1), ..options() };
    let store = Store::create(&node().await, "test", 1, options).await.unwrap();
    for value in ["1", "2", "3"] {
        store.put("a", value).await.unwrap();
    }
    until("the compaction", async || store.status().unwrap().compacted == 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_is_typed_watched_and_updated_atomically() {
    let store = single().await;
    let mut watched = store.setting::<u32>("limit");
    let setting = store.setting::<u32>("limit");
    assert_eq!(watched.changed().await.unwrap(), None);
    let add = || setting.update(|old| Some(old.unwrap_or(0) + 1));
    futures::future::try_join_all((0..10).map(|_| add())).await.unwrap();
    assert_eq!(watched.changed().await.unwrap(), Some(10));
    let (changed, _) = tokio::join!(watched.changed(), store.put("limit", "many"));
    assert!(matches!(changed, Err(Error::Type { .. })));
    setting.set(&3).await.unwrap();
    assert_eq!(watched.changed().await.unwrap(), Some(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_makes_members_build_or_keep_a_huge_response() {
    let store = single().await;
    let gets = |count| (0..count).map(|_| RequestOp::get("big"));
    let put = || RequestOp::put("big", vec![0; 1_400_000]);
    let amplified = TxnRequest::new([], [put()].into_iter().chain(gets(120)));
    assert!(matches!(store.txn(amplified).await, Err(Error::LargeResponse)));
    let large = TxnRequest::new([], [put()].into_iter().chain(gets(2)));
    store.txn_once("id", large.clone()).await.unwrap();
    assert!(matches!(store.txn_once("id", large).await, Err(Error::Unrecorded)));
    let status = store.status().unwrap();
    assert!(status.revision == 2 && status.size < 1_500_000, "{status:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_transaction_replaces_all_keys() {
    let store = single().await;
    store.txn(TxnRequest::new([], ["a", "b"].map(|key| RequestOp::put(key, "old")))).await.unwrap();
    let all = RangeRequest::prefix("");
    let clear = || {
        let RangeRequest { key, range_end, .. } = all.clone();
        RequestOp::from(DeleteRangeRequest { key, range_end, prev_kv: false })
    };
    let keep = PutRequest { key: "a".into(), ignore_value: true, ..PutRequest::default() };
    let refused = store.txn(TxnRequest::new([], [clear(), keep.into()])).await;
    assert!(matches!(refused, Err(Error::DuplicateKey)));

    let replace = [RequestOp::put("c", "gone"), clear(), RequestOp::put("a", "new")];
    let revision = store.txn(TxnRequest::new([], replace)).await.unwrap().revision();
    let before = store.range(RangeRequest { revision: revision - 1, ..all.clone() }).await.unwrap();
    assert_eq!(text(&before.kvs), "a=old b=old");
    store.compact(store.put("z", "").await.unwrap()).await.unwrap();
    let is_purged = async || store.status().is_ok_and(|status| status.size == status.size_in_use);
    until("the purge", is_purged).await;
    let found = store.range(all).await.unwrap().kvs;
    assert_eq!((text(&found).as_str(), found[0].version), ("a=new z=", 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_descending_sort_breaks_ties_by_ascending_key() {
    let store = single().await;
    let puts = [("a", "1"), ("b", "1"), ("c", "1"), ("d", "0"), ("e", "1"), ("f", "2")];
    let puts = puts.map(|(key, value)| RequestOp::put(key, value));
    store.txn(TxnRequest::new([], puts)).await.unwrap();
    let request = RangeRequest {
        limit: 2,
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Value.into(),
        ..RangeRequest::prefix("")
    };
    let found = store.range(request).await.unwrap();
    assert_eq!((text(&found.kvs).as_str(), found.more, found.count), ("f=2 a=1", true, 6));
}
