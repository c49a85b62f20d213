//! `aether ledger recover`.

use super::{done, run};
use crate::support::{Node, failure, output, stderr, stdout, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_recovers_a_staked_ledger_and_the_stakes_do_not_undo_it() {
    let (mut one, two) = Node::pair("recovered stakes").await;
    let owner = done(&two, &["keys", "new"]);
    let fund = format!("{owner}=100");
    let flags = ["--fund", &fund, "--staked-by", &owner, "--term", "0s"];
    let old = super::init_lenient(&one, "coins", &flags).await;
    let lost = one.client.status().await.unwrap().peer.to_string();
    done(&two, &["join", &old]);
    done(&two, &["stake", "coins", "40", "--node", &lost, "--deadline", "60s"]);
    let status = || async { two.client.group_status("coins").await.unwrap().agreed.unwrap() };
    until("the stake to count", || async { status().await.epoch == 1 }).await;
    done(&two, &["prove", "coins", "main", "before.proof"]);
    assert!(failure(&run(&two, &["resync", "coins"]), 1).contains("has not halted"));
    done(&two, &["confirm-time", "coins"]);

    one.program.signal("KILL");
    one.program.ended().await;
    until("the link to end", || async { status().await.linked.is_empty() }).await;
    let silent = failure(&run(&two, &["recover", "coins", "--validator", &lost]), 1);
    assert!(silent.contains("doesn't answer"), "{silent}");
    let new = done(&two, &["recover", "coins"]);
    done(&two, &["prove", "coins", "main", "after.proof", "--deadline", "60s"]);
    for proof in ["before.proof", "after.proof"] {
        assert!(done(&two, &["verify", proof, "--ticket", &new]).contains("60 coins"));
    }
    let stale = failure(&run(&two, &["verify", "after.proof", "--ticket", &old]), 1);
    assert!(stale.contains("get a new ticket"), "{stale}");

    let outdated = run(&two, &["join", &old]);
    assert!(outdated.status.success() && stderr(&outdated).contains("stays with a recovery"));
    done(&two, &["redeem", "coins", "--node", &lost]);
    assert!(failure(&run(&two, &["stake", "coins", "5"]), 1).contains("stake too low"));
    done(&two, &["stake", "coins", "50"]);
    until("the new stake to count", || async { status().await.epoch == 3 }).await;
    done(&two, &["send", "coins", "main", "1"]);
    assert_eq!(two.client.ledger("coins").await.unwrap().validators.len(), 1);

    let latest = done(&two, &["ticket", "coins"]);
    let verify = ["verify", "after.proof", "--ticket", &latest];
    assert!(done(&two, &verify).contains("60 coins"));
    let without_node =
        |flags: &[&str]| run(&two, &[&verify[..], &["--data", "none"], flags].concat());
    assert!(failure(&without_node(&[]), 1).contains("get a new proof"));
    assert!(stdout(&without_node(&["--trust-former-validators"])).contains("60 coins"));

    assert!(output(&mut two.aether(&["backup", "create", "saved"])).status.success());
    let verified = stdout(&output(&mut two.aether(&["backup", "verify", "saved"])));
    let id = two.client.group_status("coins").await.unwrap().group.id;
    assert!(verified.contains(&format!("group {id}: block ")), "{verified}");

    assert!(output(&mut two.aether(&["group", "leave", "coins", "--force"])).status.success());
}
