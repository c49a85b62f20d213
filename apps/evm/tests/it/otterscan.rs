//! The methods of Otterscan.

use alloy_consensus::TxEip1559;
use alloy_primitives::{Address, U64, U256, hex, keccak256};
use serde_json::{Value, json};

use crate::support::{GWEI, Member, address, call, config, deploy, pay, sign};

/// Creates an empty contract, and pays what it got to the address 0x77. With any input, it then
/// reverts with one byte.
const FACTORY: &[u8] = &hex!("5f5f5f f0 5f5f5f5f 34 6077 5a f1 36 6012 57 00 5b 6001 5f fd");

fn each<'a>(list: &'a Value, field: &str) -> Vec<&'a Value> {
    list.as_array().expect("it is a list").iter().map(|item| &item[field]).collect()
}

fn number(value: &Value) -> u64 {
    serde_json::from_value::<U64>(value.clone()).expect("it is a number").to()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accounts_transactions_are_found_by_page_and_by_nonce() {
    let member = Member::start("pages", 1, &config()).await.remove(0);
    for nonces in [0..1, 1..4, 4..5, 5..6] {
        member.execute(nonces.map(|nonce| sign(0, pay(nonce))).collect()).await;
    }
    // The block of each nonce. Transactions that are sent together may or may not share one.
    let mut blocks = Vec::new();
    for nonce in 0..6 {
        let hash = keccak256(sign(0, pay(nonce)));
        let receipt = member.ask("eth_getTransactionReceipt", json!([hash])).await;
        blocks.push(number(&receipt["blockNumber"]));
    }
    let page = async |direction: &str, key, block: u64| {
        let method = format!("ots_searchTransactions{direction}");
        let page = member.ask(&method, json!([address(key), block, 2])).await;
        assert_eq!(each(&page["txs"], "hash"), each(&page["receipts"], "transactionHash"));
        let nonces: Vec<_> = each(&page["txs"], "nonce").into_iter().map(number).collect();
        json!([nonces, page["firstPage"], page["lastPage"]])
    };
    for payer_or_payee in [0, 9] {
        assert_eq!(page("Before", payer_or_payee, 0).await, json!([[5, 4], true, false]));
    }
    assert_eq!(page("Before", 0, blocks[1]).await, json!([[0], false, true]));
    assert_eq!(page("After", 0, blocks[3]).await, json!([[5, 4], true, false]));
    assert_eq!(page("After", 0, u64::MAX).await, json!([[], true, false]));
    assert_eq!(page("After", 1, 0).await, json!([[], true, true]));

    for nonce in 0..8 {
        let expected = (nonce < 6).then(|| keccak256(sign(0, pay(nonce))));
        let params = json!([address(0), nonce]);
        assert_eq!(member.ask("ots_getTransactionBySenderAndNonce", params).await, json!(expected));
    }
    let details = member.ask("ots_getBlockDetails", json!([blocks[0]])).await;
    assert_eq!(details["totalFees"], json!(U256::from(21_000 * GWEI)));
    let last = member.ask("ots_getBlockTransactions", json!([blocks[3], 0, 1])).await;
    assert_eq!(each(&last["fullblock"]["transactions"], "nonce"), ["0x3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_contracts_do_is_shown_unless_it_was_reverted() {
    let member = Member::start("internal", 1, &config()).await.remove(0);
    let factory = address(0).create(0);
    let child = factory.create(1);
    let payee = Address::with_last_byte(0x77);
    let send = async |transaction| member.send(0, transaction).await["transactionHash"].take();
    let paying = |nonce, input| TxEip1559 {
        value: U256::from(5),
        gas_limit: 200_000,
        ..call(nonce, factory, input)
    };
    let deployed = send(deploy(0, FACTORY)).await;
    let paid = send(paying(1, &[])).await;
    let reverted = send(paying(2, &[1])).await;
    let ask = async |method: &str, what: Value| member.ask(method, json!([what])).await;

    let operations = json!([
        { "type": 2, "from": factory, "to": child, "value": "0x0" },
        { "type": 0, "from": factory, "to": payee, "value": "0x5" },
    ]);
    assert_eq!(ask("ots_getInternalOperations", paid.clone()).await, operations);
    assert_eq!(ask("ots_getInternalOperations", reverted.clone()).await, json!([]));
    assert_eq!(ask("ots_getTransactionError", paid.clone()).await, "0x");
    assert_eq!(ask("ots_getTransactionError", reverted.clone()).await, "0x00");
    let trace = ask("ots_traceTransaction", reverted.clone()).await;
    assert_eq!(each(&trace, "type"), ["CALL", "CREATE", "CALL"]);
    assert_eq!(each(&trace, "depth"), [0, 1, 1]);

    for (contract, expected) in [
        (factory, json!({ "hash": deployed, "creator": address(0) })),
        (child, json!({ "hash": paid, "creator": factory })),
        (payee, Value::Null),
    ] {
        assert_eq!(ask("ots_getContractCreator", json!(contract)).await, expected);
    }
    for (account, expected) in [(payee, vec![&paid]), (factory, vec![&reverted, &paid, &deployed])]
    {
        let page = member.ask("ots_searchTransactionsBefore", json!([account, 0, 25])).await;
        assert_eq!(each(&page["txs"], "hash"), expected);
    }
    assert_eq!(member.ask("ots_hasCode", json!([factory, "latest"])).await, true);
    assert_eq!(member.ask("ots_hasCode", json!([factory, 0])).await, false);
}
