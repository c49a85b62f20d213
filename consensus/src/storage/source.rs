//! Reading rows in order, through layers of unwritten changes.

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    fmt::Debug,
    ops::{Bound, Range},
};

use aether_store::{ReadError, Scan};

/// Changed rows: the new value, or `None` for a removed row.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Keys and values, in the order of a [`Span`].
pub(crate) type RowIter<'a> = Box<dyn Iterator<Item = Result<(Vec<u8>, Vec<u8>), ReadError>> + 'a>;

/// The rows of a state machine.
pub(crate) trait RowSource: Debug + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError>;

    fn iter(&self, span: Span<'_>) -> RowIter<'_>;
}

/// A range of keys, and the direction in which to read it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span<'a> {
    start: &'a [u8],
    /// The exclusive end, which is not below `start`.
    end: Option<&'a [u8]>,
    is_reversed: bool,
}

/// Returns the first key after all that begin with `prefix`, if there is one.
fn successor(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

impl<'a> Span<'a> {
    pub(crate) fn new(Range { start, end }: Range<&'a [u8]>) -> Self {
        Self { start, end: Some(end.max(start)), is_reversed: false }
    }

    /// Returns the span of the keys that begin with `prefix`. `end` is scratch space.
    pub(crate) fn prefix(prefix: &'a [u8], end: &'a mut Vec<u8>) -> Self {
        let end = successor(prefix).map(|successor| {
            *end = successor;
            &end[..]
        });
        Self { start: prefix, end, is_reversed: false }
    }

    pub(crate) const fn reversed(self) -> Self {
        Self { is_reversed: true, ..self }
    }

    pub(crate) fn bounds(&self) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
        (Bound::Included(self.start), self.end.map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Returns this span's bounds with `prefix` prepended to each key.
    pub(crate) fn under(&self, prefix: &[u8]) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
        let end = self.end.map(|end| [prefix, end].concat()).or_else(|| successor(prefix));
        let start = [prefix, self.start].concat();
        (Bound::Included(start), end.map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Returns the rows of a scan in this span's direction, without their prefix.
    pub(crate) fn of_scan(&self, mut scan: Scan, prefix_len: usize) -> RowIter<'static> {
        let is_reversed = self.is_reversed;
        Box::new(std::iter::from_fn(move || {
            let row = if is_reversed { scan.next_back() } else { scan.next() }?;
            Some(row.map(|(key, value)| (key[prefix_len..].to_vec(), value.to_vec())))
        }))
    }

    /// Merges rows that are sorted in this span's direction. `above` wins where both have a key.
    pub(crate) fn merge<'r>(&self, above: RowIter<'r>, below: RowIter<'r>) -> RowIter<'r> {
        let is_reversed = self.is_reversed;
        let mut above = above.peekable();
        let mut below = below.peekable();
        Box::new(std::iter::from_fn(move || {
            let order = match (above.peek(), below.peek()) {
                (Some(Err(_)), _) | (_, None) => Ordering::Less,
                (None, _) | (_, Some(Err(_))) => Ordering::Greater,
                (Some(Ok((upper, _))), Some(Ok((lower, _)))) if is_reversed => lower.cmp(upper),
                (Some(Ok((upper, _))), Some(Ok((lower, _)))) => upper.cmp(lower),
            };
            if order.is_eq() {
                below.next();
            }
            if order.is_gt() { below.next() } else { above.next() }
        }))
    }

    /// Merges `changes`, which are in ascending order, over rows that are sorted in this span's
    /// direction.
    pub(crate) fn overlay<'r>(
        &self,
        below: RowIter<'r>,
        mut changes: impl DoubleEndedIterator<Item = (&'r Vec<u8>, &'r Option<Vec<u8>>)> + 'r,
    ) -> RowIter<'r> {
        let is_reversed = self.is_reversed;
        let next_change = move || if is_reversed { changes.next_back() } else { changes.next() };
        let mut changes = std::iter::from_fn(next_change).peekable();
        if changes.peek().is_none() {
            return below;
        }
        let mut below = below.peekable();
        Box::new(std::iter::from_fn(move || {
            loop {
                let order = match (below.peek(), changes.peek()) {
                    (Some(Err(_)), _) | (_, None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some(Ok((old, _))), Some((new, _))) if is_reversed => (*new).cmp(old),
                    (Some(Ok((old, _))), Some((new, _))) => old.cmp(new),
                };
                match order {
                    Ordering::Less => return below.next(),
                    Ordering::Equal => drop(below.next()),
                    Ordering::Greater => {}
                }
                if let (key, Some(value)) = changes.next()? {
                    return Some(Ok((key.clone(), value.clone())));
                }
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_its_successor() {
        assert_eq!(successor(&[1, 2]), Some(vec![1, 3]));
        assert_eq!(successor(&[1, 255, 255]), Some(vec![2]));
        assert_eq!((successor(&[255]), successor(&[])), (None, None));
        let bounds = Span::prefix(&[255], &mut Vec::new()).under(&[7]);
        assert_eq!(bounds, (Bound::Included(vec![7, 255]), Bound::Excluded(vec![8])));
    }
}
