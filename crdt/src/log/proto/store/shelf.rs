//! The shelf: other authors' entries that an admin's removal has revoked.
//!
//! Such a removal lapses if an owner removes that admin without having seen it. The entries are
//! then valid again, and entries that cite them can't be sent without them. Their author may never
//! come back, so every replica that had them keeps them.

use super::{
    EntryStore, documents, keyring, layout,
    revocation::{pack, unpack},
};
use crate::log::proto::{
    entry::{Collection, Entry},
    id::{EntryId, FeedId},
    rows::{Rows, Table, prefix_end, scan_prefix},
};

/// The shelf's rows.
pub(crate) struct Shelf<'a, R> {
    rows: &'a mut R,
}

impl<R: Rows> EntryStore<R> {
    pub(crate) const fn shelf(&mut self) -> Shelf<'_, R> {
        Shelf { rows: &mut self.rows }
    }
}

impl<R: Rows> Shelf<'_, R> {
    pub(crate) fn put(&mut self, entry: &Entry) -> Result<(), R::Error> {
        self.rows.put(layout::shelved(&entry.header().id()), pack(entry))
    }

    /// Returns the feeds with shelved entries. Reads one entry of each.
    pub(crate) fn feeds(&self) -> Result<Vec<FeedId>, R::Error> {
        let mut feeds = Vec::new();
        let mut from = Table::Shelved.prefix().to_vec();
        while let Some(row) = self.rows.scan(&from, Some(&Table::Shelved.end())).next() {
            let feed = layout::read_staged(&row?.0).feed;
            from = prefix_end(&layout::shelved_of(&feed)).expect("the first byte is below 255");
            feeds.push(feed);
        }
        Ok(feeds)
    }

    /// Returns a feed's shelved entries, parents before children.
    pub(crate) fn entries(&self, feed: &FeedId) -> Result<Vec<EntryId>, R::Error> {
        let rows = scan_prefix(self.rows, &layout::shelved_of(feed));
        rows.map(|row| Ok(layout::read_staged(&row?.0))).collect()
    }

    /// Takes an entry off the shelf.
    pub(crate) fn take(&mut self, id: &EntryId) -> Result<Option<Entry>, R::Error> {
        let row = layout::shelved(id);
        let entry = self.rows.get(&row)?.map(|value| unpack(&value));
        self.rows.delete(&row)?;
        Ok(entry)
    }

    /// Deletes the shelved entries that change a deleted document.
    pub(super) fn forget(&mut self, document: &Collection) -> Result<(), R::Error> {
        let mut found = Vec::new();
        for row in scan_prefix(self.rows, &Table::Shelved.prefix()) {
            let (row, value) = row?;
            let entry = keyring::opened(self.rows, unpack(&value))?;
            if documents::of(&entry).any(|changed| changed == document) {
                found.push(row);
            }
        }
        found.iter().try_for_each(|row| self.rows.delete(row))
    }
}
