//! The places of filters and subscriptions, which only grow although the head may go back.
//!
//! A place is the number of the next block to report, plus the number of blocks that the chain had
//! dropped by then. On every chain but a developer's it is just the number.

use aether_consensus::{State, View};
use alloy_rlp::{RlpDecodable, RlpEncodable};

use super::Controls;
use crate::rows;

/// One time that blocks were dropped.
#[derive(RlpEncodable, RlpDecodable)]
struct Cut {
    dropped_before: u64,
    first: u64,
}

impl Controls {
    /// Notes that the head has gone back.
    pub(crate) fn cut(&mut self, state: &mut State<'_>, from: u64, to: u64) {
        let place = rows::numbered(rows::CUTS, from + self.dropped);
        let cut = Cut { dropped_before: self.dropped, first: to + 1 };
        state.put(&rows::numbered(&place, self.dropped), alloy_rlp::encode(cut));
        self.dropped += from - to;
    }

    /// Returns the place of a cursor that has stopped before one of today's blocks.
    pub(crate) fn place_of(&self, view: &View<'_>, number: u64) -> u64 {
        let mut dropped = self.dropped;
        let mut end = rows::numbered(rows::CUTS, u64::MAX);
        while let Some((key, value)) = view.last(rows::CUTS..&end, 1).pop()
            && let Cut { dropped_before, first } = rows::decode(&key, &value)
            && first > number
        {
            dropped = dropped_before;
            end = key;
        }
        number + dropped
    }

    /// Returns the first of today's blocks that a cursor at a place has not seen.
    pub(crate) fn block_at(&self, view: &View<'_>, place: u64) -> u64 {
        let start = rows::numbered(rows::CUTS, place);
        let end = rows::numbered(rows::CUTS, u64::MAX);
        let cuts = view.range(&start..&end).map(|(key, value)| rows::decode::<Cut>(&key, &value));
        let mut later = cuts.peekable();
        let dropped = later.peek().map_or(self.dropped, |cut| cut.dropped_before);
        later.map(|cut| cut.first).fold(place.saturating_sub(dropped), u64::min)
    }
}
