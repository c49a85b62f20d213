//! Responses to ACME challenges: HTTP-01 (RFC 8555, section 8.3) and TLS-ALPN-01 (RFC 8737). They
//! are stored in the site's space, since the CA may connect to any of the site's edges.

use std::{fmt, time::Duration};

use aether_cdn::Edge;
use aether_crdt::{Map, WriteError};
use aether_node_api::tls;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::{pki_types::PrivateKeyDer, sign::CertifiedKey};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;

use super::{ByHost, hosting::HostedSite};

/// The ALPN protocol that a CA requests in TLS-ALPN-01.
pub(super) const ACME_ALPN: &[u8] = b"acme-tls/1";

const ACME_PATH: &str = "/.well-known/acme-challenge/";

/// Time allowed for a challenge response to reach the other edges. If it takes longer, the order is
/// retried.
const SPREADING: Duration = Duration::from_secs(2);

/// A site's key authorizations, by token for HTTP-01 and by domain for TLS-ALPN-01.
type Answers = (Map<String, String>, Edge);

/// The ACME challenge responses of the first site, and those of the other sites by host name. A
/// site only answers challenges for its own hosts.
#[derive(Clone)]
pub(super) struct Challenges {
    first: Answers,
    by_host: watch::Receiver<ByHost>,
}

impl fmt::Debug for Challenges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Challenges")
    }
}

fn answers(site: &HostedSite) -> Answers {
    (site.space.map("acme"), site.edge.clone())
}

impl Challenges {
    pub(super) fn new(first: &HostedSite, by_host: watch::Receiver<ByHost>) -> Self {
        Self { first: answers(first), by_host }
    }

    fn of(&self, domain: &str) -> Answers {
        self.by_host.borrow().get(domain).map_or_else(|| self.first.clone(), |site| answers(site))
    }

    /// Publishes a challenge response on all edges of a domain.
    pub(super) async fn publish(
        &self,
        domain: &str,
        key: &str,
        answer: &str,
    ) -> Result<(), WriteError> {
        let (answers, edge) = self.of(domain);
        answers.put(&key.to_owned(), &answer.to_owned()).await?;
        if edge.edges().await > 1 {
            tokio::time::sleep(SPREADING).await;
        }
        Ok(())
    }

    pub(super) async fn withdraw(&self, domain: &str, key: &str) {
        // A leftover response is harmless.
        let _ = self.of(domain).0.remove(&key.to_owned()).await;
    }

    fn get(&self, domain: &str, key: &str) -> Option<String> {
        self.of(domain).0.get(&key.to_owned()).ok()?
    }

    /// Returns the response body for an HTTP-01 request.
    pub(super) fn answer(&self, domain: &str, path: &str) -> Option<String> {
        self.get(domain, path.strip_prefix(ACME_PATH)?)
    }

    /// Returns the certificate for a TLS-ALPN-01 handshake.
    pub(super) fn certificate(&self, domain: &str) -> Option<CertifiedKey> {
        let digest = Sha256::digest(self.get(domain, domain)?);
        let key = KeyPair::generate().ok()?;
        let mut params = CertificateParams::new([domain.to_owned()]).ok()?;
        params.custom_extensions.push(CustomExtension::new_acme_identifier(&digest));
        let certificate = params.self_signed(&key).ok()?;
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let key = tls::provider().key_provider.load_private_key(key).ok()?;
        Some(CertifiedKey::new(vec![certificate.into()], key))
    }
}
