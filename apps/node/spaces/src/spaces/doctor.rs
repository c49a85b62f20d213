//! What `aether doctor` says about spaces, and so about their documents and partitioned maps.

use std::{collections::BTreeMap, time::Duration};

use aether_crdt::{Footprint, Space, Spaces};
use aether_node_api::{diagnosis::Finding, spaces::SpaceProblem};
use aether_node_frame::findings::{info, limited, problem};
use futures::future::join_all;
use indicatif::HumanBytes;

use super::standing;

/// How long a keeper gets to fetch the files that it lacks.
const KEEPER_PATIENCE: Duration = Duration::from_secs(3);
/// More dead bytes than a small space has between two automatic checkpoints.
const OVERDUE_BYTES: u64 = 16 << 20;

pub(super) async fn diagnose(spaces: &Spaces) -> Vec<Finding> {
    let mut problems = Vec::new();
    let mut findings = Vec::new();
    let all = spaces.list().await.unwrap_or_default();
    for space in &all {
        let Ok(standing) = standing::read(space).await else { continue };
        let Ok(status) = space.status().await else { continue };
        let name = space.name();
        findings.extend(check_trash(space).await.filter(|_| standing.role.is_some()));
        findings.extend(check_size(space).await);
        findings.extend(check_renewals(space).await);
        problems.extend(standing.problems.into_iter().map(|found| (name.to_owned(), found)));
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
    findings.extend(of_problems(problems));
    findings.extend(join_all(all.iter().map(check_keeper)).await.into_iter().flatten());
    limited(findings, "aether space list")
}

async fn check_trash(space: &Space) -> Option<Finding> {
    let writes = space.trash().revoked().await.ok()?.into_iter().map(|item| item.size);
    let writes = writes.reduce(u64::saturating_add)?;
    let says = format!(
        "{}: {writes} writes of removed members were revoked; `aether space trash` lists them",
        space.name()
    );
    Some(info("spaces", &says, None))
}

async fn check_size(space: &Space) -> Option<Finding> {
    let size = space.footprint().await.ok().filter(Footprint::is_mostly_dead)?;
    let says = format!(
        "{}: {} are overwritten or removed values, and {} are live",
        space.name(),
        HumanBytes(size.dead),
        HumanBytes(size.live)
    );
    let advice = format!("on an owner's node, run `aether space checkpoint {}`", space.id());
    // Automatic checkpoints pause while no owner is online.
    let is_overdue = size.dead > OVERDUE_BYTES.max(4 * size.live);
    (!size.has_checkpoints || is_overdue).then(|| info("spaces", &says, Some(&advice)))
}

async fn check_renewals(space: &Space) -> Option<Finding> {
    let names = space.late_edits().await.ok().filter(|names| !names.is_empty())?;
    let says = format!(
        "{}: the renewed documents {names:?} lack edits of a node that was away",
        space.name()
    );
    let advice = "restore the earlier documents, which `aether space trash` lists, and copy the \
                  edits over";
    Some(info("spaces", &says, Some(advice)))
}

async fn check_keeper(space: &Space) -> Option<Finding> {
    space.attachments().are_missing_at_keeper(KEEPER_PATIENCE).await.then(|| {
        let says =
            format!("{}: your keeper lacks files, which a recovery would miss", space.name());
        let advice =
            "if `aether space wait` fails, see `aether doctor` on the keeper: it may be full";
        problem("spaces", &says, Some(advice))
    })
}

/// Returns one finding for each distinct problem, since several spaces may report the same one. A
/// problem has its remedy in its text.
fn of_problems(problems: Vec<(String, SpaceProblem)>) -> Vec<Finding> {
    let mut spaces = BTreeMap::<_, Vec<String>>::new();
    for (space, found) in problems {
        spaces.entry((found.message, found.is_warning)).or_default().push(space);
    }
    let findings = spaces.into_iter().map(|((message, hinders), names)| {
        let says = match names.len() {
            ..=3 => format!("{}: {message}", names.join(", ")),
            count => format!("{} and {} other spaces: {message}", names[0], count - 1),
        };
        Finding { hinders, ..info("spaces", &says, None) }
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found_in(spaces: &[&str], is_warning: bool) -> Vec<Finding> {
        let found = SpaceProblem {
            kind: "clock".to_owned(),
            peer: None,
            message: "clocks differ".to_owned(),
            is_warning,
        };
        of_problems(spaces.iter().map(|name| ((*name).to_owned(), found.clone())).collect())
    }

    #[test]
    fn each_distinct_warning_is_a_problem() {
        let found = found_in(&["a", "b"], true);
        assert_eq!(found.len(), 1);
        assert!(found[0].hinders && found[0].about == "spaces");
        assert_eq!(found[0].says, "a, b: clocks differ");
    }

    #[test]
    fn a_note_of_many_spaces_is_short_and_no_problem() {
        let found = found_in(&["a"; 1000], false);
        assert!(!found[0].hinders);
        assert_eq!(found[0].says, "a and 999 other spaces: clocks differ");
    }
}
