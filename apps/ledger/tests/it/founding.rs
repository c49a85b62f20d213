//! The life of one's own ledger, on real nodes.

use std::time::Duration;

use aether_consensus::{
    Charter, Genesis, Group, GroupId, Options, Validator, proto::ballots::Motion,
};
use aether_ledger::{
    Application, Bounds, CallError, Ledger, Mempool, Refused, Setup, Signers, Testbed, Transaction,
    Wallet,
};
use aether_mesh::Node;

use crate::{
    notary::{Call, No, Notary, config},
    upgrades::{found, open},
};

async fn found_alone<A: Application>(node: &Node, application: A) -> Group<Ledger<A>> {
    let setup = Setup::from(config()).row(b"motto", &"count");
    let pending =
        Ledger::found(node, Charter::new("notary", 1), setup, application, Options::default());
    pending.await.unwrap().started().await.unwrap()
}

#[tokio::test]
async fn a_ledger_is_founded_reopened_by_version_2_and_elects_a_follower() {
    let (nodes, _) = found(2).await;
    let first = found_alone(&nodes[0], Notary::<1>).await;
    let rows = first.query_local(|ledger, view| {
        (ledger.row(view, b"count"), ledger.row::<u8>(view, b"motto").is_err())
    });
    assert_eq!(rows.await.unwrap(), (Ok(Some(0)), true));
    let request = "first".parse().unwrap();
    let mut wallet = Wallet::new(first.clone(), Testbed::key(0));
    let receipt = wallet.call_once(&request, &Call::Count).await.unwrap();
    first.shutdown().await;

    let first = found_alone(&nodes[0], Notary::<2>).await;
    assert!(Ledger::vote_for_rules(&first, nodes[0].secret_key(), 2).await.unwrap());
    let mut wallet = Wallet::new(first.clone(), Testbed::key(0));
    let again = wallet.call_once(&request, &Call::Count).await;
    assert_eq!(again.unwrap(), receipt, "it is the same request at a new price");
    wallet.call(&Call::Count).await.unwrap();

    let ticket = first.ticket(&nodes[0]).await.unwrap();
    let second = Ledger::follow(&nodes[1], &ticket, Notary::<2>, Options::default()).await.unwrap();
    let count = second.query(|ledger, view| ledger.row::<String>(view, b"count"));
    assert_eq!(count.await.unwrap(), Ok(Some("||".to_owned())));
    let comes = Some(Validator { key: nodes[1].secret_key().public(), stake: 1 });
    first.vote(Motion { leaves: None, comes }).await.unwrap().unwrap();
    tokio::time::timeout(Duration::from_secs(120), second.become_validator())
        .await
        .unwrap()
        .unwrap();
}

fn signed(chain: &GroupId, nonce: u64, call: Call) -> Transaction {
    let key = Testbed::key(0);
    let mut sent = Transaction::new(chain, Signers::one(key.public()), nonce, &call).unwrap();
    sent.fee = 11;
    sent.sign(chain, &key).unwrap();
    sent
}

/// Has a block refuse a call. Returns whether the call has paid, as a mempool then reports it.
async fn refusal_pays(group: &Group<Ledger<Notary<2>>>) -> bool {
    let sent = signed(&group.id(), 0, Call::Refuse { work: 1 });
    let applied = group.submit(&sent).await.unwrap();
    assert_eq!(applied.reply, Err(Refused::Application(No)));
    let id = sent.id(&group.id());
    if group.query_local(move |ledger, view| ledger.outcome(view, &id)).await.unwrap().is_none() {
        return false;
    }
    let mempool = Mempool::open(group.clone(), Bounds::default()).await.unwrap();
    let error = mempool.find(&id).await.unwrap().unwrap().wait().await.unwrap_err();
    let charged = Refused::Charged { height: applied.height, reason: Some("no".to_owned()) };
    assert!(matches!(&*error, CallError::Refused(refused) if *refused == charged), "{error}");
    true
}

#[tokio::test]
async fn a_new_ledger_with_a_released_genesis_is_strict_from_its_first_block() {
    let (nodes, genesis) = found(1).await;
    let genesis = Genesis { application: config().encode(), ..genesis };
    assert!(refusal_pays(&open(&nodes[0], &genesis, Notary).await).await);
}

#[tokio::test]
async fn a_lenient_ledger_becomes_strict_by_the_votes_of_a_quorum() {
    let (nodes, genesis) = found(2).await;
    let genesis = Genesis { application: config().encode_lenient(), ..genesis };
    let first = open(&nodes[0], &genesis, Notary::<2>).await;
    let second = open(&nodes[1], &genesis, Notary::<2>).await;
    Ledger::vote_for_rules(&first, &Testbed::key(0), 2).await.unwrap_err();
    Ledger::vote_for_rules(&first, nodes[0].secret_key(), 3).await.unwrap_err();
    for _ in 0..2 {
        assert!(!Ledger::vote_for_rules(&first, nodes[0].secret_key(), 2).await.unwrap());
    }
    assert!(!refusal_pays(&first).await);
    assert!(Ledger::vote_for_rules(&second, nodes[1].secret_key(), 2).await.unwrap());
    assert!(refusal_pays(&second).await);
}

#[tokio::test]
async fn a_mempool_goes_on_behind_a_call_that_was_charged() {
    let (nodes, _) = found(1).await;
    let group = found_alone(&nodes[0], Notary::<1>).await;
    let mempool = Mempool::open(group.clone(), Bounds::default()).await.unwrap();
    let submit = |nonce, call| mempool.submit(signed(&group.id(), nonce, call));
    let last = submit(2, Call::Count).await.unwrap();
    let refused = submit(1, Call::Refuse { work: 1 }).await.unwrap();
    submit(0, Call::Count).await.unwrap();
    refused.wait().await.unwrap_err();
    last.wait().await.unwrap();
    submit(3, Call::Count).await.unwrap().wait().await.unwrap();
    let again = submit(1, Call::Refuse { work: 1 }).await;
    assert!(matches!(again, Err(CallError::Refused(Refused::Charged { .. }))), "{again:?}");
}
