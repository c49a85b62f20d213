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
pub fn self_signed_paths(data: &Path) -> (PathBuf, PathBuf) {
    (data.join("api-tls.pem"), data.join("api-tls.key"))
}

/// A certificate and its key, in PEM.
struct PemPair {
    certificate: String,
    key: String,
}

/// Whether a stored certificate is due for renewal. `stored` starts at the line with the creation
/// time. A certificate without that line has no expiry, and is due.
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
pub fn from_pem(text: &str) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(text.as_bytes()).ok()
}
