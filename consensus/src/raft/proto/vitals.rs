//! What a replica tells the others, so that they can compare themselves with it.

use std::collections::BTreeSet;

use aether_core::{
    PublicKey,
    wire::{Reader, WireError, Writer},
};

use super::{comparison::Digest, halt::Halt};

/// The end of a replica's status report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Vitals {
    pub(crate) digest: Digest,
    /// The node's clock, in milliseconds since 1970.
    pub(crate) wall: u64,
    /// The milliseconds by which that clock is ahead of the voters', or 0 if they are close.
    pub(crate) skew: i64,
    /// The milliseconds by which the log's time is ahead of the voters' clocks.
    pub(crate) ahead: u64,
    /// The voters that didn't answer the replica's last few inquiries.
    pub(crate) unreachable: BTreeSet<PublicKey>,
    pub(crate) halt: Option<Halt>,
    /// The milliseconds of a jump of the clocks that the replica doesn't follow, or 0.
    pub(crate) jump: u64,
    /// Whether the replica runs on a copy of its data folder, and waits to hear all members.
    pub(crate) awaits_members: bool,
}

impl Vitals {
    /// Encodes the fields in order: numbers in eight bytes, and the keys after their count. The
    /// final flag is a byte if it is set, and otherwise absent.
    pub fn write(&self, writer: &mut Writer) {
        self.digest.write(writer);
        writer.u64(self.wall).u64(self.skew.cast_unsigned()).u64(self.ahead);
        writer.varint(self.unreachable.len() as u64);
        self.unreachable.iter().for_each(|key| _ = writer.array(key.as_bytes()));
        Halt::write(self.halt, writer);
        writer.u64(self.jump);
        if self.awaits_members {
            writer.u8(1);
        }
    }

    /// Decodes vitals. Allocates in proportion to the input.
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self {
            digest: Digest::read(reader)?,
            wall: reader.u64()?,
            skew: reader.u64()?.cast_signed(),
            ahead: reader.u64()?,
            unreachable: (0..reader.varint()?)
                .map(|_| reader.array().map(PublicKey::from_bytes))
                .collect::<Result<_, _>>()?,
            halt: Halt::read(reader)?,
            jump: reader.u64()?,
            awaits_members: reader.u8().is_ok(),
        })
    }
}
