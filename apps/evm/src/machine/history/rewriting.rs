//! Changing the past of a developer's chain, all of whose history is in agreed rows.

use std::collections::BTreeMap;

use aether_consensus::State;
use alloy_primitives::{Bytes, keccak256};

use super::{block_keys, past_value_keys};
use crate::{
    log_index,
    refusal::Refusal,
    rows::{self, Head, Position},
};

/// Writes an account or a slot. An empty value stands for no row.
fn set(state: &mut State<'_>, key: &[u8], value: Vec<u8>) {
    match value.is_empty() {
        true => state.remove(key),
        false => state.put(key, value),
    }
}

/// Returns the prefix of the values that an action overwrote while a block was the head.
fn edits(number: u64, action: u64) -> Vec<u8> {
    rows::numbered(&rows::numbered(rows::EDITS, number), action)
}

/// Writes accounts and slots as if the head had changed them.
pub(in crate::machine) fn amend(
    state: &mut State<'_>,
    head: &Head,
    action: u64,
    changes: BTreeMap<Vec<u8>, Vec<u8>>,
) {
    let list = rows::changed_keys_key(head.number);
    let mut changed: Option<Vec<Bytes>> = rows::read(state, &list);
    for (key, value) in changes {
        let before = state.get(&key).unwrap_or_default();
        let past = rows::numbered(&rows::past_values(&key), head.number);
        if let Some(changed) = changed.as_mut().filter(|_| state.get(&past).is_none()) {
            state.put(&past, before.clone());
            changed.push(key.clone().into());
        }
        set(state, &key, value);
        state.put(&[edits(head.number, action), key].concat(), before);
    }
    if let Some(changed) = changed {
        state.put(&list, alloy_rlp::encode(changed));
    }
}

/// Makes an earlier block the head, and undoes what actions after the first `actions` did to it.
pub(in crate::machine) fn rewind(
    state: &mut State<'_>,
    head: &Head,
    number: u64,
    actions: u64,
) -> Result<Head, Refusal> {
    let oldest = head.oldest_state;
    let header = rows::header(state, number).filter(|_| number >= oldest).ok_or_else(|| {
        Refusal::Invalid(format!(
            "can't go back to block {number}: the oldest state is that of block {oldest}; start a \
             new chain"
        ))
    })?;
    for later in (number + 1..=head.number).rev() {
        drop_block(state, later);
    }
    let start = edits(number, actions.saturating_add(1));
    let next_block = edits(number + 1, 0);
    let undone: Vec<_> = state.range(&start..&edits(u64::MAX, 0)).collect();
    for (key, before) in undone.into_iter().rev() {
        if key < next_block {
            set(state, &key[start.len()..], before);
        }
        state.remove(&key);
    }
    let hash = header.hash_slow();
    let time = header.timestamp * 1000;
    let earlier = Head { number, hash, state_root: header.state_root, time, ..*head };
    state.put(rows::HEAD, alloy_rlp::encode(earlier));
    log_index::rewind(&mut state.local(), head, &earlier);
    Ok(earlier)
}

/// Undoes the last block. Code stays, since it is stored by its hash.
fn drop_block(state: &mut State<'_>, number: u64) {
    let changed: Option<Vec<Bytes>> = rows::read(state, &rows::changed_keys_key(number));
    for key in changed.unwrap_or_default() {
        let before = state.get(&rows::numbered(&rows::past_values(&key), number));
        set(state, &key, before.unwrap_or_default());
    }
    for key in log_index::keys_of(state, number) {
        state.local().remove(&key);
    }
    let mut keys = block_keys(state, number);
    keys.extend(past_value_keys(state, number));
    keys.extend(rows::block_hash(state, number).as_ref().map(rows::block_hash_key));
    for executed in rows::transactions(state, number) {
        keys.insert(rows::transaction_hash_key(&keccak256(&executed.raw)));
        let is_new = |key: &Vec<u8>| {
            rows::read::<Position>(state, key).is_some_and(|created| created.number == number)
        };
        keys.extend(executed.involved.iter().map(rows::creation_key).filter(is_new));
    }
    keys.iter().for_each(|key| state.remove(key));
}
