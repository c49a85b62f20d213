//! The hash that is signed for typed data (EIP-712).

use std::collections::{BTreeMap, BTreeSet};

use alloy_primitives::{Address, B256, Bytes, I256, Keccak256, U256, keccak256};
use serde::Deserialize;
use serde_json::Value;

const DOMAIN: &str = "EIP712Domain";
/// The fields that a domain may have, in their order.
const DOMAIN_FIELDS: [(&str, &str); 5] = [
    ("name", "string"),
    ("version", "string"),
    ("chainId", "uint256"),
    ("verifyingContract", "address"),
    ("salt", "bytes32"),
];
const MAX_TYPES: usize = 128;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TypedData {
    types: BTreeMap<String, Vec<Field>>,
    primary_type: String,
    #[serde(default)]
    domain: serde_json::Map<String, Value>,
    #[serde(default)]
    message: Value,
    #[serde(skip)]
    type_hashes: BTreeMap<String, B256>,
}

#[derive(Debug, Deserialize)]
struct Field {
    name: String,
    #[serde(rename = "type")]
    kind: String,
}

impl TypedData {
    pub(crate) fn hash(mut self) -> Result<B256, String> {
        if self.types.len() > MAX_TYPES {
            return Err(format!("{} types, the limit is {MAX_TYPES}", self.types.len()));
        }
        let domain = Value::Object(std::mem::take(&mut self.domain));
        let present = DOMAIN_FIELDS.into_iter().filter(|(name, _)| !domain[name].is_null());
        let fields = present.map(|(name, kind)| Field { name: name.into(), kind: kind.into() });
        self.types.entry(DOMAIN.to_owned()).or_insert_with(|| fields.collect());
        for (name, fields) in &self.types {
            // A value would be hashed twice, at each level.
            if BTreeSet::from_iter(fields.iter().map(|field| &field.name)).len() < fields.len() {
                return Err(format!("two fields of {name} have the same name"));
            }
            self.type_hashes.insert(name.clone(), self.type_hash(name));
        }
        let mut hasher = Keccak256::new();
        hasher.update([0x19, 0x01]);
        hasher.update(self.word(DOMAIN, &domain)?);
        if self.primary_type != DOMAIN {
            hasher.update(self.word(&self.primary_type, &self.message)?);
        }
        Ok(hasher.finalize())
    }

    /// Hashes the definition of a struct, and then those that it refers to, by name.
    fn type_hash(&self, name: &str) -> B256 {
        let mut others = BTreeSet::new();
        let mut open = vec![name];
        while let Some(next) = open.pop() {
            for field in &self.types[next] {
                let inner = field.kind.split('[').next().unwrap_or_default();
                if inner != name && self.types.contains_key(inner) && others.insert(inner) {
                    open.push(inner);
                }
            }
        }
        let mut hasher = Keccak256::new();
        for name in [name].into_iter().chain(others) {
            let fields = self.types[name].iter().map(|one| format!("{} {}", one.kind, one.name));
            hasher.update(format!("{name}({})", fields.collect::<Vec<_>>().join(",")));
        }
        hasher.finalize()
    }

    /// Returns the word that stands for a value.
    fn word(&self, kind: &str, value: &Value) -> Result<B256, String> {
        let invalid = || format!("{value} is no {kind}");
        let mut hasher = Keccak256::new();
        if let Some((inner, len)) = kind.strip_suffix(']').and_then(|rest| rest.rsplit_once('[')) {
            let fits = |all: &&Vec<Value>| len.is_empty() || len.parse() == Ok(all.len());
            for element in value.as_array().filter(fits).ok_or_else(invalid)? {
                hasher.update(self.word(inner, element)?);
            }
        } else if let Some(fields) = self.types.get(kind) {
            hasher.update(self.type_hashes[kind]);
            for Field { name, kind: inner } in fields {
                let member = value.get(name).ok_or_else(|| format!("{kind} lacks {name}"))?;
                hasher.update(self.word(inner, member)?);
            }
        } else {
            return plain_word(kind, value).ok_or_else(invalid);
        }
        Ok(hasher.finalize())
    }
}

/// Returns the word for a value that is no array and no struct.
fn plain_word(kind: &str, value: &Value) -> Option<B256> {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let name = kind.trim_end_matches(|last: char| last.is_ascii_digit());
    Some(match (name, kind[name.len()..].parse::<u32>().ok()) {
        ("string", None) => keccak256(value.as_str()?),
        ("bool", None) => B256::with_last_byte(text.parse::<bool>().ok()?.into()),
        ("address", None) => text.parse::<Address>().ok()?.into_word(),
        ("bytes", None) => keccak256(value.as_str()?.parse::<Bytes>().ok()?),
        ("bytes", Some(size @ 1..=32)) => {
            let bytes = value.as_str()?.parse::<Bytes>().ok();
            B256::right_padding_from(&bytes.filter(|bytes| bytes.len() == size as usize)?)
        }
        ("uint", Some(bits @ 8..=256)) => {
            text.parse::<U256>().ok().filter(|number| number.bit_len() <= bits as usize)?.into()
        }
        ("int", Some(bits @ 8..=256)) => {
            text.parse::<I256>().ok().filter(|number| number.bits() <= bits)?.into_raw().into()
        }
        _ => return None,
    })
}
