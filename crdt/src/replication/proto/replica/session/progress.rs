//! How far a session gets: what the peer holds, why either side says no, and when to rest.

use std::{collections::BTreeMap, mem, time::Duration};

use aether_core::{Hash, Time};
use minicbor::bytes::ByteVec;

use super::{
    ANNOUNCE_DELAY, Context, PeerRows, Session,
    gaps::{Gaps, MIN_SIGHTINGS, Tops},
};
use crate::{
    log::proto::{
        entry::Header,
        id::{EntryId, FeedId},
        rows::Base,
    },
    replication::proto::{
        replica::{
            role::prove_expulsion,
            signers::Signers,
            types::{Fault, IngestError, Warning},
        },
        sync::{Notice, Reason, Row},
    },
};

/// Interval between comparisons with a peer that may not read, while nothing changes. The peer
/// waits twice as long, so that it doesn't ask: it would get no rows, and send all that it has.
const DENIED_INTERVAL: Duration = Duration::from_secs(600);

/// The content of a notice that other parts of the replica handle.
pub(crate) enum Passed {
    /// The proof that a denial has.
    Proof(Vec<ByteVec>),
    Page(Vec<u8>),
}

/// What a session has shown about a peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress {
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
    /// Whether the peer has said in several comparisons in a row that this node has no role.
    pub(super) const fn is_denied_lastingly(&self) -> bool {
        self.denials_received >= MIN_SIGHTINGS
    }

    fn hold(&mut self, feed: FeedId, number: u64) {
        let held = self.held.entry(feed).or_default();
        *held = number.max(*held);
    }
}

impl Session {
    /// Whether the peer may read the space, and has synced an own feed up to this number.
    pub(crate) fn holds(&self, feed: &FeedId, number: u64) -> bool {
        self.may_read && self.progress.held.get(feed).copied().unwrap_or(0) >= number
    }

    /// Says why syncing with the peer doesn't get through, if it doesn't.
    pub(crate) fn problem(&self, signers: &Signers) -> Option<Warning> {
        let peer = self.peer;
        let progress = &self.progress;
        if progress.is_denied_lastingly() {
            return Some(Warning::Denied { peer });
        }
        let mut rejected = progress.gaps.rejected();
        if let Some((_, reason)) = rejected.find(|(feed, _)| signers.signs_for(feed)) {
            return Some(Warning::Refused { peer, reason });
        }
        progress.gaps.lasting().map(|feed| Warning::Different { peer, author: feed.author })
    }

    /// Handles a notice, and ignores messages of unknown types.
    pub(crate) fn on_notice<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        bytes: &[u8],
    ) -> Result<Option<Passed>, IngestError<B::Error>> {
        let progress = &mut self.progress;
        let Some(notice) = Notice::decode(bytes).map_err(|_| Fault::Malformed)? else {
            return Ok(None);
        };
        match notice {
            Notice::Denied { proof } => {
                progress.denials_received = progress.denials_received.saturating_add(1);
                return Ok(Some(Passed::Proof(proof)));
            }
            Notice::Admitted => {
                if progress.is_denied_lastingly() {
                    // Nothing was asked for after the last comparison.
                    self.due = cx.now;
                }
                progress.denials_received = 0;
                progress.gaps = Gaps::default();
            }
            Notice::Rejected { entry, reason } => {
                progress.gaps.reject(&EntryId::from(entry).feed, Reason::from_number(reason));
            }
            _ if !self.is_greeted => {}
            Notice::Follow { is_on } => self.announcing.is_follower = is_on,
            Notice::Grown { tops, mark } => self.on_grown(cx, &tops, mark)?,
            Notice::Want { rows, last, mark } => self.on_want(cx, &rows, last, mark)?,
            Notice::Done => self.on_done(),
            Notice::Stop => self.on_stop(cx),
            Notice::Trashed { chains } => self.on_trashed(&chains)?,
            Notice::Checkpoints { labels } => self.on_checkpoints(cx, &labels)?,
            Notice::WantPage { id, index } => {
                let id = Hash::from_bytes(id.into());
                self.on_want_page(cx, &id, index).map_err(IngestError::Rows)?;
            }
            Notice::Page { page } => return Ok(Some(Passed::Page(page.into()))),
        }
        Ok(None)
    }

    /// Tells the peer why its entry was rejected, unless that only follows from an earlier entry.
    pub(super) fn explain_rejection<B: Base>(
        &self,
        cx: &mut Context<'_, B>,
        header: &[u8],
        quota: Option<u64>,
    ) {
        let Ok(header) = Header::decode(header) else { return };
        let is_next = header.number() <= cx.synced.top(&header.feed()).saturating_add(1);
        if is_next && (header.author() == self.peer || self.may_read) {
            let reason = cx.log.reason_against(&header, quota) as u8;
            cx.outbox.notify(self.peer, Notice::Rejected { entry: header.id().into(), reason });
        }
    }

    /// Records a hello. A session between equal replicas rests: whichever changes [wakes] it.
    ///
    /// [wakes]: Self::wake
    pub(super) fn note_hello<B: Base>(&mut self, cx: &Context<'_, B>, asks: bool, is_equal: bool) {
        let own = cx.signers.tops(cx.synced);
        if is_equal {
            self.progress.held = own;
            self.progress.comparisons += 1;
            self.progress.gaps = Gaps::default();
            self.progress.denials_received = 0;
            self.due = Time::MAX;
        } else if asks {
            self.progress.advertised = own;
        }
    }

    /// Makes sure that the session compares again by `due`, because the synced rows have changed.
    pub(crate) fn wake(&mut self, now: Time, due: Time, is_all_synced: bool) {
        if !self.is_greeted {
            return;
        }
        self.compare_by(match self.progress.is_untold {
            true if is_all_synced => now,
            true => now + ANNOUNCE_DELAY,
            false => due,
        });
        self.progress.is_untold &= !is_all_synced;
    }

    pub(super) fn note_rows<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        &PeerRows { rows: ref theirs, omits_equal, .. }: &PeerRows,
    ) -> Result<(), B::Error> {
        let store = cx.log.store();
        let rows = cx.synced.rows();
        let mut gaps = BTreeMap::new();
        let mut held = BTreeMap::new();
        let omitted = rows.keys().filter(|feed| !omits_equal && !theirs.contains_key(feed));
        for feed in theirs.keys().chain(omitted) {
            let ours = rows.get(feed);
            let row = theirs.get(feed).filter(|row| !row.is_empty());
            let tops = Tops { ours: ours.map_or(0, Row::top), theirs: row.map_or(0, Row::top) };
            if ours != row {
                gaps.insert(*feed, tops);
            }
            if ours.is_some() && cx.signers.signs_for(feed) {
                // On another branch, the same number is another entry.
                let is_prefix = store.evidence(feed).is_none() && cx.synced.covers(store, row)?;
                held.insert(*feed, if ours == row || is_prefix { tops.theirs } else { 0 });
            }
        }
        let progress = &mut self.progress;
        progress.gaps.observe(cx.now, &gaps);
        progress.comparisons += 1;
        if omits_equal {
            for (feed, number) in mem::take(&mut progress.advertised) {
                progress.hold(feed, number);
            }
        }
        progress.held.extend(held);
        self.tell_access(cx, theirs)
    }

    /// Ends a comparison by telling the peer that it may not read, or that it may again.
    fn tell_access<B: Base>(
        &mut self,
        cx: &mut Context<'_, B>,
        theirs: &BTreeMap<FeedId, Row>,
    ) -> Result<(), B::Error> {
        let Self { progress, due, may_read, .. } = self;
        if !*may_read {
            progress.denials_sent = progress.denials_sent.saturating_add(1);
            if progress.denials_sent > MIN_SIGHTINGS {
                *due = cx.now + DENIED_INTERVAL;
            }
            let proof = prove_expulsion(cx.log, cx.synced, self.peer, theirs)?;
            cx.outbox.notify(self.peer, Notice::Denied { proof });
        } else if mem::take(&mut progress.denials_sent) > 0 {
            progress.gaps = Gaps::default();
            cx.outbox.tell(self.peer, Notice::Admitted);
        } else if progress.is_denied_lastingly() {
            *due = cx.now + DENIED_INTERVAL * 2;
        }
        Ok(())
    }

    /// Records an acknowledgement. Returns whether a quick retry may help with a rejected entry.
    pub(super) fn note_ack<B: Base>(
        &mut self,
        cx: &Context<'_, B>,
        upto: u64,
        not: &[u64],
    ) -> bool {
        let (store, progress) = (cx.log.store(), &mut self.progress);
        let mut may_help = false;
        for sent in self.sending.unacked.iter().take_while(|sent| sent.n <= upto) {
            if sent.is_requested {
                // A chain is sent tip first, so its entries confirm nothing.
                may_help |= not.contains(&sent.n) && progress.gaps.lasting().is_none();
                continue;
            }
            let feed = store.catalog().at(sent.local).id();
            if not.contains(&sent.n) {
                may_help |= progress.gaps.reject(&feed, Reason::Unknown);
            } else {
                progress.gaps.advance(&feed, sent.number);
                if cx.signers.signs_for(&feed) && store.evidence(&feed).is_none() {
                    progress.hold(feed, sent.number);
                }
            }
        }
        may_help && !cx.role.is_expelled()
    }
}
