//! Signed transactions, and the recovery of their senders.

use std::sync::Arc;

use alloy_consensus::{Transaction as _, TxEnvelope};
use alloy_eips::eip2718::{Decodable2718 as _, Encodable2718 as _};
use alloy_primitives::{Address, B256, Bytes, Signature, U256, keccak256};
use quick_cache::{Weighter, sync::Cache};
use revm::{context::TxEnv, context_interface::either::Either, precompile::secp256k1::ecrecover};

use crate::refusal::Refusal;

/// The maximum size of an encoded transaction, as in geth.
pub(crate) const MAX_TRANSACTION: usize = 128 << 10;

/// The most memory for opened transactions, which is enough for several full mempools of transfers.
const CACHE_BYTES: u64 = 64 << 20;

/// A transaction whose signature is valid.
#[derive(Clone, Debug)]
pub(crate) struct Transaction {
    pub(crate) raw: Bytes,
    pub(crate) hash: B256,
    pub(crate) sender: Address,
    pub(crate) envelope: TxEnvelope,
}

impl Transaction {
    /// Returns the most that the sender may pay, in wei.
    pub(crate) fn cost(&self) -> U256 {
        let signed = &self.envelope;
        let gas = U256::from(signed.gas_limit()) * U256::from(signed.max_fee_per_gas());
        gas.saturating_add(signed.value())
    }

    /// Returns the transaction as revm takes it.
    pub(crate) fn env(&self) -> TxEnv {
        let signed = &self.envelope;
        let authorizations = signed.authorization_list().unwrap_or_default();
        TxEnv {
            tx_type: signed.tx_type().into(),
            caller: self.sender,
            gas_limit: signed.gas_limit(),
            gas_price: signed.max_fee_per_gas(),
            kind: signed.kind(),
            value: signed.value(),
            data: signed.input().clone(),
            nonce: signed.nonce(),
            chain_id: signed.chain_id(),
            access_list: signed.access_list().cloned().unwrap_or_default(),
            gas_priority_fee: signed.max_priority_fee_per_gas(),
            blob_hashes: Vec::new(),
            max_fee_per_blob_gas: 0,
            authorization_list: authorizations.iter().cloned().map(Either::Left).collect(),
        }
    }
}

/// Decodes a transaction. Only the canonical encoding is accepted, so that it has one hash.
fn decode(raw: &[u8]) -> Result<TxEnvelope, Refusal> {
    if raw.len() > MAX_TRANSACTION {
        let size = raw.len();
        let reason = format!("oversized data: transaction size {size}, limit {MAX_TRANSACTION}");
        return Err(Refusal::Invalid(reason));
    }
    match raw.first() {
        None => return Err(Refusal::invalid("typed transaction too short")),
        Some(1 | 2 | 4 | 0x80..) => {}
        Some(_) => return Err(Refusal::invalid("transaction type not supported")),
    }
    match TxEnvelope::decode_2718_exact(raw) {
        Ok(envelope) if envelope.encoded_2718() == raw => Ok(envelope),
        Ok(_) => Err(Refusal::invalid("rlp: non-canonical encoding")),
        Err(error) => Err(Refusal::Invalid(format!("rlp: {error}"))),
    }
}

/// Returns what a developer's chain takes for an account's signature.
pub(crate) fn impersonation(account: Address) -> Signature {
    Signature::new(account.into_word().into(), U256::from_be_slice(b"impersonated"), false)
}

fn recover(envelope: &TxEnvelope, is_dev: bool) -> Option<Address> {
    let signature = envelope.signature();
    let named = Address::from_word(signature.r().into());
    if is_dev && *signature == impersonation(named) {
        return Some(named);
    }
    // EIP-2: of the two equivalent signatures, only the low one is valid.
    if signature.normalize_s().is_some() {
        return None;
    }
    let compact: [u8; 64] = *signature.as_bytes().first_chunk()?;
    let word = ecrecover(&compact.into(), signature.v().into(), &envelope.signature_hash());
    word.ok().map(Address::from_word)
}

/// The transactions that were opened and not executed yet, by their bytes. Recovering a sender
/// costs more than executing a transfer, so each member does it once, off the thread that votes.
#[derive(Debug)]
pub(crate) struct TransactionCache {
    opened: Cache<Bytes, Arc<Transaction>, Size>,
    is_dev: bool,
}

#[derive(Clone, Debug)]
struct Size;

impl Weighter<Bytes, Arc<Transaction>> for Size {
    fn weight(&self, raw: &Bytes, _: &Arc<Transaction>) -> u64 {
        // The decoded transaction has a copy of the input.
        (size_of::<Transaction>() + 2 * raw.len()) as u64
    }
}

impl TransactionCache {
    pub(crate) fn new(is_dev: bool) -> Self {
        Self { opened: Cache::with_weighter(1024, CACHE_BYTES, Size), is_dev }
    }

    /// Decodes a transaction and verifies its signature.
    pub(crate) fn open(&self, raw: Bytes) -> Result<Arc<Transaction>, Refusal> {
        self.opened.get_or_insert_with(&raw, || {
            let envelope = decode(&raw)?;
            let sender = recover(&envelope, self.is_dev)
                .ok_or_else(|| Refusal::invalid("invalid sender"))?;
            Ok(Arc::new(Transaction { raw: raw.clone(), hash: keccak256(&raw), sender, envelope }))
        })
    }

    pub(crate) fn forget(&self, transaction: &Transaction) {
        self.opened.remove(&transaction.raw);
    }
}
