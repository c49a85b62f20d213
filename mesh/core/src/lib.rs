//! Aether's base layer: the identifiers, signatures, encodings and proofs that all layers share.
//!
//! The crate does no I/O, starts no task and reads no clock. It gives all layers the same
//! primitives: one hash (BLAKE3), one signature scheme (Ed25519 with strict verification), one
//! Merkle tree (RFC 9162), and one trait for sans-I/O protocols.
//!
//! In reading order:
//!
//! - [`Protocol`] and [`Time`]: the sans-I/O state machine interface, through which the driver, the
//!   simulator and the fuzzer run the same code.
//! - [`struct@Hash`] and [`Hasher`]: 32-byte BLAKE3 hashes, always under a [`Domain`].
//! - [`BlobId`]: the plain BLAKE3 hash that identifies content.
//! - [`SecretKey`], [`PublicKey`], [`Signature`]: identity and strict verification.
//! - [`Genesis`] and [`MeshId`]: the identity of a mesh.
//! - [`wire`]: bounded reading and writing of fixed layouts and CBOR.
//! - [`merkle`]: roots and inclusion proofs.
//!
//! ```
//! use aether_core::{Domain, SecretKey};
//!
//! const GREETING: Domain = Domain::new("example.org 2026 greeting v1");
//!
//! let alice = SecretKey::from_bytes([7; 32]);
//! let digest = GREETING.hash(b"hello");
//! let signature = alice.sign(&digest);
//! assert!(alice.public().verify(&digest, &signature).is_ok());
//! assert!(alice.public().verify(&GREETING.hash(b"hullo"), &signature).is_err());
//! ```

#[doc(hidden)]
pub mod backoff;
mod blob_id;
#[doc(hidden)]
pub mod copy;
#[doc(hidden)]
pub mod envelope;
mod hash;
mod key;
pub mod merkle;
mod mesh_id;
mod protocol;
#[doc(hidden)]
pub mod ring;
pub mod wire;

pub use blob_id::BlobId;
pub use hash::{Domain, Hash, Hasher, ParseHashError};
pub use key::{InvalidPublicKey, InvalidSignature, PublicKey, SecretKey, Signature};
pub use mesh_id::{Genesis, GenesisError, MeshId, Mode};
pub use protocol::{Protocol, Time};
