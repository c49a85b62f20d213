//! Judges the histories that nodes tell, and what reading them costs.
//!
//! A node may lack the beginning of a history if it says so. What it does tell must be what every
//! node has told of the same blocks, now or earlier.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::laws::Rule;

/// The blocks that may follow the last write, such as those of payments that were still waiting.
const TRAILING_BLOCKS: u64 = 8;
/// How often a proof with a recent time may ask for a block.
const FRESH: Duration = Duration::from_secs(5);

/// One node's account of one history, such as a statement.
#[derive(Clone, Debug)]
pub(crate) struct Telling {
    subject: &'static str,
    /// The node says that it lacks the blocks up to this height.
    pub(crate) after: u64,
    /// The last block that was asked for.
    until: u64,
    /// The lines, by the height of their block.
    lines: BTreeMap<u64, Vec<String>>,
    /// The sum of the lines' amounts.
    sum: i128,
    /// What the sum of the whole history must be, by the node's state at the last block.
    pub(crate) total: Option<i128>,
}

impl Telling {
    pub(crate) const fn new(subject: &'static str, after: u64, until: u64) -> Self {
        Self { subject, after, until, lines: BTreeMap::new(), sum: 0, total: None }
    }

    /// Adds a line, unless its block is later than was asked for.
    pub(crate) fn add(&mut self, height: u64, line: String, amount: i128) {
        if height <= self.until {
            self.lines.entry(height).or_default().push(line);
            self.sum += amount;
        }
    }

    pub(crate) const fn is_whole(&self) -> bool {
        self.after == 0
    }

    /// Returns the first block that both tell of, but not in the same way.
    fn first_difference(&self, other: &Self) -> Option<u64> {
        let mut shared = self.after.max(other.after) + 1..=self.until.min(other.until);
        shared.find(|height| self.lines.get(height) != other.lines.get(height))
    }

    fn at(&self, height: u64) -> String {
        self.lines.get(&height).map_or("nothing".to_owned(), |lines| lines.join(" "))
    }
}

/// What the nodes have told.
#[derive(Debug, Default)]
pub(crate) struct Books {
    /// Each node's latest telling of each subject. It outlasts the node.
    told: BTreeMap<&'static str, BTreeMap<usize, Telling>>,
    /// The archives that had all of each subject when the members were last heard. Unless such a
    /// copy is destroyed, it must be handed on.
    keepers: BTreeMap<&'static str, BTreeSet<usize>>,
}

impl Books {
    /// Records a telling, and returns the rule that it breaks, if any.
    pub(super) fn hear(&mut self, node: usize, telling: Telling) -> Option<(Rule, String)> {
        let Telling { subject, sum, total, .. } = telling;
        let told = self.told.entry(subject).or_default();
        let retold = told.iter().find_map(|(witness, earlier)| {
            let height = telling.first_difference(earlier)?;
            let [was, is] = [earlier, &telling].map(|one| one.at(height));
            let detail = format!(
                "for {subject}, block {height} had {was:.600} at node {witness}, and has {is:.600} \
                 at {node}"
            );
            Some((Rule::RETOLD, detail))
        });
        let unbalanced = total.filter(|total| telling.is_whole() && *total != sum).map(|total| {
            (Rule::UNBALANCED, format!("node {node} has a sum of {sum} for {subject}, not {total}"))
        });
        told.insert(node, telling);
        retold.or(unbalanced)
    }

    /// Notes that a node's copy was destroyed, so that no node owes what only that copy had.
    pub(crate) fn release(&mut self, node: usize) {
        self.keepers.values_mut().for_each(|keepers| _ = keepers.remove(&node));
    }

    /// Describes a history that was handed on, but that none of these members has told in full.
    pub(crate) fn loss(&self, members: &BTreeSet<usize>) -> Option<String> {
        self.keepers.iter().find_map(|(subject, keepers)| {
            let keeper = keepers.first()?;
            let tellings = members.iter().filter_map(|node| self.told[subject].get(node));
            let after = tellings.map(|telling| telling.after).min().filter(|after| *after > 0)?;
            Some(format!(
                "node {keeper} had {subject}, and now no member has it up to block {after}"
            ))
        })
    }

    /// Makes each of these archives answer for the histories that it has told in full.
    pub(crate) fn entrust(&mut self, archives: &BTreeSet<usize>) {
        for (subject, told) in &self.told {
            let whole =
                archives.iter().filter(|node| told.get(node).is_some_and(Telling::is_whole));
            self.keepers.insert(subject, whole.copied().collect());
        }
    }
}

/// Many reads while nobody writes, and the blocks that were made meanwhile.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Perusal {
    pub(crate) reads: usize,
    pub(crate) blocks: u64,
    pub(crate) time: Duration,
}

impl Perusal {
    /// Whether the time explains the blocks. One that is asked for takes a second to certify it.
    pub(super) fn is_quiet(self) -> bool {
        self.blocks <= TRAILING_BLOCKS + 2 * (1 + self.time.as_secs() / FRESH.as_secs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a telling of the blocks up to 9, with a line of one coin at each of some heights.
    fn telling(after: u64, heights: &[u64]) -> Telling {
        let mut telling = Telling::new("the statement", after, 9);
        heights.iter().for_each(|height| telling.add(*height, format!("paid in {height}"), 1));
        telling
    }

    /// Returns books in which the archive 0 has told all, and node 1 has said what it lacks.
    fn books() -> Books {
        let mut books = Books::default();
        assert_eq!(books.hear(0, telling(0, &[2, 7])), None);
        assert_eq!(books.hear(1, telling(5, &[7, 10])), None);
        books.entrust(&[0, 1].into());
        books
    }

    #[test]
    fn a_node_tells_what_all_have_told_or_says_what_it_lacks() {
        let mut changed = telling(5, &[]);
        changed.add(7, "paid twice".to_owned(), 2);
        let longer = Telling { until: 12, ..telling(0, &[2, 7]) };
        for (node, told, is_wrong) in [
            (2, telling(2, &[7]), false),
            (2, telling(9, &[]), false),
            (2, longer, false),
            (2, telling(1, &[7]), true),
            (2, telling(5, &[6, 7]), true),
            (2, changed, true),
            (0, telling(0, &[7]), true),
        ] {
            let rule = books().hear(node, told.clone()).map(|(rule, _)| rule);
            assert_eq!(rule, is_wrong.then_some(Rule::RETOLD), "{told:?}");
        }
    }

    #[test]
    fn only_a_whole_history_must_add_up() {
        for (after, total, is_wrong) in [(0, 1, false), (0, 2, true), (5, 2, false)] {
            let told = Telling { total: Some(total), ..telling(after, &[7]) };
            let rule = Books::default().hear(0, told).map(|(rule, _)| rule);
            assert_eq!(rule, is_wrong.then_some(Rule::UNBALANCED));
        }
    }

    #[test]
    fn an_archive_that_goes_in_good_order_leaves_its_history() {
        let mut books = books();
        assert_eq!(books.loss(&[0, 1].into()), None);
        assert!(books.loss(&[1].into()).is_some_and(|loss| loss.contains("up to block 5")));
        books.hear(1, telling(0, &[2, 7]));
        assert_eq!(books.loss(&[1].into()), None);
    }

    #[test]
    fn a_new_disk_is_no_excuse_but_a_destroyed_one_is() {
        let mut books = books();
        books.hear(0, telling(5, &[7]));
        books.release(1);
        assert!(books.loss(&[0, 1].into()).is_some());
        books.release(0);
        assert_eq!(books.loss(&[0, 1].into()), None);
    }

    #[test]
    fn a_node_that_prunes_owes_nothing() {
        let mut books = books();
        books.entrust(&[1].into());
        assert_eq!(books.loss(&[1].into()), None);
    }

    #[test]
    fn time_excuses_a_few_blocks_and_reads_excuse_none() {
        for (reads, blocks, seconds, is_quiet) in
            [(100, 0, 1, true), (100, 16, 1, false), (9000, 16, 1, false), (100, 16, 20, true)]
        {
            let perusal = Perusal { reads, blocks, time: Duration::from_secs(seconds) };
            assert_eq!(perusal.is_quiet(), is_quiet, "{perusal:?}");
        }
    }
}
