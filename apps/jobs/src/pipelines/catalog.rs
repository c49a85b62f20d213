//! What the broker stores of pipelines.
//!
//! | journal | content |
//! |---|---|
//! | `pipelines` | one record that lists all: a pipeline exists while it is listed |
//! | `pipeline.ID.signed` | the signed settings |
//! | `pipeline.ID.PART` | a part's snapshot and steps |
//! | `marks.HASH.PART` | where pauses closed windows, for all pipelines with these settings |
//!
//! Each part also has a task, in a queue that only members that may run it lease from.

use std::collections::BTreeMap;

use aether_queue::Broker;
use minicbor::{Decode, Encode};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    proto::{Progress, Record},
    signed::SignedPipeline,
};
use crate::{
    error::Error,
    ids::{JobId, Key, encode},
    journal::Journal,
    program::Map,
};

const CATALOG: &str = "pipelines";

#[derive(Clone, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct Listing {
    #[n(0)] pub(super) id: JobId,
    /// The name of the source's stream.
    #[n(1)] pub(super) source: String,
    /// The id of each part's task.
    #[n(2)] pub(super) tasks: Vec<u64>,
}

/// The pipelines by name.
pub(super) type Catalog = BTreeMap<String, Listing>;

pub(super) async fn read(broker: &Broker) -> Result<Catalog, Error> {
    Ok(Journal::new(broker, CATALOG).last().await?.unwrap_or_default())
}

pub(super) async fn find(broker: &Broker, name: &str) -> Result<Listing, Error> {
    read(broker).await?.remove(name).ok_or_else(|| {
        Error::NotFound(format!("pipeline {name:?} not found: see `aether pipeline list`"))
    })
}

/// Changes the catalog atomically.
pub(super) async fn edit(
    broker: &Broker,
    change: impl Fn(&mut Catalog) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut journal = Journal::new(broker, CATALOG);
    loop {
        let mut catalog = journal.last().await?.unwrap_or_default();
        change(&mut catalog)?;
        match journal.replace(&catalog, None).await {
            Err(Error::Conflict(_)) => {}
            outcome => return outcome,
        }
    }
}

pub(super) fn settings_journal(broker: &Broker, id: JobId) -> Journal {
    Journal::new(broker, &format!("pipeline.{id}.signed"))
}

pub(super) async fn settings(broker: &Broker, id: JobId) -> Result<SignedPipeline, Error> {
    let signed = settings_journal(broker, id).last().await?;
    signed.ok_or_else(|| Error::NotFound("the pipeline has just been deleted".into()))
}

/// Names a part. It is the payload of the part's task.
#[derive(Clone, Copy, Debug, Encode, Decode)]
#[rustfmt::skip]
pub(super) struct PartId {
    #[n(0)] pub(super) pipeline: JobId,
    #[n(1)] pub(super) number: u32,
}

impl PartId {
    pub(super) fn journal(self, broker: &Broker) -> Journal {
        Journal::new(broker, &format!("pipeline.{}.{}", self.pipeline, self.number))
    }

    pub(super) async fn progress(self, broker: &Broker) -> Result<Progress, Error> {
        let last = self.journal(broker).last::<Record>().await?;
        Ok(last.map(|record| record.progress).unwrap_or_default())
    }
}

/// Returns the queue for a key's pipelines with this kind of map.
pub(super) fn queue(key: Key, map: Option<&Map>) -> String {
    match map {
        None => format!("pipelines.{key}"),
        Some(Map::Function(function)) => {
            format!("pipelines.{key}.{:x}", xxh3_64(&encode(function)))
        }
        Some(_) => format!("pipelines.{key}.commands"),
    }
}

/// Returns the start of the error in a part's task. A full broker still stores that error, and it
/// is out of date once the part has taken another step.
pub(super) fn failure_prefix(progress: &Progress) -> String {
    format!("after step {}: ", progress.steps)
}

/// Turns "not found" into `None`.
pub(super) fn found<T>(outcome: Result<T, impl Into<Error>>) -> Result<Option<T>, Error> {
    match outcome.map_err(Into::into) {
        Err(Error::NotFound(_)) => Ok(None),
        outcome => outcome.map(Some),
    }
}
