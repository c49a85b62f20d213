//! Keeping what a user has added, which may be the only copy.

use aether_core::BlobId;

use super::{
    Added, BlobStatus, BlobStore, PinScope,
    error::{AddError, FileError, PinError, RemoveError},
};

/// The name of the pin that [`Blobs`](crate::Blobs) sets on all that is added through it.
pub const ADDED_PIN: &str = "added";

impl BlobStore {
    /// Runs an add, and pins its content. The add fails instead of using the disk's
    /// [reserve](super::Options::reserve), since no eviction would win that back.
    pub(crate) fn keep(
        &self,
        add: impl FnOnce(&Self) -> Result<Added, AddError>,
    ) -> Result<Added, AddError> {
        let added = add(&Self { spares_reserve: true, ..self.clone() })?;
        let scope = if added.is_collection() { PinScope::Collection } else { PinScope::Blob };
        if self.inner.index().pin_of(&added.id(), ADDED_PIN) < Some(scope) {
            self.pin(added.id(), ADDED_PIN, scope).map_err(|error| self.file_error(error))?;
        }
        Ok(added)
    }

    /// Checks that `needed` more bytes leave the disk's reserve free, if this handle spares it.
    pub(crate) fn check_reserve(&self, needed: u64) -> Result<(), FileError> {
        if !self.spares_reserve {
            return Ok(());
        }
        self.inner.index().check_reserve(needed, &self.inner.folder)
    }

    /// Removes a blob together with the pin that its add has set. If that fails, both stay.
    pub(crate) fn remove_kept(&self, id: &BlobId) -> Result<(), RemoveError> {
        let scope = self.inner.index().pin_of(id, ADDED_PIN);
        let Some(scope) = scope else { return self.remove(id) };
        self.unpin(id, ADDED_PIN).map_err(|error| self.file_error(error))?;
        let removed = self.remove(id);
        if removed.is_err() && self.status(id) != BlobStatus::Absent {
            self.pin(*id, ADDED_PIN, scope).map_err(|error| self.file_error(error))?;
        }
        removed
    }

    fn file_error(&self, error: PinError) -> FileError {
        match error {
            PinError::File(error) => error,
            error => FileError::at(self.inner.folder.pins())(std::io::Error::other(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blobs::Options;

    #[test]
    fn an_add_leaves_the_disks_reserve_free() {
        let store = BlobStore::temporary(Options { reserve: u64::MAX, ..Options::default() });
        let store = store.unwrap();
        let error = store.keep(|store| store.add_bytes(b"mine")).unwrap_err();
        assert!(error.to_string().contains("the disk is full"), "{error}");
        assert_eq!((store.used(), store.pins()), (0, vec![]));
        store.add_bytes(b"a snapshot").unwrap();
    }
}
