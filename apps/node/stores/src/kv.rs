//! Key-value stores, with an etcd-compatible API, and sharded maps.

pub mod cli;
pub(crate) mod commands;
pub mod config;
pub(crate) mod etcd;
pub(crate) mod maps;
pub(crate) mod routes;
mod scan;
mod store;

use aether_kv::{ShardedMap, Store};
use aether_node_frame::{
    feature::{Endpoint, Feature, Report, Startup},
    server::{self, Routes},
};
use anyhow::Context as _;
use futures::future::{BoxFuture, FutureExt as _};

use crate::raft::Registry;

type Api = server::Api<KvFeature>;

pub struct KvFeature {
    pub stores: Registry<Store>,
    maps: Registry<ShardedMap>,
    /// The listeners of the etcd-compatible API.
    etcd: Vec<Endpoint>,
}

impl KvFeature {
    pub async fn open(start: &mut Startup<'_>) -> anyhow::Result<Self> {
        let stores = Registry::open(start.node, start.raft_kinds).await;
        let stores = stores.context("failed to open the stores")?;
        let maps = Registry::open(start.node, start.raft_kinds).await;
        let maps = maps.context("failed to open the sharded maps")?;
        for name in &start.founding.settings.stores {
            stores.found(&start.founding, name).await?;
        }
        for name in &start.founding.settings.sharded_maps {
            maps.found(&start.founding, name).await?;
        }
        let etcd = etcd::listen(&stores, &start.settings.section()?, start.listeners).await?;
        Ok(Self { stores, maps, etcd })
    }
}

impl Feature for KvFeature {
    fn routes(&self) -> Routes {
        maps::routes::add_to(routes::table())
    }

    fn report(&self) -> BoxFuture<'_, Report> {
        let mut replicas = self.stores.replicas();
        replicas.extend(self.maps.replicas());
        async { Report { replicas, endpoints: self.etcd.clone(), ..Report::default() } }.boxed()
    }

    /// Dropping a Raft group's last handle closes the group at once, before this node could
    /// transfer leadership.
    fn outlives_node(&self) -> bool {
        true
    }
}
