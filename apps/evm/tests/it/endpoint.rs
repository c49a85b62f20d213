//! All members as one endpoint: reads, filters, the clock and empty blocks.

use aether_consensus::Options;
use aether_evm::{Bytes, Chain, Rpc, U256};
use aether_mesh::Node;
use alloy_primitives::hex;
use serde_json::{Value, json};

use crate::support::{
    Member, RECORDER, address, call, config, deploy, nodes, pay, sign, until, word,
};

/// Reverts before the second in its input.
const LOCK: &[u8] = &hex!("5f35 42 10 6008 57 00 5b 5f5f fd");
/// Reverts after that second.
const DEADLINE: &[u8] = &hex!("5f35 42 11 6008 57 00 5b 5f5f fd");
/// Writes a slot after that second.
const LATE_STORE: &[u8] = &hex!("5f35 42 11 5f55");
/// Returns the block's timestamp.
const CLOCK: &[u8] = &hex!("42 5f52 6020 5f f3");

fn number(value: &Value) -> u64 {
    serde_json::from_value::<U256>(value.clone()).expect("it is a number").to()
}

/// Returns the parameters of a call of some code.
fn run(code: &'static [u8], input: u64, block: &Value) -> Value {
    let overrides = json!({ address(9).to_string(): { "code": Bytes::from_static(code) } });
    json!([{ "to": address(9), "data": word(input) }, block, overrides])
}

async fn attempt(member: &Member, method: &str, params: Value) -> Value {
    member.respond(json!({ "id": 1, "method": method, "params": params })).await
}

/// Starts a follower, and waits until it has all its links.
async fn follow(node: &Node, validator: &Member) -> Member {
    let genesis = validator.0.chain().group().genesis();
    let chain = Chain::open(node, genesis, Options::default()).await.expect("it opens");
    let follower = Member(Rpc::new(chain));
    let id = validator.ask("eth_newFilter", json!([{}])).await;
    let finds_it =
        async || attempt(&follower, "eth_getFilterChanges", json!([id])).await["result"].is_array();
    until("the follower's links", finds_it).await;
    follower
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_filters_go_on_at_any_member() {
    let nodes = nodes("endpoint", 3).await;
    let validator = Member::start_on(&nodes[..1], "endpoint", &config()).await.remove(0);
    let members =
        [follow(&nodes[1], &validator).await, follow(&nodes[2], &validator).await, validator];
    members[2].send(0, deploy(0, RECORDER)).await;
    let recorder = address(0).create(0);
    let wanted = json!([{ "address": recorder, "topics": [[word(1), word(2)]] }]);
    let logs = json!([members[0].ask("eth_newFilter", wanted).await]);
    let hashes = json!([members[0].ask("eth_newPendingTransactionFilter", json!([])).await]);
    let mut alive: Vec<_> = members.iter().collect();
    for nonce in 1..=5 {
        if nonce == 4 {
            nodes[1].shutdown().await;
            alive.remove(0);
        }
        alive.rotate_left(1);
        let receipt = alive[0].send(0, call(nonce, recorder, word(1).as_slice())).await;
        let hash = json!([receipt["transactionHash"]]);
        let count = alive[1].ask("eth_getTransactionCount", json!([address(0)])).await;
        assert_eq!(number(&count), nonce + 1);
        assert_eq!(alive[1].ask("eth_getFilterChanges", logs.clone()).await, receipt["logs"]);
        assert_eq!(alive[0].ask("eth_getFilterChanges", hashes.clone()).await, hash);
        for member in &alive {
            assert_eq!(member.ask("eth_getTransactionReceipt", hash.clone()).await, receipt);
            assert_eq!(member.ask("eth_getFilterChanges", logs.clone()).await, json!([]));
        }
    }
    assert_eq!(members[2].ask("eth_uninstallFilter", logs.clone()).await, true);
    assert_eq!(members[1].error("eth_getFilterLogs", logs).await, "-32000 filter not found");

    nodes[0].shutdown().await;
    let balance = json!([address(0)]);
    let refuses = async || {
        attempt(&members[1], "eth_getBalance", balance.clone()).await["error"]["code"] == -32002
    };
    until("a refusal", refuses).await;
    members[1].ask("eth_getBalance", json!([address(0), "0x1"])).await;
    let raw = json!([sign(1, pay(0))]);
    assert_eq!(
        members[1].error("eth_sendRawTransaction", raw.clone()).await,
        "-32002 no quorum of validators answers this node, so it takes no transactions"
    );
    let stale = Member(members[1].0.clone().stale_reads(true));
    assert_eq!(stale.ask("txpool_status", json!([])).await["pending"], "0x0");
    stale.ask("eth_sendRawTransaction", raw).await;
    stale.ask("eth_getBalance", balance).await;
    assert!(stale.ask("eth_syncing", json!([])).await.is_object());
    for method in ["eth_getFilterChanges", "eth_getFilterLogs", "eth_uninstallFilter"] {
        assert!(stale.error(method, json!(["0x1"])).await.starts_with("-32002"), "{method}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_loses_its_quorum_returns_no_hash() {
    let members = Member::start("lost", 2, &config()).await;
    let answers = async || attempt(&members[0], "eth_gasPrice", json!([])).await["error"].is_null();
    until("a quorum", answers).await;
    members[1].0.chain().group().clone().shutdown().await;
    // Depending on when it notices, the member has taken the transaction or not.
    let error = members[0].error("eth_sendRawTransaction", json!([sign(0, pay(0))])).await;
    assert!(error.starts_with("-32002 no quorum") && !error.contains("again"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_make_no_blocks() {
    let members = Member::start("reads", 2, &config()).await;
    let receipt = members[0].send(0, deploy(0, RECORDER)).await;
    let hash = json!([receipt["transactionHash"]]);
    let height = async || members[1].0.chain().group().barrier().await.expect("it runs").height;
    let before = height().await;
    const ROUNDS: u64 = 20;
    for _ in 0..ROUNDS {
        for (method, params) in [
            ("eth_getBalance", json!([address(0), "latest"])),
            ("eth_getTransactionCount", json!([address(0), "pending"])),
            ("eth_call", json!([{ "to": address(9) }])),
            ("eth_estimateGas", json!([{ "to": address(9) }])),
            ("eth_getLogs", json!([{ "fromBlock": "earliest" }])),
            ("eth_getTransactionReceipt", json!([word(0)])),
            ("eth_getTransactionByHash", hash.clone()),
            ("eth_syncing", json!([])),
        ] {
            members[1].ask(method, params).await;
        }
    }
    // The group also makes a few blocks of its own, to certify its state.
    let made = height().await - before;
    assert!(made < ROUNDS, "{made} blocks");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_estimates_and_blocks_share_one_clock() {
    let member = Member::start("clock", 1, &config()).await.remove(0);
    let latest = json!("latest");
    let time = async |block: &Value| number(&member.ask("eth_call", run(CLOCK, 0, block)).await);
    member.send(0, deploy(0, LOCK)).await;
    let opens = time(&latest).await + 1;
    let passes = async || {
        attempt(&member, "eth_estimateGas", run(LOCK, opens, &latest)).await["result"].is_string()
    };
    until("an estimate", passes).await;
    let receipt = member.send(0, call(1, address(0).create(0), word(opens).as_slice())).await;
    assert_eq!(receipt["status"], "0x1");

    let sealed = time(&receipt["blockNumber"]).await;
    until("calls to see time pass", async || time(&latest).await > sealed).await;
    assert_eq!(time(&receipt["blockNumber"]).await, sealed);
    let dearer = run(LATE_STORE, time(&latest).await, &latest);
    assert!(number(&member.ask("eth_estimateGas", dearer).await) > 43_000);
    let late = member.error("eth_estimateGas", run(DEADLINE, sealed, &latest)).await;
    assert_eq!(late, "3 execution reverted");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_way_of_polling_brings_confirmations_and_is_counted() {
    let nodes = nodes("polls", 1).await;
    let member = Member::start_on(&nodes, "polls", &config()).await.remove(0);
    let filter = member.ask("eth_newBlockFilter", json!([])).await;
    let mut wanted = number(&member.send(0, pay(0)).await["blockNumber"]);
    for (method, params) in [
        ("eth_blockNumber", json!([])),
        ("eth_getBlockByNumber", json!(["latest", false])),
        ("eth_getFilterChanges", json!([filter])),
    ] {
        // An idle chain would take four minutes.
        wanted += 4;
        let has_them = async || {
            member.ask(method, params.clone()).await;
            member.0.chain().block_number() >= Some(wanted)
        };
        until(method, has_them).await;
    }
    member.error("made_up", json!([])).await;
    let text = nodes[0].metrics().encode();
    for (method, outcome) in [("eth_newBlockFilter", "ok"), ("other", "refused")] {
        let labels = format!("method=\"{method}\",outcome=\"{outcome}\"");
        assert!(text.contains(&format!("aether_evm_rpc_requests_total{{{labels}}} 1\n")), "{text}");
    }
}
