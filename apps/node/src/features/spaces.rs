//! Spaces (replicated, eventually consistent state), and the maps in them.

pub(crate) mod cli;
mod client;
pub(crate) mod commands;
pub(crate) mod map_commands;
pub(crate) mod routes;
pub(crate) mod types;

use std::collections::BTreeSet;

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
        async {
            let mut warnings = Vec::new();
            for space in self.spaces.list().await.unwrap_or_default() {
                warnings.extend(space.warnings().await.unwrap_or_default());
            }
            findings(warnings)
        }
        .boxed()
    }
}

/// Returns one finding for each distinct warning, since several spaces may report the same warning.
fn findings(warnings: Vec<String>) -> Vec<Finding> {
    let finding = |says| Finding { about: "spaces".to_owned(), hinders: true, says, advice: None };
    BTreeSet::from_iter(warnings).into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_distinct_warning_is_a_problem() {
        let found = findings(vec!["clocks differ".into(), "clocks differ".into()]);
        assert_eq!(found.len(), 1);
        assert!(found[0].hinders && found[0].about == "spaces" && found[0].says == "clocks differ");
    }
}
