//! Sending transactions, and the methods that see the mempool.
//!
//! `eth_sendRawTransaction` answers when the transaction is final, if that takes at most two
//! seconds. viem and ethers then find the receipt at once, where they would look again only after
//! four seconds.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, U64};
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Answer, Cost, Request, Rpc, answer, blocks, error::Error, params::Params};
use crate::{env::now, mempool::Pending};

/// How long `eth_sendRawTransaction` waits.
const FINALITY_WAIT: Duration = Duration::from_secs(2);
/// How long `eth_sendRawTransactionSync` waits by default, and at most.
const SYNC_WAIT: Duration = Duration::from_secs(20);
const MAX_SYNC_WAIT: Duration = Duration::from_secs(60);
/// A little longer than ethers reuses an answer.
const HOLD: Duration = Duration::from_millis(260);
const MAX_HOLDS: usize = 4096;

/// The time until which each sender may reuse the `pending` nonce that it has asked for.
#[derive(Debug, Default)]
pub(super) struct Holds(Mutex<BTreeMap<Address, Instant>>);

impl Holds {
    fn start(&self, sender: Address) {
        let mut holds = self.0.lock().expect("no panic holds the lock");
        let now = now();
        if holds.len() >= MAX_HOLDS {
            holds.retain(|_, until| *until > now);
        }
        if holds.len() < MAX_HOLDS {
            holds.insert(sender, now + HOLD);
        }
    }

    fn until(&self, sender: &Address) -> Option<Instant> {
        self.0.lock().expect("no panic holds the lock").get(sender).copied()
    }
}

/// A request whose transaction the mempool has taken.
pub(super) struct Submitted {
    pending: Pending,
    deadline: Instant,
    wants_receipt: bool,
}

/// Returns the transaction of a request that sends one, and how long it may wait for a receipt.
fn to_send(
    request: &Request,
) -> Option<Result<(alloy_primitives::Bytes, Option<Duration>), Error>> {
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
        let taken = if raw.is_empty() { Ok(Vec::new()) } else { self.chain.submit(raw).await };
        let mut taken = taken.map(Vec::into_iter).map_err(Error::from);
        let start = now();
        let mut submitted = |patience: Option<Duration>| {
            let next = taken.as_mut().map_err(|error| error.clone())?.next();
            let pending = next.expect("each transaction has a result")?;
            let usual = if pending.is_behind_gap { Duration::ZERO } else { FINALITY_WAIT };
            let deadline = start + patience.unwrap_or(usual);
            Ok(Submitted { pending, deadline, wants_receipt: patience.is_some() })
        };
        let sends = sends.into_iter();
        sends.map(|send| Some(send?.and_then(|(_, patience)| submitted(patience)))).collect()
    }

    /// Waits for a submitted transaction, and answers its request.
    pub(super) async fn confirm(&self, submitted: Result<Submitted, Error>) -> Answer {
        let Submitted { pending, deadline, wants_receipt } = submitted?;
        let hash = pending.hash();
        let sender = pending.sender;
        let refusal =
            timeout_at(deadline, pending.wait()).await.ok().flatten().and_then(Result::err);
        if let Some(until) = self.shared.holds.until(&sender).filter(|until| *until > now()) {
            sleep_until(until).await;
        }
        if refusal.is_none() && !wants_receipt {
            return answer(hash);
        }
        // A refusal is no failure if the same transaction came through another node.
        self.read(&self.chain.snapshot().await?, Cost::Light, move |reading| {
            match (blocks::find_receipt(reading, &hash), refusal) {
                (Some(receipt), _) if wants_receipt => answer(receipt),
                (Some(_), _) => answer(hash),
                (None, Some(refusal)) => Err(refusal.into()),
                (None, None) => Err(Error::not_yet(hash.as_slice())),
            }
        })
        .await
    }

    /// `eth_getTransactionCount`. For `pending`, it counts this node's queue up to the first gap.
    pub(super) async fn nonce(&self, params: Params) -> Answer {
        let sender: Address = params.required(0)?;
        let block = params.block(1)?;
        let queued = self.chain.mempool.queue().next_nonce(&sender).filter(|_| block.is_pending());
        if block.is_pending() && self.holds_answers {
            self.shared.holds.start(sender);
        }
        self.read(&self.snapshot_for(Some(block)).await?, Cost::Light, move |reading| {
            answer(U64::from(reading.state(block)?.account(&sender).nonce.max(queued.unwrap_or(0))))
        })
        .await
    }

    pub(super) fn pool_status(&self) -> Answer {
        let (ready, gapped) = self.chain.mempool.queue().counts();
        answer(json!({ "pending": U64::from(ready), "queued": U64::from(gapped) }))
    }

    pub(super) async fn pool_content(&self) -> Answer {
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
