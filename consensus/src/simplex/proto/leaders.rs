//! The leader schedule.

use aether_light::Validators;

/// The approximate number of turns in one rotation. The validator with the least stake gets at
/// least one.
const TURNS: u64 = 1024;

/// The leader schedule of an epoch. Each validator leads in proportion to its stake, with turns
/// spread as evenly as possible.
///
/// One rotation is apportioned by the Sainte-Laguë method: the next turn goes to the highest `stake
/// / (2 × turns so far + 1)`, with ties going to the lower index. Stakes are rounded up to 1/1,024
/// of the total, so that no validator is left out. Equal stakes give round-robin order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leaders(Vec<u16>);

impl Leaders {
    /// Computes the schedule for a validator set.
    pub fn new(set: &Validators) -> Self {
        let total = u128::from(set.total());
        let part = |stake: u64| {
            let part = (u128::from(stake) * u128::from(TURNS)).div_ceil(total);
            u64::try_from(part).expect("a validator's share is at most TURNS")
        };
        let mut parts: Vec<u64> = set.iter().map(|validator| part(validator.stake)).collect();
        let common = parts.iter().fold(0, |one, other| gcd(one, *other));
        for part in &mut parts {
            *part /= common;
        }
        let mut had = vec![0; parts.len()];
        let turns = (0..parts.iter().sum()).map(|_| {
            let next = highest(&parts, &had);
            had[next] += 1;
            u16::try_from(next).expect("at most 256 validators")
        });
        Self(turns.collect())
    }

    /// Returns the leader of a view. Views start at 1.
    pub fn of(&self, view: u64) -> u16 {
        let len = u64::try_from(self.0.len()).expect("the schedule's length fits in a u64");
        let turn = view.wrapping_sub(1) % len;
        self.0[usize::try_from(turn).expect("an index below the length fits in a usize")]
    }
}

/// Returns the first index with the highest `part / (2 × had + 1)`.
fn highest(parts: &[u64], had: &[u64]) -> usize {
    let mut best = 0;
    for place in 1..parts.len() {
        if parts[place] * (2 * had[best] + 1) > parts[best] * (2 * had[place] + 1) {
            best = place;
        }
    }
    best
}

const fn gcd(one: u64, other: u64) -> u64 {
    if other == 0 { one } else { gcd(other, one % other) }
}

#[cfg(test)]
mod tests {
    use aether_core::PublicKey;
    use aether_light::Validator;

    use super::*;

    fn leaders(stakes: &[u64], views: u64) -> Vec<u16> {
        let keys = (0..).map(|byte| PublicKey::from_bytes([byte; 32]));
        let set = stakes.iter().zip(keys).map(|(stake, key)| Validator { key, stake: *stake });
        let leaders = Leaders::new(&Validators::unchecked(set.collect()).unwrap());
        (1..=views).map(|view| leaders.of(view)).collect()
    }

    #[test]
    fn equal_stakes_take_turns() {
        assert_eq!(leaders(&[7; 4], 6), [0, 1, 2, 3, 0, 1]);
        assert_eq!(leaders(&[1 << 48; 3], 4), [0, 1, 2, 0]);
        assert_eq!(leaders(&[9], 2), [0, 0]);
    }

    #[test]
    fn turns_go_by_stake_and_are_spread() {
        let order = leaders(&[256, 512, 256], 8);
        assert_eq!(order, [1, 0, 2, 1, 1, 0, 2, 1]);
        let order = leaders(&[1, 1_000_000, 1_000_000, 1_000_000], 4096);
        let count = |who: u16| order.iter().filter(|leader| **leader == who).count();
        assert!((1..=5).contains(&count(0)), "a small one has a turn: {}", count(0));
        assert!((1360..=1370).contains(&count(2)), "{}", count(2));
        assert!(order.windows(5).all(|some| some.iter().any(|leader| *leader != some[0])));
    }
}
