//! The listeners for visitors. Each serves one app, or the wallet.

use std::{collections::BTreeMap, sync::Arc};

use aether_listener::{Listener, Tls, tls::Source};
use aether_node_frame::server::{Listeners, serve::Server};
use anyhow::{Context as _, Error};
use tokio::net::TcpListener;

use super::{config::AppsSettings, origin::Origins};

pub(super) struct Sockets {
    sockets: Vec<(String, TcpListener)>,
    pub(super) tls: Option<Tls>,
    pub(super) urls: BTreeMap<String, String>,
}

impl Sockets {
    pub(super) async fn bind(
        settings: &AppsSettings,
        listeners: &Listeners,
    ) -> anyhow::Result<Self> {
        let source = Source::files(settings.certificate.as_deref(), settings.key.as_deref());
        let tls = source.map(|source| {
            listeners.certificates.add("apps", source, None, |config| {
                config.alpn_protocols = vec![b"http/1.1".to_vec()];
            })
        });
        let tls = tls.transpose()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let mut urls = settings.origins().map_err(Error::msg)?;
        let mut sockets = Vec::new();
        for (app, address) in settings.addresses().map_err(Error::msg)? {
            let socket = TcpListener::bind(address).await.with_context(|| {
                format!("failed to bind {app} to {address}; choose another address with --app")
            })?;
            if tls.is_none() && !address.ip().is_loopback() {
                tracing::warn!(
                    %address,
                    "visitors reach {app} without TLS, so their invites can be stolen, and their \
                     pages can't pay or open offline; set apps.certificate"
                );
            }
            urls.entry(app.clone()).or_insert(format!("{scheme}://{}", socket.local_addr()?));
            sockets.push((app, socket));
        }
        Ok(Self { sockets, tls, urls })
    }

    pub(super) fn serve(self, origins: &Arc<Origins>, listeners: &mut Listeners) {
        for (app, socket) in self.sockets {
            let server = Server::new(origins.public_router(app), self.tls.clone(), false);
            server.spawn(Listener::new("app", socket), listeners);
        }
    }
}
