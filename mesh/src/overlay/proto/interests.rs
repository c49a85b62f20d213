//! Subjects, and the members that share them. Rule 3 of the [planner](super).

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_core::{Domain, PublicKey, Time};

use super::{Member, Planner};

const SUBJECT: Domain = Domain::new("aether 2027-01 overlay subject v1");
const TAG: Domain = Domain::new("aether 2027-01 overlay tag v1");

/// For how long a participant must have been unreachable, before a way around is looked for.
const STRANDED_AFTER: Duration = Duration::from_secs(2);

/// Something that some nodes of a mesh share, such as a topic or a space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject(u64);

impl Subject {
    /// Names a subject by its kind and its id.
    pub fn new(kind: &str, id: &[u8]) -> Self {
        let hash = SUBJECT.hasher().update(kind.as_bytes()).update(&[0]).update(id).finish();
        Self(u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")))
    }

    /// The inverse of [`number`](Self::number).
    pub const fn from_number(number: u64) -> Self {
        Self(number)
    }

    /// Returns the number by which participants name the subject to each other.
    pub const fn number(self) -> u64 {
        self.0
    }

    /// Returns the tag by which a node advertises the subject. Without the subject's id, nobody can
    /// tell what a tag stands for, or that two nodes share a subject.
    pub(super) fn tag(self, node: &PublicKey) -> u32 {
        let hash = TAG.hasher().update(&self.0.to_be_bytes()).update(node.as_bytes()).finish();
        u32::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    fn is_among(self, tags: &[u32], node: &PublicKey) -> bool {
        !tags.is_empty() && tags.binary_search(&self.tag(node)).is_ok()
    }
}

/// What a node wants of the participants in a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interest<P> {
    /// Whether this node is a participant itself.
    pub is_advertised: bool,
    /// How many participants it wants to be connected to, at least. The rings give about four.
    pub partners: usize,
    /// Participants that it wants in any case.
    pub named: BTreeSet<P>,
    /// Participants that are of no use to it, and so don't count.
    pub idle: BTreeSet<P>,
}

impl<P> Interest<P> {
    /// The number of partners that keeps the participants connected.
    pub const FEW: usize = 4;

    /// Returns the interest of a participant that wants so many partners.
    pub const fn participant(partners: usize) -> Self {
        Self { is_advertised: true, partners, named: BTreeSet::new(), idle: BTreeSet::new() }
    }
}

impl<P: Copy + Ord, A: Clone + Ord> Planner<P, A> {
    /// Sets or withdraws the interest in a subject. Returns whether the [tags](Self::tags) change.
    pub fn set_interest(&mut self, subject: Subject, interest: Option<Interest<P>>) -> bool {
        let before = self.interests.get(&subject);
        if before == interest.as_ref() {
            return false;
        }
        self.is_stale = true;
        let is_advertised = |it: Option<&Interest<P>>| it.is_some_and(|it| it.is_advertised);
        let are_tags_new = is_advertised(before) != is_advertised(interest.as_ref());
        match interest {
            Some(interest) => {
                if self.interests.insert(subject, interest).is_none() {
                    self.find_participants(subject);
                }
            }
            None => {
                self.interests.remove(&subject);
                self.members.values_mut().for_each(|member| _ = member.shared.remove(&subject));
            }
        }
        are_tags_new
    }

    fn find_participants(&mut self, subject: Subject) {
        for member in self.members.values_mut() {
            if subject.is_among(&member.tags, &member.key) {
                member.shared.insert(subject);
            }
        }
    }

    /// Returns the tags that this node advertises.
    pub fn tags(&self) -> BTreeSet<u32> {
        let advertised = self.interests.iter().filter(|(_, interest)| interest.is_advertised);
        advertised.map(|(subject, _)| subject.tag(&self.key)).collect()
    }

    /// Records the tags that a member advertises, ascending.
    pub fn on_tags(&mut self, peer: &P, tags: Arc<[u32]>) {
        let Some(member) = self.members.get_mut(peer) else { return };
        let subjects = self.interests.keys().copied();
        member.shared = subjects.filter(|it| it.is_among(&tags, &member.key)).collect();
        member.tags = tags;
        self.is_stale = true;
    }

    /// Returns the members to talk to about some subjects. In a small mesh, that is all of them.
    pub fn partners<'a>(&self, subjects: impl Iterator<Item = &'a Subject>) -> BTreeSet<P> {
        if !self.is_large() {
            return self.members.keys().copied().collect();
        }
        let chosen = subjects.flat_map(|subject| self.choice.partners(subject));
        chosen.copied().filter(|peer| self.links.contains_key(peer)).collect()
    }

    /// Returns how many participants in a subject are connected, and how many more this node has
    /// tried to reach in vain. Without an interest in the subject, all members count.
    pub fn reach(&self, now: Time, subject: &Subject) -> (usize, usize) {
        let is_everyones = !self.interests.contains_key(subject);
        let shares = |member: &Member| is_everyones || member.shared.contains(subject);
        let stranded = self.missed().filter(|(peer, member, since)| {
            shares(member) && now >= *since + STRANDED_AFTER && self.contacts.is_unreachable(peer)
        });
        let connected = self.links.keys().filter_map(|peer| self.members.get(peer));
        (connected.filter(|member| shares(member)).count(), stranded.count())
    }

    /// Whether the roster lists a peer.
    pub fn is_member(&self, peer: &P) -> bool {
        self.members.contains_key(peer)
    }

    /// Returns the connected members that other nodes most likely reach too, the likeliest first.
    pub fn hubs(&self) -> Vec<P> {
        let mut hubs: Vec<_> = self.links.iter().filter(|(peer, _)| self.is_member(peer)).collect();
        hubs.sort_by_key(|(peer, link)| (!self.contacts.is_seed(peer), !link.is_own));
        hubs.into_iter().map(|(peer, _)| *peer).collect()
    }
}
