//! The signed envelope: the wire format of topic messages.
//!
//! An envelope carries one author's messages, in order, on one topic. It is the unit of signing,
//! of gossip, of deduplication and of repair. Version 1, byte by byte, integers big endian:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 1 | version, 1 |
//! | 1 | 32 | author: Ed25519 public key |
//! | 33 | 8 | incarnation: identifies one run of the author's node and increases with each (milliseconds since the Unix epoch at its start) |
//! | 41 | 8 | number of this envelope, from 1, counted by author, incarnation and topic |
//! | 49 | 8 | number of its first message, from 1, counted likewise |
//! | 57 | 8 | time of sealing, milliseconds since the Unix epoch |
//! | 65 | n | payload: a CBOR sequence (RFC 8742) of one or more messages, at most 65,536 bytes |
//! | 65 + n | 64 | Ed25519 signature |
//!
//! The signature covers a 32-byte hash: BLAKE3 in key derivation mode, with the context `aether
//! 2026-11 envelope v1`. The hash input is the mesh id (32 bytes), the topic id (32 bytes) and all
//! bytes of the envelope before the signature. The topic id is a BLAKE3 hash in the same mode, with
//! the context `aether 2026-11 topic v1`, of the mesh id and the topic's name in UTF-8. The
//! gossipsub topic string is the first 20 bytes of the topic id in lower-case hexadecimal. The
//! gossipsub message id is the first 20 bytes of the BLAKE3 hash, with the context `aether 2026-11
//! gossip id v1`, of that topic string and the whole envelope.
//!
//! The encoding is canonical and verification is strict, so only the author can create a second
//! envelope with the same content.

use std::fmt;

use aether_core::{
    Domain, Hash, MeshId, PublicKey, SecretKey, Signature,
    wire::{Reader, WireError, Writer, count_cbor_sequence},
};
use bytes::Bytes;

pub use crate::common::proto::gossip::TopicId;

const ENVELOPE: Domain = Domain::new("aether 2026-11 envelope v1");
const GOSSIP_ID: Domain = Domain::new("aether 2026-11 gossip id v1");

const HEADER: usize = 65;

/// Size of an envelope without its payload, in bytes.
pub const OVERHEAD: usize = HEADER + Signature::LEN;

/// Maximum size of an envelope's payload, and thus of an encoded message, in bytes.
pub const MAX_PAYLOAD: usize = 64 * 1024;

/// Returns an envelope's gossipsub message id. It covers every byte, including the signature, so
/// that a forgery never has the id of the original.
pub fn gossip_id(gossip_name: &str, envelope: &[u8]) -> [u8; 20] {
    let hash = GOSSIP_ID.hasher().update(gossip_name.as_bytes()).update(envelope).finish();
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// A decoded envelope. Cheap to clone: the bytes are shared.
#[derive(Clone, PartialEq, Eq)]
pub struct Envelope {
    /// The signer.
    pub author: PublicKey,
    /// The incarnation of the author's node.
    pub incarnation: u64,
    /// The envelope's sequence number in the author's stream on the topic.
    pub number: u64,
    /// The sequence number of its first message.
    pub first: u64,
    /// The signing time by the author's clock, in milliseconds since the Unix epoch.
    pub time: u64,
    /// Number of messages in the envelope.
    pub count: u64,
    bytes: Bytes,
}

/// The header fields of a new envelope.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    /// See [`Envelope::incarnation`].
    pub incarnation: u64,
    /// See [`Envelope::number`].
    pub number: u64,
    /// See [`Envelope::first`].
    pub first: u64,
    /// See [`Envelope::time`].
    pub time: u64,
}

impl Envelope {
    /// Signs messages, already encoded as a CBOR sequence.
    ///
    /// # Panics
    /// Panics if the payload is empty, over [`MAX_PAYLOAD`] or malformed. The outbox prevents this.
    pub fn seal(
        key: &SecretKey,
        mesh: &MeshId,
        topic: &TopicId,
        header: Header,
        payload: &[u8],
    ) -> Self {
        assert!(
            !payload.is_empty() && payload.len() <= MAX_PAYLOAD,
            "the outbox limits the payload size"
        );
        let author = key.public();
        let mut writer = Writer::with_capacity(OVERHEAD + payload.len());
        writer.u8(1).array(author.as_bytes());
        writer.u64(header.incarnation).u64(header.number).u64(header.first).u64(header.time);
        writer.slice(payload);
        let signed = writer.finish();
        let signature = key.sign(&digest(mesh, topic, &signed));
        let mut bytes = signed;
        bytes.extend_from_slice(signature.as_bytes());
        Self::decode(bytes.into()).expect("a newly sealed envelope is well-formed")
    }

    /// Decodes an envelope without authenticating it; see [`verify`](Self::verify).
    pub fn decode(bytes: Bytes) -> Result<Self, EnvelopeError> {
        // Check the size before the version, since the limit applies to every release that uses
        // this topic name.
        if bytes.len() > OVERHEAD + MAX_PAYLOAD {
            return Err(EnvelopeError::TooLarge { len: bytes.len() - OVERHEAD });
        }
        let mut reader = Reader::new(&bytes);
        let version = reader.u8()?;
        if version != 1 {
            return Err(EnvelopeError::Version { version });
        }
        let author = PublicKey::from_bytes(reader.array()?);
        let (incarnation, number, first) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let time = reader.u64()?;
        let rest = reader.rest();
        let payload_len = rest.len().checked_sub(Signature::LEN).ok_or(WireError::TooShort)?;
        let count = count_cbor_sequence(&rest[..payload_len])? as u64;
        // The next envelope number and message number must not overflow either, since the receiver
        // advances to them.
        let followed = number.checked_add(1).and_then(|_| first.checked_add(count));
        if count == 0 || number == 0 || first == 0 || followed.is_none() {
            return Err(EnvelopeError::Empty);
        }
        Ok(Self { author, incarnation, number, first, time, count, bytes })
    }

    /// Verifies the author's signature for this mesh and topic. Takes about 60 µs.
    pub fn verify(
        &self,
        mesh: &MeshId,
        topic: &TopicId,
    ) -> Result<(), aether_core::InvalidSignature> {
        let (signed, signature) = self.bytes.split_at(self.bytes.len() - Signature::LEN);
        let signature = signature.try_into().expect("the split leaves 64 bytes");
        self.author.verify(&digest(mesh, topic, signed), &Signature::from_bytes(signature))
    }

    /// Returns the encoded envelope.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the messages, as a well-formed CBOR sequence.
    pub fn payload(&self) -> Bytes {
        self.bytes.slice(HEADER..self.bytes.len() - Signature::LEN)
    }
}

impl fmt::Debug for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:?}/{}/{} ({} messages)",
            self.author, self.incarnation, self.number, self.count
        )
    }
}

fn digest(mesh: &MeshId, topic: &TopicId, signed: &[u8]) -> Hash {
    let mut hasher = ENVELOPE.hasher();
    hasher.update(mesh.as_hash().as_ref()).update(topic.as_hash().as_ref()).update(signed);
    hasher.finish()
}

/// An error decoding an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EnvelopeError {
    /// Written by a later release. The forwarding peer is not at fault.
    #[error("unsupported envelope version {version}")]
    Version {
        /// Version found.
        version: u8,
    },
    /// The payload is over the limit.
    #[error("a payload of {len} bytes exceeds the limit of {MAX_PAYLOAD}")]
    TooLarge {
        /// Length found.
        len: usize,
    },
    /// The envelope has no messages, or an invalid sequence number.
    #[error("the envelope has no messages or an invalid sequence number")]
    Empty,
    /// Too short, or the payload isn't a CBOR sequence.
    #[error("the envelope is malformed")]
    Malformed(#[from] WireError),
}

#[cfg(test)]
mod tests {
    use aether_core::Genesis;
    use data_encoding::HEXLOWER;
    use proptest::prelude::*;

    use super::*;

    fn mesh() -> MeshId {
        Genesis::open("aether").unwrap().mesh_id()
    }

    fn sealed() -> (TopicId, Envelope) {
        let topic = TopicId::new(&mesh(), "greetings");
        let header =
            Header { incarnation: 1_700_000_000_000, number: 3, first: 7, time: 1_700_000_000_999 };
        // CBOR text "hello" and unsigned 42.
        let payload = b"\x65hello\x18\x2a";
        let key = SecretKey::from_bytes([7; 32]);
        (topic, Envelope::seal(&key, &mesh(), &topic, header, payload))
    }

    /// A test vector for implementations in other languages.
    #[test]
    fn golden_vector() {
        let (topic, envelope) = sealed();
        let golden = include_str!("../../../tests/golden/envelope-v1.txt");
        let expected: Vec<&str> = golden
            .lines()
            .filter(|line| !line.starts_with('#'))
            .map(|line| line.split_once(' ').unwrap().1)
            .collect();
        let name = topic.gossip_name();
        let found = [
            mesh().to_string(),
            topic.as_hash().to_string(),
            name.clone(),
            HEXLOWER.encode(envelope.bytes()),
            HEXLOWER.encode(&gossip_id(&name, envelope.bytes())),
        ];
        assert_eq!(found.as_slice(), expected.as_slice());
    }

    #[test]
    fn decoding_undoes_sealing() {
        let (topic, envelope) = sealed();
        let decoded = Envelope::decode(envelope.bytes().clone()).unwrap();
        assert_eq!(decoded, envelope);
        assert_eq!((decoded.number, decoded.first, decoded.count), (3, 7, 2));
        assert_eq!(&decoded.payload()[..], b"\x65hello\x18\x2a");
        assert!(decoded.verify(&mesh(), &topic).is_ok());
    }

    #[test]
    fn every_byte_is_signed() {
        let (topic, envelope) = sealed();
        for at in 0..envelope.bytes().len() {
            let mut bytes = envelope.bytes().to_vec();
            bytes[at] ^= 1;
            if let Ok(changed) = Envelope::decode(bytes.into()) {
                assert!(changed.verify(&mesh(), &topic).is_err(), "byte {at}");
            }
        }
    }

    #[test]
    fn mesh_and_topic_are_signed() {
        let (topic, envelope) = sealed();
        let other = Genesis::open("other").unwrap().mesh_id();
        assert!(envelope.verify(&other, &topic).is_err());
        assert!(envelope.verify(&mesh(), &TopicId::new(&mesh(), "others")).is_err());
    }

    #[test]
    fn malformed_envelopes_are_distinguished_from_newer_ones() {
        let (_, envelope) = sealed();
        let bytes = envelope.bytes().to_vec();
        let decode = |bytes: &[u8]| Envelope::decode(Bytes::copy_from_slice(bytes));
        let mut newer = bytes.clone();
        newer[0] = 2;
        assert_eq!(decode(&newer), Err(EnvelopeError::Version { version: 2 }));
        // An empty payload, and a truncated message.
        let empty = [&bytes[..HEADER], &bytes[bytes.len() - 64..]].concat();
        assert_eq!(decode(&empty), Err(EnvelopeError::Empty));
        let cut = [&bytes[..HEADER + 3], &bytes[bytes.len() - 64..]].concat();
        assert_eq!(decode(&cut), Err(EnvelopeError::Malformed(WireError::Cbor)));
        let large = [&bytes[..HEADER], &[0; MAX_PAYLOAD + 1], &bytes[..64]].concat();
        assert_eq!(decode(&large), Err(EnvelopeError::TooLarge { len: MAX_PAYLOAD + 1 }));
        for byte in [0, 0xff] {
            let mut number = bytes.clone();
            number[41..49].fill(byte);
            assert_eq!(decode(&number), Err(EnvelopeError::Empty));
            let mut first = bytes.clone();
            first[49..57].fill(byte);
            assert_eq!(decode(&first), Err(EnvelopeError::Empty));
        }
    }

    proptest! {
        #[test]
        fn hostile_bytes_are_harmless(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
            let mut bytes = bytes;
            if let Some(version) = bytes.first_mut() {
                *version = 1;
            }
            if let Ok(envelope) = Envelope::decode(bytes.into()) {
                let _ = envelope.verify(&mesh(), &TopicId::new(&mesh(), "t"));
            }
        }
    }
}
