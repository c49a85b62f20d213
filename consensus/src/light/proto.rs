//! Paged storage of the [tree](aether_light::sparse) over the provable rows.
//!
//! A page covers four levels of the tree, and holds the sixteen subtrees at their bottom. An update
//! reads and writes the pages on the key's path, about log₁₆ `n` of them, each 4 to 1,028 bytes;
//! batched updates share the upper pages. Except for the root, a subtree with at most one entry has
//! no page, and is stored in its parent page.
//!
//! | bytes | field |
//! |---|---|
//! | 2 | bitmap of the subtrees with one entry, the first in the highest bit |
//! | 2 | bitmap of the subtrees with more |
//! | each | the entry's path and value (64), or the subtree's hash (32) |
//!
//! Integers are big endian. A page's key is its depth in nibbles, followed by that many nibbles of
//! its path, padded with zeros.

use std::collections::BTreeMap;

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};
use aether_light::sparse::{Entry, SparseProof, Subtree, is_right};

/// The number of subtrees per page.
const WIDTH: usize = 16;

/// Page changes by key: the new contents, or `None` for a removed page.
pub type Pages = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The result of updating the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeUpdate {
    /// The new root.
    pub root: Hash,
    /// The pages to write.
    pub pages: Pages,
    /// The changed paths that previously had an entry, in ascending order.
    pub known: Vec<Hash>,
}

/// An error reading the tree.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TreeError<E> {
    /// A page can't be read.
    #[error(transparent)]
    Read(#[from] E),
    /// A page is corrupt or missing.
    #[error("a page of the state tree is corrupt or missing")]
    Torn,
}

type Page = [Subtree; WIDTH];

/// Returns the key of the page at `depth` nibbles along a path.
fn key(depth: usize, place: &Hash) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 + depth / 2);
    key.push(u8::try_from(depth).expect("a path has at most 64 nibbles"));
    key.extend_from_slice(&place.as_bytes()[..depth / 2]);
    if depth % 2 == 1 {
        key.push(place.as_bytes()[depth / 2] & 0xf0);
    }
    key
}

/// Returns the index of a path's subtree within the page at `depth`.
fn nibble(depth: usize, place: &Hash) -> usize {
    let byte = place.as_bytes()[depth / 2];
    usize::from(if depth.is_multiple_of(2) { byte >> 4 } else { byte & 15 })
}

/// Combines adjacent subtrees into one.
fn combine(parts: &[Subtree]) -> Subtree {
    match parts {
        [part] => *part,
        parts => {
            let (left, right) = parts.split_at(parts.len() / 2);
            combine(left).join(combine(right))
        }
    }
}

fn encode(page: &Page) -> Vec<u8> {
    let marks = |is: fn(&Subtree) -> bool| {
        page.iter().fold(0, |marks: u16, part| marks << 1 | u16::from(is(part)))
    };
    let mut writer = Writer::with_capacity(4 + 32 * WIDTH);
    writer.u16(marks(|part| matches!(part, Subtree::One(_))));
    writer.u16(marks(|part| matches!(part, Subtree::More(_))));
    for part in page {
        match part {
            Subtree::Empty => &mut writer,
            Subtree::One(entry) => {
                writer.array(entry.place.as_bytes()).array(entry.value.as_bytes())
            }
            Subtree::More(hash) => writer.array(hash.as_bytes()),
        };
    }
    writer.finish()
}

fn decode(bytes: &[u8]) -> Result<Page, WireError> {
    let mut reader = Reader::new(bytes);
    let (ones, more) = (reader.u16()?, reader.u16()?);
    let mut page = Page::default();
    for (at, part) in page.iter_mut().enumerate() {
        let is_in = |marks: u16| marks << at & 0x8000 != 0;
        if is_in(ones) {
            let (place, value) = (reader.array()?, reader.array()?);
            let (place, value) = (Hash::from_bytes(place), Hash::from_bytes(value));
            *part = Subtree::One(Entry { place, value });
        } else if is_in(more) {
            *part = Subtree::More(Hash::from_bytes(reader.array()?));
        }
    }
    reader.end()?;
    Ok(page)
}

/// Updates the tree. `changes` maps each path to its new value hash, or to `None` to remove the
/// entry. `read` is called once per page.
///
/// # Errors
/// A page can't be read, or is corrupt.
pub fn change<E>(
    mut read: impl FnMut(&[u8]) -> Result<Option<Vec<u8>>, E>,
    changes: &BTreeMap<Hash, Option<Hash>>,
) -> Result<TreeUpdate, TreeError<E>> {
    if changes.is_empty() {
        let page = load(read(&key(0, &Hash::from_bytes([0; 32])))?, 0)?;
        let root = combine(&page).hash();
        return Ok(TreeUpdate { root, pages: Pages::new(), known: Vec::new() });
    }
    let changes: Vec<_> = changes.iter().map(|(place, value)| (*place, *value)).collect();
    let mut updater = Updater { read, pages: Pages::new(), known: Vec::new() };
    let root = updater.update_page(0, true, &changes)?.hash();
    let Updater { pages, known, .. } = updater;
    Ok(TreeUpdate { root, pages, known })
}

struct Updater<R> {
    read: R,
    pages: Pages,
    known: Vec<Hash>,
}

impl<E, R: FnMut(&[u8]) -> Result<Option<Vec<u8>>, E>> Updater<R> {
    /// Updates the tree below a new or existing page. `changes` must be sorted and non-empty.
    fn update_page(
        &mut self,
        depth: usize,
        exists: bool,
        changes: &[(Hash, Option<Hash>)],
    ) -> Result<Subtree, TreeError<E>> {
        let Some((place, _)) = changes.first() else { return Ok(Subtree::Empty) };
        let key = key(depth, place);
        let mut page = match exists {
            true => load((self.read)(&key)?, depth)?,
            false => Page::default(),
        };
        for below in changes.chunk_by(|(a, _), (b, _)| nibble(depth, a) == nibble(depth, b)) {
            let part = &mut page[nibble(depth, &below[0].0)];
            *part = self.update_subtree(depth + 1, *part, below)?;
        }
        let part = combine(&page);
        let stays = match part {
            Subtree::Empty => false,
            Subtree::One(_) => depth == 0,
            Subtree::More(_) => true,
        };
        if stays || exists {
            self.pages.insert(key, stays.then(|| encode(&page)));
        }
        Ok(part)
    }

    /// Updates one subtree of a page.
    fn update_subtree(
        &mut self,
        depth: usize,
        part: Subtree,
        changes: &[(Hash, Option<Hash>)],
    ) -> Result<Subtree, TreeError<E>> {
        if matches!(part, Subtree::More(_)) {
            return self.update_page(depth, true, changes);
        }
        // The subtree has at most one entry, which the changes may leave untouched.
        let mut entries: Vec<_> =
            changes.iter().filter(|(_, value)| value.is_some()).copied().collect();
        if let Subtree::One(Entry { place, value }) = part {
            match changes.binary_search_by_key(&place, |(place, _)| *place) {
                Ok(_) => self.known.push(place),
                Err(at) => {
                    let set = changes[..at].iter().filter(|(_, value)| value.is_some()).count();
                    entries.insert(set, (place, Some(value)));
                }
            }
        }
        match &entries[..] {
            [] => Ok(Subtree::Empty),
            [(place, Some(value))] => Ok(Subtree::One(Entry { place: *place, value: *value })),
            entries => self.update_page(depth, false, entries),
        }
    }
}

fn load<E>(page: Option<Vec<u8>>, depth: usize) -> Result<Page, TreeError<E>> {
    match page {
        Some(bytes) => decode(&bytes).map_err(|_| TreeError::Torn),
        // The tree is still empty.
        None if depth == 0 => Ok(Page::default()),
        None => Err(TreeError::Torn),
    }
}

/// Returns the membership or non-membership proof for a path.
///
/// # Errors
/// A page can't be read, or is corrupt.
pub fn presence<E>(
    mut read: impl FnMut(&[u8]) -> Result<Option<Vec<u8>>, E>,
    place: &Hash,
) -> Result<SparseProof, TreeError<E>> {
    let mut siblings = Vec::new();
    for depth in 0.. {
        let page = load(read(&key(depth, place))?, depth)?;
        let mut parts = &page[..];
        while parts.len() > 1 {
            match combine(parts) {
                Subtree::Empty => return Ok(SparseProof { siblings, entry: None }),
                Subtree::One(entry) => return Ok(SparseProof { siblings, entry: Some(entry) }),
                Subtree::More(_) => {}
            }
            let (left, right) = parts.split_at(parts.len() / 2);
            let (own, other) =
                if is_right(place, siblings.len()) { (right, left) } else { (left, right) };
            siblings.push(combine(other).hash());
            parts = own;
        }
        match parts {
            [Subtree::More(_)] => {}
            [Subtree::One(entry)] => return Ok(SparseProof { siblings, entry: Some(*entry) }),
            _ => return Ok(SparseProof { siblings, entry: None }),
        }
    }
    Err(TreeError::Torn)
}

#[cfg(test)]
mod tests;
