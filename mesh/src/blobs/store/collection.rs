//! Collections: folders as a list of named blobs.

use std::collections::BTreeMap;

use aether_core::{
    BlobId,
    wire::{Reader, WireError, Writer},
};

const MAGIC: &[u8; 17] = b"aether collection";
const VERSION: u8 = 1;

/// A file in a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The id of the file's content.
    pub id: BlobId,
    /// The size in bytes, as claimed by the collection's author. It is unverified until the content
    /// is fetched.
    pub size: u64,
}

/// A list of named blobs, such as the files of a folder. It is itself an ordinary blob:
///
/// | bytes | field |
/// |---|---|
/// | 17 | `aether collection` |
/// | 1 | version, 1 |
/// | 4 | number of entries, big endian, at most 131,072 |
/// | | for each entry, names strictly ascending by their bytes: |
/// | 2 | length of the name in bytes, big endian, 1 to 1,024 |
/// | n | name, UTF-8 |
/// | 32 | blob id |
/// | 8 | size in bytes, big endian |
///
/// A name is a relative path: components of 1 to 255 bytes, separated by `/`. No component is `.`
/// or `..` or contains a backslash or a control character (including NUL), and no name is a parent
/// folder of another. The same files therefore encode to the same bytes, and a name joined to a
/// folder can't escape it. Empty folders, permissions and timestamps are not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Collection {
    entries: BTreeMap<String, Entry>,
}

impl Collection {
    /// Maximum number of entries.
    pub const MAX_ENTRIES: usize = 1 << 17;
    /// Maximum length of a name, in bytes.
    pub const MAX_NAME: usize = 1024;
    /// Maximum length of the encoding, in bytes: 16 MiB.
    pub const MAX_ENCODED: usize = 16 << 20;

    /// Creates an empty collection.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an entry.
    pub fn insert(&mut self, name: impl Into<String>, entry: Entry) -> Result<(), CollectionError> {
        let name = name.into();
        check_name(&name)?;
        if self.entries.len() >= Self::MAX_ENTRIES {
            return Err(CollectionError::TooMany);
        }
        if self.entries.contains_key(&name) {
            return Err(CollectionError::Twice { name });
        }
        if folders(&name).any(|folder| self.entries.contains_key(folder)) || self.is_folder(&name) {
            return Err(CollectionError::Folder { name });
        }
        self.entries.insert(name, entry);
        Ok(())
    }

    /// Whether `name` is a parent folder of any entry.
    fn is_folder(&self, name: &str) -> bool {
        let prefix = format!("{name}/");
        let next = self.entries.range(prefix.clone()..).next();
        next.is_some_and(|(other, _)| other.starts_with(&prefix))
    }

    /// Iterates over names and entries, in ascending order of name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &Entry)> {
        self.entries.iter().map(|(name, entry)| (name.as_str(), entry))
    }

    /// Returns the entry for `name`.
    pub fn get(&self, name: &str) -> Option<&Entry> {
        self.entries.get(name)
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the collection has no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Encodes the collection in the format described above.
    pub fn encode(&self) -> Result<Vec<u8>, CollectionError> {
        let mut writer = Writer::default();
        let count = u32::try_from(self.entries.len()).expect("the entry count fits in 32 bits");
        writer.array(MAGIC).u8(VERSION).u32(count);
        for (name, entry) in &self.entries {
            writer.bytes16(name.as_bytes()).array(entry.id.as_bytes()).u64(entry.size);
        }
        let bytes = writer.finish();
        if bytes.len() > Self::MAX_ENCODED {
            return Err(CollectionError::TooLong);
        }
        Ok(bytes)
    }

    /// Decodes the output of [`encode`](Self::encode), rejecting anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, CollectionError> {
        if bytes.len() > Self::MAX_ENCODED {
            return Err(CollectionError::TooLong);
        }
        let mut reader = Reader::new(bytes);
        if reader.array().ok() != Some(*MAGIC) {
            return Err(CollectionError::NotOne);
        }
        let version = reader.u8()?;
        if version != VERSION {
            return Err(CollectionError::Version { version });
        }
        let count = reader.u32()?;
        if count as usize > Self::MAX_ENTRIES {
            return Err(CollectionError::TooMany);
        }
        let mut collection = Self::new();
        for _ in 0..count {
            let name = str::from_utf8(reader.bytes16(Self::MAX_NAME)?);
            let name = name.map_err(|_| CollectionError::NotText)?.to_owned();
            let entry = Entry { id: BlobId::from_bytes(reader.array()?), size: reader.u64()? };
            if collection.entries.last_key_value().is_some_and(|(last, _)| *last >= name) {
                return Err(CollectionError::Order { name });
            }
            collection.insert(name, entry)?;
        }
        reader.end()?;
        Ok(collection)
    }
}

/// Iterates over the parent folders of `name`.
fn folders(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(at, _)| &name[..at])
}

fn check_name(name: &str) -> Result<(), CollectionError> {
    let is_part = |part: &str| {
        (1..=255).contains(&part.len())
            && !matches!(part, "." | "..")
            && !part.contains(|c: char| c == '\\' || c.is_control())
    };
    if name.len() <= Collection::MAX_NAME && name.split('/').all(is_part) {
        Ok(())
    } else {
        let name = name.chars().take(80).flat_map(char::escape_default).collect();
        Err(CollectionError::Name { name })
    }
}

/// An error building or decoding a collection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CollectionError {
    /// The magic prefix is missing.
    #[error("not a collection: the magic prefix is missing")]
    NotOne,
    /// Written by a later release.
    #[error("unsupported collection version {version}; try a newer release")]
    Version {
        /// Version found.
        version: u8,
    },
    /// A name isn't safe to use as a relative path.
    #[error("invalid file name \"{name}\" in a collection: rename the file")]
    Name {
        /// The name, escaped and truncated.
        name: String,
    },
    /// A name isn't UTF-8.
    #[error("file name is not valid UTF-8: rename the file")]
    NotText,
    /// A name occurs twice.
    #[error("duplicate collection entry {name:?}")]
    Twice {
        /// The name.
        name: String,
    },
    /// The names aren't in ascending order.
    #[error("collection entry {name:?} is out of order")]
    Order {
        /// The name.
        name: String,
    },
    /// A name is used for both a file and a folder.
    #[error("collection entry {name:?} is both a file and a folder")]
    Folder {
        /// One of the conflicting names.
        name: String,
    },
    /// Too many entries.
    #[error("collection too large: more than 131072 entries; split it")]
    TooMany,
    /// The encoding is too long.
    #[error("collection too large: more than 16 MiB of names and hashes; split it")]
    TooLong,
    /// The encoding is truncated, has trailing bytes, or contains an out-of-bounds length.
    #[error("malformed collection")]
    Torn(#[from] WireError),
}
