//! Cutting a batch of lines from the source's messages.

use aether_queue::streams::pattern_matches;
use serde_json::{json, value::RawValue};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    follower::Stage,
    records::{Entry, Mark, Position},
    table::Table,
};
use crate::pipelines::pipeline::Pipeline;

#[derive(Clone, Debug)]
pub(crate) struct SourceMessage {
    pub(crate) sequence: u64,
    pub(crate) time: i64,
    pub(crate) subject: String,
    pub(crate) payload: Vec<u8>,
    /// For a pipeline of CSV, the payload as a table, or why it is one unreadable event.
    pub(crate) table: Option<Result<Box<Table>, String>>,
}

/// The next messages of the source's stream. It has those of all subjects, so that each missing
/// sequence number is a gap.
#[derive(Debug, Default)]
pub(crate) struct Page {
    pub(crate) from: Position,
    /// The stream's last sequence number, from before the messages were read.
    pub(crate) last: u64,
    pub(crate) messages: Vec<SourceMessage>,
    pub(crate) marks: Vec<Mark>,
    /// The pipelines that the messages come through, if they were seen just before.
    pub(crate) chain: Option<Vec<Stage>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Line<'a> {
    pub(super) text: &'a [u8],
    /// For a line that a map printed, the last message of its batch.
    pub(super) message: &'a SourceMessage,
}

/// Returns the lines that aren't blank, without their endings.
pub(super) fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', bytes).chain([bytes.len()]).filter_map(move |end| {
        let line = &bytes[std::mem::replace(&mut start, end + 1)..end];
        (!line.trim_ascii().is_empty()).then(|| line.strip_suffix(b"\r").unwrap_or(line))
    })
}

impl SourceMessage {
    fn events(&self) -> Box<dyn Iterator<Item = &[u8]> + '_> {
        match &self.table {
            None => Box::new(lines(&self.payload)),
            Some(Ok(table)) => Box::new(table.rows()),
            Some(Err(_)) => Box::new(std::iter::once(&self.payload[..])),
        }
    }

    /// Gives each object a line, if they are in an array or are parted by carriage returns.
    pub(super) fn split_objects(&mut self) {
        let text = self.payload.trim_ascii();
        let objects: Result<Vec<&RawValue>, _> = if text.starts_with(b"[") {
            serde_json::from_slice(text)
        } else if !text.contains(&b'\n') && text.contains(&b'\r') {
            serde_json::Deserializer::from_slice(text).into_iter().collect()
        } else {
            return;
        };
        if let Ok(objects) = objects
            && objects.iter().all(|object| object.get().starts_with('{'))
        {
            let line = |object: &RawValue| object.get().replace(['\r', '\n'], "") + "\n";
            self.payload = objects.into_iter().map(line).collect::<String>().into();
        }
    }

    /// Drops a byte order mark, and puts an indented JSON object on one line.
    pub(super) fn normalize(&mut self) {
        if self.payload.starts_with("\u{feff}".as_bytes()) {
            self.payload.drain(..3);
        }
        if lines(&self.payload).next() == Some(b"{")
            && serde_json::from_slice::<serde::de::IgnoredAny>(&self.payload).is_ok()
        {
            self.payload.retain(|byte| !b"\r\n".contains(byte));
        }
    }
}

/// Whether a part reads a subject.
pub(super) fn belongs_to(subject: &str, pipeline: &Pipeline, part: u32) -> bool {
    pattern_matches(&pipeline.from, subject)
        && xxh3_64(subject.as_bytes()) % u64::from(pipeline.parts) == u64::from(part)
}

impl Page {
    /// Ends the page before the next mark, and returns the watermark of the marks before it.
    pub(super) fn apply_marks(&mut self) -> Option<i64> {
        let first = self.messages.first()?.sequence;
        let marks = self.marks.iter().filter(|mark| mark.created == self.from.created);
        let next = marks.clone().map(|mark| mark.sequence).filter(|next| *next > first).min();
        self.messages.retain(|message| next.is_none_or(|next| message.sequence < next));
        marks.filter(|mark| mark.sequence <= first).map(|mark| mark.watermark).max()
    }

    /// Returns up to `most` lines of a part. Notes the position after them and any gaps in `step`.
    pub(super) fn cut(
        &self,
        pipeline: &Pipeline,
        part: u32,
        most: usize,
        step: &mut Entry,
    ) -> Vec<Line<'_>> {
        let mut batch = Vec::new();
        let mut position = self.from;
        let mut missed = 0;
        let at = |sequence| Position { sequence, line: 0, ..self.from };
        if self.messages.is_empty() && position.sequence <= self.last {
            missed = self.last + 1 - position.sequence;
            position = at(self.last + 1);
        }
        'messages: for message in &self.messages {
            if message.sequence > position.sequence {
                missed += message.sequence - position.sequence;
                position = at(message.sequence);
            }
            let is_ours = belongs_to(&message.subject, pipeline, part);
            for text in message.events().take_while(|_| is_ours).skip(position.line) {
                if batch.len() == most {
                    break 'messages;
                }
                batch.push(Line { text, message });
                position.line += 1;
            }
            position = at(message.sequence + 1);
        }
        if position.created != step.progress.position.created {
            report_gap(step, "the source's stream was deleted: reading the new one from its start");
        }
        if missed > 0 {
            let range = format!("{} to {}", self.from.sequence, position.sequence - 1);
            report_gap(step, &format!("{missed} of the messages {range} were removed unread"));
        }
        step.progress.counts.missed_messages += missed;
        step.progress.position = position;
        batch
    }
}

fn report_gap(step: &mut Entry, detail: &str) {
    step.notices.push(json!({"reason": "gap", "detail": detail}).to_string().into_bytes().into());
}
