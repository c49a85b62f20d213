//! Access to the broker other than the HTTP API: listeners for NATS, Faktory and beanstalkd, and
//! the gateway for other nodes.

use std::{net::SocketAddr, sync::Arc};

use aether_listener::tls::Source;
use aether_mesh::Node;
use aether_node_frame::feature::{Endpoint, Startup};
use aether_queue::{Broker, BrokerSlot, beanstalkd, faktory, nats, tasks::Gateway};
use anyhow::Context as _;
use futures::FutureExt as _;
use tokio::{net::TcpListener, sync::Mutex};

use super::config::{Queue, nats::Nats};
use crate::raft::Observer;

const NATS_ADVICE: &str =
    "to admit it, set nats.credentials or nats.trust_network in the settings of the node";
const FAKTORY_ADVICE: &str =
    "to admit it, set queue.faktory_password or queue.trust_network in the settings of the node";
const BEANSTALKD_ADVICE: &str = "to admit it, set queue.trust_network in the settings of the node";

/// Returns an observer that switches the listeners (through `slot`) and the gateway to the new
/// broker whenever the node's broker changes.
pub(super) fn follow_broker(node: &Node, slot: BrokerSlot, has_gateway: bool) -> Observer<Broker> {
    let node = node.clone();
    let gateway: Arc<Mutex<Option<Gateway>>> = Arc::default();
    Box::new(move |broker| {
        slot.set(broker.clone());
        let node = node.clone();
        let gateway = Arc::clone(&gateway);
        async move {
            let mut gateway = gateway.lock().await;
            // Drop the old gateway first, so that the new one can register the same service name.
            *gateway = None;
            let Some(broker) = broker.filter(|_| has_gateway) else { return };
            match broker.serve_gateway(&node).await {
                Ok(served) => *gateway = Some(served),
                Err(error) => tracing::error!(%error, "failed to start the broker's gateway"),
            }
        }
        .boxed()
    })
}

/// Starts the configured listeners.
pub(super) async fn listen(
    start: &mut Startup<'_>,
    slot: &BrokerSlot,
    queue: &Queue,
) -> anyhow::Result<Vec<Endpoint>> {
    let listeners = &mut *start.listeners;
    let mut endpoints = Vec::new();
    let mut bind = async |protocol: &'static str, scheme: &str, address: SocketAddr| {
        let socket = TcpListener::bind(address).await.with_context(|| {
            format!(
                "failed to bind the {protocol} listener to {address}; choose another address \
                 with --{protocol}"
            )
        })?;
        let url = format!("{scheme}://{}", socket.local_addr()?);
        endpoints.push(Endpoint { protocol, url, resource: None });
        anyhow::Ok(socket)
    };
    let nats: Nats = start.settings.section()?;
    if let Some(address) = nats.listen {
        let mut options = nats::Options::default();
        options.credentials = nats.credentials();
        options.broker = slot.clone();
        options.advertise.clone_from(&nats.advertise);
        let tls = Source::files(nats.certificate.as_deref(), nats.key.as_deref())
            .map(|source| listeners.certificates.add("nats", source, None, |_| ()))
            .transpose()?;
        let socket = bind("nats", if tls.is_some() { "tls" } else { "nats" }, address).await?;
        let server = nats::Door::open(start.node, options).await?;
        let mut server = tls.into_iter().fold(server, nats::Door::reloading_tls);
        if !nats.admits_others() {
            server = server.own_account_only(NATS_ADVICE);
        }
        listeners.spawn(server.run_until(socket, listeners.stop()));
    }
    if let Some(address) = queue.faktory {
        let server = faktory::Door::new(slot.clone());
        let server = match &queue.faktory_password {
            Some(password) => server.password(password),
            None if queue.trust_network => server,
            None => server.own_account_only(FAKTORY_ADVICE),
        };
        listeners.spawn(server.run_until(bind("faktory", "tcp", address).await?, listeners.stop()));
    }
    if let Some(address) = queue.beanstalkd {
        let socket = bind("beanstalkd", "tcp", address).await?;
        let mut server = beanstalkd::Door::new(slot.clone());
        if !queue.trust_network {
            server = server.own_account_only(BEANSTALKD_ADVICE);
        }
        listeners.spawn(server.run_until(socket, listeners.stop()));
    }
    Ok(endpoints)
}
