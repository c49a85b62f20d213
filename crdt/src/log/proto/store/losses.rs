//! The values that the log's operations have deleted or replaced. They stay in their entries until
//! a compaction, so this is only a view. It reads all entries, and takes about 150 bytes of memory
//! for each key and each loss that is asked for.

use std::collections::{BTreeMap, BTreeSet};

use aether_core::{Domain, PublicKey};

use super::{EntryStore, documents, layout, map_ops};
use crate::log::proto::{
    directory::{DELETED, RECORDS},
    entry::{Collection, Entry, Kind},
    id::{Dot, Position},
    map::{Change, Op},
    rows::{Rows, scan_prefix},
    time::Wall,
};

const FINGERPRINT: Domain = Domain::new("aether 2027-01 trash fingerprint v1");

type Fingerprint = [u8; 16];

fn fingerprint(parts: &[&[u8]]) -> Fingerprint {
    let mut hasher = FINGERPRINT.hasher();
    parts.iter().for_each(|part| _ = hasher.update(part));
    *hasher.finish().as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Who wrote an entry, and when. The time is the author's, but never before its earlier entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Act {
    pub(crate) time: Wall,
    pub(crate) author: PublicKey,
}

/// The acts that a user asks about.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Selection {
    pub(crate) device: Option<PublicKey>,
    pub(crate) since: Wall,
}

impl Selection {
    fn has(&self, act: &Act) -> bool {
        act.time >= self.since && self.device.is_none_or(|device| device == act.author)
    }
}

/// Where an operation is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    at: Position,
    index: u32,
}

/// A value that an operation has written.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Value {
    pub(crate) written: Act,
    pub(crate) location: Location,
    dot: Dot,
    content: Fingerprint,
}

impl Value {
    /// Returns a name that is the same on all replicas.
    pub(crate) fn id(&self) -> [u8; 8] {
        let id = fingerprint(&[self.dot.tag.as_bytes(), &self.dot.index.to_be_bytes()]);
        *id.first_chunk().expect("a fingerprint has 16 bytes")
    }
}

/// A value that was deleted or replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loss {
    pub(crate) value: Value,
    pub(crate) collection: Collection,
    pub(crate) by: Act,
    pub(crate) is_replaced: bool,
    key: Fingerprint,
}

#[derive(Debug, Default)]
struct Key {
    live: Vec<Value>,
    /// Whether the last write was asked for, or has restored what the selected device took.
    may_be_undone: bool,
    /// The values that the selected device has taken at any time.
    taken: BTreeSet<Fingerprint>,
}

/// What a space has lost to the acts that were asked for.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    selection: Selection,
    values: Vec<Loss>,
    /// The documents that those acts have deleted, and those that they have edited.
    pub(crate) deleted: BTreeMap<[u8; 16], Act>,
    pub(crate) edited: BTreeSet<[u8; 16]>,
    /// The last record of each document.
    pub(crate) records: BTreeMap<[u8; 16], Location>,
    keys: BTreeMap<Fingerprint, Key>,
    /// The dots that were removed before they arrived, and whether a value took their place.
    removed: BTreeMap<Dot, (Act, bool)>,
}

impl Losses {
    /// Reads the log. `is_hidden` leaves out collections.
    pub(crate) fn read<R: Rows>(
        store: &EntryStore<R>,
        is_hidden: impl Fn(&Collection) -> bool,
        selection: Selection,
    ) -> Result<Self, R::Error> {
        let mut losses = Self { selection, ..Self::default() };
        let mut latest: BTreeMap<PublicKey, Wall> = BTreeMap::new();
        for found in store.order(Position::ZERO) {
            let (at, local, tip) = found?;
            let Some(entry) = store.entry(local, tip)? else { continue };
            if !store.has_effect(local, tip)? {
                continue;
            }
            let author = entry.header().author();
            let time = latest.entry(author).or_default();
            *time = entry.header().time().wall().max(*time);
            let act = Act { time: *time, author };
            losses.note_documents(&entry, at, act);
            for (dot, collection, op) in map_ops(&entry).filter(|(_, of, _)| !is_hidden(of)) {
                for early in losses.apply(*collection, &op, (dot, at, act)) {
                    if !store.has_dot_before(&early, at)? {
                        losses.removed.insert(early, (act, *op.change() != Change::Remove));
                    }
                }
            }
        }
        Ok(losses)
    }

    /// Returns the lost values that their keys don't have again.
    pub(crate) fn values(&self) -> impl Iterator<Item = Loss> {
        self.values.iter().filter(|loss| !self.is_back(loss)).copied()
    }

    fn is_back(&self, loss: &Loss) -> bool {
        self.keys[&loss.key].live.iter().any(|live| live.content == loss.value.content)
    }

    fn note_documents(&mut self, entry: &Entry, at: Position, act: Act) {
        let is_asked = self.selection.has(&act);
        self.edited.extend(documents::of(entry).filter(|_| is_asked).map(|of| *of.id()));
        for (dot, collection, op) in map_ops(entry) {
            let (Change::Put(_), Some(document)) = (op.change(), op.key().last_chunk()) else {
                continue;
            };
            if *collection == *RECORDS {
                self.records.insert(*document, Location { at, index: dot.index });
            } else if *collection == *DELETED && is_asked {
                self.deleted.entry(*document).or_insert(act);
            }
        }
    }

    /// Applies an operation. Returns the dots that it names, and that aren't live.
    fn apply(
        &mut self,
        collection: Collection,
        op: &Op,
        (dot, at, act): (Dot, Position, Act),
    ) -> Vec<Dot> {
        let id = fingerprint(&[collection.id(), &[collection.kind().to_byte()], op.key()]);
        let key = self.keys.entry(id).or_default();
        let is_absent = |dot: &&Dot| key.live.iter().all(|value| value.dot != **dot);
        let absent = op.over().iter().filter(is_absent).copied().collect();
        let mut lose = |value: Value, by: Act, is_replaced| {
            let loss = Loss { value, collection, by, is_replaced, key: id };
            self.values.extend(self.selection.has(&by).then_some(loss));
            key.taken.extend((self.selection.device == Some(by.author)).then_some(value.content));
        };
        let is_over =
            |value: &mut Value| value.dot.feed == dot.feed || op.over().contains(&value.dot);
        for value in key.live.extract_if(.., is_over) {
            match op.change() {
                // A counter's new total includes the old one.
                Change::Count(_) => {}
                change => lose(value, act, *change != Change::Remove),
            }
        }
        let content = match op.change() {
            Change::Put(value) => fingerprint(&[value]),
            Change::Count(total) => fingerprint(&[&total.to_be_bytes()]),
            Change::Remove => {
                key.may_be_undone = self.selection.has(&act);
                return absent;
            }
        };
        let value =
            Value { written: act, location: Location { at, index: dot.index }, dot, content };
        match self.removed.remove(&dot) {
            Some((by, is_replaced)) => lose(value, by, is_replaced),
            None => {
                key.live.push(value);
                key.may_be_undone = self.selection.has(&act) || key.taken.contains(&content);
            }
        }
        absent
    }

    /// Returns what undoes the acts that were asked for: for each key, the latest value that they
    /// took from others, or else their own first one. The second list has the losses at keys that
    /// others have written since.
    pub(crate) fn to_undo(&self) -> (Vec<Loss>, Vec<Loss>) {
        let is_asked = |value: &Value| self.selection.has(&value.written);
        let mut chosen = BTreeMap::new();
        for loss in &self.values {
            // A counter has a total for each feed, and all of them come back.
            let share = (loss.collection.kind() == Kind::Counter).then_some(loss.value.dot.feed);
            let known = chosen.entry((loss.key, share)).or_insert(*loss);
            let is_later = is_asked(&known.value) || loss.value.written >= known.value.written;
            if is_later && !is_asked(&loss.value) {
                *known = *loss;
            }
        }
        chosen.into_values().filter(|loss| !self.is_back(loss)).partition(|loss| {
            let Key { live, may_be_undone, taken } = &self.keys[&loss.key];
            *may_be_undone && live.iter().all(|of| is_asked(of) || taken.contains(&of.content))
        })
    }
}

impl<R: Rows> EntryStore<R> {
    /// Reads the operation at a location, unless it is gone.
    pub(crate) fn op_at(&self, location: Location) -> Result<Option<Op>, R::Error> {
        let found = self.order(location.at.before()).next().transpose()?;
        let Some((_, local, tip)) = found.filter(|(at, ..)| *at == location.at) else {
            return Ok(None);
        };
        let Some(entry) = self.entry(local, tip)? else { return Ok(None) };
        let op = entry.plain().ops().nth(location.index as usize);
        Ok(op.and_then(|(_, bytes)| Op::decode(bytes).ok()))
    }

    /// Whether a dot's entry was stored before a position.
    fn has_dot_before(&self, dot: &Dot, at: Position) -> Result<bool, R::Error> {
        let Some(local) = self.local(&dot.feed) else { return Ok(false) };
        let prefix = layout::headers_of(local, dot.number, dot.tag);
        let row = scan_prefix(&self.rows, &prefix).next().transpose()?;
        Ok(row.is_some_and(|(_, value)| layout::read_header(&value).0 <= at))
    }
}
