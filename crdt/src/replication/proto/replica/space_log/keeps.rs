//! What the log does for keeps and the trash: rule 21 of the [replica](super::super).

use std::{collections::BTreeSet, mem};

use aether_core::PublicKey;

use super::SpaceLog;
use crate::log::proto::{
    access::{FeedStatus, Void},
    entry::{Authority, Entry, Header, KeptTip},
    feed::Shape,
    id::{EntryId, FeedId, Position},
    rows::Base,
    store::TrashedChain,
    time::Wall,
};

/// Maximum number of closed feeds whose cited entries are remembered.
const MAX_CITED: usize = 64;

impl<B: Base> SpaceLog<B> {
    /// From now on, feeds are cut only by [`cut_deferred`](Self::cut_deferred).
    pub(crate) fn defer_cuts(&mut self) {
        self.deferred.get_or_insert_default();
    }

    pub(crate) fn has_deferred(&self) -> bool {
        self.deferred.as_ref().is_some_and(|feeds| !feeds.is_empty())
    }

    /// Returns the tips of the content that counts now, and wouldn't after the deferred cuts.
    /// Leaves out what a removal of `signer` revokes, so that a later grant doesn't undo it.
    pub(crate) fn revocable_tips(&self, signer: PublicKey) -> Result<Vec<KeptTip>, B::Error> {
        let mut tips = Vec::new();
        for known in self.deferred.iter().flatten().filter_map(|feed| self.store.known(feed)) {
            let feed = known.id();
            let authority = known.authority();
            if feed.author == signer && self.access.removals_about(feed, authority).next().is_some()
            {
                continue;
            }
            let pinned = match self.access.standing(feed, authority) {
                FeedStatus::Pinned(pinned) => Some(pinned),
                FeedStatus::Void(Void::Removed { .. } | Void::Grant) => None,
                FeedStatus::Open | FeedStatus::Void(_) => continue,
            };
            let last = self.last_accepted(feed)?;
            let found = self.store.revocable_tips(&feed, pinned.as_ref(), last)?;
            tips.extend(found.into_iter().map(|entry| KeptTip { entry, authority }));
        }
        Ok(tips)
    }

    /// Returns the last position at which this replica took an entry of a feed in good faith. A
    /// pending removal leaves a feed open, and its author could go on for as long as it likes.
    fn last_accepted(&self, feed: FeedId) -> Result<Position, B::Error> {
        let Some(known) = self.store.known(&feed) else { return Ok(Position::ZERO) };
        let mut last = Position::ZERO;
        for tip in known.feed().tips() {
            let id = EntryId { feed, number: tip.number, hash: tip.hash };
            last = last.max(self.store.position(&id)?.unwrap_or(last));
        }
        if matches!(known.feed().shape(), Shape::Open(_)) {
            for removal in self.access.removals_against(feed, known.authority()) {
                last = last.min(self.store.position(&removal)?.unwrap_or(last));
            }
        }
        Ok(last)
    }

    pub(crate) fn cut_deferred(&mut self) -> Result<(), B::Error> {
        let Some(feeds) = self.deferred.take() else { return Ok(()) };
        let outcome = self.enforce_access(feeds.iter().map(|feed| feed.author).collect());
        self.defer_cuts();
        outcome
    }

    /// Returns a feed's authority if a keep names it, given the others that are stated.
    pub(super) fn kept_authority(
        &self,
        feed: FeedId,
        stated: [Option<Authority>; 2],
    ) -> Option<Authority> {
        let mut kept = self.access.kept_in(feed).map(|(tip, _)| tip.authority).peekable();
        kept.peek()?;
        self.access.authority_of(feed, kept.chain(stated.into_iter().flatten()))
    }

    /// Gives a member's kept feeds their authorities, and finds their chains in the store or in the
    /// trash. Returns the members affected in turn.
    pub(super) fn hold_kept(&mut self, member: PublicKey) -> Result<BTreeSet<PublicKey>, B::Error> {
        let mut members = BTreeSet::new();
        for KeptTip { entry, authority } in self.access.missing_kept(member) {
            let feed = entry.feed;
            let known = self.store.known(&feed).map(|known| known.authority());
            if self.kept_authority(feed, [known, None]) != Some(authority) {
                continue;
            }
            match known {
                None if self.lacks_room_for(&feed) => continue,
                None => self.store.begin_feed(feed, authority)?,
                Some(known) if known != authority => members.extend(self.reset(feed, authority)?),
                Some(_) => {}
            }
            if self.is_whole(entry, authority)? {
                members.extend(self.retain_chain(&entry, authority)?);
            }
            if let Some(operations) = self.store.operations_to(&entry)? {
                members.extend(self.access.hold(&entry, operations));
            }
        }
        Ok(members)
    }

    /// Remembers the entries that a new one cites, and that a removal keeps from arriving.
    pub(super) fn note_revoked_citations(&mut self, header: &Header) -> Result<(), B::Error> {
        for cited in header.frontier().iter().filter(|_| self.deferred.is_some()) {
            let is_closed = self.store.known(&cited.feed).is_none_or(|known| {
                matches!(known.feed().shape(), Shape::Pinned(_)) || known.feed().tips().is_empty()
            });
            if is_closed && !self.store.holds(cited)? {
                if self.cited_revoked.len() >= MAX_CITED {
                    self.cited_revoked.pop_first();
                }
                let last = self.cited_revoked.entry(cited.feed).or_insert((*cited, header.feed()));
                *last = (*cited, header.feed()).max(*last);
            }
        }
        Ok(())
    }

    pub(crate) fn has_revoked_citations(&self) -> bool {
        !self.cited_revoked.is_empty()
    }

    pub(crate) fn forget_revoked_citations(&mut self) {
        self.cited_revoked.clear();
    }

    /// Takes the revoked entries that remaining writers have cited, and that are in these chains.
    pub(crate) fn take_revoked_citations(&mut self, chains: &[TrashedChain]) -> Vec<KeptTip> {
        let mut tips = Vec::new();
        for (feed, (entry, citing)) in mem::take(&mut self.cited_revoked) {
            let covers = |tip: &KeptTip| tip.entry.feed == feed && tip.entry.number >= entry.number;
            if !self.is_open(&citing) || self.access.kept_in(feed).any(|(tip, _)| covers(&tip)) {
                continue;
            }
            match chains.iter().find(|chain| covers(&chain.tip)) {
                Some(chain) => tips.push(KeptTip { entry, ..chain.tip }),
                None => _ = self.cited_revoked.insert(feed, (entry, citing)),
            }
        }
        tips
    }

    /// Whether a further keep would let a chain count.
    pub(crate) fn is_restorable(&self, tip: &KeptTip) -> bool {
        let status = self.access.standing_without_keeps(tip.entry.feed, tip.authority);
        matches!(
            status,
            FeedStatus::Pinned(_) | FeedStatus::Void(Void::Removed { .. } | Void::Grant)
        ) && self.access.kept_in(tip.entry.feed).all(|(kept, _)| kept != *tip)
    }

    /// Puts an imported entry in the trash, if it is authentic and only its revocation keeps it
    /// out. A keep may follow in the same archive. Returns whether it is new there.
    pub(crate) fn trash_revoked(
        &mut self,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Result<Option<bool>, B::Error> {
        let Some((entry, authority)) = self.revoked_entry(header, payload)? else {
            return Ok(None);
        };
        let id = entry.header().id();
        if self.store.trash().has(&id.feed) && self.store.staged(&id)?.is_some() {
            return Ok(Some(false));
        }
        self.store.put_in_trash(&entry, authority)?;
        if id.number == 1 {
            self.store.save_trashed_credential(&id.feed)?;
        }
        if self.awaited.contains(&id) {
            self.enforce_access([id.feed.author].into())?;
        }
        Ok(Some(true))
    }

    fn revoked_entry(
        &self,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Result<Option<(Entry, Authority)>, B::Error> {
        let Ok(header) = Header::decode(header) else { return Ok(None) };
        let feed = header.feed();
        let known = self.store.known(&feed).map(|known| known.authority());
        let Some(authority) = known.or(header.authority()) else { return Ok(None) };
        let is_revoked = match self.access.standing_without_keeps(feed, authority) {
            FeedStatus::Pinned(_) | FeedStatus::Void(Void::Removed { .. }) => true,
            // A grant that is missing may yet arrive.
            FeedStatus::Void(Void::Grant) => {
                self.access.removals_against(feed, authority).next().is_some()
            }
            FeedStatus::Open | FeedStatus::Void(_) => false,
        };
        let follows = match self.store.parent_of(&header) {
            _ if self.store.is_below(&header.id()) => false,
            None => header.authority() == Some(authority),
            Some(id) => {
                let staged = self.store.staged(&id)?.map(|parent| parent.header().clone());
                let parent = self.store.header(&id)?.or(staged);
                let is_linked = header.parent() == Some(id);
                parent.is_some_and(|parent| !is_linked || header.follows(&parent).is_ok())
            }
        };
        let is_fit = header.fits(&self.genesis, authority).is_ok()
            && self.access.permits(&header, authority)
            && !self.lacks_room_for(&feed)
            && !self.is_payload_missing(&header, &payload);
        let verified = (is_revoked && follows && is_fit).then(|| header.verify().ok()).flatten();
        let entry = verified.and_then(|header| self.assemble(header, payload).ok());
        Ok(entry.map(|entry| (entry, authority)))
    }

    /// Deletes what has been in the trash for long enough. Entries stay while their removal can
    /// lapse, since those that cite them couldn't be sent without them then.
    pub(crate) fn expire_trash(&mut self, now: Wall) -> Result<(), B::Error> {
        let expired = self.store.trash().feeds().filter(|(_, trashed)| trashed.has_expired(now));
        let expired: BTreeSet<_> =
            expired.map(|(feed, _)| *feed).filter(|feed| !self.may_reopen(feed)).collect();
        self.store.empty_trash(|feed, _| expired.contains(feed))
    }

    /// Whether a feed is closed by a removal that can lapse, which an owner's can't.
    fn may_reopen(&self, feed: &FeedId) -> bool {
        let can_lapse = |removal: &EntryId| !self.genesis.is_owner(&removal.feed.author);
        let status = |authority| self.access.standing_without_keeps(*feed, authority);
        match self.store.known(feed).map(|known| status(known.authority())) {
            Some(FeedStatus::Void(Void::Removed { by })) => can_lapse(&by),
            Some(FeedStatus::Pinned(pinned)) => {
                pinned.removals().iter().all(|pins| can_lapse(&pins.removal))
            }
            _ => false,
        }
    }
}
