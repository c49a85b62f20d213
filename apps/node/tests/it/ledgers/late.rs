//! A node that joins a ledger from a snapshot, and so lacks its first blocks.

use std::time::Duration;

use aether_core::SecretKey;
use aether_ledger::{Signers, Transaction, tokens::Call};

use super::{done, run};
use crate::support::{Node, failure, output, stderr, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_month_is_refused_unless_the_node_has_all_its_blocks() {
    let (founder, late) = Node::pair("late-ledger").await;
    let key = SecretKey::from_bytes([1; 32]);
    let signers = Signers::one(key.public());
    let account = signers.address().to_string();
    let fund = format!("{account}=1000");
    let ticket =
        done(&founder, &["init", "coins", "--validators", "1", "--lenient", "--fund", &fund]);
    done(&founder, &["balance", "coins", &account]);
    let id = founder.client.ledger("coins").await.unwrap().id;
    let chain = aether_consensus::GroupId::from_hash(id.parse().unwrap());
    let payee = Signers::one(SecretKey::from_bytes([2; 32]).public()).address();
    let pay = Call::Pay { token: None, to: vec![(payee, 1)] };
    // With their padding, these are about twice the bytes after which a snapshot is taken.
    for nonce in 0..250 {
        let mut payment = Transaction::new(&chain, signers.clone(), nonce, &pay).unwrap();
        payment.call.resize(32_000, 0);
        payment.sign(&chain, &key).unwrap();
        let deadline = Duration::from_secs(60);
        founder.client.submit_transaction("coins", &payment, deadline).await.unwrap();
    }
    let joined = output(&mut late.aether(&["group", "join", &ticket]));
    assert!(joined.status.success(), "{}", stderr(&joined));
    until("a snapshot", || async {
        let statement = late.client.ledger_statement("coins", &payee, None, 1).await;
        statement.is_ok_and(|statement| statement.begins_after > 0)
    })
    .await;
    assert_eq!(done(&late, &["balance", "coins", &account]), "750");

    let history = |month| ["history", "coins", &account, "--month", month];
    assert!(done(&founder, &history("2020-01")).contains("+1000"));
    let refused = failure(&run(&late, &history("2020-01")), 1);
    assert!(refused.contains("lacks the blocks before"), "{refused}");
    assert!(done(&late, &history("2999-01")).contains("+750"));
}
