//! The mempool of a developer's chain, whose client may choose when to mine.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use aether_consensus::SubmitError;
use alloy_primitives::Bytes;

use super::Mempool;
use crate::{refusal::Refusal, transaction::Transaction};

impl Mempool {
    /// Stops or resumes the waves.
    pub(crate) fn pause(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Relaxed);
        self.changed.notify_one();
    }

    /// Returns all transactions, in the order of their arrival.
    pub(crate) fn waiting(&self) -> Vec<Bytes> {
        self.queue().by_arrival().map(|transaction| transaction.raw.clone()).collect()
    }

    /// Drops those of these transactions that are mined or invalid. Returns whether there were any.
    pub(crate) async fn sift(&self, offered: &[Arc<Transaction>]) -> Result<bool, SubmitError> {
        let raw = offered.iter().map(|transaction| transaction.raw.clone()).collect();
        let checked = self.check_in(&self.snapshot().await?, raw).await?;
        for (transaction, checked) in offered.iter().zip(&checked) {
            match checked {
                Ok(_) => {}
                Err(Refusal::NonceTooLow { next, .. }) => {
                    self.change(|queue| queue.advance(transaction.sender, *next));
                }
                Err(_) => {
                    self.remove(&transaction.hash);
                }
            }
        }
        Ok(checked.iter().any(Result::is_err))
    }
}
