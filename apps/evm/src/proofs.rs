//! Proofs of balances, slots and receipts, for somebody who has only the chain's ticket.
//!
//! The group proves rows to a [light client](aether_light::LightClient::check_row): accounts, slots
//! and headers. A transaction and its receipt follow from a header by Ethereum's own tries.

use aether_consensus::ReadRows;
use aether_light::RowProof;
use alloy_consensus::{Header, ReceiptEnvelope};
use alloy_eips::eip2718::{Decodable2718 as _, Encodable2718 as _};
use alloy_primitives::{Address, B256, Bytes, Log, U256, keccak256};
use alloy_trie::{
    HashBuilder, Nibbles,
    proof::{ProofRetainer, verify_proof},
};
use serde::{Deserialize, Serialize};

use crate::{
    chain::{Chain, ChainError},
    retention::{Kept, NotKept},
    rows::{self, Account, Position},
};

/// What to prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// The current nonce and balance of an account.
    Account(Address),
    /// The current value of a contract's slot.
    Slot(Address, U256),
    /// The receipt of the transaction with this hash.
    Receipt(B256),
}

/// A proof of a [`Subject`]. Check `row` with a light client, then [read](Fact::read) it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Proof {
    /// The key of the row.
    pub key: Vec<u8>,
    /// The proof of the row's value.
    pub row: RowProof,
    /// For a receipt, the way from the header in the row.
    pub inclusion: Option<Inclusion>,
}

/// A proof that a transaction and its receipt are in a block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inclusion {
    index: u64,
    transaction: Branch,
    receipt: Branch,
    /// The header of an old block, of which the group proves only the hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    header: Option<Bytes>,
}

impl Inclusion {
    /// Returns the number of a transaction's block, and the proof that it is there.
    fn find(rows: &dyn ReadRows, kept: &Kept, hash: &B256) -> Result<Option<(u64, Self)>, NotKept> {
        let position = rows::read(rows, &rows::transaction_hash_key(hash));
        let Some(Position { number, index }) = position else { return Ok(None) };
        kept.check_blocks(number..=number)?;
        let all = rows::transactions(rows, number);
        let receipts = all.iter().map(|executed| executed.receipt().encoded_2718().into());
        let receipt = Branch::new(receipts, index);
        let transaction = Branch::new(all.into_iter().map(|executed| executed.raw), index);
        let header = rows.get(&rows::header_key(number)).map(Bytes::from);
        Ok(Some((number, Self { index, transaction, receipt, header })))
    }
}

/// A value in a trie, and the nodes from the root to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Branch {
    value: Bytes,
    nodes: Vec<Bytes>,
}

fn path(index: u64) -> Nibbles {
    Nibbles::unpack(alloy_rlp::encode(index))
}

impl Branch {
    fn new(values: impl Iterator<Item = Bytes>, index: u64) -> Self {
        let mut leaves: Vec<_> = (0..).map(path).zip(values).collect();
        leaves.sort();
        let retainer = ProofRetainer::new(vec![path(index)]);
        let mut trie = HashBuilder::default().with_proof_retainer(retainer);
        for (path, value) in &leaves {
            trie.add_leaf(*path, value);
        }
        trie.root();
        let nodes = trie.take_proof_nodes().into_nodes_sorted().into_iter().map(|(_, node)| node);
        let value = leaves.into_iter().find(|(key, _)| *key == path(index)).unwrap_or_default().1;
        Self { value, nodes: nodes.collect() }
    }

    fn verify(&self, root: B256, index: u64) -> Option<&Bytes> {
        verify_proof(root, path(index), Some(self.value.to_vec()), &self.nodes).ok()?;
        Some(&self.value)
    }
}

/// What a proof says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
#[non_exhaustive]
pub enum Fact {
    /// An account.
    #[non_exhaustive]
    Account {
        /// Its address.
        address: Address,
        /// Its nonce.
        nonce: u64,
        /// Its balance in wei.
        balance: U256,
    },
    /// A slot of a contract.
    #[non_exhaustive]
    Slot {
        /// The contract.
        address: Address,
        /// The slot.
        slot: B256,
        /// Its value.
        value: B256,
    },
    /// An executed transaction.
    #[non_exhaustive]
    Receipt {
        /// Its hash.
        transaction: B256,
        /// The number of its block.
        block: u64,
        /// Whether it succeeded.
        success: bool,
        /// Its logs.
        logs: Vec<Log>,
    },
}

impl Fact {
    /// Decodes a row whose proof a light client has checked. `None` if it is none of these facts,
    /// or if `inclusion` doesn't match it.
    pub fn read(key: &[u8], value: Option<&[u8]>, inclusion: Option<&Inclusion>) -> Option<Self> {
        match (key.split_first()?, inclusion) {
            ((&rows::ACCOUNT, address), None) => {
                let account = value.map_or(Ok(Account::EMPTY), alloy_rlp::decode_exact);
                let Account { nonce, balance, .. } = account.ok()?;
                Some(Self::Account { address: address.try_into().ok()?, nonce, balance })
            }
            ((&rows::SLOT, rest), None) => {
                let (address, slot) = rest.split_first_chunk::<20>()?;
                let value = U256::try_from_be_slice(value.unwrap_or_default())?.into();
                Some(Self::Slot { address: address.into(), slot: slot.try_into().ok()?, value })
            }
            ((&rows::OLD_HASH, _), Some(Inclusion { header: Some(header), .. }))
                if value == Some(keccak256(header).as_slice()) =>
            {
                Self::read(&[rows::HEADER], Some(header), inclusion)
            }
            ((&rows::HEADER, _), Some(Inclusion { index, transaction, receipt, .. })) => {
                let header: Header = alloy_rlp::decode_exact(value?).ok()?;
                let transaction = keccak256(transaction.verify(header.transactions_root, *index)?);
                let receipt = receipt.verify(header.receipts_root, *index)?;
                let receipt: ReceiptEnvelope = ReceiptEnvelope::decode_2718_exact(receipt).ok()?;
                let success = receipt.status();
                let logs = receipt.logs().to_vec();
                Some(Self::Receipt { transaction, block: header.number, success, logs })
            }
            _ => None,
        }
    }
}

impl Chain {
    /// Returns a proof, or `None` for a transaction that is in no block of this member.
    ///
    /// **Consistency.** As for [`Group::prove_row`](aether_consensus::Group::prove_row): it waits
    /// for the group's next block, which needs a quorum.
    ///
    /// # Errors
    /// The chain has not started, or the member has stopped or doesn't keep the receipt.
    pub async fn prove(&self, subject: Subject) -> Result<Option<Proof>, ChainError> {
        self.snapshot().await?;
        let key = match subject {
            Subject::Account(address) => rows::account_key(&address),
            Subject::Slot(address, slot) => rows::slot_key(&address, slot),
            Subject::Receipt(hash) => {
                // The member may have applied a block that is not published yet.
                self.publisher.publish(0).await?;
                let snapshot = self.snapshot().await?;
                let head = snapshot.head;
                let genesis = self.config().first_block;
                let found = snapshot.read(move |rows| {
                    Inclusion::find(rows, &Kept::read(rows, genesis, &head), &hash)
                });
                let Some((number, inclusion)) = found.await?? else { return Ok(None) };
                return self.prove_block(number, inclusion).await.map(Some);
            }
        };
        Ok(Some(Proof { row: self.group().prove_row(&key).await?, key, inclusion: None }))
    }

    async fn prove_block(
        &self,
        number: u64,
        mut inclusion: Inclusion,
    ) -> Result<Proof, ChainError> {
        let mut key = rows::header_key(number);
        let mut row = self.group().prove_row(&key).await?;
        if row.value.is_some() {
            inclusion.header = None;
        } else {
            key = rows::old_hash_key(number);
            row = self.group().prove_row(&key).await?;
        }
        Ok(Proof { key, row, inclusion: Some(inclusion) })
    }
}
