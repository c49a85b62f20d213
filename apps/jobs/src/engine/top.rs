//! Keeps the lines of a result whose first figure is greatest.
//!
//! Ties go to the first key.

use std::{cmp::Reverse, collections::BinaryHeap};

use super::Result;
use crate::{fold::Number, program::TaskError};

const MAX_BYTES: usize = 64 << 20;

/// The best lines so far. Ties go to the first key, and `NA` comes last.
pub(super) struct Top {
    limit: usize,
    key_fields: usize,
    /// The worst line is the greatest.
    lines: BinaryHeap<(Reverse<Option<Number>>, Vec<u8>)>,
    bytes: usize,
}

impl Top {
    pub(super) const fn new(limit: u32, key_fields: usize) -> Self {
        Self { limit: limit as usize, key_fields, lines: BinaryHeap::new(), bytes: 0 }
    }

    /// Takes the lines in the order of their keys.
    pub(super) fn offer(&mut self, line: &[u8]) -> Result<()> {
        let figure = line.split(|byte| *byte == b'\t').nth(self.key_fields);
        let rank = Reverse(figure.and_then(Number::parse));
        if self.lines.len() == self.limit {
            if self.lines.peek().is_some_and(|(worst, _)| *worst <= rank) {
                return Ok(());
            }
            self.bytes -= self.lines.pop().map_or(0, |(_, worst)| worst.len());
        }
        self.bytes += line.len();
        if self.bytes > MAX_BYTES {
            return Err(TaskError::permanent("the top lines exceed 64 MiB: lower --top"));
        }
        self.lines.push((rank, line.to_vec()));
        Ok(())
    }

    pub(super) fn into_lines(self) -> impl Iterator<Item = Vec<u8>> {
        self.lines.into_sorted_vec().into_iter().map(|(_, line)| line)
    }
}
