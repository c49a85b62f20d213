//! Which starts continue the local feed. Dropping a driver is a kill.
//!
//! On Linux, a snapshot of a running node that starts in another boot looks like a power failure,
//! and so begins a new feed. That holds for a folder's first 256.

use std::fs;

use super::*;
use crate::{log::proto::rows::Base as _, replication::proto::lineage::Lineage};

const MARKER: &str = "spaces-marker";

impl Side {
    async fn write_entry(&mut self) -> EntryId {
        let mut written = self.put(b"key", 1);
        self.settle().await;
        written.try_recv().unwrap().unwrap().unwrap()
    }
}

/// Copies files over those of a folder, in place.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[tokio::test]
async fn a_feed_goes_on_after_a_kill_at_any_step_of_a_write() {
    let home = tempfile::tempdir().unwrap();
    let first = open(home.path(), 1, None).write_entry().await;
    for step in 0..3 {
        let mut side = open(home.path(), 1, None);
        if step > 0 {
            drop(side.put(b"key", 1));
            side.driver.draft_all(1);
        }
        if step > 1 {
            side.driver.commit();
            committed(&mut side.driver.committing).await.unwrap();
        }
    }
    let last = open(home.path(), 1, None).write_entry().await;
    assert_eq!((last.feed, last.number), (first.feed, 3));
}

#[tokio::test]
async fn the_boot_is_recorded_from_a_start_until_a_clean_stop() {
    let boot = |side: &Side| {
        let row = SpaceStore::new(side.driver.keyspaces.clone(), u32::MAX).get(&[255]);
        Lineage::decode(&row.unwrap().unwrap()).unwrap().boot
    };
    let home = tempfile::tempdir().unwrap();
    let mut side = open(home.path(), 1, None);
    side.write_entry().await;
    assert_eq!(boot(&side), saved_tips::boot());
    side.driver.save_tips().await;
    assert_eq!(boot(&side), None);
    drop(side);
    assert_eq!(boot(&open(home.path(), 1, None)), saved_tips::boot());
}

/// What a restore does to the marker.
#[derive(Clone, Copy, Debug)]
enum Restore {
    /// Nothing, as when the journal loses its end.
    Keeps,
    /// Writes the old files beside it, as `cp` and `rsync` do.
    Adds,
    /// Also removes it, as `rsync --delete` does.
    Replaces,
    Removes,
}

#[tokio::test]
async fn no_way_of_restoring_a_copy_continues_its_feed() {
    for restore in [Restore::Keeps, Restore::Adds, Restore::Replaces, Restore::Removes] {
        let home = tempfile::tempdir().unwrap();
        let [data, backup, old] = ["data", "backup", "old"].map(|name| home.path().join(name));
        let first = open(&data, 1, None).write_entry().await;
        copy(&data, &backup);
        // Killed before the rename, the node may send this entry in its next run.
        let mut side = open(&data, 1, None);
        drop(side.put(b"key", 1));
        side.driver.commit();
        committed(&mut side.driver.committing).await.unwrap();
        drop(side);
        drop(open(&data, 1, None));

        let marker = backup.join(MARKER);
        fs::rename(&marker, &old).unwrap();
        if matches!(restore, Restore::Keeps | Restore::Adds) {
            fs::rename(data.join(MARKER), &marker).unwrap();
        }
        if matches!(restore, Restore::Adds | Restore::Replaces) {
            copy(&old, &marker);
        }
        // A start without a write doesn't make the copy trusted.
        open(&backup, 1, None).driver.save_tips().await;
        let next = open(&backup, 1, None).write_entry().await;
        assert_ne!(next.feed, first.feed, "{restore:?}");
        assert_eq!(open(&backup, 1, None).write_entry().await.feed, next.feed, "{restore:?}");
    }
}

#[tokio::test]
async fn the_marker_counts_a_write_by_the_time_it_is_acknowledged() {
    let home = tempfile::tempdir().unwrap();
    let mut side = open(home.path(), 1, None);
    for commits in 1..=2 {
        side.write_entry().await;
        assert_eq!(side.driver.store.marker().count(), commits);
    }
}

#[tokio::test]
async fn a_new_marker_does_not_vouch_for_the_old_tips_of_another_space() {
    let home = tempfile::tempdir().unwrap();
    let first = open(home.path(), 1, None).write_entry().await;
    fs::remove_dir_all(home.path().join(MARKER)).unwrap();
    let mut side = open(home.path(), 1, None);
    // The founder's grant is a local entry.
    let owner = owner_key(&side.key, &[2; 16]).public();
    let other = Genesis::new(Mode::Granted, [2; 16], "other", [owner]).unwrap();
    side.driver.open_space(other, SpaceState::Open).unwrap();
    side.settle().await;
    drop(side);
    let mut side = open(home.path(), 1, None);
    assert!(side.driver.tips.keys().any(|(_, author)| *author == owner));
    assert_ne!(side.write_entry().await.feed, first.feed);
}

#[tokio::test]
#[cfg_attr(windows, ignore = "needs Unix: earlier releases kept no feed on Windows")]
async fn the_feed_of_an_earlier_release_is_taken_over_and_not_handed_back() {
    let home = tempfile::tempdir().unwrap();
    let mut side = open(home.path(), 1, None);
    let first = side.write_entry().await;
    fs::remove_dir_all(home.path().join(MARKER)).unwrap();
    let old_marker = home.path().join(crate::migrations::saved_tips::MARKER);
    fs::write(&old_marker, "").unwrap();
    let mut record = aether_core::wire::Writer::default();
    first.write(record.array(genesis().space_id().as_hash().as_bytes()));
    let records = vec![aether_store::files::change_stamp(&old_marker).unwrap(), record.finish()];
    let mut batch = Batch::new();
    batch.rewrite(&side.driver.store.log(crate::migrations::saved_tips::LOG).unwrap().log, records);
    side.driver.store.commit(batch, Durability::Synced).await.unwrap();
    drop(side);
    for _ in 0..2 {
        let mut side = open(home.path(), 1, None);
        assert_eq!(side.write_entry().await.feed, first.feed);
        side.driver.save_tips().await;
        assert!(
            side.driver.store.log(crate::migrations::saved_tips::LOG).unwrap().records.is_empty()
        );
        assert!(!old_marker.exists());
    }
}
