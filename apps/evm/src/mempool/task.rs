//! Handing transactions to the group in waves, and following the chain.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_consensus::{SubmitError, sharing::SharingTask};
use alloy_primitives::B256;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Mempool, queue::Outcome};
use crate::{
    env::{now, wall},
    machine::Command,
    refusal::Refusal,
    rows::{self, Position},
    transaction::Transaction,
};

/// The next wave starts no sooner than [`BUSY_INTERVAL`] after one that is still on its way, or
/// that had this many transactions and left its block half empty. Fewer and larger blocks cost
/// less, also for indexers that fetch each one.
const BUSY_WAVE: usize = 32;
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time for which a wave takes up room that later ones could have.
const WAVE_PATIENCE: Duration = Duration::from_secs(1);
/// The pause after the group has not taken a wave.
const RETRY_DELAY: Duration = Duration::from_millis(200);
const TICK: Duration = Duration::from_millis(500);

impl Mempool {
    /// Works until the future is dropped.
    pub(crate) async fn run(&self, sharing: SharingTask) {
        tokio::join!(
            sharing.run(self),
            self.send_waves(),
            self.follow_heads(),
            self.follow_decisions(),
            self.tick()
        );
    }

    async fn send_waves(&self) {
        let mut waves = FuturesUnordered::new();
        // The gas of the waves that are on their way, by their start.
        let mut recent: BTreeMap<Instant, u64> = BTreeMap::new();
        let mut not_before = now();
        loop {
            let started = now();
            recent.retain(|since, _| started < *since + WAVE_PATIENCE);
            let due = recent.last_key_value().map(|(since, _)| *since + BUSY_INTERVAL);
            let due = due.map_or(not_before, |due| due.max(not_before));
            if due <= started
                && let Some((wave, gas, limit)) = self.next_wave(recent.values().sum())
            {
                if wave.len() >= BUSY_WAVE && gas < limit / 2 {
                    not_before = started + BUSY_INTERVAL;
                }
                recent.insert(started, gas);
                waves.push(async move {
                    self.send(&wave).await;
                    started
                });
                continue;
            }
            tokio::select! {
                Some(since) = waves.next() => { recent.remove(&since); }
                () = sleep_until(due), if due > started => {}
                () = self.changed.notified(), if due <= started => {}
            }
        }
    }

    /// Takes a wave, unless the gas on its way fills most of a block. Returns it with its expected
    /// gas and the block's limit.
    fn next_wave(&self, on_its_way: u64) -> Option<(Vec<Arc<Transaction>>, u64, u64)> {
        let settings = self.publisher.latest()?.settings;
        if self.is_paused() || on_its_way > settings.gas_limit / 4 * 3 {
            return None;
        }
        let mut queue = self.queue();
        queue.fills_by_use = settings.rules >= 2;
        let wave = queue.wave(settings.gas_limit);
        queue.on_sent(&wave);
        let gas = wave.iter().map(|transaction| queue.expected_gas(transaction)).sum();
        (!wave.is_empty()).then_some((wave, gas, settings.gas_limit))
    }

    /// Submits a wave and records its outcomes.
    async fn send(&self, wave: &[Arc<Transaction>]) {
        let group = &self.publisher.group;
        let mut sent = Vec::new();
        for transaction in wave {
            sent.push(group.send(&Command::Transaction(transaction.raw.clone())).await);
        }
        let mut outcomes = Vec::new();
        for (transaction, sent) in wave.iter().zip(sent) {
            outcomes.push(match async { sent?.wait().await }.await {
                Ok(applied) => Some(applied.reply),
                Err(SubmitError::Refused { reason }) => self.recheck(transaction, reason).await,
                // It stays queued. If it took effect after all, its nonce refuses the repetition.
                Err(error) => {
                    tracing::debug!(hash = %transaction.hash, %error, "transaction not confirmed");
                    None
                }
            });
        }
        // Senders must find their receipts as soon as they hear of the outcome.
        if self.publisher.publish(0).await.is_err() || outcomes.iter().all(Option::is_none) {
            sleep(RETRY_DELAY).await;
        }
        let last = outcomes.iter().rposition(|outcome| *outcome == Some(Ok(())));
        self.change(|queue| {
            for (transaction, outcome) in wave.iter().zip(outcomes) {
                match outcome {
                    Some(outcome) => queue.settle(transaction, outcome),
                    None => queue.take_back(transaction),
                }
            }
        });
        if let Some(last) = last
            && let Some(gas) = self.average_gas(wave[last].hash).await
        {
            self.queue().typical_gas = gas;
        }
    }

    /// Returns why a transaction is invalid now. The group refuses a whole batch, with the reason
    /// of its first transaction.
    async fn recheck(&self, transaction: &Transaction, reason: String) -> Option<Outcome> {
        let raw = transaction.raw.clone();
        let group = &self.publisher.group;
        let own =
            group.query_local(|machine, rows| machine.vm.admit(rows, raw).err()).await.ok()?;
        Some(Err(own.unwrap_or(Refusal::Invalid(reason))))
    }

    /// Returns the average gas of an executed transaction and those before it in its block.
    async fn average_gas(&self, hash: B256) -> Option<u64> {
        let snapshot = self.publisher.latest()?;
        let average = snapshot.read(move |rows| {
            let at: Position = rows::read(rows, &rows::transaction_hash_key(&hash))?;
            Some(rows::transaction(rows, at)?.cumulative_gas_used / (at.index + 1))
        });
        average.await.ok()?
    }

    /// Drops what other nodes have brought into blocks, and what they have found invalid.
    async fn follow_heads(&self) {
        let mut heads = self.publisher.watch();
        while heads.changed().await.is_ok() {
            let senders = self.queue().senders(false);
            self.refresh(senders.clone()).await;
            let firsts: Vec<_> =
                senders.iter().filter_map(|sender| self.queue().left_to_others(sender)).collect();
            let Some(snapshot) = self.publisher.latest().filter(|_| !firsts.is_empty()) else {
                continue;
            };
            let raw = firsts.iter().map(|first| first.raw.clone()).collect();
            let checked = self.check_in(&snapshot, raw).await.unwrap_or_default();
            for (first, checked) in firsts.iter().zip(checked) {
                if let Err(Refusal::InsufficientFunds { .. } | Refusal::Invalid(_)) = checked {
                    self.remove(&first.hash);
                }
            }
        }
    }

    /// Drops what a decision has made invalid. Behind a gap, nothing else would check it again.
    async fn follow_decisions(&self) {
        let mut heads = self.publisher.watch();
        // Every transaction was checked against the decisions of block 0.
        let mut sifted = 0;
        while heads.changed().await.is_ok() {
            let Some(snapshot) = self.publisher.latest() else { continue };
            let decided = snapshot.read(|rows| rows::read::<u64>(rows, rows::DECIDED)).await;
            let Some(decided) = decided.ok().flatten().filter(|block| *block != sifted) else {
                continue;
            };
            let all: Vec<_> = self.queue().content().into_iter().map(|(one, _)| one).collect();
            if self.sift(&all).await.is_ok() {
                sifted = decided;
            }
        }
    }

    /// Whether ready transactions may be among commands that the group has yet to execute. This
    /// waits for a block that is being executed, and publishes it.
    async fn group_has_commands(&self) -> bool {
        let (ready, _) = self.queue().counts();
        if ready == 0 {
            return false;
        }
        let status = self.publisher.group.status().await;
        self.publisher.publish(0).await.is_ok() && status.is_ok_and(|status| status.waiting > 0)
    }

    /// Shares or takes over what waits for long, and drops what has expired.
    async fn tick(&self) {
        let mut refreshed = None;
        loop {
            sleep(TICK).await;
            let has_commands = self.group_has_commands().await;
            let head = self.publisher.latest().map(|snapshot| snapshot.head.hash);
            let is_new = std::mem::replace(&mut refreshed, head) != head;
            if is_new {
                let senders = self.queue().senders(true);
                self.refresh(senders).await;
            }
            let slow = self.change(|queue| {
                queue.expire_gapped(wall());
                queue.on_tick(has_commands && !is_new)
            });
            self.share(slow.iter().map(|transaction| transaction.hash));
            self.sharing.report(&self.queue().census(wall()));
        }
    }
}
