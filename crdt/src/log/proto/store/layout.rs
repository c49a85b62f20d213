//! The row layout of the entry store.
//!
//! | first byte | rest of the key | value |
//! |---|---|---|
//! | 3 | local feed (4), number (8), hash (32) | position (8), header |
//! | 4 | position (8), page (2) | a page of the payload, if there is one |
//! | 5 | position (8) | local feed (4), number (8), hash (32) |
//! | 6 | local feed (4) | the feed: see [`write_feed`] |
//! | 7 | local feed (4), hash (32) | header of the feed's evidence |
//! | 8 | | the last position assigned (8) |
//! | 9 | collection (16 + 1) | nothing: the collection has to be rebuilt |
//! | 10 | document (16), position (8) | local feed (4), number (8), hash (32) of an entry that changes it |
//! | 11 | document (16) | the document's file |
//! | 12 | local feed (4), number (8), hash (32) | the entry has an access operation: nothing, or 1 if only keeps retain it |
//! | 13 | the same | nothing: the entry is retained but doesn't count |
//! | 14 | feed (40) | the first header of a feed with no retained entries |
//! | 15 | feed (40), number (8), hash (32) | a staged or trashed entry: length of its header (4), header, payload |
//! | 17 | feed (40) | the feed's discards: see [`discarded_value`] |
//! | 25 | hash of an entry (32) | a spare entry: length of its header (2), header, payload |
//! | 26 | document (16), hash of a change (32) | the key of the spare entry with that change |
//! | 27 | document: id (16), kind (1) | nothing: the document may need a spare that has no copy |
//!
//! Integers are big endian. Payloads are split into pages of 4,096 bytes, the last possibly
//! shorter, so that a value can be read without the whole payload. [`Table`] has all first bytes,
//! including those of the tables that other modules describe.

use aether_core::{
    Hash,
    wire::{Reader, WireError, Writer},
};

use super::discarded::Discarded;
use crate::log::proto::{
    change::ChangeHash,
    entry::{Authority, Collection, Kind, Run},
    feed::{Branch, Branches, Chains, Evidence, Feed, Shape, Tip},
    id::{EntryId, FeedId, Position, Tag},
    rows::Table,
};

/// Length of a replica-local entry reference: local feed, number, hash.
const ENTRY_REF_LEN: usize = 4 + 8 + Hash::LEN;

fn entry_key(first: u8, local: u32, tip: Tip) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + ENTRY_REF_LEN);
    writer.u8(first).u32(local).u64(tip.number).array(tip.hash.as_bytes());
    writer.finish()
}

fn read_entry_ref(reader: &mut Reader<'_>) -> Result<(u32, Tip), WireError> {
    let local = reader.u32()?;
    let number = reader.u64()?;
    Ok((local, Tip { number, hash: Hash::from_bytes(reader.array()?) }))
}

/// The key of an entry's header.
pub(super) fn header(local: u32, tip: Tip) -> Vec<u8> {
    entry_key(Table::Headers.byte(), local, tip)
}

/// The start key of a feed's headers with this number or higher.
pub(super) fn headers_from(local: u32, number: u64) -> Vec<u8> {
    let mut writer = Writer::with_capacity(13);
    writer.u8(Table::Headers.byte()).u32(local).u64(number);
    writer.finish()
}

/// The key prefix of the headers with this number and tag.
pub(super) fn headers_of(local: u32, number: u64, tag: Tag) -> Vec<u8> {
    [&headers_from(local, number)[..], tag.as_bytes()].concat()
}

/// The end key of a range that starts at [`headers_from`].
pub(super) fn headers_end(local: u32, above: u64) -> Vec<u8> {
    match (above.checked_add(1), local.checked_add(1)) {
        (Some(next), _) => headers_from(local, next),
        (None, Some(next)) => headers_from(next, 0),
        (None, None) => vec![Table::Payloads.byte()],
    }
}

/// Encodes the value of a header row.
pub(super) fn header_value(position: Position, bytes: &[u8]) -> Vec<u8> {
    [&position.as_number().to_be_bytes(), bytes].concat()
}

/// Decodes a header row into position and header.
pub(super) fn read_header(value: &[u8]) -> (Position, &[u8]) {
    let mut reader = Reader::new(value);
    let position = reader.u64().expect("rows written by this store are well-formed");
    (Position::from_number(position), reader.rest())
}

/// The key of a payload page.
pub(super) fn page(position: Position, page: usize) -> Vec<u8> {
    let page = u16::try_from(page).expect("an entry has at most 512 pages");
    let mut writer = Writer::with_capacity(1 + 8 + 2);
    writer.u8(Table::Payloads.byte()).u64(position.as_number()).u16(page);
    writer.finish()
}

/// The key that maps a position to its entry.
pub(super) fn order(position: Position) -> Vec<u8> {
    let mut writer = Writer::with_capacity(9);
    writer.u8(Table::Order.byte()).u64(position.as_number());
    writer.finish()
}

/// Encodes the value of an order row.
pub(super) fn order_value(local: u32, tip: Tip) -> Vec<u8> {
    entry_key(0, local, tip).split_off(1)
}

/// Decodes an order row into position and entry.
pub(super) fn read_order(row: &[u8], value: &[u8]) -> (Position, u32, Tip) {
    let mut key = Reader::new(row.get(1..).unwrap_or_default());
    let mut value = Reader::new(value);
    let position = key.u64().expect("rows written by this store are well-formed");
    let (local, tip) =
        read_entry_ref(&mut value).expect("rows written by this store are well-formed");
    (Position::from_number(position), local, tip)
}

/// The key of a feed's record.
pub(super) fn feed(local: u32) -> Vec<u8> {
    let mut writer = Writer::with_capacity(5);
    writer.u8(Table::Feeds.byte()).u32(local);
    writer.finish()
}

/// The key of an evidence header.
pub(super) fn witness(local: u32, hash: &Hash) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + 4 + Hash::LEN);
    writer.u8(Table::Witnesses.byte()).u32(local).array(hash.as_bytes());
    writer.finish()
}

/// The key that marks a collection for rebuilding.
pub(super) fn stale(collection: &Collection) -> Vec<u8> {
    let mut writer = Writer::with_capacity(18);
    writer.u8(Table::Stale.byte()).array(collection.id()).u8(collection.kind().to_byte());
    writer.finish()
}

/// Decodes the collection of a [`stale`] or [`unchecked`] row.
pub(super) fn read_stale(row: &[u8]) -> Collection {
    let mut reader = Reader::new(row.get(1..).unwrap_or_default());
    let id = reader.array().expect("rows written by this store are well-formed");
    let kind = reader
        .u8()
        .ok()
        .and_then(Kind::from_byte)
        .expect("rows written by this store are well-formed");
    Collection::from_parts(id, kind)
}

/// The key that records that the entry at a position changes a document.
pub(super) fn change(document: &Collection, at: Position) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + 16 + 8);
    writer.u8(Table::DocumentChanges.byte()).array(document.id()).u64(at.as_number());
    writer.finish()
}

/// The key range of a document's [`change`] rows, starting at a position.
pub(super) fn changes(document: &Collection, from: Position) -> (Vec<u8>, Vec<u8>) {
    (
        change(document, from),
        [&change(document, Position::from_number(u64::MAX))[..], &[0]].concat(),
    )
}

/// Decodes a [`change`] row into position and entry.
pub(super) fn read_change(row: &[u8], value: &[u8]) -> (Position, u32, Tip) {
    let mut key = Reader::new(row.get(17..).unwrap_or_default());
    let mut value = Reader::new(value);
    let position = key.u64().expect("rows written by this store are well-formed");
    let (local, tip) =
        read_entry_ref(&mut value).expect("rows written by this store are well-formed");
    (Position::from_number(position), local, tip)
}

/// The key of a document's snapshot file.
pub(super) fn file(document: &Collection) -> Vec<u8> {
    [&Table::DocumentFiles.prefix()[..], document.id()].concat()
}

/// The key that marks an entry as having an access operation.
pub(super) fn operation(local: u32, tip: Tip) -> Vec<u8> {
    entry_key(Table::AccessOperations.byte(), local, tip)
}

/// The key prefix of a feed's [`operation`] rows.
pub(super) fn operations_of(local: u32) -> Vec<u8> {
    [&Table::AccessOperations.prefix()[..], &local.to_be_bytes()].concat()
}

/// The key that marks a retained entry as having no effect.
pub(super) fn uncounted(local: u32, tip: Tip) -> Vec<u8> {
    entry_key(Table::Uncounted.byte(), local, tip)
}

/// The key prefix of a feed's [`uncounted`] rows.
pub(super) fn uncounted_of(local: u32) -> Vec<u8> {
    [&Table::Uncounted.prefix()[..], &local.to_be_bytes()].concat()
}

/// Decodes the entry of an [`operation`] or [`uncounted`] row.
pub(super) fn read_entry(row: &[u8]) -> (u32, Tip) {
    let mut reader = Reader::new(row.get(1..).unwrap_or_default());
    read_entry_ref(&mut reader).expect("rows written by this store are well-formed")
}

/// The key of a feed's credential: its first header, kept if the feed has no retained entries.
pub(super) fn credential(feed: &FeedId) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + FeedId::LEN);
    writer.u8(Table::Credentials.byte());
    feed.write(&mut writer);
    writer.finish()
}

/// The key of a staged entry.
pub(super) fn staged(id: &EntryId) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + EntryId::LEN);
    writer.u8(Table::Staged.byte());
    id.write(&mut writer);
    writer.finish()
}

/// Decodes the entry id of a [`staged`] row.
pub(super) fn read_staged(row: &[u8]) -> EntryId {
    let mut reader = Reader::new(row.get(1..).unwrap_or_default());
    EntryId::read(&mut reader).expect("rows written by this store are well-formed")
}

/// The key prefix of a feed's [`staged`] rows.
pub(super) fn staged_of(feed: &FeedId) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + FeedId::LEN);
    writer.u8(Table::Staged.byte());
    feed.write(&mut writer);
    writer.finish()
}

/// The key of the list of a feed's discarded entries.
pub(super) fn discarded(feed: &FeedId) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + FeedId::LEN);
    writer.u8(Table::Discarded.byte());
    feed.write(&mut writer);
    writer.finish()
}

/// Encodes a feed's discarded entries. The first byte is 1 if payloads may still be stored, and 0
/// otherwise. The first and last entry number of each run follow, 8 bytes each.
pub(super) fn discarded_value(discarded: &Discarded) -> Vec<u8> {
    let mut writer = Writer::with_capacity(1 + 16 * discarded.runs.len());
    writer.u8(discarded.is_due.into());
    for run in &discarded.runs {
        writer.u64(run.first).u64(run.last);
    }
    writer.finish()
}

/// Reads a row of [`discarded`].
pub(super) fn read_discarded(row: &[u8], value: &[u8]) -> (FeedId, Discarded) {
    try_read_discarded(row, value).expect("rows written by this store are well-formed")
}

fn try_read_discarded(row: &[u8], value: &[u8]) -> Result<(FeedId, Discarded), WireError> {
    let feed = FeedId::read(&mut Reader::new(row.get(1..).unwrap_or_default()))?;
    let mut reader = Reader::new(value);
    let (is_due, mut runs) = (reader.u8()? != 0, Vec::new());
    for _ in 0..value.len().saturating_sub(1) / 16 {
        runs.push(Run { first: reader.u64()?, last: reader.u64()? });
    }
    reader.end()?;
    Ok((feed, Discarded { runs, is_due }))
}

/// The key of a spare entry.
pub(super) fn spare(entry: &Hash) -> Vec<u8> {
    [&Table::Spares.prefix()[..], entry.as_bytes()].concat()
}

/// The key prefix of a document's [`spare_change`] rows.
pub(super) fn spare_changes(document: &Collection) -> Vec<u8> {
    [&Table::SpareChanges.prefix()[..], document.id()].concat()
}

/// The key that leads from a change to the spare entry that contains it.
pub(super) fn spare_change(document: &Collection, change: &ChangeHash) -> Vec<u8> {
    [&spare_changes(document)[..], &change.0].concat()
}

/// The key that marks a document for a search of the spares that it needs.
pub(super) fn unchecked(document: &Collection) -> Vec<u8> {
    [&Table::UncheckedDocuments.prefix()[..], document.id(), &[document.kind().to_byte()]].concat()
}

const OPEN: u8 = 0;
const PINNED: u8 = 1;

fn write_tip(writer: &mut Writer, tip: Tip) {
    writer.u64(tip.number).array(tip.hash.as_bytes());
}

fn read_tip(reader: &mut Reader<'_>) -> Result<Tip, WireError> {
    Ok(Tip { number: reader.u64()?, hash: Hash::from_bytes(reader.array()?) })
}

/// Encodes a feed's record, version 1.
///
/// | bytes | field |
/// |---|---|
/// | 1 | version, 1 |
/// | 40 | feed |
/// | 1, or 1 + 80 | authority: 0 the genesis; 1 and a grant's entry |
/// | 1 | 0 open, 1 pinned |
/// | 40 | base: number, hash |
/// | 40 and 1 | if it is open: the trunk's end; 1 if it is forked |
/// | 72 twice | if it is forked: head and tip of each branch |
/// | 4 and 40 each | if it is pinned: the number of tips, and the tips |
/// | 1, and 72 if it is 1 | whether there is evidence: its number and pair |
pub(super) fn write_feed(id: &FeedId, authority: Authority, feed: &Feed) -> Vec<u8> {
    let mut writer = Writer::with_capacity(200);
    writer.u8(1);
    id.write(&mut writer);
    match authority {
        Authority::Genesis => writer.u8(0),
        Authority::Grant(grant) => {
            writer.u8(1);
            grant.write(&mut writer);
            &mut writer
        }
    };
    match feed.shape() {
        Shape::Open(branches) => {
            writer.u8(OPEN);
            write_tip(&mut writer, branches.base());
            write_tip(&mut writer, branches.trunk());
            writer.u8(u8::from(branches.fork().is_some()));
            for branch in branches.fork().into_iter().flatten() {
                writer.array(branch.head.as_bytes());
                write_tip(&mut writer, branch.tip);
            }
        }
        Shape::Pinned(chains) => {
            writer.u8(PINNED);
            write_tip(&mut writer, chains.base());
            let tips: Vec<Tip> = chains.pinned().collect();
            writer.u32(u32::try_from(tips.len()).expect("the number of pinned tips fits in a u32"));
            tips.into_iter().for_each(|tip| write_tip(&mut writer, tip));
        }
    }
    writer.u8(u8::from(feed.evidence().is_some()));
    if let Some(evidence) = feed.evidence() {
        writer.u64(evidence.number());
        let [first, second] = evidence.pair();
        writer.array(first.as_bytes()).array(second.as_bytes());
    }
    writer.finish()
}

/// Decodes the output of [`write_feed`].
pub(super) fn read_feed(row: &[u8], value: &[u8]) -> (u32, FeedId, Authority, Feed) {
    try_read_feed(row, value).expect("rows written by this store are well-formed")
}

fn try_read_feed(row: &[u8], value: &[u8]) -> Result<(u32, FeedId, Authority, Feed), WireError> {
    let local = Reader::new(row.get(1..).unwrap_or_default()).u32()?;
    let mut reader = Reader::new(value);
    reader.u8()?;
    let id = FeedId::read(&mut reader)?;
    let authority = match reader.u8()? {
        0 => Authority::Genesis,
        _ => Authority::Grant(EntryId::read(&mut reader)?),
    };
    let shape = read_shape(&mut reader)?;
    let evidence = match reader.u8()? {
        0 => None,
        _ => {
            let number = reader.u64()?;
            let [a, b] = [reader.array()?, reader.array()?].map(Hash::from_bytes);
            Evidence::of(Tip { number, hash: a }, Tip { number, hash: b })
        }
    };
    reader.end()?;
    Ok((local, id, authority, Feed::restore(shape, evidence)))
}

fn read_shape(reader: &mut Reader<'_>) -> Result<Shape, WireError> {
    if reader.u8()? == PINNED {
        let base = read_tip(reader)?;
        let tips = (0..reader.u32()?).map(|_| read_tip(reader)).collect::<Result<_, _>>()?;
        return Ok(Shape::Pinned(Chains::restore(base, tips)));
    }
    let (base, trunk) = (read_tip(reader)?, read_tip(reader)?);
    let fork = match reader.u8()? {
        0 => None,
        _ => Some([read_branch(reader)?, read_branch(reader)?]),
    };
    Branches::restore(base, trunk, fork).map(Shape::Open).ok_or(WireError::TooShort)
}

fn read_branch(reader: &mut Reader<'_>) -> Result<Branch, WireError> {
    Ok(Branch { head: Hash::from_bytes(reader.array()?), tip: read_tip(reader)? })
}
