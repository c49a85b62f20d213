//! `aether job run --here`: the workers' engine in this process.

use std::{pin::pin, sync::Arc};

use aether_jobs::{
    Job,
    engine::{self, Output, Task},
};
use aether_node_api::jobs::JobHeading;
use aether_node_frame::{
    system::Signals,
    terminal::{exit::Signalled, output},
};
use anyhow::anyhow;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{
    blocking,
    destination::{Destination, Sink},
    input::{LocalFiles, temporary_folder},
    link::Link,
    progress::Progress,
    show, unless_signalled,
};
use crate::jobs::config::JobsSettings;

pub(super) async fn run(
    link: &Link<'_>,
    signals: &mut Signals,
    job: Job,
    local: LocalFiles,
    destination: &Destination,
) -> anyhow::Result<()> {
    #[cfg(unix)]
    aether_node_frame::system::raise_file_limit();
    let settings = link.common.settings()?;
    let mut config = settings.section::<JobsSettings>()?.to_config(&settings)?;
    let scratch = temporary_folder()?;
    config.engine.scratch = scratch.path().to_owned();
    let Job { program, timeout, .. } = job;
    let heading = program.heading().into();
    let cancel = CancellationToken::new();
    let cancelled = cancel.clone();
    let bars = link.progress.clone();
    let mut running = pin!(blocking(move || {
        let task = Task::new(&program, &local.with, &cancelled);
        let outcome = config.engine.run(&task, &local.input, config.slots, &|now| draw(&bars, now));
        bars.clear();
        outcome.map_err(show::task_error)
    }));
    let stop = tokio::select! {
        outcome = &mut running => {
            let result = Arc::new(outcome?);
            result.stderr.lines().for_each(|line| output::note(&output::sanitize(line)));
            let writing = write(&result, &heading, destination);
            let written = unless_signalled(signals, "the output is incomplete", writing).await;
            show::skipped(&result.counters).iter().for_each(|line| output::note(line));
            result.notes.iter().for_each(|line| output::note(&output::sanitize(line)));
            return written;
        }
        _ = signals.next() => Signalled("cancelled the job".to_owned()).into(),
        () = sleep(timeout) => anyhow!("the job took longer than {timeout:?}: raise --timeout"),
    };
    // Let the engine stop its commands, before their folders are deleted.
    cancel.cancel();
    let _ = running.await;
    Err(stop)
}

fn draw(bars: &Progress, now: engine::Progress) {
    bars.phase("map", now.maps_done, now.maps, 0);
    if now.reduces > 0 {
        bars.phase("reduce", now.reduces_done, now.reduces, 0);
    }
}

async fn write(
    result: &Arc<Output>,
    heading: &JobHeading,
    destination: &Destination,
) -> anyhow::Result<()> {
    let whole = async |mut sink: Sink| {
        let result = Arc::clone(result);
        blocking(move || Ok(result.write_to(&mut sink)?)).await
    };
    let part = async |part: u32, mut sink: Sink| {
        let result = Arc::clone(result);
        blocking(move || Ok(result.write_part(part as usize, &mut sink)?)).await
    };
    destination.write(heading, whole, result.parts() as u32, part).await
}
