//! The file through which the user's other programs find a running node.

use std::{
    fmt, io,
    path::{Path, PathBuf},
};

use aether_store::files::{Readers, replace};
use serde::{Deserialize, Serialize};

use super::{Client, ClientError, ClientOptions, own_node::OwnNode};

/// A running node's connection details: the owner-only file `api.json` in its data folder.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApiFile {
    /// The API's URL.
    pub api: String,
    /// The node's process id.
    pub pid: u32,
    /// The node's peer id.
    pub peer: String,
    /// An admin token, which a node of 0.1.2 may lack. It is secret, so [`Debug`](fmt::Debug)
    /// hides it. The node rotates it before it expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The API's certificate in PEM, if it uses TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
}

/// Returns the user id that owns a path.
fn owner(path: &Path) -> Option<u32> {
    #[cfg(unix)]
    return path.metadata().ok().map(|found| std::os::unix::fs::MetadataExt::uid(&found));
    #[cfg(not(unix))]
    {
        let _ = path;
        None
    }
}

impl fmt::Debug for ApiFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { api, pid, peer, token, certificate } = self;
        f.debug_struct("ApiFile")
            .field("api", api)
            .field("pid", pid)
            .field("peer", peer)
            .field("token", &token.as_ref().map(|_| "(hidden)"))
            .field("certificate", certificate)
            .finish()
    }
}

impl ClientOptions {
    /// Returns options for the node of a data folder that this user can't read. They reach only a
    /// listener of the folder's owner, unless that is root, which may share it with the node.
    #[doc(hidden)]
    pub fn for_owner_of(data: &Path) -> Self {
        let mut options = Self::default();
        let node = |owner| OwnNode { peer: None, owner: Some(owner), is_tls: false };
        options.node = owner(data).filter(|owner| *owner != 0).map(node);
        options
    }
}

impl ApiFile {
    /// Returns the file's path in a data folder.
    pub fn path(data: &Path) -> PathBuf {
        data.join("api.json")
    }

    /// Reads the file; `None` if it doesn't exist.
    pub fn read(data: &Path) -> Result<Option<Self>, io::Error> {
        match std::fs::read(Self::path(data)) {
            Ok(bytes) => serde_json::from_slice(&bytes).map(Some).map_err(io::Error::other),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Creates a client for the node. It sends nothing to another node that has taken the port.
    pub fn client(&self) -> Result<Client, ClientError> {
        Client::with(&self.api, &self.options())
    }

    /// Like [`client`](Self::client), for a file that was read from this data folder.
    #[doc(hidden)]
    pub fn client_in(&self, data: &Path) -> Result<Client, ClientError> {
        Client::with(&self.api, &self.options_in(data))
    }

    /// Returns client options with the file's token and server certificate, which reach only this
    /// node. The file contains no client certificate.
    pub fn options(&self) -> ClientOptions {
        self.options_for(None)
    }

    /// Like [`options`](Self::options), for a file that was read from this data folder.
    #[doc(hidden)]
    pub fn options_in(&self, data: &Path) -> ClientOptions {
        self.options_for(owner(&Self::path(data)))
    }

    fn options_for(&self, owner: Option<u32>) -> ClientOptions {
        let mut options = ClientOptions::default();
        options.node =
            Some(OwnNode { peer: Some(self.peer.as_str().into()), owner, is_tls: false });
        if let Some(token) = &self.token {
            options = options.token(token);
        }
        match &self.certificate {
            Some(certificate) => options.pin_certificate(certificate),
            None => options,
        }
    }

    /// Writes the file atomically.
    #[doc(hidden)]
    pub fn write(&self, data: &Path) -> Result<(), io::Error> {
        replace(&Self::path(data), &serde_json::to_vec(self)?, Readers::Owner)
    }

    /// Removes the file, if it still belongs to this process.
    #[doc(hidden)]
    pub fn remove(&self, data: &Path) {
        let is_mine = |found: Self| found.pid == self.pid && found.api == self.api;
        if Self::read(data).is_ok_and(|found| found.is_some_and(is_mine)) {
            let _ = std::fs::remove_file(Self::path(data));
        }
    }
}
