//! Which blocks a member has the records of.
//!
//! It lacks those of the first edition's blocks that it has applied without keeping records, or
//! that a snapshot has skipped.

use aether_consensus::{LocalRows, ReadRows};
use serde::{Deserialize, Serialize};

/// The key of the agreed row with the height and the time of the second edition's first block.
const FIRST_AGREED: &[u8] = b"E";
/// The key of the local row with the covered [`Run`]s, in CBOR.
const COVERED: &[u8] = b"i";

/// Consecutive blocks whose records a member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    first: u64,
    last: u64,
    /// The time of the first block.
    time: u64,
}

/// Consecutive blocks whose records a member lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The time of the block after the gap, or 0 if there is none yet.
    pub(crate) next_time: u64,
}

/// Returns the row that marks a block as the first with agreed records, unless one is marked.
pub(crate) fn note_agreed(
    rows: &dyn ReadRows,
    height: u64,
    time: u64,
) -> Option<(&'static [u8], Vec<u8>)> {
    let value = || [height, time].map(u64::to_be_bytes).concat();
    rows.get(FIRST_AGREED).is_none().then(|| (FIRST_AGREED, value()))
}

/// Notes that the local records of a block are written.
pub(crate) fn note_covered(rows: &mut LocalRows<'_, '_>, height: u64, time: u64) {
    let runs = with(covered(rows), Run { first: height, last: height, time });
    let mut bytes = Vec::new();
    ciborium::into_writer(&runs, &mut bytes).expect("writing to a Vec cannot fail");
    rows.put(COVERED, bytes);
}

/// Returns the latest gap in a state at `height`.
pub(crate) fn top_gap(rows: &dyn ReadRows, height: u64) -> Option<Gap> {
    let agreed = rows.get(FIRST_AGREED).and_then(|row| match row.as_chunks().0 {
        [first, time] => Some([*first, *time].map(u64::from_be_bytes)),
        _ => None,
    });
    let [first, time] = agreed.unwrap_or([height + 1, 0]);
    let runs = with(covered(rows), Run { first, last: u64::MAX, time });
    let (top, lower) = runs.split_last()?;
    let first = lower.last().map_or(1, |run| run.last + 1);
    (top.first > 1).then(|| Gap { first, last: top.first - 1, next_time: top.time })
}

fn covered(rows: &dyn ReadRows) -> Vec<Run> {
    rows.get(COVERED).and_then(|row| ciborium::from_reader(&row[..]).ok()).unwrap_or_default()
}

/// Adds a run, and joins those that touch.
fn with(mut runs: Vec<Run>, new: Run) -> Vec<Run> {
    runs.push(new);
    runs.sort_by_key(|run| run.first);
    runs.dedup_by(|later, earlier| {
        let touches = later.first <= earlier.last.saturating_add(1);
        if touches {
            earlier.last = earlier.last.max(later.last);
        }
        touches
    });
    runs
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_top_gap_is_the_last_run_of_blocks_without_records() {
        for (set, agreed) in (0..64_u64).flat_map(|set| (1..=7).map(move |first| (set, first))) {
            let is_local = |height: &u64| set >> (height - 1) & 1 == 1;
            let run = |height| Run { first: height, last: height, time: height * 10 };
            let runs = (1..=6).rev().filter(is_local).map(run).fold(Vec::new(), with);
            let mut rows = BTreeMap::from([(COVERED.to_vec(), Vec::new())]);
            ciborium::into_writer(&runs, rows.get_mut(COVERED).unwrap()).unwrap();
            let mark = note_agreed(&rows, agreed, agreed * 10).filter(|_| agreed <= 6);
            rows.extend(mark.map(|(key, value)| (key.to_vec(), value)));
            let is_missing = |height: &u64| !is_local(height) && *height < agreed;
            let expected = (1..=6).rev().find(is_missing).map(|last| Gap {
                first: (1..=last).rev().take_while(is_missing).last().unwrap(),
                last,
                next_time: if last == 6 { 0 } else { (last + 1) * 10 },
            });
            assert_eq!(top_gap(&rows, 6), expected, "{set:b}, agreed from {agreed}");
        }
    }
}
