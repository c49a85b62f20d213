//! One step of the planner: whether the job has ended, and whom it goes without.

mod placement;

use std::collections::BTreeSet;

use humantime::format_duration;

use super::{
    entry::{Entry, Presence, TaskId},
    needs::{Need, Survey},
    order::Source,
    state::{State, Task},
};
use crate::{
    ids::{NodeId, names},
    job::{MAX_NODES, millis},
    program::TaskError,
    status::{LogEntry, Phase},
};

/// How a job ends.
#[derive(Clone, Debug)]
pub(crate) enum End {
    Succeeded,
    Cancelled,
    /// With two of the outputs, if the cause is that they differ.
    Failed(Box<LogEntry>, Option<Box<[Source; 2]>>),
}

impl End {
    pub(crate) fn failed(time: u64, message: String) -> Self {
        let details = TaskError::permanent(message);
        Self::Failed(Box::new(LogEntry { time, task: None, node: None, details }), None)
    }
}

impl State {
    /// Applies what the coordinator has observed, and decides what follows. Returns the entries to
    /// append, which are applied already, or else the job's end.
    pub(crate) fn step(&mut self, now: u64, observed: Vec<Entry>) -> Result<Vec<Entry>, End> {
        let mut entries = Vec::new();
        let mut record = |state: &mut Self, entry: Entry| {
            if state.is_news(&entry) {
                state.apply(now, entry.clone());
                entries.push(entry);
            }
        };
        let predecessor = self.coordinator;
        observed.into_iter().for_each(|entry| record(self, entry));
        // Its lease has run out, so its tasks shouldn't wait for a second one.
        if let Some(node) = predecessor.filter(|node| self.coordinator != Some(*node)) {
            record(self, Entry::Seen(node, Presence::Absent));
        }
        self.review(now)?.into_iter().for_each(|entry| record(self, entry));
        self.check_input(now)?;
        placement::place(self, now).into_iter().for_each(|entry| record(self, entry));
        Ok(entries)
    }

    fn is_news(&self, entry: &Entry) -> bool {
        match entry {
            Entry::Seen(node, presence) => match self.nodes.get(node) {
                Some(known) => known.presence != *presence,
                None => matches!(presence, Presence::Works(_)) && self.nodes.len() < MAX_NODES,
            },
            Entry::Reported { attempt, .. } => self.attempts.contains_key(attempt),
            Entry::Queued(attempt, is_queued) => {
                self.attempts.get(attempt).is_some_and(|known| known.is_queued != *is_queued)
            }
            Entry::Leads { .. } | Entry::Started { .. } | Entry::LeftOut(..) => true,
        }
    }

    /// Ends the job if it is complete or can't be completed. Returns the sharers to leave out.
    fn review(&self, now: u64) -> Result<Vec<Entry>, End> {
        let survey = Survey::of(self);
        if let Some(failure) = &self.failure {
            return Err(End::Failed(Box::new(failure.clone()), None));
        } else if survey.current_phase().is_none() {
            let contradiction = self.findings().contradiction(&self.job().program);
            return Err(contradiction.map_or(End::Succeeded, |why| End::failed(now, why)));
        } else if now >= self.terms.expires {
            let timeout = format_duration(self.job().timeout);
            return Err(End::failed(now, format!("timed out after {timeout}: raise --timeout")));
        }
        let mut sharers = BTreeSet::new();
        for (id, task) in self.tasks.iter().filter(|(id, _)| id.phase != Phase::Copy) {
            match &survey.need(id, task) {
                Need::Agreement => return Err(self.disagreement(now, id, task)),
                Need::Sharer(node) if self.is_present(node) || self.is_overdue(now, [node]) => {
                    sharers.insert(*node);
                }
                need @ (Need::Holder(nodes) | Need::Worker(nodes))
                    if survey.running(id).is_empty() && self.is_overdue(now, nodes) =>
                {
                    let wait = format_duration(self.job().wait);
                    let message = format!("{id} waited {wait} for {need}; run the job again");
                    return Err(End::failed(now, message));
                }
                _ => {}
            }
        }
        self.go_without(now, &sharers)
    }

    /// Whether nodes have been absent for the job's wait. Without any, whether no node has changed.
    fn is_overdue<'a>(&self, now: u64, nodes: impl IntoIterator<Item = &'a NodeId>) -> bool {
        let since = nodes.into_iter().filter_map(|node| Some(self.nodes.get(node)?.since)).max();
        let since = since.or_else(|| self.nodes.values().map(|node| node.since).max());
        now >= since.unwrap_or(0).max(self.led_since) + millis(self.job().wait)
    }

    fn go_without(&self, now: u64, sharers: &BTreeSet<NodeId>) -> Result<Vec<Entry>, End> {
        let reason = |node: &NodeId| match self.nodes.get(node).map(|node| &node.presence) {
            Some(Presence::Refuses(reason)) => reason.clone(),
            _ => format!("absent for {}", format_duration(self.job().wait)),
        };
        let total = self.sharers.len();
        let missing = sharers.len() + self.left_out.len();
        if sharers.is_empty() || (self.job().is_partial && missing < total) {
            return Ok(sharers.iter().map(|node| Entry::LeftOut(*node, reason(node))).collect());
        }
        let lines: String =
            sharers.iter().map(|node| format!("\n  {node}: {}", reason(node))).collect();
        let partial = if missing < total { "add --partial to go without them, " } else { "" };
        let message = format!(
            "the files of {missing} of {total} nodes can't be read:{lines}\nStart those nodes, \
             {partial}or run `aether job forget NODE` for one that is gone for good"
        );
        Err(End::failed(now, message))
    }

    /// Fails if no sharer has a file that matches: an empty answer would hide a typo.
    fn check_input(&self, now: u64) -> Result<(), End> {
        let Some((share, pattern)) = self.job().input.share() else { return Ok(()) };
        let mut lists = self.phase(Phase::Split).map(|(_, task)| task.output.as_ref());
        if !lists.all(|list| list.is_some_and(|list| list.splits.is_none())) {
            return Ok(());
        }
        let message = format!(
            "no node has a file that matches \"{share}/{pattern}\": check the pattern, where * \
             stays within a folder and ** crosses folders"
        );
        Err(End::failed(now, message))
    }

    fn disagreement(&self, time: u64, id: &TaskId, task: &Task) -> End {
        let details = TaskError::permanent(format!(
            "no {} nodes agree on its output, among {}: is the program deterministic, and the \
             same on each node?",
            task.quorum(self.agree),
            names(task.votes.keys()),
        ));
        let mut outputs =
            task.votes.iter().map(|(node, vote)| Source { blob: vote.blob, holders: vec![*node] });
        let pair = outputs.next().and_then(|first| {
            let second = outputs.find(|other| other.blob != first.blob)?;
            Some(Box::new([first, second]))
        });
        let failure = LogEntry { time, task: Some(id.to_string()), node: None, details };
        End::Failed(Box::new(failure), pair)
    }
}
