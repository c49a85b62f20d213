//! Receiving the site's settings, and knowing whether this edge has them all.

use std::{
    sync::{PoisonError, atomic::Ordering},
    time::{Duration, Instant},
};

use aether_crdt::{Changed, LookupError, Watch};
use aether_mesh::PeerId;
use futures::FutureExt as _;
use tokio::time::sleep;

use super::{Edge, PEER_TIMEOUT, roster::Change, state::State};

/// Delay before the settings are read again after an error.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl State {
    /// Compares this edge with one of the site's own that has the settings.
    pub(super) fn compare(
        &mut self,
        now: Instant,
        peer: &PeerId,
        digest: u64,
        latest: Option<Change>,
    ) {
        let is_same = digest == self.digest();
        let is_current = !latest.as_ref().is_some_and(|latest| self.purged.lacks(latest));
        if is_same || is_current && self.source.is_some() {
            self.condition.has_caught_up = true;
            self.condition.awaits_settings = false;
        }
        self.roster.note_digest(peer, digest);
        self.roster.expect(now, peer, latest, |change| !is_same && self.purged.lacks(change));
    }

    /// Makes do with settings that have arrived, if no edge confirms that they are complete.
    pub(super) fn accept_unconfirmed_settings(&mut self, now: Instant) {
        let since = self.condition.has_source_since;
        if since.is_some_and(|since| now >= since + PEER_TIMEOUT) {
            self.condition.awaits_settings = false;
        }
    }
}

/// Exists for as long as an edge receives the site's purges. Afterwards its cache is bypassed.
pub(super) struct Hearing(pub(super) Edge);

impl Drop for Hearing {
    fn drop(&mut self) {
        self.0.inner.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Edge {
    /// Whether a request must not get a stored response, because that may have been purged. Servers
    /// keep their cache while they are behind, since DNS and health checks take their visitors
    /// away.
    pub(super) fn misses_purges(&self, is_embedded: bool) -> bool {
        if self.inner.is_stopped.load(Ordering::Relaxed) {
            self.inner.warnings.stopped.call_once(|| {
                tracing::warn!(
                    "this edge has stopped and hears no purges, so it serves without its cache: \
                     keep its guard and its node, or open it with `Edge::embed`"
                );
            });
            return true;
        }
        is_embedded && self.inner.is_behind.load(Ordering::Relaxed)
    }

    /// Notes that the site exists already, so that an empty space means "not heard yet".
    pub(crate) fn expect_settings(&self) {
        let mut state = self.state();
        state.condition.awaits_settings = state.source.is_none();
    }

    pub(crate) fn awaits_settings(&self) -> bool {
        self.state().condition.awaits_settings
    }

    #[cfg(feature = "hosting")]
    pub(crate) async fn settings_received(&self) {
        self.wait_for(|state| (!state.condition.awaits_settings).then_some(())).await;
    }

    /// Applies the changes of the site's space as they come, until the node stops. After an error,
    /// the edge isn't ready until it has read all settings again.
    pub(super) async fn apply_changes(self, mut changes: Watch<String>, _hearing: Hearing) {
        while let Err(error) = self.apply_until_error(&mut changes).await {
            tracing::error!(%error, "failed to read the site's settings: retrying every second");
            self.state().condition.fails_to_follow = true;
            loop {
                sleep(RETRY_INTERVAL).await;
                self.renew_space().await;
                changes = self.records().watch(None);
                if self.apply_aside(Self::apply_all).await.is_ok() {
                    break;
                }
            }
            self.state().condition.fails_to_follow = false;
        }
    }

    /// Replaces the handle of a space that was closed, if it has been reopened.
    async fn renew_space(&self) {
        let known = self.space();
        if known.is_left()
            && let Some(space) = known.current().await
        {
            *self.inner.space.lock().unwrap_or_else(PoisonError::into_inner) = space;
        }
    }

    async fn apply_until_error(&self, changes: &mut Watch<String>) -> Result<(), LookupError> {
        while let Some(first) = changes.next().await {
            let waiting = std::iter::from_fn(|| changes.next().now_or_never()?);
            let all = [first].into_iter().chain(waiting).take(Self::MAX_PURGES);
            let row = |change| match change {
                Changed::Key { key, .. } => Some(key),
                Changed::Rebuilt => None,
            };
            match all.map(|change| change.map(row)).collect::<Result<Option<Vec<_>>, _>>()? {
                Some(rows) => self.apply_aside(|edge| edge.apply_rows(rows)).await?,
                None => self.apply_aside(Self::apply_all).await?,
            }
        }
        Ok(())
    }
}
