//! What each task needs next. Planning and status both read this, so they can't disagree.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    entry::{Presence, TaskId},
    state::{Attempt, Reads, State, Task},
};
use crate::{
    ids::{Blob, NodeId},
    status::Phase,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// This many attempts, counting those that run.
    Attempts(usize),
    /// Tasks of an earlier phase.
    Earlier(Phase),
    /// The only node that has the task's files.
    Sharer(NodeId),
    /// One of the absent nodes that hold the task's staged input.
    Holder(BTreeSet<NodeId>),
    /// A worker that hasn't run the task yet, such as one of these absent ones.
    Worker(BTreeSet<NodeId>),
    /// Agreement, which further attempts won't bring.
    Agreement,
}

/// A state, with what is derived from it.
pub(super) struct Survey<'a> {
    pub(super) state: &'a State,
    /// The slots of each node that is present and works on the job.
    pub(super) workers: BTreeMap<NodeId, usize>,
    /// The attempts on those nodes.
    running: BTreeMap<TaskId, Vec<Attempt>>,
    finished: BTreeSet<Phase>,
}

impl<'a> Survey<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        let workers = state.nodes.iter().filter_map(|(id, node)| match node.presence {
            Presence::Works(slots) => Some((*id, slots as usize)),
            Presence::Refuses(_) | Presence::Absent => None,
        });
        let workers = workers.collect();
        let mut survey =
            Self { state, workers, running: BTreeMap::new(), finished: BTreeSet::new() };
        for attempt in state.attempts.values().filter(|attempt| state.is_present(&attempt.node)) {
            survey.add(*attempt);
        }
        // From the last phase back, since whether a map's output is needed depends on the reduces.
        for phase in [Phase::Commit, Phase::Reduce, Phase::Map, Phase::Split] {
            if state.phase(phase).all(|(id, task)| survey.missing(id, task) == 0) {
                survey.finished.insert(phase);
            }
        }
        survey
    }

    pub(super) fn add(&mut self, attempt: Attempt) {
        self.running.entry(attempt.task).or_default().push(attempt);
    }

    pub(super) fn running(&self, task: &TaskId) -> &[Attempt] {
        self.running.get(task).map_or(&[], Vec::as_slice)
    }

    /// Returns the first phase that isn't finished. Copies hold up only the maps that read them.
    pub(super) fn current_phase(&self) -> Option<Phase> {
        let phases = [Phase::Split, Phase::Map, Phase::Reduce, Phase::Commit];
        phases.into_iter().find(|phase| !self.finished.contains(phase))
    }

    /// Returns how many more nodes should hold a blob that must survive the loss of one.
    fn missing_copies(&self, blob: &Blob) -> usize {
        let could_store =
            |node| !self.state.holds(node, blob) && !self.state.unwritable.contains(node);
        match self.state.live_holders(blob).take(2).count() {
            0 => 1,
            1 => self.workers.keys().any(could_store).into(),
            _ => 0,
        }
    }

    /// Returns how many more attempts must succeed.
    fn missing(&self, id: &TaskId, task: &Task) -> usize {
        let state = self.state;
        if let (Phase::Copy, Reads::Staged(blob)) = (id.phase, task.reads) {
            return self.missing_copies(&blob);
        }
        let Some(output) = state.accepted(task) else {
            let copies = if id.phase == Phase::Commit { self.workers.len().min(2) } else { 1 };
            return task.quorum(state.agree).max(copies).saturating_sub(most_votes(task)).max(1);
        };
        let is_reduced =
            state.last_phase() == Phase::Reduce && self.finished.contains(&Phase::Reduce);
        match id.phase {
            Phase::Commit => self.missing_copies(&output.blob),
            Phase::Split => 0,
            Phase::Map if is_reduced => 0,
            _ => state.live_holders(&output.blob).next().is_none().into(),
        }
    }

    /// Whether another attempt on a node would help.
    pub(super) fn may_run(&self, node: &NodeId, id: &TaskId, task: &Task) -> bool {
        if self.running(id).iter().any(|attempt| attempt.node == *node) {
            return false;
        } else if let Some(home) = task.home() {
            return home == *node;
        } else if let (Phase::Copy, Reads::Staged(blob)) = (id.phase, task.reads) {
            return !self.state.holds(node, &blob);
        }
        match self.state.accepted(task) {
            Some(output) => {
                !self.state.holds(node, &output.blob)
                    && task.votes.get(node).is_none_or(|vote| vote == output)
            }
            None => !task.votes.contains_key(node),
        }
    }

    pub(super) fn need(&self, id: &TaskId, task: &Task) -> Need {
        let missing = self.missing(id, task);
        if missing == 0 {
            return Need::Nothing;
        }
        let state = self.state;
        let dissent = task.votes.len() - most_votes(task);
        // If fewer than K nodes were wrong, fewer than K would dissent.
        if dissent >= task.quorum(state.agree) && state.accepted(task).is_none() {
            return Need::Agreement;
        } else if let Some(input) = self.unavailable_input(id, task) {
            return input;
        } else if !self.running(id).is_empty()
            || self.workers.keys().any(|node| self.may_run(node, id, task))
        {
            return Need::Attempts(missing);
        }
        let absent: BTreeSet<_> = state.nodes().filter(|node| !state.is_present(node)).collect();
        if dissent > 0 && absent.is_empty() { Need::Agreement } else { Need::Worker(absent) }
    }

    fn unavailable_input(&self, id: &TaskId, task: &Task) -> Option<Need> {
        let state = self.state;
        let lost = |blob: &Blob| {
            let is_lost = state.live_holders(blob).next().is_none();
            is_lost.then(|| Need::Holder(state.holders.get(blob).cloned().unwrap_or_default()))
        };
        let input = match task.reads {
            Reads::Staged(blob) => lost(&blob).or_else(|| {
                let is_copying = id.phase == Phase::Map && self.missing_copies(&blob) > 0;
                is_copying.then_some(Need::Earlier(Phase::Copy))
            }),
            Reads::Folder(node) | Reads::Split { node, .. } => {
                (!self.workers.contains_key(&node)).then_some(Need::Sharer(node))
            }
            Reads::Outputs => {
                self.current_phase().filter(|phase| *phase < id.phase).map(Need::Earlier)
            }
        };
        let has_files = matches!(id.phase, Phase::Map | Phase::Reduce);
        input.or_else(|| state.job().files.values().filter(|_| has_files).find_map(lost))
    }
}

fn most_votes(task: &Task) -> usize {
    task.votes.values().map(|vote| task.votes_for(vote)).max().unwrap_or(0)
}
