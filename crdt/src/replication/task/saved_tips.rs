//! The tips of local feeds, saved with each commit so that the next run can continue the feeds.
//!
//! | space number | row | value |
//! |---|---|---|
//! | the space's | 255, author (32) | the lineage's generation (8), the author's last entry (80) |
//! | 2³² - 1 | 255 | the [`Lineage`] |

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use aether_core::{
    Domain, Hash, PublicKey,
    wire::{Reader, Writer},
};
use aether_store::{Batch, Durability, Log, Store};

use super::{Commit, Driver, Keyspaces, SpaceStore, StartError, opening::seed};
use crate::{
    log::proto::{
        id::{EntryId, FeedId, SpaceId},
        rows::{Base as _, Table},
    },
    migrations::saved_tips as tip_log,
    replication::proto::lineage::{Lineage, Mark, Start},
};

const ROW: u8 = Table::SavedTips.byte();
const BOOT: Domain = Domain::new("aether 2026-12 marker identity v1");

type Tips = BTreeMap<(SpaceId, PublicKey), EntryId>;

/// What the driver needs to save tips.
#[derive(Debug)]
pub(super) struct SavedTips {
    /// The rows that belong to no space.
    rows: SpaceStore,
    state: Start,
    boot: Option<Hash>,
    /// The log of tips, until they are migrated into rows.
    old_log: Option<Log>,
    /// Feeds that the next run must not continue.
    ended: BTreeSet<FeedId>,
    /// Spaces whose saved tips no marker vouches for, until they are opened.
    pub(super) restored: BTreeSet<SpaceId>,
}

impl SavedTips {
    /// Decides whether feeds go on, and returns the tips that are yet to be migrated. Neither a
    /// crash nor a full disk ends a feed here.
    pub(super) fn open(store: &Store, keyspaces: &Keyspaces) -> Result<(Self, Tips), StartError> {
        let aether_store::Opened { log, records, .. } = store.log(tip_log::LOG)?;
        let rows = SpaceStore::new(keyspaces.clone(), u32::MAX);
        // An unreadable row only ends the feeds.
        let stored = rows.get(&[ROW]).ok().flatten().and_then(|row| Lineage::decode(&row));
        let boot = boot();
        let state = Start::decide(stored, mark(store), boot);
        if stored.is_some() && matches!(state, Start::Anew { .. }) {
            tracing::info!(
                "the data folder may be a restored copy: writes to spaces begin new feeds"
            );
        }
        let old_log = (!records.is_empty()).then_some(log);
        let mut saved =
            Self { rows, state, boot, old_log, ended: BTreeSet::new(), restored: BTreeSet::new() };
        // The last run may have crashed between a commit and the rename.
        saved.on_synced(store);
        if let Start::Continue(lineage) = saved.state
            && lineage.boot != boot
        {
            // A snapshot of this run must not look like a clean shutdown, even before any write.
            let mut batch = Batch::new();
            saved.put(Lineage { boot, ..lineage }, &mut batch);
            // If this fails, the first write records the boot.
            let _ = store.commit(batch, Durability::Synced).wait();
        }
        Ok((saved, tip_log::read(store, &records).ok_or(StartError::List)?))
    }

    /// Advances the marker. Must be called after each commit, before any of its entries is sent.
    pub(super) fn on_synced(&self, store: &Store) {
        if let Start::Continue(lineage) = self.state {
            store.marker().set_count(lineage.mark.commits);
        }
    }

    /// Adds the next lineage to a batch, and returns its generation.
    fn count_commit(&mut self, store: &Store, batch: &mut Batch) -> u64 {
        let mut lineage = match self.state {
            Start::Continue(lineage) => lineage,
            Start::Anew { doubts } => {
                let generation = u64::from_be_bytes(*seed().first_chunk().expect("32 bytes"));
                Lineage { generation, mark: mark(store), doubts, boot: None }
            }
        };
        lineage.count_commit(self.boot);
        self.put(lineage, batch);
        lineage.generation
    }

    fn put(&mut self, lineage: Lineage, batch: &mut Batch) {
        self.state = Start::Continue(lineage);
        self.rows.write(&[(vec![ROW], Some(lineage.encode()))].into(), batch);
    }
}

fn mark(store: &Store) -> Mark {
    Mark { identity: store.marker().identity(), commits: store.marker().count() }
}

/// Returns a name for the machine's current boot. Only Linux has one.
pub(super) fn boot() -> Option<Hash> {
    fs::read("/proc/sys/kernel/random/boot_id").ok().map(|id| BOOT.hash(&id))
}

impl Driver {
    /// Reads the saved tips of a space, if its feeds go on.
    pub(super) fn load_tips(&mut self, space: SpaceId, number: u32) {
        let generation = match self.saved_tips.state {
            Start::Continue(lineage) => Some(lineage.generation.to_be_bytes()),
            Start::Anew { .. } => None,
        };
        let rows = SpaceStore::new(self.keyspaces.clone(), number);
        let mut has_written = false;
        let mut goes_on = false;
        for (_, value) in rows.scan(&[ROW], None).map_while(Result::ok) {
            has_written = true;
            if let Some(tip) = generation.and_then(|prefix| value.strip_prefix(&prefix))
                && let Ok(tip) = EntryId::read(&mut Reader::new(tip))
            {
                goes_on = true;
                self.tips.entry((space, tip.feed.author)).or_insert(tip);
            }
        }
        self.saved_tips.restored.extend((has_written && !goes_on).then_some(space));
    }

    /// Saves the new tips of local feeds, atomically with their entries.
    pub(super) fn track_tips(&mut self, changes: &mut Commit) {
        if changes.tips.is_empty() {
            return;
        }
        let saved = &mut self.saved_tips;
        changes.tips.retain(|_, tip| !saved.ended.contains(&tip.feed));
        self.tips.extend(&changes.tips);
        let saves_all = saved.old_log.is_some() || matches!(saved.state, Start::Anew { .. });
        if let Some(log) = saved.old_log.take() {
            changes.batch.rewrite(&log, Vec::new());
            // It would vouch for a restored copy of the log. It may be gone already.
            let _ = fs::remove_file(self.store.path().join(tip_log::MARKER));
        }
        let generation = saved.count_commit(&self.store, &mut changes.batch);
        let tips = if saves_all { &self.tips } else { &changes.tips };
        for ((space, author), tip) in tips {
            let Some(rows) = self.rows_of(space) else { continue };
            let mut writer = Writer::default();
            tip.write(writer.u64(generation));
            rows.write(&[(tip_row(author), Some(writer.finish()))].into(), &mut changes.batch);
        }
    }

    pub(super) fn on_outrun(&mut self, space: SpaceId, feed: FeedId) {
        tracing::warn!(
            %space,
            incarnation = feed.incarnation,
            "peers have entries of this node's feed that are missing from its disk: starting a \
             new feed"
        );
        self.forget_tip(space, feed);
    }

    /// Keeps later runs from continuing a local feed.
    pub(super) fn forget_tip(&mut self, space: SpaceId, feed: FeedId) {
        if self.saved_tips.ended.insert(feed)
            && let Some(rows) = self.rows_of(&space)
        {
            self.tips.remove(&(space, feed.author));
            rows.write(&[(tip_row(&feed.author), None)].into(), &mut self.pending.batch);
        }
    }

    /// Records a clean shutdown, after which the saved tips are trusted in any boot.
    pub(super) async fn save_tips(&mut self) {
        let Start::Continue(lineage) = self.saved_tips.state else { return };
        if lineage.boot.is_none() || self.committing.is_some() {
            return;
        }
        let mut batch = Batch::new();
        batch.use_reserve();
        self.saved_tips.put(Lineage { boot: None, ..lineage }, &mut batch);
        if let Err(error) = self.store.commit(batch, Durability::Synced).await {
            tracing::warn!(%error, "failed to record the shutdown: it will count as a crash");
        }
    }

    /// Returns the rows of an open or closed space.
    fn rows_of(&self, space: &SpaceId) -> Option<SpaceStore> {
        let closed = || SpaceStore::new(self.keyspaces.clone(), self.removals.number_of(space));
        match self.spaces.get(space) {
            Some(open) => Some(open.opened.storage.clone()),
            None => self.removals.is_closed(space).then(closed),
        }
    }
}

fn tip_row(author: &PublicKey) -> Vec<u8> {
    [&[ROW][..], author.as_bytes()].concat()
}
