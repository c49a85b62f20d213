//! A node's transactions that are not in a block yet.
//!
//! One task hands them to the group in waves: as many as a block has gas for, in order of arrival.
//! The next wave waits for the outcome of the last, which keeps each sender's nonces in order.

mod queue;

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use aether_consensus::SubmitError;
use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, B256, Bytes};
use tokio::{
    sync::{Notify, Semaphore, oneshot},
    time::{sleep, sleep_until},
};

use self::queue::{Outcome, Queue};
use crate::{
    env::{now, wall},
    machine::Command,
    refusal::Refusal,
    snapshot::{Publisher, Snapshot},
    transaction::Transaction,
    vm::Vm,
};

/// After a wave of this many transactions, the next starts no sooner than [`BUSY_INTERVAL`] after
/// it. Fewer and larger blocks cost less, also for indexers that fetch each one.
const BUSY_WAVE: usize = 32;
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after the group has not taken a wave.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A transaction that a node's mempool has taken. Dropping this doesn't cancel it.
#[derive(Debug)]
pub struct Pending {
    hash: B256,
    pub(crate) sender: Address,
    pub(crate) is_behind_gap: bool,
    outcome: oneshot::Receiver<Outcome>,
}

impl Pending {
    /// Returns the transaction's hash.
    pub const fn hash(&self) -> B256 {
        self.hash
    }

    /// Waits until the transaction is in a block that this node serves. `None` if the node no
    /// longer tracks it, since it was replaced or the member stopped.
    pub async fn wait(self) -> Option<Result<(), Refusal>> {
        self.outcome.await.ok()
    }
}

#[derive(Debug)]
pub(crate) struct Mempool {
    vm: Arc<Vm>,
    queue: Mutex<Queue>,
    arrived: Notify,
    /// Turns to check transactions. The group's own checks need threads too.
    checks: Arc<Semaphore>,
}

impl Mempool {
    pub(crate) fn new(vm: Arc<Vm>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let checks = Arc::new(Semaphore::new(cores));
        Self { vm, queue: Mutex::default(), arrived: Notify::new(), checks }
    }

    pub(crate) fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("no panic holds the lock")
    }

    /// Checks transactions against a snapshot, and queues those that are valid.
    pub(crate) async fn submit(
        &self,
        snapshot: &Snapshot,
        transactions: Vec<Bytes>,
    ) -> Result<Vec<Result<Pending, Refusal>>, SubmitError> {
        let vm = Arc::clone(&self.vm);
        let turn = Arc::clone(&self.checks).acquire_owned().await;
        let checked = snapshot.read(move |rows| {
            let _turn = turn;
            transactions.into_iter().map(|raw| vm.admit(rows, raw)).collect::<Vec<_>>()
        });
        let checked = checked.await?;
        let mut queue = self.queue();
        let time = wall();
        let mut insert = |(transaction, next): (Arc<Transaction>, u64)| {
            Ok((queue.insert(Arc::clone(&transaction), next, time)?, transaction))
        };
        let inserted: Vec<_> = checked.into_iter().map(|checked| insert(checked?)).collect();
        self.arrived.notify_one();
        // A later transaction of the same batch may have closed a gap.
        let pending = |(outcome, transaction): (_, Arc<Transaction>)| {
            let Transaction { hash, sender, ref envelope, .. } = *transaction;
            let is_behind_gap = queue.next_nonce(&sender) < Some(envelope.nonce());
            Pending { hash, sender, is_behind_gap, outcome }
        };
        Ok(inserted.into_iter().map(|inserted| inserted.map(pending)).collect())
    }

    /// Drops all transactions, which ends the waits for them.
    pub(crate) fn clear(&self) {
        *self.queue() = Queue::default();
    }

    /// Sends waves until the future is dropped.
    pub(crate) async fn run(&self, publisher: &Publisher) {
        let mut heads = publisher.watch();
        loop {
            heads.mark_unchanged();
            self.close_gaps(publisher).await;
            let gas_limit = publisher.latest().map_or(0, |latest| latest.settings.gas_limit);
            let wave = self.queue().wave(gas_limit);
            if wave.is_empty() {
                tokio::select! {
                    () = self.arrived.notified() => {}
                    _ = heads.changed() => {}
                }
                continue;
            }
            let started = now();
            if !self.send(publisher, &wave).await {
                sleep(RETRY_DELAY).await;
            } else if wave.len() >= BUSY_WAVE {
                sleep_until(started + BUSY_INTERVAL).await;
            }
        }
    }

    /// Reads the nonces of the senders that wait behind a gap, which another node may have filled.
    async fn close_gaps(&self, publisher: &Publisher) {
        let senders = self.queue().expire_gapped(wall());
        let Some(snapshot) = publisher.latest().filter(|_| !senders.is_empty()) else { return };
        let vm = Arc::clone(&self.vm);
        let nonces = snapshot.read(move |rows| {
            let nonce = |sender| (sender, vm.state(rows).account(&sender).nonce);
            senders.into_iter().map(nonce).collect::<Vec<_>>()
        });
        let Ok(nonces) = nonces.await else { return };
        let mut queue = self.queue();
        for (sender, next) in nonces {
            queue.advance(sender, next);
        }
    }

    /// Returns why a transaction is invalid now. The group refuses a whole batch, with the reason
    /// of its first transaction.
    async fn recheck(publisher: &Publisher, transaction: &Transaction) -> Option<Refusal> {
        let raw = transaction.raw.clone();
        let asked = publisher.group.query_local(|machine, rows| machine.vm.admit(rows, raw).err());
        asked.await.ok()?
    }

    /// Submits a wave and records its outcomes. Returns whether the group decided on any of it.
    async fn send(&self, publisher: &Publisher, wave: &[Arc<Transaction>]) -> bool {
        let mut sent = Vec::new();
        for transaction in wave {
            sent.push(publisher.group.send(&Command::Transaction(transaction.raw.clone())).await);
        }
        let mut outcomes = Vec::new();
        for (transaction, sent) in wave.iter().zip(sent) {
            let outcome = match async { sent?.wait().await }.await {
                Ok(applied) => applied.reply,
                Err(SubmitError::Refused { reason }) => Err(Self::recheck(publisher, transaction)
                    .await
                    .unwrap_or(Refusal::Invalid(reason))),
                // It stays queued. If it took effect after all, its nonce refuses the repetition.
                Err(error) => {
                    tracing::debug!(hash = %transaction.hash, %error, "transaction not confirmed");
                    continue;
                }
            };
            outcomes.push((transaction, outcome));
        }
        // Senders must find their receipts as soon as they hear of the outcome.
        let is_decided = publisher.publish(0).await.is_ok() && !outcomes.is_empty();
        let mut queue = self.queue();
        for (transaction, outcome) in outcomes {
            queue.settle(transaction, outcome);
        }
        is_decided
    }
}
