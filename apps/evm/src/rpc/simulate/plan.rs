//! The numbers and times of simulated blocks.

use alloy_consensus::Header;
use alloy_rpc_types_eth::simulate::{MAX_SIMULATE_BLOCKS, SimBlock};

use crate::rpc::error::Error;

/// The seconds between blocks that name no time, as in geth.
const INTERVAL: u64 = 12;

pub(super) struct Planned {
    pub(super) timestamp: u64,
    pub(super) block: SimBlock,
}

/// Returns the blocks that follow `base`, with empty ones where their numbers leave a gap.
pub(super) fn plan(base: &Header, now: u64, blocks: Vec<SimBlock>) -> Result<Vec<Planned>, Error> {
    if blocks.is_empty() {
        return Err(Error::params("empty input"));
    }
    let mut planned = Vec::new();
    let mut timestamp = base.timestamp;
    // The latest block of an idle chain may be a minute old, and other calls run at the present.
    if blocks.iter().flat_map(|block| &block.block_overrides).all(|named| named.time.is_none()) {
        timestamp = timestamp.max(now.saturating_sub(INTERVAL));
    }
    for block in blocks {
        let last = base.number + planned.len() as u64;
        let number = block.block_number_override().map_or(last + 1, |named| named.saturating_to());
        if number <= last {
            let message = format!("block numbers must be in order: {number} <= {last}");
            return Err(Error::new(-38020, message));
        }
        if number - base.number > MAX_SIMULATE_BLOCKS {
            let message = format!("too many blocks: the limit is {MAX_SIMULATE_BLOCKS}");
            return Err(Error::new(-38026, message));
        }
        for _ in last + 1..number {
            timestamp = timestamp.saturating_add(INTERVAL);
            planned.push(Planned { timestamp, block: SimBlock::default() });
        }
        let named = block.block_overrides.as_ref().and_then(|overrides| overrides.time);
        let next = named.unwrap_or(timestamp.saturating_add(INTERVAL));
        if next <= timestamp {
            let message = format!("block timestamps must be in order: {next} <= {timestamp}");
            return Err(Error::new(-38021, message));
        }
        timestamp = next;
        planned.push(Planned { timestamp, block });
    }
    Ok(planned)
}
