//! Reading many rows, with the call's own changes on top.

use std::{
    collections::BTreeMap,
    iter::from_fn,
    ops::{Bound, Range, RangeBounds},
};

use aether_consensus::{KeyValues, ReadRows};
use aether_ledger_client::{internal::APP_ROWS, row_key};

use super::Host;

impl Host<'_> {
    /// Iterates over the application's rows in a range of keys, in ascending order. It reads them
    /// as needed, so the first row of a long queue costs no more than that of a short one.
    ///
    /// ```
    /// # fn first_due(host: &aether_ledger::Host<'_>) -> Option<Vec<u8>> {
    /// let (key, _value) = host.rows(&b"due/"[..]..&b"due0"[..]).next()?;
    /// # Some(key)
    /// # }
    /// ```
    pub fn rows<'k>(&self, keys: impl RangeBounds<&'k [u8]>) -> KeyValues<'_> {
        let after = |key: &[u8]| [&row_key(key)[..], &[0]].concat();
        let start = match keys.start_bound() {
            Bound::Included(key) => row_key(key),
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => vec![APP_ROWS],
        };
        let end = match keys.end_bound() {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => row_key(key),
            Bound::Unbounded => vec![APP_ROWS + 1],
        };
        let rows = ReadRows::range(self, &start[..]..&end[..]);
        Box::new(rows.map(|(key, value)| (key[1..].to_vec(), value)))
    }

    /// Like [`rows`](Self::rows), which new code should use. If the range starts at a
    /// [whole key](crate::row_key), which is any that begins with `x`, it takes and returns whole
    /// keys instead, as [`ReadRows::range`] does. So it always does in the
    /// [first edition](crate::Ledger::is_second_edition), whose blocks must keep their results.
    pub fn range(&self, keys: Range<&[u8]>) -> KeyValues<'_> {
        let are_whole = !self.params.is_second_edition || keys.start.first() == Some(&APP_ROWS);
        if are_whole { ReadRows::range(self, keys) } else { self.rows(keys) }
    }

    /// Merges the call's changes of the keys from `start` on, while they `match`, over stored rows.
    fn overlay<'r>(
        &'r self,
        stored: impl Iterator<Item = (Vec<u8>, Vec<u8>)> + 'r,
        start: &[u8],
        matches: impl Fn(&[u8]) -> bool + 'r,
    ) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + 'r {
        let changes = self.changes.range(start.to_vec()..).take_while(move |(key, _)| matches(key));
        let mut changes = changes.peekable();
        let mut stored = stored.peekable();
        from_fn(move || {
            loop {
                let next = stored.peek().map(|(key, _)| key);
                let Some((key, value)) = changes.next_if(|(key, _)| next.is_none_or(|n| *key <= n))
                else {
                    return stored.next();
                };
                stored.next_if(|(replaced, _)| replaced == key);
                if let Some(value) = value {
                    return Some((key.clone(), value.clone()));
                }
            }
        })
    }
}

/// These take [whole keys](crate::row_key), as the rows of a query do.
impl ReadRows for Host<'_> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.row(key)
    }

    fn range(&self, range: Range<&[u8]>) -> KeyValues<'_> {
        let end = range.end.to_vec();
        Box::new(self.overlay(self.rows.range(range.clone()), range.start, move |key| *key < *end))
    }

    fn scan(&self, prefix: &[u8]) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let stored = self.rows.scan(prefix).into_iter();
        self.overlay(stored, prefix, |key| key.starts_with(prefix)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_range_has_the_stored_rows_with_the_changes_on_top() {
        let keys: [&[u8]; 4] = [b"", b"a", b"a\0", b"b"];
        let bounds = keys.iter().flat_map(|key| [Bound::Included(*key), Bound::Excluded(*key)]);
        let bounds: Vec<_> = bounds.chain([Bound::Unbounded]).collect();
        // Each key is stored or not, and is left alone, written or removed.
        for case in 0..6_usize.pow(4) {
            let digits =
                || keys.iter().zip(0..).map(|(key, at)| (*key, case / 6_usize.pow(at) % 6));
            let mut stored = BTreeMap::from([(b"w".to_vec(), vec![9]), (b"y".to_vec(), vec![9])]);
            stored.extend(
                digits().filter(|(_, how)| *how >= 3).map(|(key, _)| (row_key(key), vec![0])),
            );
            let mut host = Host::over(&stored);
            for (key, how) in digits() {
                match how % 3 {
                    1 => host.put(key, vec![1]),
                    2 => host.remove(key),
                    _ => {}
                }
            }
            for range in bounds.iter().flat_map(|start| bounds.iter().map(|end| (*start, *end))) {
                let inside =
                    keys.iter().filter(|key| RangeBounds::<&[u8]>::contains::<&[u8]>(&range, key));
                let expected = inside.filter_map(|key| Some((key.to_vec(), host.get(key)?)));
                assert!(host.rows(range).eq(expected), "{case}, {range:?}");
            }
        }
    }
}
