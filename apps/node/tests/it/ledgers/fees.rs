//! Who gets a ledger's fees.

use serde_json::Value;

use super::done;
use crate::support::Node;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fees_go_to_the_recipient_or_else_can_be_collected_by_the_validator() {
    let node = Node::start("fees", &[]).await;
    let [_, club] = ["main", "club"].map(|name| done(&node, &["keys", "new", name]));
    let init = ["--validators", "1", "--fund", "main=100", "--fee", "3"];
    done(&node, &[&["init", "named", "--fees-to", "club"], &init[..]].concat());
    done(&node, &[&["init", "earned"], &init[..]].concat());
    for ledger in ["named", "earned", "named", "earned"] {
        done(&node, &["send", ledger, "main", "1"]);
    }
    assert_eq!(done(&node, &["balance", "named", "club"]), "6");
    // A hash may have the letters too.
    let history = done(&node, &["history", "named", "club"]);
    let words = history.split(|letter: char| !letter.is_alphanumeric());
    assert_eq!(words.filter(|word| matches!(*word, "fee" | "fees")).count(), 2, "{history}");
    let exported = done(&node, &["export", "named"]);
    let first: Value = serde_json::from_str(exported.lines().next().unwrap()).unwrap();
    assert_eq!(first["fee_to"], club);
    assert!(done(&node, &["collect", "named"]).starts_with("no fees"));

    // The payment has a fee of its own, which this validator earns again.
    assert!(done(&node, &["collect", "earned", "club"]).starts_with("paid 3 coins"));
    assert_eq!(done(&node, &["balance", "earned", "club"]), "3");
    assert!(done(&node, &["collect", "earned", "club"]).starts_with("no fees"));
}
