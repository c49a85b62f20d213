//! Upload handling, so that a client still gets the response if the server rejects its body early.
//!
//! - [`Upload`]: an incoming body, whose remainder is drained once the client has its response.
//! - [`expect_continue`]: withholds a body until the server requests it.
//! - [`Progress`]: the response timeout for a server that is receiving a body.
//! - [`OriginStream`]: a connection whose response stays readable after the server hangs up.

use std::{
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use aether_task::Spawn as _;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response, Uri, Version, header};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper::{
    body::Incoming,
    rt::{Read, ReadBufCursor, Write},
};
use hyper_util::{
    client::legacy::connect::{Connected, Connection, HttpConnector},
    rt::TokioIo,
};
use tokio::{
    net::TcpStream,
    runtime::Handle,
    sync::{oneshot, watch},
};
use tower_service::Service;

use crate::body::{Body, Failure};

/// How long the remainder of a rejected upload is drained. Closing the connection mid-upload would
/// lose the response.
const LINGER: Duration = Duration::from_secs(30);
/// Timeout for `100 Continue`, since the server may not support `Expect`.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the client awaits `100 Continue` before sending its body (RFC 9110, section 10.1.1).
fn has_expect(fields: &HeaderMap) -> bool {
    let state = fields.get(header::EXPECT);
    state.is_some_and(|state| state.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

/// An incoming request body.
pub(crate) struct Upload {
    body: Option<Incoming>,
    /// Whether the client is sending the body. A client that awaits `100 Continue` starts sending
    /// when the body is first read.
    is_sent: bool,
    rest: Option<oneshot::Sender<Remainder>>,
}

/// The unread remainder of an upload.
struct Remainder {
    body: Incoming,
    is_sent: bool,
}

impl Upload {
    /// Wraps a request's body, and returns a guard to attach to the response.
    pub(crate) fn wrap(request: Request<Incoming>) -> (Request<Body>, DrainGuard) {
        if http_body::Body::is_end_stream(request.body()) {
            return (request.map(|_| Body::empty()), DrainGuard(None));
        }
        let (left, rest) = oneshot::channel();
        // In HTTP/2, reading the body doesn't trigger `100 Continue`, and the client loses the
        // response if the body is left unread.
        let is_sent = !has_expect(request.headers()) || request.version() == Version::HTTP_2;
        let upload = |body| Self { body: Some(body), is_sent, rest: Some(left) };
        (request.map(upload).map(Body::new), DrainGuard(Some(rest)))
    }
}

impl http_body::Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.is_sent = true;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if !matches!(frame, Some(Ok(_))) {
            self.body = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(http_body::Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or_else(|| SizeHint::with_exact(0), http_body::Body::size_hint)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let body = self.body.take().filter(|body| !http_body::Body::is_end_stream(body));
        if let (Some(body), Some(rest)) = (body, self.rest.take()) {
            // The receiver is gone if the client has disconnected.
            let _ = rest.send(Remainder { body, is_sent: self.is_sent });
        }
    }
}

/// A guard that drains the remainder of an upload once the client has the response.
pub(crate) struct DrainGuard(Option<oneshot::Receiver<Remainder>>);

impl DrainGuard {
    pub(crate) fn attach(self, response: Response<Body>) -> Response<Body> {
        if self.0.is_none() {
            return response;
        }
        response.map(|body| body.guard(self))
    }
}

impl Drop for DrainGuard {
    fn drop(&mut self) {
        let Some(mut left) = self.0.take() else { return };
        let rest = left.try_recv();
        if matches!(rest, Err(oneshot::error::TryRecvError::Closed)) {
            return;
        }
        let read = async move {
            let Ok(mut rest) = (match rest {
                Ok(rest) => Ok(rest),
                // A server may respond and keep reading.
                Err(_) => left.await,
            }) else {
                return;
            };
            while rest.is_sent && matches!(rest.body.frame().await, Some(Ok(_))) {}
        };
        // Without a runtime, the connection is gone too.
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_task(tokio::time::timeout(LINGER, read));
        }
    }
}

/// The server's reaction to `Expect: 100-continue`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ExpectState {
    Pending,
    Continue,
    /// The server sent its final response without requesting the body.
    Responded,
}

/// Withholds the body of a request with `Expect: 100-continue` until the server requests it. The
/// returned signal must be attached to the response.
pub(crate) fn expect_continue(request: Request<Body>) -> (Request<Body>, ContinueSignal) {
    if !has_expect(request.headers()) || http_body::Body::is_end_stream(request.body()) {
        return (request, ContinueSignal(None));
    }
    let (sender, state) = watch::channel(ExpectState::Pending);
    let gate: BoxFuture<'static, _> = Box::pin(wait_for_continue(state));
    (
        request.map(|body| Body::new(GatedBody { gate: Some(gate), body })),
        ContinueSignal(Some(Arc::new(sender))),
    )
}

/// Resolves when the body should be sent, or fails once it is no longer wanted.
async fn wait_for_continue(mut state: watch::Receiver<ExpectState>) -> Result<(), Failure> {
    let changed = state.wait_for(|state| *state != ExpectState::Pending);
    match tokio::time::timeout(CONTINUE_TIMEOUT, changed)
        .await
        .map(|changed| changed.map(|state| *state))
    {
        Err(_) | Ok(Ok(ExpectState::Continue)) => return Ok(()),
        _ => {}
    }
    // A body error closes the connection, so wait until the response has been read.
    while state.changed().await.is_ok() {}
    Err("request body not sent: the server responded without waiting for it".into())
}

/// Signals the server's reaction to a withheld body.
#[derive(Clone)]
pub(crate) struct ContinueSignal(Option<Arc<watch::Sender<ExpectState>>>);

impl ContinueSignal {
    pub(crate) fn on_continue(&self) {
        if let Some(sender) = &self.0 {
            sender.send_replace(ExpectState::Continue);
        }
    }

    pub(crate) fn attach(self, response: Response<Body>) -> Response<Body> {
        let Some(sender) = &self.0 else { return response };
        sender.send_if_modified(|state| {
            let has_waited = *state == ExpectState::Pending;
            *state = if has_waited { ExpectState::Responded } else { *state };
            has_waited
        });
        response.map(|body| body.guard(self))
    }
}

/// A body that isn't polled until its gate resolves.
struct GatedBody {
    gate: Option<BoxFuture<'static, Result<(), Failure>>>,
    body: Body,
}

impl http_body::Body for GatedBody {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Failure>>> {
        if let Some(gate) = &mut self.gate {
            let gate = ready!(gate.as_mut().poll(cx));
            self.gate = None;
            if let Err(error) = gate {
                return Poll::Ready(Some(Err(error)));
            }
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Signals each time the server accepts part of a request body.
pub(crate) struct Progress(watch::Receiver<()>);

impl Progress {
    pub(crate) fn track(request: Request<Body>) -> (Request<Body>, Self) {
        let (took, taken) = watch::channel(());
        if http_body::Body::is_end_stream(request.body()) {
            return (request, Self(taken));
        }
        (request.map(|body| body.inspect(move |_| took.send_replace(()))), Self(taken))
    }

    /// Waits for the response, for at most `timeout` since the upload last made progress.
    pub(crate) async fn wait<T>(
        mut self,
        timeout: Duration,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let mut answer = pin!(answer);
        loop {
            tokio::select! {
                answer = &mut answer => return Some(answer),
                Ok(()) = self.0.changed() => {}
                () = tokio::time::sleep(timeout) => return None,
            }
        }
    }
}

/// A connector that produces [`OriginStream`]s to one server.
#[derive(Clone, Debug)]
pub(crate) struct OriginConnector(pub(crate) HttpConnector, pub(crate) Uri);

impl Service<Uri> for OriginConnector {
    type Response = OriginStream;
    type Error = <HttpConnector as Service<Uri>>::Error;
    type Future = BoxFuture<'static, Result<OriginStream, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connecting = self.0.call(self.1.clone());
        Box::pin(async move { Ok(OriginStream(connecting.await?)) })
    }
}

/// A connection to a server. A server that rejects an upload may hang up in the middle of it; later
/// writes are silently discarded, so that its response can still be read.
pub(crate) struct OriginStream(TokioIo<TcpStream>);

fn unless_hung_up(written: Poll<io::Result<usize>>, len: usize) -> Poll<io::Result<usize>> {
    written.map(|written| match written.as_ref().map_err(io::Error::kind) {
        Err(io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) => Ok(len),
        _ => written,
    })
}

impl Write for OriginStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        unless_hung_up(Pin::new(&mut self.0).poll_write(cx, bytes), bytes.len())
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = pieces.iter().map(|piece| piece.len()).sum();
        unless_hung_up(Pin::new(&mut self.0).poll_write_vectored(cx, pieces), len)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl Read for OriginStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl Connection for OriginStream {
    fn connected(&self) -> Connected {
        self.0.connected()
    }
}
