//! The index of logs, and searching it.
//!
//! The rows for a log's address and first topic are part of a block's history. This module adds
//! those for its later topics, which are local under all rules. A member may lack them for blocks
//! from before it had this index, or that came in a snapshot. Each new block then indexes
//! some of those, and a search reads the rest by their other rows.
//!
//! The cost of a search follows the filter's rarest part, and not the length of the chain. The
//! index is pruned with its blocks.

mod search;

use std::collections::BTreeMap;

use aether_consensus::{LocalRows, ReadRows};
use alloy_primitives::B256;
use alloy_rlp::{RlpDecodable, RlpEncodable};

pub(crate) use self::search::Search;
use crate::{
    retention::{Blocks, Kept},
    rows::{self, Executed, Head, PER_ROW},
};

/// The number of old transactions and logs after which a block indexes no further old block.
const BUILD_BUDGET: usize = if cfg!(test) { 64 } else { 16_384 };

/// How far a member's index reaches.
#[derive(RlpEncodable, RlpDecodable)]
struct Note {
    /// The hash of the head that this is about. Under another, anything may be missing.
    head: B256,
    lacking: Blocks,
}

/// Returns the blocks up to `head` whose later topics may not be indexed.
pub(crate) fn lacking(rows: &dyn ReadRows, head: &Head) -> Blocks {
    let note = rows::read::<Note>(rows, rows::INDEXED).filter(|note| note.head == head.hash);
    note.map_or(Blocks { start: 0, end: head.number + 1 }, |note| note.lacking)
}

fn note(local: &mut LocalRows<'_, '_>, head: &Head, lacking: Blocks) {
    local.put(rows::INDEXED, alloy_rlp::encode(Note { head: head.hash, lacking }));
}

/// Returns the rows for the later topics of a block's transactions.
pub(crate) fn rows_of(number: u64, transactions: &[Executed]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut found = BTreeMap::<(u8, &B256), Vec<usize>>::new();
    for (row, some) in transactions.chunks(PER_ROW).enumerate() {
        let logs = some.iter().flat_map(|executed| &executed.logs);
        for placed in logs.flat_map(|log| (0..).zip(log.topics()).skip(1)) {
            let holders = found.entry(placed).or_default();
            if holders.last() != Some(&row) {
                holders.push(row);
            }
        }
    }
    let key = |position, topic| rows::numbered(&rows::logs_by_later_topic(position, topic), number);
    let all = found.into_iter();
    all.map(|((position, topic), holders)| (key(position, topic), alloy_rlp::encode(holders)))
        .collect()
}

/// Returns the keys of those rows, for a block whose transactions are still stored.
pub(crate) fn keys_of(rows: &dyn ReadRows, number: u64) -> Vec<Vec<u8>> {
    rows_of(number, &rows::transactions(rows, number)).into_iter().map(|(key, _)| key).collect()
}

/// Notes that a new head has its rows, and indexes some of the older blocks that lack theirs.
pub(crate) fn advance(local: &mut LocalRows<'_, '_>, genesis: u64, parent: &Head, head: &Head) {
    let mut lacking = lacking(local, parent);
    if lacking.start < lacking.end {
        lacking.start = lacking.start.max(Kept::read(local, genesis, head).pruned + 1);
        lacking.start = build(local, lacking);
    }
    note(local, head, lacking);
}

/// Notes that a developer's chain has gone back, and the dropped blocks have lost their rows.
pub(crate) fn rewind(local: &mut LocalRows<'_, '_>, from: &Head, to: &Head) {
    let Blocks { start, end } = lacking(local, from);
    note(local, to, Blocks { start, end: end.min(to.number + 1) });
}

/// Indexes the oldest of some blocks, within the budget. Returns the first that is left.
fn build(local: &mut LocalRows<'_, '_>, blocks: Blocks) -> u64 {
    let start = rows::numbered(rows::TRANSACTIONS, blocks.start);
    let end = rows::numbered(rows::TRANSACTIONS, blocks.end);
    let mut read = BTreeMap::<u64, Vec<Executed>>::new();
    let mut cost = 0;
    let mut left = blocks.end;
    for (key, value) in local.range(&start..&end) {
        let number = number_in(&key, rows::TRANSACTIONS);
        if cost >= BUILD_BUDGET && !read.contains_key(&number) {
            left = number;
            break;
        }
        let some: Vec<Executed> = rows::decode(&key, &value);
        cost += some.iter().map(|executed| 1 + executed.logs.len()).sum::<usize>();
        read.entry(number).or_default().extend(some);
    }
    for (key, value) in read.iter().flat_map(|(number, all)| rows_of(*number, all)) {
        local.put(&key, value);
    }
    left
}

/// Returns the block number that follows a prefix in a key.
fn number_in(key: &[u8], prefix: &[u8]) -> u64 {
    u64::from_be_bytes(*key[prefix.len()..].first_chunk().expect("the key has a block number"))
}
