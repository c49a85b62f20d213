//! Client methods for the files of spaces.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use reqwest::{Body, Method, RequestBuilder};

use super::{Attachment, AttachmentPage};
use crate::client::{Client, ClientError, Events, TIMEOUT};

impl Client {
    /// Returns a page of the files whose names start with `prefix` and come after `after`.
    pub async fn attachments(
        &self,
        space: &str,
        prefix: &str,
        after: Option<&str>,
    ) -> Result<AttachmentPage, ClientError> {
        let mut url = self.path(["v1", "spaces", space, "attachments"])?;
        let after = after.map(|after| ("after", after));
        url.query_pairs_mut().append_pair("prefix", prefix).extend_pairs(after);
        self.json(self.http.get(url).timeout(TIMEOUT)).await
    }

    /// Adds or replaces a file. Without a media type, the node guesses one from the name.
    pub async fn put_attachment(
        &self,
        space: &str,
        name: &str,
        media_type: Option<&str>,
        content: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<Attachment, ClientError> {
        let mut url = self.path(["v1", "spaces", space, "attachments", name])?;
        url.query_pairs_mut().extend_pairs(media_type.map(|given| ("media_type", given)));
        self.json(self.http.put(url).body(Body::wrap_stream(content))).await
    }

    /// Streams a file's content. `id` chooses among concurrent files of the name.
    pub async fn read_attachment(
        &self,
        space: &str,
        name: &str,
        id: Option<&str>,
    ) -> Result<Events<Bytes>, ClientError> {
        let mut url = self.path(["v1", "spaces", space, "attachments", name])?;
        url.query_pairs_mut().extend_pairs(id.map(|id| ("id", id)));
        let bytes = self.send(self.fetching(Method::GET, url)).await?.bytes_stream();
        let client = self.clone();
        Ok(Box::pin(bytes.map(move |piece| piece.map_err(|source| client.broken(source)))))
    }

    /// Removes a file from a space, on all nodes.
    pub async fn remove_attachment(&self, space: &str, name: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "attachments", name])?;
        self.done(self.http.delete(url)).await
    }

    /// Fetches a file to the node, and protects it from eviction.
    pub async fn keep_attachment(&self, space: &str, name: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "attachments", name, "local"])?;
        self.send(self.fetching(Method::PUT, url)).await.map(drop)
    }

    /// Frees the node's copy of a file that another node keeps.
    pub async fn release_attachment(&self, space: &str, name: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "spaces", space, "attachments", name, "local"])?;
        self.send(self.http.delete(url)).await.map(drop)
    }

    fn fetching(&self, method: Method, mut url: reqwest::Url) -> RequestBuilder {
        let seconds = self.lookup_timeout.map(|timeout| timeout.as_secs_f64().to_string());
        url.query_pairs_mut().extend_pairs(seconds.map(|seconds| ("timeout_seconds", seconds)));
        self.http.request(method, url)
    }
}
