//! The ids of jobs, nodes, keys and blobs, and their encoding.

use std::{fmt, str::FromStr};

use aether_core::{BlobId, Hash, PublicKey};
use aether_mesh::{PeerId, identity};
use minicbor::{Decode, Encode};

use crate::error::Error;

pub(crate) fn encode(value: &impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).expect("encoding to memory does not fail")
}

pub(crate) fn decode<T: for<'a> Decode<'a, ()>>(what: &str, bytes: &[u8]) -> Result<T, Error> {
    minicbor::decode(bytes).map_err(|error| {
        Error::Invalid(format!("malformed {what} ({error}): was it written by a newer release?"))
    })
}

/// Decodes a value, and checks that it survives being encoded again.
#[cfg(fuzzing)]
pub(crate) fn round_trip<T: Encode<()> + for<'a> Decode<'a, ()>>(data: &[u8]) -> Option<T> {
    let value = decode("value", data).ok()?;
    let bytes = encode(&value);
    assert_eq!(decode::<T>("value", &bytes).map(|again| encode(&again)), Ok(bytes));
    Some(value)
}

/// A job's random id, written as 12 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct JobId(#[cbor(n(0), with = "minicbor::bytes")] pub(crate) [u8; 6]);

impl JobId {
    pub(crate) fn random() -> Self {
        #[expect(clippy::disallowed_methods, reason = "only drivers make new jobs")]
        Self(rand::random())
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&data_encoding::HEXLOWER.encode(&self.0))
    }
}

impl FromStr for JobId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok();
        bytes.and_then(|bytes| bytes.try_into().ok()).map(Self).ok_or_else(|| {
            Error::Invalid(format!("invalid job id {text:?}: expected 12 hexadecimal digits"))
        })
    }
}

/// The public key of a person who signs jobs, written as 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(transparent)]
pub struct Key(#[cbor(n(0), with = "minicbor::bytes")] [u8; 32]);

impl From<PublicKey> for Key {
    fn from(key: PublicKey) -> Self {
        Self(*key.as_bytes())
    }
}

impl From<Key> for PublicKey {
    fn from(key: Key) -> Self {
        Self::from_bytes(key.0)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Hash::from_bytes(self.0).fmt(f)
    }
}

impl FromStr for Key {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let key = text.parse::<Hash>().ok().map(|hash| Self(*hash.as_bytes()));
        key.filter(|key| PublicKey::from(*key).check().is_ok()).ok_or_else(|| {
            Error::Invalid(format!(
                "invalid key {text:?}: expected the 64 digits that `aether job key` prints"
            ))
        })
    }
}

/// A node, written as its peer id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeId(PeerId);

impl From<PeerId> for NodeId {
    fn from(peer: PeerId) -> Self {
        Self(peer)
    }
}

impl From<PublicKey> for NodeId {
    fn from(key: PublicKey) -> Self {
        Self(identity::peer_id(&key))
    }
}

impl From<NodeId> for PeerId {
    fn from(node: NodeId) -> Self {
        node.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl<C> Encode<C> for NodeId {
    fn encode<W: minicbor::encode::Write>(
        &self,
        encoder: &mut minicbor::Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        encoder.bytes(&self.0.to_bytes())?.ok()
    }
}

impl<C> Decode<'_, C> for NodeId {
    fn decode(
        decoder: &mut minicbor::Decoder<'_>,
        _: &mut C,
    ) -> Result<Self, minicbor::decode::Error> {
        PeerId::from_bytes(decoder.bytes()?).map(Self).map_err(minicbor::decode::Error::message)
    }
}

/// Lists nodes for a message.
pub(crate) fn names<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

/// A blob's id and size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[rustfmt::skip]
pub struct Blob {
    #[cbor(n(0), with = "minicbor::bytes")] hash: [u8; 32],
    #[n(1)] size: u64,
}

impl Blob {
    /// Describes a blob.
    pub const fn new(id: BlobId, size: u64) -> Self {
        Self { hash: *id.as_bytes(), size }
    }

    /// Returns the hash of the content.
    pub const fn id(&self) -> BlobId {
        BlobId::from_bytes(self.hash)
    }

    /// Returns the size in bytes.
    pub const fn size(&self) -> u64 {
        self.size
    }
}
