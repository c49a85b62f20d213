//! Spaces (replicated, eventually consistent state), and the maps in them.

pub(crate) mod cli;
mod client;
pub(crate) mod commands;
mod doctor;
pub(crate) mod map_commands;
pub(crate) mod routes;
pub(crate) mod types;

use aether_crdt::{OpenError, Spaces};
use aether_mesh::Node;
use anyhow::Context as _;
use futures::future::{BoxFuture, FutureExt as _};

use crate::{
    feature::{Feature, Finding, Stored},
    server::{self, Routes},
    settings::cluster::ClusterSettings,
};

type Api = server::Api<SpacesFeature>;

pub(crate) struct SpacesFeature {
    pub(crate) spaces: Spaces,
}

impl SpacesFeature {
    pub(crate) async fn open(node: &Node, cluster: &ClusterSettings) -> anyhow::Result<Self> {
        let spaces = Spaces::open(node).await.context("failed to open the spaces")?;
        for name in &cluster.spaces {
            let secret = cluster.secret().expect("the settings were checked");
            if matches!(spaces.find(name).await, Err(OpenError::NotFound { .. })) {
                spaces.open_shared(name, &secret).await?;
            }
        }
        Ok(Self { spaces })
    }
}

impl Feature for SpacesFeature {
    fn routes(&self) -> Routes<Self> {
        routes::table()
    }

    fn stored(&self) -> BoxFuture<'_, Option<Vec<Stored>>> {
        let stored = |id: String, name: &str| Stored {
            kind: "space".to_owned(),
            name: name.to_owned(),
            id: Some(id),
        };
        async move {
            let open = self.spaces.list().await.ok()?;
            let closed = self.spaces.closed().await.ok()?;
            let open = open.iter().map(|space| stored(space.id().to_string(), space.name()));
            Some(
                open.chain(closed.iter().map(|space| stored(space.id().to_string(), space.name())))
                    .collect(),
            )
        }
        .boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        doctor::diagnose(&self.spaces).boxed()
    }
}
