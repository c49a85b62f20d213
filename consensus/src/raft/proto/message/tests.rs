use std::fmt::Debug;

use aether_core::PublicKey;
use proptest::{collection, prelude::*};

use super::*;
use crate::raft::proto::{Base, Membership, Payload};

fn id(byte: u8) -> ReplicaId {
    ReplicaId { node: PublicKey::from_bytes([byte; 32]), incarnation: u64::from(byte) << 8 }
}

/// Returns one message of each kind, and a base, filled with the given values.
fn samples([a, b, c]: [u64; 3], data: &[u8], members: &[u8]) -> (Vec<Message>, Base) {
    let (voters, learners) = members.iter().map(|n| id(*n)).partition(|id| id.incarnation < 999);
    let membership = Arc::new(Membership { voters, learners, target: 3 });
    let payloads =
        [Payload::Blank, Payload::Data(data.into()), Payload::Membership(Arc::clone(&membership))];
    let entries = payloads.map(|payload| Entry { term: a, time: c, payload }).to_vec();
    let last = LogId { term: a, index: b };
    let bodies = [
        Body::PreVote { last },
        Body::PreVoteGranted,
        Body::Vote { last, is_transfer: false },
        Body::Vote { last, is_transfer: true },
        Body::VoteGranted,
        Body::Append { prev: last, entries, commit: c },
        Body::Appended { index: b },
        Body::Rejected { prev: c, hint: last },
        Body::Compacted { base: last },
        Body::Heartbeat { commit: last, round: c },
        Body::HeartbeatAck { round: c },
        Body::TimeoutNow,
        Body::Stale,
        Body::Propose { data: data.into() },
        Body::ReadIndex { id: c },
        Body::ReadReply { id: c, index: b },
        Body::Change(Change::Remove(id(1))),
        Body::Change(Change::Transfer(id(2))),
        Body::Join { replica: id(3), member_at: b },
        Body::Removed,
    ];
    (bodies.map(|body| Message { term: a + 1, body }).to_vec(), Base { last, membership })
}

fn encode<T>(value: &T, write: fn(&T, &mut Writer)) -> Vec<u8> {
    let mut writer = Writer::default();
    write(value, &mut writer);
    writer.finish()
}

/// Checks that a value round-trips, and that every truncated encoding is rejected.
fn round_trip<T: Debug + PartialEq>(
    value: T,
    write: fn(&T, &mut Writer),
    read: fn(&mut Reader<'_>) -> Result<T, WireError>,
) {
    let bytes = encode(&value, write);
    let mut reader = Reader::new(&bytes);
    assert_eq!((read(&mut reader), reader.end()), (Ok(value), Ok(())));
    assert!((0..bytes.len()).all(|len| read(&mut Reader::new(&bytes[..len])).is_err()));
}

/// The formats on the wire and on disk are stable: any change needs a new version.
#[test]
fn messages_entries_and_bases_are_as_ever() {
    let (messages, base) = samples([5, 300, 70_000], b"data", &[1, 2, 9]);
    let all = messages.iter().map(|message| encode(message, Message::write));
    let hex = |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let now: String = all.chain([encode(&base, Base::write)]).map(|it| hex(it) + "\n").collect();
    assert_eq!(now, include_str!("../../../../tests/golden/raft-v1.txt"), "now it is\n{now}");
}

#[test]
fn unknown_tags_huge_counters_and_false_lengths_are_refused() {
    let huge = encode(&Message { term: 1 << 62, body: Body::Stale }, Message::write);
    let many = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    let entries = [&[1, 5, 0, 0, 0][..], &many].concat();
    let data = [&[1, 13][..], &many].concat();
    let voters = [&[1, 5, 0, 0, 0, 1, 1, 0, 2, 3][..], &many].concat();
    for bytes in [vec![1, 20], vec![1, 5, 0, 0, 0, 1, 1, 0, 3], huge, entries, data, voters] {
        assert!(Message::read(&mut Reader::new(&bytes)).is_err(), "{bytes:?}");
    }
}

proptest! {
    #[test]
    fn all_is_read_as_it_was_written_and_torn_copies_are_refused(
        numbers in prop::array::uniform3((0..(1u64 << 62) - 1, 0..62).prop_map(|(n, by)| n >> by)),
        data in collection::vec(any::<u8>(), 0..200),
        members in collection::vec(0u8..8, 0..5),
    ) {
        let (messages, base) = samples(numbers, &data, &members);
        messages.into_iter().for_each(|it| round_trip(it, Message::write, Message::read));
        round_trip(base, Base::write, Base::read);
    }

    #[test]
    fn any_bytes_are_read_or_refused(
        tag in 0u8..21,
        bytes in collection::vec(prop_oneof![0u8..3, any::<u8>()], 0..200),
    ) {
        if let Ok(message) = Message::read(&mut Reader::new(&[&[1, tag], &bytes[..]].concat())) {
            round_trip(message, Message::write, Message::read);
        }
    }
}
