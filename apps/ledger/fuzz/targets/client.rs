//! Checks what a gateway and its client decode: transactions, proof files and tickets.

#![no_main]

use aether_core::Domain;
use aether_ledger_client::{Transaction, Verifier};
use aether_light::ProofFile;
use data_encoding::BASE32_NOPAD;
use libfuzzer_sys::fuzz_target;

const CHECKSUM: Domain = Domain::new("aether 2026-12 group ticket v1");

fuzz_target!(|data: &[u8]| {
    if let Ok(transaction) = Transaction::decode(data) {
        assert_eq!(transaction.encode(), data);
    }
    if let Ok(transaction) = Transaction::decode_unsigned(data) {
        assert_eq!(transaction.encode_unsigned(), data);
    }
    if let Ok(file) = ProofFile::decode(&[b"aether proof\n", data].concat()) {
        assert_eq!(ProofFile::decode(&file.encode()), Ok(file));
    }
    let sealed = [data, &CHECKSUM.hash(data).as_bytes()[..4]].concat();
    let _ = Verifier::new(&format!("group-{}", BASE32_NOPAD.encode(&sealed)));
});
