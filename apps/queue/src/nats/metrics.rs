//! The door's metrics, registered alongside the node's own as `aether_nats_<what>`.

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
        let (new, own) = (Self::default(), registry.sub_registry_with_prefix("aether_nats"));
        own.register("clients", "Clients that are connected", new.clients.clone());
        own.register("routes", "Other doors that are connected", new.routes.clone());
        own.register("published", "Messages of this door's clients", new.published.clone());
        let help = "Clients and routes that were cut off, and lost messages, as they didn't read";
        own.register("slow_consumers", help, new.slow_consumers.clone());
        new
    }
}
