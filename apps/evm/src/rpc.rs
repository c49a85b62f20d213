//! Ethereum's JSON-RPC: requests and batches.
//!
//! Every read sees one [`Snapshot`], on a thread that may block. Methods that run the EVM or search
//! logs take turns on a few threads, so that they can't starve the others or the group.

mod barrier;
mod blocks;
mod calls;
mod cursors;
mod dev;
mod error;
mod estimates;
mod fees;
mod filters;
mod logs;
mod methods;
mod otterscan;
mod params;
mod reading;
mod sending;
mod simulate;
pub(crate) mod subscriptions;
mod traces;
mod unsigned;

use std::{sync::Arc, thread, time::Duration};

use aether_consensus::{Condition, Halt, SubmitError};
use alloy_eips::BlockId;
use alloy_primitives::{B256, U64};
use futures::future::BoxFuture;
use serde::Serialize;
use serde_json::{Value, json, value::RawValue};
use tokio::sync::{OnceCell, Semaphore};

use self::{
    barrier::Need,
    cursors::Interest,
    error::Error,
    methods::{Method, When},
    params::Params,
    reading::Reading,
    subscriptions::Subscriptions,
};
use crate::{
    chain::{Chain, ChainError},
    env::now,
    metrics::Outcome,
    snapshot::Snapshot,
};

/// The maximum number of requests in a batch, and the size at which its answers are cut off.
const MAX_BATCH: usize = 1000;
const MAX_RESPONSE: usize = 32 << 20;
/// The maximum number of heavy requests that run or wait.
const MAX_HEAVY: usize = 512;
/// The maximum number of other reads that run at once.
const MAX_LIGHT: usize = 16;
/// How long a request waits for a block that another node may have already.
const BLOCK_WAIT: Duration = Duration::from_secs(1);

/// The result of a method, as JSON.
type Answer = Result<Box<RawValue>, Error>;

/// A method that reads one snapshot.
type Read = fn(&Reading<'_>, &Params) -> Answer;

fn answer(value: impl Serialize) -> Answer {
    serde_json::value::to_raw_value(&value).map_err(Error::internal)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cost {
    Light,
    Heavy,
}

/// What the requests of one message share.
struct Message<'a> {
    /// Those of its socket, if it came over one.
    subscriptions: Option<&'a Subscriptions>,
    barrier: OnceCell<Result<bool, Error>>,
    /// The barrier after a round of the mempools.
    pools: OnceCell<Result<bool, Error>>,
}

/// One request of a message.
#[derive(Debug)]
struct Request {
    /// `None` for a notification, which gets no answer.
    id: Option<Value>,
    call: Result<(String, Params), Error>,
}

impl Request {
    fn parse(mut value: Value) -> Self {
        let invalid = |id| Self { id: Some(id), call: Err(Error::request("invalid request")) };
        let Some(fields) = value.as_object_mut() else { return invalid(Value::Null) };
        let id = fields.remove("id");
        if id.as_ref().is_some_and(|id| id.is_array() || id.is_object()) {
            return invalid(Value::Null);
        }
        let Some(Value::String(method)) = fields.remove("method") else {
            return invalid(id.unwrap_or_default());
        };
        Self { id, call: Params::new(fields.remove("params")).map(|params| (method, params)) }
    }
}

fn respond(id: &Value, answer: &Answer) -> String {
    match answer {
        Ok(result) => format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#),
        Err(error) => json!({ "jsonrpc": "2.0", "id": id, "error": error }).to_string(),
    }
}

/// Returns the answer to a message for a chain that can't be served.
pub(crate) fn unavailable(message: &[u8], why: &str) -> String {
    let refuse = |request: &Value| respond(&request["id"], &Err(Error::failed(why)));
    match serde_json::from_slice(message).unwrap_or_default() {
        Value::Array(batch) if (1..=MAX_BATCH).contains(&batch.len()) => {
            format!("[{}]", batch.iter().map(refuse).collect::<Vec<_>>().join(","))
        }
        single => refuse(&single),
    }
}

/// The JSON-RPC interface of one member of a chain. Cloning is cheap.
///
/// **Consistency.** A read sees every block that any member has shown before, and a filter works at
/// every member. One that is cut off from the validators [refuses](Self::stale_reads).
#[derive(Clone, Debug)]
pub struct Rpc {
    chain: Chain,
    shared: Arc<Shared>,
    holds_answers: bool,
    is_read_only: bool,
    serves_stale_reads: bool,
}

#[derive(Debug)]
struct Shared {
    light: Arc<Semaphore>,
    heavy: Arc<Semaphore>,
    heavy_queue: Semaphore,
    session: Arc<tokio::sync::Mutex<dev::Session>>,
}

impl Rpc {
    /// Creates the interface.
    pub fn new(chain: Chain) -> Self {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let shared = Shared {
            light: Arc::new(Semaphore::new(MAX_LIGHT)),
            heavy: Arc::new(Semaphore::new((cores / 2).max(2))),
            heavy_queue: Semaphore::new(MAX_HEAVY),
            session: Arc::default(),
        };
        Self {
            chain,
            shared: Arc::new(shared),
            holds_answers: true,
            is_read_only: false,
            serves_stale_reads: false,
        }
    }

    /// Sets whether `eth_sendRawTransaction` answers no sooner than 260 ms after its sender asked
    /// for its `pending` nonce. ethers reuses that nonce for 250 ms. Default: `true`.
    #[must_use]
    pub fn hold_answers(self, holds_answers: bool) -> Self {
        Self { holds_answers, ..self }
    }

    /// Sets whether a member that reaches no quorum answers from its last block and takes
    /// transactions. Otherwise it answers only what can't have changed since. Default: `false`.
    #[must_use]
    pub fn stale_reads(self, serves_stale_reads: bool) -> Self {
        Self { serves_stale_reads, ..self }
    }

    /// Refuses to send transactions, and the methods of a developer's chain.
    #[must_use]
    pub fn read_only(self) -> Self {
        Self { is_read_only: true, ..self }
    }

    /// Returns the chain.
    pub const fn chain(&self) -> &Chain {
        &self.chain
    }

    /// Answers a request or a batch. The answer is empty if there were only notifications.
    pub async fn handle(&self, message: &[u8]) -> String {
        self.handle_boxed(message).await
    }

    /// Boxed, so that the methods are compiled in this crate.
    fn handle_boxed<'a>(&'a self, message: &'a [u8]) -> BoxFuture<'a, String> {
        Box::pin(async move { self.handle_with(message, None).await })
    }

    pub(crate) async fn handle_with(
        &self,
        message: &[u8],
        subscriptions: Option<&Subscriptions>,
    ) -> String {
        let refuse = |error| respond(&Value::Null, &Err(error));
        match serde_json::from_slice(message) {
            Err(_) => refuse(Error::parse()),
            Ok(Value::Array(batch)) if batch.is_empty() => refuse(Error::request("empty batch")),
            Ok(Value::Array(batch)) if batch.len() > MAX_BATCH => {
                refuse(Error::request(&format!("batch too large: the limit is {MAX_BATCH}")))
            }
            Ok(Value::Array(batch)) => match self.run(batch, subscriptions).await {
                answers if answers.is_empty() => String::new(),
                answers => format!("[{}]", answers.join(",")),
            },
            Ok(single) => self.run(vec![single], subscriptions).await.concat(),
        }
    }

    /// Answers requests in order. All their transactions enter the mempool first, so that none
    /// waits for the one before it to be final.
    async fn run(&self, batch: Vec<Value>, subscriptions: Option<&Subscriptions>) -> Vec<String> {
        let requests: Vec<Request> = batch.into_iter().map(Request::parse).collect();
        let message = Message { subscriptions, barrier: OnceCell::new(), pools: OnceCell::new() };
        let arrival = now();
        let submitted = self.submit_all(&requests).await;
        let mut answers = Vec::new();
        let mut size = 0;
        for (Request { id, call }, submitted) in requests.into_iter().zip(submitted) {
            let name = call.as_ref().ok().and_then(|(name, _)| Some(methods::find(name)?.name));
            let start = if submitted.is_some() { arrival } else { now() };
            if let Some((subscriptions, name)) = subscriptions.zip(name) {
                subscriptions.on_request(name);
            }
            let answer = match (call, submitted) {
                (_, Some(submitted)) => self.confirm(submitted).await,
                _ if size > MAX_RESPONSE => Err(Error::limit("response too large")),
                (Ok((method, params)), _) => self.call(&method, params, &message).await,
                (Err(error), _) => Err(error),
            };
            let outcome = answer.as_ref().map_or_else(|error| error.outcome, |_| Outcome::Ok);
            self.chain.metrics.record(name, outcome, now() - start);
            if let Some(id) = id {
                let text = respond(&id, &answer);
                size += text.len();
                answers.push(text);
            }
        }
        answers
    }

    /// Answers a request, behind the barrier if it needs that.
    async fn call(&self, name: &str, params: Params, message: &Message<'_>) -> Answer {
        if self.is_for_dev(name) {
            return Box::pin(self.call_dev(name, &params)).await;
        }
        let method = methods::find(name).ok_or_else(|| Error::no_method(name))?;
        let head = self.chain.block_number();
        let need = Need::of(method.barrier, &params, head.unwrap_or(0));
        if need == Need::Yes {
            self.catch_up_for(message).await?;
            if matches!(name, "eth_blockNumber" | "eth_getBlockByNumber") {
                self.chain.ticker.on_poll();
            }
        }
        let answer = self.dispatch(method, params.clone(), message).await;
        if need == Need::IfMissing && !answer.as_ref().is_ok_and(|found| found.get() != "null") {
            self.catch_up_for(message).await?;
            if self.chain.block_number() != head {
                return self.dispatch(method, params, message).await;
            }
        }
        answer
    }

    async fn dispatch(&self, method: &Method, params: Params, message: &Message<'_>) -> Answer {
        if let Some((read, cost)) = method.read {
            let block = match method.barrier {
                When::ForBlock(at) => params.block(at).ok(),
                _ => None,
            };
            let mut snapshot = self.snapshot_for(block).await?;
            // Only heavy methods run the EVM.
            if cost == Cost::Heavy {
                snapshot = self.chain.dated(snapshot).await;
            }
            return self.read(&snapshot, cost, move |reading| read(reading, &params)).await;
        }
        let config = self.chain.config();
        let over_socket = || message.subscriptions.ok_or_else(Error::no_notifications);
        match method.name {
            "eth_chainId" => answer(U64::from(config.chain_id)),
            "net_version" => answer(config.chain_id.to_string()),
            "net_listening" => answer(true),
            "net_peerCount" => {
                let status = self.chain.group().status().await.map_err(ChainError::from)?;
                answer(U64::from(status.linked.len() + status.followers))
            }
            "web3_clientVersion" => answer(concat!("Aether/v", env!("CARGO_PKG_VERSION"))),
            "web3_sha3" => answer(alloy_primitives::keccak256(params.bytes(0)?)),
            "ots_getApiLevel" => answer(otterscan::API_LEVEL),
            "eth_accounts" => answer([(); 0]),
            "eth_syncing" => self.syncing(message).await,
            "eth_blockNumber" => answer(U64::from(self.chain.snapshot().await?.head.number)),
            "eth_gasPrice" => answer(U64::from(self.chain.snapshot().await?.settings.gas_price)),
            "eth_maxPriorityFeePerGas" => answer(U64::ZERO),
            "eth_blobBaseFee" => answer(U64::ONE),
            "eth_getUncleByBlockHashAndIndex" | "eth_getUncleByBlockNumberAndIndex" => answer(()),
            "eth_getTransactionCount" => self.nonce(params, message).await,
            "eth_getTransactionByHash" => self.transaction(params.required(0)?, message).await,
            "txpool_status" => self.pool_status().await,
            "txpool_content" => self.pool_content().await,
            "eth_getLogs" => self.logs(params.required(0)?).await,
            "eth_estimateGas" => self.estimate(&params).await,
            "eth_newFilter" => self.new_filter(Interest::Logs(params.required(0)?), message).await,
            "eth_newBlockFilter" => self.new_filter(Interest::Headers, message).await,
            "eth_newPendingTransactionFilter" => {
                self.new_filter(Interest::transactions(params.optional(0)?)?, message).await
            }
            "eth_getFilterChanges" => self.filter_changes(params.required(0)?, message).await,
            "eth_getFilterLogs" => self.filter_logs(params.required(0)?, message).await,
            "eth_uninstallFilter" => self.uninstall_filter(params.required(0)?, message).await,
            "eth_subscribe" => self.subscribe(over_socket()?, &params).await,
            "eth_unsubscribe" => answer(over_socket()?.remove(params.required(0)?)),
            name => Err(Error::no_method(name)),
        }
    }

    /// `eth_syncing`, which is false only while the group serves through this member.
    async fn syncing(&self, message: &Message<'_>) -> Answer {
        let health = self.chain.group().health_by_links().await.map_err(ChainError::from)?;
        let lacking = match health.condition {
            Condition::Halted(halt) => return Err(Error::failed(SubmitError::Halted { halt })),
            Condition::Disputed => {
                return Err(Error::failed(SubmitError::Halted { halt: Halt::Diverged }));
            }
            // These are blocks of the group, of which not all seal one of the chain.
            Condition::CatchingUp(blocks) => blocks,
            _ => 1,
        };
        // Links that are too slow look sound until a barrier has tried them.
        let seems_current = health.is_available() && self.chain.block_number().is_some();
        if seems_current && matches!(self.catch_up_for(message).await, Ok(true)) {
            return answer(false);
        }
        let first = self.chain.config().first_block;
        let current = self.chain.block_number().unwrap_or(first);
        answer(json!({
            "startingBlock": U64::from(first),
            "currentBlock": U64::from(current),
            "highestBlock": U64::from(current.saturating_add(lacking)),
        }))
    }

    /// Returns the latest snapshot, after waiting a moment if it lacks a block.
    async fn snapshot_for(&self, block: Option<BlockId>) -> Result<Snapshot, Error> {
        let latest = self.chain.snapshot().await?;
        match block.and_then(|block| block.as_u64()).filter(|number| *number > latest.head.number) {
            Some(number) => Ok(self.chain.snapshot_with(number, BLOCK_WAIT).await?),
            None => Ok(latest),
        }
    }

    async fn read<T: Send + 'static>(
        &self,
        snapshot: &Snapshot,
        cost: Cost,
        ask: impl FnOnce(&Reading<'_>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let Shared { light, heavy, heavy_queue, .. } = &*self.shared;
        let busy = |_| Error::limit("too many calls are waiting on this node: try again later");
        let (_place, threads) = match cost {
            Cost::Light => (None, light),
            Cost::Heavy => (Some(heavy_queue.try_acquire().map_err(busy)?), heavy),
        };
        // The thread keeps the permit, also if the client goes away.
        let permit = Arc::clone(threads).acquire_owned().await.map_err(Error::internal)?;
        let vm = Arc::clone(&self.chain.vm);
        let Snapshot { head, now, .. } = *snapshot;
        let read = snapshot.read(move |rows| {
            let _permit = permit;
            Reading::run(rows, &vm, head, now, ask)
        });
        read.await.map_err(ChainError::from)?
    }

    async fn transaction(&self, hash: B256, message: &Message<'_>) -> Answer {
        let executed = || async move {
            let snapshot = self.chain.snapshot().await?;
            self.read(&snapshot, Cost::Light, move |reading| {
                Ok(blocks::transaction(reading, &hash))
            })
            .await
        };
        if let Some(found) = executed().await? {
            return answer(found);
        }
        self.catch_up_with_pools(message).await?;
        // A transaction leaves the mempool only after its block is published.
        let queued = self.chain.mempool.queue().get(&hash);
        answer(executed().await?.or_else(|| queued.map(|queued| blocks::unexecuted(&queued))))
    }
}
