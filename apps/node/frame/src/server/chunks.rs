//! A body that a blocking thread writes.

use std::{
    io::{self, Write},
    mem,
    time::Duration,
};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use tokio::{
    runtime::Handle,
    sync::mpsc::{self, error::SendTimeoutError},
};

/// Approximate number of bytes sent at a time.
const CHUNK_SIZE: usize = 64 * 1024;

/// Maximum number of chunks buffered for a slow reader.
pub const MAX_CHUNKS: usize = 4;

/// Maximum time for which a reader may stop reading. It is limited because the writer holds a
/// thread, and keeps the data that it sends on disk.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// A writer that sends chunks to a channel, for use on a blocking thread.
pub struct ChunkWriter {
    runtime: Handle,
    chunks: mpsc::Sender<io::Result<Bytes>>,
    chunk: Vec<u8>,
}

impl ChunkWriter {
    pub fn new(chunks: mpsc::Sender<io::Result<Bytes>>) -> Self {
        Self { runtime: Handle::current(), chunks, chunk: Vec::with_capacity(CHUNK_SIZE) }
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunk.extend_from_slice(bytes);
        if self.chunk.len() >= CHUNK_SIZE {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let chunk = mem::replace(&mut self.chunk, Vec::with_capacity(CHUNK_SIZE));
        let sent = self.chunks.send_timeout(Ok(chunk.into()), SEND_TIMEOUT);
        self.runtime.block_on(sent).map_err(|error| match error {
            SendTimeoutError::Timeout(_) => io::ErrorKind::TimedOut.into(),
            SendTimeoutError::Closed(_) => io::ErrorKind::BrokenPipe.into(),
        })
    }
}

/// Streams what `write` writes on a blocking thread. If it fails or panics, the stream ends with an
/// error, so that the reader can't take a part for the whole.
pub fn written_by(
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let (chunks, mut taken) = mpsc::channel(MAX_CHUNKS);
    let mut writer = ChunkWriter::new(chunks);
    let writing = aether_task::spawn_blocking(move || {
        write(&mut writer)?;
        writer.flush()
    });
    let outcome = stream::once(async { writing.await? });
    let failure = outcome.filter_map(|outcome| async { outcome.err().map(Err) });
    stream::poll_fn(move |context| taken.poll_recv(context)).chain(failure)
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_writer_that_fails_or_panics_fails_the_stream() {
        let whole: Vec<_> = written_by(|out| out.write_all(b"all")).try_collect().await.unwrap();
        assert_eq!(whole, ["all"]);
        let failed = written_by(|_| Err(io::Error::other("the disk failed")));
        assert!(failed.try_collect::<Vec<_>>().await.is_err());
        assert!(written_by(|_| panic!("a bug")).try_collect::<Vec<_>>().await.is_err());
    }
}
