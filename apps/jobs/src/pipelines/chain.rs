//! Reads the state of the pipelines that another one's events come through.

use aether_queue::{Broker, streams::patterns_overlap};

use super::{
    catalog::{self, Listing, PartId, found},
    pipeline::{Output, Pipeline, STREAM_PREFIX},
    proto::{Record, Stage, StagePart},
};
use crate::error::Error;

/// Returns the pipeline whose results are the subjects `from` of a stream, the one that it reads
/// in turn, and so on. All is at least as new as this call.
pub(super) async fn read(broker: &Broker, stream: &str, from: &str) -> Result<Vec<Stage>, Error> {
    if !stream.starts_with(STREAM_PREFIX) {
        return Ok(Vec::new());
    }
    let mut catalog = catalog::read(broker).await?;
    // Removing them ends a circle.
    let mut writer = |stream: &str| catalog.remove(stream.strip_prefix(STREAM_PREFIX)?);
    let local = broker.with_stale_reads();
    let mut links: Vec<(Listing, Pipeline)> = Vec::new();
    let mut next = writer(stream);
    while let Some(listing) = next {
        let (_, pipeline) = catalog::settings(&local, listing.id).await?.open()?;
        let from = links.last().map_or(from, |(_, reader)| &reader.from);
        if !patterns_overlap(from, &pipeline.subjects(Output::Results)) {
            break;
        }
        next = writer(&listing.source);
        links.push((listing, pipeline));
    }
    let mut chain = Vec::new();
    for (listing, pipeline) in links.into_iter().rev() {
        let mut parts = Vec::new();
        for number in 0..pipeline.parts {
            parts.push(part(&local, &listing, &pipeline, number).await?);
        }
        chain.insert(0, Stage { pipeline, parts });
    }
    Ok(chain)
}

async fn part(
    local: &Broker,
    listing: &Listing,
    pipeline: &Pipeline,
    number: u32,
) -> Result<StagePart, Error> {
    let record = PartId { pipeline: listing.id, number }.journal(local).last::<Record>().await?;
    let progress = record.as_ref().map(|record| record.progress).unwrap_or_default();
    let source = local.stream(&listing.source);
    let mut unread = None;
    if let Some(status) = found(source.status().await)? {
        let next = progress.position.within(status.created, status.first).sequence;
        unread = source.messages(">", next, 1).await?.pop();
    }
    let results = local.stream(&pipeline.stream());
    let last = found(results.last(&pipeline.subject(Output::Results, number)).await)?.flatten();
    Ok(StagePart {
        progress,
        is_settled: record.is_some_and(|record| record.is_settled()),
        unread: unread.map(|message| message.time.cast_signed()),
        last_result: last.map_or(0, |message| message.sequence),
    })
}
