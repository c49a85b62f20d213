//! Result rows, the goals they are checked against, and their rendering.

use std::{collections::BTreeSet, process::ExitCode};

use comfy_table::{Cell, CellAlignment, Color, ContentArrangement, Table, presets};
use serde::{Deserialize, Serialize};

/// A bound on the ratio of Aether's figure to the baseline's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bound {
    /// Greater than or equal to this value.
    AtLeast(f64),
    /// Greater than this value.
    Over(f64),
    /// Less than or equal to this value.
    AtMost(f64),
}

impl Bound {
    fn holds(self, ratio: f64) -> bool {
        match self {
            Self::AtLeast(bound) => ratio >= bound,
            Self::Over(bound) => ratio > bound,
            Self::AtMost(bound) => ratio <= bound,
        }
    }
}

impl std::fmt::Display for Bound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::AtLeast(bound) => write!(f, ">= {bound}"),
            Self::Over(bound) => write!(f, "> {bound}"),
            Self::AtMost(bound) => write!(f, "<= {bound}"),
        }
    }
}

/// A performance goal. Its id names a workload and a metric, and never changes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Goal {
    /// `work/metric`.
    pub id: &'static str,
    /// The bound that the ratio must satisfy.
    pub bound: Bound,
}

const fn at_least(id: &'static str, bound: f64) -> Goal {
    Goal { id, bound: Bound::AtLeast(bound) }
}

const fn over(id: &'static str, bound: f64) -> Goal {
    Goal { id, bound: Bound::Over(bound) }
}

const fn at_most(id: &'static str, bound: f64) -> Goal {
    Goal { id, bound: Bound::AtMost(bound) }
}

/// The one goal that is judged only if its peer is installed.
const BESIDE_ANVIL: &str = "evm/transfers-beside-anvil";

/// All goals. A complete run of a workload reports a result row for each of its goals.
///
/// Those marked as floors are ratios that were measured, and are there to show a regression. They
/// have no margin, so noise alone can miss one.
pub const GOALS: &[Goal] = &[
    at_least("gossip/throughput-64/tcp", 50.0),
    at_least("gossip/throughput-64/quic", 50.0),
    at_most("gossip/latency-express-64/tcp", 1.1),
    at_most("gossip/latency-express-64/quic", 1.1),
    at_least("gossip/throughput-32k/tcp", 1.0),
    at_least("gossip/throughput-32k/quic", 1.0),
    at_most("gossip/bytes-32k/tcp", 0.7),
    at_most("gossip/bytes-32k/quic", 0.7),
    over("service/calls-64-by-1/tcp", 1.0),
    over("service/calls-64-by-1/quic", 1.0),
    at_least("service/calls-64-by-1-beside-nats/tcp", 1.0),
    over("service/calls-64-by-32/tcp", 1.0),
    over("service/calls-64-by-32/quic", 1.0),
    at_least("service/calls-64-by-256/tcp", 3.0),
    at_least("service/calls-64-by-256/quic", 3.0),
    at_least("blob/speed-from-1/tcp", 0.9),
    at_least("blob/speed-from-1/quic", 0.9),
    at_least("blob/speed-from-1-beside-bare-loop/tcp", 0.64), // floor
    at_least("blob/speed-from-1-beside-iroh-blobs/quic", 1.0),
    at_least("crdt/puts-in-batches", 0.91), // floor
    at_least("crdt/puts-from-64", 0.21),    // floor
    at_most("crdt/written-per-byte", 3.0),
    at_most("crdt/kept-per-key", 1.0),
    at_most("crdt/sync-0", 1.0),
    at_most("crdt/sync-100", 1.0),
    at_least("crdt/fetch-keys", 3.0),
    at_most("crdt/fetch-document-time", 1.0),
    at_most("crdt/fetch-document-bytes", 2.0),
    at_most("documents/apply-cpu", 1.5),
    at_most("documents/typed-memory", 0.2),
    at_most("documents/open-time", 1.2),
    at_most("documents/open-peak", 1.2),
    at_most("documents/many-to-a-new-peer", 1.0),
    at_most("consensus/finality-idle", 1.0),
    over("consensus/knee/volatile-plain-1", 1.0),
    at_most("consensus/p50-at-20k/volatile-plain-1", 1.0),
    at_most("consensus/finality-alone", 1.0),
    at_most("consensus/p50-at-20k/durable-encrypted-1", 1.0),
    at_least("consensus/knee/durable-encrypted-4", 1.13), // floor
    at_least("consensus/knee/durable-encrypted-1", 1.26), // floor
    at_most("consensus/p50/durable-encrypted-4", 1.0),
    at_most("consensus/p50/durable-encrypted-1", 1.0),
    at_most("consensus/cpu/durable-encrypted-4", 1.02), // floor
    at_most("consensus/cpu/durable-encrypted-1", 1.0),
    at_most("consensus/cpu-budget", 1.54), // floor
    at_least("ledger/transfers", 0.9),
    at_most("ledger/p50-at-half", 1.0),
    at_least("evm/transfers", 1.0),
    at_least("evm/transfers-beside-unavoidable", 0.58), // floor
    at_least("evm/token-transfers", 1.0),
    at_least("evm/token-transfers-beside-unavoidable", 0.54), // floor
    at_least(BESIDE_ANVIL, 1.0),
    at_least("evm/generous-gas-limits", 0.8),
    at_least("evm/through-a-follower", 0.8),
    at_most("evm/receipt", 1.0),
    at_least("kv/puts-by-256", 1.49),         // floor
    at_most("kv/cpu-per-put", 0.64),          // floor
    at_least("kv/embedded-puts-by-256", 2.5), // floor
    at_least("kv/gets-by-256", 2.4),          // floor
    at_most("kv/put-by-1", 0.91),             // floor: 0.79 with fat LTO, which takes 13 % off
    at_most("kv/watch-p99", 1.0),
    at_most("kv/idle-100-groups", 1.0),
    at_least("queue/publishes-by-64", 1.55), // floor: 1.85 with fat LTO, which adds up to 19 %
    at_least("queue/publishes-by-1", 1.09),  // floor: 1.3 with fat LTO
    at_least("queue/core-messages", 0.7),
    at_least("queue/tasks", 1.0),
    at_least("jobs/words-beside-pyspark-rdd", 8.0),
    at_least("jobs/words-beside-pyspark-dataframe", 5.7), // floor
    over("jobs/words-beside-awk", 1.0),
    at_most("jobs/columns", 3.0),
    at_most("jobs/words-tenfold", 12.0),
    at_most("jobs/skew-tenfold", 12.0),
    at_most("jobs/worker-memory", 1.0),
    at_least("pipelines/events", 1.0),
    at_least("pipelines/events-beside-bytewax", 3.0),
    at_most("pipelines/result-latency", 1.0),
    at_least("dashboard/calls", 0.97),
    at_least("dashboard/puts", 0.97),
    at_most("distance/put-at-leader", 1.2),
    at_least("distance/puts-by-256", 1.0),
    at_least("distance/gets-by-256", 1.0),
    at_most("distance/command", 2.5),
    at_least("distance/commands", 1.0),
    at_least("distance/blob/tcp", 0.8),
    at_least("distance/blob/quic", 0.8),
    at_most("distance/topic-p99-64", 1.0),
    at_most("distance/topic-copies-64", 1.0),
    at_most("distance/topic-p99-16k", 1.0),
    at_most("distance/topic-copies-16k", 1.0),
    at_most("distance/idle", 1.0),
    at_most("distance/idle/tcp", 1.0),
    at_least("cdn/hits-1k", 1.0),
    at_least("cdn/hits-64k", 1.0),
    at_least("cdn/hits-10m", 1.0),
    at_most("cdn/p99-1k", 2.0),
    at_most("cdn/p99-64k", 2.0),
    at_most("cdn/p99-10m", 1.5),
    at_most("cdn/worst-p99-10m", 1.5),
    at_most("soak/slowest-write/store", 1.0),
    at_most("soak/slowest-write/space", 1.0),
    at_most("soak/slowest-write/group", 1.0),
    at_most("soak/slowest-write/ledger", 1.0),
    at_most("shards/slowest-put/join", 1.0),
    at_most("shards/slowest-put/drain", 1.0),
    at_most("shards/slowest-put/split", 1.0),
    at_most("backlog/start", 1.0),
    at_most("backlog/slowdown", 1.0),
    at_most("evm-growth/call", 1.0),
    at_most("evm-growth/old-call", 1.0),
    at_most("evm-growth/receipt", 1.0),
    at_least("program/puts", 0.95),
    at_least("program/gets", 0.95),
    at_least("program/payments", 0.95),
    at_least("program/commands", 0.95),
    at_least("program/hits", 0.95),
    at_least("program/route", 0.95),
];

/// A result row: one metric of one system under test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The workload, by its name on the command line.
    pub work: String,
    /// The system under test.
    pub subject: String,
    /// The name of the metric.
    pub metric: String,
    /// The median; `None` unless most runs were valid.
    pub value: Option<f64>,
    /// The unit of `value`.
    pub unit: String,
    /// The measurement conditions, as needed to compare the figure with another.
    pub conditions: String,
    /// The figure divided by the baseline's.
    pub ratio: Option<f64>,
    /// The id of the goal that applies to this row.
    pub goal: Option<String>,
    /// Whether the goal is met; `None` if there is no goal, or its baseline was left out.
    pub met: Option<bool>,
}

impl Row {
    /// Creates a row without a baseline.
    pub fn new(work: &str, subject: &str, metric: &str, unit: &str, value: Option<f64>) -> Self {
        Self {
            work: work.to_owned(),
            subject: subject.to_owned(),
            metric: metric.to_owned(),
            value,
            unit: unit.to_owned(),
            conditions: String::new(),
            ratio: None,
            goal: None,
            met: None,
        }
    }

    /// Sets the measurement conditions.
    #[must_use]
    pub fn under(mut self, conditions: &str) -> Self {
        conditions.clone_into(&mut self.conditions);
        self
    }

    /// Computes the ratio to a baseline, and checks it against this metric's goal, if any.
    ///
    /// If only this row's value is missing, the goal fails. If the baseline's value is missing, the
    /// goal can't be checked and is not attached to this row.
    #[must_use]
    pub fn against(mut self, baseline: &Self) -> Self {
        let Some(base) = baseline.value.filter(|base| *base > 0.0) else { return self };
        self.ratio = self.value.map(|value| value / base);
        let id = format!("{}/{}", self.work, self.metric);
        if let Some(goal) = GOALS.iter().find(|goal| goal.id == id) {
            self.met = Some(self.ratio.is_some_and(|ratio| goal.bound.holds(ratio)));
            self.goal = Some(id);
        }
        self
    }
}

/// Returns the median; for an even count, the mean of the two middle values.
pub fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    if values.len() % 2 == 1 {
        return Some(upper);
    }
    let lower = values.get(values.len() / 2 - 1)?;
    Some(f64::midpoint(*lower, upper))
}

/// All rows of a run, and what went wrong in it.
#[derive(Clone, Debug, Default)]
pub struct Report {
    rows: Vec<Row>,
    failures: Vec<String>,
}

impl Report {
    /// Appends a row.
    pub fn push(&mut self, row: Row) {
        self.rows.push(row);
    }

    /// Appends a row that is compared with a fixed limit, and a row for that limit.
    pub(crate) fn push_limited(&mut self, row: Row, limit: f64) {
        let allowed = Row { subject: "allowed".to_owned(), value: Some(limit), ..row.clone() };
        self.rows.extend([row.against(&allowed), allowed]);
    }

    /// Records a fault that slowness doesn't excuse, such as a wrong result or a lost write.
    pub(crate) fn fail(&mut self, why: String) {
        self.failures.push(why);
    }

    pub(crate) fn failures(&self) -> &[String] {
        &self.failures
    }

    /// Returns the exit status of every workload. A goal that is measured and missed has no say.
    pub(crate) fn status(&self) -> ExitCode {
        if self.failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Whether nothing has failed, and no goal is missed.
    pub(crate) fn is_all_met(&self) -> bool {
        self.failures.is_empty() && self.rows.iter().all(|row| row.met != Some(false))
    }

    /// Returns the rows so far.
    pub fn rows(&self) -> &[Row] {
        &self.rows
    }

    /// Adds a failing row for each goal of these workloads that was not measured. Returns the ids
    /// of those goals.
    pub fn complete(&mut self, works: &[&str]) -> Vec<&'static str> {
        let judged: BTreeSet<_> = self.rows.iter().filter_map(|row| row.goal.clone()).collect();
        let mut missing = Vec::new();
        for goal in GOALS.iter().filter(|goal| !judged.contains(goal.id)) {
            let Some((work, metric)) = goal.id.split_once('/') else { continue };
            if works.contains(&work) && goal.id != BESIDE_ANVIL {
                let mut row =
                    Row::new(work, "aether", metric, "", None).under("no row: not measured");
                row.goal = Some(goal.id.to_owned());
                row.met = Some(false);
                self.rows.push(row);
                let id = goal.id;
                self.fail(format!(
                    "the goal {id} has no row: the lines above say which runs failed"
                ));
                missing.push(id);
            }
        }
        missing
    }

    /// Serializes the rows as a JSON array, one row per line.
    pub fn json(&self) -> serde_json::Result<String> {
        let rows: Vec<_> = self.rows.iter().map(serde_json::to_string).collect::<Result<_, _>>()?;
        Ok(format!("[\n{}\n]\n", rows.join(",\n")))
    }

    /// Renders the rows as a table, with the conditions as numbered footnotes.
    pub fn render(&self) -> String {
        let mut notes: Vec<&str> = Vec::new();
        let mut table = Table::new();
        table.load_style(presets::UTF8_HORIZONTAL_ONLY);
        table.set_content_arrangement(ContentArrangement::Dynamic);
        table.set_header(["metric", "subject", "value", "unit", "ratio", "goal", "met", "note"]);
        for row in &self.rows {
            let known = notes.iter().position(|note| *note == row.conditions);
            let note = known.unwrap_or_else(|| {
                notes.push(&row.conditions);
                notes.len() - 1
            });
            table.add_row(cells(row, note + 1));
        }
        for column in [2, 4] {
            if let Some(column) = table.column_mut(column) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        let mut text = table.to_string();
        for (number, note) in notes.iter().enumerate() {
            text.push_str(&format!("\n[{}] {note}", number + 1));
        }
        text
    }
}

fn cells(row: &Row, note: usize) -> Vec<Cell> {
    let goal = row.goal.as_ref().and_then(|id| GOALS.iter().find(|goal| goal.id == id));
    let met = match row.met {
        Some(true) => Cell::new("met").fg(Color::Green),
        Some(false) => Cell::new("not met").fg(Color::Red),
        None => Cell::new(""),
    };
    vec![
        Cell::new(format!("{}/{}", row.work, row.metric)),
        Cell::new(&row.subject),
        Cell::new(row.value.map_or_else(|| "none".to_owned(), figure)),
        Cell::new(&row.unit),
        Cell::new(row.ratio.map_or_else(String::new, figure)),
        Cell::new(goal.map_or_else(String::new, |goal| goal.bound.to_string())),
        met,
        Cell::new(format!("[{note}]")),
    ]
}

/// Formats a value with three significant digits. Large values keep all integer digits, with
/// thousands separators.
fn figure(value: f64) -> String {
    let digits = match value.abs() {
        v if v >= 99.95 => 0,
        v if v >= 9.995 => 1,
        v if v >= 0.9995 => 2,
        _ => 3,
    };
    let text = format!("{value:.digits$}");
    if digits > 0 || text.len() <= 4 {
        return text;
    }
    let mut grouped = String::new();
    for (place, digit) in text.chars().enumerate() {
        if place > 0 && (text.len() - place) % 3 == 0 {
            grouped.push(' ');
        }
        grouped.push(digit);
    }
    grouped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(subject: &str, metric: &str, value: Option<f64>) -> Row {
        Row::new("gossip", subject, metric, "u", value)
    }

    fn judged(metric: &str, aether: Option<f64>, plain: Option<f64>) -> Row {
        row("aether", metric, aether).against(&row("plain", metric, plain))
    }

    #[test]
    fn medians_are_of_the_middle() {
        assert_eq!(median(vec![9.0, 1.0, 5.0]), Some(5.0));
        assert_eq!(median(vec![9.0, 1.0, 5.0, 6.0]), Some(5.5));
        assert_eq!(median(Vec::new()), None);
    }

    #[test]
    fn a_bound_holds_at_itself() {
        assert_eq!(judged("throughput-64/tcp", Some(500.0), Some(10.0)).met, Some(true));
        assert_eq!(judged("throughput-64/tcp", Some(499.0), Some(10.0)).met, Some(false));
        assert_eq!(judged("bytes-32k/quic", Some(7.0), Some(10.0)).met, Some(true));
        assert_eq!(judged("bytes-32k/quic", Some(7.1), Some(10.0)).met, Some(false));
    }

    #[test]
    fn a_missed_goal_is_reported_and_only_a_fault_fails() {
        let mut report = Report::default();
        report.push(judged("throughput-64/tcp", Some(1.0), Some(10.0)));
        report.push_limited(Row::new("backlog", "aether", "start", "s", Some(11.0)), 10.0);
        assert_eq!(report.render().matches("not met").count(), 2);
        assert!(!report.is_all_met());
        assert_eq!(report.status(), ExitCode::SUCCESS);

        let mut unmeasured = report.clone();
        unmeasured.complete(&["backlog"]);
        assert_eq!(unmeasured.status(), ExitCode::FAILURE);
        report.fail("a write is lost".to_owned());
        assert_eq!(report.status(), ExitCode::FAILURE);
    }

    #[test]
    fn ahead_is_more_than_equal() {
        let judged = |value| {
            let row = |value| Row::new("service", "aether", "calls-64-by-1/tcp", "u", Some(value));
            row(value).against(&row(10.0)).met
        };
        assert_eq!((judged(10.0), judged(10.1)), (Some(false), Some(true)));
    }

    #[test]
    fn a_figure_without_a_goal_has_a_ratio_only() {
        let row = judged("memory-64/tcp", Some(3.0), Some(2.0));
        assert_eq!((row.ratio, row.goal, row.met), (Some(1.5), None, None));
    }

    #[test]
    fn a_figure_that_could_not_be_had_does_not_meet_its_goal() {
        let row = judged("throughput-64/tcp", None, Some(2.0));
        assert_eq!((row.ratio, row.met), (None, Some(false)));
        let mut report = Report::default();
        report.push(row);
        assert!(!report.complete(&["gossip"]).contains(&"gossip/throughput-64/tcp"));
    }

    #[test]
    fn a_goal_without_a_row_is_missing_and_gets_one_that_is_not_met() {
        let mut report = Report::default();
        for metric in GOALS[1..].iter().filter_map(|goal| goal.id.strip_prefix("gossip/")) {
            report.push(judged(metric, Some(1.0), Some(1.0)));
        }
        assert_eq!(report.complete(&["gossip"]), [GOALS[0].id]);
        let last = report.rows().last().unwrap();
        assert_eq!((last.goal.as_deref(), last.met), (Some(GOALS[0].id), Some(false)));
        assert!(report.complete(&["gossip"]).is_empty(), "now all have one");
    }

    #[test]
    fn without_a_baseline_a_goal_has_no_row() {
        for base in [None, Some(0.0)] {
            let row = judged("throughput-64/tcp", Some(2.0), base);
            assert_eq!((row.ratio, row.goal, row.met), (None, None, None));
        }
    }

    #[test]
    fn goals_of_works_that_did_not_run_are_not_asked_for() {
        assert!(Report::default().complete(&["another"]).is_empty());
    }

    #[test]
    fn anvil_may_be_missing() {
        assert!(!Report::default().complete(&["evm"]).contains(&BESIDE_ANVIL));
    }

    #[test]
    fn goal_names_are_unique_and_belong_to_a_work() {
        let ids: BTreeSet<_> = GOALS.iter().map(|goal| goal.id).collect();
        assert_eq!(ids.len(), GOALS.len());
        let works = <crate::options::Workload as clap::ValueEnum>::value_variants();
        let works: Vec<_> = works.iter().flat_map(|work| work.workloads()).copied().collect();
        assert!(
            ids.iter().all(|id| id.split_once('/').is_some_and(|(work, _)| works.contains(&work)))
        );
    }

    #[test]
    fn rows_survive_json() {
        let mut report = Report::default();
        report.push(judged("bytes-32k/tcp", Some(1.0), Some(2.0)).under("some, \"quoted\""));
        report.push(row("plain", "bytes-32k/tcp", None));
        let json = report.json().unwrap();
        let rows: Vec<Row> = serde_json::from_str(&json).unwrap();
        assert_eq!(rows, report.rows());
        assert!(json.contains("\"value\":null"), "{json}");
    }

    #[test]
    fn the_table_shows_the_judgement_and_each_condition_once() {
        let mut report = Report::default();
        report.push(judged("bytes-32k/tcp", Some(4.0), Some(5.0)).under("eight nodes"));
        report.push(row("plain", "bytes-32k/tcp", Some(5.0)).under("eight nodes"));
        let text = report.render();
        assert!(text.contains("not met") && text.contains("<= 0.7"), "{text}");
        assert_eq!(text.matches("eight nodes").count(), 1, "{text}");
    }

    #[test]
    fn figures_have_three_digits_or_more() {
        let shown = [1_234_567.8, 12_345.0, 1234.0, 99.96, 12.34, 1.5, 0.9996, 0.0123];
        let text = shown.map(figure);
        assert_eq!(text, ["1 234 568", "12 345", "1234", "100", "12.3", "1.50", "1.00", "0.012"]);
    }
}
