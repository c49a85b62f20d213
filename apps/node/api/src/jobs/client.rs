//! Client methods for jobs. Each has the consistency of its namesake in [`aether_jobs::Jobs`].

use std::{io, time::Duration};

use aether_jobs::{Blob, Consent, Draft, JobId, Key, NodeId, SignedJob};
use aether_mesh::{BlobId, PeerId};
use bytes::Bytes;
use data_encoding::BASE64;
use futures::{Stream, TryStreamExt as _, stream};
use reqwest::{Body, Method};
use tokio::sync::oneshot;

use super::{Job, JobBlob, JobDraft, JobNode, NewJob, NewJobDraft};
use crate::client::{Client, ClientError, Events, TIMEOUT};

/// Passes content on, and reports its id and size once all of it has passed.
fn hashing(
    content: impl Stream<Item = io::Result<Bytes>>,
) -> (impl Stream<Item = io::Result<Bytes>>, oneshot::Receiver<Blob>) {
    let (report, reported) = oneshot::channel();
    let state = (Box::pin(content), Box::new(blake3::Hasher::new()), report);
    let content = stream::try_unfold(state, |(mut content, mut hasher, report)| async {
        let Some(chunk) = content.try_next().await? else {
            let id = BlobId::from_bytes(hasher.finalize().into());
            let _ = report.send(Blob::new(id, hasher.count()));
            return Ok(None);
        };
        hasher.update(&chunk);
        Ok(Some((chunk, (content, hasher, report))))
    });
    (content, reported)
}

impl Client {
    /// Lists the newest 500 jobs.
    pub async fn jobs(&self) -> Result<Vec<Job>, ClientError> {
        self.json(self.get("/v1/jobs").timeout(TIMEOUT)).await
    }

    /// Returns a job's status when it has ended, or else after `wait`.
    pub async fn job(&self, id: JobId, wait: Duration) -> Result<Job, ClientError> {
        let request = self.get(&format!("/v1/jobs/{id}?wait_seconds={}", wait.as_secs_f64()));
        self.json(request.timeout(TIMEOUT.saturating_add(wait))).await
    }

    /// Checks that a job could run, and returns the draft to sign it with.
    pub async fn prepare_job(
        &self,
        job: &aether_jobs::Job,
        key: Key,
    ) -> Result<Draft, ClientError> {
        let body = NewJobDraft { job: BASE64.encode(&job.to_bytes()), key: key.to_string() };
        let request = self.request(Method::POST, &["jobs", "drafts"], &[])?;
        let draft: JobDraft = self.json(request.json(&body).timeout(TIMEOUT)).await?;
        let node = |text: &String| text.parse::<PeerId>().map(NodeId::from);
        match (draft.id.parse(), draft.coordinators.iter().map(node).collect()) {
            (Ok(id), Ok(coordinators)) => Ok(Draft::new(id, coordinators)),
            _ => Err(self.foreign(format!("malformed {draft:?}"))),
        }
    }

    /// Uploads a packed split or a file for a job that will be submitted to this node. The id is
    /// computed here, so that the node can't get another script signed.
    pub async fn stage_job_blob(
        &self,
        id: JobId,
        content: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<Blob, ClientError> {
        let request = self.request(Method::POST, &["jobs", &id.to_string(), "blobs"], &[])?;
        let (content, mut sent) = hashing(content);
        let stored: JobBlob = self.json(request.body(Body::wrap_stream(content))).await?;
        let sent = sent.try_recv().ok().filter(|sent| sent.id().to_string() == stored.id);
        sent.ok_or_else(|| self.foreign(format!("blob {:?} isn't what was uploaded", stored.id)))
    }

    /// Submits a job. Submitting it again has no effect.
    pub async fn submit_job(&self, job: &SignedJob) -> Result<Job, ClientError> {
        let body = NewJob { signed: BASE64.encode(&job.to_bytes()) };
        self.json(self.request(Method::POST, &["jobs"], &[])?.json(&body).timeout(TIMEOUT)).await
    }

    /// Streams a job's result as one text. If that is cut short, the stream ends with an error.
    pub async fn job_result(&self, id: JobId) -> Result<Events<Bytes>, ClientError> {
        self.job_text(&format!("/v1/jobs/{id}/result")).await
    }

    /// Streams one [part](super::JobResult::parts) of a job's result, as text.
    pub async fn job_part(&self, id: JobId, part: u32) -> Result<Events<Bytes>, ClientError> {
        self.job_text(&format!("/v1/jobs/{id}/parts/{part}")).await
    }

    async fn job_text(&self, path: &str) -> Result<Events<Bytes>, ClientError> {
        let response = self.send(self.get(path)).await?;
        let client = self.clone();
        Ok(Box::pin(response.bytes_stream().map_err(move |source| client.broken(source))))
    }

    /// Cancels a job, unless it has ended. A member of the broker needs no consent.
    pub async fn cancel_job(
        &self,
        id: JobId,
        consent: Option<&Consent>,
    ) -> Result<Job, ClientError> {
        self.with_consent(Method::POST, &["jobs", &id.to_string(), "cancel"], consent).await
    }

    /// Deletes a job's result. A member of the broker needs no consent.
    pub async fn delete_job_result(
        &self,
        id: JobId,
        consent: Option<&Consent>,
    ) -> Result<Job, ClientError> {
        self.with_consent(Method::DELETE, &["jobs", &id.to_string(), "result"], consent).await
    }

    async fn with_consent(
        &self,
        method: Method,
        path: &[&str],
        consent: Option<&Consent>,
    ) -> Result<Job, ClientError> {
        let request = match consent.map(|consent| BASE64.encode(&consent.to_bytes())) {
            Some(consent) => self.request(method, path, &[("consent", &consent)])?,
            None => self.request(method, path, &[])?,
        };
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Lists the workers, and the absent nodes that have shared a folder.
    pub async fn job_nodes(&self) -> Result<Vec<JobNode>, ClientError> {
        self.json(self.get("/v1/jobs/nodes").timeout(TIMEOUT)).await
    }

    /// Forgets an absent node's shared folders.
    pub async fn forget_job_node(&self, node: PeerId) -> Result<(), ClientError> {
        self.done(self.request(Method::DELETE, &["jobs", "nodes", &node.to_string()], &[])?).await
    }
}
