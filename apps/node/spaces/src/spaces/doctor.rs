//! What `aether doctor` says about spaces, and so about their documents and partitioned maps.

use std::collections::BTreeSet;

use aether_crdt::Spaces;
use aether_node_api::diagnosis::Finding;
use aether_node_frame::findings::{info, limited, problem};

pub(super) async fn diagnose(spaces: &Spaces) -> Vec<Finding> {
    let mut warnings = Vec::new();
    let mut findings = Vec::new();
    for space in spaces.list().await.unwrap_or_default() {
        warnings.extend(space.warnings().await.unwrap_or_default());
        let Ok(status) = space.status().await else { continue };
        let name = space.name();
        if status.has_failed {
            let says = format!("{name}: a write to the disk failed, and nothing more is stored");
            findings.push(problem("spaces", &says, Some("check the disk, and restart the node")));
        }
        // A fork stays for ever, and the replicas converge in spite of it.
        if status.forked > 0 {
            let says = format!("{name}: a writer has signed two different histories");
            let advice = "run no two nodes from copies of one data folder; if the writer lies, \
                          remove it: see `aether space members`";
            findings.push(info("spaces", &says, Some(advice)));
        }
    }
    findings.extend(of_warnings(warnings));
    limited(findings, "aether space list")
}

/// Returns one finding for each distinct warning, since several spaces may report the same warning.
/// A warning has its remedy in its text.
fn of_warnings(warnings: Vec<String>) -> Vec<Finding> {
    BTreeSet::from_iter(warnings).iter().map(|says| problem("spaces", says, None)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_distinct_warning_is_a_problem() {
        let found = of_warnings(vec!["clocks differ".into(), "clocks differ".into()]);
        assert_eq!(found.len(), 1);
        assert!(found[0].hinders && found[0].about == "spaces" && found[0].says == "clocks differ");
    }
}
