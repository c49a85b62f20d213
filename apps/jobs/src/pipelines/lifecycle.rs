//! Creating and deleting pipelines.
//!
//! A signature creates a pipeline once, at one node. Nobody can use the signature to bring back a
//! deleted pipeline.

use std::time::Duration;

use aether_mesh::Clock;
use aether_queue::{
    Broker, Rule,
    streams::{Start, StreamStatus},
};
use tokio::time::timeout;

use super::{
    catalog::{self, Catalog, Listing, PartId, found},
    pipeline::{Output, Pipeline},
    proto::{Part, Position, Record},
    signed::SignedPipeline,
    sources::{self, bounded_stream},
};
use crate::{
    error::{Error, require},
    ids::{JobId, encode},
    job::millis,
    leases,
};

const MAX_PIPELINES: usize = 256;

fn check_room(catalog: &Catalog, name: &str) -> Result<(), Error> {
    if catalog.contains_key(name) {
        return Err(Error::Conflict(format!(
            "pipeline {name} already exists: delete it, or choose another name"
        )));
    }
    require(catalog.len() < MAX_PIPELINES, || {
        format!("too many pipelines: the limit is {MAX_PIPELINES}")
    })
}

/// Creates a pipeline whose signature and settings have been checked.
pub(super) async fn create(
    broker: &Broker,
    signed: &SignedPipeline,
    (id, pipeline): (JobId, &Pipeline),
    lease: Duration,
) -> Result<(), Error> {
    check_room(&catalog::read(broker).await?, &pipeline.name)?;
    let source = sources::open(broker, &pipeline.from).await?;
    sources::check(broker, &source.name, pipeline).await?;
    let first_record = Part::first_record(start(broker, &source, pipeline.since).await?);
    create_output(broker, pipeline).await?;
    // The tasks come first: if this node dies before the pipeline is listed, they clean up.
    let mut listing = Listing { id, source: source.name, tasks: Vec::new() };
    let queue = catalog::queue(signed.key(), pipeline.map.as_ref());
    for number in 0..pipeline.parts {
        let part = PartId { pipeline: id, number };
        let mut task = leases::task(&queue, encode(&part), lease);
        task.kind = Some(pipeline.name.clone());
        listing.tasks.push(broker.with_reserved_names().tasks().push(task).await?.id);
        part.journal(broker).append(&first_record).await?;
    }
    catalog::settings_journal(broker, id).append(signed).await?;
    let list = |catalog: &mut Catalog| {
        check_room(catalog, &pipeline.name)?;
        catalog.insert(pipeline.name.clone(), listing.clone());
        Ok(())
    };
    catalog::edit(broker, list).await
}

async fn start(
    broker: &Broker,
    source: &StreamStatus,
    since: Option<Duration>,
) -> Result<Position, Error> {
    let at = |sequence| Position { created: source.created, sequence, line: 0 };
    let Some(since) = since else { return Ok(at(source.first)) };
    let time = Clock::wall_millis().saturating_sub(millis(since));
    if since.is_zero() || source.last_time < Some(time) {
        return Ok(at(source.last + 1));
    }
    let mut reader = broker.stream(&source.name).read(Vec::new(), Start::Time(time)).await?;
    // The reader waits only if the messages since then have been removed.
    let messages = timeout(leases::RETRY, reader.next()).await.unwrap_or(Ok(Vec::new()))?;
    Ok(at(messages.first().map_or(source.last + 1, |message| message.sequence)))
}

async fn create_output(broker: &Broker, pipeline: &Pipeline) -> Result<(), Error> {
    let name = pipeline.stream();
    let subjects = [Output::Results, Output::Rejected].map(|output| pipeline.subjects(output));
    let mut config = bounded_stream(broker, &subjects)?;
    // Remembering ids takes room, and publishing doesn't rely on it.
    config.duplicate_window = Duration::from_millis(100);
    match broker.create_stream(&name, config).await {
        Err(aether_queue::Error::Stream(Rule::Overlap)) => Err(Error::Conflict(format!(
            "another stream already stores {}: choose another --to",
            subjects.join(" or ")
        ))),
        Err(aether_queue::Error::Exists(..)) => Err(Error::Conflict(format!(
            "stream {name} already exists: delete it, or choose another name for the pipeline"
        ))),
        outcome => Ok(outcome.map(drop)?),
    }
}

/// Deletes a pipeline. It stays listed until its data is gone, so that the call can be repeated.
pub(super) async fn delete(broker: &Broker, name: &str) -> Result<(), Error> {
    let Listing { id, tasks, .. } = catalog::find(broker, name).await?;
    let (_, pipeline) = catalog::settings(broker, id).await?.open()?;
    for (number, task) in (0..).zip(tasks) {
        found(broker.with_reserved_names().discard(task).await)?;
        // Once its last record is gone, the member that ran the part can't append another.
        let mut journal = PartId { pipeline: id, number }.journal(broker);
        while journal.last::<Record>().await?.is_some() {
            journal.purge(u64::MAX).await?;
        }
    }
    found(broker.stream(&pipeline.stream()).delete().await)?;
    let unlist = |catalog: &mut Catalog| {
        catalog.retain(|_, listing| listing.id != id);
        Ok(())
    };
    catalog::edit(broker, unlist).await?;
    catalog::settings_journal(broker, id).purge(u64::MAX).await
}
