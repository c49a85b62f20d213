//! HTTPS for sites: the certificate, and the redirect from plain HTTP.

use std::{collections::BTreeMap, sync::Arc};

use aether_cdn::{Body, Failure, Origin, Tls};
use aether_node_api::{tls, tls::Identity};
use aether_node_frame::certificates::{Certificates, Source};
use anyhow::{bail, ensure};
use axum::http::{Request, Response, StatusCode, header, uri::Authority};
use rustls::{
    ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio::sync::watch;

use super::{
    acme::{Acme, Domains},
    challenges::{ACME_ALPN, Challenges},
    expiry::{Expiry, LISTENER},
    listening::Started,
};
use crate::sites::config::SiteSettings;

/// Loads or orders a certificate and keeps it up to date, if the settings enable HTTPS.
pub(super) fn start(
    settings: &SiteSettings,
    challenges: &Challenges,
    (certificates, expiry): (&Certificates, &Arc<Expiry>),
    started: &mut Started,
) -> anyhow::Result<Option<Tls>> {
    let cdn = &settings.cdn;
    match (&cdn.certificate, &cdn.key, &cdn.domains[..]) {
        (None, None, []) => {
            let none =
                "cdn.redirect requires HTTPS: set cdn.domains, or cdn.certificate and cdn.key";
            ensure!(cdn.redirect.is_none(), none);
            Ok(None)
        }
        (None, None, _) => {
            let (sender, tls) = watch::channel(config(BTreeMap::new(), challenges)?);
            let shown = Shown { sender, keys: BTreeMap::new(), challenges: challenges.clone() };
            let (sender, domains) = watch::channel(Domains::of(cdn)?);
            let acme = Acme::new(settings, challenges.clone(), shown, Arc::clone(expiry))?;
            started.tasks.spawn(acme.start(domains));
            started.domains = Some(sender);
            Ok(Some(tls))
        }
        (Some(certificate), Some(key), []) => {
            let source = Source::Files { certificate: certificate.clone(), key: key.clone() };
            let challenges = challenges.clone();
            let adapt = move |config: &mut ServerConfig| answer_challenges(config, &challenges);
            certificates.add(LISTENER, source, None, adapt).map(Some)
        }
        (_, _, []) => bail!("cdn.certificate and cdn.key must be set together"),
        _ => bail!("cdn.domains conflicts with cdn.certificate: use either ACME or files"),
    }
}

/// Certificates by domain. A client whose SNI matches none of them gets the first.
type Keys = BTreeMap<String, Arc<CertifiedKey>>;

/// The certificates that are presented to new connections.
pub(super) struct Shown {
    sender: watch::Sender<Arc<ServerConfig>>,
    keys: Keys,
    challenges: Challenges,
}

impl Shown {
    pub(super) fn replace(
        &mut self,
        domain: &str,
        Identity { chain, key }: Identity,
    ) -> Result<(), rustls::Error> {
        let key = CertifiedKey::from_der(chain, key, &tls::provider())?;
        self.keys.insert(domain.to_owned(), Arc::new(key));
        self.publish()
    }

    pub(super) fn remove(&mut self, domain: &str) -> Result<(), rustls::Error> {
        self.keys.remove(domain);
        self.publish()
    }

    fn publish(&self) -> Result<(), rustls::Error> {
        self.sender.send_replace(config(self.keys.clone(), &self.challenges)?);
        Ok(())
    }
}

fn config(keys: Keys, challenges: &Challenges) -> Result<Arc<ServerConfig>, rustls::Error> {
    let config = ServerConfig::builder_with_provider(tls::provider());
    let config = config.with_safe_default_protocol_versions()?.with_no_client_auth();
    let mut config = config.with_cert_resolver(Arc::new(ByDomain(keys)));
    answer_challenges(&mut config, challenges);
    Ok(Arc::new(config))
}

/// Sets a TLS configuration's ALPN protocols, and makes it answer the ACME challenges of all edges
/// of the site.
fn answer_challenges(config: &mut ServerConfig, challenges: &Challenges) {
    let site = Arc::clone(&config.cert_resolver);
    config.cert_resolver = Arc::new(WithChallenges { site, challenges: challenges.clone() });
    config.alpn_protocols = [&b"h2"[..], b"http/1.1", ACME_ALPN].map(<[u8]>::to_vec).into();
}

#[derive(Debug)]
struct ByDomain(Keys);

impl ResolvesServerCert for ByDomain {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.0.get(name));
        named.or_else(|| self.0.values().next()).cloned()
    }
}

#[derive(Debug)]
struct WithChallenges {
    site: Arc<dyn ResolvesServerCert>,
    challenges: Challenges,
}

impl ResolvesServerCert for WithChallenges {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match hello.alpn().is_some_and(|mut offered| offered.any(|name| name == ACME_ALPN)) {
            true => self.challenges.certificate(hello.server_name()?).map(Arc::new),
            false => self.site.resolve(hello),
        }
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
        if let Some(answer) = self.challenges.answer(host.host(), request.uri().path()) {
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
