//! Storage of each space's rows in the node's store.

use std::{
    collections::BTreeSet,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock,
        atomic::{AtomicBool, Ordering},
    },
};

use aether_store::{
    Batch, CommitError, Durability, Keyspace, KeyspaceError, ReadError, Slice, Snapshot, Store,
};

use crate::log::proto::{
    id::{EntryId, FeedId, Position},
    map::{Entries, Feeds},
    rows::{Base, Changes, Scanned},
    store,
    time::Hybrid,
};

/// The prefix of markers, which no space has. The space's number and eight random bytes follow.
const MARKERS: [u8; 5] = [0xff, 0xff, 0xff, 0xff, 0];

/// The keyspaces that hold the rows of all spaces.
#[derive(Clone, Debug)]
pub(crate) struct Keyspaces {
    rows: Keyspace,
    /// Append-only rows, which make up most of the bytes. They have their own keyspace because the
    /// storage engine compacts each keyspace separately.
    appended: Keyspace,
    /// The keys of the markers, including those that aren't committed yet.
    markers: Arc<Mutex<BTreeSet<Vec<u8>>>>,
}

impl Keyspaces {
    /// The names of the keyspaces.
    pub(crate) const NAMES: [&str; 2] = ["spaces", "space-payloads"];

    pub(crate) fn open(store: &Store) -> Result<Self, KeyspaceError> {
        let [rows, appended] = Self::NAMES;
        let (rows, appended) = (store.keyspace(rows)?, store.keyspace(appended)?);
        let keyspaces = Self { rows, appended, markers: Arc::default() };
        keyspaces.markers().extend(keyspaces.committed_markers());
        Ok(keyspaces)
    }

    pub(crate) const fn all(&self) -> [&Keyspace; 2] {
        [&self.rows, &self.appended]
    }

    fn markers(&self) -> MutexGuard<'_, BTreeSet<Vec<u8>>> {
        self.markers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a marker to a batch: a space's deleted rows have to be erased from the store's files.
    #[expect(clippy::disallowed_methods, reason = "the key must differ from those of earlier runs")]
    pub(crate) fn add_marker(&self, space: u32, batch: &mut Batch) {
        let key = [&MARKERS[..], &space.to_be_bytes(), &rand::random::<[u8; 8]>()].concat();
        batch.put(&self.rows, key.clone(), &[]);
        self.markers().insert(key);
    }

    pub(crate) fn has_markers(&self) -> bool {
        !self.markers().is_empty()
    }

    /// Returns the keys of the markers that are committed. The store itself reports damage.
    pub(crate) fn committed_markers(&self) -> Vec<Vec<u8>> {
        self.rows.prefix(&MARKERS).map_while(Result::ok).map(|(key, _)| key.to_vec()).collect()
    }

    /// Removes markers, and blocks until that is committed.
    pub(crate) fn remove_markers(
        &self,
        store: &Store,
        keys: &[Vec<u8>],
    ) -> Result<(), CommitError> {
        let mut batch = Batch::new();
        for key in keys {
            batch.remove(&self.rows, &key[..]);
        }
        store.commit(batch, Durability::Buffered).wait()?;
        for key in keys {
            self.markers().remove(key);
        }
        Ok(())
    }

    /// Returns the keyspace that holds a row. A scan that starts at the row stays in this keyspace.
    fn for_row(&self, row: &[u8]) -> &Keyspace {
        if store::is_appended(row) { &self.appended } else { &self.rows }
    }
}

/// The rows of one space. Their keys are prefixed with the space's number in this store.
///
/// Reads see durable data, and block on the disk on a cache miss. All reads fail once the space is
/// closed or deleted.
#[derive(Clone, Debug)]
pub(crate) struct SpaceStore {
    keyspaces: Keyspaces,
    space: u32,
    is_left: Arc<AtomicBool>,
}

impl SpaceStore {
    pub(crate) fn new(keyspaces: Keyspaces, space: u32) -> Self {
        Self { keyspaces, space, is_left: Arc::default() }
    }

    /// Returns the space's number in the store.
    pub(crate) const fn number(&self) -> u32 {
        self.space
    }

    /// Makes all further reads fail, on this value and its clones.
    pub(crate) fn leave(&self) {
        self.is_left.store(true, Ordering::Release);
    }

    pub(crate) fn is_left(&self) -> bool {
        self.is_left.load(Ordering::Acquire)
    }

    /// Whether dropped payloads of this space may still be in the store's files.
    pub(crate) fn is_erasing(&self) -> bool {
        let prefix = [&MARKERS[..], &self.space.to_be_bytes()].concat();
        self.keyspaces.markers().iter().any(|key| key.starts_with(&prefix))
    }

    /// Returns all readable rows with this prefix; see [`Keyspace::salvage`].
    pub(crate) fn salvage(&self, prefix: &[u8]) -> impl Iterator<Item = Scanned<Self>> + use<> {
        let rows = self.keyspaces.for_row(prefix).salvage(&self.key(prefix));
        rows.map(|row| row.map(without_number))
    }

    /// Returns the space's rows as of a store snapshot.
    pub(crate) fn snapshot(&self, snapshot: Snapshot) -> Result<SpaceSnapshot, ReadError> {
        self.check()?;
        Ok(SpaceSnapshot { snapshot, storage: self.clone() })
    }

    fn check(&self) -> Result<(), ReadError> {
        match self.is_left() {
            true => Err(ReadError::Closed { keyspace: self.keyspaces.rows.name().to_owned() }),
            false => Ok(()),
        }
    }

    fn key(&self, row: &[u8]) -> Vec<u8> {
        [&self.space.to_be_bytes()[..], row].concat()
    }

    /// Returns the key range of the rows from `from` up to, but excluding, `below`.
    fn keys(&self, from: &[u8], below: Option<&[u8]>) -> Range<Vec<u8>> {
        let below = match below {
            Some(below) => self.key(below),
            None => self.space.saturating_add(1).to_be_bytes().to_vec(),
        };
        self.key(from)..below
    }

    /// Like [`Base::scan`], from either end.
    pub(crate) fn rows(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Scanned<Self>> + use<'_> {
        self.keyspaces.for_row(from).range(self.keys(from, below)).map(|row| {
            self.check()?;
            row.map(without_number)
        })
    }

    /// Adds changes to the next commit's batch.
    pub(crate) fn write(&self, changes: &Changes, batch: &mut Batch) {
        let mut is_dropped = false;
        for (row, value) in changes {
            is_dropped |= value.as_ref().is_some_and(|value| store::ends_dropping(row, value));
            let keyspace = self.keyspaces.for_row(row);
            match value {
                Some(value) => batch.put(keyspace, self.key(row), value),
                None => batch.remove(keyspace, self.key(row)),
            };
        }
        if is_dropped {
            self.keyspaces.add_marker(self.space, batch);
        }
    }
}

impl Base for SpaceStore {
    type Error = ReadError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        self.check()?;
        Ok(self.keyspaces.for_row(key).get(&self.key(key))?.map(|value| value.to_vec()))
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_> {
        self.rows(from, below)
    }
}

/// A point-in-time view of one space's rows.
#[derive(Clone)]
pub(crate) struct SpaceSnapshot {
    snapshot: Snapshot,
    storage: SpaceStore,
}

impl Base for SpaceSnapshot {
    type Error = ReadError;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        let found =
            self.snapshot.get(self.storage.keyspaces.for_row(key), &self.storage.key(key))?;
        Ok(found.map(|value| value.to_vec()))
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_> {
        let keyspace = self.storage.keyspaces.for_row(from);
        let rows = self.snapshot.range(keyspace, self.storage.keys(from, below));
        rows.map(|row| row.map(without_number))
    }
}

/// Strips the space number from a row's key.
fn without_number((key, value): (Slice, Slice)) -> (Vec<u8>, Vec<u8>) {
    (key.get(size_of::<u32>()..).unwrap_or_default().to_vec(), value.to_vec())
}

/// Maps a space's local feed numbers to feed ids, for readers outside the driver. A feed is added
/// before any row refers to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct FeedTable(Arc<RwLock<Vec<FeedId>>>);

impl FeedTable {
    pub(crate) fn len(&self) -> usize {
        self.0.read().unwrap_or_else(PoisonError::into_inner).len()
    }

    pub(crate) fn extend(&self, feeds: impl IntoIterator<Item = FeedId>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).extend(feeds);
    }
}

impl Feeds for FeedTable {
    fn local(&self, feed: &FeedId) -> Option<u32> {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let place = all.iter().position(|known| known == feed)?;
        u32::try_from(place).ok()
    }

    fn feed(&self, local: u32) -> FeedId {
        let all = self.0.read().unwrap_or_else(PoisonError::into_inner);
        all[usize::try_from(local).expect("usize has 32 bits or more")]
    }
}

impl<R: Base> Entries<R> for FeedTable {
    fn name(&self, rows: &R, at: Position) -> Result<Option<(EntryId, Hybrid)>, R::Error> {
        store::name(rows, self, at)
    }

    fn part(
        &self,
        rows: &R,
        at: Position,
        part: Range<usize>,
    ) -> Result<Option<Vec<u8>>, R::Error> {
        store::part(rows, at, part)
    }
}
