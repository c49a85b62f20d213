//! `eth_simulateV1`.

use aether_evm::{Address, Bytes};
use serde_json::{Value, json};

use crate::support::{Member, RECORDER, SPINNER, address, config, word};

const CONTRACT: Address = Address::repeat_byte(0xc0);

#[tokio::test(flavor = "multi_thread")]
async fn calls_see_earlier_blocks_and_change_nothing() {
    let member = Member::start("simulating", 1, &config()).await.remove(0);
    let pay = |from, to| json!({ "from": from, "to": to, "value": "0x5", "data": word(1) });
    let identity = Address::with_last_byte(4).to_string();
    let first = json!({
        "stateOverrides": {
            CONTRACT.to_string(): { "code": Bytes::from(RECORDER) },
            identity: { "code": "0x5f5ffd", "movePrecompileToAddress": address(8) },
        },
        "calls": [
            pay(address(0), CONTRACT),
            pay(CONTRACT, Address::with_last_byte(4)),
            pay(CONTRACT, address(8)),
        ],
    });
    // This code logs the hash of block 1.
    let calls = json!([{ "data": "0x6001405f5fa1" }, pay(address(8), address(9))]);
    let third = json!({ "blockOverrides": { "number": "0x3" }, "calls": calls });
    let request = json!([{ "blockStateCalls": [first, third], "traceTransfers": true }, "0x0"]);
    let blocks = member.ask("eth_simulateV1", request).await;
    let calls = &blocks[0]["calls"];
    assert_eq!(calls[0]["logs"][0]["address"], json!(Address::repeat_byte(0xee)));
    assert_eq!(calls[0]["logs"][1]["topics"], json!([word(1)]));
    assert_eq!(calls[1]["error"]["code"], 3);
    assert_eq!(calls[1]["logs"], json!([]));
    assert_eq!(calls[2]["returnData"], json!(word(1)));
    assert_eq!(calls[2]["logs"][0]["logIndex"], "0x2");
    assert_eq!(blocks[1]["parentHash"], blocks[0]["hash"]);
    assert_eq!(blocks[2]["calls"][0]["logs"][0]["topics"][0], blocks[0]["hash"]);
    assert_eq!(blocks[2]["calls"][1]["status"], "0x1");
    assert_eq!(member.ask("eth_getBalance", json!([address(9)])).await, "0x0");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_and_excessive_requests_get_geths_codes() {
    let member = Member::start("simulating-badly", 1, &config()).await.remove(0);
    let call = |call: Value| json!([{ "calls": [call] }]);
    let block = |overrides: Value| json!([{ "blockOverrides": overrides }]);
    let paying = |nonce| json!({ "from": address(0), "nonce": nonce, "gasPrice": "0xffffffff" });
    let wasteful = json!({ "calls": [{ "data": "0xfe" }] });
    for (blocks, validation, code) in [
        (json!([]), false, "-32602"),
        (json!([{ "calls": [paying("0x0"), paying("0x0")] }]), true, "-38010"),
        (call(paying("0x1")), true, "-38011"),
        (call(json!({})), true, "-38012"),
        (call(json!({ "gas": "0x0" })), false, "-38013"),
        (call(json!({ "value": "0x1" })), false, "-38014"),
        (call(json!({ "gas": "0xffffffff", "data": Bytes::from(SPINNER) })), false, "-38015"),
        (block(json!({ "number": "0x0" })), false, "-38020"),
        (block(json!({ "time": "0x0" })), false, "-38021"),
        (block(json!({ "number": "0x101" })), false, "-38026 too many blocks"),
        (json!(vec![wasteful; 3]), false, "-38026 too much gas"),
    ] {
        let request = json!([{ "blockStateCalls": blocks, "validation": validation }, "0x0"]);
        let error = member.error("eth_simulateV1", request).await;
        assert!(error.starts_with(code), "{code}: {error}");
    }
}
