//! A block's history: its transactions, their indexes, and the values that it overwrote.
//!
//! Under rules 1 these are agreed rows, and past values expire at the same time on all members. A
//! member that wants them longer copies them to its local rows. From rules 2 on they are local from
//! the start, and only the latest headers are agreed.
//!
//! Whatever changes agreed rows here reads only `state`, never `state.local()` or [`Kept`].

pub(super) mod rewriting;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_consensus::{LocalRows, ReadRows, State};
use alloy_primitives::{B256, Bytes, Keccak256};

use crate::{
    log_index,
    retention::{Blocks, Kept},
    rows::{self, Head},
    vm::Vm,
};

/// The number of rows that a block may prune beyond as many as it wrote.
const PRUNE_BUDGET: usize = 4096;
/// What a header counts against that budget, since it is a proved row.
const HEADER_COST: usize = 16;
/// The number of headers that `BLOCKHASH` reaches.
const RECENT_HEADERS: u64 = 256;

/// The history of the block that is being sealed.
pub(super) struct History {
    number: u64,
    /// The number of the genesis block.
    genesis: u64,
    timestamp: u64,
    pub(super) rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// The rows that are local under all rules.
    pub(super) own_rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// The number of accounts and slots that the block has changed.
    changed: usize,
}

impl History {
    pub(super) const fn new(vm: &Vm, number: u64, timestamp: u64) -> Self {
        let genesis = vm.config.first_block;
        Self { number, genesis, timestamp, rows: Vec::new(), own_rows: Vec::new(), changed: 0 }
    }

    /// Writes the block's accounts and slots, and notes the values that they had. An empty value
    /// stands for no row.
    ///
    /// Returns the block's `stateRoot`: the hash of its parent's, and of the changed rows in order.
    pub(super) fn overwrite(
        &mut self,
        state: &mut State<'_>,
        parent_root: &B256,
        changes: BTreeMap<Vec<u8>, Vec<u8>>,
    ) -> B256 {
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
            if self.number > self.genesis {
                self.rows.push((rows::numbered(&rows::past_values(&key), self.number), before));
                keys.push(Bytes::from(key));
            }
        }
        if self.number > self.genesis {
            self.rows.push((rows::changed_keys_key(self.number), alloy_rlp::encode(&keys)));
        }
        self.changed = keys.len();
        hasher.finalize()
    }

    /// Stores the rows, and prunes what has expired. The block's header must be written. Returns
    /// the new [`Head::oldest_state`].
    pub(super) fn store(
        mut self,
        vm: &Vm,
        state: &mut State<'_>,
        parent: &Head,
        is_local: bool,
    ) -> u64 {
        let mut kept = Kept::read(&state.local(), self.genesis, parent);
        forget_from(&mut state.local(), &mut kept, self.number);
        let written = std::mem::take(&mut self.rows);
        let budget = PRUNE_BUDGET + written.len() + self.own_rows.len();
        for (key, value) in std::mem::take(&mut self.own_rows) {
            state.local().put(&key, value);
        }
        let expired = self.before(vm.retention.of_state(vm.config.history));
        let mut oldest = parent.oldest_state;
        if is_local {
            let key = rows::header_key(parent.number);
            let header = state.get(&key).map(|header| (key, header));
            for (key, value) in written.into_iter().chain(header) {
                state.local().put(&key, value);
            }
            self.unshare_blocks(state, &mut kept);
            let local = &mut state.local();
            sweep_state(local, &mut kept, self.number, expired, budget);
            prune_blocks(local, &mut kept, self.before(vm.retention.of_blocks()), budget);
        } else {
            for (key, value) in written {
                state.put(&key, value);
            }
            oldest = self.unshare_state(vm, state, &mut kept, oldest, expired);
            sweep_state(&mut state.local(), &mut kept, oldest, expired, budget);
        }
        kept.next = self.number + 1;
        state.local().put(rows::KEPT, alloy_rlp::encode(kept));
        oldest
    }

    const fn before(&self, time: Duration) -> u64 {
        self.timestamp.saturating_sub(time.as_secs())
    }

    /// Takes the past values that are older than the chain's `history` out of the agreed rows.
    /// Returns the first block whose state every member has.
    fn unshare_state(
        &self,
        vm: &Vm,
        state: &mut State<'_>,
        kept: &mut Kept,
        mut oldest: u64,
        expired_here: u64,
    ) -> u64 {
        let mut removed = 0;
        while removed < PRUNE_BUDGET + self.changed
            && let Some(next) = rows::header(state, oldest + 1)
            && next.timestamp < self.before(vm.config.history)
        {
            if kept.swept == oldest && next.timestamp < expired_here {
                kept.swept += 1;
            }
            oldest += 1;
            let keys = past_value_keys(state, oldest);
            removed += unshare(state, keys, oldest > kept.swept);
        }
        oldest
    }

    /// Takes old headers out of the agreed rows, with all that rules 1 have left of their blocks.
    fn unshare_blocks(&self, state: &mut State<'_>, kept: &mut Kept) {
        let shared = rows::read(state, rows::SHARED);
        let mut shared = shared.unwrap_or(Blocks { start: self.genesis + 1, end: self.number });
        let mut removed = 0;
        while removed < PRUNE_BUDGET && shared.start + RECENT_HEADERS <= self.number {
            let number = shared.start;
            if let Some(header) = rows::header(state, number).filter(|header| header.gas_used > 0) {
                state.put(&rows::old_hash_key(number), header.hash_slow().to_vec());
            }
            if number < shared.end {
                let past = past_value_keys(state, number);
                let block = block_keys(state, number);
                removed += unshare(state, past, number > kept.swept);
                removed += unshare(state, block, number > kept.pruned);
            }
            state.remove(&rows::header_key(number));
            removed += HEADER_COST;
            shared.start += 1;
        }
        state.put(rows::SHARED, alloy_rlp::encode(shared));
        kept.first_shared = if shared.start < shared.end { shared.start } else { self.number };
    }
}

/// Returns the keys of the values that a block overwrote, and of their list.
fn past_value_keys(rows: &dyn ReadRows, number: u64) -> BTreeSet<Vec<u8>> {
    let list = rows::changed_keys_key(number);
    let changed: Vec<Bytes> = rows::read(rows, &list).unwrap_or_default();
    let keys = changed.iter().map(|key| rows::numbered(&rows::past_values(key), number));
    keys.chain([list]).collect()
}

/// Returns the keys of a block's header, its transactions and their indexes.
fn block_keys(rows: &dyn ReadRows, number: u64) -> BTreeSet<Vec<u8>> {
    let transactions = rows::transactions(rows, number);
    let mut prefixes = BTreeSet::from([vec![rows::HEADER]]);
    for executed in &transactions {
        let involved = executed.involved.iter().chain([&executed.sender]);
        prefixes.extend(involved.map(rows::blocks_involving));
        for log in &executed.logs {
            prefixes.insert(rows::logs_by_address(&log.address));
            prefixes.extend(log.topics().first().map(rows::logs_by_topic));
        }
    }
    let indexes = prefixes.iter().map(|prefix| rows::numbered(prefix, number));
    indexes.chain(rows::transaction_keys(number, transactions.len())).collect()
}

/// Like [`block_keys`], with those of the rows that were never agreed.
fn local_block_keys(rows: &dyn ReadRows, number: u64) -> BTreeSet<Vec<u8>> {
    let mut keys = block_keys(rows, number);
    keys.extend(log_index::keys_of(rows, number));
    keys
}

/// Removes agreed rows, and may keep them as local ones. Returns the number of keys.
fn unshare(state: &mut State<'_>, keys: BTreeSet<Vec<u8>>, keeps: bool) -> usize {
    for key in &keys {
        if keeps && let Some(value) = state.get(key) {
            state.local().put(key, value);
        }
        state.remove(key);
    }
    keys.len()
}

/// Removes the local rows that `keys_of` names for a block, and returns their number.
fn remove(
    local: &mut LocalRows<'_, '_>,
    keys_of: fn(&dyn ReadRows, u64) -> BTreeSet<Vec<u8>>,
    number: u64,
) -> usize {
    let keys = keys_of(local, number);
    keys.iter().for_each(|key| local.remove(key));
    keys.len()
}

/// Removes what an earlier execution of the blocks from `first` on has left: it may have diverged.
fn forget_from(local: &mut LocalRows<'_, '_>, kept: &mut Kept, first: u64) {
    for number in first..kept.next {
        remove(local, past_value_keys, number);
        remove(local, local_block_keys, number);
    }
    let last = first.saturating_sub(1).max(kept.genesis);
    for mark in [&mut kept.pruned, &mut kept.swept, &mut kept.first_state] {
        *mark = last.min(*mark);
    }
}

/// Whether a block is older than a timestamp. One that a snapshot has skipped counts as the oldest.
fn is_before(rows: &dyn ReadRows, number: u64, expired: u64) -> bool {
    expired > 0 && rows::header(rows, number).is_none_or(|header| header.timestamp < expired)
}

/// Removes the past values, up to those of block `last`, that have expired or lie before a gap.
fn sweep_state(
    local: &mut LocalRows<'_, '_>,
    kept: &mut Kept,
    last: u64,
    expired: u64,
    budget: usize,
) {
    let mut removed = 0;
    while removed < budget
        && kept.swept < last
        && (kept.swept < kept.first_state || is_before(local, kept.swept + 1, expired))
    {
        kept.swept += 1;
        removed += remove(local, past_value_keys, kept.swept);
    }
    kept.first_state = kept.first_state.max(kept.swept);
}

/// Removes the blocks that have expired, and whose state is gone.
fn prune_blocks(local: &mut LocalRows<'_, '_>, kept: &mut Kept, expired: u64, budget: usize) {
    let mut removed = 0;
    while removed < budget
        && kept.pruned + 1 < kept.first_state
        && is_before(local, kept.pruned + 1, expired)
    {
        kept.pruned += 1;
        removed += remove(local, local_block_keys, kept.pruned);
    }
    kept.gaps.retain(|gap| gap.end > kept.pruned + 1);
}
