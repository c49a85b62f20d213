use aether_core::{Signature, merkle};
use aether_light::{Applied, Header};

use super::*;
use crate::simplex::proto::block::Payload;

fn group() -> GroupId {
    GroupId::from_hash(Hash::from_bytes([1; 32]))
}

fn block(view: u64) -> Arc<Block> {
    let zero = Hash::from_bytes([0; 32]);
    let header = Header {
        height: view,
        epoch: 3,
        view,
        parent_view: 0,
        parent: zero,
        proposer: 0,
        time: 0,
        items: 0,
        payload: merkle::root(&[]),
        applied: Applied { height: 0, root: zero, snapshot: zero },
        next: None,
    };
    Arc::new(Block::new(&group(), header, Payload::default()))
}

fn records() -> Vec<Record> {
    let vote = |view, choice| Vote { epoch: 3, view, choice };
    let named = Hash::from_bytes([5; 32]);
    let signatures = [(0, Signature::from_bytes([1; 64])), (2, Signature::from_bytes([2; 64]))];
    vec![
        Record::Life { epoch: 3, number: 4, nonce: [9; 16] },
        Record::Known { epoch: 3, validator: 2, number: 7, nonce: [8; 16] },
        Record::Abstain { through: (3, 2) },
        Record::Floor { through: (3, 1) },
        Record::Block(block(2)),
        Record::Certificate(Certificate::new(vote(2, Choice::Nullify), signatures)),
        Record::Vote(vote(2, Choice::Notarize(named))),
        Record::Vote(vote(2, Choice::Nullify)),
        Record::Vote(vote(3, Choice::Finalize(named))),
    ]
}

#[test]
fn records_are_read_as_they_were_written_and_torn_ones_refused() {
    for record in records() {
        let bytes = record.encode();
        assert_eq!(record.parts().concat(), bytes);
        assert_eq!(Record::decode(&group(), &bytes), Ok(record));
        assert!(Record::decode(&group(), &bytes[..bytes.len() - 1]).is_err());
        assert!(Record::decode(&group(), &[&bytes[..], &[0]].concat()).is_err());
    }
    assert_eq!(Record::decode(&group(), &[9]), Err(RecordError::Kind { kind: 9 }));
}

/// The disk format is stable: any change needs a new version.
#[test]
fn records_are_as_ever() {
    let hex = |bytes: Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let now: String = records().iter().map(|record| hex(record.encode()) + "\n").collect();
    assert_eq!(now, include_str!("../../../../tests/golden/records-v1.txt"), "now it is\n{now}");
}

#[test]
fn what_a_log_says_is_kept_by_its_short_form() {
    let memory = LogState::replay(3, &records());
    assert_eq!(LogState::replay(3, &memory.records()), memory);
    assert_eq!(memory.records(), records());
    let said = memory.voted(2);
    assert!(said.notarized.is_some() && said.nullified && said.finalized.is_none());
    assert!(memory.is_closed(1) && memory.is_closed(2) && !memory.is_closed(3));
    // Only the incarnation count carries over into a later epoch.
    let later = LogState::replay(4, &records());
    assert_eq!((later.incarnations(), later.incarnation(), later.known(2)), (4, None, None));
    assert_eq!(later.voted(2), OwnVotes::default());
    assert!(!later.is_closed(1));
    let mut entered = memory.clone();
    entered.enter_epoch(4);
    assert_eq!(entered, later);
    let mut floor = memory;
    floor.apply(&Record::Floor { through: (3, 2) });
    assert_eq!(floor.voted(2), OwnVotes::default());
    assert!(floor.voted(3).finalized.is_some() && !floor.has_block(block(2).hash()));
}
