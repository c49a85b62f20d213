//! The receiving side of a session. See rules 1, 3 and 7 of the [replica](super::super).

use std::{collections::BTreeMap, time::Duration};

use aether_core::{PublicKey, Time};

use super::SessionId;
use crate::{
    log::proto::{
        entry::Header,
        feed::{Evidence, Tip},
        id::FeedId,
        rows::Base,
    },
    replication::proto::replica::{
        Replica,
        ingest::IngestError,
        types::{Fault, Intake, Output},
    },
};

/// Maximum number of branch replacements per peer, feed and minute.
const MAX_BRANCH_CHANGES: u32 = 16;
const MINUTE: Duration = Duration::from_secs(60);

/// A rate limiter for branch replacements: the window's start and the count, by peer and feed.
/// About 120 bytes per pair that was active in the last minute.
#[derive(Clone, Debug, Default)]
pub(in crate::replication::proto::replica) struct BranchLimiter(
    BTreeMap<(PublicKey, FeedId), (Time, u32)>,
);

impl BranchLimiter {
    fn count(&mut self, now: Time, peer: PublicKey, feed: FeedId) {
        self.0.retain(|_, (since, _)| now.since(*since) < MINUTE);
        let (_, count) = self.0.entry((peer, feed)).or_insert((now, 0));
        *count += 1;
    }

    /// Whether a peer has reached its limit for a feed.
    fn is_exhausted(&self, now: Time, peer: PublicKey, feed: FeedId) -> bool {
        let found = self.0.get(&(peer, feed));
        found.is_some_and(|(since, count)| {
            now.since(*since) < MINUTE && *count >= MAX_BRANCH_CHANGES
        })
    }
}

impl<B: Base> Replica<B> {
    pub(super) fn on_entry(
        &mut self,
        now: Time,
        from: PublicKey,
        n: u64,
        header: &[u8],
        payload: Vec<u8>,
    ) -> Result<(), IngestError<B::Error>> {
        let Some(session) = self.sessions.get_mut(&from) else { return Ok(()) };
        if !session.receiving.begin(n, header.len().saturating_add(payload.len())) {
            return Err(Fault::Unasked.into());
        }
        let sender = (from, session.number);
        if session.may_read {
            self.hold_if_revoked(now, header, &payload);
        }
        if self.is_rate_limited(now, from, header)? {
            self.resolve_and_ack(sender, n, false);
            return Ok(());
        }
        let taken = match self.awaited_header(header) {
            Some(header) => self.stage(header, payload)?,
            None => self.offer(now, header, payload)?,
        };
        match taken {
            Intake::Accepted(id, placed) if placed.is_kept() => {
                self.batch.acks.push((sender, n));
                self.batch.foreign = true;
                if let Some(session) = self.sessions.get_mut(&from) {
                    session.progress.gaps.advance(&id.feed, id.number);
                }
                // If this entry belongs to a local feed, the disk is an old copy, so stop writing
                // to that feed.
                self.retire_stale(id.feed);
                self.detect_key_reuse(now, &id).map_err(IngestError::Rows)?;
                if placed.evicted().is_some() {
                    self.branch_limiter.count(now, from, id.feed);
                }
            }
            Intake::Staged => self.batch.acks.push((sender, n)),
            Intake::Known(position) if position > self.synced => {
                self.batch.acks.push((sender, n));
            }
            Intake::Known(_) => self.resolve_and_ack(sender, n, true),
            Intake::Accepted(..) | Intake::Rejected => {
                self.explain_rejection(from, header);
                self.resolve_and_ack(sender, n, false);
            }
            Intake::Early => {
                self.report_clock(now, from);
                self.resolve_and_ack(sender, n, false);
            }
        }
        Ok(())
    }

    /// Whether the entry would replace a branch beyond the peer's limit. A Byzantine author can
    /// sign new branches continuously.
    fn is_rate_limited(
        &mut self,
        now: Time,
        from: PublicKey,
        header: &[u8],
    ) -> Result<bool, IngestError<B::Error>> {
        if self.branch_limiter.0.is_empty() {
            return Ok(false);
        }
        let Ok(header) = Header::decode(header) else { return Ok(false) };
        if !self.branch_limiter.is_exhausted(now, from, header.feed()) {
            return Ok(false);
        }
        let judged = self.store.judge(&header).map_err(IngestError::Rows)?;
        Ok(judged.is_some_and(|placed| placed.evicted().is_some()))
    }

    /// Records the outcome of a received entry and acknowledges it.
    pub(in crate::replication::proto::replica) fn resolve_and_ack(
        &mut self,
        (from, number): SessionId,
        n: u64,
        synced: bool,
    ) {
        self.resolve((from, number), n, synced);
        self.acknowledge(from);
    }

    /// Records the outcome of a received entry.
    pub(in crate::replication::proto::replica) fn resolve(
        &mut self,
        (from, number): SessionId,
        n: u64,
        synced: bool,
    ) {
        let session = self.sessions.get_mut(&from).filter(|session| session.number == number);
        if let Some(session) = session {
            session.receiving.end(n, synced);
        }
    }

    /// Sends acknowledgements for the entries whose outcomes are known.
    pub(in crate::replication::proto::replica) fn acknowledge(&mut self, from: PublicKey) {
        let Some(session) = self.sessions.get_mut(&from) else { return };
        while let Some(message) = session.receiving.ack() {
            self.outputs.push_back(Output::Send { to: from, message });
        }
    }

    pub(in crate::replication::proto::replica) fn on_evidence(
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
}
