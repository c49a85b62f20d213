//! Chooses the edges for a client. Does no I/O.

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

/// Returns the IPv4 or IPv6 addresses of the edges nearest to a client. If there are too many,
/// `turn` selects the subset.
pub(super) fn choose(
    edges: &[EdgeStatus],
    wants_v6: bool,
    (client, place): (IpAddr, Option<Place>),
    turn: usize,
) -> Vec<IpAddr> {
    let is_wanted = |address: &IpAddr| address.is_ipv6() == wants_v6;
    let is_usable = |edge: &&EdgeStatus| !edge.location.addresses.is_empty();
    let is_any_ready = edges.iter().filter(is_usable).any(|edge| edge.state == EdgeState::Ready);
    let state = if is_any_ready { EdgeState::Ready } else { EdgeState::Draining };
    let edges = edges.iter().filter(|edge| edge.state == state).map(|edge| &edge.location);
    let mut edges: Vec<&Location> = edges.filter(|it| it.addresses.iter().any(is_wanted)).collect();
    let narrowest = |edge: &Location| {
        edge.networks.iter().filter(|net| net.contains(&client)).map(|net| net.prefix_len()).max()
    };
    let away = |edge: &Location| place.zip(edge.place).map(|(from, to)| distance(from, to));
    if let Some(best) = edges.iter().filter_map(|edge| narrowest(edge)).max() {
        edges.retain(|edge| narrowest(edge) == Some(best));
    } else if let Some(least) = edges.iter().filter_map(|edge| away(edge)).min_by(f64::total_cmp) {
        edges.retain(|edge| away(edge).is_some_and(|away| away <= least + NEAR));
    }
    let addresses = edges.iter().flat_map(|edge| edge.addresses.iter().copied());
    let mut addresses: Vec<IpAddr> = addresses.filter(is_wanted).collect();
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

    pub(in crate::dns) fn edge(address: &str, network: &str, place: &str) -> EdgeStatus {
        let location = Location {
            addresses: address.parse().into_iter().collect(),
            networks: network.parse().into_iter().collect(),
            place: place.parse().ok(),
        };
        EdgeStatus { peer: PeerId::random(), state: EdgeState::Ready, location, partner: None }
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
}
