//! Fuzzing of DNS queries.

use std::net::{IpAddr, Ipv4Addr};

use aether_core::SecretKey;
use hickory_proto::{op::Message, rr::Name};

use super::zone::{Transport, Zones, reply};
use crate::edge::{DnsRecord, EdgeStatus, Location, Place};

const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Each name that starts with `s` is a zone with one edge.
struct Sites;

impl Zones for Sites {
    fn edges(&self, name: &str) -> Option<Vec<EdgeStatus>> {
        let peer = aether_mesh::identity::peer_id(&SecretKey::from_bytes([1; 32]).public());
        let location =
            Location { addresses: vec![ADDRESS], networks: vec![ADDRESS.into()], place: None };
        let edge = EdgeStatus { location, ..EdgeStatus::example(peer, None) };
        name.starts_with('s').then(|| vec![edge])
    }

    fn records(&self, name: &str) -> Vec<DnsRecord> {
        DnsRecord::new(name, "TXT", name).into_iter().collect()
    }

    fn challenges(&self, _: &str) -> Vec<String> {
        Vec::new()
    }

    fn has_names_within(&self, name: &str) -> bool {
        name.starts_with(['s', 't'])
    }

    fn servers(&self) -> &[Name] {
        &[]
    }

    fn place(&self, _: IpAddr) -> Option<Place> {
        None
    }
}

/// Answers a DNS query. The reply must be readable, have the query's id, and get no reply itself.
pub fn dns(data: &[u8]) {
    for transport in [Transport::Tcp, Transport::Udp, Transport::Throttled] {
        let Some(bytes) = reply(&Sites, data, ADDRESS, transport) else { continue };
        Message::from_vec(&bytes).expect("a reply can be decoded");
        assert_eq!(bytes[..2], data[..2]);
        assert_eq!(reply(&Sites, &bytes, ADDRESS, transport), None);
    }
}
