//! The limits that a document uses up over its life.

use super::{
    lanes::MAX_LEASES,
    proto::weight::{DEFAULT_LIMIT, MAX_LANES},
};
use crate::{
    log::proto::entry::Collection,
    replication::proto::replica::{Limit, Usage},
};

/// Returns the limits that a document is near. `slot` is the highest that this node has used.
pub(super) fn near(document: Collection, weight: u64, actors: usize, slot: u8) -> Vec<Usage> {
    let all = [
        Usage::near(Limit::Slots(document), u64::from(slot) + 1, 256 - MAX_LEASES as u64),
        Usage::near(Limit::Actors(document), actors as u64, MAX_LANES as u64),
        Usage::near(Limit::Weight(document), weight, DEFAULT_LIMIT),
    ];
    all.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::proto::entry::Kind;

    #[test]
    fn each_limit_warns_from_three_quarters_on() {
        let notes = Collection::new(Kind::Document, "notes");
        assert_eq!(near(notes, 1_572_863, 3_071, 94), []);
        let all: Vec<_> = near(notes, 1_572_864, 3_072, 95).iter().map(|near| near.limit).collect();
        assert_eq!(all, [Limit::Slots(notes), Limit::Actors(notes), Limit::Weight(notes)]);
    }
}
