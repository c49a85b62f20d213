//! Sending transactions, and the methods that see the mempool.
//!
//! `eth_sendRawTransaction` answers when the transaction is final, if that takes at most two
//! seconds. viem and ethers then find the receipt at once, where they would look again only after
//! four seconds. It returns the hash of any other only once that is stored and shared.

use std::{collections::BTreeMap, future, sync::Arc, time::Duration, vec};

use aether_consensus::{Freshness, SubmitError};
use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, B256, Bytes, U64};
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::{Answer, Cost, Message, Request, Rpc, answer, blocks, error::Error, params::Params};
use crate::{
    chain::ChainError,
    env::now,
    mempool::{Fate, HOLD, Mempool, Pending},
    refusal::Refusal,
};

/// How long `eth_sendRawTransaction` waits.
const FINALITY_WAIT: Duration = Duration::from_secs(2);
/// How long `eth_sendRawTransactionSync` waits by default, and at most.
const SYNC_WAIT: Duration = Duration::from_secs(20);
const MAX_SYNC_WAIT: Duration = Duration::from_secs(60);
/// How long a transaction that has left the mempool waits for the group's word on it.
const VERDICT_WAIT: Duration = Duration::from_secs(5);
/// How long after a barrier a member takes transactions without another.
const TRUST: Duration = Duration::from_secs(1);

/// Work for all transactions of a batch. It runs at most once, and only while one waits for it.
type Lazy<T> = Shared<BoxFuture<'static, Result<T, SubmitError>>>;

struct Batch {
    start: Instant,
    /// The group's height when the batch arrived, if a quorum answers.
    height: Lazy<Option<u64>>,
    /// Stores the transactions that still wait, and makes them known to the other nodes.
    shared: Lazy<()>,
}

impl Batch {
    fn new(mempool: &Arc<Mempool>, hashes: Vec<B256>) -> Self {
        let own = Arc::clone(mempool);
        let height = async move { own.barrier().await }.boxed().shared();
        let own = Arc::clone(mempool);
        let asked = height.clone();
        let shared = async move { own.secure(hashes, asked.await?.unwrap_or(0)).await };
        Self { start: now(), height, shared: shared.boxed().shared() }
    }

    /// Whether the block at a height is known to be later than the batch.
    fn precedes(&self, height: u64) -> bool {
        matches!(self.height.peek(), Some(Ok(Some(arrival))) if *arrival < height)
    }

    fn is_cut_off(&self) -> bool {
        matches!(self.height.peek(), Some(Ok(None)))
    }
}

/// A request whose transaction the mempool has taken.
pub(super) struct Submitted {
    pending: Pending,
    batch: Arc<Batch>,
    /// How long it waits for a receipt, if it wants one.
    patience: Option<Duration>,
}

impl Submitted {
    /// Waits for the transaction's fate. After `None` it still waits, and is shared.
    async fn decide(&mut self, mempool: &Mempool) -> Result<Option<Fate>, SubmitError> {
        let Self { pending, batch, patience } = self;
        let hash = pending.hash();
        let mut is_due = !mempool.is_paused();
        if pending.is_behind_gap {
            // A failure matters only if the transaction is still undecided at the end.
            let _ = batch.shared.clone().await;
            is_due &= !mempool.queue().is_behind_gap(&hash);
        }
        if is_due || patience.is_some() {
            let deadline = batch.start + patience.unwrap_or(FINALITY_WAIT);
            let outcome = tokio::select! {
                biased;
                outcome = timeout_at(deadline, pending.outcome()) => outcome,
                never = batch.height.clone().then(|_| future::pending()) => never,
            };
            if let Ok(outcome) = outcome {
                return pending.fate(outcome).await.map(Some);
            }
        }
        let shared = batch.shared.clone().await;
        if mempool.queue().get(&hash).is_some() {
            return shared.map(|()| None);
        }
        let outcome = timeout(VERDICT_WAIT, pending.outcome()).await.ok().flatten();
        pending.fate(outcome).await.map(Some)
    }
}

/// Returns the transaction of a request that sends one, and how long it may wait for a receipt.
fn to_send(request: &Request) -> Option<Result<(Bytes, Option<Duration>), Error>> {
    let (method, params) = request.call.as_ref().ok()?;
    let patience = |params: &Params| {
        let asked = params.optional::<U64>(1)?.map(|millis| Duration::from_millis(millis.to()));
        Ok(Some(asked.filter(|asked| !asked.is_zero()).unwrap_or(SYNC_WAIT).min(MAX_SYNC_WAIT)))
    };
    let patience: Result<_, Error> = match method.as_str() {
        "eth_sendRawTransaction" => Ok(None),
        "eth_sendRawTransactionSync" => patience(params),
        _ => return None,
    };
    Some(patience.and_then(|patience| Ok((params.bytes(0)?, patience))))
}

impl Rpc {
    /// Submits the transactions of a batch. Returns `None` for each request that sends none.
    pub(super) async fn submit_all(
        &self,
        requests: &[Request],
    ) -> Vec<Option<Result<Submitted, Error>>> {
        let sends: Vec<_> = requests
            .iter()
            .map(|request| to_send(request).filter(|_| !self.is_read_only))
            .collect();
        let raw: Vec<_> = sends.iter().flatten().flatten().map(|(raw, _)| raw.clone()).collect();
        let mut taken = self.enqueue(raw).await;
        let mut submitted = |patience: Option<Duration>| {
            let next = taken.as_mut().map_err(|error| error.clone())?.next();
            Ok(Submitted { patience, ..next.expect("each transaction has a result")? })
        };
        let sends = sends.into_iter();
        sends.map(|send| Some(send?.and_then(|(_, patience)| submitted(patience)))).collect()
    }

    /// Fails at a member that can't tell which nonces and funds are used elsewhere.
    async fn check_current(&self) -> Result<(), Error> {
        let publisher = &self.chain.publisher;
        if self.serves_stale_reads || publisher.was_current_within(TRUST) {
            return Ok(());
        }
        let why = match publisher.catch_up().await.map_err(ChainError::from)? {
            Freshness::Current => return Ok(()),
            Freshness::CutOff => "no quorum of validators answers this node",
            _ => "this node is still catching up",
        };
        Err(Error::unavailable(format_args!("{why}, so it takes no transactions")))
    }

    async fn enqueue(
        &self,
        raw: Vec<Bytes>,
    ) -> Result<vec::IntoIter<Result<Submitted, Refusal>>, Error> {
        if raw.is_empty() {
            return Ok(Vec::new().into_iter());
        }
        let mempool = &self.chain.mempool;
        self.chain.snapshot().await?;
        self.check_current().await?;
        let added = mempool.add(&self.chain.snapshot().await?, raw).await;
        let added = added.map_err(ChainError::from)?;
        let hashes = added.iter().flatten().map(Pending::hash).collect();
        let batch = Arc::new(Batch::new(mempool, hashes));
        let submitted = added.into_iter().map(|pending| match pending? {
            pending if pending.is_copy => Err(Refusal::AlreadyKnown),
            pending => Ok(Submitted { pending, batch: Arc::clone(&batch), patience: None }),
        });
        Ok(submitted.collect::<Vec<_>>().into_iter())
    }

    /// Waits for a submitted transaction, and answers its request.
    pub(super) async fn confirm(&self, submitted: Result<Submitted, Error>) -> Answer {
        let mut submitted = submitted?;
        let mempool = &self.chain.mempool;
        let fate = submitted.decide(mempool).await;
        let Submitted { pending, batch, patience } = submitted;
        let hash = pending.hash();
        let fate = fate.map_err(|error| {
            Error::unavailable(format!(
                "transaction {hash} may still be executed, so send the same one again: {error}"
            ))
        })?;
        if let Some(until) = mempool.holds.until(&pending.sender).filter(|_| self.holds_answers) {
            let until = until.min(batch.start + HOLD);
            if until > now() {
                sleep_until(until).await;
            }
        }
        match fate {
            // A node that doesn't lag would have refused it, and it is no second payment.
            Some(Fate::Elsewhere { height, refusal }) if !batch.precedes(height) => {
                return Err(refusal.into());
            }
            Some(Fate::Refused(refusal)) => return Err(refusal.into()),
            Some(Fate::Replaced) => return Err(Refusal::Underpriced.into()),
            None if batch.is_cut_off() && !self.serves_stale_reads => {
                return Err(Error::cut_off_with(hash));
            }
            _ if patience.is_none() => return answer(hash),
            _ => {}
        }
        self.read(&self.chain.snapshot().await?, Cost::Light, move |reading| {
            let receipt = blocks::find_receipt(reading, &hash);
            answer(receipt.ok_or_else(|| Error::not_yet(hash.as_slice()))?)
        })
        .await
    }

    /// `eth_getTransactionCount`. For `pending`, it counts the mempool up to the first gap.
    pub(super) async fn nonce(&self, params: Params, message: &Message<'_>) -> Answer {
        let sender: Address = params.required(0)?;
        let block = params.block(1)?;
        let queued = match block.is_pending() {
            true => {
                if self.holds_answers {
                    self.chain.mempool.start_hold(sender);
                }
                self.catch_up_with_pools(message).await?;
                self.chain.mempool.next_nonce(sender).await
            }
            false => None,
        };
        self.read(&self.snapshot_for(Some(block)).await?, Cost::Light, move |reading| {
            answer(U64::from(reading.state(block)?.account(&sender).nonce.max(queued.unwrap_or(0))))
        })
        .await
    }

    pub(super) async fn pool_status(&self) -> Answer {
        self.chain.mempool.fetch_all().await;
        let (ready, gapped) = self.chain.mempool.queue().counts();
        answer(json!({ "pending": U64::from(ready), "queued": U64::from(gapped) }))
    }

    pub(super) async fn pool_content(&self) -> Answer {
        self.chain.mempool.fetch_all().await;
        let content = self.chain.mempool.queue().content();
        self.read(&self.chain.snapshot().await?, Cost::Heavy, move |_| {
            let mut parts =
                BTreeMap::from([("pending", BTreeMap::new()), ("queued", BTreeMap::new())]);
            for (transaction, is_ready) in content {
                let part = parts.entry(if is_ready { "pending" } else { "queued" }).or_default();
                let by_nonce: &mut BTreeMap<_, _> =
                    part.entry(transaction.sender.to_string()).or_default();
                by_nonce.insert(transaction.envelope.nonce(), blocks::unexecuted(&transaction));
            }
            answer(parts)
        })
        .await
    }
}
