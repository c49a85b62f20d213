//! Reading the live elements of keys, and resolving concurrent values.

use crate::log::proto::{
    entry::{Collection, Kind},
    id::Position,
    rows::{Base, prefix_end, scan_prefix},
};

use super::{
    rows::{self, Element, Entries},
    slots::{KeyRow, Slot, Source},
};

impl Element {
    /// Returns the sort key, the same on every replica: time, then entry and index as tie-breakers.
    /// The greatest element wins under last-writer-wins.
    fn order(&self) -> impl Ord + use<> {
        (self.time, self.entry, self.index)
    }
}

/// A selection of a collection's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys<'a> {
    /// All keys.
    All,
    /// The keys that start with these bytes.
    Prefix(&'a [u8]),
    /// The keys greater than or equal to these bytes.
    From(&'a [u8]),
    /// The keys in `from..below`, by byte order. To continue after a page, append a zero byte to
    /// its last key.
    Range {
        /// The inclusive lower bound.
        from: &'a [u8],
        /// The exclusive upper bound.
        below: &'a [u8],
    },
}

/// A rule for resolving concurrent values. It affects only reads, not the stored state, so
/// different readers may use different rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// All values. A write that references them all resolves the conflict.
    All,
    /// The value with the greatest hybrid time, with ties broken by the greatest author,
    /// incarnation, number, hash and index. Times aren't trustworthy: a malicious author's can be
    /// up to ten minutes ahead.
    Last,
    /// The value with the greatest bytes; among equal values, the latest.
    Largest,
}

impl Rule {
    /// Applies the rule to a key's elements: returns either all of them, sorted by time, or the
    /// single winner. For a custom rule, request all and merge them yourself.
    pub fn resolve(self, mut elements: Vec<Element>) -> Vec<Element> {
        elements.sort_unstable_by_key(Element::order);
        match self {
            Self::All => elements,
            Self::Last => elements.pop().into_iter().collect(),
            Self::Largest => {
                // `max_by` returns the last of equal values.
                elements
                    .into_iter()
                    .max_by(|one, other| one.value.cmp(&other.value))
                    .into_iter()
                    .collect()
            }
        }
    }
}

/// The live values of a key, whose entries haven't been looked up yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alive {
    slots: Vec<Slot>,
}

impl Alive {
    /// Reads the live values of a key whose row contains `value`.
    pub(super) fn of<R: Base>(
        collection: &Collection,
        key: &[u8],
        value: &[u8],
        rows: &R,
    ) -> Result<Self, R::Error> {
        Ok(Self { slots: KeyRow::read(value).all(collection, key, rows)? })
    }

    /// Returns the number of values.
    pub const fn len(&self) -> usize {
        self.slots.len()
    }

    /// Whether there are no values.
    pub const fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns all elements, sorted by time. Costs two lookups each, plus one or two for a value
    /// over 16 bytes. Omits values of evicted entries that a rebuild hasn't removed yet.
    ///
    /// # Errors
    /// The store fails.
    pub fn elements<R, F>(&self, rows: &R, feeds: &F) -> Result<Vec<Element>, R::Error>
    where
        R: Base,
        F: Entries<R>,
    {
        let mut elements = Vec::with_capacity(self.slots.len());
        for slot in &self.slots {
            let Some((entry, time)) = feeds.name(rows, slot.position)? else { continue };
            let Some(value) = value(slot, rows, feeds)? else { continue };
            elements.push(Element { entry, index: slot.index, time, value });
        }
        Ok(Rule::All.resolve(elements))
    }

    /// Returns the value that [`Rule::Last`] picks. A single value of up to 16 bytes needs no
    /// lookup.
    ///
    /// # Errors
    /// The store fails.
    pub fn last<R, F>(&self, rows: &R, feeds: &F) -> Result<Option<Vec<u8>>, R::Error>
    where
        R: Base,
        F: Entries<R>,
    {
        match &self.slots[..] {
            [slot] => value(slot, rows, feeds),
            _ => Ok(self.elements(rows, feeds)?.pop().map(|last| last.value)),
        }
    }

    /// Returns the positions of the values' entries.
    pub(in crate::log) fn positions(&self) -> impl Iterator<Item = Position> {
        self.slots.iter().map(|slot| slot.position)
    }

    pub(super) fn slots(&self) -> &[Slot] {
        &self.slots
    }
}

fn value<R, F>(slot: &Slot, rows: &R, feeds: &F) -> Result<Option<Vec<u8>>, R::Error>
where
    R: Base,
    F: Entries<R>,
{
    match &slot.source {
        Source::Inline(value) => Ok(Some(value.clone())),
        Source::Payload(part) => feeds.part(rows, slot.position, part.clone()),
    }
}

/// Finds the live values of a key. Costs one lookup, plus a scan if there are more than eight.
///
/// # Errors
/// The store fails.
pub fn find<R: Base>(collection: &Collection, key: &[u8], rows: &R) -> Result<Alive, R::Error> {
    match rows.get(&rows::key(collection, key))? {
        Some(value) => Alive::of(collection, key, &value, rows),
        None => Ok(Alive { slots: Vec::new() }),
    }
}

/// Returns the live elements of a key, sorted by time: at most one per writer, or two if its feed
/// is forked.
///
/// # Errors
/// The store fails.
pub fn get<R, F>(
    collection: &Collection,
    key: &[u8],
    rows: &R,
    feeds: &F,
) -> Result<Vec<Element>, R::Error>
where
    R: Base,
    F: Entries<R>,
{
    find(collection, key, rows)?.elements(rows, feeds)
}

/// Iterates over the keys that have live values, in byte order, with those values. Costs one lazy
/// scan and holds one key in memory.
pub fn scan<'a, R: Base>(
    collection: &Collection,
    keys: Keys<'_>,
    rows: &'a R,
) -> impl Iterator<Item = Result<(Vec<u8>, Alive), R::Error>> + use<'a, R> {
    let (from, below) = bounds(collection, keys);
    let collection = *collection;
    rows.scan(&from, below.as_deref()).map(move |row| read_row(&collection, row?, rows))
}

/// Returns the first row of some keys, and the row after their last.
pub(crate) fn bounds(collection: &Collection, keys: Keys<'_>) -> (Vec<u8>, Option<Vec<u8>>) {
    let all = rows::keys_of(collection);
    match keys {
        Keys::All => (all.clone(), prefix_end(&all)),
        Keys::Prefix(prefix) => {
            let all = rows::key(collection, prefix);
            (all.clone(), prefix_end(&all))
        }
        Keys::From(from) => (rows::key(collection, from), prefix_end(&all)),
        Keys::Range { from, below } => {
            (rows::key(collection, from), Some(rows::key(collection, below)))
        }
    }
}

/// Reads a row within the [`bounds`] of a collection's keys.
pub(crate) fn read_row<R: Base>(
    collection: &Collection,
    (row, value): (Vec<u8>, Vec<u8>),
    rows: &R,
) -> Result<(Vec<u8>, Alive), R::Error> {
    let (_, key) = rows::read_key(&row);
    Ok((key.to_vec(), Alive::of(collection, key, &value, rows)?))
}

/// Like [`scan`], for all keys of all collections.
pub fn scan_all<R: Base>(
    rows: &R,
) -> impl Iterator<Item = Result<(Collection, Vec<u8>, Alive), R::Error>> {
    scan_prefix(rows, &rows::keys()).map(move |row| {
        let (row, value) = row?;
        let ((id, kind), key) = rows::read_key(&row);
        let kind = Kind::from_byte(kind).expect("rows written by this store are well-formed");
        let collection = Collection::from_parts(id, kind);
        Ok((collection, key.to_vec(), Alive::of(&collection, key, &value, rows)?))
    })
}
