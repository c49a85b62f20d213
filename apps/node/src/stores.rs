//! The node's key-value stores, and the doors for etcd's clients.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
};

use aether_kv::{Door, Options, Store};
use aether_mesh::Node;
use anyhow::Context as _;
use tokio::{net::TcpListener, sync::Mutex, task::JoinSet};

use crate::{config::Kv, output::error_chain, tls};

/// A store that is open, or the reason why it isn't.
pub(crate) type Entry = Result<Store, String>;

/// All stores of the node, which are open for as long as it runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stores {
    entries: Arc<RwLock<BTreeMap<String, Entry>>>,
    /// Held while a store is created, joined, recovered or left.
    pub(crate) changing: Arc<Mutex<()>>,
}

impl Stores {
    /// Opens the stores. One that is damaged doesn't keep the others from running.
    pub(crate) async fn open(node: &Node) -> anyhow::Result<Self> {
        let stores = Self::default();
        for name in Store::list(node).await? {
            let opened = Store::open(node, &name, Options::default()).await;
            let entry = opened.map_err(|error| error_chain(&error));
            if let Err(error) = &entry {
                tracing::error!(store = name, error, "a store can't be opened");
            }
            stores.insert(name, entry);
        }
        Ok(stores)
    }

    pub(crate) fn insert(&self, name: String, entry: Entry) {
        self.entries.write().unwrap_or_else(PoisonError::into_inner).insert(name, entry);
    }

    pub(crate) fn remove(&self, name: &str) {
        self.entries.write().unwrap_or_else(PoisonError::into_inner).remove(name);
    }

    /// Returns a store, unless the node isn't in it or has been removed from it.
    pub(crate) fn get(&self, name: &str) -> Option<Entry> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let entry = entries.get(name)?.clone();
        (!entry.as_ref().is_ok_and(Store::is_removed)).then_some(entry)
    }

    pub(crate) fn all(&self) -> Vec<(String, Entry)> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner).clone();
        entries.into_iter().filter(|(_, it)| !it.as_ref().is_ok_and(Store::is_removed)).collect()
    }
}

/// The doors, which are served until this is dropped.
#[derive(Debug)]
pub(crate) struct Doors {
    /// The store and the URL of each.
    pub(crate) urls: Vec<(String, String)>,
    _tasks: JoinSet<std::convert::Infallible>,
}

impl Doors {
    /// Opens the configured doors. One whose store is missing refuses calls until it is there.
    pub(crate) async fn open(stores: &Stores, settings: &Kv) -> anyhow::Result<Self> {
        let mut tls = None;
        if let (Some(certificate), Some(key)) = (&settings.certificate, &settings.key) {
            let clients = settings.client_ca.as_deref().map(tls::roots).transpose()?;
            tls = Some(tls::server(tls::Identity::read(certificate, key)?, clients)?);
        }
        let (mut urls, mut tasks) = (Vec::new(), JoinSet::new());
        for (name, address) in settings.doors().map_err(anyhow::Error::msg)? {
            let listener = TcpListener::bind(address).await.with_context(|| {
                format!("can't serve etcd's API on {address}; choose another address with --etcd")
            })?;
            let scheme = if tls.is_some() { "https" } else { "http" };
            urls.push((name.clone(), format!("{scheme}://{}", listener.local_addr()?)));
            let stores = stores.clone();
            let mut door =
                Door::to(move || stores.get(&name).unwrap_or_else(|| Err(missing(&name))));
            if let Some(tls) = &tls {
                door = door.tls(tls.clone());
            }
            tasks.spawn(door.run(listener));
        }
        Ok(Self { urls, _tasks: tasks })
    }
}

pub(crate) fn missing(name: &str) -> String {
    format!("this node is in no store named {name}: see `aether kv create` and `aether kv join`")
}
