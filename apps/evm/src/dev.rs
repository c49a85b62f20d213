//! Keys for tests and development chains. They are public: never let them hold anything of value.

pub(crate) mod typed_data;

use alloy_consensus::{SignableTransaction, Signed, TxEnvelope};
use alloy_eips::eip2718::Encodable2718 as _;
use alloy_primitives::{Address, B256, Bytes, Signature, b256, keccak256};
use secp256k1::{Message, SECP256K1, SecretKey};

/// The chain id that Foundry, Hardhat and viem assume of a local chain.
pub const CHAIN_ID: u64 = 31_337;

/// The phrase from which wallets derive the first [`ACCOUNTS`] test keys.
pub const MNEMONIC: &str = "test test test test test test test test test test test junk";

/// The number of test keys that Foundry and Hardhat know too.
pub const ACCOUNTS: usize = 10;

const KNOWN: [B256; ACCOUNTS] = [
    b256!("0xac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80"),
    b256!("0x59c6995e998f97a5a0044966f0945389dc9e86dae88c7a8412f4603b6b78690d"),
    b256!("0x5de4111afa1a4b94908f83103eb1f1706367c2e68ca870fc3fb9a804cdab365a"),
    b256!("0x7c852118294e51e653712a81e05800f419141751be58f605c371e15141b007a6"),
    b256!("0x47e179ec197488593b187f80a00eb0da91f1b9d0b13f8733639f19c30a34926a"),
    b256!("0x8b3a350cf5c34c9194ca85829a2df0ec3153be0318b5e2d3348e872092edffba"),
    b256!("0x92db14e403b83dfe3df233f83dfa3a0d7096f21ca9b0d6d6b8d88b2b4ec1564e"),
    b256!("0x4bbbf85ce3377467afe5d46f804f221813b2bb87f24d81f60f1fcdbf7cbf4356"),
    b256!("0xdbda1821b80551c9d65939329250298aa3472ba22feea921c0cf5d620ea67b97"),
    b256!("0x2a871d0798f97d79848a013d4936a73bf4cc922c825d33c1cf7073dff6d409c6"),
];

/// A secp256k1 key.
#[derive(Clone, Debug)]
pub struct Key(SecretKey);

impl Key {
    /// Returns the test key with this index.
    pub fn test(index: usize) -> Self {
        let bytes = KNOWN.get(index).copied().unwrap_or_else(|| keccak256(index.to_string()));
        Self(SecretKey::from_byte_array(bytes.0).expect("all but 2^-127 of the hashes are keys"))
    }

    /// Returns the private key.
    pub fn secret(&self) -> B256 {
        self.0.secret_bytes().into()
    }

    /// Returns the key's account.
    pub fn address(&self) -> Address {
        Address::from_raw_public_key(&self.0.public_key(SECP256K1).serialize_uncompressed()[1..])
    }

    /// Signs a transaction, and returns the bytes for `eth_sendRawTransaction`.
    pub fn sign<T: SignableTransaction<Signature>>(&self, transaction: T) -> Bytes
    where
        TxEnvelope: From<Signed<T>>,
    {
        let signature = self.sign_hash(transaction.signature_hash());
        TxEnvelope::from(transaction.into_signed(signature)).encoded_2718().into()
    }

    pub(crate) fn sign_hash(&self, hash: B256) -> Signature {
        let message = Message::from_digest(hash.0);
        let (id, compact) = SECP256K1.sign_ecdsa_recoverable(message, &self.0).serialize_compact();
        Signature::from_bytes_and_parity(&compact, i32::from(id) == 1)
    }
}
