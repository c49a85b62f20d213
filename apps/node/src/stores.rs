//! The node's key-value stores and sharded maps, and the doors for etcd's clients.

use std::{
    collections::BTreeMap,
    sync::{Arc, PoisonError, RwLock},
};

use aether_kv::{Door, OpenError, Options, ShardedMap, Store};
use aether_mesh::Node;
use anyhow::Context as _;
use tokio::{net::TcpListener, sync::Mutex};

use crate::{
    config::Kv,
    listeners::Listeners,
    output::error_chain,
    tls::{ClientCa, Source},
};

/// A store or map that is open, or the reason why it isn't.
pub(crate) type Entry<T = Store> = Result<T, String>;

/// All stores and sharded maps of the node, which are open for as long as it runs.
#[derive(Clone, Debug)]
pub(crate) struct Stores {
    pub(crate) stores: Handles<Store>,
    pub(crate) maps: Handles<ShardedMap>,
    /// Held while one is created, joined, recovered or left.
    pub(crate) changing: Arc<Mutex<()>>,
}

impl Stores {
    /// Opens them all. One that is damaged doesn't keep the others from running.
    pub(crate) async fn open(node: &Node) -> anyhow::Result<Self> {
        let (stores, maps) =
            (Handles::new(Store::is_removed), Handles::new(ShardedMap::is_removed));
        for name in Store::list(node).await? {
            stores.insert(&name, Store::open(node, &name, Options::default()).await);
        }
        for name in ShardedMap::list(node).await? {
            maps.insert(&name, ShardedMap::open(node, &name, Options::default()).await);
        }
        Ok(Self { stores, maps, changing: Arc::default() })
    }

    /// Whether a store or a map has stopped on this node.
    pub(crate) fn has_stopped(&self) -> bool {
        self.stores.all().iter().any(|(_, it)| !it.as_ref().is_ok_and(|it| it.status().is_ok()))
            || self.maps.all().iter().any(|(_, it)| !it.as_ref().is_ok_and(|it| it.table().is_ok()))
    }
}

/// Stores or maps by name, without those that have removed this node.
#[derive(Clone, Debug)]
pub(crate) struct Handles<T> {
    entries: Arc<RwLock<BTreeMap<String, Entry<T>>>>,
    is_removed: fn(&T) -> bool,
}

impl<T: Clone> Handles<T> {
    fn new(is_removed: fn(&T) -> bool) -> Self {
        Self { entries: Arc::default(), is_removed }
    }

    pub(crate) fn insert(&self, name: &str, opened: Result<T, OpenError>) {
        let entry = opened.map_err(|error| error_chain(&error));
        if let Err(error) = &entry {
            tracing::error!(name, error, "a store or sharded map can't be opened");
        }
        self.entries.write().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), entry);
    }

    pub(crate) fn remove(&self, name: &str) -> Option<Entry<T>> {
        self.entries.write().unwrap_or_else(PoisonError::into_inner).remove(name)
    }

    pub(crate) fn get(&self, name: &str) -> Option<Entry<T>> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        entries.get(name).filter(|it| !it.as_ref().is_ok_and(self.is_removed)).cloned()
    }

    pub(crate) fn all(&self) -> Vec<(String, Entry<T>)> {
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner).clone();
        entries.into_iter().filter(|(_, it)| !it.as_ref().is_ok_and(self.is_removed)).collect()
    }
}

/// Opens the configured doors, and returns the store and the URL of each. One whose store is
/// missing refuses calls until it is there.
pub(crate) async fn open_doors(
    stores: &Stores,
    settings: &Kv,
    listeners: &mut Listeners,
) -> anyhow::Result<Vec<(String, String)>> {
    let client_ca = settings.client_ca.clone().map(|file| ClientCa { file, is_optional: false });
    let tls = Source::files(settings.certificate.as_deref(), settings.key.as_deref())
        .map(|source| listeners.certificates.add("etcd", source, client_ca, |_| ()))
        .transpose()?;
    let mut urls = Vec::new();
    for (name, address) in settings.doors().map_err(anyhow::Error::msg)? {
        let listener = TcpListener::bind(address).await.with_context(|| {
            format!("can't serve etcd's API on {address}; choose another address with --etcd")
        })?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        urls.push((name.clone(), format!("{scheme}://{}", listener.local_addr()?)));
        let stores = stores.stores.clone();
        let mut door = Door::to(move || stores.get(&name).unwrap_or_else(|| Err(missing(&name))));
        if let Some(tls) = &tls {
            door = door.reloading_tls(tls.clone());
        }
        listeners.spawn(door.run_until(listener, listeners.stop()));
    }
    Ok(urls)
}

pub(crate) fn missing(name: &str) -> String {
    format!(
        "this node is in no store named {name}, or was removed from it: see `aether kv create` and \
         `aether kv join`"
    )
}
