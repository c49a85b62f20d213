use std::time::Duration;

use aether_core::{MeshId, SecretKey};

use super::*;
use crate::{Applied, Genesis, LightClient, LightError, Validator};

const ZERO: Hash = Hash::from_bytes([0; 32]);

fn alone(seed: u8) -> Validators {
    let key = SecretKey::from_bytes([seed; 32]).public();
    Validators::new([Validator { key, stake: 1 }]).unwrap()
}

fn genesis() -> Genesis {
    let mesh = MeshId::from_hash(ZERO);
    Genesis { mesh, name: "g".into(), time: 0, validators: alone(1), application: Vec::new() }
}

fn group() -> GroupId {
    genesis().id().unwrap()
}

fn header(height: u64, epoch: u64, time: u64, next: Option<u8>) -> Header {
    Header {
        height,
        epoch,
        view: 1,
        parent_view: 0,
        parent: ZERO,
        proposer: 0,
        time,
        items: 0,
        payload: ZERO,
        applied: Applied { height: 0, root: ZERO, snapshot: ZERO },
        next: next.map(|seed| alone(seed).hash()),
    }
}

fn recovery(to: u8) -> Handover {
    Handover::unsigned(&group(), header(10, 0, 100, Some(to)), alone(to))
}

fn checkpoint() -> Checkpoint {
    Checkpoint::new(&group(), &[recovery(2)], &header(20, 1, 200, None))
}

#[test]
fn only_blocks_that_fit_between_the_pinned_ones_are_allowed() {
    for (block, is_allowed, what) in [
        (header(5, 0, 50, None), true, "before the handover"),
        (header(5, 0, 150, None), false, "a former validator signs later"),
        (header(5, 0, 50, Some(3)), false, "a former validator hands over to another"),
        (header(9, 0, 90, None), false, "not the parent of the recovery"),
        (header(10, 0, 100, Some(2)), true, "the handover"),
        (header(11, 0, 100, None), false, "a former validator goes on"),
        (header(15, 1, 150, None), true, "in between"),
        (header(15, 1, 250, None), false, "a second history from an older backup"),
        (header(20, 1, 200, None), true, "the latest"),
        (header(20, 1, 201, None), false, "another at its height"),
        (header(30, 1, 150, None), false, "of a history that was given up"),
        (header(30, 2, 300, None), true, "later"),
    ] {
        assert_eq!(checkpoint().allows(&group(), &block), is_allowed, "{what}");
        assert!(Checkpoint::default().allows(&group(), &block));
    }
}

#[test]
fn a_client_follows_only_the_recovery_of_its_checkpoint() {
    let mut client = LightClient::new(&genesis(), Duration::MAX).unwrap();
    assert_eq!(client.follow(0, &recovery(2)), Err(LightError::Recovered { height: 10 }));
    let mut client = client.with_checkpoint(checkpoint());
    assert!(client.follow(0, &recovery(3)).is_err());
    assert!(client.follow(0, &Handover { next: alone(3), ..recovery(2) }).is_err());
    client.follow(0, &recovery(2)).unwrap();
    assert_eq!(client.epoch(), 1);
}

#[test]
fn a_checkpoint_round_trips() {
    let mut writer = Writer::default();
    checkpoint().write(&mut writer);
    let bytes = writer.finish();
    let read = |len: usize| Checkpoint::read(&group(), &mut Reader::new(&bytes[..len]));
    assert_eq!(read(bytes.len()), Ok(checkpoint()));
    assert!((0..bytes.len()).all(|len| read(len).is_err()));
}
