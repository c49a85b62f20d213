//! Applying access changes to feeds, peers and the local signers. See rules 10 to 12 of the
//! [module](super).

use std::collections::BTreeSet;

use aether_core::{PublicKey, SecretKey, Time};

use super::{
    Replica,
    ingest::IngestError,
    types::{Fault, WriteError},
};
use crate::log::proto::{
    access::{FeedAdmission, FeedStatus, Refusal},
    entry::{AccessOp, Authority, Checked, Draft, Entry, FeedPin, Header},
    feed::{Placed, Shape},
    frontier,
    id::{EntryId, FeedId},
    rows::Base,
    space::Role,
    time::Hybrid,
};

/// Maximum number of received credentials that no entry has needed yet.
const MAX_CREDENTIALS: usize = 256;

/// A local signing key and the feed that it appends to.
#[derive(Clone, Debug)]
pub(super) struct Signer {
    pub(super) key: SecretKey,
    pub(super) feed: Option<FeedId>,
    /// Whether the key has signed an entry since the replica was opened.
    pub(super) has_written: bool,
    /// The timestamp of the feed's last entry.
    pub(super) last: Option<Hybrid>,
}

impl Signer {
    pub(super) const fn new(key: SecretKey, feed: Option<FeedId>) -> Self {
        Self { key, feed, has_written: false, last: None }
    }

    /// Retires the feed, so that the next entry starts a new one.
    pub(super) const fn retire_feed(&mut self) {
        (self.feed, self.last) = (None, None);
    }
}

impl<B: Base> Replica<B> {
    /// Loads the stored access operations and enforces the result, which usually changes nothing.
    pub(super) fn load_access(&mut self) -> Result<(), B::Error> {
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
                if self.store.position(&pin)?.is_none() {
                    members.extend(self.access.release(&pin));
                }
            }
            for pending in self.access.pending(&member) {
                if let Some(operations) = self.store.operations_to(&pending.pin)? {
                    members.extend(self.access.hold(&pending.pin, operations));
                }
            }
            for feed in self.store.catalog().of(&member).collect::<Vec<_>>() {
                members.extend(self.apply_status(feed)?);
            }
            self.await_pins(&member)?;
        }
        if is_changed {
            self.admit_peers();
            self.sealing.on_access_changed();
        }
        self.store.activate_keys(&self.access, is_changed && self.genesis.is_private())
    }

    /// Recomputes which pinned chains of a member's feeds are still missing, and drops the staged
    /// entries of chains that are no longer needed.
    fn await_pins(&mut self, member: &PublicKey) -> Result<(), B::Error> {
        let is_members = |pin: &&EntryId| pin.feed.author == *member;
        let before: BTreeSet<EntryId> = self.awaited.iter().filter(is_members).copied().collect();
        self.awaited.retain(|pin| pin.feed.author != *member);
        let mut pending = self.access.pending(member);
        // Don't fetch a chain for a removal that doesn't apply to the chain's feed.
        pending.retain(|of| {
            let known = self.store.known(&of.pin.feed);
            known.is_none_or(|known| {
                self.access.is_about(of.removal, of.pin.feed, known.authority())
            })
        });
        self.awaited.extend(pending.iter().map(|pending| pending.pin));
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
            FeedStatus::Void(_) => {
                self.pinned.remove(&feed);
                self.incarnations.remove(feed, authority);
                self.store.void(&feed)?
            }
            FeedStatus::Open if is_open => return self.restore_set_aside(feed),
            FeedStatus::Open => {
                self.pinned.remove(&feed);
                self.store.open_again(&feed)?
            }
            FeedStatus::Pinned(pinned) if is_pinned == Some(&pinned) => return Ok(BTreeSet::new()),
            FeedStatus::Pinned(pinned) => {
                let (gone, is_forked_anew) = self.store.pin(&feed, &pinned)?;
                self.pinned.insert(feed, pinned);
                if is_forked_anew {
                    self.on_fork(feed);
                }
                gone
            }
        };
        self.batch.feeds.insert(feed);
        self.retire_if_revoked(feed);
        let mut members: BTreeSet<PublicKey> =
            gone.iter().flat_map(|id| self.access.remove(id)).collect();
        members.extend(self.restore_set_aside(feed)?);
        Ok(members)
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
            if let AccessOp::Discard { feed, runs } = operation {
                self.discard(now, *feed, runs)?;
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
            self.batch.feeds.insert(other);
            self.retire_if_revoked(other);
        }
        self.enforce_access(members)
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
        match (known.map(|known| known.authority()), header.authority()) {
            (Some(known), Some(stated)) if known != stated => {
                self.access.authority_of(header.feed(), [known, stated]).or(Some(known))
            }
            (known, stated) => known.or(stated),
        }
    }

    /// Restarts a feed because an authentic first header states an authority that takes precedence.
    pub(super) fn restart_feed(
        &mut self,
        feed: FeedId,
        authority: Authority,
    ) -> Result<(), B::Error> {
        let Some(known) = self.store.known(&feed) else { return Ok(()) };
        self.incarnations.remove(feed, known.authority());
        self.pinned.remove(&feed);
        let gone = self.store.void(&feed)?;
        self.store.write_by(&feed, authority)?;
        self.batch.feeds.insert(feed);
        // Dropping the feed also dropped its pinned chains, so re-evaluate its author.
        let mut members = BTreeSet::from([feed.author]);
        members.extend(gone.iter().flat_map(|id| self.access.remove(id)));
        self.enforce_access(members)
    }

    /// Returns whether a cited entry need not be waited for, and the credential that proves this,
    /// if one was needed.
    pub(super) fn is_settled(&self, cited: &EntryId) -> Result<(bool, Option<Header>), B::Error> {
        let is_held = self.store.position(cited)?.is_some();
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
    pub(super) fn on_credential(&mut self, header: &[u8]) -> Result<(), IngestError<B::Error>> {
        let header = Header::decode(header).map_err(|_| Fault::Malformed)?;
        if header.space() != self.space || header.number() != 1 {
            return Err(Fault::Malformed.into());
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

    /// Whether a peer may read the space.
    pub(super) fn may_read(&self, peer: &PublicKey) -> bool {
        !self.genesis.mode().restricts_reading() || self.access.role_of(peer).is_some()
    }

    /// Updates the read access of all sessions.
    fn admit_peers(&mut self) {
        for peer in self.sessions.keys().copied().collect::<Vec<_>>() {
            let may_read = self.may_read(&peer);
            if let Some(session) = self.sessions.get_mut(&peer) {
                session.admit(may_read);
            }
        }
    }

    /// Returns this node's role, which is owner if it has an owner's key.
    pub fn own_role(&self) -> Option<Role> {
        let keys = self.owner.iter().chain([&self.own]).map(|signer| signer.key.public());
        keys.filter_map(|key| self.access.role_of(&key)).max()
    }

    /// Whether this node has an owner's key.
    pub const fn owns(&self) -> bool {
        self.owner.is_some()
    }

    /// Retires a local feed if its author may no longer extend it.
    fn retire_if_revoked(&mut self, feed: FeedId) {
        let Some(known) = self.store.known(&feed) else { return };
        if self.access.standing(feed, known.authority()) == FeedStatus::Open {
            return;
        }
        if self.own.feed == Some(feed) {
            self.retire_own();
        }
        if let Some(owner) = self.owner.as_mut().filter(|owner| owner.feed == Some(feed)) {
            owner.retire_feed();
        }
    }

    /// Returns the authority of the local feed, whether existing or new.
    pub(super) fn own_authority(&self, own: FeedId) -> Result<Authority, WriteError> {
        if let Some(known) = self.store.known(&own).filter(|known| !known.feed().tips().is_empty())
        {
            return Ok(known.authority());
        }
        self.access.authority_for(own).ok_or(WriteError::NotGranted)
    }

    pub(super) fn sign_all(
        &mut self,
        now: Time,
        token: u64,
        feed: FeedId,
        operations: Vec<AccessOp>,
    ) -> Result<(), B::Error> {
        let outcome = self.sign_access(now, feed, operations)?;
        self.answer(token, outcome);
        Ok(())
    }

    /// Signs access operations, and returns the last entry.
    pub(super) fn sign_access(
        &mut self,
        now: Time,
        feed: FeedId,
        operations: Vec<AccessOp>,
    ) -> Result<Result<Option<EntryId>, WriteError>, B::Error> {
        let mut last = None;
        for operation in operations {
            let mut draft = Draft::new();
            draft.access(operation);
            let written = match self.owner.as_ref().is_some_and(|signer| signer.feed == Some(feed))
            {
                true => self.draft_as_owner(now, draft)?,
                false => self.draft(now, draft, &[])?,
            };
            match written {
                Ok(id) => last = Some(id),
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(Ok(last))
    }

    /// Returns the feed and the authority for signing access changes.
    pub(super) fn access_feed(&mut self, now: Time) -> Result<(FeedId, Authority), WriteError> {
        if self.owner.is_some() {
            return Ok((self.owners_feed(now), Authority::Genesis));
        }
        let own = self.own_feed(now);
        let authority = self.own_authority(own)?;
        let rank = self.access.rank(own, authority);
        let best = self.access.role_of(&self.own.key.public());
        if rank.is_ok_and(|rank| best > Some(rank)) {
            // A member promoted to admin starts a feed of that rank.
            self.retire_own();
            let own = self.own_feed(now);
            return Ok((own, self.own_authority(own)?));
        }
        Ok((own, authority))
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
}
