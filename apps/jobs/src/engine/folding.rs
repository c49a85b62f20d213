//! Folds by key: in a [table](super::fold_table) during the map, and over sorted lines afterwards.
//!
//! Between the two, a key has one line: the key, a tab, the count, and for each column a space and
//! its [`Partial`]. All keys have equally many tabs, so a key's lines sort next to each other.

use std::io::Write as _;

use super::{Result, excerpt, merging::Merger, runs::malformed};
use crate::{
    fold::{FoldError, Partial},
    program::{Fold, MAX_COLUMNS, Map, Program, TaskError},
};

impl From<FoldError> for TaskError {
    fn from(error: FoldError) -> Self {
        Self::permanent(error)
    }
}

/// Returns the number of fields in a fold's key.
pub(super) fn key_fields(program: &Program) -> usize {
    match &program.map {
        Map::Columns(columns) => columns.by.len(),
        _ => program.key_fields.into(),
    }
}

/// Whether a program folds values, and doesn't only count.
pub(super) fn needs_numbers(program: &Program) -> bool {
    program.folds().is_some_and(|folds| folds != [Fold::Count])
}

/// Checks that all lines have as many values as the first.
#[inline]
pub(super) fn check_width(width: &mut Option<usize>, values: usize) -> Result<()> {
    match *width.get_or_insert(values) {
        expected if expected == values => Ok(()),
        expected => Err(TaskError::permanent(format!(
            "lines have {expected} and {values} values: print NA for a missing value"
        ))),
    }
}

/// Appends a count. Most are a single digit, for which `write!` is slow.
#[inline]
fn push_count(line: &mut Vec<u8>, count: u64) {
    if count >= 10 {
        push_count(line, count / 10);
    }
    line.push(b'0' + (count % 10) as u8);
}

fn parse_count(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0_u64, |count, digit| {
        count.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)?.into())
    })
}

#[inline]
pub(super) fn push_state(line: &mut Vec<u8>, count: u64, partials: &[Partial]) -> Result<()> {
    push_count(line, count);
    Ok(partials.iter().try_for_each(|partial| write!(line, " {partial}"))?)
}

/// The folds of one key over several sorted runs.
#[derive(Default)]
pub(super) struct Group {
    /// The key with its tab. The rest of an output line is appended to it.
    line: Vec<u8>,
    count: u64,
    partials: Vec<Partial>,
    width: Option<usize>,
}

impl Group {
    /// Returns the folds of no lines at all.
    pub(super) fn empty(program: &Program) -> Self {
        let width = match &program.map {
            Map::Columns(columns) => columns.values.len(),
            _ => 1,
        };
        Self { partials: vec![Partial::default(); width], ..Self::default() }
    }

    /// Merges the lines of each key, and passes them on.
    pub(super) fn for_each(
        lines: &mut Merger,
        mut each: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let mut group = Self::default();
        while let Some(line) = lines.next()? {
            if group.line.is_empty() {
                let tab = line.iter().rposition(|byte| *byte == b'\t');
                group
                    .line
                    .extend_from_slice(&line[..=tab.ok_or_else(|| malformed(excerpt(line)))?]);
            }
            group.merge(&line[group.line.len()..]).map_err(|error| {
                error.at(format!("key {}", excerpt(group.line.trim_ascii_end())))
            })?;
            if !lines.continues(&group.line) {
                each(&mut group)?;
                group.line.clear();
                group.partials.clear();
                group.count = 0;
            }
        }
        Ok(())
    }

    #[inline]
    fn merge(&mut self, state: &[u8]) -> Result<()> {
        let invalid = || malformed(excerpt(state));
        let mut fields = state.splitn(1 + MAX_COLUMNS, |byte| *byte == b' ');
        let count =
            fields.next().and_then(parse_count).and_then(|count| self.count.checked_add(count));
        self.count = count.ok_or_else(invalid)?;
        let mut width = 0;
        for field in fields {
            let partial = Partial::parse(field).ok_or_else(invalid)?;
            match self.partials.get_mut(width) {
                Some(merged) => merged.merge(&partial)?,
                None => self.partials.push(partial),
            }
            width += 1;
        }
        check_width(&mut self.width, width)
    }

    /// Returns the key's line in a map's output.
    pub(super) fn state(&mut self) -> Result<&[u8]> {
        push_state(&mut self.line, self.count, &self.partials)?;
        Ok(&self.line)
    }

    /// Returns the key's line in the job's result.
    pub(super) fn result(&mut self, folds: &[Fold], has_key: bool) -> Result<&[u8]> {
        if !has_key {
            self.line.clear();
        }
        for fold in folds {
            if *fold == Fold::Count {
                push_count(&mut self.line, self.count);
                self.line.push(b'\t');
                continue;
            }
            for partial in &self.partials {
                match partial.result(*fold) {
                    Some(number) => write!(self.line, "{number}\t")?,
                    None => self.line.extend(b"NA\t"),
                }
            }
        }
        self.line.pop();
        Ok(&self.line)
    }
}
