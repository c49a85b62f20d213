//! The directory of a space: the names of its maps and documents, and which documents are deleted.
//!
//! Entries name a collection only by a hash. The directory is a few ordinary collections, so it is
//! replicated, voided and compacted like any others.
//!
//! | collection | key | value |
//! |---|---|---|
//! | set `aether maps` | a map's name | |
//! | set `aether map writers` | a map's name, and an author (32) that found it listed by another | |
//! | set `aether documents` | a document's name | |
//! | map `aether documents v2` | hash of the name (16), document (16) | a [`Record`] |
//! | set `aether deleted documents` | a document (16) | |
//! | map `aether renewed documents` | a deleted document (16) that is still kept | the number of its entries that were carried over (8), its name |
//!
//! Each author lists a document in the entry of its own first change. So a document stays listed as
//! long as any of its changes counts.
//!
//! A deletion covers all changes of a document, even concurrent and later ones. The next document
//! with that name and template is of the next *generation*, which is another collection. A renewal
//! writes a document's content to a later generation, and then deletes it.

use std::sync::LazyLock;

use aether_core::{
    Domain, PublicKey,
    wire::{Reader, Writer},
};

use super::{
    change::ChangeHash,
    entry::{Collection, Kind},
    id::Position,
    map::{self, Entries, Keys},
    rows::Base,
    store,
    time::Wall,
};

const NAME: Domain = Domain::new("aether 2026-12 document name v1");

/// The set of the maps' names.
pub static MAPS: LazyLock<Collection> = LazyLock::new(|| Collection::new(Kind::Set, "aether maps"));
/// The set that keeps a map listed if the entry that listed it first is voided.
pub static MAP_WRITERS: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Set, "aether map writers"));
/// The set of the documents' names.
pub static DOCUMENTS: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Set, "aether documents"));
/// The map of the documents' records.
pub static RECORDS: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Map, "aether documents v2"));
/// The set of the deleted documents.
pub static DELETED: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Set, "aether deleted documents"));
/// The map of the deleted documents that go on in a later generation. Their changes are kept, since
/// more may come from a node that hasn't heard of that.
pub static RENEWED: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Map, "aether renewed documents"));

/// Maximum size of a template in a record. A larger one is recorded only by its hash.
const MAX_TEMPLATE: usize = 256 << 10;
/// Maximum number of records that are read for one name.
const MAX_NAMESAKES: usize = 64;

/// What a node needs to open a document.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version: 1 |
/// | 4 | generation |
/// | 1, 0 or 32 | whether the template has a change, and its hash |
/// | 4 + n | length of that change, and the change; empty if it is over 256 KiB |
/// | rest | name |
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The document's name.
    pub name: String,
    /// The hash of the template's change, unless the template is empty.
    pub template: Option<ChangeHash>,
    /// The template's change, or nothing if it is unknown. It hasn't been validated.
    pub change: Vec<u8>,
    /// The number of deleted documents that had this name and template before. A renewal skips
    /// some numbers.
    pub generation: u32,
}

impl Record {
    /// Returns the record of the first document with this name and template change.
    pub fn new(name: &str, template: Option<(&ChangeHash, &[u8])>) -> Self {
        Self {
            name: name.to_owned(),
            template: template.map(|(hash, _)| *hash),
            change: template.map(|(_, change)| change.to_vec()).unwrap_or_default(),
            generation: 0,
        }
    }

    /// Returns the document's collection.
    pub fn collection(&self) -> Collection {
        let mut name = self.name.clone();
        if let Some(hash) = &self.template {
            name += &format!("\0{hash:?}");
        }
        if self.generation > 0 {
            name += &format!("\0\0{}", self.generation);
        }
        Collection::new(Kind::Document, &name)
    }

    /// Returns the record's key in [`RECORDS`].
    pub fn key(&self) -> Vec<u8> {
        [name_hash(&self.name), *self.collection().id()].concat()
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u8(1).u32(self.generation).u8(self.template.is_some().into());
        if let Some(hash) = &self.template {
            writer.array(&hash.0);
        }
        let change = if self.change.len() > MAX_TEMPLATE { &[][..] } else { &self.change[..] };
        writer.u32(change.len() as u32).slice(change).slice(self.name.as_bytes());
        writer.finish()
    }

    /// Decodes a record, or returns `None` if it is malformed or of another version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes.strip_prefix(&[1])?);
        let generation = reader.u32().ok()?;
        let template = match reader.u8().ok()? {
            0 => None,
            1 => Some(ChangeHash(reader.array().ok()?)),
            _ => return None,
        };
        let len = usize::try_from(reader.u32().ok()?).ok().filter(|len| *len <= MAX_TEMPLATE)?;
        let change = reader.slice(len).ok()?.to_vec();
        let name = str::from_utf8(reader.rest()).ok()?.to_owned();
        Some(Self { name, template, change, generation })
    }

    /// Whether the document is listed or has changes. It may be deleted all the same.
    pub fn is_stored<B: Base>(&self, rows: &B) -> Result<bool, B::Error> {
        if contains(rows, &RECORDS, &self.key())? {
            return Ok(true);
        }
        let document = self.collection();
        Ok(store::changes(rows, &document, Position::ZERO).next().transpose()?.is_some())
    }

    /// Advances to the generation in use: the lowest that exists, or else the first that isn't
    /// deleted. Several exist if a deletion was voided after the name had been used again.
    pub fn advance<B: Base>(&mut self, rows: &B, feeds: &impl Entries<B>) -> Result<(), B::Error> {
        while self.generation < u32::MAX && is_deleted(rows, &self.collection())? {
            self.generation += 1;
        }
        if self.is_stored(rows)? {
            return Ok(());
        }
        let mut listed = named(rows, feeds, &self.name)?;
        listed.sort_by_key(|other| other.generation);
        for other in listed {
            if other.template == self.template && !is_deleted(rows, &other.collection())? {
                self.generation = other.generation;
                break;
            }
        }
        Ok(())
    }
}

fn name_hash(name: &str) -> [u8; 16] {
    *NAME.hash(name.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// Whether a collection of the directory has a key.
pub fn contains<B: Base>(rows: &B, of: &Collection, key: &[u8]) -> Result<bool, B::Error> {
    Ok(!map::find(of, key, rows)?.is_empty())
}

/// Returns the authors who have listed a key. What was written while a clock was ahead doesn't
/// count until its time has come, since peers don't take it before.
pub fn listers<B: Base>(
    rows: &B,
    feeds: &impl Entries<B>,
    of: &Collection,
    key: &[u8],
    now: Wall,
) -> Result<Vec<PublicKey>, B::Error> {
    let due = map::get(of, key, rows, feeds)?.into_iter().filter(|value| value.time.is_due(now));
    Ok(due.map(|value| value.entry.feed.author).collect())
}

/// Whether a document is deleted. Costs one lookup.
pub fn is_deleted<B: Base>(rows: &B, document: &Collection) -> Result<bool, B::Error> {
    contains(rows, &DELETED, document.id())
}

/// Whether a document's changes have no more use: it is deleted, and not by a renewal.
pub(crate) fn is_dead<B: Base>(rows: &B, document: &Collection) -> Result<bool, B::Error> {
    Ok(is_deleted(rows, document)? && !contains(rows, &RENEWED, document.id())?)
}

/// Returns the records with a name, including any of deleted documents.
pub fn named<B: Base>(
    rows: &B,
    feeds: &impl Entries<B>,
    name: &str,
) -> Result<Vec<Record>, B::Error> {
    records(rows, feeds, Keys::Prefix(&name_hash(name))).take(MAX_NAMESAKES).collect()
}

/// Iterates over records. Values that are malformed or under a wrong key are skipped.
pub fn records<'a, B: Base, F: Entries<B>>(
    rows: &'a B,
    feeds: &'a F,
    keys: Keys<'_>,
) -> impl Iterator<Item = Result<Record, B::Error>> + use<'a, B, F> {
    map::scan(&RECORDS, keys, rows).filter_map(move |row| {
        let record = row.and_then(|(key, alive)| {
            let record = alive.last(rows, feeds)?.and_then(|value| Record::decode(&value));
            Ok(record.filter(|record| record.key() == key))
        });
        record.transpose()
    })
}
