//! One hosted site: opening its space and its edge, and applying its configured source.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_crdt::{OpenError, Space, Spaces};
use aether_mesh::Node;
use aether_store::{Batch, Durability, Keyspace};

use super::{ByHost, HostError, HostOptions, Site};
use crate::{
    cache::EdgeCache,
    edge::{Edge, EdgeGuard, PartnerTicket, Source},
};

/// The prefix of a ticket.
const TICKET_PREFIX: &str = "space-";

/// Time to wait for the site's source setting to arrive from another edge, before serving clients.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time to wait for the other edges to report the writes that this edge has missed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// A site that the node serves.
pub struct HostedSite {
    pub(super) edge: Edge,
    pub(super) space: Space,
    /// The ticket or name that identifies the site in the settings.
    wanted: String,
    guard: Mutex<Option<EdgeGuard>>,
}

impl fmt::Debug for HostedSite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostedSite").field(&self.edge).finish()
    }
}

impl HostedSite {
    /// Returns this node's edge of the site, which purges, sets rules and has the statistics.
    pub const fn edge(&self) -> &Edge {
        &self.edge
    }

    /// Returns a ticket that lets another node become an edge with the same rights as this one.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub async fn ticket(&self) -> Result<String, OpenError> {
        match self.edge.partner_ticket() {
            Some(ticket) => Ok(ticket.to_string()),
            None => Ok(self.space.ticket().await?.to_string()),
        }
    }

    /// Whether the node joined the site by another edge's ticket.
    pub(super) fn is_joined(&self) -> bool {
        self.wanted.starts_with(TICKET_PREFIX)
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
pub(super) struct Opener {
    node: Node,
    spaces: Spaces,
    cache: EdgeCache,
    /// The source that the settings last specified for each site, by space id.
    configured: Keyspace,
    /// The secret of the node's cluster, whose edges share their sites without a ticket.
    secret: Option<[u8; 32]>,
    /// How the log tells an operator to change a site's source.
    set_source: &'static str,
}

impl Opener {
    pub(super) fn new(
        node: &Node,
        spaces: &Spaces,
        cache: EdgeCache,
        options: &HostOptions,
    ) -> Result<Self, HostError> {
        let configured = node.store().keyspace("cdn-configured")?;
        Ok(Self {
            node: node.clone(),
            spaces: spaces.clone(),
            cache,
            configured,
            secret: options.cluster_secret,
            set_source: options.wording.set_source,
        })
    }

    /// Returns the additional sites, and starts serving those that aren't in `known`.
    pub(super) async fn others(
        &self,
        hosts: &[(String, Site)],
        known: &[Arc<HostedSite>],
    ) -> Result<ByHost, HostError> {
        let mut by_host = ByHost::new();
        let mut sources = Vec::new();
        for (host, given) in hosts {
            let found =
                known.iter().chain(by_host.values()).find(|site| site.wanted == given.wanted);
            let site = match found {
                Some(site) => Arc::clone(site),
                None => self.host(given).await?,
            };
            if given.source.is_some() {
                sources.push((Arc::clone(&site), given.source.clone()));
            }
            by_host.insert(host.to_ascii_lowercase(), site);
        }
        // Only now, so that a site that can't be opened changes no other's source.
        for (site, source) in sources {
            self.configure(&site, source).await?;
        }
        Ok(by_host)
    }

    /// Applies the source from the settings only if the setting has changed or the site has no
    /// source, so that neither a restart nor a new edge undoes [`Edge::set_source`].
    pub(super) async fn configure(
        &self,
        site: &HostedSite,
        source: Option<Source>,
    ) -> Result<(), HostError> {
        let key = site.space.id().to_string();
        let text = serde_json::to_vec(&source).expect("a source always serializes");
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
                     settings: to change that, {}",
                    self.set_source
                );
            }
            (Some(source), _) => {
                site.edge.set_source(source).await.map_err(HostError::Source)?;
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

    /// Starts serving a site as an edge.
    pub(super) async fn host(&self, site: &Site) -> Result<Arc<HostedSite>, HostError> {
        let wanted = site.wanted.as_str();
        let may_create = site.may_create;
        let is_ticket = |prefix| !may_create && wanted.starts_with(prefix);
        // A ticket is a secret, and errors get into logs.
        let shown = if is_ticket(TICKET_PREFIX) { "by its ticket" } else { wanted };
        let missing = |source| HostError::Open { site: shown.to_owned(), source };
        let cache = self.cache.clone();
        let (space, (edge, guard)) = if is_ticket(PartnerTicket::PREFIX) {
            let ticket: PartnerTicket = wanted.parse()?;
            let name = format!("copy of {}", ticket.site());
            let space = self.open(&name, true, None).await.map_err(HostError::PartnerCopy)?;
            let opened = Edge::open_as_partner(&self.node, &space, ticket, cache).await?;
            (space, opened)
        } else {
            let space = match is_ticket(TICKET_PREFIX) {
                true => self.spaces.join(wanted).await.map_err(missing)?,
                false => self.open(wanted, may_create, self.secret).await.map_err(missing)?,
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
