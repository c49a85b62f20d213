//! HTTP API setup for `aether run`: the socket, certificates, and the file through which the same
//! user's commands find the API.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use aether_mesh::{
    PeerId,
    access::{MAX_TERM, Role, SecretKey, Wall, wall_now},
};
use anyhow::Context as _;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::{
    api_tokens,
    client::ApiFile,
    config::{Settings, TlsFiles},
    tls::{self, CertResolver, Identity, TlsFileError},
};

/// The interval for checking for a new certificate, and whether the token in `api.json` needs
/// renewal.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Binds the API's listening socket.
pub(super) async fn bind(settings: &Settings) -> anyhow::Result<TcpListener> {
    let address = settings.api.listen;
    let listener = TcpListener::bind(address).await.with_context(|| {
        format!(
            "can't listen for the interface on {address}; choose another address with --api, or \
             a free port with --api 127.0.0.1:0"
        )
    })?;
    if !address.ip().is_loopback() && !settings.api.is_tls() {
        tracing::warn!(
            %address,
            "the interface can be reached from other machines without TLS, so tokens travel in \
             the clear: whoever sees one can use it; set api.tls = true"
        );
    }
    Ok(listener)
}

/// The source of the API's certificate.
#[derive(Clone, Debug)]
enum Source {
    /// Files that are renewed externally.
    Files { certificate: PathBuf, key: PathBuf },
    /// A certificate that the node generates in its data folder.
    SelfSigned { data: PathBuf, peer: PeerId, names: BTreeSet<String> },
}

impl Source {
    fn read(&self, now: Wall) -> Result<Identity, TlsFileError> {
        match self {
            Self::Files { certificate, key } => Identity::read(certificate, key),
            Self::SelfSigned { data, peer, names } => Identity::self_signed(data, peer, names, now),
        }
    }
}

/// The certificate that the API presents.
#[derive(Clone, Debug)]
pub(super) struct Certificate {
    source: Source,
    current: Arc<CertResolver>,
}

impl Certificate {
    /// Reloads the certificate and returns whether it changed. Blocks on disk I/O.
    fn renew(&self, now: Wall) -> anyhow::Result<bool> {
        Ok(self.current.replace(self.source.read(now)?)?)
    }
}

/// Returns the API's TLS acceptor and certificate, if TLS is enabled.
pub(super) fn setup_tls(
    settings: &Settings,
    files: TlsFiles,
    peer: &PeerId,
) -> anyhow::Result<Option<(TlsAcceptor, Certificate)>> {
    let api = &settings.api;
    if !api.is_tls() {
        return Ok(None);
    }
    let source = match (&api.certificate, &api.key) {
        (Some(certificate), Some(key)) => {
            Source::Files { certificate: certificate.clone(), key: key.clone() }
        }
        _ => Source::SelfSigned { data: settings.data.clone(), peer: *peer, names: api.names() },
    };
    let identity = match files.identity {
        Some(identity) => identity,
        None => source.read(wall_now()).context("the interface has no certificate")?,
    };
    let current =
        CertResolver::new(identity).context("the interface can't show its certificate")?;
    let current = Arc::new(current);
    let server = tls::server_with(current.clone(), files.clients);
    let server = server.context("the interface can't speak TLS")?;
    Ok(Some((TlsAcceptor::from(Arc::new(server)), Certificate { source, current })))
}

/// Returns the URL at which this machine can reach the API.
pub(super) fn url(bound: SocketAddr, is_tls: bool) -> String {
    let scheme = if is_tls { "https" } else { "http" };
    format!("{scheme}://{}", reachable(bound))
}

/// Returns an address at which this machine can reach the API.
fn reachable(mut bound: SocketAddr) -> SocketAddr {
    if bound.ip().is_unspecified() {
        bound.set_ip(match bound.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    bound
}

/// The writer that keeps `api.json` up to date while the node runs.
pub(super) struct ApiFileWriter {
    file: ApiFile,
    data: PathBuf,
    /// The key that signs the token, if the API requires one.
    key: Option<SecretKey>,
    issued: Wall,
    /// The API's certificate, if TLS is enabled.
    certificate: Option<Certificate>,
}

impl ApiFileWriter {
    /// Writes the file, with a fresh token if a key is given.
    pub(super) fn write(
        file: ApiFile,
        data: PathBuf,
        key: Option<SecretKey>,
        certificate: Option<Certificate>,
    ) -> anyhow::Result<Self> {
        let mut writer = Self { file, data, key, issued: Wall::default(), certificate };
        writer.rewrite(wall_now()).context("can't write api.json into the data folder")?;
        Ok(writer)
    }

    fn rewrite(&mut self, now: Wall) -> anyhow::Result<()> {
        let mut file = self.file.clone();
        if let Some(key) = &self.key {
            let token = api_tokens::token(key, Role::Admin, now, now + MAX_TERM)?;
            file.token = Some(token.to_text());
        }
        file.certificate = self.certificate.as_ref().map(|it| it.current.certificate());
        file.write(&self.data)?;
        (self.file, self.issued) = (file, now);
        Ok(())
    }

    /// Whether half the token's lifetime has passed, or the clock was set to before its issue.
    fn is_due(&self, now: Wall) -> bool {
        self.key.is_some() && (now < self.issued || now.since(self.issued) > MAX_TERM / 2)
    }

    /// Periodically reloads the certificate and renews the token when due. Never returns.
    pub(super) async fn run(&mut self) {
        loop {
            tokio::time::sleep(REFRESH_INTERVAL).await;
            self.refresh(wall_now()).await;
        }
    }

    async fn refresh(&mut self, now: Wall) {
        self.renew(now).await;
        let current = self.certificate.as_ref().map(|it| it.current.certificate());
        if current == self.file.certificate && !self.is_due(now) {
            return;
        }
        match self.rewrite(now) {
            Ok(()) => tracing::info!("api.json is renewed"),
            Err(error) => tracing::warn!(%error, "api.json isn't renewed"),
        }
    }

    async fn renew(&self, now: Wall) {
        let Some(certificate) = self.certificate.clone() else { return };
        match tokio::task::spawn_blocking(move || certificate.renew(now)).await {
            Ok(Ok(true)) => tracing::info!("the interface shows a new certificate"),
            Ok(Err(error)) => {
                tracing::warn!(error = %format!("{error:#}"), "the old certificate stays")
            }
            // The certificate is unchanged, or the program is exiting.
            Ok(Ok(false)) | Err(_) => {}
        }
    }

    pub(super) const fn file(&self) -> &ApiFile {
        &self.file
    }

    /// Removes the file.
    pub(super) fn remove(&self) {
        self.file.remove(&self.data);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unspecified_address_is_reached_over_loopback() {
        let reached = |text: &str, tls| url(text.parse().unwrap(), tls);
        assert_eq!(reached("0.0.0.0:1", false), "http://127.0.0.1:1");
        assert_eq!(reached("[::]:1", true), "https://[::1]:1");
        assert_eq!(reached("10.0.0.1:1", false), "http://10.0.0.1:1");
    }

    #[test]
    fn the_token_of_the_file_is_replaced_in_time() {
        let data = tempfile::tempdir().unwrap();
        let (api, peer) = ("http://a".to_owned(), "p".to_owned());
        let file = ApiFile { api, pid: 1, peer, token: None, certificate: None };
        let key = SecretKey::from_bytes([1; 32]);
        let mut writer =
            ApiFileWriter::write(file.clone(), data.path().into(), Some(key), None).unwrap();
        let first = ApiFile::read(data.path()).unwrap().unwrap().token.unwrap();
        let now = writer.issued;
        assert!(!writer.is_due(now) && !writer.is_due(now + MAX_TERM / 3));
        assert!(writer.is_due(now - Duration::from_secs(1)) && writer.is_due(now + MAX_TERM));
        let late = now + (MAX_TERM / 2 + Duration::from_secs(1));
        assert!(writer.is_due(late));
        writer.rewrite(late).unwrap();
        assert!(!writer.is_due(late));
        assert_ne!(ApiFile::read(data.path()).unwrap().unwrap().token.unwrap(), first);
        writer.remove();
        assert_eq!(ApiFile::read(data.path()).unwrap(), None);
        let open = ApiFileWriter::write(file, data.path().into(), None, None).unwrap();
        assert!(!open.is_due(late) && open.file().token.is_none());
    }

    #[tokio::test]
    async fn a_certificate_that_is_renewed_in_place_is_shown_and_reported() {
        let [data, one, two] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let peer = PeerId::random();
        let made = |folder: &tempfile::TempDir| {
            let names = BTreeSet::from(["localhost".to_owned()]);
            Identity::self_signed(folder.path(), &peer, &names, wall_now()).unwrap()
        };
        let (first, second) = (made(&one), tls::to_pem(&made(&two).chain[0]));
        let at = |folder: &tempfile::TempDir, name| folder.path().join(name);
        let (certificate, key) = (at(&one, "api-tls.pem"), at(&one, "api-tls.key"));
        let current = Arc::new(CertResolver::new(first).unwrap());
        let source = Source::Files { certificate: certificate.clone(), key: key.clone() };
        let file =
            ApiFile { api: "a".into(), pid: 1, peer: "p".into(), token: None, certificate: None };
        let interface = Certificate { source, current: current.clone() };
        let mut writer =
            ApiFileWriter::write(file, data.path().into(), None, Some(interface)).unwrap();
        let in_file = || ApiFile::read(data.path()).unwrap().unwrap().certificate.unwrap();
        let before = in_file();
        assert_eq!(before, current.certificate());

        // A half-finished renewal is ignored.
        std::fs::copy(at(&two, "api-tls.pem"), &certificate).unwrap();
        writer.refresh(wall_now()).await;
        assert_eq!((current.certificate(), in_file()), (before.clone(), before));
        std::fs::copy(at(&two, "api-tls.key"), &key).unwrap();
        writer.refresh(wall_now()).await;
        assert_eq!((current.certificate(), in_file()), (second.clone(), second));
    }
}
