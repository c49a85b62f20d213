//! Checking the transactions that other members share.

use std::sync::Arc;

use aether_consensus::{
    Group, StateMachine as _, SubmitError, View,
    sharing::{Offer, Pool, Sharing},
};
use aether_ledger_client::Transaction;
use aether_task::spawn_blocking;
use futures::future::BoxFuture;
use tokio::sync::mpsc;

use super::{Request, catch_up, queue::Verified, request};
use crate::{
    ledger::{Application, Ledger},
    signatures::SignatureCache,
};

pub(super) struct Peers<A: Application> {
    pub(super) group: Group<Ledger<A>>,
    pub(super) signatures: SignatureCache,
    pub(super) sharing: Sharing,
    /// Weak, because the mempool stops when its last handle is dropped.
    pub(super) requests: mpsc::WeakSender<Request<A>>,
}

impl<A: Application> Peers<A> {
    /// Returns the offers that are new and signed.
    async fn verify(&self, offers: Vec<Offer>) -> Result<Vec<(Offer, Verified)>, SubmitError> {
        let chain = self.group.id();
        let new = offers.into_iter().filter_map(|offer| {
            let transaction = Transaction::decode(&offer.bytes).ok()?;
            (!self.sharing.has(transaction.id(&chain).0.as_bytes())).then_some((offer, transaction))
        });
        let (offers, transactions): (Vec<_>, Vec<_>) = new.unzip();
        let signatures = self.signatures.clone();
        let signed = spawn_blocking(move || {
            let verified = signatures.verify_all(&chain, &transactions);
            let all = offers.into_iter().zip(transactions).zip(verified);
            all.filter_map(|((offer, signed), id)| Some((offer, Verified::new(id.ok()?, signed))))
                .collect()
        });
        signed.await.map_err(|_| SubmitError::Closed)
    }

    async fn take_offers(&self, offers: Vec<Offer>) -> Result<(), SubmitError> {
        let signed = Arc::new(self.verify(offers).await?);
        if signed.is_empty() {
            return Ok(());
        }
        // This runs no call, since a peer pays nothing for it.
        let ask = move |ledger: &Ledger<A>, view: &View<'_>| {
            let mut valid = Vec::new();
            let mut may_lag = false;
            for (offer, entry) in signed.iter() {
                let next = ledger.account(view, &entry.sender).nonce;
                match ledger.check(&entry.transaction, view) {
                    Ok(()) => valid.push((offer.clone(), entry.clone(), next)),
                    Err(_) => may_lag |= entry.transaction.nonce >= next,
                }
            }
            (valid, may_lag)
        };
        let (mut offers, may_lag) = self.group.query_local(ask.clone()).await?;
        if may_lag {
            catch_up(&self.group).await?;
            offers = self.group.query_local(ask).await?.0;
        }
        let requests = self.requests.upgrade().ok_or(SubmitError::Closed)?;
        request(&requests, |reply| Request::Take { offers, reply }).await
    }
}

impl<A: Application> Pool for Peers<A> {
    fn take(&self, offers: Vec<Offer>) -> BoxFuture<'_, Result<(), SubmitError>> {
        Box::pin(self.take_offers(offers))
    }
}
