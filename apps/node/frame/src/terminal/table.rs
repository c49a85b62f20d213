//! The flags of all commands that read tables: one for each guess.

use aether_tables::Hints;
use clap::{Args, ValueEnum};

use crate::typed;

/// The form of a table, as far as it shouldn't be detected.
#[derive(Clone, Debug, Default, Args)]
pub struct FormFlags {
    /// Encoding of a table that isn't UTF-8 and has no byte order mark
    #[arg(long, value_enum, ignore_case = true)]
    encoding: Option<Encoding>,
    /// Separator of cells: a character, or tab, comma, semicolon, pipe or space [default: detected]
    #[arg(long, alias = "delimiter", value_name = "CHARACTER", value_parser = separator)]
    separator: Option<u8>,
    /// What a quote at the start of a cell means [default: double; detected in TSV]
    #[arg(long, value_enum, ignore_case = true)]
    quoting: Option<Quoting>,
    /// Line of the header, from 1 [default: the first with the named columns]
    #[arg(long, value_name = "LINE", value_parser = typed::number::<u32>)]
    header_line: Option<u32>,
    /// First words of the row above which the table ends [default: a rule above footnotes]
    #[arg(long, value_name = "WORDS", allow_hyphen_values = true)]
    end_at: Option<String>,
    /// Names of all columns of a table without a header, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
    /// Decimal mark, which decides what 1.234 means [default: detected]
    #[arg(long, value_enum, ignore_case = true, value_name = "MARK")]
    decimal: Option<Decimal>,
}

/// What becomes of lines that can't be read. By default, the first is an error.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct BadLineFlags {
    /// Set aside and count the lines that can't be read, instead of failing
    #[arg(long)]
    pub skip_bad_lines: bool,
    /// Only print the lines that --skip-bad-lines sets aside: file, line, reason and text
    #[arg(long)]
    pub list_bad_lines: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Encoding {
    /// The Windows "ANSI" code page of Western Europe and America; a superset of Latin-1
    #[value(name = "windows-1252", aliases = ["latin1", "latin-1", "iso-8859-1", "cp1252"])]
    Windows1252,
    /// UTF-16, little endian
    #[value(name = "utf-16le")]
    Utf16Le,
    /// UTF-16, big endian
    #[value(name = "utf-16be")]
    Utf16Be,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Quoting {
    /// It encloses the cell, in which a quote is doubled
    Double,
    /// It is ordinary text
    None,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Decimal {
    /// `1.5`
    #[value(alias = ".")]
    Point,
    /// `1,5`
    #[value(alias = ",")]
    Comma,
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.to_ascii_lowercase().as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        b"comma" => Ok(b','),
        b"semicolon" => Ok(b';'),
        b"pipe" => Ok(b'|'),
        b"space" => Ok(b' '),
        [byte] => Ok(*byte),
        _ => Err("expected one ASCII character, or tab, comma, semicolon, pipe or space"),
    }
}

impl FormFlags {
    /// Returns what the flags say.
    pub fn to_hints(&self) -> Hints {
        let mut hints = Hints::NONE;
        hints.encoding = self.encoding.map(|encoding| match encoding {
            Encoding::Windows1252 => aether_tables::Encoding::Windows1252,
            Encoding::Utf16Le => aether_tables::Encoding::Utf16Le,
            Encoding::Utf16Be => aether_tables::Encoding::Utf16Be,
        });
        hints.separator = self.separator;
        hints.quoting = self.quoting.map(|quoting| match quoting {
            Quoting::Double => aether_tables::Quoting::Double,
            Quoting::None => aether_tables::Quoting::None,
        });
        hints.header_line = self.header_line;
        hints.end_at.clone_from(&self.end_at);
        hints.columns.clone_from(&self.columns);
        hints.decimal = self.decimal.map(|mark| match mark {
            Decimal::Point => aether_tables::Decimal::Point,
            Decimal::Comma => aether_tables::Decimal::Comma,
        });
        hints
    }
}
