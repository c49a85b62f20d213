//! Stores the [`Mark`]s of a source. They outlast their pipeline, and are shared by all pipelines
//! that would close their windows alike, so that a replay gives what the live run gave.
//!
//! Pipelines are alike if they have the same source, filters, times and windows. The broker keeps
//! the latest 4,096 marks of each part, until 90 days after the last one.

use std::time::Duration;

use aether_queue::Broker;
use xxhash_rust::xxh3::xxh3_128;

use super::{pipeline::Pipeline, proto::Mark};
use crate::{error::Error, ids::encode, journal::Journal};

const MAX_MARKS: usize = 4096;
/// How long the marks are kept after the last one.
const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);

#[derive(Debug)]
pub(super) struct Marks {
    journal: Journal,
    local: Journal,
}

impl Marks {
    pub(super) fn new(broker: &Broker, pipeline: &Pipeline, part: u32) -> Self {
        let timing = Pipeline {
            name: String::new(),
            to: String::new(),
            since: None,
            by: Vec::new(),
            values: Vec::new(),
            folds: Vec::new(),
            top: None,
            memory: 0,
            ..pipeline.clone()
        };
        let name = format!("marks.{:x}.{part}", xxh3_128(&encode(&timing)));
        let local = Journal::new(&broker.with_stale_reads(), &name);
        Self { journal: Journal::new(broker, &name), local }
    }

    /// Reads this member's copy.
    pub(super) async fn read(&mut self) -> Result<Vec<Mark>, Error> {
        Ok(self.local.last().await?.unwrap_or_default())
    }

    pub(super) async fn add(&mut self, mark: Mark) -> Result<(), Error> {
        let mut marks: Vec<Mark> = self.journal.last().await?.unwrap_or_default();
        marks.retain(|other| other.created == mark.created);
        marks.push(mark);
        marks.drain(..marks.len().saturating_sub(MAX_MARKS));
        self.journal.replace(&marks, Some(LIFETIME)).await
    }
}
