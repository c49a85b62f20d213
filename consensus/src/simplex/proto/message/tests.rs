use aether_core::{Signature, merkle};
use aether_light::{Applied, Choice, Header, Vote};
use proptest::prelude::*;

use super::*;
use crate::simplex::proto::block::Payload;

fn group() -> GroupId {
    GroupId::from_hash(Hash::from_bytes([1; 32]))
}

fn block(item: &[u8]) -> Arc<Block> {
    let zero = Hash::from_bytes([0; 32]);
    let header = Header {
        height: 1,
        epoch: 0,
        view: 1,
        parent_view: 0,
        parent: zero,
        proposer: 0,
        time: 0,
        items: 0,
        payload: merkle::root(&[]),
        applied: Applied { height: 0, root: zero, snapshot: zero },
        next: None,
    };
    let mut payload = Payload::default();
    assert!(payload.push(item));
    Arc::new(Block::new(&group(), header, payload))
}

fn messages() -> Vec<Message> {
    let signed = |choice| SignedVote {
        vote: Vote { epoch: 0, view: 1, choice },
        signer: 2,
        signature: Signature::from_bytes([3; 64]),
    };
    let (one, other) = (Hash::from_bytes([1; 32]), Hash::from_bytes([2; 32]));
    let vote = signed(Choice::Notarize(one));
    let evidence = Evidence::new(vote, signed(Choice::Notarize(other))).unwrap();
    let certificate = Certificate::new(vote.vote, [(2, vote.signature), (3, vote.signature)]);
    let welcome =
        |known, latest| Message::Welcome { epoch: 0, number: 1, start: [4; 16], known, latest };
    let chunk = |blocks| Chunk { blocks, finalization: certificate.clone() };
    vec![
        Message::Proposal { vote, block: block(b"item") },
        Message::Vote(signed(Choice::Nullify)),
        Message::Certificate(certificate.clone()),
        Message::Evidence(evidence),
        Message::Hello { epoch: 0, number: 1, nonce: [2; 16], start: [4; 16] },
        welcome(None, None),
        welcome(Some(7), Some(certificate.clone())),
        Message::Ask { after: 9 },
        Message::Want { block: one },
        Message::Block(block(b"wanted")),
        Message::Range { after: 8 },
        Message::Chunk(chunk(vec![block(b"a"), block(b"b")])),
        Message::Chunk(chunk(Vec::new())),
    ]
}

#[test]
fn messages_are_read_as_they_were_written_and_torn_ones_refused() {
    for message in messages() {
        let bytes = message.encode();
        assert_eq!(Message::decode(&group(), &bytes), Ok(message));
        for len in 0..bytes.len() {
            // A chunk without its last blocks is a shorter chunk.
            if bytes[0] != 11 {
                assert!(Message::decode(&group(), &bytes[..len]).is_err(), "{len} of {bytes:?}");
            }
        }
    }
    let long = vec![0; MAX_MESSAGE + 1];
    assert_eq!(Message::decode(&group(), &long), Err(MessageError::Long { len: long.len() }));
    assert_eq!(Message::decode(&group(), &[12]), Err(MessageError::Kind { kind: 12 }));
}

/// The wire format is stable: any change needs a new version.
#[test]
fn messages_are_as_ever() {
    let now: String = messages().iter().map(|message| hex(&message.encode()) + "\n").collect();
    assert_eq!(now, include_str!("../../../../tests/golden/messages-v1.txt"), "now it is\n{now}");
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

proptest! {
    #[test]
    fn any_bytes_are_read_or_refused(
        bytes in prop::collection::vec(any::<u8>(), 0..400),
        kind in 0u8..13,
    ) {
        let bytes = [&[kind], &bytes[..]].concat();
        if let Ok(message) = Message::decode(&group(), &bytes) {
            prop_assert_eq!(message.encode(), bytes);
        }
    }
}
