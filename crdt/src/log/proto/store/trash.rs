//! The trash: signed entries that this replica once retained, and has dropped.
//!
//! They are [staged](super::revocation), so they return as soon as access control asks for them: if
//! a removal lapses, or a keep names them. One more row for each feed describes what is there.
//!
//! | bytes | a row of the table 32, whose key ends with the feed (40) |
//! |---|---|
//! | 8 | when a writer first saw these entries revoked, in milliseconds; 0 until one has |
//! | 8 | the bytes of the entries |
//! | 176 each | a chain: its last entry and authority (160), its length (8) and last time (8) |

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    time::Duration,
};

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};

use super::{EntryStore, layout, revocation::unpack};
use crate::log::proto::{
    entry::{Authority, Entry, KeptTip},
    id::{EntryId, FeedId},
    rows::{Base, Rows, Table, scan_prefix},
    time::Wall,
};

/// How long lost content stays at least, from when this node saw the loss.
pub(crate) const RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);
/// Maximum number of chains that are described for a feed. The longest are.
const MAX_CHAINS: usize = 4;

/// Trashed entries that follow each other, and continue the retained ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TrashedChain {
    /// The last entry that has a payload.
    pub(crate) tip: KeptTip,
    /// The number of entries with payloads.
    pub(crate) entries: u64,
    /// The time that the last one states.
    pub(crate) time: Wall,
}

impl TrashedChain {
    pub(crate) fn write(&self, writer: &mut Writer) {
        self.tip.write(writer);
        writer.u64(self.entries).u64(self.time.as_millis());
    }

    /// Reads chains up to the end of the input.
    pub(crate) fn read_all(bytes: &[u8]) -> Result<Vec<Self>, WireError> {
        let read = |bytes| {
            let reader = &mut Reader::new(bytes);
            let tip = KeptTip::read(reader)?;
            Ok(Self { tip, entries: reader.u64()?, time: Wall::from_millis(reader.u64()?) })
        };
        bytes.chunks(2 * EntryId::LEN + 16).map(read).collect()
    }
}

/// What the trash has of one feed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trashed {
    /// When a writer first saw these entries revoked.
    since: Option<Wall>,
    bytes: u64,
    chains: Vec<TrashedChain>,
}

impl Trashed {
    pub(crate) const fn is_reported(&self) -> bool {
        self.since.is_some()
    }

    pub(crate) fn was_reported_before(&self, time: Wall) -> bool {
        self.since.is_some_and(|since| since < time)
    }

    pub(crate) fn has_expired(&self, now: Wall) -> bool {
        self.since.is_some_and(|since| now.since(since) >= RETENTION)
    }

    fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.u64(self.since.map_or(0, Wall::as_millis)).u64(self.bytes);
        self.chains.iter().for_each(|chain| chain.write(&mut writer));
        writer.finish()
    }

    fn decode(row: &[u8], value: &[u8]) -> Result<(FeedId, Self), WireError> {
        let mut reader = Reader::new(value);
        let since = Some(reader.u64()?).filter(|millis| *millis > 0).map(Wall::from_millis);
        let bytes = reader.u64()?;
        let chains = TrashedChain::read_all(reader.rest())?;
        Ok((FeedId::read(&mut Reader::new(&row[1..]))?, Self { since, bytes, chains }))
    }
}

/// The descriptions of the trash, in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trash {
    feeds: BTreeMap<FeedId, Trashed>,
    /// The feeds whose descriptions are out of date.
    touched: BTreeSet<FeedId>,
    /// Counts the changes of the descriptions.
    version: u64,
    /// The sum of the feeds' bytes.
    bytes: u64,
}

fn row(feed: &FeedId) -> Vec<u8> {
    let mut writer = Writer::default();
    feed.write(writer.u8(Table::Trash.byte()));
    writer.finish()
}

impl Trash {
    pub(super) fn read<B: Base>(rows: &B) -> Result<Self, B::Error> {
        let mut trash = Self::default();
        for found in scan_prefix(rows, &Table::Trash.prefix()) {
            let (row, value) = found?;
            let decoded = Trashed::decode(&row, &value);
            let (feed, trashed) = decoded.expect("rows written by this store are well-formed");
            trash.bytes += trashed.bytes;
            trash.feeds.insert(feed, trashed);
        }
        Ok(trash)
    }

    pub(crate) fn has(&self, feed: &FeedId) -> bool {
        self.feeds.contains_key(feed)
    }

    pub(crate) fn feeds(&self) -> impl Iterator<Item = (&FeedId, &Trashed)> {
        self.feeds.iter()
    }

    pub(crate) fn chains(&self) -> impl Iterator<Item = &TrashedChain> {
        self.feeds.values().flat_map(|trashed| &trashed.chains)
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Notes that entries of a feed may have left the trash.
    pub(super) fn touch(&mut self, feed: FeedId) {
        self.touched.extend(self.has(&feed).then_some(feed));
    }

    pub(super) fn touch_all(&mut self) {
        self.touched.extend(self.feeds.keys());
    }
}

impl<R: Rows> EntryStore<R> {
    pub(crate) const fn trash(&self) -> &Trash {
        &self.trash
    }

    /// Adds an authentic entry to the trash. Its feed gets a record if it has none.
    pub(crate) fn put_in_trash(
        &mut self,
        entry: &Entry,
        authority: Authority,
    ) -> Result<(), R::Error> {
        let feed = entry.header().feed();
        if self.known(&feed).is_none() {
            self.begin_feed(feed, authority)?;
        }
        self.trash.feeds.entry(feed).or_default().since = None;
        self.trash.touch(feed);
        self.stage(entry)
    }

    /// Stores a feed's credential if only the trash has its first entry. Peers need the credential
    /// to accept the entries that cite the feed.
    pub(crate) fn save_trashed_credential(&mut self, feed: &FeedId) -> Result<(), R::Error> {
        let is_retained = self.known(feed).is_some_and(|known| !known.feed.tips().is_empty());
        if is_retained || self.credential(feed)?.is_some() {
            return Ok(());
        }
        let first = scan_prefix(&self.rows, &layout::staged_of(feed)).next().transpose()?;
        let first = first.map(|(_, value)| unpack(&value));
        match first.filter(|entry| entry.header().number() == 1) {
            Some(entry) => self.keep_credential(entry.header()),
            None => Ok(()),
        }
    }

    /// Returns the trashed entries of a feed, parents before children.
    pub(crate) fn trashed(&self, feed: &FeedId) -> Result<Vec<EntryId>, R::Error> {
        if !self.trash.has(feed) {
            return Ok(Vec::new());
        }
        let rows = scan_prefix(&self.rows, &layout::staged_of(feed));
        rows.map(|row| Ok(layout::read_staged(&row?.0))).collect()
    }

    /// Starts the retention of all that no writer knew of yet.
    pub(crate) fn report_trash(&mut self, now: Wall) -> Result<(), R::Error> {
        for (feed, trashed) in self.trash.feeds.iter_mut().filter(|(_, of)| !of.is_reported()) {
            trashed.since = Some(now);
            self.rows.put(row(feed), trashed.encode())?;
        }
        Ok(())
    }

    /// Deletes the entries of the chosen feeds. Those of local authors always stay.
    pub(crate) fn empty_trash(
        &mut self,
        is_chosen: impl Fn(&FeedId, &Trashed) -> bool,
    ) -> Result<(), R::Error> {
        let others = self.trash.feeds().filter(|(feed, _)| !self.own.contains(&feed.author));
        let chosen = others.filter(|(feed, trashed)| is_chosen(feed, trashed));
        for feed in chosen.map(|(feed, _)| *feed).collect::<Vec<_>>() {
            for id in self.trashed(&feed)? {
                self.forget_staged(&id)?;
            }
        }
        Ok(())
    }

    /// Brings the descriptions up to date. Reads the trashed entries of the feeds that changed.
    pub(crate) fn describe_trash(&mut self) -> Result<(), R::Error> {
        for feed in mem::take(&mut self.trash.touched) {
            let (bytes, chains) = self.find_chains(&feed)?;
            let before = self.trash.feeds.remove(&feed).unwrap_or_default();
            self.trash.version += u64::from(chains != before.chains);
            self.trash.bytes = self.trash.bytes - before.bytes + bytes;
            if bytes == 0 {
                self.rows.delete(&row(&feed))?;
                continue;
            }
            let trashed = Trashed { since: before.since, bytes, chains };
            self.rows.put(row(&feed), trashed.encode())?;
            self.trash.feeds.insert(feed, trashed);
        }
        Ok(())
    }

    /// Returns the bytes of a feed's trashed entries, and their longest chains.
    fn find_chains(&self, feed: &FeedId) -> Result<(u64, Vec<TrashedChain>), R::Error> {
        let mut bytes = 0;
        // For each entry that continues the retained ones: its branch's authority, and its chain.
        let mut ends: BTreeMap<Hash, (Authority, Option<TrashedChain>)> = BTreeMap::new();
        let mut chains = BTreeMap::new();
        for found in scan_prefix(&self.rows, &layout::staged_of(feed)) {
            let (_, value) = found?;
            bytes += value.len() as u64;
            let entry = unpack(&value);
            let header = entry.header();
            let start = match self.parent_of(header) {
                _ if self.is_below(&header.id()) => None,
                None => header.authority().map(|authority| (authority, None)),
                Some(parent) if self.position(&parent)?.is_some() => {
                    self.known(feed).map(|known| (known.authority, None))
                }
                Some(parent) => ends.get(&parent.hash).copied(),
            };
            let Some((authority, mut chain)) = start else { continue };
            if !header.content().is_empty() && self.position(&header.id())?.is_none() {
                let before = chain.take().inspect(|before| _ = chains.remove(&before.tip));
                let tip = KeptTip { entry: header.id(), authority };
                let entries = before.map_or(0, |before| before.entries) + 1;
                chain = Some(TrashedChain { tip, entries, time: header.time().wall() });
                chains.extend(chain.map(|chain| (tip, chain)));
            }
            ends.insert(header.hash(), (authority, chain));
        }
        let mut chains: Vec<_> = chains.into_values().collect();
        chains.sort_by_key(|chain| std::cmp::Reverse(chain.entries));
        chains.truncate(MAX_CHAINS);
        Ok((bytes, chains))
    }

    /// Returns the retained chains that don't count, since only some removals preserve them.
    pub(crate) fn uncounted_chains(&self) -> Result<Vec<TrashedChain>, R::Error> {
        let mut chains = Vec::new();
        for (local, known) in (0..).zip(self.catalog.feeds()) {
            for tip in known.feed.tips() {
                let mut chain = None;
                let mut next = Some(EntryId { feed: known.id, number: tip.number, hash: tip.hash });
                while let Some(entry) = next
                    && !self.has_effect(local, super::tip(&entry))?
                    && let Some(header) = self.header(&entry)?
                {
                    if !header.content().is_empty() {
                        let tip = KeptTip { entry, authority: known.authority };
                        let time = header.time().wall();
                        chain.get_or_insert(TrashedChain { tip, entries: 0, time }).entries += 1;
                    }
                    next = self.parent_of(&header);
                }
                chains.extend(chain);
            }
        }
        Ok(chains)
    }

    /// Counts the staged entries of local feeds as trash.
    pub(crate) fn trash_own_staged(&mut self) -> Result<(), R::Error> {
        let own = self.own.iter().flat_map(|author| self.catalog.of(author));
        for feed in own.filter(|feed| !self.trash.has(feed)).collect::<Vec<_>>() {
            if scan_prefix(&self.rows, &layout::staged_of(&feed)).next().transpose()?.is_some() {
                self.trash.feeds.entry(feed).or_default();
                self.trash.touch(feed);
            }
        }
        Ok(())
    }
}
