//! What the `doctor.rs` of all features share.

/// The most findings that one feature reports, however many resources it has.
pub const MAX_FINDINGS: usize = 16;

tokio::task_local! {
    /// Whether the diagnosis that this task makes is one of many, which are asked of all nodes.
    pub static IS_BRIEF: bool;
}

/// Whether a feature's `diagnose` must answer from local state alone, as for the dashboard.
pub fn is_brief() -> bool {
    IS_BRIEF.try_with(|is_brief| *is_brief).unwrap_or(false)
}

use aether_node_api::diagnosis::Finding;

/// Returns a finding that doesn't fail `aether doctor`.
pub fn info(about: &str, says: &str, advice: Option<&str>) -> Finding {
    let about = about.to_owned();
    let says = says.to_owned();
    Finding {
        about,
        hinders: false,
        critical: false,
        key: None,
        says,
        advice: advice.map(str::to_owned),
    }
}

/// Returns a finding that does.
pub fn problem(about: &str, says: &str, advice: Option<&str>) -> Finding {
    Finding { hinders: true, ..info(about, says, advice) }
}

/// Returns a problem that makes requests fail.
pub fn critical(about: &str, says: &str, advice: Option<&str>) -> Finding {
    Finding { critical: true, ..problem(about, says, advice) }
}

/// Puts problems first, and replaces the findings above the limit by their number. `command` lists
/// all the resources.
pub fn limited(mut findings: Vec<Finding>, command: &str) -> Vec<Finding> {
    findings.sort_by_key(|finding| !finding.hinders);
    let rest = findings.split_off(findings.len().min(MAX_FINDINGS));
    findings.extend(rest.first().map(|first| Finding {
        says: format!("{} more findings are not shown", rest.len()),
        advice: Some(format!("see `{command}`")),
        key: None,
        ..first.clone()
    }));
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_is_not_lost_among_many_findings() {
        let mut findings = vec![info("queue", "fine", None); 99];
        findings.push(problem("queue", "stalled", None));
        let shown = limited(findings, "aether queue list");
        assert_eq!((shown.len(), shown[0].hinders), (MAX_FINDINGS + 1, true));
        assert_eq!(shown[MAX_FINDINGS].says, "84 more findings are not shown");
    }
}
