//! Writing local entries. See rule 2 of the [module](super).

use aether_core::{PublicKey, SecretKey, Time};
use rand_chacha::rand_core::Rng as _;

use super::{
    Replica,
    types::{Output, WriteError},
};
use crate::log::proto::{
    access::{FeedAdmission, Refusal},
    change,
    entry::{Authority, Draft, DraftError, Entry, MAX_ROWS_PER_FEED, Place},
    id::{EntryId, FeedId},
    map::{self, Edit},
    rows::{Base, ReadRecorder},
};

impl<B: Base> Replica<B> {
    /// Returns the feed that the next local entry extends or starts. The feed stays the same unless
    /// it is retired, for example because the disk turns out to be an old copy (rule 2).
    pub fn own_feed(&mut self, now: Time) -> FeedId {
        self.own.feed.unwrap_or_else(|| self.start_feed(now))
    }

    pub(super) fn write(
        &mut self,
        now: Time,
        token: u64,
        draft: Draft,
        cites: &[FeedId],
    ) -> Result<(), B::Error> {
        if self.is_busy() {
            self.refuse(token, WriteError::Busy);
            return Ok(());
        }
        match self.draft(now, draft, cites)? {
            Ok(id) => self.batch.written.push((token, Some(id))),
            Err(why) => self.refuse(token, why),
        }
        Ok(())
    }

    pub(super) fn is_busy(&self) -> bool {
        let unsynced: usize = self.unsynced.iter().map(|batch| batch.written.len()).sum();
        unsynced + self.batch.written.len() >= self.config.max_writes
    }

    pub(super) fn edit(
        &mut self,
        now: Time,
        token: u64,
        mut edits: &[Edit],
    ) -> Result<(), B::Error> {
        if self.is_busy() {
            self.refuse(token, WriteError::Busy);
            return Ok(());
        }
        let mut last = None;
        while !edits.is_empty() {
            let own = self.own_feed(now);
            // Each row that is read here is read again when the entry is applied.
            let rows = ReadRecorder::of(self.store.rows());
            let drafted = map::draft(edits, &own, &rows, self.store.catalog());
            let found = rows.into_found();
            self.store.rows_mut().note(found);
            let drafted = match drafted {
                Ok(drafted) => drafted,
                Err(map::WriteError::Rows(error)) => return Err(error),
                Err(map::WriteError::Overflow { .. }) => {
                    self.refuse(token, WriteError::Overflow);
                    return Ok(());
                }
            };
            if last.is_none() && drafted.taken < edits.len() {
                // The edits are applied either all or not at all.
                let fits = map::check_totals(edits, &own, self.store.rows(), self.store.catalog());
                match fits {
                    Ok(()) => {}
                    Err(map::WriteError::Rows(error)) => return Err(error),
                    Err(map::WriteError::Overflow { .. }) => {
                        self.refuse(token, WriteError::Overflow);
                        return Ok(());
                    }
                }
            }
            edits = &edits[drafted.taken..];
            if drafted.ops.is_empty() {
                continue;
            }
            let mut draft = Draft::new();
            for (collection, op) in drafted.ops {
                draft.op(collection, op).expect("a drafted entry has room for its operations");
            }
            match self.draft(now, draft, &drafted.named)? {
                Ok(id) => last = Some(id),
                Err(why) => {
                    self.refuse(token, why);
                    return Ok(());
                }
            }
        }
        self.batch.written.push((token, last));
        Ok(())
    }

    /// Runs a write that has no [`Input`](super::Input), and answers it like one.
    pub(super) fn transact(
        &mut self,
        now: Time,
        token: u64,
        write: impl FnOnce(&mut Self) -> Result<Result<Option<EntryId>, WriteError>, B::Error>,
    ) {
        if self.failed {
            return self.refuse_failed(token);
        }
        match write(self).and_then(|outcome| self.after_input(now).map(|()| outcome)) {
            Ok(outcome) => {
                self.answer(token, outcome);
                self.seal();
            }
            Err(error) => {
                self.outputs.push_back(Output::Unreadable { error: error.to_string() });
                self.fail();
                self.refuse_failed(token);
            }
        }
    }

    pub(super) fn answer(&mut self, token: u64, outcome: Result<Option<EntryId>, WriteError>) {
        match outcome {
            Ok(last) => self.batch.written.push((token, last)),
            Err(why) => self.refuse(token, why),
        }
    }

    pub(super) fn refuse(&mut self, token: u64, why: WriteError) {
        self.outputs.push_back(Output::Refused { token, why });
    }

    pub(super) fn refuse_failed(&mut self, token: u64) {
        self.refuse(token, WriteError::Failed);
    }

    /// Completes a draft's frontier, signs it as the local feed's next entry, and ingests it.
    pub(super) fn draft(
        &mut self,
        now: Time,
        mut draft: Draft,
        cites: &[FeedId],
    ) -> Result<Result<EntryId, WriteError>, B::Error> {
        let own = self.own_feed(now);
        let authority = match self.authority_to_write(own) {
            Ok(authority) => authority,
            Err(why) => return Ok(Err(why)),
        };
        let cites: Vec<FeedId> = cites.iter().filter(|feed| **feed != own).copied().collect();
        let tips =
            |feed: &FeedId| self.store.known(feed).map_or(0, |known| known.feed().tips().len());
        let chosen = self.citations.choose(now, &cites, draft.cited(), tips);
        for feed in &chosen {
            if let Err(error) = self.cite(now, &mut draft, feed)? {
                return Ok(Err(error.into()));
            }
        }
        let key = self.own.key.clone();
        let mut last = None;
        let drafts = match self.seal_draft(now, own, draft)? {
            Ok(drafts) => drafts,
            Err(error) => return Ok(Err(error.into())),
        };
        for draft in drafts {
            match self.sign(now, &key, own, authority, draft)? {
                Ok(id) => last = Some(id),
                Err(why) => return Ok(Err(why)),
            }
            self.own.has_written = true;
        }
        self.citations.cited(now, &chosen);
        Ok(Ok(last.expect("a draft makes at least one entry")))
    }

    /// Returns the authority of a feed of this node, if the space has room for the feed.
    pub(super) fn authority_to_write(&self, feed: FeedId) -> Result<Authority, WriteError> {
        if self.store.known(&feed).is_none() && self.is_full() {
            return Err(WriteError::Feeds);
        }
        self.own_authority(feed)
    }

    /// Signs an access change with this node's owner key.
    pub(super) fn draft_as_owner(
        &mut self,
        now: Time,
        draft: Draft,
    ) -> Result<Result<EntryId, WriteError>, B::Error> {
        let feed = self.owners_feed(now);
        if self.store.known(&feed).is_none() && self.is_full() {
            return Ok(Err(WriteError::Feeds));
        }
        let Some(owner) = &mut self.owner else { return Ok(Err(WriteError::NotGranted)) };
        owner.has_written = true;
        let key = owner.key.clone();
        // Unlike the local feed, the owner's feed isn't pushed. It is announced like the feeds of
        // other authors.
        self.batch.foreign = true;
        self.sign(now, &key, feed, Authority::Genesis, draft)
    }

    /// Signs the next entry of a feed and ingests it.
    pub(super) fn sign(
        &mut self,
        now: Time,
        key: &SecretKey,
        feed: FeedId,
        authority: Authority,
        draft: Draft,
    ) -> Result<Result<EntryId, WriteError>, B::Error> {
        let Some(place) = self.place(feed, authority)? else {
            return Ok(Err(DraftError::Time.into()));
        };
        let entry = match draft.sign(key, place, self.wall(now)) {
            Ok(entry) => entry,
            Err(error) => return Ok(Err(error.into())),
        };
        if let Err(violation) = entry.header().fits(&self.genesis, authority) {
            return Ok(Err(violation.into()));
        }
        if let Err(why) = self.admit_own(&entry, authority) {
            return Ok(Err(why));
        }
        let checked = self.store.checked();
        self.ingest(now, &entry, authority)?;
        // An access change may bring other entries back.
        if entry.header().access().is_none() {
            self.store.note_signed(checked)?;
        }
        let id = entry.header().id();
        self.batch.own.insert(feed, id);
        let last = Some(entry.header().time());
        self.latest = self.latest.max(last);
        let signers = self.owner.iter_mut().chain([&mut self.own]);
        signers.filter(|signer| signer.feed == Some(feed)).for_each(|signer| signer.last = last);
        Ok(Ok(id))
    }

    /// Puts a local entry through the checks that peers apply, so that no write is acknowledged
    /// that a peer with the same entries would refuse.
    pub(super) fn admit_own(&self, entry: &Entry, authority: Authority) -> Result<(), WriteError> {
        self.access.admit(entry.header(), authority).map_err(|refusal| match refusal {
            Refusal::Full(full) => WriteError::Full(full),
            Refusal::Void(_) | Refusal::Beyond { .. } => WriteError::NotGranted,
        })?;
        // Peers would also take a feed in place of another, but that one has acknowledged writes.
        if self.incarnations.judge(entry.header().feed(), authority) != FeedAdmission::Kept {
            return Err(WriteError::Feeds);
        }
        if !self.has_allowed_form(entry) {
            return Err(WriteError::Invalid);
        }
        change::op::check(&self.space, entry).map_err(|_| WriteError::Invalid)
    }

    /// Cites the retained tips of a feed. Skips tips dated too far ahead, since no peer would
    /// accept an entry that cites them. Such tips exist if this node's clock was ahead. An
    /// operation that removes a skipped entry's values still lists their dots, and may reach a peer
    /// before that entry.
    fn cite(
        &self,
        now: Time,
        draft: &mut Draft,
        feed: &FeedId,
    ) -> Result<Result<(), DraftError>, B::Error> {
        let wall = self.wall(now);
        let tips = self.store.known(feed).map(|known| known.feed().tips()).unwrap_or_default();
        for tip in tips.into_iter().take(MAX_ROWS_PER_FEED) {
            let id = EntryId { feed: *feed, number: tip.number, hash: tip.hash };
            let header = self.store.header(&id)?.filter(|header| header.time().is_due(wall));
            let Some(header) = header else { continue };
            if let Err(error) = draft.cite(id, header.time()) {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    /// Starts a new incarnation.
    fn start_feed(&mut self, now: Time) -> FeedId {
        let own = self.new_feed_id(now, self.own.key.public());
        self.own.feed = Some(own);
        own
    }

    /// Returns the feed that this node's owner key extends or starts.
    pub(super) fn owners_feed(&mut self, now: Time) -> FeedId {
        let signer = self.owner.as_ref().unwrap_or(&self.own);
        let (feed, author) = (signer.feed, signer.key.public());
        let feed = feed.unwrap_or_else(|| self.new_feed_id(now, author));
        if let Some(owner) = &mut self.owner {
            owner.feed = Some(feed);
        }
        feed
    }

    /// Returns an unused feed id.
    pub(super) fn new_feed_id(&mut self, now: Time, author: PublicKey) -> FeedId {
        let random = u16::try_from(self.rng.next_u32() >> 16)
            .expect("a u32 shifted right by 16 fits in a u16");
        let mut feed = FeedId::begin(author, self.wall(now), random);
        while self.store.known(&feed).is_some() {
            // This happens only if the clock was set back and the 16 random bits collide.
            feed.incarnation = feed.incarnation.wrapping_add(1);
        }
        feed
    }

    /// Returns the position of a feed's next entry, or `None` if the entry numbers are exhausted.
    pub(super) fn place(
        &self,
        feed: FeedId,
        authority: Authority,
    ) -> Result<Option<Place>, B::Error> {
        let tip = self.store.known(&feed).and_then(|known| known.feed().tips().first().copied());
        let Some(tip) = tip else {
            return Ok(Some(Place::first(self.space, feed, authority)));
        };
        let id = EntryId { feed, number: tip.number, hash: tip.hash };
        let parent = self.store.header(&id)?.expect("a feed's latest entry is in the store");
        Ok(Place::after(&parent, authority))
    }
}
