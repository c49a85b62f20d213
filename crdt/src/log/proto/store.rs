//! The entry store: everything that a replica stores of a space.
//!
//! Each feed has a [`FeedRecord`] of about 400 bytes in memory; everything else is in [`Rows`].
//! Every change updates both, so the in-memory state is a function of the rows, and
//! [`EntryStore::open`] restores it.
//!
//! The store knows neither peers nor clocks, and doesn't enforce access. The caller passes only
//! valid entries whose authors may write and whose dependencies are satisfied. The store decides
//! which entries of a feed are retained (using [`Feed`]), drops evicted entries, stores the headers
//! that prove forks, and numbers entries in ingestion order.
//!
//! Appending an entry writes its header, payload, order and feed rows, and costs one lookup plus
//! [`map::apply`]. For entries that don't extend a tip, see the costs in
//! [`Branches`](super::feed::Branches). Those also need 72 bytes of memory for each entry of the
//! feed above the new one.
//!
//! Keys, locked entries, discards, checkpoints, rewritten values and the trash are parts with
//! private state. The store passes each entry that it stores or drops on to them.

mod catalog;
mod checkpoints;
mod discarded;
mod document_log;
mod documents;
mod keyring;
mod layout;
#[cfg(feature = "net")]
pub(crate) mod losses;
mod lost;
mod pages;
mod pinned_fork;
mod private;
mod revocation;
mod rewritten;
pub mod salvage;
mod spares;
mod traces;
mod trash;
mod walk;

use std::{collections::BTreeSet, ops::Range};

use aether_core::PublicKey;

pub(super) use self::traces::is_reissued_as;
pub use self::{
    catalog::{Catalog, FeedRecord},
    discarded::Dropped,
    documents::{BranchFilter, changes, file, file_row, next_document},
    revocation::Staged,
    walk::{Stored, Walker},
};
pub(crate) use self::{
    checkpoints::Cutting,
    document_log::{DocumentLog, Source, visit_entries},
    keyring::opened,
    lost::{LosingBranch, has_built_on},
    revocation::{Revoked, unpack as unpack_staged},
    spares::{spare, spare_with},
    traces::has_proof,
    trash::TrashedChain,
};
#[cfg(feature = "net")]
pub(crate) use self::{
    checkpoints::Missed,
    discarded::ends_dropping,
    private::{has_locked, opened_late},
    rewritten::has_rewritten,
    trash::RETENTION,
};
use super::{
    entry::{Authority, Checked, Collection, Entry, Header, Kind, Payload},
    feed::{Evidence, Feed, Kept as _, Node, Nodes, Placed, Shape, Tip},
    id::{Dot, EntryId, FeedId, Position, Tag},
    map::{self, Feeds, Op},
    rows::{Base, Rows, Table, scan_prefix},
    time::Hybrid,
};

/// Number of entry references read per batch while rebuilding a collection.
const CHUNK: usize = 256;

/// The outcome of ingesting an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Taken {
    /// The outcome of inserting the entry into its feed.
    pub placed: Placed,
    /// The entry's position in ingestion order, if it is retained, whether new or not.
    pub position: Option<Position>,
    /// Whether the fork evidence against the author changed.
    pub is_forked_anew: bool,
    /// The evicted entries that had access operations.
    pub gone: Vec<EntryId>,
}

/// A replica's storage for one space. See the [module](self).
#[derive(Clone, Debug)]
pub struct EntryStore<R> {
    rows: R,
    catalog: Catalog,
    /// The last position assigned.
    last: Position,
    /// Collections that no longer match their entries, because some were evicted.
    stale: BTreeSet<Collection>,
    /// Whether the first header of any feed without retained entries is stored.
    has_credentials: bool,
    /// The local authors. If access control drops their entries, a copy is kept so that they can be
    /// restored.
    own: BTreeSet<PublicKey>,
    checkpoints: checkpoints::Checkpoints,
    discards: discarded::Discards,
    rewritten: rewritten::Rewritten,
    spares: spares::Spares,
    traces: traces::Traces,
    revoked: Revoked,
    trash: trash::Trash,
    keyring: keyring::Keyring,
    locked: private::Locked,
    /// The bytes of a private space's retained entries.
    size: u64,
    /// The bytes of the entries that were stored since the store was opened.
    added: u64,
    /// The bytes of the values that those entries have replaced or removed.
    removed: u64,
}

impl<R: Rows> EntryStore<R> {
    /// Opens the store in these rows, or an empty one if there is none. Costs a scan of feeds.
    ///
    /// # Errors
    /// The rows can't be read. Every method that reads or writes them passes on their errors.
    ///
    /// # Panics
    /// If the rows weren't written by an entry store. This applies to every method that reads them.
    pub fn open(rows: R) -> Result<Self, R::Error> {
        let mut catalog = Catalog::default();
        for row in scan_prefix(&rows, &Table::Feeds.prefix()) {
            let (row, value) = row?;
            let (local, id, authority, feed) = layout::read_feed(&row, &value);
            let place = catalog.push(FeedRecord { id, authority, feed });
            assert_eq!(place, local, "feeds are numbered without gaps");
        }
        let checkpoints = checkpoints::Checkpoints::read(&rows)?;
        catalog.set_checkpoint(checkpoints.joined());
        let last = last(&rows)?;
        let stale = scan_prefix(&rows, &Table::Stale.prefix());
        let stale = stale.map(|row| Ok(layout::read_stale(&row?.0)));
        let stale = stale.collect::<Result<_, R::Error>>()?;
        let has_credentials = scan_prefix(&rows, &Table::Credentials.prefix()).next().is_some();
        Ok(Self {
            discards: discarded::Discards::read(&rows)?,
            rewritten: rewritten::Rewritten::read(&rows)?,
            spares: spares::Spares::read(&rows)?,
            traces: traces::Traces::read(&rows)?,
            revoked: Revoked::default(),
            trash: trash::Trash::read(&rows)?,
            keyring: keyring::Keyring::read(&rows)?,
            locked: private::Locked::read(&rows)?,
            size: private::read_size(&rows)?,
            added: 0,
            removed: 0,
            rows,
            catalog,
            checkpoints,
            last,
            stale,
            has_credentials,
            own: BTreeSet::new(),
        })
    }

    /// Sets the local authors. If access control drops their entries, a copy is kept so that they
    /// can be restored.
    pub fn own(&mut self, authors: impl IntoIterator<Item = PublicKey>) {
        self.own = authors.into_iter().collect();
    }

    /// The rows.
    pub const fn rows(&self) -> &R {
        &self.rows
    }

    /// Returns the rows, for writing data that doesn't belong to the store.
    pub const fn rows_mut(&mut self) -> &mut R {
        &mut self.rows
    }

    /// Returns the catalog of known feeds.
    pub const fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the record of a feed.
    pub fn known(&self, feed: &FeedId) -> Option<&FeedRecord> {
        self.catalog.known(feed)
    }

    /// A feed's local number.
    fn local(&self, feed: &FeedId) -> Option<u32> {
        self.catalog.local(feed)
    }

    /// The feed with this local number.
    fn at(&self, local: u32) -> &FeedRecord {
        self.catalog.at(local)
    }

    /// Returns the last position assigned.
    pub const fn last(&self) -> Position {
        self.last
    }

    pub(crate) const fn added(&self) -> u64 {
        self.added
    }

    pub(crate) const fn removed(&self) -> u64 {
        self.removed
    }

    /// Returns the proof that a feed's author forked it, if there is any.
    pub fn evidence(&self, feed: &FeedId) -> Option<Evidence> {
        self.known(feed)?.feed.evidence()
    }

    /// Returns the collections that must be rebuilt because entries that changed them were evicted.
    pub const fn stale(&self) -> &BTreeSet<Collection> {
        &self.stale
    }

    /// Rebuilds a collection by reading all retained entries. For a document nothing is read, since
    /// the task that has the document open rebuilds it.
    pub fn rebuild(&mut self, collection: &Collection) -> Result<(), R::Error> {
        if collection.kind() == Kind::Document {
            self.stale.remove(collection);
            return self.rows.delete(&layout::stale(collection));
        }
        map::clear(collection, &mut self.rows)?;
        let mut after = Position::ZERO;
        loop {
            let some = self.order(after).take(CHUNK).collect::<Result<Vec<_>, _>>()?;
            for (at, local, tip) in &some {
                if !self.has_effect(*local, *tip)? {
                    continue;
                }
                let entry = self
                    .entry(*local, *tip)?
                    .expect("an entry with a log position is in the store");
                let batch = map::Batch::of(&entry, *at);
                map::apply_to(collection, &batch, &mut self.rows, &self.catalog)?;
            }
            match some.last() {
                Some((last, ..)) if some.len() == CHUNK => after = *last,
                _ => break,
            }
        }
        self.stale.remove(collection);
        self.rows.delete(&layout::stale(collection))
    }

    /// Returns an entry's position in ingestion order, or `None` if it isn't retained.
    pub fn position(&self, id: &EntryId) -> Result<Option<Position>, R::Error> {
        self.catalog.position(&self.rows, id)
    }

    /// Returns the header of a retained entry.
    pub fn header(&self, id: &EntryId) -> Result<Option<Checked<Header>>, R::Error> {
        let Some(local) = self.local(&id.feed) else { return Ok(None) };
        let value = self.rows.get(&layout::header(local, tip(id)))?;
        Ok(value.map(|value| restore(layout::read_header(&value).1)))
    }

    /// Returns a retained entry. It has no payload if that was discarded and deleted.
    pub fn entry(&self, local: u32, tip: Tip) -> Result<Option<Entry>, R::Error> {
        match entry(&self.rows, local, tip)? {
            None => self.bare(local, tip),
            entry => Ok(entry),
        }
    }

    /// Returns the entries after a position, in ingestion order.
    pub fn order(
        &self,
        after: Position,
    ) -> impl Iterator<Item = Result<(Position, u32, Tip), R::Error>> {
        order(&self.rows, after)
    }

    /// Returns the two headers that prove a fork of the feed, sorted by hash.
    pub fn witnesses(&self, feed: &FeedId) -> Result<Option<[Vec<u8>; 2]>, R::Error> {
        let (Some(local), Some(evidence)) = (self.local(feed), self.evidence(feed)) else {
            return Ok(None);
        };
        let [first, second] = evidence.pair();
        let first = self.rows.get(&layout::witness(local, &first))?;
        Ok(first.zip(self.rows.get(&layout::witness(local, &second))?).map(<[_; 2]>::from))
    }

    /// Returns the outcome that inserting an entry would have, or `None` if its feed is unknown.
    /// Costs at most one lookup. The signature need not be verified yet.
    pub fn judge(&self, header: &Header) -> Result<Option<Placed>, R::Error> {
        let by_cut = self.judge_by_cut(&header.id());
        let Some(local) = self.local(&header.feed()) else {
            return Ok(by_cut.filter(|placed| !placed.is_new()));
        };
        by_cut.map_or_else(|| self.judge_by_feed(local, &node(header)), Ok).map(Some)
    }

    fn judge_by_feed(&self, local: u32, node: &Node) -> Result<Placed, R::Error> {
        let feed = &self.at(local).feed;
        let kept = match feed.shape() {
            Shape::Open(branches) if branches.look_up(node).is_none() => Nodes::default(),
            _ => self.nodes(local, node.number, node.number)?,
        };
        Ok(feed.judge(node, &kept))
    }

    /// Whether a header would change its feed's fork evidence. Costs at most one lookup. The
    /// signature need not be verified yet.
    pub fn is_news(&self, header: &Header) -> Result<bool, R::Error> {
        let Some(local) = self.local(&header.feed()) else { return Ok(false) };
        let kept = self.nodes(local, header.number(), header.number())?;
        Ok(self.at(local).feed.clone().witness(&node(header), &kept))
    }

    /// Ingests a valid entry whose dependencies are satisfied, and drops the entries that it
    /// evicts. A discarded payload isn't stored. `authority` is the feed's authority.
    pub fn take(&mut self, entry: &Entry, authority: Authority) -> Result<Taken, R::Error> {
        let stripped = self.stripped(entry);
        let entry = stripped.as_ref().unwrap_or(entry);
        let opened = keyring::try_open(&self.rows, entry)?;
        let entry = opened.as_ref().unwrap_or(entry);
        let (header, node) = (entry.header(), node(entry.header()));
        let by_cut = self.judge_by_cut(&header.id());
        // Don't assign a local number to a feed until its first entry arrives.
        let is_orphan = node.number > 1 && self.local(&header.feed()).is_none();
        if let Some(placed) = by_cut.or(is_orphan.then_some(Placed::Gap)).filter(|of| !of.is_new())
        {
            let position = self.position(&header.id())?.filter(|_| placed.is_kept());
            return Ok(Taken { placed, position, is_forked_anew: false, gone: Vec::new() });
        }
        let local = self.register_feed(header.feed(), authority);
        let judged = by_cut.map_or_else(|| self.judge_by_feed(local, &node), Ok)?;
        let kept = match judged {
            Placed::Appended => Nodes::default(),
            // Evictions may reach up to the feed's tip.
            Placed::Lowered { .. } | Placed::Replaced { .. } => {
                self.nodes(local, node.number, u64::MAX)?
            }
            _ => self.nodes(local, node.number, node.number)?,
        };
        let before = self.at(local).feed.evidence();
        let fork = documents::fork(&self.at(local).feed);
        if by_cut.is_some() {
            self.append_survivor(local, node);
        }
        let known = self.catalog.at_mut(local);
        let placed = by_cut.unwrap_or_else(|| known.feed.insert(node, &kept));
        let evidence = known.feed.evidence();
        let is_forked_anew = evidence != before;
        // Documents use one branch of a forked feed, and need a rebuild only if that choice
        // changes.
        let is_recounted = documents::fork(&known.feed) != fork;
        if is_forked_anew {
            self.store_witnesses(local, before, &[header])?;
        }
        let mut gone = Vec::new();
        if let Some(evicted) = placed.evicted() {
            for node in kept.above(evicted) {
                if let Some(entry) = self.entry(local, node.tip())? {
                    self.put_in_trash(&entry, self.at(local).authority)?;
                }
                gone.extend(self.drop_entry(local, node.tip(), is_recounted)?);
            }
        }
        if placed.is_new() {
            self.put(local, entry)?;
            self.apply(local, entry)?;
            if is_recounted {
                self.recount(local)?;
            }
        }
        if placed.is_new() || is_forked_anew {
            self.write_feed(local)?;
        }
        let position = if placed.is_kept() { self.position(&header.id())? } else { None };
        Ok(Taken { placed, position, is_forked_anew, gone })
    }

    /// Records fork evidence for a known feed: two headers with the same number. Returns whether
    /// the stored evidence changed.
    pub fn note(
        &mut self,
        first: &Checked<Header>,
        second: &Checked<Header>,
    ) -> Result<bool, R::Error> {
        let evidence = Evidence::of(node(first).tip(), node(second).tip());
        let local = self.local(&first.feed()).filter(|_| first.feed() == second.feed());
        let (Some(local), Some(evidence)) = (local, evidence) else { return Ok(false) };
        let known = self.catalog.at_mut(local);
        let before = known.feed.evidence();
        if !known.feed.note(evidence) {
            return Ok(false);
        }
        self.store_witnesses(local, before, &[first, second])?;
        self.write_feed(local)?;
        Ok(true)
    }

    /// Checks an authentic header against the retained entries for fork evidence. Returns whether
    /// the stored evidence changed.
    pub fn show(&mut self, header: &Checked<Header>) -> Result<bool, R::Error> {
        let Some(local) = self.local(&header.feed()) else { return Ok(false) };
        let node = node(header);
        let kept = self.nodes(local, node.number, node.number)?;
        let known = self.catalog.at_mut(local);
        let before = known.feed.evidence();
        if !known.feed.witness(&node, &kept) {
            return Ok(false);
        }
        self.store_witnesses(local, before, &[header])?;
        self.write_feed(local)?;
        Ok(true)
    }

    /// Returns the feed's local number, assigning one if the feed is unknown. A feed with no
    /// retained entries may restart under another authority.
    fn register_feed(&mut self, id: FeedId, authority: Authority) -> u32 {
        if let Some(local) = self.local(&id) {
            let known = self.catalog.at_mut(local);
            if known.feed.tips().is_empty() {
                known.authority = authority;
            }
            return local;
        }
        self.catalog.push(FeedRecord { id, authority, feed: Feed::default() })
    }

    fn put(&mut self, local: u32, entry: &Entry) -> Result<(), R::Error> {
        self.last = self.last.next();
        let header = entry.header();
        let tip = tip(&header.id());
        let bytes = layout::header_value(self.last, &header.encode());
        let size = bytes.len() + entry.payload().as_bytes().len();
        self.added += size as u64;
        self.resize(size, 0)?;
        self.rows.put(layout::header(local, tip), bytes)?;
        if !entry.payload().as_bytes().is_empty() {
            pages::put(&mut self.rows, self.last, 0, entry.payload().as_bytes())?;
            self.put_private(local, entry)?;
        }
        self.rows.put(layout::order(self.last), layout::order_value(local, tip))?;
        if header.access().is_some() {
            self.rows.put(layout::operation(local, tip), Vec::new())?;
        }
        let at = self.last;
        self.traces_mut().note_overwrites(entry)?;
        self.put_changes(local, entry, at)?;
        self.rewritten_mut().note_origin(entry, at)?;
        self.rows.put(Table::LastPosition.prefix().to_vec(), layout::header_value(at, &[]))
    }

    /// Applies the most recently stored entry to the collections.
    fn apply(&mut self, local: u32, entry: &Entry) -> Result<(), R::Error> {
        let (id, batch) = (entry.header().id(), map::Batch::of(entry, self.last));
        let is_alone = self.at(local).feed.evidence().is_none();
        if is_alone || !has_tag_collision(&id, &self.nodes(local, id.number, id.number)?) {
            self.removed += map::apply_and_count(&batch, &mut self.rows, &self.catalog)?;
            return Ok(());
        }
        batch.collections().iter().try_for_each(|collection| self.make_stale(collection))
    }

    fn make_stale(&mut self, collection: &Collection) -> Result<(), R::Error> {
        if collection.kind() == Kind::Document {
            self.rows.delete(&layout::file(collection))?;
        }
        if self.stale.insert(*collection) {
            self.rows.put(layout::stale(collection), Vec::new())?;
        }
        Ok(())
    }

    /// Drops an entry. Returns its id if it had an access operation.
    fn drop_entry(
        &mut self,
        local: u32,
        tip: Tip,
        is_recounted: bool,
    ) -> Result<Option<EntryId>, R::Error> {
        let row = layout::header(local, tip);
        let Some(value) = self.rows.get(&row)? else { return Ok(None) };
        let (position, _) = layout::read_header(&value);
        let entry = self.entry(local, tip)?.expect("an entry with a stored header is in the store");
        let mut gone = None;
        if entry.header().access().is_some() {
            self.keyring_mut().note_lost_removal(&entry)?;
            gone = Some(entry.header().id());
            self.rows.delete(&layout::operation(local, tip))?;
        }
        self.drop_changes(&entry, position)?;
        if is_recounted {
            documents::of(&entry).try_for_each(|document| self.make_stale(document))?;
        }
        for collection in map::Batch::of(&entry, position).collections() {
            self.make_stale(&collection)?;
        }
        self.rows.delete(&layout::order(position))?;
        self.rows.delete(&row)?;
        self.resize(0, value.len())?;
        self.drop_private(local, &entry, position)?;
        pages::delete(&mut self.rows, position, 0, entry.payload().as_bytes().len())?;
        Ok(gone)
    }

    /// Stores the headers of the current fork evidence and drops those of the previous evidence.
    /// Each must be in `headers`, or already stored as an entry or as evidence.
    fn store_witnesses(
        &mut self,
        local: u32,
        before: Option<Evidence>,
        headers: &[&Checked<Header>],
    ) -> Result<(), R::Error> {
        let Some(evidence) = self.at(local).feed.evidence() else { return Ok(()) };
        self.keyring.on_fork();
        for hash in evidence.pair() {
            let row = layout::witness(local, &hash);
            let kept = Tip { number: evidence.number(), hash };
            let given = headers.iter().find(|header| header.hash() == hash);
            let bytes = match given {
                Some(header) => Some(header.encode()),
                None => self
                    .rows
                    .get(&layout::header(local, kept))?
                    .map(|value| layout::read_header(&value).1.to_vec()),
            };
            if let Some(bytes) = bytes {
                self.rows.put(row, bytes)?;
            }
        }
        let stays = evidence.pair();
        for hash in before.map(|before| before.pair()).into_iter().flatten() {
            if !stays.contains(&hash) {
                self.rows.delete(&layout::witness(local, &hash))?;
            }
        }
        Ok(())
    }

    fn write_feed(&mut self, local: u32) -> Result<(), R::Error> {
        let FeedRecord { id, authority, feed } = self.catalog.at(local);
        let value = layout::write_feed(id, *authority, feed);
        self.rows.put(layout::feed(local), value)
    }

    /// Returns a feed's retained entries with numbers in `from..=to`.
    fn nodes(&self, local: u32, from: u64, to: u64) -> Result<Nodes, R::Error> {
        let rows = self
            .rows
            .scan(&layout::headers_from(local, from), Some(&layout::headers_end(local, to)));
        rows.map(|row| {
            let header = restore(layout::read_header(&row?.1).1);
            Ok(node(&header))
        })
        .collect()
    }
}

/// Reads an entry from a store's rows. Returns `None` if its payload was discarded and dropped.
///
/// # Errors
/// The rows can't be read.
///
/// # Panics
/// As [`EntryStore::open`].
pub fn entry<B: Base>(rows: &B, local: u32, tip: Tip) -> Result<Option<Entry>, B::Error> {
    let Some(value) = rows.get(&layout::header(local, tip))? else { return Ok(None) };
    let (position, header) = layout::read_header(&value);
    let header = restore(header);
    // A concurrent reader may see a half-evicted entry.
    let Some(payload) = payload(rows, position, &header)? else { return Ok(None) };
    let payload = Payload::decode(payload).expect("rows written by this store are well-formed");
    let entry = Entry::new(header, payload).expect("rows written by this store are well-formed");
    private::with_plaintext(rows, position, entry).map(Some)
}

/// Reads the header of a retained entry.
#[cfg(feature = "net")]
pub(crate) fn header<B: Base>(
    rows: &B,
    local: u32,
    tip: Tip,
) -> Result<Option<Checked<Header>>, B::Error> {
    Ok(rows.get(&layout::header(local, tip))?.map(|value| restore(layout::read_header(&value).1)))
}

/// Whether an entry is retained, with or without its payload.
///
/// # Errors
/// The rows can't be read.
pub fn is_kept<B: Base>(rows: &B, local: u32, tip: Tip) -> Result<bool, B::Error> {
    Ok(rows.get(&layout::header(local, tip))?.is_some())
}

/// Reads the payload of the entry at a position, if it is stored.
fn payload<B: Base>(rows: &B, at: Position, header: &Header) -> Result<Option<Vec<u8>>, B::Error> {
    let len = usize::try_from(header.content().bytes).unwrap_or(usize::MAX);
    pages::part(rows, at, 0..len)
}

/// Whether a row is append-only: written once, with a key after all others of its kind. An LSM
/// engine should store such rows separately, so that they need no compaction.
pub fn is_appended(row: &[u8]) -> bool {
    row.first() == Some(&Table::Payloads.byte())
}

/// Returns the id and time of the entry at a position, or `None` if it isn't retained. `feeds`
/// resolves the local feed numbers in the rows.
///
/// # Errors
/// The rows can't be read.
pub fn name<B: Base, F: Feeds>(
    rows: &B,
    feeds: &F,
    at: Position,
) -> Result<Option<(EntryId, Hybrid)>, B::Error> {
    let row = layout::order(at);
    let Some(value) = rows.get(&row)? else { return Ok(None) };
    let (_, local, Tip { number, hash }) = layout::read_order(&row, &value);
    let Some(value) = rows.get(&layout::header(local, Tip { number, hash }))? else {
        return Ok(None);
    };
    let time = restore(layout::read_header(&value).1).time();
    Ok(Some((EntryId { feed: feeds.feed(local), number, hash }, time)))
}

/// Reads a byte range of the payload at a position, or `None` if it isn't stored.
///
/// # Errors
/// The rows can't be read.
pub fn part<B: Base>(
    rows: &B,
    at: Position,
    part: Range<usize>,
) -> Result<Option<Vec<u8>>, B::Error> {
    pages::part(rows, at, part)
}

/// Reads the entries after a position from a store's rows, in ingestion order.
///
/// # Errors
/// Read errors are yielded as items.
pub fn order<B: Base>(
    rows: &B,
    after: Position,
) -> impl Iterator<Item = Result<(Position, u32, Tip), B::Error>> {
    let rows = rows.scan(&layout::order(after.next()), Some(&Table::Order.end()));
    rows.map(|row| row.map(|(row, value)| layout::read_order(&row, &value)))
}

/// Reads the last assigned position from a store's rows.
///
/// # Errors
/// The rows can't be read.
pub fn last<B: Base>(rows: &B) -> Result<Position, B::Error> {
    let value = rows.get(&Table::LastPosition.prefix())?;
    Ok(value.map_or(Position::ZERO, |value| layout::read_header(&value).0))
}

/// Returns an entry's operations on maps, sets, counters and registers, with their dots.
pub(crate) fn map_ops(entry: &Entry) -> impl Iterator<Item = (Dot, &Collection, Op)> {
    let id = entry.header().id();
    (0..).zip(entry.plain().ops()).filter_map(move |(index, (collection, bytes))| {
        let op = Op::decode(bytes).ok().filter(|op| op.fits(collection.kind()))?;
        Some((id.dot(index), collection, op))
    })
}

fn restore(bytes: &[u8]) -> Checked<Header> {
    Header::restore(bytes).expect("rows written by this store are well-formed")
}

/// Whether another entry with the same number has the same tag, so that a dot would refer to both.
fn has_tag_collision(id: &EntryId, level: &Nodes) -> bool {
    level.iter().any(|node| node.hash != id.hash && Tag::of(&node.hash) == id.tag())
}

fn tip(id: &EntryId) -> Tip {
    Tip { number: id.number, hash: id.hash }
}

fn node(header: &Header) -> Node {
    let parent = header.parent().map_or(Tip::ROOT.hash, |parent| parent.hash);
    Node { number: header.number(), hash: header.hash(), parent }
}

#[cfg(test)]
mod tests;
