//! Transactions to and from the mempools of other nodes.

use aether_consensus::{
    SubmitError,
    sharing::{Offer, Pool, nonces::Source},
};
use alloy_primitives::{Address, B256, Bytes, keccak256};
use futures::future::BoxFuture;

use super::Mempool;
use crate::env::{now, wall};

impl Mempool {
    /// Begins to share those of these transactions that still wait.
    pub(super) fn share(&self, hashes: impl IntoIterator<Item = B256>) {
        let queue = self.queue();
        for transaction in hashes.into_iter().filter_map(|hash| queue.get(&hash)) {
            self.sharing.share(transaction.hash.0, &transaction.raw);
        }
    }

    /// Stores and shares those of these transactions that still wait at a height of the group.
    /// Afterwards, one that has lost to a rival at another node has left the queue.
    pub(crate) async fn secure(&self, hashes: Vec<B256>, height: u64) -> Result<(), SubmitError> {
        self.publisher.publish(height).await?;
        let sender = |hash: &B256| self.queue().get(hash).map(|transaction| transaction.sender);
        let senders = hashes.iter().filter_map(sender).collect();
        self.refresh(senders).await;
        self.share(hashes);
        self.sharing.flush().await
    }

    /// Notes at all nodes that a sender has asked for its next nonce.
    pub(crate) fn start_hold(&self, sender: Address) {
        self.holds.start(sender, now(), true);
        self.sharing.tell_asked(sender.into_word().0);
    }

    /// Returns the first nonce that a sender has not queued, if it has queued any.
    pub(crate) async fn next_nonce(&self, sender: Address) -> Option<u64> {
        self.queue().next_nonce(&sender)?;
        self.refresh(vec![sender]).await;
        self.queue().next_nonce(&sender)
    }

    /// Brings the whole queue up to date.
    pub(crate) async fn fetch_all(&self) {
        self.sharing.fetch().await;
        let senders = self.queue().senders(true);
        self.refresh(senders).await;
    }

    async fn take_offers(&self, mut offers: Vec<Offer>) -> Result<(), SubmitError> {
        // Each validator passes each transaction on.
        offers.retain(|offer| !self.sharing.has(&keccak256(&offer.bytes).0));
        if offers.is_empty() {
            return Ok(());
        }
        let raw = offers.iter().map(|offer| Bytes::copy_from_slice(&offer.bytes)).collect();
        let checked = self.check(&self.snapshot().await?, raw).await?;
        let senders = checked.iter().flatten().map(|(transaction, _)| transaction.sender).collect();
        self.change(|queue| {
            for (offer, checked) in offers.into_iter().zip(checked) {
                let Ok((transaction, next)) = checked else { continue };
                let source = Source::of(&offer);
                if queue.add(&transaction, next, wall().saturating_sub(offer.age), source).is_ok() {
                    self.sharing.keep(transaction.hash.0, offer);
                } else if let Some(rival) = queue.rival(&transaction) {
                    // The other node must learn what it has lost to.
                    self.sharing.share(rival.hash.0, &rival.raw);
                }
            }
        });
        self.refresh(senders).await;
        Ok(())
    }
}

impl Pool for Mempool {
    fn take(&self, offers: Vec<Offer>) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(self.take_offers(offers))
    }

    fn on_asked(&self, account: &[u8; 32]) {
        self.holds.start(Address::from_word(B256::new(*account)), now(), false);
    }
}
