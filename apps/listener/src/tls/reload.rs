//! The certificates, keys and client CAs of all listeners, which are reloaded on request.

use std::{
    collections::BTreeMap,
    error::Error as _,
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, TrustAnchor},
    server::{NoClientAuth, WebPkiClientVerifier, danger::ClientCertVerifier},
    sign::SingleCertAndKey,
};
use tokio::sync::watch;

use super::{Identity, TlsFileError, provider, roots, server_builder};
use crate::accepted::Tls;

/// The source of a listener's certificate and key.
pub struct Source(Box<dyn Fn() -> Result<Identity, TlsFileError> + Send + Sync>);

impl Source {
    /// Creates a source that calls `read` at first and at each reload. `read` may block.
    pub fn new(read: impl Fn() -> Result<Identity, TlsFileError> + Send + Sync + 'static) -> Self {
        Self(Box::new(read))
    }

    /// Returns a source for files that are renewed externally, if both paths are set.
    pub fn files(certificate: Option<&Path>, key: Option<&Path>) -> Option<Self> {
        let certificate = certificate?.to_owned();
        let key = key?.to_owned();
        Some(Self::new(move || Identity::read(&certificate, &key)))
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Source")
    }
}

/// The CAs that a client certificate must be issued by.
#[derive(Clone, Debug)]
pub struct ClientCa {
    file: PathBuf,
    is_optional: bool,
}

impl ClientCa {
    /// Admits only clients with a certificate from one of the CAs in a PEM file.
    pub const fn required(file: PathBuf) -> Self {
        Self { file, is_optional: false }
    }

    /// Also lets clients without any certificate complete the handshake. The server must then check
    /// each of their requests.
    pub const fn optional(file: PathBuf) -> Self {
        Self { file, is_optional: true }
    }

    fn verifier(&self, roots: RootCertStore) -> Result<Arc<dyn ClientCertVerifier>, TlsFileError> {
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        let builder = if self.is_optional { builder.allow_unauthenticated() } else { builder };
        builder.build().map_err(|error| TlsFileError::unusable(&self.file, error))
    }
}

/// A listener's customization of its TLS configuration, such as its ALPN protocols.
type Adapt = Box<dyn Fn(&mut ServerConfig) + Send>;

/// The inputs for building a listener's TLS configuration.
struct Recipe {
    source: Source,
    client_ca: Option<ClientCa>,
    adapt: Adapt,
}

/// The public parts of the loaded files, used to detect changes.
#[derive(PartialEq)]
struct Contents {
    chain: Vec<CertificateDer<'static>>,
    authorities: Vec<TrustAnchor<'static>>,
}

impl Recipe {
    fn read(&self) -> Result<(Contents, Arc<ServerConfig>), TlsFileError> {
        let Identity { certified, .. } = (self.source.0)()?;
        let mut contents = Contents { chain: certified.cert.clone(), authorities: Vec::new() };
        let mut clients: Arc<dyn ClientCertVerifier> = Arc::new(NoClientAuth);
        if let Some(client_ca) = &self.client_ca {
            let roots = roots(&client_ca.file)?;
            contents.authorities.clone_from(&roots.roots);
            clients = client_ca.verifier(roots)?;
        }
        let mut config = server_builder()
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(certified)));
        (self.adapt)(&mut config);
        Ok((contents, Arc::new(config)))
    }
}

struct Entry {
    listener: &'static str,
    recipe: Recipe,
    contents: Contents,
    config: watch::Sender<Arc<ServerConfig>>,
}

impl Entry {
    fn reload(&mut self) {
        let listener = self.listener;
        match self.recipe.read() {
            // Replacing the configuration breaks session resumption, so only do it if the files
            // changed.
            Ok((contents, _)) if contents == self.contents => {}
            Ok((contents, config)) => {
                self.contents = contents;
                self.config.send_replace(config);
                tracing::info!(listener, "loaded new certificates");
            }
            Err(error) => {
                let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
                let error = format!("{error}{cause}");
                tracing::warn!(
                    listener,
                    error,
                    "failed to reload certificates: keeping the old ones"
                );
            }
        }
    }
}

/// The TLS configurations of a program's listeners. Clones share them.
#[derive(Clone, Default)]
pub struct Certificates(Arc<Mutex<Vec<Entry>>>);

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

impl Certificates {
    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads a listener's files, and returns a configuration that is updated on reload. `adapt`
    /// completes each new configuration, for example with ALPN protocols.
    ///
    /// # Errors
    /// Fails if a file can't be used.
    pub fn add(
        &self,
        listener: &'static str,
        source: Source,
        client_ca: Option<ClientCa>,
        adapt: impl Fn(&mut ServerConfig) + Send + 'static,
    ) -> Result<Tls, TlsFileError> {
        let recipe = Recipe { source, client_ca, adapt: Box::new(adapt) };
        let (contents, config) = recipe.read()?;
        let (config, tls) = watch::channel(config);
        self.entries().push(Entry { listener, recipe, contents, config });
        Ok(tls)
    }

    /// Reloads all files. A listener whose files are unusable keeps its current configuration.
    pub async fn reload(&self) {
        let all = self.clone();
        let reload = move || all.entries().iter_mut().for_each(Entry::reload);
        // This only fails if the process is exiting.
        let _ = tokio::task::spawn_blocking(reload).await;
    }

    /// Returns the certificate that each listener presents.
    pub fn all_shown(&self) -> BTreeMap<&'static str, CertificateDer<'static>> {
        let shown = |entry: &Entry| Some((entry.listener, entry.contents.chain.first()?.clone()));
        self.entries().iter().filter_map(shown).collect()
    }

    /// Returns the certificate that a listener presents.
    pub fn shown_by(&self, listener: &str) -> Option<CertificateDer<'static>> {
        let entries = self.entries();
        entries.iter().find(|entry| entry.listener == listener)?.contents.chain.first().cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::{certificates, tests::write_pair};

    #[tokio::test]
    async fn only_new_and_usable_files_replace_the_configuration() {
        let folder = tempfile::tempdir().unwrap();
        let (certificate, key) = write_pair(folder.path());
        let all = Certificates::default();
        let source = Source::files(Some(&certificate), Some(&key)).unwrap();
        let tls = all.add("web", source, None, |_| ()).unwrap();
        all.reload().await;
        std::fs::write(&certificate, "").unwrap();
        all.reload().await;
        assert!(!tls.has_changed().unwrap());

        write_pair(folder.path());
        all.reload().await;
        assert!(tls.has_changed().unwrap());
        assert_eq!(all.shown_by("web"), certificates(&certificate).unwrap().pop());
    }
}
