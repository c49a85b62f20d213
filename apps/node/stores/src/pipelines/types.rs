//! API types for pipelines. Times are in milliseconds since 1970.

use aether_jobs::{
    Map,
    pipelines::{self, Counts, Output, PartStatus, PipelineStatus},
};
use aether_queue::streams::Message;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A pipeline and its progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(super) struct Pipeline {
    /// The pipeline's name.
    pub name: String,
    /// The key that signed it.
    pub key: String,
    /// What it does with each event, in order and in words.
    pub steps: Vec<String>,
    /// The subjects that it reads.
    pub from: String,
    /// The stream that stores them.
    pub source: String,
    /// The subjects of its results.
    pub to: String,
    /// The subjects of the events that it sets aside.
    pub rejected_to: String,
    /// The stream that stores both.
    pub stream: String,
    /// The worst state of any part.
    pub state: String,
    /// The highest lag of any part.
    pub lag: u64,
    /// The counts of all parts together.
    pub counts: PipelineCounts,
    /// The parts, each of which reads some of the subjects.
    pub parts: Vec<PipelinePart>,
}

/// One part of a pipeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub(super) struct PipelinePart {
    /// `running`, `waiting` for a member, `failing` and being retried, or `stopped` for good.
    pub state: String,
    /// Why the part isn't running.
    pub reason: Option<String>,
    /// What seems wrong although it runs, such as that it rejects every event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
    /// The member that holds its lease.
    pub node: Option<String>,
    /// The messages of the source's stream, of any subject, that it has yet to read.
    pub lag: u64,
    /// The event time up to which windows close.
    pub watermark: Option<i64>,
    /// The estimated size of its open windows.
    pub window_bytes: u64,
    /// What has become of its events.
    pub counts: PipelineCounts,
}

/// What has become of the events. Always `read = counted + filtered + rejected`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(super) struct PipelineCounts {
    /// The lines of the source or, with a map, those that the map printed.
    pub read: u64,
    /// Events that went into windows or, without windows, became results.
    pub counted: u64,
    /// Events that didn't pass the filters.
    pub filtered: u64,
    /// The sum of `late`, `future` and `unreadable`.
    pub rejected: u64,
    /// Events that came after their window had closed.
    pub late: u64,
    /// Events more than a minute ahead of the broker's clock.
    pub future: u64,
    /// Events that couldn't be parsed.
    pub unreadable: u64,
    /// Values of counted events that were absent, `null` or `NA`.
    pub missing_values: u64,
    /// Results that are published, or about to be.
    pub results: u64,
    /// Messages of any subject that left the source's stream before they were read.
    pub missed_messages: u64,
}

/// What a pipeline's signature covers besides its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(super) struct PipelineDraft {
    /// An id that only this node accepts, once.
    pub id: String,
}

/// A pipeline to create.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPipeline {
    /// The bytes of a `SignedPipeline` of the crate `aether-jobs`, in base64.
    pub signed: String,
}

/// A result, or a rejected event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub(super) struct PipelineMessage {
    /// The sequence number in the pipeline's stream.
    pub sequence: u64,
    /// When the message was stored.
    pub time: u64,
    /// The message. Windows and rejected events are JSON. Invalid UTF-8 is replaced.
    pub text: String,
    /// The exact bytes, if they aren't valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub base64: Option<String>,
}

impl From<Message> for PipelineMessage {
    fn from(Message { sequence, time, payload, .. }: Message) -> Self {
        let base64 = str::from_utf8(&payload).is_err().then(|| BASE64.encode(&payload));
        Self { sequence, time, text: String::from_utf8_lossy(&payload).into_owned(), base64 }
    }
}

impl From<Counts> for PipelineCounts {
    fn from(counts: Counts) -> Self {
        Self {
            read: counts.read,
            counted: counts.counted,
            filtered: counts.filtered,
            rejected: counts.rejected(),
            late: counts.late,
            future: counts.future,
            unreadable: counts.unreadable,
            missing_values: counts.missing_values,
            results: counts.results,
            missed_messages: counts.missed_messages,
        }
    }
}

impl From<PartStatus> for PipelinePart {
    fn from(part: PartStatus) -> Self {
        Self {
            state: part.state.to_string(),
            reason: part.reason,
            warning: part.warning.map(|warning| warning.to_string()),
            node: part.node.map(|node| node.to_string()),
            lag: part.lag,
            watermark: part.watermark,
            window_bytes: part.memory,
            counts: part.counts.into(),
        }
    }
}

fn steps(pipeline: &pipelines::Pipeline) -> Vec<String> {
    let mut steps = match &pipeline.map {
        Some(Map::Command(command)) => vec![format!("map {command}")],
        Some(Map::Function(function)) => vec![format!("function {function}")],
        _ => Vec::new(),
    };
    steps.extend(pipeline.skips_bad_lines.then(|| "skip bad lines".to_owned()));
    steps.extend(pipeline.format.iter().map(|format| format!("format {format}")));
    steps.extend(pipeline.grep.iter().map(|regex| format!("grep {regex}")));
    steps.extend(pipeline.conditions.iter().map(|condition| format!("where {condition}")));
    let delay = humantime::format_duration(pipeline.delay);
    steps.extend(pipeline.window.map(|window| format!("{window}, delay {delay}")));
    let folds: Vec<_> = pipeline.folds.iter().map(ToString::to_string).collect();
    let lists = [
        ("time", pipeline.time.as_slice()),
        ("time format", pipeline.time_format.as_slice()),
        ("time zone", pipeline.time_zone.as_slice()),
        ("by", &pipeline.by),
        ("value", &pipeline.values),
        ("fold", &folds),
    ];
    let given = lists.into_iter().filter(|(_, names)| !names.is_empty());
    steps.extend(given.map(|(what, names)| format!("{what} {}", names.join(","))));
    steps.extend(pipeline.top.map(|top| format!("top {top}")));
    steps
}

impl From<PipelineStatus> for Pipeline {
    fn from(status: PipelineStatus) -> Self {
        let pipeline = &status.pipeline;
        Self {
            name: pipeline.name.clone(),
            key: status.key.to_string(),
            steps: steps(pipeline),
            from: pipeline.from.clone(),
            source: status.source.clone(),
            to: pipeline.subjects(Output::Results),
            rejected_to: pipeline.subjects(Output::Rejected),
            stream: pipeline.stream(),
            state: status.state().to_string(),
            lag: status.lag(),
            counts: status.counts().into(),
            parts: status.parts.into_iter().map(Into::into).collect(),
        }
    }
}
