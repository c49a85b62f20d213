//! Keeping each edge's judgment of its names current, and summing up a host for health checks.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tokio::{sync::watch, time::timeout};

use super::{
    HostOptions, SiteHost,
    coverage::Coverage,
    expiry::Expiry,
    https::Https,
    names::{SiteNames, Tls},
    routing::Routing,
};
use crate::{
    clock::clock,
    edge::{Edge, EdgeState, EdgeStatus, Obstacle},
};

/// Interval at which the names are judged again, since certificates expire and edges come and go.
const INTERVAL: Duration = Duration::from_millis(500);

/// The edge of each site, and the names that lead to it.
pub(super) type NamedSites = Arc<[(Edge, SiteNames)]>;

/// Tells the host's edges which names they can serve.
#[derive(Clone)]
pub(super) struct NameJudge {
    sites: watch::Receiver<NamedSites>,
    /// `None` if the host speaks plain HTTP.
    coverage: Option<Coverage>,
    expiry: Arc<Expiry>,
    is_behind_proxy: bool,
    answers_dns: bool,
}

impl NameJudge {
    pub(super) fn new(
        routing: &Routing,
        https: Option<&Https>,
        expiry: &Arc<Expiry>,
        options: &HostOptions,
    ) -> Self {
        Self {
            sites: routing.named_sites.subscribe(),
            coverage: https.map(Https::coverage),
            expiry: Arc::clone(expiry),
            is_behind_proxy: !options.trusted_proxies.is_empty(),
            answers_dns: options.dns.is_some(),
        }
    }

    pub(super) fn judge(&self) {
        let now = clock();
        let covers = |name: &str| self.coverage.as_ref().is_some_and(|all| all.covers(name, now));
        let has_any = self.expiry.list().iter().any(|status| status.expires > Some(now));
        let sites = self.sites.borrow().clone();
        let by_name = LazyCell::new(|| {
            let all = sites
                .iter()
                .flat_map(|(edge, names)| names.own.iter().map(move |name| (name, edge)));
            all.collect::<BTreeMap<_, _>>()
        });
        let obstacle_at_further_site = |name: String| {
            let obstacle = by_name.get(&name)?.roster_for(&name)[0].obstacles.first().copied();
            Some((name, obstacle))
        };
        // The first site comes last, since it reports on the others.
        for (edge, names) in sites.iter().rev() {
            let tls = match &self.coverage {
                Some(_) => Tls::Here { covers: &covers, has_any },
                None if self.is_behind_proxy || !names.is_in_dns => Tls::Elsewhere,
                None => Tls::Off,
            };
            let others = edge.names_of_others();
            let mut states = names.judge(&others, &edge.further_names_of_others(), tls);
            let contested = names.contested(&others).into_iter();
            states.further = contested.filter_map(obstacle_at_further_site).collect();
            edge.set_names(states, self.answers_dns);
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            match &mut self.coverage {
                Some(coverage) => drop(timeout(INTERVAL, coverage.changed()).await),
                None => tokio::time::sleep(INTERVAL).await,
            }
            self.judge();
        }
    }
}

/// Why a host should get no visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unready {
    /// What keeps it from serving.
    pub obstacle: Obstacle,
    /// Whether another edge serves more. If not, a load balancer should keep this host: it may have
    /// cached pages, and a certificate authority must reach it.
    pub is_replaceable: bool,
}

/// Sums up the rosters of all names of a host, each of which begins with its own edge.
fn sum_up(rosters: &[Vec<EdgeStatus>]) -> Option<Unready> {
    // A site that has no content yet is nobody's fault.
    let fault = |roster: &Vec<EdgeStatus>| {
        roster[0].obstacles.iter().copied().find(|obstacle| *obstacle != Obstacle::NoSource)
    };
    let is_ready = |edge: &&EdgeStatus| edge.state == EdgeState::Ready;
    let served = rosters.iter().filter(|roster| roster[0].obstacles.is_empty());
    let worse = served.flat_map(|roster| &roster[1..]).filter(|edge| !is_ready(edge));
    let worse: BTreeSet<_> = worse.map(|edge| edge.peer).collect();
    let has_better = |roster: &&Vec<EdgeStatus>| {
        roster[1..].iter().filter(is_ready).any(|edge| !worse.contains(&edge.peer))
    };
    if let Some(obstacle) = rosters.iter().filter(has_better).find_map(fault) {
        return Some(Unready { obstacle, is_replaceable: true });
    }
    let serves_nothing = rosters.iter().all(|roster| !roster[0].obstacles.is_empty());
    let obstacle = rosters.iter().find_map(fault).filter(|_| serves_nothing)?;
    Some(Unready { obstacle, is_replaceable: false })
}

impl SiteHost {
    /// Whether this host has met other edges of its first site, and is able to serve it. It then
    /// needs no connection to them, as when it is the last one left.
    pub fn can_serve_alone(&self) -> bool {
        let site = self.first();
        site.edge().known_edges() > 1 && site.edge().roster()[0].obstacles.is_empty()
    }

    /// Returns why a health check of this host should fail, apart from draining: it can serve none
    /// of its names, or another edge serves more of them. So one name that is broken at all edges
    /// takes no host out of service. Contacts no other edge.
    pub fn unready(&self) -> Option<Unready> {
        let rosters = self.sites().into_iter().flat_map(|site| site.edge().rosters());
        sum_up(&rosters.map(|(_, roster)| roster).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use aether_mesh::PeerId;

    use super::*;

    /// Each bit of `able` says whether one of three edges can serve one of three names.
    fn sum_up_at(own: usize, peers: &[PeerId], able: u32) -> Option<Unready> {
        let status = |name: usize, edge: usize| {
            let is_able = able & (1 << (3 * edge + name)) != 0;
            let obstacle = (!is_able).then_some(Obstacle::OriginDown);
            EdgeStatus::example(peers[edge], obstacle)
        };
        let roster = |name| (0..3).map(|turn| status(name, (own + turn) % 3)).collect();
        sum_up(&(0..3).map(roster).collect::<Vec<_>>())
    }

    #[test]
    fn a_balancer_keeps_an_edge_for_each_name_that_any_can_serve() {
        let peers = [(); 3].map(|()| PeerId::random());
        for able in 0..1 << 9 {
            let names = |edge: usize| (able >> (3 * edge)) & 0b111;
            let mut kept = 0;
            for edge in 0..3 {
                let unready = sum_up_at(edge, &peers, able);
                let has_better = (0..3)
                    .any(|other| names(other) != names(edge) && names(edge) & !names(other) == 0);
                assert_eq!(unready.is_some(), has_better || names(edge) == 0, "{able:09b}");
                if !unready.is_some_and(|unready| unready.is_replaceable) {
                    kept |= 0b1000 | names(edge);
                }
            }
            assert_eq!(kept, 0b1000 | names(0) | names(1) | names(2), "{able:09b}");
        }
    }
}
