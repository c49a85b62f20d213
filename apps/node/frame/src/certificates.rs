//! The certificates, keys and client CAs of all listeners, which are reloaded on request.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use aether_listener::Tls;
use aether_mesh::{PeerId, access::wall_now};
use aether_node_api::tls::{Identity, TlsFileError, provider, roots, server, to_pem, unusable};
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, TrustAnchor},
    server::{NoClientAuth, WebPkiClientVerifier, danger::ClientCertVerifier},
};
use tokio::sync::watch;

/// The source of a listener's certificate and key.
#[derive(Clone, Debug)]
pub enum Source {
    /// Files that are renewed externally.
    Files { certificate: PathBuf, key: PathBuf },
    /// A certificate that the node generates in its data folder.
    SelfSigned { data: PathBuf, peer: PeerId, names: BTreeSet<String> },
}

impl Source {
    /// Returns a `Files` source if both paths are set.
    pub fn files(certificate: Option<&Path>, key: Option<&Path>) -> Option<Self> {
        Some(Self::Files { certificate: certificate?.to_owned(), key: key?.to_owned() })
    }

    fn read(&self) -> Result<Identity, TlsFileError> {
        match self {
            Self::Files { certificate, key } => Identity::read(certificate, key),
            Self::SelfSigned { data, peer, names } => {
                Identity::self_signed(data, peer, names, wall_now())
            }
        }
    }
}

/// The CAs that a client certificate must be issued by.
#[derive(Clone, Debug)]
pub struct ClientCa {
    pub file: PathBuf,
    /// Whether a client without a certificate may complete the handshake. Its requests are then
    /// checked individually.
    pub is_optional: bool,
}

impl ClientCa {
    fn verifier(&self, roots: RootCertStore) -> Result<Arc<dyn ClientCertVerifier>, TlsFileError> {
        let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
        let builder = if self.is_optional { builder.allow_unauthenticated() } else { builder };
        builder.build().map_err(|error| unusable(&self.file, error))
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
    fn read(&self) -> anyhow::Result<(Contents, Arc<ServerConfig>)> {
        let identity = self.source.read()?;
        let mut contents = Contents { chain: identity.chain.clone(), authorities: Vec::new() };
        let mut clients: Arc<dyn ClientCertVerifier> = Arc::new(NoClientAuth);
        if let Some(client_ca) = &self.client_ca {
            let roots = roots(&client_ca.file)?;
            contents.authorities.clone_from(&roots.roots);
            clients = client_ca.verifier(roots)?;
        }
        let mut config = server(identity, clients)?;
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
                let error = format!("{error:#}");
                tracing::warn!(
                    listener,
                    error,
                    "failed to reload certificates: keeping the old ones"
                );
            }
        }
    }
}

/// The TLS configurations of the node's listeners.
#[derive(Clone, Default)]
pub struct Certificates(Arc<Mutex<Vec<Entry>>>);

impl Certificates {
    fn entries(&self) -> MutexGuard<'_, Vec<Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads a listener's files, and returns a configuration that is updated on reload.
    pub fn add(
        &self,
        listener: &'static str,
        source: Source,
        client_ca: Option<ClientCa>,
        adapt: impl Fn(&mut ServerConfig) + Send + 'static,
    ) -> anyhow::Result<Tls> {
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

    /// Returns the certificate that a listener presents, in PEM.
    pub fn shown_by(&self, listener: &str) -> Option<String> {
        let entries = self.entries();
        entries.iter().find(|entry| entry.listener == listener)?.contents.chain.first().map(to_pem)
    }
}
