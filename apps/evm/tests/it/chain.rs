//! Chains of several validators.

use aether_evm::{
    Chain, ChainOptions, Retention, Rpc, U256,
    proofs::{Fact, Subject},
};
use aether_light::LightClient;
use alloy_consensus::TxEip1559;
use alloy_primitives::keccak256;
use serde_json::json;

use crate::support::{
    Member, RECORDER, address, call, config, deploy, nodes, pay, sign, soon, until, word,
};

#[tokio::test(flavor = "multi_thread")]
async fn shuffled_nonces_through_two_nodes_all_land() {
    let count = aether_checks::size(200, 1000);
    let members = Member::start("shuffled", 4, &config()).await;
    let mut nonces: Vec<u64> = (0..count).collect();
    nonces.sort_by_key(|nonce| keccak256(nonce.to_be_bytes()));
    // Each node gets runs of 25, so each waits for the other again and again.
    let half = |side| {
        nonces
            .iter()
            .filter(|nonce| *nonce / 25 % 2 == side)
            .map(|nonce| sign(0, pay(*nonce)))
            .collect()
    };
    tokio::join!(members[0].execute(half(0)), members[1].execute(half(1)));
    let last = members[1].ask("eth_blockNumber", json!([])).await;
    let block = members[1].ask("eth_getBlockByNumber", json!([last, false])).await;
    for member in &members {
        let has_it =
            async || member.ask("eth_getBlockByNumber", json!([last, false])).await == block;
        until("the same block", has_it).await;
        let balance = member.ask("eth_getBalance", json!([address(9), last])).await;
        assert_eq!(balance, format!("{count:#x}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_blocks_large_transactions_and_copies_at_two_nodes_all_land_once() {
    let mut config = config();
    config.gas_limit = 2_000_000;
    let members = Member::start("crowded", 4, &config).await;
    let many = |key| (0..150).map(|nonce| sign(key, pay(nonce))).collect();
    tokio::join!(
        members[1].execute(many(1)),
        members[2].execute(many(2)),
        members[3].execute(many(3))
    );

    let large = |len| TxEip1559 { gas_limit: 1_500_000, ..call(0, address(9), &vec![0; len]) };
    let refused =
        members[0].error("eth_sendRawTransaction", json!([sign(0, large(131_000))])).await;
    assert!(refused.starts_with("-32000 oversized data"), "{refused}");
    assert_eq!(members[0].send(0, large(130_000)).await["status"], "0x1");

    // Both copies wait behind a gap, so neither node has seen the other's in a block.
    let copy = async |member: &Member| {
        member.0.chain().submit(vec![sign(0, pay(2))]).await.unwrap().remove(0).unwrap()
    };
    let copies = [copy(&members[0]).await, copy(&members[1]).await];
    members[2].execute(vec![sign(0, pay(1))]).await;
    for (copy, member) in copies.into_iter().zip(&members) {
        soon("the copy", copy.wait()).await;
        let balance = async || member.ask("eth_getBalance", json!([address(9)])).await == "0x1c4";
        until("452 payments", balance).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_from_a_snapshot_has_all_receipts_and_past_state() {
    let nodes = nodes("late", 2).await;
    let first = Member::start_on(&nodes[..1], "late", &config().with_rules(1)).await.remove(0);
    let old = first.send(0, pay(0)).await;
    let large =
        |nonce| TxEip1559 { gas_limit: 1_500_000, ..call(nonce, address(8), &[0; 130_000]) };
    first.execute((1..40).map(|nonce| sign(0, large(nonce))).collect()).await;
    let group = first.0.chain().group();
    until("a checkpoint", async || group.status().await.unwrap().checkpoint > 0).await;

    // One that keeps all blocks would execute them. Under rules 1, even this one has them all.
    let mut least = Retention::default();
    least.blocks = Some(std::time::Duration::ZERO);
    let chain = Chain::open(
        &nodes[1],
        group.genesis(),
        ChainOptions { retention: least, ..ChainOptions::default() },
    )
    .await
    .unwrap();
    let late = Member(Rpc::new(chain.clone()));
    let last = first.0.chain().block_number();
    until("the latest block", async || chain.block_number() >= last).await;
    assert!(chain.group().status().await.unwrap().begins_after > 0);
    assert_eq!(late.ask("eth_getTransactionReceipt", json!([old["transactionHash"]])).await, old);
    assert_eq!(late.send(0, pay(40)).await["status"], "0x1");
    assert_eq!(late.ask("eth_getBalance", json!([address(9), old["blockNumber"]])).await, "0x1");
}

#[tokio::test(flavor = "multi_thread")]
async fn balances_slots_and_receipts_are_proved_from_the_genesis_alone() {
    let member = Member::start("proofs", 1, &config()).await.remove(0);
    let recorder = address(0).create(0);
    let record = |nonce| sign(0, call(nonce, recorder, word(nonce).as_slice()));
    member
        .execute([sign(0, deploy(0, RECORDER))].into_iter().chain((1..=140).map(record)).collect())
        .await;
    let chain = member.0.chain();
    let client = LightClient::new(chain.group().genesis(), std::time::Duration::MAX).unwrap();
    let prove = async |subject| {
        let proof = soon("a proof", chain.prove(subject)).await.unwrap().unwrap();
        client.check_row(0, &proof.key, &proof.row).unwrap();
        proof
    };
    let fact = async |subject| {
        let proof = prove(subject).await;
        json!(Fact::read(&proof.key, proof.row.value.as_deref(), proof.inclusion.as_ref()))
    };
    assert_eq!(fact(Subject::Account(address(0))).await["nonce"], 141);
    assert_eq!(fact(Subject::Account(address(8))).await["balance"], "0x0");
    assert_eq!(fact(Subject::Slot(recorder, U256::ZERO)).await["value"], json!(word(140)));
    for nonce in [1, 127, 128] {
        let receipt = fact(Subject::Receipt(keccak256(record(nonce)))).await;
        assert_eq!(receipt["transaction"], json!(keccak256(record(nonce))));
        assert_eq!(receipt["logs"][0]["topics"], json!([word(nonce)]));
    }
    assert!(chain.prove(Subject::Receipt(word(1))).await.unwrap().is_none());

    let proof = prove(Subject::Receipt(keccak256(record(1)))).await;
    let other = json!(prove(Subject::Receipt(keccak256(record(2)))).await.inclusion);
    for part in ["index", "transaction", "receipt"] {
        let mut forged = json!(proof.inclusion);
        forged[part] = other[part].clone();
        let forged = serde_json::from_value(forged).unwrap();
        assert_eq!(
            Fact::read(&proof.key, proof.row.value.as_deref(), Some(&forged)),
            None,
            "{part}"
        );
    }
}
