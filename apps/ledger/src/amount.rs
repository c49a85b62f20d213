//! Deserialization of amounts from numbers or strings.

use std::fmt;

use aether_ledger_client::Address;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{Error, Visitor},
};

/// An amount of coins or tokens. Human-readable formats such as JSON accept a number or a string,
/// because JavaScript's numbers are exact only up to 2^53.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct Amount(pub u64);

impl<'de> Deserialize<'de> for Amount {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // The wire format has a single representation.
        match from.is_human_readable() {
            true => from.deserialize_any(AmountVisitor).map(Self),
            false => u64::deserialize(from).map(Self),
        }
    }
}

struct AmountVisitor;

impl Visitor<'_> for AmountVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an integer from 0 to 18446744073709551615, as a number or a string")
    }

    fn visit_u64<E: Error>(self, amount: u64) -> Result<u64, E> {
        Ok(amount)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        let is_number = text.bytes().all(|digit| digit.is_ascii_digit());
        let amount = text.parse().ok().filter(|_| is_number);
        amount.ok_or_else(|| E::invalid_value(serde::de::Unexpected::Str(text), &self))
    }
}

/// Deserializes a `u64` field as an amount.
pub(crate) fn one<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    Amount::deserialize(from).map(|Amount(amount)| amount)
}

/// Deserializes a list of payees and their amounts.
pub(crate) fn each<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<(Address, u64)>, D::Error> {
    let to = Vec::<(Address, Amount)>::deserialize(from)?;
    Ok(to.into_iter().map(|(address, Amount(amount))| (address, amount)).collect())
}
