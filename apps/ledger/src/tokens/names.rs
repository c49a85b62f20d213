//! Names for accounts.

use aether_ledger_client::Address;
use serde::{Deserialize, Serialize};

use super::Refusal;
use crate::host::Host;

/// The maximum name length, in bytes.
pub const MAX_NAME: usize = 64;

/// The target and the owner of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRecord {
    /// The account that the name resolves to.
    pub account: Address,
    /// The account that may change the record.
    pub owner: Address,
}

impl NameRecord {
    /// Returns a name's row key, for a [proof](crate::row_key) of its CBOR value or its absence.
    pub fn row(name: &str) -> Vec<u8> {
        [b"n", name.as_bytes()].concat()
    }
}

pub(super) fn name(
    host: &mut Host<'_>,
    name: String,
    named: Option<NameRecord>,
) -> Result<(), Refusal> {
    let is_letter = |one: char| one.is_ascii_lowercase() || one.is_ascii_digit();
    let is_name = (3..=MAX_NAME).contains(&name.len())
        && name.starts_with(is_letter)
        && name.chars().all(|one| is_letter(one) || one == '.' || one == '-');
    if !is_name {
        return Err(Refusal::Name { name });
    }
    let row = NameRecord::row(&name);
    let before: Option<NameRecord> = host.read(&row);
    if let Some(NameRecord { owner, .. }) = before.filter(|before| before.owner != *host.sender()) {
        return Err(Refusal::Owner { name, owner });
    }
    match named {
        Some(named) => host.write(&row, &named),
        None => host.remove(&row),
    }
    Ok(())
}
