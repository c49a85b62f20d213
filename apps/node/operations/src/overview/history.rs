//! Recent events, and what is needed to notice the next ones.

use std::collections::{BTreeMap, VecDeque};

use aether_mesh::PeerId;
use aether_node_api::overview::{
    OverviewEvent, OverviewEventKind as Kind, OverviewProblem, OverviewSeverity,
};

use super::roll::short_id;

const MAX_EVENTS: usize = 200;

#[derive(Debug, Default)]
pub(super) struct History {
    /// The newest first. A node's event lacks its name, which may be learned later.
    events: VecDeque<OverviewEvent>,
    problems: BTreeMap<String, OverviewProblem>,
    /// The last known leader of each store and broker.
    leaders: BTreeMap<String, PeerId>,
}

impl History {
    fn push(&mut self, time: u64, kind: Kind, peer: Option<PeerId>, says: String) {
        let number = self.events.front().map_or(1, |event| event.number + 1);
        self.events.push_front(OverviewEvent { number, time, kind, peer, says });
        self.events.truncate(MAX_EVENTS);
    }

    fn push_problem(&mut self, time: u64, kind: Kind, problem: &OverviewProblem) {
        let OverviewProblem { about, nodes, says, .. } = problem;
        let peer = nodes.first().copied().filter(|_| nodes.len() == 1);
        let says = match (kind, peer) {
            (Kind::ProblemBegan, Some(_)) => format!("reports ({about}): {says}"),
            (Kind::ProblemBegan, None) => format!("began ({about}): {says}"),
            (_, Some(_)) => format!("no longer reports ({about}): {says}"),
            (_, None) => format!("ended ({about}): {says}"),
        };
        self.push(time, kind, peer, says);
    }

    /// Notes a change of membership.
    pub(super) fn note(&mut self, time: u64, peer: PeerId, kind: Kind) {
        let says = match kind {
            Kind::Left => "left",
            Kind::Failed => "stopped answering",
            Kind::Restarted => "restarted",
            _ => "joined",
        };
        self.push(time, kind, Some(peer), says.to_owned());
    }

    /// Notes the leaders, which are `None` during an election.
    pub(super) fn note_leaders(&mut self, time: u64, leaders: &BTreeMap<String, Option<PeerId>>) {
        self.leaders.retain(|led, _| leaders.contains_key(led));
        for (led, leader) in leaders {
            if let Some(leader) = *leader
                && self.leaders.insert(led.clone(), leader).is_some_and(|old| old != leader)
            {
                self.push(time, Kind::LeaderChanged, Some(leader), format!("now leads {led}"));
            }
        }
    }

    /// Sets when each problem began, and notes those that are new or over. A problem that is absent
    /// from an incomplete list may just not have been reported yet.
    pub(super) fn note_problems(
        &mut self,
        time: u64,
        problems: &mut [OverviewProblem],
        is_complete: bool,
    ) {
        // A node's failure has an event of its own.
        let is_event = |problem: &OverviewProblem| {
            problem.about != "node" && problem.severity != OverviewSeverity::Notice
        };
        let mut earlier = std::mem::take(&mut self.problems);
        for problem in problems {
            let known = earlier.remove(&problem.id);
            problem.since = known.as_ref().map_or(time, |known| known.since);
            if known.is_none() && is_event(problem) {
                self.push_problem(time, Kind::ProblemBegan, problem);
            }
            self.problems.insert(problem.id.clone(), problem.clone());
        }
        for (id, problem) in earlier {
            if !is_complete && self.problems.len() < MAX_EVENTS {
                self.problems.insert(id, problem);
            } else if is_event(&problem) {
                self.push_problem(time, Kind::ProblemEnded, &problem);
            }
        }
    }

    pub(super) fn events(&self, names: &[(PeerId, String)]) -> Vec<OverviewEvent> {
        let named = |event: &OverviewEvent| {
            let Some(peer) = event.peer else { return event.clone() };
            let name = names.iter().find(|(other, _)| *other == peer);
            let name = name.map_or_else(|| short_id(&peer), |(_, name)| name.clone());
            OverviewEvent { says: format!("{name} {}", event.says), ..*event }
        };
        self.events.iter().map(named).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(history: &History, names: &[(PeerId, String)]) -> Vec<String> {
        history.events(names).into_iter().map(|event| event.says).collect()
    }

    #[test]
    fn a_problem_begins_once_and_ends_only_when_all_have_answered() {
        let mut problems = [OverviewProblem {
            id: "disk".to_owned(),
            severity: OverviewSeverity::Critical,
            about: "disk".to_owned(),
            nodes: Vec::new(),
            says: "full".to_owned(),
            advice: None,
            since: 0,
        }];
        let mut history = History::default();
        history.note_problems(1, &mut problems, true);
        history.note_problems(2, &mut [], false);
        history.note_problems(3, &mut problems, true);
        assert_eq!(problems[0].since, 1);
        history.note_problems(4, &mut [], true);
        assert_eq!(texts(&history, &[]), ["ended (disk): full", "began (disk): full"]);
    }

    #[test]
    fn a_new_leader_is_an_event_and_events_are_bounded() {
        let [old, new] = [(); 2].map(|()| PeerId::random());
        let mut history = History::default();
        for leader in [Some(old), None, Some(old), None, Some(new)] {
            history.note_leaders(0, &[("store a".to_owned(), leader)].into());
        }
        assert_eq!(texts(&history, &[(new, "b".to_owned())]), ["b now leads store a"]);
        (0..MAX_EVENTS).for_each(|_| history.note(0, old, Kind::Joined));
        assert_eq!(history.events.len(), MAX_EVENTS);
    }
}
