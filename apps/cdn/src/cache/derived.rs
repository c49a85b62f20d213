//! Rows derived from a stored response: its slices, and its compressed copies.
//!
//! The key of a derived row contains the response's generation. Derived rows therefore need no
//! expiry of their own: once the response is replaced, they are unreachable and eventually evicted.

use std::{
    fmt::Display,
    sync::{Arc, Weak},
};

use http::HeaderMap;

use super::{EdgeCache, filling::Keeping};
use crate::{
    body::{Backing, Body, Failure, SharedBody},
    keys::{self, RowKeys},
    purge::Tags,
    rules::vary::Selection,
    store::{Flight, FlightId, FlightRole, Stored},
};

/// The content of a new derived row.
pub(super) struct Made {
    pub(super) body: Body,
    /// Where it is on this edge's disk already.
    pub(super) backing: Option<Backing>,
}

impl EdgeCache {
    /// Reads a derived row from `from` to `to` or its end, and tells whether it already existed.
    /// Only one of several concurrent callers runs `make`.
    pub(super) async fn derive<F: Future<Output = Result<Made, Failure>>>(
        &self,
        (parent, name): (&Stored, impl Display),
        from: u64,
        to: Option<u64>,
        make: impl FnOnce(Option<FlightId>) -> F,
    ) -> Result<(Body, bool), Failure> {
        let keys = RowKeys::of(&keys::derived(&parent.key, parent.generation, name));
        let mut has_waited = false;
        let flight = loop {
            let row = self.store.find(&keys).await;
            let stored = row.as_ref().and_then(|row| row.responses().first());
            if let Some(body) = stored.and_then(|it| it.content.read(from, to.or(it.len))) {
                return Ok((body, true));
            }
            match self.store.join_flight(&keys, 0, row.as_ref()) {
                FlightRole::Leader(flight) => break flight,
                _ if has_waited => break self.store.solo_flight(&keys.own),
                FlightRole::Changed => {}
                FlightRole::Follower(follower) => drop(follower.outcome().await),
            }
            has_waited = true;
        };
        let made = Box::pin(make(flight.id())).await?;
        Ok((self.store_derived(&flight, (parent, keys.own), made, (from, to)), false))
    }

    /// Stores a derived row, and reads a range of it.
    pub(super) fn store_derived(
        &self,
        flight: &Flight,
        (parent, key): (&Stored, Arc<str>),
        Made { body, backing }: Made,
        (from, to): (u64, Option<u64>),
    ) -> Body {
        let stored = Arc::new(Stored {
            key,
            fields: HeaderMap::new(),
            selection: Selection::default(),
            spelling: None,
            base: None,
            slices: None,
            feed: Weak::new(),
            content: SharedBody::new(),
            len: http_body::Body::size_hint(&body).exact(),
            tags: Tags::default(),
            name: None,
            ..*parent
        });
        let part = stored.content.read(from, to.or(stored.len));
        let is_own = backing.is_some();
        if let Some((backing, len)) = backing.zip(stored.len) {
            stored.content.back_with(backing, len);
        }
        let is_stored = flight.store(stored.clone());
        self.fill(flight, stored, body, Keeping::of(is_stored, is_own));
        part.expect("no part of the body has been consumed yet")
    }
}
