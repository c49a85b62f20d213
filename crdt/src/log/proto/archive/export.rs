//! Export: turning a replica's stored entries into archive records.

use std::collections::{BTreeSet, VecDeque};

use super::{Contents, Encoder, FilePiece, Record};
use crate::log::proto::{
    access::{Access, FeedStatus},
    entry::{Authority, Header},
    feed::Tip,
    id::{EntryId, FeedId, Position},
    map::Feeds as _,
    rows::{Base, Overlay},
    space::Genesis,
    store::{EntryStore, Stored, Walker},
};

/// Number of entry references read per batch.
const CHUNK: usize = 256;
/// Maximum number of passes over deferred entries. Byzantine authors can force many passes, and an
/// entry emitted too early can still be accepted by a second import.
const MAX_ROUNDS: usize = 64;

/// An entry's position, local feed number and tip.
type EntryRef = (Position, u32, Tip);

/// The phase of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The checkpoints, with the number of those that are done, and the index of the next page.
    Pages(usize, u32),
    /// Owners' own feeds, which cite nothing and list the discarded payloads of other feeds.
    Owners,
    /// All other entries, in ingestion order.
    Order,
    /// A pass over deferred entries, with the number left to visit and the number emitted.
    Waiting {
        left: usize,
        emitted: usize,
    },
    /// Entries whose dependencies aren't stored. They are emitted so that nothing is left out.
    Rest,
    Ended,
}

/// An iterator over the bytes of an archive, read from a base store. The store must not be modified
/// during the export. See the [order](super) of the records.
#[derive(Debug)]
pub struct Export<B: Base> {
    store: EntryStore<Overlay<B>>,
    /// `None` once the end record is written.
    encoder: Option<Encoder>,
    contents: Contents,
    stage: Stage,
    /// The read position, and the entries read but not yet visited.
    at: Position,
    queue: VecDeque<EntryRef>,
    ready: VecDeque<Vec<u8>>,
    /// Owners' own feeds, by local numbers.
    owners: BTreeSet<u32>,
    /// Local numbers of the feeds for which an entry, and therefore any fork evidence, has been
    /// emitted.
    started: BTreeSet<u32>,
    waiting: VecDeque<EntryRef>,
    rounds: usize,
    /// The ids of the entries in `waiting`.
    waiting_ids: BTreeSet<EntryId>,
    /// The access operations emitted so far, unless the space's mode has none.
    access: Option<Access>,
}

impl<B: Base> Export<B> {
    /// Starts exporting the space stored in a base. Reads its feed records.
    ///
    /// # Errors
    /// The base store can't be read. All other methods that read the store fail in the same way.
    pub fn begin(genesis: &Genesis, base: B) -> Result<Self, B::Error> {
        let store = EntryStore::open(Overlay::new(base))?;
        let (encoder, front) = Encoder::begin(genesis);
        let (queue, owners) = owners(&store, genesis)?;
        Ok(Self {
            store,
            owners,
            contents: encoder.contents(),
            encoder: Some(encoder),
            stage: Stage::Pages(0, 0),
            at: Position::ZERO,
            queue,
            ready: [front].into(),
            started: BTreeSet::new(),
            waiting: VecDeque::new(),
            rounds: 0,
            waiting_ids: BTreeSet::new(),
            access: Access::new(genesis.clone()).ok(),
        })
    }

    /// Returns the next bytes, at most one entry's, or `None` after the end.
    pub fn next_bytes(&mut self) -> Result<Option<Vec<u8>>, B::Error> {
        if let Some(bytes) = self.next_before_end()? {
            return Ok(Some(bytes));
        }
        let Some((end, contents)) = self.encoder.take().map(Encoder::end) else { return Ok(None) };
        self.contents = contents;
        Ok(Some(end))
    }

    /// Returns the bytes of a file's piece, or none after the end record. Pieces follow the last
    /// result of [`next_before_end`](Self::next_before_end).
    pub fn piece(&mut self, piece: &FilePiece) -> Vec<u8> {
        self.encoder.as_mut().map(|encoder| encoder.piece(piece)).unwrap_or_default()
    }

    /// Like [`next_bytes`](Self::next_bytes), but stops before the end record.
    pub fn next_before_end(&mut self) -> Result<Option<Vec<u8>>, B::Error> {
        loop {
            if let Some(bytes) = self.ready.pop_front() {
                return Ok(Some(bytes));
            }
            if !self.step()? {
                return Ok(None);
            }
        }
    }

    /// Returns the totals exported so far.
    pub fn contents(&self) -> Contents {
        self.encoder.as_ref().map_or(self.contents, Encoder::contents)
    }

    /// Returns the last position in ingestion order, and the position visited most recently.
    pub const fn progress(&self) -> (Position, Position) {
        (self.store.last(), self.at)
    }

    /// Visits one entry. Returns whether there is work left.
    fn step(&mut self) -> Result<bool, B::Error> {
        match self.stage {
            Stage::Pages(done, index) => self.stage = self.emit_page(done, index)?,
            Stage::Owners => match self.queue.pop_front() {
                Some(named) => drop(self.visit(named, false)?),
                None => self.stage = Stage::Order,
            },
            Stage::Order => match self.next_entry()? {
                Some((_, local, _)) if self.owners.contains(&local) => {}
                Some(named) => drop(self.visit(named, true)?),
                None => {
                    // The last entries may have been evicted.
                    self.at = self.store.last();
                    self.start_pass();
                }
            },
            Stage::Waiting { left: 0, emitted: 0 } => self.stage = Stage::Rest,
            Stage::Waiting { left: 0, .. } => self.start_pass(),
            Stage::Waiting { left, emitted } => {
                let Some(named) = self.waiting.pop_front() else { return Ok(true) };
                let is_given = self.visit(named, true)?;
                self.stage =
                    Stage::Waiting { left: left - 1, emitted: emitted + usize::from(is_given) };
            }
            Stage::Rest => match self.waiting.pop_front() {
                Some(named) => drop(self.visit(named, false)?),
                None => self.stage = Stage::Ended,
            },
            Stage::Ended => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the next stage.
    fn emit_page(&mut self, done: usize, index: u32) -> Result<Stage, B::Error> {
        let Some(label) = self.store.checkpoints().labels().get(done).copied() else {
            return Ok(Stage::Owners);
        };
        let Some(payload) = self.store.page(&label.id, index)? else {
            return Ok(Stage::Pages(done + 1, 0));
        };
        self.emit(&Record::Entry { header: Vec::new(), payload });
        Ok(Stage::Pages(done, index + 1))
    }

    fn start_pass(&mut self) {
        self.rounds += 1;
        self.stage = match self.waiting.len() {
            _ if self.rounds > MAX_ROUNDS => Stage::Rest,
            0 => Stage::Rest,
            left => Stage::Waiting { left, emitted: 0 },
        };
    }

    /// Returns the next entry in ingestion order.
    fn next_entry(&mut self) -> Result<Option<EntryRef>, B::Error> {
        if self.queue.is_empty() {
            let some = self.store.order(self.at).take(CHUNK);
            let some = some.collect::<Result<VecDeque<_>, _>>()?;
            self.queue = some;
        }
        let named = self.queue.pop_front();
        if let Some((at, ..)) = named {
            self.at = at;
        }
        Ok(named)
    }

    /// Emits an entry, unless it must be deferred. Returns whether it was emitted.
    fn visit(&mut self, named: EntryRef, may_wait: bool) -> Result<bool, B::Error> {
        let (_, local, tip) = named;
        let stored = self.store.stored(&Walker::new(local, tip, 0))?;
        let Some(stored) = stored.filter(|of| !self.store.is_below(&of.id)) else {
            return Ok(false);
        };
        let header =
            Header::decode(&stored.header).expect("rows written by this store are well-formed");
        if may_wait && self.must_wait(&header, stored.position)? {
            self.waiting_ids.insert(stored.id);
            self.waiting.push_back(named);
            return Ok(false);
        }
        self.waiting_ids.remove(&stored.id);
        if let Some(access) = self.access.as_mut().filter(|_| header.access().is_some())
            && let Some(checked) = self.store.header(&stored.id)?
        {
            // The operation was within the limits when it was stored.
            let _ = access.insert(&checked, self.store.catalog().at(local).authority());
        }
        self.emit_credentials(&header)?;
        let Stored { id, header, payload, .. } = stored;
        self.emit(&Record::Entry { header, payload });
        if self.started.insert(local)
            && let Some([first, second]) = self.store.witnesses(&id.feed)?
        {
            self.emit(&Record::Evidence { first, second });
        }
        Ok(true)
    }

    fn emit(&mut self, record: &Record) {
        if let Some(encoder) = &mut self.encoder {
            self.ready.push_back(encoder.record(record));
        }
    }

    /// Emits the first header (the credential) of each cited feed that has no retained entries.
    fn emit_credentials(&mut self, header: &Header) -> Result<(), B::Error> {
        let feeds: BTreeSet<FeedId> = header.frontier().iter().map(|cited| cited.feed).collect();
        for feed in feeds {
            if self.is_void(&feed)
                && let Some(header) = self.store.credential(&feed)?
            {
                self.emit(&Record::Credential { header });
            }
        }
        Ok(())
    }

    fn is_void(&self, feed: &FeedId) -> bool {
        self.store.known(feed).is_none_or(|known| known.feed().tips().is_empty())
    }

    /// Whether an importer couldn't accept the entry yet.
    fn must_wait(&self, header: &Header, at: Position) -> Result<bool, B::Error> {
        let grant = match header.authority() {
            Some(Authority::Grant(grant)) => Some(grant),
            _ => None,
        };
        if self.store.parent_of(header).iter().chain(&grant).any(|id| self.waiting_ids.contains(id))
        {
            return Ok(true);
        }
        for cited in header.frontier().iter().filter(|cited| !self.store.is_below(cited)) {
            if self.waiting_ids.contains(cited) {
                return Ok(true);
            }
            // After the first pass, a stored entry that doesn't wait has been emitted.
            let is_late = self.stage != Stage::Order;
            let is_before = self.store.position(cited)?.is_some_and(|place| is_late || place < at);
            if !(is_before || self.is_excused(cited) || (is_late && self.is_closed(&cited.feed)?)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the entries emitted so far show an importer that a feed takes no further entries.
    fn is_closed(&self, feed: &FeedId) -> Result<bool, B::Error> {
        let authority = match self.store.known(feed) {
            Some(known) => Some(known.authority()),
            None => self
                .store
                .credential(feed)?
                .and_then(|first| Header::decode(&first).ok()?.authority()),
        };
        let Some((access, authority)) = self.access.as_ref().zip(authority) else {
            return Ok(false);
        };
        let is_pinned = access.pending(&feed.author).iter().any(|pending| {
            pending.pin.feed == *feed
                && !self.waiting_ids.contains(&pending.pin)
                && access.is_about(pending.removal, *feed, authority)
        });
        Ok(is_pinned || access.standing(*feed, authority) != FeedStatus::Open)
    }

    /// Whether the fork evidence emitted so far lets an importer proceed without a cited entry.
    fn is_excused(&self, cited: &EntryId) -> bool {
        let local = self.store.catalog().local(&cited.feed);
        let is_shown = local.is_some_and(|local| self.started.contains(&local));
        let evidence = self.store.evidence(&cited.feed);
        is_shown && evidence.is_some_and(|evidence| evidence.excuses(cited.number))
    }
}

/// Returns the entries of owners' own feeds, parents before children, and those feeds.
fn owners<B: Base>(
    store: &EntryStore<Overlay<B>>,
    genesis: &Genesis,
) -> Result<(VecDeque<EntryRef>, BTreeSet<u32>), B::Error> {
    let (mut named, mut owners) = (VecDeque::new(), BTreeSet::new());
    for known in store.catalog().feeds() {
        let is_owners = genesis.is_owner(&known.id().author);
        let local = store.catalog().local(&known.id());
        let Some(local) = local.filter(|_| is_owners && known.authority() == Authority::Genesis)
        else {
            continue;
        };
        owners.insert(local);
        for mut walker in store.ways(&known.id(), &[], false)? {
            while let Some((at, next)) = store.step(&walker)? {
                named.push_back((at, local, next.behind()));
                walker = next;
            }
        }
    }
    Ok((named, owners))
}

impl<B: Base> Iterator for Export<B> {
    type Item = Result<Vec<u8>, B::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_bytes().inspect_err(|_| self.stage = Stage::Ended).transpose()
    }
}
