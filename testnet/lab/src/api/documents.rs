//! Client methods for documents. Each document starts with an empty text field.

use anyhow::Result;
use serde::Deserialize;
use serde_json::json;

use super::{Api, CALL_TIMEOUT, check};

/// The fields that the lab reads from `GET /v1/spaces/{space}/documents/{document}`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
pub struct Document {
    /// The hashes of the document's heads.
    pub version: Vec<String>,
    /// The document's content.
    pub content: DocumentContent,
}

/// The content of a [`Document`].
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
pub struct DocumentContent {
    /// The current value of the document's text field.
    pub text: String,
}

impl Api {
    /// Returns a document and its version.
    pub async fn document(&self, space: &str, document: &str) -> Result<Document> {
        let found: Document = self.get(&path(space, document)).await?;
        let mut version = found.version;
        version.sort_unstable();
        Ok(Document { version, ..found })
    }

    /// Inserts text into a document. The edit is durable when this returns.
    pub async fn insert_text(
        &self,
        space: &str,
        document: &str,
        at: usize,
        insert: &str,
    ) -> Result<()> {
        let splices = json!([{ "at": at, "delete": 0, "insert": insert }]);
        self.post(&format!("{}/splices", path(space, document)), &splices).await.map(drop)
    }

    /// Applies the diff between the text at version `base` and `text` to a document. The edit is
    /// durable when this returns.
    pub async fn merge_text(
        &self,
        space: &str,
        document: &str,
        base: &[String],
        text: String,
    ) -> Result<()> {
        let (url, base) = (&self.url, base.join(","));
        let call = self.http.put(format!("{url}{}/text?base={base}", path(space, document)));
        let call = call.header("content-type", "text/plain").body(text).timeout(CALL_TIMEOUT);
        check(call.send().await?).await.map(drop)
    }
}

fn path(space: &str, document: &str) -> String {
    format!("/v1/spaces/{space}/documents/{document}")
}
