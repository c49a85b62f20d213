//! The account of a node's stored files, which decides what fits and what is deleted.
//!
//! 1. A file counts in full from before its first byte is written.
//! 2. Room is made by evicting files that are neither kept nor in use, least recently used first.
//!    If that wouldn't be enough, nothing is evicted.
//! 3. A file without a name is deleted, unless it was used since the names were read: its name may
//!    have been written meanwhile.
//! 4. A replica that has lost entries may lack a name that its peers still have. So a kept file
//!    whose name wasn't seen in this run stays until the replica is as long as it was then.

use std::collections::BTreeMap;

use aether_core::{BlobId, PublicKey};

use super::Holding;
use crate::log::proto::id::SpaceId;

/// The allocation unit of file systems. It also bounds the number of files within a quota.
const BLOCK: u64 = 4096;
/// Larger quotas are cut to this, so that sums don't overflow.
const MAX_QUOTA: u64 = 1 << 60;

/// Returns the bytes that a file of this size counts as.
pub(crate) fn charge(size: u64) -> u64 {
    size.clamp(1, MAX_QUOTA + 1).next_multiple_of(BLOCK)
}

/// A file that is stored, or is being fetched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) size: u64,
    pub(crate) is_complete: bool,
    /// If the file must not be evicted: the replica's last position when that was decided.
    pub(crate) kept_since: Option<u64>,
    /// Whether a name referred to the file at some time in this run.
    pub(crate) was_named: bool,
    users: u32,
    last_used: u64,
}

impl File {
    pub(crate) const fn is_in_use(&self) -> bool {
        self.users > 0
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) used: u64,
    /// The part of `used` that can't be evicted.
    pub(crate) fixed: u64,
}

impl Usage {
    fn of(file: &File) -> Self {
        let used = charge(file.size);
        Self { used, fixed: if file.kept_since.is_some() || file.is_in_use() { used } else { 0 } }
    }

    const fn replace(&mut self, before: Self, after: Self) {
        self.used = self.used - before.used + after.used;
        self.fixed = self.fixed - before.fixed + after.fixed;
    }
}

#[derive(Debug, Default)]
struct Account {
    files: BTreeMap<BlobId, File>,
    usage: Usage,
}

/// A quota that has no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Full {
    /// The name of the setting.
    pub(crate) setting: &'static str,
    pub(crate) quota: u64,
    pub(crate) fixed: u64,
}

/// Whether to delete a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Delete,
    /// Let it stay until its room is needed.
    Release,
    LookAgain,
    Leave,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    quota: u64,
    space_quota: u64,
    person_quota: u64,
    /// The person for whom each space is kept, on a keeper.
    persons: BTreeMap<SpaceId, PublicKey>,
    spaces: BTreeMap<SpaceId, Account>,
    total: Usage,
    /// Counts the uses of files.
    clock: u64,
    /// Counts the complete files that were removed, and the files that ceased to be kept.
    freed: u64,
}

impl Ledger {
    pub(crate) fn new(quota: u64, space_quota: u64) -> Self {
        Self {
            quota: quota.min(MAX_QUOTA),
            space_quota: space_quota.min(MAX_QUOTA),
            person_quota: MAX_QUOTA,
            persons: BTreeMap::new(),
            spaces: BTreeMap::new(),
            total: Usage::default(),
            clock: 0,
            freed: 0,
        }
    }

    /// Limits the kept files of all spaces that are [charged](Self::charge_to) to one person.
    pub(crate) fn with_person_quota(self, quota: u64) -> Self {
        Self { person_quota: quota.min(MAX_QUOTA), ..self }
    }

    pub(crate) fn charge_to(&mut self, space: SpaceId, person: Option<PublicKey>) {
        match person {
            Some(person) => self.persons.insert(space, person),
            None => self.persons.remove(&space),
        };
    }

    pub(crate) const fn clock(&self) -> u64 {
        self.clock
    }

    pub(crate) const fn freed(&self) -> u64 {
        self.freed
    }

    pub(crate) fn usage(&self, space: SpaceId) -> Usage {
        self.spaces.get(&space).map(|account| account.usage).unwrap_or_default()
    }

    pub(crate) fn ids(&self, space: SpaceId) -> impl Iterator<Item = BlobId> {
        self.spaces.get(&space).into_iter().flat_map(|account| account.files.keys().copied())
    }

    pub(crate) fn file(&self, space: SpaceId, id: BlobId) -> Option<File> {
        self.spaces.get(&space)?.files.get(&id).copied()
    }

    pub(crate) fn holding(&self, space: SpaceId, id: BlobId, size: u64) -> Holding {
        match self.file(space, id).filter(|file| file.is_complete && file.size == size) {
            None => Holding::Missing,
            Some(File { kept_since: None, .. }) => Holding::Cached,
            Some(_) => Holding::Kept,
        }
    }

    /// Adds, replaces or removes a file.
    pub(crate) fn set(&mut self, space: SpaceId, id: BlobId, file: Option<File>) {
        let files = &mut self.spaces.entry(space).or_default().files;
        let before = match file {
            Some(file) => files.insert(id, file),
            None => files.remove(&id),
        };
        self.freed += u64::from(file.is_none() && before.is_some_and(|file| file.is_complete));
        let is_kept = |file: Option<File>| file.is_some_and(|file| file.kept_since.is_some());
        self.freed += u64::from(is_kept(before) && !is_kept(file));
        let usage = |file: Option<File>| file.as_ref().map(Usage::of).unwrap_or_default();
        self.count(space, usage(before), usage(file));
    }

    /// Changes a file, if it is there.
    pub(crate) fn update(&mut self, space: SpaceId, id: BlobId, change: impl FnOnce(&mut File)) {
        if let Some(mut file) = self.file(space, id) {
            change(&mut file);
            self.set(space, id, Some(file));
        }
    }

    /// Changes the bytes that are reserved for an upload, whose id isn't known yet.
    pub(crate) fn reserve(&mut self, space: SpaceId, before: u64, after: u64) {
        let usage = |bytes| Usage { used: bytes, fixed: bytes };
        self.count(space, usage(before), usage(after));
    }

    fn count(&mut self, space: SpaceId, before: Usage, after: Usage) {
        self.total.replace(before, after);
        let account = self.spaces.entry(space).or_default();
        account.usage.replace(before, after);
        if account.usage.used == 0 {
            self.spaces.remove(&space);
        }
    }

    /// Returns the further bytes that a file needs, if it has the given size.
    pub(crate) fn needed(&self, space: SpaceId, id: BlobId, size: u64) -> u64 {
        match self.file(space, id) {
            None => charge(size),
            Some(file) if file.is_complete => 0,
            Some(file) => charge(size).saturating_sub(charge(file.size)),
        }
    }

    /// Starts a use of a file. There must be room for what it [needs](Self::needed).
    pub(crate) fn acquire(&mut self, space: SpaceId, id: BlobId, size: u64) {
        let mut file = self.file(space, id).unwrap_or_default();
        file.users += 1;
        if !file.is_complete {
            file.size = file.size.max(size);
        }
        self.set(space, id, Some(file));
    }

    /// Ends a use of a file.
    pub(crate) fn release(&mut self, space: SpaceId, id: BlobId) {
        self.clock += 1;
        let now = self.clock;
        self.update(space, id, |file| {
            file.users = file.users.saturating_sub(1);
            file.last_used = now;
        });
    }

    /// Records what the disk has of a file: its size if any part is there, and whether all is.
    pub(crate) fn found(&mut self, space: SpaceId, id: BlobId, size: Option<u64>, is_whole: bool) {
        let Some(mut file) = self.file(space, id) else { return };
        file.is_complete = is_whole;
        if is_whole || !file.is_in_use() {
            file.size = size.unwrap_or(0);
        }
        let stays = size.is_some() || file.is_in_use() || file.kept_since.is_some();
        self.set(space, id, stays.then_some(file));
    }

    fn quotas(&self, space: SpaceId) -> impl Iterator<Item = Full> {
        let fixed = self.usage(space).fixed;
        let of_space = Full { setting: "space_quota", quota: self.space_quota, fixed };
        let person = self.persons.get(&space).filter(|_| self.person_quota < MAX_QUOTA);
        let of_person = person.map(|person| {
            let spaces = self.persons.iter().filter(|(_, of)| *of == person);
            let fixed = spaces.map(|(space, _)| self.usage(*space).fixed).sum();
            Full { setting: "person_quota", quota: self.person_quota, fixed }
        });
        let of_node = Full { setting: "quota", quota: self.quota, fixed: self.total.fixed };
        [of_node, of_space].into_iter().chain(of_person)
    }

    /// Checks that `needed` more bytes fit, after evictions if necessary.
    pub(crate) fn check_room(&self, space: SpaceId, needed: u64) -> Result<(), Full> {
        let is_exceeded = |full: &Full| needed > full.quota.saturating_sub(full.fixed);
        self.quotas(space).find(is_exceeded).map_or(Ok(()), Err)
    }

    /// Returns a quota of which more than three quarters can't be evicted.
    pub(crate) fn nearly_full(&self, space: SpaceId) -> Option<Full> {
        let has_files = self.spaces.contains_key(&space);
        self.quotas(space).find(|full| has_files && full.fixed > full.quota / 4 * 3)
    }

    /// Returns the next file to evict for `needed` more bytes, or `None` if they fit.
    pub(crate) fn victim(
        &self,
        space: SpaceId,
        needed: u64,
    ) -> Result<Option<(SpaceId, BlobId)>, Full> {
        self.check_room(space, needed)?;
        let among = if needed > self.space_quota.saturating_sub(self.usage(space).used) {
            self.spaces.range(space..=space)
        } else if needed > self.quota.saturating_sub(self.total.used) {
            self.spaces.range::<SpaceId, _>(..)
        } else {
            return Ok(None);
        };
        let cached = among.flat_map(|(space, account)| {
            let files = account.files.iter().filter(|(_, file)| Usage::of(file).fixed == 0);
            files.map(move |(id, file)| (file.last_used, *space, *id))
        });
        Ok(cached.min().map(|(_, space, id)| (space, id)))
    }

    /// Judges a file that had no name at the replica's `position`. `read_at` is the
    /// [clock](Self::clock) from before the names were read.
    pub(crate) fn judge(&self, space: SpaceId, id: BlobId, read_at: u64, position: u64) -> Verdict {
        match self.file(space, id) {
            None => Verdict::Leave,
            Some(file) if file.is_in_use() || file.last_used > read_at => Verdict::LookAgain,
            Some(file) if !file.was_named && file.kept_since > Some(position) => Verdict::Leave,
            Some(_) => Verdict::Delete,
        }
    }

    /// Like [`judge`](Self::judge), for a file that is to stay in case its deletion is revoked.
    pub(crate) fn judge_deleted(
        &self,
        space: SpaceId,
        id: BlobId,
        read_at: u64,
        position: u64,
    ) -> Verdict {
        match (self.judge(space, id, read_at, position), self.file(space, id)) {
            (Verdict::Delete, Some(File { kept_since: None, .. })) => Verdict::Leave,
            (Verdict::Delete, _) => Verdict::Release,
            (verdict, _) => verdict,
        }
    }
}

#[cfg(test)]
mod tests;
