//! Cache metrics, exported alongside the node's own.
//!
//! | name | |
//! |---|---|
//! | `aether_cdn_hits_total` | requests served from stored responses |
//! | `aether_cdn_misses_total` | requests that needed the origin or another edge |
//! | `aether_cdn_addresses` | URLs cached in memory |
//! | `aether_cdn_stored_bytes` | memory in use, in bytes |

use std::{
    fmt,
    sync::{Arc, Weak},
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{counter::ConstCounter, gauge::ConstGauge},
    registry::Unit,
};

use crate::{
    cache::{Counts, Stats},
    store::ResponseStore,
};

/// Collects a cache's metrics on each scrape, while the cache exists. The reference is weak because
/// the cache depends on the node, which owns the metrics.
pub(crate) struct CacheCollector(pub(crate) Weak<ResponseStore>, pub(crate) Arc<Counts>);

impl fmt::Debug for CacheCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reading")
    }
}

impl Collector for CacheCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(store) = self.0.upgrade() else { return Ok(()) };
        let Stats { hits, misses, addresses, bytes } = Stats::read(&store, &self.1);
        let gauge = |number: u64| ConstGauge::new(i64::try_from(number).unwrap_or(i64::MAX));
        let addresses = u64::try_from(addresses).unwrap_or(u64::MAX);
        let counters = [
            ("aether_cdn_hits", "Requests answered by what was stored", hits),
            ("aether_cdn_misses", "Requests for which somebody else was asked", misses),
        ];
        for (name, help, number) in counters {
            let counter = ConstCounter::new(number);
            counter.encode(encoder.encode_descriptor(
                name,
                help,
                None,
                counter.metric_type(),
            )?)?;
        }
        let (addresses, bytes) = (gauge(addresses), gauge(bytes));
        let help = "Addresses of which something is stored in memory";
        let kind = addresses.metric_type();
        addresses.encode(encoder.encode_descriptor("aether_cdn_addresses", help, None, kind)?)?;
        let (help, unit) = ("Bytes that it takes", Some(&Unit::Bytes));
        bytes.encode(encoder.encode_descriptor("aether_cdn_stored", help, unit, kind)?)
    }
}
