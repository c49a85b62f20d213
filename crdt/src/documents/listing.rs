//! Keeping a document in the [directory] of its space.

use aether_store::ReadError;

use super::{DocumentError, names, proto::hidden::HiddenEdit};
use crate::{
    log::proto::{
        directory::{self, DOCUMENTS, RECORDS, Record},
        entry::Collection,
        id::FeedId,
        map::{Change, Op},
    },
    replication::{Space, wall},
};

/// A document's place in its space. The document's task and handles share it. All methods may block
/// on the disk.
#[derive(Debug)]
pub(super) struct Listing {
    pub(super) space: Space,
    pub(super) record: Record,
    pub(super) collection: Collection,
}

impl Listing {
    /// Fails if the document is deleted.
    pub(super) fn check_present(&self) -> Result<(), DocumentError> {
        if directory::is_deleted(self.space.storage(), &self.collection)? {
            return Err(DocumentError::Deleted { name: self.record.name.clone() });
        }
        Ok(())
    }

    /// Fails if the document doesn't exist yet, but its name does with another version of its
    /// template.
    pub(super) fn check_template(&self) -> Result<(), DocumentError> {
        if !self.record.is_stored(self.space.storage())?
            && names::search(&self.space, &self.record.name)?
                .iter()
                .any(|other| self.is_akin(other))
        {
            return Err(DocumentError::OtherTemplate { name: self.record.name.clone() });
        }
        Ok(())
    }

    fn is_akin(&self, other: &Record) -> bool {
        if other.template == self.record.template {
            return false;
        }
        let Some(own) = names::template_of(&self.record) else { return false };
        match names::template_of(other) {
            Some(other) => own.is_version_of(&other),
            None => other.template.is_some_and(|hash| own.extends(&hash)),
        }
    }

    /// Checks a document that is being loaded, and warns if its name has another document too.
    pub(super) fn on_open(&self) -> Result<(), DocumentError> {
        self.check_present()?;
        let name_conflicts = match self.record.is_stored(self.space.storage())? {
            true => names::lookup(&self.space, &self.record.name)?,
            false => names::search(&self.space, &self.record.name)?,
        };
        let clashes = name_conflicts.iter().any(|other| other.collection() != self.collection);
        let mut names = self.space.document_names();
        names.set_clash(&self.record.name, clashes);
        names.in_use.insert(self.collection, self.record.clone());
        Ok(())
    }

    /// Warns of another document of this name, which may have arrived since this one was loaded.
    pub(super) fn on_first_write(&self) {
        let name_conflicts = names::lookup(&self.space, &self.record.name).unwrap_or_default();
        if name_conflicts.iter().any(|other| other.collection() != self.collection) {
            self.space.document_names().set_clash(&self.record.name, true);
        }
    }

    /// Warns of the edits that a read has found to be hidden, or ends that warning.
    pub(super) fn on_read(&self, hidden: &[HiddenEdit]) {
        self.space.document_names().set_hidden(&self.record.name, hidden);
    }

    /// Called when the document's task ends.
    pub(super) fn on_end(&self) {
        self.space.document_names().in_use.remove(&self.collection);
    }

    /// Whether an author has listed the document.
    pub(super) fn is_listed_by(&self, feed: &FeedId) -> Result<bool, ReadError> {
        let key = self.record.key();
        let listers =
            directory::listers(self.space.storage(), self.space.feeds(), &RECORDS, &key, wall())?;
        Ok(listers.contains(&feed.author))
    }

    /// Returns the collection, key and value of each row that lists the document.
    pub(super) fn rows(&self) -> Vec<(Collection, Vec<u8>, Vec<u8>)> {
        vec![
            (*RECORDS, self.record.key(), self.record.encode()),
            (*DOCUMENTS, self.record.name.clone().into_bytes(), Vec::new()),
        ]
    }

    /// Returns the operations that list the document. They replace no other author's, so that the
    /// listing outlasts the removal of either.
    pub(super) fn ops(&self) -> Vec<(Collection, Vec<u8>)> {
        // A name that is too long for a key isn't listed.
        let ops = self.rows().into_iter().filter_map(|(of, key, value)| {
            Some((of, Op::new(key, [], Change::Put(value)).ok()?.encode()))
        });
        ops.collect()
    }
}
