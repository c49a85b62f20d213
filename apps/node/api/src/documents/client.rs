//! Client methods for documents.

use reqwest::Url;

use super::{
    AuthoredChange, Document, DocumentChange, DocumentCopy, DocumentEvent, DocumentSplice,
    DocumentTurn, DocumentVersion,
};
use crate::client::{Client, ClientError, Events, TIMEOUT};

impl Client {
    /// Returns a document, at the current version or at `at`.
    pub async fn document(
        &self,
        space: &str,
        document: &str,
        at: Option<&[String]>,
    ) -> Result<Document, ClientError> {
        let mut url = self.document_url(space, document, None)?;
        if let Some(at) = at {
            url.query_pairs_mut().append_pair("at", &at.join(","));
        }
        self.json(self.http.get(url)).await
    }

    /// Returns a document's text, at the current version or at `at`.
    pub async fn document_text(
        &self,
        space: &str,
        document: &str,
        at: Option<&[String]>,
    ) -> Result<String, ClientError> {
        let mut url = self.document_url(space, document, Some("text"))?;
        if let Some(at) = at {
            url.query_pairs_mut().append_pair("at", &at.join(","));
        }
        let response = self.send(self.http.get(url)).await?;
        let bytes = response.bytes().await.map_err(|source| self.broken(source))?;
        let text = String::from_utf8(bytes.into());
        text.map_err(|_| self.foreign("the document's text is not valid UTF-8".to_owned()))
    }

    /// Durably replaces a document's text. Given `base`, the version that the new text was derived
    /// from, the edit is merged with later changes.
    pub async fn write_document(
        &self,
        space: &str,
        document: &str,
        base: Option<&[String]>,
        text: String,
    ) -> Result<DocumentVersion, ClientError> {
        let mut url = self.document_url(space, document, Some("text"))?;
        if let Some(base) = base {
            url.query_pairs_mut().append_pair("base", &base.join(","));
        }
        let request = self.http.put(url).header("content-type", "text/plain; charset=utf-8");
        // No timeout: a large text can take long.
        self.json(request.body(text)).await
    }

    /// Applies insertions and deletions to a document's text, atomically and durably.
    pub async fn splice_document(
        &self,
        space: &str,
        document: &str,
        splices: &[DocumentSplice],
    ) -> Result<DocumentVersion, ClientError> {
        let url = self.document_url(space, document, Some("splices"))?;
        self.json(self.http.post(url).json(splices).timeout(TIMEOUT)).await
    }

    /// Undoes the last edit made to a document on this node.
    pub async fn undo_document(
        &self,
        space: &str,
        document: &str,
    ) -> Result<DocumentTurn, ClientError> {
        let url = self.document_url(space, document, Some("undo"))?;
        self.json(self.http.post(url).timeout(TIMEOUT)).await
    }

    /// Redoes the last undone edit.
    pub async fn redo_document(
        &self,
        space: &str,
        document: &str,
    ) -> Result<DocumentTurn, ClientError> {
        let url = self.document_url(space, document, Some("redo"))?;
        self.json(self.http.post(url).timeout(TIMEOUT)).await
    }

    /// Copies a document's content into a new document, without its history.
    pub async fn copy_document(
        &self,
        space: &str,
        document: &str,
        to: &str,
    ) -> Result<DocumentVersion, ClientError> {
        let url = self.document_url(space, document, Some("copy"))?;
        // No timeout: a large document can take long.
        self.json(self.http.post(url).json(&DocumentCopy { to: to.to_owned() })).await
    }

    /// Continues a document under its name with its present content, and without its history.
    pub async fn renew_document(
        &self,
        space: &str,
        document: &str,
    ) -> Result<DocumentVersion, ClientError> {
        // No timeout: a large document can take long.
        self.json(self.http.post(self.document_url(space, document, Some("renew"))?)).await
    }

    /// Deletes a document with its history, on all nodes.
    pub async fn delete_document(&self, space: &str, document: &str) -> Result<(), ClientError> {
        let url = self.document_url(space, document, None)?;
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }

    /// Lists a document's changes, oldest first.
    pub async fn document_history(
        &self,
        space: &str,
        document: &str,
    ) -> Result<Vec<DocumentChange>, ClientError> {
        self.json(self.http.get(self.document_url(space, document, Some("history"))?)).await
    }

    /// Like [`document_history`](Self::document_history), with the people and guests behind it.
    pub async fn document_history_with_users(
        &self,
        space: &str,
        document: &str,
    ) -> Result<Vec<AuthoredChange>, ClientError> {
        self.json(self.http.get(self.document_url(space, document, Some("history"))?)).await
    }

    /// Subscribes to a document's changes. After this returns, any lost change is reported as a
    /// `Missed` event.
    pub async fn watch_document(
        &self,
        space: &str,
        document: &str,
    ) -> Result<Events<DocumentEvent>, ClientError> {
        self.events(self.http.get(self.document_url(space, document, Some("events"))?)).await
    }

    /// Builds a document's URL. The name is a path segment, so it can't be empty, `.` or `..`.
    fn document_url(
        &self,
        space: &str,
        document: &str,
        suffix: Option<&str>,
    ) -> Result<Url, ClientError> {
        self.path(["v1", "spaces", space, "documents", document].into_iter().chain(suffix))
    }
}
