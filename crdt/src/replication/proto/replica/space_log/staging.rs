//! Getting back chains that aren't retained, from peers or the trash: rules 13 and 14 of the
//! [replica](super::super).

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;

use super::SpaceLog;
use crate::{
    log::proto::{
        access::{FeedStatus, Pending},
        entry::{Authority, Header},
        feed::Shape,
        id::{EntryId, FeedId, Position},
        rows::Base,
        store::Staged,
    },
    replication::proto::{
        replica::types::{Fault, IngestError, Intake},
        sync::{Message, Row},
    },
};

/// Maximum number of chains requested from one peer at a time.
const MAX_REQUESTS: usize = 16;

/// The state of fetching a pinned chain, stored under the next expected entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChainFetch {
    /// The chain's tip.
    pin: EntryId,
    /// The expected entry's staged child, if any.
    above: Option<EntryId>,
}

impl<B: Base> SpaceLog<B> {
    /// Returns the requests for pinned chains that normal sync won't deliver, to a peer whose rows
    /// for those feeds differ.
    pub(crate) fn request_chains(
        &mut self,
        ours: &BTreeMap<FeedId, Row>,
        theirs: &BTreeMap<FeedId, Row>,
    ) -> Result<Vec<Message>, B::Error> {
        let differs = |pin: &&EntryId| {
            let theirs = theirs.get(&pin.feed).filter(|row| !row.is_empty());
            theirs.is_some_and(|theirs| ours.get(&pin.feed) != Some(theirs))
        };
        let pins: Vec<EntryId> = self.awaited.iter().filter(differs).copied().collect();
        let mut requests = Vec::new();
        for pin in pins {
            let Some(floor) = self.floor(&pin.feed) else { continue };
            let Staged::Awaits { next, above } = self.store.staged_to(pin)? else {
                self.enforce_access([pin.feed.author].into())?;
                continue;
            };
            self.staging.insert(next, ChainFetch { pin, above });
            requests.push(Message::Ask { entry: next.into(), floor });
            if requests.len() == MAX_REQUESTS {
                break;
            }
        }
        Ok(requests)
    }

    /// Returns the entry number up to which all branches of a feed match the retained entries.
    /// Returns `None` if normal sync will deliver the pinned chain, because the feed is neither
    /// forked nor truncated by another removal.
    fn floor(&self, feed: &FeedId) -> Option<u64> {
        let known = self.store.known(feed)?.feed();
        let fork = known.evidence().map(|evidence| evidence.number().saturating_sub(1));
        if fork.is_none() && matches!(known.shape(), Shape::Open(_)) {
            return None;
        }
        let kept = known.tips().into_iter().map(|tip| tip.number).min().unwrap_or(0);
        Some(fork.map_or(kept, |fork| fork.min(kept)))
    }

    /// Stages the next expected entry of a chain.
    pub(super) fn stage(
        &mut self,
        header: Header,
        payload: Vec<u8>,
    ) -> Result<Intake, IngestError<B::Error>> {
        let id = header.id();
        let Some(ChainFetch { pin, above }) = self.staging.get(&id).copied() else {
            return Ok(Intake::Rejected);
        };
        let Some(known) = self.store.known(&id.feed) else { return Ok(Intake::Rejected) };
        let authority = known.authority();
        let child = match above {
            Some(above) => self.store.staged(&above).map_err(IngestError::Rows)?,
            None => None,
        };
        // A Byzantine admin may pin an invalid chain, which no replica then retains.
        let child = child.filter(|child| child.header().parent() == Some(id));
        let follows = child.is_none_or(|child| child.header().follows(&header).is_ok());
        let is_first = header.number() > 1 || header.authority() == Some(authority);
        let fits = header.fits(&self.genesis, authority).is_ok();
        let is_fit = follows && is_first && fits && self.is_admitted(&header, authority);
        if !is_fit || self.is_payload_missing(&header, &payload) {
            return Ok(Intake::Rejected);
        }
        let header = header.verify().map_err(|_| Fault::Forged)?;
        let entry = self.assemble(header, payload)?;
        self.store.stage(&entry).map_err(IngestError::Rows)?;
        self.staging.remove(&id);
        // The entries from here up to the pinned one are already staged, so check only the
        // ancestors.
        match self.store.staged_to(id).map_err(IngestError::Rows)? {
            Staged::Awaits { next, above } => {
                self.staging.insert(next, ChainFetch { pin, above });
            }
            Staged::Whole => {
                self.enforce_access([pin.feed.author].into()).map_err(IngestError::Rows)?
            }
        }
        Ok(Intake::Staged)
    }

    /// Returns the missing pins of the removals that apply to a member's feeds.
    pub(super) fn wanted_pins(&self, member: &PublicKey) -> Vec<Pending> {
        let mut pending = self.access.pending(member);
        pending.retain(|Pending { pin, removal }| {
            self.store.known(&pin.feed).map(|known| known.authority()).is_none_or(|authority| {
                let status = self.access.standing_without_keeps(pin.feed, authority);
                self.access.is_about(*removal, pin.feed, authority)
                    && !matches!(status, FeedStatus::Void(_))
            })
        });
        pending
    }

    /// Retains the staged chains that a removal pins in one of a member's feeds, once all of them
    /// are whole. Returns the affected members.
    pub(super) fn retain_pinned(
        &mut self,
        member: &PublicKey,
    ) -> Result<BTreeSet<PublicKey>, B::Error> {
        let mut wanted: BTreeMap<_, Vec<EntryId>> = BTreeMap::new();
        for Pending { pin, removal } in self.wanted_pins(member) {
            wanted.entry((pin.feed, removal)).or_default().push(pin);
        }
        let mut members = BTreeSet::new();
        for ((feed, _), pins) in wanted {
            let Some(authority) = self.store.known(&feed).map(|known| known.authority()) else {
                continue;
            };
            let mut are_whole = true;
            for pin in &pins {
                are_whole = are_whole && self.is_whole(*pin, authority)?;
            }
            for pin in pins.iter().filter(|_| are_whole) {
                members.extend(self.retain_chain(pin, authority)?);
            }
        }
        Ok(members)
    }

    /// Whether an entry and its ancestors are retained or staged, and written under `authority`.
    pub(super) fn is_whole(&self, pin: EntryId, authority: Authority) -> Result<bool, B::Error> {
        let mut id = self.store.resolve(&pin);
        while self.store.position(&id)?.is_none() {
            let Some(entry) = self.store.staged(&id)? else { return Ok(false) };
            let Some(parent) = self.store.parent_of(entry.header()) else {
                return Ok(entry.header().authority() == Some(authority));
            };
            id = parent;
        }
        Ok(true)
    }

    /// Retains a whole chain. The feed's status must be applied next. Returns the affected members.
    pub(super) fn retain_chain(
        &mut self,
        tip: &EntryId,
        authority: Authority,
    ) -> Result<BTreeSet<PublicKey>, B::Error> {
        let before = self.store.last();
        let mut members = BTreeSet::new();
        for header in self.store.adopt(tip, authority)? {
            // An operation that doesn't fit is one that only a keep retains.
            members.extend(self.access.insert(&header, authority).unwrap_or_default());
        }
        if self.store.last() > before {
            self.announce();
        }
        self.notify_stored(before)?;
        Ok(members)
    }

    /// Restores the trashed entries of a feed, if it is open again. Returns the affected members.
    pub(super) fn restore_trashed(
        &mut self,
        feed: FeedId,
    ) -> Result<BTreeSet<PublicKey>, B::Error> {
        let mut members = BTreeSet::new();
        if !self.store.trash().has(&feed) || !self.is_open(&feed) {
            return Ok(members);
        }
        for id in self.store.trashed(&feed)? {
            let Some(entry) = self.store.staged(&id)? else { continue };
            let Some(authority) = self.store.known(&feed).map(|known| known.authority()) else {
                continue;
            };
            let header = entry.header();
            if header.authority().is_some_and(|stated| stated != authority)
                || !self.is_admitted(header, authority)
            {
                continue;
            }
            let taken = self.store.take(&entry, authority)?;
            self.note_taken(header, &taken);
            if !taken.placed.is_kept() {
                continue;
            }
            self.store.forget_staged(&id)?;
            self.incarnations.insert(feed, authority);
            self.announce();
            if self.awaited.contains(&id) {
                members.insert(feed.author);
            }
            members.extend(taken.gone.iter().flat_map(|id| self.access.remove(id)));
            members.extend(self.access.insert(header, authority).unwrap_or_default());
        }
        Ok(members)
    }

    /// Notifies readers of the entries stored after a position.
    fn notify_stored(&mut self, after: Position) -> Result<(), B::Error> {
        let rows = self.store.order(after).collect::<Result<Vec<_>, _>>()?;
        for (position, local, tip) in rows {
            let feed = self.store.catalog().at(local).id();
            let id = EntryId { feed, number: tip.number, hash: tip.hash };
            self.news.held.push((id, position));
        }
        Ok(())
    }
}
