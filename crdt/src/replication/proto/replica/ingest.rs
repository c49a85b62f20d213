//! Ingesting entries from peers. See rule 1 of the [module](super).

use aether_core::Time;

use super::{
    Replica,
    types::{Fault, Intake},
};
use crate::log::proto::{
    change,
    entry::{Authority, Checked, Entry, Header, Payload},
    feed::Placed,
    rows::Base,
};

/// An error that aborts processing an entry: a disk failure, or a protocol violation by the sender.
pub(super) enum IngestError<E> {
    Rows(E),
    Fault(Fault),
}

impl<E> From<Fault> for IngestError<E> {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl<B: Base> Replica<B> {
    /// Validates an entry, cheapest check first, and ingests it.
    pub(super) fn offer(
        &mut self,
        now: Time,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Result<Intake, IngestError<B::Error>> {
        let header = Header::decode(header).map_err(|_| Fault::Malformed)?;
        if header.space() != self.space {
            return Err(Fault::Malformed.into());
        }
        if let Some(position) = self.store.position(&header.id()).map_err(IngestError::Rows)? {
            return Ok(Intake::Known(position));
        }
        if self.is_early(now, &header)? {
            return Ok(Intake::Early);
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
            _ if is_other => {}
            None if self.is_full() => return Ok(Intake::Rejected),
            Some(Placed::Gap) => return Ok(Intake::Rejected),
            Some(Placed::Lost { .. } | Placed::Below | Placed::Pinned) => {
                return self.witness(header);
            }
            _ => {}
        }
        self.check_parent(&header)?;
        let Some(credentials) = self.check_citations(&header)? else { return Ok(Intake::Rejected) };
        if self.is_payload_missing(&header, &payload) || self.exceeds_quota(&header) {
            return Ok(Intake::Rejected);
        }
        let header = header.verify().map_err(|_| Fault::Forged)?;
        let entry = self.assemble(header, payload)?;
        for credential in credentials {
            self.store.keep_credential(&credential).map_err(IngestError::Rows)?;
        }
        if is_other {
            self.restart_feed(entry.header().feed(), authority).map_err(IngestError::Rows)?;
        }
        let placed = self.ingest(now, &entry, authority).map_err(IngestError::Rows)?;
        Ok(Intake::Accepted(entry.header().id(), placed))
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

    /// A private space neither takes nor sends a plaintext.
    pub(super) fn has_allowed_form(&self, entry: &Entry) -> bool {
        !self.genesis.is_private() || entry.is_fit_for_private_space()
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
        let Some(parent) = header.parent() else { return Ok(()) };
        let parent = self.store.header(&parent).map_err(IngestError::Rows)?;
        let follows = parent.is_some_and(|parent| header.follows(&parent).is_ok());
        if follows { Ok(()) } else { Err(Fault::Malformed.into()) }
    }

    /// Whether the feed limit is reached, so that unknown feeds are rejected.
    pub(super) fn is_full(&self) -> bool {
        self.store.catalog().feeds().len() >= self.config.max_feeds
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

    /// Ingests an entry that is valid and authentic, and whose dependencies are satisfied.
    pub(super) fn ingest(
        &mut self,
        now: Time,
        entry: &Entry,
        authority: Authority,
    ) -> Result<Placed, B::Error> {
        let taken = self.store.take(entry, authority)?;
        let id = entry.header().id();
        if taken.is_forked_anew {
            self.on_fork(id.feed);
        }
        if let (true, Some(position)) = (taken.placed.is_new(), taken.position) {
            self.batch.held.push((id, position));
            self.batch.feeds.insert(id.feed);
            if Some(id.feed) != self.own.feed {
                self.citations.went_on(now, id.feed);
            }
            self.on_placed(now, entry, authority, &taken.placed, &taken.gone)?;
        }
        Ok(taken.placed)
    }

    /// Records new fork evidence, which is sent to all peers once it is synced.
    pub(super) fn on_fork(&mut self, feed: crate::log::proto::id::FeedId) {
        self.batch.feeds.insert(feed);
        self.batch.forked.insert(feed);
    }
}
