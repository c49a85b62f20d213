//! The transactions that are not in a block yet.
//!
//! A client's transaction goes to the group in the next wave. Only one that has to wait is
//! [shared](aether_consensus::sharing) with the other nodes.
//!
//! `Chain::submit` returns before a transaction is shared. Await `Pending::share` before telling
//! anyone that it waits.

mod holds;
mod manual;
mod peers;
mod pending;
mod queue;
mod task;

use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use aether_consensus::{
    Freshness, SubmitError,
    sharing::{Event, Sharing, SharingTask},
};
use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, B256, Bytes};
use tokio::sync::{Notify, Semaphore};

pub use self::pending::Pending;
pub(crate) use self::{holds::HOLD, pending::Fate};
use self::{holds::Holds, queue::Queue};
use crate::{
    env::wall,
    refusal::Refusal,
    snapshot::{Known, Publisher, Snapshot},
    transaction::Transaction,
    vm::Vm,
};

/// A valid transaction with its sender's nonce, or why it is invalid.
type Checked = Result<(Arc<Transaction>, u64), Refusal>;

#[derive(Debug)]
pub(crate) struct Mempool {
    vm: Arc<Vm>,
    publisher: Publisher,
    pub(crate) sharing: Sharing,
    pub(crate) holds: Holds,
    queue: Mutex<Queue>,
    /// Signals that a transaction may have become ready.
    changed: Notify,
    is_paused: AtomicBool,
    /// Turns to check transactions. The group's own checks need threads too.
    checks: Arc<Semaphore>,
}

impl Mempool {
    /// Returns the mempool, and the task to [run](Self::run) it with.
    pub(crate) async fn open(
        vm: Arc<Vm>,
        publisher: Publisher,
    ) -> Result<(Arc<Self>, SharingTask), SubmitError> {
        let (sharing, task) = Sharing::open(&publisher.group).await?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let mempool = Self {
            vm,
            publisher,
            sharing,
            holds: Holds::default(),
            queue: Mutex::default(),
            changed: Notify::new(),
            is_paused: AtomicBool::new(false),
            checks: Arc::new(Semaphore::new(cores)),
        };
        Ok((Arc::new(mempool), task))
    }

    pub(crate) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("no panic holds the lock")
    }

    /// Changes the queue, and stops sharing what has left it.
    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.queue();
        let result = change(&mut queue);
        for hash in std::mem::take(&mut queue.left) {
            if self.sharing.has(&hash.0) && queue.get(&hash).is_none() {
                self.sharing.forget(&hash.0);
            }
        }
        self.sharing.count(Event::Dropped, std::mem::take(&mut queue.dropped));
        self.changed.notify_one();
        result
    }

    /// Like [`add`](Self::add), and begins to share the transactions behind a gap.
    pub(crate) async fn submit(
        self: &Arc<Self>,
        snapshot: &Snapshot,
        transactions: Vec<Bytes>,
    ) -> Result<Vec<Result<Pending, Refusal>>, SubmitError> {
        let added = self.add(snapshot, transactions).await?;
        let gapped = added.iter().flatten().filter(|pending| pending.is_behind_gap);
        self.share(gapped.map(Pending::hash));
        Ok(added)
    }

    /// Checks a client's transactions, and queues those that are valid.
    pub(crate) async fn add(
        self: &Arc<Self>,
        snapshot: &Snapshot,
        transactions: Vec<Bytes>,
    ) -> Result<Vec<Result<Pending, Refusal>>, SubmitError> {
        let checked = self.check(snapshot, transactions).await?;
        let time = wall();
        let added = self.change(|queue| {
            let insert = |checked: Checked| {
                let (transaction, next) = checked?;
                let Transaction { hash, sender, .. } = *transaction;
                let is_copy = self.sharing.has(&hash.0);
                let outcome = Some(queue.insert(transaction, next, time)?);
                let mempool = Arc::downgrade(self);
                Ok(Pending { hash, sender, is_behind_gap: false, is_copy, outcome, mempool })
            };
            let mut added: Vec<Result<_, Refusal>> = checked.into_iter().map(insert).collect();
            // A later transaction of the same batch may have closed a gap.
            for pending in added.iter_mut().flatten() {
                pending.is_behind_gap = queue.is_behind_gap(&pending.hash);
            }
            added
        });
        let accepted = added.iter().flatten().count();
        self.sharing.count(Event::Accepted, accepted);
        self.sharing.count(Event::Refused, added.len() - accepted);
        // So may a block that came during the check.
        let gapped = added.iter().flatten().filter(|pending| pending.is_behind_gap);
        let senders = gapped.map(|pending| pending.sender).collect();
        self.refresh(senders).await;
        Ok(added)
    }

    /// Checks transactions. Funds or permission may be in a block that only other nodes have yet,
    /// so such a refusal is checked again in the current state.
    async fn check(
        &self,
        snapshot: &Snapshot,
        transactions: Vec<Bytes>,
    ) -> Result<Vec<Checked>, SubmitError> {
        let transactions: Arc<[Bytes]> = transactions.into();
        let checked = self.check_in(snapshot, Arc::clone(&transactions)).await?;
        let is_sure = |one: &Checked| matches!(one, Ok(_) | Err(Refusal::NonceTooLow { .. }));
        if checked.iter().all(is_sure) {
            return Ok(checked);
        }
        self.publisher.publish(self.barrier().await?.unwrap_or(0)).await?;
        match self.publisher.latest().filter(|latest| latest.head.hash != snapshot.head.hash) {
            Some(latest) => self.check_in(&latest, transactions).await,
            None => Ok(checked),
        }
    }

    async fn check_in(
        &self,
        snapshot: &Snapshot,
        transactions: Arc<[Bytes]>,
    ) -> Result<Vec<Checked>, SubmitError> {
        let vm = Arc::clone(&self.vm);
        let turn = Arc::clone(&self.checks).acquire_owned().await;
        let checked = snapshot.read(move |rows| {
            let _turn = turn;
            vm.admit_all(rows, &transactions)
        });
        checked.await
    }

    /// Returns a height of the group that includes all that was final anywhere before the call, or
    /// `None` if no quorum answers.
    pub(crate) async fn barrier(&self) -> Result<Option<u64>, SubmitError> {
        let barrier = self.publisher.barrier().await?;
        match barrier.freshness {
            Freshness::Current => Ok(Some(barrier.height)),
            Freshness::CutOff => Ok(None),
            _ => Err(SubmitError::Behind),
        }
    }

    /// Returns the latest snapshot, once there is one.
    async fn snapshot(&self) -> Result<Snapshot, SubmitError> {
        let mut heads = self.publisher.watch();
        let known = heads.wait_for(|known| known.has(0)).await;
        match known.as_deref() {
            Ok(Known::Latest(snapshot)) => Ok(snapshot.clone()),
            Ok(Known::Stopped(error)) => Err(error.clone()),
            _ => Err(SubmitError::Closed),
        }
    }

    /// Reads the nonces of senders, whose transactions other nodes may have submitted.
    async fn refresh(&self, mut senders: Vec<Address>) {
        senders.sort_unstable();
        senders.dedup();
        let Some(snapshot) = self.publisher.latest().filter(|_| !senders.is_empty()) else {
            return;
        };
        let vm = Arc::clone(&self.vm);
        let nonces = snapshot.read(move |rows| {
            let nonce = |sender| (sender, vm.state(rows).account(&sender).nonce);
            senders.into_iter().map(nonce).collect::<Vec<_>>()
        });
        let Ok(nonces) = nonces.await else { return };
        self.change(|queue| {
            for (sender, next) in nonces {
                queue.advance(sender, next);
            }
        });
    }

    /// Whether no waves are sent.
    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused.load(Relaxed)
    }

    /// Drops a transaction on this node. Returns whether it was there.
    pub(crate) fn remove(&self, hash: &B256) -> bool {
        self.change(|queue| {
            let found = queue.get(hash);
            found.inspect(|found| queue.remove(found.sender, found.envelope.nonce())).is_some()
        })
    }

    /// Drops all transactions, which ends the waits for them. Once [`run`](Self::run) has ended,
    /// this leaves the journal as it is.
    pub(crate) fn clear(&self) {
        self.change(|queue| {
            let all = std::mem::take(queue).content();
            queue.left = all.iter().map(|(transaction, _)| transaction.hash).collect();
        });
    }
}
