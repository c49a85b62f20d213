//! Lossless JSON encoding of amounts.
//!
//! Amounts have up to 64 bits. A client whose integers end at 2^53, such as JavaScript, would
//! display and pay a rounded amount. Responses therefore carry each amount twice, as a number and
//! as a string. Requests may use either form.

use std::{collections::BTreeMap, fmt};

use aether_ledger::{
    Address, Amount,
    tokens::{Call, Symbol},
};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, MapAccess, Visitor},
};
use serde_json::Value;
use utoipa::ToSchema;

/// An amount in a request.
#[derive(ToSchema)]
#[schema(as = Amount)]
#[expect(dead_code, reason = "only describes the schema that `Amount` accepts")]
#[serde(untagged)]
pub(crate) enum Given {
    /// A number. From JavaScript, this is exact only up to 2^53.
    Number(u64),
    /// A string holding an integer up to 18446744073709551615.
    Text(String),
}

pub(super) fn one<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    Amount::deserialize(from).map(|Amount(amount)| amount)
}

/// Deserializes amounts by address. A duplicate address is an error, so no amount is dropped.
pub(super) fn each<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<Address, u64>, D::Error> {
    from.deserialize_map(BalancesVisitor)
}

struct BalancesVisitor;

impl<'de> Visitor<'de> for BalancesVisitor {
    type Value = BTreeMap<Address, u64>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map from addresses to amounts")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut from: M) -> Result<Self::Value, M::Error> {
        let mut all = BTreeMap::new();
        while let Some((address, Amount(amount))) = from.next_entry()? {
            if all.insert(address, amount).is_some() {
                return Err(M::Error::custom(format!(
                    "duplicate address {address}: sum its amounts"
                )));
            }
        }
        Ok(all)
    }
}

/// Defines amounts that serialize as both a number and a string. A reader takes either.
macro_rules! number_and_text {
    ($($name:ident $schema:ident $text:ident: $doc:literal)*) => { $(
        pub(crate) mod $name {
            use super::*;

            #[derive(Serialize, Deserialize, ToSchema)]
            pub(crate) struct $schema {
                #[doc = $doc]
                $name: u64,
                /// The same amount as a string, which no client rounds.
                #[serde(default)]
                $text: String,
            }

            pub(crate) fn serialize<S: Serializer>(amount: &u64, to: S) -> Result<S::Ok, S::Error> {
                $schema { $name: *amount, $text: amount.to_string() }.serialize(to)
            }

            pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
                $schema::deserialize(from).map(|fields| fields.$name)
            }
        }
    )* };
}

number_and_text! {
    amount LedgerAmount amount_text: "The amount."
    coins LedgerCoins coins_text: "The balance, in coins."
    fee LedgerFee fee_text: "A transaction's fee, or the minimum fee, in coins."
    fee_per_byte LedgerFeePerByte fee_per_byte_text: "The additional fee per byte."
    fee_per_work LedgerFeePerWork fee_per_work_text: "The fee per unit of work."
}

pub(crate) mod tokens {
    use super::*;

    #[derive(Serialize, Deserialize, ToSchema)]
    pub(crate) struct LedgerTokens {
        /// The balance of each token.
        #[schema(value_type = BTreeMap<String, u64>)]
        tokens: BTreeMap<Symbol, u64>,
        /// The same balances as strings, which no client rounds.
        #[serde(default)]
        tokens_text: BTreeMap<String, String>,
    }

    pub(crate) fn serialize<S: Serializer>(
        tokens: &BTreeMap<Symbol, u64>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let text = tokens.iter().map(|(token, amount)| (token.to_string(), amount.to_string()));
        LedgerTokens { tokens: tokens.clone(), tokens_text: text.collect() }.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<BTreeMap<Symbol, u64>, D::Error> {
        LedgerTokens::deserialize(from).map(|fields| fields.tokens)
    }
}

pub(crate) mod call {
    use super::*;

    #[derive(Serialize, Deserialize, ToSchema)]
    pub(crate) struct LedgerCalled {
        /// The call, in the format of `aether ledger call`; `null` if this release can't decode it.
        #[schema(value_type = Object)]
        call: Option<Call>,
        /// The same call with string amounts, which no client rounds. Also valid as input.
        #[serde(default)]
        #[schema(value_type = Object)]
        call_text: Value,
    }

    pub(crate) fn serialize<S: Serializer>(call: &Option<Call>, to: S) -> Result<S::Ok, S::Error> {
        let written = serde_json::to_value(call).map_err(serde::ser::Error::custom)?;
        let call_text = match call {
            // An upgrade's numbers aren't amounts.
            Some(Call::Upgrade(_)) => written,
            _ => stringify(written),
        };
        LedgerCalled { call: call.clone(), call_text }.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Call>, D::Error> {
        LedgerCalled::deserialize(from).map(|fields| fields.call)
    }

    fn stringify(value: Value) -> Value {
        match value {
            Value::Number(number) => Value::String(number.to_string()),
            Value::Array(all) => all.into_iter().map(stringify).collect(),
            Value::Object(all) => {
                all.into_iter().map(|(key, value)| (key, stringify(value))).collect()
            }
            other => other,
        }
    }
}
