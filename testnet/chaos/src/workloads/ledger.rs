//! A ledger. A write pays a coin to an address that ends with its number.
//!
//! Transactions are made as `docs/guides/payments.md` describes them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU8, Ordering},
};

use anyhow::{Context as _, Result, ensure};
use bech32::{Bech32m, Hrp};
use ciborium::{Value, cbor};
use data_encoding::HEXLOWER;
use ed25519_dalek::{Signer as _, SigningKey};

use super::{NAME, Payments, Workload};
use crate::{
    http::{Api, list, number, status_of, text},
    proto::{laws::View, plan::Family},
};

/// Accounts pay in turn, so that a payment of unknown outcome holds up no other.
const PAYERS: u8 = 128;
const GOVERNOR: u8 = PAYERS;
/// The account of the client that changes nodes.
const ROAMER: u8 = GOVERNOR + 1;
static TURN: AtomicU8 = AtomicU8::new(0);

pub(super) struct Ledger;

impl Workload for Ledger {
    fn name(&self) -> &'static str {
        "ledger"
    }

    fn family(&self) -> Family {
        Family::Simplex
    }

    fn command(&self, verb: &str) -> String {
        if verb == "join" { "ledger join".to_owned() } else { format!("ledger {verb} {NAME}") }
    }

    fn create(&self, voters: usize) -> String {
        let funds = funds(1000).join(" --fund ");
        let governor = address(GOVERNOR);
        format!("ledger init {NAME} --validators {voters} --governor {governor} --fund {funds}")
    }

    fn settings(&self, is_mistyped: bool) -> String {
        format!("ledgers = [{NAME:?}]\naccounts = {:?}", funds(1000 + u64::from(is_mistyped)))
    }

    fn write(&self, api: Api, write: u64) -> Result<View> {
        let id = ledger_id(api)?;
        let payer = TURN.fetch_add(1, Ordering::Relaxed) % PAYERS;
        submit(api, &id, payer, local_nonce(api, payer)?, &payment(write)?)?;
        Ok(View { writes: [write].into(), is_own: true, ..View::default() })
    }

    fn read(&self, api: Api, _asked: &BTreeSet<u64>) -> Result<View> {
        let mut view = View { is_own: true, ..View::default() };
        // The list of balances is local, but no older than a balance that was read before it.
        let path = format!("/v1/ledgers/{NAME}/accounts/{}?deadline_seconds=0.5", spell(&payee(0)));
        view.is_linearizable = api.get(&path).is_ok();
        view.writes = paid(api)?;
        for block in list(&api.get(&format!("/v1/ledgers/{NAME}/blocks?limit=8"))?["blocks"])? {
            view.blocks.insert(number(&block["height"])?, text(&block["id"])?.to_owned());
        }
        Ok(view)
    }

    fn payments(&self) -> Option<&dyn Payments> {
        Some(self)
    }

    fn schedule_rules(&self, api: Api, version: u8) -> Result<()> {
        let height = number(&api.get(&format!("/v1/ledgers/{NAME}"))?["height"])? + 20;
        let call = cbor!({ "upgrade" => { "rules" => version, "height" => height } })?;
        submit(api, &ledger_id(api)?, GOVERNOR, local_nonce(api, GOVERNOR)?, &call).map(drop)
    }

    fn time(&self, api: Api) -> Option<u64> {
        let page = api.get(&format!("/v1/ledgers/{NAME}/blocks?limit=1")).ok()?;
        Some(page["blocks"][0]["time_ms"].as_u64()? / 1000)
    }
}

impl Payments for Ledger {
    fn nonce(&self, api: Api) -> Result<u64> {
        number(&api.get(&format!("/v1/ledgers/{NAME}/accounts/{}", address(ROAMER)))?["nonce"])
    }

    fn pay(&self, api: Api, nonce: u64, write: u64) -> Result<String> {
        submit(api, &ledger_id(api)?, ROAMER, nonce, &payment(write)?)
    }

    fn has_receipt(&self, api: Api, id: &str) -> Result<bool> {
        match api.get(&format!("/v1/ledgers/{NAME}/transactions/{id}")) {
            Ok(answer) => Ok(answer["standing"] == "final"),
            // A node that hasn't joined yet lacks the whole ledger, and says so with 404 too.
            Err(error) if status_of(&error) == Some(404) && error.to_string().contains(id) => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    fn height(&self, api: Api) -> Result<u64> {
        number(&api.get(&format!("/v1/ledgers/{NAME}/blocks?limit=1"))?["blocks"][0]["height"])
    }
}

fn key(account: u8) -> SigningKey {
    SigningKey::from_bytes(&[account; 32])
}

/// Encodes that the account needs one signature, of its one key.
fn signers(account: u8) -> Vec<u8> {
    [&[1, 1][..], key(account).verifying_key().as_bytes()].concat()
}

fn spell(address: &[u8]) -> String {
    bech32::encode::<Bech32m>(Hrp::parse_unchecked("aeth"), address).expect("an address is short")
}

fn address(account: u8) -> String {
    spell(&blake3::derive_key("aether 2026-12 ledger address v1", &signers(account)))
}

/// Payees come after all other accounts in the list of balances.
fn payee(write: u64) -> Vec<u8> {
    [&[0xff; 24][..], &write.to_be_bytes()].concat()
}

fn funds(coins: u64) -> Vec<String> {
    (0..=ROAMER).map(|account| format!("{}={coins}", address(account))).collect()
}

fn ledger_id(api: Api) -> Result<Vec<u8>> {
    Ok(HEXLOWER.decode(text(&api.get(&format!("/v1/ledgers/{NAME}"))?["id"])?.as_bytes())?)
}

fn payment(write: u64) -> Result<Value> {
    let payee = Value::Bytes(payee(write));
    Ok(cbor!({ "pay" => { "token" => null, "to" => [[payee, 1]] } })?)
}

fn local_nonce(api: Api, account: u8) -> Result<u64> {
    let state = api.get(&format!("/v1/ledgers/{NAME}/accounts/{}?local=true", address(account)))?;
    number(&state["nonce"])
}

/// Sends a transaction, and returns its id once it is final.
fn submit(api: Api, ledger: &[u8], account: u8, nonce: u64, call: &Value) -> Result<String> {
    let mut encoded = Vec::new();
    ciborium::into_writer(call, &mut encoded)?;
    let mut bytes = signers(account);
    bytes.extend(ledger.iter().take(4));
    bytes.extend(nonce.to_be_bytes());
    // There is no fee and no expiry.
    bytes.extend([0; 16]);
    bytes.extend(u16::try_from(encoded.len())?.to_be_bytes());
    bytes.extend(encoded);
    let id = blake3::derive_key("aether 2026-12 ledger transaction v1", &[ledger, &bytes].concat());
    bytes.push(0);
    bytes.extend(key(account).sign(&id).to_bytes());
    let path = format!("/v1/ledgers/{NAME}/transactions?deadline_seconds=5");
    let answer = api.send("POST", &path, &bytes)?;
    ensure!(answer["standing"] == "final", "{answer}");
    Ok(HEXLOWER.encode(&id))
}

/// Returns the writes whose payee has exactly one coin.
fn paid(api: Api) -> Result<BTreeSet<u64>> {
    let mut writes = BTreeSet::new();
    let mut after = spell(&payee(0));
    loop {
        let page = api.get(&format!("/v1/ledgers/{NAME}/accounts?after={after}"))?;
        for account in list(&page["accounts"])?.iter().filter(|account| account["coins"] == 1) {
            let (_, address) = bech32::decode(text(&account["address"])?)?;
            writes.insert(u64::from_be_bytes(*address.last_chunk().context("a short address")?));
        }
        let Some(next) = page["next"].as_str() else { return Ok(writes) };
        next.clone_into(&mut after);
    }
}
