//! The map `aether attachments`, which names the files of a space.
//!
//! A key is a name in UTF-8. A value is a CBOR map with `id` (the content's BLAKE3 hash, as
//! hexadecimal text), `size` and `media_type`. Other fields are ignored, and so are invalid rows.

use aether_core::{BlobId, PublicKey};
use aether_store::ReadError;
use serde::{Deserialize, Serialize};

use super::{
    error::{AttachmentError, Result},
    proto::{is_media_type, is_name},
};
use crate::{
    log::proto::{
        entry::{Collection, Entry, Kind},
        id::FeedId,
        map::{self, Action, Change, Edit, Element, Keys, Op},
        rows::{Base, Rows},
        store::EntryStore,
    },
    maps,
    replication::{FeedTable, SpaceShared},
};

pub(super) const MAP: &str = "aether attachments";

/// A file of a space. Its content may not be on this node yet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attachment {
    /// The name: a relative path with `/` between its parts.
    pub name: String,
    /// The media type that the author gave. Nothing checks it against the content.
    pub media_type: String,
    /// The content's BLAKE3 hash. It fetches nothing outside the space.
    pub id: BlobId,
    /// The size in bytes. Content of another size is never returned.
    pub size: u64,
}

#[derive(Serialize, Deserialize)]
struct Value {
    id: String,
    size: u64,
    media_type: String,
}

impl Attachment {
    fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        let name = str::from_utf8(key).ok().filter(|name| is_name(name))?.to_owned();
        let Value { id, size, media_type } = maps::decode(value).ok()?;
        let id = id.parse().ok()?;
        is_media_type(&media_type).then_some(Self { name, media_type, id, size })
    }

    /// Returns the edit that gives the file its name.
    pub(super) fn put(&self) -> Result<Edit> {
        let media_type = self.media_type.clone();
        let value = Value { id: self.id.to_string(), size: self.size, media_type };
        edit(&self.name, Action::Put(maps::encode(&value).map_err(AttachmentError::storage)?))
    }

    pub(super) fn unavailable(&self) -> AttachmentError {
        AttachmentError::Unavailable(self.name.clone())
    }
}

fn collection() -> Collection {
    Collection::new(Kind::Map, MAP)
}

pub(super) fn check_name(name: &str) -> Result<()> {
    if is_name(name) { Ok(()) } else { Err(AttachmentError::Name(name.to_owned())) }
}

pub(super) fn edit(name: &str, action: Action) -> Result<Edit> {
    check_name(name)?;
    Edit::new(collection(), name, action).map_err(AttachmentError::storage)
}

fn decode_all(key: &[u8], elements: &[Element]) -> Vec<Attachment> {
    elements.iter().filter_map(|element| Attachment::decode(key, &element.value)).collect()
}

/// Returns the concurrent files of a name, the latest last.
pub(super) fn get(space: &SpaceShared, name: &str) -> Result<Vec<Attachment>> {
    check_name(name)?;
    let key = name.as_bytes();
    Ok(decode_all(key, &map::get(&collection(), key, &space.storage, &space.feeds)?))
}

/// Whether every live value can be read. One can't between the loss of its entry, by a removal or a
/// compaction, and the arrival of what takes its place.
pub(super) fn is_whole(rows: &impl Base<Error = ReadError>, feeds: &FeedTable) -> Result<bool> {
    for row in map::scan(&collection(), Keys::All, rows) {
        let (_, alive) = row?;
        if alive.elements(rows, feeds)?.len() < alive.len() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the files in this node's revoked entries. It may yet restore or reissue those, and
/// other nodes have deleted the content.
pub(super) fn set_aside(
    store: &mut EntryStore<impl Rows<Error = ReadError>>,
    me: PublicKey,
) -> Result<Vec<BlobId>> {
    store.own([me]);
    let has_entries =
        |feed: &FeedId| store.known(feed).is_some_and(|known| !known.feed().tips().is_empty());
    let is_reissued = |feed: &FeedId| {
        let next = FeedId { incarnation: feed.incarnation.wrapping_add(1), ..*feed };
        !has_entries(feed) && has_entries(&next)
    };
    let mut ids = Vec::new();
    for feed in store.catalog().of(&me).filter(|feed| !is_reissued(feed)) {
        for id in store.set_aside(&feed)? {
            let Some(entry) = store.staged(&id)? else { continue };
            ids.extend(named_in(&entry));
        }
    }
    Ok(ids)
}

/// Returns the files to which an entry gives names.
pub(super) fn named_in(entry: &Entry) -> impl Iterator<Item = BlobId> {
    let names = collection();
    entry.payload().ops().filter(move |(of, _)| **of == names).filter_map(|(_, bytes)| {
        let op = Op::decode(bytes).ok()?;
        let Change::Put(value) = op.change() else { return None };
        Attachment::decode(op.key(), value).map(|file| file.id)
    })
}

/// Like [`get`], for each name from `from` on.
pub(super) fn scan<'a, R: Base<Error = ReadError>>(
    rows: &'a R,
    feeds: &'a FeedTable,
    from: &str,
) -> impl Iterator<Item = Result<Vec<Attachment>>> + use<'a, R> {
    map::scan(&collection(), Keys::From(from.as_bytes()), rows).map(move |row| {
        let (key, alive) = row?;
        Ok(decode_all(&key, &alive.elements(rows, feeds)?))
    })
}
