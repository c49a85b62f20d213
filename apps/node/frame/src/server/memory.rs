//! Accounting of request and response bodies against the node's [memory
//! budget](aether_mesh::memory).

use std::{
    mem,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
};

use aether_mesh::memory::{Budget, Exhausted, Reservation};
use aether_node_api::problem::Problem;
use axum::{
    body::{Body, HttpBody},
    extract::Request,
    http::{Method, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

/// Bytes reserved per byte of a request body, to cover the copies made while handling it. Parsed
/// JSON takes more memory than its text.
const COPIES: usize = 4;

const COPIES_OF_JSON: usize = 8;

/// Responses up to this size are never rejected, so that probes and status requests always succeed.
const SMALL_RESPONSE: usize = 64 << 10;

/// Maximum memory reserved for one response. Larger responses are either streamed, or their handler
/// has already reserved memory for them.
const LARGE_RESPONSE: usize = 4 << 20;

type Polled = Poll<Option<Result<Frame<Bytes>, axum::Error>>>;

/// A body whose data passes through a function.
struct Mapped<F> {
    body: Body,
    map: F,
}

impl<F: FnMut(Bytes) -> Result<Bytes, Exhausted> + Unpin> HttpBody for Mapped<F> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        Poll::Ready(frame.map(|frame| match frame?.into_data() {
            Ok(data) => (self.map)(data).map(Frame::data).map_err(axum::Error::new),
            Err(trailers) => Ok(trailers),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The memory reserved for a request body, or the error that stopped the reservation from growing.
#[derive(Clone)]
struct Received(Arc<Mutex<Result<Reservation, Exhausted>>>);

impl Received {
    fn lock(&self) -> MutexGuard<'_, Result<Reservation, Exhausted>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn grow(&self, bytes: usize) -> Result<(), Exhausted> {
        let mut memory = self.lock();
        let grown = memory.as_mut().map_err(|refusal| *refusal)?.grow(bytes);
        grown.inspect_err(|refusal| *memory = Err(*refusal))
    }
}

/// Middleware for routes that buffer the whole request body: reserves memory as the body arrives.
pub(super) async fn reserve_request(request: Request, next: Next) -> Response {
    let kind = request.headers().get(header::CONTENT_TYPE);
    let is_json = kind.is_some_and(|kind| kind.to_str().is_ok_and(|kind| kind.contains("json")));
    let copies = if is_json { COPIES_OF_JSON } else { COPIES };
    let received = Received(Arc::new(Mutex::new(Ok(Reservation::default()))));
    let memory = received.clone();
    let map = move |data: Bytes| memory.grow(copies * data.len()).map(|()| data);
    let response = next.run(request.map(|body| Body::new(Mapped { body, map }))).await;
    let refusal = received.lock().as_ref().err().copied();
    refusal.map_or(response, |refusal| Problem::from(refusal).into_response())
}

/// Middleware that accounts for a response's memory until it is sent. A response to a `GET` is
/// replaced by an error if it exceeds the budget.
pub(super) async fn reserve_response(request: Request, next: Next) -> Response {
    let is_read = request.method() == Method::GET;
    let response = next.run(request).await;
    let size = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    if size <= SMALL_RESPONSE {
        return response;
    }
    let needed = if is_read { size.min(LARGE_RESPONSE) } else { 0 };
    match Budget::global().reserve(needed) {
        Ok(mut memory) => {
            let map = move |data| Ok(mem::take(&mut memory).attach(data));
            response.map(|body| Body::new(Mapped { body, map }))
        }
        Err(refusal) => Problem::from(refusal).into_response(),
    }
}
