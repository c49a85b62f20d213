//! Result rows, the goals they are checked against, and their rendering.

pub(crate) mod floors;
mod goals;

use std::{collections::BTreeSet, process::ExitCode};

use comfy_table::{Cell, CellAlignment, Color, ContentArrangement, Table, presets};
use serde::{Deserialize, Serialize};

use self::goals::BESIDE_ANVIL;
pub use self::goals::{Bound, GOALS, Goal};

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
    /// What was left out: names and reasons.
    omissions: BTreeSet<(String, String)>,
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

    /// Records that a peer or a workload was left out. The program reports it as `bench/NAME`.
    pub(crate) fn omit(&mut self, name: &str, reason: &str) {
        self.omissions.insert((name.to_owned(), reason.to_owned()));
    }

    /// Takes an omission back, since later runs have made up for it.
    pub(crate) fn withdraw_omission(&mut self, name: &str, reason: &str) {
        self.omissions.remove(&(name.to_owned(), reason.to_owned()));
    }

    pub(crate) fn omissions(&self) -> &BTreeSet<(String, String)> {
        &self.omissions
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

    /// Fails the report for each floor of these workloads that is missed or was not measured.
    /// Returns the ids of those floors.
    pub fn check_floors(&mut self, works: &[&str]) -> Vec<&'static str> {
        let mut missed = Vec::new();
        for floor in floors::of(works) {
            if let Some(fault) = floors::fault(floor, &self.rows) {
                self.fail(fault);
                missed.push(floor.id);
            }
        }
        missed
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
