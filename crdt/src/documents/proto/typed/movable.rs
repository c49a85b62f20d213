//! A list whose items can be moved while others edit them.
//!
//! Automerge has no move, so the document holds a list of `{rank, value}` in the order of
//! insertion, and a move writes only a rank. A rank is a fractional index in hexadecimal. Items of
//! equal rank keep their stored order, which is the same on all replicas.
//!
//! Two devices pick the same rank for a new item at the same place. So a *run* of new items ends
//! its ranks with its author's tag and a count, which keeps each device's items together.

use std::{
    fmt,
    ops::{Deref, Index, IndexMut},
    slice, vec,
};

use automerge as am;
use autosurgeon::{
    Hydrate, HydrateError, Prop, ReadDoc, Reconcile, Reconciler, hydrate_prop,
    reconcile::{NoKey, SeqReconciler as _},
};
use fractional_index::FractionalIndex;

use super::defaults::Defaults;
use crate::documents::proto::content::ObjId;

/// The key of an item's rank.
pub(in super::super) const RANK: &str = "rank";

/// The last byte of every rank.
const END: u8 = 0x80;

/// The end of an actor's id.
type Tag = [u8; 3];

/// A list field that users reorder. An item that is [moved](Self::move_item) keeps the concurrent
/// edits of it, and of concurrent moves one wins. Items need no `#[key]`.
///
/// Read it like a slice. In the path of a [migration](crate::document::Template::migrate_at), an
/// item is `*/value`.
///
/// ```
/// use aether_crdt::document::MovableList;
///
/// let mut tasks: MovableList<_> = ["wash", "cook", "eat"].into_iter().collect();
/// tasks.move_item(0, 2);
/// assert_eq!(*tasks, ["cook", "eat", "wash"]);
/// ```
#[derive(Clone)]
pub struct MovableList<T> {
    values: Vec<T>,
    /// The place of each value. The ranks never decrease.
    places: Vec<Place>,
}

#[derive(Clone)]
struct Place {
    rank: FractionalIndex,
    /// The index in the document's list, unless the item is new.
    stored_at: Option<usize>,
    /// The object that holds the value.
    id: Option<ObjId>,
}

/// An item as the document holds it.
#[derive(Hydrate, Reconcile)]
struct Item<T> {
    rank: String,
    value: T,
}

/// A value that has been read, and its object.
struct WithId<T>(T, Option<ObjId>);

impl<T: Hydrate> Hydrate for WithId<T> {
    fn hydrate<D: ReadDoc>(doc: &D, item: &am::ObjId, key: Prop<'_>) -> Result<Self, HydrateError> {
        let object = doc.get(item, &key)?.filter(|(value, _)| value.is_object());
        let id = object.and_then(|(_, id)| ObjId::of(&id)).filter(|id| !Defaults::holds(*id));
        Ok(Self(T::hydrate(doc, item, key)?, id))
    }
}

impl<T> MovableList<T> {
    /// Creates an empty list.
    pub const fn new() -> Self {
        Self { values: Vec::new(), places: Vec::new() }
    }

    /// Appends an item.
    pub fn push(&mut self, value: T) {
        self.insert(self.len(), value);
    }

    /// Inserts an item.
    ///
    /// # Panics
    /// If `index` is greater than the length.
    pub fn insert(&mut self, index: usize, value: T) {
        self.values.insert(index, value);
        self.place(index, None, None);
    }

    /// Removes an item. Its concurrent edits are [hidden](crate::document::HiddenEdit), even if you
    /// insert it again.
    ///
    /// # Panics
    /// If `index` is out of bounds.
    pub fn remove(&mut self, index: usize) -> T {
        self.places.remove(index);
        self.values.remove(index)
    }

    /// Removes the items for which `keep` returns false.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        let items = self.values.drain(..).zip(self.places.drain(..));
        (self.values, self.places) = items.filter(|(value, _)| keep(value)).unzip();
    }

    /// Moves the item at `from`, so that it ends up at `to`.
    ///
    /// # Panics
    /// If an index is out of bounds.
    pub fn move_item(&mut self, from: usize, to: usize) {
        let len = self.len();
        assert!(from < len && to < len, "can't move item {from} to {to}: the length is {len}");
        if from != to {
            let Place { stored_at, id, .. } = self.places[from];
            let value = self.remove(from);
            self.values.insert(to, value);
            self.place(to, stored_at, id);
        }
    }

    /// Returns an item's id, which stays the same while the item is edited and moved. That is for
    /// `Document::update_at`. An item has none if it is a plain value, or wasn't read from a
    /// document.
    pub fn id(&self, index: usize) -> Option<ObjId> {
        self.places.get(index)?.id
    }

    /// Returns an item for editing, if the index is in bounds.
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        self.values.get_mut(index)
    }

    /// Returns the items for editing.
    pub fn iter_mut(&mut self) -> slice::IterMut<'_, T> {
        self.values.iter_mut()
    }

    /// Inserts a place. There is no rank between two equal ones, which concurrent insertions leave,
    /// so the items that would tie with the new one get new ranks too.
    fn place(&mut self, index: usize, stored_at: Option<usize>, id: Option<ObjId>) {
        let mut lower = index.checked_sub(1).map(|before| self.places[before].rank.clone());
        let later = self.places[index..].iter();
        let ties = later.take_while(|place| Some(&place.rank) == lower.as_ref()).count();
        let upper = self.places.get(index + ties).map(|place| place.rank.clone());
        self.places.insert(index, Place { rank: FractionalIndex::default(), stored_at, id });
        for place in &mut self.places[index..=index + ties] {
            place.rank = rank_between(lower.as_ref(), upper.as_ref());
            lower = Some(place.rank.clone());
        }
    }

    /// Returns the ranks to store, in which new items are runs of an author.
    fn ranks(&self, tag: Option<Tag>) -> Vec<FractionalIndex> {
        let mut ranks: Vec<_> = self.places.iter().map(|place| place.rank.clone()).collect();
        let Some(tag) = tag else { return ranks };
        let mut start = 0;
        for run in self.places.chunk_by(|one, other| one.stored_at.or(other.stored_at).is_none()) {
            let end = start + run.len();
            if run[0].stored_at.is_none() {
                let lower = start.checked_sub(1).map(|before| &ranks[before]);
                if let Some(run) = ranks_of_run(tag, lower, ranks.get(end), run.len()) {
                    ranks.splice(start..end, run);
                }
            }
            start = end;
        }
        ranks
    }
}

/// Returns ranks between two others. They continue the lower one's run, if that is the author's.
fn ranks_of_run(
    tag: Tag,
    lower: Option<&FractionalIndex>,
    upper: Option<&FractionalIndex>,
    count: usize,
) -> Option<Vec<FractionalIndex>> {
    let run = |prefix: &[u8], first: u16| {
        let last = first.checked_add(u16::try_from(count - 1).ok()?)?;
        let rank = |number: u16| {
            FractionalIndex::from_bytes([prefix, &tag, &number.to_be_bytes(), &[END]].concat()).ok()
        };
        let is_above = lower < Some(&rank(first)?);
        let fits = is_above && upper.is_none_or(|upper| rank(last).as_ref() < Some(upper));
        (first..=last).map(rank).collect::<Option<Vec<_>>>().filter(|_| fits)
    };
    let continued = lower.and_then(|lower| {
        let (rest, [high, low, _]) = lower.split_last_chunk()?;
        run(rest.strip_suffix(&tag)?, u16::from_be_bytes([*high, *low]).checked_add(1)?)
    });
    let is_open = lower.zip(upper).is_none_or(|(lower, upper)| lower < upper);
    continued.or_else(|| is_open.then(|| run(&rank_between(lower, upper), 0))?)
}

/// Returns a rank between two that differ.
fn rank_between(
    lower: Option<&FractionalIndex>,
    upper: Option<&FractionalIndex>,
) -> FractionalIndex {
    let (Some(lower), Some(upper)) = (lower, upper) else {
        return FractionalIndex::new(lower, upper).unwrap_or_default();
    };
    // `new_between` overflows on a zero byte that both share, so it gets only what differs.
    let shared = lower.iter().zip(upper.iter()).take_while(|(low, high)| low == high).count();
    let shared = shared.min(lower.len().min(upper.len()) - 1);
    let rest = |rank: &FractionalIndex| FractionalIndex::from_bytes(rank[shared..].to_vec()).ok();
    let between = || {
        let between = FractionalIndex::new_between(&rest(lower)?, &rest(upper)?)?;
        FractionalIndex::from_bytes([&lower[..shared], &between[..]].concat()).ok()
    };
    between().unwrap_or_else(|| lower.clone())
}

/// Reads a rank. Any writer may have stored anything, and an invalid rank counts as the default.
fn parse_rank(text: &str) -> FractionalIndex {
    let bytes = data_encoding::HEXLOWER.decode(text.as_bytes()).unwrap_or_default();
    FractionalIndex::from_bytes(bytes).unwrap_or_default()
}

impl<T: Hydrate> Hydrate for MovableList<T> {
    fn hydrate_seq<D: ReadDoc>(doc: &D, list: &am::ObjId) -> Result<Self, HydrateError> {
        let read = |index: usize| {
            let Item { rank, value: WithId(value, id) } = hydrate_prop(doc, list, index)?;
            Ok((value, Place { rank: parse_rank(&rank), stored_at: Some(index), id }))
        };
        let items: Result<Vec<(T, Place)>, HydrateError> =
            (0..doc.length(list)).map(read).collect();
        let mut items = items?;
        items.sort_by(|(_, one), (_, other)| one.rank.cmp(&other.rank));
        let (values, places) = items.into_iter().unzip();
        Ok(Self { values, places })
    }
}

impl<T: Reconcile> Reconcile for MovableList<T> {
    type Key<'a> = NoKey;

    fn reconcile<R: Reconciler>(&self, mut reconciler: R) -> Result<(), R::Error> {
        let tag = reconciler.heads().last().and_then(|author| author.0.last_chunk().copied());
        let mut list = reconciler.seq()?;
        let ranked = self.ranks(tag).into_iter().zip(&self.values);
        let mut items: Vec<_> = self.places.iter().zip(ranked).collect();
        items.sort_by_key(|(place, _)| place.stored_at.unwrap_or(usize::MAX));
        // The list may be another than the one that was read, as when its parent was copied.
        let len = list.len()?;
        let mut passed = 0;
        for (index, (place, (rank, value))) in items.into_iter().enumerate() {
            let stored_at = place.stored_at.filter(|stored_at| *stored_at < len);
            for _ in passed..stored_at.unwrap_or(len) {
                list.delete(index)?;
            }
            passed = stored_at.map_or(len, |stored_at| stored_at + 1);
            let item = Item { rank: rank.to_string(), value };
            match stored_at {
                Some(_) => list.set(index, item)?,
                None => list.insert(index, item)?,
            }
        }
        (passed..len).try_for_each(|_| list.delete(self.len()))
    }
}

impl<T> Default for MovableList<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Deref for MovableList<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.values
    }
}

impl<T> Index<usize> for MovableList<T> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        &self.values[index]
    }
}

impl<T> IndexMut<usize> for MovableList<T> {
    fn index_mut(&mut self, index: usize) -> &mut T {
        &mut self.values[index]
    }
}

impl<T> FromIterator<T> for MovableList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        let mut list = Self::new();
        values.into_iter().for_each(|value| list.push(value));
        list
    }
}

impl<T> IntoIterator for MovableList<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.values.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a MovableList<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.values.iter()
    }
}

impl<'a, T> IntoIterator for &'a mut MovableList<T> {
    type Item = &'a mut T;
    type IntoIter = slice::IterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<T: PartialEq> PartialEq for MovableList<T> {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values
    }
}

impl<T: Eq> Eq for MovableList<T> {}

impl<T: fmt::Debug> fmt::Debug for MovableList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.values.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rank_fits_between_any_two_that_a_peer_may_have_stored() {
        let bytes = ["", "00", "01", "7f", "80", "81", "ff"];
        let pairs = bytes.iter().flat_map(|one| bytes.map(|other| format!("{one}{other}")));
        let texts = pairs.flat_map(|pair| bytes.map(|last| format!("{pair}{last}80")));
        let ranks: Vec<_> = texts.map(|text| parse_rank(&text)).collect();
        for lower in &ranks {
            for upper in ranks.iter().filter(|upper| *upper > lower) {
                let rank = rank_between(Some(lower), Some(upper));
                assert!(*lower < rank && rank < *upper, "{lower:?} {rank:?} {upper:?}");
            }
        }
        for invalid in ["", "8", "00", "é80"] {
            assert_eq!(parse_rank(invalid), FractionalIndex::default());
        }
    }
}
