//! When blocks come, and the time that they have.

use std::{sync::Arc, time::Duration};

use aether_task::JoinSet;
use alloy_primitives::U64;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::sleep;

use super::{Driver, Turn};
use crate::{
    rpc::error::Error,
    steering::{Action, MAX_MINED, proto::MAX_TIMESTAMP},
};

/// The most blocks that one request mines. Each is sealed and stored.
const MAX_BLOCKS: u64 = 1_000_000;
/// `evm_setIntervalMining` counts seconds for anvil and milliseconds for Hardhat. From this number
/// on, it is taken for the latter.
const LEAST_MILLISECONDS: u64 = 100;

/// Mines at regular times, until it is dropped.
#[derive(Debug, Default)]
pub(super) struct Interval {
    period: Duration,
    task: JoinSet<()>,
}

impl Interval {
    pub(super) fn seconds(&self) -> Option<u64> {
        (!self.period.is_zero()).then(|| self.period.as_secs().max(1))
    }
}

/// The parameter of `evm_mine`, unless that is a bare timestamp.
#[derive(Deserialize)]
struct Options {
    timestamp: Option<U64>,
    blocks: Option<U64>,
}

fn check_seconds(seconds: u64) -> Result<u64, Error> {
    let late =
        || Error::params(format_args!("invalid time {seconds}: the limit is {MAX_TIMESTAMP}"));
    (seconds <= MAX_TIMESTAMP).then_some(seconds).ok_or_else(late)
}

impl Driver {
    /// Mines blocks with the transactions that wait. All but the first keep the interval.
    async fn mine(&self, blocks: u64, interval: Option<u64>) -> Result<(), Error> {
        if blocks > MAX_BLOCKS {
            return Err(Error::limit(format_args!(
                "can't mine {blocks} blocks at once: the limit is {MAX_BLOCKS}"
            )));
        }
        let price = self.latest()?.settings.gas_price;
        let mut left = blocks;
        let mut is_stuck = false;
        while left > 0 {
            let waiting =
                if is_stuck { Vec::new() } else { self.mempool.queue().by_priority(price) };
            let is_first = left == blocks;
            let count = if is_first || !waiting.is_empty() { 1 } else { left.min(MAX_MINED) };
            let interval = interval.filter(|_| !is_first);
            let transactions = waiting.iter().map(|one| one.raw.clone()).collect();
            self.act(Action::Mine { count, interval, transactions }).await?;
            is_stuck = !self.mempool.sift(&waiting).await.map_err(Error::failed)?;
            left -= count;
        }
        Ok(())
    }
}

impl Turn<'_> {
    pub(super) fn seconds(&self, at: usize) -> Result<u64, Error> {
        check_seconds(self.number(at)?)
    }

    /// `hardhat_mine`. viem passes an interval of 0 for none.
    pub(super) async fn mine_many(&self) -> Result<(), Error> {
        let interval = check_seconds(self.number_or(1, 0)?)?;
        self.driver.mine(self.number_or(0, 1)?, (interval > 0).then_some(interval)).await
    }

    /// `evm_mine`.
    pub(super) async fn mine_at(&self) -> Result<(), Error> {
        let Options { timestamp, blocks } = match self.params.optional(0)? {
            Some(Value::Object(_)) => self.params.required(0)?,
            _ => Options { timestamp: self.params.optional(0)?, blocks: None },
        };
        if let Some(timestamp) = timestamp.filter(|timestamp| !timestamp.is_zero()) {
            self.set_next_time(check_seconds(timestamp.to())?).await?;
        }
        self.driver.mine(blocks.map_or(1, |blocks| blocks.to()), None).await
    }

    pub(super) async fn set_next_time(&self, timestamp: u64) -> Result<(), Error> {
        self.driver.take_over().await?;
        let latest = self.driver.latest()?.head.time / 1000;
        if timestamp < latest {
            return Err(Error::params(format_args!(
                "timestamp {timestamp} is lower than the previous block's timestamp {latest}"
            )));
        }
        self.driver.act(Action::NextTime(timestamp)).await
    }

    pub(super) async fn set_time_step(&self) -> Result<(), Error> {
        // viem sends milliseconds under Hardhat's name.
        let per_second = if self.method.starts_with("hardhat_") { 1000 } else { 1 };
        self.driver.act(Action::TimeStep(Some(self.seconds(0)? / per_second))).await
    }

    pub(super) async fn set_automine(&self, is_on: bool) -> Result<(), Error> {
        self.driver.take_over().await?;
        self.driver.mempool.pause(!is_on);
        Ok(())
    }

    pub(super) async fn set_interval(&mut self) -> Result<(), Error> {
        let period = match self.params.required::<[u64; 2]>(0) {
            Ok([least, most]) => Duration::from_millis(least.midpoint(most)),
            Err(_) => match self.number(0)? {
                millis @ LEAST_MILLISECONDS.. if !self.method.starts_with("anvil_") => {
                    Duration::from_millis(millis)
                }
                seconds => Duration::from_secs(seconds),
            },
        };
        self.driver.take_over().await?;
        self.session.interval = Interval { period, task: JoinSet::new() };
        if period.is_zero() {
            return Ok(());
        }
        let driver = self.driver.clone();
        let session = Arc::downgrade(&self.rpc.shared.session);
        self.session.interval.task.spawn(async move {
            loop {
                sleep(period).await;
                let Some(session) = session.upgrade() else { return };
                let _turn = session.lock().await;
                if let Err(error) = driver.mine(1, None).await {
                    tracing::debug!(error = error.message, "block not mined");
                }
            }
        });
        Ok(())
    }
}
