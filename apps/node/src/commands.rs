//! Implementations of the commands.

pub(crate) mod api;
mod backup;
pub(crate) mod blob;
pub(crate) mod cdn;
pub(crate) mod config;
mod csv_writer;
pub(crate) mod doc;
pub(crate) mod doctor;
pub(crate) mod group;
pub(crate) mod key;
pub(crate) mod kv;
pub(crate) mod ledger;
pub(crate) mod map;
pub(crate) mod mesh;
pub(crate) mod pmap;
pub(crate) mod queue;
pub(crate) mod repair;
pub(crate) mod run;
pub(crate) mod service;
pub(crate) mod space;
pub(crate) mod status;
pub(crate) mod topic;
mod voters;

use std::time::Duration;

use anyhow::Context as _;

use crate::{
    cli::{Common, Interrupted, NoNode, Remote, TimedOut},
    client::{ApiFile, Client, ClientError, ClientOptions},
};

/// Runs a command until it completes or the user presses Ctrl-C.
///
/// Ctrl-C counts as success if the command `only_watches`. Any other command may or may not have
/// taken effect, so it fails: a script must not continue as if it had succeeded.
pub(crate) async fn until_stopped(
    only_watches: bool,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        // Poll the signal first, so that its handler is installed before the work starts.
        biased;
        _ = tokio::signal::ctrl_c() => if only_watches { Ok(()) } else { Err(Interrupted.into()) },
        result = work => result,
    }
}

/// Runs a watch for at most `timeout`. Timing out is an error, described by `missing`, only if the
/// watch waits for a `count` of events.
async fn watch_for(
    timeout: Option<Duration>,
    count: Option<u64>,
    missing: &str,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let Some(timeout) = timeout else { return work.await };
    match tokio::time::timeout(timeout, work).await {
        Ok(result) => result,
        Err(_) if count.is_none() => Ok(()),
        Err(_) => Err(TimedOut(format!("{missing} within {timeout:?}")).into()),
    }
}

/// A client for a running node, with context for the error if the node is unreachable.
pub(crate) struct Connected {
    pub(crate) client: Client,
    /// How the URL was found.
    url_source: String,
}

impl Connected {
    /// Creates a client for the node given by `--api`, `AETHER_API` or the data folder.
    pub(crate) fn new(common: &Common, remote: &Remote) -> anyhow::Result<Self> {
        if let Some(url) = &remote.api {
            return Ok(Self {
                client: Client::with(url, &remote.apply_to(ClientOptions::default()))?,
                url_source: "as --api or AETHER_API says".into(),
            });
        }
        let data = common.settings()?.settings.data;
        let path = ApiFile::path(&data);
        let file =
            ApiFile::read(&data).with_context(|| format!("can't read {}", path.display()))?;
        let Some(file) = file else {
            let message = format!(
                "no node runs on {}; start it with `aether run`, or point to another with --data \
                 or --api",
                data.display()
            );
            return Err(NoNode(message).into());
        };
        let url_source = format!("where process {} ran, by {}", file.pid, path.display());
        Ok(Self { client: Client::with(&file.api, &remote.apply_to(file.options()))?, url_source })
    }

    /// Adds advice to the error if the node is unreachable.
    pub(crate) fn explain<T>(&self, result: Result<T, ClientError>) -> anyhow::Result<T> {
        result.map_err(|error| match error {
            ClientError::Unreachable { .. } => NoNode(format!(
                "no node answers at {}, {}; start it with `aether run`",
                self.client.url(),
                self.url_source
            ))
            .into(),
            error => error.into(),
        })
    }
}
