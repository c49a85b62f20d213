//! Creating and deleting pipelines.

use std::time::Duration;

use aether_mesh::Clock;
use aether_queue::{
    Broker, Rule,
    streams::{Retention, Start, StreamConfig, StreamStatus, patterns_overlap},
};
use tokio::time::timeout;

use super::{
    catalog::{self, Catalog, Listing, PartId, found},
    pipeline::{Output, Pipeline, SignedPipeline},
    proto::{Part, Position, Record},
};
use crate::{
    error::{Error, require},
    ids::{JobId, encode},
    job::millis,
    leases,
};

const MAX_PIPELINES: usize = 256;
/// The size at which a stream that is created here drops its oldest messages.
const MAX_STREAM_BYTES: u64 = 1 << 30;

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
    let source = open_source(broker, &pipeline.from).await?;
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

fn bounded_stream(broker: &Broker, subjects: &[String]) -> Result<StreamConfig, Error> {
    let mut config = StreamConfig::new(subjects);
    config.max_bytes = Some((broker.status()?.quota / 8).clamp(1, MAX_STREAM_BYTES));
    Ok(config)
}

/// Finds the stream that stores some subjects, or creates it.
async fn open_source(broker: &Broker, from: &str) -> Result<StreamStatus, Error> {
    let mut streams: Vec<_> = broker.streams().await?.into_iter().map(|(one, _)| one).collect();
    streams.retain(|one| one.config.subjects.iter().any(|stored| patterns_overlap(stored, from)));
    require(streams.len() < 2, || {
        let [one, other] = [&streams[0].name, &streams[1].name];
        format!("--from {from} matches the streams {one} and {other}: narrow it to one")
    })?;
    let Some(stream) = streams.pop() else {
        // Such a stream would store the replies and requests of NATS clients.
        require(!from.starts_with(['*', '>', '$', '_']), || {
            format!("no stream stores {from}: create one, or start --from with a plain word")
        })?;
        let name = from.replace('*', "ANY").replace('>', "ALL").replace(['.', '/', '\\'], "_");
        let config = bounded_stream(broker, &[from.to_owned()])?;
        return Ok(broker.create_stream(&format!("EVENTS_{name}"), config).await?.status().await?);
    };
    require(stream.config.retention == Retention::Limits, || {
        format!(
            "stream {} keeps messages only for its consumers, so the pipeline would miss some: use \
             a stream with the retention \"limits\"",
            stream.name
        )
    })?;
    Ok(stream)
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
