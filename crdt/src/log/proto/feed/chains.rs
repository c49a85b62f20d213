//! Pinned chains: the retained entries of a removed author. See rule 4 of the [module](super).

use super::{Evidence, Kept, Node, Placed, Tip};

/// The chains from a base to the tips that removals pinned. Exactly these entries are retained.
///
/// Only the tips are in memory, bounded by the limits on removals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chains {
    base: Tip,
    /// Ascending; none is an ancestor of another.
    tips: Vec<Tip>,
}

/// The result of following pins down to the base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PinOutcome {
    pub(super) chains: Chains,
    pub(super) evicted: Vec<Node>,
    pub(super) evidence: Option<Evidence>,
}

impl Chains {
    /// Restores chains from the stored values of [`base`](Self::base) and [`pinned`](Self::pinned).
    pub const fn restore(base: Tip, tips: Vec<Tip>) -> Self {
        Self { base, tips }
    }

    /// Returns the pinned tips above the base, ascending; none is an ancestor of another.
    pub fn pinned(&self) -> impl Iterator<Item = Tip> {
        self.tips.iter().copied()
    }

    /// Finds the chains from `base` to `pins` in `all`, whose highest number is `top`.
    ///
    /// # Errors
    /// Returns the highest entry of a pinned chain that is missing from `all`.
    pub(super) fn follow(
        base: Tip,
        pins: &[Tip],
        top: u64,
        all: &impl Kept,
    ) -> Result<PinOutcome, Tip> {
        let mut valid = Vec::new();
        for pin in pins {
            if descends(*pin, base, all)? {
                valid.push(*pin);
            }
        }
        valid.sort_unstable();
        valid.dedup();
        // A pin that doesn't descend from the base is treated as the base. Its chain was staged,
        // and must be evicted too.
        let top = pins.iter().map(|pin| pin.number).fold(top, u64::max);

        let mut followed = PinOutcome {
            chains: Self { base, tips: Vec::new() },
            evicted: Vec::new(),
            evidence: None,
        };
        // The entries to retain at the current number.
        let mut wanted: Vec<Tip> = Vec::new();
        for number in (base.number..=top).rev().take_while(|number| *number > base.number) {
            while let Some(pin) = valid.pop_if(|pin| pin.number == number) {
                // A pinned entry that is an ancestor of another pinned entry isn't a tip.
                if !wanted.contains(&pin) {
                    followed.chains.tips.push(pin);
                    wanted.push(pin);
                }
            }
            let level: Vec<Node> = all.at(number).collect();
            // The loop descends, so the evidence found last has the lowest number.
            followed.evidence = Evidence::among(&level).or(followed.evidence);
            let (stay, go): (Vec<Node>, Vec<Node>) =
                level.into_iter().partition(|node| wanted.contains(&node.tip()));
            followed.evicted.extend(go);
            wanted = stay.iter().map(parent).collect();
            wanted.sort_unstable();
            wanted.dedup();
        }
        followed.evicted.reverse();
        followed.chains.tips.sort_unstable();
        Ok(followed)
    }

    pub(super) fn judge(&self, node: &Node, kept: &impl Kept) -> Placed {
        if node.tip() == self.base {
            Placed::Held
        } else if node.number <= self.base.number {
            Placed::Below
        } else if kept.get(node.tip()).is_some() {
            Placed::Held
        } else {
            Placed::Pinned
        }
    }

    /// Returns the parent of the lowest retained entries.
    pub const fn base(&self) -> Tip {
        self.base
    }

    /// Returns the chains' tips, ascending. If no chain remains, returns the base, or nothing if
    /// there is no base.
    pub fn tips(&self) -> impl Iterator<Item = Tip> {
        let alone = self.tips.is_empty() && self.base != Tip::ROOT;
        self.tips.iter().copied().chain(alone.then_some(self.base))
    }
}

fn parent(node: &Node) -> Tip {
    Tip { number: node.number.saturating_sub(1), hash: node.parent }
}

/// Whether an entry lies above the base and descends from it.
///
/// # Errors
/// Returns the highest entry that is missing from `all` on the way from `tip` to the base.
fn descends(tip: Tip, base: Tip, all: &impl Kept) -> Result<bool, Tip> {
    let mut at = tip;
    while at.number > base.number {
        at = parent(&all.get(at).ok_or(at)?);
    }
    Ok(at == base && tip != base)
}
