//! `aether space watch`, and the notes about a space that the other watches print.

use std::time::Duration;

use aether_node_api::{
    client::Events,
    spaces::{SpaceEvent, SpaceProblem, SpaceStanding},
};
use aether_node_frame::terminal::{Common, Connected, NoNode, Output, output, watch_for};
use anyhow::bail;
use futures::StreamExt as _;

use crate::spaces::cli::SpaceWatchArgs;

/// How often another watch asks for the standing. A stream would take a second of the node's slots.
const INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn watch(common: &Common, args: &SpaceWatchArgs) -> anyhow::Result<()> {
    let SpaceWatchArgs { space, count, timeout, remote } = args;
    let node = Connected::new(common, remote)?;
    let events = node.explain(node.client.watch_space(space).await)?;
    let work = print(events, common.output, *count);
    watch_for(*timeout, *count, "not all changes arrived", work).await
}

async fn print(
    mut events: Events<SpaceEvent>,
    form: Output,
    count: Option<u64>,
) -> anyhow::Result<()> {
    // The first event is the current standing, which is no change.
    for _ in 0..=count.unwrap_or(u64::MAX) {
        let Some(event) = events.next().await else {
            return Err(NoNode("the node has stopped, or closed the space".to_owned()).into());
        };
        let lines = match event? {
            SpaceEvent::Failed { error } => bail!("failed to read the space: {error}"),
            event if form == Output::Json => {
                output::line(&serde_json::to_string(&event)?)?;
                continue;
            }
            SpaceEvent::Standing { role, problems } => {
                let role = format!("role {}", role.as_deref().unwrap_or("none"));
                [role].into_iter().chain(problems.iter().map(describe)).collect()
            }
            SpaceEvent::Map { name } => vec![format!("map {name}")],
            SpaceEvent::Document { name } => vec![format!("document {name}")],
            SpaceEvent::Deleted { name } => vec![format!("deleted {name}")],
            _ => vec!["anything may have changed: list the contents again".to_owned()],
        };
        lines.iter().try_for_each(|line| output::line(&output::sanitize(line)))?;
    }
    Ok(())
}

fn describe(problem: &SpaceProblem) -> String {
    format!("{}: {}", if problem.is_warning { "warning" } else { "note" }, problem.message)
}

/// Runs a watch of something in a space, and meanwhile prints the space's problems and each change
/// of the node's role on stderr. Otherwise a node that is cut off would look like a quiet space.
pub(crate) async fn with_notes(
    node: &Connected,
    space: &str,
    watch: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let noting = async {
        let mut before = None;
        loop {
            // The watch itself reports a node that is gone.
            if let Ok(now) = node.client.space_standing(space).await {
                for note in news(before.as_ref(), &now) {
                    output::note(&output::sanitize(&note));
                }
                before = Some(now);
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        result = watch => result,
        never = noting => never,
    }
}

fn news(before: Option<&SpaceStanding>, now: &SpaceStanding) -> Vec<String> {
    let role = before.filter(|before| before.role != now.role).map(|_| {
        format!("this node's role in the space is now: {}", now.role.as_deref().unwrap_or("none"))
    });
    // A message may hold a figure that changes all the time.
    let is_new = |new: &&SpaceProblem| {
        let mut known = before.into_iter().flat_map(|before| &before.problems);
        !known.any(|old| old.kind == new.kind && old.peer == new.peer)
    };
    role.into_iter().chain(now.problems.iter().filter(is_new).map(describe)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_watch_notes_each_change_of_standing_once() {
        let writer: SpaceStanding =
            from_value(json!({ "role": "writer", "problems": [] })).unwrap();
        let problem = json!({ "kind": "expelled", "message": "expelled", "is_warning": true });
        let expelled: SpaceStanding = from_value(json!({ "problems": [problem] })).unwrap();
        assert!(news(None, &writer).is_empty() && news(Some(&expelled), &expelled).is_empty());
        assert_eq!(news(None, &expelled), ["warning: expelled"]);
        let both = ["this node's role in the space is now: none", "warning: expelled"];
        assert_eq!(news(Some(&writer), &expelled), both);
    }
}
