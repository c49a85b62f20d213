//! Client methods for pipelines.

use aether_core::SecretKey;
use aether_jobs::pipelines::{self, Output};
use data_encoding::BASE64;
use reqwest::Method;

use super::{NewPipeline, Pipeline, PipelineDraft, PipelineMessage};
use crate::client::{Client, ClientError, Events, TIMEOUT};

impl Client {
    /// Lists the pipelines.
    pub async fn pipelines(&self) -> Result<Vec<Pipeline>, ClientError> {
        self.json(self.request(Method::GET, &["pipelines"], &[])?.timeout(TIMEOUT)).await
    }

    /// Returns a pipeline's progress.
    pub async fn pipeline(&self, name: &str) -> Result<Pipeline, ClientError> {
        self.json(self.request(Method::GET, &["pipelines", name], &[])?.timeout(TIMEOUT)).await
    }

    /// Signs a pipeline in this process, and creates it. Repeating this has no further effect.
    pub async fn create_pipeline(
        &self,
        pipeline: &pipelines::Pipeline,
        key: &SecretKey,
    ) -> Result<Pipeline, ClientError> {
        let request = self.request(Method::POST, &["drafts", "pipelines"], &[])?;
        let draft: PipelineDraft = self.json(request.timeout(TIMEOUT)).await?;
        let id = draft.id.parse().map_err(|error| self.foreign(format!("{error}")))?;
        let new = NewPipeline { signed: BASE64.encode(&pipeline.sign(id, key).to_bytes()) };
        self.json(self.request(Method::POST, &["pipelines"], &[])?.json(&new).timeout(TIMEOUT))
            .await
    }

    /// Deletes a pipeline with its results.
    pub async fn delete_pipeline(&self, name: &str) -> Result<(), ClientError> {
        self.done(self.request(Method::DELETE, &["pipelines", name], &[])?).await
    }

    /// Follows a pipeline's output after a sequence number, or else from its newest message on.
    pub async fn follow_pipeline(
        &self,
        name: &str,
        output: Output,
        after: Option<u64>,
    ) -> Result<Events<PipelineMessage>, ClientError> {
        let output = if output == Output::Rejected { "rejected" } else { "results" };
        let after = after.map_or(-1, i128::from);
        let request =
            self.request(Method::GET, &["pipelines", name, output], &[("after", &after)])?;
        self.events(request).await
    }
}
