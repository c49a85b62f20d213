//! Rewritten values, and the check for writes that they must yield to. See
//! [`compact`](crate::proto::compact) for the rules.
//!
//! | first byte | rest of the key | value |
//! |---|---|---|
//! | 40 | position (8) | the [`Origin`] of the entry's values |
//! | 41 | | a position (8) up to which entries are checked, if later ones have to be |

use std::collections::BTreeSet;

use aether_core::PublicKey;

use super::{Catalog, EntryStore, layout};
use crate::log::proto::{
    compact::Origin,
    entry::{Collection, Draft, Entry, KEPT_FILES, Kind},
    id::{EntryId, FeedId, Position},
    map::{self, Change, Element, Op},
    rows::{Rows, Table},
};

const CHECKED: [u8; 1] = Table::CheckedPosition.prefix();
/// The progress of the check is stored once per this many entries. Checking again is harmless.
const SAVE_INTERVAL: u64 = 256;

pub(super) fn origin_row(at: Position) -> Vec<u8> {
    [&Table::Origins.prefix()[..], &at.as_number().to_be_bytes()].concat()
}

/// Whether any of a key's values was written by another entry first.
#[cfg(feature = "net")]
pub(crate) fn has_rewritten<B: crate::log::proto::rows::Base>(
    rows: &B,
    alive: &map::Alive,
) -> Result<bool, B::Error> {
    alive.positions().try_fold(false, |has, at| Ok(has || rows.get(&origin_row(at))?.is_some()))
}

/// The progress of checking entries against rewritten values.
#[derive(Clone, Debug)]
pub(super) struct Rewritten {
    /// The position up to which entries are checked, if later ones have to be.
    checked: Option<Position>,
}

impl Rewritten {
    pub(super) fn read<R: Rows>(rows: &R) -> Result<Self, R::Error> {
        Ok(Self { checked: rows.get(&CHECKED)?.map(|value| layout::read_header(&value).0) })
    }
}

/// That progress with its rows.
pub(crate) struct RewrittenMut<'a, R> {
    state: &'a mut Rewritten,
    rows: &'a mut R,
    catalog: &'a Catalog,
    own: &'a BTreeSet<PublicKey>,
    last: Position,
}

/// Whether the feed `own` can rewrite one of a key's elements, so that all reads stay the same.
fn can_rewrite(kind: Kind, element: &Element, all: &[Element], own: &FeedId) -> bool {
    let replaces_another = all.iter().any(|other| other != element && other.entry.feed == *own);
    let wins = all.last().is_some_and(|last| last.value == element.value);
    !replaces_another && if kind == Kind::Counter { element.entry.feed == *own } else { wins }
}

impl<R: Rows> EntryStore<R> {
    pub(crate) const fn rewritten_mut(&mut self) -> RewrittenMut<'_, R> {
        let Self { rewritten, rows, catalog, own, last, .. } = self;
        RewrittenMut { state: rewritten, rows, catalog, own, last: *last }
    }

    /// Whether [`check_next`](RewrittenMut::check_next) has work. It waits for rebuilds.
    pub(crate) fn has_entries_to_check(&self) -> bool {
        self.rewritten.checked.is_some_and(|checked| checked < self.last) && self.stale.is_empty()
    }

    /// Drafts the entries of the feed `own` that rewrite all live values of an entry, or none.
    pub(crate) fn rewrite(&self, id: &EntryId, own: &FeedId) -> Result<Vec<Draft>, R::Error> {
        let Some(local) = self.local(&id.feed) else { return Ok(Vec::new()) };
        let Some(entry) = self.entry(local, super::tip(id))? else { return Ok(Vec::new()) };
        let origin = Origin::after(Origin::of(&entry), id, entry.header().time());
        // A replica may drop a value before its rewrite arrives, and would then free the file.
        let attachments = Collection::new(Kind::Map, "aether attachments");
        let mut drafts: Vec<Draft> = Vec::new();
        for (dot, collection, op) in super::map_ops(&entry) {
            let all = map::get(collection, op.key(), &self.rows, &self.catalog)?;
            let Some(element) = all.iter().find(|element| element.dot() == dot) else { continue };
            if [attachments, *KEPT_FILES].contains(collection)
                || self.stale.contains(collection)
                || !can_rewrite(collection.kind(), element, &all, own)
            {
                return Ok(Vec::new());
            }
            let over = (dot.feed != *own).then_some(dot);
            let op = Op::new(op.key(), over, op.change().clone());
            let op = op.expect("the key and value were decoded").encode();
            if drafts.last_mut().is_none_or(|last| last.op(*collection, op.clone()).is_err()) {
                // The collections ascend, so the origin stays the first operation.
                let mut draft = Draft::with_room_to_seal();
                for op in [origin.encode(), op] {
                    draft.op(*collection, op).expect("an origin and any value fit in an entry");
                }
                drafts.push(draft);
            }
        }
        Ok(drafts)
    }
}

impl<R: Rows> RewrittenMut<'_, R> {
    /// Notes the origin of the entry at a position. All entries are then checked anew, even if
    /// this node is its author: a restored node may have forgotten writing it.
    pub(super) fn note_origin(&mut self, entry: &Entry, at: Position) -> Result<(), R::Error> {
        let Some(origin) = Origin::of(entry) else { return Ok(()) };
        self.rows.put(origin_row(at), origin.encode())?;
        self.check_after(Position::ZERO)
    }

    /// Returns the position up to which no entry has to be checked.
    pub(crate) fn checked(&self) -> Position {
        self.state.checked.unwrap_or(self.last)
    }

    /// Notes that the last entry was signed just now. It has seen all others, so it adds no work to
    /// the check, which stood at `before`.
    pub(crate) fn note_signed(&mut self, before: Position) -> Result<(), R::Error> {
        match self.state.checked {
            None => Ok(()),
            Some(_) => {
                self.check_after(if before.next() == self.last { self.last } else { before })
            }
        }
    }

    /// Makes the check include an entry that it may have passed.
    pub(super) fn check_again(&mut self, at: Position) -> Result<(), R::Error> {
        if self.state.checked >= Some(at) { self.check_after(at.before()) } else { Ok(()) }
    }

    /// Makes the check go on after a position.
    pub(crate) fn check_after(&mut self, at: Position) -> Result<(), R::Error> {
        let interval = |at: Position| at.as_number() / SAVE_INTERVAL;
        if self.state.checked.replace(at).map(interval) == Some(interval(at)) {
            return Ok(());
        }
        self.rows.put(CHECKED.to_vec(), layout::header_value(at, &[]))
    }

    fn origin(&self, entry: &EntryId) -> Result<Option<Origin>, R::Error> {
        let Some(at) = self.catalog.position(self.rows, entry)? else { return Ok(None) };
        Ok(self.rows.get(&origin_row(at))?.and_then(|bytes| Origin::decode(&bytes)))
    }

    /// Returns the next entry to check for [withdrawals](Self::withdrawals), unless that is left to
    /// other nodes: only an owner checks the entries of other authors.
    pub(crate) fn check_next(&mut self, is_owner: bool) -> Result<Option<Entry>, R::Error> {
        let next = super::order(self.rows, self.checked()).next().transpose()?;
        self.check_after(next.map_or(self.last, |(at, ..)| at))?;
        if !is_owner && self.state.checked == Some(self.last) {
            self.state.checked = None;
            self.rows.delete(&CHECKED)?;
        }
        let Some((_, local, tip)) = next else { return Ok(None) };
        let is_ours = is_owner || self.own.contains(&self.catalog.at(local).id.author);
        if !is_ours || !self.catalog.counts(self.rows, local, tip)? {
            return Ok(None);
        }
        Ok(super::entry(self.rows, local, tip)?.filter(|entry| Origin::of(entry).is_none()))
    }

    /// Returns the operations that remove the rewritten values which yield to an entry.
    pub(crate) fn withdrawals(
        &self,
        entry: &Entry,
    ) -> Result<Vec<(Collection, Vec<u8>)>, R::Error> {
        let id = entry.header().id();
        let mut ops = Vec::new();
        for (dot, collection, op) in super::map_ops(entry) {
            let all = self.elements_if_rewritten(collection, op.key())?;
            let has_winner = matches!(collection.kind(), Kind::Map | Kind::Register);
            let rival = all.iter().find(|element| has_winner && element.dot() == dot);
            for element in &all {
                let Some(origin) = self.origin(&element.entry)? else { continue };
                let is_overtaken = |rival: &Element| {
                    rival.value != element.value
                        && origin.time < rival.time
                        && rival.time <= element.time
                };
                if origin.is_removed_by(&id, &op) || rival.is_some_and(is_overtaken) {
                    let removal = Op::new(op.key(), [element.dot()], Change::Remove);
                    ops.push((*collection, removal.expect("the key was decoded").encode()));
                }
            }
        }
        Ok(ops)
    }

    /// Returns a key's elements if any of them is rewritten. Otherwise no value is read.
    fn elements_if_rewritten(
        &self,
        collection: &Collection,
        key: &[u8],
    ) -> Result<Vec<Element>, R::Error> {
        let alive = map::find(collection, key, self.rows)?;
        for at in alive.positions() {
            if self.rows.get(&origin_row(at))?.is_some() {
                return alive.elements(self.rows, self.catalog);
            }
        }
        Ok(Vec::new())
    }
}
