//! Applying access changes to feeds. See rules 10 and 12 of the [replica](super::super).

use std::collections::BTreeSet;

use aether_core::{PublicKey, Time};

use super::{Event, SpaceLog};
use crate::{
    log::proto::{
        access::{Access, FeedAdmission, FeedStatus, Pinned},
        entry::{AccessOp, Authority, Checked, Entry, Header},
        feed::{Placed, Shape},
        frontier,
        id::{EntryId, FeedId},
        rows::Base,
        space::Role,
    },
    replication::proto::replica::types::Fault,
};

/// Maximum number of received credentials that no entry has needed yet.
const MAX_CREDENTIALS: usize = 256;

/// What a member may do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rights {
    pub(crate) role: Option<Role>,
    /// The role in its best grant, which is none for a keeper.
    pub(crate) given: Option<Role>,
    pub(crate) person: Option<PublicKey>,
}

impl Rights {
    pub(crate) fn of(member: &PublicKey, access: &Access) -> Self {
        let role = access.role_of(member);
        let best = access.grants(member).max_by_key(|grant| grant.role);
        let (given, person) = best.map_or((role, None), |grant| (grant.role, grant.person));
        Self { role, given, person }
    }

    pub(crate) fn exceeds(&self, other: &Self) -> bool {
        (self.role, self.given) > (other.role, other.given)
    }
}

impl<B: Base> SpaceLog<B> {
    /// Loads the stored access operations and enforces the result, which usually changes nothing.
    pub(crate) fn load_access(&mut self) -> Result<(), B::Error> {
        self.await_seen(Time::ZERO, self.store.checkpoints().is_unswept());
        let headers: Vec<Checked<Header>> = self.store.operations().collect::<Result<_, _>>()?;
        let mut members = BTreeSet::new();
        for header in headers {
            let Some(known) = self.store.known(&header.feed()) else { continue };
            let authority = known.authority();
            // These operations were within the limits when they were stored, so inserting them
            // can't fail.
            members.extend(self.access.insert(&header, authority).unwrap_or_default());
        }
        for known in self.store.catalog().feeds() {
            if !known.feed().tips().is_empty() {
                self.incarnations.insert(known.id(), known.authority());
            }
            if let Shape::Pinned(_) = known.feed().shape() {
                members.insert(known.id().author);
            }
        }
        self.enforce_access(members)
    }

    /// Enforces access control on these members' feeds, and on all members affected in turn.
    pub(super) fn enforce_access(
        &mut self,
        mut members: BTreeSet<PublicKey>,
    ) -> Result<(), B::Error> {
        let is_changed = !members.is_empty();
        while let Some(member) = members.pop_first() {
            for pin in self.access.held(&member).collect::<Vec<_>>() {
                if !self.store.holds(&pin)? {
                    members.extend(self.access.release(&pin));
                }
            }
            members.extend(self.retain_pinned(&member)?);
            for pending in self.access.pending(&member) {
                if let Some(operations) = self.store.operations_to(&pending.pin)? {
                    members.extend(self.access.hold(&pending.pin, operations));
                }
            }
            members.extend(self.hold_kept(member)?);
            for feed in self.store.catalog().of(&member).collect::<Vec<_>>() {
                members.extend(self.apply_status(feed)?);
            }
            self.await_pins(&member)?;
        }
        if is_changed {
            self.has_new_readers = true;
            self.events.push(Event::AccessChanged);
        }
        self.store.activate_keys(&self.access, is_changed && self.genesis.is_private())
    }

    /// Recomputes which pinned chains of a member's feeds are still missing, and drops the staged
    /// entries of chains that are no longer needed.
    fn await_pins(&mut self, member: &PublicKey) -> Result<(), B::Error> {
        let is_members = |pin: &&EntryId| pin.feed.author == *member;
        let before: BTreeSet<EntryId> = self.awaited.iter().filter(is_members).copied().collect();
        self.awaited.retain(|pin| pin.feed.author != *member);
        let pending = self.wanted_pins(member).into_iter().map(|pending| pending.pin);
        let kept = self.access.missing_kept(*member).into_iter().filter(|tip| {
            self.store
                .known(&tip.entry.feed)
                .is_some_and(|known| known.authority() == tip.authority)
        });
        let pins = pending.chain(kept.map(|tip| tip.entry));
        self.awaited.extend(pins.map(|pin| self.store.resolve(&pin)));
        let mut feeds: BTreeSet<FeedId> = before.iter().map(|pin| pin.feed).collect();
        feeds.retain(|feed| !self.awaited.iter().any(|pin| pin.feed == *feed));
        for feed in feeds {
            self.store.unstage(&feed)?;
            self.staging.retain(|entry, _| entry.feed != feed);
        }
        Ok(())
    }

    /// Applies a feed's access status to the store. Returns the members affected in turn.
    fn apply_status(&mut self, feed: FeedId) -> Result<BTreeSet<PublicKey>, B::Error> {
        let Some(known) = self.store.known(&feed) else { return Ok(BTreeSet::new()) };
        let (authority, is_pinned) = (known.authority(), self.pinned.get(&feed));
        let is_open = matches!(known.feed().shape(), Shape::Open(_));
        let is_empty = known.feed().tips().is_empty();
        let gone = match self.access.standing(feed, authority) {
            FeedStatus::Void(_) if is_open && is_empty => return Ok(BTreeSet::new()),
            FeedStatus::Open if is_open => return self.restore_trashed(feed),
            FeedStatus::Pinned(pinned) if is_pinned == Some(&pinned) => return Ok(BTreeSet::new()),
            FeedStatus::Open => {
                self.pinned.remove(&feed);
                self.store.open_again(&feed)?
            }
            _ if self.deferred.is_some() => {
                self.deferred.get_or_insert_default().insert(feed);
                return Ok(BTreeSet::new());
            }
            FeedStatus::Void(_) => {
                self.pinned.remove(&feed);
                self.incarnations.remove(feed, authority);
                self.store.void(&feed)?
            }
            FeedStatus::Pinned(pinned) => self.pin(feed, authority, pinned)?,
        };
        self.on_status_applied(feed);
        let (dormant, woken) = self.store.mark_dormant(&feed, self.pinned.get(&feed))?;
        let mut members: BTreeSet<PublicKey> =
            gone.iter().chain(&dormant).flat_map(|id| self.access.remove(id)).collect();
        for header in woken {
            members.extend(self.access.insert(&header, authority).unwrap_or_default());
        }
        members.extend(self.restore_trashed(feed)?);
        Ok(members)
    }

    /// Cuts a feed to its pinned chains. Returns the dropped entries that had access operations.
    fn pin(
        &mut self,
        feed: FeedId,
        authority: Authority,
        pinned: Pinned,
    ) -> Result<Vec<EntryId>, B::Error> {
        let (gone, is_forked_anew) = self.store.pin(&feed, &pinned)?;
        if pinned.tips().is_empty() {
            self.incarnations.remove(feed, authority);
        } else {
            self.incarnations.insert(feed, authority);
        }
        self.pinned.insert(feed, pinned);
        if is_forked_anew {
            self.on_fork(feed);
        }
        Ok(gone)
    }

    /// Updates access control after an entry was placed and possibly evicted others.
    pub(super) fn on_placed(
        &mut self,
        now: Time,
        entry: &Entry,
        authority: Authority,
        placed: &Placed,
        gone: &[EntryId],
    ) -> Result<(), B::Error> {
        let header = entry.header();
        self.note_evicted_removals(gone);
        let mut members: BTreeSet<PublicKey> =
            gone.iter().flat_map(|id| self.access.remove(id)).collect();
        if let Some(operation) = header.access() {
            // The admission check already confirmed that the operation is within the limits.
            members.extend(self.access.insert(header, authority).unwrap_or_default());
            if let AccessOp::Discard { feed, runs } = operation
                && self.store.discard(*feed, runs)?
            {
                self.upkeep.on_discard(now);
                let time = header.time().wall();
                self.store.empty_trash(|_, trashed| trashed.was_reported_before(time))?;
            }
        }
        let author = header.author();
        let may_lose = placed.evicted().is_some() && self.access.held(&author).next().is_some();
        if may_lose || self.awaited.contains(&header.id()) {
            members.insert(author);
        }
        if header.number() == 1
            && let FeedAdmission::Instead(other) =
                self.incarnations.insert(header.feed(), authority)
        {
            let gone = self.store.void(&other)?;
            members.extend(gone.iter().flat_map(|id| self.access.remove(id)));
            members.insert(author);
            self.on_status_applied(other);
        }
        self.enforce_access(members)
    }

    /// Restarts a feed because an authentic first header states an authority that takes precedence.
    pub(super) fn restart_feed(
        &mut self,
        feed: FeedId,
        authority: Authority,
    ) -> Result<(), B::Error> {
        let members = self.reset(feed, authority)?;
        self.enforce_access(members)
    }

    /// Empties a feed, and gives it another authority. Returns the affected members.
    pub(super) fn reset(
        &mut self,
        feed: FeedId,
        authority: Authority,
    ) -> Result<BTreeSet<PublicKey>, B::Error> {
        let Some(known) = self.store.known(&feed) else { return Ok(BTreeSet::new()) };
        self.incarnations.remove(feed, known.authority());
        self.pinned.remove(&feed);
        let gone = self.store.void(&feed)?;
        self.store.write_by(&feed, authority)?;
        self.news.feeds.insert(feed);
        let mut members = BTreeSet::from([feed.author]);
        members.extend(gone.iter().flat_map(|id| self.access.remove(id)));
        // Dropping the feed also dropped its pinned chains.
        let held: Vec<_> = self.access.held(&feed.author).filter(|pin| pin.feed == feed).collect();
        members.extend(held.iter().flat_map(|pin| self.access.release(pin)));
        Ok(members)
    }

    /// Returns whether a cited entry need not be waited for, and the credential that proves this,
    /// if one was needed.
    pub(super) fn is_settled(&self, cited: &EntryId) -> Result<(bool, Option<Header>), B::Error> {
        let is_held = self.store.is_below(cited)
            || self.is_overdue(cited)
            || self.store.position(cited)?.is_some();
        if frontier::is_settled(cited, is_held, self.store.evidence(&cited.feed)) {
            return Ok((true, None));
        }
        if let Some(known) = self.store.known(&cited.feed) {
            return Ok((self.is_feed_closed(cited.feed, known.authority()), None));
        }
        if let Some(bytes) = self.store.credential(&cited.feed)? {
            let authority = Header::decode(&bytes).ok().and_then(|header| header.authority());
            return Ok((authority.is_some_and(|by| self.is_feed_closed(cited.feed, by)), None));
        }
        let shown = self.credentials.get(&cited.feed);
        let by = shown.and_then(Header::authority);
        let is_out = by.is_some_and(|by| self.is_feed_closed(cited.feed, by));
        Ok((is_out, shown.filter(|_| is_out).cloned()))
    }

    /// Whether a feed will retain no further entries: rule 2 of [frontiers](frontier).
    fn is_feed_closed(&self, feed: FeedId, authority: Authority) -> bool {
        match self.access.standing(feed, authority) {
            FeedStatus::Void(_) | FeedStatus::Pinned(_) => true,
            FeedStatus::Open => self.incarnations.judge(feed, authority) == FeedAdmission::Surplus,
        }
    }

    /// Handles a peer's credential for a feed that no replica retains any more.
    pub(crate) fn on_credential(&mut self, header: &[u8]) -> Result<(), Fault> {
        let header = Header::decode(header).map_err(|_| Fault::Malformed)?;
        if header.space() != self.space || header.number() != 1 {
            return Err(Fault::Malformed);
        }
        self.cache_credential(header);
        Ok(())
    }

    /// Caches the credential of an unknown feed. It is verified when an entry needs it.
    pub(super) fn cache_credential(&mut self, header: Header) {
        let is_known = self.store.known(&header.feed()).is_some();
        if header.number() > 1 || is_known || !header.fits_mode(&self.genesis) {
            return;
        }
        if self.credentials.len() >= MAX_CREDENTIALS {
            self.credentials.clear();
        }
        self.credentials.insert(header.feed(), header);
    }

    /// Records that access control has changed a feed.
    fn on_status_applied(&mut self, feed: FeedId) {
        self.news.feeds.insert(feed);
        if !self.is_open(&feed) {
            self.events.push(Event::Closed(feed));
        }
    }

    /// Call this before access control forgets the evicted entries.
    pub(super) fn note_evicted_removals(&mut self, gone: &[EntryId]) {
        for id in gone {
            if let Some(member) = self.access.removed_in(id) {
                let rights = Rights::of(&member, &self.access);
                self.events.push(Event::RemovalEvicted { feed: id.feed, member, rights });
            }
        }
    }
}
