//! When the sites' certificates expire, for status and metrics.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};

use aether_mesh::Node;
use aether_node_api::sites::edges::SiteCertificate;
use aether_node_frame::certificates::Certificates;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, gauge::ConstGauge},
};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

use super::acme::schedule::{Validity, seconds};

/// The name under which a certificate loaded from files is registered for reloading.
pub(super) const LISTENER: &str = "edge";

/// The placeholder that is reported as the domain of a certificate loaded from files.
const FROM_FILES: &str = "cdn.certificate";

/// The state of each certificate.
pub(super) struct Expiry {
    ordered: Mutex<BTreeMap<String, SiteCertificate>>,
    files: Certificates,
}

impl Expiry {
    pub(super) fn new(node: &Node, files: Certificates) -> Arc<Self> {
        let expiry = Arc::new(Self { ordered: Mutex::default(), files });
        node.metrics().lock().register_collector(Box::new(Metrics(Arc::downgrade(&expiry))));
        expiry
    }

    /// Returns the states of the ACME certificates, by domain.
    pub(super) fn ordered(&self) -> MutexGuard<'_, BTreeMap<String, SiteCertificate>> {
        self.ordered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn list(&self) -> Vec<SiteCertificate> {
        let from_files = self.files.shown_by(LISTENER).and_then(|pem| {
            let validity =
                Validity::of(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?).ok()?;
            let domain = FROM_FILES.to_owned();
            let expires = Some(seconds(validity.end));
            Some(SiteCertificate {
                domain,
                expires,
                next_order: None,
                problem: None,
                _non_exhaustive: (),
            })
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
        for SiteCertificate { domain, expires, .. } in expiry.list() {
            let expires = expires.and_then(|time| i64::try_from(time).ok()).unwrap_or(0);
            ConstGauge::new(expires).encode(family.encode_family(&[("domain", domain)])?)?;
        }
        Ok(())
    }
}
