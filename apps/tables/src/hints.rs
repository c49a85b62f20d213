//! What a user says about a table's form, in place of each guess.

use minicbor::{Decode, Encode};

use crate::{column::Decimal, dialect::Quoting, error::Error, text::Encoding};

/// The parts of a table's form that are given. The others are detected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Hints {
    /// The encoding of text without a byte order mark, for a [`Decoder`](crate::Decoder).
    #[n(0)] pub encoding: Option<Encoding>,
    /// The separator of cells.
    #[n(1)] pub separator: Option<u8>,
    /// The meaning of quotes.
    #[n(2)] pub quoting: Option<Quoting>,
    /// The line of the header, from 1.
    #[n(3)] pub header_line: Option<u32>,
    /// The names of all columns. The table then has no header, unless `header_line` is set.
    #[n(4)] pub columns: Vec<String>,
    /// The decimal mark.
    #[n(5)] pub decimal: Option<Decimal>,
    /// The first words of the row above which the table ends.
    #[n(6)] pub end_at: Option<String>,
}

impl Hints {
    /// No hints: everything is detected.
    pub const NONE: Self = Self {
        encoding: None,
        separator: None,
        quoting: None,
        header_line: None,
        columns: Vec::new(),
        decimal: None,
        end_at: None,
    };

    /// Whether a hint is given that applies only to rows with separators, and not to JSON.
    pub const fn describes_rows(&self) -> bool {
        self.separator.is_some()
            || self.quoting.is_some()
            || self.header_line.is_some()
            || !self.columns.is_empty()
            || self.end_at.is_some()
    }

    /// Checks that a table can have this form.
    ///
    /// # Errors
    /// A hint is invalid.
    pub fn check(&self) -> Result<(), Error> {
        let is_unfit = |byte: &u8| {
            !byte.is_ascii() || byte.is_ascii_alphanumeric() || b"\"\r\n".contains(byte)
        };
        if let Some(separator) = self.separator.filter(is_unfit).map(char::from) {
            return Err(Error::InvalidHint(format!(
                "invalid --separator {separator:?}: use one such as ';' or tab"
            )));
        }
        if self.header_line == Some(0) {
            let why = "invalid --header-line 0: lines count from 1; name the columns of a table \
                       without a header by --columns";
            return Err(Error::InvalidHint(why.into()));
        }
        if self.end_at.as_ref().is_some_and(|words| words.trim().is_empty()) {
            let why = "invalid --end-at \"\": give the first words of the row below the table";
            return Err(Error::InvalidHint(why.into()));
        }
        let mut seen = std::collections::BTreeSet::new();
        let mut names = self.columns.iter().map(|name| name.trim());
        match names.find(|name| name.is_empty() || !seen.insert(*name)) {
            Some(name) => Err(Error::InvalidHint(format!(
                "invalid name {name:?} in --columns: give each column a name of its own"
            ))),
            None => Ok(()),
        }
    }
}
