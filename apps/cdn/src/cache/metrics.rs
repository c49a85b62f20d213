//! Cache metrics, exported alongside the node's own.
//!
//! | name | |
//! |---|---|
//! | `aether_cdn_hits_total` | requests served from stored responses |
//! | `aether_cdn_misses_total` | requests that needed the origin or another edge |
//! | `aether_cdn_addresses` | URLs cached in memory |
//! | `aether_cdn_stored_bytes` | memory in use, in bytes |
//! | `aether_cdn_site_…_total` | each of a site's [`Figures`], with the labels `site` and `id` |
//! | `aether_cdn_site_able` | 1 if the edge is able to serve the site, else 0 |
//! | `aether_cdn_site_origin_responses_total` | the origin's responses, by `class` of status |
//! | `aether_cdn_site_origin_seconds` | the time until they begin |

use std::{
    fmt,
    sync::{Arc, Weak},
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{MetricType, counter::ConstCounter, gauge::ConstGauge},
    registry::Unit,
};

use super::{Counts, Stats};
use crate::{
    figures::{Counters, Figures, SiteLabel, Sites},
    store::ResponseStore,
};

/// Collects a cache's metrics on each scrape, while the cache exists. The reference is weak because
/// the cache depends on the node, which owns the metrics.
pub(crate) struct CacheCollector {
    pub(crate) store: Weak<ResponseStore>,
    pub(crate) counts: Arc<Counts>,
    pub(crate) sites: Arc<Sites>,
}

/// The name and help text of a per-site counter, and a function that reads its value.
type SiteCounter = (&'static str, &'static str, fn(&Figures) -> u64);

const SITE_COUNTERS: [SiteCounter; 7] = [
    ("hits", "Requests served from the cache", |site| site.hits),
    ("misses", "Requests forwarded to the origin or another edge", |site| site.misses),
    ("sent_bytes", "Body bytes sent to clients", |site| site.bytes_sent),
    ("origin_requests", "Requests to the origin", |site| site.origin_requests),
    ("origin_bytes", "Body bytes received from the origin", |site| site.origin_bytes),
    ("peer_responses", "Responses from other edges", |site| site.peer_responses),
    ("peer_bytes", "Body bytes received from other edges", |site| site.peer_bytes),
];

fn labels((name, id): &SiteLabel) -> Vec<(&'static str, String)> {
    // The encoder doesn't escape labels.
    vec![("site", name.replace(['"', '\\', '\n'], "_")), ("id", id.clone())]
}

fn encode_ability(
    sites: &[(SiteLabel, Arc<Counters>)],
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let help = "Whether this edge is able to serve the site";
    let mut family =
        encoder.encode_descriptor("aether_cdn_site_able", help, None, MetricType::Gauge)?;
    for (site, counters) in sites {
        let is_able = i64::from(counters.is_able());
        ConstGauge::new(is_able).encode(family.encode_family(&labels(site))?)?;
    }
    Ok(())
}

fn encode_origins(
    sites: &[(SiteLabel, Arc<Counters>)],
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let name = "aether_cdn_site_origin_responses";
    let help = "Responses of the origin, by class of status";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (site, counters) in sites {
        for (class, count) in counters.origin_classes() {
            let labels = [labels(site), vec![("class", class.to_owned())]].concat();
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
    }
    let name = "aether_cdn_site_origin";
    let help = "Time until the origin's response begins";
    let unit = Some(&Unit::Seconds);
    let mut family = encoder.encode_descriptor(name, help, unit, MetricType::Histogram)?;
    for (site, counters) in sites {
        counters.origin_seconds.encode(family.encode_family(&labels(site))?)?;
    }
    Ok(())
}

fn encode_sites(
    sites: &[(SiteLabel, Figures)],
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    for (name, help, read) in SITE_COUNTERS {
        let name = format!("aether_cdn_site_{name}");
        let mut family = encoder.encode_descriptor(&name, help, None, MetricType::Counter)?;
        for (site, figures) in sites {
            ConstCounter::new(read(figures)).encode(family.encode_family(&labels(site))?)?;
        }
    }
    let name = "aether_cdn_site_responses";
    let help = "Responses to clients";
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (site, figures) in sites {
        for (status, count) in &figures.statuses {
            let labels = [labels(site), vec![("status", status.to_string())]].concat();
            ConstCounter::new(*count).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

impl fmt::Debug for CacheCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CacheCollector")
    }
}

impl Collector for CacheCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(store) = self.store.upgrade() else { return Ok(()) };
        let sites = self.sites.all();
        let figures = sites.iter().map(|(site, counters)| (site.clone(), counters.read()));
        encode_sites(&figures.collect::<Vec<_>>(), &mut encoder)?;
        encode_origins(&sites, &mut encoder)?;
        encode_ability(&sites, &mut encoder)?;
        let Stats { hits, misses, addresses, bytes } = Stats::read(&store, &self.counts);
        let gauge = |number: u64| ConstGauge::new(i64::try_from(number).unwrap_or(i64::MAX));
        let addresses = u64::try_from(addresses).unwrap_or(u64::MAX);
        let counters = [
            ("aether_cdn_hits", "Requests served from the cache", hits),
            ("aether_cdn_misses", "Requests forwarded to the origin or another edge", misses),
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
        let addresses = gauge(addresses);
        let bytes = gauge(bytes);
        let help = "URLs cached in memory";
        let kind = addresses.metric_type();
        addresses.encode(encoder.encode_descriptor("aether_cdn_addresses", help, None, kind)?)?;
        let help = "Memory used by cached responses";
        let unit = Some(&Unit::Bytes);
        bytes.encode(encoder.encode_descriptor("aether_cdn_stored", help, unit, kind)?)
    }
}
