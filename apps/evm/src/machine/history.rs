//! Past state: each block keeps the values that it overwrote, until they expire.

use std::collections::BTreeMap;

use aether_consensus::State;
use alloy_primitives::{B256, Bytes, Keccak256};

use crate::rows;

/// The number of rows that a block may prune beyond as many as it wrote.
const PRUNE_BUDGET: usize = 4096;

/// The accounts and slots that a block has changed, each with its value before the block. An empty
/// value stands for no row.
#[derive(Debug, Default)]
pub(super) struct Changed(BTreeMap<Vec<u8>, Vec<u8>>);

impl Changed {
    /// Writes or removes a row.
    pub(super) fn set(&mut self, state: &mut State<'_>, key: Vec<u8>, value: Option<Vec<u8>>) {
        let before = state.get(&key);
        if before == value {
            return;
        }
        match value {
            Some(value) => state.put(&key, value),
            None => state.remove(&key),
        }
        self.0.entry(key).or_insert(before.unwrap_or_default());
    }

    /// Returns the block's `stateRoot`: the hash of its parent's, and of the changed rows in order.
    pub(super) fn root(&self, parent: &B256, state: &State<'_>) -> B256 {
        let mut hasher = Keccak256::new();
        hasher.update(parent);
        for key in self.0.keys() {
            hasher.update(key);
            hasher.update(alloy_rlp::encode(&state.get(key).unwrap_or_default()[..]));
        }
        hasher.finalize()
    }

    /// Stores the overwritten values, and returns their number.
    pub(super) fn keep(self, number: u64, state: &mut State<'_>) -> usize {
        let mut keys = Vec::new();
        for (key, before) in self.0 {
            state.put(&rows::numbered(&rows::past_values(&key), number), before);
            keys.push(Bytes::from(key));
        }
        state.put(&rows::changed_keys_key(number), alloy_rlp::encode(&keys));
        keys.len()
    }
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
