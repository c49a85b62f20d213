//! Hashes, peer ids and tickets.

use aether_core::Hash;
use aether_mesh::PeerId;

use super::{text::is_blank, trim};

/// Returns a hexadecimal id as the program prints it: in lower case, and without `0x`. Other text
/// is only trimmed, for the error of whoever looks it up.
pub fn hex_id(text: &str) -> String {
    let text = trim(text);
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")).unwrap_or(text);
    match !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        true => digits.to_ascii_lowercase(),
        false => text.to_owned(),
    }
}

/// Parses a hash, an id or a key of 32 bytes. The error omits the text, which may be a secret.
pub fn hash(text: &str) -> Result<Hash, String> {
    let digits = hex_id(text);
    digits.parse().map_err(|_| match digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        false => "expected 64 hex digits, but found other characters".to_owned(),
        true => format!("expected 64 hex digits, but found {}", digits.len()),
    })
}

/// Returns the id that a name stands for, if it is an id in another spelling than the printed one.
pub fn respelled_id(id_or_name: &str) -> Option<String> {
    let id = (id_or_name.len() >= 2 * Hash::LEN).then(|| hex_id(id_or_name))?;
    (id != id_or_name && id.parse::<Hash>().is_ok()).then_some(id)
}

/// Parses a node's id, alone or at the end of its address.
pub fn peer(text: &str) -> Result<PeerId, &'static str> {
    const START: &str = "12D3KooW";
    const LENGTH: usize = 52;
    const HASHED_LENGTH: usize = 46;
    let text = trim(text);
    let id = text.rsplit_once("/p2p/").map_or(text, |(_, id)| id);
    // The start of an id can be a valid id too, but that of no key.
    let is_cut = id.len() < if id.starts_with(START) { LENGTH } else { HASHED_LENGTH };
    id.parse().ok().filter(|_| !is_cut).ok_or_else(|| match id.get(..START.len()) {
        Some(start) if start != START && start.eq_ignore_ascii_case(START) => {
            "capitals matter in a peer id: copy it as `aether peers` lists it"
        }
        _ => "expected a whole peer id such as 12D3KooW…, as `aether peers` lists",
    })
}

/// Returns a ticket, invite or token without the line breaks that mail and terminals add.
pub fn ticket(text: &str) -> String {
    trim(text).replace(is_blank, "")
}
