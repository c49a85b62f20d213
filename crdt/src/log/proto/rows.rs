//! Rows: the sorted key-value storage that holds all persistent state.
//!
//! The protocol accesses rows through traits, so the same code runs over a sorted map in tests and
//! over a disk engine elsewhere. [`Base`] is read-only, and [`Rows`] adds writes.
//!
//! # The contract
//!
//! 1. **Reads see writes.** [`get`](Base::get) and [`scan`](Base::scan) reflect all earlier puts
//!    and deletes, durable or not.
//! 2. **Atomic durability.** The writes of one step, such as applying an entry or rebuilding a
//!    collection, become durable atomically, and steps become durable in order. Nothing that
//!    depends on a step is acknowledged before that.
//! 3. **Order.** Rows are sorted lexicographically by key, a prefix before its extensions.
//! 4. **Namespaces.** The first byte of a key identifies its table, so all modules can share one
//!    store. Maps have 1, 2 and 16, and the replica has other bytes up to 43. No table has 0.
//!
//! An [`Overlay`] combines a base with the changes that aren't durable yet.

mod overlay;
mod table;

use std::{collections::BTreeMap, convert::Infallible, error::Error, ops::Bound};

pub use self::overlay::{Changes, Overlay, ReadRecorder};
pub(crate) use self::table::{CheckpointTable, KeepingTable, PrivateTable, Table};

/// Read access to rows.
pub trait Base {
    /// A read or write error. All writes since the last durable state must then be considered lost.
    type Error: Error + 'static;

    /// The value of a key.
    ///
    /// # Errors
    /// The store failed.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Self::Error>;

    /// Returns the rows from `from` up to the optional exclusive bound `below`, ascending; none if
    /// `below` isn't greater than `from`. Callers must stop at the first error.
    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_, Self>;
}

/// Read and write access to rows. See the [contract](self).
pub trait Rows: Base {
    /// Sets the value of a key.
    ///
    /// # Errors
    /// The store failed.
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Self::Error>;

    /// Deletes a key, if it exists.
    ///
    /// # Errors
    /// The store failed.
    fn delete(&mut self, key: &[u8]) -> Result<(), Self::Error>;
}

/// A key and value yielded by a scan.
pub type Scanned<R> = Result<(Vec<u8>, Vec<u8>), <R as Base>::Error>;

/// Returns all rows whose keys start with `prefix`.
pub(crate) fn scan_prefix<'a, R: Base>(
    rows: &'a R,
    prefix: &[u8],
) -> impl Iterator<Item = Scanned<R>> + use<'a, R> {
    let below = prefix_end(prefix);
    rows.scan(prefix, below.as_deref())
}

/// Returns the smallest key after all keys that start with `prefix`, if there is one.
pub(crate) fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = prefix.to_vec();
    while let Some(last) = bytes.pop() {
        if last < u8::MAX {
            bytes.push(last + 1);
            return Some(bytes);
        }
    }
    None
}

/// Returns a possibly empty range of a sorted map.
fn range<'a, V>(
    map: &'a BTreeMap<Vec<u8>, V>,
    from: &[u8],
    below: Option<&[u8]>,
) -> impl Iterator<Item = (&'a Vec<u8>, &'a V)> + use<'a, V> {
    let empty = below.is_some_and(|below| below <= from);
    let below = below.map_or(Bound::Unbounded, Bound::Excluded);
    let rows = (!empty).then(|| map.range::<[u8], _>((Bound::Included(from), below)));
    rows.into_iter().flatten()
}

/// Rows in memory.
impl Base for BTreeMap<Vec<u8>, Vec<u8>> {
    type Error = Infallible;

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
        Ok(Self::get(self, key).cloned())
    }

    fn scan(
        &self,
        from: &[u8],
        below: Option<&[u8]>,
    ) -> impl Iterator<Item = Scanned<Self>> + use<'_> {
        range(self, from, below).map(|(key, value)| Ok((key.clone(), value.clone())))
    }
}

impl Rows for BTreeMap<Vec<u8>, Vec<u8>> {
    fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> Result<(), Infallible> {
        self.insert(key, value);
        Ok(())
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), Infallible> {
        self.remove(key);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
