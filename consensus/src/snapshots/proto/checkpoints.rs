//! Checkpoints: scheduling and certifying snapshots for late joiners.
//!
//! At certain heights, every member independently writes a snapshot of the state. All produce the
//! same bytes. A proposer that has built the snapshot puts its hash in the block header, and a
//! validator with a different snapshot does not vote for that block. Once such a block is final, a
//! quorum has certified the snapshot, and late joiners fetch it instead of the earlier blocks.
//!
//! The next checkpoint is due when the last one is certified and the blocks since then total
//! [`FACTOR`] times its snapshot's size, and at least [`MIN_VOLUME`]. As long as the state does not
//! grow, snapshots thus take at most a quarter as many bytes as blocks, whatever the state's size.
//! A late joiner reads at most five times the state's size, or the state's size plus `MIN_VOLUME`.

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};
use aether_light::{Applied, Header};

/// The minimum bytes of blocks between checkpoints.
pub const MIN_VOLUME: u64 = 4 << 20;

/// The ratio of block bytes to snapshot size at which the next checkpoint is due. All members write
/// a snapshot at the same time, which slows block processing.
pub const FACTOR: u64 = 4;

/// The bytes added to each block's length, roughly the size of its certificate.
const OVERHEAD: u64 = 256;

/// A checkpoint certified by a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct StableCheckpoint {
    /// The height of the snapshot's state.
    pub height: u64,
    /// The BLAKE3 hash of the snapshot. Zero before the first checkpoint.
    pub snapshot: Hash,
    /// The snapshot's size in bytes.
    pub size: u64,
    /// The height of the first block whose header has the snapshot's hash.
    pub named: u64,
    /// The height of the previous checkpoint.
    pub before: u64,
}

/// The hash and size of a snapshot that this member built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SnapshotMeta {
    /// The BLAKE3 hash of the snapshot.
    pub snapshot: Hash,
    /// The size in bytes.
    pub size: u64,
}

/// A checkpoint that is not certified yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    /// The height of the state to snapshot.
    pub height: u64,
    /// The snapshot, once this member has built it.
    pub made: Option<SnapshotMeta>,
}

/// The result of checking a header's snapshot hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(alias = "Judged")]
pub enum SnapshotVerdict {
    /// The hash is correct.
    Valid,
    /// This member has not built the snapshot yet.
    Wait,
    /// This member built a different snapshot, or none is due.
    Invalid,
}

/// A member's checkpoint state. It is the same on all members at a given height, except for whether
/// the pending snapshot is built.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Checkpoints {
    agreed: StableCheckpoint,
    pending: Option<Pending>,
    /// The bytes of blocks since the last checkpoint, certified or not.
    volume: u64,
}

impl Default for Checkpoints {
    fn default() -> Self {
        let snapshot = Hash::from_bytes([0; 32]);
        let agreed = StableCheckpoint { height: 0, snapshot, size: 0, named: 0, before: 0 };
        Self { agreed, pending: None, volume: 0 }
    }
}

impl Checkpoints {
    /// Creates the state of a member that starts from the snapshot taken after `header`. `before`
    /// is the height of the previous checkpoint.
    pub const fn restored(header: &Header, before: u64, made: SnapshotMeta) -> Self {
        let snapshot = header.applied.snapshot;
        let agreed = StableCheckpoint { height: before, snapshot, size: 0, named: 0, before: 0 };
        let pending = Some(Pending { height: header.height, made: Some(made) });
        Self { agreed, pending, volume: 0 }
    }

    /// Returns the latest certified checkpoint, or `None` if there is none or this member started
    /// from a greater height.
    pub fn agreed(&self) -> Option<&StableCheckpoint> {
        (self.agreed.named > 0).then_some(&self.agreed)
    }

    /// Returns the height of the latest certified checkpoint, or 0.
    pub const fn height(&self) -> u64 {
        self.agreed.height
    }

    /// Returns the checkpoint that is not certified yet.
    pub const fn pending(&self) -> Option<&Pending> {
        self.pending.as_ref()
    }

    /// Returns the height of the snapshot that needs to be built.
    pub fn wanted(&self) -> Option<u64> {
        self.pending.filter(|pending| pending.made.is_none()).map(|pending| pending.height)
    }

    /// Whether this block can't be applied until the snapshot that its header refers to is built.
    pub fn waits(&self, header: &Header) -> bool {
        header.applied.snapshot != self.agreed.snapshot && self.wanted().is_some()
    }

    /// Returns the snapshot hash for a new header, given the snapshot hash in the parent's header.
    pub fn named(&self, parent: &Hash) -> Hash {
        self.pending.and_then(|pending| pending.made).map_or(*parent, |made| made.snapshot)
    }

    /// Returns the snapshot hash in the latest finalized block.
    pub const fn newest(&self) -> &Hash {
        &self.agreed.snapshot
    }

    /// Checks a header's snapshot hash, given the snapshot hash in the parent's header.
    pub fn judge(&self, claimed: &Applied, parent: &Hash) -> SnapshotVerdict {
        if claimed.snapshot == *parent {
            return SnapshotVerdict::Valid;
        }
        match self.pending {
            Some(Pending { height, .. }) if claimed.height < height => SnapshotVerdict::Invalid,
            Some(Pending { made: None, .. }) => SnapshotVerdict::Wait,
            Some(Pending { made: Some(made), .. }) if made.snapshot == claimed.snapshot => {
                SnapshotVerdict::Valid
            }
            _ => SnapshotVerdict::Invalid,
        }
    }

    /// Records an applied block of `len` bytes. Returns whether a snapshot is due after it.
    ///
    /// # Errors
    /// The block refers to a snapshot that this member did not build, so its state has diverged
    /// from the quorum's.
    pub fn advance(&mut self, header: &Header, len: u64) -> Result<bool, Diverged> {
        let named = header.applied.snapshot;
        if named != self.agreed.snapshot {
            let made = self.pending.and_then(|pending| Some((pending.height, pending.made?)));
            let (height, made) = made.filter(|(_, made)| made.snapshot == named).ok_or(Diverged)?;
            let (size, before) = (made.size, self.agreed.height);
            self.agreed =
                StableCheckpoint { height, snapshot: named, size, named: header.height, before };
            self.pending = None;
        }
        self.volume = self.volume.saturating_add(len).saturating_add(OVERHEAD);
        let least = self.agreed.size.saturating_mul(FACTOR).max(MIN_VOLUME);
        if self.pending.is_some() || self.volume < least {
            return Ok(false);
        }
        self.pending = Some(Pending { height: header.height, made: None });
        self.volume = 0;
        Ok(true)
    }

    /// Records that the snapshot at `height` is built.
    pub fn made(&mut self, height: u64, made: SnapshotMeta) {
        if let Some(pending) = self.pending.as_mut().filter(|pending| pending.height == height) {
            pending.made = Some(made);
        }
    }

    /// Encodes this state, with sizes in bytes. First the certified checkpoint: height (8),
    /// snapshot (32), size (8), named (8), before (8). Then the volume (8). Then 0 if no checkpoint
    /// is pending, or 1 and its height (8). A pending checkpoint ends with 0 if its snapshot isn't
    /// built, or 1 and the snapshot's hash (32) and size (8).
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        let StableCheckpoint { height, snapshot, size, named, before } = &self.agreed;
        writer.u64(*height).array(snapshot.as_bytes()).u64(*size).u64(*named).u64(*before);
        writer.u64(self.volume);
        match &self.pending {
            None => drop(writer.u8(0)),
            Some(Pending { height, made: None }) => drop(writer.u8(1).u64(*height).u8(0)),
            Some(Pending { height, made: Some(made) }) => {
                writer.u8(1).u64(*height).u8(1).array(made.snapshot.as_bytes()).u64(made.size);
            }
        }
        writer.finish()
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    ///
    /// # Errors
    /// The input is truncated or malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(bytes);
        let agreed = StableCheckpoint {
            height: reader.u64()?,
            snapshot: Hash::from_bytes(reader.array()?),
            size: reader.u64()?,
            named: reader.u64()?,
            before: reader.u64()?,
        };
        let volume = reader.u64()?;
        let pending = match reader.u8()? {
            0 => None,
            _ => Some(Pending {
                height: reader.u64()?,
                made: match reader.u8()? {
                    0 => None,
                    _ => Some(SnapshotMeta {
                        snapshot: Hash::from_bytes(reader.array()?),
                        size: reader.u64()?,
                    }),
                },
            }),
        };
        reader.end()?;
        Ok(Self { agreed, pending, volume })
    }
}

/// The error returned when this member's state differs from the quorum's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member's state diverged from the quorum's: the state machine is not deterministic")]
pub struct Diverged;

#[cfg(test)]
mod tests {
    use aether_core::merkle;

    use super::*;

    const NONE: Hash = Hash::from_bytes([0; 32]);
    const MADE: SnapshotMeta = SnapshotMeta { snapshot: Hash::from_bytes([7; 32]), size: 6 << 20 };

    fn header(height: u64, applied: u64, snapshot: Hash) -> Header {
        Header {
            height,
            epoch: 0,
            view: height,
            parent_view: height - 1,
            parent: NONE,
            proposer: 0,
            time: 0,
            items: 0,
            payload: merkle::root(&[]),
            applied: Applied { height: applied, root: NONE, snapshot },
            next: None,
        }
    }

    #[test]
    fn a_checkpoint_is_due_when_blocks_weigh_more_than_the_last_snapshot() {
        let mut all = Checkpoints::default();
        let half = MIN_VOLUME / 2;
        assert_eq!(all.advance(&header(1, 0, NONE), half), Ok(false));
        assert_eq!(all.advance(&header(2, 1, NONE), half), Ok(true));
        assert_eq!(all.wanted(), Some(2));
        let mut other = all.clone();
        for height in 3..9 {
            assert_eq!(all.advance(&header(height, 2, NONE), 0), Ok(false));
            let many = other.advance(&header(height, 2, NONE), MIN_VOLUME);
            assert_eq!(many, Ok(false), "one at a time");
        }
        all.made(2, MADE);
        assert_eq!((all.wanted(), all.agreed()), (None, None));
        assert_eq!(all.named(&NONE), MADE.snapshot);
        assert_eq!(all.advance(&header(9, 8, MADE.snapshot), 0), Ok(false));
        let agreed = StableCheckpoint {
            height: 2,
            snapshot: MADE.snapshot,
            size: MADE.size,
            named: 9,
            before: 0,
        };
        assert_eq!(all.agreed(), Some(&agreed));
        let almost = FACTOR * MADE.size - MIN_VOLUME;
        assert_eq!(all.advance(&header(10, 9, MADE.snapshot), almost), Ok(false));
        assert_eq!(all.advance(&header(11, 9, MADE.snapshot), MIN_VOLUME), Ok(true));
        assert_eq!(Checkpoints::decode(&all.encode()), Ok(all));
    }

    #[test]
    fn a_header_names_what_its_parent_did_or_what_this_member_made() {
        let mut all = Checkpoints::default();
        let claim = |height, snapshot| Applied { height, root: NONE, snapshot };
        let other = Hash::from_bytes([8; 32]);
        assert_eq!(all.judge(&claim(1, NONE), &NONE), SnapshotVerdict::Valid);
        assert_eq!(
            all.judge(&claim(1, MADE.snapshot), &NONE),
            SnapshotVerdict::Invalid,
            "none is due"
        );
        all.advance(&header(5, 4, NONE), MIN_VOLUME).unwrap();
        assert_eq!(all.judge(&claim(5, MADE.snapshot), &NONE), SnapshotVerdict::Wait);
        assert_eq!(
            all.judge(&claim(4, MADE.snapshot), &NONE),
            SnapshotVerdict::Invalid,
            "of the future"
        );
        assert!(all.waits(&header(7, 6, MADE.snapshot)) && !all.waits(&header(7, 6, NONE)));
        assert_eq!(all.advance(&header(6, 5, MADE.snapshot), 0), Err(Diverged));
        all.made(4, MADE);
        assert_eq!(all.wanted(), Some(5), "another's");
        all.made(5, MADE);
        assert_eq!(all.judge(&claim(5, MADE.snapshot), &NONE), SnapshotVerdict::Valid);
        assert_eq!(all.judge(&claim(5, other), &NONE), SnapshotVerdict::Invalid);
        assert_eq!(
            all.judge(&claim(5, other), &other),
            SnapshotVerdict::Valid,
            "it was judged before"
        );
        assert_eq!(all.advance(&header(6, 5, other), 0), Err(Diverged));
        assert_eq!(Checkpoints::decode(&all.encode()), Ok(all.clone()));
        assert_eq!(all.advance(&header(6, 5, MADE.snapshot), 0), Ok(false));
        assert_eq!(
            all.judge(&claim(6, NONE), all.newest()),
            SnapshotVerdict::Invalid,
            "it doesn't go back"
        );
    }

    #[test]
    fn one_that_begins_with_a_snapshot_goes_on_like_the_others() {
        let mut all = Checkpoints::default();
        assert_eq!(all.advance(&header(5, 4, NONE), MIN_VOLUME), Ok(true));
        all.made(5, MADE);
        let mut late = Checkpoints::restored(&header(5, 4, NONE), 0, MADE);
        assert_eq!(late, all);
        for height in 6..20 {
            let header = header(height, 5, MADE.snapshot);
            assert_eq!(late.advance(&header, 2 << 20), all.advance(&header, 2 << 20));
            assert_eq!(late, all);
        }
        assert!(all.wanted().is_some());
    }
}
