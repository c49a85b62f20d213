//! Checks that proofs round-trip, and that none verifies for a group that never existed.

#![no_main]

use aether_core::{Hash, PublicKey};
use aether_light::{GroupId, Proof, Strict, Validator, Validators};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let group = GroupId::from_hash(Hash::from_bytes([7; 32]));
    let Ok(proof) = Proof::decode(data) else { return };
    assert_eq!(proof.encode(), data);
    let nobody = Validator { key: PublicKey::from_bytes([9; 32]), stake: 1 };
    let set = Validators::unchecked(vec![nobody]).expect("one validator is a valid set");
    assert!(proof.verify(&group, &set, &Strict).is_err());
});
