//! Decodes the requests of a call, reserving memory as their bytes arrive.

use std::time::Duration;

use futures::{Stream, StreamExt as _, TryStreamExt as _, future, stream};
use http_body_util::{BodyDataStream, BodyStream, StreamBody};
use hyper::body::Incoming;
use serde_json::{Value, json};
use tonic::{Code, Status, Streaming, codec::BufferSettings};
use tonic_prost::ProstDecoder;

use super::exchange::{CallMemory, Messages, Wire};
use crate::error::Error;

/// The maximum size of a gRPC message from a client, as in etcd.
const MAX_MESSAGE: usize = 2 << 20;
/// The maximum size of a JSON message. It is larger because values are in base64.
const MAX_JSON: usize = 2 * MAX_MESSAGE;
/// How many times a request is copied before it is in the log.
const COPIES: usize = 4;
/// How long the rest of a rejected body is read and discarded. Closing earlier would reset the
/// connection, and the client could miss the error.
const LINGER: Duration = Duration::from_secs(5);

/// Returns the messages of a body. The caller releases `memory` when it is done with them.
pub(super) fn read<Q: Wire>(body: Incoming, is_grpc: bool, memory: CallMemory) -> Messages<Q> {
    if is_grpc {
        return grpc(body, memory);
    }
    let reader = JsonReader { body: BodyDataStream::new(body), buffer: Vec::new(), memory };
    let parse = |value| future::ready(Q::from_json(&value, &[]).map_err(Status::invalid_argument));
    reader.values().and_then(parse).boxed()
}

fn grpc<Q: Wire>(body: Incoming, memory: CallMemory) -> Messages<Q> {
    let frames = BodyStream::new(body).map(move |frame| {
        let frame = frame.map_err(|error| Status::from_error(error.into()))?;
        let len = frame.data_ref().map_or(0, |data| data.len());
        memory.lock().grow(COPIES * len).map_err(Error::from)?;
        Ok::<_, Status>(frame)
    });
    let too_large = |status: Status| match status.code() {
        Code::OutOfRange => Status::resource_exhausted(status.message()),
        _ => status,
    };
    let decoder = ProstDecoder::new(BufferSettings::new(512, 32 << 10));
    let messages =
        Streaming::new_request(decoder, StreamBody::new(frames), None, Some(MAX_MESSAGE));
    messages.map_err(too_large).boxed()
}

/// Estimates the memory that a chunk of JSON needs once it is parsed.
fn parsed_size(text: &[u8]) -> usize {
    let size = |byte: &u8| match byte {
        b'{' => 768,
        b'[' | b',' => 128,
        _ => COPIES,
    };
    text.iter().map(size).sum()
}

struct JsonReader {
    body: BodyDataStream<Incoming>,
    buffer: Vec<u8>,
    memory: CallMemory,
}

impl JsonReader {
    /// Parses values as they arrive, one after the other. An empty body counts as `{}`.
    fn values(self) -> impl Stream<Item = Result<Value, Status>> {
        stream::try_unfold((self, true), |(mut reader, is_first)| async move {
            let value = reader.next().await?.or_else(|| is_first.then(|| json!({})));
            Ok(value.map(|value| (value, (reader, false))))
        })
    }

    async fn next(&mut self) -> Result<Option<Value>, Status> {
        loop {
            let mut values = serde_json::Deserializer::from_slice(&self.buffer).into_iter();
            // Each attempt parses the whole buffer, so only try if the buffer ends with a closing
            // brace.
            let may_be_whole = self.buffer.trim_ascii_end().ends_with(b"}");
            if let Some(Ok(value)) = may_be_whole.then(|| values.next()).flatten() {
                self.buffer.drain(..values.byte_offset());
                if self.buffer.trim_ascii().is_empty() {
                    self.buffer = Vec::new();
                }
                return Ok(Some(value));
            }
            let chunk = self.body.try_next().await;
            let Some(chunk) = chunk.map_err(|error| Status::cancelled(error.to_string()))? else {
                return self.end().map(|()| None);
            };
            if let Err(error) = self.push(&chunk) {
                self.discard().await;
                return Err(error.into());
            }
        }
    }

    fn push(&mut self, chunk: &[u8]) -> Result<(), Error> {
        if self.buffer.len() + chunk.len() > MAX_JSON {
            return Err(Error::TooLarge);
        }
        self.memory.lock().grow(parsed_size(chunk))?;
        self.buffer.extend_from_slice(chunk);
        Ok(())
    }

    /// Checks that no incomplete value is left at the end of the body.
    fn end(&self) -> Result<(), Status> {
        if self.buffer.trim_ascii().is_empty() {
            return Ok(());
        }
        let error = serde_json::from_slice::<Value>(&self.buffer).err();
        let why = error.map_or("expected an object".to_owned(), |error| error.to_string());
        Err(Status::invalid_argument(format!("invalid request body: {why}")))
    }

    async fn discard(&mut self) {
        self.buffer = Vec::new();
        drop(self.memory.take());
        let rest = async { while let Ok(Some(_)) = self.body.try_next().await {} };
        let _ = tokio::time::timeout(LINGER, rest).await;
    }
}
