//! Splits a job's local input, and stages it on the node.

use std::{
    collections::BTreeMap,
    fmt,
    fs::File,
    io::{self, Write},
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use aether_jobs::{
    Blob, Input, Job, JobId,
    engine::{self, Split},
};
use aether_node_api::client::Client;
use aether_node_frame::{server::chunks, terminal::output};
use anyhow::{Context as _, anyhow, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use indicatif::HumanBytes;
use tokio_util::sync::CancellationToken;

use super::{blocking, input::LocalFiles, link::Link, show};

/// The number of splits that are uploaded at once.
const AT_ONCE: usize = 4;

/// A job whose files have yet to be staged.
pub(super) struct Upload {
    job: Job,
    local: LocalFiles,
    splits: Vec<Split>,
    /// The paths of the input, by the names that the splits have for them.
    paths: Arc<BTreeMap<String, PathBuf>>,
}

impl Upload {
    pub(super) async fn plan(job: Job, local: LocalFiles) -> anyhow::Result<Self> {
        let mut paths = BTreeMap::new();
        for file in &local.input {
            let path = paths.entry(file.name.clone()).or_insert_with(|| file.path.clone());
            ensure!(*path == file.path, "two inputs are named {:?}: give each once", file.name);
        }
        let program = job.program.clone();
        let files = local.input.clone();
        let splits = blocking(move || {
            let splits = engine::split(&program, &files, false, &CancellationToken::new());
            splits.map_err(show::task_error)
        });
        Ok(Self { job, splits: splits.await?, local, paths: Arc::new(paths) })
    }

    fn bytes(&self) -> u64 {
        self.splits.iter().map(Split::bytes).sum()
    }

    /// Returns the job with the ids of its staged files.
    pub(super) async fn stage(&self, link: &Link<'_>, id: JobId) -> anyhow::Result<Job> {
        let mut job = self.job.clone();
        for file in &self.local.with {
            let path = file.path.clone();
            let staged =
                stage(link, id, move |out| io::copy(&mut File::open(&path)?, out).map(drop));
            let blob = staged.await.with_context(|| format!("can't upload {}", file.name))?;
            job.files.insert(file.name.clone(), blob);
        }
        let Input::Staged(blobs) = &mut job.input else { return Ok(job) };
        let bar = link.progress.transfer("upload", self.bytes());
        let stage_split = async |split: Split| {
            let bytes = split.bytes();
            let paths = Arc::clone(&self.paths);
            let locate = move |name: &str| Ok(paths[name].clone());
            let blob =
                stage(link, id, move |out| split.pack(&locate, out).map_err(io::Error::other));
            blob.await.inspect(|_| bar.inc(bytes))
        };
        let staging = stream::iter(self.splits.iter().cloned()).map(stage_split);
        *blobs = staging.buffered(AT_ONCE).try_collect().await?;
        Ok(job)
    }
}

/// Describes the input.
impl fmt::Display for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Input::Shared(pattern) = &self.job.input {
            return write!(f, "{pattern} on the nodes that share it");
        }
        let files = show::count(self.local.input.len(), "file");
        let splits = show::count(self.splits.len(), "split");
        write!(f, "{files}, {}, {splits}", HumanBytes(self.bytes()))
    }
}

/// Stages what `write` writes. A broken connection is tried again, but a failure to write isn't.
async fn stage(
    link: &Link<'_>,
    id: JobId,
    write: impl Fn(&mut dyn Write) -> io::Result<()> + Clone + Send + 'static,
) -> anyhow::Result<Blob> {
    let attempt = async |node: &Client| {
        let failure = Arc::new(OnceLock::new());
        let noted = Arc::clone(&failure);
        let note = move |error: &io::Error| drop(noted.set(output::sanitize(&error.to_string())));
        let content = chunks::written_by(write.clone()).inspect_err(note);
        let staged = node.stage_job_blob(id, content).await;
        match failure.get() {
            Some(why) => Ok(Err(anyhow!("{why}"))),
            None => staged.map(Ok),
        }
    };
    link.call(attempt).await?
}
