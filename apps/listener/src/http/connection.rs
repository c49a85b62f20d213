//! Serves one connection. Its stream, service and bodies are boxed, so that hyper's server is
//! compiled here once, and not for each server and kind of stream.

use std::{convert::Infallible, error::Error, fmt, io};

use futures::future::{BoxFuture, FutureExt as _};
use http_body_util::{BodyExt as _, combinators::UnsyncBoxBody};
use hyper::{
    Request, Response,
    body::{Body, Bytes, Incoming},
    service::Service,
};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{drive, http1_builder};

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

type BoxResponse = Response<UnsyncBoxBody<Bytes, io::Error>>;
type Answer = BoxFuture<'static, Result<BoxResponse, Infallible>>;

struct BoxService<'a>(Box<dyn Fn(Request<Incoming>) -> Answer + Send + 'a>);

impl Service<Request<Incoming>> for BoxService<'_> {
    type Response = BoxResponse;
    type Error = Infallible;
    type Future = Answer;

    fn call(&self, request: Request<Incoming>) -> Answer {
        (self.0)(request)
    }
}

/// A client's connection, ready to be served. Its requests may upgrade it, as to a WebSocket.
pub struct Connection<'a> {
    stream: TokioIo<Box<dyn Stream>>,
    service: BoxService<'a>,
    stop: BoxFuture<'a, ()>,
}

impl<'a> Connection<'a> {
    /// Prepares to call `answer` for each request. When `stop` completes, the connection finishes
    /// the requests in flight and accepts no new ones.
    pub fn new<F, B>(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        stop: impl Future<Output = ()> + Send + 'a,
        answer: impl Fn(Request<Incoming>) -> F + Send + 'a,
    ) -> Self
    where
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes, Error: Error + Send + Sync> + Send + 'static,
    {
        let box_body = |body: B| body.map_err(io::Error::other).boxed_unsync();
        let service =
            move |request| answer(request).map(move |response| Ok(response.map(box_body))).boxed();
        Self {
            stream: TokioIo::new(Box::new(stream)),
            service: BoxService(Box::new(service)),
            stop: Box::pin(stop),
        }
    }

    /// Serves HTTP/1.1 or HTTP/2, as the client chooses, with the settings of a
    /// [`builder`](super::builder). Ends when the connection is closed or upgraded.
    pub fn serve(self, builder: Builder<TokioExecutor>) -> BoxFuture<'a, io::Result<()>> {
        let open = builder.serve_connection_with_upgrades(self.stream, self.service).into_owned();
        let served = drive(open, self.stop, |open| open.graceful_shutdown());
        Box::pin(served.map(|served| served.map_err(io::Error::other)))
    }

    /// Like [`serve`](Self::serve), but refuses HTTP/2.
    pub fn serve_http1(self) -> BoxFuture<'a, io::Result<()>> {
        let open = http1_builder().serve_connection(self.stream, self.service).with_upgrades();
        let served = drive(open, self.stop, |open| open.graceful_shutdown());
        Box::pin(served.map(|served| served.map_err(io::Error::other)))
    }
}

impl fmt::Debug for Connection<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}
