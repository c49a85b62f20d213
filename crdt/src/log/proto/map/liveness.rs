//! Whether the state of a key still depends on a given operation.

use std::{cell::RefCell, collections::BTreeMap};

use super::{
    ops::Op,
    rows::Entries,
    slots::{KeyEditor, Slot},
};
use crate::log::proto::{
    entry::Collection,
    id::{FeedId, Position},
    rows::{Base, Rows},
};

/// The remaining effects of an applied operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) struct Liveness {
    /// Whether the operation's value is live.
    pub(in crate::log) is_alive: bool,
    /// Whether the operation's feed has a later live value at the key, which supersedes all effects
    /// of the operation.
    pub(in crate::log) is_superseded: bool,
    /// Whether the dots that the operation removes from other feeds would stay dead without it.
    pub(in crate::log) are_targets_dead: bool,
}

/// Information about other operations that can't be derived from the rows.
pub(in crate::log) struct LivenessContext<'a> {
    /// Whether an entry has no effect at all.
    pub(in crate::log) is_gone: &'a dyn Fn(&FeedId, u64) -> bool,
    /// Whether a dot of the key is removed by other retained operations.
    pub(in crate::log) is_dead: &'a dyn Fn(&FeedId, u64) -> bool,
    /// Whether a feed is free of forks.
    pub(in crate::log) is_unforked: &'a dyn Fn(&FeedId) -> bool,
    /// A cache of entries' feeds and numbers, by position.
    pub(in crate::log) names: &'a RefCell<BTreeMap<Position, (FeedId, u64)>>,
}

/// Maximum size of the `names` cache.
const MAX_CACHED_NAMES: usize = 4096;

/// Returns the remaining effects of the operation identified by local feed number, entry position
/// and index. Its feed must not be forked.
///
/// # Errors
/// The store fails.
pub(in crate::log) fn liveness<B, F>(
    collection: &Collection,
    op: &Op,
    (local, at, index): (u32, Position, u32),
    rows: &B,
    feeds: &F,
    context: &LivenessContext<'_>,
) -> Result<Liveness, B::Error>
where
    B: Base,
    F: Entries<B>,
{
    let editor = KeyEditor::read(collection, op.key(), rows)?;
    let name = |at: Position| {
        if let Some(name) = context.names.borrow().get(&at) {
            return Ok(Some(*name));
        }
        let found = feeds.name(rows, at)?.map(|(entry, _)| (entry.feed, entry.number));
        let mut names = context.names.borrow_mut();
        if names.len() >= MAX_CACHED_NAMES {
            names.clear();
        }
        names.extend(found.map(|found| (at, found)));
        Ok(found)
    };
    // Whether a feed has an effective live value from an entry after `number`.
    let has_later = |local: u32, number: u64| {
        for slot in editor.slots_of(local, rows)? {
            let later = name(slot.position)?.filter(|(_, other)| *other > number);
            if later.is_some_and(|(feed, number)| !(context.is_gone)(&feed, number)) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    let author = feeds.feed(local);
    let own = editor.slots_of(local, rows)?;
    let is_it = |slot: &Slot| slot.position == at && slot.index == index;
    let is_alive = own.iter().any(is_it);
    let number = name(at)?.map_or(u64::MAX, |(_, number)| number);
    // A later operation in the same entry doesn't count, since both are retained or discarded
    // together.
    let is_superseded = !is_alive && !own.is_empty() && has_later(local, number)?;
    let mut are_targets_dead = true;
    // Skip the author's own dots, which later operations of the same feed remove anyway.
    for dot in op.over().iter().filter(|dot| dot.feed != author) {
        if (context.is_gone)(&dot.feed, dot.number) || (context.is_dead)(&dot.feed, dot.number) {
            continue;
        }
        let other = feeds.local(&dot.feed).filter(|_| (context.is_unforked)(&dot.feed));
        are_targets_dead &= match other {
            Some(other) => has_later(other, dot.number)?,
            None => false,
        };
    }
    Ok(Liveness { is_alive, is_superseded, are_targets_dead })
}

/// Removes the live value of a key that is identified by local feed number, entry position and
/// operation index.
///
/// # Errors
/// The store fails.
pub(in crate::log) fn remove_value<R: Rows>(
    collection: &Collection,
    key: &[u8],
    (local, at, index): (u32, Position, u32),
    rows: &mut R,
) -> Result<(), R::Error> {
    let mut editor = KeyEditor::read(collection, key, rows)?;
    for slot in editor.slots_of(local, rows)? {
        if (slot.position, slot.index) == (at, index) {
            editor.remove(&slot, rows)?;
        }
    }
    editor.write(rows)
}
