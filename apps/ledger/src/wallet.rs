//! A wallet, which signs and submits calls through a member of the ledger's group.

use aether_consensus::{Applied, Group, SubmitError};
use aether_core::SecretKey;
use aether_ledger_client::{Address, Receipt, RequestId, Signer, Signers, Transaction};

use crate::{
    error::CallError,
    ledger::{Application, Ledger, stake_changes},
    once::find_receipt,
    refused::Refused,
};

/// The maximum number of retries after another transaction has taken the nonce.
const MAX_RETRIES: usize = 1000;

/// A client for a single-key account. It signs calls one at a time, with the correct nonce and the
/// minimum fee. The key may be [external](Signer), and other wallets and programs may use it
/// concurrently: a call whose nonce was taken is signed again.
pub struct Wallet<A: Application, S = SecretKey> {
    group: Group<Ledger<A>>,
    signer: S,
}

impl<A: Application, S: Signer> Wallet<A, S> {
    /// Creates a wallet for a signer's key.
    pub const fn new(group: Group<Ledger<A>>, signer: S) -> Self {
        Self { group, signer }
    }

    /// Returns the account's address.
    pub fn address(&self) -> Address {
        Signers::one(self.signer.public()).address()
    }

    /// Returns the group handle that calls are submitted through.
    pub const fn group(&self) -> &Group<Ledger<A>> {
        &self.group
    }

    /// Submits a call and waits until it is final. Identical calls each take effect. On a
    /// [strict](Ledger::is_strict) ledger, a call that the application refuses pays its fee.
    ///
    /// # Errors
    /// The call is refused, or its outcome is unknown. To be able to retry safely, use
    /// [`call_once`](Self::call_once) from the first attempt.
    pub async fn call(&mut self, call: &A::Call) -> Result<Receipt, CallError<A::Error>> {
        self.submit(&RequestId::random(), call, false).await
    }

    /// Submits a call idempotently. If the account has ever made the call with this request id,
    /// through any program or member, the earlier receipt is returned. It is therefore safe to
    /// retry until the outcome is known. The cost and guarantees are those of
    /// [`Mempool::submit_once`].
    ///
    /// # Errors
    /// As for [`call`](Self::call), or the id was used for a different call.
    ///
    /// [`Mempool::submit_once`]: crate::Mempool::submit_once
    pub async fn call_once(
        &mut self,
        id: &RequestId,
        call: &A::Call,
    ) -> Result<Receipt, CallError<A::Error>> {
        self.submit(id, call, true).await
    }

    async fn submit(
        &mut self,
        id: &RequestId,
        call: &A::Call,
        deduplicate: bool,
    ) -> Result<Receipt, CallError<A::Error>> {
        let (chain, signers) = (self.group.id(), Signers::one(self.signer.public()));
        let mut transaction = Transaction::new(&chain, signers, 0, call)?;
        transaction.request(id);
        let (asked, address) = (transaction.clone(), self.address());
        // Catch up with all final blocks, so that the call isn't refused on stale state.
        let known = Ledger::query(&self.group, move |ledger, view| {
            (
                ledger.account(view, &address).nonce,
                ledger.least_fee_at(view, &asked),
                ledger.misread_by(view, &asked),
            )
        });
        let (nonce, fee, misread) = known.await?;
        (transaction.nonce, transaction.fee) = (nonce, fee.unwrap_or_default());
        let mut tries = 0..MAX_RETRIES;
        loop {
            if deduplicate && let Some(receipt) = find_receipt(&self.group, &transaction).await? {
                return Ok(receipt);
            }
            if let Some(key) = &misread {
                return Err(Refused::Misread { key: key.clone() }.into());
            }
            transaction.signatures.clear();
            transaction.sign_by(&chain, &mut self.signer).await?;
            let error = match self.group.submit(&transaction).await {
                Ok(Applied { reply: Err(Refused::Changing), .. }) if tries.next().is_some() => {
                    tokio::time::sleep(stake_changes::RETRY).await;
                    stake_changes::check_quorum(&self.group, &transaction).await?;
                    continue;
                }
                Ok(Applied { reply: Err(error @ Refused::Used { .. }), .. }) => error.into(),
                Err(error @ SubmitError::Refused { .. }) => error.into(),
                answer => return Ok(answer?.reply?),
            };
            // A transaction that this member refused may still have reached a block. If it hasn't,
            // and another transaction has used its nonce, it can never take effect.
            let sent = transaction.id(&chain);
            let known = Ledger::query(&self.group, move |ledger, view| {
                (ledger.outcome(view, &sent), ledger.account(view, &address).nonce)
            });
            let next = match known.await? {
                (Some(outcome), _) => return Ok(outcome?),
                (None, next) => next,
            };
            if next == transaction.nonce || tries.next().is_none() {
                return Err(error);
            }
            transaction.nonce = next;
        }
    }
}

impl<A: Application, S: Signer> std::fmt::Debug for Wallet<A, S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wallet").field("address", &self.address()).finish_non_exhaustive()
    }
}
