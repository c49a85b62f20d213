//! Rows derived from a stored response: its slices, and its compressed copies.
//!
//! The key of a derived row contains the response's generation after a `#`, which never occurs in a
//! request URL. Derived rows therefore need no expiry of their own: once the response is replaced
//! or purged, they are unreachable and eventually evicted.

use std::{fmt::Display, sync::Arc};

use http::HeaderMap;

use super::{EdgeCache, request::KeyedRequest};
use crate::{
    body::{Body, Failure, SharedBody},
    rules::vary::Selection,
    store::{Flight, FlightId, FlightRole, Row, Stored},
};

pub(super) fn derived_key(req: &KeyedRequest, parent: &Stored, name: impl Display) -> Arc<str> {
    format!("{}#{:x}-{name}", req.key, parent.generation).into()
}

impl EdgeCache {
    /// Returns a derived row, and whether it already existed. Only one of several concurrent
    /// callers runs `make`.
    pub(super) async fn derive<F: Future<Output = Result<Body, Failure>>>(
        &self,
        key: Arc<str>,
        parent: &Stored,
        make: impl FnOnce(Option<FlightId>) -> F,
    ) -> Result<(Arc<Stored>, bool), Failure> {
        let mut has_waited = false;
        let flight = loop {
            if let Some(Row::Stored(known, _)) = self.store.get(&key) {
                return Ok((known[0].clone(), true));
            }
            match self.store.join_flight(&key, 0, None) {
                FlightRole::Leader(flight) => break flight,
                FlightRole::Changed => {}
                FlightRole::Follower(_) if has_waited => break self.store.solo_flight(&key),
                FlightRole::Follower(follower) => {
                    follower.outcome().await;
                    has_waited = true;
                }
            }
        };
        match flight.load().await.first() {
            Some(stored) => Ok((stored.clone(), true)),
            None => {
                let body = Box::pin(make(flight.id())).await?;
                Ok((self.store_derived(&flight, parent, body), false))
            }
        }
    }

    pub(super) fn store_derived(
        &self,
        flight: &Flight,
        parent: &Stored,
        body: Body,
    ) -> Arc<Stored> {
        let stored = Arc::new(Stored {
            fields: HeaderMap::new(),
            selection: Selection::default(),
            spelling: None,
            base: None,
            slices: None,
            content: SharedBody::new(true),
            len: http_body::Body::size_hint(&body).exact(),
            tags: parent.tags.clone(),
            name: None,
            ..*parent
        });
        let is_stored = flight.store(stored.clone());
        self.fill(flight.key().clone(), stored.content.clone(), (body, is_stored));
        stored
    }
}
