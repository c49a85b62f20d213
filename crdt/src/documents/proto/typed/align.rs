//! Matching the items of a list that have no keys to those that the document has.
//!
//! Unchanged items are matched first. Between them, an item counts as an edit of the most similar
//! one. An item that is unchanged at another position has moved, and is nobody's edit.

use std::{collections::BTreeSet, ops::Range};

use super::shape::Shape;
use crate::documents::proto::{
    content::Content,
    diff::{Step, diff},
};

/// The most pairs of changed items that are compared for a move, and for similarity. Beyond that,
/// items are matched by position.
const MAX_MOVE_PAIRS: usize = 1 << 20;
const MAX_SIMILAR_PAIRS: usize = 1 << 12;

/// The similarity of items that have only their kind in common.
const SLIGHT: f64 = 0.001;
/// The least share of letter pairs that makes a text an edit of another.
const MIN_SHARED: f64 = 1.0 / 3.0;

/// Returns, for each new item, the index of the old one that it continues. These ascend.
pub(super) fn align(old: &[Content], new: &[Shape]) -> Vec<Option<usize>> {
    let steps = diff(old, new);
    let (moved_from, moved_to) = moves(old, new, &steps);
    let mut origins = Vec::with_capacity(new.len());
    let mut unchanged = 0;
    for step in steps {
        origins.extend((unchanged..step.old.start).map(Some));
        unchanged = step.old.end;
        origins.resize(step.new.end, None);
        let from = without(step.old, &moved_from);
        let to = without(step.new, &moved_to);
        for (from, to) in pair(&from, &to, |from, to| similarity(&old[from], &new[to])) {
            origins[to] = Some(from);
        }
    }
    origins.extend((unchanged..old.len()).map(Some));
    origins
}

fn without(range: Range<usize>, moved: &BTreeSet<usize>) -> Vec<usize> {
    range.filter(|index| !moved.contains(index)).collect()
}

/// Returns the old and the new indices of the items that have moved.
fn moves(old: &[Content], new: &[Shape], steps: &[Step]) -> (BTreeSet<usize>, BTreeSet<usize>) {
    let mut removed: Vec<_> = steps.iter().flat_map(|step| step.old.clone()).collect();
    let added: Vec<_> = steps.iter().flat_map(|step| step.new.clone()).collect();
    let is_few = removed.len().saturating_mul(added.len()) <= MAX_MOVE_PAIRS;
    let origin = |to: usize| {
        let found = removed.iter().position(|from| old[*from] == new[to])?;
        Some((removed.remove(found), to))
    };
    added.into_iter().filter(|_| is_few).filter_map(origin).unzip()
}

/// Returns the pairs, in order on both sides, whose similarities have the greatest sum.
fn pair(
    old: &[usize],
    new: &[usize],
    similarity: impl Fn(usize, usize) -> f64,
) -> Vec<(usize, usize)> {
    if old.len().saturating_mul(new.len()) > MAX_SIMILAR_PAIRS {
        let pairs = old.iter().copied().zip(new.iter().copied());
        return pairs.filter(|(from, to)| similarity(*from, *to) > 0.0).collect();
    }
    // `best[i][j]` is the greatest sum for `old[i..]` and `new[j..]`.
    let mut best = vec![vec![0.0_f64; new.len() + 1]; old.len() + 1];
    for i in (0..old.len()).rev() {
        for j in (0..new.len()).rev() {
            let paired = similarity(old[i], new[j]) + best[i + 1][j + 1];
            best[i][j] = paired.max(best[i + 1][j]).max(best[i][j + 1]);
        }
    }
    let mut pairs = Vec::new();
    let mut i = 0;
    let mut j = 0;
    while i < old.len() && j < new.len() {
        let similarity = similarity(old[i], new[j]);
        if similarity > 0.0 && similarity + best[i + 1][j + 1] >= best[i][j] {
            pairs.push((old[i], new[j]));
            i += 1;
            j += 1;
        } else if best[i + 1][j] >= best[i][j + 1] {
            i += 1;
        } else {
            j += 1;
        }
    }
    pairs
}

/// Returns a number from 0, for what is no edit of the other, to 1. Recursion is bounded by the
/// nesting limit.
fn similarity(old: &Content, new: &Shape) -> f64 {
    let mean = |sum: f64, count: usize| SLIGHT.max(sum / count.max(1) as f64);
    match (old, new) {
        _ if old == new => 1.0,
        (Content::Text(old), Shape::Text(new)) => text_similarity(old, new),
        (Content::List(old), Shape::List(new)) => {
            let sum = old.iter().zip(new).map(|(old, new)| similarity(old, new)).sum();
            mean(sum, old.len().max(new.len()))
        }
        (Content::Map(old), Shape::Map(new)) => {
            let fields = new.values.iter();
            let sum = fields.filter_map(|(key, new)| Some(similarity(old.get(key)?, new))).sum();
            mean(sum, new.values.len())
        }
        (Content::Scalar(_), Shape::Scalar(_) | Shape::Increment(_)) => SLIGHT,
        _ => 0.0,
    }
}

/// Returns the share of pairs of adjacent letters that both texts have (Dice's coefficient).
fn text_similarity(old: &str, new: &str) -> f64 {
    let pairs = |text: &str| text.chars().zip(text.chars().skip(1)).collect::<BTreeSet<_>>();
    let old_pairs = pairs(old);
    let new_pairs = pairs(new);
    let shared = old_pairs.intersection(&new_pairs).count();
    let share = 2.0 * shared as f64 / (old_pairs.len() + new_pairs.len()).max(1) as f64;
    let is_edit = share >= MIN_SHARED || new.contains(old) || old.contains(new);
    if is_edit { share.max(SLIGHT) } else { 0.0 }
}
