//! Routing what peers send, and the records that a local user imports, to the parts of a replica.

use aether_core::{Hash, PublicKey, Time};

use super::{
    Replica,
    session::{Passed, PeerRows},
    types::{Fault, IngestError, Intake, Offered, Warning},
    warnings::SHORT,
};
use crate::{
    log::proto::{
        archive::Record,
        entry::Header,
        id::EntryId,
        rows::Base,
        time::{MAX_LEAD, Wall},
    },
    replication::proto::sync::Message,
};

type Handled<B, T = ()> = Result<T, IngestError<<B as Base>::Error>>;

impl<B: Base> Replica<B> {
    /// Handles a message, and closes the session if the message breaks the protocol.
    pub(super) fn on_message(
        &mut self,
        now: Time,
        from: PublicKey,
        bytes: &[u8],
    ) -> Result<(), B::Error> {
        let handled = self.dispatch(now, from, bytes);
        self.close_at_fault(from, handled)
    }

    pub(super) fn close_at_fault(
        &mut self,
        from: PublicKey,
        handled: Handled<B>,
    ) -> Result<(), B::Error> {
        match handled {
            Ok(()) => {}
            Err(IngestError::Rows(error)) => return Err(error),
            Err(IngestError::Fault(fault)) => {
                self.sessions.remove(&from);
                self.outbox.close(from, Some(fault));
            }
        }
        Ok(())
    }

    fn dispatch(&mut self, now: Time, from: PublicKey, bytes: &[u8]) -> Handled<B> {
        let Some((session, mut cx)) = self.session(now, &from) else { return Ok(()) };
        match Message::decode(bytes).map_err(|_| Fault::Malformed)? {
            Some(Message::Hello { version, asks, digest, .. }) => {
                let theirs = Hash::from_bytes(digest.into());
                session.on_hello(&mut cx, version, asks, theirs)?;
                self.sessions.review_sources();
                if self.synced.digest() == theirs {
                    self.on_equal(now, from).map_err(IngestError::Rows)?;
                }
            }
            Some(Message::Rows { differing, last, rows }) => {
                if let Some(theirs) = session.on_rows(&mut cx, differing, last, &rows)? {
                    self.compare(now, from, &theirs).map_err(IngestError::Rows)?;
                }
            }
            Some(Message::Entry { n, header, payload }) => {
                self.on_entry(now, from, n, &header, payload.into())?;
            }
            Some(Message::Ack { upto, not }) => session.on_ack(&mut cx, upto, &not)?,
            Some(Message::Ask { entry, floor }) => {
                session.on_ask(&mut cx, &entry.into(), floor).map_err(IngestError::Rows)?;
            }
            Some(Message::Evidence { first, second }) => self.log.on_evidence(&first, &second)?,
            Some(Message::Credential { header }) => self.log.on_credential(&header)?,
            Some(Message::Early { clock }) => {
                let theirs = Wall::from_millis(clock);
                session.on_early(now, theirs);
                // Either clock may be the wrong one.
                let by = cx.wall.since(theirs);
                if by > MAX_LEAD {
                    self.warn(now, Warning::Ahead { peer: from, by }, SHORT);
                }
            }
            None => match session.on_notice(&mut cx, bytes)? {
                Some(Passed::Proof(proof)) => {
                    self.sessions.review_sources();
                    self.role.on_proof(&mut self.log, &self.signers, proof)?;
                }
                Some(Passed::Page(page)) => {
                    let has_helped = !page.is_empty() && self.on_page(now, page)? != Some(false);
                    self.sessions.get_mut(&from).map_or(Ok(()), |of| of.on_page(has_helped))?;
                }
                None => {}
            },
        }
        Ok(())
    }

    /// Notes that this replica has all entries of a peer.
    pub(super) fn on_caught_up(&mut self, now: Time) {
        self.doubt.set(false);
        self.log.on_caught_up(now);
        let (writer, repairs, _) = self.writer_with_repairs(now);
        repairs.rescues.schedule(&writer);
    }

    fn on_equal(&mut self, now: Time, peer: PublicKey) -> Result<(), B::Error> {
        self.on_caught_up(now);
        let spares = self.repairs.preserving.spares(&mut self.log, self.synced.position())?;
        let Some((session, mut cx)) = self.session(now, &peer) else { return Ok(()) };
        session.queue_spares(&mut cx, spares)
    }

    fn compare(&mut self, now: Time, peer: PublicKey, theirs: &PeerRows) -> Result<(), B::Error> {
        self.signers.retire_outrun(&theirs.rows, &self.synced);
        for request in self.log.request_chains(self.synced.rows(), &theirs.rows)? {
            self.outbox.send(peer, request);
        }
        if self.log.store().is_dropping() && theirs.are_covered(&self.log, &self.synced)? {
            self.on_caught_up(now);
        }
        let spares = self.repairs.preserving.spares(&mut self.log, self.synced.position())?;
        self.pass_on_changes(now);
        let Some((session, mut cx)) = self.session(now, &peer) else { return Ok(()) };
        session.compare(&mut cx, theirs, spares)
    }

    pub(super) fn on_entry(
        &mut self,
        now: Time,
        from: PublicKey,
        n: u64,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Handled<B> {
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        session.on_entry(now, n, header.len().saturating_add(payload.len()))?;
        if self.log.may_read(&from) {
            self.repairs.preserving.hold_if_revoked(now, &mut self.log, header, &payload);
        }
        if self
            .branch_limiter
            .refuses(now, from, header, self.log.store())
            .map_err(IngestError::Rows)?
        {
            if let Some(session) = self.sessions.get_mut(&from) {
                session.resolve(n, false);
                session.acknowledge(&mut self.outbox);
            }
            return Ok(());
        }
        let intake = self.offer(now, header, payload)?;
        if let Intake::Accepted(id, placed) = intake
            && placed.is_kept()
        {
            self.detect_key_reuse(now, &id).map_err(IngestError::Rows)?;
            if placed.evicted().is_some() {
                self.branch_limiter.count(now, from, id.feed);
            }
        }
        let quota = self.quota();
        let Some((session, mut cx)) = self.session(now, &from) else { return Ok(()) };
        if !session.answer_entry(&mut cx, n, header, intake, quota) {
            let session = session.id();
            self.commits.acknowledge(session, n);
        }
        Ok(())
    }

    /// Offers an entry to the log.
    fn offer(&mut self, now: Time, header: &[u8], payload: Vec<u8>) -> Handled<B, Intake> {
        let intake = self.log.offer(now, self.clock.at(now), self.quota(), header, payload)?;
        self.writer(now).follow_log();
        self.keep_accepted(now).map_err(IngestError::Rows)?;
        match intake {
            Intake::Accepted(id, placed) if placed.is_kept() => {
                self.log.announce();
                // If this entry belongs to a local feed, the disk is an old copy, so stop writing
                // to that feed.
                self.signers.retire_stale(id.feed);
            }
            Intake::Early(Some(warning)) => self.warn(now, warning, SHORT),
            _ => {}
        }
        self.pass_on_changes(now);
        Ok(intake)
    }

    /// Warns if a received entry is signed with this node's key and was written after this node
    /// started, since another node must have written it.
    fn detect_key_reuse(&mut self, now: Time, id: &EntryId) -> Result<(), B::Error> {
        if id.feed.author == self.signers.me()
            && let Some(header) = self.log.store().header(id)?
            && self.clock.is_since_start(header.time())
        {
            self.warn(now, Warning::Twin, SHORT);
        }
        Ok(())
    }

    /// Imports records, up to the first that is invalid.
    pub(super) fn import(&mut self, now: Time, records: Vec<Record>) -> Result<Offered, B::Error> {
        let mut offered = Offered::default();
        for (place, record) in records.into_iter().enumerate() {
            let count = match self.import_one(now, record) {
                Ok(Some(true)) => &mut offered.taken,
                Ok(Some(false)) => &mut offered.known,
                Ok(None) => &mut offered.left,
                Err(IngestError::Rows(error)) => return Err(error),
                Err(IngestError::Fault(fault)) => {
                    offered.fault = Some((place, fault));
                    break;
                }
            };
            *count += 1;
        }
        Ok(offered)
    }

    fn was_dropped(&self, header: &[u8]) -> bool {
        Header::decode(header).is_ok_and(|of| self.log.store().is_cut(&of.feed(), of.number()))
    }

    /// Imports a record. Returns whether it is new, or `None` if it was rejected.
    fn import_one(&mut self, now: Time, record: Record) -> Handled<B, Option<bool>> {
        match record {
            Record::Entry { header, payload } if header.is_empty() => self.on_page(now, payload),
            Record::Entry { header, payload } => {
                self.repairs.preserving.hold_if_revoked(now, &mut self.log, &header, &payload);
                let may_be_revoked = !self.log.access().is_empty();
                let spare = if may_be_revoked { payload.clone() } else { Vec::new() };
                Ok(match self.offer(now, &header, payload)? {
                    Intake::Accepted(_, placed) if placed.is_kept() => Some(true),
                    // The entry is retained once its chain is complete.
                    Intake::Staged => Some(true),
                    Intake::Known(_) => Some(false),
                    Intake::Rejected if self.was_dropped(&header) => Some(false),
                    Intake::Rejected if may_be_revoked => {
                        let is_new = self.log.trash_revoked(&header, spare);
                        self.keep_accepted(now).and(is_new).map_err(IngestError::Rows)?
                    }
                    Intake::Accepted(..) | Intake::Rejected | Intake::Early(_) => None,
                })
            }
            Record::Evidence { first, second } => {
                let feed = Header::decode(&first).map_err(|_| Fault::Malformed)?.feed();
                let before = self.log.store().known(&feed).map(|known| known.feed().evidence());
                self.log.on_evidence(&first, &second)?;
                Ok(before.map(|before| self.log.store().evidence(&feed) != before))
            }
            // The credential is only cached here. It is stored with the next entry, if that entry
            // needs it.
            Record::Credential { header } => {
                self.log.on_credential(&header)?;
                Ok(Some(false))
            }
        }
    }
}
