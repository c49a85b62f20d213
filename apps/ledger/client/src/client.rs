//! Proved reads.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use aether_light::GroupId;
use data_encoding::HEXLOWER;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::{
    address::Address,
    error::{ClientError, describe},
    gateways::{Gateways, now},
    prices::Prices,
    proto::{Verifier, VerifyError},
    rows::{Account, Receipt, refusal_row, row_key},
    transaction::TransactionId,
};

const MINUTE: Duration = Duration::from_secs(60);
const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

/// A ledger, as seen through gateways that aren't trusted. Needs a tokio runtime.
///
/// **Consistency.** Through honest gateways that reach a quorum, a read reflects all that was final
/// before it. Through any gateway, it gives a true state, which is no older than
/// [`max_age`](Self::max_age), nor than what this client or a clone of it has returned before.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) gateways: Gateways,
    verifier: Arc<Mutex<Verifier>>,
    timeout: Duration,
    max_age: Duration,
}

/// What has become of a transaction that has used its nonce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// It took effect.
    Done(Receipt),
    /// Its call was refused, and it has paid its fee.
    Refused {
        /// The block's height.
        height: u64,
    },
}

impl Client {
    /// Creates a client from a ledger's ticket and the URLs of gateways, or of a balancer in front
    /// of them. It stays with one URL until that fails. Nothing is sent yet.
    ///
    /// # Errors
    /// The ticket or a URL is invalid.
    pub fn new(
        ticket: &str,
        gateways: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Self, ClientError> {
        let verifier = Verifier::new(ticket)?;
        let urls = gateways.into_iter().map(|url| url.as_ref().to_owned()).collect();
        let gateways = Gateways::new(verifier.chain(), urls)?;
        let verifier = Arc::new(Mutex::new(verifier));
        Ok(Self { gateways, verifier, timeout: MINUTE, max_age: MINUTE })
    }

    /// Sets the time for one operation, with all its retries. Default: a minute.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: timeout.min(MAX_TIMEOUT), ..self }
    }

    /// Sets how old the block of a proof may be by this machine's clock, and so for how long a
    /// gateway can hide a change. An idle ledger is asked for a newer block, which it makes once
    /// its last is five seconds old, so give more than that. Default: a minute.
    #[must_use]
    pub fn max_age(self, max_age: Duration) -> Self {
        Self { max_age, ..self }
    }

    /// Sends a bearer token to all gateways, as the API of an `aether` node may require.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.gateways.token = Some(token.trim().to_owned());
        self
    }

    /// Returns the chain id that transactions are signed for.
    pub const fn chain(&self) -> GroupId {
        self.gateways.chain
    }

    /// Returns the ledger's fees, which the ticket names.
    pub fn prices(&self) -> Prices {
        self.verifier().prices()
    }

    /// Returns the height of the newest state that has been proved to this client.
    pub fn height(&self) -> u64 {
        self.verifier().height()
    }

    /// Returns an account's balance and next nonce.
    ///
    /// # Errors
    /// No gateway gives a valid proof in time.
    pub async fn account(&self, address: &Address) -> Result<Account, ClientError> {
        self.account_by(address, self.deadline()).await
    }

    /// Returns the bytes of an application row, or `None` if it is proved missing.
    ///
    /// # Errors
    /// As for [`account`](Self::account).
    pub async fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        self.prove(&row_key(key), self.deadline()).await
    }

    /// Decodes a row that the application has stored by `Host::write`.
    ///
    /// # Errors
    /// As for [`account`](Self::account), or the row is not a `T`.
    pub async fn read<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, ClientError> {
        let decoded = self.get(key).await?.map(|value| ciborium::from_reader(&value[..]));
        decoded.transpose().map_err(|error| match error {
            ciborium::de::Error::Semantic(_, reason) => {
                ClientError::Row { key: key.into(), reason }
            }
            _ => malformed(key),
        })
    }

    /// Returns what has become of a transaction, or `None` if it has had no effect so far.
    ///
    /// # Errors
    /// As for [`account`](Self::account).
    pub async fn outcome(&self, id: &TransactionId) -> Result<Option<Outcome>, ClientError> {
        self.outcome_by(id, self.deadline()).await
    }

    pub(crate) fn deadline(&self) -> Instant {
        now() + self.timeout
    }

    pub(crate) async fn account_by(
        &self,
        address: &Address,
        deadline: Instant,
    ) -> Result<Account, ClientError> {
        let row = Account::row(address);
        Account::read(self.prove(&row, deadline).await?.as_deref()).ok_or_else(|| malformed(&row))
    }

    pub(crate) async fn outcome_by(
        &self,
        id: &TransactionId,
        deadline: Instant,
    ) -> Result<Option<Outcome>, ClientError> {
        for (row, is_done) in [(Receipt::row(id), true), (refusal_row(id), false)] {
            if let Some(value) = self.prove(&row, deadline).await? {
                let receipt = Receipt::read(id, &value).ok_or_else(|| malformed(&row))?;
                return Ok(Some(match is_done {
                    true => Outcome::Done(receipt),
                    false => Outcome::Refused { height: receipt.height },
                }));
            }
        }
        Ok(None)
    }

    async fn prove(&self, row: &[u8], deadline: Instant) -> Result<Option<Vec<u8>>, ClientError> {
        // What concurrent reads learn from now on can't be demanded of this one.
        let mut verifier = self.verifier().clone();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let since = now.saturating_sub(self.max_age).as_secs().saturating_mul(1000);
        let mut turns = self.gateways.turns(deadline);
        let mut query = "";
        loop {
            let path = format!("rows/{}/proof{query}", HEXLOWER.encode(row));
            match verifier.verify(row, &turns.fetch(&path, &[]).await?, since) {
                Ok(value) => {
                    self.verifier().merge(verifier);
                    return Ok(value);
                }
                // An idle ledger has no recent block.
                Err(VerifyError::Old { .. }) if query.is_empty() => {}
                Err(error) => turns.distrust(describe(&error)).await?,
            }
            query = "?fresh=true";
        }
    }

    fn verifier(&self) -> MutexGuard<'_, Verifier> {
        self.verifier.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn malformed(key: &[u8]) -> ClientError {
    ClientError::Row { key: key.to_vec(), reason: "unknown format".to_owned() }
}
