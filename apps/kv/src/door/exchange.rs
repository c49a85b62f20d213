//! One call, in either encoding: streams of messages in and out.

use std::{convert::Infallible, time::Duration};

use aether_consensus::SubmitError;
use bytes::Bytes;
use futures::{
    Stream, StreamExt as _, TryStreamExt as _, future,
    stream::{self, BoxStream},
};
use http::{HeaderValue, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{BodyDataStream, Full, StreamBody};
use hyper::body::Incoming;
use prost::Message;
use serde_json::{Value, json};
use tonic::{
    Status, Streaming,
    body::Body,
    codec::{BufferSettings, EncodeBody},
};
use tonic_prost::{ProstDecoder, ProstEncoder};

use super::status::{http_status, no_leader};
use crate::{
    error::Error,
    rpc::{ResponseHeader, TxnRequest, TxnResponse, json::Json},
    store::Store,
};

/// The maximum size of a gRPC message from a client, as in etcd.
const MAX_MESSAGE: usize = 2 << 20;
/// The same in JSON, where values are in base64.
const MAX_JSON: usize = 2 * MAX_MESSAGE;
/// The time without a leader after which a stream that asked for one ends.
const LEADERLESS: Duration = Duration::from_secs(3);
/// The interval at which that is checked.
const LEADER_CHECK: Duration = Duration::from_secs(1);

pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// A message that both encodings can carry.
pub(super) trait Wire: Message + Json + Send + 'static {}

impl<T: Message + Json + Send + 'static> Wire for T {}

/// The store that a call is for, and what the client said about itself.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) store: Store,
    /// The URL by which the client came.
    pub(super) url: Option<String>,
    /// Whether the client would rather try another member than wait for a leader.
    pub(super) needs_leader: bool,
    /// The id under which the client may repeat the request: its `Idempotency-Key`.
    pub(super) once: Option<HeaderValue>,
}

impl Caller {
    pub(super) async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        match &self.once {
            Some(id) => self.store.txn_once(id, request).await,
            None => self.store.txn(request).await,
        }
    }

    pub(super) fn header_at(&self, revision: i64) -> Option<ResponseHeader> {
        let group = &self.store.0.group;
        let cluster_id = self.store.0.cluster_id;
        let (member_id, raft_term) = group.status().map(|it| (it.me.incarnation, it.term)).ok()?;
        Some(ResponseHeader { cluster_id, member_id, revision, raft_term })
    }

    /// Returns a header with this member's current revision.
    pub(super) fn header(&self) -> Result<Option<ResponseHeader>, Status> {
        Ok(self.header_at(self.store.status()?.revision))
    }

    /// Completes a header that has only a revision.
    pub(super) fn complete(&self, header: &mut Option<ResponseHeader>) {
        *header = self.header_at(header.as_ref().map_or(0, |it| it.revision));
    }

    /// Waits until a stream must end, as the member has stopped or lacks the leader it needs.
    async fn ending(self) -> Status {
        let mut ticks = tokio::time::interval(LEADER_CHECK);
        let mut leaderless = Duration::ZERO;
        loop {
            // Polled, since the status changes with every write.
            tokio::select! {
                () = self.store.stopped() => return Error::Group(SubmitError::Closed).into(),
                _ = ticks.tick(), if self.needs_leader => {}
            }
            let has_leader = self.store.0.group.status().is_ok_and(|it| it.leader.is_some());
            leaderless = if has_leader { Duration::ZERO } else { leaderless + LEADER_CHECK };
            if leaderless > LEADERLESS {
                return no_leader();
            }
        }
    }
}

/// A call whose messages are yet to be read.
pub(super) struct Exchange {
    pub(super) caller: Caller,
    pub(super) is_grpc: bool,
    pub(super) body: Incoming,
}

fn buffers() -> BufferSettings {
    BufferSettings::new(512, 32 << 10)
}

/// Parses JSON values as they arrive, one after the other. An empty body counts as `{}`.
fn json_values(body: Incoming) -> impl Stream<Item = Result<Value, Status>> {
    type State = (BodyDataStream<Incoming>, Vec<u8>, bool);
    let next = |(mut body, mut buffer, is_first): State| async move {
        loop {
            let mut values = serde_json::Deserializer::from_slice(&buffer).into_iter::<Value>();
            // Parsing starts over with each chunk, so it waits for one that could end an object.
            let may_be_whole = buffer.trim_ascii_end().ends_with(b"}");
            if let Some(Ok(value)) = may_be_whole.then(|| values.next()).flatten() {
                buffer.drain(..values.byte_offset());
                return Ok(Some((value, (body, buffer, false))));
            }
            match body.try_next().await.map_err(|error| Status::cancelled(error.to_string()))? {
                Some(chunk) if buffer.len() + chunk.len() <= MAX_JSON => buffer.extend(chunk),
                Some(_) => return Err(Error::TooLarge.into()),
                None if buffer.trim_ascii().is_empty() => {
                    return Ok(is_first.then(|| (json!({}), (body, buffer, false))));
                }
                None => {
                    let why = serde_json::from_slice::<Value>(&buffer).err();
                    let why = why.map_or("expected an object".to_owned(), |it| it.to_string());
                    return Err(Status::invalid_argument(format!("the body is no request: {why}")));
                }
            }
        }
    };
    stream::try_unfold((BodyDataStream::new(body), Vec::new(), true), next)
}

fn requests<Q: Wire>(body: Incoming, is_grpc: bool) -> Messages<Q> {
    if is_grpc {
        let decoder = ProstDecoder::new(buffers());
        let too_large = |status: Status| match status.code() {
            tonic::Code::OutOfRange => Status::resource_exhausted(status.message()),
            _ => status,
        };
        return Streaming::new_request(decoder, body, None, Some(MAX_MESSAGE))
            .map_err(too_large)
            .boxed();
    }
    let parse = |value| future::ready(Q::from_json(&value, &[]).map_err(Status::invalid_argument));
    json_values(body).and_then(parse).boxed()
}

fn with_type(body: Body, content_type: &'static str) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn grpc<R: Wire>(
    messages: impl Stream<Item = Result<R, Status>> + Send + 'static,
) -> Response<Body> {
    let body = EncodeBody::new_server(
        ProstEncoder::new(buffers()),
        messages,
        None,
        Default::default(),
        None,
    );
    with_type(Body::new(body), "application/grpc")
}

pub(super) fn json_response(value: &Value) -> Response<Body> {
    with_type(Body::new(Full::new(Bytes::from(value.to_string()))), "application/json")
}

pub(super) fn refusal(status: Status, is_grpc: bool) -> Response<Body> {
    if is_grpc {
        return status.into_http();
    }
    let (message, code) = (status.message(), i32::from(status.code()));
    let mut response = json_response(&json!({"error": message, "message": message, "code": code}));
    *response.status_mut() = http_status(status.code());
    response
}

/// Returns a line of a JSON stream.
fn line<R: Wire>(message: Result<R, Status>) -> Result<Frame<Bytes>, Infallible> {
    let value = match message {
        Ok(message) => json!({"result": message.to_json(&[])}),
        Err(status) => {
            let (code, http) = (i32::from(status.code()), http_status(status.code()).as_u16());
            let message = status.message();
            json!({"error": {
                "code": code, "grpc_code": code, "http_code": http, "message": message,
            }})
        }
    };
    Ok(Frame::data(format!("{value}\n").into()))
}

impl Exchange {
    /// Answers a call with one request and one response.
    pub(super) async fn unary<Q: Wire, R: Wire, F: Future<Output = Result<R, Status>>>(
        self,
        handle: impl FnOnce(Caller, Q) -> F,
    ) -> Response<Body> {
        let Self { caller, is_grpc, body } = self;
        let answer = async {
            let mut requests = requests(body, is_grpc);
            let request = requests.try_next().await?;
            let request = request.ok_or_else(|| Status::internal("the request has no message"))?;
            // Reading to the end keeps an HTTP/1.1 connection usable.
            requests.try_next().await?;
            handle(caller, request).await
        };
        match answer.await {
            Err(status) => refusal(status, is_grpc),
            Ok(response) if is_grpc => grpc(stream::iter([Ok(response)])),
            Ok(response) => json_response(&response.to_json(&[]).unwrap_or_default()),
        }
    }

    /// Answers a call with streams. The responses end with the first error.
    pub(super) fn streaming<Q: Wire, R: Wire>(
        self,
        handle: impl FnOnce(Caller, Messages<Q>) -> Messages<R>,
    ) -> Response<Body> {
        let Self { caller, is_grpc, body } = self;
        let state = (Box::pin(caller.clone().ending()), handle(caller, requests(body, is_grpc)));
        let responses = stream::try_unfold(state, |(mut ending, mut responses)| async move {
            let next = tokio::select! {
                next = responses.try_next() => next?,
                status = &mut ending => return Err(status),
            };
            Ok(next.map(|response| (response, (ending, responses))))
        });
        match is_grpc {
            true => grpc(responses),
            false => with_type(Body::new(StreamBody::new(responses.map(line))), "application/json"),
        }
    }
}
