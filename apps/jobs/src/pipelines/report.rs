//! Reads a pipeline's status from its tasks and journals.

use aether_mesh::PeerId;
use aether_queue::{
    Broker,
    tasks::{Task, TaskState},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{
    catalog::{self, Listing, PartId, found},
    pipeline::Pipeline,
    proto::{BEFORE_ALL, Progress},
    sources::stores_all,
    status::{PartState, PartStatus, PipelineStatus, Warning},
};
use crate::{error::Error, ids::Key, program::Map};

pub(super) async fn list(broker: &Broker) -> Result<Vec<PipelineStatus>, Error> {
    let listings = stream::iter(catalog::read(broker).await?.into_values());
    let all = listings.then(|listing| async { found(status(broker, listing).await) });
    Ok(all.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
}

/// Reads this member's copy, which is at least as new as the listing.
pub(super) async fn status(broker: &Broker, listing: Listing) -> Result<PipelineStatus, Error> {
    let local = broker.with_reserved_names().with_stale_reads();
    let signed = catalog::settings(&local, listing.id).await?;
    let (_, pipeline) = signed.open()?;
    let source = found(local.stream(&listing.source).status().await)?;
    let narrow = source.as_ref().filter(|source| !stores_all(source, &pipeline.from));
    let narrow = narrow.map(|source| Warning::NarrowSource(source.config.subjects.clone()));
    let mut parts = Vec::new();
    for (number, task) in (0..).zip(listing.tasks) {
        let task = found(local.tasks().get(task).await)?;
        let progress = PartId { pipeline: listing.id, number }.progress(&local).await?;
        let (state, reason) = state(task.as_ref(), &progress, &pipeline, signed.key());
        let holder = task.filter(|task| task.state == TaskState::Leased);
        let node = holder.and_then(|task| task.worker?.parse::<PeerId>().ok()).map(Into::into);
        let Progress { position, counts, watermark, memory, .. } = progress;
        let lag = source.as_ref().map_or(0, |source| {
            (source.last + 1).saturating_sub(position.within(source.created, source.first).sequence)
        });
        let watermark = watermark.filter(|watermark| *watermark > BEFORE_ALL);
        let warning = narrow.clone().or_else(|| progress.warning(&pipeline));
        parts.push(PartStatus { state, reason, warning, node, counts, lag, watermark, memory });
    }
    // It is enough that the subjects of one part have what the pipeline looks for.
    let is_sound =
        |part: &PartStatus| matches!(part.warning, None | Some(Warning::CountsTotals(_)));
    if parts.iter().any(|part| part.counts.counted > 0 && is_sound(part)) {
        for part in &mut parts {
            part.warning.take_if(|warning| {
                !matches!(warning, Warning::RejectsAll(_) | Warning::CountsTotals(_))
            });
        }
    }
    Ok(PipelineStatus { pipeline, key: signed.key(), source: listing.source, parts })
}

fn state(
    task: Option<&Task>,
    progress: &Progress,
    pipeline: &Pipeline,
    key: Key,
) -> (PartState, Option<String>) {
    let Some(task) = task else {
        return (PartState::Stopped, Some("its deletion is unfinished: delete it again".into()));
    };
    let prefix = catalog::failure_prefix(progress);
    let failure = task.error.as_ref().and_then(|error| error.strip_prefix(&prefix));
    let failure = failure.map(str::to_owned);
    if task.state.is_final() {
        return (PartState::Stopped, failure.or_else(|| task.error.clone()));
    } else if failure.is_some() {
        return (PartState::Failing, failure);
    } else if task.state == TaskState::Leased {
        return (PartState::Running, None);
    }
    let needs = match &pipeline.map {
        None => format!("--allow-jobs {key}"),
        Some(Map::Function(function)) => format!("the function {function} and the key {key}"),
        Some(_) => format!("--allow-commands {key}"),
    };
    (PartState::Waiting, Some(format!("waiting for a member of the broker with {needs}")))
}
