//! A node that joins a ledger from a snapshot, and so lacks its first blocks.

use std::time::Duration;

use aether_core::SecretKey;
use aether_ledger::{Signers, Transaction, tokens::Call};

use super::{done, run};
use crate::support::{Node, failure, output, stderr, until};

/// Pays 250 coins with `key`, so that there is a snapshot, and has `late` join from it.
async fn join_from_snapshot(founder: &Node, late: &Node, ticket: &str, key: &SecretKey) {
    let signers = Signers::one(key.public());
    let id = founder.client.ledger("coins").await.expect("a ledger").id;
    let chain = aether_consensus::GroupId::from_hash(id.parse().expect("a hash"));
    let payee = Signers::one(SecretKey::from_bytes([2; 32]).public()).address();
    let pay = Call::Pay { token: None, to: vec![(payee, 1)] };
    // With their padding, these are about twice the bytes after which a snapshot is taken.
    for nonce in 0..250 {
        let mut payment = Transaction::new(&chain, signers.clone(), nonce, &pay).expect("a call");
        payment.call.resize(32_000, 0);
        payment.sign(&chain, key).expect("its signer");
        let deadline = Duration::from_secs(60);
        founder.client.submit_transaction("coins", &payment, deadline).await.expect("it is paid");
    }
    let joined = output(&mut late.aether(&["group", "join", ticket]));
    assert!(joined.status.success(), "{}", stderr(&joined));
    until("a snapshot", || async {
        let statement = late.client.ledger_statement("coins", &payee, None, 1).await;
        statement.is_ok_and(|statement| statement.begins_after > 0)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_month_is_refused_unless_the_node_has_all_its_blocks() {
    let (founder, late) = Node::pair("late-ledger").await;
    let key = SecretKey::from_bytes([1; 32]);
    let account = Signers::one(key.public()).address().to_string();
    let fund = format!("{account}=1000");
    let ticket =
        done(&founder, &["init", "coins", "--validators", "1", "--lenient", "--fund", &fund]);
    done(&founder, &["balance", "coins", &account]);
    join_from_snapshot(&founder, &late, &ticket, &key).await;
    assert_eq!(done(&late, &["balance", "coins", &account]), "750");

    let history = |month| ["history", "coins", &account, "--month", month];
    assert!(done(&founder, &history("2020-01")).contains("+1000"));
    let refused = failure(&run(&late, &history("2020-01")), 1);
    assert!(refused.contains("lacks blocks from before"), "{refused}");
    assert!(done(&late, &history("2999-01")).contains("+750"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redeemed_stake_is_stated_only_if_the_node_knows_its_amount() {
    let (founder, late) = Node::pair("late-stakes").await;
    let key = SecretKey::from_bytes([1; 32]);
    let fund = format!("{}=1000", Signers::one(key.public()).address());
    let [_, early, recent] =
        ["main", "early", "recent"].map(|name| done(&founder, &["keys", "new", name]));
    let init = format!(
        "init coins --lenient --staked-by main --least-stake 10 --term 0s --fund {fund} \
         --fund main=10000 --fund early=100 --fund recent=100"
    );
    let ticket = done(&founder, &init.split(' ').collect::<Vec<_>>());
    done(&founder, &["stake", "coins", "10000"]);
    let validator = late.client.status().await.unwrap().peer.to_string();
    let call = |owner, words: &[&str]| {
        done(&founder, &[words, &["--node", &validator, "--from", owner]].concat());
    };
    call("early", &["stake", "coins", "20"]);
    call("early", &["unstake", "coins"]);
    join_from_snapshot(&founder, &late, &ticket, &key).await;
    call("early", &["redeem", "coins"]);
    call("recent", &["stake", "coins", "30"]);
    call("recent", &["unstake", "coins"]);
    call("recent", &["redeem", "coins"]);
    assert_eq!(done(&late, &["balance", "coins", &recent]), "100");

    let amounts = async |node: &Node, owner: &str| -> Vec<u64> {
        let owner = owner.parse().unwrap();
        let statement = node.client.ledger_statement("coins", &owner, None, 50).await.unwrap();
        assert_eq!(statement.next, None);
        statement.changes.iter().map(|change| change.payment.amount).collect()
    };
    assert_eq!(amounts(&founder, &early).await, [20, 20]);
    assert_eq!(amounts(&founder, &recent).await, [30, 30]);
    assert_eq!(amounts(&late, &recent).await, [30, 30]);
    assert_eq!(amounts(&late, &early).await, [0; 0]);
    assert!(done(&late, &["history", "coins", &early]).contains("+100"));
}
