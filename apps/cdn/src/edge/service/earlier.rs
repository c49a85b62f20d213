//! An edge of an earlier release knows only a service for each site, with the site's name. So a
//! site has that service too, while such an edge of it is in the mesh.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use aether_mesh::{Call, PeerId, Service, ServiceHandle};
use aether_task::JoinSet;
use ciborium::Value;
use tokio::sync::watch;

use super::{
    EdgeService,
    endpoints::{MAX_CALLS, OF_SITE, answer},
};
use crate::{clock::instant, edge::peers::stranger};

/// How long a site's service outlasts the last such edge, which may only be restarting.
const LINGER: Duration = Duration::from_secs(300);

struct SiteService {
    last_needed: Instant,
    /// `None` if the service can't be announced.
    _handle: Option<ServiceHandle>,
    _sharing: (JoinSet<()>, watch::Sender<bool>),
}

/// The services that single sites have.
#[derive(Default)]
pub(super) struct SiteServices(BTreeMap<String, SiteService>);

impl SiteServices {
    /// Starts and ends services, given the nodes that serve each site under its own name only.
    pub(super) async fn update(
        &mut self,
        service: &Arc<EdgeService>,
        earlier: &BTreeMap<String, BTreeSet<PeerId>>,
    ) {
        let now = instant();
        self.0
            .retain(|site, known| now < known.last_needed + LINGER && service.edge(site).is_some());
        for (site, peers) in earlier {
            let Some(edge) = service.edge(site) else { continue };
            // A partner proves itself only in a call. Nobody else may use up the announcement.
            let is_needed = edge.is_partner() || {
                let state = edge.state();
                !state.partners.is_empty() || peers.iter().any(|peer| state.is_trusted(peer))
            };
            if let Some(known) = self.0.get_mut(site) {
                known.last_needed = now;
            } else if is_needed {
                self.0.insert(site.clone(), start(service, site).await);
            }
        }
    }
}

async fn start(service: &Arc<EdgeService>, site: &str) -> SiteService {
    let endpoints = OF_SITE.into_iter().fold(Service::new(), |all, endpoint| {
        let (service, site) = (Arc::clone(service), site.to_owned());
        all.endpoint(endpoint, move |call: Call<Value>| {
            let edge = service.edge(&site).ok_or_else(stranger);
            async move { Box::pin(answer(edge?, endpoint, call.caller, call.value)).await }
        })
    });
    let (is_stopping, stopping) = watch::channel(false);
    let mut sharing = JoinSet::new();
    service.accept_links(site, &mut sharing, stopping).await;
    let handle = service.node.serve(site, endpoints.concurrency(MAX_CALLS)).await;
    let handle = handle.inspect_err(|error| {
        tracing::warn!(
            site,
            %error,
            "edges of an earlier release can't reach this one: upgrade them"
        );
    });
    SiteService { last_needed: instant(), _handle: handle.ok(), _sharing: (sharing, is_stopping) }
}
