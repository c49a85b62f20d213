//! Signing keeps, the retention records that preserve revoked entries, and maintaining the trash.
//! See rule 21 of the [module](super).
//!
//! | first bytes | rest of the key | value |
//! |---|---|---|
//! | 33, 0 | | nothing: the replica is new or restored, and hasn't completed a sync since |
//!
//! What an admin's removal revokes stays in the trash until a compaction, since an owner may yet
//! void that removal. A node's own revoked entries stay there until they count again.

use std::{collections::BTreeMap, mem, time::Duration};

use aether_core::{PublicKey, Time};

use super::{
    Replica,
    regranting::keep_own_feeds,
    writer::{Writer, unless_refused},
};
use crate::log::proto::{
    entry::KeptTip,
    rows::{Base, KeepingTable, Rows},
    store::{EntryStore, TrashedChain},
    time::Wall,
};

const AWAITS_FIRST_SYNC: [u8; 2] = KeepingTable::AwaitsFirstSync.prefix();

/// The number of its keeps at which a node signs no more for what others have cited.
const MAX_KEEPS_FOR_OTHERS: usize = 1024;
/// How often the trash is checked for expiry.
const REVIEW_INTERVAL: Duration = Duration::from_secs(3600);

/// What decides whether this node signs keeps by itself.
#[derive(Clone, Debug, Default)]
pub(super) struct Keeping {
    /// Set while the replica is new or restored. Until it has synced, it can't tell which entries
    /// the members had accepted, and would preserve whatever a removed member sends it first.
    awaits_first_sync: bool,
    /// Whether that is stored.
    is_awaiting_stored: bool,
    next_review: Time,
}

impl Keeping {
    pub(super) fn load<R: Rows>(store: &EntryStore<R>) -> Result<Self, R::Error> {
        let is_awaiting_stored = store.rows().get(&AWAITS_FIRST_SYNC)?.is_some();
        let awaits_first_sync = is_awaiting_stored || store.catalog().feeds().is_empty();
        Ok(Self { awaits_first_sync, is_awaiting_stored, ..Self::default() })
    }

    pub(super) const fn await_sync(&mut self) {
        self.awaits_first_sync = true;
    }

    /// Whether this node signs keeps by itself now.
    pub(super) fn signs<B: Base>(&self, writer: &Writer<'_, B>) -> bool {
        !self.awaits_first_sync && writer.may_write()
    }

    /// Signs a keep for the entries that are about to be revoked, if this node may, and then
    /// applies the revocation.
    pub(super) fn keep_accepted<B: Base>(
        &self,
        writer: &mut Writer<'_, B>,
    ) -> Result<(), B::Error> {
        if !writer.log.has_deferred() {
            return Ok(());
        }
        if self.signs(writer) {
            // If a limit refuses the keep, the entries go to the trash.
            unless_refused(writer.keep(writer.log.revocable_tips(writer.signers.me())?))?;
        }
        writer.log.cut_deferred()?;
        writer.follow_log();
        Ok(())
    }
}

impl<B: Base> Replica<B> {
    /// Returns the revoked chains that a [keep](Self::keep) would bring back, from this replica
    /// or from a connected one.
    ///
    /// # Errors
    /// The base can't be read.
    pub fn revoked(&self) -> Result<Vec<RevokedChain>, B::Error> {
        let store = self.log.store();
        let uncounted = store.uncounted_chains()?;
        let own = store.trash().chains().chain(&uncounted).map(|chain| (None, chain));
        let reported = self.sessions.trashed().map(|(peer, chain)| (Some(peer), chain));
        let mut found = BTreeMap::new();
        for (holder, &TrashedChain { tip, entries, time }) in own.chain(reported) {
            let is_retained = holder.is_some() && store.holds(&tip.entry)?;
            if !is_retained && self.log.is_restorable(&tip) {
                found.entry(tip).or_insert(RevokedChain { tip, entries, time, holder });
            }
        }
        Ok(found.into_values().collect())
    }

    /// Signs keeps of these tips. It is answered like a write.
    pub fn keep(&mut self, now: Time, token: u64, tips: Vec<KeptTip>) {
        self.request(now, token, |replica| {
            replica.check_may_write()?;
            replica.writer(now).keep(tips)
        });
    }

    /// Deletes the other authors' entries in the trash. It is answered like a write.
    pub fn empty_trash(&mut self, now: Time, token: u64) {
        self.request(now, token, |replica| {
            replica.log.store_mut().empty_trash(|_, _| true)?;
            Ok(None)
        });
    }

    /// Whether the replica is new or restored, and a peer has shown entries that it lacks.
    pub(super) fn is_in_first_sync(&self) -> bool {
        self.keeping.awaits_first_sync && self.sync_peers().any(|peer| peer.is_ahead)
    }

    pub(super) fn keep_accepted(&mut self, now: Time) -> Result<(), B::Error> {
        let (mut writer, _, keeping) = self.writer_with_repairs(now);
        keeping.keep_accepted(&mut writer)
    }

    /// Does what an input has made due for keeps and the trash.
    pub(super) fn maintain_trash(&mut self, now: Time) -> Result<(), B::Error> {
        let wall = self.clock.at(now);
        if self.keeping.next_review <= now && self.clock.last_reading().is_some() {
            self.keeping.next_review = now + REVIEW_INTERVAL;
            self.log.expire_trash(wall)?;
        }
        self.log.store_mut().describe_trash()?;
        let awaited_first_sync = self.keeping.awaits_first_sync;
        self.review_first_sync()?;
        let (mut writer, _, keeping) = self.writer_with_repairs(now);
        if awaited_first_sync && keeping.signs(&writer) {
            keep_own_feeds(&mut writer)?;
            keeping.keep_accepted(&mut writer)?;
            writer.store_mut().describe_trash()?;
        }
        if self.log.has_revoked_citations() && self.sessions.is_caught_up(&self.synced) {
            self.keep_cited(now)?;
        }
        let is_told = self.is_synced() && self.sessions.report_trash(&self.log, &mut self.outbox);
        let is_unreported = self.log.store().trash().feeds().any(|(_, of)| !of.is_reported());
        if is_unreported && (is_told || self.role.may_write(&self.log)) {
            self.log.store_mut().report_trash(wall)?;
        }
        Ok(())
    }

    fn review_first_sync(&mut self) -> Result<(), B::Error> {
        let Self { keeping, sessions, synced, role, log, .. } = self;
        if keeping.awaits_first_sync {
            // Citations in the history say nothing new.
            log.forget_revoked_citations();
            let has_role = role.may_write(log) || log.access().has_grant(&self.signers.me());
            keeping.awaits_first_sync = !(has_role && sessions.is_caught_up(synced));
        }
        // An empty replica needs no row to know it.
        let awaits = keeping.awaits_first_sync && !log.store().catalog().feeds().is_empty();
        match mem::replace(&mut keeping.is_awaiting_stored, awaits) {
            false if awaits => {
                log.store_mut().rows_mut().put(AWAITS_FIRST_SYNC.to_vec(), Vec::new())
            }
            true if !awaits => log.store_mut().rows_mut().delete(&AWAITS_FIRST_SYNC),
            _ => Ok(()),
        }
    }

    /// Keeps the revoked entries that remaining writers have built on, if some trash has them.
    fn keep_cited(&mut self, now: Time) -> Result<(), B::Error> {
        let reported = self.sessions.trashed().map(|(_, chain)| chain);
        let chains: Vec<_> = self.log.store().trash().chains().chain(reported).copied().collect();
        if chains.is_empty() {
            return Ok(());
        }
        let (mut writer, _, keeping) = self.writer_with_repairs(now);
        let tips = writer.log.take_revoked_citations(&chains);
        let has_room = writer.access().count_keeps_by(writer.signers.me()) < MAX_KEEPS_FOR_OTHERS;
        if !tips.is_empty() && has_room && keeping.signs(&writer) {
            unless_refused(writer.keep(tips))?;
            keeping.keep_accepted(&mut writer)?;
            writer.store_mut().describe_trash()?;
        }
        Ok(())
    }
}

/// Revoked entries that follow each other in a feed. See [`Replica::revoked`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RevokedChain {
    /// The last entry.
    pub tip: KeptTip,
    /// The number of entries that have payloads.
    pub entries: u64,
    /// The time that the last entry states.
    pub time: Wall,
    /// The peer that says that it has the entries, unless this replica has them.
    pub holder: Option<PublicKey>,
}
