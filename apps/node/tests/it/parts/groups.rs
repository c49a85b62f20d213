//! Positions, offenders and swaps of groups.

use aether_consensus::Offence;
use aether_core::SecretKey;
use aether_light::{Validator, Validators};
use aether_mesh::identity::peer_id;
use aether_node_api::groups::{GroupExpected, GroupLiar, GroupSwap};
use aether_node_chains::groups::{
    cli::{Position, position},
    routes::status::named,
};
use serde_json::{Value, json};

#[test]
fn a_place_is_read_as_it_is_printed() {
    assert_eq!(position("12/3"), Ok(Position { height: 12, index: 3 }));
    assert_eq!(position("12"), Ok(Position { height: 12, index: 0 }));
    for wrong in ["", "/", "a/1", "1/", "1/2/3", "-1/0"] {
        assert!(position(wrong).unwrap_err().contains("BLOCK/INDEX"), "{wrong}");
    }
}

#[test]
fn the_successor_of_an_offender_is_not_blamed() {
    let keys = [1, 2].map(|seed| SecretKey::from_bytes([seed; 32]).public());
    let epochs = keys.map(|key| Validators::new([Validator { key, stake: 1 }]).unwrap());
    let mut offence = Offence::default();
    offence.view = Some(7);
    offence.height = Some(9);
    let liar = GroupLiar { peer: peer_id(&keys[0]), epoch: 0, view: 7, height: 9 };
    assert_eq!(named(&offence, &epochs), Some(liar));
    offence.epoch = 2;
    assert_eq!(named(&offence, &epochs), None);
}

#[test]
fn to_remove_is_not_to_put_null() {
    let read = |text: Value| serde_json::from_value::<GroupSwap>(text).unwrap();
    let expected = GroupExpected::Value(Value::Null);
    let removes = read(json!({ "expected": { "value": null } }));
    assert_eq!(removes, GroupSwap { expected, value: None });
    let puts = read(json!({ "expected": "nothing", "value": null }));
    let expected = GroupExpected::Nothing;
    assert_eq!(puts, GroupSwap { expected, value: Some(Value::Null) });
    for swap in [removes, puts] {
        assert_eq!(read(serde_json::to_value(&swap).unwrap()), swap);
    }
}
