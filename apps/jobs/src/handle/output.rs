//! Reading a job's result.

use std::io::{self, Write};

use aether_mesh::{GetError, blobs::proto::fetch::ProviderError};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Inner, Jobs};
use crate::{
    engine::ReadAt,
    error::Error,
    ids::{Blob, JobId, NodeId, names},
    proto::Source,
    status::{JobResult, JobState, JobStatus},
    storage::Hold,
};

const FETCHES_AT_ONCE: usize = 8;

/// A job's result or a part of it, stored on this node. It isn't removed while this value exists.
#[derive(Debug)]
pub struct JobOutput {
    /// The result's description.
    pub result: JobResult,
    parts: Vec<Blob>,
    hold: Hold,
}

impl Jobs {
    /// Fetches the result of a job that has succeeded. This node then keeps it too.
    pub async fn output(&self, job: JobId) -> Result<JobOutput, Error> {
        self.inner.fetch_output(self.status(job).await?, None).await
    }

    /// Fetches one [part](JobResult::parts) of a result.
    pub async fn output_part(&self, job: JobId, part: u32) -> Result<JobOutput, Error> {
        self.inner.fetch_output(self.status(job).await?, Some(part)).await
    }
}

impl Inner {
    pub(super) async fn fetch_output(
        &self,
        status: JobStatus,
        only: Option<u32>,
    ) -> Result<JobOutput, Error> {
        let job = status.id;
        let result = status.result.ok_or_else(|| match (status.state, status.failure) {
            (JobState::Succeeded, _) => Error::NotFound(format!(
                "the result of job {job} has expired or was deleted: run the job again"
            )),
            (_, Some(failure)) => Error::Conflict(format!("job {job} failed: {}", failure.details)),
            (state, None) => Error::Conflict(format!("job {job} is {state}, and has no result")),
        })?;
        if let Some(part) = only.filter(|part| *part >= result.parts) {
            let parts = result.parts;
            return Err(Error::NotFound(format!("no part {part}: job {job} has {parts}, from 0")));
        }
        let hold = self.storage.hold(job).await;
        self.fetch_blob(&hold, &result, result.collection).await?;
        let collection = self.node.blobs().collection(result.collection.id()).await;
        let collection = collection.map_err(|error| Error::Storage(error.to_string()))?;
        let files =
            (0..).zip(collection.iter()).filter(|(n, _)| only.is_none_or(|part| part == *n));
        let parts = Vec::from_iter(files.map(|(_, (_, file))| Blob::new(file.id, file.size)));
        let fetches = stream::iter(parts.clone()).map(|part| self.fetch_blob(&hold, &result, part));
        fetches.buffer_unordered(FETCHES_AT_ONCE).try_collect::<()>().await?;
        Ok(JobOutput { result, parts, hold })
    }

    async fn fetch_blob(&self, hold: &Hold, result: &JobResult, blob: Blob) -> Result<(), Error> {
        let source = Source { blob, holders: result.holders.iter().copied().collect() };
        let peers = match hold.fetch(&source, None).await {
            Ok(()) => return Ok(()),
            Err(GetError::NoProviders { peers, .. }) => peers,
            Err(error) => {
                return Err(Error::Storage(format!("failed to fetch the result: {error}")));
            }
        };
        let mut silent = result.holders.clone();
        let lacking = peers.iter().filter(|(_, why)| *why == ProviderError::NotHeld);
        for peer in lacking.map(|(peer, _)| *peer).chain([self.node.id()]) {
            silent.remove(&NodeId::from(peer));
        }
        Err(match silent.is_empty() {
            true => Error::NotFound(format!(
                "the result is lost: {} no longer have it; run the job again",
                names(&result.holders)
            )),
            false => Error::Unavailable(format!(
                "no node that holds the result answers: start one of {}, or run the job again",
                names(&silent)
            )),
        })
    }
}

impl JobOutput {
    /// Writes the result as one text: partitions merged by their lines' bytes, or the outputs of
    /// the maps in the order of the input. This blocks.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        let parts: Vec<_> = self.parts.iter().map(|part| self.hold.ranges(*part)).collect();
        let parts: Vec<_> = parts.iter().map(|part| part as &dyn ReadAt).collect();
        self.result.layout.write(&parts, out)
    }
}
