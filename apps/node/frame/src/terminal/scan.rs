//! Prints the pages of a scan, for all kinds of map.

use aether_node_api::spaces::MapEntry;
use comfy_table::{Cell, Table};

use crate::terminal::{Output, output};

/// A printer for the keys and values of a scan.
pub struct ScanPrinter {
    form: Output,
    /// The rows collected for table output.
    table: Table,
    limit: usize,
    /// The number of entries remaining until the limit.
    pub left: usize,
    /// Whether entries beyond the limit were added.
    has_skipped: bool,
    unreadable: u64,
}

impl ScanPrinter {
    pub fn new(form: Output, limit: usize) -> Self {
        let table = output::table(&["KEY", "VALUE"]);
        Self { form, table, limit, left: limit, has_skipped: false, unreadable: 0 }
    }

    pub fn add(&mut self, entries: &[MapEntry], unreadable: u64) -> anyhow::Result<()> {
        self.has_skipped |= entries.len() > self.left;
        let entries = &entries[..entries.len().min(self.left)];
        self.left -= entries.len();
        self.unreadable += unreadable;
        for entry in entries {
            if self.form == Output::Json {
                output::line(&serde_json::to_string(entry)?)?;
                continue;
            }
            let value = output::sanitize(&entry.value.to_string());
            self.table.add_row([Cell::new(output::sanitize(&entry.key)), Cell::new(value)]);
        }
        Ok(())
    }

    /// Prints the table, with notes on omitted entries.
    pub fn finish(self, is_more: bool) -> anyhow::Result<()> {
        let Self { form, table, limit, left, has_skipped, unreadable } = self;
        if form == Output::Table {
            match left == limit {
                true => output::note("no keys found"),
                false => output::line(&table.trim_fmt())?,
            }
        }
        if left == 0 && (is_more || has_skipped) {
            output::note(&format!("stopped after {limit} keys; raise --limit to see any others"));
        }
        warn_unreadable(unreadable);
        Ok(())
    }
}

pub fn warn_unreadable(unreadable: u64) {
    if unreadable > 0 {
        output::note(&format!(
            "skipped {unreadable} entries with non-text keys or unreadable values"
        ));
    }
}
