//! The URLs of a node's EVM chains.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::support::{Node, data, http, output, stderr};

const LISTEN: [&str; 2] = ["--evm", "127.0.0.1:0"];

/// Checks that each chain answers at the URL that the node shows, and returns their paths.
async fn paths(node: &Node) -> BTreeMap<u64, String> {
    let mut paths = BTreeMap::new();
    for chain in node.client.chains().await.expect("the node runs") {
        let request = http().post(chain.rpc.expect("it listens"));
        let sent = request.body(r#"{"id":1,"method":"net_version"}"#).send();
        let response = sent.await.expect("it listens");
        paths.insert(chain.chain_id, response.url().path().to_owned());
        let answer: Value = response.json().await.expect("it is JSON");
        assert_eq!(answer["result"], chain.chain_id.to_string());
    }
    paths
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_chain_leaves_the_first_ones_url_alone() {
    let mut node = Node::start("chain-urls", &LISTEN).await;
    let mut expected = BTreeMap::new();
    for (name, id, path) in [("shop", 5, "/"), ("bank", 6, "/bank")] {
        let mut init = node.aether(&["evm", "init", name, "--validators", "1", "--gas-price", "0"]);
        let done = output(init.arg("--chain-id").arg(u64::to_string(&id)));
        assert!(done.status.success(), "{}", stderr(&done));
        expected.insert(id, path.to_owned());
        assert_eq!(paths(&node).await, expected);
    }
    node.program.signal("KILL");
    node.program.ended().await;
    std::fs::remove_file(data(node.home.path()).join("api.json")).unwrap();
    let node = Node::start_in(node.home, "chain-urls", &LISTEN).await;
    assert_eq!(paths(&node).await, expected);
}
