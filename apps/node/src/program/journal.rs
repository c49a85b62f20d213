//! Log lines with their priority, for systemd's journal (sd-daemon(3)).

use std::io::{self, Write};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// A writer of log lines that begins each with its priority, if they go to the journal.
pub(super) struct Prioritized<W> {
    pub(super) writer: W,
    pub(super) is_journal: bool,
}

pub(super) struct Line<W> {
    writer: W,
    prefix: &'static str,
}

impl<W: Write + Clone> MakeWriter<'_> for Prioritized<W> {
    type Writer = Line<W>;

    fn make_writer(&self) -> Line<W> {
        Line { writer: self.writer.clone(), prefix: "" }
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Line<W> {
        let prefix = match *metadata.level() {
            _ if !self.is_journal => "",
            Level::ERROR => "<3>",
            Level::WARN => "<4>",
            Level::INFO => "<6>",
            _ => "<7>",
        };
        Line { writer: self.writer.clone(), prefix }
    }
}

impl<W: Write> Write for Line<W> {
    /// Writes once, so that no other thread's line comes between the prefix and the text.
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.writer.write_all(&[std::mem::take(&mut self.prefix).as_bytes(), text].concat())?;
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}
