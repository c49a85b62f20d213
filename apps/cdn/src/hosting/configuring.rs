//! Applying the source in a node's settings to a site, without undoing what the site has been told
//! since.

use aether_crdt::Space;
use aether_mesh::Node;
use aether_store::{Batch, Durability, Keyspace};

use super::{HostError, HostOptions};
use crate::edge::{Edge, Source};

/// The source that the node's settings last gave each site.
#[derive(Clone)]
pub(super) struct Configured {
    node: Node,
    /// The sources as JSON, by space id. A site has a row once this node has known its settings.
    rows: Keyspace,
    /// Whether the node's sites are shared by a cluster's secret, so that none has a founder.
    is_in_cluster: bool,
    /// How the log tells an operator to change a site's source.
    set_source: &'static str,
}

impl Configured {
    pub(super) fn open(node: &Node, options: &HostOptions) -> Result<Self, HostError> {
        Ok(Self {
            node: node.clone(),
            rows: node.store().keyspace("cdn-configured")?,
            is_in_cluster: options.cluster_secret.is_some(),
            set_source: options.wording.set_source,
        })
    }

    /// Whether this node has served the site before.
    pub(super) fn knows(&self, space: &Space) -> Result<bool, HostError> {
        Ok(self.rows.get(space.id().to_string().as_bytes())?.is_some())
    }

    /// Applies the source from the settings only if the setting has changed or the site has no
    /// source, so that neither a restart nor a new edge undoes [`Edge::set_source`]. The edge must
    /// have the site's settings.
    pub(super) async fn apply(
        &self,
        space: &Space,
        edge: &Edge,
        source: Option<Source>,
    ) -> Result<(), HostError> {
        let key = space.id().to_string();
        let text = serde_json::to_vec(&source).expect("a source always serializes");
        let before = self.rows.get(key.as_bytes())?;
        let has_changed = before.as_ref().is_some_and(|before| before[..] != text[..]);
        match (source, edge.source()) {
            (Some(source), Some(current)) if source == current => {}
            (Some(_), Some(current)) if !has_changed => self.warn_of_other(space, current),
            // A node can't tell whether it founds the cluster's site, or has lost its data.
            (Some(source), None) if self.is_in_cluster && !has_changed => {
                edge.suggest_source(source).await.map_err(HostError::Source)?;
            }
            (Some(source), _) => {
                edge.set_source(source).await.map_err(HostError::Source)?;
            }
            (None, _) => {}
        }
        if before.is_none() || has_changed {
            let mut batch = Batch::new();
            batch.put(&self.rows, key, &text);
            self.node.store().commit(batch, Durability::Synced).await?;
        }
        Ok(())
    }

    /// Like [`apply`](Self::apply), once the edge has received the site's settings.
    pub(super) async fn apply_later(self, space: Space, edge: Edge, source: Option<Source>) {
        edge.settings_received().await;
        if let Err(error) = self.apply(&space, &edge, source).await {
            let error = format!("{:#}", anyhow::Error::from(error));
            tracing::error!(site = space.name(), error, "failed to apply this node's settings");
        }
    }

    fn warn_of_other(&self, space: &Space, current: Source) {
        let current = match current {
            Source::Servers { urls, .. } => urls.join(", "),
            Source::Files(id) => format!("the folder {id}"),
        };
        tracing::warn!(
            site = space.name(),
            "the site is served from {current}, not from the origin in this node's settings: to \
             change that, {}",
            self.set_source
        );
    }
}
