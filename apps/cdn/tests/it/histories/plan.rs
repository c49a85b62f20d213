//! The plan of one history: what its origin and its clients do.

use std::{ops::Range, time::Duration};

use rand_chacha::{
    ChaCha8Rng,
    rand_core::{Rng as _, SeedableRng as _},
};

/// The size above which the edges store a body in slices.
pub(super) const LARGEST: u64 = 320 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Read,
    Range(Range<u64>),
    Write,
    /// Sends a read, and disconnects after this long.
    Leave(Duration),
}

#[derive(Debug)]
pub(super) struct Visit {
    pub(super) edge: usize,
    pub(super) after: Duration,
    pub(super) action: Action,
}

/// The fault injected into the origin's first response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    None,
    /// The body arrives in pieces, with pauses in between.
    Pauses,
    /// The body stalls halfway, for longer than the timeout for an unresponsive edge.
    Stalls,
    Breaks,
    /// The response has status 503.
    Fails,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) control: &'static str,
    pub(super) len: u64,
    /// Whether the origin sends `Content-Length` and supports range requests.
    pub(super) has_length: bool,
    /// The time that the origin takes for its first response.
    pub(super) delay: Duration,
    pub(super) trouble: Trouble,
    pub(super) visits: Vec<Visit>,
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut below = |limit: u64| random.next_u64() % limit;
        let control = ["no-store", "private", "no-transform"].get(below(8) as usize);
        let len = match below(50) {
            0 => 3 * LARGEST + 7,
            1 | 2 => 270_000,
            3..6 => 70_000,
            6..9 => 0,
            _ => 1 + below(3000),
        };
        let troubles =
            [Trouble::Pauses, Trouble::Pauses, Trouble::Stalls, Trouble::Breaks, Trouble::Fails];
        let has_length = below(3) > 0;
        let trouble = troubles.get(below(14) as usize);
        let delay = Duration::from_millis([6000, 600, 600, 100, 100, 10, 0, 0][below(8) as usize]);
        let visits = (0..2 + below(5)).map(|_| {
            let action = match below(10) {
                0 => Action::Write,
                1 => Action::Leave(Duration::from_millis(below(500))),
                2 if len > 0 => {
                    let start = below(len);
                    Action::Range(start..start + 1 + below(len - start))
                }
                _ => Action::Read,
            };
            let latest = [50, 500, 2500][below(3) as usize];
            Visit { edge: below(3) as usize, after: Duration::from_millis(below(latest)), action }
        });
        let control = *control.unwrap_or(&"max-age=600");
        let trouble = *trouble.unwrap_or(&Trouble::None);
        Self { seed, control, len, has_length, delay, trouble, visits: visits.collect() }
    }

    pub(super) fn is_storable(&self) -> bool {
        self.control.starts_with("max-age")
    }

    pub(super) fn is_private(&self) -> bool {
        matches!(self.control, "no-store" | "private")
    }

    pub(super) const fn is_large(&self) -> bool {
        self.len > LARGEST
    }
}
