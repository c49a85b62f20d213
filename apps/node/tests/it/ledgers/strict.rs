//! Refused calls that pay, and the vote by which a lenient ledger gets there.

use std::time::Duration;

use aether_consensus::GroupId;
use aether_core::SecretKey;
use aether_ledger::{Signers, Transaction, tokens::Call};
use aether_node_api::ledgers::LedgerStanding;
use serde_json::Value;

use super::{done, init_lenient, run};
use crate::support::{Node, failure, until};

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_books_show_the_fee_of_a_refused_call() {
    let node = Node::start("strict", &[]).await;
    let key = SecretKey::from_bytes([1; 32]);
    let signers = Signers::one(key.public());
    let payer = signers.address().to_string();
    let terms = ["--validators", "1", "--fee", "1", "--fund", &format!("{payer}=100")];
    done(&node, &[&["init", "new"][..], &terms].concat());
    init_lenient(&node, "old", &terms).await;
    for (name, is_strict) in [("new", true), ("old", false)] {
        assert_eq!(done(&node, &["balance", name, &payer]), "100");
        assert_eq!(node.client.ledger_rules(name).await.unwrap().strict, is_strict);
    }
    assert!(failure(&run(&node, &["vote", "old", "--rules", "99"]), 1).contains("lacks version"));
    assert!(done(&node, &["vote", "old", "--rules", "3"]).contains("in force"));

    // The second payment waits for the first, which leaves too little for it.
    let chain = GroupId::from_hash(node.client.ledger("old").await.unwrap().id.parse().unwrap());
    let payee = Signers::one(SecretKey::from_bytes([2; 32]).public()).address();
    let call = Call::Pay { token: None, to: vec![(payee, 60)] };
    let [second, first] = [1, 0].map(|nonce| {
        let mut sent = Transaction::new(&chain, signers.clone(), nonce, &call).unwrap();
        sent.fee = 1;
        sent.sign(&chain, &key).unwrap();
        sent
    });
    let id = node.client.submit_transaction("old", &second, Duration::ZERO).await.unwrap().id;
    node.client.submit_transaction("old", &first, Duration::ZERO).await.unwrap();
    until("the second payment is refused", || async {
        let found = node.client.ledger_transaction("old", &id).await.unwrap();
        matches!(found.standing, LedgerStanding::Refused { .. })
    })
    .await;
    assert_eq!(done(&node, &["balance", "old", &payer]), "38");
    let statement = node.client.ledger_statement("old", &signers.address(), None, 9).await.unwrap();
    let amounts: Vec<_> = statement.changes.iter().map(|change| change.payment.amount).collect();
    assert_eq!(amounts, [1, 60, 1]);
    let export = lines(&done(&node, &["export", "old"]));
    let charged: Vec<_> = export.iter().filter(|line| line["charged"] == true).collect();
    assert!(charged.len() == 1 && charged[0]["nonce"] == 1, "{export:?}");
}
