//! JSON-RPC: what the comparison with anvil in `tests/judges` can't check.

use std::time::Duration;

use alloy_consensus::TxEip1559;
use alloy_eips::eip2935::HISTORY_STORAGE_ADDRESS;
use alloy_primitives::{Bytes, U64, hex};
use serde_json::{Value, json};

use crate::support::{
    GWEI, Member, RECORDER, SPINNER, address, call, config, deploy, pay, sign, until, word,
};

async fn alone(name: &str) -> Member {
    Member::start(name, 1, &config()).await.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_requests_get_their_codes() {
    let member = alone("malformed").await;
    assert!(member.0.handle(b"{").await.contains("-32700"));
    assert_eq!(member.0.handle(br#"[{"method":"eth_chainId"}]"#).await, "");
    for request in [json!([]), json!(5), json!({ "id": 1 }), json!(vec![1; 1001])] {
        assert_eq!(member.respond(request).await["error"]["code"], -32600);
    }
    let batch = member.respond(json!([{ "id": "a", "method": "eth_chainId" }, 1])).await;
    assert_eq!(batch[0], json!({ "jsonrpc": "2.0", "id": "a", "result": "0x7" }));
    assert_eq!(batch[1]["error"]["code"], -32600);
    let beyond = json!({ "fromBlock": "0x0", "toBlock": "0xffffffffffffffff" });
    for (method, params, expected) in [
        ("eth_getProof", json!([]), "-32601 the method eth_getProof does not exist"),
        ("eth_subscribe", json!(["newHeads"]), "-32601 notifications not supported"),
        ("eth_getBalance", json!([]), "-32602 missing value for required argument 0"),
        ("eth_getBalance", json!(["0x1"]), "-32602 invalid argument 0"),
        ("eth_getBalance", json!([address(0), "0xffffff"]), "-32000 header not found"),
        ("eth_getLogs", json!([beyond]), "-32602 block range extends beyond"),
        ("eth_getFilterChanges", json!(["0x1"]), "-32000 filter not found"),
        ("eth_feeHistory", json!([1, "latest", [9, 1]]), "-32602 invalid reward percentile"),
    ] {
        let error = member.error(method, params).await;
        assert!(error.starts_with(expected), "{method}: {error}");
    }
    let reader = Member(member.0.clone().read_only());
    let refused = reader.error("eth_sendRawTransaction", json!([sign(0, pay(0))])).await;
    assert!(refused.starts_with("-32601"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_pool_keeps_gaps_and_takes_replacements() {
    let member = alone("gaps").await;
    let send = async |raw: Bytes| member.ask("eth_sendRawTransaction", json!([raw])).await;
    let replaced = send(sign(0, pay(1))).await;
    assert_eq!(
        member.ask("eth_getTransactionByHash", json!([replaced])).await["blockHash"],
        Value::Null
    );
    assert_eq!(
        member.ask("txpool_status", json!([])).await,
        json!({ "pending": "0x0", "queued": "0x1" })
    );
    assert_eq!(member.ask("eth_getTransactionCount", json!([address(0), "pending"])).await, "0x0");
    let priced = |percent| sign(0, TxEip1559 { max_fee_per_gas: GWEI * percent / 100, ..pay(1) });
    let refusal = async |raw: Bytes| member.error("eth_sendRawTransaction", json!([raw])).await;
    assert_eq!(refusal(priced(100)).await, "-32000 already known");
    assert_eq!(refusal(priced(109)).await, "-32000 replacement transaction underpriced");
    let replacement = send(priced(110)).await;
    member.execute(vec![sign(0, pay(0))]).await;
    let receipt = async |hash: &Value| member.ask("eth_getTransactionReceipt", json!([hash])).await;
    until("the replacement", async || receipt(&replacement).await["status"] == "0x1").await;
    assert_eq!(receipt(&replaced).await, Value::Null);
    assert_eq!(refusal(priced(100)).await, "-32000 nonce too low: next nonce 2, tx nonce 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn past_state_is_read_by_number_until_it_expires() {
    let member = alone("past").await;
    let recorder = address(0).create(0);
    member.send(0, deploy(0, RECORDER)).await;
    let mut blocks = Vec::new();
    for (nonce, value) in (1..).zip([5, 0, 7]) {
        blocks.push((value, member.send(0, call(nonce, recorder, word(value).as_slice())).await));
    }
    for (value, receipt) in &blocks {
        for block in [json!(receipt["blockNumber"]), json!({ "blockHash": receipt["blockHash"] })] {
            let slot = member.ask("eth_getStorageAt", json!([recorder, "0x0", block])).await;
            assert_eq!(slot, json!(word(*value)));
        }
        let number = serde_json::from_value::<U64>(receipt["blockNumber"].clone()).unwrap();
        let question = json!({ "to": HISTORY_STORAGE_ADDRESS, "data": word(number.to()) });
        assert_eq!(
            member.ask("eth_call", json!([question, "pending"])).await,
            receipt["blockHash"]
        );
    }
    assert_eq!(member.ask("eth_getCode", json!([recorder, "earliest"])).await, "0x");

    let mut config = config();
    config.history = Duration::ZERO;
    let member = Member::start("pruned", 1, &config).await.remove(0);
    let mut nonce = 0;
    let is_pruned = async || {
        member.send(0, pay(nonce)).await;
        nonce += 1;
        let request = json!({ "id": 1, "method": "eth_getBalance", "params": [address(0), "0x0"] });
        member.respond(request).await.to_string().contains("historical state of block 0")
    };
    until("the first state to expire", is_pruned).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_logs_name_a_range_that_works_and_a_filter_gets_them_all() {
    let member = alone("logs").await;
    // Logs nothing, 4,000 times.
    let noisy = hex!("610fa0 5b 5f5fa0 6001 90 03 80 6003 57");
    member.send(0, deploy(0, &noisy)).await;
    let contract = address(0).create(0);
    let filter = member.ask("eth_newFilter", json!([{ "address": contract }])).await;
    for nonce in 1..=3 {
        member.send(0, TxEip1559 { gas_limit: 2_000_000, ..call(nonce, contract, &[]) }).await;
    }
    let error = member.error("eth_getLogs", json!([{ "fromBlock": "earliest" }])).await;
    let (_, range) = error.split_once("Try with this block range [0x0, ").unwrap();
    let shorter = json!([{ "fromBlock": "0x0", "toBlock": range.trim_end_matches("].") }]);
    assert_eq!(member.ask("eth_getLogs", shorter).await.as_array().unwrap().len(), 8000);
    for expected in [8000, 4000, 0] {
        let changes = member.ask("eth_getFilterChanges", json!([filter])).await;
        assert_eq!(changes.as_array().unwrap().len(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn estimates_are_the_limits_that_calls_need_and_traces_are_bounded() {
    let member = alone("calls").await;
    let transfer = json!([{ "from": address(0), "to": address(9), "value": "0x1" }]);
    assert_eq!(member.ask("eth_estimateGas", transfer).await, "0x5208");
    let with_code = |code: &[u8], gas: Option<U64>| {
        let code = json!({ "code": Bytes::copy_from_slice(code) });
        json!([{ "to": address(9), "gas": gas }, "latest", { address(9).to_string(): code }])
    };
    // Uses little gas, but fails unless a million is left.
    let demanding = hex!("620f4240 5a 11 600a 57 fe 5b");
    let estimate: U64 =
        serde_json::from_value(member.ask("eth_estimateGas", with_code(&demanding, None)).await)
            .unwrap();
    assert!((1_021_000..1_040_000).contains(&estimate.to::<u64>()), "{estimate}");
    assert_eq!(member.ask("eth_call", with_code(&demanding, Some(estimate))).await, "0x");
    let endless =
        member.error("eth_estimateGas", with_code(SPINNER, Some(U64::from(50_000)))).await;
    assert_eq!(endless, "-32000 gas required exceeds allowance (50000)");

    member.send(0, deploy(0, SPINNER)).await;
    let spin = TxEip1559 { gas_limit: 900_000, ..call(1, address(0).create(0), &[]) };
    let hash = member.send(0, spin).await["transactionHash"].take();
    let error = member.error("debug_traceTransaction", json!([hash])).await;
    assert!(error.starts_with("-32005 trace too large"), "{error}");
    let trace = member.ask("debug_traceTransaction", json!([hash, { "limit": 9 }])).await;
    assert_eq!(trace["structLogs"].as_array().unwrap().len(), 9);
}
