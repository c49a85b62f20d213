//! Row proofs for light clients.

use std::time::Duration;

use aether_consensus::{Context, Genesis, Group, Options, State, StateMachine, SubmitError};
use aether_light::{LightClient, RowProof};

use crate::groups::{Mesh, soon};

/// Account balances. Names that start with a dot are not provable.
struct Accounts;

impl StateMachine for Accounts {
    type Command = (String, Option<u64>);
    type Reply = ();

    fn is_proved(&self, key: &[u8]) -> bool {
        !key.starts_with(b".")
    }

    fn apply(&self, _: &Context<'_>, (name, has): Self::Command, state: &mut State<'_>) {
        match has {
            Some(has) => state.put(name.as_bytes(), has.to_be_bytes().to_vec()),
            None => state.remove(name.as_bytes()),
        }
    }
}

async fn open(mesh: &Mesh, index: usize, genesis: &Genesis) -> Group<Accounts> {
    Group::open(mesh.node(index), genesis, Accounts, Options::default()).await.unwrap()
}

async fn set(group: &Group<Accounts>, name: &str, has: Option<u64>) {
    soon("a command", group.submit(&(name.to_owned(), has))).await.unwrap();
}

/// Returns an account's balance, as verified by a client that has only the genesis.
async fn proved_balance(group: &Group<Accounts>, genesis: &Genesis, name: &str) -> Option<u64> {
    let proof = soon("a proof", group.prove_row(name.as_bytes())).await.unwrap();
    let client = LightClient::new(genesis, Duration::MAX).unwrap();
    client.check_row(0, name.as_bytes(), &proof).unwrap();
    proof.value.map(|value| u64::from_be_bytes(value.try_into().unwrap()))
}

#[tokio::test]
async fn a_row_is_proved_with_the_genesis_alone_and_so_is_that_there_is_none() {
    let mut mesh = Mesh::new("rows", 1).await;
    let genesis = mesh.genesis(1);
    let mut group = open(&mesh, 0, &genesis).await;
    set(&group, "alice", Some(5)).await;
    assert_eq!(proved_balance(&group, &genesis, "alice").await, Some(5));
    assert_eq!(proved_balance(&group, &genesis, "bob").await, None);
    for n in 0..40 {
        set(&group, &format!("n{n}"), Some(n)).await;
    }
    set(&group, "alice", None).await;
    set(&group, ".alice", Some(7)).await;
    for _ in 0..2 {
        assert_eq!(proved_balance(&group, &genesis, "n17").await, Some(17));
        assert_eq!(proved_balance(&group, &genesis, "alice").await, None);
        let own = group.prove_row(b".alice").await;
        assert!(matches!(own, Err(SubmitError::Unproved)), "{own:?}");
        group.shutdown().await;
        mesh.stop(0).await;
        mesh.start(0).await;
        group = open(&mesh, 0, &genesis).await;
    }
}

#[tokio::test]
async fn altering_any_byte_of_a_rows_proof_fails() {
    let mesh = Mesh::new("altered", 1).await;
    let genesis = mesh.genesis(1);
    let group = open(&mesh, 0, &genesis).await;
    for (name, has) in [("alice", 5), ("bob", 6), ("carol", 7)] {
        set(&group, name, Some(has)).await;
    }
    let client = LightClient::new(&genesis, Duration::MAX).unwrap();
    for name in [&b"bob"[..], b"dave"] {
        let proof = soon("a proof", group.prove_row(name)).await.unwrap();
        let bytes = proof.encode();
        assert_eq!(RowProof::decode(&bytes), Ok(proof));
        let holds = |bytes: &[u8], name: &[u8]| {
            RowProof::decode(bytes).is_ok_and(|proof| client.check_row(0, name, &proof).is_ok())
        };
        assert!(holds(&bytes, name) && !holds(&bytes, b"alice"));
        for at in 0..bytes.len() {
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            assert!(!holds(&altered, name), "byte {at}");
            assert!(!holds(&bytes[..at], name), "{at} bytes");
        }
    }
}

/// The proved state is a few blocks old, and the members have changed it since.
#[tokio::test(flavor = "multi_thread")]
async fn rows_are_proved_while_they_change() {
    let mesh = Mesh::new("changing", 4).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    let changing = async {
        for n in 0..200 {
            let name = |n: u64| format!("n{}", n % 7);
            let one = (name(n), Some(n));
            let other = (name(n + 3), (n % 5 > 0).then_some(n));
            let (one, other) = tokio::join!(groups[0].submit(&one), groups[2].submit(&other));
            one.and(other).unwrap();
        }
    };
    let proving = async {
        for n in 0..60 {
            proved_balance(&groups[n % 4], &genesis, &format!("n{}", n % 9)).await;
        }
    };
    soon("all of it", async { tokio::join!(changing, proving) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_proves_rows_whichever_turn_a_stopped_validator_has() {
    let mut mesh = Mesh::new("stopped leader", 4).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(open(&mesh, index, &genesis).await);
    }
    set(&groups[3], "alice", None).await;
    groups.pop().unwrap().shutdown().await;
    mesh.stop(3).await;
    for has in 0..8 {
        // Runs of different lengths end before different leaders.
        for _ in 0..=has % 4 {
            set(&groups[0], "alice", Some(has)).await;
        }
        assert_eq!(proved_balance(&groups[0], &genesis, "alice").await, Some(has));
    }
}
