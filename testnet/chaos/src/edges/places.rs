//! Who has which address. All are on the loopback interface of the seed's own network.

use std::net::Ipv4Addr;

/// The name that visitors ask for.
pub(crate) const NAME: &str = "www.shop.test";
pub(super) const WILDCARD: &str = "*.shop.test";
/// The origin's name. Each edge resolves it to another address, so that it can lose it alone.
pub(super) const ORIGIN: &str = "origin.internal";

const FIRST_NETWORK: usize = 10;
const FIRST_DOORSTEP: usize = 100;

fn octet(number: usize) -> u8 {
    u8::try_from(number).expect("there are few edges and networks")
}

/// Returns an edge's public address.
pub(crate) fn edge(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, octet(index + 1))
}

pub(super) fn edge_at(address: Ipv4Addr) -> Option<usize> {
    let [127, 0, 1, last] = address.octets() else { return None };
    usize::from(last).checked_sub(1)
}

pub(super) fn origin_of(edge: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 2, octet(edge + 1))
}

/// Returns the address of the resolver in a network of visitors.
pub(super) fn resolver(network: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, octet(FIRST_NETWORK + network), 0, 1)
}

/// Returns an address that only this edge is near, so that DNS names it there whenever it may.
pub(super) fn doorstep(edge: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, octet(FIRST_DOORSTEP + edge), 0, 1)
}

/// Returns the network around a resolver or a doorstep.
pub(super) fn network(address: Ipv4Addr) -> String {
    format!("127.{}.0.0/16", address.octets()[1])
}
