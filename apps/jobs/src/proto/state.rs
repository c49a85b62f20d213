//! A job's state, and how each entry of the journal changes it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::entry::{AttemptId, Entry, Outcome, Output, Presence, Submission, TaskId};
use crate::{
    error::Error,
    ids::{Blob, NodeId, names},
    job::{Job, MAX_SPLITS, SignedJob, Terms},
    program::TaskError,
    status::{LogEntry, Phase},
};

/// How often a task is retried after failures.
const RETRIES: u32 = 3;
/// After this many restarts of its workers, a task is taken to be their cause.
const MAX_INTERRUPTIONS: u32 = 10;
const MAX_LOG: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct State {
    pub(crate) signed: SignedJob,
    pub(crate) terms: Terms,
    pub(super) submitted: u64,
    pub(super) asker: NodeId,
    pub(super) coordinator: Option<NodeId>,
    /// When the coordinator took over. No earlier time counts against an absent node.
    pub(super) led_since: u64,
    pub(super) next_attempt: AttemptId,
    pub(super) nodes: BTreeMap<NodeId, Participant>,
    pub(super) sharers: BTreeSet<NodeId>,
    pub(super) left_out: BTreeMap<NodeId, String>,
    pub(super) tasks: BTreeMap<TaskId, Task>,
    /// The attempts that haven't reported. Those of an absent node stay, since it may return.
    pub(super) attempts: BTreeMap<AttemptId, Attempt>,
    /// The nodes that have pinned each blob, whether or not they are present.
    pub(super) holders: BTreeMap<Blob, BTreeSet<NodeId>>,
    /// The nodes that failed to store a copy, as on a full disk. No second copy waits for them.
    pub(super) unwritable: BTreeSet<NodeId>,
    /// The number of nodes that must agree. A failed check raises it to 2.
    pub(super) agree: usize,
    pub(super) log: VecDeque<LogEntry>,
    pub(super) failure: Option<LogEntry>,
}

#[derive(Clone, Debug)]
pub(super) struct Participant {
    pub(super) presence: Presence,
    pub(super) since: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    pub(super) task: TaskId,
    pub(super) node: NodeId,
    pub(super) started: u64,
    pub(super) is_queued: bool,
}

impl Attempt {
    pub(super) const fn new(task: TaskId, node: NodeId, started: u64) -> Self {
        Self { task, node, started, is_queued: false }
    }
}

/// What a task reads.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Reads {
    Staged(Blob),
    /// A node's shared folder.
    Folder(NodeId),
    /// One of the splits in a node's list.
    Split {
        node: NodeId,
        list: Blob,
        index: u32,
    },
    /// The outputs of the phase before.
    #[default]
    Outputs,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Task {
    pub(super) reads: Reads,
    /// The output that later phases read.
    pub(super) output: Option<Output>,
    pub(super) votes: BTreeMap<NodeId, Output>,
    /// Whether `--check` has drawn this task.
    pub(super) is_sampled: bool,
    /// How long the last successful attempt took, in milliseconds.
    pub(super) duration: Option<u64>,
    pub(super) failures: u32,
    /// The nodes where an attempt failed, and whether it did so permanently.
    pub(super) failed_on: BTreeMap<NodeId, bool>,
    interruptions: u32,
}

impl Task {
    /// Returns the only node that has the task's input.
    pub(super) const fn home(&self) -> Option<NodeId> {
        match self.reads {
            Reads::Folder(node) | Reads::Split { node, .. } => Some(node),
            Reads::Staged(_) | Reads::Outputs => None,
        }
    }

    pub(super) fn votes_for(&self, output: &Output) -> usize {
        self.votes.values().filter(|vote| *vote == output).count()
    }

    pub(super) fn quorum(&self, agree: usize) -> usize {
        if self.is_sampled { agree.max(2) } else { agree }
    }
}

impl State {
    pub(crate) fn new(submission: Submission) -> Result<Self, Error> {
        let Submission { signed, time, asker, sharers, nodes } = submission;
        let terms = signed.open()?;
        let job = terms.job.clone();
        let participant = |(node, presence)| (node, Participant { presence, since: time });
        let mut state = Self {
            signed,
            terms,
            submitted: time,
            asker,
            coordinator: None,
            led_since: time,
            next_attempt: AttemptId::default(),
            nodes: nodes.into_iter().map(participant).collect(),
            sharers: sharers.clone(),
            left_out: BTreeMap::new(),
            tasks: BTreeMap::new(),
            attempts: BTreeMap::new(),
            holders: job.staged().map(|blob| (blob, [asker].into())).collect(),
            unwritable: BTreeSet::new(),
            agree: job.agree.into(),
            log: VecDeque::new(),
            failure: None,
        };
        state.add_tasks(Phase::Copy, job.staged().map(Reads::Staged));
        state.add_tasks(Phase::Split, sharers.into_iter().map(Reads::Folder));
        state.add_tasks(Phase::Map, job.input.staged().iter().copied().map(Reads::Staged));
        if job.program.reduce.is_some() {
            state.add_tasks(Phase::Reduce, (0..job.program.reducers).map(|_| Reads::Outputs));
        }
        state.add_tasks(Phase::Commit, [Reads::Outputs]);
        Ok(state)
    }

    pub(super) const fn job(&self) -> &Job {
        &self.terms.job
    }

    /// Returns the token of the latest coordinator's lease.
    pub(crate) const fn token(&self) -> u64 {
        self.next_attempt.token
    }

    pub(super) fn phase(&self, phase: Phase) -> impl DoubleEndedIterator<Item = (&TaskId, &Task)> {
        self.tasks.range(TaskId { phase, index: 0 }..=TaskId { phase, index: u32::MAX })
    }

    /// Returns the phase whose outputs are the job's.
    pub(super) const fn last_phase(&self) -> Phase {
        if self.job().program.reduce.is_some() { Phase::Reduce } else { Phase::Map }
    }

    /// Returns a phase's outputs, in the order of the input.
    pub(super) fn outputs(&self, phase: Phase) -> Vec<Blob> {
        let mut tasks: Vec<&Task> = self.phase(phase).map(|(_, task)| task).collect();
        tasks.sort_by_key(|task| task.home());
        tasks.iter().filter_map(|task| Some(task.output.as_ref()?.blob)).collect()
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    pub(crate) fn is_present(&self, node: &NodeId) -> bool {
        self.nodes.get(node).is_some_and(|node| node.presence != Presence::Absent)
    }

    pub(super) fn live_holders(&self, blob: &Blob) -> impl Iterator<Item = NodeId> {
        self.holders.get(blob).into_iter().flatten().copied().filter(|node| self.is_present(node))
    }

    pub(super) fn holds(&self, node: &NodeId, blob: &Blob) -> bool {
        self.holders.get(blob).is_some_and(|holders| holders.contains(node))
    }

    /// Returns a task's output, if enough nodes have reported it.
    pub(super) fn accepted<'a>(&self, task: &'a Task) -> Option<&'a Output> {
        task.output.as_ref().filter(|output| task.votes_for(output) >= task.quorum(self.agree))
    }

    pub(crate) fn apply(&mut self, time: u64, entry: Entry) {
        match entry {
            Entry::Leads { node, token } => {
                self.coordinator = Some(node);
                self.led_since = time;
                self.next_attempt.token = token;
            }
            Entry::Seen(node, presence) => {
                if matches!(presence, Presence::Refuses(_)) {
                    self.attempts.retain(|_, attempt| attempt.node != node);
                }
                self.nodes.insert(node, Participant { presence, since: time });
            }
            Entry::Started { attempt, task, node } => {
                self.next_attempt.number = attempt.number + 1;
                self.attempts.insert(attempt, Attempt::new(task, node, time));
            }
            Entry::Reported { attempt, outcome, draw } => {
                if let Some(attempt) = self.attempts.remove(&attempt) {
                    self.on_report(time, attempt, outcome, draw);
                }
            }
            Entry::Queued(attempt, is_queued) => {
                if let Some(attempt) = self.attempts.get_mut(&attempt) {
                    *attempt = Attempt { is_queued, started: time, ..*attempt };
                }
            }
            Entry::LeftOut(node, reason) => {
                self.left_out.insert(node, reason);
                self.tasks.retain(|_, task| task.home() != Some(node));
                self.attempts.retain(|_, attempt| self.tasks.contains_key(&attempt.task));
                self.restart_after(Phase::Map);
            }
        }
    }

    fn add_tasks(&mut self, phase: Phase, inputs: impl IntoIterator<Item = Reads>) {
        let first = self.phase(phase).next_back().map_or(0, |(id, _)| id.index + 1);
        for (index, reads) in (first..).zip(inputs) {
            self.tasks.insert(TaskId { phase, index }, Task { reads, ..Task::default() });
        }
    }

    fn task_mut(&mut self, attempt: Attempt) -> &mut Task {
        self.tasks.get_mut(&attempt.task).expect("attempts are removed with their task")
    }

    fn on_report(&mut self, time: u64, attempt: Attempt, outcome: Outcome, draw: u8) {
        match outcome {
            Outcome::Done { output, stderr } => {
                if !stderr.is_empty() {
                    self.note(time, attempt, TaskError { stderr, ..TaskError::default() });
                }
                self.on_done(time, attempt, output, draw);
            }
            Outcome::Failed(error) => {
                if matches!(attempt.task.phase, Phase::Copy | Phase::Commit) {
                    self.unwritable.insert(attempt.node);
                }
                self.on_failure(time, attempt, error);
            }
            Outcome::Unreachable(mut holders) => {
                holders.retain(|node| self.is_present(node));
                if !holders.is_empty() {
                    self.distrust_outputs(&holders);
                    let message = format!("failed to fetch its input from {}", names(&holders));
                    self.on_failure(time, attempt, TaskError::new(message));
                }
            }
            Outcome::Interrupted => {
                let task = self.task_mut(attempt);
                task.interruptions += 1;
                if task.interruptions >= MAX_INTERRUPTIONS {
                    let error = TaskError::permanent(format!(
                        "its worker restarted {MAX_INTERRUPTIONS} times: is it out of memory?"
                    ));
                    self.on_failure(time, attempt, error);
                }
            }
        }
    }

    fn on_done(&mut self, time: u64, attempt: Attempt, output: Output, draw: u8) {
        let task = self.task_mut(attempt);
        task.duration = Some(time.saturating_sub(attempt.started));
        let mut held = vec![output.blob];
        if let Reads::Staged(input) = task.reads {
            held.push(input);
        }
        match attempt.task.phase {
            Phase::Split => self.on_listed(time, attempt, &output),
            Phase::Commit => held.extend(self.outputs(self.last_phase())),
            Phase::Copy | Phase::Map | Phase::Reduce => {}
        }
        for blob in held {
            self.holders.entry(blob).or_default().insert(attempt.node);
        }
        if attempt.task.phase != Phase::Copy {
            self.vote(attempt, output, draw);
        }
    }

    fn on_listed(&mut self, time: u64, attempt: Attempt, output: &Output) {
        let splits = output.splits.unwrap_or(0);
        let total = self.phase(Phase::Map).count().saturating_add(splits as usize);
        if total > MAX_SPLITS {
            let message =
                format!("too many splits: {total}, the limit is {MAX_SPLITS}; raise --split-size");
            return self.on_failure(time, attempt, TaskError::permanent(message));
        }
        let split = |index| Reads::Split { node: attempt.node, list: output.blob, index };
        self.add_tasks(Phase::Map, (0..splits).map(split));
    }

    fn vote(&mut self, attempt: Attempt, output: Output, draw: u8) {
        let is_verified = self.job().is_verified();
        let is_drawn = draw < self.job().check_percent;
        if is_verified && self.task_mut(attempt).votes.values().any(|vote| *vote != output) {
            self.agree = self.agree.max(2);
        }
        let agree = self.agree;
        let task = self.task_mut(attempt);
        if !is_verified {
            task.votes.clear();
        }
        task.is_sampled |= is_drawn && task.votes.is_empty();
        task.votes.insert(attempt.node, output.clone());
        if task.votes_for(&output) < task.quorum(agree) {
            return;
        }
        let blob = output.blob;
        if task.output.replace(output).is_some_and(|earlier| earlier.blob != blob) {
            self.restart_after(attempt.task.phase);
        }
        if attempt.task.phase != Phase::Commit {
            self.attempts.retain(|_, other| other.task != attempt.task);
        }
    }

    fn restart_after(&mut self, phase: Phase) {
        self.attempts.retain(|_, attempt| attempt.task.phase <= phase);
        for (_, task) in self.tasks.range_mut(TaskId { phase, index: u32::MAX }..) {
            task.output = None;
            task.votes.clear();
        }
    }

    /// Stops counting on the outputs of nodes that are present but don't provide one. They have
    /// probably lost them all. Staged blobs can't be made again, so those are still asked for.
    fn distrust_outputs(&mut self, nodes: &[NodeId]) {
        let staged: BTreeSet<Blob> = self.job().staged().collect();
        for (_, holders) in self.holders.iter_mut().filter(|(blob, _)| !staged.contains(blob)) {
            holders.retain(|node| !nodes.contains(node));
        }
    }

    /// Failing takes as many nodes as agreeing does, so that liars can't end a job.
    fn on_failure(&mut self, time: u64, attempt: Attempt, error: TaskError) {
        let agree = self.agree;
        let task = self.task_mut(attempt);
        task.failures += 1;
        task.failed_on.insert(attempt.node, error.is_permanent);
        let permanent = task.failed_on.values().filter(|is_permanent| **is_permanent).count();
        let is_final = permanent >= agree || task.failures >= RETRIES + agree as u32;
        self.note(time, attempt, error);
        if is_final && self.failure.is_none() {
            self.failure = self.log.back().cloned();
        }
    }

    fn note(&mut self, time: u64, attempt: Attempt, details: TaskError) {
        if self.log.len() == MAX_LOG {
            self.log.pop_front();
        }
        let task = Some(attempt.task.to_string());
        self.log.push_back(LogEntry { time, task, node: Some(attempt.node), details });
    }
}
