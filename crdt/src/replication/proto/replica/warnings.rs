//! Warnings about problems that a replica can't fix itself: wrong clocks, and keys shared by two
//! nodes. See rules 16 and 17 of the [module](super).

use std::{mem, time::Duration};

use aether_core::{PublicKey, Time};

use super::{
    Replica,
    ingest::IngestError,
    members::Signer,
    types::{Fault, Output, Warning},
};
use crate::{
    log::proto::{
        entry::Header,
        id::{EntryId, FeedId},
        rows::Base,
        time::{Hybrid, MAX_LEAD, Wall},
    },
    replication::proto::sync::Message,
};

/// Maximum number of active warnings. An attacker can create any number of keys.
const MAX_WARNINGS: usize = 16;
/// How long a warning lasts after its cause was last seen. Rejected entries are offered again every
/// 30 to 45 seconds.
const WARNING_TTL: Duration = Duration::from_secs(180);
/// Minimum interval between reports of early entries to a peer.
const CLOCK_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The issued warnings and their expiry times.
pub(super) type Warnings = Vec<(Warning, Time)>;

/// Returns a warning's deduplication key. A later warning replaces one with the same key.
fn subject(warning: &Warning) -> (mem::Discriminant<Warning>, Option<PublicKey>) {
    let author = if let Warning::Early { author, .. } = warning { Some(*author) } else { None };
    (mem::discriminant(warning), author)
}

impl<B: Base> Replica<B> {
    /// Returns the active warnings.
    pub fn warnings(&self, now: Time) -> impl Iterator<Item = Warning> {
        let active = self.warnings.iter().filter(move |(_, until)| *until > now);
        active.map(|(warning, _)| *warning).chain(self.limit_warnings())
    }

    /// Issues a warning, or only refreshes it if it is still active.
    pub(super) fn warn(&mut self, now: Time, warning: Warning) {
        self.warn_until(now + WARNING_TTL, now, warning);
    }

    pub(super) fn warn_until(&mut self, until: Time, now: Time, warning: Warning) {
        self.warnings.retain(|(_, until)| *until > now);
        let is_alike = |(known, _): &&mut (Warning, Time)| subject(known) == subject(&warning);
        if let Some(known) = self.warnings.iter_mut().find(is_alike) {
            *known = (warning, until);
        } else if self.warnings.len() < MAX_WARNINGS {
            self.warnings.push((warning, until));
            self.outputs.push_back(Output::Warned(warning));
        }
    }

    /// Records a wall clock reading, which may reveal that local entries are dated in the future.
    pub(super) fn set_clock(&mut self, now: Time, wall: Wall) {
        self.clock = (now, wall);
        self.started_at.get_or_insert(wall);
        let is_early = |last: Hybrid| !last.is_due(wall);
        if let Some(owner) = self.owner.as_mut().filter(|owner| owner.last.is_some_and(is_early)) {
            owner.retire_feed();
        }
        if self.own.last.is_some_and(is_early) {
            self.retire_own();
        }
        let Some(until) = self.latest.filter(|last| is_early(*last)).map(Hybrid::due) else {
            return;
        };
        self.warn_until(now + until.since(wall), now, Warning::Waiting { until });
    }

    /// Whether an entry's timestamp is too far ahead of the local clock. If so, warns about its
    /// author, provided that the signature is valid and the author may write.
    pub(super) fn is_early(
        &mut self,
        now: Time,
        header: &Header,
    ) -> Result<bool, IngestError<B::Error>> {
        if header.time().is_due(self.wall(now)) {
            return Ok(false);
        }
        let authority = self.authority_of(header);
        if authority.is_some_and(|authority| self.is_admitted(header, authority)) {
            let header = header.clone().verify().map_err(|_| Fault::Forged)?;
            let (author, until) = (header.author(), header.time().due());
            self.warn(now, Warning::Early { author, until });
        }
        Ok(true)
    }

    /// Reports the local clock to a peer that sent an entry dated too far ahead. Rate-limited, as
    /// the peer may have sent many.
    pub(super) fn report_clock(&mut self, now: Time, peer: PublicKey) {
        let clock = self.wall(now).as_millis();
        let session =
            self.sessions.get_mut(&peer).filter(|session| session.next_clock_report <= now);
        let Some(session) = session else { return };
        session.next_clock_report = now + CLOCK_REPORT_INTERVAL;
        self.outputs.push_back(Output::Send { to: peer, message: Message::Early { clock } });
    }

    /// Handles the clock report of a peer that rejected an early entry. Either clock may be the
    /// wrong one.
    pub(super) fn on_early(&mut self, now: Time, peer: PublicKey, theirs: Wall) {
        let by = self.wall(now).since(theirs);
        if let Some(session) = self.sessions.get_mut(&peer) {
            session.clock = Some((now, theirs));
        }
        if by > MAX_LEAD {
            self.warn(now, Warning::Ahead { peer, by });
        }
    }

    /// Warns if a received entry is signed with this node's key and was written after this node
    /// started, since another node must have written it.
    pub(super) fn detect_key_reuse(&mut self, now: Time, id: &EntryId) -> Result<(), B::Error> {
        if id.feed.author != self.own.key.public() {
            return Ok(());
        }
        let written = self.store.header(id)?.map(|header| header.time());
        // Trust only timestamps taken from the wall clock. One derived from other authors' clocks
        // may belong to this node's earlier incarnation, on a lost disk.
        if written.is_some_and(|time| time.is_by_wall() && Some(time.wall()) > self.started_at) {
            self.warn(now, Warning::Twin);
        }
        Ok(())
    }

    /// Loads the time of this node's last write, in any incarnation.
    pub(super) fn load_last_times(&mut self) -> Result<(), B::Error> {
        for feed in self.own_tops().into_keys() {
            self.latest = self.latest.max(self.last_time(&feed)?);
        }
        let last = |signer: &Signer| signer.feed.map_or(Ok(None), |feed| self.last_time(&feed));
        let (own, owners) = (last(&self.own)?, self.owner.as_ref().map_or(Ok(None), last)?);
        self.own.last = own;
        if let Some(owner) = &mut self.owner {
            owner.last = owners;
        }
        Ok(())
    }

    /// Returns the timestamp of a feed's last entry.
    fn last_time(&self, feed: &FeedId) -> Result<Option<Hybrid>, B::Error> {
        let tips = self.store.known(feed).map(|known| known.feed().tips()).unwrap_or_default();
        let mut last = None;
        for tip in tips {
            let id = EntryId { feed: *feed, number: tip.number, hash: tip.hash };
            last = last.max(self.store.header(&id)?.map(|header| header.time()));
        }
        Ok(last)
    }
}
