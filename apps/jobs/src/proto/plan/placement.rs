//! Gives tasks to free workers: first where their input is, then anywhere. Workers that are still
//! free repeat the attempts that are slow, or queued behind other jobs.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use crate::{
    ids::{NodeId, encode},
    proto::{
        entry::{AttemptId, Entry, TaskId},
        needs::{Need, Survey},
        state::{Attempt, Reads, State, Task},
    },
    status::Phase,
};

/// The number of copies that a worker fetches at once. They take no slot.
const COPIES_AT_ONCE: usize = 2;
/// No attempt is a straggler before it has run for this many milliseconds.
const MIN_STRAGGLER_MILLIS: u64 = 2000;
/// The maximum number of attempts that one step starts, so that it fits into a record.
const MAX_STARTS: usize = 2048;

struct Placement<'a> {
    survey: Survey<'a>,
    now: u64,
    /// The free slots of each worker that has any.
    slots: BTreeMap<NodeId, usize>,
    copy_slots: BTreeMap<NodeId, usize>,
    started: Vec<Entry>,
}

pub(super) fn place(state: &State, now: u64) -> Vec<Entry> {
    let survey = Survey::of(state);
    let wanted = state.tasks.iter().filter_map(|(id, task)| match survey.need(id, task) {
        Need::Attempts(count) => Some((id, task, count)),
        _ => None,
    });
    let wanted: Vec<_> = wanted.collect();
    let slots = survey.workers.clone();
    let copy_slots = slots.keys().map(|node| (*node, COPIES_AT_ONCE)).collect();
    let mut placement = Placement { survey, now, slots, copy_slots, started: Vec::new() };
    state.attempts.values().for_each(|attempt| placement.take_slot(attempt));

    for (id, task, count) in &wanted {
        placement.fill(id, task, *count, |node| match (id.phase, task.reads) {
            (Phase::Map, Reads::Staged(input)) => state.holds(node, &input),
            // The asker is about to fetch the result anyway.
            (Phase::Commit, _) => *node == state.asker,
            _ => true,
        });
    }
    // While copies are under way, a free worker is about to get input of its own.
    if wanted.iter().all(|(id, ..)| id.phase != Phase::Copy) {
        wanted.iter().for_each(|(id, task, count)| placement.fill(id, task, *count, |_| true));
    }
    for phase in [Phase::Copy, Phase::Map, Phase::Reduce] {
        let limit = straggler_limit(state, phase).unwrap_or(u64::MAX);
        for (id, task, count) in wanted.iter().filter(|(id, ..)| id.phase == phase) {
            let age = |attempt: &Attempt| now.saturating_sub(attempt.started);
            let running = placement.survey.running(id);
            let is_slow = running.iter().any(|attempt| age(attempt) > limit);
            let stuck =
                running.iter().filter(|one| one.is_queued && age(one) > MIN_STRAGGLER_MILLIS);
            if let extra @ 1.. = stuck.count().max(is_slow.into()) {
                placement.fill(id, task, count + extra, |_| true);
            }
        }
    }
    placement.started
}

/// Returns twice the median duration, once three quarters of a phase's tasks are done.
fn straggler_limit(state: &State, phase: Phase) -> Option<u64> {
    let mut durations: Vec<u64> =
        state.phase(phase).filter_map(|(_, task)| task.duration).collect();
    let done = durations.len();
    if done == 0 || 4 * done < 3 * state.phase(phase).count() {
        return None;
    }
    let (_, median, _) = durations.select_nth_unstable(done / 2);
    Some(median.saturating_mul(2).max(MIN_STRAGGLER_MILLIS))
}

impl Placement<'_> {
    fn take_slot(&mut self, attempt: &Attempt) {
        let is_copy = attempt.task.phase == Phase::Copy;
        let slots = if is_copy { &mut self.copy_slots } else { &mut self.slots };
        if let Some(free @ 2..) = slots.remove(&attempt.node) {
            slots.insert(attempt.node, free - 1);
        }
    }

    /// Starts attempts on free workers that are `suitable`, until `count` run.
    fn fill(&mut self, id: &TaskId, task: &Task, count: usize, suitable: impl Fn(&NodeId) -> bool) {
        while self.survey.running(id).len() < count && self.started.len() < MAX_STARTS {
            let Some(node) = self.choose(id, task, &suitable) else { return };
            let attempt = Attempt::new(*id, node, self.now);
            self.take_slot(&attempt);
            self.survey.add(attempt);
            let first = self.survey.state.next_attempt;
            let attempt = AttemptId { number: first.number + self.started.len() as u64, ..first };
            self.started.push(Entry::Started { attempt, task: *id, node });
        }
    }

    fn choose(
        &self,
        id: &TaskId,
        task: &Task,
        suitable: impl Fn(&NodeId) -> bool,
    ) -> Option<NodeId> {
        let survey = &self.survey;
        let is_untried =
            |node: &NodeId| !task.failed_on.contains_key(node) && survey.may_run(node, id, task);
        // A broken worker is always free. It gets a task again only if nobody else can have it.
        let is_last_resort = |node: &NodeId| {
            survey.may_run(node, id, task)
                && survey.running(id).is_empty()
                && !survey.workers.keys().any(is_untried)
        };
        let slots = if id.phase == Phase::Copy { &self.copy_slots } else { &self.slots };
        let candidates = slots
            .iter()
            .filter(|(node, _)| suitable(node) && (is_untried(node) || is_last_resort(node)));
        // The hash spreads small jobs over equal workers.
        let rank = |node| xxh3_64(&encode(&(survey.state.terms.draft.id, id, node)));
        candidates.max_by_key(|(node, free)| (**free, rank(**node))).map(|(node, _)| *node)
    }
}
