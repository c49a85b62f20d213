//! Builds the reply to a query (RFC 1035, RFC 6891, RFC 7871). Does no I/O.

use std::net::IpAddr;

use hickory_proto::{
    op::{Edns, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, Name, RData, Record, RecordType,
        rdata::{
            NS, SOA,
            opt::{ClientSubnet, EdnsCode, EdnsOption},
        },
    },
};

use super::{NameServer, steering};
use crate::edge::{EdgeStatus, Place};

/// The advertised maximum UDP payload size, small enough to avoid fragmentation.
const MAX_PAYLOAD: u16 = 1232;
/// The lifetime of the `NS` records, in seconds.
const SERVERS_TTL: u32 = 3600;
const TTL: u32 = NameServer::TTL.as_secs() as u32;

/// The zone data of a name server.
pub(super) trait Zones {
    /// Returns the edges of the site with this name, if there is one.
    fn edges(&self, name: &str) -> Option<Vec<EdgeStatus>>;
    fn servers(&self) -> &[Name];
    fn place(&self, client: IpAddr) -> Option<Place>;
}

/// The transport that a query arrived on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Tcp,
    Udp,
    /// UDP, from a sender that is over its rate limit.
    Throttled,
}

/// Returns the reply to a message, or `None` if it isn't a query.
pub(super) fn reply(
    zones: &impl Zones,
    bytes: &[u8],
    sender: IpAddr,
    transport: Transport,
) -> Option<Vec<u8>> {
    let request = Message::from_vec(bytes).ok()?;
    (request.metadata.message_type == MessageType::Query).then_some(())?;
    let mut reply = Message::response(request.metadata.id, request.metadata.op_code);
    reply.metadata = Metadata::response_from_request(&request.metadata);
    reply.add_queries(request.queries.iter().take(1).cloned());
    let mut subnet = match request.edns.as_ref().and_then(|edns| edns.option(EdnsCode::Subnet)) {
        Some(EdnsOption::Subnet(subnet)) => Some(*subnet),
        _ => None,
    };
    subnet.iter_mut().for_each(|subnet| subnet.set_scope_prefix(0));
    reply.metadata.response_code = match &request.queries[..] {
        _ if request.version() != 0 => ResponseCode::BADVERS,
        _ if request.metadata.op_code != OpCode::Query => ResponseCode::NotImp,
        [_] if transport == Transport::Throttled => ResponseCode::NoError,
        [query] => answer(zones, query, (sender, subnet.as_mut()), &mut reply),
        _ => ResponseCode::FormErr,
    };
    if request.edns.is_some() {
        let mut edns = Edns::new();
        edns.set_max_payload(MAX_PAYLOAD);
        subnet.into_iter().for_each(|subnet| edns.options_mut().insert(EdnsOption::Subnet(subnet)));
        reply.set_edns(edns);
    }
    let bytes = reply.to_vec().ok()?;
    let fits = bytes.len() <= usize::from(request.max_payload().min(MAX_PAYLOAD));
    match transport {
        Transport::Tcp => Some(bytes),
        Transport::Udp if fits => Some(bytes),
        Transport::Udp | Transport::Throttled => reply.truncate().to_vec().ok(),
    }
}

/// Finds the longest site name that equals the queried name or is a parent domain of it.
fn find_zone(zones: &impl Zones, name: &Name) -> Option<(Name, Vec<EdgeStatus>)> {
    (1..=name.iter().count()).rev().map(|labels| name.trim_to(labels)).find_map(|zone| {
        let edges = zones.edges(zone.to_lowercase().to_ascii().trim_end_matches('.'))?;
        Some((zone, edges))
    })
}

fn answer(
    zones: &impl Zones,
    query: &Query,
    (sender, subnet): (IpAddr, Option<&mut ClientSubnet>),
    reply: &mut Message,
) -> ResponseCode {
    let name = query.name();
    let kind = query.query_type();
    let is_served =
        query.query_class() == DNSClass::IN && !matches!(kind, RecordType::AXFR | RecordType::IXFR);
    let Some((zone, edges)) = find_zone(zones, name).filter(|_| is_served) else {
        return ResponseCode::Refused;
    };
    let record = |ttl, data| Record::from_rdata(zone.clone(), ttl, data);
    let first = zones.servers().first().unwrap_or(&zone).clone();
    let mailbox = zone.prepend_label("hostmaster").unwrap_or_else(|_| zone.clone());
    let soa = record(TTL, RData::SOA(SOA::new(first, mailbox, 1, 3600, 600, 604_800, TTL)));
    let is_apex = zone == *name;
    match kind {
        _ if !is_apex => {}
        RecordType::A | RecordType::AAAA => {
            let subnet = subnet.filter(|subnet| subnet.source_prefix() > 0);
            let address = subnet.as_ref().map_or(sender, |subnet| subnet.addr());
            let client = (address, zones.place(address));
            let turn = reply.metadata.id.into();
            let choose = |wants_v6| steering::choose(&edges, wants_v6, client, turn);
            let chosen = choose(kind == RecordType::AAAA);
            // Resolvers then try the next name server, which may know of a live edge.
            if chosen.is_empty() && choose(kind != RecordType::AAAA).is_empty() {
                return ResponseCode::ServFail;
            }
            subnet.into_iter().for_each(|subnet| subnet.set_scope_prefix(subnet.source_prefix()));
            reply.add_answers(chosen.into_iter().map(|address| record(TTL, address.into())));
        }
        RecordType::NS => {
            let servers = zones.servers().iter().map(|server| RData::NS(NS(server.clone())));
            reply.add_answers(servers.map(|server| record(SERVERS_TTL, server)));
        }
        // An `ANY` query gets one small record (RFC 8482).
        RecordType::SOA | RecordType::ANY => drop(reply.add_answer(soa.clone())),
        _ => {}
    }
    reply.metadata.authoritative = true;
    if reply.answers.is_empty() {
        reply.add_authority(soa);
    }
    if is_apex { ResponseCode::NoError } else { ResponseCode::NXDomain }
}

#[cfg(test)]
mod tests {
    use rand_chacha::{
        ChaCha8Rng,
        rand_core::{Rng as _, SeedableRng as _},
    };

    use super::{steering::tests::edge, *};

    struct Shop;

    impl Zones for Shop {
        fn edges(&self, name: &str) -> Option<Vec<EdgeStatus>> {
            let edges =
                [edge("192.0.2.1", "10.1.0.0/16", ""), edge("192.0.2.2", "10.2.0.0/16", "")];
            (name == "shop.example").then(|| edges.into())
        }

        fn servers(&self) -> &[Name] {
            &[]
        }

        fn place(&self, _: IpAddr) -> Option<Place> {
            None
        }
    }

    const RESOLVER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 1, 0, 53));

    fn query(name: &str, kind: RecordType, subnet: Option<&str>) -> Vec<u8> {
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii(name).expect("it is a name"), kind));
        query.metadata.recursion_desired = true;
        if let Some(subnet) = subnet {
            let mut edns = Edns::new();
            edns.options_mut().insert(EdnsOption::Subnet(subnet.parse().expect("it is a network")));
            query.set_edns(edns);
        }
        query.to_vec().expect("it is small")
    }

    fn ask(query: &[u8], transport: Transport) -> Message {
        let bytes = reply(&Shop, query, RESOLVER, transport).expect("it is a query");
        Message::from_vec(&bytes).expect("it is a message")
    }

    #[test]
    fn the_subnet_of_a_client_counts_before_its_resolver() {
        for (subnet, address, scope) in [
            (None, "192.0.2.1", None),
            (Some("10.2.7.0/24"), "192.0.2.2", Some(24)),
            (Some("0.0.0.0/0"), "192.0.2.1", Some(0)),
        ] {
            let reply = ask(&query("sHoP.example.", RecordType::A, subnet), Transport::Udp);
            let [record] = &reply.answers[..] else { panic!("{reply:?}") };
            assert_eq!(record.data.to_string(), address);
            assert_eq!(reply.queries[0].name().to_ascii(), "sHoP.example.");
            assert!(reply.metadata.authoritative && !reply.metadata.recursion_available);
            let echoed = reply.edns.as_ref().and_then(|edns| match edns.option(EdnsCode::Subnet) {
                Some(EdnsOption::Subnet(subnet)) => Some(subnet.scope_prefix()),
                _ => None,
            });
            assert_eq!(echoed, scope);
        }
    }

    #[test]
    fn only_its_own_names_are_answered() {
        for (name, kind, code, authorities) in [
            ("example.", RecordType::A, ResponseCode::Refused, 0),
            ("myshop.example.", RecordType::A, ResponseCode::Refused, 0),
            ("shop.example.", RecordType::AXFR, ResponseCode::Refused, 0),
            ("a.shop.example.", RecordType::A, ResponseCode::NXDomain, 1),
            ("shop.example.", RecordType::AAAA, ResponseCode::NoError, 1),
            ("shop.example.", RecordType::CAA, ResponseCode::NoError, 1),
        ] {
            let reply = ask(&query(name, kind, None), Transport::Udp);
            let found =
                (reply.metadata.response_code, reply.answers.len(), reply.authorities.len());
            assert_eq!(found, (code, 0, authorities), "{name} {kind}");
        }
    }

    #[test]
    fn past_the_limit_a_reply_is_no_longer_than_its_query() {
        let query = query("shop.example.", RecordType::A, Some("10.2.7.0/24"));
        let bytes = reply(&Shop, &query, RESOLVER, Transport::Throttled).unwrap();
        assert!(
            bytes.len() <= query.len() && Message::from_vec(&bytes).unwrap().metadata.truncation
        );
        assert_eq!(reply(&Shop, &bytes, RESOLVER, Transport::Udp), None, "a reply gets none");
    }

    #[test]
    fn damaged_queries_get_a_small_reply_or_none() {
        let mut random = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..20_000 {
            let mut query = query("shop.example.", RecordType::A, Some("10.2.7.0/24"));
            for _ in 0..=random.next_u32() % 3 {
                let at = random.next_u32() as usize % query.len();
                query[at] = random.next_u32().to_le_bytes()[0];
            }
            let reply = reply(&Shop, &query, RESOLVER, Transport::Udp);
            assert!(reply.is_none_or(|reply| reply.len() <= 512));
        }
    }
}
