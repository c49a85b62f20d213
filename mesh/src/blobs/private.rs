//! Blobs that only a circle of peers may know of.

use std::{fmt::Debug, sync::Arc};

use aether_task::Spawn as _;
use futures::future::BoxFuture;
use libp2p::{PeerId, StreamProtocol};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot},
};

use super::{BlobStore, Blobs, BlobsDriver, Config, Request};
use crate::{driver::DriverContext, streams::Stream};

/// The peers from which [`PrivateBlobs`] are fetched.
pub trait Circle: Debug + Send + Sync + 'static {
    /// Returns the peers to ask. A download calls this whenever it needs more providers.
    fn peers(&self) -> BoxFuture<'_, Vec<PeerId>>;

    /// Returns the first bytes of a new stream to a peer, which the peer reads before it
    /// [serves](PrivateBlobs::serve) the stream. With `None`, the peer isn't contacted.
    fn greeting(&self, peer: PeerId) -> BoxFuture<'_, Option<Vec<u8>>>;
}

/// A store of blobs apart from the node's own, with the same verified and resumable transfers.
///
/// Its ids are neither gossiped nor put in the DHT. They are sent only to the peers of a
/// [`Circle`], and content is sent only on streams that are passed to [`serve`](Self::serve).
/// Transfers end when the node stops or all handles are dropped. They aren't in the node's blob
/// metrics, and the handles don't keep the node running.
#[derive(Clone, Debug)]
pub struct PrivateBlobs {
    blobs: Blobs,
    requests: mpsc::Sender<Request>,
}

impl PrivateBlobs {
    pub(crate) fn spawn(
        runtime: &Handle,
        config: Config,
        common: DriverContext,
        store: BlobStore,
        protocol: StreamProtocol,
        circle: Arc<dyn Circle>,
    ) -> Self {
        let (requests, inbox) = mpsc::channel(64);
        let driver = BlobsDriver::private(config, common, store.clone(), protocol, circle);
        runtime.spawn_task(driver.run_private(inbox));
        Self { blobs: Blobs::new(Arc::new(()), store, requests.clone()), requests }
    }

    /// Returns the handle that adds, fetches and reads these blobs.
    pub fn blobs(&self) -> &Blobs {
        &self.blobs
    }

    /// Lets a stream's peer fetch any one blob of the store. The caller has read the
    /// [greeting](Circle::greeting), and has checked the peer. Returns when the stream has ended.
    /// Dropping the future closes the stream.
    pub async fn serve(&self, stream: Stream) {
        let (caller, ended) = oneshot::channel();
        if self.requests.send(Request::Serve { stream: Box::new(stream), caller }).await.is_ok() {
            let _ = ended.await;
        }
    }
}
