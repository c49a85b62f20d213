//! Support for the public handles, which talk to their drivers over channels.

use std::{fmt::Debug, sync::Arc};

use tokio::sync::{mpsc, oneshot};

/// A type-erased reference that keeps a node running, so that lower layers don't depend on the
/// node's type.
pub(crate) type KeepAlive = Arc<dyn Debug + Send + Sync>;

/// Sends a request to a driver and waits for the reply.
pub(crate) async fn request<R, T>(
    driver: &mpsc::Sender<R>,
    build: impl FnOnce(oneshot::Sender<T>) -> R,
) -> Result<T, Closed> {
    let (reply, answer) = oneshot::channel();
    driver.send(build(reply)).await.map_err(|_| Closed)?;
    answer.await.map_err(|_| Closed)
}

/// The node has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node has stopped")]
pub struct Closed;
