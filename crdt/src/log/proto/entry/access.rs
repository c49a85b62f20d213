//! Access operations. They live in headers, so discarding payloads doesn't affect access.

use aether_core::{
    Hash, PublicKey,
    wire::{Reader, WireError, Writer},
};

use super::body::{Authority, read_authority, write_authority};
use crate::log::proto::{
    id::{EntryId, FeedId},
    space::Role,
};

/// Maximum number of removals that one grant overrides.
pub const MAX_OVER: usize = 16;

/// Maximum number of pins in one removal. A larger removal continues in the next entry.
pub const MAX_PINS: usize = 128;

/// Maximum number of tips in one keep.
pub const MAX_KEPT: usize = 8;

/// Maximum number of runs in one discard. A larger discard continues in the next entry.
pub const MAX_RUNS: usize = 384;

/// Maximum encoded size of an access operation, in bytes. No known operation reaches it.
pub const MAX_ACCESS_OP: usize = 6_400;

/// The byte that an admission has in place of a role.
const KEEPER: u8 = 255;

/// The last entry of a feed that is preserved when its author is removed from the space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeedPin {
    /// The feed's incarnation.
    pub incarnation: u64,
    /// The number of the last preserved entry, starting at 1.
    pub number: u64,
    /// The hash of that entry's header.
    pub hash: Hash,
}

impl FeedPin {
    /// Length in bytes.
    pub const LEN: usize = 8 + 8 + Hash::LEN;

    /// Returns the id of the pinned entry in a member's feed.
    pub const fn entry(&self, member: PublicKey) -> EntryId {
        let feed = FeedId { author: member, incarnation: self.incarnation };
        EntryId { feed, number: self.number, hash: self.hash }
    }
}

/// The last entry that a [keep](AccessOp::Keep) covers on one branch of a feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeptTip {
    /// The entry.
    pub entry: EntryId,
    /// The authority that the branch's first header states.
    pub authority: Authority,
}

impl KeptTip {
    /// Writes the entry's id (80) and the authority (80).
    pub(crate) fn write(&self, writer: &mut Writer) {
        self.entry.write(writer);
        write_authority(writer, self.authority);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self { entry: EntryId::read(reader)?, authority: read_authority(reader)? })
    }
}

/// An inclusive range of entry numbers in a feed, starting at 1 or higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Run {
    /// The first entry's number.
    pub first: u64,
    /// The last entry's number, which may equal `first`.
    pub last: u64,
}

impl Run {
    /// Whether the run contains this number.
    pub const fn contains(&self, number: u64) -> bool {
        self.first <= number && number <= self.last
    }
}

/// An operation that changes roles or discards payloads. Authorization is checked elsewhere.
///
/// | bytes | a grant |
/// |---|---|
/// | 1 | kind, 1 |
/// | 1 | role: 0 reader, 1 writer, 2 admin |
/// | 32 | the member's public key |
/// | 1 | number of removals that it overrides, at most 16 |
/// | 32 each | hashes of the headers of those removals, strictly ascending |
///
/// | bytes | a removal |
/// |---|---|
/// | 1 | kind, 2 |
/// | 32 | the member's public key |
/// | 1 | 1 if the removal continues in the feed's next entry, else 0 |
/// | 1 | number of pins, at most 128 |
/// | 48 each | pins: incarnation, number (1 or more), hash; strictly ascending |
///
/// | bytes | a discard |
/// |---|---|
/// | 1 | kind, 3 |
/// | 40 | the feed |
/// | 2 | number of runs, 1 to 384 |
/// | 16 each | runs: first and last entry number; ascending and non-adjacent |
///
/// | bytes | an admission |
/// |---|---|
/// | 1 | kind, 4 |
/// | 34 + 32 each | as in a grant, and the role 255 is a keeper's |
/// | 0 or 32 | the person's public key, if there is one |
///
/// A bar is the kind, 5, and the member's public key.
///
/// | bytes | a keep |
/// |---|---|
/// | 1 | kind, 6 |
/// | 1 | number of tips, 1 to 8 |
/// | 160 each | tips: the entry's id and its feed's authority; strictly ascending |
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AccessOp {
    /// Grants a member a role, which applies to the feeds that the member starts under this grant.
    Grant {
        /// The grantee.
        member: PublicKey,
        /// The role; never owner.
        role: Role,
        /// The earlier removals of the member that this grant overrides, as strictly ascending
        /// header hashes.
        over: Vec<Hash>,
    },
    /// Revokes a member's feeds, except for the entries up to the pinned tips.
    Remove {
        /// The removed member.
        member: PublicKey,
        /// The tips to preserve, strictly ascending; several for a forked feed.
        pins: Vec<FeedPin>,
        /// Whether the removal continues in the feed's next entry. A removal takes effect only once
        /// it is complete.
        more: bool,
    },
    /// Discards the payloads of entries on every branch of a feed: they have no effect, and no
    /// replica retains them. Only for owners. See [`compact`](crate::proto::compact).
    Discard {
        /// The feed.
        feed: FeedId,
        /// The entries, as ascending, non-adjacent runs.
        runs: Vec<Run>,
    },
    /// A grant that only a private space has: to a keeper, or to a person's device.
    Admit {
        /// The grantee.
        member: PublicKey,
        /// The role, or `None` for a keeper, which is sent entries like a reader, but no keys.
        role: Option<Role>,
        /// The person whose device or keeper the grantee is.
        person: Option<PublicKey>,
        /// As in a grant.
        over: Vec<Hash>,
    },
    /// Notes in a private space that a person has lost a device, so that no admin admits it because
    /// of an older card. Unlike a removal it revokes nothing, so a partial replica may sign it.
    Bar {
        /// The device.
        member: PublicKey,
    },
    /// Lets the content of other feeds count up to these tips, whatever removals say. Any writer
    /// may sign it, as the first entry of a feed, without a payload or citations.
    Keep {
        /// The tips, strictly ascending.
        tips: Vec<KeptTip>,
    },
}

impl AccessOp {
    /// Encodes the operation as in the tables above, or returns the rule that it violates.
    pub fn encode(&self) -> Result<Vec<u8>, AccessError> {
        self.check()?;
        let mut writer = Writer::default();
        match self {
            Self::Grant { member, role, over } => {
                writer.u8(1).u8(role.to_byte().ok_or(AccessError::Role)?);
                write_grantee(&mut writer, member, over);
            }
            Self::Admit { member, role, person, over } => {
                writer
                    .u8(4)
                    .u8(role.map_or(Some(KEEPER), Role::to_byte).ok_or(AccessError::Role)?);
                write_grantee(&mut writer, member, over);
                if let Some(person) = person {
                    writer.array(person.as_bytes());
                }
            }
            Self::Bar { member } => drop(writer.u8(5).array(member.as_bytes())),
            Self::Keep { tips } => {
                writer.u8(6).u8(count(tips.len()));
                tips.iter().for_each(|tip| tip.write(&mut writer));
            }
            Self::Remove { member, pins, more } => {
                writer.u8(2).array(member.as_bytes()).u8((*more).into()).u8(count(pins.len()));
                for pin in pins {
                    writer.u64(pin.incarnation).u64(pin.number).array(pin.hash.as_bytes());
                }
            }
            Self::Discard { feed, runs } => {
                writer.u8(3);
                feed.write(&mut writer);
                writer.u16(u16::try_from(runs.len()).expect("a discard has at most 384 ranges"));
                for run in runs {
                    writer.u64(run.first).u64(run.last);
                }
            }
        }
        Ok(writer.finish())
    }

    /// Decodes the output of [`encode`](Self::encode), and rejects anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, AccessError> {
        let mut reader = Reader::new(bytes);
        let op = match reader.u8()? {
            1 => {
                let role = Role::from_byte(reader.u8()?).ok_or(AccessError::Role)?;
                let (member, over) = read_grantee(&mut reader)?;
                Self::Grant { member, role, over }
            }
            2 => {
                let member = PublicKey::from_bytes(reader.array()?);
                let more = match reader.u8()? {
                    0 => false,
                    1 => true,
                    _ => return Err(AccessError::More),
                };
                let pins = (0..reader.u8()?).map(|_| {
                    let (incarnation, number) = (reader.u64()?, reader.u64()?);
                    Ok(FeedPin { incarnation, number, hash: Hash::from_bytes(reader.array()?) })
                });
                Self::Remove { member, pins: pins.collect::<Result<_, WireError>>()?, more }
            }
            3 => {
                let feed = FeedId::read(&mut reader)?;
                let runs = (0..reader.u16()?)
                    .map(|_| Ok(Run { first: reader.u64()?, last: reader.u64()? }));
                Self::Discard { feed, runs: runs.collect::<Result<_, WireError>>()? }
            }
            4 => {
                let role = match reader.u8()? {
                    KEEPER => None,
                    byte => Some(Role::from_byte(byte).ok_or(AccessError::Role)?),
                };
                let (member, over) = read_grantee(&mut reader)?;
                let person = reader.array().ok().map(PublicKey::from_bytes);
                Self::Admit { member, role, person, over }
            }
            5 => Self::Bar { member: PublicKey::from_bytes(reader.array()?) },
            6 => {
                let tips = (0..reader.u8()?).map(|_| KeptTip::read(&mut reader));
                Self::Keep { tips: tips.collect::<Result<_, _>>()? }
            }
            kind => return Err(AccessError::Kind { kind }),
        };
        reader.end()?;
        op.check()?;
        Ok(op)
    }

    fn check(&self) -> Result<(), AccessError> {
        match self {
            Self::Grant { over, .. } | Self::Admit { over, .. } => {
                if over.len() > MAX_OVER {
                    return Err(AccessError::TooMany);
                }
                ascending(over)
            }
            Self::Bar { .. } => Ok(()),
            Self::Keep { tips } => {
                if tips.is_empty() || tips.len() > MAX_KEPT {
                    return Err(AccessError::TooMany);
                }
                if tips.iter().any(|tip| tip.entry.number == 0) {
                    return Err(AccessError::Number);
                }
                ascending(tips)
            }
            Self::Remove { pins, .. } => {
                if pins.len() > MAX_PINS {
                    return Err(AccessError::TooMany);
                }
                if pins.iter().any(|pin| pin.number == 0) {
                    return Err(AccessError::Number);
                }
                ascending(pins)
            }
            Self::Discard { runs, .. } => {
                if runs.is_empty() || runs.len() > MAX_RUNS {
                    return Err(AccessError::TooMany);
                }
                if runs.iter().any(|run| run.first == 0) {
                    return Err(AccessError::Number);
                }
                let apart = |one: &Run, next: &Run| one.last.saturating_add(1) < next.first;
                let is_sound =
                    runs.iter().all(|run| run.first <= run.last) && runs.is_sorted_by(apart);
                if is_sound { Ok(()) } else { Err(AccessError::Order) }
            }
        }
    }
}

fn write_grantee(writer: &mut Writer, member: &PublicKey, over: &[Hash]) {
    writer.array(member.as_bytes()).u8(count(over.len()));
    for hash in over {
        writer.array(hash.as_bytes());
    }
}

fn read_grantee(reader: &mut Reader<'_>) -> Result<(PublicKey, Vec<Hash>), WireError> {
    let member = PublicKey::from_bytes(reader.array()?);
    let over = (0..reader.u8()?).map(|_| Ok(Hash::from_bytes(reader.array()?)));
    Ok((member, over.collect::<Result<_, WireError>>()?))
}

fn ascending<T: Ord>(list: &[T]) -> Result<(), AccessError> {
    if list.is_sorted_by(|one, next| one < next) { Ok(()) } else { Err(AccessError::Order) }
}

/// Converts a length that is already known to be below 256.
fn count(len: usize) -> u8 {
    u8::try_from(len).expect("the length was checked to be below 256")
}

/// An error for an invalid access operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AccessError {
    /// No such kind.
    #[error("unsupported access operation kind {kind}")]
    Kind {
        /// Kind found.
        kind: u8,
    },
    /// The role can't be granted.
    #[error("invalid role: only reader, writer and admin can be granted")]
    Role,
    /// The continuation flag is neither 0 nor 1.
    #[error("invalid continuation flag in a removal: expected 0 or 1")]
    More,
    /// A list's length is out of bounds.
    #[error(
        "invalid list length: the limits are 16 overridden removals per grant, 128 pinned entries \
         per removal, 1 to 8 tips per keep and 1 to 384 ranges per discard"
    )]
    TooMany,
    /// A list is unsorted or has duplicates.
    #[error("a list is unsorted or has duplicates")]
    Order,
    /// An entry's number is zero.
    #[error("invalid entry number 0: numbers start at 1")]
    Number,
    /// Too short or too long.
    #[error("malformed access operation")]
    Torn(#[from] WireError),
}
