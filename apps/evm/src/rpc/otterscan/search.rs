//! Finding the transactions of an account, by the index of the blocks that involve it.

use std::ops::Range;

use alloy_consensus::Transaction as _;
use alloy_primitives::{Address, U64};
use serde_json::json;

use crate::{
    rows,
    rpc::{Answer, MAX_RESPONSE, answer, blocks, error::Error, params::Params, reading::Reading},
};

/// The largest page. A page ends with a whole block, so it may have more transactions.
const MAX_PAGE: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    OldestFirst,
    NewestFirst,
}

/// Returns the first of some blocks that involves an account, and the account's nonce after it.
fn first(
    reading: &Reading<'_>,
    address: &Address,
    blocks: &Range<u64>,
    order: Order,
) -> Option<(u64, u64)> {
    if blocks.is_empty() {
        return None;
    }
    let prefix = rows::blocks_involving(address);
    let start = rows::numbered(&prefix, blocks.start);
    let end = rows::numbered(&prefix, blocks.end);
    let (key, nonce) = match order {
        Order::OldestFirst => reading.rows.first(&start..&end, 1).pop()?,
        Order::NewestFirst => reading.rows.last(&start..&end, 1).pop()?,
    };
    Some((u64::from_be_bytes(*key.last_chunk()?), alloy_rlp::decode_exact(nonce).ok()?))
}

pub(in crate::rpc) fn by_nonce(reading: &Reading<'_>, params: &Params) -> Answer {
    let sender: Address = params.required(0)?;
    let nonce: u64 = params.required::<U64>(1)?.to();
    // Nonces only grow, so bisection finds the first block after which this one is used.
    let mut left = 0..reading.head.number + 1;
    let mut found = None;
    while !left.is_empty() {
        let middle = left.start.midpoint(left.end);
        match first(reading, &sender, &(middle..left.end), Order::OldestFirst) {
            Some((number, next)) if next <= nonce => left.start = number + 1,
            later => {
                found = later.map(|(number, _)| number).or(found);
                left.end = middle;
            }
        }
    }
    let all = found.into_iter().flat_map(|number| rows::transactions(reading.rows, number));
    let mut sent = all.filter(|one| one.sender == sender).map(|one| one.transaction());
    let hash = sent.find(|one| one.envelope.nonce() == nonce).map(|one| one.hash);
    if hash.is_none() && nonce < reading.vm.state(reading.rows).account(&sender).nonce {
        reading.need(0..=reading.head.number);
    }
    answer(hash)
}

pub(in crate::rpc) fn search_before(reading: &Reading<'_>, params: &Params) -> Answer {
    search(reading, params, Order::NewestFirst)
}

pub(in crate::rpc) fn search_after(reading: &Reading<'_>, params: &Params) -> Answer {
    search(reading, params, Order::OldestFirst)
}

/// Returns the page next to a block, newest first. Block 0 stands for either end of the chain.
fn search(reading: &Reading<'_>, params: &Params, order: Order) -> Answer {
    let address: Address = params.required(0)?;
    let from: u64 = params.required::<U64>(1)?.to();
    let size: usize = params.required(2)?;
    if size > MAX_PAGE {
        return Err(Error::params(format_args!("max allowed page size: {MAX_PAGE}")));
    }
    let mut left = match order {
        Order::NewestFirst if from > 0 => 0..from,
        _ => from.saturating_add(1)..u64::MAX,
    };
    let mut found = Vec::new();
    let mut bytes = 0;
    let is_exhausted = loop {
        let next = first(reading, &address, &left, order).map(|(number, _)| number);
        let searched = match order {
            Order::OldestFirst => left.start..=next.unwrap_or(u64::MAX),
            Order::NewestFirst => next.unwrap_or(0)..=left.end.saturating_sub(1),
        };
        match reading.kept().check_blocks(searched) {
            Err(lacking) if found.is_empty() => return Err(lacking.into()),
            Err(_) => break false,
            Ok(()) => {}
        }
        let Some(number) = next else { break true };
        if found.len() >= size || bytes > MAX_RESPONSE / 4 {
            break false;
        }
        left = if order == Order::NewestFirst { left.start..number } else { number + 1..left.end };
        let header = blocks::sealed(reading, number).ok_or_else(|| Error::internal("no header"))?;
        for (index, executed) in (0..).zip(rows::transactions(reading.rows, number)) {
            if executed.sender == address || executed.involved.contains(&address) {
                bytes += alloy_rlp::Encodable::length(&executed);
                let mut receipt = json!(blocks::receipt_of(reading, &header, index, &executed));
                receipt["timestamp"] = json!(header.timestamp);
                found.push((
                    blocks::in_block(reading, &header, index, &executed.transaction()),
                    receipt,
                ));
            }
        }
    };
    found.sort_by_key(|(one, _)| (one.block_number, one.transaction_index));
    let (transactions, receipts): (Vec<_>, Vec<_>) = found.into_iter().rev().unzip();
    let is_newest = if order == Order::NewestFirst { from == 0 } else { is_exhausted };
    let is_oldest = if order == Order::NewestFirst { is_exhausted } else { from == 0 };
    answer(json!({
        "txs": transactions,
        "receipts": receipts,
        "firstPage": is_newest,
        "lastPage": is_oldest,
    }))
}
