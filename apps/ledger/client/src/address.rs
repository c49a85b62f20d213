//! Account addresses and the signer sets they are derived from.

use std::{fmt, str::FromStr};

use aether_core::{
    Domain, PublicKey,
    wire::{Reader, WireError, Writer},
};
use bech32::{Bech32m, Hrp, primitives::decode::CheckedHrpstring};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::octets;

const ADDRESS: Domain = Domain::new("aether 2026-12 ledger address v1");
const APPLICATION: Domain = Domain::new("aether 2026-12 ledger application address v1");
/// The human-readable prefix of an address.
const PREFIX: Hrp = Hrp::parse_unchecked("aeth");

/// An account address: the hash of the account's [signers](Signers). Accounts therefore need no
/// registration, and an unused address can receive funds.
///
/// The text form is Bech32m (BIP 350) with the prefix `aeth`. Its checksum catches a mistyped
/// address before funds are sent to it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address([u8; 32]);

impl Address {
    /// Returns the address of a keyless account, whose funds only the application can move.
    pub fn of_application(name: &str) -> Self {
        Self(*APPLICATION.hash(name.as_bytes()).as_bytes())
    }

    /// Whether funds sent to this address are lost because no key can exist for it. Examples are
    /// the escrow account and an address of 32 zero bytes.
    pub fn is_lost(&self) -> bool {
        let own = ["escrow", "stakes", "lost stakes"];
        let is_made_up = self.0.iter().all(|byte| *byte == self.0[0]);
        is_made_up || own.iter().any(|name| *self == Self::of_application(name))
    }

    /// Creates an address from its raw bytes.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the raw bytes.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        bech32::encode_lower_to_fmt::<Bech32m, _>(f, PREFIX, &self.0).map_err(|_| fmt::Error)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let read = CheckedHrpstring::new::<Bech32m>(text).map_err(|_| AddressError::Mistyped)?;
        if read.hrp() != PREFIX {
            return Err(AddressError::Other);
        }
        let bytes: Vec<u8> = read.byte_iter().collect();
        let address = bytes.try_into().map(Self).map_err(|_| AddressError::Other)?;
        // The padding bits of the last character must be zero, so that the text is canonical.
        match address.to_string().eq_ignore_ascii_case(text) {
            true => Ok(address),
            false => Err(AddressError::Mistyped),
        }
    }
}

impl Serialize for Address {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.collect_str(self) } else { to.serialize_bytes(&self.0) }
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            return String::deserialize(from)?.parse().map_err(D::Error::custom);
        }
        let bytes = octets::deserialize(from)?;
        bytes
            .try_into()
            .map(Self)
            .map_err(|_| D::Error::custom("invalid address: expected 32 bytes"))
    }
}

/// An error parsing an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The checksum does not match.
    #[error("invalid or mistyped address: copy it again")]
    Mistyped,
    /// The text is valid Bech32m, but not an account address.
    #[error("not an account address: account addresses begin with aeth1")]
    Other,
}

/// The keys that may sign for an account, and the number of signatures required.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 1 | threshold | 1 to the number of keys |
/// | 1 | number of keys | at most 16 |
/// | 32 each | keys | ascending |
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Signers {
    needed: u8,
    keys: Vec<PublicKey>,
}

impl Signers {
    /// The maximum number of keys per account.
    pub const MAX: usize = 16;

    /// Creates a signer set with a single key.
    pub fn one(key: PublicKey) -> Self {
        Self { needed: 1, keys: vec![key] }
    }

    /// Creates a signer set that requires `needed` of `keys`, given in any order.
    ///
    /// # Errors
    /// `needed` is zero or exceeds the number of keys, or keys are repeated or too many.
    pub fn new(
        needed: u8,
        keys: impl IntoIterator<Item = PublicKey>,
    ) -> Result<Self, SignersError> {
        let mut keys: Vec<PublicKey> = keys.into_iter().collect();
        keys.sort_unstable();
        let signers = Self { needed, keys };
        signers.check()?;
        Ok(signers)
    }

    fn check(&self) -> Result<(), SignersError> {
        let count = self.keys.len();
        if count > Self::MAX || self.needed == 0 || usize::from(self.needed) > count {
            return Err(SignersError::Count);
        }
        if self.keys.windows(2).any(|pair| pair[0] >= pair[1]) {
            return Err(SignersError::Order);
        }
        Ok(())
    }

    /// Returns the account's address.
    pub fn address(&self) -> Address {
        let mut writer = Writer::with_capacity(2 + 32 * self.keys.len());
        self.write(&mut writer);
        Address(*ADDRESS.hash(&writer.finish()).as_bytes())
    }

    /// Returns the number of signatures required.
    pub const fn needed(&self) -> u8 {
        self.needed
    }

    /// Returns the keys in ascending order.
    pub fn keys(&self) -> &[PublicKey] {
        &self.keys
    }

    pub(crate) fn write(&self, writer: &mut Writer) {
        writer
            .u8(self.needed)
            .u8(u8::try_from(self.keys.len()).expect("an account has at most 16 keys"));
        for key in &self.keys {
            writer.array(key.as_bytes());
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, SignersError> {
        let (needed, count) = (reader.u8()?, reader.u8()?);
        let keys = (0..count).map(|_| Ok(PublicKey::from_bytes(reader.array()?)));
        let signers = Self { needed, keys: keys.collect::<Result<_, WireError>>()? };
        signers.check()?;
        Ok(signers)
    }
}

/// An error creating or decoding a signer set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignersError {
    /// The threshold or the number of keys is out of range.
    #[error("invalid signers: expected 1 to 16 keys, and a threshold from 1 to the number of keys")]
    Count,
    /// A key is repeated, or the keys are not sorted.
    #[error("invalid signers: keys are repeated or out of order")]
    Order,
    /// The input is truncated.
    #[error("malformed list of signers")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;
    use bech32::{ByteIterExt as _, Fe32, Fe32IterExt as _};

    use super::*;

    fn key(seed: u8) -> PublicKey {
        SecretKey::from_bytes([seed; 32]).public()
    }

    #[test]
    fn a_mistyped_address_is_no_address() {
        let address = Signers::one(key(1)).address();
        let text = address.to_string();
        assert!(text.starts_with("aeth1"), "{text}");
        assert_eq!(text.parse(), Ok(address));
        for (at, old) in text.char_indices() {
            let other = if old == 'q' { 'p' } else { 'q' };
            let mistyped = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            assert!(mistyped.parse::<Address>().is_err(), "{mistyped}");
        }
        let other = bech32::encode::<Bech32m>(Hrp::parse("bc").unwrap(), &[7; 32]).unwrap();
        assert_eq!(other.parse::<Address>(), Err(AddressError::Other));
    }

    /// 32 bytes leave four padding bits in the last character.
    #[test]
    fn an_address_has_one_spelling() {
        let address = Signers::one(key(1)).address();
        let digits: Vec<Fe32> = address.as_bytes().iter().copied().bytes_to_fes().collect();
        let spell = |filled: u8| -> String {
            let mut digits = digits.clone();
            let last = digits.pop().unwrap();
            digits.push(Fe32::try_from(last.to_u8() | filled).unwrap());
            digits.into_iter().with_checksum::<Bech32m>(&PREFIX).chars().collect()
        };
        assert_eq!(spell(0).parse(), Ok(address));
        assert_eq!(spell(0).to_uppercase().parse(), Ok(address));
        for filled in 1..16 {
            assert_eq!(spell(filled).parse::<Address>(), Err(AddressError::Mistyped), "{filled}");
        }
    }

    #[test]
    fn an_address_says_who_has_to_sign() {
        let keys = [key(1), key(2), key(3)];
        let two = Signers::new(2, keys).unwrap();
        assert_eq!(two, Signers::new(2, [keys[2], keys[0], keys[1]]).unwrap());
        assert_ne!(two.address(), Signers::new(3, keys).unwrap().address());
        assert_ne!(two.address(), Signers::new(2, [key(1), key(2), key(4)]).unwrap().address());
        assert_eq!(Signers::new(1, [key(1)]).unwrap(), Signers::one(key(1)));
        for (needed, keys) in [(0, &keys[..]), (4, &keys), (1, &[]), (1, &[key(1); 17])] {
            assert_eq!(Signers::new(needed, keys.to_vec()), Err(SignersError::Count), "{needed}");
        }
        assert_eq!(Signers::new(1, [key(1), key(1)]), Err(SignersError::Order));
    }
}
