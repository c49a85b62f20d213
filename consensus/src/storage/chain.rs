//! Storage of finalized blocks.
//!
//! Blocks have their own keyspace, because they arrive in order and are never rewritten. The rest
//! of a group's data is in a second keyspace.
//!
//! | key, after the group id | value |
//! |---|---|
//! | 1, height (8) | a [block](super::block_row) |
//! | 2, session (16) | the deduplication state of a session |
//! | 3, epoch (8), index (2) | an equivocation: view (8), height of the evidence (8), or empty |
//! | 4, 0, key | an application row |
//! | 4, 1, key | a page of the [tree](crate::proto::tree) over the provable rows |
//! | 4, 2, key | a [part](crate::proto::parts::Assembler) of an incomplete command |
//! | 5 | the checkpoint state |
//! | 6 | the head of the snapshot being built |
//! | 7, 0 to 2, key | the pre-image of a row, page or part changed during that build (0, or 1 and the value) |
//! | 8 | header of the last block that this member lacks (182 or 214), [root](StateRoot) |
//! | 9 | empty: the data is unusable, because a snapshot was being installed over it |
//! | 10 | the validator sets: see [`Elections`](crate::proto::elections::Elections) |
//! | 11, epoch (8) | the [handover](Handover) to this epoch |
//! | 12 | empty if this member's state has diverged, or 1 if its history has forked |
//! | 13 | the last time that this member has trusted (8) |
//! | 16 | the checkpoint of a ticket that this member has accepted; it is never wiped |
//! | 14 | empty: this validator has lost its disk, and joined again by the first ticket |
//! | 15 | the keys of the members that a validator which decides alone hears before it votes |
//! | 17 | the identity of the data folder that this member trusts (32), and its followers' keys |
//! | 20, key | a [local row](crate::LocalRows) of the application |
//! | 32, number (8), id (32) | a transaction that a mempool shares; it is never wiped |
//!
//! Integers are big endian. The blocks finalized by one certificate are written together with all
//! rows that they change. A root of zeros is unknown: the member has never executed that block.

mod checks;
mod history;
mod lost;

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicU64},
};

use aether_core::{
    Hash,
    wire::{Reader, Writer},
};
use aether_light::{Certificate, Finality, Genesis, GroupId, Handover, Header, Proof, StateRoot};
use aether_store::{Batch, Durability, Keyspace, Position, Segments, Store};

use self::history::UNKNOWN_ROOT;
use super::{
    block_row::{BlockRow, FinalHeader},
    log_name,
};
use crate::{
    error::OpenError,
    simplex::proto::{
        block::Block,
        message::{Chunk, MAX_CHUNK, MAX_MESSAGE},
        replica::Tip,
    },
};

pub(crate) const BLOCKS: u8 = 1;
pub(crate) const SESSIONS: u8 = 2;
pub(crate) const OFFENDERS: u8 = 3;
pub(crate) const ROWS: u8 = 4;
/// The key prefixes within [`ROWS`]: application rows, the pages of the tree over those rows, and
/// the parts of large commands.
pub(crate) const APP: u8 = 0;
pub(crate) const PAGES: u8 = 1;
pub(crate) const PARTS: u8 = 2;
pub(crate) const CHECKPOINTS: u8 = 5;
pub(crate) const HEAD: u8 = 6;
pub(crate) const PREIMAGES: u8 = 7;
pub(crate) const BASE: u8 = 8;
pub(crate) const RESTORING: u8 = 9;
pub(crate) const ELECTIONS: u8 = 10;
pub(crate) const HANDOVERS: u8 = 11;
pub(crate) const HALT: u8 = 12;
const TIME: u8 = 13;
pub(crate) const ANCHOR: u8 = 16;
const REJOINED: u8 = 14;
const COMPANIONS: u8 = 15;
pub(crate) const FOLDER: u8 = 17;
pub(crate) const LOCAL: u8 = 20;
pub(crate) const SHARED: u8 = 32;

/// The target number of blocks per chunk. A chunk extends to the next certificate.
const CHUNK_BLOCKS: usize = 64;
/// The target size of a chunk in bytes. A chunk extends past this size to the next certificate.
const CHUNK_BYTES: usize = 1 << 20;
/// The number of rows removed per commit when wiping.
const WIPE_BATCH: usize = 4096;
/// The maximum number of blocks pruned at once.
const PRUNE_BATCH: usize = 64;

/// A finalized block, the view that finalized it, and its certificate, unless it was finalized
/// through a descendant.
#[derive(Clone, Debug)]
pub(crate) struct StoredBlock {
    pub(crate) view: u64,
    pub(crate) finalization: Option<Certificate>,
    pub(crate) block: Arc<Block>,
}

impl StoredBlock {
    pub(crate) fn height(&self) -> u64 {
        self.block.header().height
    }
}

/// Encodes the base of a chain: a header and the state root after it.
pub(crate) fn encode_base(header: &Header, root: &StateRoot) -> Vec<u8> {
    let mut writer = Writer::default();
    header.write(&mut writer);
    root.write(&mut writer);
    writer.finish()
}

/// Decodes the output of [`encode_base`].
fn decode_base(group: &GroupId, bytes: &[u8]) -> Option<(Tip, StateRoot)> {
    let mut reader = Reader::new(bytes);
    let header = Header::read(&mut reader).ok()?;
    let root = StateRoot::read(&mut reader).ok()?;
    reader.end().ok()?;
    Some((tip_of(&header, header.view, header.hash(group)), root))
}

fn first_tip(group: &GroupId, genesis: &Genesis) -> Tip {
    Tip { view: 0, height: 0, hash: *group.as_hash(), time: genesis.time, applied: 0 }
}

fn tip_of(header: &Header, view: u64, hash: Hash) -> Tip {
    // View numbers restart after an epoch's last block.
    let view = if header.next.is_some() { 0 } else { view };
    let (height, time, applied) = (header.height, header.time, header.applied.height);
    Tip { view, height, hash, time, applied }
}

pub(crate) struct Chain {
    group: GroupId,
    blocks: Keyspace,
    pub(crate) rows: Keyspace,
    segments: Segments,
    /// The highest log segment that any block pruned since the last sync refers to.
    pruned_segment: Option<u64>,
    base: Tip,
    newest: Option<FinalHeader>,
    root: StateRoot,
    /// Finalized blocks that are not applied yet.
    unapplied: Vec<StoredBlock>,
    /// Applied blocks that are not on disk yet, each with the resulting state root.
    unwritten: VecDeque<(StoredBlock, StateRoot)>,
    /// The height up to which applied blocks have been added to a commit.
    committed: u64,
    /// The height of a lost block that a read has met, or 0.
    unreadable: AtomicU64,
}

/// Returns the store key of one of a group's rows.
pub(crate) fn row(group: &GroupId, kind: u8, rest: &[u8]) -> Vec<u8> {
    [group.as_hash().as_ref(), &[kind], rest].concat()
}

/// Removes a group's rows of some kinds.
pub(crate) fn remove_rows(
    store: &Store,
    keyspace: &Keyspace,
    group: &GroupId,
    kinds: &[u8],
) -> Result<(), OpenError> {
    for &kind in kinds {
        let mut batch = Batch::new();
        for (at, item) in keyspace.prefix(&row(group, kind, &[])).enumerate() {
            batch.remove(keyspace, item?.0.to_vec());
            if at % WIPE_BATCH == WIPE_BATCH - 1 {
                store.commit(std::mem::take(&mut batch), Durability::Buffered).wait()?;
            }
        }
        store.commit(batch, Durability::Buffered).wait()?;
    }
    Ok(())
}

/// Removes the log's segments below a number. A failure only costs space.
pub(crate) fn remove_segments(segments: &Segments, below: u64) {
    if let Err(error) = segments.remove_below(below) {
        let error: &(dyn std::error::Error + 'static) = &error;
        tracing::warn!(error, "failed to delete pruned blocks from disk");
    }
}

impl Chain {
    pub(crate) fn open(
        store: &Store,
        group: GroupId,
        genesis: &Genesis,
    ) -> Result<Self, OpenError> {
        let blocks = store.keyspace("group-blocks")?;
        let rows = store.keyspace("groups")?;
        let root = StateRoot::first(&group);
        let mut chain = Self {
            group,
            blocks,
            rows,
            segments: store.segments(&log_name(&group))?,
            pruned_segment: None,
            base: first_tip(&group, genesis),
            newest: None,
            root,
            unapplied: Vec::new(),
            unwritten: VecDeque::new(),
            committed: 0,
            unreadable: AtomicU64::new(0),
        };
        let mark = row(&group, RESTORING, &[]);
        if chain.has_missed_an_election()? {
            tracing::warn!(%group, "this node has missed a validator election");
            let mut batch = Batch::new();
            batch.put(&chain.rows, mark.clone(), &[]);
            store.commit(batch, Durability::Synced).wait()?;
        }
        if chain.rows.get(&mark)?.is_some() {
            tracing::warn!(%group, "incomplete local state: wiping it and resyncing");
            chain.wipe(store)?;
            remove_rows(store, &chain.rows, &group, &[LOCAL])?;
            let mut batch = Batch::new();
            batch.remove(&chain.rows, mark);
            store.commit(batch, Durability::Synced).wait()?;
        }
        if let Some(base) = chain.rows.get(&row(&group, BASE, &[]))? {
            (chain.base, chain.root) =
                decode_base(&group, &base).ok_or(OpenError::Row { row: "chain base" })?;
        }
        let last = chain.blocks.prefix(&row(&group, BLOCKS, &[])).next_back().transpose()?;
        if let Some((_, value)) = last {
            let BlockRow { head, root, .. } = BlockRow::decode(value)?;
            (chain.newest, chain.root) = (Some(head), root);
        }
        Ok(chain)
    }

    pub(crate) fn height(&self) -> u64 {
        self.newest.as_ref().map_or(self.base.height, |newest| newest.header.height)
    }

    /// Prunes a batch of the oldest blocks up to a height and a time, and advances the base.
    pub(crate) fn prune(
        &mut self,
        through: u64,
        time: u64,
        batch: &mut Batch,
    ) -> Result<(), OpenError> {
        let (mut last, mut segment) = (None, self.pruned_segment);
        for item in self.above(self.base.height).take(PRUNE_BATCH) {
            let block = item?;
            if block.height() > through || block.head.header.time > time {
                break;
            }
            segment = block.position().map(|position| position.segment).or(segment);
            last = Some((block.head.header, block.root));
        }
        let Some((header, root)) = last else { return Ok(()) };
        for height in self.base.height + 1..=header.height {
            batch.remove(&self.blocks, row(&self.group, BLOCKS, &height.to_be_bytes()));
        }
        batch.put(&self.rows, row(&self.group, BASE, &[]), &encode_base(&header, &root));
        self.base = tip_of(&header, header.view, header.hash(&self.group));
        self.pruned_segment = segment;
        Ok(())
    }

    /// Returns a segment number. All lower segments can be removed once the pruning so far is
    /// synced, because a later block never refers to an earlier segment.
    pub(crate) const fn take_pruned_segment(&mut self) -> Option<u64> {
        self.pruned_segment.take()
    }

    pub(crate) fn segments(&self) -> Segments {
        self.segments.clone()
    }

    /// Returns the height of the chain's base. This member stores only the blocks above it.
    pub(crate) const fn base_height(&self) -> u64 {
        self.base.height
    }

    /// Removes all of the group's stored data, except the restore marker and the local rows.
    pub(crate) fn wipe(&self, store: &Store) -> Result<(), OpenError> {
        self.wipe_state(store)?;
        remove_rows(store, &self.rows, &self.group, &[BASE, HANDOVERS, HALT])?;
        remove_rows(store, &self.blocks, &self.group, &[BLOCKS])?;
        remove_segments(&self.segments, u64::MAX);
        Ok(())
    }

    /// Removes the rows that a snapshot replaces.
    pub(crate) fn wipe_state(&self, store: &Store) -> Result<(), OpenError> {
        let kinds = [SESSIONS, OFFENDERS, ROWS, CHECKPOINTS, HEAD, PREIMAGES, ELECTIONS];
        remove_rows(store, &self.rows, &self.group, &kinds)
    }

    pub(crate) fn has_local_rows(&self) -> bool {
        self.rows.prefix(&row(&self.group, LOCAL, &[])).next().is_some()
    }

    /// Returns the latest block that is or is about to be on disk, and its certificate.
    pub(crate) fn newest(&self) -> (Tip, Option<Certificate>) {
        let Some(FinalHeader { view, finalization, header }) = &self.newest else {
            return (self.base, None);
        };
        (tip_of(header, *view, header.hash(&self.group)), finalization.clone())
    }

    /// Returns the height and hash of the latest durable block, which may not be applied yet.
    pub(crate) fn durable(&self) -> (u64, Hash) {
        match self.unapplied.last() {
            Some(last) => (last.height(), *last.block.hash()),
            None => (self.height(), self.newest().0.hash),
        }
    }

    /// Returns the state root stored with the latest block.
    pub(crate) const fn root(&self) -> &StateRoot {
        &self.root
    }

    /// Returns the finality proof of the latest block, or `None` before the first.
    pub(crate) fn newest_finality(&self) -> Option<Finality> {
        let FinalHeader { finalization, header, .. } = self.newest.as_ref()?;
        Some(Finality { headers: vec![*header], finalization: finalization.clone()? })
    }

    /// Appends a finalized block.
    pub(crate) fn push(&mut self, block: Arc<Block>, finalization: Option<Certificate>) {
        let view = finalization.as_ref().map_or(0, |it| it.vote().view);
        self.unapplied.push(StoredBlock { view, finalization, block });
    }

    /// Whether the last unapplied block has its certificate.
    pub(crate) fn is_certified(&self) -> bool {
        self.unapplied.last().is_some_and(|last| last.finalization.is_some())
    }

    /// Takes the blocks finalized since the last call.
    pub(crate) fn take(&mut self) -> Vec<StoredBlock> {
        std::mem::take(&mut self.unapplied)
    }

    /// Puts back the blocks that couldn't be applied yet.
    pub(crate) fn put_back(&mut self, blocks: Vec<StoredBlock>) {
        self.unapplied = blocks;
    }

    pub(crate) const fn has_unapplied(&self) -> bool {
        !self.unapplied.is_empty()
    }

    /// Records that a block is applied, with the resulting state root.
    pub(crate) fn on_applied(&mut self, stored: StoredBlock, root: StateRoot) {
        self.newest = Some((&stored).into());
        self.unwritten.push_back((stored, root));
        self.root = root;
    }

    /// Adds the blocks applied since the last write to `batch`. `logged` returns a block's position
    /// if the block is stored permanently in the vote log.
    pub(crate) fn write(&mut self, batch: &mut Batch, logged: impl Fn(&Hash) -> Option<Position>) {
        let done = self.committed.max(self.base.height);
        for (stored, root) in self.unwritten.iter().filter(|(it, _)| it.height() > done) {
            let key = row(&self.group, BLOCKS, &stored.height().to_be_bytes());
            batch.put(
                &self.blocks,
                key,
                &BlockRow::encode(stored, root, logged(stored.block.hash())),
            );
            self.committed = stored.height();
        }
    }

    /// Records that all blocks up to `height` are on disk.
    pub(crate) fn on_written(&mut self, height: u64) {
        while self.unwritten.front().is_some_and(|(stored, _)| stored.height() <= height) {
            self.unwritten.pop_front();
        }
    }

    fn above(&self, after: u64) -> impl Iterator<Item = Result<BlockRow, OpenError>> + '_ {
        // Pruned blocks may remain on disk briefly.
        let after = after.max(self.base.height);
        let key = |height: u64| row(&self.group, BLOCKS, &height.to_be_bytes());
        let from = key(after.saturating_add(1));
        let to = match self.unwritten.front() {
            Some((first, _)) => key(first.height()),
            None => row(&self.group, BLOCKS + 1, &[]),
        };
        let written = self.blocks.range(from..to).map(|item| BlockRow::decode(item?.1));
        let rest = self.unwritten.iter().filter(move |(stored, _)| stored.height() > after);
        written.chain(rest.map(|(stored, root)| Ok(BlockRow::new(stored, *root))))
    }

    /// Reads the blocks above a height, one at a time.
    pub(crate) fn read(&self, after: u64) -> impl Iterator<Item = Result<Arc<Block>, OpenError>> {
        self.above(after).map(|item| self.block_of(&item?))
    }

    /// Reads the headers of up to `most` blocks above a height.
    pub(crate) fn headers(&self, after: u64, most: usize) -> Result<Vec<Header>, OpenError> {
        self.above(after).take(most).map(|item| Ok(item?.head.header)).collect()
    }

    /// Returns the state root at the genesis, at the base, or after a block that this member has
    /// executed and written.
    pub(crate) fn root_at(&self, height: u64) -> Result<Option<StateRoot>, OpenError> {
        if height == 0 {
            return Ok(Some(StateRoot::first(&self.group)));
        }
        if let Some(value) = self.blocks.get(&row(&self.group, BLOCKS, &height.to_be_bytes()))? {
            return Ok(Some(BlockRow::decode(value)?.root).filter(|root| *root != UNKNOWN_ROOT));
        }
        let base = self.rows.get(&row(&self.group, BASE, &[]))?;
        let base = base.and_then(|base| decode_base(&self.group, &base));
        Ok(base
            .filter(|(tip, root)| tip.height == height && *root != UNKNOWN_ROOT)
            .map(|(_, root)| root))
    }

    /// Returns a proof that an item is final, or `None` if there is no such item.
    pub(crate) fn prove(&self, height: u64, index: u32) -> Result<Option<Proof>, OpenError> {
        let Some(first) = self.above(height.saturating_sub(1)).next().transpose()? else {
            return Ok(None);
        };
        let block = self.block_of(&first)?;
        let at = usize::try_from(index).unwrap_or(usize::MAX);
        let item = block.items().nth(at).map(<[u8]>::to_vec);
        let (Some(inclusion), Some(item)) = (block.inclusion(index), item) else {
            return Ok(None);
        };
        let finality = self.finality(height)?;
        Ok(finality.map(|finality| Proof { finality, inclusion, item }))
    }

    /// Returns the finality proof of the block at `height`, or `None` if it is not stored.
    pub(crate) fn finality(&self, height: u64) -> Result<Option<Finality>, OpenError> {
        let mut headers = Vec::new();
        for item in self.above(height.saturating_sub(1)).take(Finality::MAX_HEADERS) {
            let FinalHeader { header, finalization, .. } = item?.head;
            if headers.is_empty() && header.height != height {
                return Ok(None);
            }
            headers.push(header);
            if let Some(finalization) = finalization {
                return Ok(Some(Finality { headers, finalization }));
            }
        }
        Ok(None)
    }

    /// Whether this member entered an epoch with a different validator set than the quorum
    /// committed to. This happens if the member ran a program that could not decode the request to
    /// change validators.
    fn has_missed_an_election(&self) -> Result<bool, OpenError> {
        let mut all = self.handovers(0)?.into_iter();
        Ok(all.any(|it| it.header.next != Some(it.next.hash())))
    }

    /// Returns the handovers from the validator set after block `after` to the current set.
    pub(crate) fn handovers(&self, after: u64) -> Result<Vec<Handover>, OpenError> {
        let mut handovers = Vec::new();
        for item in self.rows.prefix(&row(&self.group, HANDOVERS, &[])).rev() {
            let (_, value) = item?;
            let handover = Handover::read(&mut Reader::new(&value));
            let handover = handover.map_err(|_| OpenError::Row { row: "handover" })?;
            if handover.header.height <= after {
                break;
            }
            handovers.push(handover);
        }
        handovers.reverse();
        Ok(handovers)
    }

    /// Returns a run of blocks above a height, within one epoch, that ends with a certificate.
    pub(crate) fn chunk(&self, after: u64) -> Result<Option<Chunk>, OpenError> {
        if after < self.base.height {
            return Ok(None);
        }
        let (mut blocks, mut bytes, mut whole) = (Vec::new(), 0, None);
        for item in self.above(after) {
            let stored = item?;
            let block = self.block_of(&stored)?;
            bytes += block.len() + 4;
            if bytes > MAX_MESSAGE / 2 || blocks.len() == MAX_CHUNK {
                break;
            }
            let is_last = block.header().next.is_some();
            blocks.push(block);
            if let Some(finalization) = stored.head.finalization {
                whole = Some((blocks.len(), finalization));
                if is_last || blocks.len() >= CHUNK_BLOCKS || bytes >= CHUNK_BYTES {
                    break;
                }
            }
        }
        Ok(whole.map(|(len, finalization)| {
            blocks.truncate(len);
            Chunk { blocks, finalization }
        }))
    }
}
