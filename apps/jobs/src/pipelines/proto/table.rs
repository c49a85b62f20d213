//! Messages that are tables. Each is read by itself, since each may come from another sender.

use std::{io::Read as _, ops::Range};

use aether_tables::{
    Decimal::{self as DecimalMark, Point},
    Decoder, Doubt, Evidence, FirstRow, Fit, Form, Hints, Row, SAMPLE_BYTES, needs_decoder,
};

use super::{
    events::Event,
    keys::quoted,
    notation::{Cell, Traits, ambiguous, unexpected_mark},
};
use crate::fold::{Decimal, is_missing};

/// A column that a pipeline reads.
#[derive(Debug)]
pub(super) struct Column<'a> {
    pub(super) name: &'a str,
    pub(super) is_numeric: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Table {
    form: Form,
    /// The rows that are events, one after the other.
    text: Vec<u8>,
    rows: Vec<Range<u32>>,
    /// The indexes of the columns that are read as numbers.
    numeric: Vec<usize>,
    given_mark: Option<DecimalMark>,
    /// The marks that are given, or else that some number of this message needs.
    proven_marks: Vec<DecimalMark>,
    /// Whether nobody has said where the header is.
    guesses_header: bool,
}

/// Returns a message as UTF-8, if it is in another encoding that is marked or given.
pub(super) fn decode(payload: &[u8], hints: &Hints) -> Result<Option<Vec<u8>>, String> {
    if hints.encoding.is_none() && !needs_decoder(payload).map_err(|error| error.to_string())? {
        return Ok(None);
    }
    let mut text = Vec::new();
    let outcome = Decoder::new(payload, hints.encoding).read_to_end(&mut text);
    outcome.map(|_| Some(text)).map_err(|error| error.to_string())
}

fn detect(text: &[u8], columns: &[Column], hints: &Hints) -> Result<Form, String> {
    const ADVICE: &str = "start each message with the header, or pass --columns";
    let start = &text[..text.len().min(SAMPLE_BYTES)];
    let wanted: Vec<_> = columns.iter().map(|column| column.name).collect();
    let mut form = Form::detect(start, &wanted, hints).map_err(|error| match error {
        aether_tables::Error::ColumnNotFound { .. } => format!("{error}; {ADVICE}"),
        _ => error.to_string(),
    })?;
    form.check_header(start).map_err(|error| error.to_string())?;
    let is_guessed = wanted.is_empty() && hints.columns.is_empty() && hints.header_line.is_none();
    let has_rows = !text[form.header.end..].trim_ascii().is_empty();
    if is_guessed && (form.first_row() != FirstRow::Names || !has_rows) {
        return Err(format!("the first row may not be a header: {ADVICE} or --header-line"));
    }
    // The upper row of a header of two leaves gaps between its names, and has no number to count.
    let is_heading = |row: &Row| {
        columns.iter().any(|column| column.is_numeric)
            && !row.bytes().iter().any(u8::is_ascii_digit)
            && (0..row.len()).any(|index| row.cell(index).is_empty())
    };
    // Other rows above the header that would fit below it are no title.
    let is_event = |row: Row| {
        row.len() > 2 && !row.cell(row.len() - 1).is_empty() && form.fit(&row) == Ok(Fit::Data)
    };
    let mut above = form.dialect.rows(&text[..form.header.start]);
    if hints.header_line.is_none()
        && above.any(|row| is_event(row.row()) && !is_heading(&row.row()))
    {
        return Err(format!("there are rows above the header: {ADVICE} or --header-line"));
    }
    // A header may have a name in another case.
    for (index, name) in form.columns.iter().zip(wanted) {
        name.clone_into(&mut form.names[*index]);
    }
    Ok(form)
}

impl Table {
    /// Fails if the form is unknown, or a flaw puts several rows in doubt.
    pub(super) fn read(payload: &[u8], columns: &[Column], hints: &Hints) -> Result<Self, String> {
        let decoded = decode(payload, hints)?;
        let all = decoded.as_deref().unwrap_or(payload);
        let form = detect(all, columns, hints)?;
        let numeric = form.columns.iter().zip(columns).filter(|(_, column)| column.is_numeric);
        let numeric: Vec<_> = numeric.map(|(index, _)| *index).collect();
        let mut proven_marks = Vec::from_iter(hints.decimal);
        let mut text = Vec::new();
        let mut rows = Vec::new();
        let below = &all[form.header.end..];
        let end = form.footnotes(below, hints).map_or(below.len(), |notes| notes.offset as usize);
        for row in form.dialect.rows(&below[..end]) {
            let row = row.row();
            match form.fit(&row) {
                Ok(Fit::Empty | Fit::Header) => continue,
                Err(flaw) if !form.can_skip(&row, flaw) => return Err(row.explain(flaw)),
                Ok(Fit::Data) if hints.decimal.is_none() => {
                    for index in &numeric {
                        if let Evidence::Proves(mark) = Evidence::of(&row.cell(*index))
                            && !proven_marks.contains(&mark)
                        {
                            proven_marks.push(mark);
                        }
                    }
                }
                _ => {}
            }
            let start = text.len() as u32;
            text.extend(row.bytes().strip_suffix(b"\r").unwrap_or(row.bytes()));
            rows.push(start..text.len() as u32);
        }
        let guesses_header = hints.header_line.is_none() && hints.columns.is_empty();
        Ok(Self {
            form,
            text,
            rows,
            numeric,
            given_mark: hints.decimal,
            proven_marks,
            guesses_header,
        })
    }

    pub(super) fn names(&self) -> &[String] {
        &self.form.names
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &[u8]> {
        self.rows.iter().map(|row| &self.text[row.start as usize..row.end as usize])
    }

    /// Returns one of the rows as an object: all its cells, or only those that are read. Notes in
    /// `event` what the object doesn't show.
    pub(super) fn to_json(
        &self,
        text: &[u8],
        is_whole: bool,
        event: &mut Event,
    ) -> Result<String, String> {
        let row = self.form.dialect.rows(text).next().ok_or("empty row")?;
        let row = row.row();
        self.form.fit(&row).map_err(|flaw| row.explain(flaw))?;
        let doubt = self.form.doubt(&row);
        if self.guesses_header && doubt == Some(Doubt::Header) {
            return Err(format!("the row {}: if it is data, pass --header-line", Doubt::Header));
        }
        let mut fields = Vec::new();
        let mut traits = Traits::default();
        for (index, name) in self.form.names.iter().enumerate().take(row.len()) {
            if !is_whole && !self.form.columns.contains(&index) {
                continue;
            }
            let cell = row.cell(index);
            let json = match str::from_utf8(&cell) {
                Ok(cell) if self.numeric.contains(&index) => self.number(name, cell, &mut traits),
                Ok(cell) => Ok(quoted(cell)),
                Err(_) => Err("invalid UTF-8: pass --encoding".into()),
            };
            let json = json.map_err(|why| format!("column {name}: {why}"))?;
            fields.push(format!("{}:{json}", quoted(name)));
        }
        event.traits = Some(traits);
        event.is_totals = matches!(doubt, Some(Doubt::Totals | Doubt::Unlabeled));
        Ok(format!("{{{}}}", fields.join(",")))
    }

    /// Returns the decimal mark of a cell, which `copy` copies.
    fn mark(
        &self,
        cell: &str,
        copy: impl Fn() -> Cell,
        traits: &mut Traits,
    ) -> Result<DecimalMark, String> {
        // If commas separate the cells, a point is usual.
        let has_commas = self.form.dialect.separator == b',';
        let mark = match (Evidence::of(cell.as_bytes()), &self.proven_marks[..]) {
            (Evidence::None, _) => return Ok(self.given_mark.unwrap_or(Point)),
            (Evidence::Proves(mark), _) | (Evidence::Ambiguous, &[mark]) => mark,
            (_, [])
                if has_commas && !cell.contains(',') && Point.read(cell.as_bytes()).is_some() =>
            {
                traits.assumed_point = Some(copy());
                Point
            }
            _ => return Err(ambiguous(cell)),
        };
        let usual = (has_commas && self.proven_marks.len() > 1).then_some(Point);
        if let Some(expected) = self.given_mark.or(usual).filter(|expected| *expected != mark) {
            return Err(unexpected_mark(cell, mark, expected));
        }
        if has_commas && self.given_mark.is_none() {
            traits.marks.push((copy(), mark));
        }
        Ok(mark)
    }

    /// Returns a cell as JSON. One that is no number with any mark stays a text.
    fn number(&self, column: &str, cell: &str, traits: &mut Traits) -> Result<String, String> {
        let bytes = cell.as_bytes();
        let copy = || Cell { column: column.into(), text: format!("{cell:.60}") };
        let amount = self.mark(cell, copy, traits)?.amount(bytes);
        let currency = amount.as_ref().and_then(|amount| amount.currency);
        traits.currencies.extend(currency.map(|currency| (copy(), currency)));
        let number = amount.and_then(|amount| Decimal::parse(amount.number.as_bytes()).ok()?);
        Ok(match number {
            // It may also be a key, such as a postcode.
            Some(_)
                if matches!(bytes, [b'0', b'0'..=b'9', ..]) && Decimal::parse(bytes).is_ok() =>
            {
                quoted(cell)
            }
            Some(number) => number.to_string(),
            None if is_missing(bytes) => "null".into(),
            None => quoted(cell),
        })
    }
}
