//! Groups that are restored from a cut of their node's store.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use aether_consensus::{Condition, Restored, mark_restored};
use aether_store::{Batch, Durability, Options, Store};

use crate::groups::{Mesh, soon, total};

/// Copies an open store as a crash could have left it.
pub(crate) fn copy_cut(store: &Store, folder: &Path) -> Store {
    let cut = store.cut().unwrap();
    let copy = Store::open(folder, Options::default()).unwrap();
    let mut batch = Batch::new();
    for keyspace in &cut.keyspaces {
        let new = copy.keyspace(keyspace.name()).unwrap();
        for (key, value) in cut.snapshot.prefix(keyspace, b"").map(Result::unwrap) {
            batch.put(&new, &key[..], &value);
        }
    }
    copy.commit(batch, Durability::Synced).wait().unwrap();
    for (name, mut file) in cut.files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        io::copy(&mut file, &mut File::create(path).unwrap()).unwrap();
    }
    copy
}

async fn back_up(mesh: &Mesh, index: usize, how: Restored) {
    let store = mesh.node(index).store().clone();
    let folder = mesh.data(index).with_extension("backup");
    if folder.exists() {
        fs::remove_dir_all(&folder).unwrap();
    }
    let copy = move || mark_restored(&copy_cut(&store, &folder), how).unwrap();
    tokio::task::spawn_blocking(copy).await.unwrap();
}

pub(crate) async fn restore(mesh: &mut Mesh, index: usize) {
    let store = mesh.data(index).join("store");
    fs::remove_dir_all(&store).unwrap();
    fs::rename(mesh.data(index).with_extension("backup"), store).unwrap();
    mesh.start(index).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_last_command_without_a_quorum() {
    let mut mesh = Mesh::new("cut", 2).await;
    let genesis = mesh.genesis(2);
    let groups = [mesh.open(0, &genesis).await, mesh.open(1, &genesis).await];
    soon("a command", groups[0].submit(&7)).await.unwrap();
    back_up(&mesh, 0, Restored::Member).await;
    mesh.stop(0).await;
    mesh.stop(1).await;

    restore(&mut mesh, 0).await;
    assert_eq!(mesh.open(0, &genesis).await.query_local(total).await.unwrap(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_whole_mesh_goes_on_from_its_newest_backup_though_that_starts_last() {
    let mut mesh = Mesh::new("restored", 4).await;
    let genesis = mesh.genesis(4);
    let mut groups = Vec::new();
    for index in 0..4 {
        groups.push(mesh.open(index, &genesis).await);
    }
    for (index, add) in [1, 1, 2, 3].into_iter().enumerate() {
        soon("a command", groups[index].submit(&add)).await.unwrap();
        back_up(&mesh, index, Restored::WholeMesh).await;
    }
    soon("a command after the backups", groups[0].submit(&100)).await.unwrap();
    for index in 0..4 {
        mesh.stop(index).await;
    }

    groups.clear();
    for index in 0..4 {
        restore(&mut mesh, index).await;
        if index == 3 {
            crate::trust::reach(mesh.node(0), &groups[0], Condition::Unadmitted).await;
        }
        groups.push(mesh.open(index, &genesis).await);
    }
    let applied = soon("a command after the restore", groups[3].submit(&1)).await.unwrap();
    assert_eq!(applied.reply, 8);
}
