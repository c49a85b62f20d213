use alloy_primitives::B256;
use serde_json::{Value, json};

use super::*;
use crate::rpc::{barrier::Need, params::Params};

/// Returns the methods that have a need with these parameters, at a member whose head is block 5.
fn with_need(need: Need, params: Value) -> String {
    let params = Params::new(Some(params)).unwrap();
    let found = METHODS.iter().filter(|method| Need::of(method.barrier, &params, 5) == need);
    found.map(|method| method.name.trim_start_matches("eth_")).collect::<Vec<_>>().join(" ")
}

#[test]
fn all_methods_but_these_pass_the_barrier_before_they_read_the_head() {
    let constants = "chainId net_version net_listening net_peerCount web3_clientVersion web3_sha3 \
        ots_getApiLevel accounts maxPriorityFeePerGas blobBaseFee \
        getUncleByBlockHashAndIndex getUncleByBlockNumberAndIndex unsubscribe";
    let by_itself = "syncing sendRawTransaction sendRawTransactionSync getTransactionByHash";
    let by_transaction = "getTransactionReceipt debug_traceTransaction \
        ots_getTransactionBySenderAndNonce ots_getInternalOperations ots_getTransactionError \
        ots_traceTransaction";
    let tags = ["latest", "safe", "finalized", "pending", "0x6"].map(Value::from);
    for tag in tags.into_iter().chain([Value::Null]) {
        let nonce = if tag == "pending" { " getTransactionCount" } else { "" };
        for first in [tag.clone(), json!({ "fromBlock": "0x1", "toBlock": tag })] {
            let params = json!([first, tag, tag]);
            let expected = format!("{constants} {by_itself}{nonce}");
            assert_eq!(with_need(Need::No, params.clone()), expected, "{params}");
            assert_eq!(with_need(Need::IfMissing, params), by_transaction);
        }
    }
}

#[test]
fn the_past_is_read_without_the_barrier() {
    let need = |when, first| Need::of(when, &Params::new(Some(json!([first]))).unwrap(), 5);
    assert_eq!(need(ForBlock(0), json!("0x5")), Need::No);
    assert_eq!(need(ForBlock(0), json!(B256::ZERO)), Need::IfMissing);
    assert_eq!(need(ForRange, json!({ "fromBlock": "earliest", "toBlock": "0x5" })), Need::No);
    assert_eq!(need(ForRange, json!({ "blockHash": B256::ZERO })), Need::IfMissing);
}

#[test]
fn each_method_has_one_row_and_room_in_the_metrics() {
    let names: std::collections::BTreeSet<_> = METHODS.iter().map(|method| method.name).collect();
    assert_eq!(names.len(), METHODS.len());
    assert!(names.len() <= 64);
}
