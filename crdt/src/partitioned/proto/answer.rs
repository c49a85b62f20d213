//! Owners' answers to reads, and how they are joined.
//!
//! # The join
//!
//! An answer contains a key's live elements and the responder's causal context: per feed, the
//! number up to which it holds all entries. If an answer's context covers an element's entry but
//! the answer omits the element, that responder has seen it removed. All other elements are live in
//! the join. The join thus equals the state of one replica with all responders' entries (Bieniusa
//! et al., arXiv 1210.3368; Almeida et al., delta state CRDTs with causal contexts, arXiv
//! 1603.01529).
//!
//! This is exact except for forked feeds. A number doesn't identify the branch, so an element of
//! one branch may be missed until the replicas have run anti-entropy.

use std::collections::{BTreeMap, BTreeSet};

use crate::log::proto::{id::FeedId, map::Element};
pub use crate::replication::proto::partition::Context;

/// One owner's answer to a read of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The causal context. It is read before the elements, so the elements reflect every entry that
    /// it covers.
    pub context: Context,
    /// The key's live elements.
    pub elements: Vec<Element>,
}

/// The join of several answers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Joined {
    /// The live elements, sorted by entry and index.
    pub elements: Vec<Element>,
    /// The indices of answers that differ from the join. Their senders are missing a write.
    pub stale: BTreeSet<usize>,
}

/// Joins several owners' answers for one key.
pub fn join<'a>(answers: impl IntoIterator<Item = (&'a Context, &'a [Element])>) -> Joined {
    let answers: Vec<(&Context, &[Element])> = answers.into_iter().collect();
    let name = |element: &Element| (element.entry, element.index);
    let shown: Vec<BTreeSet<_>> =
        answers.iter().map(|(_, elements)| elements.iter().map(name).collect()).collect();
    let is_dead = |element: &Element| {
        let EntryName { feed, number } = element.into();
        answers.iter().zip(&shown).any(|((context, _), shown)| {
            let is_covered = context.get(&feed).is_some_and(|upto| number <= *upto);
            is_covered && !shown.contains(&name(element))
        })
    };
    let all = answers.iter().flat_map(|(_, elements)| elements.iter());
    let all: BTreeMap<_, &Element> = all.map(|element| (name(element), element)).collect();
    let alive: BTreeMap<_, &Element> =
        all.into_iter().filter(|(_, element)| !is_dead(element)).collect();
    let is_stale = |shown: &BTreeSet<_>| !shown.iter().eq(alive.keys());
    let stale = shown.iter().enumerate().filter(|(_, shown)| is_stale(shown));
    Joined {
        stale: stale.map(|(place, _)| place).collect(),
        elements: alive.into_values().cloned().collect(),
    }
}

struct EntryName {
    feed: FeedId,
    number: u64,
}

impl From<&Element> for EntryName {
    fn from(element: &Element) -> Self {
        Self { feed: element.entry.feed, number: element.entry.number }
    }
}

/// A page of one owner's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The owner's causal context, read before the keys.
    pub context: Context,
    /// Keys with their live elements, ascending.
    pub keys: Vec<(Vec<u8>, Vec<Element>)>,
    /// Whether more keys follow.
    pub more: bool,
}

/// Pages of one partition, joined key by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinedPage {
    /// Keys that have live elements, ascending.
    pub keys: Vec<(Vec<u8>, Vec<Element>)>,
    /// The last key examined, if more follow.
    pub next: Option<Vec<u8>>,
    /// The indices of the pages that differ from the join.
    pub stale: BTreeSet<usize>,
}

/// Joins pages that start at the same key, up to the end of the shortest.
pub fn join_pages(pages: &[Page]) -> JoinedPage {
    let ends = pages.iter().filter(|page| page.more).filter_map(|page| page.keys.last());
    let next: Option<Vec<u8>> = ends.map(|(key, _)| key.clone()).min();
    let is_within = |key: &[u8]| next.as_ref().is_none_or(|next| key <= &next[..]);
    let by_key: Vec<BTreeMap<&[u8], &[Element]>> = pages
        .iter()
        .map(|page| page.keys.iter().map(|(key, all)| (&key[..], &all[..])).collect())
        .collect();
    let keys: BTreeSet<&[u8]> =
        by_key.iter().flat_map(|page| page.keys().copied()).filter(|key| is_within(key)).collect();
    let mut joined = JoinedPage { next: next.clone(), ..JoinedPage::default() };
    for key in keys {
        let answers = pages.iter().zip(&by_key).map(|(page, by_key)| {
            let elements: &[Element] = by_key.get(key).copied().unwrap_or_default();
            (&page.context, elements)
        });
        let Joined { elements, stale } = join(answers);
        joined.stale.extend(stale);
        if !elements.is_empty() {
            joined.keys.push((key.to_vec(), elements));
        }
    }
    joined
}
