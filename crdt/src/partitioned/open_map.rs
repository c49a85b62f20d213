//! State shared by the handles, the service and the task of one map on a node.

use std::{
    collections::BTreeMap,
    fmt,
    future::Future,
    sync::{Arc, Mutex, PoisonError, RwLock},
    time::Duration,
};

use aether_core::{Domain, Protocol as _, PublicKey, Time};
use aether_mesh::{Client, Clock, ServeError, ServiceHandle, identity};
use aether_task::Spawn as _;
use ciborium::Value;
use futures::{StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::{
    sync::{mpsc, watch},
    task::AbortHandle,
};
use tracing::Instrument as _;

use super::{
    error::PartitionError,
    proto::{
        MapRequest, MapResponse, Placement, Progress, Role,
        gather::{Config, Gather, Input, Output},
    },
    service, task,
};
use crate::{
    log::proto::{id::SpaceId, space::Mode},
    replication::{DriverHandle, OpenError, PartitionRequest, Request, Space, tag},
};

const SERVICE: Domain = Domain::new("aether 2026-11 partition service v1");

/// The service endpoint for all requests.
pub(super) const ENDPOINT: &str = "ask";

/// The state published by the map's task.
#[derive(Clone, Debug, Default)]
pub(super) struct MapState {
    pub(super) placement: Option<Arc<Placement>>,
    /// This node's role for each partition.
    pub(super) roles: Arc<Vec<Role>>,
    pub(super) progress: Progress,
}

impl MapState {
    pub(super) fn role(&self, partition: u16) -> Role {
        self.roles.get(usize::from(partition)).copied().unwrap_or(Role::Stranger)
    }
}

/// See the [module](self).
pub(super) struct Shared {
    pub(super) driver: Arc<DriverHandle>,
    pub(super) control: Space,
    pub(super) me: PublicKey,
    client: Client,
    pub(super) state: watch::Sender<MapState>,
    copies: RwLock<BTreeMap<u16, Space>>,
    /// Notifies the map's task of partition copies that were opened to store hinted writes.
    pub(super) hints: mpsc::Sender<u16>,
    pub(super) clock: Clock,
}

/// A map that is open on this node. Dropping it stops its service and its task.
pub(crate) struct OpenMap {
    pub(super) shared: Arc<Shared>,
    task: AbortHandle,
    serving: Mutex<Option<ServiceHandle>>,
}

impl Drop for OpenMap {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl fmt::Debug for OpenMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OpenMap({:?})", self.shared.control)
    }
}

impl OpenMap {
    /// Opens the map that belongs to a control space.
    ///
    /// Boxed, so that the map's task and service are compiled in this crate.
    pub(super) fn open(
        driver: &Arc<DriverHandle>,
        control: Space,
    ) -> BoxFuture<'_, Result<Self, PartitionError>> {
        Box::pin(async move {
            if control.genesis().mode() != Mode::Open {
                return Err(PartitionError::Mode);
            }
            let node = &driver.node;
            let name = service_name(&control.id());
            let (hints, hint_rx) = mpsc::channel(64);
            let shared = Arc::new(Shared {
                driver: Arc::clone(driver),
                me: node.secret_key().public(),
                client: node.client(&name),
                control,
                state: watch::Sender::default(),
                copies: RwLock::default(),
                hints,
                clock: Clock::start(),
            });
            let serving = serve(&shared, &name).await?;
            let span =
                tracing::info_span!(parent: None, "partitioned", space = %shared.control.id());
            let run = task::run(Arc::clone(&shared), hint_rx).instrument(span);
            let task = shared.driver.runtime.spawn_task(run).abort_handle();
            Ok(Self { shared, task, serving: Mutex::new(Some(serving)) })
        })
    }

    /// Stops the map even if handles remain. The handles return errors once the control space is
    /// closed.
    pub(super) fn stop(&self) {
        self.task.abort();
        drop(self.serving.lock().unwrap_or_else(PoisonError::into_inner).take());
    }
}

/// Registers the service, retrying while a map that just stopped is still unregistering it.
async fn serve(shared: &Arc<Shared>, name: &str) -> Result<ServiceHandle, PartitionError> {
    let mut tries = 0;
    loop {
        let service = service::service(Arc::clone(shared));
        match shared.driver.node.serve(name, service).await {
            Err(ServeError::Taken { .. }) if tries < 100 => tries += 1,
            served => return served.map_err(PartitionError::Serve),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Derives the service name from the control space's id, without revealing that id.
fn service_name(control: &SpaceId) -> String {
    let hash = SERVICE.hash(control.as_hash().as_bytes()).to_string();
    format!("pmap-{}", &hash[..32])
}

impl Shared {
    pub(super) fn now(&self) -> Time {
        self.clock.now()
    }

    pub(super) fn state(&self) -> MapState {
        self.state.borrow().clone()
    }

    /// Waits for the placement until the deadline.
    pub(super) async fn placement(&self, until: Time) -> Result<Arc<Placement>, PartitionError> {
        self.placement_when(until, |_| true).await
    }

    /// Waits until the deadline for a placement with owners. The member list arrives after the
    /// settings.
    pub(super) async fn owned_placement(
        &self,
        until: Time,
    ) -> Result<Arc<Placement>, PartitionError> {
        let is_owned = |placement: &Placement| !placement.owners(0).is_empty();
        match self.placement_when(until, is_owned).await {
            Err(PartitionError::NotReady) if self.state.borrow().placement.is_some() => {
                Err(PartitionError::NoMembers)
            }
            found => found,
        }
    }

    /// Waits until the deadline for a placement that satisfies `predicate`.
    pub(super) async fn placement_when(
        &self,
        until: Time,
        predicate: impl Fn(&Placement) -> bool,
    ) -> Result<Arc<Placement>, PartitionError> {
        if self.control.is_left() {
            return Err(OpenError::Left { name: self.control.name().to_owned() }.into());
        }
        let mut state = self.state.subscribe();
        let is_known = |state: &MapState| state.placement.as_deref().is_some_and(&predicate);
        let found = tokio::time::timeout(until.since(self.now()), state.wait_for(is_known));
        let found = found.await.map_err(|_| PartitionError::NotReady)?;
        let found = found.map_err(|_| PartitionError::Closed)?.placement.clone();
        found.ok_or(PartitionError::NotReady)
    }

    pub(super) fn copy(&self, partition: u16) -> Option<Space> {
        let copies = self.copies.read().unwrap_or_else(PoisonError::into_inner);
        copies.get(&partition).filter(|copy| !copy.is_left()).cloned()
    }

    pub(super) fn insert_copy(&self, partition: u16, copy: Space) {
        let mut copies = self.copies.write().unwrap_or_else(PoisonError::into_inner);
        copies.insert(partition, copy);
    }

    /// Forgets the dropped copy of a partition. Returns `false` if another copy has been opened
    /// since.
    pub(super) fn remove_copy(&self, partition: u16) -> bool {
        let mut copies = self.copies.write().unwrap_or_else(PoisonError::into_inner);
        if copies.get(&partition).is_some_and(|copy| !copy.is_left()) {
            return false;
        }
        copies.remove(&partition);
        true
    }

    /// Sends a request to the spaces driver. Returns `None` if this node has no copy of the
    /// partition.
    pub(super) async fn call_driver<T>(
        &self,
        part: impl FnOnce(tokio::sync::oneshot::Sender<T>) -> PartitionRequest,
    ) -> Option<T> {
        self.driver.request(|reply| Request::Partition(part(reply))).await.ok()
    }

    /// Sends a message to the spaces driver without waiting for a reply.
    pub(super) async fn notify_driver(&self, part: PartitionRequest) {
        self.control.notify(Request::Partition(part)).await;
    }

    /// Sends a request to a node, possibly this one. Returns `None` without a timely response.
    pub(super) async fn request(
        self: &Arc<Self>,
        peer: PublicKey,
        request: &MapRequest,
        deadline: Time,
    ) -> Option<MapResponse> {
        let left = deadline.since(self.now());
        if peer == self.me {
            let answer = Box::pin(service::on_request(self, peer, request.clone()));
            return tokio::time::timeout(left, answer).await.ok();
        }
        // The tag proves that this node knows the space's id, and is valid only for this peer.
        let proof = tag(&self.control.id(), &self.me, &peer);
        let payload = Value::Bytes([&proof[..], &request.encode()].concat());
        let call = self.client.call::<Value>(ENDPOINT, &payload).peer(&identity::peer_id(&peer));
        match call.deadline(left).await {
            Ok(Value::Bytes(bytes)) => MapResponse::decode(&bytes).ok(),
            Ok(_) => None,
            Err(error) => {
                tracing::debug!(%error, "request to a partitioned map member failed");
                None
            }
        }
    }

    /// Gathers responses to a request. `accept` converts each response or rejects it.
    pub(super) async fn gather<T>(
        self: &Arc<Self>,
        config: Config,
        nodes: impl IntoIterator<Item = PublicKey>,
        request: &MapRequest,
        mut accept: impl FnMut(MapResponse) -> Option<T>,
    ) -> Result<Vec<(PublicKey, T)>, usize> {
        let mut gather = Gather::new(config, nodes);
        let mut in_flight = FuturesUnordered::new();
        gather.handle(self.now(), Input::Timeout);
        loop {
            while let Some(output) = gather.poll_output() {
                match output {
                    Output::Ask(peer) => in_flight.push(async move {
                        (peer, self.request(peer, request, config.deadline).await)
                    }),
                    Output::Done(response) => return Ok(response),
                    Output::Short(response) => return Err(response.len()),
                }
            }
            let wake = gather.poll_timeout();
            let input = tokio::select! {
                Some((peer, response)) = in_flight.next(), if !in_flight.is_empty() => {
                    match response.and_then(&mut accept) {
                        Some(answer) => Input::Said(peer, answer),
                        None => Input::Declined(peer),
                    }
                }
                () = self.clock.sleep_until(wake) => Input::Timeout,
            };
            gather.handle(self.now(), input);
        }
    }

    /// Spawns a detached background task.
    pub(super) fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        let bounded = tokio::time::timeout(Duration::from_secs(10), future);
        self.control.runtime().spawn_task(async move { drop(bounded.await) });
    }
}
