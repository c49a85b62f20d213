//! HTTPS for sites: the certificate, and the redirect from plain HTTP.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use aether_listener::tls::{self, Certificates, Identity, Source};
use aether_task::JoinSet;
use http::{Request, Response, StatusCode, header, uri::Authority};
use rustls::{
    ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio::{
    sync::{mpsc, watch},
    time::sleep,
};

use super::{
    CertificateFiles, HostError, HostOptions,
    acme::{Acme, Asked, Domains},
    challenges::{ACME_ALPN, Challenges, is_challenge},
    coverage::{CertificateClock, Coverage, Leaf, Leaves, choose},
    exchange::MAX_WAITING,
    expiry::{Expiry, LISTENER},
};
use crate::{
    body::{Body, Failure},
    origin::Origin,
    server::Tls,
};

/// Interval at which certificate files are read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// A TLS configuration whose certificates are kept up to date until this value is dropped.
pub(super) struct Https {
    pub(super) tls: Tls,
    /// The domains to order certificates for; `None` if the certificate is from files.
    pub(super) domains: Option<watch::Sender<Domains>>,
    /// The queue for other edges' questions about the domains.
    pub(super) asks: Option<mpsc::Sender<Asked>>,
    coverage: Coverage,
    _task: JoinSet<()>,
}

impl Https {
    /// Loads the stored certificates, and starts to get the missing ones.
    pub(super) fn by_acme(
        options: &HostOptions,
        domains: Domains,
        challenges: Challenges,
        expiry: Arc<Expiry>,
    ) -> Result<Self, HostError> {
        let (sender, tls) = watch::channel(config(ByDomain::default(), &challenges));
        let (leaves, watched) = watch::channel(Leaves::new());
        let current = ByDomain::default();
        let coverage = Coverage { leaves: watched, clock: current.clock.clone() };
        let shown = Shown { sender, leaves, current, challenges: challenges.clone() };
        let acme = Acme::new(options, challenges, shown, expiry)?;
        let (domains, wanted) = watch::channel(domains);
        let mut task = JoinSet::new();
        let (asks, asked) = mpsc::channel(MAX_WAITING);
        task.spawn(acme.start(wanted, asked));
        Ok(Self { tls, domains: Some(domains), asks: Some(asks), coverage, _task: task })
    }

    /// Adds a certificate's files to `certificates`, and reloads them unless the program does.
    pub(super) fn from_files(
        files: CertificateFiles,
        challenges: Challenges,
        certificates: Certificates,
    ) -> Result<Self, HostError> {
        let CertificateFiles { chain, key, reloaded_by } = files;
        let (leaves, watched) = watch::channel(Leaves::new());
        let coverage = Coverage { leaves: watched, clock: CertificateClock::default() };
        let source = Source::new(move || {
            let identity = Identity::read(&chain, &key)?;
            let leaf = identity.chain.first().and_then(|first| Leaf::of(first).ok());
            leaves.send_replace(leaf.map(|leaf| (String::new(), leaf)).into_iter().collect());
            Ok(identity)
        });
        let adapt = move |config: &mut ServerConfig| answer_challenges(config, &challenges);
        let tls = certificates.add(LISTENER, source, None, adapt)?;
        let mut task = JoinSet::new();
        if reloaded_by.is_none() {
            task.spawn(async move {
                loop {
                    sleep(RELOAD_INTERVAL).await;
                    certificates.reload().await;
                }
            });
        }
        Ok(Self { tls, domains: None, asks: None, coverage, _task: task })
    }

    pub(super) fn coverage(&self) -> Coverage {
        self.coverage.clone()
    }
}

/// The certificates that are presented to new connections.
pub(super) struct Shown {
    sender: watch::Sender<Arc<ServerConfig>>,
    leaves: watch::Sender<Leaves>,
    current: ByDomain,
    challenges: Challenges,
}

impl Shown {
    pub(super) fn clock(&self) -> CertificateClock {
        self.current.clock.clone()
    }

    pub(super) fn replace(&mut self, domain: &str, key: Arc<CertifiedKey>, leaf: Leaf) {
        self.current.keys.insert(domain.to_owned(), key);
        self.current.leaves.insert(domain.to_owned(), leaf);
        self.publish();
    }

    pub(super) fn remove(&mut self, domain: &str) {
        self.current.keys.remove(domain);
        self.current.leaves.remove(domain);
        self.publish();
    }

    fn publish(&self) {
        self.sender.send_replace(config(self.current.clone(), &self.challenges));
        self.leaves.send_replace(self.current.leaves.clone());
    }
}

fn config(certificates: ByDomain, challenges: &Challenges) -> Arc<ServerConfig> {
    let builder = tls::server_builder().with_no_client_auth();
    let mut config = builder.with_cert_resolver(Arc::new(certificates));
    answer_challenges(&mut config, challenges);
    Arc::new(config)
}

/// Sets a TLS configuration's ALPN protocols, and makes it answer the ACME challenges of all edges
/// of the site.
fn answer_challenges(config: &mut ServerConfig, challenges: &Challenges) {
    let site = Arc::clone(&config.cert_resolver);
    config.cert_resolver = Arc::new(WithChallenges { site, challenges: challenges.clone() });
    config.alpn_protocols = [&b"h2"[..], b"http/1.1", ACME_ALPN].map(<[u8]>::to_vec).into();
}

/// The certificates of the domains, of which a client's SNI [chooses](choose) one.
#[derive(Clone, Debug, Default)]
struct ByDomain {
    keys: BTreeMap<String, Arc<CertifiedKey>>,
    leaves: Leaves,
    clock: CertificateClock,
}

impl ResolvesServerCert for ByDomain {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let name = hello.server_name().unwrap_or_default();
        let (domain, _) = choose(&self.leaves, name, self.clock.now())?;
        self.keys.get(domain).cloned()
    }
}

#[derive(Debug)]
struct WithChallenges {
    site: Arc<dyn ResolvesServerCert>,
    challenges: Challenges,
}

impl ResolvesServerCert for WithChallenges {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if is_challenge(&hello) {
            return self.challenges.certificate(hello.server_name()?).map(Arc::new);
        }
        self.site.resolve(hello)
    }
}

/// The handler for plain HTTP: answers ACME challenges, and redirects everything else to HTTPS.
#[derive(Clone, Debug)]
pub(super) struct Redirect {
    pub(super) https_port: u16,
    pub(super) challenges: Challenges,
}

impl Origin for Redirect {
    async fn fetch(&self, request: Request<Body>) -> Result<Response<Body>, Failure> {
        let host = request.headers().get("x-forwarded-host");
        let Some(Ok(host)) = host.map(|host| Authority::try_from(host.as_bytes())) else {
            return Ok(Response::builder().status(StatusCode::BAD_REQUEST).body(Body::empty())?);
        };
        if let Some(answer) = self.challenges.answer(host.host(), request.uri().path()).await {
            return Ok(Response::new(answer.into()));
        }
        // A client that used the default HTTP port is sent to the default HTTPS port, which also
        // works behind a NAT.
        let port = host.port_u16().filter(|port| *port != 80 && self.https_port != 443);
        let port = port.map(|_| format!(":{}", self.https_port)).unwrap_or_default();
        let location = format!("https://{}{port}{}", host.host(), request.uri());
        let response = Response::builder().status(StatusCode::PERMANENT_REDIRECT);
        Ok(response.header(header::LOCATION, location).body(Body::empty())?)
    }
}
