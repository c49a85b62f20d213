//! Writing local entries. See rule 2 of the [module](super).

mod amending;

use aether_core::{PublicKey, Time};

pub use self::amending::Amendment;
use super::{
    WriteError,
    encryption::{Encryption, draft_records},
    random::Random,
    role::OwnRole,
    signers::Signers,
    space_log::{Event, SpaceLog},
};
use crate::log::proto::{
    access::{Access, FeedAdmission, Refusal},
    change,
    entry::{Authority, Collection, Draft, DraftError, Entry, KeyRecord, MAX_ROWS_PER_FEED, Place},
    frontier::CitationQueue,
    id::{EntryId, FeedId},
    map::{self, Edit},
    rows::{Base, Overlay, ReadRecorder},
    store::EntryStore,
    time::Wall,
};

/// Operations, each with its collection.
pub(super) type Ops = Vec<(Collection, Vec<u8>)>;

/// Why a write has ended early. Entries that it has signed until then stay.
pub(super) enum Abort<E> {
    Rows(E),
    Refused(WriteError),
}

impl<E> From<E> for Abort<E> {
    fn from(error: E) -> Self {
        Self::Rows(error)
    }
}

pub(super) fn refused<E>(why: impl Into<WriteError>) -> Abort<E> {
    Abort::Refused(why.into())
}

/// Returns `None` for a write that was refused.
pub(super) fn unless_refused<T, E>(outcome: Result<T, Abort<E>>) -> Result<Option<T>, E> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(Abort::Refused(_)) => Ok(None),
        Err(Abort::Rows(error)) => Err(error),
    }
}

/// The parts of a replica that a write needs, for the time of one input.
pub(super) struct Writer<'a, B: Base> {
    pub(super) now: Time,
    pub(super) wall: Wall,
    pub(super) log: &'a mut SpaceLog<B>,
    pub(super) signers: &'a mut Signers,
    pub(super) role: &'a OwnRole,
    pub(super) encryption: &'a mut Encryption,
    pub(super) citations: &'a mut CitationQueue,
    pub(super) random: &'a mut Random,
}

impl<B: Base> Writer<'_, B> {
    pub(super) const fn store(&self) -> &EntryStore<Overlay<B>> {
        self.log.store()
    }

    pub(super) const fn store_mut(&mut self) -> &mut EntryStore<Overlay<B>> {
        self.log.store_mut()
    }

    pub(super) const fn access(&self) -> &Access {
        self.log.access()
    }

    pub(super) fn may_write(&self) -> bool {
        self.role.may_write(self.log)
    }

    /// Applies the log's changes to what the next entry is made of: its feed, citations and key.
    pub(super) fn follow_log(&mut self) {
        for event in self.log.take_events() {
            match event {
                Event::Extended(feed) if Some(feed) == self.signers.feed() => {}
                Event::Extended(feed) => self.citations.went_on(self.now, feed),
                Event::Closed(feed) => self.signers.retire(feed),
                Event::AccessChanged => self.encryption.on_access_changed(),
                Event::RemovalEvicted { feed, member, rights } => {
                    self.signers.on_removal_evicted(feed, member, rights);
                }
            }
        }
    }

    /// Ingests a valid entry.
    pub(super) fn ingest(&mut self, entry: &Entry, authority: Authority) -> Result<(), B::Error> {
        self.log.ingest(self.now, entry, authority)?;
        self.follow_log();
        Ok(())
    }

    /// Returns the feed that the next local entry extends or starts.
    pub(super) fn own_feed(&mut self) -> FeedId {
        self.signers.own_feed(|author| unused_feed(author, self.wall, self.log, self.random))
    }

    /// Returns the feed that this node's owner key extends or starts.
    fn owners_feed(&mut self) -> Option<FeedId> {
        self.signers.owners_feed(|author| unused_feed(author, self.wall, self.log, self.random))
    }

    /// Returns a new feed of this node, beside the local one.
    pub(super) fn side_feed(&mut self) -> FeedId {
        unused_feed(self.signers.me(), self.wall, self.log, self.random)
    }

    /// Writes edits of maps, in as many entries as they need. Returns the last one.
    pub(super) fn edit(&mut self, mut edits: &[Edit]) -> Result<Option<EntryId>, Abort<B::Error>> {
        let abort = |error| match error {
            map::WriteError::Rows(error) => Abort::Rows(error),
            map::WriteError::Overflow { .. } => Abort::Refused(WriteError::Overflow),
        };
        let mut last = None;
        while !edits.is_empty() {
            let own = self.own_feed();
            let store = self.store_mut();
            // Each row that is read here is read again when the entry is applied.
            let rows = ReadRecorder::of(store.rows());
            let drafted = map::draft(edits, &own, &rows, store.catalog());
            let found = rows.into_found();
            store.rows_mut().note(found);
            let drafted = drafted.map_err(abort)?;
            if last.is_none() && drafted.taken < edits.len() {
                // The edits are applied either all or not at all.
                map::check_totals(edits, &own, store.rows(), store.catalog()).map_err(abort)?;
            }
            edits = &edits[drafted.taken..];
            if drafted.ops.is_empty() {
                continue;
            }
            let mut draft = Draft::new();
            for (collection, op) in drafted.ops {
                draft.op(collection, op).expect("a drafted entry has room for its operations");
            }
            last = Some(self.write(draft, &drafted.named)?);
        }
        Ok(last)
    }

    /// Completes a draft's frontier, signs it as the local feed's next entry, and ingests it.
    pub(super) fn write(
        &mut self,
        mut draft: Draft,
        cites: &[FeedId],
    ) -> Result<EntryId, Abort<B::Error>> {
        let own = self.own_feed();
        let authority = self.authority_to_write(own).map_err(refused)?;
        let cites: Vec<FeedId> = cites.iter().filter(|feed| **feed != own).copied().collect();
        let store = self.log.store();
        let tips = |feed: &FeedId| store.known(feed).map_or(0, |known| known.feed().tips().len());
        let chosen = self.citations.choose(self.now, &cites, draft.cited(), tips);
        for feed in &chosen {
            self.cite(&mut draft, feed)?;
        }
        let mut last = None;
        for draft in self.encrypt(own, draft)? {
            last = Some(self.append(own, authority, draft)?);
        }
        self.citations.cited(self.now, &chosen);
        Ok(last.expect("a draft makes at least one entry"))
    }

    /// Appends operations to the local feed. Returns whether all were admitted.
    pub(super) fn write_ops(
        &mut self,
        ops: impl IntoIterator<Item = (Collection, Vec<u8>)>,
    ) -> Result<bool, B::Error> {
        for draft in drafts(ops) {
            if unless_refused(self.write(draft, &[]))?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes operations to a feed of this node other than the local feed, as far as peers would
    /// admit them. Returns the last entry written.
    pub(super) fn write_aside(
        &mut self,
        feed: FeedId,
        wall: Wall,
        ops: Ops,
    ) -> Result<Option<EntryId>, B::Error> {
        let Ok(authority) = self.authority_to_write(feed) else { return Ok(None) };
        let mut last = None;
        for draft in drafts(ops) {
            let Some(encrypted) = unless_refused(self.encrypt(feed, draft))? else { break };
            for draft in encrypted {
                let signed = unless_refused(self.sign(feed, authority, wall, draft))?;
                let Some(entry) = signed else { return Ok(last) };
                self.ingest(&entry, authority)?;
                self.log.announce();
                last = Some(entry.header().id());
            }
        }
        Ok(last)
    }

    /// Writes the key records that a pass over the keys finds missing, if one is due.
    pub(super) fn share_keys(&mut self) -> Result<(), B::Error> {
        let may_write = self.may_write();
        let records = self.encryption.continue_pass(self.now, self.log, may_write)?;
        self.write_records(records)
    }

    /// Appends key records to the local feed. If that is refused, other writers supply them.
    fn write_records(&mut self, mut records: Vec<KeyRecord>) -> Result<(), B::Error> {
        if records.is_empty() {
            return Ok(());
        }
        let own = self.own_feed();
        let Ok(authority) = self.authority_to_write(own) else { return Ok(()) };
        records.sort_by_key(|record| record.grounds);
        for alike in records.chunk_by(|one, next| one.grounds == next.grounds) {
            let grounds = self.store_mut().keyring_mut().grounds(&alike[0].grounds)?;
            for draft in draft_records(&grounds, alike).unwrap_or_default() {
                if unless_refused(self.append(own, authority, draft))?.is_none() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn encrypt(&mut self, feed: FeedId, draft: Draft) -> Result<Vec<Draft>, Abort<B::Error>> {
        self.encryption.encrypt(self.wall, self.log, self.signers, feed, draft)?.map_err(refused)
    }

    /// Returns the authority of a feed of this node, whether existing or new.
    pub(super) fn authority_of(&self, own: FeedId) -> Result<Authority, WriteError> {
        match self.store().known(&own).filter(|known| !known.feed().tips().is_empty()) {
            Some(known) => Ok(known.authority()),
            None => self.access().authority_for(own).ok_or(WriteError::NotGranted),
        }
    }

    /// Returns that authority if the space has room for the feed.
    fn authority_to_write(&self, feed: FeedId) -> Result<Authority, WriteError> {
        if self.log.lacks_room_for(&feed) {
            return Err(WriteError::Feeds);
        }
        self.authority_of(feed)
    }

    /// Signs and ingests the next entry of the local feed, or of the owner's.
    fn append(
        &mut self,
        feed: FeedId,
        authority: Authority,
        draft: Draft,
    ) -> Result<EntryId, Abort<B::Error>> {
        let entry = self.sign(feed, authority, self.wall, draft)?;
        let checked = self.store_mut().rewritten_mut().checked();
        self.ingest(&entry, authority)?;
        // An access change may bring other entries back.
        if entry.header().access().is_none() {
            self.store_mut().rewritten_mut().note_signed(checked)?;
        }
        self.signers.on_signed(entry.header());
        Ok(entry.header().id())
    }

    /// Signs the next entry of a feed, and puts it through the checks that peers apply. So no write
    /// is acknowledged that a peer with the same entries would refuse.
    fn sign(
        &self,
        feed: FeedId,
        authority: Authority,
        wall: Wall,
        draft: Draft,
    ) -> Result<Entry, Abort<B::Error>> {
        let place = self.place(feed, authority)?.ok_or(DraftError::Time).map_err(refused)?;
        let key = self.signers.owners_key(feed).unwrap_or(self.signers.key());
        let entry = draft.sign(key, place, wall).map_err(refused)?;
        entry.header().fits(self.log.genesis(), authority).map_err(refused)?;
        self.access().admit(entry.header(), authority).map_err(|refusal| match refusal {
            Refusal::Full(full) => refused(full),
            Refusal::Void(_) | Refusal::Beyond { .. } => refused(WriteError::NotGranted),
        })?;
        // Peers would also take a feed in place of another, but that one has acknowledged writes.
        if self.log.incarnations().judge(feed, authority) != FeedAdmission::Kept {
            return Err(refused(WriteError::Feeds));
        }
        let is_valid = change::op::check(&self.log.space(), &entry).is_ok();
        if !is_valid || !self.log.has_allowed_form(&entry) {
            return Err(refused(WriteError::Invalid));
        }
        Ok(entry)
    }

    /// Cites the retained tips of a feed. Skips tips dated too far ahead, since no peer would
    /// accept an entry that cites them. Such tips exist if this node's clock was ahead. An
    /// operation that removes a skipped entry's values still lists their dots, and may reach a peer
    /// before that entry.
    fn cite(&self, draft: &mut Draft, feed: &FeedId) -> Result<(), Abort<B::Error>> {
        let tips = self.store().known(feed).map(|known| known.feed().tips()).unwrap_or_default();
        for tip in tips.into_iter().take(MAX_ROWS_PER_FEED) {
            let id = EntryId { feed: *feed, number: tip.number, hash: tip.hash };
            let header = self.store().header(&id)?.filter(|header| header.time().is_due(self.wall));
            if let Some(header) = header {
                draft.cite(id, header.time()).map_err(refused)?;
            }
        }
        Ok(())
    }

    /// Returns the position of a feed's next entry, or `None` if the entry numbers are exhausted.
    fn place(&self, feed: FeedId, authority: Authority) -> Result<Option<Place>, B::Error> {
        let tip = self.store().known(&feed).and_then(|known| known.feed().tips().first().copied());
        let Some(tip) = tip else {
            return Ok(Some(Place::first(self.log.space(), feed, authority)));
        };
        let id = EntryId { feed, number: tip.number, hash: tip.hash };
        let parent = self.store().header(&id)?.expect("a feed's latest entry is in the store");
        Ok(Place::after(&parent, authority))
    }
}

fn unused_feed<B: Base>(
    author: PublicKey,
    wall: Wall,
    log: &SpaceLog<B>,
    random: &mut Random,
) -> FeedId {
    let mut feed = FeedId::begin(author, wall, random.next_u16());
    while log.store().known(&feed).is_some() {
        // This happens only if the clock was set back and the 16 random bits collide.
        feed.incarnation = feed.incarnation.wrapping_add(1);
    }
    feed
}

/// Fills as many drafts as the operations need. Each operation must fit in an entry.
fn drafts(ops: impl IntoIterator<Item = (Collection, Vec<u8>)>) -> Vec<Draft> {
    let mut drafts: Vec<Draft> = Vec::new();
    for (collection, op) in ops {
        if drafts.last_mut().is_none_or(|last| last.op(collection, op.clone()).is_err()) {
            let mut draft = Draft::new();
            draft.op(collection, op).expect("an empty draft has room for one operation");
            drafts.push(draft);
        }
    }
    drafts
}
