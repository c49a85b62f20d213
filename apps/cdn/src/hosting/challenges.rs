//! Responses to ACME challenges: HTTP-01 and DNS-01 (RFC 8555, section 8) and TLS-ALPN-01
//! (RFC 8737). The CA may come to any of a site's edges, so all of them get each response. They
//! keep it in memory.
//!
//! Every edge that responds confirms that it has the response before the authority is asked to
//! look. An edge that doesn't is given ten seconds. The CA may still come to an edge that the
//! ordering one hasn't met yet. That edge then asks the others before it answers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use aether_listener::tls;
use aether_mesh::PeerId;
use futures::future::{BoxFuture, join_all};
use http::HeaderValue;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::{pki_types::PrivateKeyDer, server::ClientHello, sign::CertifiedKey};
use sha2::{Digest as _, Sha256};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{
    ByHost, HostedSite,
    messages::{Request, Response},
};
use crate::{
    clock::instant,
    edge::{Edge, NoReply},
    server::BeforeHandshake,
};

/// The ALPN protocol that a CA requests in TLS-ALPN-01.
pub(super) const ACME_ALPN: &[u8] = b"acme-tls/1";

const ACME_PATH: &str = "/.well-known/acme-challenge/";

/// How long an order waits for all edges to confirm its response, and how often it asks them.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);
const RESEND_INTERVAL: Duration = Duration::from_millis(200);

/// The least time between two fetches of a site's responses, which any client can cause.
const FETCH_INTERVAL: Duration = Duration::from_millis(200);

/// How long a response is kept if the edge that ordered never withdraws it.
const RETENTION: Duration = Duration::from_secs(300);

/// The most responses of one site, and the most bytes in one.
const MAX_RESPONSES: usize = 256;
const MAX_RESPONSE: usize = 1024;

/// How the CA checks that a domain is the site's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    Http,
    TlsAlpn,
    Dns,
}

/// A site's responses with their expiry, by domain and key.
type Responses = BTreeMap<(String, String), (String, Instant)>;

#[derive(Default)]
struct Kept {
    /// The responses of each site, by its [internal host name](Edge::host).
    by_site: BTreeMap<HeaderValue, Responses>,
    /// The domains that this host has certificates for.
    domains: BTreeSet<String>,
}

/// The challenge responses of all sites. A site only answers challenges for its own names.
#[derive(Clone)]
pub(super) struct Challenges {
    first: Edge,
    by_host: watch::Receiver<ByHost>,
    kept: Arc<Mutex<Kept>>,
    /// When the last fetch for each site began. Locked during a fetch.
    fetched: Arc<tokio::sync::Mutex<BTreeMap<HeaderValue, Instant>>>,
}

impl fmt::Debug for Challenges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Challenges")
    }
}

impl Challenges {
    pub(super) fn new(first: &HostedSite, by_host: watch::Receiver<ByHost>) -> Self {
        Self { first: first.edge.clone(), by_host, kept: Arc::default(), fetched: Arc::default() }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_domains(&self, domains: BTreeSet<String>) {
        self.kept().domains = domains;
    }

    /// Returns the edge of the site that a domain belongs to. A wildcard is the first site's.
    pub(super) fn site(&self, domain: &str) -> Edge {
        let by_host = self.by_host.borrow();
        let further = by_host.get(domain).filter(|_| !domain.starts_with('*'));
        further.map_or_else(|| self.first.clone(), |site| site.edge.clone())
    }

    /// Keeps a response of an edge's site, and returns whether there was room.
    pub(super) fn insert(&self, edge: &Edge, Response { domain, key, value }: Response) -> bool {
        let now = instant();
        let mut kept = self.kept();
        let responses = kept.by_site.entry(edge.host()).or_default();
        responses.retain(|_, (_, expiry)| now < *expiry);
        let fits = domain.len() + key.len() + value.len() <= MAX_RESPONSE
            && responses.len() < MAX_RESPONSES;
        if fits {
            responses.insert((domain, key), (value, now + RETENTION));
        }
        fits
    }

    pub(super) fn remove(&self, edge: &Edge, response: &Response) {
        if let Some(responses) = self.kept().by_site.get_mut(&edge.host()) {
            // A later order may have replaced the value.
            responses.retain(|(domain, _), (value, _)| {
                *domain != response.domain || *value != response.value
            });
        }
    }

    /// Returns the responses of an edge's site.
    pub(super) fn all_of(&self, edge: &Edge) -> Vec<Response> {
        let now = instant();
        let kept = self.kept();
        let responses = kept.by_site.get(&edge.host()).into_iter().flatten();
        responses
            .filter(|(_, (_, expiry))| now < *expiry)
            .map(|((domain, key), (value, _))| Response {
                domain: domain.clone(),
                key: key.clone(),
                value: value.clone(),
            })
            .collect()
    }

    /// Fetches the responses that the site's own edges have.
    pub(super) async fn catch_up(&self, edge: &Edge) {
        let own = edge.responsive_edges().into_iter().filter(|(_, is_own)| *is_own);
        let asked = own.map(|(peer, _)| edge.call_host::<Vec<Response>>(peer, &Request::Responses));
        for response in join_all(asked).await.into_iter().flatten().flatten() {
            self.insert(edge, response);
        }
    }

    /// Asks the other edges for a response that this one lacks. Clients that wait share a fetch.
    async fn fetch_missing(&self, domain: &str, key: &str) {
        if self.get(domain, key).is_some() {
            return;
        }
        let missed = instant();
        let site = self.site(domain);
        let mut fetched = self.fetched.lock().await;
        match fetched.get(&site.host()) {
            Some(began) if *began >= missed => return,
            Some(began) => sleep(FETCH_INTERVAL.saturating_sub(began.elapsed())).await,
            None => {}
        }
        fetched.insert(site.host(), instant());
        self.catch_up(&site).await;
    }

    /// Gives a response to all responsive edges of its domain's site, including partners', and
    /// waits until they have confirmed it.
    pub(super) async fn publish(&self, response: Response) -> Published {
        let site = self.site(&response.domain);
        self.insert(&site, response.clone());
        let mut published =
            Published { challenges: self.clone(), site, response, told: BTreeSet::new() };
        let confirmed = async {
            while !published.tell_edges().await {
                sleep(RESEND_INTERVAL).await;
            }
        };
        // The CA may well come to another edge than the one that doesn't confirm.
        let _ = timeout(CONFIRM_TIMEOUT, confirmed).await;
        published
    }

    fn get(&self, domain: &str, key: &str) -> Option<String> {
        let site = self.site(domain);
        let index = (domain.to_owned(), key.to_owned());
        let kept = self.kept().by_site.get(&site.host()).and_then(|responses| {
            responses.get(&index).filter(|(_, expiry)| instant() < *expiry).cloned()
        });
        kept.map(|(value, _)| value)
    }

    /// Returns the response body for an HTTP-01 request.
    pub(super) async fn answer(&self, domain: &str, path: &str) -> Option<String> {
        let token = path.strip_prefix(ACME_PATH)?;
        let domain = domain.to_ascii_lowercase();
        self.fetch_missing(&domain, token).await;
        self.get(&domain, token)
    }

    /// Returns the `TXT` records of `_acme-challenge` under a name, for DNS-01.
    pub(super) fn records(&self, name: &str) -> Vec<String> {
        let wildcard = format!("*.{name}");
        // These records prove the name as well as its wildcard. So the first site has a say in
        // another site's name only if this host is set up to serve that wildcard.
        let is_set_up = self.kept().domains.contains(&wildcard);
        let site = self.site(if is_set_up { &wildcard } else { name });
        let responses = self.all_of(&site).into_iter();
        responses.filter(|found| found.domain == wildcard).map(|found| found.value).collect()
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

/// Whether a handshake is a TLS-ALPN-01 challenge.
pub(super) fn is_challenge(hello: &ClientHello<'_>) -> bool {
    hello.alpn().is_some_and(|mut offered| offered.any(|name| name == ACME_ALPN))
}

impl BeforeHandshake for Challenges {
    fn prepare(&self, hello: &ClientHello<'_>) -> Option<BoxFuture<'static, ()>> {
        let domain = hello.server_name().filter(|_| is_challenge(hello))?.to_owned();
        let challenges = self.clone();
        Some(Box::pin(async move { challenges.fetch_missing(&domain, &domain).await }))
    }
}

/// A response that the site's edges give to the CA.
pub(super) struct Published {
    challenges: Challenges,
    site: Edge,
    response: Response,
    /// The edges that have confirmed, or can't take responses.
    told: BTreeSet<PeerId>,
}

impl Published {
    /// Returns the edges that take this edge's responses: none, if it is a partner's.
    fn listeners(&self) -> Vec<PeerId> {
        let edges = self.site.responsive_edges().into_iter().map(|(peer, _)| peer);
        edges.filter(|_| self.site.partner_ticket().is_none()).collect()
    }

    /// Sends the response to the edges that lack it. Returns whether none is left to wait for.
    async fn tell_edges(&mut self) -> bool {
        let request = Request::Publish(self.response.clone());
        let mut peers = self.listeners();
        peers.retain(|peer| !self.told.contains(peer));
        let calls = peers.iter().map(|peer| self.site.call_host::<bool>(*peer, &request));
        let replies = join_all(calls).await;
        let mut is_done = true;
        for (peer, reply) in peers.into_iter().zip(replies) {
            match reply {
                Ok(true) | Err(NoReply::Unsupported) => drop(self.told.insert(peer)),
                // It fetches the response before it serves.
                Err(NoReply::Starting) => {}
                Ok(false) | Err(NoReply::Failed) => is_done = false,
            }
        }
        is_done
    }

    /// Runs `validation`, and meanwhile gives the response to edges that join. Then withdraws it.
    pub(super) async fn during<T>(mut self, validation: impl Future<Output = T>) -> T {
        let telling = async {
            loop {
                sleep(RESEND_INTERVAL).await;
                self.tell_edges().await;
            }
        };
        let result = tokio::select! {
            result = validation => result,
            never = telling => never,
        };
        // A leftover response is harmless, so failures don't matter.
        self.challenges.remove(&self.site, &self.response);
        let request = Request::Withdraw(self.response.clone());
        let peers = self.listeners().into_iter();
        join_all(peers.map(|peer| self.site.call_host::<bool>(peer, &request))).await;
        result
    }
}
