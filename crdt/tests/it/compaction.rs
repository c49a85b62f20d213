//! Compacting spaces on real nodes.

use std::{fs, io::Read as _, path::Path};

use aether_crdt::{
    Changed, CompactError, Compacted, Mode, Space, Spaces, Watch,
    proto::{document::content::ObjId, id::Position},
};
use tempfile::tempdir;

use crate::spaces::{node, node_on_disk, until};

#[tokio::test]
async fn what_was_overwritten_goes_from_all_nodes_and_nobody_sees_a_difference() {
    let folder = tempdir().unwrap();
    let data = folder.path().join("data");
    let first = node_on_disk("compacting", &data).await;
    let second = node("compacting", Some(&first)).await;
    let (one, other) = (Spaces::open(&first).await.unwrap(), Spaces::open(&second).await.unwrap());
    let space = one.create_as("office", Mode::Open).await.unwrap();
    let ticket = space.ticket().await.unwrap().to_string();
    let joined = other.join(&ticket).await.unwrap();
    for round in 0..10_u32 {
        space.map::<u32, u32>("here").put(&1, &round).await.unwrap();
        joined.map::<u32, u32>("there").put(&1, &round).await.unwrap();
    }
    joined.set::<u32>("gone").insert(&1).await.unwrap();
    joined.set::<u32>("gone").remove(&1).await.unwrap();
    let same = async || {
        let both = (space.status().await.unwrap(), joined.status().await.unwrap());
        both.0.digest == both.1.digest && both.0.entries == 24
    };
    until("both hold all", same).await;
    let before = space.state_hash().unwrap();
    let mut behind = space.map::<u32, u32>("here").watch(Some(Position::ZERO));
    let mut now = joined.map::<u32, u32>("here").watch(None);

    let refused = joined.compact(|_| {}).await;
    assert!(matches!(refused, Err(CompactError::Owner)), "{refused:?}");
    let Compacted { entries, bytes } = space.compactable(|_| {}).await.unwrap();
    assert_eq!(entries, 20, "all but the last of each");
    assert!(bytes > 20 * 16, "{bytes} bytes");
    assert_eq!(space.compact(|_| {}).await.unwrap(), Compacted { entries, bytes });
    assert_eq!(space.compact(|_| {}).await.unwrap(), Compacted::default());
    until("both know it", async || {
        let both = (space.status().await.unwrap(), joined.status().await.unwrap());
        both.0.digest == both.1.digest && both.1.entries == 26
    })
    .await;

    until("it is dropped", async || !space.status().await.unwrap().is_compacting).await;
    assert_notified(&space, &mut behind, &mut now).await;
    space.map::<u32, u32>("here").remove(&2).await.unwrap();
    until("both hold that", async || joined.status().await.unwrap().entries == 28).await;

    // A late joiner, a returning node and an archive all have the same state.
    let third = node("compacting", Some(&second)).await;
    let late = Spaces::open(&third).await.unwrap().join(&ticket).await.unwrap();
    until("the late one holds all", async || late.status().await.unwrap().entries == 28).await;
    let archive = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
    late.export(Shared(archive.clone()), |_| {}).await.unwrap();
    let bytes = archive.lock().unwrap().clone();
    let fourth = node("elsewhere", None).await;
    let spaces = Spaces::open(&fourth).await.unwrap();
    let (restored, imported) = spaces.import(std::io::Cursor::new(bytes)).await.unwrap();
    assert!(imported.taken < 15 && imported.left == 0, "dropped entries are in it: {imported:?}");
    for space in [&space, &joined, &late, &restored] {
        assert_eq!(space.state_hash().unwrap(), before);
        assert_eq!(space.map::<u32, u32>("there").get(&1).unwrap(), Some(9));
    }
    let ending = first.store().ending();
    first.shutdown().await;
    drop((behind, now, space, one, first));
    let ended = move || ending.wait(std::time::Duration::from_secs(60));
    assert!(tokio::task::spawn_blocking(ended).await.unwrap());
    let first = node_on_disk("compacting", &data).await;
    let space = Spaces::open(&first).await.unwrap().get("office").await.unwrap();
    assert_eq!(space.state_hash().unwrap(), before);
    assert_eq!(space.compact(|_| {}).await.unwrap().entries, 2, "what was put since and removed");
    for node in [first, second, third, fourth] {
        node.shutdown().await;
    }
}

#[tokio::test]
async fn a_restored_owner_without_peers_compacts_when_it_is_asked_again() {
    let folder = tempdir().unwrap();
    for run in 0..4 {
        let owner = node_on_disk("restored", &folder.path().join("data")).await;
        let spaces = Spaces::open(&owner).await.unwrap();
        if run == 0 {
            spaces.create("office").await.unwrap();
        }
        let space = spaces.get("office").await.unwrap();
        let map = space.map::<u32, u32>("pins");
        map.write(map.batch().put(&1, &run).unwrap().put(&2, &run).unwrap()).await.unwrap();
        map.remove(&1).await.unwrap();
        if run == 2 {
            space.compactable(|_| {}).await.unwrap();
            let refused = space.compact(|_| {}).await;
            assert!(matches!(refused, Err(CompactError::Restored)), "{refused:?}");
        }
        assert!(space.compact(|_| {}).await.unwrap().entries > 0);
        let marker = owner.store().path().join("spaces-marker");
        let ending = owner.store().ending();
        owner.shutdown().await;
        drop((map, space, spaces, owner));
        let ended = move || ending.wait(std::time::Duration::from_secs(60));
        assert!(tokio::task::spawn_blocking(ended).await.unwrap());
        if run == 1 {
            fs::remove_dir_all(marker).unwrap();
        }
    }
}

/// Asserts that a watcher from before the compaction sees a rebuild, then the remaining data.
async fn assert_notified(space: &Space, behind: &mut Watch<u32>, now: &mut Watch<u32>) {
    assert_eq!(behind.next().await.unwrap().unwrap(), Changed::Rebuilt);
    let mut changed = behind.next().await.unwrap().unwrap();
    while changed == Changed::Rebuilt {
        changed = behind.next().await.unwrap().unwrap();
    }
    assert!(matches!(changed, Changed::Key { key: 1, .. }), "{changed:?}");
    space.map::<u32, u32>("here").put(&2, &0).await.unwrap();
    assert!(matches!(now.next().await.unwrap().unwrap(), Changed::Key { key: 2, .. }));
}

/// A writer with a shared buffer.
pub(crate) struct Shared(pub(crate) std::sync::Arc<std::sync::Mutex<Vec<u8>>>);

impl std::io::Write for Shared {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Whether a file in the folder has this text near its start. Journals end in megabytes of zeros.
fn is_in_files(path: &Path, text: &str) -> bool {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().any(|entry| is_in_files(&entry.path(), text));
    }
    let mut bytes = Vec::new();
    // A file may be deleted meanwhile.
    let _ = fs::File::open(path).and_then(|file| file.take(1 << 17).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).contains(text)
}

#[tokio::test]
async fn deleted_values_documents_and_spaces_leave_the_files_of_every_replica() {
    // Nothing in them repeats, so compression leaves them as they are.
    let [value, note, kept] = ["q7ZpX2mK9vLw4RtB8n", "H3jD6sYc1FgU5aEo0i", "T8bN4xQ1zW6rJ9kM2d"];
    let folder = tempdir().unwrap();
    let first = node_on_disk("erasing", &folder.path().join("first")).await;
    let second = node("erasing", Some(&first)).await;
    let one = Spaces::open(&first).await.unwrap();
    let other = Spaces::open(&second).await.unwrap();
    let space = one.create("office").await.unwrap();
    let joined = other.join(&space.ticket().await.unwrap().to_string()).await.unwrap();
    let map = joined.map::<u32, String>("pins");
    let batch = map.batch().put(&1, &value.into()).unwrap().put(&2, &kept.into()).unwrap();
    map.write(batch).await.unwrap();
    let document = joined.document("diary");
    document.change(move |edit| edit.put(ObjId::Root, "note", note)).await.unwrap();
    joined.synced().await.unwrap();
    let stores = [first.store().path(), second.store().path()];
    assert!(stores.iter().all(|store| is_in_files(store, value) && is_in_files(store, note)));

    map.remove(&1).await.unwrap();
    document.delete().await.unwrap();
    joined.synced().await.unwrap();
    space.compact(|_| {}).await.unwrap();
    for (replica, store) in [&space, &joined].into_iter().zip(stores) {
        until("it is compacted", async || {
            let status = replica.status().await.unwrap();
            status.digest == space.status().await.unwrap().digest && !status.is_compacting
        })
        .await;
        assert!(!is_in_files(store, value) && !is_in_files(store, note));
        assert_eq!(replica.map::<u32, String>("pins").get(&2).unwrap().as_deref(), Some(kept));
    }
    one.delete(space.id()).await.unwrap();
    until("the space is erased", async || !is_in_files(stores[0], kept)).await;
}
