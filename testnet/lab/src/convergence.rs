//! Checks that a cluster has converged.

use std::collections::{BTreeMap, BTreeSet};

use crate::{api::Peer, cluster::Node};

/// Describes the first problem in a node's peer list, if any. The members must be exactly the other
/// nodes, each alive and with its current addresses.
pub(crate) fn roster_problem(me: usize, nodes: &[Node], peers: &[Peer]) -> Option<String> {
    let name = &nodes[me].name;
    for other in nodes.iter().enumerate().filter(|(index, _)| *index != me).map(|(_, node)| node) {
        let listed = peers.iter().find(|peer| peer.peer == other.peer && peer.state == "alive");
        let Some(listed) = listed else {
            return Some(format!("{name} doesn't list {} as alive", other.name));
        };
        if !other.addresses.iter().all(|address| has_address(&listed.addresses, address)) {
            return Some(format!("{name} lists {} at an outdated address", other.name));
        }
    }
    let members = peers.iter().filter(|peer| peer.is_member()).count();
    (members >= nodes.len()).then(|| format!("{name} lists {members} members, which is too many"))
}

/// Whether `addresses` contains `address`, ignoring trailing peer ids.
fn has_address(addresses: &[String], address: &str) -> bool {
    addresses.iter().any(|listed| bare(listed) == bare(address))
}

/// Strips the trailing peer id from an address.
pub(crate) fn bare(address: &str) -> &str {
    address.split_once("/p2p/").map_or(address, |(bare, _)| bare)
}

/// Returns the bidirectional edges, lower index first.
pub(crate) fn mutual_edges(arcs: &BTreeSet<(usize, usize)>) -> BTreeSet<(usize, usize)> {
    let is_edge = |(from, to): &&(usize, usize)| from < to && arcs.contains(&(*to, *from));
    arcs.iter().filter(is_edge).copied().collect()
}

/// Returns the connected components of a graph with `nodes` nodes.
pub(crate) fn components(nodes: usize, edges: &BTreeSet<(usize, usize)>) -> Vec<Vec<usize>> {
    let mut part: Vec<usize> = (0..nodes).collect();
    for &(one, other) in edges {
        // Merge the two components that the edge joins.
        let (from, to) = (part[one], part[other]);
        part.iter_mut().filter(|part| **part == from).for_each(|part| *part = to);
    }
    let mut members = BTreeMap::<usize, Vec<usize>>::new();
    for (node, part) in part.into_iter().enumerate() {
        members.entry(part).or_default().push(node);
    }
    members.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_a_graph_are_listed() {
        assert_eq!(components(4, &BTreeSet::new()), [[0], [1], [2], [3]]);
        assert_eq!(components(4, &[(0, 1), (2, 3)].into()), [[0, 1], [2, 3]]);
        assert_eq!(components(4, &[(0, 3), (1, 2), (1, 3)].into()), [[0, 1, 2, 3]]);
    }

    #[test]
    fn a_way_without_a_way_back_is_no_edge() {
        let arcs = [(0, 1), (1, 0), (0, 2), (3, 2)].into();
        assert_eq!(mutual_edges(&arcs), [(0, 1)].into());
    }

    fn peer(name: &str, state: &str, port: u16) -> Peer {
        let addresses = vec![format!("/ip4/127.0.0.1/tcp/{port}")];
        Peer { peer: name.to_owned(), state: state.to_owned(), addresses, meshes: None }
    }

    #[test]
    fn members_are_right_when_all_others_are_alive_where_they_are() {
        let folder = tempfile::tempdir().unwrap();
        let mut nodes: Vec<Node> =
            (0..3).map(|index| Node::new(folder.path(), index).unwrap()).collect();
        for (node, port) in nodes.iter_mut().zip(1..) {
            node.peer = format!("12D{port}");
            node.addresses = vec![format!("/ip4/127.0.0.1/tcp/{port}/p2p/12D{port}")];
        }
        let wrong = |peers: &[Peer]| roster_problem(0, &nodes, peers);
        let (one, other) = (peer("12D2", "alive", 2), peer("12D3", "alive", 3));
        assert_eq!(wrong(&[one.clone(), other.clone(), peer("12D9", "connected", 9)]), None);
        assert!(wrong(std::slice::from_ref(&one)).unwrap().contains("doesn't list node2"));
        let suspect = peer("12D3", "suspect", 3);
        assert!(wrong(&[one.clone(), suspect]).unwrap().contains("doesn't list node2 as alive"));
        let moved = peer("12D3", "alive", 4);
        assert!(wrong(&[one.clone(), moved]).unwrap().contains("outdated address"));
        let stranger = peer("12D9", "suspect", 9);
        assert!(wrong(&[one, other, stranger]).unwrap().contains("3 members"));
    }
}
