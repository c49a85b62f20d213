//! The methods that the block explorer Otterscan needs, as Erigon answers them.
//!
//! An account's list has the transactions that it sent, that were sent to it, and that called, paid
//! or created it without reverting. A page has up to 100, and the rest of its last block. Call
//! trees, revert reasons and the creator of a factory's contract come from executing the block
//! again, so they expire with its state.

mod search;

use alloy_consensus::Transaction as _;
use alloy_eips::BlockId;
use alloy_primitives::{Address, KECCAK256_EMPTY, U256, keccak256};
use alloy_rpc_types_trace::otterscan::{
    BlockDetails, ContractCreator, InternalIssuance, InternalOperation, OperationType, OtsBlock,
    TraceEntry,
};
use serde_json::json;

pub(super) use self::search::{by_nonce, search_after, search_before};
use super::{
    Answer, answer,
    blocks::{self, SealedHeader},
    error::Error,
    params::Params,
    reading::Reading,
    traces::calls_of,
};
use crate::rows::{self, Executed, Position};

/// The version of these methods.
pub(super) const API_LEVEL: u64 = 8;

/// Returns a block parameter, which Otterscan may also send as a plain number.
fn block_id(params: &Params, at: usize) -> Result<BlockId, Error> {
    params.required(at).map(BlockId::number).or_else(|_| params.required(at))
}

fn named(reading: &Reading<'_>, params: &Params) -> Result<Option<SealedHeader>, Error> {
    Ok(reading.find(block_id(params, 0)?).and_then(|number| blocks::sealed(reading, number)))
}

pub(super) fn header(reading: &Reading<'_>, params: &Params) -> Answer {
    let header = named(reading, params)?;
    answer(header.map(|header| alloy_rpc_types_eth::Header::from_consensus(header, None, None)))
}

pub(super) fn has_code(reading: &Reading<'_>, params: &Params) -> Answer {
    let account = reading.state(block_id(params, 1)?)?.account(&params.required(0)?);
    answer(account.code_hash != KECCAK256_EMPTY)
}

pub(super) fn block(reading: &Reading<'_>, params: &Params) -> Answer {
    let Some(header) = named(reading, params)? else { return answer(()) };
    let all = rows::transactions(reading.rows, header.number);
    let fee = |executed: &Executed| {
        let price = reading.paid_price(&header, &executed.transaction().envelope);
        U256::from(price) * U256::from(executed.gas_used)
    };
    let fees = all.iter().map(fee).sum();
    let block = blocks::block_of(reading, header, &all, false);
    answer(BlockDetails::new(block, InternalIssuance::default(), fees))
}

/// Returns a page of a block's transactions, without their inputs and logs. Page 0 has the last.
pub(super) fn block_transactions(reading: &Reading<'_>, params: &Params) -> Answer {
    let page: usize = params.required(1)?;
    let size: usize = params.required(2)?;
    let Some(header) = named(reading, params)? else { return answer(()) };
    let all = rows::transactions(reading.rows, header.number);
    let end = all.len().saturating_sub(page.saturating_mul(size));
    let mut transactions = Vec::new();
    let mut receipts = Vec::new();
    for (index, executed) in (0..).zip(&all[..end]).skip(end.saturating_sub(size)) {
        transactions.push(blocks::in_block(reading, &header, index, &executed.transaction()));
        let mut receipt = json!(blocks::receipt_of(reading, &header, index, executed));
        receipt["logs"].take();
        receipt["logsBloom"].take();
        receipts.push(receipt);
    }
    let mut block = OtsBlock::from(blocks::block_of(reading, header, &all, false));
    block.block.transactions = transactions.into();
    answer(json!({ "fullblock": block, "receipts": receipts }))
}

pub(super) fn trace(reading: &Reading<'_>, params: &Params) -> Answer {
    let calls = calls_of(reading, &params.required(0)?)?.into_iter();
    let entries = calls.map(|(depth, call)| TraceEntry {
        value: call.value.filter(|_| call.typ != "DELEGATECALL"),
        r#type: call.typ,
        depth,
        from: call.from,
        to: call.to.unwrap_or_default(),
        input: call.input,
        output: call.output.unwrap_or_default(),
    });
    answer(entries.collect::<Vec<_>>())
}

/// Returns what contracts paid, created and destroyed. What was reverted is left out.
pub(super) fn operations(reading: &Reading<'_>, params: &Params) -> Answer {
    let mut operations = Vec::new();
    let mut failed_depth = None;
    for (depth, call) in calls_of(reading, &params.required(0)?)? {
        failed_depth = failed_depth.filter(|failed| depth > *failed).or(call.error.map(|_| depth));
        let value = call.value.unwrap_or_default();
        let r#type = match call.typ.as_str() {
            _ if depth == 0 || failed_depth.is_some() => continue,
            "CALL" if !value.is_zero() => OperationType::OpTransfer,
            "SELFDESTRUCT" => OperationType::OpSelfDestruct,
            "CREATE" => OperationType::OpCreate,
            "CREATE2" => OperationType::OpCreate2,
            _ => continue,
        };
        let to = call.to.unwrap_or_default();
        operations.push(InternalOperation { r#type, from: call.from, to, value });
    }
    answer(operations)
}

pub(super) fn revert_data(reading: &Reading<'_>, params: &Params) -> Answer {
    let (_, outermost) = calls_of(reading, &params.required(0)?)?.swap_remove(0);
    answer(outermost.error.and(outermost.output).unwrap_or_default())
}

pub(super) fn creator(reading: &Reading<'_>, params: &Params) -> Answer {
    let contract: Address = params.required(0)?;
    let position = rows::read::<Position>(reading.rows, &rows::creation_key(&contract));
    let position = position.filter(|at| reading.need(at.number..=at.number));
    let executed = position.and_then(|at| rows::transaction(reading.rows, at));
    let Some(executed) = executed else { return answer(()) };
    let hash = keccak256(&executed.raw);
    // Only a factory has to be found by a trace, which needs the state of that time.
    if executed.sender.create(executed.transaction().envelope.nonce()) == contract {
        return answer(ContractCreator { hash, creator: executed.sender });
    }
    let mut calls = calls_of(reading, &hash)?.into_iter().map(|(_, call)| call);
    let creation = calls.rfind(|call| call.typ.starts_with("CREATE") && call.to == Some(contract));
    answer(creation.map(|call| ContractCreator { hash, creator: call.from }))
}
