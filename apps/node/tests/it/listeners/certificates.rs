//! Tests of TLS on every listener.

use std::{fs, io, path::Path, sync::Arc, time::Duration};

use rustls::{
    ClientConfig, RootCertStore,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    version::TLS12,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{Connection, start};
use crate::{
    secured::Authority,
    support::{DEADLINE, Node, output, soon, stderr, until},
};

const WITH_TLS: [&str; 4] = ["etcd", "nats", "site", "api"];

/// Returns settings that give every listener this certificate.
fn settings(certificate: &Path, key: &Path) -> String {
    let section = |name| format!("{name}.certificate = {certificate:?}\n{name}.key = {key:?}\n");
    ["kv", "nats", "cdn", "api"].map(section).concat()
}

/// Performs a TLS 1.2 handshake, trusting `server` and presenting a certificate from `client`.
async fn connect(
    node: &Node,
    listener: &str,
    server: &Authority,
    client: Option<&Authority>,
) -> io::Result<TlsStream<tokio::net::TcpStream>> {
    let read = |file: &Path| CertificateDer::from_pem_file(file).expect("it is PEM");
    let mut roots = RootCertStore::empty();
    roots.add(read(&server.ca())).expect("it is sound");
    let config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into());
    let config = config.with_protocol_versions(&[&TLS12]).expect("it is offered");
    let config = config.with_root_certificates(roots);
    let config = match client.map(|authority| authority.issue("client")) {
        None => config.with_no_client_auth(),
        Some((certificate, key)) => {
            let key = PrivateKeyDer::from_pem_file(key).expect("it is PEM");
            config.with_client_auth_cert(vec![read(&certificate)], key).expect("they match")
        }
    };
    let mut connection = Connection::open(node, listener).await;
    assert!(listener != "nats" || connection.hears("INFO").await);
    let name = "localhost".try_into().expect("it is a name");
    let handshake = TlsConnector::from(Arc::new(config)).connect(name, connection.0.into_inner());
    soon("a handshake", handshake).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn every_listener_shows_a_renewed_certificate_and_keeps_the_old_over_a_bad_one() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let (certificate, key) = old.issue("localhost");
    let (new_certificate, new_key) = new.issue("localhost");
    let node = start(":", &settings(&certificate, &key)).await;

    fs::copy(new_certificate, &certificate).unwrap();
    node.program.signal("HUP");
    node.until_logged("SIGHUP").await;
    assert!(node.logged("key does not match the certificate").len() >= WITH_TLS.len());
    for listener in WITH_TLS {
        connect(&node, listener, &old, None).await.expect(listener);
    }

    fs::copy(new_key, &key).unwrap();
    node.program.signal("HUP");
    until("the reload", || async { node.logged("SIGHUP").len() == 2 }).await;
    for listener in WITH_TLS {
        connect(&node, listener, &new, None).await.expect(listener);
    }
    // Commands find the API's certificate in `api.json`.
    let status = output(&mut node.aether(&["status"]));
    assert!(status.status.success(), "{}", stderr(&status));
}

/// Takes a minute, which is the interval at which a node rereads its certificates.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_listener_shows_a_renewed_certificate_without_a_signal() {
    let (old, new) = (Authority::new("old"), Authority::new("new"));
    let (certificate, key) = old.issue("localhost");
    let (new_certificate, new_key) = new.issue("localhost");
    let node = start(":", &settings(&certificate, &key)).await;
    fs::copy(new_certificate, &certificate).unwrap();
    fs::copy(new_key, &key).unwrap();
    let shown = async {
        for listener in WITH_TLS {
            while connect(&node, listener, &new, None).await.is_err() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    };
    tokio::time::timeout(2 * DEADLINE, Box::pin(shown)).await.expect("the files are reread");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(windows, ignore = "needs Unix: signals")]
async fn client_authorities_are_reloaded_and_only_probes_need_no_certificate() {
    let [server, old, new] = ["server", "old", "new"].map(Authority::new);
    let (certificate, key) = server.issue("localhost");
    let clients = format!("kv.client_ca = {0:?}\napi.client_ca = {0:?}", old.ca());
    let node = start(":", &(settings(&certificate, &key) + &clients)).await;
    for (path, status) in [("health/live", "200"), ("metrics", "403"), ("health/../metrics", "403")]
    {
        let mut probe = connect(&node, "api", &server, None).await.unwrap();
        let request = format!("GET /{path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        probe.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        soon("the response", probe.read_to_string(&mut response)).await.unwrap();
        assert_eq!(response.split(' ').nth(1), Some(status), "{path}");
    }
    for _ in 0..30 {
        connect(&node, "etcd", &server, None).await.unwrap_err();
    }
    let line = node.until_logged("TLS handshake failed").await;
    assert!(line.contains("peer=127.0.0.1:") && line.contains("no certificates"), "{line}");

    for listener in ["etcd", "api"] {
        connect(&node, listener, &server, Some(&old)).await.expect(listener);
    }
    fs::copy(new.ca(), old.ca()).unwrap();
    node.program.signal("HUP");
    node.until_logged("SIGHUP").await;
    assert!(node.logged("TLS handshake failed").len() < 30);
    for listener in ["etcd", "api"] {
        connect(&node, listener, &server, Some(&new)).await.expect(listener);
        connect(&node, listener, &server, Some(&old)).await.expect_err(listener);
    }
}
