//! Coverage counters, for events that must happen at least sometimes.

use std::{collections::BTreeMap, fmt};

/// A set of named coverage counters.
///
/// Use them to ensure that a test reaches the states that matter: count each state, and have the
/// [`Runner`](crate::Runner) require a non-zero count. The simulator counts its own faults under
/// names that start with `sim:`; [`World`](crate::World) lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sometimes(BTreeMap<&'static str, u64>);

impl Sometimes {
    /// Increments a counter.
    pub fn hit(&mut self, name: &'static str) {
        self.add(name, 1);
    }

    /// Adds `count` to a counter. Adding zero still registers the name.
    pub fn add(&mut self, name: &'static str, count: u64) {
        let total = self.0.entry(name).or_insert(0);
        *total = total.saturating_add(count);
    }

    /// Returns the value of a counter.
    pub fn count(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Iterates over the names and their counts, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(name, count)| (*name, *count))
    }

    /// Adds all counts from `other`.
    pub fn merge(&mut self, other: &Self) {
        for (name, count) in other.iter() {
            self.add(name, count);
        }
    }

    /// Returns the entries of `names` that were never hit.
    pub fn missing<'a>(&self, names: &[&'a str]) -> Vec<&'a str> {
        names.iter().copied().filter(|name| self.count(name) == 0).collect()
    }
}

/// Formats a table with one line per counter: the count, then the name.
impl fmt::Display for Sometimes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, count) in self.iter() {
            writeln!(f, "{count:>12}  {name}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_add_up_over_runs() {
        let mut first = Sometimes::default();
        first.hit("gap repaired");
        first.add("fork seen", 0);
        let mut second = Sometimes::default();
        second.add("gap repaired", 2);
        first.merge(&second);
        assert_eq!(first.count("gap repaired"), 3);
        assert_eq!(
            first.missing(&["gap repaired", "fork seen", "view changed"]),
            ["fork seen", "view changed"]
        );
        assert_eq!(first.to_string(), "           0  fork seen\n           3  gap repaired\n");
    }
}
