//! Tests of the name server over UDP and TCP.

use std::{future::pending, net::SocketAddr, num::NonZeroU32};

use aether_cdn::{Location, NameServer, Source};
use hickory_proto::{
    op::{Edns, Message, Query},
    rr::{Name, RecordType, rdata::opt::EdnsOption},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UdpSocket},
    sync::watch,
    task::JoinSet,
};

use crate::{
    edges::{page, three},
    until,
    web::Web,
};

/// Returns a file in MaxMind's format in which the lower half of IPv4 is in Paris, and the upper in
/// Seoul.
fn places() -> Vec<u8> {
    let text = |text: &str| [&[0x40 | text.len() as u8], text.as_bytes()].concat();
    let map = |pairs: &[(&str, Vec<u8>)]| {
        let entries = pairs.iter().flat_map(|(key, value)| [text(key), value.clone()].concat());
        [0xe0 | pairs.len() as u8].into_iter().chain(entries).collect::<Vec<u8>>()
    };
    let degrees = |degrees: f64| [&[0x68], &degrees.to_be_bytes()[..]].concat();
    let place = |north, east| {
        map(&[("location", map(&[("latitude", degrees(north)), ("longitude", degrees(east))]))])
    };
    let paris = place(48.9, 2.4);
    let seoul = place(37.6, 127.0);
    let metadata = map(&[
        ("binary_format_major_version", vec![0xa1, 2]),
        ("binary_format_minor_version", vec![0xa0]),
        ("build_epoch", vec![0x01, 0x02, 1]),
        ("database_type", text("City")),
        ("description", map(&[])),
        ("ip_version", vec![0xa1, 4]),
        ("languages", vec![0x00, 0x04]),
        ("node_count", vec![0xc1, 1]),
        ("record_size", vec![0xa1, 24]),
    ]);
    let tree = [0, 0, 17, 0, 0, 17 + paris.len() as u8];
    [&tree[..], &[0; 16], &paris, &seoul, b"\xab\xcd\xefMaxMind.com", &metadata].concat()
}

fn query(name: &str, kind: RecordType, subnet: &str) -> Vec<u8> {
    let mut query = Message::query();
    let mut edns = Edns::new();
    query.add_query(Query::query(Name::from_ascii(name).unwrap(), kind));
    edns.options_mut().insert(EdnsOption::Subnet(subnet.parse().unwrap()));
    query.set_edns(edns).to_vec().unwrap()
}

pub(crate) async fn ask(server: SocketAddr, name: &str, kind: RecordType, subnet: &str) -> Message {
    let mut stream = TcpStream::connect(server).await.unwrap();
    let query = query(name, kind, subnet);
    stream.write_all(&[&(query.len() as u16).to_be_bytes()[..], &query].concat()).await.unwrap();
    let mut reply = vec![0; stream.read_u16().await.unwrap().into()];
    stream.read_exact(&mut reply).await.unwrap();
    Message::from_vec(&reply).unwrap()
}

pub(crate) async fn by_tcp(server: SocketAddr, subnet: &str) -> Vec<String> {
    let reply = ask(server, "shop.example.", RecordType::A, subnet).await;
    reply.answers.iter().map(|record| record.data.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_get_the_nearest_edge_that_is_ready() {
    let web = Web::new(page).await;
    let edges = three("cdn names", Source::server(&web.address())).await;
    for (number, place) in ["52.5,13.4", "35.7,139.7", "1.3,103.8"].into_iter().enumerate() {
        let mut location = Location::default();
        location.addresses = vec![format!("192.0.2.{number}").parse().unwrap()];
        location.place = place.parse().ok();
        assert_eq!(edges[number].edge.set_location(location).await.done, 3);
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let (_names, names) =
        watch::channel([("shop.example".to_owned(), edges[0].edge.clone())].into());
    let server = NameServer::new(names).rate(NonZeroU32::MIN);
    assert!(server.clone().places(file.path()).is_err());
    std::fs::write(file.path(), places()).unwrap();
    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let by_udp = udp.local_addr().unwrap();
    let address = tcp.local_addr().unwrap();
    let mut running = JoinSet::new();
    running.spawn(server.places(file.path()).unwrap().run_until(udp, tcp, pending()));

    assert_eq!(by_tcp(address, "10.0.0.0/24").await, ["192.0.2.0"]);
    assert_eq!(by_tcp(address, "198.51.100.0/24").await, ["192.0.2.1"]);
    edges[1].edge.set_draining(true).await;
    assert_eq!(by_tcp(address, "198.51.100.0/24").await, ["192.0.2.2"]);
    edges[2].node.shutdown().await;
    until("the dead edge to go", async || {
        by_tcp(address, "198.51.100.0/24").await == ["192.0.2.0"]
    })
    .await;

    let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut reply = [0; 512];
    let mut is_truncated = async |queries| {
        for _ in 0..queries {
            client
                .send_to(&query("shop.example.", RecordType::A, "10.0.0.0/24"), by_udp)
                .await
                .unwrap();
        }
        let len = client.recv(&mut reply).await.unwrap();
        Message::from_vec(&reply[..len]).unwrap().metadata.truncation
    };
    assert!(!is_truncated(1).await);
    until("the limit", async || is_truncated(4).await).await;
}
