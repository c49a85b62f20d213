//! The golden file that the npm package's tests check too.

use std::time::Duration;

use aether_core::{Domain, SecretKey, wire::Reader};
use aether_ledger::{
    Account, Address, Ledger, Receipt, Signers, Transaction, TransactionId,
    tokens::{Call, Tokens},
};
use aether_light::{Genesis, Handover, LightClient, RowProof};
use ciborium::Value;

const GOLDEN: &str = include_str!("../golden/browser.txt");
const DOMAIN: Domain = Domain::new("aether 2026-12 ledger golden file v1");

/// Returns the fields of each line of a kind.
fn cases<const N: usize>(kind: &str) -> Vec<[&'static str; N]> {
    let lines = GOLDEN.lines().filter_map(|line| line.strip_prefix(kind));
    let fields = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().try_into().unwrap());
    let found: Vec<_> = fields.collect();
    assert!(!found.is_empty(), "no {kind} in the golden file");
    found
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

fn key(secret: &str) -> SecretKey {
    SecretKey::from_bytes(bytes(secret).try_into().unwrap())
}

fn genesis() -> Genesis {
    let [encoded, id] = cases("genesis")[0];
    let genesis = Genesis::decode(&bytes(encoded)).unwrap();
    assert_eq!(genesis.id().unwrap().to_string(), id);
    genesis
}

/// Verifies a file of `aether ledger prove`, and returns the row's value.
fn proved(file: &str, row: &[u8]) -> Option<Vec<u8>> {
    let file = bytes(file);
    let mut reader = Reader::new(file.strip_prefix(b"aether proof\n\x02").unwrap());
    let mut client = LightClient::new(&genesis(), Duration::MAX).unwrap();
    assert_eq!(reader.u64().unwrap(), 1, "the validators changed once");
    client.follow(0, &Handover::read(&mut reader).unwrap()).unwrap();
    assert_eq!(reader.bytes16(row.len()).unwrap(), row);
    let proof = RowProof::decode(reader.rest()).unwrap();
    client.check_row(0, row, &proof).unwrap();
    proof.value
}

#[test]
fn hashes_and_addresses_match() {
    for [length, hash] in cases("hash") {
        let input: Vec<u8> = (0..251).cycle().take(length.parse().unwrap()).collect();
        assert_eq!(DOMAIN.hash(&input).to_string(), hash);
    }
    for [secret, address] in cases("address") {
        assert_eq!(
            Signers::one(key(secret).public()).address(),
            address.parse::<Address>().unwrap()
        );
    }
}

#[test]
fn signed_payments_match_and_the_ledger_ignores_memos() {
    let ledger = Ledger::new(Tokens, &genesis()).unwrap();
    let chain = ledger.chain();
    for [secret, nonce, expires, to, amount, token, memo, id, signed] in cases("payment") {
        let to = vec![(to.parse().unwrap(), amount.parse().unwrap())];
        let call = Call::Pay { token: token.parse().ok(), to };
        let signers = Signers::one(key(secret).public());
        let mut payment = Transaction::new(chain, signers, nonce.parse().unwrap(), &call).unwrap();
        if memo != "-" {
            payment.call = with_memo(&payment.call, memo);
        }
        payment.expires = expires.parse().unwrap();
        payment.fee = ledger.least_fee(&payment).unwrap();
        payment.sign(chain, &key(secret)).unwrap();
        assert_eq!(payment.encode(), bytes(signed));
        assert_eq!(payment.id(chain).to_string(), id);
        assert_eq!(ciborium::from_reader::<Call, _>(&payment.call[..]).unwrap(), call);
    }
}

fn with_memo(call: &[u8], memo: &str) -> Vec<u8> {
    let mut call: Value = ciborium::from_reader(call).unwrap();
    let (_, fields) = &mut call.as_map_mut().unwrap()[0];
    fields.as_map_mut().unwrap().push(("memo".into(), memo.into()));
    let mut encoded = Vec::new();
    ciborium::into_writer(&call, &mut encoded).unwrap();
    encoded
}

#[test]
fn request_ids_match() {
    let signers = Signers::one(SecretKey::from_bytes([1; 32]).public());
    let mut request = Transaction::new(&genesis().id().unwrap(), signers, 0, &()).unwrap();
    for [id, expires] in cases("request") {
        request.request(&id.parse().unwrap());
        assert_eq!(request.expires.to_string(), expires);
    }
}

#[test]
fn proofs_verify() {
    for [address, coins, file] in cases("account") {
        let value = proved(file, &Account::row(&address.parse().unwrap()));
        assert_eq!(Account::read(value.as_deref()).unwrap().coins.to_string(), coins);
    }
    for [id, height, file] in cases("receipt") {
        let id = TransactionId(id.parse().unwrap());
        let value = proved(file, &Receipt::row(&id));
        let found = value.map(|value| Receipt::read(&id, &value).unwrap().height);
        assert_eq!(found, height.parse().ok());
    }
}
