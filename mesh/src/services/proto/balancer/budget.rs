//! The retry budget, which limits the extra attempts a client may make.

use std::time::Duration;

use aether_core::Time;

/// Limits on a client's retries and hedges, modelled on Finagle's `RetryBudget`.
///
/// In any period, a client makes at most `fraction · calls + min_per_second · (seconds + memory)`
/// retries and hedges.
#[derive(Clone, Debug)]
pub struct BudgetConfig {
    /// Retries and hedges earned per call. 0.2 adds at most 20% to the load of a service that fails
    /// every call.
    pub fraction: f64,
    /// Retries and hedges per second granted regardless of traffic, so that a client that rarely
    /// calls can still retry.
    pub min_per_second: f64,
    /// The time constant with which earned tokens decay, so that a long quiet period can't fund a
    /// retry storm. `min_per_second` accumulates for at most this long.
    pub memory: Duration,
}

impl Default for BudgetConfig {
    fn default() -> Self {
        Self { fraction: 0.2, min_per_second: 10.0, memory: Duration::from_secs(10) }
    }
}

/// A token bucket in which each token pays for one retry or hedge.
#[derive(Debug)]
pub(super) struct Budget {
    earned: f64,
    reserve: f64,
    at: Time,
}

impl Budget {
    pub(super) fn new(config: &BudgetConfig) -> Self {
        let reserve = config.min_per_second * config.memory.as_secs_f64();
        Self { earned: 0.0, reserve, at: Time::ZERO }
    }

    /// Deposits the tokens earned by one call.
    pub(super) fn deposit(&mut self, now: Time, config: &BudgetConfig) {
        self.refill(now, config);
        self.earned += config.fraction;
    }

    /// Withdraws the token for one attempt. Returns false if the balance is too low.
    pub(super) fn withdraw(&mut self, now: Time, config: &BudgetConfig) -> bool {
        self.refill(now, config);
        if self.earned + self.reserve < 1.0 {
            return false;
        }
        let from_earned = self.earned.min(1.0);
        self.earned -= from_earned;
        self.reserve -= 1.0 - from_earned;
        true
    }

    fn refill(&mut self, now: Time, config: &BudgetConfig) {
        let (passed, memory) = (now.since(self.at).as_secs_f64(), config.memory.as_secs_f64());
        self.earned *= (-passed / memory).exp();
        let full = config.min_per_second * memory;
        self.reserve = (self.reserve + passed * config.min_per_second).min(full);
        self.at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(min_per_second: f64) -> BudgetConfig {
        BudgetConfig { min_per_second, ..BudgetConfig::default() }
    }

    fn spend_all(budget: &mut Budget, now: Time, config: &BudgetConfig) -> usize {
        (0..10_000).take_while(|_| budget.withdraw(now, config)).count()
    }

    #[test]
    fn calls_earn_a_fraction() {
        let config = config(0.0);
        let mut budget = Budget::new(&config);
        for _ in 0..1000 {
            budget.deposit(Time::ZERO, &config);
        }
        // Because of rounding, adding 0.2 a thousand times doesn't give exactly 200.
        assert!((199..=200).contains(&spend_all(&mut budget, Time::ZERO, &config)));
    }

    #[test]
    fn what_is_earned_fades() {
        let config = config(0.0);
        let mut budget = Budget::new(&config);
        for _ in 0..1000 {
            budget.deposit(Time::ZERO, &config);
        }
        assert_eq!(spend_all(&mut budget, Time::from_millis(10_000), &config), 73, "200 / e");
    }

    #[test]
    fn the_minimum_comes_with_time_and_is_saved_up_so_far() {
        let config = config(2.0);
        let mut budget = Budget::new(&config);
        assert_eq!(spend_all(&mut budget, Time::ZERO, &config), 20);
        assert_eq!(spend_all(&mut budget, Time::from_millis(1500), &config), 3);
        assert_eq!(spend_all(&mut budget, Time::from_millis(1_000_000), &config), 20);
    }
}
