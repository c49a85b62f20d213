//! The [old blocks](crate::proto::history) that this member serves, and those that it fetches. An
//! archive stores them. Any other member fetches only for a caller, and keeps none. Every member
//! fetches and stores the blocks again that it has lost to a damaged file.

use std::ops::RangeInclusive;

use aether_store::Durability;

use super::{Driver, chain_writer::OnCommit, readers::BlocksReply};
use crate::{
    group::links,
    history::proto::{BlockId, Fetcher, History, LostBlocks, Message, Page, Step},
    simplex::proto::replica::{Peer, Tip, To},
};

/// A peer with more bytes queued than this gets no old blocks.
const MAX_QUEUED: usize = 2 << 20;
/// The free space below which an archive fetches no old blocks.
const MIN_ROOM: u64 = 64 << 20;

/// A caller's request for the blocks from a height down.
pub(crate) struct OldBlocks {
    pub(crate) height: u64,
    /// A block at or above that height, from which a fetch may start.
    pub(crate) known: Option<BlockId>,
    /// Gets no blocks if nobody has them, and may get blocks above the height.
    pub(crate) reply: BlocksReply,
}

#[derive(Default)]
pub(super) struct Backfill {
    fetcher: Fetcher,
    waiting: Vec<OldBlocks>,
    pub(super) lost: LostBlocks,
    /// Whether a page is on its way to disk.
    is_writing: bool,
}

fn answer(reply: BlocksReply, page: &Page) {
    // The caller may have dropped the receiver.
    let _ = reply.send(page.blocks.iter().map(|(block, _)| block.clone()).collect());
}

impl Driver {
    pub(super) fn history(&self) -> History {
        let checkpoint = self.execution.checkpoints().agreed().map_or(0, |agreed| agreed.height);
        History::of(&self.report(), checkpoint, &self.peers_reports())
    }

    pub(super) fn want_old_blocks(&mut self, request: OldBlocks) {
        self.backfill.waiting.push(request);
        self.fetch_history();
    }

    /// Answers the callers whose blocks are stored, and asks a peer for the next missing ones.
    pub(super) fn fetch_history(&mut self) {
        let base = self.chain.base();
        for request in std::mem::take(&mut self.backfill.waiting) {
            let page = (request.height > base.0).then(|| self.read_page(request.height));
            // An empty page with a header is that of a lost block.
            if let Some(page) = page.filter(|page| !page.blocks.is_empty() || page.below.is_none())
            {
                answer(request.reply, &page);
            } else if !request.reply.is_closed() {
                self.backfill.waiting.push(request);
            }
        }
        self.note_lost_blocks();
        if self.backfill.is_writing || self.is_behind() {
            return;
        }
        let lost = self.backfill.lost.wanted();
        if lost.is_some_and(|lost| self.fetch(lost)) {
            return;
        }
        if let Some((height, _)) = lost {
            self.backfill.lost.postpone(height);
        }
        self.readers.fail_stalled();
        let of_caller = self.backfill.waiting.iter().find(|request| request.height <= base.0);
        let of_caller = of_caller.map(|request| request.start(base));
        let wanted = self.wants_to_store().then_some(base).or(of_caller);
        if !wanted.is_some_and(|wanted| self.fetch(wanted)) {
            let waiting = self.backfill.waiting.drain(..);
            waiting.for_each(|request| answer(request.reply, &Page::default()));
        }
    }

    /// After a read has met a lost block, looks for all others in the same file.
    fn note_lost_blocks(&mut self) {
        if let Some(height) = self.chain.take_unreadable() {
            if !self.backfill.lost.contains(height) {
                let lost = self.chain.lost_beside(height).unwrap_or_default();
                tracing::warn!(
                    height,
                    count = lost.len(),
                    "blocks are missing or corrupt on disk: fetching them from other members"
                );
                self.backfill.lost.extend(lost);
            }
            self.backfill.lost.prefer(height);
        }
        self.backfill.lost.remove(0..=self.chain.base_height());
    }

    /// Asks a peer for a page, unless a request is open. Returns `false` if no peer has the block.
    fn fetch(&mut self, wanted: BlockId) -> bool {
        let peers = if self.member.halt().is_none() { self.peers_reports() } else { Vec::new() };
        let step = self.backfill.fetcher.step(self.clock.now(), wanted, &peers);
        if let Step::Ask(key) = step
            && let Some(peer) = self.peers.linked_number(&key)
        {
            self.send_history(peer, &Message::Ask(wanted.0));
        }
        step != Step::GiveUp
    }

    /// Whether this is an archive that lacks old blocks, and is ready for them. Until a later block
    /// that names its snapshot is stored, the base stands for the latest block and state.
    fn wants_to_store(&self) -> bool {
        self.options.archives
            && (1..self.writer.written()).contains(&self.chain.base_height())
            && self.execution.checkpoints().agreed().is_some()
            && self.store.check_room(MIN_ROOM).is_ok()
    }

    fn read_page(&self, height: u64) -> Page {
        let page = self.chain.page(height);
        page.inspect_err(|error| tracing::error!(%error, "failed to read finalized blocks"))
            .unwrap_or_default()
    }

    fn send_history(&mut self, peer: Peer, message: &Message) {
        self.send(To::Peer(peer), links::frame(links::HISTORY, &message.encode()));
    }

    pub(super) fn on_history_frame(&mut self, from: Peer, bytes: &[u8]) {
        match Message::decode(&self.config.group, bytes) {
            Ok(Message::Ask(_)) if self.peers.queued_bytes(from) > MAX_QUEUED => {}
            Ok(Message::Ask(height)) => {
                self.send_history(from, &Message::Page(Box::new(self.read_page(height))));
            }
            Ok(Message::Page(page)) => {
                self.on_page(from, *page);
                self.fetch_history();
            }
            Err(error) => self.penalize(from, &error.to_string()),
        }
    }

    fn on_page(&mut self, from: Peer, mut page: Page) {
        let Some(key) = self.peers.key(from) else { return };
        let Some(asked) = self.backfill.fetcher.on_answer(&key) else { return };
        let handovers = self.chain.handovers(0).ok().filter(|_| !page.blocks.is_empty());
        let Some(handovers) = handovers else {
            return self.backfill.fetcher.on_lacking(self.clock.now(), key, asked.0);
        };
        let first = &self.genesis.validators;
        if let Err(error) = page.verify(&self.config.group, asked, first, &handovers) {
            self.backfill.fetcher.on_failure(self.clock.now(), key);
            return self.penalize(from, &error.to_string());
        }
        if self.backfill.lost.contains(asked.0) {
            return self.restore(asked.0, &page);
        }
        let base = self.chain.base();
        if asked == base && self.wants_to_store() {
            let (batch, base) = self.chain.write_below(&page, &self.genesis);
            self.backfill.is_writing = true;
            let after = OnCommit::Backfilled { top: asked.0, base };
            return self.writer.commit(batch, Durability::Buffered, after);
        }
        // The base may have moved meanwhile, so answer all who want these heights or lower ones.
        let is_served = |request: &mut OldBlocks| {
            request.height <= asked.0 && request.known.is_none_or(|known| known.0 >= asked.0)
        };
        for request in self.backfill.waiting.extract_if(.., is_served) {
            answer(request.reply, &page);
        }
    }

    /// Stores the lost blocks of a verified page that begins at `top`.
    fn restore(&mut self, top: u64, page: &Page) {
        let heights = page.below.map_or(1, |below| below.height + 1)..=top;
        match self.chain.restore(page, |height| self.backfill.lost.contains(height)) {
            Ok(batch) => {
                self.backfill.is_writing = true;
                self.writer.commit(batch, Durability::Synced, OnCommit::Restored(heights));
            }
            Err(error) => {
                tracing::error!(%error, "failed to restore lost blocks");
                self.backfill.lost.remove(heights);
            }
        }
    }

    pub(super) fn on_restored(&mut self, heights: RangeInclusive<u64>) {
        self.backfill.is_writing = false;
        self.backfill.lost.remove(heights);
        self.readers.retry_stalled(&self.chain);
        self.fetch_history();
    }

    pub(super) fn on_backfilled(&mut self, top: u64, base: Tip) {
        self.backfill.is_writing = false;
        // Otherwise a snapshot has replaced all blocks meanwhile.
        if self.chain.base_height() == top {
            self.chain.lower_base(base);
            if base.height == 0 {
                tracing::info!(group = %self.config.group, "this archive has all blocks now");
            }
        }
        self.fetch_history();
    }
}

impl OldBlocks {
    /// Returns the lowest block with a known hash from which the wanted ones follow.
    fn start(&self, base: BlockId) -> BlockId {
        self.known.filter(|known| known.0 < base.0).unwrap_or(base)
    }
}
