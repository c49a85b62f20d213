//! Batched and cached signature verification.

use std::{sync::Arc, time::Duration};

use aether_core::Signature;
use aether_ledger_client::{Transaction, TransactionId, Unsigned, internal::Batch};
use aether_light::GroupId;
use aether_task::spawn_blocking;
use quick_cache::sync::Cache;
use tokio::{
    sync::{mpsc, oneshot},
    time::{MissedTickBehavior, interval},
};

/// The cache capacity in transactions: a few seconds at a group's peak throughput.
const CACHE_CAPACITY: usize = 1 << 16;

/// The maximum number of transactions per batch. Larger batches are hardly faster.
const MAX_BATCH: usize = 128;

/// The interval at which individually submitted transactions are verified as a batch. Batching
/// amortizes the cost of verifying them and of sending them to the other members.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// A cache of valid signatures, so that each is verified only once. Its contents never affect a
/// result. Clones share the cache.
#[derive(Clone, Debug)]
pub(crate) struct SignatureCache(Arc<Cache<TransactionId, SignatureList>>);

/// The id of a validly signed transaction, or the verification error.
pub(crate) type Verified = Result<TransactionId, Unsigned>;

/// A transaction to verify, and the channel that returns it with the result.
pub(crate) type VerifyRequest = (Transaction, oneshot::Sender<(Transaction, Verified)>);

/// All signatures of a transaction.
type SignatureList = Arc<[(u8, Signature)]>;

impl Default for SignatureCache {
    fn default() -> Self {
        Self(Arc::new(Cache::new(CACHE_CAPACITY)))
    }
}

impl SignatureCache {
    /// Verifies that a transaction has the required signatures.
    pub(crate) fn verify(&self, chain: &GroupId, transaction: &Transaction) -> Verified {
        let id = transaction.id(chain);
        if !self.contains(&id, transaction) {
            transaction.verify_with_id(chain, &id)?;
            self.insert(id, transaction);
        }
        Ok(id)
    }

    /// Verifies several transactions in batches.
    pub(crate) fn verify_all(
        &self,
        chain: &GroupId,
        transactions: &[Transaction],
    ) -> Vec<Verified> {
        let all = transactions.chunks(MAX_BATCH).flat_map(|chunk| self.verify_chunk(chain, chunk));
        all.collect()
    }

    fn verify_chunk(&self, chain: &GroupId, chunk: &[Transaction]) -> Vec<Verified> {
        let (mut batch, mut new) = (Batch::default(), Vec::new());
        let mut all: Vec<Verified> = Vec::with_capacity(chunk.len());
        for (place, transaction) in chunk.iter().enumerate() {
            let id = transaction.id(chain);
            all.push(if self.contains(&id, transaction) {
                Ok(id)
            } else {
                new.push((place, id));
                batch.add(transaction, chain, &id).map(|()| id)
            });
        }
        let are_good = new.is_empty() || batch.verify().is_ok();
        for (place, id) in new {
            if !are_good && all[place].is_ok() {
                all[place] = chunk[place].verify_with_id(chain, &id).map(|()| id);
            }
            if all[place].is_ok() {
                self.insert(id, &chunk[place]);
            }
        }
        all
    }

    /// Serves requests, batching those that have queued up, until all senders are dropped.
    pub(crate) async fn run(self, chain: GroupId, mut requests: mpsc::Receiver<VerifyRequest>) {
        let (mut waiting, mut pace) = (Vec::new(), interval(BATCH_INTERVAL));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while requests.recv_many(&mut waiting, MAX_BATCH).await > 0 {
            if waiting.len() < MAX_BATCH {
                // The tick is immediate after an idle period, so a lone request doesn't wait.
                pace.tick().await;
            }
            while waiting.len() < MAX_BATCH
                && let Ok(next) = requests.try_recv()
            {
                waiting.push(next);
            }
            let (chunk, reply): (Vec<_>, Vec<_>) = waiting.drain(..).unzip();
            let signatures = self.clone();
            let checked = spawn_blocking(move || {
                let verified = signatures.verify_all(&chain, &chunk);
                chunk.into_iter().zip(verified)
            });
            let Ok(checked) = checked.await else { return };
            for (checked, reply) in checked.zip(reply) {
                // The caller may have dropped the receiver.
                let _ = reply.send(checked);
            }
        }
    }

    fn contains(&self, id: &TransactionId, transaction: &Transaction) -> bool {
        self.0.get(id).is_some_and(|known| *known == transaction.signatures[..])
    }

    fn insert(&self, id: TransactionId, transaction: &Transaction) {
        self.0.insert(id, transaction.signatures.clone().into());
    }
}

#[cfg(test)]
mod tests {
    use aether_core::{Hash, PublicKey, SecretKey};

    use super::*;
    use crate::Signers;

    fn chain() -> GroupId {
        GroupId::from_hash(Hash::from_bytes([1; 32]))
    }

    fn signed(nonce: u64) -> Transaction {
        let key = SecretKey::from_bytes([nonce.to_be_bytes()[7]; 32]);
        let signers = Signers::one(key.public());
        let mut transaction = Transaction::new(&chain(), signers, nonce, &"tea").unwrap();
        transaction.sign(&chain(), &key).unwrap();
        transaction
    }

    #[test]
    fn batch_verification_identifies_the_bad_signatures() {
        let signatures = SignatureCache::default();
        let mut all: Vec<Transaction> = (0..2 * MAX_BATCH as u64 + 9).map(signed).collect();
        let forged = all[3].signatures[0];
        all[5].signatures = vec![forged];
        all[8].signatures.clear();
        for _ in 0..2 {
            let found = signatures.verify_all(&chain(), &all);
            assert_eq!(found.len(), all.len());
            for (at, (transaction, found)) in all.iter().zip(found).enumerate() {
                let id = transaction.id(&chain());
                let expected = match at {
                    5 => Err(Unsigned::Signature),
                    8 => Err(Unsigned::Count),
                    _ => Ok(id),
                };
                assert_eq!(found, expected, "{at}");
                assert_eq!(signatures.contains(&id, transaction), found.is_ok(), "{at}");
            }
        }
    }

    /// The key has order 8. Under RFC 8032 the signature is valid for one message in eight, and the
    /// result in a batch would be random.
    #[test]
    fn what_a_crooked_key_signs_is_the_same_alone_and_among_others() {
        let key = [
            0xc7, 0x17, 0x6a, 0x70, 0x3d, 0x4d, 0xd8, 0x4f, 0xba, 0x3c, 0x0b, 0x76, 0x0d, 0x10,
            0x67, 0x0f, 0x2a, 0x20, 0x53, 0xfa, 0x2c, 0x39, 0xcc, 0xc6, 0x4e, 0xc7, 0xfd, 0x77,
            0x92, 0xac, 0x03, 0x7a,
        ];
        let signers = Signers::one(PublicKey::from_bytes(key));
        let mut neutral = [0; 64];
        neutral[0] = 1;
        for nonce in 0..20 {
            let mut crooked = Transaction::new(&chain(), signers.clone(), nonce, &"tea").unwrap();
            crooked.signatures = vec![(0, Signature::from_bytes(neutral))];
            let id = crooked.verify(&chain()).unwrap();
            let mut batch = Batch::default();
            for transaction in [&signed(1), &crooked, &signed(2)] {
                batch.add(transaction, &chain(), &transaction.id(&chain())).unwrap();
            }
            assert_eq!(batch.verify(), Ok(()), "{id}");
        }
    }
}
