//! Folds by key: in a [table](super::fold_table) during the map, and over sorted lines afterwards.
//!
//! Between the two, a key has one line: the key, a tab, the count, and for each column a space and
//! its [`Partial`]. All keys have equally many tabs, so a key's lines sort next to each other.

use std::io::Write as _;

use super::{
    Result, excerpt,
    merging::Merger,
    runs::malformed,
    tallies::{self, Spread},
};
use crate::{
    fold::{Decimal, Fold, FoldError, Partial, is_missing},
    program::{MAX_COLUMNS, Map, Program, TaskError},
};

impl From<FoldError> for TaskError {
    fn from(error: FoldError) -> Self {
        Self::permanent(error)
    }
}

/// What a program's folds need of each value. A count needs nothing.
#[derive(Clone, Copy)]
pub(super) struct Needs {
    pub(super) numbers: bool,
    /// Whether numbers are [tallied](tallies), for percentiles.
    pub(super) ranks: bool,
    /// Whether texts are tallied, for a distinct count.
    pub(super) texts: bool,
}

impl Needs {
    pub(super) fn of(program: &Program) -> Self {
        let folds = program.reading_folds();
        Self {
            numbers: folds.iter().any(|fold| !matches!(fold, Fold::Count | Fold::Distinct)),
            ranks: folds.iter().any(|fold| fold.is_percentile()),
            texts: folds.contains(&Fold::Distinct),
        }
    }

    pub(super) const fn values(self) -> bool {
        self.numbers || self.texts
    }

    const fn tallies(self) -> bool {
        self.ranks || self.texts
    }

    /// Returns what is folded for a cell. Of a text, that is only whether it is missing.
    #[inline]
    pub(super) fn value<E>(
        self,
        cell: &[u8],
        parse: impl FnOnce(&[u8]) -> Result<Option<Decimal>, E>,
    ) -> Result<Option<Decimal>, E> {
        if self.numbers { parse(cell) } else { Ok((!is_missing(cell)).then(Decimal::default)) }
    }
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
#[derive(Clone, Default)]
pub(super) struct Group {
    /// The key with its tab. The rest of an output line is appended to it.
    line: Vec<u8>,
    count: u64,
    partials: Vec<Partial>,
    width: Option<usize>,
    is_tally: bool,
    /// For each column, once a reduce reads the tallies.
    spreads: Vec<Spread>,
}

impl Group {
    /// Returns the folds of no lines at all.
    pub(super) fn empty(program: &Program) -> Self {
        let width = match &program.map {
            Map::Columns(columns) => columns.values.len(),
            _ => 1,
        };
        Self { partials: vec![Partial::default(); width], ..Self::default() }.with_spreads(program)
    }

    fn with_spreads(mut self, program: &Program) -> Self {
        let spread = |partial| Spread::new(program.reading_folds(), partial);
        self.spreads = self.partials.iter().map(spread).collect();
        self
    }

    /// Passes on each key, once its tallies are read too.
    pub(super) fn for_each_key(
        program: &Program,
        lines: &mut Merger,
        mut each: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        if !Needs::of(program).tallies() {
            return Self::for_each(program, lines, each);
        }
        let mut open = None::<Self>;
        Self::for_each(program, lines, |group| {
            if !group.is_tally {
                let finished = open.replace(group.clone().with_spreads(program));
                return finished.map_or(Ok(()), |mut key| each(&mut key));
            }
            let key = open.as_mut().filter(|key| group.line.starts_with(&key.line));
            let key = key.ok_or_else(|| malformed(excerpt(&group.line)))?;
            Spread::add(&mut key.spreads, &group.line[key.line.len()..], group.count)
        })?;
        open.map_or(Ok(()), |mut key| each(&mut key))
    }

    /// Merges the lines of each key and of each tally, and passes them on.
    pub(super) fn for_each(
        program: &Program,
        lines: &mut Merger,
        mut each: impl FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let has_tallies = Needs::of(program).tallies();
        let tabs = program.fields_in_key().max(1);
        let mut group = Self::default();
        while let Some(line) = lines.next()? {
            if group.line.is_empty() {
                let tab = line.iter().rposition(|byte| *byte == b'\t');
                group
                    .line
                    .extend_from_slice(&line[..=tab.ok_or_else(|| malformed(excerpt(line)))?]);
                group.is_tally = has_tallies && memchr::memchr_iter(b'\t', line).count() > tabs;
            }
            group.merge(&line[group.line.len()..]).map_err(|error| {
                error.at(format!("key {}", excerpt(group.line.trim_ascii_end())))
            })?;
            let is_tally = |next: &[u8]| next.get(group.line.len()) == Some(&tallies::MARK);
            if !lines.continues(&group.line) || (has_tallies && lines.peek().is_some_and(is_tally))
            {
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
                Some(merged) => merged.merge(&partial),
                None => self.partials.push(partial),
            }
            width += 1;
        }
        if self.is_tally { Ok(()) } else { check_width(&mut self.width, width) }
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
            for (column, partial) in self.partials.iter().enumerate() {
                match partial.result(*fold).or_else(|| self.spreads.get(column)?.result(*fold)) {
                    Some(number) => write!(self.line, "{number}\t")?,
                    None => self.line.extend(b"NA\t"),
                }
            }
        }
        self.line.pop();
        Ok(&self.line)
    }
}
