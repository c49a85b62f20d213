//! Detection of a table's form from its first rows.
//!
//! In a TSV whose rows make sense only without quoting, quotes are ordinary text. Names of columns
//! match in any case. If a later row could be the header too, `--header-line` is needed. With that
//! flag, the names of `--columns` replace those in the header.

use std::cmp::Reverse;

use memchr::{memchr_iter, memrchr};

use super::{Fit, Form};
use crate::{
    binary,
    column::Decimal,
    dialect::{Dialect, Quoting},
    error::{Error, sanitize},
    hints::Hints,
    numbers::Evidence,
    row::{Flaw, OwnedRow, Place, Row},
    scan::without_mark,
};

/// How much of a table's start decides its form. A shorter start is taken for the whole table.
pub const SAMPLE_BYTES: usize = 256 << 10;
/// The number of leading rows that are searched for the header.
const HEADER_SEARCH_ROWS: usize = 20;
/// The candidate separators.
const SEPARATORS: [u8; 4] = *b",;\t|";

/// What a table's first row seems to be, if no names of columns are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FirstRow {
    /// All its cells look like names.
    Names,
    /// A cell is a number.
    Numbers,
    /// It has dates, addresses, JSON or the like.
    Other,
}

/// The first non-empty rows, as one separator divides them.
struct Candidate {
    dialect: Dialect,
    rows: Vec<OwnedRow>,
    /// The median of the rows' widths.
    usual_width: usize,
}

impl Candidate {
    fn new(text: &[u8], separator: u8, hints: &Hints) -> Self {
        let quoting = hints.quoting.unwrap_or_default();
        let dialect = Dialect { separator, quoting, ends_at_cr: true };
        let rows = dialect.rows(text).filter(|row| row.row().width() > 0);
        let rows: Vec<_> = rows.take(HEADER_SEARCH_ROWS).collect();
        let width = |row: Row| if hints.columns.is_empty() { row.width() } else { row.len() };
        let mut widths: Vec<usize> = rows.iter().map(|row| width(row.row())).collect();
        widths.sort_unstable();
        Self { dialect, usual_width: widths.get(widths.len() / 2).copied().unwrap_or(0), rows }
    }

    /// Returns a form for each row that may be the header. The rows begin at `top`.
    fn forms(&self, start: &[u8], top: usize, hints: &Hints) -> Vec<Form> {
        let is_fixed = hints.header_line.is_some();
        if !hints.columns.is_empty() && !is_fixed {
            let dialect = Dialect { ends_at_cr: false, ..self.dialect };
            return vec![Form::new(start, dialect, top..top, hints)];
        }
        let form = |(title_rows, row): (usize, &OwnedRow)| {
            let begin = top + row.place.offset as usize;
            let end = start.len().min(begin + row.size());
            let ends_at_cr = start[end - 1] == b'\r' && !start[end..].starts_with(b"\r\n");
            let dialect = Dialect { ends_at_cr, ..self.dialect };
            Form { title_rows, ..Form::new(start, dialect, begin..end, hints) }
        };
        let rows = self.rows.iter().take(if is_fixed { 1 } else { HEADER_SEARCH_ROWS });
        rows.enumerate().map(form).collect()
    }
}

impl Form {
    /// Decides the form from the first [`SAMPLE_BYTES`] of a text that
    /// [needs no decoder](crate::needs_decoder). The header is the first row that has the `wanted`
    /// columns. A row with one cell above wider ones is taken for a title.
    ///
    /// # Errors
    /// The input isn't text or has no rows, or a wanted column is missing or appears twice.
    pub fn detect(start: &[u8], wanted: &[&str], hints: &Hints) -> Result<Self, Error> {
        hints.check()?;
        binary::refuse_known(start)?;
        let top = top(start, hints)?;
        let given = hints.separator.or_else(|| Self::declared_separator(start));
        let separators = given.map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
        let candidate = |separator| Candidate::new(&start[top..], separator, hints);
        let mut candidates: Vec<_> = separators.into_iter().map(candidate).collect();
        let is_as_named = |one: &Candidate| one.usual_width == hints.columns.len();
        candidates.sort_by_key(|one| {
            (!is_as_named(one) || one.rows.is_empty(), Reverse(one.usual_width))
        });
        // In `a;1,5`, both the comma and the semicolon give two columns.
        if let [one, other, ..] = &candidates[..]
            && hints.columns.len() > 1
            && is_as_named(other)
        {
            let [one, other] = [one, other].map(|each| char::from(each.dialect.separator));
            let why = format!("both {one:?} and {other:?} give these --columns: pass --separator");
            return Err(Error::InvalidHint(why));
        }
        let mut found = Vec::new();
        for candidate in &candidates {
            for form in candidate.forms(start, top, hints) {
                let columns = wanted.iter().map(|name| form.column(name));
                let Some(columns) = columns.collect::<Result<_, _>>()? else { continue };
                let next = candidate.rows.get(form.title_rows + 1).filter(|_| !wanted.is_empty());
                let below = next.map_or(0, |next| next.row().width()).max(candidate.usual_width);
                let may_be_title = form.names.len() == 1 && below > 1;
                found.push(Self { columns, ..form });
                if !may_be_title {
                    break;
                }
            }
        }
        // A wrong separator may find the columns too, or split only the rows with numbers.
        match found.into_iter().min_by_key(|form| (form.names.len() == 1, form.title_rows)) {
            Some(form) => {
                let separator = form.dialect.separator;
                if let Some(own) = candidates.iter().find(|one| one.dialect.separator == separator)
                {
                    form.check_preamble(&own.forms(start, top, hints), wanted)?;
                }
                Ok(form.with_quoting(start))
            }
            None => Err(not_found(start, &candidates[0].forms(start, top, hints), wanted)),
        }
    }

    /// Fails if this header may be a line of a preamble, like `Group by,shop`: a later one of the
    /// first `rows` has the wanted names elsewhere, and follows a gap or precedes all numbers.
    fn check_preamble(&self, rows: &[Self], wanted: &[&str]) -> Result<(), Error> {
        let numbers =
            (self.title_rows..rows.len()).find(|at| rows[*at].first_row() == FirstRow::Numbers);
        for (at, row) in rows.iter().enumerate().skip(self.title_rows + 1) {
            let columns: Option<Vec<_>> =
                wanted.iter().map(|name| row.column(name).ok()?).collect();
            let Some(columns) = columns.filter(|columns| !columns.is_empty()) else { continue };
            let starts_table =
                rows[at - 1].header.end < row.header.start || numbers == Some(at + 1);
            let differs = (columns != self.columns || row.names.len() > self.names.len())
                && row.names.iter().any(|name| matches!(self.column(name), Ok(None)));
            if starts_table && differs && row.first_row() == FirstRow::Names {
                let [line, other] = [self.header_line, row.header_line];
                let message = format!(
                    "this line or line {other} may be the header: pass `--header-line {line}` or \
                     `--header-line {other}`"
                );
                return Err(Error::InvalidLine { line, message });
            }
        }
        Ok(())
    }

    /// Checks that the header ends where it should, and so has swallowed no rows.
    ///
    /// # Errors
    /// It has broken quotes, or reaches the end of the sample.
    pub fn check_header(&self, start: &[u8]) -> Result<(), Error> {
        let row = self.dialect.rows(start.get(self.header.clone()).unwrap_or_default()).next();
        let message = match row.and_then(|row| self.fit(&row.row()).err()) {
            _ if self.header.end >= SAMPLE_BYTES => format!(
                "header too long: the limit is {SAMPLE_BYTES} bytes; is a quote never closed?"
            ),
            Some(flaw @ (Flaw::UnclosedQuote | Flaw::TextAfterQuote | Flaw::JoinedRows)) => {
                flaw.to_string()
            }
            _ => return Ok(()),
        };
        Err(Error::InvalidLine { line: self.header_line, message })
    }

    /// Returns the separator that some spreadsheets declare in a first line like `sep=;`.
    pub(crate) fn declared_separator(start: &[u8]) -> Option<u8> {
        let start = without_mark(start);
        let (word, rest) = start.strip_prefix(b"\"").unwrap_or(start).split_at_checked(4)?;
        let separator = rest.first().copied().filter(|byte| matches!(byte, b'\t' | b' '..=b'~'));
        separator.filter(|byte| *byte != b'"' && word.eq_ignore_ascii_case(b"sep="))
    }

    /// Returns a column's index. Falls back to a case-insensitive match if that is unambiguous.
    fn column(&self, wanted: &str) -> Result<Option<usize>, Error> {
        let wanted = wanted.trim();
        let all = |is: &dyn Fn(&str) -> bool| -> Vec<usize> {
            (0..self.names.len()).filter(|index| is(&self.names[*index])).collect()
        };
        let mut indices = all(&|name| name == wanted);
        if indices.is_empty() {
            indices = all(&|name| name.to_lowercase() == wanted.to_lowercase());
        }
        if indices.len() > 1 {
            let message = format!("duplicate column {wanted:?}: rename one");
            return Err(Error::InvalidLine { line: self.header_line, message });
        }
        Ok(indices.pop())
    }

    /// Returns the first thing that `find` finds in the rows of a table's start.
    fn find_in<T>(&self, start: &[u8], mut find: impl FnMut(&Row) -> Option<T>) -> Option<T> {
        let mut rows = start.get(self.header.end..)?;
        if start.len() >= SAMPLE_BYTES {
            rows = &rows[..=memrchr(b'\n', rows)?];
        }
        let mut each = |row: &Row| find(row).map_or(Ok(()), Err);
        self.dialect.scan(rows, true, &mut Place::default(), &mut each).err()
    }

    /// Turns quoting off for a TSV that is malformed with it, and sound without.
    fn with_quoting(self, start: &[u8]) -> Self {
        let first_quote = memchr::memchr(b'"', &start[self.header.start..]);
        if !self.doubts_quotes || first_quote.is_none_or(|at| at < self.header.len()) {
            return self;
        }
        let is_misquoted = |row: &Row| match self.fit(row) {
            Err(Flaw::TextAfterQuote | Flaw::JoinedRows) => true,
            Err(Flaw::UnclosedQuote) => start.len() < SAMPLE_BYTES || self.joins_rows(row),
            _ => false,
        };
        let mut plain = self.clone();
        plain.dialect.quoting = Quoting::None;
        let is_plain = self.find_in(start, |row| is_misquoted(row).then_some(())).is_some()
            && plain.find_in(start, |row| plain.fit(row).err()).is_none();
        if is_plain { plain } else { self }
    }

    /// Returns the strongest evidence of a decimal mark in these columns of a table's start.
    pub fn evidence(&self, start: &[u8], columns: &[usize]) -> Evidence {
        let mut weaker = Evidence::None;
        if columns.is_empty() {
            return weaker;
        }
        let proof = self.find_in(start, |row| {
            self.fit(row).ok().filter(|fit| *fit == Fit::Data)?;
            for column in columns.iter().filter(|column| **column < row.len()) {
                match Evidence::of(&row.cell(*column)) {
                    Evidence::None => {}
                    Evidence::Ambiguous => weaker = Evidence::Ambiguous,
                    proof @ Evidence::Proves(_) => return Some(proof),
                }
            }
            None
        });
        proof.unwrap_or(weaker)
    }

    /// Whether any cell in a table's start is a number with a decimal comma.
    pub fn has_decimal_comma(&self, start: &[u8]) -> bool {
        let proves = |cell: &[u8]| {
            cell.contains(&b',') && Evidence::of(cell) == Evidence::Proves(Decimal::Comma)
        };
        self.find_in(start, |row| (0..row.len()).find(|index| proves(&row.cell(*index)))).is_some()
    }

    /// Whether a text's start looks like a table: it has several columns, and its first rows fit.
    pub fn is_regular(&self, start: &[u8]) -> bool {
        let rows = self.dialect.rows(start.get(self.header.end..).unwrap_or_default());
        let mut rows = rows.take(HEADER_SEARCH_ROWS);
        self.names.len() > 1 && rows.all(|row| self.fit(&row.row()).is_ok())
    }

    /// Judges the row that was taken for the header.
    pub fn first_row(&self) -> FirstRow {
        let has_digit = |name: &str| name.contains(|c: char| c.is_ascii_digit());
        let is_number =
            |name: &String| has_digit(name) && name.replace(',', ".").parse::<f64>().is_ok();
        let is_data = |name: &String| {
            name.starts_with(|c: char| c.is_ascii_digit() || "{[".contains(c))
                || (has_digit(name) && name.matches(':').count() > 1)
        };
        if self.names.iter().any(is_number) {
            FirstRow::Numbers
        } else if self.names.iter().any(is_data) {
            FirstRow::Other
        } else {
            FirstRow::Names
        }
    }
}

/// Returns where the search for the header begins.
fn top(start: &[u8], hints: &Hints) -> Result<usize, Error> {
    let Some(line @ 2..) = hints.header_line else {
        return Ok(start.len() - without_mark(start).len());
    };
    let end = memchr_iter(b'\n', start).nth(line as usize - 2);
    end.map(|end| end + 1).filter(|top| *top < start.len()).ok_or_else(|| {
        Error::InvalidHint(format!(
            "invalid --header-line {line}: the first {} bytes have fewer lines",
            start.len()
        ))
    })
}

/// Returns the error for a missing header, which lists the cells of the widest row.
fn not_found(start: &[u8], forms: &[Form], wanted: &[&str]) -> Error {
    if binary::is_likely(start) {
        return Error::Binary("binary");
    }
    let Some(widest) = forms.iter().min_by_key(|form| Reverse(form.names.len())) else {
        return Error::Empty;
    };
    let missing = wanted.iter().filter(|name| matches!(widest.column(name), Ok(None)));
    let found = widest.names.iter().filter(|name| !name.is_empty()).take(100);
    Error::ColumnNotFound {
        wanted: missing.map(|name| sanitize(name)).collect(),
        found: found.map(|name| sanitize(&format!("{name:.40}"))).collect(),
    }
}
