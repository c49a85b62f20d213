//! Builds the reply to a query (RFC 1035, RFC 4592, RFC 6891, RFC 7871, RFC 8020). Does no I/O.
//!
//! A wildcard such as `*.example.org` stands for the names below `example.org` that have no fixed
//! address or `CNAME`. If a name server's own name lies in the zone and has no fixed records, that
//! name gets the addresses of the edges that answer DNS.

use std::net::IpAddr;

use hickory_proto::{
    op::{Edns, Message, MessageType, Metadata, OpCode, Query, ResponseCode},
    rr::{
        DNSClass, Name, RData, Record, RecordType,
        rdata::{
            NS, SOA, TXT,
            opt::{ClientSubnet, EdnsCode, EdnsOption},
        },
    },
};

use super::{NameServer, records::is_within, steering};
use crate::edge::{DnsRecord, EdgeStatus, Obstacle, Place};

/// The advertised maximum UDP payload size, small enough to avoid fragmentation.
const MAX_PAYLOAD: u16 = 1232;
/// The lifetime of the `NS` records, in seconds.
const SERVERS_TTL: u32 = 3600;
const TTL: u32 = NameServer::TTL.as_secs() as u32;

/// The label under which a certificate authority looks for its challenges (RFC 8555, section 8.4).
const CHALLENGE: &str = "_acme-challenge.";

/// The zone data of a name server. Names are in lower case, and have no final dot.
pub(super) trait Zones {
    /// Returns the edges that this name or wildcard leads to, if it leads to a site. The name
    /// server's own edge is the first.
    fn edges(&self, name: &str) -> Option<Vec<EdgeStatus>>;
    /// Returns the fixed records of this name or wildcard.
    fn records(&self, name: &str) -> Vec<DnsRecord>;
    /// Returns the answers to a domain's DNS-01 challenges.
    fn challenges(&self, domain: &str) -> Vec<String>;
    /// Whether this name, or one below it, leads to a site or has a fixed record.
    fn has_names_within(&self, name: &str) -> bool;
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

/// Returns a name, and then each name above it.
pub(super) fn ancestors(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1))
}

/// Writes a name as the zone data has it. Bytes that no such name has become `?`.
fn text_of(name: &Name) -> String {
    let letter = |byte: &u8| match byte.is_ascii_graphic() && *byte != b'.' {
        true => char::from(byte.to_ascii_lowercase()),
        false => '?',
    };
    let labels = name.iter().map(|label| label.iter().map(letter).collect::<String>());
    labels.collect::<Vec<_>>().join(".")
}

/// The closest zone around a name.
struct Zone<'a, Z> {
    data: &'a Z,
    apex: Name,
    /// The edges of the zone's site.
    edges: Vec<EdgeStatus>,
}

impl<'a, Z: Zones> Zone<'a, Z> {
    fn around(data: &'a Z, name: &Name) -> Option<Self> {
        ancestors(&text_of(name)).filter(|zone| !zone.starts_with('*')).find_map(|zone| {
            let edges = data.edges(zone).or_else(|| data.edges(&format!("*.{zone}")))?;
            Some(Self { data, apex: name.trim_to(zone.split('.').count()), edges })
        })
    }

    fn soa(&self) -> Record {
        let apex = self.apex.clone();
        let first = self.data.servers().first().unwrap_or(&apex).clone();
        let mailbox = apex.prepend_label("hostmaster").unwrap_or_else(|_| apex.clone());
        let soa = SOA::new(first, mailbox, 1, 3600, 600, 604_800, TTL);
        Record::from_rdata(apex, TTL, RData::SOA(soa))
    }

    fn is_server(&self, name: &str) -> bool {
        self.data.servers().iter().any(|server| text_of(server) == name)
    }

    fn challenges(&self, name: &str) -> Vec<String> {
        name.strip_prefix(CHALLENGE).map(|domain| self.data.challenges(domain)).unwrap_or_default()
    }

    /// Whether a name exists. It does also if only a name below it has records.
    fn has(&self, name: &str) -> bool {
        self.data.has_names_within(name)
            || self.data.servers().iter().any(|server| is_within(&text_of(server), name))
            || !self.challenges(name).is_empty()
    }

    /// Returns the name whose records answer for `name`: itself, or the wildcard that covers it.
    fn owner(&self, name: &str) -> Option<String> {
        let closest = ancestors(name).find(|ancestor| self.has(ancestor))?;
        if closest == name {
            return Some(name.to_owned());
        }
        Some(format!("*.{closest}")).filter(|wildcard| self.has(wildcard))
    }

    /// Returns the edges that a name leads to. A name that has only other records, such as a `TXT`
    /// record that proves who owns it, still leads where the wildcard beside it does.
    fn edges_of(&self, owner: &str) -> Option<Vec<EdgeStatus>> {
        self.data.edges(owner).or_else(|| {
            let records = self.data.records(owner);
            let has_address = records.iter().any(DnsRecord::is_address) || self.is_server(owner);
            let (_, parent) = owner.split_once('.').filter(|_| !has_address)?;
            self.data.edges(&format!("*.{parent}"))
        })
    }

    /// Returns a name's fixed records of a type, or else its alias, each with its TTL.
    fn fixed(&self, owner: &str, kind: RecordType) -> Vec<(u32, RData)> {
        let records = self.data.records(owner);
        let all = records.iter().filter_map(|record| Some((record.ttl, record.data()?)));
        let (aliases, mut others): (Vec<_>, Vec<_>) =
            all.partition(|(_, data)| data.record_type() == RecordType::CNAME);
        // An alias stands alone. Edges that were apart may have added more to its name.
        if others.is_empty() && self.data.edges(owner).is_none() {
            return aliases.into_iter().take(1).collect();
        }
        others.retain(|(_, data)| data.record_type() == kind);
        others
    }
}

/// Returns the addresses of the edges for a client, or `None` if no edge has any.
fn steer(
    zones: &impl Zones,
    edges: &[EdgeStatus],
    wants_v6: bool,
    (sender, subnet): (IpAddr, Option<&mut ClientSubnet>),
    turn: usize,
) -> Option<Vec<IpAddr>> {
    let subnet = subnet.filter(|subnet| subnet.source_prefix() > 0);
    let address = subnet.as_ref().map_or(sender, |subnet| subnet.addr());
    let client = (address, zones.place(address));
    let choose = |wants_v6| steering::choose(edges, wants_v6, client, turn);
    let chosen = choose(wants_v6);
    if chosen.is_empty() && choose(!wants_v6).is_empty() {
        return None;
    }
    subnet.into_iter().for_each(|subnet| subnet.set_scope_prefix(subnet.source_prefix()));
    Some(chosen)
}

fn answer(
    zones: &impl Zones,
    query: &Query,
    client: (IpAddr, Option<&mut ClientSubnet>),
    reply: &mut Message,
) -> ResponseCode {
    let kind = query.query_type();
    let is_served =
        query.query_class() == DNSClass::IN && !matches!(kind, RecordType::AXFR | RecordType::IXFR);
    let Some(zone) = Zone::around(zones, query.name()).filter(|_| is_served) else {
        return ResponseCode::Refused;
    };
    // Resolvers then try the next name server. Any other answer could deny the site's mail.
    if zone.edges.first().is_some_and(|own| own.obstacles.contains(&Obstacle::NoSettings)) {
        return ResponseCode::ServFail;
    }
    let Some(owner) = zone.owner(&text_of(query.name())) else {
        reply.metadata.authoritative = true;
        reply.add_authority(zone.soa());
        return ResponseCode::NXDomain;
    };
    let is_apex = zone.apex == *query.name();
    let wants_v6 = kind == RecordType::AAAA;
    let turn = reply.metadata.id.into();
    let addresses = |all: Vec<IpAddr>| all.into_iter().map(|one| (TTL, one.into())).collect();
    let mut found = zone.fixed(&owner, kind);
    match kind {
        RecordType::A | RecordType::AAAA => {
            if let Some(edges) = zone.edges_of(&owner) {
                // The next name server may know of a live edge.
                let Some(chosen) = steer(zones, &edges, wants_v6, client, turn) else {
                    return ResponseCode::ServFail;
                };
                found = addresses(chosen);
            } else if zone.is_server(&owner) && zones.records(&owner).is_empty() {
                found = addresses(steering::name_servers(&zone.edges, wants_v6, turn));
            }
        }
        RecordType::TXT => {
            let texts = zone.challenges(&owner).into_iter();
            found.extend(texts.map(|text| (TTL, RData::TXT(TXT::new(vec![text])))));
        }
        RecordType::NS if is_apex => {
            let servers = zones.servers().iter().map(|server| RData::NS(NS(server.clone())));
            found = servers.map(|server| (SERVERS_TTL, server)).collect();
        }
        // An `ANY` query gets one small record (RFC 8482).
        RecordType::SOA | RecordType::ANY if is_apex => found = vec![(TTL, zone.soa().data)],
        _ => {}
    }
    // All records of one name and type have the same TTL (RFC 2181, section 5.2).
    let ttl = found.iter().map(|(ttl, _)| *ttl).min().unwrap_or(TTL);
    let record = |(_, data)| Record::from_rdata(query.name().clone(), ttl, data);
    reply.add_answers(found.into_iter().map(record));
    reply.metadata.authoritative = true;
    if reply.answers.is_empty() {
        reply.add_authority(zone.soa());
    }
    ResponseCode::NoError
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use rand_chacha::{
        ChaCha8Rng,
        rand_core::{Rng as _, SeedableRng as _},
    };

    use super::{steering::tests::edge, *};

    const SITES: [&str; 4] =
        ["shop.example", "img.eu.shop.example", "*.users.shop.example", "empty.example"];
    const RECORDS: [(&str, &str, &str); 7] = [
        ("away.users.shop.example", "A", "192.0.2.9"),
        ("shop.example", "MX", "10 mail.shop.example"),
        ("mail.shop.example", "A", "192.0.2.25"),
        ("s1._domainkey.shop.example", "TXT", "v=DKIM1; p=a"),
        ("help.shop.example", "CNAME", "desk.example"),
        ("*.mx.shop.example", "MX", "20 mail.shop.example"),
        ("own.users.shop.example", "TXT", "taken"),
    ];

    static SERVERS: LazyLock<[Name; 1]> =
        LazyLock::new(|| [Name::from_ascii("a.ns.shop.example.").expect("it is a name")]);

    struct Shop;

    impl Zones for Shop {
        fn edges(&self, name: &str) -> Option<Vec<EdgeStatus>> {
            let mut edges =
                [edge("192.0.2.1", "10.1.0.0/16", ""), edge("192.0.2.2", "10.2.0.0/16", "")];
            edges[1].answers_dns = true;
            edges[0].obstacles.extend((name == "empty.example").then_some(Obstacle::NoSettings));
            SITES.contains(&name).then(|| edges.into())
        }

        fn records(&self, name: &str) -> Vec<DnsRecord> {
            let records = RECORDS.iter().filter(|record| record.0 == name);
            records.flat_map(|(name, kind, value)| DnsRecord::new(name, kind, value)).collect()
        }

        fn challenges(&self, domain: &str) -> Vec<String> {
            Vec::from_iter((domain == "users.shop.example").then(|| "proof".to_owned()))
        }

        fn has_names_within(&self, name: &str) -> bool {
            let mut known = SITES.into_iter().chain(RECORDS.map(|record| record.0));
            known.any(|known| is_within(known, name))
        }

        fn servers(&self) -> &[Name] {
            &*SERVERS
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
    fn each_name_has_its_records_and_exists_if_one_below_it_does() {
        use RecordType::{A, MX, SOA, TXT};
        use ResponseCode::{NXDomain, NoError, ServFail};
        for (name, kind, code, answer) in [
            ("shop.example.", MX, NoError, "10 mail.shop.example."),
            ("MAIL.shop.example.", A, NoError, "192.0.2.25"),
            ("mail.shop.example.", MX, NoError, ""),
            ("mail.shop.example.", SOA, NoError, ""),
            ("a.mail.shop.example.", A, NXDomain, ""),
            ("s1._domainkey.shop.example.", TXT, NoError, "v=DKIM1; p=a"),
            ("_domainkey.shop.example.", TXT, NoError, ""),
            ("help.shop.example.", A, NoError, "desk.example."),
            ("help.shop.example.", MX, NoError, "desk.example."),
            ("eu.shop.example.", A, NoError, ""),
            ("img.eu.shop.example.", A, NoError, "192.0.2.1"),
            ("a.ns.shop.example.", A, NoError, "192.0.2.2"),
            ("ns.shop.example.", A, NoError, ""),
            ("b.ns.shop.example.", A, NXDomain, ""),
            ("a.b.mx.shop.example.", MX, NoError, "20 mail.shop.example."),
            ("ann.users.shop.example.", A, NoError, "192.0.2.1"),
            ("ann.users.shop.example.", TXT, NoError, ""),
            ("users.shop.example.", A, NoError, ""),
            ("own.users.shop.example.", A, NoError, "192.0.2.1"),
            ("away.users.shop.example.", A, NoError, "192.0.2.9"),
            ("a.own.users.shop.example.", A, NXDomain, ""),
            ("_acme-challenge.users.shop.example.", TXT, NoError, "proof"),
            ("_acme-challenge.shop.example.", TXT, NXDomain, ""),
            ("empty.example.", MX, ServFail, ""),
            ("mail.empty.example.", A, ServFail, ""),
        ] {
            let reply = ask(&query(name, kind, None), Transport::Udp);
            let found: String = reply.answers.iter().map(|one| one.data.to_string()).collect();
            assert_eq!((reply.metadata.response_code, &found[..]), (code, answer), "{name} {kind}");
            assert!(reply.answers.iter().all(|one| one.name == *reply.queries[0].name()));
            let is_denial = answer.is_empty() && code != ServFail;
            assert_eq!(reply.authorities.len(), usize::from(is_denial), "{name} {kind}");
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
