//! Waiting for a job, and delivering its result.

use std::time::Duration;

use aether_jobs::JobId;
use aether_node_api::{
    client::Client,
    jobs::{Job, JobHeading, JobLogEntry},
};
use aether_node_frame::{system::Signals, terminal::output};
use anyhow::{Context as _, bail, ensure};
use tokio::time::sleep;

use super::{
    destination::Destination,
    download::{Source, download},
    link::Link,
    progress::now,
    show, unless_signalled,
};
use crate::jobs::cli::OutArgs;

/// The bounds of the time between two looks at a job. Within them it is a fiftieth of the time so
/// far, so that a short job's end is noticed soon and a long job costs the broker little.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
#[error("job {id} failed: {}", show::entry(.entry))]
pub(super) struct Failed {
    id: JobId,
    pub(super) entry: JobLogEntry,
}

/// `aether job result`.
pub(super) async fn result(link: &Link<'_>, id: JobId, out: &OutArgs) -> anyhow::Result<()> {
    let destination = Destination::new(out, link.common.output)?;
    let signals = &mut Signals::catch()?;
    let (job, size) = unless_signalled(signals, &goes_on(id), until_succeeded(link, id)).await?;
    let heading = job.result.as_ref().map(|result| result.heading.clone()).unwrap_or_default();
    deliver(link, signals, &job, size, &heading, &destination).await
}

pub(super) fn goes_on(id: JobId) -> String {
    format!("job {id} goes on; see `aether job result {id}` and `aether job cancel {id}`")
}

/// Shows a job's progress until it succeeds or `is_enough` holds. Fails if the job does.
pub(super) async fn until(
    link: &Link<'_>,
    id: JobId,
    is_enough: fn(&Job) -> bool,
) -> anyhow::Result<Job> {
    let done = |job: &Job| job.phases.iter().map(|phase| phase.done).sum::<u32>();
    let look = async |node: &Client| node.job(id, Duration::ZERO).await;
    let mut job = link.call(look).await?;
    let started = now();
    let mut changed = started;
    while !job.has_ended() && !is_enough(&job) {
        link.progress.job(&job, changed.elapsed());
        let done_before = done(&job);
        sleep((started.elapsed() / 50).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        job = link.call(look).await.with_context(|| {
            format!("lost sight of job {id} (try `aether job result {id}` on any node)")
        })?;
        if done(&job) != done_before {
            changed = now();
        }
    }
    link.progress.clear();
    if let Some(entry) = job.failure {
        bail!(Failed { id, entry });
    }
    ensure!(!job.has_ended() || job.state == "succeeded", "job {id} was {}", job.state);
    Ok(job)
}

/// Returns a job that has succeeded, and the size of its result.
pub(super) async fn until_succeeded(link: &Link<'_>, id: JobId) -> anyhow::Result<(Job, u64)> {
    let job = until(link, id, |_| false).await?;
    let gone = || format!("the result of job {id} has expired or was deleted: run the job again");
    let size = job.result.as_ref().with_context(gone)?.bytes;
    Ok((job, size))
}

/// Writes a job's result, and then says what the reader should know about it.
pub(super) async fn deliver(
    link: &Link<'_>,
    signals: &mut Signals,
    job: &Job,
    size: u64,
    heading: &JobHeading,
    destination: &Destination,
) -> anyhow::Result<()> {
    let id = job.id.parse()?;
    let whole = async |sink| download(link, Source::Result(id), size, sink).await;
    let part = async |part, sink| download(link, Source::Part(id, part), 0, sink).await;
    let parts = job.result.as_ref().map_or(0, |result| result.parts);
    let incomplete = format!("the output is incomplete (`aether job result {id}` repeats it)");
    let writing =
        async { destination.write(heading, whole, parts, part).await.context(incomplete.clone()) };
    let written = unless_signalled(signals, &incomplete, Box::pin(writing)).await;
    // Whoever reads only the first lines needs the caveats too.
    output::note(&show::summary(job));
    written
}
