//! The listeners of the etcd-compatible API.

use aether_kv::{Door, Store};
use aether_listener::tls::{ClientCa, Source};
use aether_node_api::kv::STORE;
use aether_node_frame::{feature::Endpoint, server::Listeners};
use anyhow::Context as _;
use tokio::net::TcpListener;

use super::config::Kv;
use crate::raft::Registry;

const STRANGER_ADVICE: &str =
    "to admit it, set kv.client_ca or kv.trust_network in the settings of the node";

/// Starts the configured listeners. A listener whose store doesn't exist yet refuses calls until
/// the store is created.
pub(super) async fn listen(
    stores: &Registry<Store>,
    settings: &Kv,
    listeners: &mut Listeners,
) -> anyhow::Result<Vec<Endpoint>> {
    let client_ca = settings.client_ca.clone().map(ClientCa::required);
    let tls = Source::files(settings.certificate.as_deref(), settings.key.as_deref())
        .map(|source| listeners.certificates.add("etcd", source, client_ca, |_| ()))
        .transpose()?;
    let scheme = if tls.is_some() { "https" } else { "http" };
    let mut endpoints = Vec::new();
    for (name, address) in settings.listeners().map_err(anyhow::Error::msg)? {
        let socket = TcpListener::bind(address).await.with_context(|| {
            format!("failed to bind the etcd API to {address}; choose another address with --etcd")
        })?;
        let url = format!("{scheme}://{}", socket.local_addr()?);
        endpoints.push(Endpoint { protocol: "etcd", url, resource: Some((&STORE, name.clone())) });
        let stores = stores.clone();
        let mut server = Door::to(move || stores.get(&name).map_err(|problem| problem.detail));
        if let Some(tls) = &tls {
            server = server.reloading_tls(tls.clone());
        }
        if !settings.admits_others() {
            server = server.own_account_only(STRANGER_ADVICE);
        }
        listeners.spawn(server.run_until(socket, listeners.stop()));
    }
    Ok(endpoints)
}
