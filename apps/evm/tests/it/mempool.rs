//! The mempools of several nodes as one.

use aether_consensus::Options;
use aether_evm::{Bytes, Chain, Rpc, U256};
use aether_mesh::Node;
use alloy_consensus::TxEip1559;
use alloy_primitives::keccak256;
use serde_json::{Value, json};

use crate::support::{GWEI, Member, address, config, nodes, pay, sign, until};

/// Opens the chain of `other` on a node.
async fn open(node: &Node, other: &Member) -> Member {
    let genesis = other.0.chain().group().genesis();
    let chain = Chain::open(node, genesis, Options::default()).await.expect("it opens");
    until("the genesis block", async || chain.block_number().is_some()).await;
    Member(Rpc::new(chain))
}

async fn stop(member: &Member) {
    member.0.chain().group().clone().shutdown().await;
    until("the stop", async || member.0.chain().block_number().is_none()).await;
}

/// Adds a transaction, and waits until it is shared.
async fn share(member: &Member, raw: &Bytes) {
    let added = member.0.chain().submit(vec![raw.clone()]).await.expect("it runs").remove(0);
    added.expect("it is valid").share().await.expect("it is stored");
}

async fn until_result(
    member: &Member,
    method: &str,
    params: Value,
    is_it: impl Fn(&Value) -> bool,
) {
    let request = json!({ "id": 1, "method": method, "params": params });
    until(method, async || member.respond(request.clone()).await.get("result").is_some_and(&is_it))
        .await;
}

async fn until_known(member: &Member, raw: &Bytes) {
    until_result(member, "eth_getTransactionByHash", json!([keccak256(raw)]), Value::is_object)
        .await;
}

async fn until_final(member: &Member, raw: &Bytes) {
    until_result(member, "eth_getTransactionReceipt", json!([keccak256(raw)]), Value::is_object)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_behind_a_gap_is_known_and_replaced_at_any_node_and_outlives_its_own() {
    let nodes = nodes("shared", 3).await;
    let validator = Member::start_on(&nodes[..1], "shared", &config()).await.remove(0);
    let one = open(&nodes[1], &validator).await;
    let other = open(&nodes[2], &validator).await;
    let priced = |percent| sign(0, TxEip1559 { max_fee_per_gas: GWEI * percent / 100, ..pay(1) });
    share(&one, &priced(100)).await;
    until_known(&other, &priced(100)).await;
    for (percent, why) in [(100, "already known"), (109, "underpriced")] {
        let error = other.error("eth_sendRawTransaction", json!([priced(percent)])).await;
        assert!(error.ends_with(why), "{error}");
    }
    share(&other, &priced(110)).await;
    until_known(&one, &priced(110)).await;
    stop(&other).await;
    one.execute(vec![sign(0, pay(0))]).await;
    for member in [&one, &validator] {
        until_final(member, &priced(110)).await;
        let empty = json!({ "pending": "0x0", "queued": "0x0" });
        until_result(member, "txpool_status", json!([]), |status| *status == empty).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_transaction_is_known_and_outlives_all_nodes() {
    let nodes = nodes("standing", 3).await;
    let members = Member::start_on(&nodes, "standing", &config()).await;
    stop(&members[2]).await;
    let raw = sign(0, pay(0));
    share(&members[0], &raw).await;
    let pending = json!([address(0), "pending"]);
    let stale = Member(members[1].0.clone().stale_reads(true));
    until_result(&stale, "eth_getTransactionCount", pending, |nonce| nonce == "0x1").await;
    stop(&members[0]).await;
    stop(&members[1]).await;
    until_final(&Member::start_on(&nodes, "standing", &config()).await[2], &raw).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returned_hash_outlives_restarts_of_the_only_node() {
    let nodes = nodes("journal", 1).await;
    let mut member = Member::start_on(&nodes, "journal", &config()).await.remove(0);
    let raw = sign(0, pay(1));
    member.ask("eth_sendRawTransaction", json!([raw])).await;
    for _ in 0..2 {
        stop(&member).await;
        member = open(&nodes[0], &member).await;
        until_known(&member, &raw).await;
    }
    member.execute(vec![sign(0, pay(0))]).await;
    until_final(&member, &raw).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_a_batch_with_one_nonce_only_the_winner_gets_a_hash() {
    let mut config = config();
    config.gas_price = 0;
    let member = Member::start("rivals", 1, &config).await.remove(0);
    for (key, step, winner) in [(0, 0, 0), (1, 1, 2)] {
        let rival = |place: u128| {
            sign(
                key,
                TxEip1559 { max_fee_per_gas: step * place, value: U256::from(place), ..pay(0) },
            )
        };
        let request = |raw| json!({ "id": 1, "method": "eth_sendRawTransaction", "params": [raw] });
        let answers = member.respond((0..3).map(rival).map(request).collect()).await;
        let hashes: Vec<_> = (0..3).filter_map(|place| answers[place].get("result")).collect();
        assert_eq!(hashes, [&json!(keccak256(rival(winner)))], "{answers}");
        until_final(&member, &rival(winner)).await;
    }
}
