//! The outline of a table's [`Form`], detected without hints.

use std::ops::Range;

use crate::{
    column::Decimal,
    dialect::{Dialect, Quoting},
    error::Error,
    form::Form,
    hints::Hints,
    numbers::Evidence,
};

/// The form of a table, for a program that reads the rows itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Layout {
    /// The separator of cells.
    pub separator: u8,
    /// The bytes of the header row, with its line ending.
    pub header: Range<usize>,
    /// The number of non-empty rows above the header.
    pub title_rows: usize,
    /// The number of columns, up to the last that has a name.
    pub width: usize,
    /// The index of each wanted column.
    pub columns: Vec<usize>,
}

impl Layout {
    /// Finds the header in the `start` of a text that [needs no decoder](crate::needs_decoder).
    /// It is the first row that has the `wanted` columns. If none are wanted, it is the first row
    /// with several cells, or the very first if most rows have one.
    ///
    /// # Errors
    /// There are no rows, or a wanted column is missing or appears twice.
    pub fn detect(start: &[u8], wanted: &[&str]) -> Result<Self, Error> {
        let Form { dialect, header, title_rows, names, columns, .. } =
            Form::detect(start, wanted, &Hints::NONE)?;
        Ok(Self { separator: dialect.separator, header, title_rows, width: names.len(), columns })
    }

    /// Returns the decimal separator that these columns prove in the first rows, if any.
    pub fn decimal(&self, start: &[u8], columns: &[usize]) -> Option<Decimal> {
        // The last row may be cut off inside a number.
        let whole = &start[..start.iter().rposition(|byte| *byte == b'\n')?];
        let dialect = Dialect::new(self.separator, Quoting::Double);
        match Form::new(start, dialect, self.header.clone(), &Hints::NONE).evidence(whole, columns)
        {
            Evidence::Proves(mark) => Some(mark),
            Evidence::None | Evidence::Ambiguous => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_found_with_and_without_wanted_columns() {
        for (text, separator, header) in [
            ("a,b\n1,2\n", b',', "a,b\n"),
            ("\u{feff}a;b\r\n1,5;2,5\r\n3,5;4,5\r\n", b';', "a;b\r\n"),
            ("Prices\t\n\n\"a\"\t\"b\nc\"\n1\t2\n", b'\t', "\"a\"\t\"b\nc\"\n"),
            ("sep=:\na:b\n1:2\n", b':', "a:b\n"),
            ("a\nx;y\nz\n", b',', "a\n"),
            (",a", b',', ",a"),
        ] {
            for wanted in [&[][..], &["A"]] {
                let layout = Layout::detect(text.as_bytes(), wanted).unwrap();
                assert_eq!((layout.separator, &text[layout.header]), (separator, header));
            }
        }
    }

    #[test]
    fn a_title_like_a_column_is_skipped_though_the_start_ends_in_the_first_row() {
        let layout = Layout::detect(b"Price\nnote,price\nthe start of a lon", &["price"]).unwrap();
        assert_eq!((layout.title_rows, layout.columns), (1, vec![1]));
    }

    #[test]
    fn missing_and_duplicate_columns_are_named() {
        let error =
            |text: &str| Layout::detect(text.as_bytes(), &["a", "c"]).unwrap_err().to_string();
        assert_eq!(error("a;b\n1;2\n"), "column c not found; the columns are: a, b");
        assert_eq!(error("\na,c,c\n"), "line 2: duplicate column \"c\": rename one");
        assert_eq!(error("\u{feff}\n"), "the table is empty");
    }
}
