//! Votes on real nodes, and what clients see of their decisions.

use aether_evm::{Decision, Right, Voted};
use alloy_consensus::TxEip1559;
use serde_json::json;

use crate::support::{GWEI, Member, address, call, config, deploy, nodes, pay, sign, soon};

#[tokio::test(flavor = "multi_thread")]
async fn validators_upgrade_and_close_a_chain_that_has_no_governor() {
    let mut config = config().with_rules(1);
    config.governor = None;
    let nodes = nodes("votes", 2).await;
    let members = Member::start_on(&nodes, "votes", &config).await;
    let chain = |at: usize| members[at].0.chain();
    let key = |at: usize| nodes[at].secret_key();
    let upgrade = [Decision::Rules(2)];
    let (first, second) =
        tokio::join!(chain(0).vote(key(0), &upgrade), chain(1).vote(key(1), &upgrade));
    assert!([first.unwrap(), second.unwrap()].contains(&Voted::Passed));

    let close = Decision::Restrict(Right::Send, true);
    let allow = Decision::Allow(Right::Send, address(1), true);
    for decisions in [&[close][..], &[close, allow]] {
        assert!(matches!(chain(0).vote(key(0), decisions).await, Ok(Voted::Open(_))));
    }
    assert_eq!(chain(1).vote(key(1), &[allow, close]).await.unwrap(), Voted::Passed);
    assert_eq!(chain(1).open_votes().await.unwrap()[0].decisions, [close]);
    assert_eq!(chain(1).vote(key(1), &[allow]).await.unwrap(), Voted::Needless);
    chain(0).withdraw_vote(key(0), &[close]).await.unwrap();
    assert!(chain(0).open_votes().await.unwrap().is_empty());
    assert_eq!(chain(0).governance().await.unwrap().decisions(), [close, allow]);

    let request = json!([{ "from": address(2), "to": address(9) }]);
    for member in &members {
        let sent = member.error("eth_sendRawTransaction", json!([sign(2, pay(0))])).await;
        assert!(sent.contains("is not allowed to send"), "{sent}");
        assert_eq!(member.error("eth_estimateGas", request.clone()).await, sent);
        assert_eq!(member.ask("eth_call", request.clone()).await, "0x");
    }
    assert_eq!(members[0].send(1, pay(0)).await["status"], "0x1");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_blocks_keep_their_settings() {
    let mut config = config().with_rules(1);
    config.gas_price = 0;
    let nodes = nodes("eras", 1).await;
    let member = Member::start_on(&nodes, "eras", &config).await.remove(0);
    // Creates an empty contract.
    member.send(0, deploy(0, &[0x5f, 0x5f, 0x5f, 0xf0])).await;
    let factory = address(0).create(0);
    // The base fee, the tip that is paid and whether deploying works; then what ends that era.
    let eras = [
        (0, 3, true, Decision::Rules(2)),
        (0, 0, true, Decision::Restrict(Right::Deploy, true)),
        (0, 0, false, Decision::GasPrice(5)),
        (5, 3, false, Decision::Allow(Right::Deploy, factory, true)),
        (5, 3, true, Decision::GasPrice(9)),
    ];
    let mut hashes = Vec::new();
    for (nonce, (.., decision)) in (0..).zip(eras) {
        let tipping = TxEip1559 { max_priority_fee_per_gas: 3, ..call(nonce, factory, &[]) };
        hashes.push(member.send(1, tipping).await["transactionHash"].take());
        member.0.chain().vote(nodes[0].secret_key(), &[decision]).await.unwrap();
    }
    assert_eq!(member.ask("eth_gasPrice", json!([])).await, "0x9");
    for (hash, (base, tip, deploys, _)) in hashes.iter().zip(eras) {
        let receipt = member.ask("eth_getTransactionReceipt", json!([hash])).await;
        assert_eq!(receipt["effectiveGasPrice"], format!("{:#x}", base + tip));
        assert_eq!(receipt["status"] == "0x1", deploys);
        let block = &receipt["blockNumber"];
        let fees = member.ask("eth_feeHistory", json!(["0x1", block, [50]])).await;
        assert_eq!(fees["baseFeePerGas"][0], format!("{base:#x}"));
        assert_eq!(fees["reward"][0][0], format!("{tip:#x}"));
        let tracer = json!([hash, { "tracer": "callTracer" }]);
        let trace = member.ask("debug_traceTransaction", tracer).await;
        assert_eq!(trace["gasUsed"], receipt["gasUsed"]);
        assert_eq!(trace["revertReason"] == "sender is not allowed to deploy", !deploys);
        for method in ["eth_call", "eth_estimateGas"] {
            let params = json!([{ "from": address(1), "to": factory }, block]);
            let answer =
                member.respond(json!({ "id": 1, "method": method, "params": params })).await;
            assert_eq!(answer.get("result").is_some(), deploys, "{answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_drops_the_waiting_transactions_that_it_makes_invalid() {
    let mut config = config();
    config.decisions = (0..2).map(|key| Decision::Allow(Right::Send, address(key), true)).collect();
    let nodes = nodes("outdated", 1).await;
    let member = Member::start_on(&nodes, "outdated", &config).await.remove(0);
    let chain = member.0.chain();
    let offer = |nonce| TxEip1559 { max_fee_per_gas: 2 * GWEI, ..pay(nonce) };
    let kept = chain.submit(vec![sign(0, offer(9))]).await.unwrap().remove(0).unwrap().hash();
    // Those of one key have the same nonce, so each also shows that its place has become free.
    for (key, transaction, decision) in [
        (1, TxEip1559 { gas_limit: 5_000_000, ..offer(1) }, Decision::GasLimit(3_000_000)),
        (1, TxEip1559 { gas_limit: 3_000_000, ..offer(1) }, Decision::TransactionGas(1_000_000)),
        (1, deploy(1, &[]), Decision::Restrict(Right::Deploy, true)),
        (1, pay(1), Decision::GasPrice(2_000_000_000)),
        (2, offer(1), Decision::Restrict(Right::Send, true)),
        (1, offer(1), Decision::Allow(Right::Send, address(1), false)),
    ] {
        let pending = chain.submit(vec![sign(key, transaction)]).await.unwrap().remove(0).unwrap();
        chain.vote(nodes[0].secret_key(), &[decision]).await.unwrap();
        assert_eq!(soon(&decision.to_string(), pending.wait()).await, None);
    }
    assert!(member.ask("eth_getTransactionByHash", json!([kept])).await.is_object());
}
