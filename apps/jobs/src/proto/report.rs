//! Describes a job's state to its user.

use std::{collections::BTreeMap, fmt};

use super::{
    entry::Ended,
    needs::{Need, Survey},
    plan::End,
    state::{Attempt, State},
};
use crate::{
    findings::Findings,
    ids::{NodeId, names},
    job::millis,
    program::{Counters, Layout},
    status::{JobResult, JobState, JobStatus, Phase, PhaseStatus, TaskStatus},
};

const MAX_TASKS: usize = 256;
const MAX_COUNTERS: usize = 64;
/// The number of absent nodes that one task's status names.
const MAX_NAMES: usize = 16;
/// For how many milliseconds a job is listed after its end, at least: a week.
const HISTORY_MILLIS: u64 = 7 * 24 * 3_600_000;

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("nothing"),
            Self::Attempts(_) => f.write_str("a free worker"),
            Self::Earlier(phase) => write!(f, "the {phase} phase"),
            Self::Sharer(node) => write!(f, "absent node {node}, which has its files"),
            Self::Holder(nodes) => {
                let nodes = names(nodes.iter().take(MAX_NAMES));
                write!(f, "its input, which is only on absent nodes: {nodes}")
            }
            Self::Worker(nodes) if nodes.is_empty() => f.write_str("a node that allows its key"),
            Self::Worker(nodes) => {
                write!(f, "another worker (absent: {})", names(nodes.iter().take(MAX_NAMES)))
            }
            Self::Agreement => f.write_str("workers that agree"),
        }
    }
}

impl State {
    pub(crate) fn status(&self) -> JobStatus {
        let survey = Survey::of(self);
        let unfinished = self.tasks.iter().map(|(id, task)| (id, task, survey.need(id, task)));
        let mut unfinished: Vec<_> =
            unfinished.filter(|(.., need)| *need != Need::Nothing).collect();
        let is_stalled =
            |need: &Need| matches!(need, Need::Sharer(_) | Need::Holder(_) | Need::Worker(_));
        unfinished.sort_by_key(|(id, _, need)| (survey.running(id).is_empty(), !is_stalled(need)));

        let is_running = |id| survey.running(id).iter().any(|attempt| !attempt.is_queued);
        let progress = |phase| {
            let open = || unfinished.iter().filter(move |(id, ..)| id.phase == phase);
            let total = self.phase(phase).count() as u32;
            let running = open().filter(|(id, ..)| is_running(id)).count() as u32;
            PhaseStatus { phase, total, done: total - open().count() as u32, running }
        };
        let phases = [Phase::Copy, Phase::Split, Phase::Map, Phase::Reduce, Phase::Commit];
        let phases = phases.into_iter().map(progress);
        let tasks = unfinished.iter().take(MAX_TASKS).map(|(id, task, need)| {
            let running = survey.running(id);
            let is_served = matches!(need, Need::Attempts(count) if running.len() >= *count);
            let (queued, running): (Vec<&Attempt>, _) =
                running.iter().partition(|one| one.is_queued);
            let slot =
                queued.first().map(|one| format!("a slot that other jobs use on {}", one.node));
            TaskStatus {
                task: id.to_string(),
                running: running.iter().map(|attempt| (attempt.node, attempt.started)).collect(),
                waits_for: if is_served { slot } else { Some(need.to_string()) },
                failures: task.failures,
            }
        });
        let stalled =
            unfinished.iter().find(|(id, _, need)| id.phase != Phase::Copy && is_stalled(need));
        JobStatus {
            id: self.terms.draft.id,
            name: self.job().name.clone(),
            key: self.signed.key(),
            state: JobState::Running,
            submitted: self.submitted,
            ended: None,
            coordinator: self.coordinator,
            phases: phases.filter(|phase| phase.total > 0 || phase.phase == Phase::Map).collect(),
            tasks: tasks.collect(),
            counters: self.counters(),
            sharers: self.sharers.clone(),
            left_out: self.left_out.clone(),
            outvoted: self.outvoted(),
            promise: self.promise(),
            log: self.log.iter().cloned().collect(),
            failure: None,
            result: None,
            stall: stalled.map(|(id, _, need)| format!("{id} waits for {need}")),
        }
    }

    /// Returns the record that replaces the journal.
    pub(crate) fn ended(&self, now: u64, end: End) -> Ended {
        let mut status = self.status();
        status.ended = Some(now);
        status.tasks.clear();
        status.stall = None;
        status.phases.iter_mut().for_each(|phase| phase.running = 0);
        let kept_until = now + millis(self.job().keep);
        match end {
            End::Cancelled => status.state = JobState::Cancelled,
            End::Failed(failure, _) => {
                status.state = JobState::Failed;
                status.failure = Some(*failure);
            }
            End::Succeeded => {
                status.state = JobState::Succeeded;
                status.phases.iter_mut().for_each(|phase| phase.done = phase.total);
                let parts =
                    self.phase(self.last_phase()).filter_map(|(_, task)| task.output.as_ref());
                let sizes: Vec<u64> =
                    parts.map(|part| part.text_bytes.unwrap_or(part.blob.size())).collect();
                status.result = self.outputs(Phase::Commit).pop().map(|collection| JobResult {
                    collection,
                    bytes: sizes.iter().copied().fold(0, u64::saturating_add),
                    layout: Layout::of(&self.job().program),
                    parts: sizes.len() as u32,
                    holders: self.live_holders(&collection).collect(),
                    expires: kept_until,
                    heading: self.job().program.heading(),
                    notes: self.findings().notes(&self.job().program),
                });
            }
        }
        Ended { status, expires: (now + HISTORY_MILLIS).max(kept_until).max(self.terms.expires) }
    }

    /// Merges the findings of the maps. Like an output, a finding needs its quorum.
    pub(super) fn findings(&self) -> Findings {
        let mut all = Findings::default();
        for (_, task) in self.phase(Phase::Map) {
            let votes = task.votes.values().filter(|vote| Some(*vote) == self.accepted(task));
            let reported = Vec::from_iter(votes.filter_map(|vote| vote.findings.as_deref()));
            let support = |one| reported.iter().filter(|other| *other == one).count();
            if let Some(agreed) =
                reported.iter().find(|one| support(*one) >= task.quorum(self.agree))
            {
                all.merge(agreed);
            }
        }
        all
    }

    fn counters(&self) -> Counters {
        let mut sums = Counters::new();
        let outputs = self.tasks.values().filter_map(|task| self.accepted(task));
        for (name, count) in outputs.flat_map(|output| &output.counters) {
            if let Some(sum) = sums.get_mut(name) {
                *sum = sum.saturating_add(*count);
            } else if sums.len() < MAX_COUNTERS && name.len() <= 256 {
                sums.insert(name.clone(), *count);
            }
        }
        sums
    }

    fn outvoted(&self) -> BTreeMap<NodeId, u32> {
        let mut outvoted = BTreeMap::new();
        for task in self.tasks.values() {
            let Some(accepted) = self.accepted(task) else { continue };
            for (node, _) in task.votes.iter().filter(|(_, vote)| *vote != accepted) {
                *outvoted.entry(*node).or_default() += 1;
            }
        }
        outvoted
    }

    fn promise(&self) -> Option<String> {
        let agree = self.agree;
        let percent = self.job().check_percent;
        if agree > 1 {
            let cause = if percent > 0 { "a check found a difference, so " } else { "" };
            return Some(format!(
                "{cause}{agree} nodes must agree on each task: the result is right unless {agree} \
                 of them give the same wrong answer"
            ));
        }
        let escape = f64::from(100 - percent) / 100.0;
        (percent > 0).then(|| {
            format!(
                "another node repeats {percent}% of the tasks: a lone worker that spoils one task \
                 goes unnoticed with a chance of {:.0}%, and one that spoils ten with {:.1}%",
                100.0 * escape,
                100.0 * escape.powi(10),
            )
        })
    }
}
