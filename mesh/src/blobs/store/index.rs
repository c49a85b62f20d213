//! The store's in-memory index: each blob's reference count, pins and disk usage.
//!
//! A single, briefly held lock protects the index. The only file system calls made under it are
//! renames, so that an evicted blob leaves the folder and the index together.

use std::{
    collections::BTreeMap,
    io, mem,
    sync::{Arc, MutexGuard, PoisonError},
};

use aether_core::BlobId;

use super::{
    Inner, PinScope,
    blob::Blob,
    error::{AddError, FileError, QuotaExceeded, WriteError},
    folder::{Folder, TrashedFile},
    policy::Policy,
};

/// The approximate allocation unit of file systems, in bytes.
const BLOCK: u64 = 4096;

/// The largest quota: effectively unlimited, but low enough that sums don't overflow.
pub(super) const MAX_QUOTA: u64 = 1 << 61;

pub(super) const fn on_disk(len: u64) -> u64 {
    len.next_multiple_of(BLOCK)
}

#[derive(Debug)]
struct Slot {
    blob: Arc<Blob>,
    charge: u64,
    users: u32,
    /// Whether the blob is pinned, directly or through a collection.
    pinned: bool,
}

impl Slot {
    fn is_protected(&self) -> bool {
        self.pinned || self.users > 0
    }
}

#[derive(Debug)]
pub(super) struct Index {
    slots: BTreeMap<BlobId, Slot>,
    policy: Box<dyn Policy>,
    quota: u64,
    /// Bytes to leave free on the disk.
    reserve: u64,
    /// The disk usage of all blobs, plus all reservations.
    used: u64,
    /// The part of `used` that can't be evicted.
    kept: u64,
    pins: BTreeMap<BlobId, BTreeMap<String, PinScope>>,
    /// The children of each pinned collection, ascending.
    children: BTreeMap<BlobId, Vec<BlobId>>,
    /// The number of pinned collections containing each blob.
    parents: BTreeMap<BlobId, u32>,
}

/// An error reserving disk space.
pub(super) enum ReserveError {
    Quota(QuotaExceeded),
    File(FileError),
}

impl From<ReserveError> for AddError {
    fn from(error: ReserveError) -> Self {
        match error {
            ReserveError::Quota(error) => error.into(),
            ReserveError::File(error) => error.into(),
        }
    }
}

impl From<ReserveError> for WriteError {
    fn from(error: ReserveError) -> Self {
        match error {
            ReserveError::Quota(error) => error.into(),
            ReserveError::File(error) => error.into(),
        }
    }
}

impl Index {
    pub(super) fn new(policy: Box<dyn Policy>, quota: u64, reserve: u64) -> Self {
        Self {
            slots: BTreeMap::new(),
            policy,
            quota,
            reserve,
            used: 0,
            kept: 0,
            pins: BTreeMap::new(),
            children: BTreeMap::new(),
            parents: BTreeMap::new(),
        }
    }

    pub(super) fn used(&self) -> u64 {
        self.used
    }

    pub(super) fn quota(&self) -> u64 {
        self.quota
    }

    pub(super) fn kept(&self) -> u64 {
        self.kept
    }

    pub(super) fn blobs(&self) -> impl Iterator<Item = (&Arc<Blob>, bool, u64)> {
        self.slots.values().map(|slot| (&slot.blob, slot.pinned, slot.charge))
    }

    pub(super) fn blob(&self, id: &BlobId) -> Option<&Arc<Blob>> {
        self.slots.get(id).map(|slot| &slot.blob)
    }

    pub(super) fn insert(&mut self, blob: Arc<Blob>, charge: u64, users: u32) {
        let pinned = self.is_pinned(&blob.id);
        let slot = Slot { charge, users, pinned, blob };
        self.policy.insert(slot.blob.id, charge, slot.is_protected());
        self.used += charge;
        self.kept += if slot.is_protected() { charge } else { 0 };
        let before = self.slots.insert(slot.blob.id, slot);
        assert!(before.is_none(), "a blob must not be indexed twice");
    }

    /// Signals that all blobs found on opening have been inserted.
    pub(super) fn loaded(&mut self) {
        self.policy.loaded();
    }

    /// Modifies a slot and updates the totals.
    fn update(&mut self, id: &BlobId, change: impl FnOnce(&mut Slot)) {
        let Some(slot) = self.slots.get_mut(id) else { return };
        let (charge, was_protected) = (slot.charge, slot.is_protected());
        change(slot);
        self.used = self.used - charge + slot.charge;
        self.kept -= if was_protected { charge } else { 0 };
        self.kept += if slot.is_protected() { slot.charge } else { 0 };
        if slot.is_protected() != was_protected {
            self.policy.keep(*id, slot.charge, slot.is_protected());
        }
        if slot.charge != charge {
            self.policy.resize(id, slot.charge);
        }
    }

    fn remove_slot(&mut self, id: &BlobId) -> Option<Slot> {
        let slot = self.slots.remove(id)?;
        self.policy.remove(id);
        self.used -= slot.charge;
        self.kept -= if slot.is_protected() { slot.charge } else { 0 };
        Some(slot)
    }

    /// Increments the blob's reference count. The blob isn't evicted until
    /// [`release`](Self::release).
    pub(super) fn acquire(&mut self, id: &BlobId) -> Option<Arc<Blob>> {
        let blob = self.slots.get(id)?.blob.clone();
        self.policy.touch(id);
        self.update(id, |slot| slot.users += 1);
        Some(blob)
    }

    /// Decrements the blob's reference count. Returns what is left of it, and the files to delete
    /// if the blob has no data.
    pub(super) fn release(&mut self, id: &BlobId, folder: &Folder) -> (u32, Vec<TrashedFile>) {
        self.update(id, |slot| slot.users -= 1);
        let Some(slot) = self.slots.get(id) else { return (0, Vec::new()) };
        if slot.users > 0 || slot.charge > 0 {
            return (slot.users, Vec::new());
        }
        self.remove_slot(id);
        (
            0,
            folder.trash_all(id).unwrap_or_else(|error| {
                tracing::warn!(
                    %error,
                    blob = %id,
                    "failed to delete the files of an abandoned blob"
                );
                Vec::new()
            }),
        )
    }

    /// Sets a blob's disk usage. Any increase is taken out of the remaining reserved bytes, `left`,
    /// as far as they suffice.
    pub(super) fn set_charge(&mut self, id: &BlobId, charge: u64, left: &mut u64) {
        let before = self.slots.get(id).map_or(charge, |slot| slot.charge);
        let reserved = charge.saturating_sub(before).min(*left);
        *left -= reserved;
        self.unreserve(reserved);
        self.update(id, |slot| slot.charge = charge);
    }

    /// Reserves space for a blob being written, evicting other blobs if necessary. Evicts nothing
    /// if the quota would be exceeded anyway. A full disk is not an error here: the write fails
    /// later.
    pub(super) fn reserve(
        &mut self,
        needed: u64,
        folder: &Folder,
    ) -> Result<Vec<TrashedFile>, ReserveError> {
        let pinned = self.kept;
        if needed > self.quota.saturating_sub(pinned) {
            let quota = self.quota;
            return Err(ReserveError::Quota(QuotaExceeded { needed, quota, pinned }));
        }
        let spare = folder.free_space().saturating_sub(self.reserve);
        let capacity = self.quota.min(self.used.saturating_add(spare));
        let trash =
            self.shrink(capacity.saturating_sub(needed), folder).map_err(ReserveError::File)?;
        self.used += needed;
        self.kept += needed;
        Ok(trash)
    }

    /// Checks that eviction can make room for `needed` bytes beside the disk's reserve.
    pub(super) fn check_reserve(&self, needed: u64, folder: &Folder) -> Result<(), FileError> {
        let room = folder.free_space().saturating_add(self.used - self.kept);
        if room.saturating_sub(needed) >= self.reserve {
            return Ok(());
        }
        let why =
            format!("its last {} MiB are reserved for the node's database", self.reserve >> 20);
        let source = io::Error::new(io::ErrorKind::StorageFull, why);
        Err(FileError { path: folder.path().to_owned(), source })
    }

    pub(super) fn unreserve(&mut self, reserved: u64) {
        self.used -= reserved;
        self.kept -= reserved;
    }

    /// Evicts until at most `target` bytes are used, or nothing evictable is left.
    pub(super) fn shrink(
        &mut self,
        target: u64,
        folder: &Folder,
    ) -> Result<Vec<TrashedFile>, FileError> {
        let mut trash = Vec::new();
        while self.used > target {
            let Some(id) = self.policy.victim() else { break };
            let Some(charge) = self.slots.get(&id).map(|slot| slot.charge) else { continue };
            match folder.trash_all(&id) {
                Ok(files) => trash.extend(files),
                Err(source) => {
                    self.policy.insert(id, charge, false);
                    return Err(FileError { path: folder.path().to_owned(), source });
                }
            }
            tracing::debug!(blob = %id, bytes = charge, "evicted");
            self.remove_slot(&id);
        }
        Ok(trash)
    }

    /// Checks that a blob that uses `charge` bytes on disk would fit alongside the blobs that can't
    /// be evicted.
    pub(super) fn check_fits(&self, id: &BlobId, charge: u64) -> Result<(), QuotaExceeded> {
        let own =
            self.slots.get(id).filter(|slot| slot.is_protected()).map_or(0, |slot| slot.charge);
        let (pinned, quota) = (self.kept - own, self.quota);
        if charge > quota.saturating_sub(pinned) {
            return Err(QuotaExceeded { needed: charge, quota, pinned });
        }
        Ok(())
    }

    /// Returns a blob's reference count and whether it is pinned. A blob that is referenced or
    /// pinned can't be removed.
    pub(super) fn usage(&self, id: &BlobId) -> Option<(u32, bool)> {
        self.slots.get(id).map(|slot| (slot.users, slot.pinned))
    }

    /// Removes a blob that isn't in use.
    pub(super) fn remove(&mut self, id: &BlobId) {
        self.remove_slot(id);
    }

    fn is_pinned(&self, id: &BlobId) -> bool {
        self.pins.contains_key(id) || self.parents.contains_key(id)
    }

    fn refresh(&mut self, id: &BlobId) {
        let pinned = self.is_pinned(id);
        self.update(id, |slot| slot.pinned = pinned);
    }

    /// Sets a pin and returns its previous scope.
    pub(super) fn pin(&mut self, id: BlobId, name: String, reach: PinScope) -> Option<PinScope> {
        let before = self.pins.entry(id).or_default().insert(name, reach);
        self.refresh(&id);
        self.drop_children_unless_needed(&id);
        before
    }

    /// Removes a pin and returns its scope, if it existed.
    pub(super) fn unpin(&mut self, id: &BlobId, name: &str) -> Option<PinScope> {
        let names = self.pins.get_mut(id)?;
        let reach = names.remove(name)?;
        if names.is_empty() {
            self.pins.remove(id);
        }
        self.refresh(id);
        self.drop_children_unless_needed(id);
        Some(reach)
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = (&BlobId, &String, PinScope)> {
        let pins = self.pins.iter();
        pins.flat_map(|(id, names)| names.iter().map(move |(name, reach)| (id, name, *reach)))
    }

    pub(super) fn pin_of(&self, id: &BlobId, name: &str) -> Option<PinScope> {
        self.pins.get(id)?.get(name).copied()
    }

    /// Whether a pin with one of these names holds the blob, or a collection that lists it.
    pub(super) fn is_held_by(&self, id: &BlobId, names: &[String]) -> bool {
        let has_pin = |id, least| names.iter().any(|name| self.pin_of(id, name) >= Some(least));
        let mut collections = self.children.iter();
        has_pin(id, PinScope::Blob)
            || self.parents.contains_key(id)
                && collections.any(|(parent, children)| {
                    has_pin(parent, PinScope::Collection) && children.binary_search(id).is_ok()
                })
    }

    /// Whether any pin covers this collection's children.
    fn pins_children(&self, id: &BlobId) -> bool {
        let names = self.pins.get(id);
        names.is_some_and(|names| names.values().any(|reach| *reach == PinScope::Collection))
    }

    /// Whether a pinned collection's children have yet to be registered.
    pub(super) fn needs_children(&self, id: &BlobId) -> bool {
        self.pins_children(id) && !self.children.contains_key(id)
    }

    pub(super) fn set_children(&mut self, id: BlobId, mut children: Vec<BlobId>) {
        if !self.needs_children(&id) {
            return;
        }
        children.sort_unstable();
        for child in &children {
            *self.parents.entry(*child).or_default() += 1;
            self.refresh(child);
        }
        self.children.insert(id, children);
    }

    fn drop_children_unless_needed(&mut self, id: &BlobId) {
        if self.pins_children(id) {
            return;
        }
        for child in self.children.remove(id).unwrap_or_default() {
            if let Some(count) = self.parents.get_mut(&child) {
                *count -= 1;
                if *count == 0 {
                    self.parents.remove(&child);
                }
            }
            self.refresh(&child);
        }
    }
}

impl Inner {
    pub(super) fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Disk space reserved for a blob being written, released on drop.
#[derive(Debug)]
pub(super) struct Reservation {
    store: Arc<Inner>,
    left: u64,
}

impl Reservation {
    pub(super) fn new(store: Arc<Inner>) -> Self {
        Self { store, left: 0 }
    }

    pub(super) fn remaining(&self) -> u64 {
        self.left
    }

    pub(super) fn grow(&mut self, by: u64) -> Result<(), ReserveError> {
        let trash = self.store.index().reserve(by, &self.store.folder)?;
        self.left += by;
        // Deleting files may be slow, so it happens outside the lock.
        drop(trash);
        Ok(())
    }

    /// Sets a blob's disk usage, deducting any growth from this reservation.
    pub(super) fn commit(&mut self, id: &BlobId, charge: u64) {
        self.store.index().set_charge(id, charge, &mut self.left);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.store.index().unreserve(mem::take(&mut self.left));
    }
}
