//! Maps, sets, counters and registers, whose state is a function of the effective operations.
//!
//! An operation puts or removes a value at a key, and lists the observed
//! [dots](crate::proto::id::Dot) that it removes. Concurrent values therefore coexist until an
//! author who has observed them writes, and a removal never affects unobserved values. This is the
//! observed-remove set and the multi-value register (Shapiro et al., INRIA RR-7506, 2011, sections
//! 3.2.2 and 3.3.5), with dots and without tombstones (Bieniusa et al., *An optimized conflict-free
//! replicated set*, arXiv 1210.3368), and with one row per element (Brown et al., *Big(ger) sets*,
//! arXiv 1605.06424).
//!
//! # Definition
//!
//! Take a set of effective entries that contains each entry's ancestors. Operation A *follows*
//! operation B if both have the same feed, collection and key, and B comes earlier in A's entry or
//! is in an ancestor of A's entry.
//!
//! 1. A value written by a put or count is **live** unless an operation of an effective entry, on
//!    the same collection and key, references the value's dot or follows the operation that wrote
//!    it.
//! 2. The state consists of the live values with their entries, indices and times.
//! 3. A **read** of a key resolves its live values with a [`Rule`].
//!
//! The state is thus a function of a set. Which entries are effective is in turn a function of the
//! headers alone, so equal headers imply equal states. Two replicas merge by the union of their
//! entries.
//!
//! Both branches of a forked feed are effective, and the tag in a dot distinguishes them. At most
//! one value is live per key, collection and branch, whatever a Byzantine author writes.
//!
//! # Order independence
//!
//! `apply` accepts entries in any order that puts ancestors first within each feed. It stores
//! rows for each live value and for each *absent* dot, one that was referenced and may still
//! arrive.
//!
//! - An operation that follows a value is on the same feed and branch, so it is applied later and
//!   deletes the value.
//! - An operation that references a dot may be applied after the value, and then deletes it. If it
//!   is applied first, it leaves a row that suppresses the value on arrival. Applying the dot's
//!   entry then deletes such rows.
//!
//! After each entry, the stored values therefore match the definition. When an entry *stops* being
//! effective, the collections that it changed are rebuilt ([`clear`]) from the effective entries,
//! because a value that it removed may be live again and removed values aren't tracked. Until then,
//! that entry's values are hidden. Rows of absent dots are the only state besides live values. Such
//! a row persists only if a cited entry never arrives or the author is Byzantine.
//!
//! An operation that can't be decoded or doesn't match its collection's kind has no effect on any
//! replica. It doesn't invalidate its entry.
//!
//! # Writing
//!
//! [`draft`] turns a user's [`Edit`]s into operations. It looks up the dots to remove, respects the
//! limits of an entry, and returns the feeds that the entry must cite.
//!
//! # Rows
//!
//! | bytes | key | value of a key with many values | absent dot |
//! |---|---|---|---|
//! | 1 | 1 | 16 | 2 |
//! | 16 + 1 | collection: id, kind | the same | the same |
//! | | key | length of the key (2), key | author (32), incarnation (8) |
//! | | | local feed (4), position (8) | number (8), tag (8) |
//! | | | index (2) | index (4) |
//! | | | | hash of the key (32) |
//! | the row's value | the live values | the value's location | nothing |
//!
//! Each key has one row, so reading it is one lookup. If the key is absent, an engine with Bloom
//! filters usually needs no disk I/O. The row refers to an entry by its position in ingestion
//! order. It refers to a value over 16 bytes by its offset in the entry's stored payload, so the
//! value is written only once. Positions and feed numbers are local to a replica. Rows of absent
//! dots contain full feed ids, since those feeds may not exist. A Byzantine author that references
//! nonexistent dots causes at most 110 bytes of rows per 21 bytes written. Nothing is held in
//! memory; all rows are stored in [`Rows`](crate::proto::rows).
//!
//! # Example
//!
//! ```
//! use std::collections::BTreeMap;
//! use aether_core::SecretKey;
//! use aether_crdt::proto::store::EntryStore;
//! use aether_crdt::proto::entry::{Authority, Collection, Draft, Kind, Place};
//! use aether_crdt::proto::map::{self, Action, Edit, Keys};
//! use aether_crdt::proto::{id::FeedId, space::{Genesis, Mode}, time::Wall};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let author = SecretKey::from_bytes([2; 32]);
//! let genesis = Genesis::new(Mode::Open, [7; 16], "guests", [author.public()])?;
//! let (guest, now) = (SecretKey::from_bytes([3; 32]), Wall::from_millis(1_800_000_000_000));
//! let feed = FeedId::begin(guest.public(), now, 1);
//!
//! let mut store = EntryStore::open(BTreeMap::new())?;
//! let names = Collection::new(Kind::Map, "names");
//! let mut edits = Vec::new();
//! for (key, value) in [("a", "Ada"), ("b", "Blaise"), ("a", "Alonzo")] {
//!     edits.push(Edit::new(names, key, Action::Put(value.into()))?);
//! }
//! let drafted = map::draft(&edits, &feed, store.rows(), store.catalog())?;
//! assert_eq!((drafted.taken, drafted.ops.len()), (3, 2));
//!
//! let mut draft = Draft::new();
//! for (collection, op) in drafted.ops {
//!     draft.op(collection, op)?;
//! }
//! let place = Place::first(genesis.space_id(), feed, Authority::Genesis);
//! let entry = draft.sign(&guest, place, now)?;
//! store.take(&entry, Authority::Genesis)?;
//! let all = map::scan(&names, Keys::All, store.rows());
//! let all = all.collect::<Result<Vec<_>, _>>()?;
//! assert_eq!(all.len(), 2);
//! assert_eq!(all[0].0, b"a");
//! let last = all[0].1.last(store.rows(), store.catalog())?;
//! assert_eq!(last.unwrap(), b"Alonzo");
//! # Ok(())
//! # }
//! ```

mod apply;
pub mod counter;
mod edit;
mod liveness;
mod ops;
mod read;
mod rows;
mod slots;
mod state;

#[cfg(test)]
mod tests;

pub(crate) use self::apply::{PLAINTEXT_OFFSET, apply_and_count};
pub(super) use self::liveness::{LivenessContext, liveness, remove_value};
#[cfg(feature = "net")]
pub(crate) use self::read::{bounds, read_row};
pub use self::{
    apply::{Batch, Placed, apply, apply_to, clear, dots},
    edit::{Action, Drafted, Edit, EditError, MAX_NAMED, WriteError, check_totals, draft},
    ops::{Change, MAX_KEY, MAX_OVER, MAX_VALUE, Op, OpError},
    read::{Alive, Keys, Rule, find, get, scan, scan_all},
    rows::{Applied, Element, Entries, Feeds},
    state::state_hash,
};
