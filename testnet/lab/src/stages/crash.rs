//! A fault shared by several stages: a node is killed with SIGKILL midway, and restarted.

use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail};
use futures::future::try_join_all;
use tokio::sync::watch;

use crate::{api::Api, lab::Lab, progress::unless_stalled};

/// The time for which the node stays down.
const DOWNTIME: Duration = Duration::from_secs(1);

/// A writer's handle to its node, which may be the one that is killed.
pub(super) struct Writer {
    /// The index of the node to write through.
    pub(super) node: usize,
    /// The API client for the node's current process.
    pub(super) api: Api,
    restarted: Option<watch::Receiver<Option<Api>>>,
}

impl Writer {
    /// Handles a failed write. On the victim's first failure, waits for its restart so that the
    /// write can be retried. Any other failure fails the stage.
    pub(super) async fn on_error(&mut self, error: Error, what: &str) -> Result<()> {
        let Some(mut back) = self.restarted.take() else {
            return Err(error.context(format!("node{} did not accept {what}", self.node)));
        };
        let found = back.wait_for(Option::is_some).await.context("the node was not restarted")?;
        self.api = found.clone().context("no API client after the restart")?;
        Ok(())
    }
}

/// Runs a writer on each node. Kills and restarts one node once `done` reaches half of `all`.
pub(super) async fn run_writers<W: Future<Output = Result<()>>>(
    lab: &mut Lab,
    write: impl Fn(Writer) -> W,
    done: impl Fn() -> usize,
    all: usize,
) -> Result<()> {
    let victim = lab.draw_nodes(1)[0];
    let (restarted, is_back) = watch::channel(None);
    let mut writers = Vec::new();
    for (node, found) in lab.cluster.nodes().iter().enumerate() {
        let restarted = (node == victim).then(|| is_back.clone());
        writers.push(write(Writer { node, api: found.api()?.clone(), restarted }));
    }
    let timeout = lab.timeout();
    let crash = async {
        while done() < all / 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        println!("  kill -9 of {}", lab.cluster.nodes()[victim].name);
        lab.kill(&[victim])?;
        tokio::time::sleep(DOWNTIME).await;
        let wait = lab.timeout();
        lab.cluster.launch(&[victim], wait).await?;
        let _ = restarted.send(Some(lab.cluster.nodes()[victim].api()?.clone()));
        Ok(())
    };
    let both = async { tokio::try_join!(try_join_all(writers), crash) };
    match unless_stalled(timeout, &done, both).await {
        Some(result) => result.map(drop),
        None => bail!("nothing has been written for {timeout:?}, at {} of {all}", done()),
    }
}
