//! The rows of a chain. Numbers in keys are big endian.
//!
//! | key | value | proved |
//! |---|---|---|
//! | `a`, address | an [`Account`] | yes |
//! | `s`, address, slot | the word, without leading zeros; no row for zero | yes |
//! | `h`, number | the block's header | yes |
//! | `g`, number | the hash of a block with transactions whose header is no longer agreed | yes |
//! | `c`, code hash | the code | |
//! | `t`, number, index / 16 | up to 16 [`Executed`] transactions | by the header |
//! | `n`, hash | the number of the block with this hash | |
//! | `x`, hash | the number and index of the transaction with this hash | |
//! | `l`, address, number | empty: the block has a log of this contract | |
//! | `o`, topic, number | empty: the block has a log with this first topic | |
//! | `y`, position, topic, number | the block's rows `t` with this later topic; a local row | |
//! | `i`, address, number | the account's nonce after a block that involves it | |
//! | `r`, address | the number and index of the transaction that created this contract | |
//! | `p`, key of an account or slot, number | its value before that block; empty if it had none | |
//! | `q`, number | the keys that have such a row for that block | |
//! | `H` | the [`Head`] | |
//! | `v` | the election of validators | |
//! | `d`, key of a validator | the number of its last vote on decisions, and its open votes | |
//! | `J` | the number of the last block that carried out a decision | |
//! | `u` | the newest rules that a quorum was stated to have; no row for 1 | |
//! | `I` | the hash of the next part of an import; zero after the last | |
//! | `W` | the oldest agreed header after the genesis, and the first block of rules 2 | |
//! | `D` | the controls of a developer's chain, in CBOR | |
//! | `E`, number, action, key of an account or slot | its value before a developer set it | |
//! | `F`, place, count | where a developer's chain has dropped blocks | |
//! | `K` | what this member has [kept](crate::retention::Kept); a local row | |
//! | `L` | the blocks that lack their rows `y`; a local row | |
//!
//! Structured values are RLP. From rules 2 on, `t`, `l`, `o`, `i`, `p`, `q` and old headers are
//! [local rows](aether_consensus::LocalRows), which execution must not read.

use aether_consensus::ReadRows;
use alloy_consensus::{Header, Receipt, ReceiptEnvelope, ReceiptWithBloom, TxEnvelope, TxType};
use alloy_eips::eip2718::Decodable2718 as _;
use alloy_primitives::{
    Address, B256, Bloom, Bytes, KECCAK256_EMPTY, Log, U256, keccak256, logs_bloom,
};
use alloy_rlp::{Decodable, RlpDecodable, RlpEncodable};

use crate::transaction::Transaction;

pub(crate) const ACCOUNT: u8 = b'a';
pub(crate) const SLOT: u8 = b's';
pub(crate) const HEADER: u8 = b'h';
pub(crate) const OLD_HASH: u8 = b'g';
pub(crate) const IMPORT: &[u8] = b"I";
pub(crate) const SHARED: &[u8] = b"W";
pub(crate) const KEPT: &[u8] = b"K";
pub(crate) const INDEXED: &[u8] = b"L";
pub(crate) const CONTROLS: &[u8] = b"D";
pub(crate) const EDITS: &[u8] = b"E";
pub(crate) const CUTS: &[u8] = b"F";
pub(crate) const HEAD: &[u8] = b"H";
pub(crate) const ELECTION: &[u8] = b"v";
pub(crate) const DECIDED: &[u8] = b"J";
pub(crate) const QUORUM_RULES: &[u8] = b"u";
pub(crate) const TRANSACTIONS: &[u8] = b"t";

/// The number of transactions in a row. Fewer rows cost less to write, and shorter ones to read.
pub(crate) const PER_ROW: usize = 16;

/// Returns the key of a row that is named by a prefix and a block number.
pub(crate) fn numbered(prefix: &[u8], number: u64) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

pub(crate) fn account_key(address: &Address) -> Vec<u8> {
    [&[ACCOUNT], address.as_slice()].concat()
}

pub(crate) fn slot_key(address: &Address, slot: U256) -> Vec<u8> {
    [&[SLOT], address.as_slice(), &slot.to_be_bytes::<32>()].concat()
}

pub(crate) fn header_key(number: u64) -> Vec<u8> {
    numbered(&[HEADER], number)
}

pub(crate) fn old_hash_key(number: u64) -> Vec<u8> {
    numbered(&[OLD_HASH], number)
}

pub(crate) fn code_key(hash: &B256) -> Vec<u8> {
    [b"c", hash.as_slice()].concat()
}

pub(crate) fn block_hash_key(hash: &B256) -> Vec<u8> {
    [b"n", hash.as_slice()].concat()
}

pub(crate) fn transaction_hash_key(hash: &B256) -> Vec<u8> {
    [b"x", hash.as_slice()].concat()
}

pub(crate) fn logs_by_address(address: &Address) -> Vec<u8> {
    [b"l", address.as_slice()].concat()
}

pub(crate) fn logs_by_topic(topic: &B256) -> Vec<u8> {
    [b"o", topic.as_slice()].concat()
}

/// Returns the prefix for a topic at position 1, 2 or 3.
pub(crate) fn logs_by_later_topic(position: u8, topic: &B256) -> Vec<u8> {
    [&[b'y', position], topic.as_slice()].concat()
}

pub(crate) fn blocks_involving(address: &Address) -> Vec<u8> {
    [b"i", address.as_slice()].concat()
}

pub(crate) fn creation_key(address: &Address) -> Vec<u8> {
    [b"r", address.as_slice()].concat()
}

pub(crate) fn votes_key(validator: &[u8]) -> Vec<u8> {
    [b"d", validator].concat()
}

pub(crate) fn past_values(key: &[u8]) -> Vec<u8> {
    [b"p", key].concat()
}

pub(crate) fn changed_keys_key(number: u64) -> Vec<u8> {
    numbered(b"q", number)
}

/// Decodes a row. A failed disk read looks like a missing row, and its result is discarded.
pub(crate) fn read<T: Decodable>(rows: &dyn ReadRows, key: &[u8]) -> Option<T> {
    rows.get(key).map(|value| decode(key, &value))
}

/// Decodes a row's value. Panics on one that this crate can't have written, which fails the request
/// or stops the member: taking it for missing would give wrong results.
pub(crate) fn decode<T: Decodable>(key: &[u8], value: &[u8]) -> T {
    alloy_rlp::decode_exact(value).unwrap_or_else(|error| {
        panic!("row \"{}\" does not decode: {error}; resync this node", key.escape_ascii())
    })
}

pub(crate) fn header(rows: &dyn ReadRows, number: u64) -> Option<Header> {
    read(rows, &header_key(number))
}

pub(crate) fn block_hash(rows: &dyn ReadRows, number: u64) -> Option<B256> {
    rows.get(&header_key(number)).map(keccak256)
}

/// Returns the transactions of a block, in order.
pub(crate) fn transactions(rows: &dyn ReadRows, number: u64) -> Vec<Executed> {
    let found = rows.scan(&numbered(TRANSACTIONS, number));
    found.iter().flat_map(|(key, value)| decode::<Vec<Executed>>(key, value)).collect()
}

pub(crate) fn transaction(rows: &dyn ReadRows, at: Position) -> Option<Executed> {
    let index = usize::try_from(at.index).ok()?;
    let row: Vec<Executed> = read(rows, &transactions_key(at.number, index / PER_ROW))?;
    row.into_iter().nth(index % PER_ROW)
}

/// Returns the rows that hold a block's transactions.
pub(crate) fn transaction_rows(
    number: u64,
    all: &[Executed],
) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
    transaction_keys(number, all.len()).zip(all.chunks(PER_ROW).map(|some| {
        let mut value = Vec::new();
        alloy_rlp::encode_list::<_, Executed>(some, &mut value);
        value
    }))
}

pub(crate) fn transaction_keys(number: u64, count: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..count.div_ceil(PER_ROW)).map(move |row| transactions_key(number, row))
}

pub(crate) fn transactions_key(number: u64, row: usize) -> Vec<u8> {
    numbered(&numbered(TRANSACTIONS, number), row as u64)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Account {
    pub(crate) nonce: u64,
    pub(crate) balance: U256,
    pub(crate) code_hash: B256,
}

impl Account {
    /// An account that has no row.
    pub(crate) const EMPTY: Self =
        Self { nonce: 0, balance: U256::ZERO, code_hash: KECCAK256_EMPTY };
}

/// The latest block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, RlpEncodable, RlpDecodable)]
pub(crate) struct Head {
    pub(crate) number: u64,
    pub(crate) hash: B256,
    pub(crate) state_root: B256,
    /// The time at which it was sealed, in milliseconds since 1970.
    pub(crate) time: u64,
    /// The number of blocks since the last that had a transaction.
    pub(crate) empty_blocks: u64,
    /// The first block whose state every member has. Only rules 1 use it.
    pub(crate) oldest_state: u64,
}

/// The place of a transaction in the chain.
#[derive(Clone, Copy, Debug, RlpEncodable, RlpDecodable)]
pub(crate) struct Position {
    pub(crate) number: u64,
    pub(crate) index: u64,
}

/// A transaction in a block, with its outcome.
#[derive(Clone, Debug, RlpEncodable, RlpDecodable)]
pub(crate) struct Executed {
    pub(crate) raw: Bytes,
    pub(crate) sender: Address,
    pub(crate) success: bool,
    pub(crate) gas_used: u64,
    pub(crate) cumulative_gas_used: u64,
    /// The index of its first log in the block.
    pub(crate) first_log: u64,
    pub(crate) logs: Vec<Log>,
    /// The accounts besides its sender that it involves, in order: its recipient, and those that it
    /// called, paid, created or delegated without reverting.
    pub(crate) involved: Vec<Address>,
}

impl Executed {
    pub(crate) fn transaction(&self) -> Transaction {
        let envelope = TxEnvelope::decode_2718_exact(&self.raw).expect("it was executed");
        let raw = self.raw.clone();
        let hash = keccak256(&self.raw);
        Transaction { raw, hash, sender: self.sender, envelope }
    }

    pub(crate) fn receipt(&self) -> ReceiptEnvelope {
        self.receipt_with(logs_bloom(&self.logs))
    }

    /// Returns the receipt, given the bloom of its logs.
    pub(crate) fn receipt_with(&self, bloom: Bloom) -> ReceiptEnvelope {
        let kind = self.raw.first().and_then(|first| TxType::try_from(*first).ok());
        let receipt = Receipt {
            status: self.success.into(),
            cumulative_gas_used: self.cumulative_gas_used,
            logs: self.logs.clone(),
        };
        ReceiptEnvelope::from_typed(
            kind.unwrap_or(TxType::Legacy),
            ReceiptWithBloom::new(receipt, bloom),
        )
    }
}
