//! An imported state on its way into a chain.
//!
//! A charter has room only for a hash. So the state is cut into parts, each of which names the hash
//! of the next, and [`ChainConfig::import`] names the first. Whoever submits them, only these parts
//! are accepted, in order. The genesis block follows the last.

use std::collections::BTreeMap;

use aether_consensus::{ReadRows, State};
use alloy_eips::eip2935::HISTORY_STORAGE_ADDRESS;
use alloy_primitives::{Address, B256, Bytes, KECCAK256_EMPTY, keccak256};
use alloy_rlp::{Encodable as _, RlpDecodable, RlpEncodable};

use crate::{
    config::ChainConfig,
    contracts::GOVERNANCE,
    decision::Right,
    rows::{self, Account},
    settings::list_slot,
};

/// The most bytes of rows in a part, unless it has only one.
const PART_SIZE: usize = 60_000;

/// The contracts whose code and storage belong to one chain. Only their balances are imported,
/// and the lists of senders and deployers.
pub(crate) const RESERVED: [Address; 2] = [GOVERNANCE, HISTORY_STORAGE_ADDRESS];

#[derive(RlpEncodable, RlpDecodable)]
struct Part {
    /// The hash of the next part, or zero after the last.
    next: B256,
    rows: Vec<Row>,
}

#[derive(RlpEncodable, RlpDecodable)]
struct Row {
    key: Bytes,
    value: Bytes,
}

impl Row {
    /// Whether this is an account, a slot or code, as execution could have written it.
    fn is_valid(&self) -> bool {
        let Some((&kind, name)) = self.key.split_first() else { return false };
        let is_reserved = RESERVED.iter().any(|address| name.starts_with(address.as_slice()));
        match (kind, name.len()) {
            (rows::ACCOUNT, 20) => alloy_rlp::decode_exact::<Account>(&self.value)
                .is_ok_and(|account| !is_reserved || account.code_hash == KECCAK256_EMPTY),
            (rows::SLOT, 52) => {
                let account = Address::from_slice(&name[32..]);
                let is_listing = [Right::Send, Right::Deploy].into_iter().any(|right| {
                    self.key[..] == rows::slot_key(&GOVERNANCE, list_slot(right, account))[..]
                });
                (!is_reserved || is_listing)
                    && matches!(self.value[..], [1..=255, ..])
                    && self.value.len() <= 32
            }
            _ => self.key[..] == rows::code_key(&keccak256(&self.value))[..],
        }
    }
}

/// Cuts rows into at least one part. Returns them in the order in which they are applied.
pub(crate) fn split(rows: BTreeMap<Vec<u8>, Vec<u8>>) -> Vec<Bytes> {
    let mut parts = Vec::new();
    let mut part = Part { next: B256::ZERO, rows: Vec::new() };
    let mut size = 0;
    for (key, value) in rows {
        let row = Row { key: key.into(), value: value.into() };
        if size + row.length() > PART_SIZE {
            let full = Bytes::from(alloy_rlp::encode(&part));
            part = Part { next: keccak256(&full), rows: Vec::new() };
            parts.push(full);
            size = 0;
        }
        size += row.length();
        part.rows.push(row);
    }
    parts.push(alloy_rlp::encode(part).into());
    parts.reverse();
    parts
}

/// Returns the hash of the part that the chain waits for, if any.
pub(crate) fn wanted(config: &ChainConfig, rows: &dyn ReadRows) -> Option<B256> {
    let first = config.import?;
    Some(rows::read(rows, rows::IMPORT).unwrap_or(first)).filter(|hash| !hash.is_zero())
}

/// Writes the rows of a part, if it is the next.
pub(crate) fn apply(
    config: &ChainConfig,
    bytes: &[u8],
    state: &mut State<'_>,
) -> Result<(), &'static str> {
    if wanted(config, state) != Some(keccak256(bytes)) {
        return Err("not the next part of the chain's genesis file");
    }
    let part = alloy_rlp::decode_exact::<Part>(bytes).ok();
    let part = part.filter(|part| part.rows.iter().all(Row::is_valid));
    let part = part.ok_or("the founder's genesis file is malformed: found the chain again")?;
    for Row { key, value } in part.rows {
        state.put(&key, value.into());
    }
    state.put(rows::IMPORT, alloy_rlp::encode(part.next));
    Ok(())
}

/// Adds an account that the chain starts with to the imported one, whose code has precedence.
pub(crate) fn merged(rows: &dyn ReadRows, address: &Address, own: Account) -> Account {
    let imported = rows::read(rows, &rows::account_key(address)).unwrap_or(Account::EMPTY);
    let gets_code = imported.code_hash == KECCAK256_EMPTY && own.code_hash != KECCAK256_EMPTY;
    let balance = imported.balance.saturating_add(own.balance);
    Account { balance, ..if gets_code { own } else { imported } }
}

#[cfg(test)]
mod tests {
    use alloy_primitives::U256;

    use super::*;

    #[test]
    fn a_founder_can_import_only_accounts_slots_and_code() {
        let code_hash = keccak256([1]);
        let contract = alloy_rlp::encode(Account { code_hash, ..Account::EMPTY });
        let slot = |address| rows::slot_key(&address, U256::ZERO);
        for (key, value, is_valid) in [
            (rows::account_key(&Address::ZERO), contract.clone(), true),
            (rows::account_key(&GOVERNANCE), contract, false),
            (rows::account_key(&Address::ZERO), vec![1], false),
            (slot(Address::ZERO), vec![1; 32], true),
            (slot(Address::ZERO), vec![1; 33], false),
            (slot(Address::ZERO), vec![0, 1], false),
            (slot(GOVERNANCE), vec![1], false),
            (rows::code_key(&code_hash), vec![1], true),
            (rows::code_key(&code_hash), vec![2], false),
            (rows::ELECTION.to_vec(), vec![1], false),
            (Vec::new(), Vec::new(), false),
        ] {
            let row = Row { key: key.into(), value: value.into() };
            assert_eq!(row.is_valid(), is_valid, "{} {}", row.key, row.value);
        }
    }
}
