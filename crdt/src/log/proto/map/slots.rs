//! Slots, the stored form of a key's live values, and their row layout.

use std::ops::Range;

use aether_core::wire::{Reader, WireError, Writer};

use super::{ops::Change, rows};
use crate::log::proto::{
    entry::Collection,
    id::Position,
    rows::{Base, Rows, Table, scan_prefix},
};

/// The first byte of a spilled slot's row.
const SLOT: u8 = Table::MapSlots.byte();

/// Maximum number of slots stored inline in a key's row. Beyond that each spills into its own row,
/// so the cost of a write doesn't grow with concurrent writers. Tests use a lower limit.
const MAX_INLINE_SLOTS: usize = if cfg!(test) { 2 } else { 8 };

/// Maximum size of an inline value in bytes. Longer values are read from the entry's payload.
const MAX_INLINE_VALUE: usize = 16;

/// Slot tag: the value is in the payload, and its length is encoded separately.
const TAG_LONG: u8 = u8::MAX;
/// Key row tag: inline slots follow.
const TAG_INLINE: u8 = 0;
/// Key row tag: the slots are spilled into their own rows.
const TAG_SPILLED: u8 = 1;
/// Key row tag: one slot of local feed 0 follows. Higher tags denote higher feed numbers.
const TAG_SINGLE: u8 = 2;

/// The location of an element's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// In the slot itself.
    Inline(Vec<u8>),
    /// In this range of the entry's stored payload.
    Payload(Range<usize>),
}

/// Local feed, position, index.
type SlotId = (u32, Position, u32);

/// The stored form of a live dot, which refers to its entry by position in ingestion order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    /// The local number of the entry's feed.
    pub(super) local: u32,
    pub(super) position: Position,
    /// The index of the operation in the entry.
    pub(super) index: u32,
    pub(super) source: Source,
}

impl Slot {
    /// Creates the slot for an operation that ends at offset `end` of the stored payload. Returns
    /// `None` for a removal.
    pub(super) fn of(
        local: u32,
        position: Position,
        index: u32,
        change: &Change,
        end: usize,
    ) -> Option<Self> {
        let source = match change {
            // A put's value is the last field of its operation.
            Change::Put(value) if value.len() > MAX_INLINE_VALUE => {
                Source::Payload(end - value.len()..end)
            }
            Change::Put(value) => Source::Inline(value.clone()),
            Change::Count(total) => Source::Inline(total.to_be_bytes().to_vec()),
            Change::Remove => return None,
        };
        Some(Self { local, position, index, source })
    }

    const fn id(&self) -> SlotId {
        (self.local, self.position, self.index)
    }

    /// Writes the slot's id, for the row key of a spilled slot.
    fn write_id(&self, writer: &mut Writer) {
        let index = u16::try_from(self.index).expect("an entry has at most 65,536 operations");
        writer.u32(self.local).u64(self.position.as_number()).u16(index);
    }

    fn read_id(reader: &mut Reader<'_>) -> Result<SlotId, WireError> {
        Ok((reader.u32()?, Position::from_number(reader.u64()?), reader.u16()?.into()))
    }

    /// Writes the slot without its feed, for inline storage in the key's row.
    fn write(&self, writer: &mut Writer) {
        writer.varint(self.position.as_number()).varint(self.index.into());
        self.source.write(writer);
    }

    fn read(local: u32, reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let (position, index) = (Position::from_number(reader.varint()?), varint_u32(reader)?);
        Ok(Self::new((local, position, index), Source::read(reader)?))
    }

    const fn new((local, position, index): SlotId, source: Source) -> Self {
        Self { local, position, index, source }
    }
}

/// Reads a varint of at most 32 bits.
fn varint_u32(reader: &mut Reader<'_>) -> Result<u32, WireError> {
    u32::try_from(reader.varint()?).map_err(|_| WireError::Varint)
}

impl Source {
    fn write(&self, writer: &mut Writer) {
        let number = |number: usize| u64::try_from(number).expect("a payload has at most 1 MiB");
        match self {
            Self::Inline(value) => {
                writer
                    .u8(u8::try_from(value.len())
                        .expect("an inline value is shorter than 256 bytes"))
                    .slice(value);
            }
            Self::Payload(part) => match u8::try_from(part.len()) {
                Ok(len) if usize::from(len) > MAX_INLINE_VALUE && len < TAG_LONG => {
                    writer.u8(len).varint(number(part.start));
                }
                _ => {
                    writer.u8(TAG_LONG).varint(number(part.start)).varint(number(part.len()));
                }
            },
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, WireError> {
        let number = |number: u64| usize::try_from(number).map_err(|_| WireError::Varint);
        Ok(match reader.u8()? {
            TAG_LONG => {
                let start = number(reader.varint()?)?;
                Self::Payload(start..start.saturating_add(number(reader.varint()?)?))
            }
            len if usize::from(len) > MAX_INLINE_VALUE => {
                let start = number(reader.varint()?)?;
                Self::Payload(start..start.saturating_add(len.into()))
            }
            len => Self::Inline(reader.slice(len.into())?.to_vec()),
        })
    }
}

/// Returns the prefix of exactly the spilled slots of one key.
fn key_prefix(collection: &Collection, key: &[u8]) -> Vec<u8> {
    let mut writer = Writer::with_capacity(64);
    writer.slice(&collection_prefix(collection)).bytes16(key);
    writer.finish()
}

fn feed_prefix(collection: &Collection, key: &[u8], local: u32) -> Vec<u8> {
    [&key_prefix(collection, key)[..], &local.to_be_bytes()].concat()
}

fn row(collection: &Collection, key: &[u8], slot: &Slot) -> Vec<u8> {
    let mut writer = Writer::with_capacity(64);
    writer.slice(&key_prefix(collection, key));
    slot.write_id(&mut writer);
    writer.finish()
}

/// Returns the prefix of all spilled slots of a collection.
pub(super) fn collection_prefix(collection: &Collection) -> Vec<u8> {
    let mut writer = Writer::with_capacity(64);
    writer.u8(SLOT).array(collection.id()).u8(collection.kind().to_byte());
    writer.finish()
}

/// Reads the slots whose row keys start with `from`. `prefix` is the offset of the slot's id within
/// the row key.
fn read_rows<R: Base>(rows: &R, from: &[u8], prefix: usize) -> Result<Vec<Slot>, R::Error> {
    let slots = scan_prefix(rows, from).map(|row| {
        let (row, value) = row?;
        let name = Slot::read_id(&mut Reader::new(row.get(prefix..).unwrap_or_default()));
        let source = Source::read(&mut Reader::new(&value));
        let read = name.and_then(|name| Ok(Slot::new(name, source?)));
        Ok(read.expect("rows written by this store are well-formed"))
    });
    slots.collect()
}

/// The contents of a key's row: its live slots.
///
/// The row starts with a tag byte:
///
/// | byte | rest |
/// |---|---|
/// | 0 | up to 8 slots, ascending: local feed, position, index, source |
/// | 1 | the number of slots (4), each spilled into its own row |
/// | 2 to 255 | one slot, of local feed 0 to 253: position, index, source |
///
/// A source starts with the value's length (1 byte). A value of up to 16 bytes follows inline. For
/// a longer value, its offset in the entry's stored payload follows. For a value of 255 bytes or
/// more, the source is the byte 255, the offset and the length. Numbers without a stated size are
/// [varints](Reader::varint).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyRow {
    /// All slots, sorted by id and stored in the key's row.
    Inline(Vec<Slot>),
    /// The number of slots, each stored in its own row.
    Spilled(u32),
}

impl KeyRow {
    /// Reads a key's row.
    pub(super) fn read(value: &[u8]) -> Self {
        Self::try_read(value).expect("rows written by this store are well-formed")
    }

    fn try_read(value: &[u8]) -> Result<Self, WireError> {
        let mut reader = Reader::new(value);
        match reader.u8()? {
            TAG_INLINE => {}
            TAG_SPILLED => return Ok(Self::Spilled(reader.u32()?)),
            one => {
                return Ok(Self::Inline(vec![Slot::read((one - TAG_SINGLE).into(), &mut reader)?]));
            }
        }
        let (mut rest, mut inline) = (reader.rest(), Vec::new());
        while !rest.is_empty() {
            let mut reader = Reader::new(rest);
            inline.push(Slot::read(varint_u32(&mut reader)?, &mut reader)?);
            rest = reader.rest();
        }
        Ok(Self::Inline(inline))
    }

    fn write(&self) -> Vec<u8> {
        let mut writer = Writer::with_capacity(32);
        match self {
            Self::Spilled(count) => drop(writer.u8(TAG_SPILLED).u32(*count)),
            Self::Inline(inline) => match &inline[..] {
                [slot] if slot.local <= u32::from(u8::MAX - TAG_SINGLE) => {
                    writer.u8(TAG_SINGLE + slot.local.to_le_bytes()[0]);
                    slot.write(&mut writer);
                }
                inline => {
                    writer.u8(TAG_INLINE);
                    for slot in inline {
                        writer.varint(slot.local.into());
                        slot.write(&mut writer);
                    }
                }
            },
        }
        writer.finish()
    }

    /// Returns all slots, ascending. Costs a scan if they are spilled.
    pub(super) fn all<R: Base>(
        self,
        collection: &Collection,
        key: &[u8],
        rows: &R,
    ) -> Result<Vec<Slot>, R::Error> {
        match self {
            Self::Inline(inline) => Ok(inline),
            Self::Spilled(_) => {
                let from = key_prefix(collection, key);
                read_rows(rows, &from, from.len())
            }
        }
    }
}

/// An editor for a key's slots. Reads the row once, and writes it once if it changed.
#[derive(Debug)]
pub(super) struct KeyEditor<'a> {
    collection: &'a Collection,
    key: &'a [u8],
    key_row: KeyRow,
    is_changed: bool,
    /// The bytes of the removed values that lie in payloads.
    pub(super) removed_bytes: u64,
}

impl<'a> KeyEditor<'a> {
    /// Reads a key's row, in one lookup.
    pub(super) fn read<R: Base>(
        collection: &'a Collection,
        key: &'a [u8],
        rows: &R,
    ) -> Result<Self, R::Error> {
        let value = rows.get(&rows::key(collection, key))?;
        let key_row =
            value.map_or_else(|| KeyRow::Inline(Vec::new()), |value| KeyRow::read(&value));
        Ok(Self { collection, key, key_row, is_changed: false, removed_bytes: 0 })
    }

    /// Returns a feed's slots: one, or two if it is forked. Costs a scan if they are spilled.
    pub(super) fn slots_of<R: Base>(&self, local: u32, rows: &R) -> Result<Vec<Slot>, R::Error> {
        match &self.key_row {
            KeyRow::Inline(inline) => {
                Ok(inline.iter().filter(|slot| slot.local == local).cloned().collect())
            }
            KeyRow::Spilled(_) => {
                let prefix = key_prefix(self.collection, self.key).len();
                read_rows(rows, &feed_prefix(self.collection, self.key, local), prefix)
            }
        }
    }

    /// Removes a slot, which must be present.
    pub(super) fn remove<R: Rows>(&mut self, slot: &Slot, rows: &mut R) -> Result<(), R::Error> {
        self.is_changed = true;
        if let Source::Payload(value) = &slot.source {
            self.removed_bytes += value.len() as u64;
        }
        match &mut self.key_row {
            KeyRow::Inline(inline) => {
                inline.retain(|other| other.id() != slot.id());
                Ok(())
            }
            KeyRow::Spilled(count) => {
                *count -= 1;
                rows.delete(&row(self.collection, self.key, slot))
            }
        }
    }

    /// Adds a slot, which must not be present.
    pub(super) fn insert<R: Rows>(&mut self, slot: Slot, rows: &mut R) -> Result<(), R::Error> {
        self.is_changed = true;
        match &mut self.key_row {
            KeyRow::Inline(inline) => {
                let at = inline.partition_point(|other| other.id() < slot.id());
                inline.insert(at, slot);
                Ok(())
            }
            KeyRow::Spilled(count) => {
                *count += 1;
                self.put(&slot, rows)
            }
        }
    }

    fn put<R: Rows>(&self, slot: &Slot, rows: &mut R) -> Result<(), R::Error> {
        let mut writer = Writer::default();
        slot.source.write(&mut writer);
        rows.put(row(self.collection, self.key, slot), writer.finish())
    }

    /// Writes back the changes. The layout depends only on the number of slots.
    pub(super) fn write<R: Rows>(mut self, rows: &mut R) -> Result<(), R::Error> {
        if !self.is_changed {
            return Ok(());
        }
        self.key_row = match self.key_row {
            KeyRow::Inline(inline) if inline.len() > MAX_INLINE_SLOTS => {
                self.key_row = KeyRow::Inline(Vec::new());
                inline.iter().try_for_each(|slot| self.put(slot, rows))?;
                KeyRow::Spilled(u32::try_from(inline.len()).expect("the slot count fits in a u32"))
            }
            KeyRow::Spilled(count)
                if usize::try_from(count).is_ok_and(|count| count <= MAX_INLINE_SLOTS) =>
            {
                let all = KeyRow::Spilled(count).all(self.collection, self.key, rows)?;
                for slot in &all {
                    rows.delete(&row(self.collection, self.key, slot))?;
                }
                KeyRow::Inline(all)
            }
            key_row => key_row,
        };
        let key = rows::key(self.collection, self.key);
        match &self.key_row {
            KeyRow::Inline(inline) if inline.is_empty() => rows.delete(&key),
            key_row => rows.put(key, key_row.write()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> Source {
        Source::read(&mut Reader::new(bytes)).unwrap()
    }

    #[test]
    fn a_source_of_any_length_is_read_back() {
        for len in [0, 1, MAX_INLINE_VALUE, MAX_INLINE_VALUE + 1, 254, 255, 256, 100_000] {
            let far = Source::Payload(1_000..1_000 + len);
            let source = if len > MAX_INLINE_VALUE { far } else { Source::Inline(vec![7; len]) };
            let mut writer = Writer::default();
            source.write(&mut writer);
            assert_eq!(read(&writer.finish()), source, "{len} bytes");
        }
    }

    #[test]
    fn what_is_held_is_read_back_whatever_its_feeds() {
        let slot =
            |local| Slot::new((local, Position::from_number(300), 2), Source::Payload(5..105));
        for inline in [vec![0], vec![253], vec![254], vec![70_000], vec![0, 1], vec![]] {
            let key_row = KeyRow::Inline(inline.iter().copied().map(slot).collect());
            assert_eq!(KeyRow::read(&key_row.write()), key_row, "{inline:?}");
        }
        assert_eq!(KeyRow::read(&KeyRow::Spilled(9).write()), KeyRow::Spilled(9));
        // Feed, position, index, value length, value offset.
        assert_eq!(KeyRow::Inline(vec![slot(3)]).write(), [5, 0xac, 2, 2, 100, 5]);
    }

    /// The long form must stay readable even where a short form exists, since existing rows use it.
    #[test]
    fn what_could_be_shorter_is_read_too() {
        assert_eq!(read(&[TAG_LONG, 0xe8, 7, 100]), Source::Payload(1_000..1_100));
        assert_eq!(
            KeyRow::read(&[TAG_INLINE, 0, 9, 1, 1, 7]),
            KeyRow::read(&[TAG_SINGLE, 9, 1, 1, 7])
        );
    }
}
