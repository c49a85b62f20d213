//! An EVM chain. A write pays a wei to an address that ends with its number, through a contract
//! that counts and logs its calls.

use std::{
    collections::BTreeSet,
    sync::{
        LazyLock,
        atomic::{AtomicU8, Ordering},
    },
};

use alloy_rlp::Encodable;
use anyhow::{Result, ensure};
use data_encoding::HEXLOWER;
use secp256k1::{Message, SECP256K1, SecretKey};
use serde_json::{Value, json};
use sha3::{Digest as _, Keccak256};

use super::{BULK, NAME, Payments, Workload, at_once};
use crate::{
    http::{Answer, Api, list, text},
    proto::{
        books::Telling,
        laws::{Standing, View},
        plan::{Family, Setting},
    },
};

const CHAIN_ID: u64 = 4242;
const GAS: u64 = 200_000;
/// What a zero in a transaction's input costs at most.
const GAS_PER_ZERO: u64 = 10;
const GAS_PRICE: u64 = 1_000_000_000;
const GOVERNANCE: &str = "000000000000000000000000000000000000ae00";
/// Accounts pay in turn, so that a payment of unknown outcome holds up no other.
const PAYERS: u8 = 128;
const GOVERNOR: u8 = PAYERS;
/// The account of the client that changes nodes.
const ROAMER: u8 = GOVERNOR + 1;
const DEPLOYER: u8 = ROAMER + 1;
/// The code that creates the contract. The contract's first word of input is a payee.
const CREATION: &str = concat!(
    "76",                   // Pushes the next three lines.
    "5f546001015f55",       // Adds one to slot 0.
    "5f35335f5fa2",         // Logs the caller and the payee.
    "5f5f5f5f345f355af100", // Passes the value on.
    "5f5260176009f3",       // Returns those 23 bytes.
);
/// The input of a large transaction, in bytes. A whole transaction may have 128 KiB.
const LARGE: usize = 120 << 10;
/// The code of the error by which a node says that it lacks blocks.
const PRUNED: i64 = 4444;
/// The code of the error by which a node asks for a shorter range of logs.
const TOO_MUCH: i64 = -32005;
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

    fn create(&self, _setting: &Setting, voters: usize) -> String {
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
        deploy(api)?;
        let receipt = pay_through_contract(api, write)?;
        let hash = text(&receipt["blockHash"])?.to_owned();
        let blocks = [(quantity(&receipt["blockNumber"])?, hash)].into();
        Ok(View { writes: [write].into(), blocks, is_own: true, ..View::default() })
    }

    fn age(&self, api: Api) -> Result<()> {
        deploy(api)?;
        pay_through_contract(api, 0)?;
        at_once(BULK.div_ceil(LARGE), |_| {
            let payer = next_payer();
            submit(api, payer, nonce(api, payer)?, &payee(0), 0, &vec![0; LARGE]).map(drop)
        })
    }

    fn read(&self, api: Api, asked: &BTreeSet<u64>) -> Result<View> {
        let mut view = View { is_own: true, seems_current: true, ..View::default() };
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
            let answer = post(api, &batch.collect())?;
            view.seems_current &= !answer.is_marked;
            let answers = answer.json()?;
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

    fn tell(&self, api: Api) -> Result<Vec<Telling>> {
        let until = self.height(api)?;
        let mut telling = Telling::new("the contract's logs", 0, until);
        let mut ranges = vec![(0, until)];
        // The latest blocks come first, so that the telling begins after the last gap.
        while let Some((after, last)) = ranges.pop() {
            let answer = post(api, &logs_request(after, last))?.current()?;
            let code = &answer["error"]["code"];
            if (*code == PRUNED || *code == TOO_MUCH) && last > after + 1 {
                let middle = after.midpoint(last);
                ranges.extend([(after, middle), (middle, last)]);
            } else if *code == PRUNED {
                telling.after = last;
                break;
            } else {
                for log in list(&result("eth_getLogs", &answer)?)? {
                    telling.add(quantity(&log["blockNumber"])?, log.to_string(), 1);
                }
            }
        }
        if telling.is_whole() {
            let slot = json!([format!("0x{}", contract()), "0x0", format!("{until:#x}")]);
            telling.total = Some(quantity(&call(api, "eth_getStorageAt", &slot)?)?.into());
        }
        Ok(vec![telling])
    }

    /// Asking for the head makes a few blocks by design, so that is left out.
    fn peruse(&self, api: Api) -> Result<usize> {
        let account = json!([address(ROAMER), "latest"]);
        let reads = [
            ("eth_getBalance", account.clone()),
            ("eth_getTransactionCount", account),
            ("eth_getStorageAt", json!([format!("0x{}", contract()), "0x0", "latest"])),
            ("eth_getLogs", json!([{ "fromBlock": "latest", "toBlock": "latest" }])),
        ];
        reads.iter().try_for_each(|(method, params)| call(api, method, params).map(drop))?;
        Ok(reads.len())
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
        current_quantity(api, "eth_getTransactionCount", &json!([address(ROAMER), "latest"]))
    }

    fn pay(&self, api: Api, nonce: u64, write: u64) -> Result<String> {
        let receipt = submit(api, ROAMER, nonce, &payee(write), 1, &[])?;
        Ok(text(&receipt["transactionHash"])?.to_owned())
    }

    fn standing(&self, api: Api, id: &str) -> Result<Standing> {
        let answer = post(api, &request("eth_getTransactionReceipt", &json!([id])))?;
        Ok(match result("eth_getTransactionReceipt", &answer.json()?) {
            Ok(Value::Null) => {
                Standing::Absent { words: "no receipt".to_owned(), is_marked: answer.is_marked }
            }
            Ok(_) => Standing::Final,
            Err(error) => Standing::Unknown { words: error.to_string() },
        })
    }

    fn height(&self, api: Api) -> Result<u64> {
        current_quantity(api, "eth_blockNumber", &json!([]))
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
    (0..=DEPLOYER).map(|account| format!("{}={ether}", address(account))).collect()
}

fn quantity(value: &Value) -> Result<u64> {
    Ok(u64::from_str_radix(text(value)?.trim_start_matches("0x"), 16)?)
}

fn request(method: &str, params: &Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params })
}

fn logs_request(after: u64, until: u64) -> Value {
    let [from, to] = [(after + 1).min(until), until].map(|height| format!("{height:#x}"));
    let filter =
        json!({ "address": format!("0x{}", contract()), "fromBlock": from, "toBlock": to });
    request("eth_getLogs", &json!([filter]))
}

fn post(api: Api, body: &Value) -> Result<Answer> {
    let headers = "Content-Type: application/json\r\n";
    api.listener().answer("POST", "/", headers, body.to_string().as_bytes())
}

fn call(api: Api, method: &str, params: &Value) -> Result<Value> {
    result(method, &post(api, &request(method, params))?.json()?)
}

fn current_quantity(api: Api, method: &str, params: &Value) -> Result<u64> {
    quantity(&result(method, &post(api, &request(method, params))?.current()?)?)
}

fn result(method: &str, answer: &Value) -> Result<Value> {
    ensure!(answer["error"].is_null(), "{method}: {}", answer["error"]["message"]);
    Ok(answer["result"].clone())
}

fn head(api: Api) -> Result<Value> {
    call(api, "eth_getBlockByNumber", &json!(["latest", false]))
}

fn nonce(api: Api, account: u8) -> Result<u64> {
    quantity(&call(api, "eth_getTransactionCount", &json!([address(account), "latest"]))?)
}

/// Returns the address that the deployer's first transaction creates.
fn contract() -> String {
    static ADDRESS: LazyLock<String> = LazyLock::new(|| {
        let public = key(DEPLOYER).public_key(SECP256K1).serialize_uncompressed();
        let deployer = Keccak256::digest(&public[1..]);
        let mut bytes = Vec::new();
        alloy_rlp::encode_list::<_, dyn Encodable>(
            &[&&deployer[12..] as &dyn Encodable, &0_u8],
            &mut bytes,
        );
        HEXLOWER.encode(&Keccak256::digest(bytes)[12..])
    });
    ADDRESS.clone()
}

/// Creates the contract if the chain lacks it. All clients send the same transaction for that.
fn deploy(api: Api) -> Result<()> {
    if nonce(api, DEPLOYER)? == 0 {
        submit(api, DEPLOYER, 0, "", 0, &HEXLOWER.decode(CREATION.as_bytes())?)?;
    }
    Ok(())
}

fn next_payer() -> u8 {
    TURN.fetch_add(1, Ordering::Relaxed) % PAYERS
}

/// Has the next payer call the contract, and returns the receipt.
fn pay_through_contract(api: Api, write: u64) -> Result<Value> {
    let payer = next_payer();
    let input = HEXLOWER.decode(format!("{:0>64}", payee(write)).as_bytes())?;
    let receipt = submit(api, payer, nonce(api, payer)?, &contract(), 1, &input)?;
    ensure!(list(&receipt["logs"])?.len() == 1, "the contract has logged nothing");
    Ok(receipt)
}

/// Sends a transaction that is signed by EIP-155, and returns its receipt.
fn submit(api: Api, account: u8, nonce: u64, to: &str, wei: u64, input: &[u8]) -> Result<Value> {
    let to = HEXLOWER.decode(to.as_bytes())?;
    let gas = GAS + GAS_PER_ZERO * u64::try_from(input.len())?;
    let encode = |v: u64, r: &[u8], s: &[u8]| {
        let fields: [&dyn Encodable; 9] =
            [&nonce, &GAS_PRICE, &gas, &to.as_slice(), &wei, &input, &v, &r, &s];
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
