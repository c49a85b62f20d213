//! Service definitions: endpoints and their handlers.

use std::{collections::BTreeMap, fmt, future::Future, sync::Arc};

use bytes::Bytes;
use futures::future::BoxFuture;
use libp2p::PeerId;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::{mpsc, oneshot};

use super::{
    Context,
    inbound::HandlerItem,
    proto::{
        frame::{CallError, Code},
        session::MAX_ITEM,
    },
};
use crate::common::cbor;

/// A service definition: its endpoints and its load limits.
///
/// ```
/// use aether_mesh::{Call, Failure, Service};
///
/// async fn divide(call: Call<(u64, u64)>) -> Result<u64, Failure> {
///     let (a, b) = call.value;
///     a.checked_div(b).ok_or_else(|| Failure::new(1, "division by zero"))
/// }
///
/// let service = Service::new().version("1.2.0").endpoint("divide", divide);
/// ```
#[derive(Clone)]
pub struct Service {
    pub(super) version: String,
    pub(super) endpoints: BTreeMap<String, Endpoint>,
    pub(super) concurrency: u32,
    pub(super) rate: Option<u32>,
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints: Vec<&String> = self.endpoints.keys().collect();
        f.debug_struct("Service")
            .field("version", &self.version)
            .field("endpoints", &endpoints)
            .field("concurrency", &self.concurrency)
            .field("rate", &self.rate)
            .finish()
    }
}

impl Default for Service {
    fn default() -> Self {
        Self::new()
    }
}

impl Service {
    /// Creates a service with no endpoints, version `0.1.0` and a concurrency of 256.
    pub fn new() -> Self {
        Self { version: "0.1.0".into(), endpoints: BTreeMap::new(), concurrency: 256, rate: None }
    }

    /// Sets the announced semver version (<https://semver.org>), at most 64 bytes.
    #[must_use]
    pub fn version(mut self, version: &str) -> Self {
        version.clone_into(&mut self.version);
        self
    }

    /// Sets the maximum number of concurrent calls, at least 1. Further calls are refused as
    /// overloaded, with a retry delay.
    #[must_use]
    pub fn concurrency(mut self, calls: u32) -> Self {
        self.concurrency = calls.max(1);
        self
    }

    /// Limits each peer to `calls` per second, with a burst of the same size. Further calls are
    /// refused as overloaded. By default only [`concurrency`](Self::concurrency) applies.
    #[must_use]
    pub fn rate(mut self, calls: u32) -> Self {
        self.rate = Some(calls.max(1));
        self
    }

    /// Adds an endpoint with a single reply. Arguments and replies are encoded as CBOR with serde,
    /// at most 4 MiB each.
    ///
    /// Handlers run concurrently, up to [`concurrency`](Self::concurrency), each in its own task
    /// unless it completes on a first inline poll. If the caller cancels or is lost, or the
    /// deadline passes, the handler is dropped at its next `await`. A panic only fails that call.
    #[must_use]
    pub fn endpoint<A, R, F, Fut>(mut self, name: &str, handler: F) -> Self
    where
        A: DeserializeOwned + Send + 'static,
        R: Serialize,
        F: Fn(Call<A>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<R, Failure>> + Send + 'static,
    {
        let run = move |raw: RawCall| -> BoxFuture<'static, Result<Bytes, CallError>> {
            match raw.decode() {
                Err(error) => Box::pin(std::future::ready(Err(error))),
                Ok(call) => {
                    let answer = handler(call);
                    Box::pin(async move { encode(&answer.await?) })
                }
            }
        };
        self.endpoints.insert(name.to_owned(), Endpoint::Reply(Arc::new(run)));
        self
    }

    /// Adds an endpoint that replies with a stream of items, each at most 64 KiB encoded. The
    /// stream ends when the handler returns. Otherwise like [`endpoint`](Self::endpoint).
    #[must_use]
    pub fn stream<A, R, F, Fut>(mut self, name: &str, handler: F) -> Self
    where
        A: DeserializeOwned + Send + 'static,
        R: Serialize + 'static,
        F: Fn(Call<A>, Items<R>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let run =
            move |raw: RawCall, items: RawItems| -> BoxFuture<'static, Result<(), CallError>> {
                match raw.decode() {
                    Err(error) => Box::pin(std::future::ready(Err(error))),
                    Ok(call) => {
                        let items = Items { raw: items, kind: std::marker::PhantomData };
                        let answer = handler(call, items);
                        Box::pin(async move { Ok(answer.await?) })
                    }
                }
            };
        self.endpoints.insert(name.to_owned(), Endpoint::Items(Arc::new(run)));
        self
    }
}

type UnaryHandler = dyn Fn(RawCall) -> BoxFuture<'static, Result<Bytes, CallError>> + Send + Sync;
type StreamHandler =
    dyn Fn(RawCall, RawItems) -> BoxFuture<'static, Result<(), CallError>> + Send + Sync;

/// One endpoint's handler.
#[derive(Clone)]
pub(super) enum Endpoint {
    /// A handler with a single reply.
    Reply(Arc<UnaryHandler>),
    /// A handler that streams items.
    Items(Arc<StreamHandler>),
}

/// A call whose arguments haven't been decoded.
pub(super) struct RawCall {
    pub(super) body: Bytes,
    pub(super) caller: PeerId,
    pub(super) context: Context,
}

impl RawCall {
    fn decode<A: DeserializeOwned>(self) -> Result<Call<A>, CallError> {
        // ciborium refuses nesting deeper than 256.
        match cbor::decode(&self.body) {
            Ok(value) => Ok(Call { value, caller: self.caller, context: self.context }),
            Err(error) => Err(CallError::new(Code::Malformed, error)),
        }
    }
}

/// A call, as passed to a handler.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Call<T> {
    /// The arguments.
    pub value: T,
    /// The calling node, authenticated by the transport.
    pub caller: PeerId,
    /// The deadline and trace. Calls that the handler makes in this task inherit them.
    pub context: Context,
}

/// An application error from a handler. It counts as a normal reply and isn't retried.
///
/// Any error converts into a failure with code 0, so `?` works in handlers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// An application-defined code.
    pub code: u32,
    /// A human-readable message, of which at most 512 bytes are sent.
    pub message: String,
}

impl Failure {
    /// Creates an application error.
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(0, error.to_string())
    }
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        Self::new(Code::Application(failure.code), failure.message)
    }
}

/// The sender for the items of a handler's streamed reply.
pub struct Items<T> {
    raw: RawItems,
    kind: std::marker::PhantomData<fn(T)>,
}

impl<T> fmt::Debug for Items<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Items").finish_non_exhaustive()
    }
}

impl<T: Serialize> Items<T> {
    /// Sends an item, waiting if the caller is behind. About 64 KiB are buffered, in addition to
    /// the caller's window.
    ///
    /// # Errors
    ///
    /// If the item can't be encoded or exceeds 64 KiB. If the caller is gone, the handler is
    /// dropped instead.
    pub async fn send(&mut self, item: &T) -> Result<(), Failure> {
        let item = encode(item).map_err(|error| Failure::new(0, error.message))?;
        if item.len() > MAX_ITEM {
            let message =
                format!("stream item too large: {} bytes, the limit is {MAX_ITEM}", item.len());
            return Err(Failure::new(0, message));
        }
        self.raw.send(item).await;
        Ok(())
    }
}

/// The channel for encoded items from a handler to its session.
pub(super) struct RawItems {
    pub(super) call: u64,
    pub(super) session: mpsc::Sender<HandlerItem>,
}

impl RawItems {
    async fn send(&self, item: Bytes) {
        let (ack, acked) = oneshot::channel();
        let event = HandlerItem { call: self.call, item, ack };
        if self.session.send(event).await.is_ok() && acked.await.is_ok() {
            return;
        }
        // The call has ended, and the session is about to drop its handler.
        std::future::pending().await
    }
}

fn encode<T: Serialize>(value: &T) -> Result<Bytes, CallError> {
    cbor::encode(value).map_err(|error| {
        CallError::new(Code::Dropped, format!("failed to encode the reply: {error}"))
    })
}
