//! Catching up with the other members before an answer, so that none goes back when a client's
//! requests change nodes. See [`Group::barrier`](aether_consensus::Group::barrier).
//!
//! A block or transaction that the member has, named by number or hash, needs no round trip. A
//! `pending` nonce, a waiting or unknown transaction and the `txpool_` methods take a second one,
//! to the mempools. A request for a block that doesn't exist yet waits a second for it.
//!
//! A member that is behind, or sees no quorum, answers `eth_syncing` with a `highestBlock` that is
//! only an estimate, usually too high. One that has halted, or whose state no quorum shares, fails
//! that method too, and closes the sockets that have subscriptions.

use aether_consensus::Freshness;
use alloy_eips::{BlockId, BlockNumberOrTag};
use alloy_rpc_types_eth::{Filter, FilterBlockOption};

use super::{Message, Rpc, error::Error, methods::When, params::Params};
use crate::chain::ChainError;

/// Whether one request needs the barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    No,
    IfMissing,
    Yes,
}

impl Need {
    /// Returns the need at a member whose latest block is `head`.
    pub(super) fn of(when: When, params: &Params, head: u64) -> Self {
        let for_tag = |tag| match tag {
            Some(BlockNumberOrTag::Earliest) => Self::No,
            Some(BlockNumberOrTag::Number(number)) if number <= head => Self::No,
            _ => Self::Yes,
        };
        match when {
            When::Never | When::Itself => Self::No,
            When::Always => Self::Yes,
            When::IfMissing => Self::IfMissing,
            When::ForNonce if params.block(1).is_ok_and(|block| block.is_pending()) => Self::No,
            When::ForNonce => Self::of(When::ForBlock(1), params, head),
            When::ForBlock(at) => match params.block(at).unwrap_or_default() {
                BlockId::Hash(_) => Self::IfMissing,
                BlockId::Number(tag) => for_tag(Some(tag)),
            },
            When::ForRange => match params.required::<Filter>(0).unwrap_or_default().block_option {
                FilterBlockOption::AtBlockHash(_) => Self::IfMissing,
                FilterBlockOption::Range { from_block, to_block } => {
                    for_tag(from_block).max(for_tag(to_block))
                }
            },
        }
    }
}

impl Rpc {
    /// Passes the barrier. Returns whether a quorum has answered.
    async fn catch_up(&self) -> Result<bool, Error> {
        self.chain.snapshot().await?;
        match self.chain.publisher.catch_up().await.map_err(ChainError::from)? {
            Freshness::Current => Ok(true),
            Freshness::CutOff if self.serves_stale_reads => Ok(false),
            stale => Err(Error::unavailable(stale)),
        }
    }

    /// Passes the barrier, once for all requests of a message.
    pub(super) async fn catch_up_for(&self, message: &Message<'_>) -> Result<bool, Error> {
        message.barrier.get_or_init(|| self.catch_up()).await.clone()
    }

    /// Gets the transactions that wait at other members, and then the blocks for which any have
    /// left their mempools. This too happens once for a message.
    pub(super) async fn catch_up_with_pools(&self, message: &Message<'_>) -> Result<bool, Error> {
        let both = || async {
            self.chain.mempool.sharing.fetch().await;
            self.catch_up().await
        };
        let passed = message.pools.get_or_init(both).await;
        // An earlier request may have passed the barrier already.
        let _ = message.barrier.set(passed.clone());
        passed.clone()
    }
}
