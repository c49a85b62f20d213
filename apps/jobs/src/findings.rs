//! What maps assumed about their input, and whether that holds for all of it.
//!
//! No map sees the whole input, so each reports what it has found. Findings merge in any order.
//!
//! A file has one decimal mark. If `1.234` was read with a point that nothing proved, a decimal
//! comma in any split, file or node fails the job.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use aether_tables::Decimal;
use minicbor::{Decode, Encode};

use crate::program::Program;

/// The maximum number of different notes, and of late proofs that one map reports.
const MAX_ENTRIES: usize = 12;

/// A place in the input, and what was found there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Sighting {
    #[n(0)] file: String,
    #[n(1)] line: Option<u64>,
    #[n(2)] text: String,
}

impl Sighting {
    pub(crate) fn new(file: &str, line: Option<u64>, text: &str) -> Self {
        let start = (file.len().saturating_sub(160)..).find(|at| file.is_char_boundary(*at));
        Self { file: file[start.unwrap_or(0)..].to_owned(), line, text: format!("{text:.300}") }
    }

    pub(crate) const fn line(&self) -> Option<u64> {
        self.line
    }
}

/// Returns the error for two cells of a column whose currencies differ.
pub(crate) fn two_currencies(column: &str, one: &Sighting, other: &Sighting) -> String {
    format!(
        "column {column} has two currencies, {:?} ({one}) and {:?} ({other}): select the rows of \
         one by --where, or convert them",
        one.text, other.text
    )
}

/// The place alone.
impl fmt::Display for Sighting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        self.line.map_or(Ok(()), |line| write!(f, ", line {line}"))
    }
}

/// What some maps have found. Each sighting is the first by file and line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[rustfmt::skip]
pub(crate) struct Findings {
    /// By a note's text, where it applies, and the number of files if it is about whole files.
    #[n(0)] notes: BTreeMap<String, (Sighting, u64)>,
    /// A line that was set aside, and why.
    #[n(1)] bad_line: Option<Sighting>,
    /// A number like 1.200 that was read with a decimal point, although nothing proved that.
    #[n(2)] assumed_point: Option<Sighting>,
    #[n(3)] proved_comma: Option<Sighting>,
    /// Proofs in files whose first rows have none, by the fingerprint and whether it is a comma.
    #[n(4)] late_proofs: BTreeMap<(u64, bool), Sighting>,
    /// The indices of the wanted columns that no row has, if there are any rows.
    #[n(5)] absent: Option<BTreeSet<usize>>,
    /// By the index of a wanted column, up to two of its currencies, each with a cell.
    #[cbor(n(6), default)] currencies: BTreeMap<usize, BTreeMap<String, Sighting>>,
}

fn keep_first(kept: &mut Option<Sighting>, other: Option<Sighting>) {
    *kept = kept.take().into_iter().chain(other).min();
}

impl Findings {
    /// Adds a note about a line or a file.
    pub(crate) fn note(&mut self, file: &str, line: Option<u64>, text: &str) {
        self.add_note(text, &Sighting::new(file, line, ""), line.is_none().into());
    }

    fn add_note(&mut self, text: &str, place: &Sighting, files: u64) {
        let (first, count) = self.notes.entry(text.into()).or_insert_with(|| (place.clone(), 0));
        *first = place.min(first).clone();
        *count = count.saturating_add(files);
        if self.notes.len() > MAX_ENTRIES {
            self.notes.pop_last();
        }
    }

    pub(crate) fn set_aside(&mut self, line: Sighting) {
        keep_first(&mut self.bad_line, Some(line));
    }

    pub(crate) fn assume_point(&mut self, number: Sighting) {
        keep_first(&mut self.assumed_point, Some(number));
    }

    pub(crate) fn prove_comma(&mut self, place: Sighting) {
        keep_first(&mut self.proved_comma, Some(place));
    }

    pub(crate) fn prove_late(&mut self, fingerprint: u64, mark: Decimal, number: Sighting) {
        if self.late_proofs.len() < MAX_ENTRIES {
            self.late_proofs.entry((fingerprint, mark == Decimal::Comma)).or_insert(number);
        }
    }

    pub(crate) fn see_currency(&mut self, column: usize, currency: &str, cell: &Sighting) {
        let seen = self.currencies.entry(column).or_default();
        let first = seen.entry(currency.into()).or_insert_with(|| cell.clone());
        *first = cell.min(first).clone();
        if seen.len() > 2 {
            seen.pop_last();
        }
    }

    /// Records that some rows were read, none of which has these columns.
    pub(crate) fn lack(&mut self, columns: &BTreeSet<usize>) {
        self.absent.get_or_insert_with(|| columns.clone()).retain(|one| columns.contains(one));
    }

    /// Adds a node's name to each place, since nodes share files under equal names.
    pub(crate) fn place_on(&mut self, node: &str) {
        let single = [&mut self.bad_line, &mut self.assumed_point, &mut self.proved_comma];
        let noted = self.notes.values_mut().map(|(place, _)| place);
        let amounts = self.currencies.values_mut().flat_map(BTreeMap::values_mut);
        let numbers = self.late_proofs.values_mut().chain(amounts);
        for place in single.into_iter().flatten().chain(noted).chain(numbers) {
            place.file = format!("{} on {node:.64}", place.file);
        }
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (text, (place, files)) in &other.notes {
            self.add_note(text, place, *files);
        }
        keep_first(&mut self.bad_line, other.bad_line.clone());
        keep_first(&mut self.assumed_point, other.assumed_point.clone());
        keep_first(&mut self.proved_comma, other.proved_comma.clone());
        for (key, number) in &other.late_proofs {
            let first = self.late_proofs.entry(*key).or_insert_with(|| number.clone());
            *first = number.min(first).clone();
        }
        for (column, seen) in &other.currencies {
            seen.iter().for_each(|(currency, cell)| self.see_currency(*column, currency, cell));
        }
        other.absent.iter().for_each(|columns| self.lack(columns));
    }

    fn absent<'a>(&self, program: &'a Program) -> impl Iterator<Item = &'a str> {
        let names = program.wanted_columns();
        self.absent.iter().flatten().filter_map(move |index| names.get(*index).copied())
    }

    /// Returns why a job with these findings of all its maps must fail.
    pub(crate) fn contradiction(&self, program: &Program) -> Option<String> {
        let late = self.late_proofs.iter().filter(|((_, is_comma), _)| !is_comma);
        let mut pairs = late
            .filter_map(|((file, _), point)| Some((point, self.late_proofs.get(&(*file, true))?)));
        let assumed = self.assumed_point.as_ref().zip(self.proved_comma.as_ref());
        if let Some((point, comma)) = assumed.or_else(|| pairs.next()) {
            return Some(format!(
                "{point}: {} was read with a decimal point, but {comma} has a decimal comma: pass \
                 `--decimal comma` or `--decimal point`",
                point.text
            ));
        }
        for (column, seen) in &self.currencies {
            if let [one, other] = Vec::from_iter(seen.values())[..] {
                let name = program.wanted_columns().get(*column).copied().unwrap_or_default();
                return Some(two_currencies(name, one.min(other), one.max(other)));
            }
        }
        let query = &program.query;
        let is_needed = |name: &&str| {
            query.time.as_deref() == Some(name)
                || query.conditions.iter().any(|one| one.field() == *name)
        };
        let name = self.absent(program).find(is_needed)?;
        Some(format!("no row has the field {name:?}: check its spelling in --where or --time"))
    }

    /// Returns what the reader of the result should know.
    pub(crate) fn notes(&self, program: &Program) -> Vec<String> {
        let note = |(text, (place, files)): (&String, &(Sighting, u64))| match files {
            0 | 1 => format!("{place}: {text}"),
            _ => format!("{place} and {} more: {text}", files - 1),
        };
        let mut notes: Vec<String> = self.notes.iter().map(note).collect();
        notes.extend(
            self.assumed_point
                .iter()
                .map(|number| format!("{number}: assumed --decimal point for {}", number.text)),
        );
        notes.extend(self.bad_line.iter().map(|line| {
            format!("{line} is set aside (--list-bad-lines prints all): {}", line.text)
        }));
        let query = &program.query;
        if query.top.is_some() && query.window.is_some() && program.fields_in_key() > 1 {
            notes.push("--top ranks the keys of all windows together, not those of each".into());
        }
        let absent = self.absent(program).take(MAX_ENTRIES);
        notes.extend(absent.map(|name| format!("no row has the field {name:?}")));
        notes
    }
}
