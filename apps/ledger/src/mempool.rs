//! The mempool: transactions waiting to be finalized.

mod queue;

use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    sync::Arc,
    time::Duration,
};

use aether_consensus::{Applied, Group, SubmitError, View};
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};
use tracing::Instrument as _;

use self::queue::{Entry, Queue};
use crate::{
    address::Address,
    error::{CallError, MempoolError},
    ledger::{Application, Ledger},
    receipt::Receipt,
    refused::Refused,
    signatures::{SignatureCache, VerifyRequest},
    transaction::{Transaction, TransactionId},
};

/// The capacity of the request channels.
const MAX_REQUESTS: usize = 1024;

/// The maximum bytes of transactions in flight to the consensus group. The group processes
/// transactions in arrival order, so with a higher limit fewer of them would be ordered by fee.
const MAX_IN_FLIGHT: usize = 1 << 20;

/// The maximum number of transaction outcomes retained.
const MAX_OUTCOMES: usize = 1 << 14;

/// The limits of a member's mempool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The maximum number of queued transactions.
    pub count: usize,
    /// The maximum total size of queued transactions, in bytes.
    pub bytes: usize,
    /// The maximum number of queued transactions per account.
    pub each: usize,
    /// The maximum time a transaction stays queued, for example behind a nonce gap. Checked
    /// whenever a block is finalized.
    pub patience: Duration,
}

impl Default for Bounds {
    /// 65,536 transactions totalling 32 MiB, 1,024 per account, for up to an hour.
    fn default() -> Self {
        Self { count: 1 << 16, bytes: 32 << 20, each: 1 << 10, patience: Duration::from_secs(3600) }
    }
}

/// The outcome of a transaction: a receipt, or the reason it had no effect.
type Outcome<A> = Result<Receipt, Arc<CallError<<A as Application>::Error>>>;

/// A handle to an accepted transaction. Dropping it does not cancel the transaction.
pub struct Pending<A: Application> {
    id: TransactionId,
    outcome: watch::Receiver<Option<Outcome<A>>>,
}

impl<A: Application> Pending<A> {
    pub(crate) fn resolved(id: TransactionId, outcome: Outcome<A>) -> Self {
        Self { id, outcome: watch::channel(Some(outcome)).1 }
    }

    /// Returns the transaction id, which can be [looked up](Mempool::find) later.
    pub const fn id(&self) -> &TransactionId {
        &self.id
    }

    /// Returns the outcome, or `None` while the transaction is pending.
    pub fn outcome(&self) -> Option<Outcome<A>> {
        self.outcome.borrow().clone()
    }

    /// Waits until the transaction is final.
    ///
    /// # Errors
    /// The transaction had no effect, or its outcome is unknown.
    pub async fn wait(mut self) -> Outcome<A> {
        match self.outcome.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().expect("wait_for returned a set outcome"),
            Err(_) => Err(Arc::new(SubmitError::Closed.into())),
        }
    }
}

/// A member's queue of transactions for the ledger's group. Transactions are submitted by highest
/// fee per byte, and in nonce order within an account.
///
/// The queue is in memory and local to this member. Transactions that are not final when it stops
/// are lost and must be resubmitted, here or elsewhere. That is safe, because a transaction takes
/// effect at most once. Cloning is cheap; dropping the last clone drops the queue.
pub struct Mempool<A: Application> {
    group: Group<Ledger<A>>,
    verifier: mpsc::Sender<VerifyRequest>,
    requests: mpsc::Sender<Request<A>>,
}

impl<A: Application> Clone for Mempool<A> {
    fn clone(&self) -> Self {
        let (group, verifier) = (self.group.clone(), self.verifier.clone());
        Self { group, verifier, requests: self.requests.clone() }
    }
}

enum Request<A: Application> {
    Add { entry: Box<Entry>, next: u64, reply: Reply<A> },
    Find { id: TransactionId, reply: Reply<A> },
}

/// The reply channel of a request: a handle to the transaction, or the rejection.
type Reply<A> = tokio::sync::oneshot::Sender<Result<Option<Pending<A>>, MempoolError>>;

impl<A: Application> Mempool<A> {
    /// Starts a mempool for a group.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn open(group: Group<Ledger<A>>, bounds: Bounds) -> Result<Self, SubmitError> {
        let known = group.query_local(|ledger, view| (ledger.signatures().clone(), view.height()));
        let (signatures, height) = match known.await {
            // A halted member opens too, so that it can say why it serves nothing.
            Err(SubmitError::Halted { .. }) => {
                (SignatureCache::default(), group.status().await?.height)
            }
            known => known?,
        };
        let (requests, receiver) = mpsc::channel(MAX_REQUESTS);
        let driver = MempoolTask {
            group: group.clone(),
            bounds,
            queue: Queue::new(bounds),
            outcomes: BTreeMap::new(),
            resolved: VecDeque::new(),
            in_flight: FuturesUnordered::new(),
            bytes: 0,
            is_paused: false,
            started: now(),
        };
        let (verifier, asked) = mpsc::channel(MAX_REQUESTS);
        let span = tracing::info_span!(parent: None, "mempool", ledger = %group.id());
        #[expect(
            clippy::disallowed_methods,
            reason = "the tasks end with the last handle, or with the group"
        )]
        drop((
            tokio::spawn(driver.run(receiver, height).instrument(span.clone())),
            tokio::spawn(signatures.run(group.id(), asked).instrument(span)),
        ));
        Ok(Self { group, verifier, requests })
    }

    /// Returns the group handle that transactions are submitted through.
    pub const fn group(&self) -> &Group<Ledger<A>> {
        &self.group
    }

    /// Queues a transaction. If it was submitted before, returns a handle to that submission.
    ///
    /// Signatures are verified here, in a batch with concurrent submissions, and the result is
    /// cached for execution.
    ///
    /// # Errors
    /// The transaction would have no effect on the latest finalized state, or the mempool has no
    /// capacity for it.
    pub async fn submit(
        &self,
        transaction: Transaction,
    ) -> Result<Pending<A>, CallError<A::Error>> {
        let (reply, checked) = tokio::sync::oneshot::channel();
        let asked = self.verifier.send((transaction, reply)).await;
        asked.map_err(|_| SubmitError::Closed)?;
        let (transaction, verified) = checked.await.map_err(|_| SubmitError::Closed)?;
        let id = verified.map_err(Refused::Unsigned)?;
        let asked = transaction.clone();
        let ask = move |ledger: &Ledger<A>, view: &View<'_>| {
            let next = ledger.check_admission(view, &asked);
            // A transaction that already took effect fails the nonce check.
            let receipt = if next.is_err() { ledger.receipt(view, &id) } else { None };
            (next, receipt)
        };
        let mut known = self.group.query_local(ask.clone()).await?;
        if let (Err(Refused::Early { .. } | Refused::Poor { .. } | Refused::Application(_)), None) =
            &known
        {
            // Blocks that this member has not received yet may make the transaction valid.
            known = self.group.query(ask).await?;
        }
        let next = match known {
            (_, Some(receipt)) => return Ok(Pending::resolved(id, Ok(receipt))),
            (next, None) => next?,
        };
        let (reply, answer) = tokio::sync::oneshot::channel();
        let entry = Box::new(Entry::new(id, transaction));
        let request = Request::Add { entry, next, reply };
        self.requests.send(request).await.map_err(|_| SubmitError::Closed)?;
        let pending = answer.await.map_err(|_| SubmitError::Closed)??;
        Ok(pending.ok_or(SubmitError::Closed)?)
    }

    /// Looks up a transaction that is final or was recently submitted here; `None` if unknown.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn find(&self, id: &TransactionId) -> Result<Option<Pending<A>>, SubmitError> {
        let (reply, answer) = tokio::sync::oneshot::channel();
        let id = *id;
        let request = Request::Find { id, reply };
        // If the task has ended, the query below says why.
        let _ = self.requests.send(request).await;
        let remembered = answer.await.ok().and_then(Result::ok).flatten();
        // The state decides: a remembered failure may have succeeded through another member since,
        // and a member that has halted vouches for nothing.
        let receipt = self.group.query_local(move |ledger, view| ledger.receipt(view, &id));
        Ok(receipt.await?.map(|receipt| Pending::resolved(id, Ok(receipt))).or(remembered))
    }
}

/// The group's result for a submitted transaction.
type GroupResult<A> =
    Result<Applied<Result<Receipt, Refused<<A as Application>::Error>>>, SubmitError>;

struct MempoolTask<A: Application> {
    group: Group<Ledger<A>>,
    bounds: Bounds,
    queue: Queue,
    /// The outcome channels of queued, in-flight and recently resolved transactions.
    outcomes: BTreeMap<TransactionId, watch::Sender<Option<Outcome<A>>>>,
    /// The resolved transactions, oldest first.
    resolved: VecDeque<TransactionId>,
    in_flight: FuturesUnordered<BoxFuture<'static, (Entry, GroupResult<A>)>>,
    /// The total size of the transactions in flight.
    bytes: usize,
    /// Whether submission is paused until the next block.
    is_paused: bool,
    /// The reference point for queueing times.
    started: Instant,
}

/// Reads the local clock. Queueing times do not affect consensus.
#[expect(clippy::disallowed_methods, reason = "queueing times do not affect consensus")]
fn now() -> Instant {
    Instant::now()
}

impl<A: Application> MempoolTask<A> {
    async fn run(mut self, mut requests: mpsc::Receiver<Request<A>>, height: u64) {
        let mut blocks = self.group.subscribe(height);
        loop {
            while !self.is_paused
                && let Some(entry) = self.queue.take(MAX_IN_FLIGHT.saturating_sub(self.bytes))
            {
                self.bytes += entry.len;
                // Send one at a time. Concurrent sends could reorder an account's transactions, and
                // would hold channel capacity while they are not polled.
                let sent = self.group.send(&entry.transaction).await;
                self.in_flight.push(Box::pin(async move {
                    let answer = match sent {
                        Ok(sent) => sent.wait().await,
                        Err(error) => Err(error),
                    };
                    (entry, answer)
                }));
            }
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => self.on_request(request).await,
                    None => return,
                },
                Some((entry, reply)) = self.in_flight.next() => self.on_result(entry, reply).await,
                block = blocks.next() => match block {
                    Some(block) => self.on_block(block.header().time).await,
                    None => return,
                },
            }
        }
    }

    async fn on_request(&mut self, request: Request<A>) {
        let (answer, reply, sender) = match request {
            Request::Find { id, reply } => (Ok(self.find(&id)), reply, None),
            Request::Add { entry, next, reply } => {
                let sender = entry.sender;
                (self.add(*entry, next).map(Some), reply, Some(sender))
            }
        };
        // The caller may have dropped the receiver.
        let _ = reply.send(answer);
        if let Some(sender) = sender {
            self.refresh_if_stuck(sender).await;
        }
    }

    /// Rereads an account's nonce if its transactions are queued behind a nonce gap. A past block
    /// may have closed the gap, and there may be no further block to trigger a refresh.
    async fn refresh_if_stuck(&mut self, account: Address) {
        if self.queue.is_stuck(&account) {
            self.refresh_nonces(vec![account]).await;
        }
    }

    fn find(&self, id: &TransactionId) -> Option<Pending<A>> {
        Some(Pending { id: *id, outcome: self.outcomes.get(id)?.subscribe() })
    }

    fn add(&mut self, entry: Entry, next: u64) -> Result<Pending<A>, MempoolError> {
        let (id, nonce) = (entry.id, entry.transaction.nonce);
        if let Some(pending) = self.find(&id)
            && !matches!(pending.outcome(), Some(Err(_)))
        {
            return Ok(pending);
        }
        let sender = entry.sender;
        for evicted in self.queue.add(entry, next, self.started.elapsed())? {
            let is_rival = evicted.sender == sender && evicted.transaction.nonce == nonce;
            let why = if is_rival { MempoolError::Replaced } else { MempoolError::Full };
            self.resolve(evicted.id, Err(why.into()));
        }
        let (sender, outcome) = watch::channel(None);
        if self.outcomes.insert(id, sender).is_some() {
            // This is a retry of a failed transaction.
            self.resolved.retain(|ended| *ended != id);
        }
        Ok(Pending { id, outcome })
    }

    /// Publishes the outcome of a transaction.
    fn resolve(&mut self, id: TransactionId, outcome: Result<Receipt, CallError<A::Error>>) {
        match &outcome {
            Ok(_) => tracing::trace!(transaction = %id, "transaction is final"),
            Err(error) => tracing::debug!(transaction = %id, %error, "transaction failed"),
        }
        if let Some(channel) = self.outcomes.get(&id) {
            channel.send_replace(Some(outcome.map_err(Arc::new)));
            self.resolved.push_back(id);
        }
        if self.resolved.len() > MAX_OUTCOMES
            && let Some(oldest) = self.resolved.pop_front()
        {
            self.outcomes.remove(&oldest);
        }
    }

    /// Handles the group's result for an in-flight transaction.
    async fn on_result(&mut self, entry: Entry, answer: GroupResult<A>) {
        self.bytes -= entry.len;
        let id = entry.id;
        let error = match answer {
            Ok(Applied { reply: Ok(receipt), .. }) => {
                self.queue.on_finalized(&entry.sender);
                return self.resolve(id, Ok(receipt));
            }
            Ok(Applied { reply: Err(Refused::Early { .. } | Refused::Full), .. }) => {
                return self.retry(entry);
            }
            Err(SubmitError::Busy) => {
                self.is_paused = true;
                return self.retry(entry);
            }
            Ok(Applied { reply: Err(refused), .. }) => CallError::Refused(refused),
            Err(error @ SubmitError::Refused { .. }) => {
                // Validators refuse a whole batch, with the reason of its first transaction.
                let asked = entry.transaction.clone();
                let own = self
                    .group
                    .query_local(move |ledger, view| ledger.check_admission(view, &asked));
                own.await.ok().and_then(Result::err).map_or(error.into(), CallError::Refused)
            }
            Err(error) => CallError::Group(error),
        };
        let (sender, nonce) = (entry.sender, entry.transaction.nonce);
        let _ = self.queue.on_failed(entry, false);
        self.resolve_failed((id, sender, nonce), error).await;
        self.refresh_if_stuck(sender).await;
    }

    /// Reports the outcome of a transaction that failed on this member. The transaction may still
    /// have succeeded through another member. If it hasn't and its nonce is already used, it can
    /// never succeed.
    async fn resolve_failed(
        &mut self,
        (id, sender, nonce): (TransactionId, Address, u64),
        error: CallError<A::Error>,
    ) {
        let known = self.group.query_local(move |ledger, view| {
            (ledger.receipt(view, &id), ledger.account(view, &sender).nonce)
        });
        let outcome = match (known.await, error) {
            (Ok((Some(receipt), _)), _) => Ok(receipt),
            (Ok((None, next)), CallError::Group(_)) if next > nonce => {
                Err(Refused::Used { nonce, next }.into())
            }
            (_, error) => Err(error),
        };
        self.resolve(id, outcome);
    }

    /// Requeues a transaction for another attempt.
    fn retry(&mut self, entry: Entry) {
        if let Some(replaced) = self.queue.on_failed(entry, true) {
            self.resolve(replaced.id, Err(MempoolError::Replaced.into()));
        }
    }

    /// Handles a finalized block, which may unblock or expire queued transactions.
    async fn on_block(&mut self, time: u64) {
        self.is_paused = false;
        let oldest = self.started.elapsed().saturating_sub(self.bounds.patience);
        for late in self.queue.expire(time, oldest) {
            self.resolve(late.id, Err(MempoolError::Late.into()));
        }
        let stuck = self.queue.stuck();
        if !stuck.is_empty() {
            self.refresh_nonces(stuck).await;
        }
    }

    /// Updates the queue with the current nonces of these accounts.
    async fn refresh_nonces(&mut self, accounts: Vec<Address>) {
        let nonces = self.group.query_local(move |ledger, view| {
            let next = |address: Address| (address, ledger.account(view, &address).nonce);
            accounts.into_iter().map(next).collect::<Vec<_>>()
        });
        for (address, next) in nonces.await.unwrap_or_default() {
            for late in self.queue.update_nonce(&address, next) {
                let nonce = late.transaction.nonce;
                let error = Refused::Used { nonce, next }.into();
                self.resolve_failed((late.id, address, nonce), error).await;
            }
        }
    }
}

impl<A: Application> fmt::Debug for Mempool<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mempool").field("group", &self.group.id()).finish_non_exhaustive()
    }
}

impl<A: Application> fmt::Debug for Pending<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").field("id", &self.id).finish_non_exhaustive()
    }
}
