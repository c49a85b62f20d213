//! How the tables of a part write numbers. No message shows that by itself.
//!
//! Without `--decimal`, `1.200` is rejected unless another number in the same message shows the
//! decimal mark. Where commas separate the cells, a point is assumed unless a part's first mark was
//! a comma, and decimal commas are rejected if it was a point. A part also keeps each column's
//! first currency.

use std::collections::BTreeMap;

use aether_tables::Decimal::{self as Mark, Comma, Point};
use minicbor::{Decode, Encode};

/// A cell of a numeric column.
#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Cell {
    #[n(0)] pub(super) column: String,
    #[n(1)] pub(super) text: String,
}

/// What one row shows beside its values.
#[derive(Debug, Default)]
pub(super) struct Traits {
    /// Where commas separate the cells, each number's decimal mark, unless that is given.
    pub(super) marks: Vec<(Cell, Mark)>,
    /// A number like 1.200 that was read with a point, although nothing proved that.
    pub(super) assumed_point: Option<Cell>,
    pub(super) currencies: Vec<(Cell, &'static str)>,
}

/// What the earlier rows have settled.
#[derive(Clone, Debug, Default, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Notation {
    /// The first of the [`Traits::marks`].
    #[n(0)] mark: Option<Mark>,
    /// By the column, its first currency and the cell that had it.
    #[n(1)] currencies: BTreeMap<String, (String, String)>,
}

impl Notation {
    /// Fails if a row's marks put it, or an earlier `1.200`, in doubt.
    pub(super) fn admit_marks(&mut self, row: &Traits) -> Result<(), String> {
        for (Cell { column, text }, mark) in &row.marks {
            if *self.mark.get_or_insert(*mark) == Point && *mark == Comma {
                return Err(format!("column {column}: {}", unexpected_mark(text, Comma, Point)));
            }
        }
        match row.assumed_point.as_ref().filter(|_| self.mark == Some(Comma)) {
            Some(Cell { column, text }) => Err(format!("column {column}: {}", ambiguous(text))),
            None => Ok(()),
        }
    }

    /// Fails if a column of the row has another currency than before.
    pub(super) fn check_currencies(&self, row: &Traits) -> Result<(), String> {
        for (Cell { column, text }, currency) in &row.currencies {
            if let Some((known, first)) = self.currencies.get(column)
                && known != currency
            {
                return Err(format!(
                    "column {column}: {text:?} is in another currency than the earlier \
                     {first:?}: create a pipeline for each currency, with --where or --grep"
                ));
            }
        }
        Ok(())
    }

    /// Remembers the currencies of a row that counts.
    pub(super) fn add_currencies(&mut self, row: Traits) {
        for (Cell { column, text }, currency) in row.currencies {
            self.currencies.entry(column).or_insert_with(|| (currency.into(), text));
        }
    }
}

pub(super) fn ambiguous(cell: &str) -> String {
    format!("ambiguous number {cell}: pass `--decimal {Comma}` or `--decimal {Point}`")
}

pub(super) fn unexpected_mark(cell: &str, found: Mark, expected: Mark) -> String {
    format!(
        "{cell:.60} is among numbers with a decimal {found}, but a {expected} is expected: pass \
         `--decimal {found}`"
    )
}
