//! Access control messages between neighbours.

use aether_core::wire::{WireError, from_cbor};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use super::MAX_REVOCATIONS;

/// Maximum revocations in one message.
pub const MAX_STATEMENTS: usize = 512;

/// Maximum sizes of a revocation and of a capability in a message, in bytes. Both leave room for
/// future formats, which this release skips.
const MAX_STATEMENT: usize = 512;
const MAX_PRESENTED: usize = 4096;

/// Length of a revocation or capability id.
const ID: usize = 16;

/// An access control message, encoded as a CBOR array that starts with its kind. Unknown kinds are
/// skipped, so that later releases can add more.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum Message {
    /// A digest of the sender's state. Sent on connecting and periodically.
    #[n(0)]
    State {
        /// [`Revocations::digest`](super::Revocations::digest).
        #[n(0)]
        revocations: ByteArray<32>,
        /// [`Capability::id`](super::Capability::id) of the sender's capability.
        #[n(1)]
        capability: ByteArray<ID>,
    },
    /// A request for the revocations that the sender is missing.
    #[n(1)]
    Want {
        /// The [`Revocation::id`](super::Revocation::id) of each revocation that the sender has, 16
        /// bytes each.
        #[n(0)]
        held: ByteVec,
    },
    /// Revocations, at most [`MAX_STATEMENTS`].
    #[n(2)]
    Revocations {
        /// [`Revocation::encode`](super::Revocation::encode) of each.
        #[n(0)]
        statements: Vec<ByteVec>,
    },
    /// A request for the receiver's capability.
    #[n(3)]
    Ask,
    /// The sender's capability.
    #[n(4)]
    Show {
        /// [`Capability::encode`](super::Capability::encode).
        #[n(0)]
        capability: ByteVec,
    },
    /// A request to renew the sender's membership.
    #[n(5)]
    Renew,
    /// The receiver's renewed membership.
    #[n(6)]
    Renewed {
        /// [`Capability::encode`](super::Capability::encode).
        #[n(0)]
        capability: ByteVec,
    },
}

/// Number of message kinds in this release.
const KINDS: u32 = 7;

impl Message {
    /// Decodes a message. Returns `None` if it is from a later release.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, WireError> {
        let mut ahead = minicbor::Decoder::new(bytes);
        ahead.array().map_err(|_| WireError::Cbor)?;
        if ahead.u32().map_err(|_| WireError::Cbor)? >= KINDS {
            return Ok(None);
        }
        let message: Self = from_cbor(bytes)?;
        message.check()?;
        Ok(Some(message))
    }

    fn check(&self) -> Result<(), WireError> {
        let within = |len: usize, max: usize| match len {
            len if len > max => Err(WireError::TooLong { len, max }),
            _ => Ok(()),
        };
        match self {
            Self::Want { held } => within(held.len(), MAX_REVOCATIONS * ID),
            Self::Revocations { statements } => {
                within(statements.len(), MAX_STATEMENTS)?;
                statements.iter().try_for_each(|one| within(one.len(), MAX_STATEMENT))
            }
            Self::Show { capability } | Self::Renewed { capability } => {
                within(capability.len(), MAX_PRESENTED)
            }
            Self::State { .. } | Self::Ask | Self::Renew => Ok(()),
        }
    }
}
