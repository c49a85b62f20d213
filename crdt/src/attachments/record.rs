//! The map `aether attachments`, which names the files of a space.
//!
//! A key is a name in UTF-8. A value is a CBOR map with `id` (the content's BLAKE3 hash, as
//! hexadecimal text), `size` and `media_type`. Other fields are ignored, and so are invalid rows.
//!
//! In a private space a value also has `key`, and `id` is the hash of the ciphertext. A plain
//! map has rows of the same form for the ciphertexts, each with its id for a name.

use std::collections::BTreeSet;

use aether_core::BlobId;
use aether_store::ReadError;
use serde::{Deserialize, Serialize};

use super::{
    cipher::{self, FileKey},
    error::{AttachmentError, Result},
    proto::{is_media_type, is_name},
};
use crate::{
    log::proto::{
        entry::{Collection, Entry, KEPT_FILES, Kind},
        id::FeedId,
        map::{self, Action, Change, Edit, Element, Keys, Op},
        rows::{Base, Rows},
        store::{self, EntryStore},
    },
    maps,
    replication::{FeedTable, SpaceShared},
};

pub(crate) const MAP: &str = "aether attachments";

/// One of the two maps of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum List {
    Names,
    ForKeepers,
}

impl List {
    fn collection(self) -> Collection {
        match self {
            Self::Names => Collection::new(Kind::Map, MAP),
            Self::ForKeepers => *KEPT_FILES,
        }
    }

    /// Returns the lists whose files a node holds. One that can't read all names goes by both.
    pub(super) fn to_hold<B: Base>(rows: &B) -> std::result::Result<&'static [Self], B::Error> {
        Ok(if store::has_locked(rows)? { &[Self::Names, Self::ForKeepers] } else { &[Self::Names] })
    }
}

/// A file of a space. Its content may not be on this node yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attachment {
    /// The name: a relative path with `/` between its parts.
    pub name: String,
    /// The media type that the author gave. Nothing checks it against the content.
    pub media_type: String,
    /// The BLAKE3 hash of the content, or in a private space of its ciphertext. It fetches nothing
    /// outside the space.
    pub id: BlobId,
    /// The size in bytes. Content of another size is never returned.
    pub size: u64,
    pub(super) key: Option<FileKey>,
    pub(super) list: List,
}

#[derive(Serialize, Deserialize)]
struct Value {
    id: String,
    size: u64,
    media_type: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
}

impl Attachment {
    pub(super) fn decode(list: List, key: &[u8], value: &[u8]) -> Option<Self> {
        let name = str::from_utf8(key).ok().filter(|name| is_name(name))?.to_owned();
        let Value { id, size, media_type, key } = maps::decode(value).ok()?;
        let id = id.parse().ok()?;
        let key = match key {
            Some(hex) => Some(FileKey::from_hex(&hex)?),
            None => None,
        };
        is_media_type(&media_type).then_some(Self { name, media_type, id, size, key, list })
    }

    /// Returns the size of what nodes store and send.
    pub(super) const fn stored_size(&self) -> u64 {
        if self.key.is_some() { cipher::stored_size(self.size) } else { self.size }
    }

    /// Returns the file as keepers see it.
    pub(super) fn for_keepers(&self) -> Self {
        Self {
            name: self.id.to_string(),
            media_type: "application/octet-stream".to_owned(),
            id: self.id,
            size: self.stored_size(),
            key: None,
            list: List::ForKeepers,
        }
    }

    pub(super) fn remove(&self) -> Result<Edit> {
        edit(self.list, &self.name, Action::Remove)
    }

    /// Returns the edit that gives the file its name.
    pub(super) fn put(&self) -> Result<Edit> {
        let media_type = self.media_type.clone();
        let key = self.key.as_ref().map(FileKey::to_hex);
        let value = Value { id: self.id.to_string(), size: self.size, media_type, key };
        edit(
            self.list,
            &self.name,
            Action::Put(maps::encode(&value).map_err(AttachmentError::storage)?),
        )
    }

    pub(super) fn unavailable(&self) -> AttachmentError {
        AttachmentError::Unavailable(self.name.clone())
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if is_name(name) { Ok(()) } else { Err(AttachmentError::Name(name.to_owned())) }
}

pub(super) fn edit(list: List, name: &str, action: Action) -> Result<Edit> {
    check_name(name)?;
    Edit::new(list.collection(), name, action).map_err(AttachmentError::storage)
}

fn decode_all(list: List, key: &[u8], elements: &[Element]) -> Vec<Attachment> {
    elements.iter().filter_map(|element| Attachment::decode(list, key, &element.value)).collect()
}

/// Returns the concurrent files of a name, the latest last.
pub(super) fn get(list: List, space: &SpaceShared, name: &str) -> Result<Vec<Attachment>> {
    check_name(name)?;
    let key = name.as_bytes();
    Ok(decode_all(list, key, &map::get(&list.collection(), key, &space.storage, &space.feeds)?))
}

/// Whether every live value can be read. One can't between the loss of its entry, by a removal or a
/// compaction, and the arrival of what takes its place.
pub(super) fn is_whole(rows: &impl Base<Error = ReadError>, feeds: &FeedTable) -> Result<bool> {
    let lists = List::to_hold(rows)?.iter();
    for row in lists.flat_map(|list| map::scan(&list.collection(), Keys::All, rows)) {
        let (_, alive) = row?;
        if alive.elements(rows, feeds)?.len() < alive.len() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the files that entries in the trash name, unless those were reissued.
pub(super) fn trashed(store: &EntryStore<impl Rows<Error = ReadError>>) -> Result<Vec<BlobId>> {
    let has_entries =
        |feed: &FeedId| store.known(feed).is_some_and(|known| !known.feed().tips().is_empty());
    let is_reissued = |feed: &FeedId| {
        let next = FeedId { incarnation: feed.incarnation.wrapping_add(1), ..*feed };
        !has_entries(feed) && has_entries(&next)
    };
    let mut ids = Vec::new();
    for (feed, _) in store.trash().feeds().filter(|(feed, _)| !is_reissued(feed)) {
        for id in store.trashed(feed)? {
            let Some(entry) = store.staged(&id)? else { continue };
            ids.extend(named_in(List::Names, &entry).chain(named_in(List::ForKeepers, &entry)));
        }
    }
    Ok(ids)
}

/// Returns the files to which an entry gives names.
pub(super) fn named_in(list: List, entry: &Entry) -> impl Iterator<Item = BlobId> {
    let names = list.collection();
    entry.plain().ops().filter(move |(of, _)| **of == names).filter_map(move |(_, bytes)| {
        let op = Op::decode(bytes).ok()?;
        let Change::Put(value) = op.change() else { return None };
        Attachment::decode(list, op.key(), value).map(|file| file.id)
    })
}

/// Like [`get`], for each name from `from` on.
pub(super) fn scan<'a, R: Base<Error = ReadError>>(
    list: List,
    rows: &'a R,
    feeds: &'a FeedTable,
    from: &str,
) -> impl Iterator<Item = Result<Vec<Attachment>>> + use<'a, R> {
    map::scan(&list.collection(), Keys::From(from.as_bytes()), rows).map(move |row| {
        let (key, alive) = row?;
        Ok(decode_all(list, &key, &alive.elements(rows, feeds)?))
    })
}

/// Visits the files that a node with these rows should hold.
pub(super) fn visit_held(
    rows: &impl Base<Error = ReadError>,
    feeds: &FeedTable,
    mut visit: impl FnMut(Attachment),
) -> Result<()> {
    let lists = List::to_hold(rows)?;
    let mut named = BTreeSet::new();
    for files in lists.iter().flat_map(|list| scan(*list, rows, feeds, "")) {
        files?
            .into_iter()
            .filter(|file| lists.len() == 1 || named.insert(file.id))
            .for_each(&mut visit);
    }
    Ok(())
}
