//! `eth_feeHistory`.

use alloy_consensus::Header;
use alloy_primitives::U64;
use alloy_rpc_types_eth::FeeHistory;

use super::{Answer, answer, error::Error, params::Params, reading::Reading};
use crate::rows;

/// The most blocks in an answer, without and with rewards, and the most percentiles.
const MAX_BLOCKS: u64 = 1024;
const MAX_BLOCKS_WITH_REWARDS: u64 = 128;
const MAX_PERCENTILES: usize = 100;

pub(super) fn history(reading: &Reading<'_>, params: &Params) -> Answer {
    let percentiles: Vec<f64> = params.optional(2)?.unwrap_or_default();
    let is_valid = percentiles.iter().all(|percentile| (0.0..=100.0).contains(percentile));
    if !is_valid || !percentiles.is_sorted() || percentiles.len() > MAX_PERCENTILES {
        return Err(Error::params("invalid reward percentile"));
    }
    let newest = reading.resolve(params.required(1)?);
    let head = reading.head.number;
    if newest > head {
        let message = format_args!("request beyond head block: requested {newest}, head {head}");
        return Err(Error::failed(message));
    }
    let existing = (newest + 1).saturating_sub(reading.genesis());
    if existing == 0 {
        let first = reading.genesis();
        let message = format_args!("request before first block: requested {newest}, first {first}");
        return Err(Error::failed(message));
    }
    let most = if percentiles.is_empty() { MAX_BLOCKS } else { MAX_BLOCKS_WITH_REWARDS };
    let count = params.required::<U64>(0)?.to::<u64>().min(most).min(existing);
    // The answer may start later than was asked, and says where.
    let is_kept = |number: &u64| reading.kept().check_blocks(*number..=*number).is_ok();
    let kept = (newest + 1 - count..=newest).rev().take_while(is_kept);
    let oldest_block = kept.last().unwrap_or(newest + 1);
    reading.need(newest..=newest);
    let headers = (oldest_block..=newest).filter_map(|number| rows::header(reading.rows, number));
    let headers: Vec<Header> = headers.collect();
    let ratios: Vec<f64> =
        headers.iter().map(|block| block.gas_used as f64 / block.gas_limit as f64).collect();
    let rewards = headers.iter().map(|header| rewards(reading, header, &percentiles));
    let next_fee = match rows::header(reading.rows, newest + 1) {
        Some(next) => base_fee(&next),
        None => reading.vm.settings(reading.rows).gas_price.into(),
    };
    answer(FeeHistory {
        base_fee_per_gas: headers.iter().map(base_fee).chain([next_fee]).collect(),
        base_fee_per_blob_gas: vec![1; ratios.len() + 1],
        blob_gas_used_ratio: vec![0.0; ratios.len()],
        gas_used_ratio: ratios,
        oldest_block,
        reward: (!percentiles.is_empty()).then(|| rewards.collect()),
    })
}

fn base_fee(header: &Header) -> u128 {
    header.base_fee_per_gas.unwrap_or_default().into()
}

/// Returns the tip that was paid at each percentile of a block's gas.
fn rewards(reading: &Reading<'_>, header: &Header, percentiles: &[f64]) -> Vec<u128> {
    let tip_and_gas = |executed: &rows::Executed| {
        let price = reading.paid_price(header, &executed.transaction().envelope);
        (price.saturating_sub(base_fee(header)), executed.gas_used)
    };
    let mut tips: Vec<_> =
        rows::transactions(reading.rows, header.number).iter().map(tip_and_gas).collect();
    tips.sort_unstable();
    let total: u64 = tips.iter().map(|(_, gas)| gas).sum();
    let at = |percentile: &f64| {
        let mut sum = 0;
        let reached = tips.iter().find(|(_, gas)| {
            sum += gas;
            sum as f64 >= total as f64 * percentile / 100.0
        });
        reached.or(tips.last()).map_or(0, |(tip, _)| *tip)
    };
    percentiles.iter().map(at).collect()
}
