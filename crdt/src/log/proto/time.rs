//! Hybrid logical time: close to the wall clock, and consistent with causality.
//!
//! Based on Kulkarni, Demirbas et al., *Logical Physical Clocks and Consistent Snapshots in
//! Globally Distributed Databases* (2014), with bounds for Byzantine clocks.
//!
//! | bits | field |
//! |---|---|
//! | 48 | milliseconds since the Unix epoch |
//! | 16 | counter |
//!
//! 1. **The author's rule.** An entry's time is the maximum of: the wall clock; the author's last
//!    time + 1; and the latest cited time + 1, capped at [`MAX_LEAD`] ahead of the wall clock. So a
//!    slow clock doesn't disadvantage its author, and a Byzantine time far in the future can't drag
//!    honest authors beyond what other replicas admit.
//! 2. **Validity.** Times increase strictly along a feed. Validity requires nothing more.
//! 3. **Admission.** A replica doesn't *yet* accept an entry that is more than [`DOOR`] ahead of
//!    its wall clock. Honest nodes' clocks differ, so this isn't a protocol violation. The entry is
//!    accepted once it is within that limit, and is then called *due*.
//! 4. **A clock that was set back.** If an author's last timestamp isn't due by its own clock, the
//!    author continues in a new feed, whose timestamps start from that clock. Entries that aren't
//!    due are never cited.
//!
//! Invariant: an entry written while its author's wall clock is correct is never refused by rule 3,
//! whatever the author wrote before and whatever others did. Times prove nothing: a Byzantine
//! author's may be up to [`DOOR`] ahead, or in the past.

use std::{fmt, time::Duration};

use aether_core::Time;

/// How far the timestamps of cited entries may push a new entry's timestamp ahead of the author's
/// wall clock.
pub const MAX_LEAD: Duration = Duration::from_secs(5 * 60);

/// How far an entry's timestamp may be ahead of a replica's wall clock and still be accepted.
pub const DOOR: Duration = Duration::from_secs(10 * 60);

/// Milliseconds since the Unix epoch by a node's own clock. Only 48 bits can be encoded, so later
/// times saturate in the year 10889.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Wall(u64);

impl Wall {
    const MAX: u64 = (1 << 48) - 1;

    /// Creates a time from milliseconds since the epoch.
    pub const fn from_millis(millis: u64) -> Self {
        Self(if millis < Self::MAX { millis } else { Self::MAX })
    }

    /// Milliseconds since the epoch, below 2⁴⁸.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Returns the time elapsed since `other`, or zero if that is later.
    pub const fn since(self, other: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(other.0))
    }

    /// Extrapolates an earlier clock reading to `now`.
    pub fn at((then, wall): (Time, Self), now: Time) -> Self {
        wall.after(now.since(then))
    }

    /// Adds a duration, rounding down to whole milliseconds.
    const fn after(self, lead: Duration) -> Self {
        Self::from_millis(self.0.saturating_add(millis(lead)))
    }
}

/// Converts a duration to whole milliseconds.
const fn millis(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1000).saturating_add(duration.subsec_millis() as u64)
}

/// An entry's timestamp: 48 bits of milliseconds and a 16-bit counter. Displayed as the
/// milliseconds, a full stop and the counter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hybrid(u64);

impl Hybrid {
    /// Creates a time from the 64 bits in a header. Every value is valid.
    pub const fn from_bits(bits: u64) -> Self {
        Self(bits)
    }

    /// The 64 bits.
    pub const fn to_bits(self) -> u64 {
        self.0
    }

    /// Returns the earliest timestamp in this millisecond.
    pub const fn from_wall(wall: Wall) -> Self {
        Self(wall.0 << 16)
    }

    /// Returns the millisecond part.
    pub const fn wall(self) -> Wall {
        Wall(self.0 >> 16)
    }

    /// Whether the timestamp came from its author's wall clock, rather than from the later
    /// timestamp of a parent or cited entry. This is reliable for an honest author, unless
    /// [`MAX_LEAD`] capped the timestamp.
    #[doc(hidden)]
    pub const fn is_by_wall(self) -> bool {
        self.0 & 0xffff == 0
    }

    /// Returns the time of a new entry by rule 1. `last` is the time of the feed's last entry, and
    /// `cited` the latest time among the cited entries.
    ///
    /// Returns `None` if there is no time after `last`, which an honest feed never reaches. The
    /// author then starts a new incarnation.
    pub fn next(wall: Wall, last: Option<Self>, cited: Option<Self>) -> Option<Self> {
        let own = match last {
            Some(last) => Self(last.0.checked_add(1)?),
            None => Self(0),
        };
        let limit = Self::from_wall(wall.after(MAX_LEAD));
        let cited = cited.map_or(Self(0), |cited| Self(cited.0.saturating_add(1)).min(limit));
        Some(Self::from_wall(wall).max(own).max(cited))
    }

    /// Whether a replica whose clock shows `wall` accepts this time (rule 3).
    #[must_use]
    pub const fn is_due(self, wall: Wall) -> bool {
        wall.0 >= self.due().0
    }

    /// Returns the earliest wall clock time at which this time is accepted.
    pub const fn due(self) -> Wall {
        Wall(self.wall().0.saturating_sub(millis(DOOR)))
    }
}

impl fmt::Display for Hybrid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0 >> 16, self.0 & 0xffff)
    }
}

impl fmt::Debug for Hybrid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Hybrid({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const NOW: Wall = Wall(1_800_000_000_000);
    const MINUTE: u64 = 60_000;

    fn at(millis: u64, counter: u64) -> Hybrid {
        Hybrid(millis << 16 | counter)
    }

    #[test]
    fn an_author_writes_the_wall_clock_unless_something_is_later() {
        let now = Hybrid::from_wall(NOW);
        let earlier = at(NOW.0 - 1, 7);
        assert_eq!(Hybrid::next(NOW, None, None), Some(now));
        assert_eq!(Hybrid::next(NOW, Some(earlier), Some(earlier)), Some(now));
        assert_eq!(Hybrid::next(NOW, Some(now), None), Some(at(NOW.0, 1)));
        assert_eq!(Hybrid::next(NOW, Some(now), Some(at(NOW.0, 5))), Some(at(NOW.0, 6)));
        // A clock that was set back by an hour.
        let ahead = at(NOW.0 + 60 * MINUTE, 0xffff);
        let next = at(NOW.0 + 60 * MINUTE + 1, 0);
        assert_eq!(Hybrid::next(NOW, Some(ahead), None), Some(next));
        assert_eq!(Hybrid::next(NOW, Some(Hybrid(u64::MAX)), None), None);
    }

    #[test]
    fn what_is_cited_leads_by_five_minutes_at_most() {
        let near = at(NOW.0 + 5 * MINUTE - 1, 0);
        assert_eq!(Hybrid::next(NOW, None, Some(near)), Some(at(NOW.0 + 5 * MINUTE - 1, 1)));
        let limit = at(NOW.0 + 5 * MINUTE, 0);
        for far in [limit, at(NOW.0 + 10 * MINUTE, 3), Hybrid(u64::MAX)] {
            assert_eq!(Hybrid::next(NOW, None, Some(far)), Some(limit));
        }
    }

    #[test]
    fn admission_opens_ten_minutes_early() {
        let due = at(NOW.0 + 10 * MINUTE, 0xffff);
        assert!(due.is_due(NOW));
        assert_eq!(due.due(), NOW);
        let early = at(NOW.0 + 10 * MINUTE + 1, 0);
        assert!(!early.is_due(NOW));
        assert_eq!(early.due(), Wall(NOW.0 + 1));
        assert!(early.is_due(early.due()));
        assert!(Hybrid(0).is_due(Wall(0)));
        assert!(!Hybrid(u64::MAX).is_due(NOW));
    }

    #[test]
    fn clocks_beyond_48_bits_stop() {
        assert_eq!(Wall::from_millis(u64::MAX).as_millis(), (1 << 48) - 1);
        let next = Hybrid::next(Wall::from_millis(u64::MAX), None, None);
        assert_eq!(next, Some(at((1 << 48) - 1, 0)));
    }

    proptest! {
        #[test]
        fn the_authors_rule_keeps_to_its_bounds(
            wall in 0..u64::MAX,
            last in proptest::option::of(0..u64::MAX),
            cited in proptest::option::of(any::<u64>()),
        ) {
            let (wall, last) = (Wall::from_millis(wall), last.map(Hybrid));
            let next = Hybrid::next(wall, last, cited.map(Hybrid)).unwrap();
            prop_assert!(next >= Hybrid::from_wall(wall));
            prop_assert!(last.is_none_or(|last| next > last));
            // Unless the author's last timestamp was already ahead, replicas with the same clock
            // accept the new one.
            if last.is_none_or(|last| last < Hybrid::from_wall(wall)) {
                prop_assert!(next.is_due(wall));
            }
        }
    }
}
