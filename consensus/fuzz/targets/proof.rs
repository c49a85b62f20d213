//! Checks that proofs, checkpoints and accounts of copies round-trip, and that no proof verifies
//! for a group that never existed.

#![no_main]

use aether_consensus::Survivor;
use aether_core::{
    Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_light::{Checkpoint, GroupId, Proof, Strict, Validator, Validators};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let group = GroupId::from_hash(Hash::from_bytes([7; 32]));
    if let Ok(checkpoint) = Checkpoint::read(&group, &mut Reader::new(data)) {
        let mut writer = Writer::default();
        checkpoint.write(&mut writer);
        assert_eq!(Checkpoint::read(&group, &mut Reader::new(&writer.finish())), Ok(checkpoint));
    }
    let key = PublicKey::from_bytes([9; 32]);
    if let Ok(survivor) = Survivor::decode(key, data) {
        assert_eq!(Survivor::decode(key, &survivor.encode()), Ok(survivor));
    }
    let Ok(proof) = Proof::decode(data) else { return };
    assert_eq!(proof.encode(), data);
    let nobody = Validator { key, stake: 1 };
    let set = Validators::unchecked(vec![nobody]).expect("one validator is a valid set");
    assert!(proof.verify(&group, &set, &Strict).is_err());
});
