use proptest::prelude::*;

use super::{
    proof::{End, Message},
    *,
};

fn terms(secret: &str) -> Terms {
    Terms { secret: Secret::new(secret), previous: None, kept: BTreeSet::new(), is_open: false }
}

fn connect(gate: &Gate, peer: PeerId, standing: Standing, number: usize) -> Result<(), Denied> {
    gate.on_proof(peer, standing, gate.generation());
    gate.enter(peer, ConnectionId::new_unchecked(number))
}

fn proved(secret: &str) -> Standing {
    Standing::Proved(Secret::new(secret))
}

/// Lists one end for each choice of secrets, and of keeping the peer.
fn all_ends(local: PeerId, peer: PeerId) -> Vec<End> {
    let mut ends = Vec::new();
    for secret in ["a", "b", "c"] {
        for previous in [None, Some("a"), Some("b")] {
            for kept in [BTreeSet::new(), BTreeSet::from([peer])] {
                let terms = Terms { previous: previous.map(Secret::new), kept, ..terms(secret) };
                ends.push(End { terms, local, peer });
            }
        }
    }
    ends
}

#[test]
fn two_ends_are_members_by_a_common_secret_or_by_keeping_each_other() {
    let [one, other] = [PeerId::random(), PeerId::random()];
    for dialer in all_ends(one, other) {
        for listener in all_ends(other, one) {
            let heard = listener.judge(Message::decode(&dialer.offer().encode()).as_ref());
            let answered =
                dialer.judge(Message::decode(&listener.answer(&heard).encode()).as_ref());
            assert_eq!(heard, answered);
            let is_common = |secret| listener.terms.secrets().any(|other| other == secret);
            let are_members = dialer.terms.secrets().any(is_common)
                || dialer.terms.keeps(&other) && listener.terms.keeps(&one);
            assert_eq!(heard != Standing::Outsider, are_members);
        }
    }
}

#[test]
fn a_proof_is_useless_when_sent_back_or_passed_on() {
    let [member, other_member, thief] = [(); 3].map(|()| PeerId::random());
    let to_thief = End { terms: terms("a"), local: member, peer: thief };
    let stolen = to_thief.offer();
    assert_eq!(to_thief.judge(Some(&stolen)), Standing::Outsider);
    let other = End { terms: terms("a"), local: other_member, peer: thief };
    assert_eq!(other.judge(Some(&stolen)), Standing::Outsider);
}

#[test]
fn a_peer_without_proofs_is_a_member_only_if_it_is_kept() {
    let [local, peer] = [PeerId::random(), PeerId::random()];
    for end in all_ends(local, peer) {
        assert_eq!(end.judge(None) == Standing::Kept, end.terms.keeps(&peer));
    }
}

#[test]
fn new_terms_end_the_connections_that_no_remaining_secret_vouches_for() {
    let [current, behind, kept] = [(); 3].map(|()| PeerId::random());
    let wide = Terms { previous: Some(Secret::new("a")), kept: [kept].into(), ..terms("b") };
    let gate = Gate::new(PeerId::random(), wide, 8, false);
    connect(&gate, current, proved("b"), 1).unwrap();
    connect(&gate, behind, proved("a"), 2).unwrap();
    connect(&gate, kept, Standing::Kept, 3).unwrap();
    assert_eq!((gate.behind(), gate.unproved()), (vec![behind], vec![kept]));

    let before = gate.generation();
    assert!(gate.set_terms(terms("b")));
    assert_eq!(BTreeSet::from_iter(gate.outdated()), [behind, kept].into());
    assert_eq!([current, behind, kept].map(|peer| gate.is_outsider(&peer)), [false, true, true]);
    let late = PeerId::random();
    gate.on_proof(late, proved("a"), before);
    assert_eq!(gate.enter(late, ConnectionId::new_unchecked(4)), Err(Denied::Outdated));
}

#[test]
fn a_peer_is_never_a_member_and_an_outsider_at_once() {
    let gate = Gate::new(PeerId::random(), terms("a"), 8, false);
    let peer = PeerId::random();
    connect(&gate, peer, Standing::Outsider, 1).unwrap();
    assert_eq!(connect(&gate, peer, proved("a"), 2), Err(Denied::Outdated));
    assert_eq!(gate.outdated(), [peer]);
    gate.leave(&peer, ConnectionId::new_unchecked(1));
    connect(&gate, peer, proved("a"), 3).unwrap();
    assert!(!gate.is_outsider(&peer));
}

#[test]
fn strangers_leave_room_for_contacts_and_contacts_for_members() {
    let gate = Gate::new(PeerId::random(), terms("a"), 8, false);
    let peers = [(); 6].map(|()| PeerId::random());
    gate.set_contacts(peers[3..].iter().copied().collect());
    let admitted = (0..6).map(|at| connect(&gate, peers[at], Standing::Outsider, at).is_ok());
    assert_eq!(Vec::from_iter(admitted), [true, true, false, true, true, false]);
    assert_eq!(connect(&gate, PeerId::random(), proved("a"), 6), Ok(()));
}

#[test]
fn the_local_network_leads_only_to_members_and_contacts() {
    let [member, neighbour, contact] = [(); 3].map(|()| PeerId::random());
    let gate = Gate::new(PeerId::random(), terms("a"), 8, false);
    gate.set_contacts([contact].into());
    let tag_of = |peer, secret| Gate::new(peer, terms(secret), 8, false).own_tag();
    assert!(gate.is_expected(&member, tag_of(member, "a")));
    assert!(gate.is_expected(&contact, tag_of(contact, "b")));
    for tag in [None, tag_of(neighbour, "b"), tag_of(member, "a")] {
        assert!(!gate.is_expected(&neighbour, tag));
    }
}

proptest! {
    #[test]
    fn no_line_makes_the_decoder_panic(line in "(/aether/proof/1/)?[01/a-fé\n]{0,90}") {
        let _ = Message::decode(&[b"\x13/multistream/1.0.0\n\x20", line.as_bytes()].concat());
    }
}
