//! Faults, upgrades and elections in a cluster.

use std::pin::pin;

use aether_ledger::{Application, Cluster, Member, MemberError, Setup, Testbed};
use aether_wait::{soon, until};
use futures::{
    FutureExt as _,
    future::{Either, select, try_join},
};

use crate::notary::{Call, Notary, config};

async fn start(validators: u16) -> Cluster<Notary<1>> {
    let starting = Cluster::start(|| Notary::<1>, validators, Setup::from(config()));
    soon("a cluster", starting.boxed()).await.unwrap()
}

/// Returns a user's nonce in this member's own copy.
async fn calls_of<A: Application>(member: &Member<A>, user: u64) -> u64 {
    let address = Testbed::address(user);
    let account = member.group().query_local(move |ledger, view| ledger.account(view, &address));
    account.await.unwrap().nonce
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_minority_does_not_pay_and_catches_up_after_healing() {
    let mut cluster = start(4).await;
    cluster.cut([3]).await.unwrap();
    cluster.restart(3).await.unwrap();
    let (mut apart, mut within) = (cluster.wallet(3, 1), cluster.wallet(0, 0));
    let mut waiting = pin!(apart.call(&Call::Count));
    let others = async {
        for _ in 0..3 {
            within.call(&Call::Count).await.unwrap();
        }
        cluster.agree().await.unwrap()
    };
    let height = match select(&mut waiting, pin!(others)).await {
        Either::Left((paid, _)) => panic!("the minority has answered: {paid:?}"),
        Either::Right((height, _)) => height,
    };
    assert_eq!(
        [calls_of(cluster.member(2), 0).await, calls_of(cluster.member(2), 1).await],
        [3, 0]
    );
    assert_eq!(calls_of(cluster.member(3), 0).await, 0);
    assert!(!cluster.member(3).health().await.unwrap().is_available());

    cluster.heal().await.unwrap();
    assert!(cluster.agree().await.unwrap() > height);
    assert_eq!(calls_of(cluster.member(3), 0).await, 3);
    soon("the call that waited", waiting).await.unwrap();
    assert_eq!(cluster.member(0).read(b"count").await.unwrap(), Some(4));
    cluster.shutdown().await;
}

#[tokio::test]
async fn two_clusters_do_not_meet() {
    let (one, other) = tokio::join!(start(1), start(1));
    let node = one.member(0).node();
    assert_ne!(node.mesh(), other.member(0).node().mesh());
    let addresses = node.addresses().await.unwrap();
    assert!(addresses.iter().all(|address| address.to_string().starts_with("/memory/")));
    let folder = node.config().data.clone().unwrap();
    tokio::join!(one.shutdown(), other.shutdown());
    assert!(!folder.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn members_get_version_2_one_by_one_and_vote_for_it() {
    let mut cluster = start(2).await;
    cluster.install(0, || Notary::<2>).await.unwrap();
    soon("a call", cluster.wallet(1, 0).call(&Call::Count)).await.unwrap();
    cluster.install(1, || Notary::<2>).await.unwrap();
    cluster.restart(0).await.unwrap();
    let [first, second] = [0, 1].map(|number| cluster.member_as::<Notary<2>>(number));
    let votes = async { tokio::try_join!(first.vote_for_rules(), second.vote_for_rules()) };
    soon("version 2", votes).await.unwrap();
    assert_eq!(first.read::<String>(b"count").await.unwrap().unwrap(), "|");
    cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_is_elected_with_its_consent_and_a_validator_is_expelled() {
    let mut cluster = start(2).await;
    assert_eq!(cluster.add().await.unwrap(), 2);
    let [first, second, new] = [0, 1, 2].map(|number| cluster.member(number));
    let error = new.elect(new.key()).await.unwrap_err();
    assert!(matches!(error, MemberError::Vote { .. }), "{error}");
    for _ in 0..2 {
        first.elect(new.key()).await.unwrap();
    }
    let election = try_join(second.elect(new.key()), new.become_validator());
    soon("the election", election).await.unwrap();
    first.elect(new.key()).await.unwrap();

    let is_linked = async |member: &Member<_>| member.health().await.unwrap().absent.is_empty();
    for member in [first, second, new] {
        until("all links", async || is_linked(member).await).await;
        member.expel(first.key()).await.unwrap();
    }
    until("a smaller set", async || new.health().await.unwrap().validators == 2).await;
    second.expel(first.key()).await.unwrap();
    cluster.stop(0).await;
    soon("a call", cluster.wallet(2, 0).call(&Call::Count)).await.unwrap();
    cluster.shutdown().await;
}
