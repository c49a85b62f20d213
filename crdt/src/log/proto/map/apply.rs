//! Applying entries to rows. See the [module](super) for the semantics.

use crate::log::proto::{
    entry::{Collection, Entry, MAX_PAYLOAD},
    id::{Dot, EntryId, Position},
    rows::{Rows, scan_prefix},
};

use super::{
    ops::Op,
    rows::{self, Applied, Element},
    slots::{self, KeyEditor, Slot},
};

/// The number of rows deleted per batch, which bounds the memory of a rebuild.
const CHUNK: usize = 256;

/// Where a decrypted payload starts among the stored bytes of its entry: past any signed payload.
pub(crate) const PLAINTEXT_OFFSET: usize = MAX_PAYLOAD;

/// An operation and its location in an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed<'a> {
    /// The index within the entry, from 0.
    pub index: u32,
    /// The collection that the operation applies to.
    pub collection: Collection,
    /// The encoded operation.
    pub bytes: &'a [u8],
    /// The offset of `bytes` in the stored payload.
    pub at: usize,
}

/// The part of an entry that is applied to rows: its id, its position in ingestion order, and its
/// operations on maps, sets, counters and registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<'a> {
    pub(super) entry: EntryId,
    pub(super) position: Position,
    pub(super) ops: Vec<Placed<'a>>,
}

impl<'a> Batch<'a> {
    /// Creates the batch for an entry at the given position.
    pub fn of(entry: &'a Entry, position: Position) -> Self {
        let start = if entry.opened().is_some() { PLAINTEXT_OFFSET } else { 0 };
        let all = entry.plain().ops().zip(entry.plain().offsets());
        let ops = (0..).zip(all).map(|(index, ((collection, bytes), at))| Placed {
            index,
            collection: *collection,
            bytes,
            at: start + at,
        });
        let ops = ops.filter(|op| rows::is_stored(op.collection.kind())).collect();
        Self { entry: entry.header().id(), position, ops }
    }

    /// Returns the entry's id.
    pub const fn entry(&self) -> &EntryId {
        &self.entry
    }

    /// Returns the entry's position in ingestion order.
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Returns the operations on maps, sets, counters and registers, ascending.
    pub fn ops(&self) -> &[Placed<'a>] {
        &self.ops
    }

    /// Returns the collections that the entry changes, ascending. They must be rebuilt if the entry
    /// stops being effective.
    pub fn collections(&self) -> Vec<Collection> {
        let mut all: Vec<Collection> = self.ops.iter().map(|op| op.collection).collect();
        all.dedup();
        all
    }
}

/// Applies an entry. It must come after its ancestors in its own feed, but may come before the
/// entries of other feeds whose values it removes.
///
/// A *twin* is an entry with the same feed, number and tag as one already applied. Don't apply it;
/// instead rebuild its [`collections`](Batch::collections) with both entries. Only Byzantine
/// authors create twins.
///
/// One case isn't covered. Suppose a Byzantine author signs twins, which takes about 2³² attempts,
/// and an operation removes a dot that only one twin wrote. If the other twin doesn't touch that
/// collection, and is evicted before the first arrives, the removed value is live on this replica
/// until the collection is next rebuilt.
///
/// Reads: one scan per collection and one lookup per operation. If the key has more than eight live
/// values, there is also one scan for the author's own values (at most two) and one per referenced
/// feed. `feeds` is queried once for each of the author's values found, and once per referenced
/// dot. If dots of the entry were referenced before it arrived, each value costs one more lookup.
/// Writes: one row per operation and per referenced dot. Memory: the current operation and 256
/// keys.
///
/// # Errors
/// The store fails. The entry is then partially applied, so the caller must discard the writes or
/// rebuild the collections.
///
/// # Panics
/// `feeds` has no number for the entry's feed.
pub fn apply<R, F>(batch: &Batch<'_>, rows: &mut R, feeds: &F) -> Result<(), R::Error>
where
    R: Rows,
    F: Applied<R>,
{
    apply_and_count(batch, rows, feeds).map(drop)
}

/// Like [`apply`], and returns about how many bytes of values the entry has replaced or removed.
pub(crate) fn apply_and_count<R: Rows, F: Applied<R>>(
    batch: &Batch<'_>,
    rows: &mut R,
    feeds: &F,
) -> Result<u64, R::Error> {
    let groups = batch.ops.chunk_by(|one, next| one.collection == next.collection);
    groups.map(|group| apply_group(batch, group, rows, feeds)).sum()
}

/// Deletes all rows of a collection, as the first step of a rebuild. Then call [`apply_to`] for
/// each effective entry, in application order.
///
/// Linear in the collection's rows, and holds 256 keys in memory.
///
/// # Errors
/// The store fails.
pub fn clear<R: Rows>(collection: &Collection, rows: &mut R) -> Result<(), R::Error> {
    delete_all(rows, &rows::keys_of(collection))?;
    delete_all(rows, &slots::collection_prefix(collection))?;
    delete_all(rows, &rows::absent_of(collection))
}

/// Like [`apply`], but only for the entry's operations on one collection.
///
/// # Errors
/// As [`apply`].
///
/// # Panics
/// As [`apply`].
pub fn apply_to<R, F>(
    collection: &Collection,
    batch: &Batch<'_>,
    rows: &mut R,
    feeds: &F,
) -> Result<(), R::Error>
where
    R: Rows,
    F: Applied<R>,
{
    let first = batch.ops.partition_point(|op| op.collection < *collection);
    let group = batch.ops[first..].iter().take_while(|op| op.collection == *collection);
    let group: Vec<Placed<'_>> = group.copied().collect();
    apply_group(batch, &group, rows, feeds).map(drop)
}

/// Applies the operations on one collection. Rows of absent dots are read while applying, and
/// deleted once no other entry with the same feed, number and tag can arrive. This relies on the
/// rule for twins in [`apply`]. Returns the bytes of the removed values.
fn apply_group<R, F>(
    batch: &Batch<'_>,
    group: &[Placed<'_>],
    rows: &mut R,
    feeds: &F,
) -> Result<u64, R::Error>
where
    R: Rows,
    F: Applied<R>,
{
    let Some(Placed { collection, .. }) = group.first() else { return Ok(0) };
    let entry = &batch.entry;
    let local = feeds.local(&entry.feed).expect("an applied entry's feed is in the catalog");
    let named = rows::absent_in(collection, &entry.feed, entry.number, entry.tag());
    let mut has_absent = scan_prefix(rows, &named).next().transpose()?.is_some();
    let mut removed_bytes = 0;
    for placed in group {
        let Ok(op) = Op::decode(placed.bytes) else { continue };
        if !op.fits(collection.kind()) {
            continue;
        }
        let dot = entry.dot(placed.index);
        let mut editor = KeyEditor::read(collection, op.key(), rows)?;
        has_absent |= remove_referenced(&mut editor, collection, &op, entry, rows, feeds)?;
        for slot in editor.slots_of(local, rows)? {
            if feeds.precedes(rows, slot.position, entry)? {
                editor.remove(&slot, rows)?;
            }
        }
        let dead = has_absent && rows.get(&rows::absent(collection, op.key(), &dot))?.is_some();
        let end = placed.at + placed.bytes.len();
        let slot = Slot::of(local, batch.position, placed.index, op.change(), end);
        if let Some(slot) = slot.filter(|_| !dead) {
            editor.insert(slot, rows)?;
        }
        removed_bytes += editor.removed_bytes;
        editor.write(rows)?;
    }
    if has_absent && !feeds.awaits(rows, &entry.dot(0), entry)? {
        delete_all(rows, &named)?;
    }
    Ok(removed_bytes)
}

/// Deletes the dots that an operation references, and stores a row for each that may still arrive.
/// Returns whether one of them belongs to the operation's own entry. The author would have to know
/// the entry's hash while writing it. If a Byzantine author achieves that, those dots are removed
/// like any other.
fn remove_referenced<R, F>(
    editor: &mut KeyEditor<'_>,
    collection: &Collection,
    op: &Op,
    entry: &EntryId,
    rows: &mut R,
    feeds: &F,
) -> Result<bool, R::Error>
where
    R: Rows,
    F: Applied<R>,
{
    let mut own = false;
    for dots in op.over().chunk_by(|one, next| one.feed == next.feed) {
        let Some(first) = dots.first() else { continue };
        let local = feeds.local(&first.feed);
        let found = match local {
            Some(local) => editor.slots_of(local, rows)?,
            None => Vec::new(),
        };
        let mut names = Vec::with_capacity(found.len());
        for slot in &found {
            names.push(feeds.name(rows, slot.position)?);
        }
        for dot in dots {
            for (slot, name) in found.iter().zip(&names) {
                if name.as_ref().is_some_and(|(entry, _)| entry.dot(slot.index) == *dot) {
                    editor.remove(slot, rows)?;
                }
            }
            let itself = (dot.feed, dot.number, dot.tag) == (entry.feed, entry.number, entry.tag());
            if itself || feeds.awaits(rows, dot, entry)? {
                rows.put(rows::absent(collection, op.key(), dot), Vec::new())?;
            }
            own |= itself;
        }
    }
    Ok(own)
}

/// Deletes all rows that start with `prefix`, in batches.
fn delete_all<R: Rows>(rows: &mut R, prefix: &[u8]) -> Result<(), R::Error> {
    loop {
        let some = scan_prefix(rows, prefix).take(CHUNK).map(|row| Ok(row?.0));
        let some = some.collect::<Result<Vec<_>, R::Error>>()?;
        for row in &some {
            rows.delete(row)?;
        }
        if some.len() < CHUNK {
            return Ok(());
        }
    }
}

/// Returns the dots that an operation must reference to remove these elements.
pub fn dots<'a>(elements: impl IntoIterator<Item = &'a Element>) -> Vec<Dot> {
    elements.into_iter().map(Element::dot).collect()
}
