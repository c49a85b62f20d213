//! Encodes the responses of a call. Their memory stays reserved until they are sent.

use std::convert::Infallible;

use aether_mesh::memory::Reservation;
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use http::{HeaderMap, HeaderValue, Response, header::CONTENT_TYPE};
use http_body::Frame;
use http_body_util::{Full, StreamBody};
use serde_json::{Value, json};
use tonic::{Status, body::Body};

use super::{
    exchange::{CallMemory, Messages, Wire},
    status::http_status,
};

/// The frame size up to which ready gRPC messages are batched, in bytes.
const FULL_FRAME: usize = 32 << 10;

fn with_type(body: Body, content_type: &'static str) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Appends a gRPC message: the compression flag (0), the length, and the encoded message.
fn push_message(frame: &mut Vec<u8>, message: &impl Wire) {
    let len = message.encoded_len();
    frame.reserve(5 + len);
    frame.push(0);
    frame.extend(u32::try_from(len).expect("responses are limited to 1 GiB").to_be_bytes());
    message.encode(frame).expect("encoding into a Vec can't run out of space");
}

/// Waits for messages and encodes them. Also returns the call's status, if it has ended.
async fn next_frame<R: Wire>(messages: &mut Messages<R>) -> (Vec<u8>, Option<Status>) {
    let mut frame = Vec::new();
    let mut ready = Some(messages.next().await);
    loop {
        match ready {
            None => return (frame, None),
            Some(None) => return (frame, Some(Status::ok(""))),
            Some(Some(Err(status))) => return (frame, Some(status)),
            Some(Some(Ok(message))) => push_message(&mut frame, &message),
        }
        ready = if frame.len() < FULL_FRAME { messages.next().now_or_never() } else { None };
    }
}

/// Encodes a gRPC response. Tonic's encoder is avoided because it keeps a buffer as large as the
/// largest message.
pub(super) fn grpc<R: Wire>(
    messages: impl Stream<Item = Result<R, Status>> + Send + 'static,
    memory: CallMemory,
) -> Response<Body> {
    let next = |state: Option<(Messages<R>, CallMemory)>| async move {
        let (mut messages, memory) = state?;
        let (data, status) = next_frame(&mut messages).await;
        let data = (!data.is_empty()).then(|| Frame::data(memory.take().attach(data)));
        let state = status.is_none().then_some((messages, memory));
        let trailers = status.map(|status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        });
        Some((stream::iter(data.map(Ok).into_iter().chain(trailers)), state))
    };
    let frames = stream::unfold(Some((messages.boxed(), memory)), next).flatten();
    with_type(Body::new(StreamBody::new(frames)), "application/grpc")
}

fn into_json(message: impl Wire) -> Value {
    message.to_json(&[]).unwrap_or_default()
}

pub(super) fn json(message: impl Wire, memory: Reservation) -> Response<Body> {
    let text = into_json(message).to_string();
    with_type(Body::new(Full::new(memory.attach(text))), "application/json")
}

/// Encodes a JSON stream, with a line for each message.
pub(super) fn json_lines<R: Wire>(
    messages: impl Stream<Item = Result<R, Status>> + Send + 'static,
    memory: CallMemory,
) -> Response<Body> {
    let line = move |message: Result<R, Status>| {
        let line = match message {
            Ok(message) => format!("{{\"result\":{}}}\n", into_json(message)),
            Err(status) => format!("{}\n", stream_error(&status)),
        };
        Ok::<_, Infallible>(Frame::data(memory.take().attach(line)))
    };
    with_type(Body::new(StreamBody::new(messages.map(line))), "application/json")
}

/// Returns the last line of a JSON stream that has failed.
fn stream_error(status: &Status) -> Value {
    let code = i32::from(status.code());
    let http = http_status(status.code());
    json!({"error": {
        "code": code,
        "grpc_code": code,
        "http_code": http.as_u16(),
        "http_status": http.canonical_reason(),
        "message": status.message(),
    }})
}

pub(super) fn json_response(value: &Value) -> Response<Body> {
    with_type(Body::new(value.to_string()), "application/json")
}

/// Returns the response of a failed call, with the status as an extension.
pub(super) fn refusal(status: Status, is_grpc: bool) -> Response<Body> {
    let mut response = if is_grpc { status.clone().into_http() } else { json_refusal(&status) };
    response.extensions_mut().insert(status);
    response
}

fn json_refusal(status: &Status) -> Response<Body> {
    let message = status.message();
    let code = i32::from(status.code());
    let mut response = json_response(&json!({"error": message, "message": message, "code": code}));
    *response.status_mut() = http_status(status.code());
    response
}
