//! The decisions of one part of a pipeline, without clock or I/O.
//!
//! A *step* reads a batch of lines, and appends one entry to the journal: the next position, the
//! watermark, and all that the batch adds. That is the commit, so each event counts once even if
//! the map isn't deterministic. The outputs follow from the journal alone, and are numbered. They
//! are published before the next entry, so a successor has only the last entry's left to finish.

mod access_log;
mod balance;
mod batch;
mod events;
mod follower;
#[cfg(fuzzing)]
pub(crate) mod fuzz;
mod keys;
mod notation;
mod records;
mod results;
mod source;
mod span;
mod table;
#[cfg(test)]
mod tests;
mod time;
mod windows;

use std::{collections::VecDeque, mem::take};

use minicbor::bytes::ByteVec;

pub(super) use self::{
    balance::{Held, worth_taking},
    follower::{Stage, StagePart, leader},
    records::{Mark, Position, Progress, Record},
    source::{Page, SourceMessage},
    time::{BEFORE_ALL, Now},
};
use self::{
    batch::{Batch, Folded},
    events::Rules,
    follower::{Follower, Reach, is_behind},
    records::Entry,
    results::Results,
    source::{belongs_to, lines},
    time::millis,
    windows::Windows,
};
use super::pipeline::{Output, Pipeline};
use crate::{
    error::Error,
    ids::{decode, encode},
};

/// How long no event must have counted before the clock moves the watermark.
const QUIET_MS: i64 = 1000;
/// The most that a map may print for one batch.
pub(super) const MAX_MAPPED_BYTES: usize = 16 << 20;
/// What a record costs besides its bytes.
const RECORD_OVERHEAD: usize = 512;

/// The sizes of a part's work. The simulation makes them small.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    lines_per_step: usize,
    /// Replay depends on it, so it is part of the journal's format.
    windows_per_step: usize,
    record_bytes: usize,
    /// The journal may grow by this, or by the size of the open windows, before a snapshot.
    journal_bytes: usize,
}

impl Limits {
    pub(super) const DEFAULT: Self = Self {
        lines_per_step: 1 << 16,
        windows_per_step: 8192,
        record_bytes: 512 << 10,
        journal_bytes: 1 << 20,
    };
}

/// Numbered messages of one output.
#[derive(Debug)]
pub(super) struct Outbox {
    pub(super) output: Output,
    /// The number of messages before these.
    pub(super) before: u64,
    pub(super) payloads: Vec<ByteVec>,
}

impl Outbox {
    /// Returns the messages whose number is above the last published one.
    pub(super) fn after(&self, published: u64) -> impl Iterator<Item = (u64, &ByteVec)> {
        (self.before + 1..).zip(&self.payloads).skip(published.saturating_sub(self.before) as usize)
    }
}

/// What the driver must do next. If that fails, it must drop the [`Part`] and recover it.
#[derive(Debug)]
pub(super) enum Action {
    /// Append a record, unless another writer has appended one.
    Append(Record),
    /// Store a mark, for the pages of all parts with these settings.
    Remember(Mark),
    /// Remove the records before the last entry.
    Purge,
    /// Publish those of the messages that aren't published yet.
    Publish(Outbox),
    /// Call [`Part::read`].
    Read,
    /// Stop for good, for this reason.
    Stop(String),
}

/// What became of some lines in the map.
#[derive(Debug)]
pub(super) enum Mapped {
    Printed(Vec<u8>),
    /// It printed more than [`MAX_MAPPED_BYTES`].
    TooMuch,
    /// It failed for this reason, which may be in a line.
    Failed(String),
}

/// Runs the map on some lines.
pub(super) type RunMap<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Mapped, Error>;

#[derive(Debug)]
pub(super) struct Part {
    rules: Rules,
    results: Results,
    follower: Follower,
    number: u32,
    limits: Limits,
    progress: Progress,
    windows: Windows,
    notation: Option<notation::Notation>,
    actions: VecDeque<Action>,
    /// The size of the journal's steps.
    journal_bytes: usize,
    /// Whether to commit a step even without news, to say that the outputs are published, or that
    /// the part runs again.
    owes_step: bool,
    /// When an event last counted.
    active: i64,
    /// The most lines of the next batch. It is halved if the map fails, and then grows again.
    batch_lines: usize,
}

impl Part {
    /// Returns the record with which a journal starts.
    pub(super) fn first_record(position: Position) -> Record {
        let progress = Progress { position, ..Progress::default() };
        let entry = encode(&Entry { is_snapshot: true, progress, ..Entry::default() });
        records::cut(&entry, entry.len(), progress, progress).remove(0)
    }

    /// Replays a journal.
    pub(super) fn recover(
        pipeline: &Pipeline,
        number: u32,
        limits: Limits,
        journal: Vec<Record>,
    ) -> Result<Self, Error> {
        let mut part = Self {
            rules: Rules::new(pipeline)?,
            results: Results::new(pipeline)?,
            follower: Follower::default(),
            number,
            limits,
            progress: Progress::default(),
            windows: Windows::default(),
            notation: None,
            actions: VecDeque::new(),
            journal_bytes: journal.iter().map(|record| RECORD_OVERHEAD + record.bytes.len()).sum(),
            owes_step: true,
            active: 0,
            batch_lines: limits.lines_per_step,
        };
        let expected = journal.last().map(|record| record.progress);
        for bytes in records::join(journal) {
            let entry: Entry = decode("pipeline journal", &bytes)?;
            // Other steps are what a purge has left, and a snapshot follows them.
            if entry.is_snapshot || entry.progress.steps == part.progress.steps + 1 {
                part.actions = part.apply(entry).collect();
            }
        }
        let signs = part.progress.signs;
        if expected.map(|progress| Progress { signs, ..progress }) != Some(part.progress) {
            return Err(Error::Invalid("the pipeline's journal is incomplete".into()));
        }
        Ok(part)
    }

    pub(super) const fn position(&self) -> Position {
        self.progress.position
    }

    pub(super) fn has_open_windows(&self) -> bool {
        !self.windows.spans.is_empty()
    }

    pub(super) fn next_action(&mut self) -> Action {
        if let Some(action) = self.actions.pop_front() {
            self.owes_step |= matches!(action, Action::Publish(_));
            return action;
        }
        let limit = self.rules.pipeline.memory;
        if self.progress.watermark.is_some_and(|watermark| self.windows.is_due(watermark)) {
            self.commit(self.new_step());
        } else if self.progress.memory > limit {
            return Action::Stop(format!(
                "the open windows of {} keys need {} bytes, and the limit is {limit}: create the \
                 pipeline again with fewer keys, shorter windows, more --parts or more --memory",
                self.windows.spans.len(),
                self.progress.memory,
            ));
        } else if self.journal_bytes > self.limits.journal_bytes.max(self.windows.bytes) {
            self.snapshot();
        } else {
            return Action::Read;
        }
        self.next_action()
    }

    /// Returns the watermark by the clock, if the source has been quiet and it closes a window.
    /// The next page must then be read linearizably: a member that is cut off sees quiet too.
    pub(super) fn clock_watermark(&self, now: Now) -> Option<i64> {
        let Pipeline { delay, idle, .. } = self.rules.pipeline;
        let time = match now.running - self.active {
            quiet if quiet < QUIET_MS || !self.rules.pipeline.uses_clock() => return None,
            quiet if quiet >= millis(idle) => now.wall,
            // The clock says nothing about how far a sender of old events has got.
            quiet if self.progress.is_live() => now.wall.min(self.progress.latest? + quiet),
            _ => return None,
        };
        Some(time - millis(delay)).filter(|watermark| self.windows.is_due(*watermark))
    }

    /// Takes a step, with a page that was read after `now`.
    pub(super) fn read(&mut self, mut page: Page, now: Now, map: RunMap<'_>) -> Result<(), Error> {
        let marked = page.apply_marks();
        for message in &mut page.messages {
            if belongs_to(&message.subject, &self.rules.pipeline, self.number) {
                self.rules.prepare(message);
            }
        }
        if let Some(chain) = &page.chain {
            self.follower.chain.clone_from(chain);
        }
        let watermark = self.progress.watermark.max(marked);
        let Folded { mut step, needs_mark, reached } = self.fold(&page, watermark, map)?;
        if let Some(watermark) = watermark.filter(|_| needs_mark && watermark > marked) {
            let Position { created, sequence, .. } = page.from;
            self.actions.push_back(Action::Remember(Mark { created, sequence, watermark }));
        }
        self.follower.note_reached(reached);
        if step.progress.counts.counted > self.progress.counts.counted {
            self.active = now.running;
        }
        let further = self.watermark_after(&page, step.progress.position.sequence, now);
        step.progress.watermark = step.progress.watermark.max(further);
        if self.owes_step || step.progress != self.new_step().progress {
            self.commit(step);
        }
        Ok(())
    }

    fn is_following(&self) -> bool {
        leader(&self.rules.pipeline, &self.follower.chain).is_some()
    }

    /// Returns the watermark by another pipeline or by the clock.
    fn watermark_after(&mut self, page: &Page, next: u64, now: Now) -> Option<i64> {
        let chain = page.chain.as_deref();
        if self.is_following() {
            let part = (&self.rules.pipeline, self.number);
            let Reach { certain, likely } = self.follower.reach(part, next, chain, now);
            return certain.max(likely.and_then(|watermark| self.as_far_as_needed(watermark)));
        }
        let may_be_stuck =
            chain.map_or(!self.follower.chain.is_empty(), |chain| is_behind(chain, now));
        let watermark = self.clock_watermark(now).filter(|_| next > page.last && !may_be_stuck)?;
        self.as_far_as_needed(watermark)
    }

    /// Stops a watermark at the last open window, so that later ones of old events stay possible.
    fn as_far_as_needed(&self, watermark: i64) -> Option<i64> {
        let shape = self.rules.shape.as_ref().filter(|_| self.windows.is_due(watermark))?;
        self.windows.last_end(shape).min(Some(watermark))
    }

    /// Folds a batch. It is halved while the map prints too much, or to find a bad line.
    fn fold(
        &mut self,
        page: &Page,
        watermark: Option<i64>,
        map: RunMap<'_>,
    ) -> Result<Folded, Error> {
        let max_lines = self.limits.lines_per_step;
        let pipeline = &self.rules.pipeline;
        loop {
            let mut step = self.new_step();
            step.progress.watermark = watermark;
            let input = page.cut(pipeline, self.number, self.batch_lines, &mut step);
            self.batch_lines = max_lines.min(2 * self.batch_lines);
            let batch = Batch::new(&self.rules, &self.windows, self.is_following(), step);
            let (Some(_), Some(&last)) = (&pipeline.map, input.last()) else {
                return Ok(batch.fold(input));
            };
            let texts: Vec<_> = input.iter().flat_map(|line| [line.text, b"\n"]).collect();
            let reason = match map(&texts.concat())? {
                Mapped::Printed(output) if lines(&output).count() <= max_lines => {
                    return Ok(batch.fold_mapped(&output, last));
                }
                Mapped::Failed(reason) if pipeline.skips_bad_lines => reason,
                Mapped::Failed(reason) => {
                    return Err(Error::Invalid(format!(
                        "{reason}\nif a line causes this, create the pipeline with --skip-bad-lines"
                    )));
                }
                _ => format!(
                    "the map printed more than 16 MiB or {max_lines} lines for one line: make it \
                     print less"
                ),
            };
            if input.len() > 1 {
                self.batch_lines = input.len() / 2;
                continue;
            }
            // If the map fails even without a line, the line isn't the cause.
            return match pipeline.skips_bad_lines && matches!(map(&[])?, Mapped::Printed(_)) {
                true => Ok(batch.reject(last, reason)),
                false => Err(Error::Invalid(reason)),
            };
        }
    }

    fn new_step(&self) -> Entry {
        let progress = Progress { steps: self.progress.steps + 1, ..self.progress };
        Entry { progress, notation: self.notation.clone(), ..Entry::default() }
    }

    fn commit(&mut self, step: Entry) {
        let before = self.progress;
        let bytes = encode(&step);
        let outputs = self.apply(step);
        self.append(&bytes, before);
        self.actions.extend(outputs);
        self.owes_step = false;
    }

    fn snapshot(&mut self) {
        let spans = take(&mut self.windows.spans);
        let entry = Entry { is_snapshot: true, progress: self.progress, spans, ..self.new_step() };
        self.append(&encode(&entry), self.progress);
        self.windows.spans = entry.spans;
        self.actions.push_back(Action::Purge);
        self.journal_bytes = 0;
    }

    fn append(&mut self, entry: &[u8], before: Progress) {
        let records = records::cut(entry, self.limits.record_bytes, before, self.progress);
        self.journal_bytes += entry.len() + records.len() * RECORD_OVERHEAD;
        self.actions.extend(records.into_iter().map(Action::Append));
    }

    /// Applies an entry, and returns the actions that publish its outputs.
    fn apply(&mut self, entry: Entry) -> impl Iterator<Item = Action> + use<> {
        let Entry { is_snapshot, progress, spans, passed: mut results, notices, notation } = entry;
        self.notation = notation;
        if is_snapshot {
            self.windows = Windows::default();
        }
        if let (Some(shape), Some(watermark)) = (&self.rules.shape, progress.watermark) {
            self.windows.add(shape, spans);
            let enough = self.limits.windows_per_step;
            results = self.results.close(&mut self.windows, shape, watermark, enough);
        }
        self.progress = progress;
        self.progress.counts.results += results.len() as u64;
        self.progress.notices += notices.len() as u64;
        self.progress.memory = self.windows.bytes as u64;
        let outboxes = [
            Outbox { output: Output::Results, before: progress.counts.results, payloads: results },
            Outbox { output: Output::Rejected, before: progress.notices, payloads: notices },
        ];
        outboxes.into_iter().filter(|outbox| !outbox.payloads.is_empty()).map(Action::Publish)
    }
}
