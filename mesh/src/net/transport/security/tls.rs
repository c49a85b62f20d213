//! libp2p's TLS handshake, with the cipher that is fastest on this processor.
//!
//! Each side shows one self-signed certificate, in which its identity key vouches for the
//! certificate's key. `libp2p::tls` makes and checks those. Its own handshake isn't used, because
//! it always prefers ChaCha20.

use std::{io, net::Ipv4Addr, sync::Arc};

use futures::io::BufReader;
use futures_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use libp2p::{PeerId, identity::Keypair, tls::certificate};
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible, ServerConfig,
    SignatureScheme, SupportedCipherSuite,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{
        CryptoProvider,
        aws_lc_rs::{self, cipher_suite},
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
    version::TLS13,
};

use super::{Socket, whole_frames::WholeFrames};
use crate::net::transport::multiplexer::MAX_FRAME;

const ALPN: &[u8] = b"libp2p";

/// An encrypted connection. The buffer saves system calls: rustls reads 4 KiB at a time.
pub(super) type Stream<S> = WholeFrames<TlsStream<BufReader<S>>>;

#[derive(Clone)]
pub(super) struct Tls {
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl Tls {
    pub(super) fn new(key: &Keypair) -> io::Result<Self> {
        let (certificate, secret) = certificate::generate(key).map_err(io::Error::other)?;
        let secret = aws_lc_rs::sign::any_supported_type(&secret).map_err(io::Error::other)?;
        Self::showing(CertifiedKey::new(vec![certificate], secret), has_aes())
            .map_err(io::Error::other)
    }

    pub(super) fn showing(own: CertifiedKey, has_aes: bool) -> Result<Self, Error> {
        let own = Arc::new(SingleCertAndKey::from(own));
        let provider = Arc::new(provider(has_aes));
        let verifier =
            Arc::new(Verifier(provider.signature_verification_algorithms.supported_schemes()));
        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(own.clone());
        client.alpn_protocols = vec![ALPN.to_vec()];
        // Sessions are resumed by the server's name, which is the same for all peers.
        client.resumption = Resumption::disabled();
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(own);
        server.alpn_protocols = vec![ALPN.to_vec()];
        server.send_tls13_tickets = 0;
        // AES is chosen only if both sides prefer it.
        server.ignore_client_order = !has_aes;
        Ok(Self { client: Arc::new(client), server: Arc::new(server) })
    }

    pub(super) async fn accept<S: Socket>(self, socket: S) -> io::Result<(PeerId, Stream<S>)> {
        let socket = BufReader::with_capacity(MAX_FRAME, socket);
        identify(TlsAcceptor::from(self.server).accept(socket).await?.into())
    }

    pub(super) async fn connect<S: Socket>(self, socket: S) -> io::Result<(PeerId, Stream<S>)> {
        let socket = BufReader::with_capacity(MAX_FRAME, socket);
        // libp2p forbids a server name, and an IP address is never sent as one.
        let name = ServerName::from(Ipv4Addr::UNSPECIFIED);
        identify(TlsConnector::from(self.client).connect(name, socket).await?.into())
    }
}

fn identify<S: Socket>(mut stream: TlsStream<BufReader<S>>) -> io::Result<(PeerId, Stream<S>)> {
    let Some([shown]) = stream.get_ref().1.peer_certificates() else {
        return Err(io::Error::other("the peer must show exactly one certificate"));
    };
    let peer = certificate::parse(shown).map_err(io::Error::other)?.peer_id();
    // The default limit would split a full frame into two writes.
    match &mut stream {
        TlsStream::Client(stream) => stream.get_mut().1.set_buffer_limit(Some(2 * MAX_FRAME)),
        TlsStream::Server(stream) => stream.get_mut().1.set_buffer_limit(Some(2 * MAX_FRAME)),
    }
    Ok((peer, WholeFrames::new(stream)))
}

fn has_aes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("aes");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    false
}

/// Returns the faster AES-128-GCM. aws-lc uses the vector instructions for AES only together with
/// AVX-512, while ring also uses them with AVX2.
fn aes_128() -> SupportedCipherSuite {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("vaes") && !is_x86_feature_detected!("avx512f") {
        return rustls::crypto::ring::cipher_suite::TLS13_AES_128_GCM_SHA256;
    }
    cipher_suite::TLS13_AES_128_GCM_SHA256
}

fn provider(has_aes: bool) -> CryptoProvider {
    let mut cipher_suites = vec![
        aes_128(),
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ];
    if !has_aes {
        cipher_suites.rotate_right(1);
    }
    CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() }
}

/// Accepts any peer that proves its identity, with one of these signature schemes. Whether it is
/// the peer that was dialed, or one that may connect, is checked above this layer.
#[derive(Debug)]
struct Verifier(Vec<SignatureScheme>);

fn check_signature(
    message: &[u8],
    shown: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    certificate::parse(shown)?.verify_signature(signed.scheme, message, signed.signature())?;
    Ok(HandshakeSignatureValid::assertion())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        certificate::parse(shown)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_signature(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        certificate::parse(shown)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOfferedOrEnabled.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        check_signature(message, shown, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}
