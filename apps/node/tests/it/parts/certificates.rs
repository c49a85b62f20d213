//! The API's self-signed certificate.

#[cfg(unix)]
use std::os::unix::fs::PermissionsExt as _;
use std::{collections::BTreeSet, fs, path::Path, sync::Arc, time::Duration};

use aether_core::PublicKey;
use aether_listener::tls::{Identity, provider, server_builder};
use aether_mesh::{access::Wall, identity::peer_id};
use aether_node_api::tls::{from_pem, self_signed, self_signed_paths, to_pem};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection,
    pki_types::{CertificateDer, UnixTime},
    time_provider::TimeProvider,
    version::TLS13,
};

fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// How the line with a stored certificate's time begins.
const TIME: &str = "# at";
const DAY: u64 = 24 * 60 * 60;
const NOW: u64 = 1_798_000_000;

fn at(data: &Path, given: &[&str], now: u64) -> Identity {
    let peer = peer_id(&PublicKey::from_bytes([1; 32]));
    self_signed(data, &peer, &names(given), Wall::from_secs(now)).unwrap()
}

fn own(data: &Path, given: &[&str]) -> CertificateDer<'static> {
    at(data, given, NOW).chain.into_iter().next().unwrap()
}

#[test]
fn the_nodes_certificate_is_made_once_for_each_list_of_names() {
    let data = tempfile::tempdir().unwrap();
    let first = own(data.path(), &["localhost", "127.0.0.1"]);
    let (certificate, key) = self_signed_paths(data.path());
    #[cfg(unix)]
    assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(!fs::read_to_string(&certificate).unwrap().contains("PRIVATE"));
    assert_eq!(own(data.path(), &["127.0.0.1", "localhost"]), first);
    let many = ["localhost", "127.0.0.1", "::1", "node1.example"];
    let second = own(data.path(), &many);
    assert_ne!(second, first);
    for file in [&certificate, &key] {
        let before = own(data.path(), &many);
        let whole = fs::read(file).unwrap();
        fs::write(file, &whole[..whole.len() / 2]).unwrap();
        assert_ne!(own(data.path(), &many), before, "a truncated file is replaced");
    }
    assert_eq!(fs::read_dir(data.path()).unwrap().count(), 2);
}

fn server(Identity { chain, key, .. }: Identity) -> Arc<ServerConfig> {
    Arc::new(server_builder().with_no_client_auth().with_single_cert(chain, key).unwrap())
}

/// Returns the server's certificate, if a client with these trust roots accepts it.
fn accepted(
    server: &Arc<ServerConfig>,
    trusted: &[CertificateDer<'static>],
    now: u64,
) -> Option<Vec<u8>> {
    #[derive(Debug)]
    struct FixedTime(u64);
    impl TimeProvider for FixedTime {
        fn current_time(&self) -> Option<UnixTime> {
            Some(UnixTime::since_unix_epoch(Duration::from_secs(self.0)))
        }
    }
    let mut roots = RootCertStore::empty();
    trusted.iter().for_each(|root| roots.add(root.clone()).unwrap());
    let client = ClientConfig::builder_with_details(provider(), Arc::new(FixedTime(now)));
    let client = client.with_protocol_versions(&[&TLS13]).unwrap();
    let client = client.with_root_certificates(roots).with_no_client_auth();
    let mut client = ClientConnection::new(client.into(), "localhost".try_into().unwrap()).unwrap();
    let mut server = ServerConnection::new(server.clone()).unwrap();
    while client.is_handshaking() {
        let mut wire = Vec::new();
        client.write_tls(&mut wire).unwrap();
        server.read_tls(&mut &wire[..]).unwrap();
        server.process_new_packets().ok()?;
        wire.clear();
        server.write_tls(&mut wire).unwrap();
        client.read_tls(&mut &wire[..]).unwrap();
        client.process_new_packets().ok()?;
    }
    Some(client.peer_certificates()?.first()?.to_vec())
}

#[test]
fn the_nodes_certificate_has_an_end_and_is_made_anew_of_the_same_key_before() {
    let data = tempfile::tempdir().unwrap();
    let given = ["localhost"];
    let first = own(data.path(), &given);
    let (path, key) = self_signed_paths(data.path());
    let of = |now| at(data.path(), &given, now).chain.remove(0);
    assert_eq!(of(NOW + 699 * DAY), first);
    let first_server = server(at(data.path(), &given, NOW));
    let trusted = [first.clone()];
    let is_valid = |at: u64| accepted(&first_server, &trusted, at).is_some();
    assert!(is_valid(NOW - DAY + 1) && is_valid(NOW + 798 * DAY));
    assert!(!is_valid(NOW - DAY - 1) && !is_valid(NOW + 800 * DAY));

    let secret = fs::read(&key).unwrap();
    let late = NOW + 701 * DAY;
    let second = of(late);
    assert_ne!(second, first);
    assert_eq!(fs::read(&key).unwrap(), secret);
    let renewed = server(at(data.path(), &given, late));
    assert_eq!(
        accepted(&renewed, &trusted, late).unwrap(),
        second.to_vec(),
        "the old certificate verifies the new one"
    );
    // The clock was wrong, or an earlier release created the certificate without an expiry.
    assert_ne!(of(NOW), second);
    let text = fs::read_to_string(&path).unwrap();
    let old: Vec<&str> = text.lines().filter(|line| !line.starts_with(TIME)).collect();
    fs::write(&path, old.join("\n")).unwrap();
    let third = of(NOW);
    assert!(fs::read_to_string(&path).unwrap().contains(&format!("{TIME} {NOW}\n")));
    assert_eq!(of(NOW + 1), third);
}

#[test]
fn a_certificate_survives_as_text() {
    let data = tempfile::tempdir().unwrap();
    let certificate = own(data.path(), &["localhost"]);
    assert_eq!(from_pem(&to_pem(&certificate)).unwrap(), certificate);
    assert!(to_pem(&certificate).lines().all(|line| line.len() <= 64));
    assert_eq!(from_pem("nonsense"), None);
}
