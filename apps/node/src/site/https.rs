//! HTTPS for sites: the certificate, and the redirect from plain HTTP.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use aether_cdn::{Body, Failure, Origin, Tls};
use anyhow::{bail, ensure};
use axum::http::{Request, Response, StatusCode, header, uri::Authority};
use rustls::{
    ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio::{sync::watch, task::JoinSet};

use super::{
    acme::Acme,
    challenges::{ACME_ALPN, Challenges},
};
use crate::{
    config::Settings,
    tls::{self, Identity},
};

/// Interval between checks for a new certificate file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);

/// Starts to keep a certificate current, if the settings ask for HTTPS.
pub(super) fn start(
    settings: &Settings,
    challenges: &Challenges,
    tasks: &mut JoinSet<()>,
) -> anyhow::Result<Option<Tls>> {
    let cdn = &settings.cdn;
    let (sender, tls) = watch::channel(config(BTreeMap::new(), challenges)?);
    let mut shown = Shown { sender, keys: BTreeMap::new(), challenges: challenges.clone() };
    match (&cdn.certificate, &cdn.key, &cdn.domains[..]) {
        (None, None, []) => {
            let none =
                "cdn.redirect leads to HTTPS: set cdn.domains, or cdn.certificate and cdn.key";
            ensure!(cdn.redirect.is_none(), none);
            return Ok(None);
        }
        (None, None, _) => tasks.spawn(Acme::new(settings, challenges.clone(), shown)?.start()),
        (Some(certificate), Some(key), []) => {
            shown.replace("", Identity::read(certificate, key)?)?;
            tasks.spawn(reload((certificate.clone(), key.clone()), shown))
        }
        (_, _, []) => bail!("cdn.certificate and cdn.key go together: set both, or neither"),
        _ => bail!("cdn.domains orders a certificate: leave out either it or cdn.certificate"),
    };
    Ok(Some(tls))
}

/// Certificates by domain. A client that names none of these gets the first.
type Keys = BTreeMap<String, Arc<CertifiedKey>>;

/// The certificates that new connections get.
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
        self.sender.send_replace(config(self.keys.clone(), &self.challenges)?);
        Ok(())
    }
}

fn config(keys: Keys, challenges: &Challenges) -> Result<Arc<ServerConfig>, rustls::Error> {
    let resolver = Resolver { keys, challenges: challenges.clone() };
    let config = ServerConfig::builder_with_provider(tls::provider());
    let config = config.with_safe_default_protocol_versions()?.with_no_client_auth();
    let mut config = config.with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = [&b"h2"[..], b"http/1.1", ACME_ALPN].map(<[u8]>::to_vec).into();
    Ok(Arc::new(config))
}

#[derive(Debug)]
struct Resolver {
    keys: Keys,
    challenges: Challenges,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match hello.alpn().is_some_and(|mut offered| offered.any(|it| it == ACME_ALPN)) {
            true => self.challenges.certificate(hello.server_name()?).map(Arc::new),
            false => {
                let named = hello.server_name().and_then(|name| self.keys.get(name));
                named.or_else(|| self.keys.values().next()).cloned()
            }
        }
    }
}

/// Periodically reloads a certificate and its key, to pick up a replacement.
async fn reload(files: (PathBuf, PathBuf), mut shown: Shown) {
    loop {
        tokio::time::sleep(RELOAD_INTERVAL).await;
        let (certificate, key) = files.clone();
        let read = tokio::task::spawn_blocking(move || Identity::read(&certificate, &key));
        // It fails only if the program is shutting down.
        let Ok(read) = read.await else { return };
        if let Err(error) =
            read.map_err(anyhow::Error::from).and_then(|it| Ok(shown.replace("", it)?))
        {
            tracing::warn!(error = %format!("{error:#}"), "the old certificate stays");
        }
    }
}

/// The origin behind plain HTTP: it answers challenges, and redirects all else to HTTPS.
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
        // A client that came to the default port finds HTTPS at its default, even behind a NAT.
        let port = host.port_u16().filter(|port| *port != 80 && self.https_port != 443);
        let port = port.map(|_| format!(":{}", self.https_port)).unwrap_or_default();
        let location = format!("https://{}{port}{}", host.host(), request.uri());
        let response = Response::builder().status(StatusCode::PERMANENT_REDIRECT);
        Ok(response.header(header::LOCATION, location).body(Body::empty())?)
    }
}
