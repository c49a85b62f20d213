//! Fetching pages before clients ask for them.
//!
//! `aether cdn warm` uses the scheme and host that most clients have named, or the origin's own
//! before any client has come.

use std::{collections::BTreeSet, future::IntoFuture as _, time::Duration};

use futures::{
    FutureExt as _, StreamExt as _,
    future::{self, BoxFuture, join_all},
    stream,
};
use http::{HeaderMap, Request, header};
use http_body_util::BodyExt as _;
use serde::{Deserialize, Serialize};

use super::{Edge, origin::Given, state::Usual};
use crate::{
    body::{Body, Failure},
    embedding::Embedded,
    forwarding::{Forwarding, Visitor, sanitize},
    rules::{addresses::normal, status::CACHE_STATUS},
};

/// Timeout for another edge to warm its cache.
const WARM_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of pages fetched concurrently while warming.
const MAX_PREFETCHES: usize = 8;

/// The result of prefetching pages on all edges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmReport {
    /// Number of live edges.
    pub edges: usize,
    /// Number of edges that attempted every page.
    pub done: usize,
    /// Paths that at least one edge failed to store.
    pub missing: BTreeSet<String>,
}

impl Edge {
    /// Makes all edges prefetch these paths, such as `/a?b`, unless already cached, so that no
    /// client has to wait for them. The origin gets one request per path. That request uses the
    /// host that most clients have requested, or the origin's own host if there have been no
    /// clients yet.
    pub async fn warm(&self, paths: &[String]) -> WarmReport {
        // Encode the paths as browsers do.
        let forms: Vec<String> = paths.iter().map(|path| normal(path).into_owned()).collect();
        let asked = self.peers().into_iter().map(|peer| {
            let call = self.call::<Vec<String>>(&peer, "warm", &forms);
            call.deadline(WARM_TIMEOUT).idempotent().into_future()
        });
        let (own, others) = tokio::join!(self.prefetch_all(forms.clone()), join_all(asked));
        let edges = 1 + others.len();
        let mut done = 0;
        let mut missing = BTreeSet::new();
        for some in others.into_iter().flatten().chain([own]) {
            done += 1;
            missing.extend(some);
        }
        let missing = paths.iter().zip(&forms).filter(|(_, form)| missing.contains(*form));
        WarmReport { edges, done, missing: missing.map(|(path, _)| path.clone()).collect() }
    }

    /// Fetches the paths that aren't cached yet, and returns those that couldn't be stored.
    /// The future is boxed, so that callers of [`warm`](Self::warm) don't compile the cache again.
    #[inline(never)]
    pub(super) fn prefetch_all(&self, paths: Vec<String>) -> BoxFuture<'_, Vec<String>> {
        if self.own.is_none() && matches!(self.state().given, Given::Several) {
            self.inner.warnings.several_services.call_once(|| {
                tracing::warn!(
                    "warming can't tell which of this edge's services has a path: put the layer \
                     around the whole router, as in `edge.layer().layer(router)`"
                );
            });
        }
        let tries = paths.into_iter().map(move |path| async move {
            let is_cached = self.prefetch(&path).await.unwrap_or_default();
            (!is_cached).then_some(path)
        });
        stream::iter(tries)
            .buffer_unordered(MAX_PREFETCHES)
            .filter_map(future::ready)
            .collect()
            .boxed()
    }

    async fn prefetch(&self, path: &str) -> Result<bool, Failure> {
        let mut request = Request::get(path).body(Body::empty())?;
        let (usual, is_under_layer) = {
            let state = self.state();
            let is_given = matches!(state.given, Given::One { is_under_layer: true, .. });
            (state.usual.0.clone(), is_given && self.own.is_none())
        };
        let is_for_all_hosts = usual.is_none();
        if let Some(Usual { visitor, headers }) = usual {
            *request.headers_mut() = headers;
            request.extensions_mut().insert(visitor);
        }
        if is_under_layer {
            request.headers_mut().entry(header::HOST).or_insert_with(|| self.host());
            Embedded::prepare(&mut request, &Forwarding::default(), Some(self.host()));
        } else {
            request = sanitize(request, self.host());
        }
        if is_for_all_hosts {
            request.extensions_mut().remove::<Visitor>();
        }
        let response = self.inner.cache.answer(request, self).await;
        let is_cached = response.status().is_success() && is_stored(response.headers());
        let mut body = response.into_body();
        while let Some(frame) = body.frame().await {
            frame?;
        }
        Ok(is_cached)
    }
}

/// Whether the nearest cache's `Cache-Status` reports that the response is stored, or will be.
fn is_stored(fields: &HeaderMap) -> bool {
    let status = fields.get_all(CACHE_STATUS).iter().next_back().and_then(|it| it.to_str().ok());
    let signs = ["; hit", "; stored", "; collapsed"];
    status.is_some_and(|status| signs.iter().any(|sign| status.contains(sign)))
}
