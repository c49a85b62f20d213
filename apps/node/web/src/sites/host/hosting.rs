//! The sites that the node serves as an edge, according to its settings.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_cdn::{Edge, EdgeCache, EdgeGuard, PartnerTicket, Source};
use aether_crdt::{OpenError, Space, Spaces};
use aether_mesh::Node;
use aether_store::{Batch, Durability, Keyspace};
use anyhow::{Context as _, ensure};

use super::ByHost;
use crate::sites::config::Cdn;

/// The prefix of a ticket.
const TICKET_PREFIX: &str = "space-";

/// Time to wait for the site's source setting to arrive from another edge, before serving clients.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time to wait for the other edges to report the writes that this edge has missed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// The default site name.
const DEFAULT_SITE: &str = "site";

/// A site that the node serves.
pub(crate) struct HostedSite {
    pub(crate) edge: Edge,
    pub(super) space: Space,
    /// The ticket or name that identifies the site in the settings.
    wanted: String,
    guard: Mutex<Option<EdgeGuard>>,
}

impl HostedSite {
    /// Returns a ticket that lets another node become an edge with the same rights as this one.
    pub(crate) async fn ticket(&self) -> Result<String, OpenError> {
        match self.edge.partner_ticket() {
            Some(ticket) => Ok(ticket.to_string()),
            None => Ok(self.space.ticket().await?.to_string()),
        }
    }

    pub(super) async fn catch_up(&self) {
        self.edge.wait_for_edges(CATCH_UP_TIMEOUT).await;
    }

    pub(super) async fn stop(&self) {
        let guard = self.guard.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(guard) = guard {
            guard.stop().await;
        }
    }
}

/// The resources that the node needs to serve a site as an edge.
pub(super) struct Hosting {
    node: Node,
    spaces: Spaces,
    cache: EdgeCache,
    /// The source that the settings last specified for each site, by space id.
    configured: Keyspace,
    /// The secret of the node's cluster, whose edges share their sites without a ticket.
    secret: Option<[u8; 32]>,
}

impl Hosting {
    pub(super) fn new(
        node: &Node,
        spaces: &Spaces,
        cache: EdgeCache,
        secret: Option<[u8; 32]>,
    ) -> anyhow::Result<Self> {
        let configured = node.store().keyspace("cdn-configured")?;
        Ok(Self { node: node.clone(), spaces: spaces.clone(), cache, configured, secret })
    }

    /// Starts serving the first site as an edge.
    pub(super) async fn first(&self, cdn: &Cdn) -> anyhow::Result<Arc<HostedSite>> {
        let wanted = cdn.site.as_deref().unwrap_or(DEFAULT_SITE);
        let site = self.host(wanted, wanted == DEFAULT_SITE).await?;
        self.configure_first(&site, cdn).await?;
        Ok(site)
    }

    pub(super) async fn configure_first(&self, site: &HostedSite, cdn: &Cdn) -> anyhow::Result<()> {
        let urls = cdn.origin.clone();
        let health = cdn.health.clone();
        ensure!(health.is_none() || !urls.is_empty(), "cdn.health requires cdn.origin: set both");
        self.configure(site, (!urls.is_empty()).then_some(Source::Servers { urls, health })).await
    }

    /// Returns the additional sites, and starts serving those that aren't in `known`.
    pub(super) async fn others(&self, cdn: &Cdn, known: &ByHost) -> anyhow::Result<ByHost> {
        let mut by_host = ByHost::new();
        for entry in &cdn.hosts {
            let (host, given) = entry.split_once('=').with_context(|| {
                format!(
                    "invalid cdn.hosts entry {entry}: expected HOST=URL, HOST=TICKET or HOST=NAME"
                )
            })?;
            let host = host.to_ascii_lowercase();
            let is_url = given.contains("://");
            let wanted = if is_url { &host } else { given };
            let site =
                match known.values().chain(by_host.values()).find(|site| site.wanted == wanted) {
                    Some(site) => Arc::clone(site),
                    None => self.host(wanted, is_url).await?,
                };
            if is_url {
                self.configure(&site, Some(Source::server(given))).await?;
            }
            by_host.insert(host, site);
        }
        Ok(by_host)
    }

    /// Applies the source from the settings only if the setting has changed or the site has no
    /// source, so that neither a restart nor a new edge undoes `aether cdn origin` or `aether cdn
    /// publish`.
    async fn configure(&self, site: &HostedSite, source: Option<Source>) -> anyhow::Result<()> {
        let key = site.space.id().to_string();
        let text = serde_json::to_vec(&source)?;
        let before = self.configured.get(key.as_bytes())?;
        if self.secret.is_some() && before.is_none() && source.is_some() {
            // The cluster's other edges may have been given another source since.
            site.edge.wait_for_source(CATCH_UP_TIMEOUT).await;
        }
        let has_changed = before.as_ref().is_some_and(|before| before[..] != text[..]);
        match (source, site.edge.source()) {
            (Some(source), Some(current)) if source == current => {}
            (Some(_), Some(current)) if !has_changed => {
                let current = match current {
                    Source::Servers { urls, .. } => urls.join(", "),
                    Source::Files(id) => format!("the folder {id}"),
                };
                tracing::warn!(
                    site = site.space.name(),
                    "the site is served from {current}, not from the origin in this node's \
                     settings: to change that, run `aether cdn origin URL`"
                );
            }
            (Some(source), _) => {
                site.edge.set_source(source).await.context("failed to set the site's origin")?;
            }
            (None, _) => {}
        }
        if before.is_none() || has_changed {
            let mut batch = Batch::new();
            batch.put(&self.configured, key, &text);
            self.node.store().commit(batch, Durability::Synced).await?;
        }
        Ok(())
    }

    /// Starts serving a site as an edge. `wanted` is a ticket or a local site name.
    async fn host(&self, wanted: &str, may_create: bool) -> anyhow::Result<Arc<HostedSite>> {
        let is_ticket = |prefix| !may_create && wanted.starts_with(prefix);
        let missing = || format!("failed to open site {wanted}");
        let cache = self.cache.clone();
        let (space, (edge, guard)) = if is_ticket(PartnerTicket::PREFIX) {
            let ticket: PartnerTicket = wanted.parse()?;
            let space = self.open(&format!("copy of {}", ticket.site()), true, None).await?;
            let opened = Edge::open_as_partner(&self.node, &space, ticket, cache).await?;
            (space, opened)
        } else {
            let space = match is_ticket(TICKET_PREFIX) {
                true => self.spaces.join(wanted).await.with_context(missing)?,
                false => self.open(wanted, may_create, self.secret).await.with_context(missing)?,
            };
            let opened = Edge::open(&self.node, &space, cache).await?;
            (space, opened)
        };
        if is_ticket(TICKET_PREFIX) || is_ticket(PartnerTicket::PREFIX) {
            edge.wait_for_source(SOURCE_TIMEOUT).await;
        }
        let wanted = wanted.to_owned();
        let guard = Mutex::new(Some(guard));
        Ok(Arc::new(HostedSite { edge, space, wanted, guard }))
    }

    /// Opens a site's space by name. With a secret, a new one is the same on all nodes.
    async fn open(
        &self,
        name: &str,
        may_create: bool,
        secret: Option<[u8; 32]>,
    ) -> Result<Space, OpenError> {
        match self.spaces.find(name).await {
            Ok(found) => self.spaces.open_again(found).await,
            Err(OpenError::NotFound { .. }) if may_create => match secret {
                Some(secret) => self.spaces.open_shared(name, &secret).await,
                None => self.spaces.create(name).await,
            },
            Err(error) => Err(error),
        }
    }
}
