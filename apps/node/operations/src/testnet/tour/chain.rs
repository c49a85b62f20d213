//! The tour's transfer on the EVM chain, by Ethereum's JSON-RPC.

use std::time::Duration;

use aether_evm::{Address, U256, dev};
use aether_node_api::client::Client;
use alloy_consensus::TxEip1559;
use alloy_primitives::keccak256;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use super::runner::{Runner, retry};
use crate::testnet::layout::Listener;

/// An account that has nothing at first.
const RECIPIENT: Address = Address::repeat_byte(0x70);
const WEI: u64 = 1000;
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends a signed transfer to node 3, and reads its receipt and its effect from node 4.
pub(super) async fn transfer(runner: &Runner) -> anyhow::Result<()> {
    let signed = dev::Key::test(0).sign(TxEip1559 {
        chain_id: dev::CHAIN_ID,
        gas_limit: 100_000,
        max_fee_per_gas: 10_000_000_000,
        to: RECIPIENT.into(),
        value: U256::from(WEI),
        ..TxEip1559::default()
    });
    let hash = keccak256(&signed);
    retry(async || {
        // A transaction that is sent again is refused, so the receipt decides.
        let sent = call(runner, 3, "eth_sendRawTransaction", json!([signed])).await;
        let receipt = call(runner, 4, "eth_getTransactionReceipt", json!([hash])).await?;
        if receipt.is_null() {
            sent?;
        }
        ensure!(receipt["status"] == "0x1", "node 4: expected {hash} to succeed, got {receipt}");
        Ok(())
    })
    .await?;
    expect_transfer(runner, 4).await?;
    runner
        .say("the EVM chain went on too: node 3 took a signed transfer, and node 4 has its receipt")
}

/// Waits until a node shows that the transfer took effect once.
pub(super) async fn expect_transfer(runner: &Runner, node: u8) -> anyhow::Result<()> {
    let wanted = format!("{WEI:#x}");
    retry(async || {
        let got = call(runner, node, "eth_getBalance", json!([RECIPIENT, "latest"])).await?;
        ensure!(got == wanted, "eth_getBalance on node {node}: expected {wanted}, got {got}");
        Ok(())
    })
    .await
}

async fn call(runner: &Runner, node: u8, method: &str, params: Value) -> anyhow::Result<Value> {
    let client = Client::new(&format!("http://{}", runner.address(node, Listener::Evm)?))?;
    let body = json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params });
    let failed = || format!("{method} on node {node} failed");
    let response = client.post("/").json(&body).timeout(CALL_TIMEOUT).send().await;
    let mut answer: Value = response.with_context(failed)?.json().await.with_context(failed)?;
    let result = answer.get_mut("result").map(Value::take);
    result.with_context(|| format!("{}: {answer}", failed()))
}
