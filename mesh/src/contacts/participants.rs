//! What a node knows of the participants in one subject. This does no I/O, and reads no clock.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use aether_core::{Time, backoff::Backoff};
use libp2p::{Multiaddr, PeerId};
use minicbor::{Decode, Encode};

use super::card::{self, Card};

/// Maximum contacts of a subject.
pub(super) const MAX_CONTACTS: usize = 64;
/// Maximum outsiders to which a node stays connected for a subject.
const MAX_PARTNERS: usize = 16;
/// The number of accepted peers beyond which the disconnected ones must prove their right again.
const MAX_ACCEPTED: usize = 1024;
/// The days without a link after which a contact gives its place to a newcomer.
const STALE_DAYS: u64 = 30;
/// The pause between two exchanges with a peer, which grows while they fail.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Contact {
    #[n(0)]
    card: Option<Card>,
    /// The addresses that a ticket gave. They may be names or forwarded ports, which no card has.
    #[n(1)]
    seeds: Vec<String>,
    /// The day since the Unix epoch on which this node last accepted the peer, if ever.
    #[n(2)]
    accepted_on: Option<u64>,
}

/// The exchanges with an accepted peer.
#[derive(Debug)]
struct Exchange {
    /// The version of the cards that the peer has.
    told: Option<u64>,
    not_before: Time,
    backoff: Backoff,
}

#[derive(Debug, Default)]
pub(super) struct Participants {
    pub(super) contacts: BTreeMap<PeerId, Contact>,
    /// The mesh's members that were accepted, the latest last. They are as few as the contacts.
    pub(super) members: VecDeque<PeerId>,
    /// The peers that have proved their right since this node started.
    accepted: BTreeMap<PeerId, Exchange>,
    /// Counts the changes of the cards that this node passes on.
    pub(super) version: u64,
    pub(super) is_unsaved: bool,
    /// The names of the pins whose blobs the accepted peers may fetch.
    pub(super) pins: BTreeSet<String>,
    /// The number of live handles.
    pub(super) handles: usize,
}

impl Participants {
    pub(super) fn has_accepted(&self, peer: &PeerId) -> bool {
        self.accepted.contains_key(peer)
    }

    pub(super) fn accepted(&self) -> impl Iterator<Item = &PeerId> {
        self.accepted.keys()
    }

    /// Records that a peer has proved its right. Returns whether there is anything new to do.
    pub(super) fn accept(&mut self, peer: PeerId, lacks_secret: bool, today: u64) -> bool {
        let is_new = !self.has_accepted(&peer);
        let exchange = Exchange { told: None, not_before: Time::ZERO, backoff: BACKOFF };
        self.accepted.entry(peer).or_insert(exchange);
        match self.contacts.get(&peer) {
            _ if lacks_secret => self.mark_accepted(peer, today),
            Some(Contact { card: Some(_), .. }) => self.mark_accepted(peer, today),
            // The ticket has led to a member, which the roster finds.
            Some(_) => self.remove_contact(&peer),
            None => {}
        }
        if !self.contacts.contains_key(&peer) && !lacks_secret && !self.members.contains(&peer) {
            if self.members.len() == MAX_CONTACTS {
                self.members.pop_front();
            }
            self.members.push_back(peer);
            self.is_unsaved = true;
        }
        self.is_unsaved || is_new && !self.contacts.is_empty()
    }

    /// Makes contacts of the members that have turned out to be outsiders now.
    pub(super) fn on_outsiders(&mut self, outsiders: &BTreeSet<PeerId>, today: u64) {
        let former = self.members.iter().copied().filter(|peer| outsiders.contains(peer));
        for peer in former.collect::<Vec<_>>() {
            self.remove_member(&peer);
            self.mark_accepted(peer, today);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.contacts.is_empty() && self.members.is_empty()
    }

    fn remove_member(&mut self, peer: &PeerId) {
        self.is_unsaved |= self.members.contains(peer);
        self.members.retain(|member| member != peer);
    }

    fn mark_accepted(&mut self, peer: PeerId, today: u64) {
        let Some(contact) = self.place_for(peer, true, today) else { return };
        let before = contact.accepted_on.replace(today);
        self.is_unsaved |= before != Some(today);
        self.version += u64::from(before.is_none());
    }

    /// Returns a peer's entry. A full list takes a newcomer only in place of a stale contact, or of
    /// one that is mere hearsay, so that a flood of new keys can't push the old participants out.
    fn place_for(&mut self, peer: PeerId, is_proved: bool, today: u64) -> Option<&mut Contact> {
        if !self.contacts.contains_key(&peer) && self.contacts.len() >= MAX_CONTACTS {
            let (oldest, contact) = self.contacts.iter().min_by_key(|(_, old)| old.accepted_on)?;
            if !contact.accepted_on.map_or(is_proved, |day| day + STALE_DAYS < today) {
                return None;
            }
            self.remove_contact(&oldest.clone());
        }
        Some(self.contacts.entry(peer).or_default())
    }

    fn remove_contact(&mut self, peer: &PeerId) {
        self.is_unsaved |= self.contacts.remove(peer).is_some();
    }

    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.accepted.remove(peer);
        self.remove_member(peer);
        self.remove_contact(peer);
    }

    pub(super) fn clear(&mut self) {
        self.is_unsaved |= !self.is_empty();
        self.contacts.clear();
        self.members.clear();
        self.accepted.clear();
    }

    /// Forgets disconnected peers' proofs if there are too many.
    pub(super) fn trim(&mut self, is_connected: impl Fn(&PeerId) -> bool) {
        if self.accepted.len() > MAX_ACCEPTED {
            self.accepted.retain(|peer, _| is_connected(peer));
        }
    }

    /// Records the addresses that a ticket gives for a participant.
    pub(super) fn add_seeds(&mut self, peer: PeerId, addresses: &[Multiaddr], today: u64) {
        let Some(contact) = self.place_for(peer, true, today) else { return };
        let seeds = card::bounded(addresses);
        let is_new = std::mem::replace(&mut contact.seeds, seeds) != contact.seeds;
        self.is_unsaved |= is_new;
    }

    /// Takes the cards that an accepted peer has sent.
    pub(super) fn on_cards(&mut self, from: PeerId, local: &PeerId, cards: Vec<Card>, today: u64) {
        self.mark_accepted(from, today);
        for card in cards.into_iter().take(MAX_CONTACTS + 1) {
            let peer = card.peer();
            let known = self.contacts.get(&peer).and_then(|contact| contact.card.as_ref());
            let is_newer = known.is_none_or(|known| known.version < card.version);
            if peer == *local || !is_newer || !card.is_valid() {
                continue;
            }
            let Some(contact) = self.place_for(peer, false, today) else { continue };
            let is_moved = contact.card.as_ref().is_none_or(|old| old.addresses != card.addresses);
            let is_news = is_moved && contact.accepted_on.is_some();
            contact.card = Some(card);
            self.version += u64::from(is_news);
            self.is_unsaved = true;
        }
    }

    /// Returns the cards to pass on. Hearsay isn't, so a removed peer's card stops spreading.
    pub(super) fn cards(&self) -> impl Iterator<Item = &Card> {
        let accepted = self.contacts.values().filter(|contact| contact.accepted_on.is_some());
        accepted.filter_map(|contact| contact.card.as_ref())
    }

    /// Returns the accepted peers that lack the latest cards, each with the time to tell it.
    pub(super) fn untold(&self) -> impl Iterator<Item = (PeerId, Time)> {
        let untold = self.accepted.iter().filter(|(_, peer)| peer.told != Some(self.version));
        untold.map(|(peer, exchange)| (*peer, exchange.not_before))
    }

    pub(super) fn on_telling(&mut self, peer: &PeerId, now: Time) {
        if let Some(exchange) = self.accepted.get_mut(peer) {
            exchange.not_before = now + exchange.backoff.next_delay();
        }
    }

    pub(super) fn on_told(&mut self, peer: &PeerId, version: u64) {
        if let Some(exchange) = self.accepted.get_mut(peer) {
            exchange.told = Some(version);
            exchange.backoff.reset();
        }
    }

    /// Returns the contacts' addresses, those that are likelier to work last.
    pub(super) fn addresses(&self) -> impl Iterator<Item = (PeerId, Multiaddr)> {
        self.contacts.iter().flat_map(|(peer, contact)| {
            let signed = contact.card.iter().flat_map(|card| card.addresses.iter().rev());
            let all = contact.seeds.iter().chain(signed);
            all.filter_map(|address| Some((*peer, address.parse().ok()?)))
        })
    }
}

/// Returns the contacts to be connected to: all, until enough are.
pub(super) fn partners(
    contacts: Vec<PeerId>,
    is_connected: impl Fn(&PeerId) -> bool,
) -> BTreeSet<PeerId> {
    let connected = contacts.iter().copied().filter(is_connected).take(MAX_PARTNERS);
    let connected: BTreeSet<PeerId> = connected.collect();
    if connected.len() == MAX_PARTNERS { connected } else { contacts.into_iter().collect() }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;

    const TODAY: u64 = 20_000;

    fn card(number: u8, revision: u64) -> Card {
        let address = format!("/ip4/192.0.2.{number}/tcp/{revision}").parse().unwrap();
        Card::sign(&SecretKey::from_bytes([number; 32]), (1, revision), &[address])
    }

    /// Accepts the owner of the first card, and takes all cards from it.
    fn meet(participants: &mut Participants, cards: Vec<Card>, today: u64) {
        let from = cards[0].peer();
        participants.accept(from, true, today);
        participants.on_cards(from, &PeerId::random(), cards, today);
    }

    #[test]
    fn a_subject_of_members_has_no_contacts() {
        let mut participants = Participants::default();
        let member = PeerId::random();
        participants.add_seeds(member, &["/ip4/192.0.2.1/tcp/1".parse().unwrap()], TODAY);
        participants.accept(member, false, TODAY);
        assert!(participants.contacts.is_empty());
    }

    #[test]
    fn only_a_newer_card_that_its_owner_signed_changes_an_address() {
        let mut participants = Participants::default();
        meet(&mut participants, vec![card(1, 1), card(2, 5)], TODAY);
        let mut forged = card(2, 9);
        forged.addresses = card(3, 1).addresses;
        meet(&mut participants, vec![card(1, 2), card(2, 4), forged], TODAY);
        let addresses = participants.addresses().map(|(_, address)| address.to_string());
        let expected = ["/ip4/192.0.2.1/tcp/2", "/ip4/192.0.2.2/tcp/5"].map(String::from);
        assert_eq!(BTreeSet::from_iter(addresses), expected.into());
    }

    #[test]
    fn hearsay_and_removed_peers_are_not_passed_on() {
        let mut participants = Participants::default();
        meet(&mut participants, vec![card(1, 1), card(2, 1)], TODAY);
        meet(&mut participants, vec![card(3, 1)], TODAY);
        participants.remove(&card(3, 1).peer());
        meet(&mut participants, vec![card(1, 1), card(3, 1)], TODAY);
        assert_eq!(Vec::from_iter(participants.cards()), [&card(1, 1)]);
    }

    #[test]
    fn a_flood_of_keys_displaces_only_stale_contacts() {
        let mut participants = Participants::default();
        meet(&mut participants, vec![card(1, 1)], TODAY - STALE_DAYS - 1);
        meet(&mut participants, vec![card(2, 1)], TODAY - 1);
        for number in 3..100 {
            meet(&mut participants, vec![card(number, 1), card(number + 100, 1)], TODAY);
        }
        assert_eq!(participants.contacts.len(), MAX_CONTACTS);
        let is_kept = |number| participants.contacts.contains_key(&card(number, 1).peer());
        assert_eq!([1, 2].map(is_kept), [false, true]);
    }

    #[test]
    fn a_move_is_told_to_all_and_a_restart_to_none() {
        let mut participants = Participants::default();
        meet(&mut participants, vec![card(1, 1)], TODAY);
        let other = PeerId::random();
        participants.accept(other, false, TODAY);
        participants.on_told(&other, participants.version);
        let addresses = ["/ip4/192.0.2.1/tcp/1".parse().unwrap()];
        let restarted = Card::sign(&SecretKey::from_bytes([1; 32]), (1, 2), &addresses);
        for (card, is_told) in [(restarted, false), (card(1, 3), true)] {
            meet(&mut participants, vec![card], TODAY);
            assert_eq!(participants.untold().any(|(peer, _)| peer == other), is_told);
        }
    }
}
