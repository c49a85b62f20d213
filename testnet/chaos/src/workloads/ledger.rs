//! A ledger. A write pays a coin to an address that ends with its number.
//!
//! Transactions are made as `docs/payments.md` describes them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU8, Ordering},
};

use anyhow::{Context as _, Result, ensure};
use bech32::{Bech32m, Hrp};
use ciborium::{Value, cbor};
use data_encoding::HEXLOWER;
use ed25519_dalek::{Signer as _, SigningKey};

use super::{NAME, Workload};
use crate::{
    http::{Api, list, number, text},
    proto::{laws::View, plan::Family},
};

/// Accounts pay in turn, so that a payment of unknown outcome holds up no other.
const PAYERS: u8 = 128;
const GOVERNOR: u8 = PAYERS;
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
        let payee = Value::Bytes(payee(write));
        let call = cbor!({ "pay" => { "token" => null, "to" => [[payee, 1]] } })?;
        submit(api, &id, TURN.fetch_add(1, Ordering::Relaxed) % PAYERS, &call)?;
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

    fn schedule_rules(&self, api: Api, version: u8) -> Result<()> {
        let height = number(&api.get(&format!("/v1/ledgers/{NAME}"))?["height"])? + 20;
        let call = cbor!({ "upgrade" => { "rules" => version, "height" => height } })?;
        submit(api, &ledger_id(api)?, GOVERNOR, &call)
    }

    fn time(&self, api: Api) -> Option<u64> {
        let page = api.get(&format!("/v1/ledgers/{NAME}/blocks?limit=1")).ok()?;
        Some(page["blocks"][0]["time_ms"].as_u64()? / 1000)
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
    (0..=GOVERNOR).map(|account| format!("{}={coins}", address(account))).collect()
}

fn ledger_id(api: Api) -> Result<Vec<u8>> {
    Ok(HEXLOWER.decode(text(&api.get(&format!("/v1/ledgers/{NAME}"))?["id"])?.as_bytes())?)
}

fn submit(api: Api, ledger: &[u8], account: u8, call: &Value) -> Result<()> {
    let state = api.get(&format!("/v1/ledgers/{NAME}/accounts/{}?local=true", address(account)))?;
    let mut encoded = Vec::new();
    ciborium::into_writer(call, &mut encoded)?;
    let mut bytes = signers(account);
    bytes.extend(ledger.iter().take(4));
    bytes.extend(number(&state["nonce"])?.to_be_bytes());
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
    Ok(())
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
