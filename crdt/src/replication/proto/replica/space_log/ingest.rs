//! Ingesting entries from peers. See rule 1 of the [replica](super::super).

use aether_core::Time;

use super::{Event, SpaceLog};
use crate::{
    log::proto::{
        access::{FeedStatus, Refusal},
        change,
        entry::{Authority, Checked, Entry, Header, Payload},
        feed::{Evidence, Placed, Tip},
        rows::Base,
        store::Taken,
        time::Wall,
    },
    replication::proto::{
        replica::types::{Fault, IngestError, Intake, Warning},
        sync::Reason,
    },
};

impl<B: Base> SpaceLog<B> {
    /// Validates an entry, cheapest check first, and ingests or stages it. `quota` limits the size
    /// of the retained entries.
    pub(crate) fn offer(
        &mut self,
        now: Time,
        wall: Wall,
        quota: Option<u64>,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Result<Intake, IngestError<B::Error>> {
        let header = Header::decode(header).map_err(|_| Fault::Malformed)?;
        if self.staging.contains_key(&header.id()) {
            return self.stage(header, payload);
        }
        if header.space() != self.space {
            return Err(Fault::Malformed.into());
        }
        if let Some(position) = self.store.position(&header.id()).map_err(IngestError::Rows)? {
            return Ok(Intake::Known(position));
        }
        if !header.time().is_due(wall) {
            return Ok(Intake::Early(self.warning_of_early(header)?));
        }
        let Some(authority) = self.authority(&header)? else {
            // Keep the header, so that entries that cite this rejected entry need not wait for it.
            self.cache_credential(header);
            return Ok(Intake::Rejected);
        };
        if header.number() == 1 && header.authority() != Some(authority) {
            return self.witness(header);
        }
        let known = self.store.known(&header.feed()).map(|known| known.authority());
        let is_other = known.is_some_and(|known| known != authority);
        match self.store.judge(&header).map_err(IngestError::Rows)? {
            // A keep can state the authority of a feed whose first entry is missing.
            _ if header.number() > 1 && known != Some(authority) => return Ok(Intake::Rejected),
            _ if is_other => {}
            None if self.lacks_room_for(&header.feed()) => return Ok(Intake::Rejected),
            Some(Placed::Gap) => return Ok(Intake::Rejected),
            Some(Placed::Lost { .. } | Placed::Below | Placed::Pinned) => {
                return self.witness(header);
            }
            _ => {}
        }
        self.check_parent(&header)?;
        let Some(credentials) = self.check_citations(&header)? else {
            self.await_cited(header);
            return Ok(Intake::Rejected);
        };
        if self.is_payload_missing(&header, &payload) || self.exceeds_quota(&header, quota) {
            return Ok(Intake::Rejected);
        }
        let expected = self.expected.take().filter(|checked| **checked == header);
        let header = expected.map_or_else(|| header.verify(), Ok).map_err(|_| Fault::Forged)?;
        let entry = self.assemble(header, payload)?;
        for credential in credentials {
            self.store.keep_credential(&credential).map_err(IngestError::Rows)?;
        }
        if is_other {
            self.restart_feed(entry.header().feed(), authority).map_err(IngestError::Rows)?;
        }
        let placed = self.ingest(now, &entry, authority).map_err(IngestError::Rows)?;
        self.note_revoked_citations(entry.header()).map_err(IngestError::Rows)?;
        Ok(Intake::Accepted(entry.header().id(), placed))
    }

    /// Saves the next [offer](Self::offer) the verification of this header.
    #[cfg(feature = "net")]
    pub(crate) fn expect(&mut self, header: Option<Checked<Header>>) {
        self.expected = header;
    }

    /// Says why an entry was rejected.
    pub(crate) fn reason_against(&self, header: &Header, quota: Option<u64>) -> Reason {
        let feed = header.feed();
        let Some(authority) = self.authority_of(header) else { return Reason::Dependency };
        match self.access.admit(header, authority) {
            Err(Refusal::Full(_)) => Reason::Limit,
            Err(_) => Reason::Access,
            _ if self.access.standing(feed, authority) != FeedStatus::Open => Reason::Access,
            _ if !self.is_admitted(header, authority) => Reason::Limit,
            _ if self.lacks_room_for(&feed) => Reason::Limit,
            _ if self.exceeds_quota(header, quota) => Reason::Quota,
            _ if self.store.evidence(&feed).is_some() => Reason::Fork,
            _ => Reason::Dependency,
        }
    }

    /// Returns the warning about an early entry, if its signature is valid and its author may
    /// write.
    fn warning_of_early(&self, header: Header) -> Result<Option<Warning>, Fault> {
        if !self.authority_of(&header).is_some_and(|by| self.is_admitted(&header, by)) {
            return Ok(None);
        }
        let header = header.verify().map_err(|_| Fault::Forged)?;
        Ok(Some(Warning::Early { author: header.author(), until: header.time().due() }))
    }

    /// Access operations have a limit of their own, and are what frees a full space.
    fn exceeds_quota(&self, header: &Header, quota: Option<u64>) -> bool {
        let is_exempt = header.access().is_some() && header.content().is_empty();
        !is_exempt && quota.is_some_and(|quota| self.store.size() >= quota)
    }

    /// Whether an entry arrived without its payload although this replica knows of no discard for
    /// it. The sender may know of one.
    pub(super) fn is_payload_missing(&self, header: &Header, payload: &[u8]) -> bool {
        payload.is_empty()
            && !header.content().is_empty()
            && !self.store.is_discarded(&header.feed(), header.number())
    }

    /// Builds the entry from an authentic header and its [payload](Self::is_payload_missing).
    pub(super) fn assemble(
        &self,
        header: Checked<Header>,
        payload: Vec<u8>,
    ) -> Result<Entry, Fault> {
        if payload.is_empty() && self.store.is_discarded(&header.feed(), header.number()) {
            return Ok(Entry::bare(header));
        }
        let payload = Payload::decode(payload).map_err(|_| Fault::Payload)?;
        let entry = Entry::new(header, payload).map_err(|_| Fault::Payload)?;
        change::op::check(&self.space, &entry).map_err(|_| Fault::Payload)?;
        if self.has_allowed_form(&entry) { Ok(entry) } else { Err(Fault::Payload) }
    }

    /// Returns the authority under which a header is written, or `None` if the access operations
    /// stored here don't admit it.
    fn authority(&self, header: &Header) -> Result<Option<Authority>, IngestError<B::Error>> {
        let Some(authority) = self.authority_of(header) else { return Ok(None) };
        header.fits(&self.genesis, authority).map_err(|_| Fault::Malformed)?;
        Ok(self.is_admitted(header, authority).then_some(authority))
    }

    /// Checks that a header follows its retained parent.
    fn check_parent(&self, header: &Header) -> Result<(), IngestError<B::Error>> {
        // A survivor's parent may be gone.
        let Some(parent) = header.parent().filter(|parent| !self.store.is_below(parent)) else {
            return Ok(());
        };
        let parent = self.store.header(&parent).map_err(IngestError::Rows)?;
        let follows = parent.is_some_and(|parent| header.follows(&parent).is_ok());
        if follows { Ok(()) } else { Err(Fault::Malformed.into()) }
    }

    /// Checks a header's dependencies. Returns `None` if one is still missing, or else the verified
    /// credentials that were needed to rule out waiting for a cited entry.
    fn check_citations(
        &self,
        header: &Header,
    ) -> Result<Option<Vec<Checked<Header>>>, IngestError<B::Error>> {
        let mut credentials = Vec::new();
        for cited in header.frontier() {
            let (is_settled, credential) = self.is_settled(cited).map_err(IngestError::Rows)?;
            if !is_settled {
                return Ok(None);
            }
            let checked = credential.map(Header::verify).transpose();
            credentials.extend(checked.map_err(|_| Fault::Forged)?);
        }
        Ok(Some(credentials))
    }

    /// Uses the header of an entry that isn't retained as fork evidence.
    fn witness(&mut self, header: Header) -> Result<Intake, IngestError<B::Error>> {
        if self.store.is_news(&header).map_err(IngestError::Rows)? {
            let header = header.verify().map_err(|_| Fault::Forged)?;
            if self.store.show(&header).map_err(IngestError::Rows)? {
                self.on_fork(header.feed());
            }
        }
        Ok(Intake::Rejected)
    }

    /// Handles two headers that are to prove a fork.
    pub(crate) fn on_evidence(
        &mut self,
        first: &[u8],
        second: &[u8],
    ) -> Result<(), IngestError<B::Error>> {
        let read = |bytes| Header::decode(bytes).map_err(|_| Fault::Malformed);
        let (first, second) = (read(first)?, read(second)?);
        let is_pair = first.feed() == second.feed()
            && first.number() == second.number()
            && first.hash() < second.hash();
        let fits =
            |header: &Header| header.space() == self.space && header.fits_mode(&self.genesis);
        if !is_pair || !fits(&first) || !fits(&second) {
            return Err(Fault::Malformed.into());
        }
        let tip = |header: &Header| Tip { number: header.number(), hash: header.hash() };
        let Some(shown) = Evidence::of(tip(&first), tip(&second)) else { return Ok(()) };
        let is_news = self.store.known(&first.feed()).is_some_and(|known| {
            let evidence = known.feed().evidence();
            evidence.is_none_or(|evidence| evidence.join(shown) != evidence)
        });
        if !is_news {
            return Ok(());
        }
        let verify = |header: Header| header.verify().map_err(|_| Fault::Forged);
        let (first, second) = (verify(first)?, verify(second)?);
        if self.store.note(&first, &second).map_err(IngestError::Rows)? {
            self.on_fork(first.feed());
        }
        Ok(())
    }

    /// Ingests an entry that is valid and authentic, and whose dependencies are satisfied.
    pub(crate) fn ingest(
        &mut self,
        now: Time,
        entry: &Entry,
        authority: Authority,
    ) -> Result<Placed, B::Error> {
        let taken = self.store.take(entry, authority)?;
        self.note_taken(entry.header(), &taken);
        if taken.placed.is_new() {
            self.on_placed(now, entry, authority, &taken.placed, &taken.gone)?;
        }
        Ok(taken.placed)
    }

    /// Records the news of an entry that the store has judged.
    pub(super) fn note_taken(&mut self, header: &Header, taken: &Taken) {
        let id = header.id();
        if taken.is_forked_anew {
            self.on_fork(id.feed);
        }
        if let (true, Some(position)) = (taken.placed.is_new(), taken.position) {
            self.news.held.push((id, position));
            self.news.feeds.insert(id.feed);
            // Local entries don't cite keeps.
            self.events.extend((!header.is_keep()).then_some(Event::Extended(id.feed)));
        }
    }
}
