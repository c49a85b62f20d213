//! The plaintexts of a private space, and the entries that are *locked* for lack of their keys.
//!
//! A new member gets the history before its keys, so entries are often opened late. One is then
//! applied like a new entry, unless a later one has changed its collection, which is rebuilt.
//!
//! | first bytes | rest of the key | value |
//! |---|---|---|
//! | 43, 2 | position (8) | the id of the key that a locked entry needs |
//! | 43, 3 | local feed (4) | the number of its locked entries (8) |
//! | 43, 4 | collection (16 + 1) | the highest position that has changed it (8) |
//! | 43, 5 | | the last position at the time when an entry was last opened late (8) |
//! | 43, 6 | | the size of the retained headers and payloads (8) |
//!
//! A plaintext and its key follow the signed payload's pages, from [`PLAINTEXT_OFFSET`] on.

use std::collections::BTreeMap;

use aether_core::Hash;

use super::{EntryStore, documents, has_tag_collision, keyring, pages};
use crate::log::proto::{
    access::Access,
    entry::{Collection, ContentKey, Entry, Opened, Payload},
    id::Position,
    map::{self, PLAINTEXT_OFFSET},
    rows::{Base, PrivateTable, Rows, scan_prefix},
};

const LOCKED: [u8; 2] = PrivateTable::Locked.prefix();
const LOCKED_COUNTS: [u8; 2] = PrivateTable::LockedCounts.prefix();
const CHANGED: [u8; 2] = PrivateTable::LastChanges.prefix();
const OPENED_LATE: [u8; 2] = PrivateTable::OpenedLate.prefix();
const SIZE: [u8; 2] = PrivateTable::Size.prefix();

/// How many entries, and about how many bytes, one call of `unlock_some` visits.
const MAX_VISITS: usize = 256;
const MAX_VISITED_BYTES: usize = 1 << 20;

const WELL_FORMED: &str = "rows written by this store are well-formed";

/// The entries whose keys this node lacks, or hasn't applied yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Locked {
    /// The number of locked entries, by local feed.
    counts: BTreeMap<u32, u64>,
    /// The position from which locked entries have yet to be tried with the latest keys.
    retry_from: Option<Position>,
}

impl Locked {
    pub(super) fn read<B: Base>(rows: &B) -> Result<Self, B::Error> {
        let mut locked = Self::default();
        for row in scan_prefix(rows, &LOCKED_COUNTS) {
            let (row, count) = row?;
            let local = u32::from_be_bytes(*row.last_chunk().expect(WELL_FORMED));
            locked.counts.insert(local, number(&count));
        }
        if scan_prefix(rows, &PrivateTable::Keys.prefix()).next().transpose()?.is_some() {
            locked.retry();
        }
        Ok(locked)
    }

    /// Returns the local numbers of the feeds with locked entries.
    pub(crate) fn feeds(&self) -> impl Iterator<Item = u32> {
        self.counts.keys().copied()
    }

    pub(in crate::log) fn has_any_in(&self, local: u32) -> bool {
        self.counts.contains_key(&local)
    }

    fn retry(&mut self) {
        self.retry_from = (!self.counts.is_empty()).then_some(Position::ZERO);
    }

    fn insert<R: Rows>(
        &mut self,
        rows: &mut R,
        local: u32,
        at: Position,
        key: &Hash,
    ) -> Result<(), R::Error> {
        rows.put(locked_row(at), key.as_bytes().to_vec())?;
        self.count(rows, local, 1)
    }

    fn remove<R: Rows>(&mut self, rows: &mut R, local: u32, at: Position) -> Result<(), R::Error> {
        if rows.get(&locked_row(at))?.is_none() {
            return Ok(());
        }
        rows.delete(&locked_row(at))?;
        self.count(rows, local, -1)
    }

    fn count<R: Rows>(&mut self, rows: &mut R, local: u32, change: i64) -> Result<(), R::Error> {
        let row = [&LOCKED_COUNTS[..], &local.to_be_bytes()].concat();
        match self.counts.remove(&local).unwrap_or(0).saturating_add_signed(change) {
            0 => rows.delete(&row),
            count => {
                self.counts.insert(local, count);
                put_number(rows, row, count)
            }
        }
    }
}

/// Reads the size of a private space's retained entries.
pub(super) fn read_size<B: Base>(rows: &B) -> Result<u64, B::Error> {
    read_number(rows, &SIZE)
}

fn put_number<R: Rows>(rows: &mut R, row: Vec<u8>, number: u64) -> Result<(), R::Error> {
    rows.put(row, number.to_be_bytes().to_vec())
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*bytes.last_chunk().expect(WELL_FORMED))
}

fn read_number<B: Base>(rows: &B, row: &[u8]) -> Result<u64, B::Error> {
    Ok(rows.get(row)?.map_or(0, |value| number(&value)))
}

fn locked_row(at: Position) -> Vec<u8> {
    [&LOCKED[..], &at.as_number().to_be_bytes()].concat()
}

fn changed_row(collection: &Collection) -> Vec<u8> {
    [&CHANGED[..], collection.id(), &[collection.kind().to_byte()]].concat()
}

/// Whether these rows have an entry that this node can't open.
#[cfg(feature = "net")]
pub(crate) fn has_locked<B: Base>(rows: &B) -> Result<bool, B::Error> {
    Ok(scan_prefix(rows, &LOCKED_COUNTS).next().transpose()?.is_some())
}

/// Returns the position below which a reader of the log may have passed over locked entries that
/// are open now.
#[cfg(feature = "net")]
pub(crate) fn opened_late<B: Base>(rows: &B) -> Result<Position, B::Error> {
    read_number(rows, &OPENED_LATE).map(Position::from_number)
}

/// Adds the stored plaintext to an entry, if there is one.
pub(super) fn with_plaintext<B: Base>(
    rows: &B,
    at: Position,
    entry: Entry,
) -> Result<Entry, B::Error> {
    let Some(len) = entry.plaintext_len() else { return Ok(entry) };
    let range = PLAINTEXT_OFFSET..PLAINTEXT_OFFSET + len + ContentKey::LEN;
    let Some(mut bytes) = pages::part(rows, at, range)? else { return Ok(entry) };
    let key = ContentKey::from_bytes(bytes.split_off(len).try_into().expect(WELL_FORMED));
    Ok(entry.with_opened(Opened { key, payload: Payload::decode(bytes).expect(WELL_FORMED) }))
}

impl<R: Rows> EntryStore<R> {
    /// Returns the number of retained entries whose keys this node lacks, or hasn't applied yet.
    pub fn locked(&self) -> u64 {
        self.locked.counts.values().sum()
    }

    pub(crate) const fn locked_entries(&self) -> &Locked {
        &self.locked
    }

    /// Returns the bytes of a private space's retained and trashed entries.
    pub(crate) const fn size(&self) -> u64 {
        self.size + self.trash.bytes()
    }

    pub(super) fn resize(&mut self, added: usize, removed: usize) -> Result<(), R::Error> {
        if !self.keyring.is_private() {
            return Ok(());
        }
        self.size = (self.size + added as u64).saturating_sub(removed as u64);
        put_number(&mut self.rows, SIZE.to_vec(), self.size)
    }

    /// Stores what follows from the payload of the entry that was stored last.
    pub(super) fn put_private(&mut self, local: u32, entry: &Entry) -> Result<(), R::Error> {
        if !self.keyring.is_private() {
            return Ok(());
        }
        if let Some(opened) = entry.opened() {
            self.put_plaintext(opened, self.last)?;
            for group in opened.payload.groups() {
                put_number(&mut self.rows, changed_row(group.collection()), self.last.as_number())?;
            }
        } else if let Some(id) = entry.key_id()
            && keyring::find_key(&self.rows, &id)?.is_none()
        {
            self.locked.insert(&mut self.rows, local, self.last, &id)?;
        }
        let at = self.last;
        self.keyring_mut().put_records(entry, at)
    }

    /// Deletes what follows from a payload.
    pub(super) fn drop_private(
        &mut self,
        local: u32,
        entry: &Entry,
        at: Position,
    ) -> Result<(), R::Error> {
        if let Some(len) = entry.plaintext_len() {
            pages::delete(&mut self.rows, at, PLAINTEXT_OFFSET, len + ContentKey::LEN)?;
            self.locked.remove(&mut self.rows, local, at)?;
        }
        self.resize(0, entry.payload().as_bytes().len())?;
        self.keyring_mut().drop_records(entry, at)
    }

    fn put_plaintext(&mut self, opened: &Opened, at: Position) -> Result<(), R::Error> {
        self.keyring_mut().note_used(&opened.key)?;
        let bytes = [opened.payload.as_bytes(), opened.key.as_bytes()].concat();
        pages::put(&mut self.rows, at, PLAINTEXT_OFFSET, &bytes)
    }

    /// Starts to use the new keys whose grounds are met, or with `all`, any such key that waits.
    pub(crate) fn activate_keys(&mut self, access: &Access, all: bool) -> Result<(), R::Error> {
        if self.keyring_mut().activate(access, all)? {
            self.locked.retry();
        }
        Ok(())
    }

    /// Whether locked entries have yet to be tried with a new key.
    pub const fn is_unlocking(&self) -> bool {
        self.locked.retry_from.is_some()
    }

    /// Tries the next locked entries, in the order of their positions. Returns whether any opened.
    pub(crate) fn unlock_some(&mut self) -> Result<bool, R::Error> {
        let Some(from) = self.locked.retry_from.take() else { return Ok(false) };
        let rows = self.rows.scan(&locked_row(from), Some(&LOCKED_COUNTS)).take(MAX_VISITS + 1);
        let mut bytes = 0;
        for (visits, (row, id)) in rows.collect::<Result<Vec<_>, _>>()?.into_iter().enumerate() {
            let at = Position::from_number(number(&row));
            if visits == MAX_VISITS || bytes >= MAX_VISITED_BYTES {
                self.locked.retry_from = Some(at);
                break;
            }
            if keyring::find_key(&self.rows, &Hash::from_bytes(id.try_into().expect(WELL_FORMED)))?
                .is_some()
            {
                bytes += self.unlock(at)?;
            }
        }
        if bytes > 0 {
            self.note_opened_late()?;
        }
        Ok(bytes > 0)
    }

    pub(crate) fn note_opened_late(&mut self) -> Result<(), R::Error> {
        put_number(&mut self.rows, OPENED_LATE.to_vec(), self.last.as_number())
    }

    /// Opens a locked entry whose key has arrived, and returns its size.
    fn unlock(&mut self, at: Position) -> Result<usize, R::Error> {
        let (_, local, tip) = self.order(at.before()).next().expect(WELL_FORMED)?;
        let entry = keyring::opened(&self.rows, self.entry(local, tip)?.expect(WELL_FORMED))?;
        self.locked.remove(&mut self.rows, local, at)?;
        if let Some(opened) = entry.opened() {
            self.put_plaintext(opened, at)?;
            self.rewritten_mut().note_origin(&entry, at)?;
            self.apply_late(local, &entry, at)?;
        }
        Ok(entry.payload().as_bytes().len())
    }

    fn apply_late(&mut self, local: u32, entry: &Entry, at: Position) -> Result<(), R::Error> {
        let id = entry.header().id();
        let counts = self.has_effect(local, super::tip(&id))?;
        let is_twin = has_tag_collision(&id, &self.nodes(local, id.number, id.number)?);
        let batch = map::Batch::of(entry, at);
        for collection in batch.collections() {
            let changed = read_number(&self.rows, &changed_row(&collection))?;
            put_number(&mut self.rows, changed_row(&collection), changed.max(at.as_number()))?;
            if is_twin || changed > at.as_number() {
                self.make_stale(&collection)?;
            } else if counts {
                map::apply_to(&collection, &batch, &mut self.rows, &self.catalog)?;
            }
        }
        if !counts {
            self.spares_mut().keep(entry, &mut Default::default())?;
            return self.traces_mut().trace(entry);
        }
        self.rewritten_mut().check_again(at)?;
        self.traces_mut().note_overwrites(entry)?;
        self.put_changes(local, entry, at)?;
        documents::of(entry).try_for_each(|document| self.make_stale(document))
    }
}
