//! Fetching pinned chains that aren't retained: rule 13 of the [replica](super::super).

use std::collections::{BTreeMap, BTreeSet};

use aether_core::PublicKey;

use super::SpaceLog;
use crate::{
    log::proto::{
        access::FeedStatus,
        entry::Header,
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
                self.adopt(pin)?;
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
            Staged::Whole => self.adopt(pin).map_err(IngestError::Rows)?,
        }
        Ok(Intake::Staged)
    }

    /// Retains a completely fetched chain, once all chains that the same removal pins in this feed
    /// are complete.
    fn adopt(&mut self, pin: EntryId) -> Result<(), B::Error> {
        let (feed, pending) = (pin.feed, self.access.pending(&pin.feed.author));
        let Some(known) = self.store.known(&feed) else { return Ok(()) };
        let authority = known.authority();
        let is_about = |removal: &EntryId| self.access.is_about(*removal, feed, authority);
        let removals: BTreeSet<EntryId> = pending
            .iter()
            .filter(|of| of.pin == pin)
            .map(|of| of.removal)
            .filter(is_about)
            .collect();
        let mut pins = BTreeSet::new();
        for removal in removals {
            let of_removal = pending.iter().filter(|of| of.removal == removal);
            let all: Vec<EntryId> =
                of_removal.map(|of| of.pin).filter(|pin| pin.feed == feed).collect();
            let mut are_whole = true;
            for pin in &all {
                are_whole &= self.store.staged_to(*pin)? == Staged::Whole;
            }
            if are_whole {
                pins.extend(all);
            }
        }
        let is_void = matches!(self.access.standing(feed, authority), FeedStatus::Void(_));
        if pins.is_empty() || is_void {
            return Ok(());
        }
        let before = self.store.last();
        let mut members = BTreeSet::from([feed.author]);
        for pin in pins {
            for header in self.store.adopt(&pin, authority)? {
                // The admission check already confirmed that the operation is within the limits.
                members.extend(self.access.insert(&header, authority).unwrap_or_default());
            }
        }
        self.enforce_access(members)?;
        self.notify_stored(before)
    }

    /// Restores the entries of a local feed that access control dropped, now that the feed is valid
    /// again. Returns the affected members.
    pub(super) fn restore_set_aside(
        &mut self,
        feed: FeedId,
    ) -> Result<BTreeSet<PublicKey>, B::Error> {
        let mut members = BTreeSet::new();
        for id in self.store.set_aside(&feed)? {
            let Some(entry) = self.store.staged(&id)? else { continue };
            let known = self.store.known(&feed).map(|known| known.authority());
            let Some(authority) = entry.header().authority().or(known) else { continue };
            if self.access.standing(feed, authority) != FeedStatus::Open {
                continue;
            }
            let taken = self.store.take(&entry, authority)?;
            if !taken.placed.is_kept() {
                continue;
            }
            self.store.forget_staged(&id)?;
            self.incarnations.insert(feed, authority);
            self.news.held.extend(taken.position.map(|position| (id, position)));
            self.news.feeds.insert(feed);
            self.announce();
            if self.awaited.contains(&id) {
                members.insert(feed.author);
            }
            members.extend(taken.gone.iter().flat_map(|id| self.access.remove(id)));
            // The operation was within the limits when it was first accepted.
            let inserted = self.access.insert(entry.header(), authority);
            members.extend(inserted.unwrap_or_default());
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
