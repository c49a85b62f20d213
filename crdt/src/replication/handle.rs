//! Starting the driver, and the handle that all spaces of a node share.

use std::{
    any::Any,
    sync::{Arc, OnceLock},
    thread,
};

use aether_mesh::{Node, overlay::Interests};
use aether_task::Spawn as _;
use futures::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use super::{
    ChangedSpaces, OpenError, Request, StartError, TaskSet,
    link::Event,
    links::{Links, STREAM},
    task::Driver,
};
use crate::log::proto::id::SpaceId;

/// Memory budget for concurrent document loads on a node, in MiB; further loads wait. Editing a
/// document before it is prepared doesn't wait, and uses memory outside the budget.
pub(crate) const LOAD_BUDGET_MIB: usize = 512;
/// Capacity of the driver's request queue.
const REQUEST_QUEUE: usize = 1024;
/// Capacity of the driver's queue of link frames, up to a MiB each.
const EVENT_QUEUE: usize = 32;

/// A handle to the driver, with the resources that all spaces of a node share.
#[derive(Debug)]
pub(crate) struct DriverHandle {
    pub(crate) node: Node,
    pub(crate) requests: mpsc::Sender<Request>,
    /// The subjects whose participants are linked.
    pub(crate) interests: Interests,
    /// The runtime on which document tasks run.
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) presences: TaskSet<SpaceId>,
    /// The memory budget for loading documents, in MiB.
    pub(crate) loading: Arc<Semaphore>,
    /// Held while a lane is leased.
    pub(crate) leasing: tokio::sync::Mutex<()>,
    /// The node's attachments, whose type belongs to a later layer.
    pub(crate) attachments: OnceLock<Box<dyn Any + Send + Sync>>,
    /// The same for its people.
    pub(crate) people: OnceLock<Box<dyn Any + Send + Sync>>,
    /// The private spaces whose people need looking after.
    pub(crate) changed: Arc<ChangedSpaces>,
    /// The spaces for which a checkpoint may pay.
    pub(crate) unsurveyed: Arc<ChangedSpaces>,
    /// Cancelled when this handle is dropped.
    pub(crate) dropped: CancellationToken,
}

impl Drop for DriverHandle {
    fn drop(&mut self) {
        self.dropped.cancel();
    }
}

impl DriverHandle {
    /// Starts the driver's thread and its links.
    ///
    /// Boxed, so that the driver and its links are compiled in this crate.
    pub(crate) fn spawn(node: &Node) -> BoxFuture<'_, Result<Arc<Self>, StartError>> {
        Box::pin(async move {
            let beside = node.beside();
            let incoming =
                beside.accept_shared_streams(STREAM).await.map_err(|error| match error {
                    aether_mesh::AcceptError::Taken { .. } => StartError::Taken,
                    _ => StartError::Closed,
                })?;
            let (requests, request_rx) = mpsc::channel(REQUEST_QUEUE);
            let (events, event_rx) = mpsc::channel::<Event>(EVENT_QUEUE);
            let (faults, fault_rx) = mpsc::channel(16);
            let (store, key) = (node.store().clone(), node.secret_key().clone());
            let (started, opened) = oneshot::channel();
            let own = beside.clone();
            let interests = beside.interests().await.map_err(|_| StartError::Closed)?;
            let partners = interests.partners();
            let drivers_interests = interests.clone();
            let span =
                tracing::info_span!(parent: None, "node", peer = %node.id(), driver = "spaces");
            let links_span = span.clone();
            let run = move || {
                let _entered = span.enter();
                let mut driver = match Driver::open(store, key, faults) {
                    Ok(driver) => driver,
                    // The caller may be gone.
                    Err(error) => return drop(started.send(Err(error))),
                };
                driver.interests = Some(drivers_interests);
                driver.private_mesh = own.is_private().then(|| own.clone());
                let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
                match runtime {
                    Ok(runtime) => {
                        let _ =
                            started.send(Ok([&driver.changed, &driver.unsurveyed].map(Arc::clone)));
                        runtime.block_on(driver.run(request_rx, event_rx, own.stopping()));
                    }
                    Err(error) => drop(started.send(Err(StartError::Thread(error)))),
                }
            };
            let thread = thread::Builder::new().name("aether-spaces".to_owned()).spawn(run);
            thread.map_err(StartError::Thread)?;
            let [changed, unsurveyed] = opened.await.map_err(|_| StartError::Closed)??;
            let links = Links::new(beside, partners, events);
            let runtime = node.runtime().clone();
            // The links task ends with the driver, and the driver ends when this handle is dropped.
            runtime.spawn_task(links.run(incoming, fault_rx).instrument(links_span));
            let (node, presences) = (node.clone(), TaskSet::default());
            let loading = Arc::new(Semaphore::new(LOAD_BUDGET_MIB));
            let leasing = tokio::sync::Mutex::default();
            let attachments = OnceLock::new();
            Ok(Arc::new(Self {
                node,
                requests,
                interests,
                runtime,
                presences,
                loading,
                leasing,
                attachments,
                people: OnceLock::new(),
                changed,
                unsurveyed,
                dropped: CancellationToken::new(),
            }))
        })
    }

    /// Sends a request to the driver and waits for the reply.
    pub(crate) async fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, OpenError> {
        let (reply, answer) = oneshot::channel();
        self.requests.send(request(reply)).await.map_err(|_| OpenError::Closed)?;
        answer.await.map_err(|_| OpenError::Closed)
    }
}
