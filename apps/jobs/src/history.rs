//! A job's journal, replayed.

use std::time::Duration;

use aether_mesh::Clock;
use aether_queue::Broker;

use crate::{
    error::Error,
    ids::JobId,
    journal::Journal,
    proto::{Ended, Record, State},
    status::JobStatus,
};

#[derive(Debug)]
pub(crate) struct History {
    pub(crate) journal: Journal,
    pub(crate) stage: Stage,
}

#[derive(Debug)]
pub(crate) enum Stage {
    Unknown,
    Running(Box<State>),
    Ended(Box<Ended>),
}

impl History {
    /// Returns a history of which nothing is read yet.
    pub(crate) fn new(broker: &Broker, job: JobId) -> Self {
        Self { journal: Journal::new(broker, &format!("job.{job}")), stage: Stage::Unknown }
    }

    /// Returns the records of all jobs, for reading.
    pub(crate) fn all(broker: &Broker) -> Journal {
        Journal::new(broker, "job.*")
    }

    /// Reads the records that were appended since the last call.
    pub(crate) async fn catch_up(&mut self) -> Result<(), Error> {
        let apply = |record| {
            match (record, &mut self.stage) {
                (Record::Submitted(job), stage) => {
                    *stage = Stage::Running(State::new(*job)?.into())
                }
                (Record::Step { time, entries }, Stage::Running(state)) => {
                    entries.into_iter().for_each(|entry| state.apply(time, entry));
                }
                (Record::Step { .. }, _) => {}
                (Record::Ended(ended), stage) => *stage = Stage::Ended(ended),
            }
            Ok(())
        };
        self.journal.catch_up(apply).await
    }

    /// Writes the first record unless another has done so, and reads all.
    pub(crate) async fn begin(&mut self, submitted: &Record) -> Result<(), Error> {
        self.catch_up().await?;
        if !matches!(self.stage, Stage::Unknown) {
            return Ok(());
        }
        match self.journal.clone().append(submitted).await {
            Ok(()) | Err(Error::Conflict(_)) => self.catch_up().await,
            Err(error) => Err(error),
        }
    }
}

/// Replaces a journal by its job's end. This is the commit.
pub(crate) async fn end(journal: &mut Journal, ended: Ended) -> Result<(), Error> {
    let ttl = Duration::from_millis(ended.expires.saturating_sub(Clock::wall_millis()).max(1000));
    journal.replace(&Record::Ended(Box::new(ended)), Some(ttl)).await
}

/// Returns the status of a job that has ended, without a result that has expired since.
pub(crate) fn outcome(ended: &Ended) -> JobStatus {
    let mut status = ended.status.clone();
    status.result.take_if(|result| result.expires <= Clock::wall_millis());
    status
}
