//! The NATS server's metrics, registered in the node's registry as `aether_nats_<name>`.

use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::Registry,
};

#[derive(Debug, Default)]
pub(super) struct Metrics {
    pub(super) clients: Gauge,
    pub(super) routes: Gauge,
    pub(super) published: Counter,
    pub(super) slow_consumers: Counter,
}

impl Metrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let new = Self::default();
        let own = registry.sub_registry_with_prefix("aether_nats");
        own.register("clients", "Connected NATS clients", new.clients.clone());
        own.register("routes", "Open routes to other nodes' NATS listeners", new.routes.clone());
        own.register(
            "published",
            "Messages published by this node's NATS clients",
            new.published.clone(),
        );
        let help = "Clients and routes that read too slowly, were disconnected and lost messages";
        own.register("slow_consumers", help, new.slow_consumers.clone());
        new
    }
}
