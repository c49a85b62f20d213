//! Upholding the remaining members' edits when access control revokes entries.
//!
//! A replica does so by writing entries, so the state stays a function of the entries. It writes
//! them within the input that revokes, so that neither a reader nor a crash finds the edits gone.
//!
//! - It [copies](crate::proto::document::change::copy) the revoked entries that remaining document
//!   changes depend on. If it may not write, it sends them to its peers instead. They reject those
//!   entries, but copy or forward the ones that they need too.
//! - It [removes again](overwriting) the map values that were overwritten by way of revoked
//!   operations, or likewise sends those to its peers.
//! - It [reissues](super::reissuing) its own entries if they were revoked with its grant.
//! - It [shelves](shelving) other authors' entries if their removal can lapse.
//!
//! Several replicas may do the same repair, which has the effect of one.

mod early;
mod expelling;
mod overwriting;
mod shelving;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use aether_core::{Hash, PublicKey, Time};

use super::Replica;
use crate::log::proto::{
    access::FeedStatus,
    change::copy,
    directory,
    entry::{Collection, Draft, Header, Payload},
    id::{FeedId, Position},
    rows::Base,
    space::Role,
    time::{Hybrid, Wall},
};

/// The minimum interval between checks that peers cause. A check reads a document's whole log.
const CHECK_GAP: Duration = Duration::from_secs(1);
/// How long offered entries wait in memory for a change that depends on them.
const OFFER_LIFETIME: Duration = Duration::from_secs(600);

/// A replica's progress with repairs.
#[derive(Clone, Debug, Default)]
pub(super) struct Carrying {
    next_check: Option<Time>,
    offers_expire: Option<Time>,
    search: Option<overwriting::Search>,
    /// The hashes of the spares that need a copy which this node can't write, with the log position
    /// at which that was found.
    uncopied: BTreeMap<Collection, (Position, Vec<Hash>)>,
    /// The number of access operations after the previous input.
    access_ops: usize,
    /// The documents whose [early] entries were copied, with the local feed at the time.
    early_copied: BTreeSet<(FeedId, Collection)>,
    /// The time of the latest own entry, and the clock, when [removals](expelling) were repeated.
    repeated: Option<(Hybrid, Wall)>,
    /// The members whose removal by this node a fork has just evicted, with their rights before.
    evicted: BTreeMap<PublicKey, expelling::Rights>,
}

impl<B: Base> Replica<B> {
    /// Makes the repairs that an input calls for.
    pub(super) fn carry(&mut self, now: Time) -> Result<(), B::Error> {
        self.carry_early(now)?;
        self.repeat_removals(now)?;
        self.repeat_evicted_removals(now)?;
        let revoked = self.store.take_revoked();
        self.keep_revoked(now, &revoked)?;
        // An author can evict its own open feeds at will, which mustn't cost a search each time.
        let is_removal = revoked.feeds.iter().any(|feed| !self.is_open(feed));
        let is_access_changed = is_removal || self.carrying.access_ops != self.access.len();
        if is_access_changed {
            self.review_shelf(now)?;
            self.carrying.access_ops = self.access.len();
            self.reissue(now)?;
            if self.store.lacks_repairs() {
                self.store.request_search()?;
            }
            for document in self.carrying.uncopied.keys() {
                self.store.set_unchecked(*document)?;
            }
        }
        let ends_offers = !self.store.has_room_for_offers()
            || self.carrying.offers_expire.is_some_and(|at| at <= now);
        self.repair_maps(now, is_access_changed || ends_offers)?;
        let is_due = self.check_due().is_some_and(|at| at <= now);
        if self.store.take_urgent() || is_removal || is_due || ends_offers {
            for document in self.store.unchecked().clone() {
                self.check_document(now, document)?;
                self.carrying.next_check = Some(now + CHECK_GAP);
            }
        }
        if ends_offers {
            self.store.forget_offered();
            self.carrying.offers_expire = None;
        }
        Ok(())
    }

    /// Returns when [`carry`](Self::carry) has work to do without further input.
    pub(super) fn carry_due(&self) -> Option<Time> {
        let all = [
            self.check_due(),
            self.search_due(),
            self.repetition_due(),
            self.carrying.offers_expire,
        ];
        all.into_iter().flatten().min()
    }

    fn check_due(&self) -> Option<Time> {
        let at = self.carrying.next_check.unwrap_or(Time::ZERO);
        (!self.store.unchecked().is_empty()).then_some(at)
    }

    fn is_open(&self, feed: &FeedId) -> bool {
        let status = |authority| self.access.standing(*feed, authority);
        self.store.known(feed).is_some_and(|known| status(known.authority()) == FeedStatus::Open)
    }

    pub(super) fn may_write(&self) -> bool {
        self.expulsion.is_none()
            && self.access.role_of(&self.own.key.public()) >= Some(Role::Writer)
    }

    /// Copies the spares that a document needs, or else notes them for the peers.
    fn check_document(&mut self, now: Time, document: Collection) -> Result<(), B::Error> {
        self.carrying.uncopied.remove(&document);
        // A stale set may still show a deletion that was revoked.
        if !self.store.stale().contains(&*directory::DELETED)
            && directory::is_deleted(self.store.rows(), &document)?
        {
            // Check again when access changes, which may revoke the deletion.
            self.carrying.uncopied.insert(document, (Position::ZERO, Vec::new()));
            return self.store.set_checked(&document, true);
        }
        let needed = self.store.needed_spares(&self.space, document)?;
        let ops = needed.iter().rev().flat_map(copy::ops).map(|op| (document, op));
        let is_copied = needed.is_empty() || (self.may_write() && self.write_ops(now, ops)?);
        if !is_copied {
            let hashes = needed.iter().map(|spare| spare.header().hash()).collect();
            self.carrying.uncopied.insert(document, (self.store.last(), hashes));
            self.schedule_announce(now);
        }
        self.store.set_checked(&document, !is_copied)
    }

    /// Appends operations to the local feed. Returns whether all were admitted.
    fn write_ops(
        &mut self,
        now: Time,
        ops: impl IntoIterator<Item = (Collection, Vec<u8>)>,
    ) -> Result<bool, B::Error> {
        for draft in drafts(ops) {
            if self.draft(now, draft, &[])?.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the spares to send to a peer, once it has been sent all synced entries.
    pub(super) fn uncopied(&self) -> Vec<Hash> {
        let synced = self.carrying.uncopied.values().filter(|(at, _)| *at <= self.synced);
        synced.flat_map(|(_, hashes)| hashes).copied().collect()
    }

    /// Holds on to an entry from a member or an archive if access control bars it, in case a
    /// remaining member has built on it.
    pub(super) fn hold_if_revoked(&mut self, now: Time, header: &[u8], payload: &[u8]) {
        if self.access.is_empty() || !self.store.has_room_for_offers() {
            return;
        }
        let Ok(header) = Header::decode(header) else { return };
        let status = self.authority_of(&header).map(|by| self.access.standing(header.feed(), by));
        if status == Some(FeedStatus::Open) {
            return;
        }
        let Ok(payload) = Payload::decode(payload.to_vec()) else { return };
        if let Some(entry) = copy::verify(&self.space, header, payload)
            && let Ok(entry) = self.store.opened(entry)
        {
            self.store.offer_spare(entry);
            self.carrying.offers_expire = Some(now + OFFER_LIFETIME);
        }
    }
}

/// Fills as many drafts as the operations need. Each operation must fit in an entry.
pub(super) fn drafts(ops: impl IntoIterator<Item = (Collection, Vec<u8>)>) -> Vec<Draft> {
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
