//! Compact proposals whose commands have not all arrived yet.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_core::Hash;
use aether_light::GroupId;
use tokio::time::Instant;

use crate::{
    env::now,
    execution::pool::Pool,
    simplex::proto::{block::Block, compact::Compact, message::Message, replica::Peer},
};

/// The time to wait for a proposal's missing commands. They come from their submitters, so the
/// leader's proposal may overtake them.
const FETCH_DELAY: Duration = Duration::from_millis(10);

/// A peer's latest proposal, which is still incomplete.
#[derive(Debug)]
struct Partial {
    compact: Compact,
    hash: Hash,
    /// The time at which to request the full block, or `None` once requested.
    due: Option<Instant>,
}

/// The incomplete proposals, at most one per peer.
#[derive(Debug)]
pub(super) struct Proposals {
    group: GroupId,
    partial: BTreeMap<Peer, Partial>,
}

impl Proposals {
    pub(super) const fn new(group: GroupId) -> Self {
        Self { group, partial: BTreeMap::new() }
    }

    /// Drops all proposals, because a validator change renumbers the peers.
    pub(super) fn clear(&mut self) {
        self.partial.clear();
    }

    /// Handles a compact proposal. Returns the full proposal if the pool has all its commands.
    pub(super) fn on_compact(
        &mut self,
        from: Peer,
        compact: Compact,
        pool: &Pool,
    ) -> Option<Message> {
        self.partial.remove(&from);
        if let Some(block) = pool.reconstruct(&self.group, &compact) {
            return Some(Message::Proposal { vote: compact.vote, block });
        }
        let (hash, due) = (compact.header.hash(&self.group), Some(now() + FETCH_DELAY));
        self.partial.insert(from, Partial { compact, hash, due });
        None
    }

    /// Returns the proposals completed by newly arrived commands. Drops proposals at or below the
    /// finalized `height`.
    pub(super) fn complete(&mut self, pool: &Pool, height: u64) -> Vec<(Peer, Message)> {
        let mut whole = Vec::new();
        self.partial.retain(|from, partial| {
            if partial.compact.header.height <= height {
                return false;
            }
            let block = pool.reconstruct(&self.group, &partial.compact);
            let is_partial = block.is_none();
            let vote = partial.compact.vote;
            whole.extend(block.map(|block| (*from, Message::Proposal { vote, block })));
            is_partial
        });
        whole
    }

    /// Handles a block that was requested by the protocol or to complete a proposal.
    pub(super) fn on_block(&mut self, from: Peer, block: Arc<Block>) -> Message {
        match self.partial.get(&from).filter(|partial| partial.hash == *block.hash()) {
            Some(partial) => {
                let vote = partial.compact.vote;
                self.partial.remove(&from);
                Message::Proposal { vote, block }
            }
            None => Message::Block(block),
        }
    }

    /// Returns the time of the next block request.
    pub(super) fn due(&self) -> Option<Instant> {
        self.partial.values().filter_map(|partial| partial.due).min()
    }

    /// Returns the block requests that are due, each with its peer.
    pub(super) fn take_requests(&mut self) -> Vec<(Peer, Message)> {
        let now = now();
        let late = self.partial.iter_mut().filter(|(_, it)| it.due.is_some_and(|due| due <= now));
        let ask = |(peer, partial): (&Peer, &mut Partial)| {
            partial.due = None;
            (*peer, Message::Want { block: partial.hash })
        };
        late.map(ask).collect()
    }
}
