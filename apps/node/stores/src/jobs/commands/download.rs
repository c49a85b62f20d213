//! Downloads of results and blobs, which go on after a broken connection.

use std::{path::Path, time::Duration};

use aether_jobs::JobId;
use aether_node_api::{blobs::BlobFile, client::Client};
use aether_store::files;
use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use futures::TryStreamExt as _;
use tokio::time::timeout;

use super::{
    blocking,
    destination::{Sink, create},
    link::Link,
};

/// How often a download may break off without having got further than before.
const MAX_FRUITLESS: usize = 3;
/// How long a node may stay silent in the middle of a download.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Content that never changes.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Result(JobId),
    Part(JobId, u32),
    Blob(&'a str),
}

/// Writes all of a source, which has at least `size` bytes, or fails.
pub(super) async fn download(
    link: &Link<'_>,
    source: Source<'_>,
    size: u64,
    mut sink: Sink,
) -> anyhow::Result<()> {
    let open = async |node: &Client| match source {
        Source::Result(id) => node.job_result(id).await,
        Source::Part(id, part) => node.job_part(id, part).await,
        Source::Blob(id) => node.read_blob(id).await,
    };
    let mut written = 0;
    let mut fruitless = 0;
    loop {
        let mut chunks = link.call(open).await?;
        let mut to_skip = written;
        let cause = loop {
            let chunk = match timeout(IDLE_TIMEOUT, chunks.try_next()).await {
                Ok(Ok(Some(chunk))) => skip(chunk, &mut to_skip),
                Ok(Ok(None)) if written >= size => {
                    return blocking(move || Ok(sink.flush()?)).await;
                }
                Ok(Ok(None)) => break anyhow!("{size} bytes were expected"),
                Ok(Err(error)) => break error.into(),
                Err(_) => break anyhow!("the node sent nothing for {IDLE_TIMEOUT:?}"),
            };
            if !chunk.is_empty() {
                written += chunk.len() as u64;
                fruitless = 0;
                sink = blocking(move || Ok(sink.write_all(&chunk).map(|()| sink)?)).await?;
            }
        };
        fruitless += 1;
        if fruitless > MAX_FRUITLESS {
            return Err(cause.context(format!("the download broke off after {written} bytes")));
        }
    }
}

/// Removes the bytes that an earlier connection has delivered.
fn skip(mut chunk: Bytes, to_skip: &mut u64) -> Bytes {
    let skipped = (*to_skip).min(chunk.len() as u64);
    *to_skip -= skipped;
    chunk.split_off(skipped as usize)
}

/// Writes the files of a collection into a folder.
pub(super) async fn download_files(
    link: &Link<'_>,
    listed: &[BlobFile],
    folder: &Path,
) -> anyhow::Result<()> {
    for BlobFile { name, id, size } in listed {
        let is_plain = |part| !matches!(part, "" | "." | "..") && files::is_file_name(part);
        ensure!(name.split('/').all(is_plain), "invalid file name {name:?}");
        let path = folder.join(name);
        let sink = files::create_private_dir(files::parent(&path)).and_then(|()| create(&path));
        let sink = sink.with_context(|| format!("can't create {}", path.display()))?;
        download(link, Source::Blob(id), *size, sink).await?;
    }
    Ok(())
}
