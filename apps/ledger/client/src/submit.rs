//! Submitting a transaction until its outcome is proved.
//!
//! A gateway's answer only says which proofs to ask for. Those never go back in time, so a
//! transaction is dead if its nonce is proved used, and then its outcome is proved missing.
//!
//! The proof of a receipt needs one more block, which an otherwise idle ledger makes when it is
//! asked.

use hyper::StatusCode;
use serde::Deserialize;
use tokio::time::Instant;

use crate::{
    client::{Client, Outcome},
    error::ClientError,
    gateways::Answer,
    rows::Receipt,
    transaction::{Transaction, TransactionId},
};

/// The number of earlier nonces at which a repeated request is recognized without its block.
const RECENT_NONCES: usize = 1 << 16;

/// A gateway's answer for a final transaction.
#[derive(Deserialize)]
struct Final {
    id: TransactionId,
}

impl Client {
    /// Submits a signed transaction, and waits for the proof that it took effect. Any client can
    /// repeat this at any time: the transaction takes effect once, and the receipt is the same.
    ///
    /// # Errors
    /// The transaction had no effect, or its outcome is unknown.
    pub async fn submit(&self, transaction: &Transaction) -> Result<Receipt, ClientError> {
        self.submit_by(transaction, false, self.deadline()).await
    }

    /// With `once`, the gateway may answer with the same request under an earlier nonce.
    pub(crate) async fn submit_by(
        &self,
        transaction: &Transaction,
        once: bool,
        deadline: Instant,
    ) -> Result<Receipt, ClientError> {
        let id = transaction.id(&self.chain());
        let path = format!("transactions?deadline_seconds=5&once={once}");
        let mut turns = self.gateways.turns(deadline);
        let submitting = async {
            loop {
                let answer = turns.send(&path, &transaction.encode()).await?;
                let proved = match answer.status {
                    StatusCode::OK => self.check_final(transaction, &answer, deadline).await,
                    _ => self.check_refusal(transaction, deadline).await,
                };
                let reason = answer.detail();
                match (proved.map_err(withheld)?, answer.status.as_u16()) {
                    (Some(Outcome::Done(receipt)), _) if once || receipt.id == id => {
                        return Ok(receipt);
                    }
                    (Some(Outcome::Refused { height }), _) => {
                        return Err(ClientError::Refused { id, height, reason });
                    }
                    (_, 200) => turns.distrust(format!("no receipt proves {id} final")).await?,
                    (_, 412) => turns.distrust("the nonce is proved unused".to_owned()).await?,
                    _ => turns.reject(ClientError::Rejected { reason }).await?,
                }
            }
        };
        submitting.await.map_err(|error| match error {
            ClientError::Unavailable { reason } => ClientError::Unknown { id, reason },
            error => error,
        })
    }

    /// Checks the claim that a transaction, or an earlier one with the same request, is final.
    async fn check_final(
        &self,
        transaction: &Transaction,
        answer: &Answer,
        deadline: Instant,
    ) -> Result<Option<Outcome>, ClientError> {
        let Ok(Final { id }) = serde_json::from_slice(&answer.body) else { return Ok(None) };
        let chain = self.chain();
        let outcome = self.outcome_by(&id, deadline).await?;
        if id == transaction.id(&chain) {
            return Ok(outcome);
        }
        let Some(Outcome::Done(_)) = outcome else { return Ok(None) };
        let is_named =
            |nonce, fee| Transaction { nonce, fee, ..transaction.clone() }.id(&chain) == id;
        let mut nonces = (0..transaction.nonce).rev().take(RECENT_NONCES);
        if nonces.any(|nonce| is_named(nonce, transaction.fee)) {
            return Ok(outcome);
        }
        let path = format!("transactions/{id}/signed");
        let named = Transaction::decode(&self.gateways.turns(deadline).fetch(&path, &[]).await?);
        Ok(outcome.filter(|_| named.is_ok_and(|named| is_named(named.nonce, named.fee))))
    }

    /// Finds out what has become of a transaction that a gateway has turned down.
    async fn check_refusal(
        &self,
        transaction: &Transaction,
        deadline: Instant,
    ) -> Result<Option<Outcome>, ClientError> {
        let nonce = transaction.nonce;
        if self.account_by(&transaction.sender(), deadline).await?.nonce <= nonce {
            return Ok(None);
        }
        let outcome = self.outcome_by(&transaction.id(&self.chain()), deadline).await?;
        outcome.map(Some).ok_or(ClientError::Superseded { nonce })
    }
}

/// Keeps a rejected request for a proof from passing for a rejected transaction.
pub(crate) fn withheld(error: ClientError) -> ClientError {
    match error {
        ClientError::Rejected { reason } => ClientError::Unavailable { reason },
        error => error,
    }
}
