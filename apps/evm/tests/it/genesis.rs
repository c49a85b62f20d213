//! Importing and exporting genesis files.

use aether_consensus::Options;
use aether_evm::{
    Address, Chain, Command, Decision, GenesisFile, MULTICALL3, Rpc, U256, proofs::Subject,
};
use alloy_primitives::{U64, hex, keccak256};
use serde_json::{Value, json};

use crate::{
    history::genesis_of,
    support::{CHAIN_ID, Member, RECORDER, address, call, nodes, soon, until, word},
};

fn parse(text: &str) -> GenesisFile {
    GenesisFile::parse(text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// Returns a file with these accounts, in which `@` stands for an address.
fn with_alloc(alloc: &str) -> String {
    format!("{{\"alloc\":{{{}}}}}", alloc.replace('@', &"ab".repeat(20)))
}

#[test]
fn all_spellings_give_the_same_state() {
    let plain = with_alloc(
        r#""0x@":{"balance":"0x56bc75e2d63100001","nonce":"0x10","code":"0x5f",
        "storage":{"0xa":"0x10"}}"#,
    );
    let expected = parse(&plain).to_json();
    let padded = format!("\"{}\"", word(10));
    for (from, to) in [
        (r#""0x56bc75e2d63100001""#, "100000000000000000001"),
        ("0x56bc75e2d63100001", "100000000000000000001"),
        ("0x56bc75e2d63100001", "0X0056BC75E2D63100001"),
        (r#""0x10""#, "16"),
        ("0xab", "AB"),
        ("0x5f", "5F"),
        (r#""0xa":"0x10""#, r#""a":"10","b":"0x","_why":"none""#),
        (r#""0xa""#, &padded),
        ("\"nonce", r#""comment":"a \" // b","comment":1,"privateKey":"1","Nonce"#),
        ("{", "{ // \"a\r\n/* b\n*/"),
        ("{", r#"{"//":"a","other":null,"#),
    ] {
        assert_eq!(parse(&plain.replace(from, to)).to_json(), expected, "{to}");
    }
    let marked = format!("\u{feff}{plain}");
    for bytes in [
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        marked.into_bytes(),
        format!("{{\"genesis\":{plain}}}").into_bytes(),
        expected.clone().into_bytes(),
    ] {
        assert_eq!(GenesisFile::parse(&bytes).unwrap().to_json(), expected);
    }
    // Nodes with the same file must found the same chain, whatever their release.
    let hash = "0x1fec570a2609004bd7dcb7d58df2cdb4f602c3f3068d62fa25d433a863de9044";
    assert_eq!(parse(&plain).config(1).import.unwrap().to_string(), hash);
}

#[test]
fn faults_are_named() {
    for (alloc, fault) in [
        (r#""@":{},"0x@":{}"#, "abab appears twice"),
        (r#""@":{"storage":{"1":"0","0x01":"2"}}"#, "abab: storage: slot 0x01 appears twice"),
        (r#""@":{"balance":1,"balance":2}"#, "\"balance\" appears twice"),
        (r#""@":{"balance":"1e18"}"#, "abab: balance: invalid number \"1e18\""),
        (r#""@":{"balance":1.5}"#, "invalid number 1.5"),
        (r#""@":{"balance":-1}"#, "invalid number -1"),
        (r#""@":{"nonce":"0x10000000000000000"}"#, "below 2^64"),
        (r#""@":{"code":"0x5"}"#, "code: expected hexadecimal bytes"),
        (r#""@":{"storage":{"@@":"1"}}"#, "up to 64 hexadecimal digits"),
        (r#""@":5"#, "expected an object"),
        (r#""@a":{}"#, "invalid address"),
        ("\n,", "line 2"),
        ("/*", "lacks its `*/`"),
    ] {
        let error = GenesisFile::parse(with_alloc(alloc).as_bytes()).unwrap_err().to_string();
        assert!(error.contains(fault), "{error}");
    }
    assert!(GenesisFile::parse(b"{}").unwrap_err().to_string().contains("no `alloc`"));
    let besu = parse(r#"{"config":{"zeroBaseFee":true},"gasLimit":"0x1fffffffffffff","alloc":{}}"#);
    assert_eq!((besu.config(1).gas_price, besu.config(1).gas_limit), (0, 30_000_000));
    assert_eq!(besu.notes().count(), 1);
}

/// Returns the gas price, the contract size, and the keys that are named as not kept.
fn settings_of(mut file: Value) -> (u64, Option<Decision>, String) {
    file["alloc"] = file["alloc"].as_object().cloned().unwrap_or_default().into();
    let file = parse(&file.to_string());
    let config = file.full_config(1);
    // The command sends the node a file of its own writing.
    assert_eq!(parse(&file.to_json()).full_config(1), config);
    let unkept = file.notes().find_map(|note| note.split_once("are not kept: "));
    (config.gas_price, config.decisions.last().copied(), unkept.unzip().1.unwrap_or("").to_owned())
}

#[test]
fn each_setting_is_kept_or_named() {
    const PRICED: u64 = 1_000_000_000;
    let sizes = json!([{ "block": 0, "size": 35 }, { "block": 50, "size": 48 }]);
    let transitions = json!([
        { "block": 9, "contractsizelimit": 64, "gasPriceEnabled": true, "blockperiodseconds": 1 },
    ]);
    for (number, config, price, kib, unkept) in [
        (0, json!({ "isQuorum": true, "txnSizeLimit": 64 }), 0, None, "config.txnSizeLimit"),
        (0, json!({ "maxCodeSize": 35, "maxCodeSizeChangeBlock": 0 }), 0, Some(35), ""),
        (0, json!({ "isQuorum": false, "maxCodeSize": 35 }), PRICED, None, "config.maxCodeSize"),
        (0, json!({ "maxCodeSize": 999 }), 0, None, "config.maxCodeSize"),
        (60, json!({ "maxCodeSizeConfig": sizes }), 0, Some(48), ""),
        (
            0,
            json!({ "maxCodeSizeConfig": sizes }),
            0,
            Some(35),
            "config.maxCodeSizeConfig[block 50].size",
        ),
        (
            60,
            json!({ "maxCodeSize": 35, "transitions": transitions }),
            PRICED,
            Some(64),
            "config.transitions[block 9].blockperiodseconds",
        ),
        (0, json!({ "enableGasPriceBlock": 0 }), PRICED, None, ""),
        (0, json!({ "enableGasPriceBlock": 7 }), 0, None, "config.enableGasPriceBlock"),
        (
            0,
            json!({ "zeroBaseFee": true, "contractSizeLimit": 32_768, "transitions": {} }),
            0,
            Some(32),
            "config.transitions",
        ),
    ] {
        let size = kib.map(|kib| Decision::ContractSize(kib * 1024));
        let found = settings_of(json!({ "number": number, "config": config }));
        assert_eq!(found, (price, size, unkept.to_owned()), "{config}");
    }
    let alloc = json!({ address(0).to_string(): { "privateKey": "1" } });
    let file = json!({ "alloc": alloc, "madeUp": 1, "timestamp": 5, "config": { "qbft": {} } });
    assert_eq!(settings_of(file).2, "alloc.*.privateKey, config.qbft, madeUp, timestamp");
}

#[test]
fn a_file_names_its_first_block() {
    for (text, start) in [
        (r#""number":"0x10","timestamp":"0x20""#, (16, 32)),
        (r#""config":{"aether":{"exportedBlock":7}}"#, (7, 0)),
        (r#""number":0,"timestamp":5,"config":{"aether":{"exportedBlock":7}}"#, (0, 0)),
        (r#""number":1,"timestamp":1700000000000000000,"config":{"isQuorum":true}"#, (1, 0)),
    ] {
        let file = parse(&format!("{{{text},\"alloc\":{{}}}}"));
        let config = file.full_config(1);
        assert_eq!((config.first_block, config.first_time), start, "{text}");
        // A program that founded its chain with `config` must find it again.
        assert_eq!(file.config(1), parse(r#"{"alloc":{}}"#).config(1));
    }
    let error = GenesisFile::parse(br#"{"number":"0xffffffffffffffff","alloc":{}}"#).unwrap_err();
    assert!(error.to_string().contains("number: invalid first block"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_goes_on_from_the_block_of_its_file() {
    const FIRST: u64 = 5_000_000;
    let at = |number: u64| json!(U64::from(number));
    let alloc = json!({
        address(0).to_string(): { "balance": U256::from(u128::MAX) },
        CONTRACT.to_string(): { "code": hex::encode(RECORDER) },
    });
    let file = parse(&json!({ "number": FIRST, "alloc": alloc }).to_string());
    let nodes = nodes("moved", 1).await;
    file.stage(&nodes[0], "moved").await.unwrap();
    let member = Member::start_on(&nodes, "moved", &file.full_config(CHAIN_ID)).await.remove(0);
    let receipt = member.send(0, call(0, CONTRACT, word(9).as_slice())).await;
    let number = &receipt["blockNumber"];
    let hash = &receipt["transactionHash"];
    assert!(serde_json::from_value::<U64>(number.clone()).unwrap() > U64::from(FIRST));
    for (method, params, pointer, expected) in [
        ("eth_getBlockByNumber", json!(["earliest", false]), "/number", at(FIRST)),
        ("eth_getBlockByNumber", json!([at(FIRST - 1), false]), "", Value::Null),
        ("eth_getUncleCountByBlockNumber", json!(["0x0"]), "", Value::Null),
        ("eth_getStorageAt", json!([CONTRACT, "0x0", "earliest"]), "", json!(word(0))),
        ("eth_getLogs", json!([{ "fromBlock": "0x0" }]), "", receipt["logs"].clone()),
        ("eth_feeHistory", json!(["0x400", "latest"]), "/oldestBlock", at(FIRST)),
        ("debug_traceTransaction", json!([hash]), "/failed", json!(false)),
        ("ots_getTransactionBySenderAndNonce", json!([address(0), "0x0"]), "", hash.clone()),
        ("ots_searchTransactionsBefore", json!([address(0), 0, 5]), "/lastPage", json!(true)),
        ("ots_searchTransactionsAfter", json!([address(0), 0, 5]), "/txs/0/hash", hash.clone()),
    ] {
        assert_eq!(member.ask(method, params).await.pointer(pointer), Some(&expected), "{method}");
    }
    for (method, params, why) in [
        ("eth_getBalance", json!([address(0), "0x1"]), "header not found"),
        ("eth_feeHistory", json!(["0x1", "0x1"]), "before first block"),
        ("debug_traceBlockByNumber", json!(["earliest"]), "genesis is not traceable"),
    ] {
        let error = member.error(method, params).await;
        assert!(error.contains(why), "{error}");
    }
    let chain = member.0.chain();
    assert_eq!(chain.oldest_block_and_state().await.unwrap(), (FIRST, FIRST));
    let proved = chain.prove(Subject::Receipt(serde_json::from_value(hash.clone()).unwrap()));
    assert!(soon("a proof", proved).await.unwrap().is_some());

    let next = parse(&chain.export().await.unwrap().to_json()).full_config(CHAIN_ID);
    let last = member.ask("eth_getBlockByNumber", json!([at(next.first_block), false])).await;
    assert!(next.first_block > FIRST);
    assert_eq!(last["timestamp"], at(next.first_time));
}

const CONTRACT: Address = Address::repeat_byte(0xcc);

fn large_file() -> GenesisFile {
    let count =
        std::env::var("AETHER_ACCOUNTS").map_or(50, |count| count.parse().expect("it is a number"));
    let mut alloc = json!({
        address(0).to_string(): { "balance": U256::from(u128::MAX), "nonce": 5 },
        CONTRACT.to_string(): { "code": hex::encode(RECORDER), "storage": { "0": "1", "1": "2" } },
        MULTICALL3.to_string(): { "balance": 3 },
        address(1).to_string(): { "code": "00".repeat(128 << 10) },
        address(2).to_string(): { "storage": { "7": "7" } },
    });
    for at in 1..=count {
        alloc[Address::from_word(keccak256(word(at))).to_string()] = json!({ "balance": at });
    }
    let settings = ["senders=listed".to_owned(), format!("allow-sender={}", address(0))];
    parse(&json!({ "config": { "aether": { "settings": settings } }, "alloc": alloc }).to_string())
}

async fn exported(chain: &Chain) -> Value {
    until("the genesis block", async || chain.block_number().is_some()).await;
    let text = chain.export().await.expect("it has a block").to_json();
    let mut file: Value = serde_json::from_str(&text).expect("it is JSON");
    for moving in ["/config/aether/exportedBlock", "/number"] {
        file.pointer_mut(moving).expect("it has the key").take();
    }
    file.as_object_mut().expect("it is an object").remove("timestamp");
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_is_imported_used_exported_and_imported_again() {
    let file = large_file();
    let nodes = nodes("imported", 5).await;
    let genesis = genesis_of(&nodes[..4], "first", &file.config(CHAIN_ID));
    let mut chains = Vec::new();
    for node in &nodes[..4] {
        chains.push(Chain::open(node, &genesis, Options::default()).await.unwrap());
    }
    let founder = chains.remove(0);
    for (part, is_next) in [(1, false), (0, true), (0, false)] {
        let command = Command::Import(file.parts()[part].clone());
        let applied = soon("a part", founder.group().submit(&command)).await;
        assert_eq!(applied.is_ok_and(|applied| applied.reply.is_ok()), is_next);
    }
    assert!(founder.export().await.is_err(), "half a state");
    assert!(file.stage(&nodes[0], "first").await.unwrap());
    founder.group().clone().shutdown().await;
    chains.push(Chain::open(&nodes[0], &genesis, Options::default()).await.unwrap());

    let mut expected = exported(&chains[0]).await;
    let given: Value = serde_json::from_str(&file.to_json()).unwrap();
    for (account, fields) in given["alloc"].as_object().unwrap() {
        for (name, value) in fields.as_object().unwrap() {
            assert_eq!(expected["alloc"][account][name], *value);
        }
    }
    assert!(expected["alloc"][format!("{MULTICALL3:#x}")]["code"].is_string());
    let member = Member(Rpc::new(chains[0].clone()));
    member.send(0, call(5, CONTRACT, word(9).as_slice())).await;
    expected = exported(&chains[0]).await;
    let storage = json!({ word(0).to_string(): word(9), word(1).to_string(): word(2) });
    assert_eq!(expected["alloc"][format!("{CONTRACT:#x}")]["storage"], storage);

    let head = chains[0].block_number();
    let late = Chain::open(&nodes[4], &genesis, Options::default()).await.unwrap();
    until("the late member", async || late.block_number() >= head).await;
    for chain in chains {
        chain.group().clone().shutdown().await;
    }
    assert!(exported(&late).await == expected, "the late member differs");

    let file = parse(&expected.to_string());
    file.stage(&nodes[4], "second").await.unwrap();
    let genesis = genesis_of(&nodes[4..], "second", &file.config(CHAIN_ID));
    let second = Chain::open(&nodes[4], &genesis, Options::default()).await.unwrap();
    assert!(exported(&second).await == expected, "the second chain differs");
    let staged = nodes[4].store().keyspace("evm-imports").unwrap();
    until("the parts to be removed", async || staged.prefix(&[]).next().is_none()).await;
}
