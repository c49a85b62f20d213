//! Ending a command at Ctrl-C or a timeout.

use std::time::Duration;

use super::{Interrupted, TimedOut};

/// Runs a command until it completes or the user presses Ctrl-C.
///
/// Ctrl-C counts as success if the command `only_watches`. Any other command may or may not have
/// taken effect, so it fails: a script must not continue as if it had succeeded.
pub async fn until_stopped(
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

/// Runs a watch for at most `timeout`. A timeout is an error only if the watch is waiting for
/// `count` events; `missing` provides the error message.
pub async fn watch_for(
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
