//! When the sites' certificates expire, for status and metrics.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::SystemTime,
};

use aether_listener::tls::Certificates;
use aether_mesh::Node;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, gauge::ConstGauge},
};

use super::{HostOptions, acme::schedule::seconds, coverage::Leaf};

/// The name under which a certificate loaded from files is registered for reloading.
pub(super) const LISTENER: &str = "edge";

/// The state of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateStatus {
    /// The domain, or [a placeholder](super::Wording::certificate_files) for a certificate from
    /// files.
    pub domain: String,
    /// The expiry time; `None` if the domain has no certificate yet.
    pub expires: Option<SystemTime>,
    /// The time of the next ACME order; `None` for a certificate from files.
    pub next_order: Option<SystemTime>,
    /// Why the last order failed, or why the certificate couldn't be saved.
    pub problem: Option<String>,
}

/// The state of each certificate.
pub(super) struct Expiry {
    ordered: Mutex<BTreeMap<String, CertificateStatus>>,
    pub(super) files: Certificates,
    /// What is reported as the domain of a certificate from files.
    files_label: &'static str,
}

impl Expiry {
    pub(super) fn new(node: &Node, options: &HostOptions) -> Arc<Self> {
        let shared = options.certificate.as_ref().and_then(|files| files.reloaded_by.clone());
        let files = shared.unwrap_or_default();
        let files_label = options.wording.certificate_files;
        let expiry = Arc::new(Self { ordered: Mutex::default(), files, files_label });
        node.metrics().lock().register_collector(Box::new(Metrics(Arc::downgrade(&expiry))));
        expiry
    }

    /// Returns the states of the ACME certificates, by domain.
    pub(super) fn ordered(&self) -> MutexGuard<'_, BTreeMap<String, CertificateStatus>> {
        self.ordered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn list(&self) -> Vec<CertificateStatus> {
        let from_files = self.files.shown_by(LISTENER).and_then(|certificate| {
            let domain = self.files_label.to_owned();
            let expires = Some(Leaf::of(&certificate).ok()?.end);
            Some(CertificateStatus { domain, expires, next_order: None, problem: None })
        });
        self.ordered().values().cloned().chain(from_files).collect()
    }
}

/// The reference is weak because the certificates depend on the node, which owns the metrics.
#[derive(Debug)]
struct Metrics(Weak<Expiry>);

impl Collector for Metrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(expiry) = self.0.upgrade() else { return Ok(()) };
        let name = "aether_cdn_certificate_expiry_timestamp_seconds";
        let help = "Expiry time of a certificate, or 0 if the domain has no certificate";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for CertificateStatus { domain, expires, .. } in expiry.list() {
            let expires = expires.and_then(|time| i64::try_from(seconds(time)).ok()).unwrap_or(0);
            ConstGauge::new(expires).encode(family.encode_family(&[("domain", domain)])?)?;
        }
        Ok(())
    }
}
