//! A space's role and problems, as all routes, `doctor` and the metrics show them.

use aether_crdt::{OpenError, ProblemKind, Role, Space, Standing};
use aether_node_api::spaces::{SpaceProblem, SpaceStanding};

pub(super) async fn read(space: &Space) -> Result<SpaceStanding, OpenError> {
    Ok(describe(space, space.standing().await?))
}

/// Returns the messages of the problems that somebody has to act on.
pub async fn warnings(space: &Space) -> Result<Vec<String>, OpenError> {
    let problems = read(space).await?.problems.into_iter();
    Ok(problems.filter(|problem| problem.is_warning).map(|problem| problem.message).collect())
}

pub(super) fn describe(space: &Space, standing: Standing) -> SpaceStanding {
    let is_keeper = standing.problems.iter().any(|problem| problem.kind == ProblemKind::Keeper);
    let of_entries = standing.problems.into_iter().map(|problem| SpaceProblem {
        kind: problem.kind.as_str().to_owned(),
        peer: problem.peer,
        message: problem.message,
        is_warning: problem.kind.is_warning(),
    });
    let of_files = space.attachments().warnings().into_iter().map(|text| ("attachments", text));
    let of_people = space.people_warnings().into_iter().map(|text| ("people", text));
    let others = of_files.chain(of_people).map(|(kind, message)| SpaceProblem {
        kind: kind.to_owned(),
        peer: None,
        message,
        is_warning: true,
    });
    SpaceStanding {
        role: if is_keeper {
            Some("keeper".to_owned())
        } else {
            standing.role.as_ref().map(Role::to_string)
        },
        problems: of_entries.chain(others).collect(),
    }
}
