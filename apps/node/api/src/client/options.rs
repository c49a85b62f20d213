//! Client credentials and TLS trust.

use std::{
    error::Error,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use aether_listener::tls::{self, Identity, TlsFileError};
use aether_mesh::access::Invite;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use rustls::{
    AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore,
    SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use rustls_platform_verifier::Verifier;
use tokio::{io::AsyncReadExt as _, net::TcpStream};
use tokio_rustls::TlsConnector;

use super::{ClientError, own_node::OwnNode};
use crate::tls::from_pem;

/// Time to wait for the server to report a handshake failure.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The credentials and trust roots of a [`Client`](super::Client).
#[derive(Clone, Default)]
pub struct ClientOptions {
    token: Option<String>,
    trust: Trust,
    identity: Option<(PathBuf, PathBuf)>,
    /// The only node that gets requests, if the options come from its `api.json`.
    pub(super) node: Option<OwnNode>,
}

#[derive(Clone, Debug, Default)]
enum Trust {
    #[default]
    System,
    /// The root certificates in a file.
    File(PathBuf),
    /// A single pinned certificate in PEM, trusted regardless of its contents.
    Pinned(String),
}

impl fmt::Debug for ClientOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientOptions")
            .field("token", &self.token.as_ref().map(|_| "(hidden)"))
            .field("trust", &self.trust)
            .field("identity", &self.identity)
            .field("node", &self.node)
            .finish()
    }
}

impl ClientOptions {
    /// Sets the bearer token: one from `aether api token`, or an invite to the node's closed mesh.
    #[must_use]
    pub fn token(mut self, token: &str) -> Self {
        self.token = Some(token.to_owned());
        self
    }

    /// Trusts only the root certificates in this PEM file.
    #[must_use]
    pub fn ca(mut self, file: impl AsRef<Path>) -> Self {
        self.trust = Trust::File(file.as_ref().to_path_buf());
        self
    }

    /// Sets the client certificate, for nodes that require one. Both files are PEM.
    #[must_use]
    pub fn identity(mut self, certificate: impl AsRef<Path>, key: impl AsRef<Path>) -> Self {
        let certificate = certificate.as_ref();
        let key = key.as_ref();
        self.identity = Some((certificate.to_path_buf(), key.to_path_buf()));
        self
    }

    /// Trusts only this certificate, ignoring its names and validity period. That is safe because
    /// it comes from a file that only the node can write.
    pub(super) fn pin_certificate(mut self, certificate: &str) -> Self {
        self.trust = Trust::Pinned(certificate.to_owned());
        self
    }

    /// Returns the headers to send with every request.
    pub(super) fn headers(&self) -> Result<HeaderMap, ClientError> {
        let mut headers = HeaderMap::new();
        if let Some(token) = &self.token {
            // Parse the token, to detect a truncated one without a node and to strip whitespace.
            let bearer = format!("Bearer {}", Invite::parse(token)?.to_text());
            let mut bearer = HeaderValue::from_str(&bearer).expect("base64 is visible ASCII");
            bearer.set_sensitive(true);
            headers.insert(AUTHORIZATION, bearer);
        }
        Ok(headers)
    }

    /// Builds the TLS configuration. If TLS is unused, it trusts nothing and no files are read.
    pub(super) fn tls(&self, is_used: bool) -> Result<ClientConfig, ClientError> {
        let provider = tls::provider();
        let config = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .expect("the provider supports the default TLS versions");
        if !is_used {
            return Ok(config.with_root_certificates(RootCertStore::empty()).with_no_client_auth());
        }
        let verifier: Arc<dyn ServerCertVerifier> = match &self.trust {
            Trust::System => {
                let verifier = Verifier::new(provider);
                Arc::new(verifier.map_err(|error| ClientError::NoRoots(error.into()))?)
            }
            Trust::File(file) => {
                let roots = Arc::new(tls::roots(file)?);
                let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider);
                verifier.build().map_err(|error| TlsFileError::unusable(file, error))?
            }
            Trust::Pinned(certificate) => Arc::new(PinnedCert(from_pem(certificate))),
        };
        // Despite `dangerous()`, the verifiers above are as strict as rustls's default, except for
        // the last, which accepts only the pinned certificate.
        let config = config.dangerous().with_custom_certificate_verifier(verifier);
        let Some((certificate, key)) = &self.identity else {
            return Ok(config.with_no_client_auth());
        };
        let identity = Identity::read(certificate, key)?;
        let config = config.with_client_auth_cert(identity.chain, identity.key);
        config.map_err(|error| TlsFileError::unusable(certificate, error).into())
    }
}

/// A verifier that trusts one certificate. The server must still prove possession of its key.
#[derive(Debug)]
struct PinnedCert(Option<CertificateDer<'static>>);

impl ServerCertVerifier for PinnedCert {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.0.as_ref() == Some(end_entity) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = tls::provider().signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, &algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = tls::provider().signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, &algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        tls::provider().signature_verification_algorithms.supported_schemes()
    }
}

/// The cause of a TLS failure.
pub(super) enum TlsFailure {
    /// The node's certificate isn't trusted.
    Untrusted(String),
    /// The client's own certificate is missing or isn't trusted.
    Certificate(&'static str),
    /// The server doesn't use TLS.
    NotTls,
}

impl TlsFailure {
    /// Reconnects without HTTP to find the cause. A server rejects a client certificate only after
    /// the handshake (RFC 8446, section 4.4.2.4), and the HTTP client may merely report a closed
    /// connection.
    pub(super) async fn probe(url: &str, tls: &Arc<ClientConfig>) -> Option<Self> {
        let url = reqwest::Url::parse(url).ok()?;
        let host = url.host_str()?.trim_matches(['[', ']']).to_owned();
        let port = url.port_or_known_default()?;
        let name = ServerName::try_from(host.clone()).ok()?;
        let attempt = async {
            let stream = TcpStream::connect((host.as_str(), port)).await?;
            let mut stream = TlsConnector::from(tls.clone()).connect(name, stream).await?;
            stream.read_u8().await
        };
        match tokio::time::timeout(PROBE_TIMEOUT, attempt).await {
            Ok(Err(error)) => Self::from_error(&error),
            _ => None,
        }
    }

    /// Finds a TLS failure in an error's source chain.
    pub(super) fn from_error(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut cause: Option<&(dyn Error + 'static)> = Some(error);
        while let Some(error) = cause {
            // `io::Error::source` skips the wrapped error, so unwrap it explicitly.
            let inner = error.downcast_ref::<std::io::Error>().and_then(|error| error.get_ref());
            let found = match inner {
                Some(inner) => inner.downcast_ref::<rustls::Error>(),
                None => error.downcast_ref::<rustls::Error>(),
            };
            if let Some(failure) = found.and_then(Self::from_rustls) {
                return Some(failure);
            }
            cause = match inner {
                Some(inner) => Some(inner as &(dyn Error + 'static)),
                None => error.source(),
            };
        }
        None
    }

    fn from_rustls(error: &rustls::Error) -> Option<Self> {
        use AlertDescription as Alert;
        match error {
            rustls::Error::InvalidCertificate(why) => Some(Self::Untrusted(why.to_string())),
            rustls::Error::AlertReceived(Alert::CertificateRequired) => {
                Some(Self::Certificate("none was provided"))
            }
            rustls::Error::AlertReceived(
                Alert::UnknownCA
                | Alert::BadCertificate
                | Alert::CertificateExpired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                | Alert::UnsupportedCertificate
                | Alert::DecryptError
                | Alert::AccessDenied,
            ) => Some(Self::Certificate("the provided one is not trusted")),
            rustls::Error::InvalidMessage(_) => Some(Self::NotTls),
            _ => None,
        }
    }
}
