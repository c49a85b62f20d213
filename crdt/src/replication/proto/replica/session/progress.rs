//! How far a session gets: what the peer holds, why either side says no, and when to rest.

use std::{collections::BTreeMap, mem, time::Duration};

use aether_core::{Hash, PublicKey, Time};

use super::{
    ANNOUNCE_DELAY, Session, VERSION,
    gaps::{Gaps, MIN_SIGHTINGS, Tops},
};
use crate::{
    log::proto::{
        access::{FeedStatus, Refusal},
        entry::Header,
        id::{EntryId, FeedId},
        rows::Base,
    },
    replication::proto::{
        replica::{
            Replica,
            ingest::IngestError,
            types::{Fault, Warning},
        },
        sync::{Notice, Reason, Row},
    },
};

/// Interval between comparisons with a peer that may not read, while nothing changes. The peer
/// waits twice as long, so that it doesn't ask: it would get no rows, and send all that it has.
const DENIED_INTERVAL: Duration = Duration::from_secs(600);
/// Maximum number of notices that wait for the driver.
const MAX_NOTICES: usize = 16;

/// What a session has shown about a peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
    /// The protocol version in the peer's hello.
    pub(super) version: Option<u8>,
    pub(super) gaps: Gaps,
    pub(super) comparisons: u64,
    /// The number up to which the peer has synced each feed that this node's keys signed.
    held: BTreeMap<FeedId, u64>,
    /// This node's own numbers for those feeds, when it last sent all its rows.
    advertised: BTreeMap<FeedId, u64>,
    /// The number of comparisons in a row in which this node denied the peer, and the reverse.
    denials_sent: u8,
    pub(super) denials_received: u8,
    /// Whether the peer has lost its role, and should be told once that is synced.
    pub(super) is_untold: bool,
}

impl Progress {
    fn is_current(&self) -> bool {
        self.version >= Some(VERSION)
    }

    fn hold(&mut self, feed: FeedId, number: u64) {
        let held = self.held.entry(feed).or_default();
        *held = number.max(*held);
    }
}

impl Session {
    /// Whether the peer may read the space, and has synced an own feed up to this number.
    pub(in crate::replication::proto::replica) fn holds(&self, feed: &FeedId, number: u64) -> bool {
        self.may_read && self.progress.held.get(feed).copied().unwrap_or(0) >= number
    }
}

impl<B: Base> Replica<B> {
    /// Returns the next encoded [`Notice`] and its recipient. Send it like a message, after the
    /// outputs of the same input. Replicas converge without notices, but can't say why they don't.
    pub fn poll_notice(&mut self) -> Option<(PublicKey, Vec<u8>)> {
        self.notices.pop_front().map(|(peer, notice)| (peer, notice.encode()))
    }

    /// Whether a peer's hello has shown that it runs an older release.
    pub fn is_older(&self, peer: &PublicKey) -> bool {
        let version = self.sessions.get(peer).and_then(|session| session.progress.version);
        version.is_some_and(|version| version < VERSION)
    }

    /// Returns all that needs attention: a lost role, the [warnings](Self::warnings), and peers
    /// with which syncing doesn't get through.
    pub fn problems(&self, now: Time) -> Vec<Warning> {
        let mut problems: Vec<Warning> = self.role_problem().into_iter().collect();
        problems.extend(self.key_problem());
        problems.extend(self.warnings(now));
        let has_role = self.role().is_some();
        for (peer, session) in self.sessions.iter().filter(|(_, session)| session.may_read) {
            // Without a role, differences need no other explanation.
            problems.extend(self.problem_with(*peer, &session.progress).filter(|_| has_role));
            if self.is_older(peer) {
                problems.push(Warning::Older { peer: *peer });
            }
        }
        problems
    }

    fn problem_with(&self, peer: PublicKey, progress: &Progress) -> Option<Warning> {
        if progress.denials_received >= MIN_SIGHTINGS {
            return Some(Warning::Denied { peer });
        }
        if !progress.is_current()
            && self.has_late_feeds()
            && progress.gaps.rejected().next().is_some()
        {
            return Some(Warning::LacksLateFeeds { peer });
        }
        let mut rejected = progress.gaps.rejected();
        if let Some((_, reason)) = rejected.find(|(feed, _)| self.signs_for(feed)) {
            return Some(Warning::Refused { peer, reason });
        }
        progress.gaps.lasting().map(|feed| Warning::Different { peer, author: feed.author })
    }

    fn send_notice(&mut self, peer: PublicKey, notice: Notice) {
        let is_current = self.sessions.get(&peer).is_some_and(|to| to.progress.is_current());
        if is_current && self.notices.len() < MAX_NOTICES {
            self.notices.push_back((peer, notice));
        }
    }

    /// Handles a notice, and ignores the messages of later releases.
    pub(super) fn on_notice(
        &mut self,
        from: PublicKey,
        bytes: &[u8],
    ) -> Result<(), IngestError<B::Error>> {
        let Some(Session { progress, .. }) = self.sessions.get_mut(&from) else { return Ok(()) };
        match Notice::decode(bytes).map_err(|_| Fault::Malformed)? {
            Some(Notice::Denied { proof }) => {
                progress.denials_received = progress.denials_received.saturating_add(1);
                self.on_proof(proof)?;
            }
            Some(Notice::Admitted) => {
                progress.denials_received = 0;
                progress.gaps = Gaps::default();
            }
            Some(Notice::Rejected { entry, reason }) => {
                progress.gaps.reject(&EntryId::from(entry).feed, Reason::from_number(reason));
            }
            None => {}
        }
        Ok(())
    }

    /// Tells a peer why its entry was rejected, unless that only follows from an earlier entry.
    pub(super) fn explain_rejection(&mut self, to: PublicKey, header: &[u8]) {
        let Ok(header) = Header::decode(header) else { return };
        let top = self.rows.get(&header.feed()).map_or(0, Row::top);
        if header.number() <= top.saturating_add(1) && (header.author() == to || self.may_read(&to))
        {
            let reason = self.reason_against(&header) as u8;
            self.send_notice(to, Notice::Rejected { entry: header.id().into(), reason });
        }
    }

    fn reason_against(&self, header: &Header) -> Reason {
        let feed = header.feed();
        let Some(authority) = self.authority_of(header) else { return Reason::Dependency };
        match self.access.admit(header, authority) {
            Err(Refusal::Full(_)) => Reason::Limit,
            Err(_) => Reason::Access,
            _ if self.access.standing(feed, authority) != FeedStatus::Open => Reason::Access,
            _ if !self.is_admitted(header, authority) => Reason::Limit,
            _ if self.store.known(&feed).is_none() && self.is_full() => Reason::Limit,
            _ if self.exceeds_quota(header) => Reason::Quota,
            _ if self.store.evidence(&feed).is_some() => Reason::Fork,
            _ => Reason::Dependency,
        }
    }

    /// Records a hello. A session between equal replicas rests: whichever changes [wakes] it.
    ///
    /// [wakes]: Self::wake_sessions
    pub(super) fn note_hello(&mut self, peer: PublicKey, asks: bool, theirs: Hash) {
        let is_equal = self.digest() == theirs;
        let own = self.own_tops();
        let Some(session) = self.sessions.get_mut(&peer) else { return };
        if is_equal {
            session.progress.held = own;
            session.progress.comparisons += 1;
            session.progress.gaps = Gaps::default();
            session.progress.denials_received = 0;
            if session.progress.is_current() {
                session.due = Time::MAX;
            }
        } else if asks {
            session.progress.advertised = own;
        }
    }

    /// Makes sure that each session compares again, because the synced rows have changed.
    pub(in crate::replication::proto::replica) fn wake_sessions(&mut self, now: Time) {
        let due = self.next_idle_hello(now);
        let is_synced = self.is_synced();
        for session in self.sessions.values_mut().filter(|session| session.progress.is_current()) {
            session.due = session.due.min(match session.progress.is_untold {
                true if is_synced => now,
                true => now + ANNOUNCE_DELAY,
                false => due,
            });
            session.progress.is_untold &= !is_synced;
        }
    }

    /// Records a peer's rows. If `differing` is set, the peer omitted those that equal ours.
    pub(super) fn note_rows(
        &mut self,
        now: Time,
        peer: PublicKey,
        theirs: &BTreeMap<FeedId, Row>,
        differing: bool,
    ) -> Result<(), B::Error> {
        let mut gaps = BTreeMap::new();
        let mut held = BTreeMap::new();
        let omitted = self.rows.keys().filter(|feed| !differing && !theirs.contains_key(feed));
        for feed in theirs.keys().chain(omitted) {
            let ours = self.rows.get(feed);
            let row = theirs.get(feed).filter(|row| !row.is_empty());
            let tops = Tops { ours: ours.map_or(0, Row::top), theirs: row.map_or(0, Row::top) };
            if ours != row {
                gaps.insert(*feed, tops);
            }
            if ours.is_some() && self.signs_for(feed) {
                // On another branch, the same number is another entry.
                let is_prefix = self.store.evidence(feed).is_none() && self.covers(row)?;
                held.insert(*feed, if ours == row || is_prefix { tops.theirs } else { 0 });
            }
        }
        let Some(Session { progress, .. }) = self.sessions.get_mut(&peer) else { return Ok(()) };
        progress.gaps.observe(now, &gaps);
        progress.comparisons += 1;
        if differing {
            for (feed, number) in mem::take(&mut progress.advertised) {
                progress.hold(feed, number);
            }
        }
        progress.held.extend(held);
        self.tell_access(now, peer, theirs)
    }

    /// Ends a comparison by telling a peer that it may not read, or that it may again.
    fn tell_access(
        &mut self,
        now: Time,
        peer: PublicKey,
        theirs: &BTreeMap<FeedId, Row>,
    ) -> Result<(), B::Error> {
        let session = self.sessions.get_mut(&peer).filter(|to| to.progress.is_current());
        let Some(Session { progress, due, may_read, .. }) = session else { return Ok(()) };
        if !*may_read {
            progress.denials_sent = progress.denials_sent.saturating_add(1);
            if progress.denials_sent > MIN_SIGHTINGS {
                *due = now + DENIED_INTERVAL;
            }
            let proof = self.prove_expulsion(peer, theirs)?;
            self.send_notice(peer, Notice::Denied { proof });
        } else if mem::take(&mut progress.denials_sent) > 0 {
            progress.gaps = Gaps::default();
            self.send_notice(peer, Notice::Admitted);
        } else if progress.denials_received >= MIN_SIGHTINGS {
            *due = now + DENIED_INTERVAL * 2;
        }
        Ok(())
    }

    /// Records an acknowledgement. Returns whether a quick retry may help with a rejected entry.
    pub(super) fn note_ack(&mut self, peer: PublicKey, upto: u64, not: &[u64]) -> bool {
        let keys = self.own_keys();
        let Some(Session { progress, sending, .. }) = self.sessions.get_mut(&peer) else {
            return false;
        };
        let mut may_help = false;
        for sent in sending.unacked.iter().take_while(|sent| sent.n <= upto) {
            if sent.is_requested {
                // A chain is sent tip first, so its entries confirm nothing.
                may_help |= not.contains(&sent.n) && progress.gaps.lasting().is_none();
                continue;
            }
            let feed = self.store.catalog().at(sent.local).id();
            if not.contains(&sent.n) {
                may_help |= progress.gaps.reject(&feed, Reason::Unknown);
            } else {
                progress.gaps.advance(&feed, sent.number);
                if keys.contains(&Some(feed.author)) && self.store.evidence(&feed).is_none() {
                    progress.hold(feed, sent.number);
                }
            }
        }
        may_help && self.expulsion.is_none()
    }
}
