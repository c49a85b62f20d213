//! One interface for reading rows, wherever they are.

use std::{collections::BTreeMap, ops::Range};

use super::machine::{LocalRows, State, View};

/// An iterator over keys and values, in ascending order of keys.
pub type KeyValues<'a> = Box<dyn Iterator<Item = (Vec<u8>, Vec<u8>)> + 'a>;

/// Read access to a state machine's rows, for code that serves both commands and queries.
///
/// A command reads a [`State`], a query reads a [`View`], and a test can use a [`BTreeMap`].
pub trait ReadRows {
    /// Returns the value of a row.
    fn get(&self, key: &[u8]) -> Option<Vec<u8>>;

    /// Iterates over the rows of a range. A range that ends before it starts is empty.
    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_>;

    /// Collects all rows with this key prefix into memory.
    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>>;
}

impl ReadRows for View<'_> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get(key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        Box::new(self.range(range))
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.scan(prefix)
    }
}

impl ReadRows for State<'_> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get(key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        Box::new(self.range(range))
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.scan(prefix)
    }
}

impl ReadRows for LocalRows<'_, '_> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get(key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        Box::new(self.range(range))
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        self.scan(prefix)
    }
}

impl ReadRows for BTreeMap<Vec<u8>, Vec<u8>> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get(key).cloned()
    }

    fn range(&self, Range { start, end }: Range<&[u8]>) -> KeyValues<'_> {
        let rows = self.range(start.to_vec()..end.max(start).to_vec());
        Box::new(rows.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn scan(&self, prefix: &[u8]) -> Self {
        let rows = self.range(prefix.to_vec()..).take_while(|(key, _)| key.starts_with(prefix));
        rows.map(|(key, value)| (key.clone(), value.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_is_read_by_key_range_and_prefix() {
        let map = BTreeMap::from(["a", "ab", "b"].map(|key| (key.as_bytes().to_vec(), vec![1])));
        let rows: &dyn ReadRows = &map;
        assert_eq!((rows.get(b"ab"), rows.get(b"c")), (Some(vec![1]), None));
        assert_eq!(rows.range(&b"ab"[..]..b"b").collect::<Vec<_>>(), [(b"ab".to_vec(), vec![1])]);
        assert_eq!(rows.range(&b"b"[..]..b"a").count(), 0);
        assert_eq!(rows.scan(b"a").into_keys().collect::<Vec<_>>(), [&b"a"[..], b"ab"]);
    }
}
