//! Checkpoints: blocks that are trusted because a ticket names them.

use std::cmp::Ordering;

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};

use crate::{
    certificate::Certificate,
    group::GroupId,
    handover::Handover,
    header::Header,
    proof::ProofError,
    validators::Validators,
    vote::{Choice, Vote},
};

/// The number of latest handovers that a new checkpoint names. Each lengthens a ticket.
const PINNED_HANDOVERS: usize = 8;

/// What the issuer of a ticket knew of a group's history: recent blocks, and all recoveries.
///
/// A *recovery* is a [`Handover`] that no validator has signed. An operator makes one when the
/// quorum is lost, and it counts only for those who trust a checkpoint that lists it. The default
/// checkpoint knows nothing: it allows every block, and no recovery.
///
/// | bytes | field | rule |
/// |---|---|---|
/// | 2 | number of pinned blocks | at most 255 |
/// | 57 each | height (8), epoch (8), time (8), hash (32), 1 if it ends its epoch or else 0 | |
/// | 2 | number of recoveries | at most 255 |
/// | each | [`Header`], [`Validators`] | the header commits to the set; epochs ascend |
///
/// Integers are big endian.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    pins: Vec<Pin>,
    recoveries: Vec<Handover>,
}

/// A block's place in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pin {
    height: u64,
    epoch: u64,
    time: u64,
    block: Hash,
    ends_epoch: bool,
}

impl Pin {
    fn of(group: &GroupId, header: &Header) -> Self {
        let Header { height, epoch, time, next, .. } = *header;
        Self { height, epoch, time, block: header.hash(group), ends_epoch: next.is_some() }
    }

    /// Whether one history can have both blocks.
    fn agrees_with(&self, other: &Self) -> bool {
        match self.height.cmp(&other.height) {
            Ordering::Less => self.time <= other.time && self.next_epoch() <= other.epoch,
            Ordering::Equal => self.block == other.block,
            Ordering::Greater => other.agrees_with(self),
        }
    }

    fn next_epoch(&self) -> u64 {
        self.epoch.saturating_add(self.ends_epoch.into())
    }
}

impl Checkpoint {
    /// The maximum number of recoveries of one group.
    pub const MAX_RECOVERIES: usize = 255;

    /// Creates the checkpoint of a history from all its handovers, in order, and its latest block.
    pub fn new(group: &GroupId, handovers: &[Handover], latest: &Header) -> Self {
        let recent = &handovers[handovers.len().saturating_sub(PINNED_HANDOVERS)..];
        let headers = recent.iter().map(|handover| &handover.header).chain([latest]);
        let mut pins: Vec<Pin> = headers.map(|header| Pin::of(group, header)).collect();
        pins.dedup();
        let recoveries = handovers.iter().filter(|handover| handover.finalization.is_unsigned());
        Self { pins, recoveries: recoveries.take(Self::MAX_RECOVERIES).cloned().collect() }
    }

    /// Returns the height of the latest block that the checkpoint names, or 0.
    pub fn height(&self) -> u64 {
        self.heights().max().unwrap_or(0)
    }

    /// Returns the heights of the blocks that the checkpoint names.
    pub fn heights(&self) -> impl Iterator<Item = u64> {
        let recovered = self.recoveries.iter().map(|recovery| recovery.header.height);
        self.pins.iter().map(|pin| pin.height).chain(recovered)
    }

    /// Returns the epoch of the block after the latest one that the checkpoint names.
    pub fn epoch(&self) -> u64 {
        self.pins.iter().map(Pin::next_epoch).max().unwrap_or(0)
    }

    /// Returns the recoveries, oldest first.
    pub fn recoveries(&self) -> &[Handover] {
        &self.recoveries
    }

    /// Whether a block fits into the checkpoint's history by its height, epoch and time, and by its
    /// hash where that is known.
    ///
    /// Validators who were replaced before the checkpoint thus can't sign for any height or time
    /// after the last handover, nor hand over to others.
    pub fn allows(&self, group: &GroupId, header: &Header) -> bool {
        let block = Pin::of(group, header);
        self.pins.iter().all(|pin| pin.agrees_with(&block))
            && self.recoveries.iter().all(|Handover { header: recovery, .. }| {
                let is_parent = recovery.height.checked_sub(1) == Some(block.height);
                Pin::of(group, recovery).agrees_with(&block)
                    && (!is_parent || recovery.parent == block.block)
            })
    }

    /// Whether the checkpoint has this block's hash. The block and all its ancestors are then of
    /// the checkpoint's history, whoever has signed them.
    pub fn names(&self, group: &GroupId, header: &Header) -> bool {
        let block = header.hash(group);
        let mut recoveries = self.recoveries.iter().map(|recovery| &recovery.header);
        self.pins.iter().any(|pin| pin.block == block)
            || recoveries.any(|recovery| recovery == header || recovery.parent == block)
    }

    /// Writes the encoding described in the table above.
    pub fn write(&self, writer: &mut Writer) {
        let count = |len: usize| u16::try_from(len).expect("a checkpoint's lists are bounded");
        writer.u16(count(self.pins.len()));
        for Pin { height, epoch, time, block, ends_epoch } in &self.pins {
            writer.u64(*height).u64(*epoch).u64(*time);
            writer.array(block.as_bytes()).u8((*ends_epoch).into());
        }
        writer.u16(count(self.recoveries.len()));
        for Handover { header, next, .. } in &self.recoveries {
            header.write(writer);
            next.write(writer);
        }
    }

    /// Reads a value written by [`write`](Self::write).
    ///
    /// # Errors
    /// The input is malformed, or violates a rule in the table.
    pub fn read(group: &GroupId, reader: &mut Reader<'_>) -> Result<Self, ProofError> {
        let mut checkpoint = Self::default();
        for _ in 0..read_count(reader)? {
            checkpoint.pins.push(Pin {
                height: reader.u64()?,
                epoch: reader.u64()?,
                time: reader.u64()?,
                block: Hash::from_bytes(reader.array()?),
                ends_epoch: reader.u8()? != 0,
            });
        }
        for _ in 0..read_count(reader)? {
            let header = Header::read(reader)?;
            let next = Validators::read(reader)?;
            let last = checkpoint.recoveries.last();
            let ascends = last.is_none_or(|last| last.header.epoch < header.epoch);
            if !ascends || header.next != Some(next.hash()) {
                return Err(ProofError::Next);
            }
            checkpoint.recoveries.push(Handover::unsigned(group, header, next));
        }
        Ok(checkpoint)
    }
}

fn read_count(reader: &mut Reader<'_>) -> Result<usize, WireError> {
    let max = Checkpoint::MAX_RECOVERIES;
    let len = usize::from(reader.u16()?);
    if len <= max { Ok(len) } else { Err(WireError::TooLong { len, max }) }
}

impl Handover {
    /// Creates a [recovery](Checkpoint): a handover whose certificate has no signatures.
    pub fn unsigned(group: &GroupId, header: Header, next: Validators) -> Self {
        let choice = Choice::Finalize(header.hash(group));
        let vote = Vote { epoch: header.epoch, view: header.view, choice };
        Self { header, finalization: Certificate::new(vote, []), next }
    }
}

#[cfg(test)]
mod tests;
