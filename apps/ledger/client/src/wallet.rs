//! Nonces, fees and retries.

use std::{collections::VecDeque, fmt};

use aether_core::SecretKey;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{
    address::{Address, Signers},
    client::{Client, Outcome},
    error::ClientError,
    request::RequestId,
    rows::Receipt,
    signer::Signer,
    submit::withheld,
    transaction::Transaction,
};

/// The number of transactions without a proved outcome that a wallet remembers.
const MAX_ATTEMPTS: usize = 1024;
/// The units of work that a wallet pays for, unless it has a limit of its own.
const DEFAULT_WORK: u64 = 1000;

/// Generates the key of a new account.
#[expect(clippy::disallowed_methods, reason = "a key needs entropy")]
pub fn generate_key() -> SecretKey {
    SecretKey::from_bytes(rand::random())
}

/// Makes calls for a single-key account through a [`Client`], one at a time. Other wallets may use
/// the key concurrently: a call is signed again once it is proved that its nonce was taken.
pub struct RemoteWallet<S = SecretKey> {
    client: Client,
    signer: S,
    max_fee: Option<u64>,
    attempts: VecDeque<Attempt>,
}

/// A transaction that a gateway may have, and whose outcome the caller has not learned.
#[derive(PartialEq)]
struct Attempt {
    transaction: Transaction,
    /// Whether the caller has chosen the request id.
    once: bool,
}

impl Attempt {
    fn is_of(&self, request: &Transaction) -> bool {
        self.transaction.expires == request.expires && self.transaction.call == request.call
    }
}

/// A gateway's answer with the minimum fee.
#[derive(Deserialize)]
struct Quote {
    fee: u64,
}

impl Client {
    /// Creates a wallet for a [`SecretKey`] or an [external key](Signer).
    pub fn wallet<S: Signer>(&self, signer: S) -> RemoteWallet<S> {
        RemoteWallet { client: self.clone(), signer, max_fee: None, attempts: VecDeque::new() }
    }

    /// Returns the minimum fee of a transaction that isn't signed yet. If the ledger has a price
    /// for work, which only the application can count, this is a gateway's word.
    ///
    /// # Errors
    /// The fee is above `limit`, the call is unknown, or no gateway answers.
    pub async fn fee(&self, transaction: &Transaction, limit: u64) -> Result<u64, ClientError> {
        self.fee_by(transaction, limit, self.deadline()).await
    }

    async fn fee_by(
        &self,
        transaction: &Transaction,
        limit: u64,
        deadline: Instant,
    ) -> Result<u64, ClientError> {
        let prices = self.prices();
        if prices.work == 0 {
            let fee = prices.least(transaction.signed_len(), 0);
            return if fee <= limit { Ok(fee) } else { Err(ClientError::Fee { fee, limit }) };
        }
        let mut turns = self.gateways.turns(deadline);
        loop {
            let quote = turns.fetch("fee", &transaction.encode_unsigned()).await?;
            match serde_json::from_slice(&quote) {
                Ok(Quote { fee }) if fee <= limit => return Ok(fee),
                Ok(Quote { fee }) => turns.reject(ClientError::Fee { fee, limit }).await?,
                Err(_) => turns.distrust("it names no fee".to_owned()).await?,
            }
        }
    }
}

impl<S: Signer> RemoteWallet<S> {
    /// Sets the greatest [fee](Client::fee) of one call, up to which a gateway can overcharge.
    /// One that asks too little can have the call refused at that fee. Default: the fee for
    /// 1,000 units of work.
    #[must_use]
    pub fn max_fee(self, coins: u64) -> Self {
        Self { max_fee: Some(coins), ..self }
    }

    /// Returns the account's address.
    pub fn address(&self) -> Address {
        Signers::one(self.signer.public()).address()
    }

    /// Makes a call, and waits for the proof that it took effect.
    ///
    /// **Retries.** After an error or a cancellation, an equal call on this wallet continues the
    /// earlier one: together they take effect once, whatever the gateways do. The wallet remembers
    /// 1,024 such calls, by their encoding. After a receipt, an equal call is a new one.
    ///
    /// # Errors
    /// The call had no effect, or its outcome is unknown.
    pub async fn call(&mut self, call: &impl Serialize) -> Result<Receipt, ClientError> {
        let mut request = self.request(&RequestId::random(), call)?;
        let mut unnamed = self.attempts.iter().filter(|attempt| !attempt.once);
        if let Some(earlier) = unnamed.find(|attempt| attempt.transaction.call == request.call) {
            request.expires = earlier.transaction.expires;
        }
        self.complete(&request, false).await
    }

    /// Like [`call`](Self::call), but returns the earlier receipt if the account has ever made the
    /// call with this id, through any wallet.
    ///
    /// It is the gateway that looks for that receipt, so a dishonest one can have a repeated call
    /// take effect again. To rule that out, [`sign`](Self::sign) the call and store it.
    ///
    /// # Errors
    /// As for [`call`](Self::call), or the id was used for a different call.
    pub async fn call_once(
        &mut self,
        id: &RequestId,
        call: &impl Serialize,
    ) -> Result<Receipt, ClientError> {
        let request = self.request(id, call)?;
        self.complete(&request, true).await
    }

    /// Signs a call with the account's next nonce, to be [stored](Transaction::encode) and then
    /// [submitted](Client::submit) until its outcome is known, also after a restart.
    ///
    /// # Errors
    /// The nonce or the fee can't be had, or signing fails.
    pub async fn sign(&mut self, call: &impl Serialize) -> Result<Transaction, ClientError> {
        let request = self.request(&RequestId::random(), call)?;
        let deadline = self.client.deadline();
        let nonce = self.client.account_by(&request.sender(), deadline).await?.nonce;
        self.sign_at(&request, nonce, deadline).await
    }

    fn request(&self, id: &RequestId, call: &impl Serialize) -> Result<Transaction, ClientError> {
        let signers = Signers::one(self.signer.public());
        let mut request = Transaction::new(&self.client.chain(), signers, 0, call)?;
        request.request(id);
        Ok(request)
    }

    async fn sign_at(
        &mut self,
        request: &Transaction,
        nonce: u64,
        deadline: Instant,
    ) -> Result<Transaction, ClientError> {
        let usual = self.client.prices().least(request.signed_len(), DEFAULT_WORK);
        let fee = self.client.fee_by(request, self.max_fee.unwrap_or(usual), deadline).await?;
        let mut transaction = Transaction { nonce, fee, ..request.clone() };
        transaction.sign_by(&self.client.chain(), &mut self.signer).await?;
        Ok(transaction)
    }

    async fn complete(
        &mut self,
        request: &Transaction,
        once: bool,
    ) -> Result<Receipt, ClientError> {
        let deadline = self.client.deadline();
        loop {
            match Box::pin(self.attempt(request, once, deadline)).await {
                Err(ClientError::Superseded { .. }) => {}
                proved @ (Ok(_) | Err(ClientError::Refused { .. })) => {
                    self.attempts.retain(|attempt| !attempt.is_of(request));
                    return proved;
                }
                open => return open,
            }
        }
    }

    /// Submits a request with the next nonce, unless it has taken effect with an earlier one.
    async fn attempt(
        &mut self,
        request: &Transaction,
        once: bool,
        deadline: Instant,
    ) -> Result<Receipt, ClientError> {
        let client = &self.client;
        let nonce = client.account_by(&request.sender(), deadline).await.map_err(withheld)?.nonce;
        let is_past =
            |attempt: &Attempt| attempt.is_of(request) && attempt.transaction.nonce < nonce;
        while let Some(index) = self.attempts.iter().position(is_past) {
            let id = self.attempts[index].transaction.id(&client.chain());
            match client.outcome_by(&id, deadline).await.map_err(withheld)? {
                Some(Outcome::Done(receipt)) => return Ok(receipt),
                Some(Outcome::Refused { height }) => {
                    let reason = "it was an earlier attempt of this call".to_owned();
                    return Err(ClientError::Refused { id, height, reason });
                }
                None => self.attempts.remove(index),
            };
        }
        let transaction = self.sign_at(request, nonce, deadline).await?;
        let attempt = Attempt { transaction: transaction.clone(), once };
        if !self.attempts.contains(&attempt) {
            self.attempts.push_front(attempt);
            self.attempts.truncate(MAX_ATTEMPTS);
        }
        self.client.submit_by(&transaction, once, deadline).await
    }
}

impl<S: Signer> fmt::Debug for RemoteWallet<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteWallet").field("address", &self.address()).finish_non_exhaustive()
    }
}
