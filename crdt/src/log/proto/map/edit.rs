//! Local writes: turning a user's edits into operations.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    error::Error,
};

use crate::log::proto::{
    entry::{Collection, Kind, MAX_GROUPS, MAX_OPS, MAX_PAYLOAD},
    id::{Dot, FeedId},
    rows::Base,
};

use super::{
    counter,
    ops::{Change, MAX_KEY, MAX_VALUE, Op},
    read,
    rows::Entries,
};

/// Maximum number of feeds referenced by one drafted entry. This is half a frontier's capacity,
/// since a forked feed needs two rows, one per branch.
pub const MAX_NAMED: usize = 32;

/// The overhead in bytes per group and per operation.
const GROUP_OVERHEAD: usize = 16 + 1 + 4;
const OP_OVERHEAD: usize = 4;

/// The action of an edit on a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Replaces all values of a map key, or of a register (empty key). In a set, where values are
    /// empty, adds the element.
    ///
    /// It is written even if the value is already present, so that it survives a concurrent
    /// removal.
    Put(Vec<u8>),
    /// Removes the key from a map or set, or clears a register.
    Remove,
    /// Adds a positive or negative amount to a counter.
    Add(i64),
    /// Resets a counter to 0.
    Reset,
}

/// A change that a user makes to one key of a map, set, counter or register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit {
    collection: Collection,
    key: Vec<u8>,
    action: Action,
}

impl Edit {
    /// Creates a validated edit.
    ///
    /// # Errors
    /// A size limit is exceeded, or the action doesn't suit the collection's kind.
    pub fn new(
        collection: Collection,
        key: impl Into<Vec<u8>>,
        action: Action,
    ) -> Result<Self, EditError> {
        let key = key.into();
        if key.len() > MAX_KEY {
            return Err(EditError::Key { len: key.len() });
        }
        let kind = collection.kind();
        let fits = match &action {
            Action::Put(value) if value.len() > MAX_VALUE => {
                return Err(EditError::Value { len: value.len() });
            }
            Action::Put(value) => match kind {
                Kind::Map => true,
                Kind::Set => value.is_empty(),
                Kind::Register => key.is_empty(),
                _ => false,
            },
            Action::Remove => match kind {
                Kind::Map | Kind::Set => true,
                Kind::Register => key.is_empty(),
                _ => false,
            },
            Action::Add(_) | Action::Reset => kind == Kind::Counter,
        };
        if fits { Ok(Self { collection, key, action }) } else { Err(EditError::Kind { kind }) }
    }

    /// Returns the collection.
    pub const fn collection(&self) -> &Collection {
        &self.collection
    }

    /// Returns the key.
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the bytes of the key and the value, and at least 1.
    pub fn size(&self) -> usize {
        let value = if let Action::Put(value) = &self.action { value.len() } else { 0 };
        (self.key.len() + value).max(1)
    }

    /// Returns the action.
    pub const fn action(&self) -> &Action {
        &self.action
    }
}

/// An error creating an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EditError {
    /// A key that is too long.
    #[error("key too long: {len} bytes, the limit is 1,024")]
    Key {
        /// Length in bytes.
        len: usize,
    },
    /// A value that is too large.
    #[error("value too large: {len} bytes, the limit is 1,040,384")]
    Value {
        /// Length in bytes.
        len: usize,
    },
    /// The action is for another kind of collection, a set element has a value, or a register has a
    /// key.
    #[error("unsupported edit for a collection of kind {kind:?}")]
    Kind {
        /// The collection's kind.
        kind: Kind,
    },
}

/// The drafted contents of one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drafted {
    /// The operations, sorted by collection and key, within all limits of an entry. Empty if the
    /// edits change nothing, in which case no entry is needed.
    pub ops: Vec<(Collection, Vec<u8>)>,
    /// The other feeds that the operations reference, ascending, at most [`MAX_NAMED`]. The entry
    /// must cite the current tips of each, unless an earlier entry of the author's feed already
    /// did.
    pub named: Vec<FeedId>,
    /// The number of leading edits that the operations cover. The rest belong in the next entry, to
    /// be drafted after this one is applied.
    pub taken: usize,
}

/// Turns a sequence of edits into the operations of one entry in the feed `own`, which must not be
/// forked. The rows must include everything written earlier in that feed.
///
/// The result is equivalent to applying the edits one after another:
///
/// - A put or removal references all live values of other feeds at the key; those of `own` are
///   superseded implicitly. It thus replaces exactly the values that its author has observed.
///   Removing a key without live values yields no operation.
/// - An addition writes the new total of `own`, its live total plus the amount, and references
///   nothing. A reset removes all totals.
/// - Several edits to one key collapse into one operation.
///
/// Stops before the first edit that doesn't fit in the entry, and reports how many edits it
/// consumed. If the very first edit references more than [`MAX_NAMED`] feeds, no edit is consumed.
/// The draft then removes the values of that many feeds, leaving fewer for the next draft.
/// Repeatedly drafting and applying therefore terminates.
///
/// Costs one lookup per key, two per live value of another feed, and memory for the entry's
/// contents.
///
/// # Errors
/// The store fails, or a counter's total overflows within this entry. Nothing is drafted.
pub fn draft<R, F>(
    edits: &[Edit],
    own: &FeedId,
    rows: &R,
    feeds: &F,
) -> Result<Drafted, WriteError<R::Error>>
where
    R: Base,
    F: Entries<R>,
{
    draft_within(&ENTRY_LIMITS, edits, own, rows, feeds)
}

/// Checks that no counter total overflows over all edits, however many entries they take.
///
/// Costs one lookup per counter key.
///
/// # Errors
/// As [`draft`].
pub fn check_totals<R, F>(
    edits: &[Edit],
    own: &FeedId,
    rows: &R,
    feeds: &F,
) -> Result<(), WriteError<R::Error>>
where
    R: Base,
    F: Entries<R>,
{
    let mut totals: BTreeMap<(Collection, &[u8]), KeyPlan> = BTreeMap::new();
    let counters =
        edits.iter().enumerate().filter(|(_, edit)| edit.collection.kind() == Kind::Counter);
    for (at, edit) in counters {
        let key = match totals.entry((edit.collection, &edit.key)) {
            btree_map::Entry::Occupied(key) => key.into_mut(),
            btree_map::Entry::Vacant(vacant) => {
                let found = KeyPlan::find(edit, own, rows, feeds);
                vacant.insert(found.map_err(WriteError::Rows)?)
            }
        };
        key.step = key.after(edit).ok_or(WriteError::Overflow { at })?;
    }
    Ok(())
}

/// An error drafting edits.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError<E: Error + 'static> {
    /// The feed's total for a counter doesn't fit in 64 bits.
    #[error("edit {at} overflows this feed's 64-bit total for the counter")]
    Overflow {
        /// The index of the edit, from 0.
        at: usize,
    },
    /// The rows can't be read.
    #[error("failed to read from the store")]
    Rows(#[source] E),
}

/// The limits of one entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) bytes: usize,
    pub(super) groups: usize,
    pub(super) ops: usize,
    pub(super) named: usize,
}

const ENTRY_LIMITS: Limits =
    Limits { bytes: MAX_PAYLOAD, groups: MAX_GROUPS, ops: MAX_OPS, named: MAX_NAMED };

pub(super) fn draft_within<R, F>(
    limits: &Limits,
    edits: &[Edit],
    own: &FeedId,
    rows: &R,
    feeds: &F,
) -> Result<Drafted, WriteError<R::Error>>
where
    R: Base,
    F: Entries<R>,
{
    let mut plan = Plan::default();
    for edit in edits_to_prefetch(limits, edits) {
        let found = KeyPlan::find(edit, own, rows, feeds).map_err(WriteError::Rows)?;
        plan.keys.insert((edit.collection, edit.key.clone()), found);
    }
    for (at, edit) in edits.iter().enumerate() {
        let key = match plan.keys.entry((edit.collection, edit.key.clone())) {
            btree_map::Entry::Occupied(key) => key.into_mut(),
            btree_map::Entry::Vacant(vacant) => {
                let found = KeyPlan::find(edit, own, rows, feeds);
                vacant.insert(found.map_err(WriteError::Rows)?)
            }
        };
        let step = key.after(edit).ok_or(WriteError::Overflow { at })?;
        if !plan.try_add(limits, edit, step) {
            if at == 0 {
                plan.clear_some(limits, edit);
            }
            return Ok(plan.finish(at));
        }
    }
    Ok(plan.finish(edits.len()))
}

/// Returns the edits whose keys are prefetched, one per key and sorted, since adjacent rows are
/// cheaper to read. Omits edits that certainly don't fit in the entry.
fn edits_to_prefetch<'a>(limits: &Limits, edits: &'a [Edit]) -> Vec<&'a Edit> {
    let mut bytes = 0;
    let mut first: Vec<&Edit> = edits
        .iter()
        .take_while(|edit| {
            let value = if let Action::Put(value) = &edit.action { value.len() } else { 0 };
            bytes += edit.key.len() + value;
            bytes <= limits.bytes
        })
        .take(limits.ops)
        .collect();
    first.sort_unstable_by(|one, other| {
        (one.collection, &one.key).cmp(&(other.collection, &other.key))
    });
    first.dedup_by(|one, other| one.collection == other.collection && one.key == other.key);
    first
}

/// The stored state of a key, and the effect of the edits planned so far.
#[derive(Clone, Debug, Default)]
struct KeyPlan {
    /// The live dots of other feeds.
    others: Vec<Dot>,
    /// Whether the key has any live value.
    alive: bool,
    step: Step,
    ops: Vec<Vec<u8>>,
}

/// The combined effect of edits on a key.
#[derive(Clone, Debug, Default)]
struct Step {
    /// The feed's total after the edits.
    total: i64,
    /// Whether other feeds' values are removed.
    overwrites: bool,
    change: Option<Change>,
}

impl KeyPlan {
    fn find<R, F>(edit: &Edit, own: &FeedId, rows: &R, feeds: &F) -> Result<Self, R::Error>
    where
        R: Base,
        F: Entries<R>,
    {
        let alive = read::find(&edit.collection, &edit.key, rows)?;
        let (local, mut others) = (feeds.local(own), Vec::new());
        for slot in alive.slots().iter().filter(|slot| Some(slot.local) != local) {
            let name = feeds.name(rows, slot.position)?;
            others.extend(name.map(|(entry, _)| entry.dot(slot.index)));
        }
        others.sort_unstable();
        let step = Step { total: counter::total_of(local, &alive), ..Step::default() };
        Ok(Self { others, alive: !alive.is_empty(), step, ops: Vec::new() })
    }

    /// Returns the effect after one more edit, or `None` if the total overflows.
    fn after(&self, edit: &Edit) -> Option<Step> {
        Some(match &edit.action {
            Action::Put(value) => {
                Step { total: 0, overwrites: true, change: Some(Change::Put(value.clone())) }
            }
            Action::Remove | Action::Reset => {
                Step { total: 0, overwrites: true, change: Some(Change::Remove) }
            }
            Action::Add(more) => {
                let total = self.step.total.checked_add(*more)?;
                Step { total, overwrites: self.step.overwrites, change: Some(Change::Count(total)) }
            }
        })
    }

    /// Encodes the operations that have this effect.
    fn ops(&self, key: &[u8], step: &Step) -> Vec<Vec<u8>> {
        let Some(change) = &step.change else { return Vec::new() };
        if *change == Change::Remove && !self.alive {
            return Vec::new();
        }
        let over = if step.overwrites { &self.others[..] } else { &[] };
        let ops = Op::all(key, over, change.clone())
            .expect("the edit's size limits were checked on construction");
        ops.iter().map(Op::encode).collect()
    }
}

/// An entry being drafted.
#[derive(Debug, Default)]
struct Plan {
    keys: BTreeMap<(Collection, Vec<u8>), KeyPlan>,
    groups: BTreeSet<Collection>,
    named: BTreeSet<FeedId>,
    /// The total size and number of the operations.
    bytes: usize,
    ops: usize,
}

impl Plan {
    /// Adds an edit if it fits, and returns whether it did.
    fn try_add(&mut self, limits: &Limits, edit: &Edit, step: Step) -> bool {
        let at = (edit.collection, edit.key.clone());
        let key = self.keys.get_mut(&at).expect("the key's state was loaded before planning");
        let ops = key.ops(&edit.key, &step);
        let size = |ops: &[Vec<u8>]| ops.iter().map(|op| op.len() + OP_OVERHEAD).sum::<usize>();
        let bytes = self.bytes - size(&key.ops) + size(&ops);
        let count = self.ops - key.ops.len() + ops.len();
        let mut groups = self.groups.len();
        if !ops.is_empty() && !self.groups.contains(&edit.collection) {
            groups += 1;
        }
        let over = if step.overwrites { &key.others[..] } else { &[] };
        let more: BTreeSet<FeedId> =
            over.iter().map(|dot| dot.feed).filter(|feed| !self.named.contains(feed)).collect();
        if bytes + groups * GROUP_OVERHEAD > limits.bytes
            || groups > limits.groups
            || count > limits.ops
            || self.named.len() + more.len() > limits.named
        {
            return false;
        }
        if !ops.is_empty() {
            self.groups.insert(edit.collection);
        }
        self.named.extend(more);
        (self.bytes, self.ops) = (bytes, count);
        (key.step, key.ops) = (step, ops);
        true
    }

    /// Handles a first edit that references too many feeds, by removing the values of as many feeds
    /// as one entry allows.
    fn clear_some(&mut self, limits: &Limits, edit: &Edit) {
        let at = (edit.collection, edit.key.clone());
        let key = self.keys.get_mut(&at).expect("the key's state was loaded before planning");
        let all: BTreeSet<FeedId> = key.others.iter().map(|dot| dot.feed).collect();
        assert!(
            all.len() > limits.named,
            "only an edit that references too many feeds can overflow an empty entry"
        );
        self.named = all.into_iter().take(limits.named).collect();
        key.others.retain(|dot| self.named.contains(&dot.feed));
        let step = Step { total: 0, overwrites: true, change: Some(Change::Remove) };
        key.ops = key.ops(&edit.key, &step);
    }

    fn finish(self, taken: usize) -> Drafted {
        let ops = self
            .keys
            .into_iter()
            .flat_map(|((collection, _), key)| key.ops.into_iter().map(move |op| (collection, op)));
        Drafted { ops: ops.collect(), named: self.named.into_iter().collect(), taken }
    }
}
