//! The request and the reply of a stream named `people/1`. Each is one frame: the number of its
//! variant from 0 in one byte, and then its fields.

use aether_core::{
    Hash, Signature,
    wire::{Reader, Writer},
};

use super::{
    Card, Profile,
    card::{read_flag, read_name},
};
use crate::log::proto::id::SpaceId;

/// Maximum size of a message, which the largest profile doesn't reach.
pub const MAX_MESSAGE: usize = 1 << 20;

/// The random bits of a link code or an invite.
pub type Secret = [u8; 16];

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Request {
    /// Asks whether the receiver is a node of the person whose key has this hash.
    Knows(Hash),
    /// Merges profiles with another node of the same person.
    Exchange(Profile),
    /// Hands a member's card to a node of a space, which stores it and passes it on to admins.
    Present(SpaceId, Card),
    /// Redeems an invite, for the sender's person if it has one.
    Redeem(Secret, Option<Card>),
    /// Redeems a link code, with the sender's name and [consent](Card::consent).
    Link(Secret, String, Signature),
}

impl Request {
    /// Encodes the request.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        match self {
            Self::Knows(person) => writer.u8(0).array(person.as_bytes()),
            Self::Exchange(profile) => writer.u8(1).slice(&profile.encode()),
            Self::Present(space, card) => {
                writer.u8(2).array(space.as_hash().as_bytes()).slice(&card.encode())
            }
            Self::Redeem(secret, None) => writer.u8(3).array(secret).u8(0),
            Self::Redeem(secret, Some(card)) => {
                writer.u8(3).array(secret).u8(1).slice(&card.encode())
            }
            Self::Link(secret, name, consent) => {
                writer.u8(4).array(secret).bytes16(name.as_bytes()).array(consent.as_bytes())
            }
        };
        writer.finish()
    }

    /// Decodes a request, and verifies its card or profile. Further bytes are ignored.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        Some(match reader.u8().ok()? {
            0 => Self::Knows(Hash::from_bytes(reader.array().ok()?)),
            1 => Self::Exchange(Profile::read(reader)?),
            2 => {
                let space = SpaceId::from_hash(Hash::from_bytes(reader.array().ok()?));
                Self::Present(space, Card::read(reader)?)
            }
            3 => {
                let secret = reader.array().ok()?;
                Self::Redeem(
                    secret,
                    if read_flag(reader)? { Some(Card::read(reader)?) } else { None },
                )
            }
            4 => {
                let secret = reader.array().ok()?;
                let name = read_name(reader)?;
                Self::Link(secret, name, Signature::from_bytes(reader.array().ok()?))
            }
            _ => return None,
        })
    }
}

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// Yes, or done.
    Done,
    /// The profile after an exchange or a link.
    Profile(Box<Profile>),
    /// The ticket of the space that an invite was for.
    Ticket(String),
    /// No, with the reason.
    Refused(String),
}

impl Reply {
    /// Encodes the reply.
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Done => vec![0],
            Self::Profile(profile) => [&[1], &profile.encode()[..]].concat(),
            Self::Ticket(ticket) => [&[2], ticket.as_bytes()].concat(),
            Self::Refused(reason) => [&[3], reason.as_bytes()].concat(),
        }
    }

    /// Decodes a reply, and verifies its profile.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        const MAX_TEXT: usize = 16 << 10;
        let (kind, rest) = bytes.split_first()?;
        let is_plain = |text: &&str| text.len() <= MAX_TEXT && !text.chars().any(char::is_control);
        let text = || str::from_utf8(rest).ok().filter(is_plain).map(str::to_owned);
        match kind {
            0 => Some(Self::Done),
            1 => Profile::read(&mut Reader::new(rest)).map(Box::new).map(Self::Profile),
            2 => text().map(Self::Ticket),
            3 => text().map(Self::Refused),
            _ => None,
        }
    }
}
