//! Finding the stream that has all of a pipeline's events, and checking what they are.

use aether_queue::{
    Broker,
    streams::{Retention, StreamConfig, StreamStatus, patterns_overlap},
};

use super::{
    chain,
    pipeline::{Pipeline, SUBJECT_FIELD},
    proto::leader,
    rollup,
    window::Window,
};
use crate::error::{Error, require};

/// The start of the name of a stream that is created as a source.
const PREFIX: &str = "EVENTS_";
/// The size at which a stream that is created here drops its oldest messages.
const MAX_STREAM_BYTES: u64 = 1 << 30;

pub(super) fn bounded_stream(broker: &Broker, subjects: &[String]) -> Result<StreamConfig, Error> {
    let mut config = StreamConfig::new(subjects);
    config.max_bytes = Some((broker.status()?.quota / 8).clamp(1, MAX_STREAM_BYTES));
    Ok(config)
}

/// Whether each subject that matches `narrow` also matches `wide`.
pub(super) fn covers(wide: &str, narrow: &str) -> bool {
    let mut narrow = narrow.split('.');
    for token in wide.split('.') {
        match (token, narrow.next()) {
            (">", Some(_)) => return true,
            (_, None | Some(">")) => return false,
            (token, Some(other)) if token != "*" && token != other => return false,
            _ => {}
        }
    }
    narrow.next().is_none()
}

pub(super) fn stores_all(stream: &StreamStatus, from: &str) -> bool {
    stream.config.subjects.iter().any(|stored| covers(stored, from))
}

/// Whether a stream of these subjects would spare the replies and requests of NATS clients.
fn is_storable(from: &str) -> bool {
    !from.starts_with(['*', '>', '$', '_'])
}

/// Finds the stream that stores some subjects, widens it, or creates it.
pub(super) async fn open(broker: &Broker, from: &str) -> Result<StreamStatus, Error> {
    let mut streams: Vec<_> = broker.streams().await?.into_iter().map(|(one, _)| one).collect();
    streams.retain(|one| one.config.subjects.iter().any(|stored| patterns_overlap(stored, from)));
    require(streams.len() < 2, || {
        let [one, other] = [&streams[0].name, &streams[1].name];
        format!("--from {from} matches the streams {one} and {other}: narrow it to one")
    })?;
    let Some(stream) = streams.pop() else {
        require(is_storable(from), || {
            format!("no stream stores {from}: create one, or start --from with a plain word")
        })?;
        let name = from.replace('*', "ANY").replace('>', "ALL").replace(['.', '/', '\\'], "_");
        let config = bounded_stream(broker, &[from.to_owned()])?;
        return Ok(broker
            .create_stream(&format!("{PREFIX}{name}"), config)
            .await?
            .status()
            .await?);
    };
    require(stream.config.retention == Retention::Limits, || {
        format!(
            "stream {} keeps messages only for its consumers, so the pipeline would miss some: use \
             a stream with the retention \"limits\"",
            stream.name
        )
    })?;
    if !stores_all(&stream, from) {
        widen(broker, &stream, from).await?;
    }
    Ok(stream)
}

/// Widens a stream that a pipeline has created. Any other has an owner who relies on its subjects.
async fn widen(broker: &Broker, stream: &StreamStatus, from: &str) -> Result<(), Error> {
    let mut config = stream.config.clone();
    config.subjects.retain(|stored| !covers(from, stored));
    let is_apart = !config.subjects.iter().any(|stored| patterns_overlap(stored, from));
    require(stream.name.starts_with(PREFIX) && is_storable(from) && is_apart, || {
        format!(
            "stream {} stores only {}, so the pipeline would miss the rest of {from}: narrow \
             --from, or widen the stream's subjects with a NATS client",
            stream.name,
            stream.config.subjects.join(" and "),
        )
    })?;
    config.subjects.push(from.to_owned());
    Ok(broker.stream(&stream.name).update(config).await?)
}

/// Checks a new pipeline against the windows that it reads, if its source has another's results.
pub(super) async fn check(broker: &Broker, stream: &str, reader: &Pipeline) -> Result<(), Error> {
    let chain = chain::read(broker, stream, &reader.from).await?;
    if let Some(first) = leader(reader, &chain).map(|at| &chain[at].pipeline)
        && let Some(Window::Session(gap)) = first.window
    {
        require(reader.time.as_deref() == Some("end") || reader.delay > gap, || {
            format!(
                "the sessions of {} are published when they end, so they would be late by their \
                 start: pass --time end, or a --delay as long as the longest session",
                first.name
            )
        })?;
    }
    // A map may change the times.
    if let Some(at) = leader(reader, &chain)
        && reader.map.is_none()
        && chain[..at].iter().all(|stage| stage.pipeline.map.is_none())
    {
        rollup::check(&chain[at].pipeline, reader)?;
    }
    let Some(writer) = chain.first().map(|stage| &stage.pipeline) else { return Ok(()) };
    if writer.window.is_none() || reader.map.is_some() {
        return Ok(());
    }
    let names = writer.result_names();
    for field in reader.fields().filter(|field| ![SUBJECT_FIELD, "@error"].contains(&&***field)) {
        let has_field = |name: &String| field == name || field.starts_with(&format!("{name}."));
        require(names.iter().any(has_field), || {
            let names = names.join(", ");
            format!("the results of {} have no field {field:?}: use one of {names}", writer.name)
        })?;
    }
    Ok(())
}
