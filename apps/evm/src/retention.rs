//! How much history a member wants to keep, and how much it has.
//!
//! A request for missing blocks fails, and never gets a shorter list. The exceptions are
//! `eth_feeHistory`, which answers with a later `oldestBlock`, and Otterscan's search, which pages
//! up to the missing blocks. A proof of a pruned receipt is refused with HTTP status 410.
//!
//! A member that takes a snapshot keeps its earlier blocks, lacks those in between, and loses all
//! state before the snapshot. After the upgrade from rules 1, the agreed history becomes each
//! member's own, a few blocks at a time.

use std::{ops::RangeInclusive, time::Duration};

use aether_consensus::ReadRows;
use alloy_rlp::{RlpDecodable, RlpEncodable};

use crate::rows::{self, Head};

/// How much of a chain's history one member keeps. [`Duration::MAX`] stands for all of it.
///
/// Under rules 1, a member keeps at least the default. A longer time doesn't bring back what is
/// gone, but a [resync](aether_consensus::resync) does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Retention {
    /// How long past state stays readable, for calls and traces, and at most as long as its block.
    /// Default: the chain's [`history`](crate::ChainConfig::history).
    pub state: Option<Duration>,
    /// How long blocks stay, with their transactions, receipts and logs. Default: for ever.
    pub blocks: Option<Duration>,
}

impl Retention {
    /// Keeps everything.
    pub const ARCHIVE: Self = Self { state: Some(Duration::MAX), blocks: Some(Duration::MAX) };

    pub(crate) fn of_blocks(&self) -> Duration {
        self.blocks.unwrap_or(Duration::MAX)
    }

    pub(crate) fn of_state(&self, default: Duration) -> Duration {
        self.state.unwrap_or(default).min(self.of_blocks())
    }
}

/// History that the chain has had, but this member doesn't keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotKept {
    /// Blocks, with their transactions, receipts and logs.
    #[error(
        "pruned history unavailable: this node lacks blocks {first} to {last}; ask one that keeps \
         them (evm.keep_blocks)"
    )]
    #[non_exhaustive]
    Blocks {
        /// The first of the missing blocks.
        first: u64,
        /// The last of them.
        last: u64,
    },
    /// The state after a block.
    #[error(
        "historical state of block {number} is not available: the oldest is {oldest}; ask a node \
         that keeps more (evm.keep_state)"
    )]
    #[non_exhaustive]
    State {
        /// The block.
        number: u64,
        /// The first block whose state is readable.
        oldest: u64,
    },
}

/// The blocks from `start` up to `end`, which is not among them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Blocks {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// What a member has of its chain's history. Every member has the genesis block.
#[derive(Clone, Debug, Default, RlpEncodable, RlpDecodable)]
pub(crate) struct Kept {
    /// The number after that of the last block that this member has executed.
    pub(crate) next: u64,
    /// The first block that relies on agreed rows, which a later snapshot may lack.
    pub(crate) first_shared: u64,
    /// The block up to which blocks have been removed.
    pub(crate) pruned: u64,
    /// The block up to which past values have been removed.
    pub(crate) swept: u64,
    /// The first block whose state is readable.
    pub(crate) first_state: u64,
    /// The blocks that snapshots have skipped.
    pub(crate) gaps: Vec<Blocks>,
    /// The number of the genesis block.
    #[rlp(skip, default)]
    pub(crate) genesis: u64,
}

impl Kept {
    /// Reads the member's note, and adds what a snapshot has skipped since.
    pub(crate) fn read(rows: &dyn ReadRows, genesis: u64, head: &Head) -> Self {
        let mut kept: Self = rows::read(rows, rows::KEPT).unwrap_or_default();
        kept.genesis = genesis;
        kept.pruned = kept.pruned.max(genesis);
        if kept.next > head.number {
            return kept;
        }
        let is_new = kept.next == 0;
        if rows.get(rows::SHARED).is_none() {
            kept.first_state = head.oldest_state;
        } else {
            kept.first_state = head.number;
            // An empty block is all in its header.
            let is_full = rows::header(rows, head.number).is_some_and(|head| head.gas_used > 0);
            let end = head.number + u64::from(is_full);
            match is_new {
                true => kept.pruned = end.saturating_sub(1).max(genesis),
                false => kept.gaps.push(Blocks { start: kept.first_shared.max(genesis + 1), end }),
            }
        }
        if is_new {
            kept.swept = kept.first_state;
        }
        kept
    }

    /// Returns the runs of missing blocks, oldest first.
    fn missing(&self) -> impl DoubleEndedIterator<Item = Blocks> {
        let pruned = Blocks { start: self.genesis + 1, end: self.pruned + 1 };
        [pruned].into_iter().chain(self.gaps.iter().copied()).filter(|gap| gap.start < gap.end)
    }

    /// Returns the block from which none is missing.
    pub(crate) fn first_block(&self) -> u64 {
        self.missing().map(|gap| gap.end).max().unwrap_or(self.genesis)
    }

    pub(crate) fn check_blocks(&self, blocks: RangeInclusive<u64>) -> Result<(), NotKept> {
        let overlaps =
            |gap: &Blocks| gap.start.max(*blocks.start()) <= (gap.end - 1).min(*blocks.end());
        match self.missing().rfind(overlaps) {
            Some(Blocks { start, end }) => Err(NotKept::Blocks { first: start, last: end - 1 }),
            None => Ok(()),
        }
    }

    pub(crate) const fn check_state(&self, number: u64) -> Result<(), NotKept> {
        if number < self.first_state {
            return Err(NotKept::State { number, oldest: self.first_state });
        }
        Ok(())
    }
}
