//! The flags of `aether job run` that say how tables are read, and which rows and keys are wanted.

use aether_jobs::{BadLines, Condition, Map, Program};
use aether_node_frame::{
    terminal::table::{BadLineFlags, FormFlags},
    typed,
};
use aether_tables::{Decimal, time::Period};
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct QueryArgs {
    /// Keep only the rows that meet a condition, such as 'delay>15'; repeat to require more
    #[arg(long = "where", value_name = "CONDITION")]
    conditions: Vec<Condition>,
    /// The column whose time decides a row's --window
    #[arg(long, value_name = "COLUMN", requires = "window")]
    time: Option<String>,
    /// Group by minute, hour, day, week (from Monday), month, quarter or year
    #[arg(long, value_name = "PERIOD", requires = "time")]
    window: Option<Period>,
    /// Format of times, such as %d/%m/%Y, unix or excel [default: any that is unambiguous]
    #[arg(long, value_name = "FORMAT")]
    time_format: Option<String>,
    /// Zone of windows, and of times without an offset, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
    /// Group shared files by their node; commands find its name in $map_input_node
    #[arg(long)]
    by_node: bool,
    /// Keep only this many keys: those whose first figure is greatest, in that order
    #[arg(long, value_name = "COUNT", value_parser = typed::count::<u32>)]
    pub(super) top: Option<u32>,
    #[command(flatten)]
    form: FormFlags,
    #[command(flatten)]
    bad_lines: BadLineFlags,
}

impl QueryArgs {
    pub(super) const fn names_columns(&self) -> bool {
        !self.conditions.is_empty() || self.time.is_some()
    }

    pub(super) fn apply(&self, mut program: Program) -> Program {
        let query = &mut program.query;
        query.conditions.clone_from(&self.conditions);
        query.time.clone_from(&self.time);
        query.window = self.window.map(|period| period.to_string());
        query.time_format.clone_from(&self.time_format);
        query.time_zone.clone_from(&self.time_zone);
        query.is_by_node = self.by_node;
        query.top = self.top;
        query.hints = self.form.to_hints();
        // In this place, the mark needs no later revision of programs.
        if let Map::Columns(columns) = &mut program.map
            && !columns.values.is_empty()
        {
            let mark = query.hints.decimal.take();
            columns.decimal = mark.map(|mark| if mark == Decimal::Comma { ',' } else { '.' });
        }
        if self.bad_lines.skip_bad_lines {
            query.bad_lines = BadLines::Skip;
        }
        if self.bad_lines.list_bad_lines { program.listing_bad_lines() } else { program }
    }
}
