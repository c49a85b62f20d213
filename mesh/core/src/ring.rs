//! The rings on which nodes choose their neighbours.
//!
//! Each ring orders all keys by a different hash, as in Rapid (Suresh et al. 2018). If each node of
//! a set links to the nearest on both sides of one ring, the set is connected. With two rings, the
//! number of hops between any two grows with the logarithm of their number. All layers use the same
//! rings, so sets with the same nodes share their links.

use crate::{Domain, PublicKey};

const PLACE: Domain = Domain::new("aether 2027-01 ring place v1");

/// The number of rings.
pub const RINGS: usize = 8;

/// A key's position on each ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place([u32; RINGS]);

/// One of the two directions of a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Side {
    ring: usize,
    is_forward: bool,
}

/// Returns both sides of each of these rings, as far as they exist.
pub fn sides(rings: std::ops::Range<usize>) -> impl Iterator<Item = Side> {
    let rings = rings.take_while(|ring| *ring < RINGS);
    rings.flat_map(|ring| [true, false].map(|is_forward| Side { ring, is_forward }))
}

impl Place {
    /// Returns the place of a key.
    pub fn of(key: &PublicKey) -> Self {
        let hash = PLACE.hash(key.as_bytes());
        let (words, _) = hash.as_bytes().as_chunks();
        Self(std::array::from_fn(|ring| u32::from_be_bytes(words[ring])))
    }

    /// Returns how far another place is from this one.
    pub const fn distance(&self, other: &Self, side: Side) -> u32 {
        let forward = other.0[side.ring].wrapping_sub(self.0[side.ring]);
        if side.is_forward { forward } else { forward.wrapping_neg() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_on_one_side_has_this_node_as_its_nearest_on_the_other() {
        let places = Vec::from_iter((0..50).map(|n| Place::of(&PublicKey::from_bytes([n; 32]))));
        let nearest = |from: &Place, side| {
            let others = places.iter().filter(|other| *other != from);
            *others.min_by_key(|other| from.distance(other, side)).unwrap()
        };
        assert_eq!(sides(0..99).count(), 2 * RINGS);
        for side in sides(0..RINGS) {
            let opposite = Side { is_forward: !side.is_forward, ..side };
            assert!(places.iter().all(|place| nearest(&nearest(place, side), opposite) == *place));
        }
    }
}
