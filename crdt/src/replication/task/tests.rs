//! Two drivers in one process, with frames delivered manually.

mod many_spaces;
mod partitions;
mod removal;
mod reopening;
mod repair;
mod restarts;

use std::path::Path;

use aether_store::{Faults, Options};

use super::{list::SpaceState, *};
use crate::{
    log::proto::{
        entry::{Collection, Kind},
        map::Action,
        space::{Genesis, Mode},
    },
    replication::{OpenError, Status, link::Frame},
};

/// A manually stepped driver, and the frames that it has sent to its only peer.
struct Side {
    driver: Driver,
    key: SecretKey,
    said: mpsc::Receiver<Frame>,
}

fn genesis() -> Genesis {
    let owner = SecretKey::from_bytes([9; 32]).public();
    Genesis::new(Mode::Open, [1; 16], "room", [owner]).unwrap()
}

fn open(folder: &Path, key: u8, faults: Option<Faults>) -> Side {
    let key = SecretKey::from_bytes([key; 32]);
    let store = Store::open(folder, Options { faults, ..Options::default() }).unwrap();
    let (blamed, _) = mpsc::channel(16);
    let mut driver = Driver::open(store, key.clone(), blamed).unwrap();
    driver.open_space(genesis(), SpaceState::Open).unwrap();
    Side { driver, key, said: mpsc::channel(1).1 }
}

impl Side {
    fn peer(&self) -> PeerId {
        aether_mesh::identity::peer_id(&self.key.public())
    }

    fn link(&mut self, other: &Self) {
        let (frames, said) = mpsc::channel(64);
        self.said = said;
        self.driver.on_event(Event::Up { peer: other.peer(), number: 1, frames });
    }

    /// Receives the frames that the other side has sent.
    fn receive_from(&mut self, other: &mut Self) {
        while let Ok(frame) = other.said.try_recv() {
            self.driver.on_event(Event::Frame { peer: other.peer(), number: 1, frame });
        }
    }

    fn put(&mut self, key: &[u8], len: usize) -> oneshot::Receiver<Result<Written, WriteFailed>> {
        let collection = Collection::new(Kind::Map, "all");
        let edit = Edit::new(collection, key.to_vec(), Action::Put(vec![7; len])).unwrap();
        let (reply, answer) = oneshot::channel();
        let space = genesis().space_id();
        self.driver.on_request(Request::Edit { space, edits: vec![edit], reply });
        answer
    }

    /// Commits until nothing is left to be committed.
    async fn settle(&mut self) {
        loop {
            self.driver.linger_until = Time::ZERO;
            self.driver.commit();
            if self.driver.committing.is_none() {
                return;
            }
            let done = committed(&mut self.driver.committing).await;
            self.driver.on_committed(done);
        }
    }

    fn status(&self) -> Status {
        Status::of(&self.driver.spaces[&genesis().space_id()].replica)
    }
}

/// Exchanges frames until both sides are idle.
async fn exchange(one: &mut Side, other: &mut Side) {
    for _ in 0..4 {
        one.receive_from(other);
        one.settle().await;
        other.receive_from(one);
        other.settle().await;
    }
}

#[tokio::test]
async fn a_commit_that_waits_for_more_writers_names_the_time_to_go_on_without_them() {
    let home = tempfile::tempdir().unwrap();
    let mut side = open(home.path(), 1, None);
    side.settle().await;
    let _answer = side.put(b"key", 1);
    let later = side.driver.now() + Duration::from_secs(3600);
    (side.driver.answered, side.driver.linger_until) = (2, later);
    assert_eq!(side.driver.commit(), Some(later));
    side.driver.linger_until = Time::ZERO;
    assert_eq!(side.driver.commit(), None);
    assert!(side.driver.committing.is_some());
}

#[tokio::test]
async fn what_a_full_disk_holds_up_is_written_in_its_order_once_there_is_capacity() {
    let (home, small) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let faults = Faults::new();
    let mut author = open(home.path(), 1, None);
    let mut replica = open(small.path(), 2, Some(faults.clone()));
    author.link(&replica);
    replica.link(&author);
    exchange(&mut author, &mut replica).await;

    // An unrelated commit stalls the disk.
    faults.stall();
    faults.fill_disk(10_000);
    let mut other = Batch::new();
    other.put(&replica.driver.store.keyspace("other").unwrap(), b"key", b"value");
    let other = replica.driver.store.commit(other, Durability::Synced);
    // Once it has taken its space, no later commit can join its group.
    while replica.driver.store.check_room(10_000).is_ok() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    faults.free_disk();

    // A large entry is being committed, and a small one that depends on it is batched.
    let mut written = author.put(b"large", 50_000);
    author.settle().await;
    written.try_recv().unwrap().unwrap();
    replica.receive_from(&mut author);
    replica.driver.commit();
    let mut written = author.put(b"small", 10);
    author.settle().await;
    written.try_recv().unwrap().unwrap();
    replica.receive_from(&mut author);
    assert!(replica.driver.committing.is_some());
    assert!(!replica.driver.pending.generations.is_empty());

    // The disk has space for the second entry, but not for the first.
    faults.fill_disk(20_000);
    faults.resume();
    other.await.unwrap();
    let waited = Duration::from_millis(700);
    let settled = tokio::time::timeout(waited, replica.settle()).await;
    assert!(settled.is_err() && replica.status().entries == 0, "neither is written");
    let refused = replica.put(b"own", 10).try_recv().unwrap().unwrap_err();
    assert_eq!(refused, WriteFailed::DiskFull);
    faults.free_disk();
    replica.settle().await;
    assert_eq!(replica.status().entries, 2);
    assert!(!replica.status().has_failed);
    tokio::time::sleep(DISK_CHECK_INTERVAL).await;
    let mut written = replica.put(b"own", 10);
    replica.settle().await;
    written.try_recv().unwrap().unwrap();
    replica.driver.save_tips().await;
    drop(replica);

    let mut replica = open(small.path(), 2, None);
    author.link(&replica);
    replica.link(&author);
    exchange(&mut author, &mut replica).await;
    assert_eq!(replica.status().entries, 3);
    assert_eq!(replica.status().digest, author.status().digest);
}
