//! The methods of a developer's chain.

use aether_consensus::{Genesis, Options, Validator, Validators};
use aether_evm::{Address, Bytes, Chain, ChainConfig, ChainError};
use alloy_primitives::U64;
use serde_json::{Value, json};

use crate::support::{Member, RECORDER, address, config, nodes, pay, sign, until, word};

const CONTRACT: Address = Address::repeat_byte(0xc0);

fn dev_config() -> ChainConfig {
    let mut config = config();
    config.is_dev = true;
    config
}

async fn dev(name: &str) -> Member {
    Member::start(name, 1, &dev_config()).await.remove(0)
}

async fn latest(member: &Member, field: &str) -> u64 {
    let mut block = member.ask("eth_getBlockByNumber", json!(["latest", false])).await;
    serde_json::from_value::<U64>(block[field].take()).expect("it is a number").to()
}

fn order() -> Value {
    let field = |kind: &str, name: &str| json!({ "type": kind, "name": name });
    json!({
        "domain": { "name": "shop", "chainId": 7, "verifyingContract": address(0) },
        "primaryType": "Order",
        "types": {
            "Order": [field("Line[]", "lines"), field("int8[2]", "range"), field("bytes", "note")],
            "Line": [field("bytes2", "code"), field("bool", "gift")],
        },
        "message": {
            "lines": [{ "code": "0x0102", "gift": true }],
            "range": [-128, "127"],
            "note": "0x03",
        },
    })
}

/// Returns all methods that only a developer's chain has, with parameters that work in this order.
fn methods() -> Vec<(&'static str, Value)> {
    let me = address(0);
    let rows = [
        ("eth_requestAccounts eth_coinbase eth_mining txpool_inspect metadata", json!([])),
        ("snapshot dumpState getAutomine getIntervalMining miner_stop miner_start", json!([])),
        ("eth_sign personal_sign", json!([me, me])),
        ("eth_signTypedData eth_signTypedData_v3 eth_signTypedData_v4", json!([me, order()])),
        ("eth_signTransaction eth_sendTransaction eth_sendUnsignedTransaction", json!([{}])),
        ("impersonateAccount stopImpersonatingAccount", json!([me])),
        ("setCoinbase removePoolTransactions", json!([me])),
        ("autoImpersonateAccount setAutomine setLoggingEnabled", json!([true])),
        ("mine reorg rollback revert increaseTime setBlockTimestampInterval", json!([1])),
        ("setNextBlockTimestamp setTime", json!([1_u64 << 40])),
        ("setNextBlockBaseFeePerGas setMinGasPrice setBlockGasLimit", json!(["0x100000"])),
        ("setIntervalMining", json!([0])),
        ("setChainId", json!([7])),
        ("setPrevRandao dropTransaction", json!([word(1)])),
        ("setBalance setAccountBalance addBalance setNonce setAccountNonce", json!([me, "0x1"])),
        // This code returns slot 0.
        ("setCode setAccountCode", json!([CONTRACT, "0x5f545f5260205ff3"])),
        ("setStorageAt setAccountStorageAt", json!([CONTRACT, "0x0", word(1)])),
        ("dealERC20", json!([me, CONTRACT, "0x2"])),
        ("setERC20Allowance", json!([me, me, CONTRACT, "0x3"])),
        ("loadState", json!([Bytes::from(b"[]")])),
        ("removeBlockTimestampInterval dropAllTransactions reset", json!([])),
    ];
    let all =
        rows.iter().flat_map(|(names, params)| names.split(' ').map(|name| (name, params.clone())));
    all.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_developers_chain_has_these_methods() {
    let member = dev("all-methods").await;
    let ordinary = Member::start("no-methods", 1, &config()).await.remove(0);
    let others = [ordinary, Member(member.0.clone().read_only())];
    for (name, params) in methods() {
        let full = |prefix: &str| format!("{}{name}", if name.contains('_') { "" } else { prefix });
        member.ask(&full("hardhat_"), params.clone()).await;
        for method in ["evm_", "hardhat_", "anvil_", "ganache_"].map(full) {
            for other in &others {
                let error = other.error(&method, params.clone()).await;
                assert!(error.starts_with("-32601"), "{method}: {error}");
            }
        }
    }
    for other in &others {
        assert_eq!(other.ask("eth_accounts", json!([])).await, json!([]));
    }
    assert!(member.error("evm_fly", json!([])).await.starts_with("-32601"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_developers_chain_has_no_second_member() {
    let nodes = nodes("lured", 2).await;
    for validators in [&nodes[..], &nodes[..1]] {
        let keys = validators.iter().map(|node| node.secret_key().public());
        let genesis = Genesis {
            mesh: nodes[0].mesh(),
            name: "lured".to_owned(),
            time: 0,
            validators: Validators::new(keys.map(|key| Validator { key, stake: 1 })).unwrap(),
            application: dev_config().encode(),
        };
        let opened = Chain::open(&nodes[1], &genesis, Options::default()).await;
        assert!(matches!(opened, Err(ChainError::SharedDev)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn signatures_are_those_of_viem() {
    let member = dev("signing").await;
    assert_eq!(
        member.ask("personal_sign", json!([Bytes::from(b"tea"), address(0)])).await,
        "0xa898fdbe496dc375773592528a73dae0a793fc16b8af16de851912d14f88e41c\
         5d9904280a12eba1ec879244c5e6e352fef5d38afd25699e4ca54c81b8ca99131c"
    );
    assert_eq!(
        member.ask("eth_signTypedData_v4", json!([address(0), order().to_string()])).await,
        "0xfa9c9c583a32f288693b742fc39042df80ce4cb1a09c257a9fca1a3bcdd9bb91\
         2b54743b7b289b665f8b28d78c419d976cad4cd46cbffaa405a8313fb78d18e31b"
    );
    let mut wrong = order();
    wrong["message"]["range"][1] = json!(128);
    let error = member.error("eth_signTypedData_v4", json!([address(0), wrong])).await;
    assert_eq!(error, "-32602 invalid typed data: 128 is no int8");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_impersonated_contract_sends_and_a_revert_is_mined() {
    let member = dev("impersonating").await;
    // This code reverts with its caller.
    member.ask("anvil_setCode", json!([CONTRACT, "0x335f5260205ffd"])).await;
    member.ask("anvil_setBalance", json!([CONTRACT, 10_u64.pow(15)])).await;
    let params = json!([{ "from": CONTRACT, "to": CONTRACT }]);
    assert!(member.error("eth_sendTransaction", params.clone()).await.contains("unknown account"));
    member.ask("anvil_impersonateAccount", json!([CONTRACT])).await;
    let sent =
        member.respond(json!({ "id": 1, "method": "eth_sendTransaction", "params": params }));
    assert_eq!(sent.await["error"]["data"], json!(CONTRACT.into_word()));
    assert_eq!(member.ask("eth_getTransactionCount", json!([CONTRACT])).await, "0x1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_chooses_blocks_and_their_times() {
    let member = dev("mining").await;
    member.ask("evm_setAutomine", json!([false])).await;
    let start = latest(&member, "number").await;
    let first = member.ask("eth_sendRawTransaction", json!([sign(0, pay(0))])).await;
    let second = member.ask("eth_sendTransaction", json!([{ "gas": "0x3938700" }])).await;
    let tipping = json!([{ "from": address(1), "maxPriorityFeePerGas": "0x1" }]);
    let urgent = member.ask("eth_sendTransaction", tipping).await;
    let time = 1_u64 << 40;
    member.ask("evm_setNextBlockTimestamp", json!([time])).await;
    for _ in 0..2 {
        let id = member.ask("evm_snapshot", json!([])).await;
        member.ask("hardhat_mine", json!(["0x3", "0xa"])).await;
        let block = member.ask("eth_getBlockByNumber", json!([U64::from(start + 1), false])).await;
        assert_eq!(block["transactions"], json!([urgent, first, second]));
        assert_eq!(latest(&member, "timestamp").await, time + 20);
        // This code returns the timestamp.
        let now = member.ask("eth_call", json!([{ "data": "0x425f5260205ff3" }])).await;
        assert_eq!(now, json!(word(time + 20)));
        assert_eq!(member.ask("evm_revert", json!([id])).await, true);
        assert_eq!(member.ask("evm_revert", json!([id])).await, false);
        assert_eq!(latest(&member, "number").await, start);
    }
    member.ask("evm_setIntervalMining", json!([100])).await;
    until("blocks at intervals", async || latest(&member, "number").await > start + 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_filter_reports_the_blocks_that_replace_reverted_ones() {
    let member = dev("refiltering").await;
    member.ask("anvil_setCode", json!([CONTRACT, Bytes::from(RECORDER)])).await;
    let filter = member.ask("eth_newFilter", json!([{}])).await;
    for topic in [1, 2].map(word) {
        let id = member.ask("evm_snapshot", json!([])).await;
        member.ask("eth_sendTransaction", json!([{ "to": CONTRACT, "data": topic }])).await;
        let logs = member.ask("eth_getFilterChanges", json!([filter])).await;
        assert_eq!(logs[0]["topics"], json!([topic]));
        member.ask("evm_revert", json!([id])).await;
    }
}
