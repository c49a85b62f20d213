//! A ledger. A write pays a coin to an address that ends with its number.
//!
//! Other accounts make requests with ids, hold coins in escrow, and stake for validators.

mod history;
mod signing;

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU8, Ordering},
};

use anyhow::{Context as _, Result};
use ciborium::{Value, cbor};
use data_encoding::HEXLOWER;

pub(crate) use self::history::read_export;
use self::signing::{Terms, address, node_key, raw_address, spell};
use super::{BULK, NAME, Payments, Workload, at_once};
use crate::{
    http::{Api, list, number, text},
    proto::{
        books::Telling,
        laws::{Standing, View},
        plan::{Family, Founding, Setting},
    },
};

/// Accounts pay in turn, so that a payment of unknown outcome holds up no other.
const PAYERS: u8 = 128;
const GOVERNOR: u8 = PAYERS;
/// The account of the client that changes nodes.
const ROAMER: u8 = GOVERNOR + 1;
/// The account that makes requests with ids.
const BUYER: u8 = ROAMER + 1;
/// The account that the buyer pays, and that owns all stakes.
const SELLER: u8 = BUYER + 1;
/// The coins with which each account begins.
const FUNDS: u64 = 1_000_000_000;
/// The filling of a large call, in bytes. A whole call may have 32 KiB.
const LARGE: usize = 31 << 10;
const MANY_PAYEES: u8 = u8::MAX;
/// The start of the year 2100, in milliseconds since 1970.
const FAR_END: u64 = 4_102_444_800_000;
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

    fn create(&self, setting: &Setting, voters: usize) -> String {
        let funds = funds(FUNDS).join(" --fund ");
        let governor = address(GOVERNOR);
        let validators = match setting.founding {
            Founding::Stakes => format!("--staked-by {} --term 1s", address(SELLER)),
            _ => format!("--validators {voters}"),
        };
        let fees = if setting.has_fees { "--fee 2 --fee-per-byte 1" } else { "" };
        format!("ledger init {NAME} {validators} {fees} --governor {governor} --fund {funds}")
    }

    fn settings(&self, is_mistyped: bool) -> String {
        format!("ledgers = [{NAME:?}]\naccounts = {:?}", funds(FUNDS + u64::from(is_mistyped)))
    }

    fn write(&self, api: Api, write: u64) -> Result<View> {
        Terms::ask(api)?.call(next_payer(), None, &payment(payee(write), 1)?)?;
        Ok(View { writes: [write].into(), is_own: true, ..View::default() })
    }

    /// One payment has many payees, which fill the state. The others fill only blocks, with bytes
    /// after their calls. By payees alone, a snapshot would take 200,000 events.
    fn age(&self, api: Api) -> Result<()> {
        let terms = Terms::ask(api)?;
        let filled = terms.with_filling(LARGE);
        at_once(1 + BULK.div_ceil(LARGE), |index| {
            let (terms, payees) = if index == 0 { (&terms, MANY_PAYEES) } else { (&filled, 1) };
            let address = |payee| Value::Bytes([[7; 30].as_slice(), &[0, payee]].concat());
            let to: Vec<_> = (0..payees).map(|payee| (address(payee), 2)).collect();
            let call = cbor!({ "pay" => { "token" => null, "to" => to } })?;
            terms.call(next_payer(), None, &call).map(drop)
        })
    }

    fn read(&self, api: Api, _asked: &BTreeSet<u64>) -> Result<View> {
        // The list of balances is no older than a balance that was read before it.
        let path = format!("/v1/ledgers/{NAME}/accounts/{}?deadline_seconds=0.5", spell(&payee(0)));
        let is_linearizable = api.ask(&path).and_then(|answer| answer.current()).is_ok();
        let mut view = View { is_linearizable, ..paid(api)? };
        for block in list(&api.get(&format!("/v1/ledgers/{NAME}/blocks?limit=8"))?["blocks"])? {
            view.blocks.insert(number(&block["height"])?, text(&block["id"])?.to_owned());
        }
        Ok(view)
    }

    fn payments(&self) -> Option<&dyn Payments> {
        Some(self)
    }

    fn tell(&self, api: Api) -> Result<Vec<Telling>> {
        Ok(vec![
            history::blocks(api)?,
            history::statement(api, "the buyer's statement", BUYER)?,
            history::statement(api, "the seller's statement", SELLER)?,
        ])
    }

    fn peruse(&self, api: Api) -> Result<usize> {
        let account = format!("accounts/{}", address(ROAMER));
        let row = HEXLOWER.encode(&[b"a".as_slice(), &raw_address(ROAMER)].concat());
        let paths = [
            format!("{account}/nonce"),
            format!("{account}/proof"),
            format!("{account}/payments?limit=1"),
            account,
            format!("rows/{row}/proof?fresh=true"),
            "escrows".to_owned(),
            "blocks?limit=1".to_owned(),
        ];
        for path in &paths {
            api.ask(&format!("/v1/ledgers/{NAME}/{path}"))?
                .ensure_success()
                .context(path.clone())?;
        }
        Ok(paths.len())
    }

    fn schedule_rules(&self, api: Api, version: u8) -> Result<()> {
        let height = number(&api.get(&format!("/v1/ledgers/{NAME}"))?["height"])? + 20;
        let call = cbor!({ "upgrade" => { "rules" => version, "height" => height } })?;
        Terms::ask(api)?.call(GOVERNOR, None, &call).map(drop)
    }

    fn time(&self, api: Api) -> Option<u64> {
        let page = api.get(&format!("/v1/ledgers/{NAME}/blocks?limit=1")).ok()?;
        Some(page["blocks"][0]["time_ms"].as_u64()? / 1000)
    }
}

impl Payments for Ledger {
    fn nonce(&self, api: Api) -> Result<u64> {
        Ok(busy_account(api)?.1)
    }

    fn pay(&self, api: Api, nonce: u64, write: u64) -> Result<String> {
        Terms::ask(api)?.submit(ROAMER, nonce, None, &payment(payee(write), 1)?)
    }

    fn standing(&self, api: Api, id: &str) -> Result<Standing> {
        let answer = api.ask(&format!("/v1/ledgers/{NAME}/transactions/{id}"))?;
        let words = answer.words();
        let standing = answer.json().map(|found| found["standing"].clone()).unwrap_or_default();
        // A node that hasn't joined yet lacks the whole ledger, and says so with 404 too.
        let is_absent = standing == "refused" || answer.status == 404 && words.contains(id);
        Ok(match standing.as_str() {
            Some("final") => Standing::Final,
            _ if is_absent => Standing::Absent { words, is_marked: answer.is_marked },
            _ => Standing::Unknown { words },
        })
    }

    fn height(&self, api: Api) -> Result<u64> {
        let page = api.ask(&format!("/v1/ledgers/{NAME}/blocks?limit=1"))?.current()?;
        number(&page["blocks"][0]["height"])
    }
}

/// Returns the address and the current nonce of an account that pays all the time.
pub(crate) fn busy_account(api: Api) -> Result<(String, u64)> {
    let account = address(ROAMER);
    let state = api.ask(&format!("/v1/ledgers/{NAME}/accounts/{account}"))?.current()?;
    Ok((account, number(&state["nonce"])?))
}

/// Whether the buyer's request with this id is an escrow, and no payment.
pub(crate) const fn is_escrow(id: u64) -> bool {
    !id.is_multiple_of(3)
}

/// Sends the buyer's request with an id, and returns the transaction by which the id took effect.
/// `change` alters an argument, as a program does that computes it anew.
pub(crate) fn order(api: Api, id: u64, change: u64) -> Result<String> {
    let [buyer, seller] = [BUYER, SELLER].map(|account| Value::Bytes(raw_address(account)));
    let call = match is_escrow(id) {
        true => cbor!({ "hold" => {
            "payer" => buyer, "payee" => seller, "arbiter" => null, "token" => null,
            "amount" => id, "until" => FAR_END + change,
        } })?,
        false => payment(raw_address(SELLER), id + change)?,
    };
    Terms::ask(api)?.call(BUYER, Some(id), &call)
}

/// Has the buyer release an escrow to the seller.
pub(crate) fn settle(api: Api, escrow: &str) -> Result<()> {
    let escrow = Value::Bytes(HEXLOWER.decode(escrow.as_bytes())?);
    let call = cbor!({ "settle" => { "escrow" => escrow, "is_paid" => true } })?;
    Terms::ask(api)?.call(BUYER, None, &call).map(drop)
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Staking {
    Stake,
    Unstake,
    Redeem,
}

/// Changes the stake for a node, by a request with an id.
pub(crate) fn change_stake(api: Api, change: Staking, peer: &str, id: u64) -> Result<()> {
    let node = Value::Bytes(node_key(peer)?);
    let call = match change {
        Staking::Stake => cbor!({ "stake" => { "validator" => node, "coins" => 1 } }),
        Staking::Unstake => cbor!({ "unstake" => { "validator" => node } }),
        Staking::Redeem => cbor!({ "redeem" => { "validator" => node } }),
    };
    Terms::ask(api)?.call(SELLER, Some(id), &call?).map(drop)
}

fn next_payer() -> u8 {
    TURN.fetch_add(1, Ordering::Relaxed) % PAYERS
}

/// Payees come after all other accounts in the list of balances.
fn payee(write: u64) -> Vec<u8> {
    [&[0xff; 24][..], &write.to_be_bytes()].concat()
}

fn funds(coins: u64) -> Vec<String> {
    (0..=SELLER).map(|account| format!("{}={coins}", address(account))).collect()
}

fn payment(payee: Vec<u8>, coins: u64) -> Result<Value> {
    let payee = Value::Bytes(payee);
    Ok(cbor!({ "pay" => { "token" => null, "to" => [[payee, coins]] } })?)
}

/// Returns the writes whose payee has exactly one coin.
fn paid(api: Api) -> Result<View> {
    let mut view = View { is_own: true, seems_current: true, ..View::default() };
    let mut after = spell(&payee(0));
    loop {
        let answer = api.ask(&format!("/v1/ledgers/{NAME}/accounts?after={after}"))?;
        view.seems_current &= !answer.is_marked;
        let page = answer.json()?;
        for account in list(&page["accounts"])?.iter().filter(|account| account["coins"] == 1) {
            let (_, address) = bech32::decode(text(&account["address"])?)?;
            view.writes
                .insert(u64::from_be_bytes(*address.last_chunk().context("a short address")?));
        }
        let Some(next) = page["next"].as_str() else { return Ok(view) };
        next.clone_into(&mut after);
    }
}
