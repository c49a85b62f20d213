//! The mempool: transactions waiting to be finalized.
//!
//! `Mempool::submit` returns before a transaction is shared. Await `Mempool::share` before telling
//! anyone that it waits.
//!
//! Before a member queues a call, it tries the call at the time that the next block would get. That
//! time is never before the last block's.

mod peers;
mod queue;
mod task;

use std::{fmt, future::pending, sync::Arc, time::Duration};

use aether_consensus::{
    Freshness, Group, SubmitError, View,
    sharing::{Event, Offer, Sharing},
};
use aether_ledger_client::{Address, Receipt, Transaction, TransactionId};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::Instrument as _;

use self::{peers::Peers, queue::Verified, task::MempoolTask};
use crate::{
    error::{CallError, MempoolError},
    ledger::{Application, Ledger, index},
    reading::{set_clock, until_current},
    refused::Refused,
    signatures::{SignatureCache, VerifyRequest},
};

/// The capacity of the request channels.
const MAX_REQUESTS: usize = 1024;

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

impl<A: Application> Clone for Pending<A> {
    fn clone(&self) -> Self {
        Self { id: self.id, outcome: self.outcome.clone() }
    }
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
/// A transaction that waits behind a nonce gap, or for a group that stands still, is
/// [shared](Self::share): it is stored, and known to the other members. Any other is lost if this
/// member stops before it is final. Resubmitting is safe, here or elsewhere, because a transaction
/// takes effect at most once. Cloning is cheap; dropping the last clone stops the mempool.
pub struct Mempool<A: Application> {
    group: Group<Ledger<A>>,
    verifier: mpsc::Sender<VerifyRequest>,
    sharing: Sharing,
    requests: mpsc::Sender<Request<A>>,
}

impl<A: Application> Clone for Mempool<A> {
    fn clone(&self) -> Self {
        Self {
            group: self.group.clone(),
            verifier: self.verifier.clone(),
            sharing: self.sharing.clone(),
            requests: self.requests.clone(),
        }
    }
}

enum Request<A: Application> {
    Add {
        entry: Box<Verified>,
        next: u64,
        reply: oneshot::Sender<Result<Pending<A>, MempoolError>>,
    },
    Find {
        id: TransactionId,
        reply: oneshot::Sender<Option<Pending<A>>>,
    },
    Share {
        id: TransactionId,
        reply: oneshot::Sender<()>,
    },
    Take {
        offers: Vec<(Offer, Verified, u64)>,
        reply: oneshot::Sender<()>,
    },
    NextNonce {
        account: Address,
        reply: oneshot::Sender<Result<u64, SubmitError>>,
    },
}

/// Sends a request to the task, and waits for its reply.
async fn request<A: Application, T>(
    requests: &mpsc::Sender<Request<A>>,
    request: impl FnOnce(oneshot::Sender<T>) -> Request<A>,
) -> Result<T, SubmitError> {
    let (reply, answer) = oneshot::channel();
    requests.send(request(reply)).await.map_err(|_| SubmitError::Closed)?;
    answer.await.map_err(|_| SubmitError::Closed)
}

/// Waits until a member has all that is final, unless no quorum answers.
async fn catch_up<A: Application>(group: &Group<Ledger<A>>) -> Result<(), SubmitError> {
    match group.barrier().await?.freshness {
        Freshness::Current | Freshness::CutOff => Ok(()),
        _ => Err(SubmitError::Behind),
    }
}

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
        let (sharing, task) = Sharing::open(&group).await?;
        let driver = MempoolTask::new(group.clone(), bounds, sharing.clone());
        let peers = Peers {
            group: group.clone(),
            signatures: signatures.clone(),
            sharing: sharing.clone(),
            requests: requests.downgrade(),
        };
        let running = async move {
            tokio::select! {
                () = index::maintain(&peers.group) => {}
                () = driver.run(receiver, height) => {}
                () = async { task.run(&peers).await; pending().await } => {}
            }
        };
        let (verifier, asked) = mpsc::channel(MAX_REQUESTS);
        let span = tracing::info_span!(parent: None, "mempool", ledger = %group.id());
        #[expect(
            clippy::disallowed_methods,
            reason = "the tasks end with the last handle, or with the group"
        )]
        drop((
            aether_task::spawn(running.instrument(span.clone())),
            aether_task::spawn(signatures.run(group.id(), asked).instrument(span)),
        ));
        Ok(Self { group, verifier, sharing, requests })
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
        let added = self.add(transaction).await;
        self.sharing.count(if added.is_ok() { Event::Accepted } else { Event::Refused }, 1);
        added
    }

    async fn add(&self, transaction: Transaction) -> Result<Pending<A>, CallError<A::Error>> {
        let (reply, checked) = oneshot::channel();
        let asked = self.verifier.send((transaction, reply)).await;
        asked.map_err(|_| SubmitError::Closed)?;
        let (transaction, verified) = checked.await.map_err(|_| SubmitError::Closed)?;
        let id = verified.map_err(Refused::Unsigned)?;
        let asked = transaction.clone();
        let ask = move |ledger: &Ledger<A>, view: &View<'_>| {
            let next = ledger.check_admission(view, &asked);
            // A transaction that was already executed fails the nonce check.
            let outcome = if next.is_err() { ledger.outcome(view, &id) } else { None };
            (next, outcome)
        };
        let mut known = self.group.query_local(ask.clone()).await?;
        if let (
            Err(
                Refused::Early { .. }
                | Refused::Poor { .. }
                | Refused::Application(_)
                | Refused::Failed,
            ),
            None,
        ) = &known
        {
            // Blocks that this member lacks, or the time since the last, may make it valid.
            until_current(&self.group).await?;
            set_clock(&self.group).await?;
            known = self.group.query_local(ask).await?;
        }
        let next = match known {
            (_, Some(outcome)) => return Ok(Pending::resolved(id, Ok(outcome?))),
            (next, None) => next?,
        };
        let entry = Box::new(Verified::new(id, transaction));
        Ok(request(&self.requests, |reply| Request::Add { entry, next, reply }).await??)
    }

    /// Waits until a transaction, if it is still queued, is on this member's disk and known to the
    /// members that can be reached. Call this before telling a client that it is pending, and then
    /// look at its [outcome](Pending::outcome): it may have lost to another with its nonce.
    ///
    /// # Errors
    /// The member has stopped, is far behind, or can't write to its disk.
    pub async fn share(&self, id: &TransactionId) -> Result<(), SubmitError> {
        catch_up(&self.group).await?;
        request(&self.requests, |reply| Request::Share { id: *id, reply }).await?;
        self.sharing.flush().await
    }

    /// Returns the first nonce that an account has neither used nor queued, here or in a
    /// transaction that any member has [shared](Self::share).
    ///
    /// # Errors
    /// The member has stopped, or is far behind.
    pub async fn next_nonce(&self, account: &Address) -> Result<u64, SubmitError> {
        tokio::join!(catch_up(&self.group), self.sharing.fetch()).0?;
        let account = *account;
        request(&self.requests, |reply| Request::NextNonce { account, reply }).await?
    }

    /// Looks up a transaction that is final, was recently submitted here, or was
    /// [shared](Self::share) by any member; `None` if unknown.
    ///
    /// # Errors
    /// The member has stopped, or is far behind.
    pub async fn find(&self, id: &TransactionId) -> Result<Option<Pending<A>>, SubmitError> {
        let found = self.find_here(*id).await?;
        if found.as_ref().is_some_and(|pending| matches!(pending.outcome(), Some(Ok(_)))) {
            return Ok(found);
        }
        tokio::join!(catch_up(&self.group), self.sharing.fetch()).0?;
        self.find_here(*id).await
    }

    async fn find_here(&self, id: TransactionId) -> Result<Option<Pending<A>>, SubmitError> {
        // If the task has ended, the query below says why.
        let remembered = request(&self.requests, |reply| Request::Find { id, reply });
        let remembered = remembered.await.ok().flatten();
        // The state decides: a remembered failure may have succeeded through another member since,
        // and a member that has halted vouches for nothing.
        let outcome = self.group.query_local(move |ledger, view| ledger.outcome(view, &id));
        let Some(outcome) = outcome.await? else { return Ok(remembered) };
        Ok(Some(Pending::resolved(id, outcome.map_err(|charged| Arc::new(charged.into())))))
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
