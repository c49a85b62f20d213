//! Roster messages and the updates in them.

use aether_core::PublicKey;
use minicbor::{Decode, Encode, bytes::ByteArray};

use super::{Card, card::Version};

/// Maximum updates in one message.
pub const MAX_UPDATES: usize = 16;

/// A roster protocol message.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum Message {
    /// A liveness probe, answered by an ack with the same number.
    #[n(0)]
    Ping {
        /// A sequence number chosen by the sender.
        #[n(0)]
        number: u64,
        /// Piggybacked updates.
        #[n(1)]
        #[cbor(with = "news")]
        updates: Vec<Update>,
    },
    /// The reply to a ping.
    #[n(1)]
    Ack {
        /// The ping's sequence number.
        #[n(0)]
        number: u64,
        /// Piggybacked updates.
        #[n(1)]
        #[cbor(with = "news")]
        updates: Vec<Update>,
    },
    /// A request to ping `target` and to relay its ack, using this request's sequence number.
    #[n(2)]
    PingFor {
        /// A sequence number chosen by the sender.
        #[n(0)]
        number: u64,
        /// The member to ping.
        #[n(1)]
        target: ByteArray<32>,
        /// Piggybacked updates.
        #[n(2)]
        #[cbor(with = "news")]
        updates: Vec<Update>,
    },
    /// The sender's signed membership card, followed by those of some other members. Sent on
    /// connecting, and with news.
    #[n(3)]
    Hello {
        /// Cards.
        #[n(0)]
        #[cbor(with = "news")]
        updates: Vec<Update>,
    },
}

impl Message {
    pub(super) fn updates(&mut self) -> &mut Vec<Update> {
        match self {
            Self::Ping { updates, .. }
            | Self::Ack { updates, .. }
            | Self::PingFor { updates, .. }
            | Self::Hello { updates } => updates,
        }
    }
}

/// A membership update, encoded as an array that starts with its kind. Unknown kinds are skipped,
/// so that later releases can add more.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(flat)]
pub enum Update {
    /// A member's signed card.
    #[n(0)]
    Card(#[n(0)] Card),
    /// A report that a member is unreachable at this incarnation and revision.
    #[n(1)]
    Suspect {
        /// The suspected member.
        #[n(0)]
        peer: ByteArray<32>,
        /// The member's incarnation.
        #[n(1)]
        life: u64,
        /// The revision of its card.
        #[n(2)]
        revision: u64,
    },
}

impl Update {
    pub(super) fn suspect(peer: PublicKey, (life, revision): Version) -> Self {
        Self::Suspect { peer: (*peer.as_bytes()).into(), life, revision }
    }

    pub(super) fn has_card_of(updates: &[Self], peer: PublicKey) -> bool {
        updates.iter().any(|update| matches!(update, Self::Card(card) if card.peer() == peer))
    }

    /// Returns the member that the update is about.
    pub(super) fn subject(&self) -> PublicKey {
        match self {
            Self::Card(card) => card.peer(),
            Self::Suspect { peer, .. } => PublicKey::from_bytes((*peer).into()),
        }
    }
}

pub(super) mod news {
    //! The wire encoding of updates.

    use minicbor::{Decode as _, Decoder, Encode as _, Encoder};

    use super::{super::exchange::MAX_SENT, MAX_UPDATES, Update};

    /// Number of update kinds in this release.
    const KINDS: u32 = 2;

    pub(crate) fn encode<C, W: minicbor::encode::Write>(
        updates: &[Update],
        e: &mut Encoder<W>,
        context: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        updates.encode(e, context)
    }

    pub(super) fn decode<'b, C>(
        d: &mut Decoder<'b>,
        context: &mut C,
    ) -> Result<Vec<Update>, minicbor::decode::Error> {
        decode_up_to(MAX_UPDATES, d, context)
    }

    pub(crate) fn decode_many<'b, C>(
        d: &mut Decoder<'b>,
        context: &mut C,
    ) -> Result<Vec<Update>, minicbor::decode::Error> {
        decode_up_to(MAX_SENT, d, context)
    }

    fn decode_up_to<'b, C>(
        max: usize,
        d: &mut Decoder<'b>,
        context: &mut C,
    ) -> Result<Vec<Update>, minicbor::decode::Error> {
        let count = d.array()?.ok_or_else(|| {
            minicbor::decode::Error::message("expected a definite-length array of updates")
        })?;
        let mut updates = Vec::new();
        for _ in 0..count {
            let mut ahead = d.probe();
            ahead.array()?;
            if ahead.u32()? < KINDS && updates.len() < max {
                updates.push(Update::decode(d, context)?);
            } else {
                d.skip()?;
            }
        }
        Ok(updates)
    }
}
