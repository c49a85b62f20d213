//! Which empty blocks the clients of a member get.
//!
//! A client that waits for confirmations looks just like one that polls for ever. So blocks are
//! counted from the last transaction, and most of them need a budget that only time refills. All
//! members see the same blocks, so their budgets fall together.
//!
//! | empty block | least interval | once the budget is used up |
//! |---|---|---|
//! | 1 to 4 | 250 ms | 250 ms |
//! | 5 to 12 | 250 ms | 3 s |
//! | 13 to 32 | 1 s | a minute |
//! | later | a minute | a minute |
//!
//! The budget pays for blocks 5 to 32. It holds 128, and grows by one a minute.
//!
//! `eth_blockNumber`, `eth_getBlockByNumber` for the head or beyond, and a poll of a block filter
//! each ask for one block, except within half a second of a transaction. A `newHeads` subscription
//! keeps asking for a minute after its socket has subscribed, sent a transaction or asked for a
//! receipt. Under rules 1, eight empty blocks follow each transaction, and polls change nothing.

use std::time::Duration;

/// The empty blocks after a transaction that always come quickly: five confirmations.
const QUICK_BLOCKS: u64 = 4;
/// Those that always come.
const SURE_BLOCKS: u64 = 12;
/// The most that come. web3.js gives up on a transaction after 50.
const MAX_BLOCKS: u64 = 32;
/// The milliseconds that pay for one block, and the most that can be saved.
const BLOCK_PRICE: u64 = 60_000;
const MAX_SAVED: u64 = 128 * BLOCK_PRICE;
/// The most blocks between two transactions that estimates get, to fix the time.
const MAX_FOR_ESTIMATES: u64 = 32;

const QUICK_PAUSE: Duration = Duration::from_millis(250);
const PAUSE: Duration = Duration::from_secs(1);
const SLOW_PAUSE: Duration = Duration::from_secs(3);
/// Clients look at the head within this time before and after a transaction, without waiting.
const GLANCE: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Demand {
    /// The time of the head, and the number of blocks since the last transaction.
    time: u64,
    empty_blocks: u64,
    spent: u64,
    for_estimates: u64,
}

impl Demand {
    pub(super) fn on_head(&mut self, time: u64, empty_blocks: u64) {
        if empty_blocks < self.empty_blocks {
            self.for_estimates = 0;
        }
        let passed = time.saturating_sub(self.time);
        let is_new = empty_blocks > self.empty_blocks.max(QUICK_BLOCKS);
        // An idle chain's block of each minute is free.
        let price = if is_new && passed < BLOCK_PRICE { BLOCK_PRICE } else { 0 };
        self.spent = (self.spent.saturating_sub(passed) + price).min(MAX_SAVED);
        self.time = time;
        self.empty_blocks = empty_blocks;
    }

    /// A client has found a head of this age. Returns after how long it gets another block, unless
    /// one comes anyway.
    pub(super) fn on_poll(&self, age: Duration) -> Option<Duration> {
        let has_budget = self.spent + BLOCK_PRICE <= MAX_SAVED;
        let pause = match self.empty_blocks {
            0 if age < GLANCE => return None,
            empty if empty < QUICK_BLOCKS => QUICK_PAUSE,
            empty if empty < SURE_BLOCKS && has_budget => QUICK_PAUSE,
            empty if empty < SURE_BLOCKS => SLOW_PAUSE,
            empty if empty < MAX_BLOCKS && has_budget => PAUSE,
            _ => return None,
        };
        Some(pause.saturating_sub(age).max(age.min(GLANCE)))
    }

    /// Returns whether an estimate gets a block.
    pub(super) const fn on_estimate(&mut self) -> bool {
        self.for_estimates += 1;
        self.for_estimates <= MAX_FOR_ESTIMATES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seals a transaction, polls until no more blocks come, and returns their number.
    fn confirmations(demand: &mut Demand, interval: Duration) -> u64 {
        demand.on_head(demand.time + 1000, 0);
        let wait = |demand: &Demand| {
            let mut ages = (1..20).map(|polls| interval * polls);
            ages.find_map(|age| Some(age + demand.on_poll(age)?))
        };
        while let Some(wait) = wait(demand) {
            assert!((QUICK_PAUSE..=interval + SLOW_PAUSE).contains(&wait), "{wait:?}");
            let time = demand.time + u64::try_from(wait.as_millis()).unwrap();
            demand.on_head(time, demand.empty_blocks + 1);
        }
        demand.empty_blocks
    }

    #[test]
    fn endless_polls_get_twelve_confirmations_and_more_only_from_the_budget() {
        for interval in [50, 500, 4000, 20_000].map(Duration::from_millis) {
            let mut demand = Demand::default();
            let counts: Vec<_> = (0..30).map(|_| confirmations(&mut demand, interval)).collect();
            assert_eq!(counts[0], MAX_BLOCKS);
            assert_eq!(counts[10..], [SURE_BLOCKS; 20]);
            for _ in 0..60 {
                demand.on_head(demand.time + BLOCK_PRICE, demand.empty_blocks + 1);
            }
            assert_eq!(demand.on_poll(interval), None);
            assert_eq!(confirmations(&mut demand, interval), MAX_BLOCKS);
        }
    }

    #[test]
    fn a_glance_before_or_after_a_transaction_costs_no_block() {
        let demand = Demand::default();
        assert_eq!(demand.on_poll(GLANCE / 2), None);
        assert_eq!(demand.on_poll(Duration::from_secs(30)), Some(GLANCE));
    }

    #[test]
    fn estimates_get_few_blocks_between_two_transactions() {
        let mut demand = Demand::default();
        for empty_blocks in (0..99).chain(0..99) {
            demand.on_head(demand.time + 1000, empty_blocks);
            assert_eq!(demand.on_estimate(), empty_blocks < MAX_FOR_ESTIMATES);
        }
    }
}
