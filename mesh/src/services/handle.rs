//! The handle to a running service.

use aether_task::Spawn as _;
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
};

use super::{Request, proto::directory::Refusal};
use crate::common::handle::{Closed, KeepAlive};

/// A handle to a local service, which is served as long as the handle exists.
///
/// On drop, peers are notified and the service stops accepting calls. It is removed once the calls
/// in flight have finished; [`drain`](Self::drain) waits for that.
#[derive(Debug)]
pub struct ServiceHandle {
    name: String,
    requests: mpsc::Sender<Request>,
    runtime: Handle,
    pub(super) is_disarmed: bool,
    /// Keeps the node running while this handle exists.
    _node: KeepAlive,
}

impl ServiceHandle {
    /// Creates a handle. Dropping it has no effect until the driver has started the service.
    pub(crate) fn new(
        name: String,
        requests: mpsc::Sender<Request>,
        runtime: Handle,
        node: KeepAlive,
    ) -> Self {
        Self { name, requests, runtime, is_disarmed: true, _node: node }
    }

    /// Returns the service's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets the service's health. While it is unhealthy, clients use other instances.
    pub async fn set_healthy(&self, is_healthy: bool) -> Result<(), Closed> {
        let request = Request::SetHealthy { name: self.name.clone(), is_healthy };
        self.requests.send(request).await.map_err(|_| Closed)
    }

    /// Stops the service gracefully: peers are notified, and new calls are refused so that they go
    /// elsewhere. Returns once all started calls have finished.
    pub async fn drain(mut self) {
        let (reply, drained) = oneshot::channel();
        let request = Request::Drain { name: self.name.clone(), reply };
        if self.requests.send(request).await.is_ok() {
            let _ = drained.await;
        }
        self.is_disarmed = true;
    }

    /// Drops the handle and keeps serving until the node stops.
    pub fn detach(mut self) {
        self.is_disarmed = true;
    }
}

impl Drop for ServiceHandle {
    fn drop(&mut self) {
        if !self.is_disarmed {
            let request = Request::End { name: std::mem::take(&mut self.name) };
            if let Err(mpsc::error::TrySendError::Full(request)) = self.requests.try_send(request) {
                let requests = self.requests.clone();
                self.runtime.spawn_task(async move { requests.send(request).await.is_ok() });
            }
        }
    }
}

/// An error starting a service.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The node has stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
    /// The node already serves a service with this name.
    #[error("service {name:?} already exists on this node; add the endpoints to that service")]
    Taken {
        /// The name.
        name: String,
    },
    /// The service can't be announced.
    #[error(transparent)]
    Refused(Refusal),
}
