//! The connection from a command to a running node.

use std::net::SocketAddr;

use anyhow::Context as _;

use crate::{
    client::{ApiFile, Client, ClientError, ClientOptions},
    settings::values::resolve_localhost,
};

use super::{Common, NoNode, Remote};

/// A client for a running node, with context for the error if the node is unreachable.
pub(crate) struct Connected {
    pub(crate) client: Client,
    /// How the URL was found.
    url_source: String,
}

impl Connected {
    /// Creates a client for the node given by `--api`, `AETHER_API` or the data folder.
    pub(crate) fn new(common: &Common, remote: &Remote) -> anyhow::Result<Self> {
        if let Some(url) = &remote.api {
            // `aether run --api` takes an address, so take the same here.
            let is_address = resolve_localhost(url).parse::<SocketAddr>().is_ok();
            let url = &if is_address { format!("http://{url}") } else { url.clone() };
            return Ok(Self {
                client: Client::with(url, &remote.apply_to(ClientOptions::default()))?,
                url_source: "from --api or AETHER_API".into(),
            });
        }
        let data = common.data_folder()?;
        let path = ApiFile::path(&data);
        let file =
            ApiFile::read(&data).with_context(|| format!("can't read {}", path.display()))?;
        let Some(file) = file else {
            let message = format!(
                "no node runs on {}; start it with `aether run`, or point to another with --data \
                 or --api",
                data.display()
            );
            return Err(NoNode(message).into());
        };
        let url_source = format!("from {}, written by process {}", path.display(), file.pid);
        Ok(Self { client: Client::with(&file.api, &remote.apply_to(file.options()))?, url_source })
    }

    /// Adds advice to the error if the node is unreachable.
    pub(crate) fn explain<T>(&self, result: Result<T, ClientError>) -> anyhow::Result<T> {
        result.map_err(|error| match error {
            ClientError::Unreachable { .. } => NoNode(format!(
                "no node answers at {} ({}); start it with `aether run`",
                self.client.url(),
                self.url_source
            ))
            .into(),
            error => error.into(),
        })
    }
}
