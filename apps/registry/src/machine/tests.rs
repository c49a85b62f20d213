use std::{error::Error, time::Duration};

use aether_consensus::{Genesis, Options, Validators, conformance, proto::ballots::Motion};
use aether_core::SecretKey;
use aether_light::{GroupId, Validator};
use aether_mesh::{Node, Preset};
use tokio::time::timeout;

use super::*;
use crate::{archive::Archive, init::RegistryInitError, watch::Missed};

const GROUP: GroupId = GroupId::from_hash(Hash::from_bytes([7; 32]));

fn put(name: &str, value: &str) -> Command {
    Command::Put { name: name.into(), value: value.into() }
}

fn swap(name: &str, expected: Expected, value: Option<&str>) -> Command {
    Command::Swap { name: name.into(), expected, value: value.map(Into::into) }
}

fn add(name: &str, add: i64) -> Command {
    Command::Add { name: name.into(), add }
}

fn remove(name: &str) -> Command {
    Command::Remove { name: name.into() }
}

fn entry(version: u64, value: &str) -> Entry {
    Entry { version, height: 1, value: value.into() }
}

fn archive(names: usize) -> Archive {
    let value = format!("\"{}\"", "v".repeat(1000));
    let entries = (0..names).map(|n| (format!("name {n:05}"), entry(1, &value)));
    Archive::new(GROUP, 9, 1234, entries)
}

#[test]
fn members_come_to_the_same_rows() {
    let blocks = [
        vec![put("a", "1"), add("a", 4), add("a", i64::MAX), put("b", "{\"x\":[1]}"), add("b", 1)],
        vec![
            swap("a", Expected::Value("5".into()), Some("6")),
            swap("a", Expected::Version(1), None),
            swap("b", Expected::Version(3), None),
            swap("c", Expected::Nothing, Some("null")),
            swap("c", Expected::Nothing, Some("1")),
        ],
        vec![remove("a"), remove("a"), remove("nothing"), put("", "1"), add("count", -3)],
        vec![put("b", &"1".repeat(MAX_VALUE + 1)), put(&"n".repeat(MAX_NAME + 1), "1")],
    ];
    let registry = || Registry::new(GROUP, &RegistryInit::default());
    conformance::check(registry, blocks).expect("the registry is deterministic");
}

#[test]
fn members_restore_the_same_whoever_submits_what() {
    let archive = archive(100);
    let beginning = RegistryInit::restoring(&archive);
    let restore = |part: &Vec<u8>| Command::Restore { part: part.clone() };
    let parts: Vec<Command> = archive.parts().iter().map(restore).collect();
    assert!(parts.len() > 2, "the archive has a middle part");
    let blocks = [
        vec![put("early", "1"), parts[1].clone()],
        parts[..2].to_vec(),
        [&parts[..1], &parts[2..]].concat(),
        vec![put("late", "1"), parts[0].clone()],
    ];
    conformance::check(|| Registry::new(GROUP, &beginning), blocks)
        .expect("the registry is deterministic");
}

#[test]
fn members_elect_the_same() {
    let key = |seed| SecretKey::from_bytes([seed; 32]);
    let motion = |seed: u8| {
        let comes = Some(Validator { key: key(seed).public(), stake: 1 });
        Motion { leaves: Some(key(4).public()), comes }
    };
    // Vote with the keys that the conformance test uses for its validators.
    let vote = |voter, comes, number| {
        let ballot = Ballot::new(&GROUP, (0, number), motion(comes), &key(voter));
        Command::Vote { ballot: ballot.encode() }
    };
    let blocks = [
        vec![vote(1, 5, 1), vote(9, 5, 1), vote(2, 6, 1), Command::Vote { ballot: vec![1] }],
        vec![vote(5, 5, 1), vote(2, 5, 2), vote(2, 6, 1), vote(3, 5, 1)],
        vec![vote(1, 6, 2), put("a", "1")],
    ];
    let registry = || Registry::new(GROUP, &RegistryInit::default());
    conformance::check(registry, blocks).expect("the registry is deterministic");
}

#[test]
fn a_swap_needs_just_what_it_expects() {
    let found = entry(3, "5");
    let fits = |expected: Expected, found: Option<&Entry>| expected.matches(found);
    assert!(fits(Expected::Nothing, None) && !fits(Expected::Nothing, Some(&found)));
    assert!(fits(Expected::Version(3), Some(&found)) && !fits(Expected::Version(2), Some(&found)));
    assert!(fits(Expected::Value("5".into()), Some(&found)) && !fits(Expected::Version(0), None));
    assert!(!fits(Expected::Value("6".into()), Some(&found)));
}

#[test]
fn sums_are_exact_or_refused() {
    assert_eq!(sum(None, -2), Ok("-2".into()));
    assert_eq!(sum(Some(&entry(1, "40")), 2), Ok("42".into()));
    let overflow = Refused::Overflow { found: i64::MAX, add: 1 };
    assert_eq!(sum(Some(&entry(1, &i64::MAX.to_string())), 1), Err(overflow));
    for other in ["1.5", "\"1\"", "null", "9223372036854775808"] {
        assert_eq!(sum(Some(&entry(1, other)), 1), Err(Refused::NoInteger { found: other.into() }));
    }
}

#[test]
fn what_is_no_value_is_refused_before_it_is_submitted() {
    assert_eq!(check_value("{\"a\":[1,null]}"), Ok(()));
    for wrong in ["", "tea", "{", "1 2"] {
        assert_eq!(check_value(wrong), Err(Refused::Json), "{wrong}");
    }
    let long = format!("\"{}\"", "v".repeat(MAX_VALUE));
    assert_eq!(check_value(&long), Err(Refused::Value { len: MAX_VALUE + 2 }));
}

#[test]
fn an_archive_is_read_whole_or_not_at_all() {
    for names in [0, 1, 200] {
        let archive = archive(names);
        let bytes = archive.encode();
        assert_eq!(Archive::decode(&bytes), Ok(archive.clone()));
        assert_eq!(archive.entry_count(), names);
        for len in (0..bytes.len()).step_by(97) {
            assert!(Archive::decode(&bytes[..len]).is_err(), "{len} of {}", bytes.len());
            let mut flipped = bytes.clone();
            flipped[len] ^= 1;
            assert!(Archive::decode(&flipped).is_err(), "byte {len}");
        }
        assert!(Archive::decode(&[&bytes[..], &[0]].concat()).is_err());
    }
}

#[test]
fn what_a_registry_begins_with_reads_back() {
    let hash = Hash::from_bytes([3; 32]);
    for first_part in [None, Some(hash)] {
        let beginning = RegistryInit { first_part };
        assert_eq!(RegistryInit::decode(&beginning.encode()), Ok(beginning));
    }
    assert_eq!(RegistryInit::decode(b""), Err(RegistryInitError::BadMagic));
    let mut newer = RegistryInit::default().encode();
    newer[15] = 2;
    assert_eq!(RegistryInit::decode(&newer), Err(RegistryInitError::Format { form: 2 }));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_reports_a_snapshot_although_no_change_follows() -> Result<(), Box<dyn Error>> {
    let node = Node::builder(Preset::Local).mesh("watch").spawn().await?;
    let seeds = node.addresses().await?;
    let other = Node::builder(Preset::Local).mesh("watch").seeds(&seeds).spawn().await?;
    let genesis = Genesis {
        mesh: node.mesh(),
        name: "watch".to_owned(),
        time: 0,
        validators: Validators::new([Validator { key: node.secret_key().public(), stake: 1 }])?,
        application: RegistryInit::default().encode(),
    };
    let pruning = Options { archives: false, ..Options::default() };
    let validator = Registry::open(&node, &genesis, pruning).await?;
    let follower = Registry::open(&other, &genesis, Options::default()).await?;
    let mut watch = follower.query(|registry, view| registry.watch(view, "")).await?;

    let patience = Duration::from_secs(60);
    other.block(node.id()).await?;
    // Until the connection has closed, the follower would still get the block.
    timeout(patience, async {
        while follower.status().await.is_ok_and(|status| !status.linked.is_empty()) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await?;
    let height = validator.submit(&put("a", "1")).await?.height;
    // This fills blocks, and changes nothing.
    let refused = swap("a", Expected::Nothing, Some(&format!("\"{}\"", "v".repeat(16_000))));
    while validator.status().await?.begins_after < height {
        let mut sent = Vec::new();
        for _ in 0..16 {
            sent.push(validator.send(&refused).await?);
        }
        for command in sent {
            assert!(command.wait().await?.reply.is_err());
        }
    }
    other.unblock(node.id()).await?;
    other.dial_all(seeds).await?;

    assert_eq!(timeout(patience, watch.next()).await?, Some(Err(Missed { count: 1, version: 1 })));
    validator.submit(&put("a", "2")).await?.reply?;
    let next = timeout(patience, watch.next()).await?;
    assert!(matches!(next, Some(Ok(Event { version: 2, .. }))), "{next:?}");
    Ok(())
}
