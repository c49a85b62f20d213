//! Signing with local or external keys.

use aether_core::{PublicKey, SecretKey, Signature};
use aether_light::GroupId;

use crate::transaction::{NoSigner, Transaction};

/// A source of signatures: a local [`SecretKey`], or a device or service that never reveals its
/// key.
pub trait Signer: Send {
    /// Returns the public key that verifies the signatures.
    fn public(&self) -> PublicKey;

    /// Signs a transaction's [id](Transaction::id) on `chain`. The signer may inspect the whole
    /// transaction first.
    ///
    /// # Errors
    /// The signer refuses, or is unreachable.
    fn sign_transaction(
        &mut self,
        chain: &GroupId,
        transaction: &Transaction,
    ) -> impl Future<Output = Result<Signature, SignError>> + Send;
}

impl Signer for SecretKey {
    fn public(&self) -> PublicKey {
        Self::public(self)
    }

    async fn sign_transaction(
        &mut self,
        chain: &GroupId,
        transaction: &Transaction,
    ) -> Result<Signature, SignError> {
        Ok(self.sign(&transaction.id(chain).0))
    }
}

/// An error signing a transaction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SignError {
    /// The signer did not sign.
    #[error("the signer did not sign: {reason}")]
    Refused {
        /// The signer's reason.
        reason: String,
    },
    /// The signature is for a different message or key.
    #[error("the signer's signature does not match this transaction and key")]
    Other,
    /// The account has no such key.
    #[error(transparent)]
    NoSigner(#[from] NoSigner),
}

impl Transaction {
    /// Adds a signature from `signer`, unless the threshold is met or that key has signed. Returns
    /// whether the transaction is fully signed.
    ///
    /// # Errors
    /// The account has no such key, or the signer did not sign this transaction.
    pub async fn sign_by(
        &mut self,
        chain: &GroupId,
        signer: &mut impl Signer,
    ) -> Result<bool, SignError> {
        let key = signer.public();
        let Some(place) = self.unsigned_index(&key)? else { return Ok(self.is_fully_signed()) };
        let signature = signer.sign_transaction(chain, self).await?;
        key.verify(&self.id(chain).0, &signature).map_err(|_| SignError::Other)?;
        self.add_signature(place, signature);
        Ok(self.is_fully_signed())
    }
}
