//! The commands that read and write genesis files.

use std::{fs, time::Duration};

use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use crate::support::{Node, output, stderr};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_takes_from_its_file_what_no_flag_overrides() {
    let node = Node::start("chain-files", &[]).await;
    let address = format!("0x{}", "ab".repeat(20));
    let account = json!({ "balance": "0x5", "nonce": "0x1", "code": "0x5f" });
    let mut given = json!({
        "config": { "chainId": 9, "isQuorum": true, "maxCodeSize": 35, "txnSizeLimit": 64 },
        "number": "0x700",
        "gasLimit": "0x2000000",
        "alloc": { &address: account },
    });
    // Enough that the import can be watched.
    for number in 1..=10_000 {
        given["alloc"][format!("ff{number:038x}")] = json!({ "balance": number });
    }
    let file = node.home.path().join("genesis.json");
    fs::write(&file, given.to_string()).unwrap();
    let mut init = node.aether(&["evm", "init", "shop", "--validators", "1", "--gas-price", "7"]);
    let done = output(init.arg("--genesis").arg(&file));
    assert!(done.status.success(), "{}", stderr(&done));
    assert!(stderr(&done).contains("not kept: config.txnSizeLimit"), "{}", stderr(&done));
    let started = async {
        loop {
            let is_ready = node.client.health().await.unwrap().ok;
            if node.client.chain("shop").await.unwrap().block.is_some() {
                break;
            }
            assert!(!is_ready, "the node is ready while it imports");
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(120), started).await.unwrap();

    fs::remove_file(&file).unwrap();
    let done = output(node.aether(&["evm", "export", "shop", "--local"]).arg(&file));
    assert!(done.status.success(), "{}", stderr(&done));
    let saved: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    assert_eq!(saved["alloc"][&address], account);
    assert_eq!(saved["config"]["chainId"], 9);
    assert_eq!(saved["config"]["contractSizeLimit"], 35 * 1024);
    assert_eq!(saved["number"], "0x700");
    assert_eq!([&saved["gasLimit"], &saved["baseFeePerGas"]], ["0x2000000", "0x7"]);
}
