//! Pins: named references that protect blobs from eviction and removal.
//!
//! Each pin is a separate file, so setting a pin is atomic, takes constant time, and is visible
//! with `ls`. The caller chooses the name, such as an application's name or a user's label. Pinning
//! is idempotent for one name, so it can be repeated after a crash. The blob is retained until its
//! last pin is removed.
//!
//! A pin may cover a collection's content: all blobs it lists are then retained too, once the
//! collection itself is complete. The list is read again when the store is opened.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::PathBuf,
    sync::PoisonError,
};

use aether_core::BlobId;
use aether_store::files::sync_dir;

use super::{
    BlobStore, Collection,
    blob::BlobGuard,
    error::{FileError, PinError},
    folder::Folder,
    read::Reader,
};

/// The set of blobs that a pin protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(alias = "Reach")]
pub enum PinScope {
    /// The blob alone.
    Blob,
    /// The blob, which is a [`Collection`], and all blobs in it.
    Collection,
}

impl PinScope {
    const fn suffix(self) -> &'static str {
        match self {
            Self::Blob => "blob",
            Self::Collection => "collection",
        }
    }
}

/// An existing pin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pin {
    /// The pinned blob.
    pub id: BlobId,
    /// The pin's name.
    pub name: String,
    /// The pin's scope.
    pub reach: PinScope,
}

fn is_name(name: &str) -> bool {
    let letter = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-');
    (1..=64).contains(&name.len()) && name.bytes().all(letter)
}

fn parse(file: &str) -> Option<Pin> {
    let mut parts = file.split('.');
    let pin = Pin {
        id: parts.next()?.parse().ok()?,
        name: parts.next().filter(|name| is_name(name))?.to_owned(),
        reach: match parts.next()? {
            "blob" => PinScope::Blob,
            "collection" => PinScope::Collection,
            _ => return None,
        },
    };
    parts.next().is_none().then_some(pin)
}

pub(super) fn path(folder: &Folder, id: &BlobId, name: &str, reach: PinScope) -> PathBuf {
    folder.pins().join(format!("{id}.{name}.{}", reach.suffix()))
}

/// Reads all pins. If a crash left two with the same name, the wider scope wins.
pub(super) fn load(folder: &Folder) -> Result<BTreeMap<(BlobId, String), PinScope>, FileError> {
    let pins = folder.pins();
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(&pins).map_err(FileError::at(pins.clone()))? {
        let entry = entry.map_err(FileError::at(pins.clone()))?;
        let Some(pin) = entry.file_name().to_str().and_then(parse) else {
            tracing::warn!(
                file = %entry.path().display(),
                "ignoring an unexpected file in the pins folder"
            );
            continue;
        };
        let reach = found.entry((pin.id, pin.name)).or_insert(pin.reach);
        *reach = pin.reach.max(*reach);
    }
    Ok(found)
}

impl BlobStore {
    /// Protects a blob from eviction and removal. The caller chooses the pin's name: 1 to 64
    /// characters from `a-z`, `0-9`, `_` and `-`. The blob needn't be stored yet. The pin is
    /// durable when this returns.
    pub fn pin(&self, id: BlobId, name: &str, reach: PinScope) -> Result<(), PinError> {
        if !is_name(name) {
            return Err(PinError::Name);
        }
        if reach == PinScope::Collection {
            self.check_collection(&id)?;
        }
        let _guard = self.inner.pinning.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.inner.index().pin_of(&id, name);
        if before == Some(reach) {
            return Ok(());
        }
        let folder = &self.inner.folder;
        let new = path(folder, &id, name, reach);
        File::create(&new).map_err(FileError::at(new))?;
        sync_dir(&folder.pins()).map_err(FileError::at(folder.pins()))?;
        self.inner.index().pin(id, name.to_owned(), reach);
        if let Some(in_use) = BlobGuard::existing(&self.inner, &id)
            && in_use.is_complete()
        {
            in_use.pin_children();
        }
        match before {
            Some(before) => self.remove_pin(&id, name, before),
            None => Ok(()),
        }
    }

    /// Removes a pin, if it exists. Durable when this returns.
    pub fn unpin(&self, id: &BlobId, name: &str) -> Result<(), PinError> {
        if !is_name(name) {
            return Err(PinError::Name);
        }
        let _guard = self.inner.pinning.lock().unwrap_or_else(PoisonError::into_inner);
        for reach in [PinScope::Collection, PinScope::Blob] {
            self.remove_pin(id, name, reach)?;
        }
        self.inner.index().unpin(id, name);
        Ok(())
    }

    fn remove_pin(&self, id: &BlobId, name: &str, reach: PinScope) -> Result<(), PinError> {
        let path = path(&self.inner.folder, id, name, reach);
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => removed.map_err(FileError::at(path))?,
        }
        let pins = self.inner.folder.pins();
        Ok(sync_dir(&pins).map_err(FileError::at(pins))?)
    }

    /// Lists all pins, in ascending order of id and name.
    pub fn pins(&self) -> Vec<Pin> {
        let index = self.inner.index();
        let pin = |(id, name, reach): (&BlobId, &String, PinScope)| Pin {
            id: *id,
            name: name.clone(),
            reach,
        };
        index.pins().map(pin).collect()
    }

    /// Whether a pin with one of these names holds the blob, or a collection that lists it.
    pub(crate) fn is_held_by(&self, id: &BlobId, names: &[String]) -> bool {
        self.inner.index().is_held_by(id, names)
    }

    /// Checks that the blob is a collection, if it is already complete.
    fn check_collection(&self, id: &BlobId) -> Result<(), PinError> {
        let in_use = BlobGuard::existing(&self.inner, id).filter(BlobGuard::is_complete);
        let Some(in_use) = in_use else { return Ok(()) };
        let bytes = Reader::new(in_use)?.read_up_to(Collection::MAX_ENCODED)?;
        Collection::decode(&bytes).map_err(PinError::NotACollection)?;
        Ok(())
    }
}
