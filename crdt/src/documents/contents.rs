//! Listing and watching the maps and documents of a space.
//!
//! A map is listed with its first put, unless its name starts with `aether` and a blank. A document
//! is listed once its first edit is durable, or by `Document::create`. Sets, counters and registers
//! aren't listed.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
};

use aether_core::PublicKey;
use aether_store::ReadError;
use tokio::sync::broadcast::{self, error::RecvError};

use super::names;
use crate::{
    log::proto::{
        directory::{self, DOCUMENTS, MAP_WRITERS, MAPS, RECORDS, Record},
        entry::{Collection, Entry, Kind},
        id::Position,
        map::{self, Change, Keys, Op},
        store,
    },
    maps::LookupError,
    replication::{Space, SpaceEvent},
};

/// The number of entries read per batch.
const CHUNK: usize = 64;
/// Maximum number of names that a watch holds in memory.
const MAX_NAMES: usize = 1 << 17;

/// The names in a space, in ascending order. See [`Space::contents`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// The names of the maps.
    pub maps: Vec<String>,
    /// The names of the documents.
    pub documents: Vec<String>,
}

/// A change to the contents of a space, made here or by a peer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ContentsEvent {
    /// The map with this name is new, or was written to.
    Map(String),
    /// The document with this name is new, or was edited.
    Document(String),
    /// The document with this name was deleted.
    DocumentDeleted(String),
    /// Anything may have changed, as after a member's removal. List the contents again.
    Rebuilt,
}

impl Space {
    /// Lists the maps and documents that any member has written, as far as this node has them.
    /// Names of over 1,024 bytes aren't listed. Blocks on the disk.
    ///
    /// # Errors
    /// The store can't be read, or the space was closed or deleted.
    pub fn contents(&self) -> Result<Contents, LookupError> {
        self.contents_up_to(usize::MAX)
    }

    /// Lists the first `limit` maps and the first `limit` documents.
    ///
    /// # Errors
    /// As [`contents`](Self::contents).
    pub fn contents_up_to(&self, limit: usize) -> Result<Contents, LookupError> {
        let maps = map_names(self, limit)?;
        let mut documents = Vec::new();
        for name in listed(self, *DOCUMENTS) {
            if documents.len() == limit {
                break;
            }
            let name = name?;
            if !names::is_stale(self, &name)? {
                documents.push(name);
            }
        }
        Ok(Contents { maps, documents })
    }

    /// Watches all listed maps and documents from now on, without loading any document. To miss
    /// nothing, start the watch before listing the [contents](Self::contents).
    pub fn watch_contents(&self) -> ContentsWatch {
        ContentsWatch {
            space: self.clone(),
            events: self.subscribe(),
            missed: store::Missed::from_now(self.storage()),
            // If the store can't be read, the watch's first read reports it.
            at: store::last(self.storage()).unwrap_or_default(),
            names: None,
            ready: VecDeque::new(),
        }
    }
}

fn listed(space: &Space, set: Collection) -> impl Iterator<Item = Result<String, ReadError>> {
    let rows = map::scan(&set, Keys::All, space.storage());
    rows.filter_map(|row| row.map(|(key, _)| String::from_utf8(key).ok()).transpose())
}

/// Returns the name in a key of [`MAP_WRITERS`].
fn written_map(key: &[u8]) -> Option<&str> {
    str::from_utf8(&key[..key.len().checked_sub(PublicKey::LEN)?]).ok()
}

fn map_names(space: &Space, limit: usize) -> Result<Vec<String>, ReadError> {
    let mut names: BTreeSet<_> = listed(space, *MAPS).take(limit).collect::<Result<_, _>>()?;
    for row in map::scan(&MAP_WRITERS, Keys::All, space.storage()) {
        names.extend(written_map(&row?.0).map(str::to_owned));
        if names.len() > limit {
            names.pop_last();
        }
    }
    Ok(names.into_iter().collect())
}

/// The names of collections.
#[derive(Default)]
struct Names(BTreeMap<Collection, String>);

impl Names {
    fn read(space: &Space) -> Result<Self, ReadError> {
        let mut names = Self::default();
        for name in map_names(space, MAX_NAMES)? {
            names.add_map(&name);
        }
        for record in directory::records(space.storage(), space.feeds(), Keys::All).take(MAX_NAMES)
        {
            names.add_record(&record?);
        }
        for name in listed(space, *DOCUMENTS).take(MAX_NAMES) {
            names.add_text(&name?);
        }
        Ok(names)
    }

    fn is_full(&self) -> bool {
        self.0.len() >= MAX_NAMES
    }

    fn add(&mut self, collection: Collection, name: &str) {
        if !self.is_full() && name.len() <= map::MAX_KEY {
            self.0.insert(collection, name.to_owned());
        }
    }

    fn add_map(&mut self, name: &str) {
        self.add(Collection::new(Kind::Map, name), name);
    }

    fn add_record(&mut self, record: &Record) {
        self.add(record.collection(), &record.name);
    }

    /// Adds the name of a text, which may be listed without a record.
    fn add_text(&mut self, name: &str) {
        let [text, _] = names::built_in(name);
        self.add_record(&text);
    }

    /// Learns the names that an entry lists, and returns the entry's events.
    fn events(
        &mut self,
        space: &Space,
        entry: &Entry,
    ) -> Result<BTreeSet<ContentsEvent>, ReadError> {
        let mut events = BTreeSet::new();
        let lists = [*MAPS, *MAP_WRITERS, *DOCUMENTS, *RECORDS];
        for (of, op) in entry.plain().ops().filter(|(of, _)| lists.contains(of)) {
            let Ok(op) = Op::decode(op) else { continue };
            events.extend(self.on_listing(space, of, &op)?);
        }
        for group in entry.plain().groups() {
            let of = group.collection();
            events.extend(match (of.kind(), self.0.get(of).cloned()) {
                (Kind::Document, _) if directory::is_deleted(space.storage(), of)? => None,
                (Kind::Document, Some(name)) => Some(ContentsEvent::Document(name)),
                (Kind::Map, Some(name)) => Some(ContentsEvent::Map(name)),
                (Kind::Document | Kind::Map, None) if self.is_full() => {
                    Some(ContentsEvent::Rebuilt)
                }
                _ => None,
            });
        }
        Ok(events)
    }

    fn on_listing(
        &mut self,
        space: &Space,
        of: &Collection,
        op: &Op,
    ) -> Result<Option<ContentsEvent>, ReadError> {
        if *of == *RECORDS {
            if let Change::Put(value) = op.change()
                && let Some(record) = Record::decode(value)
            {
                self.add_record(&record);
            }
            return Ok(None);
        }
        if *of == *MAP_WRITERS {
            if let Some(name) = written_map(op.key()) {
                self.add_map(name);
            }
            return Ok(None);
        }
        let Ok(name) = str::from_utf8(op.key()) else { return Ok(None) };
        if *of == *MAPS {
            self.add_map(name);
            return Ok(Some(ContentsEvent::Map(name.to_owned())));
        }
        // Go by the present state, so that the last event is right in any order of arrival.
        if directory::contains(space.storage(), of, op.key())? && !names::is_stale(space, name)? {
            self.add_text(name);
            return Ok(Some(ContentsEvent::Document(name.to_owned())));
        }
        let is_removal = *op.change() == Change::Remove;
        Ok(is_removal.then(|| ContentsEvent::DocumentDeleted(name.to_owned())))
    }
}

/// A stream of the maps and documents that change. A slow reader misses nothing, because the
/// backlog is read from disk. See [`Space::watch_contents`].
pub struct ContentsWatch {
    space: Space,
    events: broadcast::Receiver<SpaceEvent>,
    /// The position up to which entries have been read.
    at: Position,
    missed: store::Missed,
    /// `None` until first needed, and after a rebuild.
    names: Option<Names>,
    ready: VecDeque<ContentsEvent>,
}

impl ContentsWatch {
    /// Returns the next event, or `None` once the node has stopped. Cancel safe.
    ///
    /// # Errors
    /// The store can't be read, or the space was closed or deleted.
    pub async fn next(&mut self) -> Option<Result<ContentsEvent, LookupError>> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Some(Ok(event));
            }
            match self.read_batch() {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => return Some(Err(error.into())),
            }
            match self.events.recv().await {
                // The missed events may include a rebuild.
                Ok(SpaceEvent::Rebuilt) | Err(RecvError::Lagged(_)) => self.on_rebuilt(),
                Ok(_) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    }

    fn on_rebuilt(&mut self) {
        self.names = None;
        self.ready.push_back(ContentsEvent::Rebuilt);
    }

    /// Reads the next batch of entries. Returns whether there were any.
    fn read_batch(&mut self) -> Result<bool, ReadError> {
        let rows = self.space.storage();
        let some = store::order(rows, self.at).take(CHUNK).collect::<Result<Vec<_>, _>>()?;
        let mut has_gap = self.missed.after(rows, self.at)?;
        for (at, local, tip) in &some {
            if let Some(entry) = store::entry(rows, *local, *tip)? {
                let names = self.names.take().map_or_else(|| Names::read(&self.space), Ok)?;
                self.ready.extend(self.names.insert(names).events(&self.space, &entry)?);
            } else {
                // The payload was discarded, so what it changed is unknown.
                has_gap = true;
            }
            self.at = *at;
        }
        if has_gap {
            self.ready.push_back(ContentsEvent::Rebuilt);
        }
        Ok(has_gap || !some.is_empty())
    }
}

impl fmt::Debug for ContentsWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ContentsWatch").field("space", &self.space).finish_non_exhaustive()
    }
}
