//! Tests of the state machine, with in-memory rows and a simulated clock.

mod invariants;
mod simulation;
mod streams;
mod tasks;

use std::{collections::BTreeMap, ops::Range, time::Duration};

use aether_consensus::{KeyValues, ReadRows};

use super::{
    op::{Op, Reply},
    rows::{Rows, RowsMut, decode, encode},
};
use crate::{Error, tasks::ScheduleStatus};

/// Midnight in UTC, in milliseconds since 1970.
const START: u64 = 20_000 * DAY;

const DAY: u64 = 24 * 3600 * 1000;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[derive(Debug, Default)]
struct World {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The time since the start.
    elapsed: u64,
}

impl ReadRows for World {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        ReadRows::get(&self.rows, key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        ReadRows::range(&self.rows, range)
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.rows.scan(prefix)
    }
}

impl RowsMut for World {
    fn set(&mut self, key: &[u8], value: Option<Vec<u8>>) {
        match value {
            Some(value) => self.rows.insert(key.to_vec(), value),
            None => self.rows.remove(key),
        };
    }
}

impl World {
    fn view(&self) -> &dyn Rows {
        self
    }

    const fn now(&self) -> u64 {
        START + self.elapsed
    }

    /// Applies a command, as it would come from the log.
    fn apply(&mut self, ops: impl IntoIterator<Item = Op>) -> Vec<Result<Reply, Error>> {
        let ops = ops.into_iter().map(|op| decode(&encode(&op))).collect();
        let now = self.now();
        super::apply(self, now, ops, &mut |_| {})
    }

    fn run(&mut self, op: Op) -> Result<Reply, Error> {
        let reply = self.apply([op]).remove(0);
        self.check();
        reply
    }

    /// Advances the clock, and performs the leader's maintenance when it is due.
    fn pass(&mut self, millis: u64) {
        let end = self.elapsed + millis;
        for _ in 0..100_000 {
            let meta = self.view().meta();
            let plans = meta.unplanned.into_iter().map(|name| {
                let ScheduleStatus { schedule, plan, .. } = self.view().load(&name).unwrap();
                Op::Plan { name, number: plan.1, next: schedule.next(plan.0).ok() }
            });
            let plans: Vec<_> = plans.collect();
            if plans.is_empty() {
                self.elapsed = (meta.next_due - START).clamp(self.elapsed, end);
                if meta.next_due > self.now() {
                    return self.check();
                }
            }
            self.apply(plans);
        }
        panic!("timers keep setting new timers");
    }
}
