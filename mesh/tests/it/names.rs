//! DNS and mDNS.

use std::{net::SocketAddr, str::FromStr as _, sync::Arc, time::Duration};

use aether_mesh::{Node, PeerId, Preset};
use hickory_proto::rr::{
    Name, RData, Record,
    rdata::{A, SOA, SRV, TXT},
};
use hickory_server::{
    Server,
    store::in_memory::InMemoryZoneHandler,
    zone_handler::{AxfrPolicy, Catalog, ZoneType},
};
use tokio::{
    io::AsyncReadExt as _,
    net::{TcpListener, UdpSocket},
};

use crate::support::{all_know_all, builder, shutdown, soon, until};

const ZONE: &str = "mesh.example.";

/// Starts a DNS server for one zone on a free loopback port.
async fn dns_server(records: Vec<(&str, RData)>) -> (Server<Catalog>, SocketAddr) {
    let zone = Name::from_str(ZONE).unwrap();
    let mut handler: InMemoryZoneHandler =
        InMemoryZoneHandler::empty(zone.clone(), ZoneType::Primary, AxfrPolicy::Deny);
    let soa = SOA::new(zone.clone(), zone.clone(), 1, 60, 60, 60, 60);
    handler.upsert_mut(Record::from_rdata(zone.clone(), 60, RData::SOA(soa)), 1);
    for (name, data) in records {
        let name = Name::from_str(&format!("{name}.{ZONE}")).unwrap();
        handler.upsert_mut(Record::from_rdata(name, 60, data), 1);
    }
    let mut catalog = Catalog::new();
    catalog.upsert(zone.into(), vec![Arc::new(handler)]);
    let mut server = Server::new(catalog);
    // A port that is free for UDP may be taken for TCP.
    let (udp, tcp) = loop {
        let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        if let Ok(tcp) = TcpListener::bind(udp.local_addr().unwrap()).await {
            break (udp, tcp);
        }
    };
    let address = udp.local_addr().unwrap();
    server.register_socket(udp);
    server.register_listener(tcp, Duration::from_secs(5), 64);
    (server, address)
}

fn name(text: &str) -> Name {
    Name::from_str(&format!("{text}.{ZONE}")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn dnsaddr_records_lead_to_nodes() {
    let first = builder("txt").spawn().await.unwrap();
    let address = first.addresses().await.unwrap().remove(0);
    // The DNS name points to a second name, which has one malformed record and one valid record.
    let (_server, dns) = dns_server(vec![
        ("_dnsaddr", RData::TXT(TXT::new(vec!["dnsaddr=/dnsaddr/deeper.mesh.example".into()]))),
        ("_dnsaddr.deeper", RData::TXT(TXT::new(vec!["dnsaddr=/ip4/300.0.0.1/tcp/1".into()]))),
        ("_dnsaddr.deeper", RData::TXT(TXT::new(vec![format!("dnsaddr={address}")]))),
    ])
    .await;
    let second = builder("txt").dns_server(dns).dns("mesh.example").spawn().await.unwrap();
    all_know_all(&[first.clone(), second.clone()]).await;
    // The same lookup through a seed address.
    let third = builder("txt").dns_server(dns).seed("/dnsaddr/mesh.example").spawn().await.unwrap();
    let nodes = vec![first, second, third];
    all_know_all(&nodes).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn srv_records_lead_to_nodes() {
    for (service, listen) in
        [("_aether._tcp", "/ip4/127.0.0.1/tcp/0"), ("_aether._udp", "/ip4/127.0.0.1/udp/0/quic-v1")]
    {
        let mesh = format!("srv {service}");
        let first = builder(&mesh).listen([listen]).spawn().await.unwrap();
        let address = first.addresses().await.unwrap().remove(0).to_string();
        let port = address.split('/').nth(4).unwrap().parse().unwrap();
        let (_server, dns) = dns_server(vec![
            (service, RData::SRV(SRV::new(1, 1, port, name("host")))),
            (service, RData::SRV(SRV::new(1, 1, 9, name("nowhere")))),
            ("host", RData::A(A::new(127, 0, 0, 1))),
        ])
        .await;
        let second = builder(&mesh).dns_server(dns).dns("mesh.example").spawn().await.unwrap();
        let nodes = vec![first, second];
        all_know_all(&nodes).await;
        shutdown(nodes).await;
    }
}

/// Only Linux has all of 127.0.0.0/8 on its loopback interface.
#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: several loopback addresses")]
async fn all_addresses_of_a_host_name_are_dialed() {
    // With `target_peers` at 0, nodes don't dial peers that they merely discover.
    let start = |host: u8, port: u16| {
        let node = builder("hosts").listen([format!("/ip4/127.0.77.{host}/tcp/{port}")]);
        node.configure(|config| config.limits.target_peers = 0)
    };
    let first = start(1, 0).spawn().await.unwrap();
    let address = first.addresses().await.unwrap().remove(0).to_string();
    let port = address.split('/').nth(4).unwrap().parse().unwrap();
    let second = start(2, port).spawn().await.unwrap();
    let records = (1..=3).map(|host| ("all", RData::A(A::new(127, 0, 77, host))));
    let (_server, dns) = dns_server(records.collect()).await;
    let seed = format!("/dns4/all.mesh.example/tcp/{port}");

    // The name resolves to this node too.
    let third = start(3, port).dns_server(dns).seed(&seed).spawn().await.unwrap();
    finds(&third, &first).await;
    finds(&third, &second).await;
    for sought in [&first, &second, &third] {
        let seeker = builder("hosts").configure(|config| config.limits.target_peers = 0);
        let seeker = seeker.dns_server(dns).seed(format!("{seed}/p2p/{}", sought.id()));
        let seeker = seeker.spawn().await.unwrap();
        finds(&seeker, sought).await;
        seeker.shutdown().await;
    }
    shutdown(vec![first, second, third]).await;
}

/// Whether a non-loopback interface is up and supports multicast, as mDNS requires.
fn has_lan() -> bool {
    let interfaces = std::fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    let flags = |entry: std::fs::DirEntry| {
        let text = std::fs::read_to_string(entry.path().join("flags")).ok()?;
        u32::from_str_radix(text.trim().trim_start_matches("0x"), 16).ok()
    };
    const UP: u32 = 0x1;
    const LOOPBACK: u32 = 0x8;
    const MULTICAST: u32 = 0x1000;
    let usable = |flags: u32| flags & (UP | LOOPBACK | MULTICAST) == UP | MULTICAST;
    let up = interfaces.filter_map(flags).any(usable);
    // The interface also needs an address, or the kernel has no multicast route and sends nothing.
    let socket = std::net::UdpSocket::bind("0.0.0.0:0");
    up && socket.is_ok_and(|socket| socket.send_to(b"", "224.0.0.251:9").is_ok())
}

/// Waits until a node has found another.
async fn finds(seeker: &Node, sought: &Node) {
    until("a node to be found", || async {
        let connections = seeker.status().await.unwrap().connections;
        connections.iter().any(|connection| connection.peer == sought.id())
    })
    .await;
}

/// Returns the total number of connections that a node has had, including closed ones.
fn connections_ever(node: &Node) -> u64 {
    let text = node.metrics().encode();
    let counts = text.lines().filter_map(|line| {
        let count = line.strip_prefix("libp2p_swarm_connections_established_total{")?;
        count.rsplit(' ').next()?.parse::<u64>().ok()
    });
    counts.sum()
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux: finds interfaces in /sys")]
async fn nodes_on_one_network_find_their_own_mesh_by_mdns() {
    if !has_lan() {
        aether_checks::omit("mesh/mdns", "mDNS needs a network interface beside loopback");
        return;
    }
    // Unique names, in case this test runs twice on the same network.
    let (ours, theirs) = (PeerId::random().to_string(), PeerId::random().to_string());
    let start = |mesh: &str, target: usize| {
        // With one transport, each node that is dialed makes one connection.
        let builder = Node::builder(Preset::Lan).mesh(mesh).listen(["/ip4/0.0.0.0/tcp/0"]);
        builder.configure(|config| config.limits.target_peers = target).spawn()
    };
    // `stranger` belongs to another mesh and has no listeners, so it must dial the two nodes of its
    // own mesh. Finding the first one proves that it receives mDNS.
    let stranger = Node::builder(Preset::Lan).mesh(&theirs).configure(|config| {
        config.limits.target_peers = 2;
        config.listen.clear();
    });
    let stranger = stranger.spawn().await.unwrap();
    let first = start(&theirs, 0).await.unwrap();
    finds(&stranger, &first).await;
    let nodes = vec![start(&ours, 16).await.unwrap(), start(&ours, 16).await.unwrap()];
    all_know_all(&nodes).await;
    // `stranger` receives our mesh's mDNS announcements before the one from `second`. If it wrongly
    // dialed our nodes, that dial would take its free connection slot and finish before it dials
    // `second`.
    let second = start(&theirs, 0).await.unwrap();
    finds(&stranger, &second).await;
    assert_eq!(connections_ever(&stranger), 2, "a node dials only what carries its mesh id");
    shutdown(vec![stranger, first, second]).await;
    shutdown(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_with_a_peer_leads_to_that_peer_alone() {
    let wanted = builder("pinned").spawn().await.unwrap();
    let other = builder("pinned").spawn().await.unwrap();
    let mut records = Vec::new();
    for node in [&wanted, &other] {
        let address = node.addresses().await.unwrap().remove(0);
        records.push(("_dnsaddr", RData::TXT(TXT::new(vec![format!("dnsaddr={address}")]))));
    }
    let (_server, dns) = dns_server(records).await;
    let seed = format!("/dnsaddr/mesh.example/p2p/{}", wanted.id());
    for _ in 0..3 {
        let node = builder("pinned").configure(|config| config.limits.target_peers = 1);
        let node = node.dns_server(dns).seed(&seed).spawn().await.unwrap();
        until("a peer", || async { !node.status().await.unwrap().connections.is_empty() }).await;
        assert_eq!(node.status().await.unwrap().connections[0].peer, wanted.id());
        node.shutdown().await;
    }
    shutdown(vec![wanted, other]).await;
}

/// Returns the first bytes sent on a connection; for TLS they include the host name.
async fn first_bytes(listener: &TcpListener) -> Vec<u8> {
    let (mut connection, _) = listener.accept().await.unwrap();
    let mut received = vec![0; 4096];
    let len = connection.read(&mut received).await.unwrap();
    received.truncate(len);
    received
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_server_is_asked_by_its_name() {
    let (_server, dns) = dns_server(vec![("edge", RData::A(A::new(127, 0, 0, 1)))]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let node = builder("web").dns_server(dns);
    let node = node.seed(format!("/dns4/edge.mesh.example/tcp/{port}/wss")).spawn().await.unwrap();
    let received = soon("a connection", first_bytes(&listener)).await;
    let name = b"edge.mesh.example";
    assert!(received.windows(name.len()).any(|part| part == name), "{received:?}");
    node.shutdown().await;
}
