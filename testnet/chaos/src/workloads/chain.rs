//! An EVM chain. A write pays a wei to an address that ends with its number.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU8, Ordering},
};

use alloy_rlp::Encodable;
use anyhow::{Result, ensure};
use data_encoding::HEXLOWER;
use secp256k1::{Message, SECP256K1, SecretKey};
use serde_json::{Value, json};
use sha3::{Digest as _, Keccak256};

use super::{NAME, Payments, Workload};
use crate::{
    http::{Api, text},
    proto::{laws::View, plan::Family},
};

const CHAIN_ID: u64 = 4242;
const GAS: u64 = 200_000;
const GAS_PRICE: u64 = 1_000_000_000;
const GOVERNANCE: &str = "000000000000000000000000000000000000ae00";
/// Accounts pay in turn, so that a payment of unknown outcome holds up no other.
const PAYERS: u8 = 128;
const GOVERNOR: u8 = PAYERS;
/// The account of the client that changes nodes.
const ROAMER: u8 = GOVERNOR + 1;
static TURN: AtomicU8 = AtomicU8::new(0);

pub(super) struct Chain;

impl Workload for Chain {
    fn name(&self) -> &'static str {
        "chain"
    }

    fn family(&self) -> Family {
        Family::Simplex
    }

    fn command(&self, verb: &str) -> String {
        if verb == "join" { "evm join".to_owned() } else { format!("evm {verb} {NAME}") }
    }

    fn create(&self, voters: usize) -> String {
        format!(
            "evm init {NAME} --validators {voters} --chain-id {CHAIN_ID} --governor {} --fund {}",
            address(GOVERNOR),
            funds(1000).join(" --fund ")
        )
    }

    fn settings(&self, is_mistyped: bool) -> String {
        let funds = funds(1000 + u64::from(is_mistyped));
        format!("chains = [\"{NAME}={CHAIN_ID}\"]\nchain_accounts = {funds:?}")
    }

    fn listener(&self) -> Option<&'static str> {
        Some("evm.listen")
    }

    fn write(&self, api: Api, write: u64) -> Result<View> {
        // A node without the chain uses up no turn.
        call(api, "eth_blockNumber", &json!([]))?;
        let payer = TURN.fetch_add(1, Ordering::Relaxed) % PAYERS;
        let receipt = submit(api, payer, nonce(api, payer)?, &payee(write), 1, &[])?;
        let hash = text(&receipt["blockHash"])?.to_owned();
        let blocks = [(quantity(&receipt["blockNumber"])?, hash)].into();
        Ok(View { writes: [write].into(), blocks, is_own: true, is_linearizable: false })
    }

    fn read(&self, api: Api, asked: &BTreeSet<u64>) -> Result<View> {
        let mut view = View { is_own: true, ..View::default() };
        let head = head(api)?;
        let height = quantity(&head["number"])?;
        view.blocks.insert(height, text(&head["hash"])?.to_owned());
        if let Some(parent) = height.checked_sub(1) {
            view.blocks.insert(parent, text(&head["parentHash"])?.to_owned());
        }
        for writes in Vec::from_iter(asked).chunks(500) {
            let batch = writes.iter().map(|write| {
                request("eth_getBalance", &json!([format!("0x{}", payee(**write)), "latest"]))
            });
            let answers = api.listener().post("/", &batch.collect())?;
            for (index, write) in writes.iter().enumerate() {
                if quantity(&answers[index]["result"])? == 1 {
                    view.writes.insert(**write);
                }
            }
        }
        Ok(view)
    }

    fn payments(&self) -> Option<&dyn Payments> {
        Some(self)
    }

    fn schedule_rules(&self, api: Api, version: u8) -> Result<()> {
        let height = quantity(&head(api)?["number"])? + 8;
        let mut input = Keccak256::digest("schedule(uint256,uint256)")[..4].to_vec();
        input.extend(HEXLOWER.decode(format!("{version:064x}{height:064x}").as_bytes())?);
        submit(api, GOVERNOR, nonce(api, GOVERNOR)?, GOVERNANCE, 0, &input).map(drop)
    }

    fn time(&self, api: Api) -> Option<u64> {
        quantity(&head(api).ok()?["timestamp"]).ok()
    }
}

impl Payments for Chain {
    fn nonce(&self, api: Api) -> Result<u64> {
        nonce(api, ROAMER)
    }

    fn pay(&self, api: Api, nonce: u64, write: u64) -> Result<String> {
        let receipt = submit(api, ROAMER, nonce, &payee(write), 1, &[])?;
        Ok(text(&receipt["transactionHash"])?.to_owned())
    }

    fn has_receipt(&self, api: Api, id: &str) -> Result<bool> {
        Ok(!call(api, "eth_getTransactionReceipt", &json!([id]))?.is_null())
    }

    fn height(&self, api: Api) -> Result<u64> {
        quantity(&call(api, "eth_blockNumber", &json!([]))?)
    }
}

fn key(account: u8) -> SecretKey {
    SecretKey::from_byte_array([account + 1; 32]).expect("the key is below the curve's order")
}

fn address(account: u8) -> String {
    let public = key(account).public_key(SECP256K1).serialize_uncompressed();
    format!("0x{}", HEXLOWER.encode(&Keccak256::digest(&public[1..])[12..]))
}

fn payee(write: u64) -> String {
    format!("ff{write:038x}")
}

fn funds(ether: u64) -> Vec<String> {
    (0..=ROAMER).map(|account| format!("{}={ether}", address(account))).collect()
}

fn quantity(value: &Value) -> Result<u64> {
    Ok(u64::from_str_radix(text(value)?.trim_start_matches("0x"), 16)?)
}

fn request(method: &str, params: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params })
}

fn call(api: Api, method: &str, params: &Value) -> Result<Value> {
    let answer = api.listener().post("/", &request(method, params))?;
    ensure!(answer["error"].is_null(), "{method}: {}", answer["error"]["message"]);
    Ok(answer["result"].clone())
}

fn head(api: Api) -> Result<Value> {
    call(api, "eth_getBlockByNumber", &json!(["latest", false]))
}

fn nonce(api: Api, account: u8) -> Result<u64> {
    quantity(&call(api, "eth_getTransactionCount", &json!([address(account), "latest"]))?)
}

/// Sends a transaction that is signed by EIP-155, and returns its receipt.
fn submit(api: Api, account: u8, nonce: u64, to: &str, wei: u64, input: &[u8]) -> Result<Value> {
    let to = HEXLOWER.decode(to.as_bytes())?;
    let encode = |v: u64, r: &[u8], s: &[u8]| {
        let fields: [&dyn Encodable; 9] =
            [&nonce, &GAS_PRICE, &GAS, &to.as_slice(), &wei, &input, &v, &r, &s];
        let mut bytes = Vec::new();
        alloy_rlp::encode_list::<_, dyn Encodable>(&fields, &mut bytes);
        bytes
    };
    let digest = Message::from_digest(Keccak256::digest(encode(CHAIN_ID, &[], &[])).into());
    let (id, compact) = SECP256K1.sign_ecdsa_recoverable(digest, &key(account)).serialize_compact();
    let [r, s] = [&compact[..32], &compact[32..]]
        .map(|number| &number[number.iter().take_while(|byte| **byte == 0).count()..]);
    let signed = encode(2 * CHAIN_ID + 35 + u64::try_from(i32::from(id))?, r, s);
    let params = json!([format!("0x{}", HEXLOWER.encode(&signed)), 5000]);
    let receipt = call(api, "eth_sendRawTransactionSync", &params)?;
    ensure!(receipt["status"] == "0x1", "the transaction has reverted");
    Ok(receipt)
}
