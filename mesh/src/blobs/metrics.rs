//! Blob metrics.

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

use crate::metrics::{Reason, Registrar};

#[derive(Clone, Debug)]
pub(super) struct Metrics {
    /// Bytes that were downloaded, verified and stored.
    pub(super) fetched: Counter,
    /// Bytes that were downloaded and verified, but were already stored.
    pub(super) excess: Counter,
    /// Bytes sent to peers.
    pub(super) served: Counter,
    downloads: Family<Reason, Counter>,
    pub(super) stored: Gauge,
    pub(super) serving: Gauge,
    pub(super) fetching: Gauge,
}

impl Metrics {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let mut new = Registrar(registry.sub_registry_with_prefix("aether_blob"));
        Self {
            fetched: new.counter("fetched_bytes", "Content bytes fetched and verified"),
            excess: new.counter("excess_bytes", "Content bytes fetched that were already stored"),
            served: new.counter("served_bytes", "Bytes of content and hashes sent to peers"),
            downloads: new.family(
                "downloads",
                "Finished downloads, by outcome",
                &["done", "failed", "cancelled"],
            ),
            stored: new.bytes("stored", "Bytes on disk"),
            serving: new.gauge("serving", "Open streams serving blobs to peers"),
            fetching: new.gauge("fetching", "Downloads in progress"),
        }
    }

    pub(super) fn ended(&self, reason: &'static str) {
        self.downloads.get_or_create(&Reason { reason }).inc();
    }
}
