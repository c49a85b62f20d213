//! The `alloc` of a genesis file, and the rows that it stands for.

use std::collections::BTreeMap;

use aether_consensus::ReadRows;
use alloy_primitives::{Address, B256, Bytes, U64, U256, hex, keccak256};
use revm::precompile::Precompiles;
use serde::Serialize;
use serde_json::value::RawValue;

use super::{
    Remarks,
    json::{self, Fields},
};
use crate::{
    import::RESERVED,
    rows::{self, Account},
    transaction::MAX_TRANSACTION,
};

pub(super) type Alloc = BTreeMap<Address, Entry>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(super) struct Entry {
    pub(super) balance: U256,
    #[serde(skip_serializing_if = "U64::is_zero")]
    nonce: U64,
    #[serde(skip_serializing_if = "<[u8]>::is_empty")]
    code: Bytes,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    storage: BTreeMap<B256, B256>,
}

/// Reads accounts, and notes what it leaves out.
pub(super) fn parse(object: &RawValue, remarks: &mut Remarks) -> Result<Alloc, String> {
    let mut alloc = Alloc::new();
    for (name, value) in json::entries(object)? {
        let invalid = |_| format!("invalid address \"{name:.80}\": expected 40 hexadecimal digits");
        let address: Address = json::digits(&name).parse().map_err(invalid)?;
        let entry = entry(value, remarks).map_err(|why| format!("account {name}: {why}"))?;
        let notes = &mut remarks.notes;
        if RESERVED.contains(&address) && !(entry.code.is_empty() && entry.storage.is_empty()) {
            notes.insert(format!("{address} gets this chain's own code and storage"));
        }
        if !entry.code.is_empty() && Precompiles::osaka().contains(&address) {
            notes.insert(format!("{address} is a precompile, so its code never runs"));
        }
        if entry.code.is_empty() && entry.nonce.is_zero() && !entry.storage.is_empty() {
            notes.insert("storage without code passes to a contract created there".to_owned());
        }
        if alloc.insert(address, entry).is_some() {
            return Err(format!("account {name} appears twice: keep one"));
        }
    }
    Ok(portable(alloc))
}

fn entry(object: &RawValue, remarks: &mut Remarks) -> Result<Entry, String> {
    let mut fields = Fields::of(object)?;
    let entry = Entry {
        balance: fields.take("balance", json::number)?.unwrap_or_default(),
        nonce: U64::from(fields.take("nonce", json::number::<u64>)?.unwrap_or(0)),
        code: fields.take("code", code)?.unwrap_or_default(),
        storage: fields.take("storage", storage)?.unwrap_or_default(),
    };
    remarks.unkept.extend(fields.unread("alloc.*."));
    Ok(entry)
}

fn code(value: &RawValue) -> Result<Bytes, String> {
    let code = hex::decode(json::digits(json::text(value)));
    let code = code.map_err(|error| format!("expected hexadecimal bytes: {error}"))?;
    if code.len() > MAX_TRANSACTION {
        return Err(format!("{} bytes, the limit is {MAX_TRANSACTION}", code.len()));
    }
    Ok(code.into())
}

fn storage(object: &RawValue) -> Result<BTreeMap<B256, B256>, String> {
    let mut storage = BTreeMap::<B256, B256>::new();
    for (slot, value) in json::entries(object)? {
        let is_string = value.get().starts_with('"');
        let value = if is_string { json::word(json::text(value)) } else { json::number(value) };
        if storage.insert(json::word(&slot)?.into(), value?.into()).is_some() {
            return Err(format!("slot {slot} appears twice: keep one"));
        }
    }
    storage.retain(|_, value| !value.is_zero());
    Ok(storage)
}

/// Leaves out empty accounts, and what belongs to one chain.
fn portable(mut alloc: Alloc) -> Alloc {
    alloc.retain(|address, entry| {
        if RESERVED.contains(address) {
            *entry = Entry { balance: entry.balance, ..Entry::default() };
        }
        *entry != Entry::default()
    });
    alloc
}

pub(super) fn to_rows(alloc: &Alloc) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut all = BTreeMap::new();
    for (address, Entry { balance, nonce, code, storage }) in alloc {
        let account = Account { nonce: nonce.to(), balance: *balance, code_hash: keccak256(code) };
        if account != Account::EMPTY {
            all.insert(rows::account_key(address), alloy_rlp::encode(account));
        }
        if !code.is_empty() {
            all.insert(rows::code_key(&account.code_hash), code.to_vec());
        }
        for (slot, value) in storage {
            let value = U256::from_be_bytes(value.0).to_be_bytes_trimmed_vec();
            all.insert(rows::slot_key(address, U256::from_be_bytes(slot.0)), value);
        }
    }
    all
}

pub(super) fn from_rows(rows: &dyn ReadRows) -> Alloc {
    let of_kind = |kind: u8| rows.range(&[kind][..]..&[kind + 1][..]);
    let mut codes = BTreeMap::<B256, Bytes>::new();
    let mut alloc = Alloc::new();
    for (key, value) in of_kind(rows::ACCOUNT) {
        let Account { nonce, balance, code_hash } = rows::decode(&key, &value);
        let read = || rows.get(&rows::code_key(&code_hash)).unwrap_or_default().into();
        let code = codes.entry(code_hash).or_insert_with(read).clone();
        let entry = Entry { balance, nonce: U64::from(nonce), code, storage: BTreeMap::new() };
        alloc.insert(Address::from_slice(&key[1..]), entry);
    }
    for (key, value) in of_kind(rows::SLOT) {
        let (address, slot) = key[1..].split_at(20);
        let entry = alloc.entry(Address::from_slice(address)).or_default();
        entry.storage.insert(B256::from_slice(slot), B256::left_padding_from(&value));
    }
    portable(alloc)
}
