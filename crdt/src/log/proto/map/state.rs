//! The state hash, for checking whether two replicas have the same state.

use aether_core::{Domain, Hash, wire::Writer};

use crate::log::proto::{
    entry::{Collection, CollectionId, Kind},
    rows::{Base, scan_prefix},
};

use super::{
    read::Alive,
    rows::{self, Element, Entries},
};

const STATE: Domain = Domain::new("aether 2026-11 crdt state v1");
const VALUE: Domain = Domain::new("aether 2026-11 crdt value v1");

/// Hashes the state of all collections: BLAKE3, context `aether 2026-11 crdt state v1`, over the
/// live elements, sorted by the following fields except time and value:
///
/// | bytes | field |
/// |---|---|
/// | 16 + 1 | collection: id, kind |
/// | 4 + n | length of the key, and the key; keys sort by their bytes, not by length |
/// | 80 | entry: author, incarnation, number, hash |
/// | 4 | index |
/// | 8 | hybrid time |
/// | 32 | BLAKE3 of the value, context `aether 2026-11 crdt value v1` |
///
/// The hash excludes everything local (feed numbers, arrival order, absent dots), so replicas with
/// the same effective entries have the same hash. Costs a scan of all keys and a few lookups per
/// value, and holds one key in memory.
///
/// This is one hash over all rows rather than a sum of row hashes, because writers control the rows
/// and could find two sets with the same sum.
///
/// # Errors
/// The store fails.
pub fn state_hash<R, F>(rows: &R, feeds: &F) -> Result<Hash, R::Error>
where
    R: Base,
    F: Entries<R>,
{
    let mut hasher = STATE.hasher();
    for row in scan_prefix(rows, &rows::keys()) {
        let (row, value) = row?;
        let ((id, kind), key) = rows::read_key(&row);
        let kind = Kind::from_byte(kind).expect("rows written by this store are well-formed");
        let alive = Alive::of(&Collection::from_parts(id, kind), key, &value, rows)?;
        let mut elements = alive.elements(rows, feeds)?;
        elements.sort_by_key(|element| (element.entry, element.index));
        hasher.update(&encode_elements(&id, kind, key, &elements));
    }
    Ok(hasher.finish())
}

/// Encodes one key's elements for hashing.
fn encode_elements(id: &CollectionId, kind: Kind, key: &[u8], elements: &[Element]) -> Vec<u8> {
    let mut writer = Writer::default();
    for Element { entry, index, time, value } in elements {
        writer.array(id).u8(kind.to_byte());
        writer.u32(u32::try_from(key.len()).expect("a key is at most 1,024 bytes")).slice(key);
        entry.write(&mut writer);
        writer.u32(*index).u64(time.to_bits());
        writer.array(VALUE.hash(value).as_bytes());
    }
    writer.finish()
}
