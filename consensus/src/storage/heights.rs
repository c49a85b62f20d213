//! Reading how far each group's copy reaches from a store's raw rows.

use aether_core::{Hash, wire::Reader};
use aether_light::{GroupId, Header};

use super::chain::{BASE, BLOCKS};

/// Returns the group and the height of the block that a row of a node's store holds, if it holds
/// one. The greatest height among a backup's rows is where that copy of the group ends.
pub fn stored_height(keyspace: &str, key: &[u8], value: &[u8]) -> Option<(GroupId, u64)> {
    let (group, rest) = key.split_first_chunk()?;
    let height = match (keyspace, rest) {
        ("group-blocks", [BLOCKS, height @ ..]) => u64::from_be_bytes(height.try_into().ok()?),
        ("groups", [BASE]) => Header::read(&mut Reader::new(value)).ok()?.height,
        _ => return None,
    };
    Some((GroupId::from_hash(Hash::from_bytes(*group)), height))
}
