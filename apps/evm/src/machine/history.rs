//! Past state: each block keeps the values that it overwrote, until they expire.

use std::collections::BTreeMap;

use aether_consensus::State;
use alloy_primitives::{B256, Bytes, Keccak256};

use crate::rows;

/// The number of rows that a block may prune beyond as many as it wrote.
const PRUNE_BUDGET: usize = 4096;

/// Writes the accounts and slots of a block, and keeps the values that they had. An empty value
/// stands for no row.
///
/// Returns the number of rows that changed, and the block's `stateRoot`: the hash of its parent's,
/// and of those rows in order.
pub(super) fn write(
    state: &mut State<'_>,
    number: u64,
    parent_root: &B256,
    changes: BTreeMap<Vec<u8>, Vec<u8>>,
) -> (usize, B256) {
    let mut hasher = Keccak256::new();
    hasher.update(parent_root);
    let mut keys = Vec::new();
    for (key, value) in changes {
        let before = state.get(&key).unwrap_or_default();
        if before == value {
            continue;
        }
        hasher.update(&key);
        hasher.update(alloy_rlp::encode(&value[..]));
        match value.is_empty() {
            true => state.remove(&key),
            false => state.put(&key, value),
        }
        // No state comes before the genesis.
        if number > 0 {
            state.put(&rows::numbered(&rows::past_values(&key), number), before);
            keys.push(Bytes::from(key));
        }
    }
    if number > 0 {
        state.put(&rows::changed_keys_key(number), alloy_rlp::encode(&keys));
    }
    (keys.len(), hasher.finalize())
}

/// Removes the values that were overwritten before the timestamp `expired`, oldest first, and
/// returns the first block whose state is still readable.
pub(super) fn prune(state: &mut State<'_>, mut oldest: u64, expired: u64, written: usize) -> u64 {
    let mut removed = 0;
    while removed < PRUNE_BUDGET + written
        && rows::header(state, oldest + 1).is_some_and(|next| next.timestamp < expired)
    {
        oldest += 1;
        let list = rows::changed_keys_key(oldest);
        let keys: Vec<Bytes> = rows::read(state, &list).unwrap_or_default();
        for key in &keys {
            state.remove(&rows::numbered(&rows::past_values(key), oldest));
        }
        state.remove(&list);
        removed += keys.len() + 1;
    }
    oldest
}
