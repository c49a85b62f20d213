//! A node that joins a ledger from a snapshot, and so lacks its first blocks for a while, or for
//! good.

use std::time::Duration;

use aether_core::SecretKey;
use aether_ledger::{Signers, Transaction, tokens::Call};

use super::{done, init_lenient, run};
use crate::support::{Node, aether, failure, output, stderr, stdout, until};

/// Starts a node that keeps all blocks, or one that prunes them.
async fn start(mesh: &str, archives: bool, seed: Option<&Node>) -> Node {
    let home = tempfile::tempdir().expect("there is room");
    let mut command = aether(home.path());
    command.env("AETHER_GROUPS__ARCHIVE", archives.to_string());
    let Some(seed) = seed else { return Node::start_by(command, home, mesh, &[]).await };
    let address = seed.client.status().await.expect("it runs").addresses[0].to_string();
    Node::start_by(command, home, mesh, &["--seed", &address]).await
}

/// Returns the height after which a node has blocks, once it has any.
async fn begins_after(node: &Node) -> Option<u64> {
    let agreed = node.client.group_status("coins").await.ok()?.agreed?;
    (agreed.height > 0).then_some(agreed.begins_after)
}

/// Pays 400 coins with `key`, so that there are two snapshots.
async fn age(founder: &Node, key: &SecretKey) {
    let signers = Signers::one(key.public());
    let id = founder.client.ledger("coins").await.expect("a ledger").id;
    let chain = aether_consensus::GroupId::from_hash(id.parse().expect("a hash"));
    let payee = Signers::one(SecretKey::from_bytes([2; 32]).public()).address();
    let pay = Call::Pay { token: None, to: vec![(payee, 1)] };
    // With their padding, these are about three times the bytes after which a snapshot is taken.
    for nonce in 0..400 {
        let mut payment = Transaction::new(&chain, signers.clone(), nonce, &pay).expect("a call");
        payment.call.resize(32_000, 0);
        payment.sign(&chain, key).expect("its signer");
        let deadline = Duration::from_secs(60);
        founder.client.submit_transaction("coins", &payment, deadline).await.expect("it is paid");
    }
}

async fn join(late: &Node, ticket: &str) {
    let joined = output(&mut late.aether(&["group", "join", ticket]));
    assert!(joined.status.success(), "{}", stderr(&joined));
    until("a snapshot", || async { begins_after(late).await.is_some() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_copy_of_the_history_may_not_leave_until_another_archive_has_it() {
    let validator = start("last-copy", false, None).await;
    let archive = start("last-copy", true, Some(&validator)).await;
    let key = SecretKey::from_bytes([1; 32]);
    let fund = format!("{}=1000", Signers::one(key.public()).address());
    let ticket = done(&validator, &["init", "coins", "--validators", "1", "--fund", &fund]);
    done(&archive, &["join", &ticket]);
    done(&archive, &["balance", "coins", &fund[..fund.len() - 5], "--deadline", "60s"]);
    age(&validator, &key).await;
    let doctor = |node: &Node| stdout(&output(&mut node.aether(&["doctor"])));
    until("a warning", || async { doctor(&archive).contains("no linked member has") }).await;
    for command in [&["leave", "coins"][..], &["resync", "coins", "--force"]] {
        let refused = failure(&run(&archive, command), 1);
        assert!(refused.contains("old blocks"), "{refused}");
    }
    let drain = |flags: &[&str]| output(&mut archive.aether(&[&["drain"], flags].concat()));
    assert!(stderr(&drain(&[])).contains("keep its disk"));
    failure(&drain(&["--leave", "--timeout", "1s"]), 4);

    // Followers aren't linked to each other, so this archive finds nobody to ask.
    let late = start("last-copy", true, Some(&validator)).await;
    join(&late, &ticket).await;
    until("a note", || async { doctor(&late).contains("reaches no member that has") }).await;
    assert!(stderr(&run(&late, &["export", "coins"])).contains("lacks blocks 1 to"));
    let peer = late.client.status().await.unwrap().peer.to_string();
    let elected = output(&mut validator.aether(&["group", "elect", "coins", &peer]));
    assert!(elected.status.success(), "{}", stderr(&elected));
    until("all blocks", || async { begins_after(&late).await == Some(0) }).await;
    assert_eq!(done(&late, &["export", "coins"]), done(&archive, &["export", "coins"]));
    until("leaving", || async { run(&archive, &["leave", "coins"]).status.success() }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_the_first_edition_a_month_is_refused_if_its_blocks_are_lost() {
    let founder = start("late-ledger", false, None).await;
    let late = start("late-ledger", true, Some(&founder)).await;
    let key = SecretKey::from_bytes([1; 32]);
    let account = Signers::one(key.public()).address().to_string();
    let fund = format!("{account}=1000");
    let ticket = init_lenient(&founder, "coins", &["--validators", "1", "--fund", &fund]).await;
    done(&founder, &["balance", "coins", &account]);
    age(&founder, &key).await;
    until("pruning", || async { begins_after(&founder).await > Some(20) }).await;
    join(&late, &ticket).await;
    assert_eq!(done(&late, &["balance", "coins", &account]), "600");

    let history = |month| ["history", "coins", &account, "--month", month];
    assert!(done(&founder, &history("2020-01")).contains("+1000"));
    let refused = failure(&run(&late, &history("2020-01")), 1);
    assert!(refused.contains("lacks blocks from before"), "{refused}");
    assert!(done(&late, &history("2999-01")).contains("+600"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redeemed_stake_is_stated_even_if_the_block_that_staked_it_is_lost() {
    let founder = start("late-stakes", false, None).await;
    let late = start("late-stakes", true, Some(&founder)).await;
    let key = SecretKey::from_bytes([1; 32]);
    let fund = format!("{}=1000", Signers::one(key.public()).address());
    let [_, early, recent] =
        ["main", "early", "recent"].map(|name| done(&founder, &["keys", "new", name]));
    let init = format!(
        "--staked-by main --least-stake 10 --term 0s --fund {fund} \
         --fund main=10000 --fund early=100 --fund recent=100"
    );
    let ticket = init_lenient(&founder, "coins", &init.split(' ').collect::<Vec<_>>()).await;
    done(&founder, &["stake", "coins", "10000"]);
    let validator = late.client.status().await.unwrap().peer.to_string();
    let call = |owner, words: &[&str]| {
        done(&founder, &[words, &["--node", &validator, "--from", owner]].concat());
    };
    call("early", &["stake", "coins", "20"]);
    call("early", &["unstake", "coins"]);
    age(&founder, &key).await;
    until("pruning", || async { begins_after(&founder).await > Some(20) }).await;
    join(&late, &ticket).await;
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
    assert_eq!(amounts(&late, &early).await, [20]);
    assert!(done(&late, &["history", "coins", &early]).contains("+80"));
}
