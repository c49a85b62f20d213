//! Subject matching, and a tree that finds all patterns matching a subject.
//!
//! A subject is a list of dot-separated tokens. In a pattern, `*` matches any one token, and a
//! final `>` matches one or more.

use std::collections::BTreeMap;

/// The maximum number of tokens of a pattern, which bounds the tree's depth.
const MAX_TOKENS: usize = 255;
/// The maximum length of a subject or pattern in a stream.
const MAX_STORED: usize = 2048;

/// Splits off the first token.
fn split(subject: &[u8]) -> (&[u8], Option<&[u8]>) {
    let dot = subject.iter().position(|byte| *byte == b'.');
    dot.map_or((subject, None), |dot| (&subject[..dot], Some(&subject[dot + 1..])))
}

pub(crate) fn tokens(subject: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    subject.split(|byte| *byte == b'.')
}

pub(crate) fn is_pattern(pattern: &[u8]) -> bool {
    tokens(pattern).count() <= MAX_TOKENS
        && tokens(pattern).all(|token| !token.is_empty())
        && tokens(pattern).rev().skip(1).all(|token| token != b">")
}

/// Whether a subject has no empty token and no wildcard.
pub(crate) fn is_literal(subject: &[u8]) -> bool {
    tokens(subject).all(|token| !matches!(token, b"" | b"*" | b">"))
}

/// Whether a pattern is valid, short enough to store, and safe to write in a NATS control line.
pub fn is_storable(pattern: &str) -> bool {
    let is_plain = pattern.bytes().all(|byte| byte > b' ' && byte != 0x7f);
    is_plain && pattern.len() <= MAX_STORED && is_pattern(pattern.as_bytes())
}

/// Whether some subject matches both patterns.
pub fn overlaps(one: &str, other: &str) -> bool {
    compare(one, other, true)
}

/// Whether a subject matches a pattern, in which `*` is any one token and a final `>` the rest.
pub fn matches(pattern: &str, subject: &str) -> bool {
    compare(pattern, subject, false)
}

fn compare(pattern: &str, other: &str, is_pattern: bool) -> bool {
    let mut one = tokens(pattern.as_bytes());
    let mut other = tokens(other.as_bytes());
    loop {
        match (one.next(), other.next()) {
            (None, None) | (Some(b">"), Some(_)) => return true,
            (Some(_), Some(b">")) if is_pattern => return true,
            (Some(a), Some(b)) if a == b || a == b"*" || (is_pattern && b == b"*") => {}
            _ => return false,
        }
    }
}

/// Whether any two of the patterns overlap.
pub(crate) fn any_overlap(patterns: &[String]) -> bool {
    (1..patterns.len()).any(|at| patterns[..at].iter().any(|other| overlaps(other, &patterns[at])))
}

/// Returns the part of a pattern before its first wildcard. Every matching subject starts with this
/// prefix.
pub(crate) fn stem(pattern: &str) -> &str {
    let literal = pattern.split('.').take_while(|token| !matches!(*token, "*" | ">"));
    &pattern[..literal.map(|token| token.len() + 1).sum::<usize>().min(pattern.len())]
}

/// A trie of values keyed by pattern. A unique number tells apart the values of one pattern.
#[derive(Debug)]
pub(crate) struct Tree<T> {
    /// The values whose pattern ends here.
    values: BTreeMap<u64, T>,
    children: BTreeMap<Box<[u8]>, Self>,
}

impl<T> Default for Tree<T> {
    fn default() -> Self {
        Self { values: BTreeMap::new(), children: BTreeMap::new() }
    }
}

impl<T> Tree<T> {
    pub(crate) fn insert(&mut self, pattern: &[u8], number: u64, value: T) {
        let node = tokens(pattern)
            .fold(self, |node, token| node.children.entry(token.into()).or_default());
        node.values.insert(number, value);
    }

    pub(crate) fn remove(&mut self, pattern: &[u8], number: u64) {
        let (token, rest) = split(pattern);
        let Some(child) = self.children.get_mut(token) else { return };
        match rest {
            Some(rest) => child.remove(rest, number),
            None => drop(child.values.remove(&number)),
        }
        if child.values.is_empty() && child.children.is_empty() {
            self.children.remove(token);
        }
    }

    /// Visits each value whose pattern matches a subject. A subject with an empty token matches
    /// nothing.
    pub(crate) fn visit<'a>(&'a self, subject: &[u8], mut visit: impl FnMut(&'a T)) {
        if tokens(subject).all(|token| !token.is_empty()) {
            self.descend(subject, &mut visit);
        }
    }

    fn descend<'a>(&'a self, subject: &[u8], visit: &mut impl FnMut(&'a T)) {
        let (token, rest) = split(subject);
        let child = |token: &[u8]| self.children.get(token);
        child(b">").into_iter().flat_map(|node| node.values.values()).for_each(&mut *visit);
        let exact = child(token).filter(|_| !matches!(token, b"*" | b">"));
        for child in exact.into_iter().chain(child(b"*")) {
            match rest {
                Some(rest) => child.descend(rest, visit),
                None => child.values.values().for_each(&mut *visit),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn matches(pattern: &[&str], subject: &[&str]) -> bool {
        match (pattern, subject) {
            ([], []) | ([">"], [_, ..]) => true,
            ([one, pattern @ ..], [other, subject @ ..]) => {
                (*one == "*" || one == other) && matches(pattern, subject)
            }
            _ => false,
        }
    }

    #[test]
    fn wildcards_count_only_as_whole_tokens() {
        assert!(["a", "a.*.>", ">", "a>.b"].iter().all(|pattern| is_pattern(pattern.as_bytes())));
        assert!(
            !["a..b", "a.", ">.a", &["a"; 256].join(".")]
                .iter()
                .any(|pattern| is_pattern(pattern.as_bytes()))
        );
        assert!(is_literal(b"a*b.>c") && !is_literal(b"a.*"));
    }

    proptest! {
        #[test]
        fn the_tree_finds_each_match_once_and_leaves_nothing_behind(
            patterns in vec("([ab*]\\.){0,3}[ab*>]", 0..30),
            subject in "([ab*>]\\.){0,3}[ab*>]",
        ) {
            let mut tree = Tree::default();
            let mut found = Vec::new();
            (0..).zip(&patterns).for_each(|(n, pattern)| tree.insert(pattern.as_bytes(), n, n));
            tree.visit(subject.as_bytes(), |n| found.push(*n));
            found.sort_unstable();
            let subject: Vec<_> = subject.split('.').collect();
            let is_match =
                |pattern: &String| matches(&pattern.split('.').collect::<Vec<_>>(), &subject);
            let matching = (0..).zip(&patterns).filter(|(_, pattern)| is_match(pattern));
            prop_assert_eq!(found, matching.map(|(n, _)| n).collect::<Vec<u64>>());
            let literal = subject.join(".").replace(['*', '>'], "c");
            for pattern in &patterns {
                prop_assert_eq!(overlaps(pattern, &literal), is_match(pattern));
                prop_assert_eq!(super::matches(pattern, &subject.join(".")), is_match(pattern));
                prop_assert!(!is_match(pattern) || literal.starts_with(stem(pattern)));
            }
            (0..).zip(&patterns).for_each(|(n, pattern)| tree.remove(pattern.as_bytes(), n));
            prop_assert!(tree.children.is_empty());
        }
    }
}
