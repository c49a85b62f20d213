//! `aether job`.

pub mod destination;
mod download;
mod follow;
mod here;
pub mod input;
mod link;
mod named;
mod progress;
pub mod repeat;
mod run;
pub(crate) mod show;
mod upload;

use std::time::Duration;

use aether_jobs::{Consent, Key};
use aether_node_frame::{
    system::Signals,
    terminal::{Common, Output, exit::Signalled, output, unchanged},
};
use anyhow::ensure;
use serde::Serialize;
use serde_json::json;

use self::link::Link;
use super::{
    cli::{Job, JobCommand},
    key::KeyFlag,
};

pub(crate) async fn job(common: &Common, args: Job) -> anyhow::Result<()> {
    let Job { remote, key, command } = args;
    let link = Link::new(common, &remote);
    let format = common.output;
    let status = async |id| link.call(async |node| node.job(id, Duration::ZERO).await).await;
    let consent = |id| anyhow::Ok(key.find()?.map(|key| Consent::new(id, &key)));
    match command {
        JobCommand::Key => print_key(format, &key),
        JobCommand::Run(args) => Box::pin(run::run(&link, &key, &args)).await,
        JobCommand::Result { id, out } => follow::result(&link, id, &out).await,
        JobCommand::List => {
            print(format, &link.call(async |node| node.jobs().await).await?[..], show::list)
        }
        JobCommand::Status { id } => print(format, &status(id).await?, show::status),
        JobCommand::Logs { id } => print(format, &status(id).await?.log[..], show::log),
        JobCommand::Cancel { id } => {
            let consent = consent(id)?;
            let had_ended = unchanged::look(status(id)).await.is_some_and(|job| job.has_ended());
            let job = link.call(async |node| node.cancel_job(id, consent.as_ref()).await).await?;
            ensure!(job.state == "cancelled", "job {id} has already {}", job.state);
            unchanged::note_if(had_ended, "the job was cancelled already");
            confirm(format, &job, &format!("cancelled job {id}"))
        }
        JobCommand::Delete { id } => {
            let consent = consent(id)?;
            let had_none = unchanged::look(status(id))
                .await
                .is_some_and(|job| job.has_ended() && job.result.is_none());
            let job = link.call(async |node| node.delete_job_result(id, consent.as_ref()).await);
            let job = job.await?;
            unchanged::note_if(had_none, "the job had no result");
            confirm(format, &job, &format!("job {id} ({}) has no result now", job.state))
        }
        JobCommand::Nodes => {
            let key = key.find()?.map(|key| Key::from(key.public()));
            let nodes = link.call(async |node| node.job_nodes().await).await?;
            print(format, &nodes[..], |nodes| show::nodes(nodes, key))
        }
        JobCommand::Forget { node: peer } => {
            link.call(async |node| node.forget_job_node(peer).await).await?;
            let done = format!("new jobs won't wait for {peer}, unless it comes back");
            confirm(format, &json!({ "node": peer.to_string() }), &done)
        }
    }
}

fn print<T: Serialize + ?Sized>(
    format: Output,
    value: &T,
    for_people: impl FnOnce(&T) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    match format {
        Output::Json => Ok(output::json(&value)?),
        Output::Table => for_people(value),
    }
}

fn confirm(format: Output, value: &impl Serialize, done: &str) -> anyhow::Result<()> {
    match format {
        Output::Json => output::json(value)?,
        Output::Table => output::note(done),
    }
    Ok(())
}

fn print_key(format: Output, flag: &KeyFlag) -> anyhow::Result<()> {
    let is_new = flag.find()?.is_none();
    let key = Key::from(flag.load_or_create()?.public()).to_string();
    let file = flag.path()?.display().to_string();
    if is_new {
        output::note(&format!(
            "created {file}; keep it secret like an ssh key, and start each node with \
             --allow-commands or --allow-jobs and this public key"
        ));
    }
    print(format, &json!({ "key": key, "file": file }), |_| Ok(output::line(&key)?))
}

/// Runs a step unless a signal arrives, in which case the error says the `consequence`.
async fn unless_signalled<T>(
    signals: &mut Signals,
    consequence: &str,
    step: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        outcome = step => outcome,
        _ = signals.next() => Err(Signalled(consequence.to_owned()).into()),
    }
}

/// Runs blocking work on another thread, so that signals are still noticed.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    aether_task::spawn_blocking(work).await?
}
