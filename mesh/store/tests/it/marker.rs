//! Which folders keep their identity.

use std::{fs, path::Path, thread, time::Duration};

use aether_core::Hash;
use aether_store::{Batch, Durability, Options, Store};

const MARKER: &str = "spaces-marker";

fn open(folder: &Path) -> Store {
    Store::open(folder, Options::default()).unwrap()
}

fn identity(folder: &Path) -> Hash {
    open(folder).marker().identity()
}

/// Copies the marker's files over those in another folder. Files of the same name keep their inode.
fn copy_marker(from: &Path, to: &Path) {
    fs::create_dir_all(to.join(MARKER)).unwrap();
    for file in fs::read_dir(from.join(MARKER)).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(MARKER).join(file.file_name())).unwrap();
    }
}

fn names(folder: &Path) -> Vec<String> {
    let files = fs::read_dir(folder.join(MARKER)).unwrap().map(Result::unwrap);
    let mut names: Vec<_> = files.map(|file| file.file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn a_folder_keeps_its_identity_and_its_count_when_it_is_reopened_or_moved() {
    let home = tempfile::tempdir().unwrap();
    let [first, moved] = ["first", "moved"].map(|name| home.path().join(name));
    let own = identity(&first);
    open(&first).marker().set_count(3);
    fs::rename(&first, &moved).unwrap();
    let store = open(&moved);
    assert_eq!((store.marker().identity(), store.marker().count()), (own, 3));
}

/// What happens to the marker's folder when a copy is put back.
#[derive(Clone, Copy, Debug)]
enum Restore {
    /// The old files are written into it, as `cp` and `rsync` do.
    Adds,
    /// Other files are then removed, as `rsync --delete` does.
    Mirrors,
    Replaces,
    Removes,
}

#[test]
fn no_way_of_putting_a_copy_back_keeps_the_identity() {
    for restore in [Restore::Adds, Restore::Mirrors, Restore::Replaces, Restore::Removes] {
        for was_open in [false, true] {
            let home = tempfile::tempdir().unwrap();
            let [data, copy] = ["data", "copy"].map(|name| home.path().join(name));
            let store = Some(open(&data)).filter(|_| was_open);
            copy_marker(&data, &copy);
            let own = store.unwrap_or_else(|| open(&data)).marker().identity();
            match restore {
                Restore::Adds => copy_marker(&copy, &data),
                Restore::Mirrors => {
                    copy_marker(&copy, &data);
                    for name in names(&data).iter().filter(|name| !names(&copy).contains(name)) {
                        fs::remove_file(data.join(MARKER).join(name)).unwrap();
                    }
                }
                Restore::Replaces => {
                    fs::remove_dir_all(data.join(MARKER)).unwrap();
                    fs::rename(copy.join(MARKER), data.join(MARKER)).unwrap();
                }
                Restore::Removes => fs::remove_dir_all(data.join(MARKER)).unwrap(),
            }
            let new = identity(&data);
            assert_ne!(new, own, "{restore:?}, open: {was_open}");
            assert_eq!(identity(&data), new, "{restore:?}, open: {was_open}");
        }
    }
}

#[test]
fn a_sync_renames_the_marker_so_that_a_copy_differs_even_after_a_kill() {
    let home = tempfile::tempdir().unwrap();
    let store = open(home.path());
    for opened in [store.log("shared"), store.log_apart("apart")] {
        let before = names(home.path());
        thread::sleep(Duration::from_millis(100));
        let mut batch = Batch::new();
        batch.append(&opened.unwrap().log, b"vote");
        store.commit(batch, Durability::Synced).wait().unwrap();
        assert_ne!(names(home.path()), before);
    }
}
