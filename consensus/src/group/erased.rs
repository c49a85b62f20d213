//! The part of a group's handle that is the same for all state machines.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU8, Ordering::Relaxed},
};

use aether_core::SecretKey;
use aether_light::{Genesis, GroupId, Header};
use aether_mesh::{Node, Running};
use futures::{FutureExt as _, future::BoxFuture};
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    exit::Exit,
    options::Options,
    recovery::Surveyor,
    status::Status,
    task::{self, barriers::LoneHeight, requests::Request},
};
use crate::{
    error::{OpenError, SubmitError},
    execution::{changes::ChangeReader, erased::Machine, pool::Order, replies::Answer},
    member::proto::Anchor,
    permits,
    recovery::{proto::lookout::Split, survey},
    simplex::proto::item::MAX_COMMAND,
};

/// The capacity of the driver's request channel.
const MAX_REQUESTS: usize = 4096;

/// A [`Group`](crate::Group) without the type of its state machine.
#[derive(Clone, Debug)]
pub(crate) struct ErasedGroup {
    /// Declared first so that it is dropped first: if dropping it stops the node, the group stops
    /// as part of the node's shutdown.
    _node: Running,
    pub(crate) id: GroupId,
    pub(super) genesis: Arc<Genesis>,
    /// The node's key, which signs ballots.
    pub(super) key: Arc<SecretKey>,
    pub(super) requests: mpsc::Sender<Request>,
    pub(super) changes: ChangeReader,
    pub(super) lone_height: LoneHeight,
    pub(super) split: watch::Receiver<Split>,
    /// The id that members link by: see [`Anchor::link_id`].
    pub(crate) link_id: GroupId,
    /// The node, until the member stops. A handle must not hold on to its store.
    pub(crate) beside: Weak<Node>,
    pub(super) exit: Arc<Exit>,
    /// The number of commands sent, modulo 256.
    sent: Arc<AtomicU8>,
}

impl ErasedGroup {
    /// Boxed, so that the driver is compiled in this crate.
    pub(super) fn open<'a>(
        node: &'a Node,
        genesis: &'a Genesis,
        machine: Box<dyn Machine>,
        options: Options,
    ) -> BoxFuture<'a, Result<Self, OpenError>> {
        Box::pin(async move {
            let id = genesis.id()?;
            if genesis.mesh != node.mesh() {
                return Err(OpenError::Mesh);
            }
            let questions = survey::listen(node, &id).await?;
            let anchor = Anchor::load(node.store(), &id)?;
            let link_id = anchor.link_id(&id);
            let (requests, receiver) = mpsc::channel(MAX_REQUESTS);
            let (exit, changes, lone_height) =
                task::start(node, genesis.clone(), machine, options, anchor, receiver).await?;
            let surveyor = Surveyor::new(node, id, &requests);
            let split = surveyor.split.subscribe();
            let kept = Arc::new(node.beside());
            let beside = Arc::downgrade(&kept);
            surveyor.spawn(questions, Box::pin(exit.clone().ended().map(move |()| drop(kept))));
            let (genesis, key) = (Arc::new(genesis.clone()), Arc::new(node.secret_key().clone()));
            let sent = Arc::default();
            Ok(Self {
                _node: node.running(),
                id,
                genesis,
                key,
                requests,
                changes,
                lone_height,
                split,
                link_id,
                beside,
                exit,
                sent,
            })
        })
    }

    /// Queues a command, and returns the reply channels of its parts. Only a large command can be
    /// overtaken.
    pub(super) async fn enqueue(
        &self,
        bytes: Vec<u8>,
        order: Order,
    ) -> Result<Vec<Answer>, SubmitError> {
        if bytes.len() > MAX_COMMAND {
            return self.request(|reply| Request::SubmitLarge { bytes, order, reply }).await?;
        }
        let (reply, answer) = oneshot::channel();
        let permit = self.exit.explain(permits::reserve(&self.requests).await).await?;
        permit.send(Request::Submit { bytes, reply });
        // A loop that only sends must still let other tasks run.
        if self.sent.fetch_add(1, Relaxed) == u8::MAX {
            tokio::task::yield_now().await;
        }
        Ok(vec![answer])
    }

    pub(crate) async fn status(&self) -> Result<Status, SubmitError> {
        self.request(Request::Status).await
    }

    pub(super) async fn headers(&self, after: u64) -> Result<Vec<Header>, SubmitError> {
        self.request(|reply| Request::Headers { after, reply }).await?
    }

    /// Sends a request to the task, and waits for its reply.
    pub(super) async fn request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, SubmitError> {
        let (reply, answer) = oneshot::channel();
        self.send(request(reply)).await?;
        self.exit.explain(answer.await).await
    }

    pub(super) async fn shutdown(&self) {
        let (reply, answer) = oneshot::channel();
        if self.requests.send(Request::Shutdown(reply)).await.is_ok() {
            let _ = answer.await;
        }
    }

    pub(super) async fn send(&self, request: Request) -> Result<(), SubmitError> {
        self.exit.explain(self.requests.send(request).await).await
    }
}
