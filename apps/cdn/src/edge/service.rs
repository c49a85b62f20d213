//! A node's one edge service. Its calls name the site, so a node may have any number of them.
//!
//! - `directory.rs`: which node serves which sites.
//! - `polling.rs`: the heartbeat with each node, and the reports of the sites that have news.
//! - `endpoints.rs`: the calls between edges.

pub(super) mod directory;
pub(super) mod endpoints;
mod polling;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, Weak},
};

use aether_mesh::{Client, Node, PeerId, ServeError, ServiceHandle, services::CallBuilder};
use aether_task::JoinSet;
use serde::Serialize;
use tokio::sync::{Notify, watch};
use tracing::Instrument as _;

use self::directory::{Directory, MAX_SITES};
use super::{Edge, EdgeError, checks::Probes, claims::Claims, sharing::Links};
use crate::clock::generation;

/// The name of the service, and of the streams that carry responses.
pub(super) const NAME: &str = "cdn";

/// What all edges of a node share.
pub(super) struct EdgeService {
    node: Node,
    client: Client,
    /// The edges by [site](super::Inner::site), from when they serve until they stop.
    sites: RwLock<BTreeMap<String, Edge>>,
    directory: Mutex<Directory>,
    /// The sites that have news, and shouldn't wait for the next round.
    woken: Mutex<BTreeSet<String>>,
    wake: Notify,
    claims: Mutex<Claims>,
    pub(super) links: Links,
    pub(super) probes: Probes,
}

/// The tasks of a service, which run while any of its edges does.
#[derive(Debug)]
pub(super) struct Running {
    service: Weak<EdgeService>,
    _handle: ServiceHandle,
    _polling: JoinSet<()>,
    /// The task that sends responses to other edges, and its stop signal.
    sharing: (JoinSet<()>, watch::Sender<bool>),
}

/// Where a node has its running service.
#[derive(Default)]
struct Slot(tokio::sync::Mutex<Weak<Running>>);

/// Keeps an edge in its node's service.
pub(super) struct Registration {
    edge: Edge,
    running: Option<Arc<Running>>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl EdgeService {
    /// Returns the node's service, which is started if it isn't running.
    pub(super) async fn of(node: &Node) -> Result<(Arc<Self>, Arc<Running>), EdgeError> {
        // The registry has one value of each type for a node.
        let slot = node.metrics().shared(|_| Slot::default());
        let mut slot = slot.0.lock().await;
        if let Some(running) = slot.upgrade()
            && let Some(service) = running.service.upgrade()
        {
            return Ok((service, running));
        }
        let service = Arc::new(Self {
            node: node.clone(),
            client: node.client(NAME),
            sites: RwLock::default(),
            directory: Mutex::new(Directory::new(generation())),
            woken: Mutex::default(),
            wake: Notify::new(),
            claims: Mutex::default(),
            links: Links::default(),
            probes: Probes::default(),
        });
        let handle = node.serve(NAME, service.endpoints()).await?;
        let (is_stopping, stopping) = watch::channel(false);
        let mut sharing = JoinSet::new();
        match node.accept_streams_when_free(NAME).await {
            Ok(streams) => drop(sharing.spawn(Arc::clone(&service).share(streams, stopping))),
            Err(error) => tracing::warn!(
                %error,
                "failed to accept streams: cached responses will not be shared with other edges"
            ),
        }
        let mut polling = JoinSet::new();
        let span = tracing::info_span!(parent: None, "edges");
        polling.spawn(Arc::clone(&service).poll().instrument(span));
        let running = Arc::new(Running {
            service: Arc::downgrade(&service),
            _handle: handle,
            _polling: polling,
            sharing: (sharing, is_stopping),
        });
        *slot = Arc::downgrade(&running);
        Ok((service, running))
    }

    /// Makes an edge reachable for the others.
    pub(super) fn register(
        &self,
        edge: &Edge,
        running: Arc<Running>,
    ) -> Result<Registration, EdgeError> {
        let site = &edge.inner.site;
        let mut sites = self.sites.write().unwrap_or_else(PoisonError::into_inner);
        if sites.contains_key(site) {
            return Err(ServeError::Taken { name: site.clone() }.into());
        } else if sites.len() >= MAX_SITES {
            return Err(EdgeError::TooManySites);
        }
        sites.insert(site.clone(), edge.clone());
        drop(sites);
        self.directory().set_own(site, Some(edge.inner.incarnation));
        self.wake(site);
        Ok(Registration { edge: edge.clone(), running: Some(running) })
    }

    pub(super) fn sites(&self) -> RwLockReadGuard<'_, BTreeMap<String, Edge>> {
        self.sites.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn edge(&self, site: &str) -> Option<Edge> {
        self.sites().get(site).cloned()
    }

    /// Returns the edges, so that they can be used without this lock.
    pub(super) fn edges(&self) -> Vec<Edge> {
        self.sites().values().cloned().collect()
    }

    pub(super) fn directory(&self) -> MutexGuard<'_, Directory> {
        lock(&self.directory)
    }

    pub(super) fn claims(&self) -> MutexGuard<'_, Claims> {
        lock(&self.claims)
    }

    /// Has a site's news told to its other edges at once.
    pub(super) fn wake(&self, site: &str) {
        lock(&self.woken).insert(site.to_owned());
        self.wake.notify_one();
    }

    /// Calls an endpoint of a site's edge at another node.
    pub(super) fn call<R>(
        &self,
        (peer, site): (&PeerId, &str),
        endpoint: &str,
        arguments: &impl Serialize,
    ) -> CallBuilder<R> {
        self.client.call(endpoints::SITE, &(site, endpoint, arguments)).peer(peer)
    }
}

impl Registration {
    /// Leaves the service, and waits for the bodies that other edges are reading from this one.
    pub(super) async fn stop(mut self) {
        let running = self.running.take();
        let edge = self.edge.clone();
        drop(self);
        edge.inner.lent_bodies.closed().await;
        // The node's last edge also waits until their bytes have left.
        if let Some(Running { sharing: (task, is_stopping), .. }) =
            running.and_then(Arc::into_inner)
        {
            is_stopping.send_replace(true);
            task.join_all().await;
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let super::Inner { service, site, .. } = &*self.edge.inner;
        service.sites.write().unwrap_or_else(PoisonError::into_inner).remove(site);
        service.directory().set_own(site, None);
        service.wake(site);
    }
}

impl std::fmt::Debug for Registration {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Registration").field(&self.edge).finish()
    }
}
