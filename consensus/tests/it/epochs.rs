//! Validator set changes.

use std::time::Duration;

use aether_consensus::{
    Context, Genesis, Group, Options, State, StateMachine, Status, Validator, Validators, View,
};
use aether_core::PublicKey;
use aether_light::LightClient;
use serde::{Deserialize, Serialize};

use crate::groups::{Mesh, soon};

/// A state machine that stores notes and changes the validators on request. An earlier release
/// can't decode those requests.
pub(crate) struct Council {
    is_earlier: bool,
}

pub(crate) const COUNCIL: Council = Council { is_earlier: false };

#[derive(Serialize, Deserialize)]
pub(crate) enum Motion {
    Note(u64, String),
    Elect(Vec<[u8; 32]>),
}

impl StateMachine for Council {
    type Command = Motion;
    type Reply = u64;

    fn apply(&self, context: &Context<'_>, motion: Motion, state: &mut State<'_>) -> u64 {
        match motion {
            Motion::Note(number, text) => state.put(&number.to_be_bytes(), text.into_bytes()),
            Motion::Elect(_) if self.is_earlier => {}
            Motion::Elect(keys) => {
                let validator = |key| Validator { key: PublicKey::from_bytes(key), stake: 1 };
                if let Ok(validators) = Validators::new(keys.into_iter().map(validator)) {
                    state.set_validators(validators);
                }
            }
        }
        context.epoch
    }
}

pub(crate) fn notes(_: &Council, view: &View<'_>) -> usize {
    view.scan(b"").len()
}

pub(crate) async fn open(mesh: &Mesh, index: usize, genesis: &Genesis) -> Group<Council> {
    Group::open(mesh.node(index), genesis, COUNCIL, Options::default()).await.unwrap()
}

pub(crate) async fn until(group: &Group<Council>, what: &str, holds: impl Fn(&Status) -> bool) {
    aether_wait::until(what, async || holds(&group.status().await.unwrap())).await;
}

pub(crate) async fn note(group: &Group<Council>, number: u64, len: usize) -> u64 {
    let motion = Motion::Note(number, "x".repeat(len));
    soon("a note", group.submit(&motion)).await.unwrap().reply
}

/// Makes these nodes the validators, and waits until `group` is in the new epoch.
pub(crate) async fn elect(mesh: &Mesh, group: &Group<Council>, nodes: &[usize]) {
    let key = |index: &usize| *mesh.node(*index).secret_key().public().as_bytes();
    let before = group.status().await.unwrap().epoch;
    let keys = nodes.iter().map(key).collect();
    soon("an election", group.submit(&Motion::Elect(keys))).await.unwrap();
    until(group, "the next epoch", |status| status.epoch > before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_begins_to_vote_and_a_validator_becomes_a_follower() {
    let mut mesh = Mesh::new("council", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..5 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    assert_eq!(note(&groups[4], 0, 1).await, 0);
    elect(&mesh, &groups[4], &[1, 2, 3, 4]).await;
    until(&groups[4], "its vote", |status| status.is_voting && status.place.is_some()).await;
    until(&groups[0], "the next epoch", |status| status.epoch == 1).await;
    assert_eq!(groups[0].status().await.unwrap().place, None);
    for (number, group) in (1..).zip(&groups) {
        assert_eq!(note(group, number, 1).await, 1);
    }
    // The group tolerates one of its four validators being offline, in addition to the validator
    // that left.
    groups.remove(0).shutdown().await;
    groups.remove(0).shutdown().await;
    mesh.stop(0).await;
    mesh.stop(1).await;
    assert_eq!(note(&groups[0], 6, 1).await, 1);
    // All remaining nodes restart, and the group resumes.
    for group in groups.drain(..) {
        group.shutdown().await;
    }
    for index in 2..5 {
        mesh.stop(index).await;
        mesh.start(index).await;
    }
    let again = open(&mesh, 2, &genesis).await;
    let _others = [open(&mesh, 3, &genesis).await, open(&mesh, 4, &genesis).await];
    assert_eq!(note(&again, 7, 1).await, 1);
    assert_eq!(soon("a question", again.query(notes)).await.unwrap(), 8);
    // A light client follows the handovers from the genesis to the current validators.
    let applied = soon("a note", again.submit(&Motion::Note(8, String::new()))).await.unwrap();
    let proof = loop {
        match again.prove(applied.height, applied.index).await.unwrap() {
            Some(proof) => break proof,
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };
    let mut client = LightClient::new(&genesis, Duration::MAX).unwrap();
    assert!(client.check(0, &proof).is_err(), "others vote now");
    for handover in again.handovers().await.unwrap() {
        client.follow(0, &handover).unwrap();
    }
    assert_eq!(client.check(0, &proof).unwrap().height, applied.height);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_epoch_ends_though_a_leader_is_dead() {
    let mesh = Mesh::new("survivors", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..5 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    note(&groups[4], 0, 1).await;
    groups.remove(0).shutdown().await;
    // With no other traffic, the next leader differs each time, and is eventually the dead node.
    for others in [[0, 1, 2, 4], [0, 1, 3, 4], [0, 2, 3, 4], [0, 1, 2, 3], [0, 1, 2, 4]] {
        elect(&mesh, &groups[0], &others).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_comes_after_several_epochs_begins_with_a_snapshot() {
    let mut mesh = Mesh::new("successors", 4).await;
    let genesis = mesh.genesis(1);
    let mut groups = Vec::new();
    for index in 0..3 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    elect(&mesh, &groups[1], &[0, 1]).await;
    for number in 0..90 {
        note(&groups[1], number, 60_000).await;
    }
    elect(&mesh, &groups[1], &[0, 1, 2]).await;
    until(&groups[1], "a checkpoint", |status| status.checkpoint > 0).await;
    elect(&mesh, &groups[2], &[1, 2]).await;
    note(&groups[2], 90, 1).await;
    // The only validator in the genesis is gone.
    groups.remove(0).shutdown().await;
    mesh.stop(0).await;
    let late = open(&mesh, 3, &genesis).await;
    until(&late, "a late member", |status| status.epoch == 3 && status.height > 90).await;
    let status = late.status().await.unwrap();
    assert!(status.begins_after > 0, "{status:?}");
    assert_eq!(soon("a question", late.query(notes)).await.unwrap(), 91);
    let expected = groups[0].handovers().await.unwrap();
    assert_eq!((expected.len(), late.handovers().await.unwrap()), (3, expected));
    // The late joiner can be elected too.
    elect(&mesh, &late, &[3]).await;
    groups.drain(..);
    note(&late, 91, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_missed_an_election_by_an_earlier_program_executes_it_after_the_upgrade() {
    let mesh = Mesh::new("stragglers", 5).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in [0, 1, 2, 4] {
        groups.push(open(&mesh, index, &genesis).await);
    }
    let earlier = Council { is_earlier: true };
    let earlier = Group::open(mesh.node(3), &genesis, earlier, Options::default()).await.unwrap();
    assert_eq!(note(&earlier, 0, 1).await, 0);
    elect(&mesh, &groups[0], &[0, 1, 2, 4]).await;
    // The outdated member halts without stopping the others.
    soon("the halt", async {
        while earlier.progress().await.unwrap().halt != Some(aether_consensus::Halt::Diverged) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    until(&groups[1], "the next epoch", |status| status.epoch == 1).await;
    assert_eq!(note(&groups[1], 1, 1).await, 1);
    earlier.shutdown().await;
    let newer = open(&mesh, 3, &genesis).await;
    // This member has a block of the new epoch. The others may still be at the old epoch's last
    // block.
    let expected = groups[1].status().await.unwrap();
    until(&newer, "what it missed", |status| status.height >= expected.height).await;
    assert_eq!(newer.status().await.unwrap().validators, expected.validators);
    assert_eq!(note(&newer, 2, 1).await, 1);
    assert_eq!(soon("a question", newer.query(notes)).await.unwrap(), 3);
}
