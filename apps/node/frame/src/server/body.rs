//! A blocking reader over a request body.

use std::{
    future::Future,
    io::{self, Read},
    time::Duration,
};

use aether_node_api::{errors::error_chain, problem::Problem};
use axum::{BoxError, http::StatusCode};
use bytes::{Buf as _, Bytes, BytesMut};
use futures::{Stream, StreamExt as _};
use tokio::sync::mpsc;

/// Minimum number of bytes forwarded at a time.
const CHUNK_SIZE: usize = 16 * 1024;

/// Timeout for receiving one chunk from the client. The upload holds a concurrency permit that
/// other requests may be waiting for.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// A streaming reader of a request body, for use on a blocking thread.
pub struct BodyReader {
    /// The body's chunks. An empty chunk marks the end; a truncated body has none.
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    chunk: Bytes,
    has_ended: bool,
}

impl BodyReader {
    /// Returns the reader, and a future that feeds it and reports errors in the body.
    pub fn new<S, E>(
        body: &mut S,
    ) -> (Self, impl Future<Output = Result<(), Problem>> + use<'_, S, E>)
    where
        S: Stream<Item = Result<Bytes, E>> + Unpin,
        E: Into<BoxError>,
    {
        let (feed, chunks) = mpsc::channel(4);
        (Self { chunks, chunk: Bytes::new(), has_ended: false }, forward(body, feed, CHUNK_TIMEOUT))
    }
}

async fn forward<S, E>(
    body: &mut S,
    feed: mpsc::Sender<io::Result<Bytes>>,
    timeout: Duration,
) -> Result<(), Problem>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Into<BoxError>,
{
    loop {
        let problem = match tokio::time::timeout(timeout, next_chunk(body)).await {
            Ok(Ok(chunk)) => {
                let is_last = chunk.is_empty();
                if feed.send(Ok(chunk)).await.is_err() || is_last {
                    return Ok(());
                }
                continue;
            }
            Ok(Err(error)) => {
                let detail = format!("failed to read the request body: {}", error_chain(&*error));
                Problem::new(StatusCode::BAD_REQUEST, detail)
            }
            Err(_) => {
                let detail = format!(
                    "timed out reading the request body: received less than {CHUNK_SIZE} bytes in \
                     {timeout:?}"
                );
                Problem::new(StatusCode::REQUEST_TIMEOUT, detail)
            }
        };
        let _ = feed.send(Err(io::Error::other(problem.detail.clone()))).await;
        return Err(problem);
    }
}

/// Reads the next chunk, which is empty at the end of the body.
async fn next_chunk<S, E>(body: &mut S) -> Result<Bytes, BoxError>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Into<BoxError>,
{
    let mut chunk = BytesMut::new();
    while chunk.len() < CHUNK_SIZE
        && let Some(more) = body.next().await
    {
        chunk.extend_from_slice(&more.map_err(Into::into)?);
    }
    Ok(chunk.freeze())
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() && !self.has_ended {
            let gone = || Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            self.chunk = self.chunks.blocking_recv().unwrap_or_else(gone)?;
            self.has_ended = self.chunk.is_empty();
        }
        let len = self.chunk.len().min(buffer.len());
        buffer[..len].copy_from_slice(&self.chunk[..len]);
        self.chunk.advance(len);
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    type Piece = Result<Bytes, io::Error>;

    async fn read(
        mut body: impl Stream<Item = Piece> + Unpin,
    ) -> (Result<(), Problem>, io::Result<Vec<u8>>) {
        let (feed, chunks) = mpsc::channel(4);
        let mut reader = BodyReader { chunks, chunk: Bytes::new(), has_ended: false };
        let reading = tokio::task::spawn_blocking(move || {
            let mut all = Vec::new();
            reader.read_to_end(&mut all).map(|_| all)
        });
        let (fed, read) =
            tokio::join!(forward(&mut body, feed, Duration::from_millis(50)), reading);
        (fed, read.unwrap())
    }

    #[tokio::test]
    async fn a_body_is_read_whole_or_not_at_all() {
        let chunks = || ["one", "", "two"].map(|text| Piece::Ok(text.into()));
        let (fed, all) = read(stream::iter(chunks())).await;
        assert!(fed.is_ok());
        assert_eq!(all.unwrap(), b"onetwo");
        let torn = stream::iter(chunks()).chain(stream::iter([Err(io::Error::other("gone"))]));
        let (fed, all) = read(torn).await;
        assert_eq!(fed.unwrap_err().status, 400);
        assert!(all.is_err());
        let slow = stream::iter(chunks()).chain(stream::pending());
        let (fed, all) = read(slow).await;
        assert_eq!(fed.unwrap_err().status, 408);
        assert!(all.is_err());
    }

    #[test]
    fn what_nobody_feeds_any_more_is_not_whole() {
        let (feed, chunks) = mpsc::channel(4);
        let mut reader = BodyReader { chunks, chunk: Bytes::new(), has_ended: false };
        feed.try_send(Ok("one".into())).unwrap();
        drop(feed);
        assert!(reader.read_to_end(&mut Vec::new()).is_err());
    }
}
