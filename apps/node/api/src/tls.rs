//! The API's self-signed certificate, and its text in the API file.
//!
//! The self-signed certificate is stored in `api-tls.pem` in the data folder, after one line with
//! its names and one with its creation time. It can be given to clients to trust. Its key is in the
//! owner-only file `api-tls.key`. Browsers require a limited lifetime, so it is renewed before it
//! expires, with the same key and subject: a program that trusts the old certificate as an
//! authority also trusts the new one.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use aether_listener::tls::{Identity, TlsFileError, read};
use aether_mesh::{PeerId, access::Wall};
use aether_store::files::{Readers, replace};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

/// Prefix of the line with the certificate's names.
const NAMES: &str = "# an Aether node made this for";
/// Prefix of the line with the creation time, in seconds since 1970.
const TIME: &str = "# at";

const DAY: u64 = 24 * 60 * 60;
/// Lifetime of the self-signed certificate. Apple's systems reject more than 825 days.
const LIFETIME: u64 = 800 * DAY;
/// Age at which the certificate is renewed. This leaves users a few months to copy the new
/// certificate to their clients.
const RENEW_AFTER: u64 = 700 * DAY;

/// Loads the node's self-signed certificate. Generates a new one if none is stored, the names
/// have changed, or it is due for renewal.
pub fn self_signed(
    data: &Path,
    peer: &PeerId,
    names: &BTreeSet<String>,
    now: Wall,
) -> Result<Identity, TlsFileError> {
    let (path, key) = self_signed_paths(data);
    let names: Vec<String> = names.iter().cloned().collect();
    let title = format!("{NAMES} {}\n", names.join(" "));
    match read(&path) {
        Ok(stored) if stored.starts_with(title.as_bytes()) => match Identity::read(&path, &key) {
            Ok(identity) if !is_due(&stored[title.len()..], now) => return Ok(identity),
            Ok(_) => tracing::info!("renewing the API certificate with the same key"),
            Err(error) => {
                tracing::warn!(%error, "failed to load the API certificate: regenerating")
            }
        },
        Ok(_) => tracing::info!("the API's host names changed: regenerating its certificate"),
        Err(TlsFileError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let stored = std::fs::read_to_string(&key).ok();
    let made =
        generate(peer, names, stored, now).map_err(|error| TlsFileError::unusable(&path, error))?;
    // If only one file gets written, the pair won't match and is regenerated.
    let certificate = format!("{title}{TIME} {}\n{}", now.as_secs(), made.certificate);
    let files = [(&key, made.key, Readers::Owner), (&path, certificate, Readers::Default)];
    for (file, text, readers) in files {
        let written = replace(file, text.as_bytes(), readers);
        written.map_err(|error| {
            TlsFileError::unusable(file, format!("failed to write the file: {error}"))
        })?;
    }
    Identity::read(&path, &key)
}

/// Returns the paths of the self-signed certificate and its key.
fn self_signed_paths(data: &Path) -> (PathBuf, PathBuf) {
    (data.join("api-tls.pem"), data.join("api-tls.key"))
}

/// A certificate and its key, in PEM.
struct PemPair {
    certificate: String,
    key: String,
}

/// Whether a stored certificate is due for renewal. `stored` starts at the line with the creation
/// time. Certificates from earlier releases have no such line and no expiry.
fn is_due(stored: &[u8], now: Wall) -> bool {
    let line = stored
        .strip_prefix(TIME.as_bytes())
        .and_then(|rest| rest.split(|byte| *byte == b'\n').next());
    let made = line.and_then(|line| str::from_utf8(line).ok()?.trim().parse::<u64>().ok());
    // The clock may have been wrong when the certificate was created.
    made.is_none_or(|made| !(not_before(made)..made + RENEW_AFTER).contains(&now.as_secs()))
}

/// Returns the start of a new certificate's validity, backdated for clock skew.
const fn not_before(made: u64) -> u64 {
    made.saturating_sub(DAY)
}

/// Generates a certificate, reusing the stored key if it is readable.
fn generate(
    peer: &PeerId,
    names: Vec<String>,
    stored: Option<String>,
    now: Wall,
) -> Result<PemPair, rcgen::Error> {
    let key = stored.and_then(|stored| KeyPair::from_pem(&stored).ok());
    let key = key.map_or_else(KeyPair::generate, Ok)?;
    let made = now.as_secs();
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::new(names)?;
    params.not_before = epoch + Duration::from_secs(not_before(made));
    params.not_after = epoch + Duration::from_secs(not_before(made) + LIFETIME);
    // Browsers reject two certificates with the same issuer and serial number.
    params.serial_number = Some(made.into());
    params.distinguished_name.push(DnType::CommonName, format!("aether {peer}"));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params.self_signed(&key)?;
    Ok(PemPair { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Encodes a certificate as PEM.
pub fn to_pem(certificate: &CertificateDer<'_>) -> String {
    let body = data_encoding::BASE64.encode(certificate);
    let mut text = String::from("-----BEGIN CERTIFICATE-----\n");
    for line in body.as_bytes().chunks(64) {
        text.extend(line.iter().map(|byte| char::from(*byte)));
        text.push('\n');
    }
    text + "-----END CERTIFICATE-----\n"
}

/// Parses the first certificate in a PEM text.
pub(crate) fn from_pem(text: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(text.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    #[cfg(unix)]
    use std::os::unix::fs::PermissionsExt as _;
    use std::{fs, sync::Arc};

    use aether_core::PublicKey;
    use aether_listener::tls::{provider, server_builder};
    use aether_mesh::identity::peer_id;
    use rustls::{
        ClientConfig, ClientConnection, RootCertStore, ServerConfig, ServerConnection,
        pki_types::UnixTime, time_provider::TimeProvider, version::TLS13,
    };

    use super::*;

    fn names(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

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
        let mut client =
            ClientConnection::new(client.into(), "localhost".try_into().unwrap()).unwrap();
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
}
