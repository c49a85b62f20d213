//! Draining the bodies of rejected requests.
//!
//! A client that is still sending when its connection closes gets a connection error and never
//! reads the response. The rest of its request is therefore read, for a limited time, before
//! responding.

use std::{
    mem,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use axum::{
    body::{Body, HttpBody},
    extract::Request,
    http::{HeaderValue, header},
    middleware::Next,
    response::Response,
};
use bytes::Bytes;
use futures::StreamExt as _;
use hyper::body::{Frame, SizeHint};

/// Maximum time spent draining a request.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Draining stops after the client has sent nothing for this long: it is then either reading the
/// response or busy.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The slot that receives a body once the handler drops it.
type BodySlot = Arc<Mutex<Option<Body>>>;

/// A request body that moves into a slot when dropped.
struct SavedBody {
    body: Body,
    slot: BodySlot,
}

impl HttpBody for SavedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for SavedBody {
    fn drop(&mut self) {
        let body = mem::take(&mut self.body);
        *self.slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(body);
    }
}

/// Middleware that drains a rejected request, or closes the connection if that takes too long.
pub(super) async fn drain_rejected(request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    // A client that sent `Expect` doesn't send the body after a rejection.
    let has_expect = request.headers().contains_key(header::EXPECT);
    let slot = BodySlot::default();
    let request = request.map(|body| Body::new(SavedBody { body, slot: slot.clone() }));
    let mut response = next.run(request).await;
    if !(response.status().is_client_error() || response.status().is_server_error()) {
        return response;
    }
    let rest = slot.lock().unwrap_or_else(PoisonError::into_inner).take();
    let reading = async {
        let mut rest = rest.filter(|_| !has_expect)?.into_data_stream();
        while let Some(piece) = tokio::time::timeout(IDLE_TIMEOUT, rest.next()).await.ok()? {
            piece.ok()?;
        }
        Some(())
    };
    if tokio::time::timeout(DRAIN_TIMEOUT, reading).await.ok().flatten().is_none() {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
