//! Counters: each feed publishes its own total, and the counter is their sum.
//!
//! An increment is a [`Change::Count`](super::Change::Count) with the feed's new total, which
//! replaces its previous one, so a counter has one row per feed however often it is incremented.
//! Based on the G-counter and PN-counter of Shapiro et al., *A comprehensive study of Convergent
//! and Commutative Replicated Data Types* (INRIA RR-7506, 2011), section 3.1, with a signed total
//! per feed.
//!
//! - An author adds to the total of *its own feed*, [`own`]. A new incarnation starts at zero and
//!   doesn't change the previous incarnation's total. It may not have seen all of that feed, so any
//!   amount that it carried over would count twice when the remaining entries arrive.
//! - A reset is a [`Change::Remove`](super::Change::Remove) that references the observed totals. A
//!   feed whose total was removed restarts at zero. A concurrent write survives, along with
//!   everything its feed added earlier: a reset removes totals, not increments.
//! - A Byzantine feed's total is accepted as stated, and a forked feed contributes one total per
//!   branch.

use crate::log::proto::{entry::Collection, id::FeedId, rows::Base};

use super::{
    read::{self, Alive},
    rows::Feeds,
    slots::{Slot, Source},
};

/// Returns a counter's value, the sum of its totals. It can't overflow: there are fewer than 2³²
/// feeds in rows, with at most two totals each.
///
/// # Errors
/// The store fails.
pub fn value<R: Base>(collection: &Collection, key: &[u8], rows: &R) -> Result<i128, R::Error> {
    Ok(sum(&read::find(collection, key, rows)?))
}

/// Returns the sum of the live totals at a counter's key.
pub fn sum(alive: &Alive) -> i128 {
    alive.slots().iter().filter_map(total).map(i128::from).sum()
}

/// Returns a feed's latest live total, or 0 if it has none.
///
/// To increment, write this total plus the increment, provided that the sum fits in 64 bits.
/// Increments that are signed but not yet applied aren't included. An author with such increments
/// must add to the total that it wrote last.
///
/// # Errors
/// The store fails.
pub fn own<R, F>(
    collection: &Collection,
    key: &[u8],
    feed: &FeedId,
    rows: &R,
    feeds: &F,
) -> Result<i64, R::Error>
where
    R: Base,
    F: Feeds,
{
    Ok(total_of(feeds.local(feed), &read::find(collection, key, rows)?))
}

/// Returns the latest live total of the feed with this local number.
pub(super) fn total_of(local: Option<u32>, alive: &Alive) -> i64 {
    let own = alive.slots().iter().filter(|slot| Some(slot.local) == local);
    own.max_by_key(|slot| slot.position).and_then(total).unwrap_or(0)
}

fn total(slot: &Slot) -> Option<i64> {
    match &slot.source {
        Source::Inline(value) => Some(i64::from_be_bytes(value.as_slice().try_into().ok()?)),
        Source::Payload(_) => None,
    }
}
