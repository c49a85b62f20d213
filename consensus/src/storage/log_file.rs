//! The vote log's file: rotation, and the positions of the blocks in it.
//!
//! A validator logs each block that it votes for. While blocks make up most of the log, the log's
//! files are kept as [segments](aether_store::Segments), and the [row](super::block_row) of a
//! finalized block points to the block's log record. A busy group thus writes each command only
//! once. A quiet group, whose log is mostly votes, copies its blocks into their rows instead, and
//! creates no segments.

use std::{collections::BTreeMap, sync::Arc};

use aether_core::Hash;
use aether_light::{GroupId, Header};
use aether_store::{Batch, Log, MAX_RECORD, Position, Segments, Store};

use super::log_name;
use crate::{
    error::OpenError,
    simplex::proto::{
        block::MAX_PAYLOAD,
        record::{LogState, Record},
    },
};

// A validator writes the blocks that it votes for to its log.
const _: () = assert!(1 + Header::MAX_LEN + MAX_PAYLOAD <= MAX_RECORD);

/// The number of records at which the file is replaced.
pub(super) const MAX_RECORDS: usize = 8192;
/// The size at which a file that is not a segment is replaced.
const MAX_BYTES: usize = 4 << 20;
/// The size at which a segment is rotated. The newest segment is read in full when the group is
/// opened.
const MAX_SEGMENT: usize = 64 << 20;

/// The contents of the current file, including commits in progress.
#[derive(Debug, Default)]
struct Contents {
    records: usize,
    bytes: usize,
    /// How many of `bytes` are taken up by blocks.
    block_bytes: usize,
    /// The last record, if the file is a segment.
    last: Option<Position>,
    /// The blocks in a segment, each with the number of the commit that writes it.
    blocks: BTreeMap<Hash, (u64, Position)>,
}

impl Contents {
    /// Counts a record, and returns its encoding.
    fn push(&mut self, record: &Record, commit: u64) -> Vec<Arc<[u8]>> {
        let parts = record.parts();
        let len = parts.iter().map(|part| part.len()).sum();
        self.records += 1;
        self.bytes += len;
        self.last = self.last.map(|last| last.next(len));
        if let Record::Block(block) = record {
            self.block_bytes += len;
            self.blocks.extend(self.last.map(|position| (*block.hash(), (commit, position))));
        }
        parts
    }
}

/// The writer of a group's vote log.
#[derive(Debug)]
pub(crate) struct LogFile {
    log: Log,
    segments: Segments,
    contents: Contents,
    /// The number of the newest segment whose creation was requested, or 0.
    newest: u64,
    /// The commit that creates the newest segment, until that commit is synced.
    rolling: Option<u64>,
    /// Whether the file system supports segments, as far as is known.
    has_segments: bool,
    /// The numbers of commits started and of commits synced.
    started: u64,
    synced: u64,
}

impl LogFile {
    /// Opens a group's log and reads its records.
    pub(crate) fn open(store: &Store, group: &GroupId) -> Result<(Self, Vec<Record>), OpenError> {
        let name = log_name(group);
        let (opened, segments) = (store.log_apart(&name)?, store.segments(&name)?);
        let read = |bytes: &Vec<u8>| Record::decode(group, bytes);
        let records: Vec<Record> = opened.records.iter().map(read).collect::<Result<_, _>>()?;
        let mut contents = Contents::default();
        records.iter().for_each(|record| drop(contents.push(record, 0)));
        let newest = segments.list()?.pop().unwrap_or(0);
        let (log, rolling, has_segments) = (opened.log, None, true);
        let file =
            Self { log, segments, contents, newest, rolling, has_segments, started: 0, synced: 0 };
        Ok((file, records))
    }

    /// Returns a batch that either appends `records`, or replaces the file with `state`, which
    /// already includes them. `height` is the chain's height. Commit the batch, and then call
    /// [`on_synced`](Self::on_synced).
    pub(crate) fn write(&mut self, records: &[Record], state: &LogState, height: u64) -> Batch {
        let mut batch = Batch::new();
        self.started += 1;
        // Prefer to rotate right after a `Floor` record, when few blocks have to be copied to the
        // next file.
        let is_pruned = records.iter().any(|record| matches!(record, Record::Floor { .. }));
        let max_bytes = if self.contents.last.is_some() { MAX_SEGMENT } else { MAX_BYTES };
        if self.contents.records + records.len() > MAX_RECORDS
            || (is_pruned && self.contents.bytes > max_bytes)
        {
            self.replace(state, height, &mut batch);
        } else {
            for record in records {
                batch.append_parts(&self.log, self.contents.push(record, self.started));
            }
        }
        batch.wait_for_room();
        batch
    }

    fn replace(&mut self, state: &LogState, height: u64, batch: &mut Batch) {
        let Contents { bytes, block_bytes, .. } = std::mem::take(&mut self.contents);
        let is_kept = self.has_segments && bytes > MAX_BYTES && block_bytes > bytes / 10 * 9;
        self.rolling = is_kept.then_some(self.started);
        if is_kept {
            // Pruning relies on increasing segment numbers. Basing them on the height keeps them
            // increasing even if segments were lost.
            self.newest = height.max(self.newest + 1);
            // A write issued before the group was reopened may have been waiting for disk space,
            // and have created this segment since.
            while self.segments.contains(self.newest) {
                self.newest += 1;
            }
            self.contents.last = Some(Position::start(self.newest));
        }
        let push = |record| self.contents.push(record, self.started).concat();
        let records = state.records().iter().map(push).collect();
        match is_kept {
            true => batch.roll(&self.log, records, self.newest),
            false => batch.rewrite(&self.log, records),
        };
    }

    /// Records that the oldest commit in progress is synced.
    pub(crate) fn on_synced(&mut self) {
        self.synced += 1;
        let has_rolled = self.rolling.take_if(|commit| *commit == self.synced).is_some();
        if has_rolled && !self.segments.contains(self.newest) {
            (self.has_segments, self.contents.last) = (false, None);
            self.contents.blocks.clear();
        }
    }

    /// Returns the position of a block's record, if the record is synced and in a segment.
    pub(crate) fn position(&self, block: &Hash) -> Option<Position> {
        let (commit, position) = self.contents.blocks.get(block)?;
        (*commit <= self.synced).then_some(*position)
    }
}

#[cfg(test)]
mod tests;
