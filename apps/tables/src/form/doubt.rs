//! Rows that fit their table, but may be no data. Each is judged by itself, wherever it is.
//!
//! The label of a row of totals is looked for in the first three cells and the named columns.
//!
//! Imports and jobs also warn of a row like the header with some columns renamed. A pipeline
//! rejects it unless it has `--header-line` or `--columns`.

use super::Form;
use crate::{row::Row, totals::is_totals_label};

/// The number of leading cells in which a label of totals is looked for.
const LABEL_CELLS: usize = 3;

/// What a row may be instead of data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum Doubt {
    #[error("looks like a second header with other names")]
    Header,
    #[error("looks like totals")]
    Totals,
    #[error("looks like totals, with numbers and no label")]
    Unlabeled,
}

fn is_amount(cell: &[u8]) -> bool {
    cell.iter().any(u8::is_ascii_digit)
        && !cell.iter().any(|byte| byte.is_ascii_alphabetic() || b":/".contains(byte))
}

impl Form {
    /// Judges a row that [fits](Self::fit) as data. A label of totals may be in one of the first
    /// cells, or in one of the [`columns`](Self::columns).
    #[inline]
    pub fn doubt(&self, row: &Row) -> Option<Doubt> {
        if row.len() < 2 {
            return None;
        }
        let first = row.lead(0);
        if (first == self.leads[0] || row.lead(1) == self.leads[1]) && self.is_like_header(row) {
            return Some(Doubt::Header);
        }
        let is_label = |index: usize| row.lead(index) >= b'a' && is_totals_label(&row.cell(index));
        let wanted = self.columns.iter().copied().filter(|index| *index >= LABEL_CELLS);
        if (0..LABEL_CELLS).chain(wanted).filter(|index| *index < row.len()).any(is_label) {
            return Some(Doubt::Totals);
        }
        if first == 0 { self.totals(row) } else { None }
    }

    /// Whether at least half of the cells repeat their column's name, and all could be names.
    fn is_like_header(&self, row: &Row) -> bool {
        let width = self.cells.len().min(row.len());
        let named = || (0..width).filter(|index| !self.cells[*index].is_empty());
        let repeats = |index: &usize| row.cell(*index).eq_ignore_ascii_case(&self.cells[*index]);
        named().take(2).any(|index| repeats(&index))
            && named().all(|index| repeats(&index) || row.lead(index) >= b'a')
            && 2 * named().filter(repeats).count() >= named().count()
    }

    fn totals(&self, row: &Row) -> Option<Doubt> {
        let filled = || (0..row.len()).map(|index| row.cell(index)).filter(|cell| !cell.is_empty());
        if is_totals_label(&filled().next()?) {
            return Some(Doubt::Totals);
        }
        let label = self.names.iter().take(row.len()).position(|name| !name.is_empty())?;
        (row.lead(label) == 0 && filled().all(|cell| is_amount(&cell))).then_some(Doubt::Unlabeled)
    }
}
