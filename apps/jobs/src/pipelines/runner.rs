//! Carries out the actions of one part, on the member that holds its lease.

use std::time::Duration;

use aether_mesh::Clock;
use aether_queue::{
    Broker,
    streams::{Message, Stream},
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    catalog::{self, PartId},
    chain,
    mapper::Mapper,
    marks::Marks,
    pipeline::{Output, Pipeline},
    proto::{Action, Limits, Now, Page, Part, Position, SourceMessage, Stage},
    publisher::Publisher,
};
use crate::{config::Config, error::Error, journal::Journal, leases::RETRY};

/// How long a part that has caught up lets messages gather.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How often a part with open windows looks at the pipelines that feed it.
const CHAIN_INTERVAL_MS: i64 = 500;
const MAX_PAGE: usize = 16_384;
const MAP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a task waits for its pipeline to be listed, which is the last step of creating one.
const CREATION_TIMEOUT: Duration = Duration::from_secs(600);

/// Why a part needn't run again.
#[derive(Debug)]
pub(super) enum End {
    /// The pipeline's creation was interrupted.
    Abandoned,
    Stopped(String),
}

/// Runs a part until it ends or fails. It outlasts elections, and its predecessor's last writes.
pub(super) async fn run(broker: &Broker, config: &Config, id: PartId) -> Result<End, Error> {
    loop {
        match attempt(broker, config, id).await {
            Err(Error::Unavailable(_) | Error::Conflict(_)) => sleep(RETRY).await,
            outcome => return outcome,
        }
    }
}

async fn attempt(broker: &Broker, config: &Config, id: PartId) -> Result<End, Error> {
    let Ok(source) = timeout(CREATION_TIMEOUT, source_once_listed(broker, id)).await else {
        id.journal(broker).purge(u64::MAX).await?;
        catalog::settings_journal(broker, id.pipeline).purge(u64::MAX).await?;
        return Ok(End::Abandoned);
    };
    let source = source?;
    let pipeline = verified_settings(broker, config, id).await?;
    let mut journal = id.journal(broker);
    let mut records = Vec::new();
    let collect = |record| {
        records.push(record);
        Ok(())
    };
    journal.catch_up(collect).await?;
    let results = Publisher::new(broker, &pipeline, id, Output::Results);
    let rejected = Publisher::new(broker, &pipeline, id, Output::Rejected);
    let marks = Marks::new(broker, &pipeline, id.number);
    let from = pipeline.from.clone();
    let engine = config.engine.clone();
    let recover = move || {
        let part = Part::recover(&pipeline, id.number, Limits::DEFAULT, records)?;
        Ok(Box::new(Work { part, mapper: Mapper::new(engine, &pipeline)? }))
    };
    let work = blocking(recover).await?;
    let runner = Runner {
        broker: broker.clone(),
        from,
        marks,
        chain_seen: None,
        source: broker.stream(&source),
        local_source: broker.with_stale_reads().stream(&source),
        journal,
        results,
        rejected,
        clock: Clock::start(),
        last_seen: u64::MAX,
    };
    runner.run(work).await
}

async fn source_once_listed(broker: &Broker, id: PartId) -> Result<String, Error> {
    loop {
        let mut listings = catalog::read(broker).await?.into_values();
        match listings.find(|listing| listing.id == id.pipeline) {
            Some(listing) => return Ok(listing.source),
            None => sleep(BATCH_INTERVAL).await,
        }
    }
}

/// Returns the settings, if a key that this node allows has signed them for this pipeline.
async fn verified_settings(
    broker: &Broker,
    config: &Config,
    id: PartId,
) -> Result<Pipeline, Error> {
    let signed = catalog::settings(broker, id.pipeline).await?;
    let (signed_id, pipeline) = signed.open()?;
    config.allowed.check(signed.key(), pipeline.has_commands())?;
    if signed_id != id.pipeline {
        return Err(Error::Forbidden(format!(
            "the signature is for another pipeline, {signed_id}"
        )));
    }
    Ok(pipeline)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let outcome = aether_task::spawn_blocking(work).await;
    outcome.map_err(|error| Error::Invalid(error.to_string()))?
}

/// What moves to a blocking thread for each computation.
struct Work {
    part: Part,
    mapper: Mapper,
}

struct Runner {
    broker: Broker,
    /// The subjects that the pipeline reads.
    from: String,
    marks: Marks,
    /// When the chain was last read.
    chain_seen: Option<i64>,
    source: Stream,
    local_source: Stream,
    journal: Journal,
    results: Publisher,
    rejected: Publisher,
    clock: Clock,
    /// The source's last sequence number at the latest read.
    last_seen: u64,
}

impl Runner {
    async fn run(mut self, mut work: Box<Work>) -> Result<End, Error> {
        let mut entry_start = 0;
        loop {
            let action;
            (action, work) = blocking(move || Ok((work.part.next_action(), work))).await?;
            match action {
                Action::Append(record) => {
                    self.journal.append(&record).await?;
                    if record.is_first {
                        entry_start = self.journal.position;
                    }
                }
                Action::Remember(mark) => self.marks.add(mark).await?,
                Action::Purge => self.journal.purge(entry_start).await?,
                Action::Publish(outbox) => match outbox.output {
                    Output::Results => self.results.publish(&outbox).await?,
                    Output::Rejected => self.rejected.publish(&outbox).await?,
                },
                Action::Read => work = self.read(work).await?,
                Action::Stop(reason) => return Ok(End::Stopped(reason)),
            }
        }
    }

    async fn read(&mut self, mut work: Box<Work>) -> Result<Box<Work>, Error> {
        if work.part.position().sequence > self.last_seen {
            sleep(BATCH_INTERVAL).await;
        }
        let running = (self.clock.now().as_micros() / 1000).cast_signed();
        let now = Now { wall: Clock::wall_millis().cast_signed(), running };
        let must_be_current = work.part.clock_watermark(now).is_some();
        let chain = self.chain(work.part.has_open_windows(), now).await?;
        let page = Page { chain, ..self.page(work.part.position(), must_be_current).await? };
        self.last_seen = page.last;
        let batch =
            format!("the batch from message {} of {}", page.from.sequence, self.source.name());
        let cancel = CancellationToken::new();
        let _kills_command = cancel.clone().drop_guard();
        let step = blocking(move || {
            work.part.read(page, now, &mut |input| work.mapper.run(input, &cancel))?;
            Ok(work)
        });
        let outcome = timeout(MAP_TIMEOUT, step).await.unwrap_or_else(|_| {
            Err(Error::Invalid("the map took over a minute: it must end with its input".into()))
        });
        outcome.map_err(|error| Error::Invalid(format!("{batch} failed: {error}")))
    }

    /// Reads the chain at the start, and now and then while windows wait for it.
    async fn chain(&mut self, is_waiting: bool, now: Now) -> Result<Option<Vec<Stage>>, Error> {
        let is_due = |seen| is_waiting && now.running >= seen + CHAIN_INTERVAL_MS;
        if !self.chain_seen.is_none_or(is_due) {
            return Ok(None);
        }
        self.chain_seen = Some(now.running);
        chain::read(&self.broker, self.source.name(), &self.from).await.map(Some)
    }

    async fn page(&mut self, position: Position, must_be_current: bool) -> Result<Page, Error> {
        let status =
            if must_be_current { &self.source } else { &self.local_source }.status().await?;
        let from = position.within(status.created, status.first);
        let mut messages = Vec::new();
        if from.sequence <= status.last {
            messages = self.local_source.messages(">", from.sequence, MAX_PAGE).await?;
            if self.local_source.status().await?.created != status.created {
                return Err(Error::Conflict("the source's stream was replaced".into()));
            }
        }
        let convert = |Message { sequence, time, subject, payload, .. }| SourceMessage {
            sequence,
            time: time.cast_signed(),
            subject,
            payload,
            table: None,
        };
        let marks = if messages.is_empty() { Vec::new() } else { self.marks.read().await? };
        let messages = messages.into_iter().map(convert).collect();
        Ok(Page { from, last: status.last, messages, marks, chain: None })
    }
}
