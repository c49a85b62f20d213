//! Which writes a space owes its members: each that a remaining member's disk is known to hold.

use std::collections::{BTreeMap, BTreeSet};

/// Something in a space, with a number that nothing else has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Key(u32),
    /// A character of the document.
    Letter(u32),
    File(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Write {
    Add(Item),
    Remove(Item),
}

impl Write {
    pub(crate) const fn item(self) -> Item {
        match self {
            Self::Add(item) | Self::Remove(item) => item,
        }
    }

    pub(crate) fn shows_in(self, items: &BTreeSet<Item>) -> bool {
        items.contains(&self.item()) == matches!(self, Self::Add(_))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Promises {
    /// The author of each write that was tried, and hasn't been given up.
    authors: BTreeMap<Write, usize>,
    /// The writes that each device has acknowledged or shown from its present disk.
    held: BTreeMap<usize, BTreeSet<Write>>,
    saved: BTreeMap<usize, BTreeSet<Write>>,
    /// The writes that a device has said to be on some other.
    handed_over: BTreeSet<Write>,
    expelled: Option<usize>,
}

impl Promises {
    pub(crate) const fn expelled(&self) -> Option<usize> {
        self.expelled
    }

    /// Notes a write, which may take effect even if it wasn't acknowledged.
    pub(crate) fn on_write(&mut self, device: usize, write: Write, is_acknowledged: bool) {
        self.give_up(Write::Add(write.item()));
        // A member that hasn't heard of the expulsion may keep this write, and nobody has to.
        if self.expelled == Some(device) {
            return;
        }
        self.authors.insert(write, device);
        if is_acknowledged {
            self.on_shown(device, write);
        }
    }

    pub(crate) fn on_shown(&mut self, device: usize, write: Write) {
        self.held.entry(device).or_default().insert(write);
    }

    pub(crate) fn on_save(&mut self, device: usize) {
        self.saved.insert(device, self.held_by(device).collect());
    }

    pub(crate) fn on_restore(&mut self, device: usize) {
        self.held.insert(device, self.saved.remove(&device).unwrap_or_default());
    }

    /// Notes that another device has this one's writes.
    pub(crate) fn on_wait(&mut self, device: usize) {
        let own = self.held_by(device).filter(|write| self.authors[write] == device);
        let own: Vec<_> = own.collect();
        self.handed_over.extend(own);
    }

    /// Gives up a device's writes, except those that one of `upholders` holds.
    pub(crate) fn on_expulsion(&mut self, device: usize, upholders: &[usize]) {
        let kept: BTreeSet<_> = upholders.iter().flat_map(|one| self.held_by(*one)).collect();
        self.authors.retain(|write, author| *author != device || kept.contains(write));
        self.expelled = Some(device);
    }

    pub(crate) fn give_up(&mut self, write: Write) {
        self.authors.remove(&write);
    }

    pub(crate) fn held_by(&self, device: usize) -> impl Iterator<Item = Write> {
        let held = self.held.get(&device).into_iter().flatten().copied();
        held.filter(|write| self.authors.contains_key(write))
    }

    /// Returns the writes that every member must show.
    pub(crate) fn owed(&self) -> BTreeSet<Write> {
        let members = self.held.keys().filter(|device| self.expelled != Some(**device));
        let handed_over = self.handed_over.iter().filter(|write| self.authors.contains_key(write));
        members.flat_map(|device| self.held_by(*device)).chain(handed_over.copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32) -> Write {
        Write::Add(Item::Key(number))
    }

    #[test]
    fn a_restore_loses_only_what_was_neither_saved_nor_passed_on() {
        let mut promises = Promises::default();
        promises.on_write(0, key(1), true);
        promises.on_save(0);
        promises.on_write(0, key(2), true);
        promises.on_wait(0);
        promises.on_write(0, key(3), true);
        promises.on_write(0, key(4), true);
        promises.on_shown(1, key(3));
        promises.on_restore(0);
        assert_eq!(promises.owed(), [1, 2, 3].map(key).into());
    }

    #[test]
    fn an_expulsion_loses_only_what_the_upholders_lack_of_that_device() {
        let mut promises = Promises::default();
        promises.on_write(2, key(1), true);
        promises.on_write(2, key(2), true);
        promises.on_write(1, key(3), true);
        promises.on_shown(0, key(1));
        promises.on_shown(1, key(2));
        promises.on_expulsion(2, &[0]);
        promises.on_write(2, key(4), true);
        assert_eq!(promises.owed(), [1, 3].map(key).into());
    }

    #[test]
    fn a_write_without_an_answer_may_go_either_way() {
        let mut promises = Promises::default();
        promises.on_write(0, key(1), false);
        for (number, is_acknowledged) in [(2, false), (3, true)] {
            promises.on_write(0, key(number), true);
            promises.on_write(0, Write::Remove(Item::Key(number)), is_acknowledged);
        }
        assert_eq!(promises.owed(), [Write::Remove(Item::Key(3))].into());
    }
}
