//! Reads and writes CSV tables in the forms that spreadsheets and people save them.
//!
//! - **The format is detected**: the encoding, the line endings, the separator and the header row.
//! - **Types are inferred per column**, so `123` stays text in a column that also has `007`.
//! - **Ambiguous input is an error** that names the line, and surprising input is a warning.
//! - **Numbers are exact**: one that can't be stored as written is never silently truncated.
//!
//! Imports, jobs and pipelines read alike: a [`Decoder`] decodes a file, [`Form::detect`] decides
//! what the [`Hints`] leave open, the form's [`Dialect`] finds each [`Row`], and [`Form::fit`]
//! checks it. On top of these, [`Table`] infers types in a [`Text`] and yields an [`Entry`] for
//! each row. [`csv_writer`] writes tables, and [`exact_json`] parses JSON. All I/O is blocking.
//! Messages name the flags of `aether`, which correspond to [`Hints`] and [`Options`].
//!
//! ```
//! use aether_tables::{Options, Table, Text};
//! use serde_json::json;
//!
//! let file = "Price list\nitem;price\ntea;1.234,50\n";
//! let mut options = Options::default();
//! options.key_column = Some("item".to_owned());
//!
//! let (table, warnings) = Table::find(Text::copy(file.as_bytes(), None)?, &options)?;
//! assert_eq!(warnings, ["line 2: header found here; the lines above it are skipped"]);
//! for entry in table.entries()? {
//!     let entry = entry?;
//!     assert_eq!(entry.key, "tea");
//!     assert_eq!(entry.value, json!({"item": "tea", "price": 1234.5}));
//! }
//! # Ok::<(), aether_tables::Error>(())
//! ```

mod binary;
mod column;
pub mod csv_writer;
mod dialect;
mod error;
pub mod exact_json;
mod form;
mod hints;
mod layout;
mod numbers;
mod row;
pub mod scan;
mod table;
mod text;
pub mod time;
mod totals;

pub use self::{
    binary::binary_format,
    column::Decimal,
    dialect::{Dialect, Quoting},
    error::Error,
    form::{
        Doubt, FirstRow, Fit, Footnotes, Form, MAX_FOOTNOTE_BYTES, SAMPLE_BYTES, starts_with_rule,
    },
    hints::Hints,
    layout::Layout,
    numbers::{Amount, Evidence, is_missing},
    row::{Flaw, OwnedRow, Row},
    table::{BadLine, Entry, Options, Table},
    text::{Decoder, Encoding, Text, needs_decoder, starts_with_nul},
    totals::is_totals_label,
};
