//! The one parser for each kind of value that people type, for commands, settings and routes.
//!
//! A parser ignores what copying adds around a value, takes the spellings that have one meaning,
//! and refuses the others with their cause. Names, keys and content are never changed.

mod addresses;
mod ids;
mod numbers;
#[cfg(test)]
mod tests;
mod text;
mod units;

pub use self::{
    addresses::{ip, multiaddress, socket},
    ids::{hash, hex_id, peer, respelled_id, ticket},
    numbers::{Whole, count, decimal, number, or_none, truth, within},
    text::{content, decode, json, lowercase, trim, trimmed},
    units::{capacity, duration, has_bare_months, lacks_unit, seconds, size},
};
