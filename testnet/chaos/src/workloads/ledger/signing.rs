//! Accounts and transactions, as `docs/reference/ledger.md` describes their bytes.

use anyhow::{Context as _, Result, ensure};
use bech32::{Bech32m, Hrp};
use ciborium::Value;
use data_encoding::HEXLOWER;
use ed25519_dalek::{Signer as _, SigningKey};

use crate::{
    http::{Api, number, text},
    workloads::NAME,
};

/// The bytes of a transaction with one signature, without its call.
const ENVELOPE: usize = 34 + 4 + 3 * 8 + 2 + 65;
/// An expiry with this bit is a request id.
const REQUEST: u64 = 1 << 63;
const BASE58: &str = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";

fn key(account: u8) -> SigningKey {
    SigningKey::from_bytes(&[account; 32])
}

/// Encodes that the account needs one signature, of its one key.
fn signers(account: u8) -> Vec<u8> {
    [&[1, 1][..], key(account).verifying_key().as_bytes()].concat()
}

pub(super) fn spell(address: &[u8]) -> String {
    bech32::encode::<Bech32m>(Hrp::parse_unchecked("aeth"), address).expect("an address is short")
}

pub(super) fn raw_address(account: u8) -> Vec<u8> {
    blake3::derive_key("aether 2026-12 ledger address v1", &signers(account)).to_vec()
}

pub(super) fn address(account: u8) -> String {
    spell(&raw_address(account))
}

/// Returns a node's public key, with which its peer id ends.
pub(super) fn node_key(peer: &str) -> Result<Vec<u8>> {
    let mut key = vec![0_u8; 32];
    for digit in peer.chars() {
        let mut carry = BASE58.find(digit).with_context(|| format!("{peer} is no peer id"))?;
        for byte in key.iter_mut().rev() {
            carry += 58 * usize::from(*byte);
            *byte = carry.to_le_bytes()[0];
            carry >>= 8;
        }
    }
    Ok(key)
}

/// What a signer must know of the ledger.
pub(super) struct Terms {
    api: Api,
    id: Vec<u8>,
    fee: u64,
    fee_per_byte: u64,
    /// The number of zeros after each call, which the ledger ignores.
    filling: usize,
}

impl Terms {
    pub(super) fn ask(api: Api) -> Result<Self> {
        let ledger = api.get(&format!("/v1/ledgers/{NAME}"))?;
        Ok(Self {
            api,
            id: HEXLOWER.decode(text(&ledger["id"])?.as_bytes())?,
            fee: number(&ledger["fee"])?,
            fee_per_byte: number(&ledger["fee_per_byte"])?,
            filling: 0,
        })
    }

    pub(super) fn with_filling(&self, filling: usize) -> Self {
        Self { filling, id: self.id.clone(), ..*self }
    }

    /// Sends a call with the nonce that the node has for the account.
    pub(super) fn call(&self, account: u8, request: Option<u64>, call: &Value) -> Result<String> {
        let path = format!("/v1/ledgers/{NAME}/accounts/{}?local=true", address(account));
        self.submit(account, number(&self.api.get(&path)?["nonce"])?, request, call)
    }

    /// Sends a transaction with the least fee, and returns the id of the one that is final. With a
    /// request id, that may be an earlier one.
    pub(super) fn submit(
        &self,
        account: u8,
        nonce: u64,
        request: Option<u64>,
        call: &Value,
    ) -> Result<String> {
        let mut encoded = Vec::new();
        ciborium::into_writer(call, &mut encoded)?;
        encoded.extend(vec![0; self.filling]);
        let fee = self.fee + self.fee_per_byte * u64::try_from(ENVELOPE + encoded.len())?;
        let expires = request.map_or(0, |id| REQUEST | id);
        let mut bytes = signers(account);
        bytes.extend(self.id.iter().take(4));
        bytes.extend([nonce, fee, expires].into_iter().flat_map(u64::to_be_bytes));
        bytes.extend(u16::try_from(encoded.len())?.to_be_bytes());
        bytes.extend(encoded);
        let signed = [self.id.as_slice(), &bytes].concat();
        let id = blake3::derive_key("aether 2026-12 ledger transaction v1", &signed);
        bytes.push(0);
        bytes.extend(key(account).sign(&id).to_bytes());
        let once = if request.is_some() { "&once=true" } else { "" };
        let path = format!("/v1/ledgers/{NAME}/transactions?deadline_seconds=5{once}");
        let answer = self.api.send("POST", &path, &bytes)?;
        ensure!(answer["standing"] == "final", "{answer}");
        Ok(text(&answer["id"])?.to_owned())
    }
}
