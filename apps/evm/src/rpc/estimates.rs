//! `eth_estimateGas`. Nobody knows the second that the next block will have, so a transaction must
//! succeed in the earliest, in the present one and in the next, and gets the most gas of the three.
//!
//! A time lock may make an estimate fail only at the earlier times. The node then waits until the
//! lock is open, has an empty block sealed, and answers: no later block can find the lock shut. It
//! asks for at most 32 such blocks between two transactions, and for none under rules 1.

use alloy_primitives::{U64, U256};
use alloy_rpc_types_eth::BlockOverrides;
use revm::context::result::{ExecutionResult, HaltReason};

use super::{
    Answer, Cost, Rpc, answer,
    calls::{Call, next_unless_named, output},
    error::Error,
    params::Params,
    reading::Reading,
};

/// The most milliseconds by which an honest leader's clock is behind the others'.
const MAX_LAG: u64 = 5000;

enum Estimate {
    Gas(u64),
    /// The call succeeds from this second on, but fails in an earlier one.
    Early(u64, Error),
}

impl Rpc {
    pub(super) async fn estimate(&self, params: &Params) -> Answer {
        let mut estimate = self.estimate_from(params, 0).await?;
        if let Estimate::Early(second, _) = estimate {
            self.chain.ticker.reach(second * 1000).await;
            estimate = self.estimate_from(params, second * 1000).await?;
        }
        match estimate {
            Estimate::Gas(gas) => answer(U64::from(gas)),
            Estimate::Early(_, error) => Err(error),
        }
    }

    /// Estimates for a block whose time is at least `reached`.
    async fn estimate_from(&self, params: &Params, reached: u64) -> Result<Estimate, Error> {
        let snapshot = self.chain.dated(self.snapshot_for(params.block(1).ok()).await?).await;
        let params = params.clone();
        self.read(&snapshot, Cost::Heavy, move |reading| estimate(reading, &params, reached)).await
    }
}

/// Returns the seconds to try for the next block, the latest first.
fn times(reading: &Reading<'_>, reached: u64) -> Vec<u64> {
    if reading.controls().is_some() {
        return vec![reading.now / 1000];
    }
    let now = reading.now.max(reached);
    let earliest = now.saturating_sub(MAX_LAG).max(reading.head.time).max(reached);
    let mut seconds = vec![now / 1000 + 1, now / 1000, earliest / 1000];
    seconds.dedup();
    seconds
}

fn estimate(reading: &Reading<'_>, params: &Params, reached: u64) -> Result<Estimate, Error> {
    let block = next_unless_named(params)?;
    let mut call = Call::of(reading, params, block)?;
    call.afford();
    let overrides: BlockOverrides = params.optional(3)?.unwrap_or_default();
    if !block.is_pending() || overrides.time.is_some() {
        return least_gas(&call).map(Estimate::Gas);
    }
    let mut gas = 0;
    let mut succeeded = None;
    for second in times(reading, reached) {
        call.env.block.timestamp = U256::from(second);
        if succeeded.is_none() || !call.run(gas).is_ok_and(|result| result.is_success()) {
            match (least_gas(&call), succeeded) {
                (Ok(needed), _) => gas = gas.max(needed),
                (Err(error), Some(later)) => return Ok(Estimate::Early(later, error)),
                (Err(error), None) => return Err(error),
            }
        }
        succeeded = Some(second);
    }
    Ok(Estimate::Gas(gas))
}

/// Searches for the least gas limit with which a call succeeds, to within 1.5 %.
fn least_gas(call: &Call<'_>) -> Result<u64, Error> {
    let asked = Some(call.transaction.gas_limit).filter(|gas| *gas >= 21_000).unwrap_or(u64::MAX);
    let mut enough = asked.min(call.env.settings.transaction_gas).min(call.env.block.gas_limit);
    let result = call.run(enough)?;
    if matches!(result, ExecutionResult::Halt { reason: HaltReason::OutOfGas(_), .. }) {
        return Err(Error::failed(format_args!("gas required exceeds allowance ({enough})")));
    }
    let spent = result.gas().total_gas_spent().max(result.tx_gas_used());
    output(result)?;
    let mut too_little = spent - 1;
    // Most calls need what they spend, or that and the 64th part which each level holds back.
    let mut guesses = [spent, (spent + 2300) * 64 / 63].into_iter();
    while too_little + 1 < enough
        && (guesses.len() == 2 || (enough - too_little) * 200 > enough * 3)
    {
        let middle = too_little.midpoint(enough).min(2 * too_little);
        let guess = guesses.next().filter(|guess| *guess < enough).unwrap_or(middle);
        match call.run(guess).is_ok_and(|result| result.is_success()) {
            true => enough = guess,
            false => too_little = guess,
        }
    }
    Ok(enough)
}
