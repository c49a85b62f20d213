//! Partitions: spaces that derive from a control space, and are closed and deleted with it.

use std::collections::BTreeMap;

use aether_core::Domain;

use crate::log::proto::{
    id::FeedId,
    space::{Genesis, Mode},
};

const SALT: Domain = Domain::new("aether 2026-11 partition salt v1");

/// Maximum number of partitions of a map.
pub const MAX_PARTITIONS: u16 = 1024;

/// A causal context: per feed, the number up to which all entries are held.
pub type Context = BTreeMap<FeedId, u64>;

/// Derives the genesis of a partition's space. It equals that of the control space except for the
/// salt: the first 16 bytes of BLAKE3, context `aether 2026-11 partition salt v1`, over the control
/// space's id (32) and the partition (2, big endian). The map's ticket thus grants access to all
/// partitions.
///
/// # Panics
/// Never: the name and owners come from a valid genesis.
pub fn genesis_of(control: &Genesis, partition: u16) -> Genesis {
    let id = control.space_id();
    let id = id.as_hash().as_bytes();
    let hash = SALT.hasher().update(id).update(&partition.to_be_bytes()).finish();
    let salt = *hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    let owners = control.owners().iter().copied();
    let genesis = Genesis::new(Mode::Open, salt, control.name(), owners);
    genesis.expect("the name and owners come from a valid genesis")
}
