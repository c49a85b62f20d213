//! Lists of a ledger's names, tokens and open escrows, a page at a time.

use aether_consensus::View;
use aether_core::Hash;
use aether_ledger_client::{TransactionId, row_key};
use serde::de::DeserializeOwned;

use super::{Escrow, NameRecord, Symbol, Token};

/// Returns up to `most` names that follow `after`, in ascending order.
pub fn names(view: &View<'_>, after: Option<&str>, most: usize) -> Vec<(String, NameRecord)> {
    let name = |key: &[u8]| String::from_utf8(key.to_vec()).ok();
    page(view, b'n', after.map(NameRecord::row), most, name)
}

/// Returns up to `most` tokens whose symbols follow `after`, in ascending order.
pub fn tokens(view: &View<'_>, after: Option<&Symbol>, most: usize) -> Vec<(Symbol, Token)> {
    page(view, b't', after.map(Token::row), most, |key| str::from_utf8(key).ok()?.parse().ok())
}

/// Returns up to `most` unsettled escrows whose ids follow `after`, in ascending order.
pub fn escrows(
    view: &View<'_>,
    after: Option<&TransactionId>,
    most: usize,
) -> Vec<(TransactionId, Escrow)> {
    let id = |key: &[u8]| Some(TransactionId(Hash::from_bytes(key.try_into().ok()?)));
    page(view, b'e', after.map(Escrow::row), most, id)
}

/// Decodes the rows whose keys begin with `kind`, and follow the row `after`.
fn page<K, V: DeserializeOwned>(
    view: &View<'_>,
    kind: u8,
    after: Option<Vec<u8>>,
    most: usize,
    decode_key: impl Fn(&[u8]) -> Option<K>,
) -> Vec<(K, V)> {
    let prefix = row_key(&[kind]);
    // A key's successor is the key followed by a zero byte.
    let from = after.map_or_else(|| prefix.clone(), |row| [row_key(&row), vec![0]].concat());
    let below = row_key(&[kind + 1]);
    let decode = |(key, value): (Vec<u8>, Vec<u8>)| {
        Some((decode_key(&key[prefix.len()..])?, ciborium::from_reader(&value[..]).ok()?))
    };
    view.range(&from[..]..&below[..]).filter_map(decode).take(most).collect()
}
