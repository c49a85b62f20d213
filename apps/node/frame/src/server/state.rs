//! The state of a request handler: its own feature, and the limits that all features share.

use std::{any::Any, ops::Deref, sync::Arc, time::Duration};

use aether_mesh::Node;
use aether_node_api::problem::Problem;
use axum::{
    extract::FromRef,
    http::HeaderMap,
    response::sse::{Event, KeepAlive, Sse},
};
use futures::{Stream, StreamExt as _, stream};
use serde::Serialize;
use tokio::sync::{Mutex, MutexGuard, OwnedSemaphorePermit};

use super::{Shutdown, conditions, limiter::Limiter, tokens::ApiTokens};

/// Maximum concurrent requests that read or write a lot of data; further ones wait.
const MAX_WORK: usize = 64;
/// Maximum concurrent client-paced uploads and downloads; further ones wait.
const MAX_TRANSFERS: usize = 64;
/// Interval between keep-alives on an idle stream.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// Each kind of request has a separate limit, so that a slow download never delays a write.
pub(super) struct Shared {
    node: Node,
    tokens: Arc<ApiTokens>,
    shutdown: Shutdown,
    streams: Limiter,
    max_streams: usize,
    work: Limiter,
    transfers: Limiter,
    conditional: Mutex<()>,
}

impl Shared {
    pub(super) fn new(
        node: Node,
        tokens: Arc<ApiTokens>,
        shutdown: Shutdown,
        max_streams: usize,
    ) -> Self {
        Self {
            node,
            tokens,
            shutdown,
            streams: Limiter::new(max_streams),
            max_streams,
            work: Limiter::new(MAX_WORK),
            transfers: Limiter::new(MAX_TRANSFERS),
            conditional: Mutex::default(),
        }
    }
}

/// The state of every router. It hides the feature's type, so that axum's routing is compiled once,
/// and not for each feature.
#[derive(Clone)]
pub struct RouterState {
    shared: Arc<Shared>,
    feature: Arc<dyn Any + Send + Sync>,
}

impl RouterState {
    pub(super) const fn new(shared: Arc<Shared>, feature: Arc<dyn Any + Send + Sync>) -> Self {
        Self { shared, feature }
    }
}

impl<F: Any + Send + Sync> FromRef<RouterState> for Api<F> {
    fn from_ref(state: &RouterState) -> Self {
        let RouterState { shared, feature } = state.clone();
        Self::new(shared, feature.downcast().expect("a feature mounts only its own handlers"))
    }
}

/// The state passed to the handlers of the feature `F`. Dereferences to `F`. Cloning is cheap.
pub struct Api<F> {
    shared: Arc<Shared>,
    feature: Arc<F>,
}

impl<F> Clone for Api<F> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.shared), Arc::clone(&self.feature))
    }
}

impl<F> Deref for Api<F> {
    type Target = F;

    fn deref(&self) -> &F {
        &self.feature
    }
}

impl<F> Api<F> {
    const fn new(shared: Arc<Shared>, feature: Arc<F>) -> Self {
        Self { shared, feature }
    }

    pub fn node(&self) -> &Node {
        &self.shared.node
    }

    pub fn tokens(&self) -> Arc<ApiTokens> {
        Arc::clone(&self.shared.tokens)
    }

    pub fn shutdown(&self) -> Shutdown {
        self.shared.shutdown.clone()
    }

    /// Reserves a slot for an event stream, or fails if none is free.
    pub fn stream_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.shared.streams.try_acquire().ok_or_else(|| {
            let limit = self.shared.max_streams;
            Problem::busy(format!("too many event streams: the limit is {limit}; close one"))
        })
    }

    /// Waits for a permit for a finite request that reads or writes a lot of data.
    pub async fn work_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.work_limiter().admit().await
    }

    pub fn work_limiter(&self) -> &Limiter {
        &self.shared.work
    }

    /// Waits for a permit for a client-paced upload or download.
    pub async fn transfer_permit(&self) -> Result<OwnedSemaphorePermit, Problem> {
        self.shared.transfers.admit().await
    }

    /// Serializes conditional requests, which check the current state and then write.
    pub async fn lock_if_conditional(&self, headers: &HeaderMap) -> Option<MutexGuard<'_, ()>> {
        match conditions::has_any(headers) {
            true => Some(self.shared.conditional.lock().await),
            false => None,
        }
    }

    /// Responds with named server-sent events until the program stops or the client disconnects.
    /// The stream holds `permit` until then.
    pub fn events<S, T>(
        &self,
        permit: OwnedSemaphorePermit,
        events: S,
    ) -> Sse<impl Stream<Item = Result<Event, axum::Error>> + use<F, S, T>>
    where
        S: Stream<Item = (&'static str, T)> + Send + 'static,
        T: Serialize + 'static,
    {
        self.events_with_ids(permit, None, events.map(|(name, event)| (None, name, event)))
    }

    /// Like `events`, with optional ids, which a reconnecting client sends as `Last-Event-ID`.
    ///
    /// `start` is sent at once as an id without data, which dispatches no event. A client that is
    /// disconnected before its first event thus resumes from where it started.
    pub fn events_with_ids<S, T>(
        &self,
        permit: OwnedSemaphorePermit,
        start: Option<u64>,
        events: S,
    ) -> Sse<impl Stream<Item = Result<Event, axum::Error>> + use<F, S, T>>
    where
        S: Stream<Item = (Option<u64>, &'static str, T)> + Send + 'static,
        T: Serialize + 'static,
    {
        let mut shutdown = self.shutdown();
        let events = events.take_until(async move { shutdown.wait().await });
        let events = events.map(move |(id, name, event)| {
            // Capture the permit, so that it is dropped with the stream.
            let _ = &permit;
            let sent = Event::default().event(name);
            let sent = match id {
                Some(id) => sent.id(id.to_string()),
                None => sent,
            };
            sent.json_data(event)
        });
        let start = start.map(|id| Ok(Event::default().id(id.to_string())));
        Sse::new(stream::iter(start).chain(events))
            .keep_alive(KeepAlive::new().interval(KEEP_ALIVE))
    }
}
