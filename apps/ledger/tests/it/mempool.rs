//! The mempool, on a real node.

use std::time::Duration;

use aether_consensus::{Genesis, Group, GroupId, Options, Validator, Validators};
use aether_core::SecretKey;
use aether_ledger::{
    Address, Bounds, CallError, GenesisConfig, Ledger, Mempool, MempoolError, Pending, Refused,
    Signers, Transaction, TransactionId,
    tokens::{Call, Refusal, Tokens},
};
use aether_mesh::{Node, Preset};
use futures::future::join_all;

/// Returns the recipient of all payments.
fn payee() -> Address {
    Signers::one(SecretKey::from_bytes([1; 32]).public()).address()
}

/// Opens a single-node ledger in which the node has 20 coins.
async fn open(node: &Node) -> Mempool<Tokens> {
    let key = node.secret_key().public();
    let accounts = vec![(Signers::one(key).address(), 20)];
    let genesis = Genesis {
        mesh: node.mesh(),
        name: "mempool".to_owned(),
        time: 0,
        validators: Validators::new([Validator { key, stake: 1 }]).unwrap(),
        application: GenesisConfig { accounts, ..GenesisConfig::default() }.encode(),
    };
    open_with(node, &genesis).await
}

async fn open_with(node: &Node, genesis: &Genesis) -> Mempool<Tokens> {
    let ledger = Ledger::new(Tokens, genesis).unwrap();
    let group = Group::open(node, genesis, ledger, Options::default()).await.unwrap();
    Mempool::open(group, Bounds::default()).await.unwrap()
}

fn sign(node: &Node, chain: &GroupId, nonce: u64, coins: u64) -> Transaction {
    let (key, call) = (node.secret_key(), Call::Pay { token: None, to: vec![(payee(), coins)] });
    let signers = Signers::one(key.public());
    let mut transaction = Transaction::new(chain, signers, nonce, &call).unwrap();
    transaction.sign(chain, key).unwrap();
    transaction
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_another_made_final_is_found_where_it_waits_in_vain() {
    let node = Node::builder(Preset::Local).mesh("elsewhere").spawn().await.unwrap();
    let one = open(&node).await;
    let chain = one.group().id();
    let other = Mempool::open(one.group().clone(), Bounds::default()).await.unwrap();
    // The preceding nonce is never submitted to this member.
    let waits = one.submit(sign(&node, &chain, 1, 5)).await.unwrap();
    let mut done = Vec::new();
    for nonce in 0..2 {
        done.push(other.submit(sign(&node, &chain, nonce, 5)).await.unwrap().wait().await.unwrap());
    }
    let found = tokio::time::timeout(Duration::from_secs(60), waits.wait()).await.unwrap();
    assert_eq!(found.unwrap(), done[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn however_they_come_they_go_in_order_and_once() {
    let node = Node::builder(Preset::Local).mesh("mempool").spawn().await.unwrap();
    let mempool = open(&node).await;
    let (to, chain) = (payee(), mempool.group().id());
    let pay = |nonce, coins| sign(&node, &chain, nonce, coins);
    // The first transaction arrives last, and the sixth overdraws the account.
    let mut waiting = Vec::new();
    for nonce in (0..10).rev() {
        let coins = if nonce == 5 { 100 } else { 1 };
        waiting.push(mempool.submit(pay(nonce, coins)).await.unwrap());
    }
    let early = waiting.split_off(5);
    let done = tokio::time::timeout(
        Duration::from_secs(60),
        join_all(early.into_iter().map(|it| it.wait())),
    );
    let receipts = done.await.expect("those before the sixth are final");
    assert!(receipts.iter().all(Result::is_ok), "{receipts:?}");
    let refused = waiting.pop().unwrap().wait().await.unwrap_err();
    let why = |error: &CallError<Refusal>| match error {
        // The transaction was refused either by this member or in execution.
        CallError::Group(error) => error.to_string(),
        CallError::Refused(Refused::Application(refusal)) => refusal.to_string(),
        other => panic!("{other:?}"),
    };
    assert!(why(&refused).contains("15 coins, and 100 are needed"), "{refused:?}");
    assert!(
        waiting.iter().all(|pending| pending.outcome().is_none()),
        "one before them is missing"
    );
    // A replacement fills the nonce gap and unblocks the later transactions.
    let instead = mempool.submit(pay(5, 2)).await.unwrap();
    waiting.push(instead);
    let done = join_all(waiting.into_iter().map(|pending| pending.wait()));
    let done = tokio::time::timeout(Duration::from_secs(60), done).await.expect("all are final");
    assert!(done.iter().all(Result::is_ok), "{done:?}");
    // Resubmission is harmless.
    let first = receipts.last().unwrap().clone().unwrap();
    assert_eq!(mempool.submit(pay(0, 1)).await.unwrap().wait().await.unwrap(), first);
    let found = mempool.find(&first.id).await.unwrap().expect("it is known");
    assert_eq!(found.outcome().unwrap().unwrap(), first);
    let coins = mempool.group().query(move |ledger, view| ledger.account(view, &to).coins);
    assert_eq!(coins.await.unwrap(), 11);
}

async fn until_found(mempool: &Mempool<Tokens>, id: &TransactionId) -> Pending<Tokens> {
    loop {
        if let Ok(Some(pending)) = mempool.find(id).await {
            return pending;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_transaction_is_known_at_other_members_and_outlives_them_all() {
    let node = Node::builder(Preset::Local).mesh("shared").spawn().await.unwrap();
    let other = Node::builder(Preset::Local).mesh("shared").spawn().await.unwrap();
    other.dial(node.addresses().await.unwrap().remove(0)).await.unwrap();
    let test = Box::pin(async {
        let validator = open(&node).await;
        let follower = open_with(&other, validator.group().genesis()).await;
        let chain = validator.group().id();
        let id = *follower.submit(sign(&node, &chain, 1, 5)).await.unwrap().id();
        assert!(until_found(&validator, &id).await.outcome().is_none());
        let rival = validator.submit(sign(&node, &chain, 1, 6)).await.unwrap_err();
        assert!(matches!(rival, CallError::Turned(MempoolError::Taken { .. })), "{rival:?}");
        validator.share(&id).await.unwrap();
        validator.group().clone().shutdown().await;
        drop(validator);
        other.shutdown().await;

        let validator = open(&node).await;
        let restored = until_found(&validator, &id).await;
        let sender = Signers::one(node.secret_key().public()).address();
        assert_eq!(validator.next_nonce(&sender).await.unwrap(), 0);
        validator.submit(sign(&node, &chain, 0, 5)).await.unwrap();
        assert_eq!(validator.next_nonce(&sender).await.unwrap(), 2);
        assert_eq!(restored.wait().await.unwrap().id, id);
    });
    tokio::time::timeout(Duration::from_secs(120), test).await.expect("it ends");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mempools_of_different_private_meshes_share_their_transactions() {
    let node = Node::builder(Preset::Local).secret("one").spawn().await.unwrap();
    let other = Node::builder(Preset::Local).secret("other").spawn().await.unwrap();
    let validator = open(&node).await;
    let ticket = validator.group().ticket(&node).await.unwrap();
    let group = Ledger::follow(&other, &ticket, Tokens, Options::default()).await.unwrap();
    let chain = group.id();
    let follower = Mempool::open(group, Bounds::default()).await.unwrap();
    let waiting = follower.submit(sign(&node, &chain, 1, 5)).await.unwrap();
    aether_wait::soon("the shared transaction", until_found(&validator, waiting.id())).await;
    validator.submit(sign(&node, &chain, 0, 5)).await.unwrap();
    aether_wait::soon("its block", waiting.wait()).await.unwrap();
}
