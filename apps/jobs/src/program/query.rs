//! What a program asks beyond its map and its reduce.

use aether_tables::{
    Decimal, Hints,
    time::{Period, Times},
};
use minicbor::{
    Decode, Decoder, Encode, Encoder,
    data::{Tag, Type},
    decode, encode,
};

use super::{Format, MAX_COLUMNS, Map, Program};
use crate::{
    condition::Condition,
    error::{Error, require},
    fold::Fold,
};

/// The newest revision of programs that this release runs.
pub(crate) const REVISION: u32 = 2;
/// The variable in which a map command finds the name of the node whose files it reads.
pub(crate) const NODE_VARIABLE: &str = "map_input_node";
/// With its revision added, the CBOR tag before a program whose revision is above 0.
const TAG_BASE: u64 = 0xae7_0000;
const MAX_TOP: u32 = 100_000;

/// How a program reads tables, and which rows and keys it wants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub struct Query {
    /// What is known of the tables' form.
    #[n(0)] pub hints: Hints,
    /// What [`Map::Columns`] does with a line that it can't read.
    #[n(1)] pub bad_lines: BadLines,
    /// What a row must meet, for [`Map::Columns`] to print it.
    #[n(2)] pub conditions: Vec<Condition>,
    /// The column whose time decides a row's window.
    #[n(3)] pub time: Option<String>,
    /// A period of the calendar, such as `day` or `week`. Its start leads each key.
    #[n(4)] pub window: Option<String>,
    /// The format of times, as for `strptime`. By default, only unambiguous ones are read.
    #[n(5)] pub time_format: Option<String>,
    /// The zone of windows, and of times without an offset. Default: UTC.
    #[n(6)] pub time_zone: Option<String>,
    /// Whether each key starts with the name of the node that shares the file.
    #[n(7)] pub is_by_node: bool,
    /// The number of keys to keep: those whose first figure is greatest. It needs one reducer.
    #[n(8)] pub top: Option<u32>,
}

/// What becomes of a line that can't be read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[non_exhaustive]
#[rustfmt::skip]
pub enum BadLines {
    /// It fails the job.
    #[default]
    #[n(0)] Fail,
    /// It is counted as one of the `bad lines`.
    #[n(1)] Skip,
    /// It is printed, and nothing else is. See [`Program::listing_bad_lines`].
    #[n(2)] List(#[n(0)] Vec<Fold>),
}

impl Query {
    pub(super) const NONE: Self = Self {
        hints: Hints::NONE,
        bad_lines: BadLines::Fail,
        conditions: Vec::new(),
        time: None,
        window: None,
        time_format: None,
        time_zone: None,
        is_by_node: false,
        top: None,
    };

    pub(super) fn is_none(&self) -> bool {
        *self == Self::NONE
    }

    pub(crate) fn times(&self) -> Result<Times, Error> {
        Times::new(self.time_format.as_deref(), self.time_zone.as_deref()).map_err(invalid)
    }

    pub(crate) fn period(&self) -> Result<Option<Period>, Error> {
        self.window.as_deref().map(str::parse).transpose().map_err(invalid)
    }
}

fn invalid(error: impl ToString) -> Error {
    Error::Invalid(error.to_string())
}

impl Program {
    /// Returns a program that prints the lines which this one can't read: the file, the line's
    /// number, the reason and the text.
    pub fn listing_bad_lines(mut self) -> Self {
        self.query.bad_lines = BadLines::List(self.reading_folds().to_vec());
        self.query.top = None;
        Self { combine: None, reduce: None, ok_statuses: Vec::new(), ..self }
    }

    /// Returns the folds that decide how values are read.
    pub(crate) fn reading_folds(&self) -> &[Fold] {
        match &self.query.bad_lines {
            BadLines::List(folds) => folds,
            _ => self.folds().unwrap_or_default(),
        }
    }

    /// Returns the columns that are read: of the key, the values, the time and the conditions.
    pub(crate) fn wanted_columns(&self) -> Vec<&str> {
        let Map::Columns(columns) = &self.map else { return Vec::new() };
        let names = columns.by.iter().chain(&columns.values).chain(&self.query.time);
        names
            .map(String::as_str)
            .chain(self.query.conditions.iter().map(Condition::field))
            .collect()
    }

    /// Returns the decimal mark, if it is given.
    pub(crate) fn decimal(&self) -> Option<Decimal> {
        let Map::Columns(columns) = &self.map else { return None };
        columns.decimal.map(decimal_mark).or(self.query.hints.decimal)
    }

    /// Returns the revision that a node needs to run the program.
    pub(crate) fn revision(&self) -> u32 {
        if self.query.hints.end_at.is_some() {
            return 2;
        }
        let knows_node = matches!(&self.map, Map::Command(line) if line.contains(NODE_VARIABLE));
        let has_new_folds = self.reading_folds().iter().any(|fold| fold.needs_revision_1());
        (!self.query.is_none() || has_new_folds || knows_node).into()
    }

    pub(super) fn check_query(&self) -> Result<(), Error> {
        let Query { hints, bad_lines, conditions, time, window, .. } = &self.query;
        hints.check().map_err(invalid)?;
        let has_columns = matches!(self.map, Map::Columns(_));
        for (flag, is_given) in [
            ("--where", !conditions.is_empty()),
            ("--time", time.is_some()),
            ("--columns", !hints.columns.is_empty()),
            ("--end-at", hints.end_at.is_some()),
            ("--skip-bad-lines or --list-bad-lines", *bad_lines != BadLines::Fail),
        ] {
            require(has_columns || !is_given, || {
                format!("{flag} needs --by or --value, and applies to no other map")
            })?;
        }
        let has_values = matches!(&self.map, Map::Columns(columns) if !columns.values.is_empty());
        require(hints.decimal.is_none() || has_values || !conditions.is_empty(), || {
            "--decimal needs --value or --where".into()
        })?;
        let may_be_csv = matches!(self.format, None | Some(Format::Csv))
            && !matches!(self.map, Map::Lines | Map::Words | Map::Grep(_));
        require(may_be_csv || !hints.describes_rows(), || {
            "--separator, --quoting, --header-line, --end-at and --columns apply only to CSV that \
             --by, --value or --map reads"
                .into()
        })?;
        require(hints.encoding.is_none() || self.format != Some(Format::Whole), || {
            "--format whole leaves files unchanged: leave out --encoding".into()
        })?;
        require(conditions.len() <= MAX_COLUMNS, || {
            format!("too many conditions: {}, the limit is {MAX_COLUMNS}", conditions.len())
        })?;
        require(time.is_some() == window.is_some(), || {
            "--time and --window need each other, as in --time at --window day".into()
        })?;
        self.query.period()?;
        let times = self.query.times()?;
        let reads_times =
            time.is_some() || conditions.iter().any(|one| one.test(&times).is_of_times());
        let describes_times = self.query.time_format.is_some() || self.query.time_zone.is_some();
        require(reads_times || !describes_times, || {
            "--time-format and --time-zone need --time, or a time in --where".into()
        })?;
        require(!matches!(bad_lines, BadLines::List(_)) || self.reduce.is_none(), || {
            "a list of bad lines can't be reduced".into()
        })?;
        self.query.top.map_or(Ok(()), |top| self.check_top(top))
    }

    fn check_top(&self, top: u32) -> Result<(), Error> {
        require((1..=MAX_TOP).contains(&top), || {
            format!("invalid --top {top}: use 1 to {MAX_TOP}")
        })?;
        require(self.folds().is_some() && self.fields_in_key() > 0, || {
            "--top needs keys and a fold, as in --by page --fold count".into()
        })?;
        require(self.reducers == 1, || "--top needs one reducer: leave out --reducers".into())
    }

    /// Returns the number of fields in a fold's key.
    pub(crate) fn fields_in_key(&self) -> usize {
        let own = match &self.map {
            Map::Columns(columns) => columns.by.len(),
            _ => self.key_fields.into(),
        };
        usize::from(self.query.is_by_node) + usize::from(self.query.time.is_some()) + own
    }
}

pub(crate) const fn decimal_mark(mark: char) -> Decimal {
    if mark == ',' { Decimal::Comma } else { Decimal::Point }
}

/// Encodes a job's program. A node would skip the fields that it doesn't know, so a tag names the
/// revision that it needs.
pub(crate) fn encode_tagged<C, W: encode::Write>(
    program: &Program,
    encoder: &mut Encoder<W>,
    _: &mut C,
) -> Result<(), encode::Error<W::Error>> {
    if program.revision() > 0 {
        encoder.tag(Tag::new(TAG_BASE + u64::from(program.revision())))?;
    }
    encoder.encode(program)?.ok()
}

pub(crate) fn decode_tagged<C>(
    decoder: &mut Decoder<'_>,
    _: &mut C,
) -> Result<Program, decode::Error> {
    let known = TAG_BASE + 1..=TAG_BASE + u64::from(REVISION);
    if decoder.datatype()? == Type::Tag && !known.contains(&decoder.tag()?.as_u64()) {
        return Err(decode::Error::message("unknown revision of a program"));
    }
    decoder.decode()
}
