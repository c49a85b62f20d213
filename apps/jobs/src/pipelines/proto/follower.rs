//! The watermark of a part that reads another pipeline's windows by their `start` or `end`.
//!
//! It is the earliest time that a result which is still to come can have, so none is late. Two
//! things tell that time. Each part publishes in the order of the windows' ends, so each result
//! bounds those after it. And once all of a part's results are read, its own watermark does.

use std::collections::BTreeMap;

use super::{
    records::Progress,
    source::belongs_to,
    time::{Now, millis},
    windows::Shape,
};
use crate::pipelines::pipeline::{Output, Pipeline};

/// A pipeline is behind if a message has waited for it this long.
const BEHIND_MS: i64 = 1000;

/// One of the pipelines that a part's events come through. A *chain* lists them, the nearest first.
#[derive(Clone, Debug)]
pub(crate) struct Stage {
    pub(crate) pipeline: Pipeline,
    pub(crate) parts: Vec<StagePart>,
}

/// The state of a stage's part, read in the order of the fields, and after the stages that feed it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StagePart {
    pub(crate) progress: Progress,
    /// Whether all results up to its watermark are published.
    pub(crate) is_settled: bool,
    /// When the first message that it has yet to read was stored.
    pub(crate) unread: Option<i64>,
    /// The sequence number of its last result, or 0.
    pub(crate) last_result: u64,
}

/// Returns the index of the stage whose watermark a pipeline follows.
pub(crate) fn leader(reader: &Pipeline, chain: &[Stage]) -> Option<usize> {
    let reads_edge = matches!(reader.time.as_deref(), Some("start" | "end"));
    chain.iter().position(|stage| stage.pipeline.window.is_some()).filter(|_| reads_edge)
}

/// Whether events are stuck in a chain, so that their absence is no pause.
pub(super) fn is_behind(chain: &[Stage], now: Now) -> bool {
    let mut parts = chain.iter().flat_map(|stage| &stage.parts);
    parts.any(|part| part.unread.is_some_and(|stored| stored < now.wall - BEHIND_MS))
}

fn reads_start(reader: &Pipeline) -> bool {
    reader.time.as_deref() == Some("start")
}

/// Returns how far out of order a pipeline's results may be for a reader. Sessions start in any
/// order, so the reader's delay stands for the longest.
fn disorder(reader: &Pipeline, windowed: &Pipeline) -> i64 {
    if windowed.has_sessions() && reads_start(reader) { millis(reader.delay) } else { 0 }
}

/// How far a part's watermark may go.
#[derive(Debug, Default)]
pub(super) struct Reach {
    /// By the results that it has read.
    pub(super) certain: Option<i64>,
    /// Also by the state of the chain, unless old events follow a pause.
    pub(super) likely: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct Follower {
    /// The chain as it was last seen.
    pub(super) chain: Vec<Stage>,
    /// The time of the last result on each subject.
    reached: BTreeMap<String, i64>,
    /// For each part of the chain's first windows: its count of events, and since when it has it.
    activity: BTreeMap<usize, (u64, i64)>,
}

impl Follower {
    /// Returns the reach of a part that has read all before the sequence number `next`.
    /// `fresh` is the chain if it has just been seen.
    pub(super) fn reach(
        &mut self,
        (reader, number): (&Pipeline, u32),
        next: u64,
        fresh: Option<&[Stage]>,
        now: Now,
    ) -> Reach {
        let Some(leader) = leader(reader, &self.chain) else { return Reach::default() };
        let announced = fresh.map(|chain| self.bounds(reader, chain, now)).unwrap_or_default();
        let stages = &self.chain[..=leader];
        let disorder = disorder(reader, &stages[leader].pipeline);
        // A filter mixes the results of several parts, and a map hides their subjects.
        let is_direct = stages.len() == 1 && reader.map.is_none();
        let is_in_order = is_direct || stages.iter().all(|stage| stage.parts.len() == 1);
        let bounds = stages[0].parts.iter().enumerate().filter_map(|(at, part)| {
            let subject = stages[0].pipeline.subject(Output::Results, at);
            let reached = self.reached.get(&subject).filter(|_| is_in_order);
            let announced =
                announced.get(at).copied().flatten().filter(|_| next > part.last_result);
            let certain = reached.map(|time| time - disorder);
            belongs_to(&subject, reader, number).then_some((certain, certain.max(announced)))
        });
        let (certain, likely) =
            bounds.reduce(|all, one| (all.0.min(one.0), all.1.min(one.1))).unwrap_or_default();
        Reach { certain, likely }
    }

    /// Notes the times that subjects have reached. Only the nearest stage's own are of use.
    pub(super) fn note_reached(&mut self, mut reached: BTreeMap<String, i64>) {
        let Some(Stage { pipeline, parts }) = self.chain.first() else { return };
        let subjects = (0..parts.len()).map(|at| pipeline.subject(Output::Results, at));
        self.reached.extend(subjects.filter_map(|subject| reached.remove_entry(&subject)));
    }

    /// For each part of the nearest stage, returns the earliest time of an unpublished result.
    fn bounds(&mut self, reader: &Pipeline, chain: &[Stage], now: Now) -> Vec<Option<i64>> {
        let Some((Stage { pipeline, parts }, rest)) = chain.split_first() else { return vec![] };
        let Ok(shape) = Shape::of(pipeline) else { return vec![] };
        let is_first = shape.is_some() && leader(pipeline, rest).is_none();
        let inherited = match shape {
            _ if is_first => vec![],
            Some(_) => self.bounds(pipeline, rest, now),
            None => self.bounds(reader, rest, now),
        };
        let inherited = inherited.into_iter().min().flatten();
        let may_idle = is_first && pipeline.uses_clock() && !is_behind(rest, now);
        let bound = |(at, part): (usize, &StagePart)| {
            let input = match may_idle && self.expects_live_events(reader, at, part, now) {
                true => Some(part.unread.unwrap_or(now.wall) - millis(pipeline.delay)),
                false => inherited.filter(|_| part.unread.is_none()),
            };
            let Progress { watermark, memory, .. } = part.is_settled.then_some(part.progress)?;
            let Some(shape) = &shape else { return input };
            // A part's own watermark stands still while it has no window to close.
            let watermark = match memory {
                0 => watermark.max(input)?,
                _ => watermark? - disorder(reader, pipeline),
            };
            let (start, end) = shape.first_open(watermark);
            Some(if reads_start(reader) { start } else { end })
        };
        parts.iter().enumerate().map(bound).collect()
    }

    /// Whether a part gets no old events: its last was live, or it has been idle.
    fn expects_live_events(
        &mut self,
        reader: &Pipeline,
        at: usize,
        part: &StagePart,
        now: Now,
    ) -> bool {
        let counted = part.progress.counts.counted;
        let (known, since) = self.activity.entry(at).or_insert((counted, now.running));
        if std::mem::replace(known, counted) != counted {
            *since = now.running;
        }
        let is_idle = now.running - *since >= millis(reader.idle);
        reader.uses_clock() && (is_idle || part.progress.is_live())
    }
}
