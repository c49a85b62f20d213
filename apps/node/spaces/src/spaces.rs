//! Spaces (replicated, eventually consistent state), and the maps in them.

pub mod cli;
pub(crate) mod commands;
mod copies;
mod doctor;
pub(crate) mod map_commands;
pub mod routes;
pub mod standing;
pub mod words;

use aether_crdt::{AttachmentConfig, ClosedSpace, OpenError, Space, Spaces, proto::space::Genesis};
use aether_mesh::Node;
use aether_node_api::{diagnosis::Finding, replication::OnlyCopy};
use aether_node_frame::{
    feature::{Departure, Feature, Stored},
    server::{self, Routes},
    settings::cluster::ClusterSettings,
};
use anyhow::Context as _;
use futures::future::{BoxFuture, FutureExt as _};

type Api = server::Api<SpacesFeature>;

pub struct SpacesFeature {
    pub spaces: Spaces,
}

impl SpacesFeature {
    pub async fn open(
        node: &Node,
        cluster: &ClusterSettings,
        files: AttachmentConfig,
    ) -> anyhow::Result<Self> {
        let spaces = Spaces::open_with_attachments(node, files).await;
        let spaces = spaces.context("failed to open the spaces")?;
        for name in &cluster.spaces {
            let secret = cluster.first_secret().expect("the settings were checked");
            match spaces.find_or_open_shared(name, &secret).await {
                // A user has given another space that name.
                Ok(_) | Err(OpenError::Ambiguous { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Self { spaces })
    }
}

impl Feature for SpacesFeature {
    fn routes(&self) -> Routes {
        routes::refusals::explained(routes::table(), &self.spaces)
    }

    fn stored(&self) -> BoxFuture<'_, Option<Vec<Stored>>> {
        let stored = |genesis: &Genesis| Stored {
            kind: if genesis.is_private() { "private space" } else { "space" }.to_owned(),
            name: genesis.name().to_owned(),
            id: Some(genesis.space_id().to_string()),
        };
        async move {
            let open = self.spaces.list().await.ok()?;
            let closed = self.spaces.closed().await.ok()?;
            let all =
                open.iter().map(Space::genesis).chain(closed.iter().map(ClosedSpace::genesis));
            Some(all.map(stored).collect())
        }
        .boxed()
    }

    fn only_copies(&self, departure: Departure) -> BoxFuture<'_, Vec<OnlyCopy>> {
        copies::only_here(&self.spaces, departure.patience()).boxed()
    }

    fn diagnose(&self) -> BoxFuture<'_, Vec<Finding>> {
        doctor::diagnose(&self.spaces).boxed()
    }
}
