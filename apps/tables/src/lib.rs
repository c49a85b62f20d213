//! Reads and writes CSV tables in the forms that spreadsheets and people save them.
//!
//! - **The format is detected**: the encoding, the line endings, the separator and the header row.
//! - **Types are inferred per column**, so `123` stays text in a column that also has `007`.
//! - **Ambiguous input is an error** that names the line, and surprising input is a warning.
//! - **Numbers are exact**: one that can't be stored as written is never silently truncated.
//!
//! In reading order: [`Text`] decodes a file; [`Table`] finds the table in it and yields an
//! [`Entry`] for each row; [`csv_writer`] writes tables; [`exact_json`] parses JSON. All I/O is
//! blocking. Some messages name the flags of `aether map import`, which correspond to [`Options`]
//! and [`Encoding`]. For tables that are too large to copy, there are [`Decoder`] and [`Layout`].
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

mod column;
pub mod csv_writer;
mod error;
pub mod exact_json;
mod layout;
mod table;
mod text;

pub use self::{
    column::Decimal,
    error::Error,
    layout::Layout,
    table::{Entry, Options, Table, is_totals_label},
    text::{Decoder, Encoding, Text, needs_decoder},
};
