//! Preserving the remaining members' edits when access control revokes entries that no
//! [keep](super::keeping) covers. That happens on a replica that may only read, on one that hasn't
//! completed its first sync, and if a limit refuses the keep.
//!
//! A replica does so by writing entries, so the state stays a function of the entries. It writes
//! them within the input that revokes, so that neither a reader nor a crash finds the edits gone.
//!
//! - It [copies](crate::proto::document::change::copy) the revoked entries that remaining document
//!   changes depend on. If it may not write, it sends them to its peers instead. They reject those
//!   entries, but copy or forward the ones that they need too.
//! - It [removes again](overwriting) the map values that were overwritten by way of revoked
//!   operations, or likewise sends those to its peers.
//! - It [keeps](super::regranting) its own entries if they were revoked with its grant.
//!
//! Several replicas may do the same repair, which has the effect of one.
//!
//! A value that a revoked write had replaced doesn't return if its own author has written that key
//! again. If the removed member had forked its feed, a document keeps the branch that it had. It
//! takes the other only if that adds edits without replacing any, and the member hasn't written
//! those edits again.

mod early;
mod expelling;
mod overwriting;

use std::{collections::BTreeMap, time::Duration};

use aether_core::{Hash, Time};

use super::{
    clock::WallClock, regranting::keep_own_feeds, rewriting::Withdrawals, signers::Signers,
    space_log::SpaceLog, writer::Writer,
};
use crate::log::proto::{
    access::FeedStatus,
    change::copy,
    directory,
    entry::{Collection, Header, Payload},
    id::Position,
    rows::Base,
    store,
};

/// The minimum interval between checks that peers cause. A check reads a document's whole log.
const CHECK_GAP: Duration = Duration::from_secs(1);
/// How long offered entries wait in memory for a change that depends on them.
const OFFER_LIFETIME: Duration = Duration::from_secs(600);

/// A replica's progress with repairs.
#[derive(Clone, Debug, Default)]
pub(super) struct Preserving {
    next_check: Option<Time>,
    offers_expire: Option<Time>,
    maps: overwriting::MapRepairs,
    /// The hashes of the spares that need a copy which this node can't write, with the log position
    /// at which that was found.
    uncopied: BTreeMap<Collection, (Position, Vec<Hash>)>,
    /// The number of access operations after the previous input.
    access_ops: usize,
    early: early::EarlyCopies,
    removals: expelling::RepeatedRemovals,
}

impl Preserving {
    /// Makes the repairs that an input calls for. Returns whether peers are to be sent spares, for
    /// a repair that this node can't write.
    pub(super) fn repair<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        withdrawals: &mut Withdrawals,
        clock: &WallClock,
        keeps_own_feeds: bool,
    ) -> Result<bool, B::Error> {
        let now = writer.now;
        self.early.copy(writer)?;
        self.removals.repeat_postdated(writer, clock)?;
        expelling::repeat_evicted(writer)?;
        let revoked = writer.store_mut().take_revoked();
        overwriting::keep_proofs(writer, &revoked)?;
        // An author can evict its own open feeds at will, which mustn't cost a search each time.
        let is_removal = revoked.keys().any(|feed| !writer.log.is_open(feed));
        let is_access_changed = is_removal || self.access_ops != writer.access().len();
        if is_access_changed {
            self.on_access_changed(writer, keeps_own_feeds)?;
        }
        let ends_offers = !writer.store().spares().has_room_for_offers()
            || self.offers_expire.is_some_and(|at| at <= now);
        let is_urgent = is_access_changed || ends_offers;
        let mut has_spares = !self.maps.repair(writer, withdrawals, is_urgent)?;
        let is_due = self.check_due(writer.log).is_some_and(|at| at <= now);
        if writer.store_mut().spares_mut().take_urgent() || is_removal || is_due || ends_offers {
            for document in writer.store().spares().unchecked().clone() {
                has_spares |= !self.check_document(writer, document)?;
                self.next_check = Some(now + CHECK_GAP);
            }
        }
        if ends_offers {
            writer.store_mut().forget_offered();
            self.offers_expire = None;
        }
        Ok(has_spares)
    }

    fn on_access_changed<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        keeps_own_feeds: bool,
    ) -> Result<(), B::Error> {
        self.access_ops = writer.access().len();
        if keeps_own_feeds && writer.may_write() {
            keep_own_feeds(writer)?;
        }
        let store = writer.store_mut();
        if store.traces().lacks_repairs() {
            store.traces_mut().request_search()?;
        }
        self.uncopied.keys().try_for_each(|document| store.spares_mut().set_unchecked(*document))
    }

    /// Returns when [`carry`](Self::carry) has work to do without further input.
    pub(super) fn due<B: Base>(
        &self,
        log: &SpaceLog<B>,
        signers: &Signers,
        clock: &WallClock,
    ) -> Option<Time> {
        let all = [
            self.check_due(log),
            self.maps.due(log),
            self.removals.due(signers, clock),
            self.offers_expire,
        ];
        all.into_iter().flatten().min()
    }

    fn check_due<B: Base>(&self, log: &SpaceLog<B>) -> Option<Time> {
        let at = self.next_check.unwrap_or(Time::ZERO);
        (!log.store().spares().unchecked().is_empty()).then_some(at)
    }

    /// Copies the spares that a document needs, or else notes them for the peers and returns
    /// `false`.
    fn check_document<B: Base>(
        &mut self,
        writer: &mut Writer<'_, B>,
        document: Collection,
    ) -> Result<bool, B::Error> {
        self.uncopied.remove(&document);
        let space = writer.log.space();
        let store = writer.store_mut();
        // A stale set may still show a deletion that was revoked.
        if !store.stale().contains(&*directory::DELETED)
            && directory::is_deleted(store.rows(), &document)?
        {
            // Check again when access changes, which may revoke the deletion.
            self.uncopied.insert(document, (Position::ZERO, Vec::new()));
            store.spares_mut().set_checked(&document, true)?;
            return Ok(true);
        }
        let needed = store.spares_mut().needed(&space, document)?;
        let ops = needed.iter().rev().flat_map(copy::ops).map(|op| (document, op));
        let is_copied = needed.is_empty() || (writer.may_write() && writer.write_ops(ops)?);
        if !is_copied {
            let hashes = needed.iter().map(|spare| spare.header().hash()).collect();
            self.uncopied.insert(document, (writer.store().last(), hashes));
        }
        writer.store_mut().spares_mut().set_checked(&document, !is_copied)?;
        Ok(is_copied)
    }

    /// Returns the spares to send to a peer, once it has been sent all entries up to `synced`.
    pub(super) fn spares<B: Base>(
        &self,
        log: &mut SpaceLog<B>,
        synced: Position,
    ) -> Result<Vec<Hash>, B::Error> {
        let uncopied = self.uncopied.values().filter(|(at, _)| *at <= synced);
        let uncopied = uncopied.flat_map(|(_, hashes)| hashes).copied();
        Ok(uncopied.chain(self.maps.unrepaired(log, synced)?).collect())
    }

    /// Holds on to an entry from a member or an archive if access control bars it, in case a
    /// remaining member has built on it.
    pub(super) fn hold_if_revoked<B: Base>(
        &mut self,
        now: Time,
        log: &mut SpaceLog<B>,
        header: &[u8],
        payload: &[u8],
    ) {
        if log.access().is_empty() || !log.store().spares().has_room_for_offers() {
            return;
        }
        let Ok(header) = Header::decode(header) else { return };
        let status = log.authority_of(&header).map(|by| log.access().standing(header.feed(), by));
        if status == Some(FeedStatus::Open) {
            return;
        }
        let Ok(payload) = Payload::decode(payload.to_vec()) else { return };
        if let Some(entry) = copy::verify(&log.space(), header, payload)
            && let Ok(entry) = store::opened(log.store().rows(), entry)
        {
            log.store_mut().offer_revoked(entry);
            self.offers_expire = Some(now + OFFER_LIFETIME);
        }
    }
}
