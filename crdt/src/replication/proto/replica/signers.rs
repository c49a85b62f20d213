//! This node's signing keys, and the feeds that they extend. See rule 2 of the [module](super).

use std::{collections::BTreeMap, mem};

use aether_core::{PublicKey, SecretKey};

use super::{
    Keys,
    commits::Synced,
    space_log::{Rights, SpaceLog},
};
use crate::{
    log::proto::{
        entry::Header,
        id::{EntryId, FeedId},
        rows::Base,
        time::{Hybrid, Wall},
    },
    replication::proto::sync::Row,
};

/// A local signing key and the feed that it appends to.
#[derive(Clone, Debug)]
struct Signer {
    key: SecretKey,
    feed: Option<FeedId>,
    /// Whether the key has signed an entry since the replica was opened.
    has_written: bool,
    /// The timestamp of the feed's last entry.
    last: Option<Hybrid>,
}

impl Signer {
    const fn new(key: SecretKey, feed: Option<FeedId>) -> Self {
        Self { key, feed, has_written: false, last: None }
    }

    /// Retires the feed, so that the next entry starts a new one.
    const fn retire_feed(&mut self) {
        self.feed = None;
        self.last = None;
    }
}

/// This node's own key, and an owner's key if it has one.
#[derive(Clone, Debug)]
pub(super) struct Signers {
    own: Signer,
    /// The signer for access changes.
    owner: Option<Signer>,
    /// The last entry that was signed with a [borrowed](Self::borrow) owner's key, and its time.
    borrowed: Option<(EntryId, Hybrid)>,
    /// The last entry of the feed that has only this node's removals, and its time.
    removals: Option<(EntryId, Hybrid)>,
    /// The latest timestamp that this node ever wrote.
    latest: Option<Hybrid>,
    /// The last entry of each feed that the current input has signed.
    signed: BTreeMap<FeedId, EntryId>,
    has_retired_own: bool,
    outrun: Vec<FeedId>,
    /// The members whose removal by this node a fork has just evicted, with their rights before.
    lost_removals: BTreeMap<PublicKey, Rights>,
}

impl Signers {
    /// Continues each feed that still ends with one of the `last` entries that this node signed.
    pub(super) fn new<B: Base>(
        keys: Keys,
        last: impl IntoIterator<Item = EntryId>,
        log: &SpaceLog<B>,
    ) -> Self {
        let last = last.into_iter().filter(|id| log.ends_with(id));
        let feeds: BTreeMap<_, _> = last.map(|id| (id.feed.author, id.feed)).collect();
        let signer = |key: SecretKey| {
            let feed = feeds.get(&key.public()).copied();
            Signer::new(key, feed)
        };
        Self {
            own: signer(keys.own),
            owner: keys.owner.filter(|key| log.genesis().is_owner(&key.public())).map(signer),
            borrowed: None,
            removals: None,
            latest: None,
            signed: BTreeMap::new(),
            has_retired_own: false,
            outrun: Vec::new(),
            lost_removals: BTreeMap::new(),
        }
    }

    /// Loads the time of this node's last write, in any incarnation.
    pub(super) fn load_times<B: Base>(
        &mut self,
        log: &SpaceLog<B>,
        synced: &Synced,
    ) -> Result<(), B::Error> {
        for feed in self.tops(synced).into_keys() {
            self.latest = self.latest.max(last_time(log, feed)?);
        }
        for signer in self.all_mut() {
            signer.last = signer.feed.map_or(Ok(None), |feed| last_time(log, feed))?;
        }
        Ok(())
    }

    fn all(&self) -> impl Iterator<Item = &Signer> {
        self.owner.iter().chain([&self.own])
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Signer> {
        self.owner.iter_mut().chain([&mut self.own])
    }

    pub(super) const fn key(&self) -> &SecretKey {
        &self.own.key
    }

    pub(super) fn me(&self) -> PublicKey {
        self.own.key.public()
    }

    /// Returns the local feed, if it has begun.
    pub(super) const fn feed(&self) -> Option<FeedId> {
        self.own.feed
    }

    pub(super) const fn owns(&self) -> bool {
        self.owner.is_some()
    }

    pub(super) fn owner(&self) -> Option<&SecretKey> {
        self.owner.as_ref().map(|owner| &owner.key)
    }

    /// Returns the keys that this node can sign with now.
    pub(super) fn keys(&self) -> impl Iterator<Item = PublicKey> {
        self.all().map(|signer| signer.key.public())
    }

    /// Returns this node's key, and the owner's key that it has or has borrowed.
    fn authors(&self) -> impl Iterator<Item = PublicKey> {
        let owner = self.owner.as_ref().map(|owner| owner.key.public());
        let borrowed = self.borrowed.map(|(last, _)| last.feed.author);
        [self.me()].into_iter().chain(owner.or(borrowed))
    }

    pub(super) fn signs_for(&self, feed: &FeedId) -> bool {
        self.authors().any(|author| author == feed.author)
    }

    /// Whether this node would sign the feed's next entry.
    pub(super) fn continues(&self, feed: &FeedId) -> bool {
        self.all().any(|signer| signer.feed == Some(*feed))
    }

    /// Returns the highest synced number of each feed that this node's keys signed.
    pub(super) fn tops(&self, synced: &Synced) -> BTreeMap<FeedId, u64> {
        let rows = self.authors().flat_map(|author| {
            let first = FeedId { author, incarnation: 0 };
            synced.rows().range(first..=FeedId { author, incarnation: u64::MAX })
        });
        rows.map(|(feed, row)| (*feed, row.top())).collect()
    }

    /// Returns the time of this node's latest entry, if peers with this clock wouldn't take it.
    pub(super) fn postdated(&self, wall: Wall) -> Option<Hybrid> {
        self.latest.filter(|latest| !latest.is_due(wall))
    }

    /// Returns the local feed. If there is none, `start` names it.
    pub(super) fn own_feed(&mut self, start: impl FnOnce(PublicKey) -> FeedId) -> FeedId {
        *self.own.feed.get_or_insert_with(|| start(self.own.key.public()))
    }

    /// Returns the feed of the owner's key, likewise.
    pub(super) fn owners_feed(
        &mut self,
        start: impl FnOnce(PublicKey) -> FeedId,
    ) -> Option<FeedId> {
        let owner = self.owner.as_mut()?;
        Some(*owner.feed.get_or_insert_with(|| start(owner.key.public())))
    }

    /// Returns the owner's key, if it extends this feed.
    pub(super) fn owners_key(&self, feed: FeedId) -> Option<&SecretKey> {
        self.owner.as_ref().filter(|owner| owner.feed == Some(feed)).map(|owner| &owner.key)
    }

    pub(super) fn on_signed(&mut self, header: &Header) {
        let time = Some(header.time());
        self.signed.insert(header.feed(), header.id());
        self.latest = self.latest.max(time);
        for signer in self.all_mut().filter(|signer| signer.key.public() == header.author()) {
            signer.has_written = true;
            if signer.feed == Some(header.feed()) {
                signer.last = time;
            }
        }
    }

    /// Returns the feed that has only this node's removals, if it can go on.
    pub(super) fn removals_feed<B: Base>(&self, wall: Wall, log: &SpaceLog<B>) -> Option<FeedId> {
        let (last, time) = self.removals?;
        (time.is_due(wall) && log.ends_with(&last) && log.is_open(&last.feed)).then_some(last.feed)
    }

    pub(super) fn on_removal_signed(&mut self, header: &Header) {
        self.removals = Some((header.id(), header.time()));
        self.latest = self.latest.max(Some(header.time()));
    }

    /// Retires the local feed, so that the next entry starts a new one.
    pub(super) const fn retire_own(&mut self) {
        self.own.retire_feed();
        self.has_retired_own = true;
    }

    /// Stops extending a feed.
    pub(super) fn retire(&mut self, feed: FeedId) {
        if self.own.feed == Some(feed) {
            self.retire_own();
        }
        if let Some(owner) = self.owner.as_mut().filter(|owner| owner.feed == Some(feed)) {
            owner.retire_feed();
        }
    }

    /// Retires a feed because another node has more of it, or because it is forked.
    pub(super) fn retire_stale(&mut self, feed: FeedId) {
        if self.continues(&feed) {
            self.retire(feed);
            self.outrun.push(feed);
        }
    }

    /// Retires the feeds of which a peer has more entries than this node. Skips feeds that were
    /// written since the replica was opened.
    pub(super) fn retire_outrun(&mut self, theirs: &BTreeMap<FeedId, Row>, synced: &Synced) {
        let signers = self.all().filter(|signer| !signer.has_written);
        let is_ahead =
            |feed: &FeedId| theirs.get(feed).is_some_and(|row| row.top() > synced.top(feed));
        let feeds: Vec<_> = signers.filter_map(|signer| signer.feed).filter(is_ahead).collect();
        feeds.into_iter().for_each(|feed| self.retire_stale(feed));
    }

    /// Retires the feeds whose last entries are ahead of this clock.
    pub(super) fn retire_postdated(&mut self, wall: Wall) {
        let is_early = |last: Hybrid| !last.is_due(wall);
        if let Some(owner) = self.owner.as_mut().filter(|owner| owner.last.is_some_and(is_early)) {
            owner.retire_feed();
        }
        if self.own.last.is_some_and(is_early) {
            self.retire_own();
        }
    }

    pub(super) fn on_removal_evicted(&mut self, feed: FeedId, member: PublicKey, rights: Rights) {
        if self.signs_for(&feed) {
            self.lost_removals.entry(member).or_insert(rights);
            self.retire_stale(feed);
        }
    }

    /// Signs with an owner's key until it is [given back](Self::give_back). Returns `false` if the
    /// key is no owner's, or isn't needed.
    pub(super) fn borrow<B: Base>(
        &mut self,
        key: &SecretKey,
        wall: Wall,
        log: &SpaceLog<B>,
    ) -> bool {
        if self.owns() || !log.genesis().is_owner(&key.public()) {
            return false;
        }
        let last = self.borrowed.filter(|(last, time)| {
            last.feed.author == key.public() && time.is_due(wall) && log.ends_with(last)
        });
        self.owner = Some(Signer::new(key.clone(), last.map(|(last, _)| last.feed)));
        true
    }

    pub(super) fn give_back<B: Base>(&mut self, log: &SpaceLog<B>) {
        if let Some(Signer { feed: Some(feed), last: Some(time), .. }) = self.owner.take()
            && let Some(tip) = log.store().known(&feed).and_then(|known| known.feed().tips().pop())
        {
            self.borrowed = Some((EntryId { feed, number: tip.number, hash: tip.hash }, time));
        }
    }

    pub(super) fn take_signed(&mut self) -> Vec<EntryId> {
        mem::take(&mut self.signed).into_values().collect()
    }

    /// Whether the local feed was retired since the last call.
    pub(super) fn take_retired(&mut self) -> bool {
        mem::take(&mut self.has_retired_own)
    }

    /// Returns the feeds that were retired as stale since the last call.
    pub(super) fn take_outrun(&mut self) -> Vec<FeedId> {
        mem::take(&mut self.outrun)
    }

    pub(super) fn take_lost_removals(&mut self) -> BTreeMap<PublicKey, Rights> {
        mem::take(&mut self.lost_removals)
    }
}

#[cfg(test)]
impl Signers {
    pub(super) fn secrets(&self) -> Keys {
        Keys {
            own: self.own.key.clone(),
            owner: self.owner.as_ref().map(|owner| owner.key.clone()),
        }
    }
}

/// Returns the timestamp of a feed's last entry.
fn last_time<B: Base>(log: &SpaceLog<B>, feed: FeedId) -> Result<Option<Hybrid>, B::Error> {
    let tips = log.store().known(&feed).map(|known| known.feed().tips()).unwrap_or_default();
    let mut last = None;
    for tip in tips {
        let id = EntryId { feed, number: tip.number, hash: tip.hash };
        last = last.max(log.store().header(&id)?.map(|header| header.time()));
    }
    Ok(last)
}
