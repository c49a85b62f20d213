//! Certificates and keys from PEM files. [`Certificates`] keeps those of listeners up to date.

mod reload;

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    ConfigBuilder, RootCertStore, ServerConfig, WantsVerifier,
    crypto::{CryptoProvider, aws_lc_rs},
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject as _},
    },
    sign::CertifiedKey,
};

pub use self::reload::{Certificates, ClientCa, Source};

/// Maximum size of a PEM file: four times a bundle of all public roots.
const MAX_FILE: u64 = 1024 * 1024;

/// Returns the crypto provider. It is passed explicitly, so no other crate's default applies.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Starts a server configuration for TLS 1.3 and 1.2, with the [`provider`].
pub fn server_builder() -> ConfigBuilder<ServerConfig, WantsVerifier> {
    ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
}

/// An error loading a certificate or key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsFileError {
    /// The file can't be read.
    #[error("failed to read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The file isn't PEM.
    #[error("malformed PEM file {}: it may be DER-encoded or truncated", path.display())]
    Pem {
        /// The file.
        path: PathBuf,
    },
    /// The file doesn't contain the expected item.
    #[error("no {what} found in {}: expected -----BEGIN {begins}-----", path.display())]
    Lacking {
        /// The file.
        path: PathBuf,
        /// The expected item.
        what: &'static str,
        /// The item's PEM label.
        begins: &'static str,
    },
    /// The file's content can't be used.
    #[error("cannot use {}: {why}", path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The reason.
        why: String,
    },
}

impl TlsFileError {
    /// Creates the error for a file whose content can't be used.
    pub fn unusable(path: &Path, why: impl ToString) -> Self {
        Self::Unusable { path: path.to_path_buf(), why: why.to_string() }
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        match self {
            Self::Read { path, .. }
            | Self::Pem { path }
            | Self::Lacking { path, .. }
            | Self::Unusable { path, .. } => path,
        }
    }
}

/// Reads a PEM file, up to its first mebibyte.
///
/// # Errors
/// Fails if the file can't be read.
pub fn read(path: &Path) -> Result<Vec<u8>, TlsFileError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE).read_to_end(&mut bytes));
    read.map_err(|source| TlsFileError::Read { path: path.to_path_buf(), source })?;
    Ok(bytes)
}

/// Reads all certificates in a file.
///
/// # Errors
/// Fails if the file can't be read, is malformed, or has no certificate.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsFileError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    let found = found.map_err(|_| TlsFileError::Pem { path: path.to_path_buf() })?;
    if found.is_empty() {
        let what = "certificate";
        let begins = "CERTIFICATE";
        return Err(TlsFileError::Lacking { path: path.to_path_buf(), what, begins });
    }
    Ok(found)
}

/// Reads the first private key in a file.
fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsFileError> {
    PrivateKeyDer::from_pem_slice(&read(path)?).map_err(|error| match error {
        pem::Error::NoItemsFound => TlsFileError::Lacking {
            path: path.to_path_buf(),
            what: "unencrypted private key",
            begins: "PRIVATE KEY",
        },
        _ => TlsFileError::Pem { path: path.to_path_buf() },
    })
}

/// Reads a file's certificates as trust roots.
///
/// # Errors
/// Fails like [`certificates`], or if a certificate can't be a root.
pub fn roots(path: &Path) -> Result<RootCertStore, TlsFileError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| TlsFileError::unusable(path, error))?;
    }
    Ok(roots)
}

/// The certificate chain and private key of a server or client.
#[derive(Debug)]
pub struct Identity {
    /// The end-entity certificate, followed by its issuers.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key.
    pub key: PrivateKeyDer<'static>,
    certified: CertifiedKey,
}

impl Identity {
    /// Reads both files.
    ///
    /// # Errors
    /// Fails if a file can't be used, or the key doesn't match the certificate.
    pub fn read(certificate: &Path, key: &Path) -> Result<Self, TlsFileError> {
        let chain = certificates(certificate)?;
        let secret = private_key(key)?;
        let certified = CertifiedKey::from_der(chain.clone(), secret.clone_key(), &provider());
        let certified = certified.map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                let other = certificate.display();
                TlsFileError::unusable(
                    key,
                    format!("the key does not match the certificate in {other}"),
                )
            }
            error @ rustls::Error::InvalidCertificate(_) => {
                TlsFileError::unusable(certificate, error)
            }
            error => TlsFileError::unusable(key, error),
        })?;
        Ok(Self { chain, key: secret, certified })
    }
}

/// Whether this is a valid subject name for a certificate.
pub fn is_name(name: &str) -> bool {
    rustls::pki_types::ServerName::try_from(name).is_ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Writes a new certificate and its key, and returns their paths.
    pub(super) fn write_pair(folder: &Path) -> (PathBuf, PathBuf) {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let certificate = folder.join("tls.pem");
        let key = folder.join("tls.key");
        fs::write(&certificate, made.cert.pem()).unwrap();
        fs::write(&key, made.key_pair.serialize_pem()).unwrap();
        (certificate, key)
    }

    #[test]
    fn files_that_can_not_be_used_are_named() {
        let data = tempfile::tempdir().unwrap();
        let (good, good_key) = write_pair(data.path());
        let file = data.path().join("file");
        let other = tempfile::tempdir().unwrap();
        let error = |text: &str| {
            fs::write(&file, text).unwrap();
            let certificate = Identity::read(&file, &good_key).unwrap_err().to_string();
            let key = Identity::read(&good, &file).unwrap_err().to_string();
            assert!(certificate.contains("file") && key.contains("file"), "{certificate} {key}");
            (certificate, key)
        };
        let (certificate, key) = error("");
        assert!(certificate.contains("BEGIN CERTIFICATE"), "{certificate}");
        assert!(key.contains("private key"), "{key}");
        error("-----BEGIN CERTIFICATE-----\nAAAA\n");
        error("-----BEGIN PRIVATE KEY-----\n!\n-----END PRIVATE KEY-----\n");
        let junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        error(junk);
        let error = Identity::read(&good, &write_pair(other.path()).1).unwrap_err().to_string();
        assert!(error.contains("does not match the certificate in"), "{error}");
        fs::write(&file, junk).unwrap();
        assert!(roots(&file).unwrap_err().to_string().contains("cannot use"));
        let error = certificates(&data.path().join("nowhere")).unwrap_err();
        assert!(matches!(error, TlsFileError::Read { .. }));
        let secret = fs::read_to_string(&good_key).unwrap();
        let shown = format!("{:?}", Identity::read(&good, &good_key).unwrap());
        assert!(!shown.contains(secret.lines().nth(1).unwrap()), "{shown}");
    }

    #[test]
    fn names_are_of_hosts_or_addresses() {
        for name in ["localhost", "node1.example", "192.0.2.1", "::1"] {
            assert!(is_name(name), "{name}");
        }
        for name in ["", "a b", "ä.example", "a/b"] {
            assert!(!is_name(name), "{name}");
        }
    }
}
