//! The persistent list of spaces. It is kept in a log outside the storage engine, so that
//! corruption of the engine doesn't destroy the list, or vice versa.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};
use aether_store::{Batch, Durability, Log, Opened, Store};

use super::StartError;
use crate::log::proto::{id::SpaceId, space::Genesis};

/// The name of the log.
const NAME: &str = "space-list";
/// The log is compacted on open if it has more records than this, and more than twice as many as it
/// needs.
const REWRITE_THRESHOLD: usize = 64;

const DELETED: u8 = 8;
const SWEPT: u8 = 9;

/// The state of a space on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SpaceState {
    /// The node participates in the space.
    Open,
    /// The node doesn't participate, but retains its data.
    Closed,
    /// The open control space of a partitioned map in which the node participates.
    Map,
    /// A closed control space. The map's partitions are closed too.
    ClosedMap,
    /// A partition of a map, hidden from users. It is open whenever its map is open.
    Part,
}

impl SpaceState {
    /// Returns the state after closing.
    pub(super) const fn closed(self) -> Self {
        match self {
            Self::Open | Self::Closed => Self::Closed,
            Self::Map | Self::ClosedMap => Self::ClosedMap,
            Self::Part => Self::Part,
        }
    }

    /// Returns the state after reopening.
    pub(super) const fn opened(self) -> Self {
        match self {
            Self::Open | Self::Closed => Self::Open,
            Self::Map | Self::ClosedMap => Self::Map,
            Self::Part => Self::Part,
        }
    }
}

/// The log that stores the list. The last record for a space or number wins:
///
/// | bytes | field |
/// |---|---|
/// | 1 | state, see below |
/// | 4 | the number that prefixes the space's rows, big endian |
/// | n | 3 to 7: the genesis; 8: the space's id (32) |
///
/// States: 3 open, 4 closed, 5 a map's partition, 6 a map's control space, 7 a closed control
/// space, 8 deleted but rows may remain, 9 no rows remain. 1 and 2 belonged to a row format that is
/// no longer read.
#[derive(Clone, Debug)]
pub(super) struct SpaceList {
    log: Log,
}

/// The result of replaying the log.
#[derive(Debug, Default)]
pub(super) struct ListContents {
    /// All spaces that aren't deleted.
    pub(super) spaces: BTreeMap<SpaceId, SpaceRecord>,
    /// Numbers of deleted spaces that may still have rows.
    pub(super) unswept: BTreeSet<u32>,
}

impl SpaceList {
    pub(super) fn open(store: &Store) -> Result<(Self, ListContents), StartError> {
        let Opened { log, records, .. } = store.log_with_spare(NAME)?;
        let mut read = ListContents::default();
        for record in &records {
            read.apply(record).ok_or(StartError::List)?;
        }
        let needed = read.spaces.len() + read.unswept.len();
        // The earlier records of a deleted space have its name.
        let erases = records.iter().any(|record| record.starts_with(&[SWEPT]));
        if (erases && store.check_room(1 << 20).is_ok())
            || records.len() > REWRITE_THRESHOLD.max(2 * needed)
        {
            let mut batch = Batch::new();
            batch.rewrite(&log, read.records()).use_reserve();
            store.commit(batch, Durability::Synced).wait().map_err(StartError::Write)?;
        }
        Ok((Self { log }, read))
    }

    /// Records the new state of a space.
    pub(super) fn put(&self, listed: &SpaceRecord, batch: &mut Batch) {
        batch.append(&self.log, &listed.encode());
    }

    /// Removes a space from the list and marks its rows for deletion.
    pub(super) fn delete(&self, listed: &SpaceRecord, batch: &mut Batch) {
        let mut writer = Writer::default();
        writer.u8(DELETED).u32(listed.number);
        writer.array(listed.genesis.space_id().as_hash().as_bytes());
        batch.append(&self.log, &writer.finish());
    }

    /// Records that no row with this prefix remains.
    pub(super) fn mark_swept(&self, number: u32, batch: &mut Batch) {
        let mut writer = Writer::default();
        writer.u8(SWEPT).u32(number);
        batch.append(&self.log, &writer.finish());
    }
}

impl ListContents {
    /// Applies a record. Returns `None` if its format is unknown.
    fn apply(&mut self, record: &[u8]) -> Option<()> {
        if let Some(listed) = SpaceRecord::decode(record) {
            self.spaces.insert(listed.genesis.space_id(), listed);
            return Some(());
        }
        let mut reader = Reader::new(record);
        match reader.u8().ok()? {
            DELETED => {
                self.unswept.insert(reader.u32().ok()?);
                let space: Result<_, WireError> = reader.array();
                self.spaces.remove(&SpaceId::from_hash(Hash::from_bytes(space.ok()?)));
            }
            SWEPT => drop(self.unswept.remove(&reader.u32().ok()?)),
            _ => return None,
        }
        reader.end().ok()
    }

    /// Returns the shortest list of records that reproduces these contents.
    fn records(&self) -> Vec<Vec<u8>> {
        let rest = self.unswept.iter().map(|number| {
            let mut writer = Writer::default();
            writer.u8(DELETED).u32(*number).array(&[0; Hash::LEN]);
            writer.finish()
        });
        self.spaces.values().map(SpaceRecord::encode).chain(rest).collect()
    }
}

/// A space's record in the [list](SpaceList).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SpaceRecord {
    pub(super) listing: SpaceState,
    pub(super) number: u32,
    pub(super) genesis: Genesis,
}

impl SpaceRecord {
    pub(super) fn encode(&self) -> Vec<u8> {
        let listing = match self.listing {
            SpaceState::Open => 3,
            SpaceState::Closed => 4,
            SpaceState::Part => 5,
            SpaceState::Map => 6,
            SpaceState::ClosedMap => 7,
        };
        let mut writer = Writer::default();
        writer.u8(listing).u32(self.number).slice(&self.genesis.encode());
        writer.finish()
    }

    /// Decodes a record. Returns `None` if its format is unknown.
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(value);
        let listing = match reader.u8().ok()? {
            3 => SpaceState::Open,
            4 => SpaceState::Closed,
            5 => SpaceState::Part,
            6 => SpaceState::Map,
            7 => SpaceState::ClosedMap,
            _ => return None,
        };
        let number = reader.u32().ok()?;
        Some(Self { listing, number, genesis: Genesis::decode(reader.rest()).ok()? })
    }
}

#[cfg(test)]
mod tests {
    use aether_core::SecretKey;

    use super::*;
    use crate::log::proto::space::Mode;

    fn listed(salt: u8, listing: SpaceState, number: u32) -> SpaceRecord {
        let owner = SecretKey::from_bytes([1; 32]).public();
        let genesis = Genesis::new(Mode::Open, [salt; 16], "ages", [owner]).unwrap();
        SpaceRecord { listing, number, genesis }
    }

    fn commit(store: &Store, fill: impl FnOnce(&mut Batch)) {
        let mut batch = Batch::new();
        fill(&mut batch);
        store.commit(batch, Durability::Synced).wait().unwrap();
    }

    #[test]
    fn what_was_said_last_counts_however_often_the_log_is_read() {
        let folder = tempfile::tempdir().unwrap();
        for round in 0..3 {
            let store = Store::open(folder.path(), aether_store::Options::default()).unwrap();
            let (list, read) = SpaceList::open(&store).unwrap();
            let kept = listed(1, SpaceState::Map, 1);
            if round > 0 {
                assert_eq!(read.spaces.values().collect::<Vec<_>>(), [&kept]);
                assert_eq!(read.unswept, BTreeSet::from([2]));
            }
            let records = store.log(NAME).unwrap().records.len();
            assert_eq!(records, if round == 0 { 0 } else { 2 });
            for number in 2..40 {
                let other = listed(2, SpaceState::Open, number);
                commit(&store, |batch| {
                    list.put(&listed(1, SpaceState::Closed, 1), batch);
                    list.put(&other, batch);
                });
                commit(&store, |batch| list.delete(&other, batch));
                if number > 2 {
                    commit(&store, |batch| list.mark_swept(number, batch));
                }
            }
            commit(&store, |batch| list.put(&kept, batch));
        }
    }

    #[test]
    fn what_another_release_says_is_refused() {
        for record in
            [&[][..], &[8, 0, 0, 0, 1], &[9, 0, 0], &[9, 0, 0, 0, 1, 0], &[10, 0, 0, 0, 1]]
        {
            assert_eq!(ListContents::default().apply(record), None, "{record:?}");
        }
        let deleted = [&[8, 0, 0, 1, 2][..], &[7; 32]].concat();
        let mut read = ListContents::default();
        read.apply(&deleted).unwrap();
        assert_eq!(read.unswept, BTreeSet::from([258]));
        read.apply(&[9, 0, 0, 1, 2]).unwrap();
        assert_eq!(read.unswept, BTreeSet::new());
    }

    #[test]
    fn records_are_as_the_table_says() {
        let owner = SecretKey::from_bytes([1; 32]).public();
        let genesis = Genesis::new(Mode::Open, [7; 16], "ages", [owner]).unwrap();
        let all = [
            SpaceState::Open,
            SpaceState::Closed,
            SpaceState::Part,
            SpaceState::Map,
            SpaceState::ClosedMap,
        ];
        for (listing, byte) in all.into_iter().zip(3..) {
            let listed = SpaceRecord { listing, number: 258, genesis: genesis.clone() };
            let row = [&[byte, 0, 0, 1, 2], &genesis.encode()[..]].concat();
            assert_eq!(listed.encode(), row);
            assert_eq!(SpaceRecord::decode(&row), Some(listed));
        }
        for other in [0, 1, 2, 8] {
            assert_eq!(
                SpaceRecord::decode(&[&[other, 0, 0, 0, 0], &genesis.encode()[..]].concat()),
                None
            );
        }
    }
}
