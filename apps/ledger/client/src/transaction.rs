//! Transactions and their encoding.

mod batch;

use std::fmt;

use aether_core::{
    Domain, Hash, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError, Writer},
};
use aether_light::GroupId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

pub use self::batch::Batch;
use crate::{
    address::{Address, Signers, SignersError},
    octets,
};

const TRANSACTION: Domain = Domain::new("aether 2026-12 ledger transaction v1");

/// The maximum encoded length of a call, in bytes.
pub const MAX_CALL: usize = 32 << 10;

/// The lowest expiry value that encodes a request id. Read as a timestamp, it is 292 million years
/// in the future.
pub(crate) const FIRST_ID: u64 = 1 << 63;

/// A transaction id: the hash of the chain id and the transaction without its signatures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TransactionId(#[serde(with = "hash")] pub Hash);

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

mod hash {
    use aether_core::Hash;
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    use crate::octets;

    pub(super) fn serialize<S: Serializer>(hash: &Hash, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            to.collect_str(hash)
        } else {
            to.serialize_bytes(hash.as_bytes())
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Hash, D::Error> {
        if from.is_human_readable() {
            return String::deserialize(from)?.parse().map_err(D::Error::custom);
        }
        let bytes = octets::deserialize(from)?;
        let bytes =
            bytes.try_into().map_err(|_| D::Error::custom("invalid hash: expected 32 bytes"))?;
        Ok(Hash::from_bytes(bytes))
    }
}

/// A call from an account, signed by the account's keys.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 34 to 514 | [`Signers`] | |
/// | 4 | the first bytes of the chain's id | |
/// | 8 | nonce: the number of earlier transactions from the account | |
/// | 8 | fee | |
/// | 8 | expiry: the latest block time, in milliseconds since 1970 | 0: no expiry |
/// | 2 + n | the call, in CBOR | at most 32 KiB |
/// | 1, 64 each | a signer's index and signature | ascending, exactly the threshold |
///
/// Integers are big endian. Signatures cover the hash of the full chain id and all bytes before the
/// signatures. An expiry of 2⁶³ or more is never reached, and encodes a [request
/// id](Self::request).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The signer set of the sending account.
    pub signers: Signers,
    /// The first bytes of the chain id, to distinguish a wrong chain from a forged signature.
    pub chain: [u8; 4],
    /// The number of earlier transactions from the account.
    pub nonce: u64,
    /// The fee paid to the block's proposer.
    pub fee: u64,
    /// The latest block time at which the transaction is valid, or 0 for no expiry. Values of 2⁶³
    /// or more encode a [request id](Self::request).
    pub expires: u64,
    /// The application call, in CBOR.
    pub call: Vec<u8>,
    /// The signatures, each with the index of its key in the signer set.
    pub signatures: Vec<(u8, Signature)>,
}

impl Transaction {
    /// Creates a transaction with no fee, expiry or signatures.
    ///
    /// # Errors
    /// The call is too long.
    ///
    /// # Panics
    /// If the call can't be encoded, which is an application bug.
    pub fn new(
        chain: &GroupId,
        signers: Signers,
        nonce: u64,
        call: &impl Serialize,
    ) -> Result<Self, CallTooLong> {
        let mut bytes = Vec::new();
        ciborium::into_writer(call, &mut bytes).expect("failed to encode the call as CBOR");
        if bytes.len() > MAX_CALL {
            return Err(CallTooLong { len: bytes.len() });
        }
        let (chain, signatures) = (chain_prefix(chain), Vec::new());
        Ok(Self { signers, chain, nonce, fee: 0, expires: 0, call: bytes, signatures })
    }

    /// Returns the address of the sending account.
    pub fn sender(&self) -> Address {
        self.signers.address()
    }

    /// Returns the transaction's id on `chain`.
    pub fn id(&self, chain: &GroupId) -> TransactionId {
        let mut writer = Writer::with_capacity(128 + self.call.len());
        writer.array(chain.as_hash().as_bytes());
        self.write_unsigned(&mut writer);
        TransactionId(TRANSACTION.hash(&writer.finish()))
    }

    /// Signs with `key`, unless the threshold is met or that key has signed. Returns whether the
    /// transaction is fully signed.
    ///
    /// # Errors
    /// The account has no such key.
    pub fn sign(&mut self, chain: &GroupId, key: &SecretKey) -> Result<bool, NoSigner> {
        if let Some(index) = self.unsigned_index(&key.public())? {
            self.add_signature(index, key.sign(&self.id(chain).0));
        }
        Ok(self.is_fully_signed())
    }

    pub(crate) fn is_fully_signed(&self) -> bool {
        self.signatures.len() >= usize::from(self.signers.needed())
    }

    /// Returns a signer's index, or `None` if it has signed or the threshold is met.
    pub(crate) fn unsigned_index(&self, key: &PublicKey) -> Result<Option<u8>, NoSigner> {
        let index = self.signers.keys().binary_search(key).map_err(|_| NoSigner)?;
        let index = u8::try_from(index).expect("an account has at most 16 keys");
        let has_signed = self.signatures.iter().any(|(other, _)| *other == index);
        Ok((!has_signed && !self.is_fully_signed()).then_some(index))
    }

    pub(crate) fn add_signature(&mut self, index: u8, signature: Signature) {
        let at = self.signatures.partition_point(|(other, _)| *other < index);
        self.signatures.insert(at, (index, signature));
    }

    /// Verifies the chain and the required signatures, and returns the transaction id.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub fn verify(&self, chain: &GroupId) -> Result<TransactionId, Unsigned> {
        let id = self.id(chain);
        self.verify_with_id(chain, &id).map(|()| id)
    }

    /// Like `verify`, with the transaction id already computed.
    #[doc(hidden)]
    pub fn verify_with_id(&self, chain: &GroupId, id: &TransactionId) -> Result<(), Unsigned> {
        let mut batch = Batch::default();
        batch.add(self, chain, id)?;
        batch.verify()
    }

    /// Checks the chain and the number of signatures, and pairs each signature with its key. Does
    /// not verify the signatures.
    pub(crate) fn keyed_signatures(
        &self,
        chain: &GroupId,
    ) -> Result<Vec<(&PublicKey, &Signature)>, Unsigned> {
        if self.chain != chain_prefix(chain) {
            return Err(Unsigned::Chain);
        }
        if self.signatures.len() != usize::from(self.signers.needed())
            || self.signatures.windows(2).any(|pair| pair[0].0 >= pair[1].0)
        {
            return Err(Unsigned::Count);
        }
        let signed = self.signatures.iter().map(|(index, signature)| {
            let key = self.signers.keys().get(usize::from(*index));
            key.map(|key| (key, signature)).ok_or(Unsigned::Signature)
        });
        signed.collect()
    }

    /// Whether the transaction has a request id.
    pub const fn is_request(&self) -> bool {
        self.expires >= FIRST_ID
    }

    /// Returns the encoded length of the fully signed transaction, in bytes.
    pub fn signed_len(&self) -> usize {
        let keys = self.signers.keys().len();
        32 + self.call.len() + 32 * keys + 65 * usize::from(self.signers.needed())
    }

    fn write_unsigned(&self, writer: &mut Writer) {
        self.signers.write(writer);
        writer.array(&self.chain).u64(self.nonce).u64(self.fee).u64(self.expires);
        writer.bytes16(&self.call);
    }

    /// Returns the encoding described in the table above.
    ///
    /// # Panics
    /// If the call is longer than 64 KiB.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(256 + self.call.len());
        self.write_unsigned(&mut writer);
        for (index, signature) in &self.signatures {
            writer.u8(*index).array(signature.as_bytes());
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else. Does not verify the
    /// signatures.
    ///
    /// # Errors
    /// The input is malformed, or a length is out of bounds.
    pub fn decode(bytes: &[u8]) -> Result<Self, TransactionError> {
        let mut reader = Reader::new(bytes);
        let mut transaction = Self::read_unsigned(&mut reader)?;
        let signature = |_| Ok((reader.u8()?, Signature::from_bytes(reader.array()?)));
        let signatures = (0..transaction.signers.needed()).map(signature);
        transaction.signatures = signatures.collect::<Result<_, WireError>>()?;
        reader.end()?;
        Ok(transaction)
    }

    /// Encodes the transaction without its signatures, as it is presented to a signer.
    ///
    /// # Panics
    /// As [`encode`](Self::encode).
    pub fn encode_unsigned(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(128 + self.call.len());
        self.write_unsigned(&mut writer);
        writer.finish()
    }

    /// Decodes the output of [`encode_unsigned`](Self::encode_unsigned), rejecting anything else.
    ///
    /// # Errors
    /// As for [`decode`](Self::decode).
    pub fn decode_unsigned(bytes: &[u8]) -> Result<Self, TransactionError> {
        let mut reader = Reader::new(bytes);
        let transaction = Self::read_unsigned(&mut reader)?;
        reader.end()?;
        Ok(transaction)
    }

    fn read_unsigned(reader: &mut Reader<'_>) -> Result<Self, TransactionError> {
        let signers = Signers::read(reader)?;
        let chain = reader.array()?;
        let (nonce, fee, expires) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let call = reader.bytes16(MAX_CALL)?.to_vec();
        Ok(Self { signers, chain, nonce, fee, expires, call, signatures: Vec::new() })
    }
}

fn chain_prefix(chain: &GroupId) -> [u8; 4] {
    *chain.as_hash().as_bytes().first_chunk().expect("a hash has 32 bytes")
}

impl Serialize for Transaction {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.encode())
    }
}

impl<'de> Deserialize<'de> for Transaction {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::decode(&octets::deserialize(from)?).map_err(D::Error::custom)
    }
}

/// The error returned when a call exceeds the size limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("call too large: {len} bytes, the limit is 32,768")]
pub struct CallTooLong {
    /// The call's length in bytes.
    pub len: usize,
}

/// The error returned when a key is not one of the account's signers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the key is not one of the account's signers")]
pub struct NoSigner;

/// The reason a transaction is not validly signed by its account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsigned {
    /// The transaction is for another chain.
    #[error("the transaction was signed for another chain")]
    Chain,
    /// The signatures are too few, too many, or out of order.
    #[error(
        "wrong number or order of signatures: the transaction needs exactly as many as the \
         account's threshold"
    )]
    Count,
    /// A signature does not match the transaction and its key.
    #[error("invalid signature on the transaction")]
    Signature,
}

/// An error decoding a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The signer set is invalid.
    #[error(transparent)]
    Signers(#[from] SignersError),
    /// The input is malformed, or the call is too long.
    #[error("malformed transaction")]
    Torn(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn chain(byte: u8) -> GroupId {
        GroupId::from_hash(Hash::from_bytes([byte; 32]))
    }

    fn key(seed: u8) -> SecretKey {
        SecretKey::from_bytes([seed; 32])
    }

    fn signed() -> Transaction {
        let signers = Signers::new(2, [1, 2, 3].map(|seed| key(seed).public())).unwrap();
        let mut transaction = Transaction::new(&chain(1), signers, 7, &"tea").unwrap();
        assert_eq!(transaction.sign(&chain(1), &key(4)), Err(NoSigner));
        assert_eq!(transaction.sign(&chain(1), &key(3)), Ok(false));
        assert_eq!(transaction.sign(&chain(1), &key(3)), Ok(false), "nobody signs for two");
        assert_eq!(transaction.sign(&chain(1), &key(1)), Ok(true));
        transaction
    }

    #[test]
    fn altering_any_byte_breaks_a_transaction() {
        let transaction = signed();
        assert_eq!(transaction.verify(&chain(1)), Ok(transaction.id(&chain(1))));
        assert_eq!(transaction.verify(&chain(2)), Err(Unsigned::Chain));
        let mut twin = [1; 32];
        twin[31] = 2;
        let twin = GroupId::from_hash(Hash::from_bytes(twin));
        assert_eq!(transaction.verify(&twin), Err(Unsigned::Signature), "an id that begins alike");
        let bytes = transaction.encode();
        assert_eq!(bytes.len(), transaction.signed_len());
        assert_eq!(Transaction::decode(&bytes), Ok(transaction));
        for at in 0..bytes.len() {
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            let read = Transaction::decode(&altered);
            assert!(!read.is_ok_and(|it| it.verify(&chain(1)).is_ok()), "byte {at}");
            assert!(Transaction::decode(&bytes[..at]).is_err(), "{at} bytes");
        }
    }

    #[test]
    fn a_call_that_is_too_long_is_refused() {
        let signers = Signers::one(key(1).public());
        let of = |len| Transaction::new(&chain(1), signers.clone(), 0, &"x".repeat(len));
        assert!(of(MAX_CALL - 3).is_ok());
        assert_eq!(of(MAX_CALL), Err(CallTooLong { len: MAX_CALL + 3 }));
    }

    #[test]
    fn each_signer_counts_once() {
        let transaction = signed();
        let of = |signatures: &[(u8, Signature)]| Transaction {
            signatures: signatures.to_vec(),
            ..transaction.clone()
        };
        let (one, other) = (transaction.signatures[0], transaction.signatures[1]);
        for few in [&[one][..], &[one, one], &[other, one], &[one, other, other]] {
            assert_eq!(of(few).verify(&chain(1)), Err(Unsigned::Count));
        }
        let stranger = (9, other.1);
        assert_eq!(of(&[one, stranger]).verify(&chain(1)), Err(Unsigned::Signature));
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            if let Ok(transaction) = Transaction::decode(&bytes) {
                prop_assert_eq!(transaction.encode(), bytes);
            }
        }
    }
}
