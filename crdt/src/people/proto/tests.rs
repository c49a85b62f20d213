//! Cards, profiles, and the plans that follow from them.

use aether_core::{PublicKey, SecretKey};

use super::*;
use crate::{
    log::proto::{
        access::Access,
        entry::{AccessOp, Authority, Draft, Place},
        id::FeedId,
        space::{Genesis, Mode, Role},
        time::Wall,
    },
    replication::proto::replica::Amendment,
};

const OWNER: u8 = 1;
const PERSON: u8 = 2;
const OTHER: u8 = 3;
const LAPTOP: u8 = 4;
const PHONE: u8 = 5;
const SERVER: u8 = 6;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes([seed; 32])
}

fn id(seed: u8) -> PublicKey {
    key(seed).public()
}

fn genesis() -> Genesis {
    Genesis::new(Mode::Private, [7; 16], "diary", [id(OWNER)]).unwrap()
}

fn card(person: u8, nodes: &[u8], removed: &[u8]) -> Card {
    let mut card = Card::named(&key(person), "Ada");
    for node in nodes {
        let kind = if *node == SERVER { NodeKind::Keeper } else { NodeKind::Device };
        let consent = Card::consent(&key(*node), &id(person), kind, "node");
        assert!(card.add(&key(person), id(*node), kind, "node", consent));
    }
    removed.iter().for_each(|node| card.remove(&key(person), &id(*node)));
    card
}

/// Signs a plan as the owner, each change in a feed of its own.
fn apply(access: &mut Access, plan: impl FnOnce(Planner<'_>) -> Vec<Amendment>) {
    for amendment in plan(Planner::new(access, id(OWNER), Role::Owner)) {
        let feed = FeedId { author: id(OWNER), incarnation: access.len() as u64 };
        let by = Authority::Genesis;
        let mut draft = Draft::new();
        draft.access(match amendment {
            Amendment::Grant { member, role, person } => {
                access.admission(feed, by, member, role, person).unwrap()
            }
            Amendment::Bar(member) => AccessOp::Bar { member },
            _ => access.removal(feed, by, amendment.member(), []).unwrap().remove(0),
        });
        let place = Place::first(genesis().space_id(), feed, by);
        access
            .insert(draft.sign(&key(OWNER), place, Wall::default()).unwrap().header(), by)
            .unwrap();
    }
}

fn follow(planner: Planner<'_>, cards: &[Card]) -> Vec<Amendment> {
    let expulsions = planner.expulsions(cards).into_iter().map(Amendment::Expel);
    planner.admissions(cards).into_iter().chain(expulsions).collect()
}

fn invited(card: &Card) -> Access {
    let mut access = Access::new(genesis()).unwrap();
    apply(&mut access, |planner| planner.invite(card, Role::Writer, id(PHONE)));
    access
}

#[test]
fn no_byte_of_a_profile_can_be_changed() {
    let mut profile = Profile::new(card(PERSON, &[LAPTOP, PHONE], &[LAPTOP]));
    profile.list(&key(PHONE), &genesis());
    let request = Request::Exchange(profile);
    let bytes = request.encode();
    assert_eq!(Request::decode(&bytes), Some(request));
    for at in 1..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 4;
        assert_eq!(
            [Request::decode(&changed), Request::decode(&bytes[..at])],
            [None, None],
            "{at}"
        );
    }
}

#[test]
fn nobody_claims_a_node_without_its_consent() {
    for (node, person, kind) in [
        (LAPTOP, PERSON, NodeKind::Device),
        (PHONE, OTHER, NodeKind::Device),
        (PHONE, PERSON, NodeKind::Keeper),
    ] {
        let consent = Card::consent(&key(node), &id(person), kind, "node");
        assert!(!card(PERSON, &[], &[]).add(
            &key(PERSON),
            id(PHONE),
            NodeKind::Device,
            "node",
            consent
        ));
    }
}

#[test]
fn a_removal_wins_in_either_order_of_a_merge() {
    let cards = [card(PERSON, &[LAPTOP], &[LAPTOP]), card(PERSON, &[LAPTOP, PHONE], &[])];
    for first in 0..2 {
        let mut merged = cards[first].clone();
        merged.merge(&cards[1 - first]);
        assert_eq!(merged, card(PERSON, &[LAPTOP, PHONE], &[LAPTOP]));
    }
}

#[test]
fn only_a_current_device_vouches_for_a_space() {
    let mut profile = Profile::new(card(PERSON, &[LAPTOP, PHONE, SERVER], &[LAPTOP]));
    for signer in [OTHER, SERVER, LAPTOP, PHONE] {
        profile.list(&key(signer), &genesis());
        assert_eq!(profile.is_vouched_for(&genesis().space_id()), signer == PHONE);
    }
}

#[test]
fn an_old_card_doesnt_admit_a_device_that_was_lost_before_the_invite() {
    let mut access = invited(&card(PERSON, &[LAPTOP, PHONE], &[LAPTOP]));
    apply(&mut access, |planner| follow(planner, &[card(PERSON, &[LAPTOP, SERVER], &[])]));
    assert_eq!(access.role_of(&id(LAPTOP)), None);
    assert!(access.is_keeper(&id(SERVER)) && !access.is_recipient(&id(SERVER)));
}

#[test]
fn neither_a_device_nor_a_stranger_admits_nodes_as_a_person() {
    let mut access = invited(&card(PERSON, &[PHONE], &[]));
    let cards = [card(PHONE, &[LAPTOP], &[]), card(OTHER, &[LAPTOP], &[])];
    apply(&mut access, |planner| follow(planner, &cards));
    assert_eq!(access.role_of(&id(LAPTOP)), None);
}

#[test]
fn a_device_that_its_persons_removal_missed_gets_no_keys_and_is_expelled() {
    let mut access = invited(&card(PERSON, &[PHONE], &[]));
    apply(&mut access, |_| vec![Amendment::Remove(id(PERSON))]);
    assert!(!access.is_recipient(&id(PHONE)));
    apply(&mut access, |planner| follow(planner, &[]));
    assert_eq!(access.role_of(&id(PHONE)), None);
}

#[test]
fn a_keeper_of_two_people_stays_until_both_have_let_it_go() {
    let mut access = invited(&card(PERSON, &[PHONE, SERVER], &[]));
    apply(&mut access, |planner| {
        planner.invite(&card(OTHER, &[SERVER], &[]), Role::Reader, id(LAPTOP))
    });
    apply(&mut access, |planner| planner.expel(id(OTHER)));
    assert!(access.is_keeper(&id(SERVER)));
    apply(&mut access, |planner| follow(planner, &[card(PERSON, &[SERVER], &[SERVER])]));
    assert_eq!(access.role_of(&id(SERVER)), None);
}
