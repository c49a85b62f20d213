//! `aether evm vote`.

use aether_evm::ChainConfig;

use crate::support::{Node, failure, output, stderr, stdout, until};

const ACCOUNT: &str = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn votes_upgrade_a_chain_of_rules_version_1_and_change_it() {
    let node = Node::start("chain-votes", &[]).await;
    let run = |line: &str| output(&mut node.aether(&line.split(' ').collect::<Vec<_>>()));
    let done = |line: &str| {
        let ended = run(line);
        assert!(ended.status.success(), "{line}: {}", stderr(&ended));
        stdout(&ended)
    };
    done("evm init template --validators 1 --gas-price 0");
    let first_rules = |bytes: &[u8]| ChainConfig::decode(bytes).unwrap().with_rules(1).encode();
    crate::stored_forms::found_copy(&node, "shop", first_rules).await;
    until("the genesis block", || async {
        node.client.chain("shop").await.is_ok_and(|chain| chain.block.is_some())
    })
    .await;
    let close = format!("evm vote shop --deadline 60s --senders listed --allow-sender {ACCOUNT}");
    assert!(failure(&run(&close), 1).contains("first vote for rules=2"));

    assert_eq!(done("evm vote shop --deadline 60s --rules 2"), "passed\n");
    assert_eq!(done(&close), "passed\n");
    assert_eq!(done(&close), "already in force\n");
    assert!(done("evm show shop").contains(ACCOUNT));
}
