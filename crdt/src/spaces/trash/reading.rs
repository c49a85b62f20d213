//! Reading the trash from a snapshot of a space. All but `edits` blocks.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, LazyLock, Mutex, PoisonError},
    time::{Duration, SystemTime},
};

use aether_mesh::identity::peer_id;

use super::{Result, TrashError, TrashItem, TrashKind};
use crate::{
    attachments::{Attachments, NAMES_MAP},
    documents::leases_name,
    log::proto::{
        directory::{self, DELETED, DOCUMENTS, MAP_WRITERS, MAPS, RECORDS, RENEWED, Record},
        entry::{Collection, KEPT_FILES, Kind},
        id::Position,
        map::{self, Action, Change, Edit, Keys, Op},
        rows::Overlay,
        store::{
            self, EntryStore,
            losses::{Act, Loss, Losses, Selection},
        },
    },
    replication::{Space, SpaceSnapshot, WriteFailed, proto::replica::RevokedChain},
};

static FILES: LazyLock<Collection> = LazyLock::new(|| Collection::new(Kind::Map, NAMES_MAP));
/// The ids of the deleted documents whose content is back.
pub(super) static RESTORED: LazyLock<Collection> =
    LazyLock::new(|| Collection::new(Kind::Map, "aether restored"));
/// The collections in which the library and the node keep their own records.
static HIDDEN: LazyLock<Vec<Collection>> = LazyLock::new(|| {
    let maps = ["authors", "bylines", "guests", "people", "replays", "restored"];
    let maps = maps.map(|name| Collection::new(Kind::Map, &format!("aether {name}")));
    [*DELETED, *DOCUMENTS, *KEPT_FILES, *MAPS, *MAP_WRITERS, *RECORDS, *RENEWED]
        .into_iter()
        .chain(maps)
        .collect()
});

/// What is to be restored.
pub(super) struct Lost {
    pub(super) reader: Shared,
    pub(super) values: Vec<Loss>,
    /// The names of files, each with its earlier value.
    pub(super) files: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) documents: Vec<Record>,
    pub(super) overwritten: Vec<String>,
}

pub(super) struct Reader(EntryStore<Overlay<SpaceSnapshot>>);

/// A reader that gives out the values a few at a time.
pub(super) struct Shared(Arc<Mutex<Reader>>);

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn item(id: &[u8], kind: TrashKind, name: String, by: Act) -> TrashItem {
    TrashItem {
        id: hex(&id[..8]),
        kind,
        collection: None,
        name,
        size: 0,
        is_replaced: false,
        device: peer_id(&by.author),
        time: SystemTime::UNIX_EPOCH + Duration::from_millis(by.time.as_millis().min(MAX_MILLIS)),
        holder: None,
    }
}

/// The end of the year 9999. A peer may report any time.
const MAX_MILLIS: u64 = 253_402_300_799_000;

pub(super) fn of_chain(chain: &RevokedChain) -> TrashItem {
    let entry = chain.tip.entry;
    let by = Act { time: chain.time, author: entry.feed.author };
    TrashItem {
        size: chain.entries,
        holder: chain.holder.as_ref().map(peer_id),
        ..item(entry.hash.as_bytes(), TrashKind::Revoked, String::new(), by)
    }
}

fn name_of(op: &Op) -> String {
    String::from_utf8_lossy(op.key()).into_owned()
}

impl Reader {
    pub(super) fn open(space: &Space) -> Result<Self> {
        let snapshot = space.storage().snapshot(space.store().snapshot())?;
        Ok(Self(EntryStore::open(Overlay::new(snapshot))?))
    }

    fn losses(&self, selection: Selection) -> Result<Losses> {
        let feeds = self.0.catalog().feeds().iter();
        let leases = feeds.map(|known| Collection::new(Kind::Register, &leases_name(&known.id())));
        let hidden: BTreeSet<_> = leases.chain(HIDDEN.iter().copied()).collect();
        Ok(Losses::read(&self.0, |of| hidden.contains(of), selection)?)
    }

    /// Returns a document's record, if that and a change of it are left.
    fn record(&self, losses: &Losses, document: &[u8; 16]) -> Result<Option<Record>> {
        let Some(location) = losses.records.get(document) else { return Ok(None) };
        let record = self.0.op_at(*location)?.and_then(|op| match op.change() {
            Change::Put(value) => Record::decode(value),
            _ => None,
        });
        let collection = Collection::from_parts(*document, Kind::Document);
        let change =
            store::changes(self.0.rows(), &collection, Position::ZERO).next().transpose()?;
        Ok(record.filter(|record| change.is_some() && record.collection() == collection))
    }

    pub(super) fn list(&self, selection: Selection, limit: usize) -> Result<Vec<TrashItem>> {
        let losses = self.losses(selection)?;
        let mut names = BTreeMap::new();
        for row in map::scan(&MAPS, Keys::All, self.0.rows()) {
            let name = String::from_utf8_lossy(&row?.0).into_owned();
            names.insert(Collection::new(Kind::Map, &name), name);
        }
        let mut items = Vec::new();
        for (document, by) in &losses.deleted {
            if map::scan(&RESTORED, Keys::Prefix(document), self.0.rows()).next().is_some() {
                continue;
            }
            let record = self.record(&losses, document)?;
            items
                .extend(record.map(|record| item(document, TrashKind::Document, record.name, *by)));
        }
        let mut values: Vec<_> = losses.values().collect();
        values.sort_by_key(|loss| Reverse((loss.by.time, loss.value.location)));
        for Loss { value, collection, by, is_replaced, .. } in values.iter().take(limit) {
            let Some(op) = self.0.op_at(value.location)? else { continue };
            let bytes = if let Change::Put(bytes) = op.change() { &bytes[..] } else { &[] };
            let mut found = item(&value.id(), TrashKind::Value, name_of(&op), *by);
            found.is_replaced = *is_replaced;
            if *collection == *FILES {
                found.kind = TrashKind::File;
                found.size = Attachments::size_in(op.key(), bytes).unwrap_or(0);
            } else {
                let name = names.get(collection).cloned();
                found.collection = Some(name.unwrap_or_else(|| hex(collection.id())));
                found.size = bytes.len() as u64;
            }
            items.push(found);
        }
        items.sort_by_key(|item| Reverse(item.time));
        Ok(items)
    }

    pub(super) fn find(self, id: String) -> Result<Lost> {
        let losses = self.losses(Selection::default())?;
        let values = losses.values().filter(|loss| hex(&loss.value.id()) == id);
        let values: Vec<_> = values.take(1).collect();
        let mut documents = Vec::new();
        for document in losses.deleted.keys().filter(|document| hex(&document[..8]) == id) {
            documents.extend(self.record(&losses, document)?);
        }
        if values.is_empty() && documents.is_empty() {
            return Err(TrashError::NotFound(id));
        }
        self.into_lost(values, documents, &[])
    }

    pub(super) fn into_undo(self, selection: Selection) -> Result<Lost> {
        let losses = self.losses(selection)?;
        let (values, overwritten) = losses.to_undo();
        let mut documents = Vec::new();
        for id in losses.deleted.keys().copied().chain(losses.edited.iter().copied()) {
            let Some(record) = self.record(&losses, &id)? else { continue };
            // Another node's deletion stands.
            let is_wanted = losses.deleted.contains_key(&id)
                || !directory::is_deleted(self.0.rows(), &record.collection())?;
            if is_wanted && !documents.contains(&record) {
                documents.push(record);
            }
        }
        self.into_lost(values, documents, &overwritten)
    }

    fn into_lost(self, all: Vec<Loss>, documents: Vec<Record>, left: &[Loss]) -> Result<Lost> {
        let (of_files, values): (Vec<_>, _) =
            all.into_iter().partition(|of| of.collection == *FILES);
        let mut files = Vec::new();
        for loss in of_files {
            if let Some(op) = self.0.op_at(loss.value.location)?
                && let Change::Put(value) = op.change()
            {
                files.push((op.key().to_vec(), value.clone()));
            }
        }
        let mut overwritten = Vec::new();
        for loss in left {
            overwritten.extend(self.0.op_at(loss.value.location)?.as_ref().map(name_of));
        }
        let reader = Shared(Arc::new(Mutex::new(self)));
        Ok(Lost { reader, values, files, documents, overwritten })
    }

    fn edit(&self, loss: &Loss) -> Result<Option<Edit>> {
        let Some(op) = self.0.op_at(loss.value.location)? else { return Ok(None) };
        let action = match op.change() {
            Change::Put(value) => Action::Put(value.clone()),
            Change::Count(total) => Action::Add(*total),
            Change::Remove => return Ok(None),
        };
        Ok(Edit::new(loss.collection, op.key(), action).ok())
    }
}

impl Shared {
    /// Returns the edits that write these values again.
    pub(super) async fn edits(&self, losses: Vec<Loss>) -> Result<Vec<Edit>> {
        let reader = Arc::clone(&self.0);
        let read = move || {
            let reader = reader.lock().unwrap_or_else(PoisonError::into_inner);
            losses.iter().filter_map(|loss| reader.edit(loss).transpose()).collect()
        };
        aether_task::spawn_blocking(read).await.map_err(|_| WriteFailed::Closed)?
    }
}
