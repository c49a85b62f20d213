//! The node builder and startup errors.

use std::{net::SocketAddr, path::PathBuf};

use aether_core::{Genesis, GenesisError, SecretKey};
use libp2p::Multiaddr;

use super::{
    Node,
    credentials::{JoinOptions, select_credentials},
    start::start,
    storage::Storage,
};
use crate::{
    access::{EnterError, TokenError},
    config::{Config, Roles},
    gate::Secret,
    identity::{self, IdentityError},
    private_mesh::SecretError,
};

/// An error starting a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// The mesh name is invalid.
    #[error(transparent)]
    Genesis(#[from] GenesisError),
    /// An address is invalid.
    #[error("invalid multiaddress {text:?}: expected one like /ip4/192.0.2.1/udp/4001/quic-v1")]
    Address {
        /// The invalid input.
        text: String,
    },
    /// The configuration is invalid.
    #[error("{0}")]
    Config(String),
    /// The identity can't be loaded or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The invite token is invalid.
    #[error(transparent)]
    Token(TokenError),
    /// The node can't join the closed mesh.
    #[error(transparent)]
    Access(#[from] EnterError),
    /// The data folder can't be used.
    #[error("failed to open data folder {}", path.display())]
    Store {
        /// The folder.
        path: PathBuf,
        /// The underlying error.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Listening on an address failed.
    #[error(
        "failed to listen on {address}; check that the port is free and the address belongs to \
         this machine"
    )]
    Listen {
        /// The address.
        address: Multiaddr,
        /// The underlying error.
        source: std::io::Error,
    },
    /// Another system error occurred during network setup.
    #[error("failed to set up the network")]
    Network(#[from] std::io::Error),
    /// The mesh's secret, or the data folder's record of its mesh, can't be used.
    #[error(transparent)]
    Secret(#[from] SecretError),
}

/// A builder for a node. Unset options default to the preset's values.
#[derive(Debug)]
pub struct Builder {
    pub(super) config: Result<Config, SpawnError>,
    key: Option<SecretKey>,
    pub(super) join: JoinOptions,
}

impl Builder {
    /// Creates a builder from an existing configuration.
    pub fn from_config(config: Config) -> Self {
        Self { config: Ok(config), key: None, join: JoinOptions::default() }
    }

    pub(super) fn try_configure(
        mut self,
        change: impl FnOnce(&mut Config) -> Result<(), SpawnError>,
    ) -> Self {
        if let Ok(config) = &mut self.config
            && let Err(error) = change(config)
        {
            self.config = Err(error);
        }
        self
    }

    /// Joins the open mesh of this name, instead of the account's private one. Anybody who knows
    /// the name can join too, unless the mesh also has a [secret](Self::secret).
    #[must_use]
    pub fn mesh(self, name: &str) -> Self {
        self.try_configure(|config| {
            config.genesis = Genesis::open(name)?;
            config.is_named = true;
            Ok(())
        })
    }

    /// Joins the [private mesh](crate::private_mesh) of all nodes that have this secret, instead of
    /// the account's. Use a long random text: whoever sees a node can test guesses at leisure.
    ///
    /// A data folder remembers the secret. After a start with another one, the node accepts both
    /// until [`Node::close_mesh`].
    #[must_use]
    pub fn secret(self, text: &str) -> Self {
        self.try_configure(|config| {
            if text.trim().is_empty() {
                return Err(SpawnError::Config("the mesh's secret is empty".to_owned()));
            }
            config.secret = Some(Secret::new(text));
            Ok(())
        })
    }

    /// Stores the identity, address book and counters in this folder.
    #[must_use]
    pub fn data(self, folder: impl Into<PathBuf>) -> Self {
        self.try_configure(|config| {
            config.data = Some(folder.into());
            Ok(())
        })
    }

    /// Uses this identity instead of the data folder's or a new one.
    #[must_use]
    pub fn key(mut self, key: SecretKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Adds a bootstrap node: a multiaddress, preferably ending in a peer id.
    #[must_use]
    pub fn seed(self, address: impl ToString) -> Self {
        self.try_configure(|config| {
            config.seeds.push(parse(&address.to_string())?);
            Ok(())
        })
    }

    /// Adds several bootstrap nodes.
    #[must_use]
    pub fn seeds<A: ToString>(self, addresses: impl IntoIterator<Item = A>) -> Self {
        addresses.into_iter().fold(self, Self::seed)
    }

    /// Listens on these addresses, instead of the preset's.
    #[must_use]
    pub fn listen<A: ToString>(self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.try_configure(|config| {
            let parsed = addresses.into_iter().map(|address| parse(&address.to_string()));
            config.listen = parsed.collect::<Result<_, _>>()?;
            Ok(())
        })
    }

    /// Discovers nodes under a DNS name: `_dnsaddr` TXT and `_aether._udp`/`_tcp` SRV records.
    #[must_use]
    pub fn dns(self, name: &str) -> Self {
        self.try_configure(|config| {
            config.dns.push(name.to_owned());
            Ok(())
        })
    }

    /// Uses this DNS server instead of the system's.
    #[must_use]
    pub fn dns_server(self, server: SocketAddr) -> Self {
        self.try_configure(|config| {
            config.dns_server = Some(server);
            Ok(())
        })
    }

    /// Sets the services that the node provides to peers.
    #[must_use]
    pub fn roles(self, roles: Roles) -> Self {
        self.try_configure(|config| {
            config.roles = roles;
            Ok(())
        })
    }

    /// Changes any other setting.
    #[must_use]
    pub fn configure(self, change: impl FnOnce(&mut Config)) -> Self {
        self.try_configure(|config| {
            change(config);
            Ok(())
        })
    }

    /// Sets the supported link protocol versions, for testing compatibility between releases.
    #[doc(hidden)]
    #[must_use]
    pub fn link_versions(self, versions: Vec<u32>) -> Self {
        self.configure(|config| config.link_versions = versions)
    }

    /// Disables encryption and authentication on TCP, so that benchmarks can measure their cost.
    /// Over TCP the node then reaches only nodes with the same setting.
    #[cfg(feature = "bench")]
    #[doc(hidden)]
    #[must_use]
    pub fn without_encryption(self) -> Self {
        self.configure(|config| config.is_plain = true)
    }

    /// Starts the node. It is listening when this returns.
    pub async fn spawn(self) -> Result<Node, SpawnError> {
        let mut config = self.config?;
        config.check().map_err(SpawnError::Config)?;
        let key = match (self.key, &config.data) {
            (Some(key), _) => key,
            (None, Some(data)) => identity::load_or_create(&data.join("identity.key"))?,
            (None, None) => identity::generate()?,
        };
        let credentials = select_credentials(&mut config, self.join, &key)?;
        if config.relay.any_mesh && credentials.is_some() {
            let why = "relay.any_mesh: a node of a closed mesh admits only its members; run the \
                       relay as a node of an open mesh";
            return Err(SpawnError::Config(why.to_owned()));
        }
        let is_closed = credentials.is_some();
        let opened = aether_task::spawn_blocking(move || {
            let storage = Storage::open(&mut config, is_closed)?;
            Ok::<_, SpawnError>((config, storage))
        });
        let (config, opened) = opened.await.map_err(std::io::Error::other)??;
        start(config, key, credentials, opened).await
    }
}

fn parse(text: &str) -> Result<Multiaddr, SpawnError> {
    text.parse().map_err(|_| SpawnError::Address { text: text.to_owned() })
}
