//! Waiting for a transaction.

use std::sync::Weak;

use aether_consensus::SubmitError;
use alloy_primitives::{Address, B256};
use tokio::sync::oneshot;

use super::{Mempool, queue::Outcome};
use crate::{
    refusal::Refusal,
    rows::{self, Position},
};

/// A transaction that a node's mempool has taken. Dropping this doesn't cancel it.
#[derive(Debug)]
pub struct Pending {
    pub(super) hash: B256,
    pub(crate) sender: Address,
    pub(crate) is_behind_gap: bool,
    /// Whether the mempool had it already, from another node or from its journal.
    pub(crate) is_copy: bool,
    pub(super) outcome: Option<oneshot::Receiver<Outcome>>,
    pub(super) mempool: Weak<Mempool>,
}

/// What has become of a transaction.
#[derive(Debug)]
pub(crate) enum Fate {
    /// This node has brought it into a block.
    Executed,
    /// Another node has, at this height of the group. This node's copy was refused.
    Elsewhere {
        height: u64,
        refusal: Refusal,
    },
    Refused(Refusal),
    Replaced,
}

impl Pending {
    /// Returns the transaction's hash.
    pub const fn hash(&self) -> B256 {
        self.hash
    }

    /// Waits until the transaction, if it still waits, is on this node's disk and known to the
    /// other nodes that can be reached.
    ///
    /// # Errors
    /// The member has stopped, or can't write to its disk.
    pub async fn share(&self) -> Result<(), SubmitError> {
        self.mempool.upgrade().ok_or(SubmitError::Closed)?.secure(vec![self.hash], 0).await
    }

    /// Waits until the transaction is in a block that this node serves. `None` if the node no
    /// longer tracks it, since it was replaced or the member stopped.
    pub async fn wait(mut self) -> Option<Result<(), Refusal>> {
        let outcome = self.outcome().await;
        match self.fate(outcome).await.ok()? {
            Fate::Executed | Fate::Elsewhere { .. } => Some(Ok(())),
            Fate::Refused(refusal) => Some(Err(refusal)),
            Fate::Replaced => None,
        }
    }

    /// Waits for the queue's word. Cancel safe.
    pub(crate) async fn outcome(&mut self) -> Option<Outcome> {
        let outcome = self.outcome.as_mut()?.await.ok();
        self.outcome = None;
        outcome
    }

    /// Explains an outcome. The queue sees that a nonce is used, but not by which transaction.
    pub(crate) async fn fate(&self, outcome: Option<Outcome>) -> Result<Fate, SubmitError> {
        if outcome == Some(Ok(())) {
            return Ok(Fate::Executed);
        }
        let snapshot = self.mempool.upgrade().ok_or(SubmitError::Closed)?.snapshot().await?;
        let key = rows::transaction_hash_key(&self.hash);
        let height = snapshot.read(move |rows| {
            let header = rows::header(rows, rows::read::<Position>(rows, &key)?.number);
            let height = header.and_then(|header| header.extra_data.first_chunk().copied());
            Some(height.map_or(0, u64::from_be_bytes))
        });
        Ok(match (height.await?, outcome.and_then(Result::err)) {
            (Some(height), refusal) => {
                Fate::Elsewhere { height, refusal: refusal.unwrap_or(Refusal::AlreadyKnown) }
            }
            (None, Some(refusal)) => Fate::Refused(refusal),
            (None, None) => Fate::Replaced,
        })
    }
}
