//! The node's door for clients of NATS.

use std::{convert::Infallible, sync::Arc};

use aether_mesh::Node;
use aether_queue::nats::{Door, Options};
use anyhow::Context as _;
use tokio::{net::TcpListener, task::JoinSet};

use crate::{config::Nats, tls};

/// The door, which is served until this is dropped.
#[derive(Debug)]
pub(crate) struct NatsDoor {
    pub(crate) url: String,
    _task: JoinSet<Infallible>,
}

impl NatsDoor {
    /// Opens the door, if one is configured.
    pub(crate) async fn open(node: &Node, settings: &Nats) -> anyhow::Result<Option<Self>> {
        let Some(address) = settings.listen else { return Ok(None) };
        let mut options = Options::default();
        options.credentials = settings.credentials();
        if let (Some(certificate), Some(key)) = (&settings.certificate, &settings.key) {
            let mut config = tls::server(tls::Identity::read(certificate, key)?, None)?;
            config.alpn_protocols.clear();
            options.tls = Some(Arc::new(config));
        }
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("can't serve NATS on {address}; choose another address with --nats")
        })?;
        let scheme = if options.tls.is_some() { "tls" } else { "nats" };
        let (url, mut task) = (format!("{scheme}://{}", listener.local_addr()?), JoinSet::new());
        task.spawn(Door::open(node, options).await?.run(listener));
        Ok(Some(Self { url, _task: task }))
    }
}
