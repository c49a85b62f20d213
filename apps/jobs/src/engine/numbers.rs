//! Reads the numbers of one piece with one decimal mark.

use std::collections::BTreeMap;

use aether_tables::{Decimal as Mark, Evidence};

use super::{excerpt, piece::Piece, selector::Cells};
use crate::{
    findings::{Findings, Sighting, two_currencies},
    fold::{Decimal, FoldError},
    program::{Program, query::decimal_mark},
};

const ADVICE: &str = "pass `--decimal comma` or `--decimal point`";

/// Why a row can't be read.
pub(super) struct Bad {
    pub(super) why: String,
    /// Whether the row can be set aside. It can't if it puts a guess, and so other rows, in doubt.
    pub(super) can_skip: bool,
}

impl Bad {
    pub(super) fn row(why: impl ToString) -> Self {
        Self { why: why.to_string(), can_skip: true }
    }

    pub(super) const fn guess(why: String) -> Self {
        Self { why, can_skip: false }
    }

    #[cold]
    pub(super) fn in_column(self, name: &str) -> Self {
        Self { why: format!("column {name}: {}", self.why), ..self }
    }
}

/// The decimal mark of a piece, and how it came to be known.
pub(super) struct Numbers<'a> {
    piece: &'a Piece,
    mark: Option<Mark>,
    is_given: bool,
    /// The first number that was read with a point while the mark was open.
    assumed: Option<Sighting>,
    /// The number that proved the mark, if the file's first rows didn't.
    proof: Option<Sighting>,
    /// The currencies in the current row, by the index of their columns.
    in_row: Vec<(usize, &'static str)>,
    /// By the column, its currency and the first cell with it.
    currencies: BTreeMap<usize, (&'static str, Sighting)>,
}

impl<'a> Numbers<'a> {
    pub(super) fn new(program: &Program, piece: &'a Piece) -> Self {
        let mark = match &piece.table {
            Some(table) => table.decimal.map(decimal_mark),
            None => program.decimal().or(Some(Mark::Point)),
        };
        Self {
            piece,
            mark,
            is_given: program.decimal().is_some(),
            assumed: None,
            proof: None,
            in_row: Vec::new(),
            currencies: BTreeMap::new(),
        }
    }

    /// Forgets the currencies of the last row.
    #[inline]
    pub(super) fn start_row(&mut self) {
        self.in_row.clear();
    }

    /// Checks the currencies of a row that counts against those of earlier ones.
    #[inline]
    pub(super) fn keep_row(
        &mut self,
        row: &impl Cells,
        names: &[&str],
        line: u64,
    ) -> Result<(), Bad> {
        for &(column, currency) in &self.in_row {
            let cell = || {
                let text = row.text(column);
                Sighting::new(&self.piece.name, Some(line), &String::from_utf8_lossy(&text))
            };
            let (known, first) =
                self.currencies.entry(column).or_insert_with(|| (currency, cell()));
            if *known != currency {
                return Err(Bad::guess(two_currencies(names[column], first, &cell())));
            }
        }
        Ok(())
    }

    /// Parses a cell of this wanted column and line. Returns `None` for a missing value.
    #[inline]
    pub(super) fn read(
        &mut self,
        cell: &[u8],
        column: usize,
        line: u64,
    ) -> Result<Option<Decimal>, Bad> {
        match Decimal::parse(cell) {
            Ok(number) if self.mark == Some(Mark::Point) || !cell.contains(&b'.') => Ok(number),
            plain => self.read_marked(cell, column, line, plain),
        }
    }

    /// Parses a number as spreadsheets print it, such as `1.234,50`.
    fn read_marked(
        &mut self,
        cell: &[u8],
        column: usize,
        line: u64,
        plain: Result<Option<Decimal>, FoldError>,
    ) -> Result<Option<Decimal>, Bad> {
        if self.piece.table.is_none() && !self.is_given {
            return plain.map_err(Bad::row);
        }
        let text = || String::from_utf8_lossy(&cell[..cell.len().min(60)]);
        let sighting = || Sighting::new(&self.piece.name, Some(line), &text());
        if self.mark.is_none()
            && let Some(table) = &self.piece.table
        {
            match (Evidence::of(cell), plain) {
                (Evidence::None, _) => {}
                (Evidence::Proves(mark), _) => {
                    self.mark = Some(mark);
                    self.proof = Some(sighting());
                }
                // If commas separate the cells, a point is usual. The job's findings check that.
                (Evidence::Ambiguous, Ok(number))
                    if table.separator == b',' && !table.doubts_point =>
                {
                    self.assumed.get_or_insert_with(sighting);
                    return Ok(number);
                }
                (Evidence::Ambiguous, _) => {
                    return Err(Bad::guess(format!("ambiguous number {}: {ADVICE}", text())));
                }
            }
        }
        let mark = self.mark.unwrap_or(Mark::Point);
        let amount = mark.amount(cell).ok_or_else(|| self.refuse(cell, mark))?;
        self.in_row.extend(amount.currency.map(|currency| (column, currency)));
        Decimal::parse(amount.number.as_bytes()).map_err(Bad::row)
    }

    fn refuse(&self, cell: &[u8], mark: Mark) -> Bad {
        let invalid = format!("invalid number {}", excerpt(cell));
        let example = if mark == Mark::Comma { "-12,5" } else { "-12.5" };
        match Evidence::of(cell) {
            Evidence::Proves(_) if self.is_given => {
                Bad::row(format!("{invalid} for --decimal {mark}"))
            }
            Evidence::Proves(_) => {
                Bad::guess(format!("{invalid}: other rows have a decimal {mark}; {ADVICE}"))
            }
            _ => {
                Bad::row(format!("{invalid}: expected one like {example}, or NA if it is missing"))
            }
        }
    }

    /// Reports what other pieces may contradict.
    pub(super) fn finish(self, names: &[&str], findings: &mut Findings) {
        for (column, (currency, cell)) in &self.currencies {
            findings.see_currency(*column, currency, cell);
            let note = format!("the amounts in column {} are in {currency}", names[*column]);
            findings.note(&self.piece.name, cell.line(), &note);
        }
        if let Some(number) = self.assumed {
            findings.assume_point(number);
        }
        if self.mark == Some(Mark::Comma) {
            let file = || Sighting::new(&self.piece.name, None, "");
            findings.prove_comma(self.proof.clone().unwrap_or_else(file));
        }
        if let Some((mark, number)) = self.mark.zip(self.proof)
            && !self.piece.is_whole_file()
        {
            findings.prove_late(self.piece.fingerprint, mark, number);
        }
    }
}
