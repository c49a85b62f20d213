//! The one way to read a ledger: pass the group's barrier, which makes no block.

use std::time::Duration;

use aether_consensus::{Freshness, Group, SubmitError, View};
use tokio::time::{sleep, timeout};

use crate::ledger::{Application, Ledger};

/// The longest wait for a quorum, which is the default expiry of a command.
const PATIENCE: Duration = Duration::from_secs(60);
/// The pause before a member that is cut off asks again.
const RETRY: Duration = Duration::from_millis(100);

impl<A: Application> Ledger<A> {
    /// Runs a query on a member, once that has all blocks that were final before the call.
    ///
    /// **Consistency.** Linearizable, like [`Group::query`], but it adds no block to the ledger.
    ///
    /// # Errors
    /// No quorum answers for a minute, or the member has stopped.
    pub async fn query<T: Send + 'static>(
        group: &Group<Self>,
        ask: impl FnOnce(&Self, &View<'_>) -> T + Send + 'static,
    ) -> Result<T, SubmitError> {
        until_current(group).await?;
        group.query_local(ask).await
    }
}

/// Waits until a member has all blocks that were final before the call.
pub(crate) async fn until_current<A: Application>(
    group: &Group<Ledger<A>>,
) -> Result<(), SubmitError> {
    let waiting = async {
        loop {
            let freshness = group.barrier().await?.freshness;
            if freshness == Freshness::Current {
                return Ok(());
            }
            let progress = group.progress().await?;
            if let Some(halt) = progress.halt {
                return Err(SubmitError::Halted { halt });
            } else if progress.is_unadmitted && freshness == Freshness::CutOff {
                return Err(SubmitError::Unadmitted);
            }
            sleep(RETRY).await;
        }
    };
    timeout(PATIENCE, waiting).await.unwrap_or(Err(SubmitError::Expired))
}

/// Tells a ledger the time that its next block would get. An idle ledger's last block may be old.
pub(crate) async fn set_clock<A: Application>(group: &Group<Ledger<A>>) -> Result<(), SubmitError> {
    let now = group.time().await?;
    group.query_local(move |ledger, _| ledger.clock.set(now)).await
}
