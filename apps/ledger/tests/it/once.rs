//! Concurrent and repeated requests.

use std::time::Duration;

use aether_consensus::{Genesis, Group, Options, Validator, Validators};
use aether_core::SecretKey;
use aether_ledger::{
    Account, Address, Bounds, CallError, GenesisConfig, Ledger, Mempool, MempoolError, Prices,
    Refused, RequestId, Signers, Transaction, Wallet,
    tokens::{Call, Tokens},
};
use aether_mesh::{Node, Preset};
use futures::future::join_all;

fn address(seed: u8) -> Address {
    Signers::one(SecretKey::from_bytes([seed; 32]).public()).address()
}

fn pay(to: u8, coins: u64) -> Call {
    Call::Pay { token: None, to: vec![(address(to), coins)] }
}

fn id(text: &str) -> RequestId {
    text.parse().unwrap()
}

/// A ledger with one validator, on which the first account has a million coins.
fn genesis(node: &Node) -> Genesis {
    let me = Validator { key: node.secret_key().public(), stake: 1 };
    Genesis {
        mesh: node.mesh(),
        name: "once".to_owned(),
        time: 0,
        validators: Validators::new([me]).unwrap(),
        application: GenesisConfig {
            prices: Prices { base: 1, ..Prices::default() },
            accounts: vec![(address(1), 1_000_000)],
            ..GenesisConfig::default()
        }
        .encode(),
    }
}

async fn join(node: &Node, genesis: &Genesis, options: Options) -> Group<Ledger<Tokens>> {
    Group::open(node, genesis, Ledger::new(Tokens, genesis).unwrap(), options).await.unwrap()
}

async fn open() -> (Node, Group<Ledger<Tokens>>) {
    let node = Node::builder(Preset::Local).mesh("once").spawn().await.unwrap();
    let group = join(&node, &genesis(&node), Options::default()).await;
    (node, group)
}

fn wallet(group: &Group<Ledger<Tokens>>) -> Wallet<Tokens> {
    Wallet::new(group.clone(), SecretKey::from_bytes([1; 32]))
}

async fn account(group: &Group<Ledger<Tokens>>, of: u8) -> Account {
    group.query(move |ledger, view| ledger.account(view, &address(of))).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payments_that_look_alike_and_come_at_once_are_all_made() {
    let (_node, group) = open().await;
    let paying = (0..20).map(|_| {
        let mut wallet = wallet(&group);
        async move { wallet.call(&pay(2, 5)).await.unwrap() }
    });
    let all = tokio::time::timeout(Duration::from_secs(60), join_all(paying)).await;
    let mut names: Vec<_> = all.expect("all are made").iter().map(|receipt| receipt.id).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!((names.len(), account(&group, 2).await.coins), (20, 100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_has_an_id_is_done_once_and_the_id_is_good_for_nothing_else() {
    let (_node, group) = open().await;
    let invoice = id("INVOICE-17");
    // Interleave calls that cannot be reconstructed from their events.
    let name = |name: &str| Call::Name { name: name.to_owned(), named: None };
    let mut mine = wallet(&group);
    mine.call(&name("one")).await.unwrap();
    let paid = mine.call_once(&invoice, &pay(2, 5)).await.unwrap();
    for number in 0..3 {
        mine.call(&pay(2, 5)).await.unwrap();
        mine.call(&name(&format!("name-{number}"))).await.unwrap();
    }
    // Two other wallets repeat the request concurrently.
    let (mut one, mut other) = (wallet(&group), wallet(&group));
    let call = pay(2, 5);
    let again = tokio::join!(one.call_once(&invoice, &call), other.call_once(&invoice, &call));
    assert_eq!((again.0.unwrap(), again.1.unwrap()), (paid, paid));
    assert_eq!(account(&group, 2).await.coins, 20);

    let both = Call::Pay { token: None, to: vec![(address(2), 5), (address(3), 1)] };
    for call in [pay(2, 6), pay(3, 5), both.clone()] {
        let error = mine.call_once(&invoice, &call).await.unwrap_err();
        let CallError::Turned(MempoolError::Other { id }) = error else { panic!("{error:?}") };
        assert_eq!(id, paid.id);
    }
    // A multi-payee payment is reconstructed in full, and ids must match exactly.
    let first = mine.call_once(&id("invoice-17"), &both).await.unwrap();
    assert_eq!(mine.call_once(&id("invoice-17"), &both).await.unwrap(), first);
    let error = mine.call_once(&id("invoice-17"), &pay(2, 5)).await.unwrap_err();
    assert!(matches!(error, CallError::Turned(MempoolError::Other { id }) if id == first.id));
    // Calls other than payments are idempotent too.
    let named = mine.call_once(&id("names"), &name("tea")).await.unwrap();
    assert_eq!(mine.call_once(&id("names"), &name("tea")).await.unwrap(), named);
    assert_eq!(account(&group, 1).await.nonce, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_taken_only_if_it_can_be_said_that_it_is_new() {
    let (_node, group) = open().await;
    let mempool = Mempool::open(group.clone(), Bounds::default()).await.unwrap();
    let key = SecretKey::from_bytes([1; 32]);
    let request = |nonce, fee| {
        let signers = Signers::one(key.public());
        let mut transaction = Transaction::new(&group.id(), signers, nonce, &pay(2, 5)).unwrap();
        transaction.request(&id("tea"));
        transaction.fee = fee;
        transaction.sign(&group.id(), &key).unwrap();
        transaction
    };
    let refused = async |nonce, fee| mempool.submit_once(request(nonce, fee)).await.unwrap_err();
    // Both are refused: a transaction with a lower nonce may be the same request, and a request
    // with a different fee could not be looked up.
    let early = refused(1, 1).await;
    assert!(matches!(early, CallError::Refused(Refused::Early { nonce: 1, next: 0 })), "{early:?}");
    assert!(matches!(refused(0, 2).await, CallError::Turned(MempoolError::Dear)));
    let paid = mempool.submit_once(request(0, 1)).await.unwrap().wait().await.unwrap();
    for nonce in 0..2 {
        let again = mempool.submit_once(request(nonce, 1)).await.unwrap();
        assert_eq!(again.wait().await.unwrap(), paid);
    }
    // Submitted with `submit` rather than `submit_once`, a request is an ordinary transaction.
    mempool.submit(request(1, 1)).await.unwrap().wait().await.unwrap();
    assert_eq!(account(&group, 2).await.coins, 10);
    // If two calls have come by one id, each finds its own receipt.
    let mut other =
        Transaction::new(&group.id(), Signers::one(key.public()), 2, &pay(3, 7)).unwrap();
    other.request(&id("tea"));
    other.fee = 1;
    other.sign(&group.id(), &key).unwrap();
    let receipt = mempool.submit(other.clone()).await.unwrap().wait().await.unwrap();
    assert_eq!(mempool.find_request(&other).await.unwrap(), Some(receipt));
    assert_eq!(mempool.find_request(&request(3, 1)).await.unwrap(), Some(paid));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_caught_up_from_a_snapshot_knows_the_ids_that_it_missed() {
    let node = Node::builder(Preset::Local).mesh("once").spawn().await.unwrap();
    let seeds = node.addresses().await.unwrap();
    let other = Node::builder(Preset::Local).mesh("once").seeds(&seeds).spawn().await.unwrap();
    let pruning = Options { archives: false, ..Options::default() };
    let validator = join(&node, &genesis(&node), pruning).await;
    let follower = join(&other, &genesis(&node), Options::default()).await;
    for invoice in ["first", "second"] {
        wallet(&follower).call_once(&id(invoice), &pay(2, 5)).await.unwrap();
    }

    other.block(node.id()).await.unwrap();
    let paid = wallet(&validator).call_once(&id("missed"), &pay(2, 5)).await.unwrap();
    prune_through(&validator, paid.height).await;
    other.unblock(node.id()).await.unwrap();
    other.dial_all(seeds).await.unwrap();
    let caught_up = follower.reader_from(paid.height);
    tokio::time::timeout(Duration::from_secs(120), caught_up).await.unwrap().unwrap();
    assert!(follower.status().await.unwrap().begins_after >= paid.height);

    let again = wallet(&follower).call_once(&id("missed"), &pay(2, 5)).await.unwrap();
    assert_eq!(account(&validator, 2).await.coins, 15);
    assert_eq!(again, paid);
    // No member has that block, and yet another payment with its id is noticed.
    let other = wallet(&follower).call_once(&id("missed"), &pay(2, 6)).await.unwrap_err();
    assert!(matches!(other, CallError::Turned(MempoolError::Other { .. })), "{other:?}");
}

/// Fills blocks with refused calls until the member has pruned the block at `height`.
async fn prune_through(group: &Group<Ledger<Tokens>>, height: u64) {
    let too_long = Call::Name { name: "x".repeat(30_000), named: None };
    while group.status().await.unwrap().begins_after < height {
        let error = wallet(group).call(&too_long).await.unwrap_err();
        assert!(matches!(error, CallError::Refused(_)), "{error:?}");
    }
}

/// `AETHER_PAYMENTS=100000` sets the number of payments; `--nocapture` shows the lookup time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::disallowed_methods, reason = "it shows how long something takes")]
async fn an_id_is_found_among_many_payments() {
    let usual = aether_checks::size(100, 1_500);
    let many = std::env::var("AETHER_PAYMENTS").map_or(usual, |many| many.parse().unwrap());
    let (_node, group) = open().await;
    let mempool = Mempool::open(group.clone(), Bounds::default()).await.unwrap();
    let (key, chain) = (SecretKey::from_bytes([1; 32]), group.id());
    let mut waiting = std::collections::VecDeque::new();
    for nonce in 0..many {
        let signers = Signers::one(key.public());
        let mut transaction = Transaction::new(&chain, signers, nonce, &pay(2, 1)).unwrap();
        transaction.request(&id(&format!("INVOICE-{nonce}")));
        transaction.fee = 1;
        transaction.sign(&chain, &key).unwrap();
        waiting.push_back(mempool.submit(transaction).await.unwrap());
        if waiting.len() > 500 {
            waiting.pop_front().unwrap().wait().await.unwrap();
        }
    }
    for last in waiting {
        last.wait().await.unwrap();
    }
    let mut mine = wallet(&group);
    for (invoice, coins) in [("NEW", 1), ("INVOICE-7", 0), ("NEWER", 1), ("NEWER", 0)] {
        let (begun, before) = (std::time::Instant::now(), account(&group, 2).await.coins);
        mine.call_once(&id(invoice), &pay(2, 1)).await.unwrap();
        println!("{invoice} among {many}: {:?}", begun.elapsed());
        assert_eq!(account(&group, 2).await.coins - before, coins, "{invoice}");
    }
    let other = mine.call_once(&id("INVOICE-8"), &pay(2, 2)).await.unwrap_err();
    assert!(matches!(other, CallError::Turned(MempoolError::Other { .. })), "{other:?}");
}

#[test]
fn a_request_is_called_the_same_in_all_releases() {
    // Requests are found by transaction id, so the encoding of calls and ids must never change.
    let chain = aether_light::GroupId::from_hash(aether_core::Hash::from_bytes([7; 32]));
    let signers = Signers::one(SecretKey::from_bytes([1; 32]).public());
    let mut transaction = Transaction::new(&chain, signers, 3, &pay(2, 5)).unwrap();
    transaction.request(&id("INVOICE-17"));
    assert!(transaction.is_request());
    assert_eq!(
        transaction.id(&chain).to_string(),
        "8e70956f50d97387959b004b9fe594d0fb2791fcadd083d4170d00d38e7b6990"
    );
}
