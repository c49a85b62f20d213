//! Comparing rosters, and fetching what differs.
//!
//! Rule 9 of the [roster](super). A card's *fingerprint* is the start of its signature, and a
//! roster's digest is the sum of its fingerprints. A node that is sent another digest than its own
//! answers with the sums of buckets, and is sent the cards of the buckets that differ.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use aether_core::{PublicKey, Time};
use minicbor::{
    Decode, Encode,
    bytes::{ByteArray, ByteVec},
};

use super::{Card, Member, Output, Roster, Update, message::news};

/// Maximum updates in one exchange. That many of the usual cards fit in a frame.
pub(super) const MAX_SENT: usize = 256;
/// Maximum bytes of cards, and of tags, that one request is answered with.
const MAX_ANSWER: usize = 96 * 1024;
/// Maximum tags of one member.
pub const MAX_TAGS: usize = 8192;
const MAX_BUCKETS: usize = 1024;
const CARDS_PER_BUCKET: usize = 2;

/// The time between two digests that a node sends of its own accord.
const DIGEST_INTERVAL: Duration = Duration::from_secs(8);
/// The least time between two requests for cards, unless the last answer was cut short.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// For so long after a change, a difference may be news that is on its way.
const SETTLING: Duration = Duration::from_secs(2);
/// The longest that changes may put off a comparison.
const MAX_DELAY: Duration = Duration::from_secs(20);

/// News, a digest, or a request for cards: a CBOR map, whose unknown keys are ignored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Exchange {
    #[n(0)]
    #[cbor(encode_with = "news::encode", decode_with = "news::decode_many")]
    pub(super) updates: Vec<Update>,
    /// The tags of members, four bytes each. A member's card has their hash.
    #[n(1)]
    pub(super) tags: Vec<(ByteArray<32>, ByteVec)>,
    #[n(2)]
    pub(super) digest: Option<u64>,
    /// A request for cards: the sums of the sender's buckets, four bytes each.
    #[n(3)]
    pub(super) buckets: Option<ByteVec>,
    /// Set in the answer to a request: whether it lacks cards that didn't fit.
    #[n(4)]
    pub(super) is_partial: Option<bool>,
    /// Set while the sender has lost many of its neighbours.
    #[n(5)]
    pub(super) is_unsure: Option<bool>,
}

/// The state of the comparisons.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    /// The peers whose digest differed, and that haven't been asked since.
    differing: BTreeSet<PublicKey>,
    /// The peers that have just connected. Their first digest always counts.
    new: BTreeSet<PublicKey>,
    pub(super) next_digest: Time,
    /// The peer that was last sent the digest, until it asks for cards.
    offered_to: Option<PublicKey>,
    asked: Option<(PublicKey, Time)>,
    /// The peer from which this node is fetching its first roster, which others know already.
    pub(super) first_source: Option<PublicKey>,
    /// Whether this node has asked for its first roster, and no peer has yet sent or confirmed one.
    pub(super) awaits_roster: bool,
    pub(super) changed: Time,
    /// The number of cards and lists that were news.
    pub(super) learned: u64,
}

impl Roster {
    pub(super) fn send_exchange(&mut self, to: PublicKey, mut exchange: Exchange) {
        exchange.is_unsure = self.is_unsure().then_some(true);
        self.outputs.push_back(Output::Exchange { to, exchange });
    }

    /// Starts a comparison with a peer that has connected.
    pub(super) fn greet(&mut self, peer: PublicKey) {
        self.comparisons.new.insert(peer);
        let tags = self.tag_lists([self.me()].into_iter());
        // The hello has the card too, but may arrive later.
        let updates = vec![Update::Card(self.card.clone())];
        let digest = self.digest();
        self.send_exchange(peer, Exchange { updates, tags, digest, ..Exchange::default() });
    }

    pub(super) fn end_comparison(&mut self, peer: &PublicKey) {
        self.comparisons.differing.remove(peer);
        self.comparisons.new.remove(peer);
    }

    pub(super) fn on_exchange(&mut self, from: PublicKey, exchange: Exchange) {
        self.note_sender(from);
        self.review_isolation(from, &exchange);
        let learned = self.comparisons.learned;
        let has_card = Update::has_card_of(&exchange.updates, from);
        exchange.updates.into_iter().for_each(|update| self.on_update(from, update));
        for (peer, tags) in exchange.tags.into_iter().take(MAX_SENT) {
            self.on_tags(from, PublicKey::from_bytes(peer.into()), &tags);
        }
        self.mark_alive(from, has_card);
        let is_comparing = exchange.digest.is_some() || exchange.buckets.is_some();
        let is_partial = exchange.is_partial == Some(true);
        if !is_comparing && !is_partial {
            self.comparisons.first_source.take_if(|source| *source == from);
        }
        if exchange.is_partial == Some(false) {
            self.comparisons.awaits_roster = false;
        }
        if is_partial
            && self.comparisons.learned > learned
            && self.comparisons.asked.is_some_and(|(asked, _)| asked == from)
        {
            self.ask(from);
        }
        if let Some(digest) = exchange.digest {
            self.on_digest(from, digest);
        }
        if let Some(buckets) = exchange.buckets {
            self.answer(from, &buckets);
            // The difference may as well be what this node lacks, and a node with few links is
            // rarely sent a digest.
            if self.comparisons.offered_to.take_if(|peer| *peer == from).is_some() {
                self.comparisons.differing.insert(from);
            }
        }
    }

    fn on_tags(&mut self, from: PublicKey, peer: PublicKey, bytes: &[u8]) {
        let Some(member) = self.members.get_mut(&peer) else { return };
        if member.has_tags || bytes.len() > 4 * MAX_TAGS || !member.card.names_tags(bytes) {
            return;
        }
        let mut tags: Vec<u32> = words(bytes).collect();
        tags.sort_unstable();
        member.tags = tags.into();
        member.has_tags = true;
        self.outputs.push_back(Output::Tags { peer, tags: Arc::clone(&member.tags) });
        let card = member.card.clone();
        self.comparisons.learned += 1;
        self.queue_news(Update::Card(card), from);
        self.updates.add_tags(&peer);
    }

    fn on_digest(&mut self, from: PublicKey, theirs: u64) {
        let is_equal = self.digest().is_none_or(|ours| ours == theirs);
        let Comparisons { differing, new, asked, changed, awaits_roster, .. } =
            &mut self.comparisons;
        let is_new = new.remove(&from) || !self.connected.contains(&from);
        let is_overdue = asked.is_none_or(|(_, at)| self.now >= at + MAX_DELAY);
        if is_equal {
            differing.remove(&from);
            *awaits_roster = false;
        } else if (is_new || is_overdue || self.now >= *changed + SETTLING)
            && differing.len() < self.config.max_members
        {
            differing.insert(from);
        }
    }

    /// Returns the digest, unless the roster is full. Full rosters may differ for good.
    fn digest(&self) -> Option<u64> {
        let sum = || self.fingerprints().fold(0, |sum: u64, (_, print)| sum.wrapping_add(print));
        (self.members.len() < self.config.max_members).then(sum)
    }

    /// Returns the card and the fingerprint of this node and of each member. A member whose tags
    /// are lacking has another.
    fn fingerprints(&self) -> impl Iterator<Item = (&Card, u64)> {
        let members = self.members.values().map(|member| (&member.card, member.has_tags));
        let all = members.chain([(&self.card, true)]);
        all.map(|(card, has_tags)| (card, card.fingerprint() ^ u64::from(has_tags)))
    }

    fn buckets(&self, count: usize) -> Vec<u32> {
        let mut sums = vec![0_u32; count];
        for (card, print) in self.fingerprints() {
            let sum = &mut sums[bucket_of(&card.peer(), count)];
            *sum = sum.wrapping_add(print as u32);
        }
        sums
    }

    fn ask(&mut self, peer: PublicKey) {
        self.comparisons.differing.remove(&peer);
        if self.comparisons.asked.replace((peer, self.now)).is_none() {
            self.comparisons.first_source = Some(peer);
            self.comparisons.awaits_roster = true;
        }
        let count = (self.members.len() + 1).div_ceil(CARDS_PER_BUCKET).min(MAX_BUCKETS);
        let buckets = Some(bytes_of(&self.buckets(count)).into());
        self.send_exchange(peer, Exchange { buckets, ..Exchange::default() });
    }

    /// Sends the cards of the buckets that differ, starting at a random one.
    fn answer(&mut self, to: PublicKey, buckets: &[u8]) {
        let theirs: Vec<u32> = words(buckets).take(MAX_BUCKETS).collect();
        if theirs.is_empty() {
            return;
        }
        let ours = self.buckets(theirs.len());
        let differs = |peer: &PublicKey| {
            let bucket = bucket_of(peer, theirs.len());
            ours[bucket] != theirs[bucket]
        };
        let cards = self.fingerprints().map(|(card, _)| card.peer());
        // A peer that has removed a suspect already would take its card for a sign of life.
        let is_suspected =
            |peer: &PublicKey| self.members.get(peer).is_some_and(Member::is_suspected);
        let wanted = cards.filter(|peer| *peer != to && differs(peer) && !is_suspected(peer));
        let mut wanted = self.rotated(wanted.collect());
        let all = wanted.len();
        let mut bytes = 0;
        wanted.truncate(MAX_SENT);
        wanted.retain(|peer| {
            bytes += self.card_of(peer).map_or(0, |(card, tags)| card.len() + 4 * tags.len());
            bytes <= MAX_ANSWER
        });
        let cards = wanted.iter().filter_map(|peer| self.card_of(peer));
        let updates: Vec<Update> = cards.map(|(card, _)| Update::Card(card.clone())).collect();
        let is_partial = Some(updates.len() < all);
        let tags = self.tag_lists(wanted.into_iter());
        self.send_exchange(to, Exchange { updates, tags, is_partial, ..Exchange::default() });
    }

    /// Returns the card of this node or of a member, and the tags that it names, if they are here.
    fn card_of(&self, peer: &PublicKey) -> Option<(&Card, &[u32])> {
        if *peer == self.me() {
            return Some((&self.card, &self.tags));
        }
        let member = self.members.get(peer)?;
        Some((&member.card, if member.has_tags { &member.tags } else { &[] }))
    }

    /// Returns the tags of those of these nodes that have any, as far as they fit in a frame.
    pub(super) fn tag_lists(
        &self,
        peers: impl Iterator<Item = PublicKey>,
    ) -> Vec<(ByteArray<32>, ByteVec)> {
        let lists = peers.filter_map(|peer| Some((peer, self.card_of(&peer)?.1)));
        let mut bytes = 0;
        let fitting = lists.filter(|(_, tags)| {
            bytes += 4 * tags.len();
            !tags.is_empty() && bytes <= MAX_ANSWER
        });
        fitting.map(|(peer, tags)| ((*peer.as_bytes()).into(), bytes_of(tags).into())).collect()
    }

    /// Returns this node's tags, as they are sent.
    pub(super) fn own_tags(&self) -> Vec<u8> {
        bytes_of(&self.tags)
    }

    /// Returns the next peer to ask, and when.
    fn next_ask(&self) -> Option<(PublicKey, Time)> {
        let peer = self.comparisons.differing.iter().find(|it| self.connected.contains(it))?;
        Some((*peer, self.comparisons.asked.map_or(Time::ZERO, |(_, at)| at + ASK_INTERVAL)))
    }

    pub(super) fn comparison_due(&self) -> Option<Time> {
        self.next_ask().map(|(_, at)| at)
    }

    /// Asks a peer whose digest differed, and sends a random one the digest, if either is due.
    pub(super) fn compare(&mut self) {
        if let Some((peer, _)) = self.next_ask().filter(|(_, at)| *at <= self.now) {
            self.ask(peer);
        }
        if self.now < self.comparisons.next_digest {
            return;
        }
        self.comparisons.next_digest = self.now + DIGEST_INTERVAL;
        let peers = self.connected.iter().copied().filter(|peer| self.members.contains_key(peer));
        let peer = self.rotated(peers.collect()).pop();
        if let Some((peer, digest)) = peer.zip(self.digest()) {
            self.comparisons.offered_to = Some(peer);
            self.send_exchange(peer, Exchange { digest: Some(digest), ..Exchange::default() });
        }
    }
}

fn bucket_of(peer: &PublicKey, buckets: usize) -> usize {
    words(peer.as_bytes()).next().unwrap_or_default() as usize % buckets
}

fn words(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.as_chunks().0.iter().map(|word| u32::from_be_bytes(*word))
}

fn bytes_of(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}
