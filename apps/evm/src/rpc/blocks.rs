//! Blocks, transactions and receipts, in the shapes of JSON-RPC.

use alloy_consensus::{Header, Sealed, Transaction as _, transaction::Recovered};
use alloy_eips::eip4895::Withdrawals;
use alloy_primitives::{B256, U64, U256};
use alloy_rpc_types_eth as json;

use super::{Answer, answer, params::Params, reading::Reading};
use crate::{
    rows::{self, Executed, Position},
    transaction::Transaction,
};

/// A block's header with its hash.
pub(super) type SealedHeader = Sealed<Header>;

/// Returns a block's header. The request fails if this member doesn't keep the block.
pub(super) fn sealed(reading: &Reading<'_>, number: u64) -> Option<SealedHeader> {
    reading.need(number..=number).then(|| rows::header(reading.rows, number))?.map(Sealed::new)
}

/// Returns the block in the first parameter, or `None` if there is no such block.
pub(super) fn named(
    reading: &Reading<'_>,
    params: &Params,
) -> Result<Option<SealedHeader>, super::Error> {
    Ok(reading.find(params.required(0)?).and_then(|number| sealed(reading, number)))
}

/// Returns a transaction that is in no block yet.
pub(super) fn unexecuted(transaction: &Transaction) -> json::Transaction {
    json::Transaction {
        inner: Recovered::new_unchecked(transaction.envelope.clone(), transaction.sender),
        block_hash: None,
        block_number: None,
        block_timestamp: None,
        transaction_index: None,
        effective_gas_price: Some(transaction.envelope.max_fee_per_gas()),
    }
}

pub(super) fn in_block(
    reading: &Reading<'_>,
    header: &SealedHeader,
    index: u64,
    transaction: &Transaction,
) -> json::Transaction {
    json::Transaction {
        block_hash: Some(header.hash()),
        block_number: Some(header.number),
        block_timestamp: Some(header.timestamp),
        transaction_index: Some(index),
        effective_gas_price: Some(reading.paid_price(header, &transaction.envelope)),
        ..unexecuted(transaction)
    }
}

/// Returns the logs of a transaction.
pub(super) fn logs_of(header: &SealedHeader, index: u64, executed: &Executed) -> Vec<json::Log> {
    let hash = alloy_primitives::keccak256(&executed.raw);
    let located = |(log_index, log): (u64, &alloy_primitives::Log)| json::Log {
        inner: log.clone(),
        block_hash: Some(header.hash()),
        block_number: Some(header.number),
        block_timestamp: Some(header.timestamp),
        transaction_hash: Some(hash),
        transaction_index: Some(index),
        log_index: Some(log_index),
        removed: false,
    };
    (executed.first_log..).zip(&executed.logs).map(located).collect()
}

pub(super) fn receipt_of(
    reading: &Reading<'_>,
    header: &SealedHeader,
    index: u64,
    executed: &Executed,
) -> json::TransactionReceipt {
    let Transaction { hash, sender, envelope, .. } = executed.transaction();
    let mut logs = logs_of(header, index, executed).into_iter();
    json::TransactionReceipt {
        inner: executed.receipt().map_logs(|_| logs.next().expect("both have the same logs")),
        transaction_hash: hash,
        transaction_index: Some(index),
        block_hash: Some(header.hash()),
        block_number: Some(header.number),
        gas_used: executed.gas_used,
        effective_gas_price: reading.paid_price(header, &envelope),
        blob_gas_used: None,
        blob_gas_price: None,
        from: sender,
        to: envelope.to(),
        contract_address: envelope.is_create().then(|| sender.create(envelope.nonce())),
    }
}

/// Returns the block of a transaction, its index there, and the transaction.
pub(super) fn locate(reading: &Reading<'_>, hash: &B256) -> Option<(SealedHeader, u64, Executed)> {
    let position: Position = rows::read(reading.rows, &rows::transaction_hash_key(hash))?;
    let header = sealed(reading, position.number)?;
    Some((header, position.index, rows::transaction(reading.rows, position)?))
}

pub(super) fn transaction(reading: &Reading<'_>, hash: &B256) -> Option<json::Transaction> {
    let (header, index, executed) = locate(reading, hash)?;
    Some(in_block(reading, &header, index, &executed.transaction()))
}

pub(super) fn find_receipt(reading: &Reading<'_>, hash: &B256) -> Option<json::TransactionReceipt> {
    locate(reading, hash)
        .map(|(header, index, executed)| receipt_of(reading, &header, index, &executed))
}

pub(super) fn receipt(reading: &Reading<'_>, params: &Params) -> Answer {
    answer(find_receipt(reading, &params.required(0)?))
}

pub(super) fn block(reading: &Reading<'_>, params: &Params) -> Answer {
    let is_full = params.optional(1)?.unwrap_or(false);
    answer(named(reading, params)?.map(|header| {
        let all = rows::transactions(reading.rows, header.number);
        block_of(reading, header, &all, is_full)
    }))
}

/// Returns a block with its transactions, or with their hashes.
pub(super) fn block_of(
    reading: &Reading<'_>,
    header: SealedHeader,
    all: &[Executed],
    is_full: bool,
) -> json::Block {
    let all: Vec<Transaction> = all.iter().map(Executed::transaction).collect();
    let transactions = match is_full {
        true => {
            let full = (0..).zip(&all).map(|(index, one)| in_block(reading, &header, index, one));
            json::BlockTransactions::Full(full.collect())
        }
        false => json::BlockTransactions::Hashes(all.iter().map(|one| one.hash).collect()),
    };
    let withdrawals = Some(Withdrawals::default());
    let body = alloy_consensus::BlockBody {
        transactions: all.into_iter().map(|one| one.envelope).collect(),
        ommers: Vec::new(),
        withdrawals: withdrawals.clone(),
    };
    let size = U256::from(alloy_consensus::Block::rlp_length_for(header.inner(), &body));
    let header = json::Header::from_consensus(header, None, Some(size));
    json::Block { header, uncles: Vec::new(), transactions, withdrawals }
}

pub(super) fn receipts(reading: &Reading<'_>, params: &Params) -> Answer {
    answer(named(reading, params)?.map(|header| {
        let all = (0..).zip(rows::transactions(reading.rows, header.number));
        all.map(|(index, executed)| receipt_of(reading, &header, index, &executed))
            .collect::<Vec<_>>()
    }))
}

pub(super) fn transaction_count(reading: &Reading<'_>, params: &Params) -> Answer {
    let count = |number| U64::from(rows::transactions(reading.rows, number).len());
    answer(named(reading, params)?.map(|header| count(header.number)))
}

pub(super) fn transaction_at(reading: &Reading<'_>, params: &Params) -> Answer {
    let index = params.required::<U64>(1)?.to();
    answer(named(reading, params)?.and_then(|header| {
        let executed = rows::transaction(reading.rows, Position { number: header.number, index })?;
        Some(in_block(reading, &header, index, &executed.transaction()))
    }))
}

pub(super) fn uncle_count(reading: &Reading<'_>, params: &Params) -> Answer {
    answer(reading.find(params.required(0)?).map(|_| U64::ZERO))
}
