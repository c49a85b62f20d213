//! Batch verification of signatures.

use aether_light::GroupId;
use ed25519_zebra::{VerificationKeyBytes, batch};

use super::{Transaction, TransactionId, Unsigned};

/// A batch of transactions to verify. In a batch of eight or more, verification takes half as long
/// per transaction.
///
/// Validity follows [ZIP 215](https://zips.z.cash/zip-0215). Under RFC 8032, a key's owner can
/// craft a signature that fails on its own but passes in a batch, so members would disagree on
/// whether the transaction is valid. The extra signatures that ZIP 215 accepts harm nobody else: a
/// key for which any signature verifies only exposes its own account.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "the verifier has none")]
pub struct Batch(batch::Verifier);

impl Batch {
    /// Adds a transaction whose id on `chain` is `id`.
    ///
    /// # Errors
    /// The transaction is for another chain, or has the wrong number of signatures.
    pub fn add(
        &mut self,
        transaction: &Transaction,
        chain: &GroupId,
        id: &TransactionId,
    ) -> Result<(), Unsigned> {
        for (key, signature) in transaction.keyed_signatures(chain)? {
            let key = VerificationKeyBytes::from(*key.as_bytes());
            let signature = ed25519_zebra::Signature::from_bytes(signature.as_bytes());
            self.0.queue((key, signature, id.0.as_bytes()));
        }
        Ok(())
    }

    /// Verifies all signatures in the batch.
    ///
    /// # Errors
    /// At least one signature is invalid.
    #[expect(
        clippy::disallowed_methods,
        reason = "the result does not depend on the random values, if signers can't predict them"
    )]
    pub fn verify(self) -> Result<(), Unsigned> {
        self.0.verify(rand::rng()).map_err(|_| Unsigned::Signature)
    }
}
