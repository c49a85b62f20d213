use futures::{AsyncReadExt as _, AsyncWriteExt as _, future::join};
use libp2p::tls::certificate;
use rustls::{CipherSuite, crypto::aws_lc_rs::sign::any_supported_type, sign::CertifiedKey};
use tokio::net::{TcpListener, TcpStream};

use super::*;

async fn sockets() -> (impl Socket, impl Socket) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialed = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    (libp2p::tcp::tokio::TcpStream(dialed), libp2p::tcp::tokio::TcpStream(accepted))
}

fn certified(key: &Keypair) -> CertifiedKey {
    let (certificate, secret) = certificate::generate(key).unwrap();
    CertifiedKey::new(vec![certificate], any_supported_type(&secret).unwrap())
}

fn stranger() -> CertifiedKey {
    certified(&Keypair::generate_ed25519())
}

#[tokio::test]
async fn aes_is_used_only_if_both_processors_have_it() {
    for (client, server, expected) in [
        (true, true, CipherSuite::TLS13_AES_128_GCM_SHA256),
        (true, false, CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
        (false, true, CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
    ] {
        let [client, server] = [client, server].map(|aes| Tls::showing(stranger(), aes).unwrap());
        let (dialed, accepted) = sockets().await;
        let (dialed, _accepted) = join(client.connect(dialed), server.accept(accepted)).await;
        let (_, stream) = dialed.unwrap();
        let suite = stream.socket.get_ref().1.negotiated_cipher_suite().unwrap();
        assert_eq!(suite.suite(), expected);
    }
}

#[tokio::test]
async fn a_copied_certificate_and_a_chain_are_refused_on_both_sides() {
    let copied = CertifiedKey::new(stranger().cert, stranger().key);
    let mut chain = stranger();
    chain.cert.extend(stranger().cert);
    for shown in [copied, chain] {
        let honest = Tls::new(&Keypair::generate_ed25519()).unwrap();
        let impostor = Tls::showing(shown, true).unwrap();
        let (dialed, accepted) = sockets().await;
        let (_, refused) =
            join(impostor.clone().connect(dialed), honest.clone().accept(accepted)).await;
        assert!(refused.is_err());
        let (dialed, accepted) = sockets().await;
        let (refused, _) = join(honest.connect(dialed), impostor.accept(accepted)).await;
        assert!(refused.is_err());
    }
}

/// Checks that both sides have learned each other's identity, and that bytes pass.
async fn check(
    (server, mut dialed): (PeerId, impl Socket),
    (client, mut accepted): (PeerId, impl Socket),
    keys: &[Keypair; 2],
) {
    assert_eq!([client, server], keys.each_ref().map(|key| key.public().to_peer_id()));
    dialed.write_all(b"hello").await.unwrap();
    dialed.flush().await.unwrap();
    let mut received = [0; 5];
    accepted.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"hello");
}

#[tokio::test]
async fn it_works_with_the_handshakes_of_libp2p_in_both_directions() {
    let keys = [(); 2].map(|()| Keypair::generate_ed25519());
    let noise = keys.each_ref().map(|key| noise::Config::new(key).unwrap());
    let tls = keys.each_ref().map(|key| libp2p::tls::Config::new(key).unwrap());
    let ours = [0, 1].map(|side| Security::new(&keys[side], noise[side].clone()).unwrap());
    macro_rules! handshake {
        ($client:expr, $server:expr, $protocol:expr) => {
            let (dialed, accepted) = sockets().await;
            let dialed = $client[0].clone().upgrade_outbound(dialed, $protocol);
            let accepted = $server[1].clone().upgrade_inbound(accepted, $protocol);
            let (dialed, accepted) = join(dialed, accepted).await;
            check(dialed.unwrap(), accepted.unwrap(), &keys).await;
        };
    }
    handshake!(ours, tls, TLS);
    handshake!(tls, ours, TLS);
    handshake!(ours, noise, NOISE);
    handshake!(noise, ours, NOISE);
}
