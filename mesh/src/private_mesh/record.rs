//! A data folder's record of its mesh: the file `mesh.record`, a CBOR map.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use aether_core::wire::{from_cbor, to_cbor};
use aether_store::files::{self, Readers};
use minicbor::{Decode, Encode, bytes::ByteVec};

use super::{SecretError, secret_file::file_error};

const VERSION: u8 = 1;

#[derive(Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Record {
    #[n(0)]
    pub(super) version: u8,
    #[n(1)]
    pub(super) name: String,
    #[n(2)]
    pub(super) is_open: bool,
    /// The secret, if the settings have given it.
    #[n(3)]
    pub(super) given: Option<String>,
    /// The one that they gave before.
    #[n(4)]
    pub(super) previous: Option<String>,
    /// The ids of the peers that are members by their keys.
    #[n(5)]
    pub(super) kept: Vec<ByteVec>,
    /// The secret's file, if the settings have named one.
    #[n(6)]
    pub(super) file: Option<String>,
}

fn path(data: &Path) -> PathBuf {
    data.join("mesh.record")
}

impl Record {
    /// Returns the record of a private mesh whose secret is in a file.
    pub(super) fn private(name: &str) -> Self {
        Self {
            version: VERSION,
            name: name.to_owned(),
            is_open: false,
            given: None,
            previous: None,
            kept: Vec::new(),
            file: None,
        }
    }

    /// Returns `None` for a new folder, and for one of a release before 0.2.0.
    pub(super) fn load(data: &Path) -> Result<Option<Self>, SecretError> {
        let path = path(data);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|source| file_error(&path, source))?,
        };
        let record = from_cbor::<Self>(&bytes).ok().filter(|record| record.version == VERSION);
        record.map(Some).ok_or(SecretError::Record { path })
    }

    pub(super) fn save(&self, data: &Path) -> Result<(), SecretError> {
        let path = path(data);
        files::create_private_dir(data)
            .and_then(|()| files::replace(&path, &to_cbor(self), Readers::Owner))
            .map_err(|source| file_error(&path, source))
    }
}
