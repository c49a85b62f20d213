//! The numbers of the spaces on a simulated node.

use aether_crdt::proto::{partitions::genesis_of, space::Genesis};

/// Identifies a space on a node: the control space, or the space of a partition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SpaceIndex(pub(super) u16);

impl std::fmt::Debug for SpaceIndex {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.partition() {
            None => f.write_str("control"),
            Some(partition) => write!(f, "p{partition}"),
        }
    }
}

impl SpaceIndex {
    pub(super) const CONTROL: Self = Self(0);

    pub(super) const fn of(partition: u16) -> Self {
        Self(partition + 1)
    }

    pub(super) const fn partition(self) -> Option<u16> {
        self.0.checked_sub(1)
    }

    pub(super) fn genesis(self, control: &Genesis) -> Genesis {
        self.partition().map_or_else(|| control.clone(), |n| genesis_of(control, n))
    }

    /// Returns the key of a row on the node's disk.
    pub(super) fn key(self, row: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes()[..], row].concat()
    }

    pub(super) fn split(key: &[u8]) -> (Self, &[u8]) {
        let (place, row) = key.split_first_chunk().expect("all keys begin with a place");
        (Self(u16::from_be_bytes(*place)), row)
    }

    pub(super) fn seed(self, mut seed: [u8; 32]) -> [u8; 32] {
        seed[0] ^= self.0.to_be_bytes()[1];
        seed
    }
}
