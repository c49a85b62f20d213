//! What is wrong in the mesh: the nodes' own findings, and what only shows from outside.

use std::{collections::BTreeMap, time::Duration};

use aether_mesh::PeerId;
use aether_node_api::{
    diagnosis::Finding,
    overview::{
        OverviewAnswer as Answer, OverviewLink, OverviewNode, OverviewProblem,
        OverviewSeverity as Severity, OverviewState as State,
    },
};

/// Limits on what other nodes can put into the list.
const MAX_PROBLEMS: usize = 100;
const MAX_FINDINGS_PER_NODE: usize = 32;
const MAX_TEXT: usize = 600;
const MAX_ABOUT: usize = 32;

/// The most nodes that a sentence names.
const MAX_NAMED: usize = 4;
/// How long a live node may leave requests unanswered before that is a problem.
const PATIENCE: Duration = Duration::from_secs(20);

pub(super) const ASK_THERE: &str = "look at that node with its own tools";

/// A node, with what it has found.
#[derive(Debug)]
pub(super) struct Observed {
    pub(super) node: OverviewNode,
    pub(super) findings: Vec<Finding>,
    /// How long requests to it have been failing.
    pub(super) unanswered: Duration,
}

/// Returns what to do about a node that refuses this viewer.
pub(super) fn admit(viewer: PeerId) -> String {
    format!(
        "add this node to the setting `dashboard.viewers` there, as in `viewers = [\"{viewer}\"]`, \
         and send that node SIGHUP or restart it"
    )
}

/// Returns the problems, the worst first, without the times at which they began.
pub(super) fn problems(
    viewer: PeerId,
    all: &[Observed],
    links: &[OverviewLink],
) -> Vec<OverviewProblem> {
    let mut problems = down(all);
    problems.extend(all.iter().filter_map(|deaf| cut(&deaf.node, all, links)));
    problems.extend(hidden(viewer, all, links));
    let mut found = merged(all);
    found.sort_by_key(|problem| problem.severity);
    found.truncate(MAX_PROBLEMS);
    problems.extend(found);
    problems.sort_by_key(|problem| problem.severity);
    problems
}

/// Lists names as in a sentence.
fn listed(nodes: &[&OverviewNode]) -> String {
    let mut names: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
    if names.len() > MAX_NAMED {
        names.truncate(MAX_NAMED - 1);
        names.push(format!("{} more", nodes.len() - names.len()));
    }
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

/// Returns a problem of the nodes that match, if any do. `says` is the predicate for one node and
/// for several.
fn shared(
    id: &str,
    all: &[Observed],
    matches: impl Fn(&Observed) -> bool,
    says: [&str; 2],
    advice: &str,
) -> Option<OverviewProblem> {
    let nodes: Vec<_> = all.iter().filter(|one| matches(one)).map(|one| &one.node).collect();
    (!nodes.is_empty()).then(|| OverviewProblem {
        id: id.to_owned(),
        severity: Severity::Warning,
        about: "node".to_owned(),
        nodes: nodes.iter().map(|node| node.peer).collect(),
        says: format!("{} {}", listed(&nodes), says[usize::from(nodes.len() > 1)]),
        advice: Some(advice.to_owned()),
        since: 0,
    })
}

fn down(all: &[Observed]) -> Vec<OverviewProblem> {
    let dead = shared(
        "dead",
        all,
        |one| one.node.state == State::Dead,
        ["is down, or cut off from this node", "are down, or cut off from this node"],
        "start it again with `aether run`; if it runs, `aether doctor` there checks its network",
    );
    let suspect = shared(
        "suspect",
        all,
        |one| one.node.state == State::Suspect,
        ["has stopped answering", "have stopped answering"],
        "see whether it runs, with `aether status` on its machine",
    );
    dead.into_iter().chain(suspect).collect()
}

/// Returns the problem of a node that no longer hears some others.
fn cut(deaf: &OverviewNode, all: &[Observed], links: &[OverviewLink]) -> Option<OverviewProblem> {
    let cut: Vec<_> = links.iter().filter(|link| link.deaf == Some(deaf.peer)).collect();
    let is_unheard = |node: &&OverviewNode| {
        node.peer != deaf.peer && cut.iter().any(|link| [link.a, link.b].contains(&node.peer))
    };
    let unheard: Vec<_> = all.iter().map(|one| &one.node).filter(is_unheard).collect();
    let name = &deaf.name;
    let others = listed(&unheard);
    (!unheard.is_empty()).then(|| OverviewProblem {
        id: format!("cut {}", deaf.peer),
        severity: Severity::Warning,
        about: "link".to_owned(),
        nodes: [deaf].iter().chain(&unheard).map(|node| node.peer).collect(),
        says: format!("cut one way: {name} no longer hears {others}"),
        advice: Some(format!(
            "look for a firewall or route that drops, or long delays, packets from {others} to \
             {name}; `aether peers` on {name} lists the addresses"
        )),
        since: 0,
    })
}

/// Returns notices of live nodes whose state is missing.
fn hidden(viewer: PeerId, all: &[Observed], links: &[OverviewLink]) -> Vec<OverviewProblem> {
    let is = |one: &Observed, answer| one.node.state == State::Live && one.node.answer == answer;
    let is_cut = |one: &Observed| {
        let ends = [viewer, one.node.peer];
        let joins = |link: &OverviewLink| ends.contains(&link.a) && ends.contains(&link.b);
        links.iter().any(|link| link.deaf.is_some() && joins(link))
    };
    let silent = shared(
        "silent",
        all,
        |one| is(one, Answer::Silent) && one.unanswered >= PATIENCE && !is_cut(one),
        ["is up, but doesn't answer this node", "are up, but don't answer this node"],
        "run `aether doctor` there, and look at the machine's load",
    );
    let refused = shared(
        "refused",
        all,
        |one| is(one, Answer::Refused),
        ["doesn't let this node see it", "don't let this node see them"],
        &admit(viewer),
    );
    let unsupported = shared(
        "unsupported",
        all,
        |one| is(one, Answer::Unsupported),
        ["runs another program than `aether`", "run other programs than `aether`"],
        ASK_THERE,
    );
    let notice = |problem| OverviewProblem {
        severity: Severity::Notice,
        about: "dashboard".to_owned(),
        ..problem
    };
    [silent, refused, unsupported].into_iter().flatten().map(notice).collect()
}

/// Merges the findings that have one key, or have none and differ at most in their figures.
fn merged(all: &[Observed]) -> Vec<OverviewProblem> {
    let mut problems = BTreeMap::<String, OverviewProblem>::new();
    let names = all.iter().map(|one| (one.node.peer.to_string(), one.node.name.as_str())).collect();
    // What a node found before it fell silent may no longer hold.
    for one in all.iter().filter(|one| one.node.answer != Answer::Silent) {
        let hindering = one.findings.iter().filter(|finding| finding.hinders);
        for finding in hindering.take(MAX_FINDINGS_PER_NODE) {
            let about = shortened(&finding.about, MAX_ABOUT);
            let says = shortened(&finding.says, MAX_TEXT);
            let key = finding.key.as_ref().map(|key| shortened(key, MAX_TEXT));
            let id = format!("{about}: {}", key.unwrap_or_else(|| without_figures(&says)));
            let advice = finding.advice.as_ref().map(|advice| shortened(advice, MAX_TEXT));
            let problem = problems.entry(id.clone()).or_insert_with(|| OverviewProblem {
                id,
                severity: Severity::Warning,
                about,
                nodes: Vec::new(),
                says: with_names(&says, &names),
                advice: advice.map(|advice| with_names(&advice, &names)),
                since: 0,
            });
            if finding.critical {
                problem.severity = Severity::Critical;
            }
            if !problem.nodes.contains(&one.node.peer) {
                problem.nodes.push(one.node.peer);
            }
        }
    }
    problems.into_values().collect()
}

fn shortened(text: &str, chars: usize) -> String {
    text.chars().take(chars).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Drops the amounts from a text, but not the name before its colon, nor peer ids.
fn without_figures(text: &str) -> String {
    let is_amount = |word: &str| {
        word.starts_with(|c: char| c.is_ascii_digit()) && word.len() < 16 && !word.ends_with(':')
    };
    let is_unit = |word: &str| word.trim_end_matches(',').ends_with("iB") || word == "B";
    text.split(' ').filter(|word| !is_amount(word) && !is_unit(word)).collect::<Vec<_>>().join(" ")
}

/// Replaces peer ids by names, except in commands, which are between backticks.
fn with_names(text: &str, names: &BTreeMap<String, &str>) -> String {
    let named = |(at, part): (usize, &str)| match at % 2 {
        0 => names.iter().fold(part.to_owned(), |part, (id, name)| part.replace(id, name)),
        _ => part.to_owned(),
    };
    text.split('`').enumerate().map(named).collect::<Vec<_>>().join("`")
}

#[cfg(test)]
mod tests;
