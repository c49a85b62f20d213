//! A space's entries and its access control. Each decides what the other holds: access operations
//! are entries, and they say which entries are retained.
//!
//! The log knows neither peers nor this node's keys. What they must learn of a change, it reports
//! as [`Event`]s and [`News`].

mod cards;
mod checkpoints;
mod ingest;
mod keeps;
mod members;
mod staging;
mod upkeep;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use aether_core::{PublicKey, Time};

pub(super) use self::{checkpoints::PageIntake, members::Rights, upkeep::BUDGET};
use self::{staging::ChainFetch, upkeep::Upkeep};
use super::{Config, OpenError};
use crate::log::proto::{
    access::{Access, FeedAdmission, FeedStatus, Incarnations, MAX_INCARNATIONS, Pinned, Refusal},
    entry::{Authority, Checked, ContentKey, Entry, FeedPin, Header},
    feed::Shape,
    id::{EntryId, FeedId, Position, SpaceId},
    rows::{Base, Overlay},
    space::Genesis,
    store::EntryStore,
};

/// A change that matters to this node's next write.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A feed has a new entry.
    Extended(FeedId),
    /// A feed's author may no longer extend it.
    Closed(FeedId),
    /// Somebody's role may have changed.
    AccessChanged,
    /// A fork has evicted a removal from `feed`, which had left `member` these rights.
    RemovalEvicted { feed: FeedId, member: PublicKey, rights: Rights },
}

/// What readers and peers are told once the changes are synced.
#[derive(Clone, Debug, Default)]
pub(super) struct News {
    pub(super) held: Vec<(EntryId, Position)>,
    /// The feeds that changed.
    pub(super) feeds: BTreeSet<FeedId>,
    /// The feeds whose fork evidence changed.
    pub(super) forked: BTreeSet<FeedId>,
    /// Whether there are entries outside the local feed, which is the only one that is pushed.
    pub(super) needs_announcing: bool,
    /// Whether collections changed in ways that the per-entry notifications don't report.
    pub(super) is_rebuilt: bool,
    /// Whether discarded payloads were dropped.
    pub(super) is_dropped: bool,
}

/// The entries of a space, including those that aren't synced yet. See the [module](self).
#[derive(Clone, Debug)]
pub(super) struct SpaceLog<B: Base> {
    genesis: Genesis,
    space: SpaceId,
    max_feeds: usize,
    store: EntryStore<Overlay<B>>,
    access: Access,
    incarnations: Incarnations,
    /// The pins last applied to the feeds of removed authors.
    pinned: BTreeMap<FeedId, Pinned>,
    /// Entries that a removal or a keep names, but that are still missing along with some of their
    /// ancestors.
    awaited: BTreeSet<EntryId>,
    /// The next entry expected for each of those chains.
    staging: BTreeMap<EntryId, ChainFetch>,
    /// Unverified first headers that peers sent for feeds that no replica retains.
    credentials: BTreeMap<FeedId, Header>,
    /// The feeds that access control is about to cut, so that a keep can be signed first. `None`
    /// while the log is loaded, and while they are cut.
    deferred: Option<BTreeSet<FeedId>>,
    /// The last missing entry of each closed feed that was cited, with the feed that cited it.
    cited_revoked: BTreeMap<FeedId, (EntryId, FeedId)>,
    /// The devices that members have lost, each with its person.
    lost: BTreeMap<PublicKey, PublicKey>,
    /// The next entry's header, if the driver has verified it.
    expected: Option<Checked<Header>>,
    checkpoints: checkpoints::Awaited,
    upkeep: Upkeep,
    events: Vec<Event>,
    has_new_readers: bool,
    news: News,
}

impl<B: Base> SpaceLog<B> {
    /// Opens the store. [`load_access`](Self::load_access) must follow.
    pub(super) fn open(
        config: &Config,
        genesis: Genesis,
        base: B,
    ) -> Result<Self, OpenError<B::Error>> {
        let access = Access::new(genesis.clone()).map_err(|_| OpenError::Mode(genesis.mode()))?;
        let store = EntryStore::open(Overlay::new(base)).map_err(OpenError::Rows)?;
        Ok(Self {
            space: genesis.space_id(),
            max_feeds: config.max_feeds,
            access,
            // One author leaves half of a space's feeds to the others.
            incarnations: Incarnations::with_limit(MAX_INCARNATIONS.max(config.max_feeds / 2)),
            pinned: BTreeMap::new(),
            awaited: BTreeSet::new(),
            staging: BTreeMap::new(),
            credentials: BTreeMap::new(),
            deferred: None,
            cited_revoked: BTreeMap::new(),
            lost: cards::read_lost(store.rows()).map_err(OpenError::Rows)?,
            expected: None,
            checkpoints: checkpoints::Awaited::default(),
            upkeep: Upkeep::new(store.is_dropping()),
            events: Vec::new(),
            has_new_readers: false,
            news: News::default(),
            genesis,
            store,
        })
    }

    pub(super) const fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    pub(super) const fn space(&self) -> SpaceId {
        self.space
    }

    pub(super) const fn max_feeds(&self) -> usize {
        self.max_feeds
    }

    pub(super) const fn store(&self) -> &EntryStore<Overlay<B>> {
        &self.store
    }

    /// Returns the store, for changes that leave the retained entries as they are.
    pub(super) const fn store_mut(&mut self) -> &mut EntryStore<Overlay<B>> {
        &mut self.store
    }

    pub(super) const fn access(&self) -> &Access {
        &self.access
    }

    pub(super) const fn incarnations(&self) -> &Incarnations {
        &self.incarnations
    }

    pub(super) fn take_events(&mut self) -> Vec<Event> {
        mem::take(&mut self.events)
    }

    /// Whether [`may_read`](Self::may_read) may have changed since the last call.
    pub(super) fn take_new_readers(&mut self) -> bool {
        mem::take(&mut self.has_new_readers)
    }

    pub(super) const fn news(&self) -> &News {
        &self.news
    }

    pub(super) fn take_news(&mut self) -> News {
        mem::take(&mut self.news)
    }

    /// Has the current changes announced to peers.
    pub(super) const fn announce(&mut self) {
        self.news.needs_announcing = true;
    }

    /// Starts to use the keys that have arrived, if their grounds are met.
    pub(super) fn activate_keys(&mut self) -> Result<(), B::Error> {
        self.store.activate_keys(&self.access, false)
    }

    /// Whether this node passes a key on.
    pub(super) fn may_share(&mut self, key: &ContentKey) -> Result<bool, B::Error> {
        self.store.keyring_mut().may_share(key, &self.access)
    }

    /// Returns when [`maintain`](Self::maintain) has work.
    pub(super) fn due(&self) -> Option<Time> {
        self.upkeep.due(&self.store).into_iter().chain(self.patience_ends()).min()
    }

    /// Opens locked entries, drops discarded payloads and rebuilds collections, a step at a time.
    pub(super) fn maintain(&mut self, now: Time) -> Result<(), B::Error> {
        self.upkeep.run(now, &mut self.store, &mut self.news)
    }

    /// Notes that this replica has all entries of a peer.
    pub(super) fn on_caught_up(&mut self, now: Time) {
        self.upkeep.end_grace(now);
    }

    /// Whether a feed can continue after an entry: it is the last one, and the feed isn't forked.
    pub(super) fn ends_with(&self, last: &EntryId) -> bool {
        let Some(feed) = self.store.known(&last.feed).map(|known| known.feed()) else {
            return false;
        };
        let is_open = matches!(feed.shape(), Shape::Open(_));
        let is_last = matches!(feed.tips()[..], [tip] if tip.hash == last.hash);
        is_open && is_last && feed.evidence().is_none() && !self.store.lacks_survivors(&last.feed)
    }

    /// A private space neither takes nor sends a plaintext.
    pub(super) fn has_allowed_form(&self, entry: &Entry) -> bool {
        !self.genesis.is_private() || entry.is_fit_for_private_space()
    }

    /// Whether the feed limit is reached, so that this feed is rejected as a new one.
    pub(super) fn lacks_room_for(&self, feed: &FeedId) -> bool {
        self.store.known(feed).is_none() && self.store.catalog().feeds().len() >= self.max_feeds
    }

    /// Whether access control admits an entry, given the operations known here.
    pub(super) fn is_admitted(&self, header: &Header, authority: Authority) -> bool {
        match self.access.admit(header, authority) {
            Ok(()) => {}
            Err(Refusal::Void(_) | Refusal::Beyond { .. } | Refusal::Full(_)) => return false,
        }
        header.number() > 1
            || self.incarnations.judge(header.feed(), authority) != FeedAdmission::Surplus
    }

    /// Returns a feed's authority. If the header states a different one than the stored feed, rule
    /// 12 decides.
    pub(super) fn authority_of(&self, header: &Header) -> Option<Authority> {
        // An empty feed may start under any authority: peers may never have seen its old header.
        let known = self.store.known(&header.feed());
        let known = known.filter(|known| !known.feed().tips().is_empty());
        let known = known.map(|known| known.authority());
        if let Some(kept) = self.kept_authority(header.feed(), [known, header.authority()]) {
            return Some(kept);
        }
        match (known, header.authority()) {
            (Some(known), Some(stated)) if known != stated => {
                self.access.authority_of(header.feed(), [known, stated]).or(Some(known))
            }
            (known, stated) => known.or(stated),
        }
    }

    /// Whether a peer may read the space.
    pub(super) fn may_read(&self, peer: &PublicKey) -> bool {
        let is_member = || self.access.role_of(peer).is_some() && !self.is_lost(peer);
        !self.genesis.mode().restricts_reading() || is_member()
    }

    /// Returns the retained tips of all of a member's feeds.
    pub(super) fn tips_of(&self, member: &PublicKey) -> Vec<FeedPin> {
        let feeds = self.store.catalog().of(member).filter_map(|feed| self.store.known(&feed));
        let pins = feeds.flat_map(|known| {
            let incarnation = known.id().incarnation;
            let tips = known.feed().tips().into_iter();
            tips.map(move |tip| FeedPin { incarnation, number: tip.number, hash: tip.hash })
        });
        pins.collect()
    }

    /// Whether a feed is known, and its author may extend it.
    pub(super) fn is_open(&self, feed: &FeedId) -> bool {
        let status = |authority| self.access.standing(*feed, authority);
        self.store.known(feed).is_some_and(|known| status(known.authority()) == FeedStatus::Open)
    }

    /// Records new fork evidence, which is sent to all peers once it is synced.
    fn on_fork(&mut self, feed: FeedId) {
        self.news.feeds.insert(feed);
        self.news.forked.insert(feed);
    }
}

#[cfg(test)]
impl<B: Base> SpaceLog<B> {
    pub(super) const fn set_max_feeds(&mut self, max_feeds: usize) {
        self.max_feeds = max_feeds;
    }

    pub(super) const fn incarnations_mut(&mut self) -> &mut Incarnations {
        &mut self.incarnations
    }

    pub(super) const fn allow_rebuild(&mut self) {
        self.upkeep.allow_rebuild();
    }
}
