//! Chooses the edges for a client. Does no I/O.
//!
//! Farther edges are left out, because resolvers shuffle an answer.
//!
//! If no edge is ready, the answer names the edges that drain. If no draining edge is able either,
//! the answer has all edges, near or far, except for edges that are worse off than the rest. For
//! example, an edge without a certificate is worse off than an edge that has lost the origin. That
//! answer includes the edges that were able when they fell silent, since the name server may be the
//! one that is cut off.

use std::net::IpAddr;

use crate::edge::{EdgeState, EdgeStatus, Location, Place};

/// The distance tolerance in kilometres: edges at most this much farther away than the nearest edge
/// count as equally near.
const NEAR: f64 = 200.0;
const EARTH_RADIUS: f64 = 6371.0;
/// Maximum addresses in an answer, so that it fits in 512 bytes.
const MAX_ADDRESSES: usize = 6;

/// Returns the great-circle distance in kilometres, using the haversine formula.
fn distance(from: Place, to: Place) -> f64 {
    let half_sine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
    let width = from.latitude.to_radians().cos() * to.latitude.to_radians().cos();
    let chord =
        half_sine(to.latitude - from.latitude) + width * half_sine(to.longitude - from.longitude);
    2.0 * EARTH_RADIUS * chord.sqrt().min(1.0).asin()
}

/// Returns the edges that a client may be sent to, and whether they are able to serve it.
fn candidates(edges: &[EdgeStatus]) -> (Vec<&EdgeStatus>, bool) {
    let edges = || edges.iter().filter(|edge| !edge.location.addresses.is_empty());
    let able = |state| edges().filter(move |edge| edge.state == state && edge.obstacles.is_empty());
    for state in [EdgeState::Ready, EdgeState::Draining] {
        if able(state).next().is_some() {
            return (able(state).collect(), true);
        }
    }
    // An edge that has cached pages and a certificate is better than one that has neither.
    let harm = |edge: &EdgeStatus| match edge.obstacles.iter().any(|obstacle| obstacle.is_total()) {
        true => usize::MAX,
        false => edge.obstacles.len(),
    };
    let rank = |edge: &EdgeStatus| (harm(edge), edge.state == EdgeState::Draining);
    let runs = |edge: &&EdgeStatus| !matches!(edge.state, EdgeState::Silent | EdgeState::Stopped);
    let best = edges().filter(runs).map(rank).min();
    let running = edges().filter(runs).filter(|edge| Some(rank(edge)) == best);
    // This edge may be the one that is cut off, and the silent ones may serve.
    let silent = able(EdgeState::Silent).filter(|_| best.is_some());
    (running.chain(silent).collect(), false)
}

/// Keeps the edges that are nearest to a client.
fn keep_nearest(edges: &mut Vec<&Location>, client: IpAddr, place: Option<Place>) {
    let narrowest = |edge: &Location| {
        edge.networks.iter().filter(|net| net.contains(&client)).map(|net| net.prefix_len()).max()
    };
    let away = |edge: &Location| place.zip(edge.place).map(|(from, to)| distance(from, to));
    if let Some(best) = edges.iter().filter_map(|edge| narrowest(edge)).max() {
        edges.retain(|edge| narrowest(edge) == Some(best));
    } else if let Some(least) = edges.iter().filter_map(|edge| away(edge)).min_by(f64::total_cmp) {
        edges.retain(|edge| away(edge).is_some_and(|away| away <= least + NEAR));
    }
}

/// Returns the IPv4 or IPv6 addresses of the able edges that are nearest to a client. If there are
/// too many, `turn` selects the subset.
pub(super) fn choose(
    edges: &[EdgeStatus],
    wants_v6: bool,
    (client, place): (IpAddr, Option<Place>),
    turn: usize,
) -> Vec<IpAddr> {
    let (edges, are_able) = candidates(edges);
    let has_wanted = |edge: &&Location| edge.addresses.iter().any(|one| one.is_ipv6() == wants_v6);
    let mut edges = edges.iter().map(|edge| &edge.location).filter(has_wanted).collect();
    if are_able {
        keep_nearest(&mut edges, client, place);
    }
    addresses(edges, wants_v6, turn)
}

/// Returns the addresses of the edges that answer DNS. Any of them may stand for any name server.
pub(super) fn name_servers(edges: &[EdgeStatus], wants_v6: bool, turn: usize) -> Vec<IpAddr> {
    let servers = edges.iter().filter(|edge| edge.answers_dns && edge.partner.is_none());
    addresses(servers.map(|edge| &edge.location).collect(), wants_v6, turn)
}

fn addresses(edges: Vec<&Location>, wants_v6: bool, turn: usize) -> Vec<IpAddr> {
    let addresses = edges.iter().flat_map(|edge| edge.addresses.iter().copied());
    let mut addresses: Vec<IpAddr> = addresses.filter(|one| one.is_ipv6() == wants_v6).collect();
    addresses.sort_unstable();
    addresses.dedup();
    let first = turn % addresses.len().max(1);
    addresses.rotate_left(first);
    addresses.truncate(MAX_ADDRESSES);
    addresses
}

#[cfg(test)]
pub(super) mod tests {
    use aether_mesh::PeerId;

    use super::*;
    use crate::edge::Obstacle;

    pub(in crate::dns) fn edge(address: &str, network: &str, place: &str) -> EdgeStatus {
        let location = Location {
            addresses: address.parse().into_iter().collect(),
            networks: network.parse().into_iter().collect(),
            place: place.parse().ok(),
        };
        EdgeStatus { location, ..EdgeStatus::example(PeerId::random(), None) }
    }

    #[test]
    fn networks_come_before_places_and_only_ready_edges_count() {
        let mut edges = [
            edge("192.0.2.1", "10.0.0.0/8", "52.5,13.4"),
            edge("192.0.2.2", "10.2.0.0/16", "35.7,139.7"),
            edge("192.0.2.3", "", "21.3,-157.9"),
        ];
        let chosen = |edges: &[EdgeStatus], client: &str, place: &str| {
            let chosen = choose(edges, false, (client.parse().unwrap(), place.parse().ok()), 0);
            chosen.iter().map(|address| address.to_string().pop().unwrap()).collect::<String>()
        };
        assert_eq!(chosen(&edges, "10.2.0.9", "48.9,2.4"), "2");
        assert_eq!(chosen(&edges, "10.3.0.9", ""), "1");
        assert_eq!(chosen(&edges, "198.51.100.9", "48.9,2.4"), "1");
        assert_eq!(chosen(&edges, "198.51.100.9", "-18.1,178.4"), "3", "across the date line");
        assert_eq!(chosen(&edges, "198.51.100.9", ""), "123");
        edges[1].state = EdgeState::Draining;
        assert_eq!(chosen(&edges, "10.2.0.9", ""), "1");
        (edges[0].state, edges[2].state) = (EdgeState::Silent, EdgeState::Starting);
        assert_eq!(chosen(&edges, "10.3.0.9", ""), "2", "better than none");
        assert!(choose(&edges, true, ("::1".parse().unwrap(), None), 0).is_empty());
    }

    #[test]
    fn in_any_mix_of_states_the_best_edges_are_named_and_never_none() {
        // From the best to the worst. The last two don't run.
        let kinds = [
            (EdgeState::Ready, None),
            (EdgeState::Draining, None),
            (EdgeState::Unable, Some(Obstacle::OriginDown)),
            (EdgeState::Draining, Some(Obstacle::MissingFiles)),
            (EdgeState::Unable, Some(Obstacle::NoCertificate)),
            (EdgeState::Silent, None),
            (EdgeState::Stopped, None),
        ];
        let client = ("10.0.0.9".parse().unwrap(), None);
        for mix in 0..kinds.len().pow(3) {
            let picks = [mix % 7, mix / 7 % 7, mix / 49];
            let edges = [0, 1, 2].map(|number| {
                let (state, obstacle) = kinds[picks[number]];
                let near = if number == 0 { "10.0.0.0/8" } else { "" };
                let edge = edge(&format!("192.0.2.{number}"), near, "");
                EdgeStatus { state, obstacles: obstacle.into_iter().collect(), ..edge }
            });
            let best = picks.into_iter().min().unwrap();
            let is_named = |number: &usize| match best {
                0 | 1 if picks[0] == best => *number == 0,
                0 | 1 => picks[*number] == best,
                2..=4 => picks[*number] == best || picks[*number] == 5,
                _ => false,
            };
            let named = (0..3).filter(is_named).map(|number| edges[number].location.addresses[0]);
            assert_eq!(choose(&edges, false, client, 0), named.collect::<Vec<_>>(), "{picks:?}");
        }
    }
}
