//! Client methods for blobs.

use std::path::Path;

use bytes::Bytes;
use futures::StreamExt as _;

use super::{BlobEvent, BlobPin, BlobsHeld};
use crate::client::{Client, ClientError, Events, TIMEOUT};

/// Converts a path to a string for JSON.
pub(crate) fn path_str(path: &Path) -> Result<&str, ClientError> {
    path.to_str().ok_or_else(|| ClientError::Name { name: path.to_string_lossy().into_owned() })
}

impl Client {
    /// Lists the blobs stored on the node.
    pub async fn blobs(&self) -> Result<BlobsHeld, ClientError> {
        self.json(self.get("/v1/blobs").timeout(TIMEOUT)).await
    }

    /// Adds a file or folder from the node's machine.
    pub async fn add_blob(
        &self,
        path: &Path,
        pin: Option<&str>,
    ) -> Result<Events<BlobEvent>, ClientError> {
        let at = serde_json::json!({ "path": path_str(path)?, "pin": pin });
        let url = self.path(["v1", "blobs", "add"])?;
        self.events(self.http.post(url).json(&at)).await
    }

    /// Fetches a blob to the node, including the files of a collection.
    pub async fn get_blob(
        &self,
        id: &str,
        from: Option<&str>,
    ) -> Result<Events<BlobEvent>, ClientError> {
        let mut url = self.path(["v1", "blobs", id, "get"])?;
        url.query_pairs_mut().append_pair("content", "true");
        if let Some(from) = from {
            url.query_pairs_mut().append_pair("from", from);
        }
        self.add_timeout(&mut url);
        self.events(self.http.post(url)).await
    }

    fn add_timeout(&self, url: &mut reqwest::Url) {
        if let Some(timeout) = self.lookup_timeout {
            let seconds = timeout.as_secs_f64().to_string();
            url.query_pairs_mut().append_pair("timeout_seconds", &seconds);
        }
    }

    /// Exports a blob to a path on the node's machine.
    pub async fn export_blob(&self, id: &str, path: &Path) -> Result<(), ClientError> {
        let at = serde_json::json!({ "path": path_str(path)? });
        let url = self.path(["v1", "blobs", id, "export"])?;
        self.send(self.http.post(url).json(&at)).await.map(drop)
    }

    /// Streams a blob's content.
    pub async fn read_blob(&self, id: &str) -> Result<Events<Bytes>, ClientError> {
        let mut url = self.path(["v1", "blobs", id])?;
        self.add_timeout(&mut url);
        let response = self.send(self.http.get(url)).await?;
        let client = self.clone();
        let bytes = response.bytes_stream();
        Ok(Box::pin(bytes.map(move |piece| piece.map_err(|source| client.broken(source)))))
    }

    /// Pins a blob against eviction. With `content`, also pins the files of a collection.
    pub async fn pin_blob(&self, id: &str, name: &str, content: bool) -> Result<(), ClientError> {
        let url = self.path(["v1", "blobs", id, "pins", name])?;
        let request = self.http.put(url).json(&BlobPin { content });
        self.send(request.timeout(TIMEOUT)).await.map(drop)
    }

    /// Removes a pin.
    pub async fn unpin_blob(&self, id: &str, name: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "blobs", id, "pins", name])?;
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }

    /// Removes a blob from the node.
    pub async fn remove_blob(&self, id: &str) -> Result<(), ClientError> {
        let url = self.path(["v1", "blobs", id])?;
        self.send(self.http.delete(url).timeout(TIMEOUT)).await.map(drop)
    }
}
