//! One hosted site: opening its space and its edge.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use aether_crdt::{Mode, OpenError, Space, Spaces};
use aether_mesh::Node;
use aether_task::JoinSet;
use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use tokio::{sync::OwnedMutexGuard, time::timeout};

use super::{ByHost, HostError, HostOptions, Site, configuring::Configured};
use crate::{
    cache::EdgeCache,
    edge::{CATCH_UP_TIMEOUT, Edge, EdgeGuard, PartnerTicket, Source, check_ticket},
};

/// The prefix of a ticket.
const TICKET_PREFIX: &str = "space-";

/// Time to wait for the site's settings to arrive from another edge, before opening the ports.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(10);

/// The number of sites that are opened at a time, so that they share syncs of the disk.
const MAX_OPENING: usize = 32;

/// A site that the node serves.
pub struct HostedSite {
    pub(super) edge: Edge,
    pub(super) space: Space,
    /// The ticket or name that identifies the site in the settings.
    wanted: String,
    guard: Mutex<Option<EdgeGuard>>,
    /// The task that applies the node's settings once the site's own have arrived.
    configuring: Mutex<JoinSet<()>>,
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

    /// Returns a ticket that lets another node become an edge with the same rights as this one. It
    /// names other edges too, so it still works when this one is gone.
    ///
    /// # Errors
    /// Fails if the node has stopped.
    pub async fn ticket(&self) -> Result<String, OpenError> {
        self.edge.own_ticket().await
    }

    /// On timeout, the edge starts without its settings, and isn't ready.
    pub(super) async fn wait_for_settings(&self) {
        if timeout(SETTINGS_TIMEOUT, self.edge.settings_received()).await.is_err() {
            tracing::warn!(
                "no other edge has sent the site's settings, so this one serves nothing yet: start \
                 another edge, or if none is left, start this one without the site's ticket"
            );
        }
    }

    pub(super) async fn catch_up(&self) {
        self.edge.wait_for_edges(CATCH_UP_TIMEOUT).await;
        if self.edge.edges().await > 1 {
            // A slow check is repeated in the background.
            let _ = timeout(CATCH_UP_TIMEOUT, self.edge.check_origins()).await;
        }
    }

    pub(super) async fn stop(&self) {
        let guard = self.guard.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(guard) = guard {
            guard.stop().await;
        }
    }
}

/// The sites that are open so far.
#[derive(Default)]
pub(super) struct Served(Mutex<Vec<Arc<HostedSite>>>);

impl Served {
    fn find(&self, is_it: impl Fn(&HostedSite) -> bool) -> Option<Arc<HostedSite>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().find(|site| is_it(site)).cloned()
    }
}

/// Keeps two tickets of one site from opening it at the same time.
#[derive(Default)]
struct Turns(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>);

impl Turns {
    async fn of(&self, site: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, turn| Arc::strong_count(turn) > 1);
            Arc::clone(all.entry(site.to_owned()).or_default())
        };
        turn.lock_owned().await
    }
}

/// The resources that the node needs to serve a site as an edge.
pub(super) struct Opener {
    node: Node,
    spaces: Spaces,
    cache: EdgeCache,
    configured: Configured,
    /// The secret of the node's cluster, whose edges share their sites without a ticket.
    secret: Option<[u8; 32]>,
    turns: Turns,
}

impl Opener {
    pub(super) fn new(
        node: &Node,
        spaces: &Spaces,
        cache: EdgeCache,
        options: &HostOptions,
    ) -> Result<Self, HostError> {
        Ok(Self {
            node: node.clone(),
            spaces: spaces.clone(),
            cache,
            configured: Configured::open(node, options)?,
            secret: options.cluster_secret,
            turns: Turns::default(),
        })
    }

    /// Returns the additional sites, and starts serving those that aren't in `known`.
    pub(super) async fn others(
        &self,
        hosts: &[(String, Site)],
        known: &[Arc<HostedSite>],
    ) -> Result<ByHost, HostError> {
        let served = Served(Mutex::new(known.to_vec()));
        let distinct: BTreeMap<_, _> =
            hosts.iter().map(|(_, site)| (&*site.wanted, site)).collect();
        let opening: Vec<_> = distinct.values().map(|site| self.host(site, &served)).collect();
        let opened: Vec<_> = stream::iter(opening).buffered(MAX_OPENING).try_collect().await?;
        let new =
            served.0.into_inner().unwrap_or_else(PoisonError::into_inner).split_off(known.len());
        join_all(new.iter().map(|site| site.wait_for_settings())).await;
        let opened: BTreeMap<_, _> = distinct.into_keys().zip(opened).collect();
        let mut by_host = ByHost::new();
        let mut sources = BTreeMap::new();
        for (host, given) in hosts {
            let site = &opened[&*given.wanted];
            if given.source.is_some() {
                sources.insert(site.space.id(), (site, given.source.clone()));
            } else if !self.configured.knows(&site.space)? {
                sources.entry(site.space.id()).or_insert((site, None));
            }
            by_host.insert(host.to_ascii_lowercase(), Arc::clone(site));
        }
        // Only now, so that a site that can't be opened changes no other's source.
        let configuring = sources.into_values().map(|(site, source)| self.configure(site, source));
        let configuring = stream::iter(configuring.collect::<Vec<_>>());
        configuring.buffer_unordered(MAX_OPENING).try_collect::<()>().await?;
        Ok(by_host)
    }

    /// Applies the source in the node's settings to a site, now or when the site's own settings
    /// have arrived. However long that takes, it doesn't mean that the site has none.
    pub(super) async fn configure(
        &self,
        site: &HostedSite,
        source: Option<Source>,
    ) -> Result<(), HostError> {
        let HostedSite { edge, space, .. } = site;
        let configuring = || site.configuring.lock().unwrap_or_else(PoisonError::into_inner);
        *configuring() = JoinSet::new();
        if edge.awaits_settings() {
            let later = self.configured.clone().apply_later(space.clone(), edge.clone(), source);
            configuring().spawn(later);
            return Ok(());
        }
        if self.secret.is_some() && source.is_some() && !self.configured.knows(space)? {
            // The cluster's other edges may have been given another source since.
            edge.wait_for_source(CATCH_UP_TIMEOUT).await;
        }
        self.configured.apply(space, edge, source).await
    }

    /// Starts serving a site as an edge, unless it is among `served`. It may be there under its
    /// name or another of its tickets.
    pub(super) async fn host(
        &self,
        site: &Site,
        served: &Served,
    ) -> Result<Arc<HostedSite>, HostError> {
        let wanted = site.wanted.as_str();
        if let Some(same) = served.find(|other| other.wanted == wanted) {
            return Ok(same);
        }
        let may_create = site.may_create;
        let is_ticket = |prefix| !may_create && wanted.starts_with(prefix);
        // A ticket is a secret, and errors get into logs.
        let shown = if is_ticket(TICKET_PREFIX) { "by its ticket" } else { wanted };
        let missing = |source| HostError::Open { site: shown.to_owned(), source };
        let cache = self.cache.clone();
        let turn;
        let (space, (edge, guard)) = if is_ticket(PartnerTicket::PREFIX) {
            let ticket: PartnerTicket = wanted.parse()?;
            let name = format!("copy of {}", ticket.site());
            turn = self.turns.of(&name).await;
            let space = self.open(&name, true, None).await.map_err(HostError::PartnerCopy)?;
            let opened = Edge::open_as_partner(&self.node, &space, ticket, cache).await?;
            (space, opened)
        } else {
            let space = match is_ticket(TICKET_PREFIX) {
                true => {
                    check_ticket(&self.node, &self.spaces, wanted).await?;
                    self.spaces.join(wanted).await.map_err(missing)?
                }
                false => self.open(wanted, may_create, self.secret).await.map_err(missing)?,
            };
            turn = self.turns.of(&space.id().to_string()).await;
            if let Some(same) = served.find(|other| other.space.id() == space.id()) {
                return Ok(same);
            }
            let opened = Edge::open(&self.node, &space, cache).await?;
            (space, opened)
        };
        if is_ticket(TICKET_PREFIX) && !self.configured.knows(&space)? {
            edge.expect_settings();
        }
        let wanted = wanted.to_owned();
        let guard = Mutex::new(Some(guard));
        let site =
            Arc::new(HostedSite { edge, space, wanted, guard, configuring: Mutex::default() });
        served.0.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::clone(&site));
        drop(turn);
        Ok(site)
    }

    /// Opens a site's space by name. With a secret, a new one is the same on all nodes.
    async fn open(
        &self,
        name: &str,
        may_create: bool,
        secret: Option<[u8; 32]>,
    ) -> Result<Space, OpenError> {
        let found = match secret.filter(|_| may_create) {
            Some(secret) => self.spaces.find_or_open_shared(name, &secret).await,
            None => self.spaces.find(name).await,
        };
        match found {
            Ok(found) => self.spaces.open_again(found).await,
            Err(OpenError::NotFound { .. }) if may_create => {
                self.spaces.create_as(name, Mode::Open).await
            }
            Err(error) => Err(error),
        }
    }
}
