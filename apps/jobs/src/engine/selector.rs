//! Turns the wanted cells of a row into a key and values, if the row meets the conditions.

use std::{borrow::Cow, ops::Range};

use aether_tables::time::{Period, Times};

use super::{
    Result, Task, excerpt,
    folding::Needs,
    lines::push_escaped,
    numbers::{Bad, Numbers},
    piece::Piece,
    sink::Sink,
};
use crate::{
    condition::Test,
    findings::Findings,
    fold::{Decimal, is_missing, plain_number},
    program::{Map, Program, TaskError},
};

const NOT_UTF8: &str = "a key or value isn't UTF-8, and keeps its bytes: see --encoding";
const AS_WRITTEN: &str = "keys stay as they are written, so numbers like 7.0 and 7 are two keys";

/// A row's cells, by their index among the [wanted columns](Program::wanted_columns).
pub(super) trait Cells {
    fn text(&self, index: usize) -> Cow<'_, [u8]>;

    /// Returns the text by which values are told apart.
    fn identity(&self, index: usize) -> Cow<'_, [u8]> {
        self.text(index)
    }

    /// Whether a cell is JSON other than a string, to which no decimal mark applies.
    fn is_literal(&self, _index: usize) -> bool {
        false
    }

    fn has(&self, _index: usize) -> bool {
        true
    }
}

/// What each wanted column is for.
struct Roles {
    /// The number of leading columns that are printed as text.
    texts: usize,
    values: Range<usize>,
    time: Option<(usize, Period)>,
    tests: Vec<(usize, Test)>,
    times: Times,
    needs: Needs,
}

impl Roles {
    fn of(program: &Program) -> Result<Self> {
        let (keys, end) = match &program.map {
            Map::Columns(columns) => (columns.by.len(), columns.by.len() + columns.values.len()),
            _ => (0, 0),
        };
        let needs = Needs::of(program);
        let times = program.query.times().map_err(TaskError::permanent)?;
        let period = program.query.period().map_err(TaskError::permanent)?;
        let tests = program.query.conditions.iter().map(|condition| condition.test(&times));
        Ok(Self {
            texts: if program.reading_folds().is_empty() { end } else { keys },
            values: keys..if needs.values() { end } else { keys },
            time: period.map(|period| (end, period)),
            tests: (end + usize::from(period.is_some())..).zip(tests).collect(),
            times,
            needs,
        })
    }
}

/// Returns which of the wanted columns are read as numbers.
pub(super) fn numeric_columns(program: &Program) -> Result<Vec<usize>> {
    let Roles { values, tests, needs, .. } = Roles::of(program)?;
    let compared = tests.iter().filter(|(_, test)| test.is_numeric()).map(|(index, _)| *index);
    Ok(values.filter(|_| needs.numbers).chain(compared).collect())
}

/// Builds one record at a time.
pub(super) struct Selector<'a> {
    pub(super) names: Vec<&'a str>,
    roles: Roles,
    numbers: Numbers<'a>,
    /// The fields of the key, each with a tab. The node's name stays from row to row.
    key: Vec<u8>,
    node_length: usize,
    values: Vec<Option<Decimal>>,
    /// The first line whose key or counted value isn't UTF-8.
    undecoded: Option<u64>,
    /// The first line whose key has a JSON number with a plainer form.
    respellable: Option<u64>,
    has_folds: bool,
}

impl<'a> Selector<'a> {
    pub(super) fn new(task: &'a Task, piece: &'a Piece) -> Result<Self> {
        let node = task.node_in_key()?.map(|name| format!("{name}\t")).unwrap_or_default();
        Ok(Self {
            names: task.program.wanted_columns(),
            roles: Roles::of(task.program)?,
            numbers: Numbers::new(task.program, piece),
            node_length: node.len(),
            key: node.into_bytes(),
            values: Vec::new(),
            undecoded: None,
            respellable: None,
            has_folds: task.program.folds().is_some(),
        })
    }

    /// Returns the node's name and a tab, if keys start with them.
    pub(super) fn node(&self) -> &[u8] {
        &self.key[..self.node_length]
    }

    /// Returns the number of leading columns that make the key and the values.
    pub(super) fn printed(&self) -> usize {
        self.roles.texts.max(self.roles.values.end)
    }

    /// Checks a JSON object, whose wanted fields are `found`, before it is selected.
    pub(super) fn check_object(
        &mut self,
        object: &[u8],
        found: &[Option<&str>],
        line: u64,
    ) -> Result<()> {
        let mut keys = found[..self.roles.texts].iter().flatten();
        if self.has_folds
            && self.respellable.is_none()
            && keys.any(|json| plain_number(json) != *json)
        {
            self.respellable = Some(line);
        }
        for (index, test) in &self.roles.tests {
            let Some(json) = found[*index] else { continue };
            test.check_object(object, json).map_err(TaskError::permanent)?;
        }
        Ok(())
    }

    /// Builds a row's record. Returns `false` if a condition filters the row, even if it is bad
    /// otherwise. All its numbers are read in any case, since each may contradict the decimal mark.
    #[inline]
    pub(super) fn select(&mut self, row: &impl Cells, line: u64) -> Result<bool, Bad> {
        let mut first_bad = None;
        let mut defer = |bad: Bad| match bad.can_skip {
            true => {
                first_bad.get_or_insert(bad);
                Ok(())
            }
            false => Err(bad),
        };
        self.values.clear();
        self.numbers.start_row();
        for index in self.roles.values.clone() {
            let read = |cell: &[u8]| match row.is_literal(index) {
                true => Decimal::parse(cell).map_err(Bad::row),
                false => self.numbers.read(cell, index, line),
            };
            match self.roles.needs.value(&row.text(index), read) {
                Ok(value) => self.values.push(value),
                Err(bad) => defer(bad.in_column(self.names[index]))?,
            }
        }
        let mut is_wanted = true;
        for (index, test) in &self.roles.tests {
            let outcome = match row.is_literal(*index) {
                true => test.holds(&row.text(*index)).map_err(Bad::row),
                false => holds(test, &row.text(*index), *index, &mut self.numbers, line),
            };
            match outcome {
                Ok(holds) => is_wanted &= holds && row.has(*index),
                Err(bad) => defer(bad.in_column(self.names[*index]))?,
            }
        }
        match first_bad {
            _ if !is_wanted => Ok(false),
            Some(bad) => Err(bad),
            None => {
                self.build_key(row, line)?;
                self.numbers.keep_row(row, &self.names, line).map(|()| true)
            }
        }
    }

    #[inline]
    fn build_key(&mut self, row: &impl Cells, line: u64) -> Result<(), Bad> {
        self.key.truncate(self.node_length);
        if let Some((index, period)) = self.roles.time {
            self.push_window(&row.text(index), period)
                .map_err(|bad| bad.in_column(self.names[index]))?;
        }
        for index in 0..self.roles.texts {
            push_escaped(&mut self.key, &row.text(index));
            self.key.push(b'\t');
        }
        let is_undecoded = |text: &[u8]| !text.is_ascii() && str::from_utf8(text).is_err();
        let mut counted = self.roles.values.clone().filter(|_| self.roles.needs.texts);
        if self.undecoded.is_none()
            && (is_undecoded(&self.key) || counted.any(|index| is_undecoded(&row.text(index))))
        {
            self.undecoded = Some(line);
        }
        Ok(())
    }

    fn push_window(&mut self, cell: &[u8], period: Period) -> Result<(), Bad> {
        let label = match is_missing(cell) {
            true => "NA".to_owned(),
            false => {
                self.roles.times.label(period, &String::from_utf8_lossy(cell)).map_err(Bad::row)?
            }
        };
        self.key.extend(label.bytes().chain([b'\t']));
        Ok(())
    }

    /// Prints the record of the row that was just selected.
    #[inline]
    pub(super) fn emit(&self, row: &impl Cells, sink: &mut impl Sink) -> Result<()> {
        let key = &self.key[..self.key.len().saturating_sub(1)];
        if self.roles.needs.texts {
            for (column, index) in self.roles.values.clone().enumerate() {
                sink.distinct(key, column, &row.identity(index));
            }
        }
        sink.record(key, &self.values)
    }

    pub(super) fn finish(self, file: &str, findings: &mut Findings) {
        self.numbers.finish(&self.names, findings);
        if self.respellable.is_some() {
            findings.note(file, self.respellable, AS_WRITTEN);
        }
        if self.undecoded.is_some() {
            findings.note(file, self.undecoded, NOT_UTF8);
        }
    }
}

fn holds(
    test: &Test,
    cell: &[u8],
    column: usize,
    numbers: &mut Numbers,
    line: u64,
) -> Result<bool, Bad> {
    if test.is_numeric() {
        match numbers.read(cell, column, line) {
            Ok(number) => return Ok(test.holds_number(number)),
            Err(bad) if !bad.can_skip || Decimal::parse(cell).is_ok() => return Err(bad),
            Err(_) => {}
        }
    }
    if str::from_utf8(cell).is_err() {
        return Err(Bad::row(format!(
            "can't compare {}, which isn't UTF-8: see --encoding",
            excerpt(cell)
        )));
    }
    test.holds(cell).map_err(Bad::row)
}
