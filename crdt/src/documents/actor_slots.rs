//! Allocation of actor slots. Each slot is one Automerge actor id that this node can use in a
//! document.
//!
//! Direct edits use one slot and each draft uses its own, because two writers in one slot would
//! assign the same sequence number to different changes. A draft may reuse a slot only if the draft
//! contains every change written in that slot. The highest slots may be [lanes](super::lanes).

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

#[derive(Debug, Default)]
struct State {
    /// The slots leased to drafts.
    leased: BTreeSet<u8>,
    /// The lowest slot available to drafts, and the highest slot ever used.
    first: u8,
    last: u8,
    /// The lowest slot that is a lane.
    lanes_from: Option<u8>,
}

/// The actor slots of one document task.
#[derive(Clone, Debug, Default)]
pub(super) struct ActorSlots(Arc<Mutex<State>>);

/// An actor slot reserved for one draft.
#[derive(Debug)]
pub(super) struct Lease {
    slots: ActorSlots,
    pub(super) slot: u8,
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.slots.state().leased.remove(&self.slot);
    }
}

impl ActorSlots {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the actor slot for direct edits. That is `slot`, the highest one written so far, or
    /// a new slot if a draft is using `slot`.
    pub(super) fn resume(&self, slot: u8) -> u8 {
        let mut state = self.state();
        state.last = state.last.max(slot);
        if state.leased.contains(&slot) { state.fresh().unwrap_or(slot) } else { slot }
    }

    /// Keeps direct edits and drafts below these slots.
    pub(super) fn reserve(&self, lanes: impl Iterator<Item = u8>) {
        self.state().lanes_from = lanes.min();
    }

    pub(super) fn is_lane(&self, slot: u8) -> bool {
        self.state().is_lane(slot)
    }

    /// Returns the highest slot ever used.
    pub(super) fn last(&self) -> u8 {
        self.state().last
    }

    /// Allocates a new actor slot for direct edits, or returns the last slot if none is free.
    /// Called when log entries are invalidated or restored, after which it is unclear which changes
    /// the older slots contain.
    pub(super) fn renew(&self) -> u8 {
        let mut state = self.state();
        let fresh = state.fresh().unwrap_or(state.last);
        state.first = fresh;
        fresh
    }

    /// Reserves an actor slot for a draft. The slot differs from `edits` and satisfies `fits`.
    /// Returns `None` if there is none left.
    pub(super) fn lease(&self, edits: u8, fits: impl Fn(u8) -> bool) -> Option<Lease> {
        let mut state = self.state();
        state.last = state.last.max(edits);
        let is_free = |state: &State, slot: u8| slot != edits && !state.leased.contains(&slot);
        let mut known = state.first..=state.last;
        let mut slot = known.find(|slot| is_free(&state, *slot) && fits(*slot));
        while slot.is_none() {
            slot = Some(state.fresh()?).filter(|slot| fits(*slot));
        }
        let slot = slot?;
        state.leased.insert(slot);
        Some(Lease { slots: self.clone(), slot })
    }
}

impl State {
    fn is_lane(&self, slot: u8) -> bool {
        self.lanes_from.is_some_and(|lowest| slot >= lowest)
    }

    /// Allocates a slot above all used ones.
    fn fresh(&mut self) -> Option<u8> {
        self.last = self.last.checked_add(1).filter(|slot| !self.is_lane(*slot))?;
        Some(self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_slot_is_written_in_twice_at_once() {
        let slots = ActorSlots::default();
        assert_eq!(slots.resume(1), 1);
        let (one, other) = (slots.lease(1, |_| true).unwrap(), slots.lease(1, |_| true).unwrap());
        assert_eq!((one.slot, other.slot), (0, 2));
        assert_eq!(slots.lease(1, |slot| slot > 3).unwrap().slot, 4, "the others don't fit");
        drop(one);
        let again = slots.lease(1, |_| true).unwrap();
        assert_eq!(again.slot, 0);
        // A reopened document resumes in the highest written slot, unless that is leased.
        assert_eq!(slots.resume(2), 5);
        assert_eq!(slots.last(), 5);
        drop(other);
        assert_eq!(slots.resume(2), 2);
    }

    #[test]
    fn what_is_not_certain_any_more_is_not_gone_on_with() {
        let slots = ActorSlots::default();
        drop(slots.lease(0, |_| true).unwrap());
        assert_eq!(slots.renew(), 2);
        assert_eq!(slots.lease(2, |_| true).unwrap().slot, 3);
    }

    #[test]
    fn there_are_so_many_slots() {
        let slots = ActorSlots::default();
        let is_last = |slot| slot == 255;
        let last = slots.lease(0, is_last).unwrap();
        assert!(slots.lease(0, is_last).is_none());
        drop(last);
        assert_eq!(slots.lease(0, is_last).unwrap().slot, 255);
        assert_eq!(slots.renew(), 255);
    }
}
